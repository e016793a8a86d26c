//! The rules for everything before the body (sections 13.2.6.4.1 to 6 of the HTML standard).
//!
//! Every tree has `html`, `head`, and `body`, even if the page omits their tags. `mode` says how
//! far the parser has come. Methods return `None` to give up, and leave the page to html5ever.

use html5ever::local_name;

use super::{DirectBuilder, Mode, StartTag};
use crate::html::names::Kind;
use crate::html::tree::{DOCUMENT, StoredData};

impl DirectBuilder<'_> {
    /// Adds the doctype, whose `text` runs from `<` to `>`.
    pub(super) fn add_doctype(&mut self, text: &str) -> Option<()> {
        if self.mode != Mode::BeforeDoctype {
            return None;
        }

        let mut words = text.get("<!doctype".len()..text.len() - 1)?.split_ascii_whitespace();
        let name = words.next()?.to_ascii_lowercase();
        // For other doctypes, quirks mode depends on a long list of identifiers, and stays unknown.
        let is_html5 = name == "html" && words.next().is_none();
        self.has_quirks = if is_html5 { Some(false) } else { None };

        let name = self.tree.add_text(name.into());
        self.append(DOCUMENT, StoredData::Doctype(name));
        self.mode = Mode::BeforeHtml;
        Some(())
    }

    /// Handles a start tag, after supplying any omitted tags that must precede it.
    pub(super) fn start_before_body(&mut self, tag: StartTag) -> Option<()> {
        let mode = match (self.mode, tag.kind) {
            (Mode::BeforeDoctype | Mode::BeforeHtml, Kind::Html) => Mode::BeforeHead,
            (Mode::BeforeHead, Kind::Head) => Mode::InHead,
            (Mode::AfterHead, Kind::Body) => Mode::InBody,
            (Mode::InHead, Kind::HeadVoid | Kind::HeadText | Kind::Template) => {
                return self.start_in_body(tag);
            }
            // A browser moves these back into the head.
            (Mode::AfterHead, Kind::HeadVoid | Kind::HeadText | Kind::Template) => return None,
            _ => {
                self.imply_next_tag()?;
                return self.start_tag(tag);
            }
        };
        self.mode = mode;
        self.open_element(tag)
    }

    /// Supplies the next of `<html>`, `<head>`, `</head>`, and `<body>`.
    pub(super) fn imply_next_tag(&mut self) -> Option<()> {
        let (mode, kind, name) = match self.mode {
            Mode::BeforeDoctype | Mode::BeforeHtml => {
                (Mode::BeforeHead, Kind::Html, local_name!("html"))
            }
            Mode::BeforeHead => (Mode::InHead, Kind::Head, local_name!("head")),
            Mode::InHead => {
                self.mode = Mode::AfterHead;
                // The current element can also be a template that was never closed.
                let closed = self.open.pop()?;
                return (closed.kind == Kind::Head).then_some(());
            }
            Mode::AfterHead => (Mode::InBody, Kind::Body, local_name!("body")),
            Mode::InBody | Mode::AfterBody | Mode::AfterHtml => return None,
        };
        self.mode = mode;
        self.open_implied(kind, name)
    }

    /// Supplies all omitted tags up to `<body>`.
    pub(super) fn enter_body(&mut self) -> Option<()> {
        while self.mode < Mode::InBody {
            self.imply_next_tag()?;
        }
        Some(())
    }
}
