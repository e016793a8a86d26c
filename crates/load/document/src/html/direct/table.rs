//! The rules for the parts of a table (sections 13.2.6.4.9 to 15 of the HTML standard).
//!
//! `self.open` is the stack of open elements, whose last entry is the current element. Methods
//! return `None` to give up, and leave the page to html5ever.

use html5ever::local_name;

use super::{DirectBuilder, StartTag};
use crate::html::names::Kind;

impl DirectBuilder<'_> {
    /// Handles a start tag within a table, but outside its cells and caption. Each round of the
    /// loop opens or closes one element, until the current element can contain the new one. A
    /// `RowGroup` is `thead`, `tbody`, or `tfoot`. `HeadText` is an element that contains only text
    /// and is allowed in the head.
    pub(super) fn start_in_table(&mut self, tag: StartTag) -> Option<()> {
        let is_hidden = |input_type: &str| input_type.eq_ignore_ascii_case("hidden");
        loop {
            // The current element is a table, a column group, a row group, or a row.
            match (self.current_kind()?, tag.kind) {
                // The tag is where it belongs.
                (Kind::Table, Kind::Caption | Kind::ColumnGroup | Kind::RowGroup)
                | (Kind::RowGroup, Kind::Row)
                | (Kind::Row, Kind::Cell) => return self.open_element(tag),

                // The start tag of its parent was omitted.
                (Kind::Table, Kind::Column) => {
                    self.open_implied(Kind::ColumnGroup, local_name!("colgroup"))?
                }
                (Kind::Table, Kind::Row | Kind::Cell) => {
                    self.open_implied(Kind::RowGroup, local_name!("tbody"))?
                }
                (Kind::RowGroup, Kind::Cell) => self.open_implied(Kind::Row, local_name!("tr"))?,

                (Kind::ColumnGroup, Kind::Column) => break,
                (_, Kind::Template) => return self.start_in_body(tag),

                // The tag belongs further out, so the end tag of the current element was omitted.
                (Kind::ColumnGroup, _)
                | (
                    _,
                    Kind::Caption | Kind::ColumnGroup | Kind::Column | Kind::RowGroup | Kind::Row,
                ) => {
                    self.open.pop();
                }

                // Scripts, styles, and hidden inputs may stay between cells. A browser moves most
                // other elements in front of the table.
                (_, Kind::HeadText)
                    if matches!(&**self.local_name(tag.name), "script" | "style") =>
                {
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

        // `col` and `input` have no content, so they are added without being opened.
        self.insert_element(tag);
        Some(())
    }

    /// Ends a part of the innermost table. The formatting elements of a cell end with it.
    pub(super) fn end_in_table(&mut self, kind: Kind, name: u32) -> Option<()> {
        let is_boundary = |kind| matches!(kind, Kind::Table | Kind::Template);
        let level = self.find_open(|open| self.is_same_name(open.name, name), is_boundary)?;
        // Closing a template takes more than truncating the stack.
        if kind == Kind::Template {
            return None;
        }
        self.open.truncate(level);
        Some(())
    }
}
