//! The rules for tags in the body, including table cells (section 13.2.6.4.7 of the HTML standard).
//!
//! `self.open` is the stack of open elements, and a level is an index into it. An element is in
//! scope if no boundary, such as a table or a cell, is open within it. A [`Kind`] groups the
//! elements that have the same rules, and a `name` is an index into the tree's names.
//!
//! Methods that return `Option<()>` return `None` to give up, and leave the page to html5ever. They
//! do so where a browser would repair the markup by moving, merging, or copying nodes.

use html5ever::local_name;

use super::{DirectBuilder, Mode, OpenElement, StartTag};
use crate::html::lexer::{Content, TextContext};
use crate::html::names::Kind;
use crate::html::tree::AttributeRange;

impl DirectBuilder<'_> {
    /// Closes the elements that a start tag implicitly ends, and adds its element. Arms that do not
    /// return go on to open that element. `find_open` searches outward, up to a boundary. For
    /// `ends_table_part`, that is a table, a cell, a caption, or a template.
    #[inline]
    pub(super) fn start_in_body(&mut self, tag: StartTag) -> Option<()> {
        match tag.kind {
            Kind::Inline | Kind::Formatting => {}

            // These need html5ever: a repeated `html`, `head`, or `body`, a nested link or button,
            // and certain tags within `select`. SVG is handled before this method.
            Kind::Html | Kind::Head | Kind::Body | Kind::Svg | Kind::Unsupported => return None,
            Kind::Anchor
                if self.find_open(has_kind(Kind::Anchor), Kind::ends_table_part).is_some() =>
            {
                return None;
            }
            Kind::Button if self.find_in_scope(Kind::Button).is_some() => return None,
            Kind::Input | Kind::HorizontalRule | Kind::Select
                if self.find_in_scope(Kind::Select).is_some() =>
            {
                return None;
            }
            Kind::Anchor | Kind::Button | Kind::Select => {}

            // These contain nothing or only text, so they are complete without being opened.
            Kind::HeadVoid | Kind::Void | Kind::Input | Kind::HorizontalRule => {
                if tag.kind == Kind::HorizontalRule {
                    self.end_paragraph()?;
                }
                self.insert_element(tag);
                return Some(());
            }
            Kind::HeadText | Kind::BodyText => return self.insert_with_text(tag),

            Kind::Template => self.open_templates += 1,

            // A block ends an open paragraph. A heading also ends a heading directly around it.
            Kind::Block | Kind::Division | Kind::Dialog | Kind::List | Kind::Paragraph => {
                self.end_paragraph()?;
            }
            Kind::Heading => {
                self.end_paragraph()?;
                self.open.pop_if(|open| open.kind == Kind::Heading);
            }
            Kind::Preformatted => {
                self.end_paragraph()?;
                // HTML ignores a line feed directly after `<pre>`, so the next token drops it.
                self.skips_line_feed = true;
            }
            Kind::ListItem | Kind::Definition => {
                self.end_previous_item(tag.kind)?;
                self.end_paragraph()?;
            }

            // Forms do not nest, so the tag of an inner form is ignored. Templates have other
            // rules.
            Kind::Form if self.open_templates > 0 => return None,
            Kind::Form if self.form.is_some() => return Some(()),
            Kind::Form => {
                self.end_paragraph()?;
                // The form is the next node to be added. `insert_element` assigns later controls,
                // such as inputs, to it.
                self.form = Some(self.tree.nodes.len());
            }

            // An option ends the previous option but stays in its group. A new group ends both.
            Kind::Option | Kind::OptionGroup if self.find_in_scope(Kind::Select).is_some() => {
                self.imply_ends(|kind| (tag.kind, kind) != (Kind::Option, Kind::OptionGroup));
            }
            Kind::Option | Kind::OptionGroup => {
                self.open.pop_if(|open| open.kind == Kind::Option);
            }

            // A table ends a paragraph, except in quirks mode. Give up if the mode is unknown,
            // which is the case after any doctype other than `<!DOCTYPE html>`.
            Kind::Table => {
                if self.open_paragraph_level().is_some() && !self.has_quirks? {
                    self.end_paragraph()?;
                }
            }
            // Another part of the table ends the open cell or caption.
            Kind::Caption
            | Kind::ColumnGroup
            | Kind::Column
            | Kind::RowGroup
            | Kind::Row
            | Kind::Cell => {
                let is_cell = |open: &OpenElement| matches!(open.kind, Kind::Cell | Kind::Caption);
                self.open.truncate(self.find_open(is_cell, Kind::ends_table_part)?);
                return self.start_in_table(tag);
            }
        }

        self.open_element(tag)
    }

    /// Handles an end tag that does not simply close the current element. The `match` gives the
    /// level of the element to close, or `None` if nothing is left to close, as after a stray tag.
    pub(super) fn end_in_body(&mut self, kind: Kind, name: u32) -> Option<()> {
        // `find_open` searches outward for an element that matches its first argument, and stops at
        // a boundary that matches its second.
        let is_named = |open: &OpenElement| self.is_same_name(open.name, name);
        let level = match kind {
            Kind::Unsupported => return None,
            // A browser reads `</br>` as `<br>`.
            Kind::Void if *self.local_name(name) == local_name!("br") => return None,

            // The body stays open, because any later content still belongs to it.
            Kind::Body | Kind::Html => {
                self.find_in_scope(Kind::Body)?;
                // The mode decides where a following comment goes. Other content resumes the body.
                self.mode = if kind == Kind::Body { Mode::AfterBody } else { Mode::AfterHtml };
                None
            }
            Kind::Template => {
                let level = self.find_open(is_named, Kind::ends_table_part)?;
                self.open.truncate(level);
                self.open_templates -= 1;
                None
            }
            Kind::Form => return self.end_form(),

            // The element overlaps another one, as in `<b><i></b>`, which needs repair.
            Kind::Anchor | Kind::Formatting if self.open.iter().any(is_named) => return None,

            // A `</p>` without an open paragraph creates an empty one.
            Kind::Paragraph if self.open_paragraph_level().is_some() => self.open_paragraph_level(),
            // Directly within a template, the earlier tags decide whether a browser ignores `</p>`.
            Kind::Paragraph if self.current_kind() == Some(Kind::Template) => return None,
            Kind::Paragraph => {
                self.insert_element(StartTag {
                    kind,
                    is_form_control: false,
                    name,
                    attributes: AttributeRange::EMPTY,
                });
                None
            }

            // These close their element if it is in scope. `</li>` does not reach beyond its list,
            // and the end tag of a heading closes a heading of any rank.
            Kind::ListItem => {
                self.find_open(is_named, |kind| kind.ends_scope() || kind == Kind::List)
            }
            Kind::Heading => self.find_in_scope(Kind::Heading),
            Kind::Block
            | Kind::Division
            | Kind::Dialog
            | Kind::List
            | Kind::Definition
            | Kind::Preformatted
            | Kind::Button
            | Kind::Select => self.find_open(is_named, Kind::ends_scope),

            Kind::Table
            | Kind::Caption
            | Kind::ColumnGroup
            | Kind::Column
            | Kind::RowGroup
            | Kind::Row
            | Kind::Cell => {
                return self.end_in_table(kind, name);
            }

            // Any other end tag is ignored if a special element, such as a block, is open within
            // its element. For example, `<span><div></span>` closes nothing.
            Kind::Head
            | Kind::HeadVoid
            | Kind::HeadText
            | Kind::HorizontalRule
            | Kind::Input
            | Kind::Option
            | Kind::OptionGroup
            | Kind::BodyText
            | Kind::Void
            | Kind::Anchor
            | Kind::Formatting
            | Kind::Svg
            | Kind::Inline => self.find_open(is_named, Kind::is_special),
        };

        self.close_from(level)
    }

    /// Closes the open `li`, `dd`, or `dt` before a new one. A nested list or another special
    /// element keeps it open, except for `address`, `div`, and `p`.
    #[inline(always)]
    fn end_previous_item(&mut self, item: Kind) -> Option<()> {
        let is_boundary =
            |kind: Kind| kind.is_special() && !matches!(kind, Kind::Division | Kind::Paragraph);
        self.close_from(self.find_open(has_kind(item), is_boundary))
    }

    /// Handles `</form>`. Later controls have no form, even if the element is out of scope.
    fn end_form(&mut self) -> Option<()> {
        if self.open_templates > 0 {
            return None;
        }

        let form = self.form.take();
        if self.find_open(|open| Some(open.node) == form, Kind::ends_scope).is_some() {
            self.imply_ends(|_| true);
            // Give up if elements are still open within the form: a browser would leave them open.
            self.open.pop_if(|open| Some(open.node) == form)?;
        }
        Some(())
    }

    /// Adds an element whose content is text, and reads on after its end tag.
    pub(super) fn insert_with_text(&mut self, tag: StartTag) -> Option<()> {
        let name = self.local_name(tag.name).clone();
        let (mut text, end) = self.lexer.text_content(&name, self.offset)?;
        self.offset = end;

        if Content::of(&name)? == Content::Escapable {
            text = self.decoded(text, TextContext::Element)?;
        }
        if name == local_name!("textarea") {
            self.skip_line_feed(&mut text);
        }

        let node = self.insert_element(tag);
        self.append_text(node, text);
        Some(())
    }

    fn find_in_scope(&self, kind: Kind) -> Option<usize> {
        self.find_open(has_kind(kind), Kind::ends_scope)
    }

    fn open_paragraph_level(&self) -> Option<usize> {
        self.find_open(has_kind(Kind::Paragraph), |kind| kind.ends_scope() || kind == Kind::Button)
    }

    fn end_paragraph(&mut self) -> Option<()> {
        self.close_from(self.open_paragraph_level())
    }

    /// Closes the innermost elements, as long as their end tag is optional and `may_end` agrees.
    fn imply_ends(&mut self, may_end: impl Fn(Kind) -> bool) {
        while self.open.pop_if(|open| open.kind.has_implied_end() && may_end(open.kind)).is_some() {
        }
    }

    /// Closes the element at a level, if any, and all elements within it. Gives up if that includes
    /// a link or a formatting element, which a browser would reopen.
    #[inline]
    fn close_from(&mut self, level: Option<usize>) -> Option<()> {
        let Some(level) = level else { return Some(()) };
        let mut closed = self.open.drain(level..);
        closed.all(|open| !matches!(open.kind, Kind::Anchor | Kind::Formatting)).then_some(())
    }
}

fn has_kind(kind: Kind) -> impl Fn(&OpenElement) -> bool {
    move |open| open.kind == kind
}
