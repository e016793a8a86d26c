//! The start of a page that is still being parsed, in which a search can find its first match early.
//!
//! Later markup usually only adds nodes at the end of the tree. The HTML standard has three
//! exceptions (section 13.2.6):
//!
//! - Content between the cells of a table is moved in front of that table.
//! - An end tag that overlaps others, as in `<b><p></b>`, moves the content of its element.
//! - A repeated `<html>` or `<body>` adds attributes, and `<frameset>` can replace the body.

use memchr::memchr_iter;

use super::element::Element;
use super::names::Kind;
use super::tree::Tree;

/// The start tags that change elements outside their own place.
const GLOBAL_TAGS: [&str; 3] = ["html", "body", "frameset"];

/// An element that has not ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct OpenElement {
    pub(super) node: usize,
    pub(super) kind: Kind,
    /// Its index in the names of the tree.
    pub(super) name: u32,
}

/// The part of a page that has been parsed so far.
#[derive(Debug, Clone, Copy)]
pub struct PageStart<'a> {
    /// The elements so far.
    pub tree: &'a Tree,
    pub(super) open: &'a [OpenElement],
    pub(super) unread: &'a str,
}

impl PageStart<'_> {
    /// Whether the rest of the page leaves an element as it is: its content, its ancestors, and
    /// the elements that precede it.
    #[must_use]
    pub fn is_final(self, element: Element<'_>) -> bool {
        // Nodes are numbered in document order, so these are the element and its open ancestors.
        let mut open_around = self.open.iter().take_while(|open| open.node <= element.node);
        let may_change = open_around.any(|open| {
            open.node == element.node
                || matches!(open.kind, Kind::Table | Kind::Anchor | Kind::Formatting)
        });
        // Until the body starts, even an ended head can get more elements.
        let is_head = element.name() == "head";

        !may_change && !is_head && !self.may_change_root_or_body(element)
    }

    fn may_change_root_or_body(self, element: Element<'_>) -> bool {
        // The body's own tag follows every element in the head, and cannot change it.
        let is_in_head = element.ancestors().any(|ancestor| ancestor.name() == "head");
        let names = if is_in_head { &GLOBAL_TAGS[..1] } else { &GLOBAL_TAGS[..] };

        let unread = self.unread.as_bytes();
        memchr_iter(b'<', unread).any(|at| {
            let tag = &unread[at + 1..];
            names.iter().any(|name| {
                tag.get(..name.len())
                    .is_some_and(|start| start.eq_ignore_ascii_case(name.as_bytes()))
            })
        })
    }
}
