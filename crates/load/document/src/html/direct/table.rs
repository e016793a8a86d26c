//! The rules for the parts of a table (sections 13.2.6.4.9 to 15).

use html5ever::local_name;

use super::{Direct, Tag};
use crate::html::names::Kind;

impl Direct<'_> {
    /// For a start tag within a table, but outside its cells and its caption.
    pub(super) fn start_in_table(&mut self, tag: Tag) -> Option<()> {
        let is_hidden = |kind: &str| kind.eq_ignore_ascii_case("hidden");
        loop {
            match (self.current()?, tag.kind) {
                (Kind::Table, Kind::Caption | Kind::ColumnGroup | Kind::RowGroup)
                | (Kind::RowGroup, Kind::Row)
                | (Kind::Row, Kind::Cell) => return self.push(tag),
                (Kind::Table, Kind::Column) => {
                    self.imply(Kind::ColumnGroup, local_name!("colgroup"))?
                }
                (Kind::Table, Kind::Row | Kind::Cell) => {
                    self.imply(Kind::RowGroup, local_name!("tbody"))?
                }
                (Kind::RowGroup, Kind::Cell) => self.imply(Kind::Row, local_name!("tr"))?,
                (Kind::ColumnGroup, Kind::Column) => break,
                (_, Kind::Template) => return self.start_in_body(tag),
                (Kind::ColumnGroup, _)
                | (
                    _,
                    Kind::Caption | Kind::ColumnGroup | Kind::Column | Kind::RowGroup | Kind::Row,
                ) => {
                    self.open.pop();
                }
                (_, Kind::HeadText) if matches!(&**self.local(tag.name), "script" | "style") => {
                    return self.insert_with_text(tag);
                }
                (_, Kind::Input)
                    if self.attribute(tag, &local_name!("type")).is_some_and(is_hidden) =>
                {
                    break;
                }
                _ => return None,
            }
        }
        self.insert(tag);
        Some(())
    }

    /// Ends a part of the innermost table. The formatting elements of a cell end with it.
    pub(super) fn end_in_table(&mut self, kind: Kind, name: u32) -> Option<()> {
        let is_boundary = |kind| matches!(kind, Kind::Table | Kind::Template);
        let level = self.find(|open| self.is_same(open.name, name), is_boundary);
        self.open.truncate(level.filter(|_| kind != Kind::Template)?);
        Some(())
    }
}
