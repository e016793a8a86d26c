//! The rules for tags in the body, also within the cells of a table (section 13.2.6.4.7).

use html5ever::local_name;

use super::{Direct, Open, Phase, Tag};
use crate::html::lexer::Content;
use crate::html::names::Kind;

impl Direct<'_> {
    #[inline]
    pub(super) fn start_in_body(&mut self, tag: Tag) -> Option<()> {
        match tag.kind {
            Kind::Inline | Kind::Formatting => {}
            Kind::Html | Kind::Head | Kind::Body | Kind::Svg | Kind::Unusual => return None,
            Kind::Anchor if self.find(is(Kind::Anchor), Kind::ends_table_part).is_some() => {
                return None;
            }
            Kind::Button if self.in_scope(Kind::Button).is_some() => return None,
            Kind::Input | Kind::Rule | Kind::Select if self.in_scope(Kind::Select).is_some() => {
                return None;
            }
            Kind::Anchor | Kind::Button | Kind::Select => {}
            Kind::Meta | Kind::Void | Kind::Input | Kind::Rule => {
                if tag.kind == Kind::Rule {
                    self.end_paragraph()?;
                }
                self.insert(tag);
                return Some(());
            }
            Kind::HeadText | Kind::BodyText => return self.insert_with_text(tag),
            Kind::Template => self.templates += 1,
            Kind::Block | Kind::Division | Kind::Dialog | Kind::List | Kind::Paragraph => {
                self.end_paragraph()?;
            }
            Kind::Heading => {
                self.end_paragraph()?;
                self.open.pop_if(|open| open.kind == Kind::Heading);
            }
            Kind::Preformatted => {
                self.end_paragraph()?;
                self.skips_line_feed = true;
            }
            Kind::Item | Kind::Definition => {
                let is_boundary = |kind: Kind| {
                    kind.is_special() && !matches!(kind, Kind::Division | Kind::Paragraph)
                };
                self.close(self.find(is(tag.kind), is_boundary))?;
                self.end_paragraph()?;
            }
            Kind::Form if self.templates > 0 => return None,
            Kind::Form if self.form.is_some() => return Some(()),
            Kind::Form => {
                self.end_paragraph()?;
                self.form = Some(self.tree.nodes.len());
            }
            Kind::Option | Kind::OptionGroup if self.in_scope(Kind::Select).is_some() => {
                self.imply_ends(|kind| (tag.kind, kind) != (Kind::Option, Kind::OptionGroup));
            }
            Kind::Option | Kind::OptionGroup => {
                self.open.pop_if(|open| open.kind == Kind::Option);
            }
            Kind::Table => {
                if self.paragraph().is_some() && !self.has_quirks? {
                    self.end_paragraph()?;
                }
            }
            Kind::Caption
            | Kind::ColumnGroup
            | Kind::Column
            | Kind::RowGroup
            | Kind::Row
            | Kind::Cell => {
                let is_cell = |open: &Open| matches!(open.kind, Kind::Cell | Kind::Caption);
                self.open.truncate(self.find(is_cell, Kind::ends_table_part)?);
                return self.start_in_table(tag);
            }
        }
        self.push(tag)
    }

    /// For an end tag that is not that of the current element, or has rules of its own.
    pub(super) fn end_in_body(&mut self, kind: Kind, name: u32) -> Option<()> {
        let is_named = |open: &Open| self.is_same(open.name, name);
        let level = match kind {
            Kind::Unusual => return None,
            Kind::Void if *self.local(name) == local_name!("br") => return None,
            Kind::Body | Kind::Html => {
                self.in_scope(Kind::Body)?;
                self.phase = if kind == Kind::Body { Phase::AfterBody } else { Phase::AfterHtml };
                None
            }
            Kind::Template => {
                let level = self.find(is_named, Kind::ends_table_part)?;
                self.open.truncate(level);
                self.templates -= 1;
                None
            }
            Kind::Form => return self.end_form(),
            Kind::Anchor | Kind::Formatting if self.open.iter().any(is_named) => return None,
            Kind::Paragraph if self.paragraph().is_some() => self.paragraph(),
            Kind::Paragraph if self.current() == Some(Kind::Template) => return None,
            Kind::Paragraph => {
                self.insert(Tag { kind, is_control: false, name, attributes: [0; 2] });
                None
            }
            Kind::Item => self.find(is_named, |kind| kind.ends_scope() || kind == Kind::List),
            Kind::Heading => self.in_scope(Kind::Heading),
            Kind::Block
            | Kind::Division
            | Kind::Dialog
            | Kind::List
            | Kind::Definition
            | Kind::Preformatted
            | Kind::Button
            | Kind::Select => self.find(is_named, Kind::ends_scope),
            Kind::Table
            | Kind::Caption
            | Kind::ColumnGroup
            | Kind::Column
            | Kind::RowGroup
            | Kind::Row
            | Kind::Cell => {
                return self.end_in_table(kind, name);
            }
            Kind::Head
            | Kind::Meta
            | Kind::HeadText
            | Kind::Rule
            | Kind::Input
            | Kind::Option
            | Kind::OptionGroup
            | Kind::BodyText
            | Kind::Void
            | Kind::Anchor
            | Kind::Formatting
            | Kind::Svg
            | Kind::Inline => self.find(is_named, Kind::is_special),
        };
        self.close(level)
    }

    fn end_form(&mut self) -> Option<()> {
        if self.templates > 0 {
            return None;
        }
        let form = self.form.take();
        if self.find(|open| Some(open.node) == form, Kind::ends_scope).is_some() {
            self.imply_ends(|_| true);
            // Otherwise the elements within it would stay open.
            self.open.pop_if(|open| Some(open.node) == form)?;
        }
        Some(())
    }

    /// Adds an element whose content is text, and reads on after its end tag.
    pub(super) fn insert_with_text(&mut self, tag: Tag) -> Option<()> {
        let name = self.local(tag.name).clone();
        let mut text;
        (text, self.at) = self.lexer.text_content(&name, self.at)?;
        if Content::of(&name)? == Content::Escapable {
            text = self.decoded(text, false)?;
        }
        if name == local_name!("textarea") {
            self.skip_line_feed(&mut text);
        }
        let node = self.insert(tag);
        self.append_text(node, text);
        Some(())
    }

    fn in_scope(&self, kind: Kind) -> Option<usize> {
        self.find(is(kind), Kind::ends_scope)
    }

    fn paragraph(&self) -> Option<usize> {
        self.find(is(Kind::Paragraph), |kind| kind.ends_scope() || kind == Kind::Button)
    }

    fn end_paragraph(&mut self) -> Option<()> {
        self.close(self.paragraph())
    }

    fn imply_ends(&mut self, may_end: impl Fn(Kind) -> bool) {
        while self.open.pop_if(|open| open.kind.has_implied_end() && may_end(open.kind)).is_some() {
        }
    }

    /// Ends the element at a level, if there is one, with all that are open within it.
    #[inline]
    fn close(&mut self, level: Option<usize>) -> Option<()> {
        let Some(level) = level else { return Some(()) };
        let mut closed = self.open.drain(level..);
        closed.all(|open| !matches!(open.kind, Kind::Anchor | Kind::Formatting)).then_some(())
    }
}

fn is(kind: Kind) -> impl Fn(&Open) -> bool {
    move |open| open.kind == kind
}
