//! Writes a tree as HTML, in the way of Go's `html` package, which scripts for k6 expect.

use std::iter::successors;

use hyperscale_charset::markup::Escaping;

use super::tree::{Attribute, Data, Tree};

/// Elements without an end tag.
pub(super) const VOID_ELEMENTS: &[&str] = &[
    "area", "base", "br", "col", "embed", "hr", "img", "input", "keygen", "link", "meta", "param",
    "source", "track", "wbr",
];

/// Elements whose text is not escaped.
const RAW_TEXT_ELEMENTS: &[&str] =
    &["iframe", "noembed", "noframes", "noscript", "plaintext", "script", "style", "xmp"];

/// Output that has yet to be written for a node.
enum Pending {
    /// The whole node, with its descendants.
    Node(usize),
    EndTag(usize),
}

impl Tree {
    /// Appends a node with its descendants. Does not recurse: trees can be deeper than any stack.
    pub fn render(&self, root: usize, html: &mut String) {
        let mut stack = vec![Pending::Node(root)];
        while let Some(pending) = stack.pop() {
            let node = match pending {
                Pending::Node(node) => node,
                Pending::EndTag(node) => {
                    html.extend(["</", self.name(node), ">"]);
                    continue;
                }
            };

            match self.data(node) {
                Data::Document => {}
                Data::Doctype(name) => html.extend(["<!DOCTYPE ", name, ">"]),
                Data::Comment(text) => html.extend(["<!--", text, "-->"]),
                // Text that is rendered without its parent is always escaped.
                Data::Text(text) if node != root && self.is_raw_text(node) => html.push_str(text),
                // This escapes markup, with numeric references for quotes and carriage returns.
                Data::Text(text) => Escaping::NumericQuotes.escape_into(text, html),
                Data::Element(name) => {
                    let name = &*name.local;
                    html.extend(["<", name]);
                    self.render_attributes(node, html);
                    if VOID_ELEMENTS.contains(&name) {
                        html.push_str("/>");
                        continue;
                    }
                    html.push('>');
                    if self.needs_extra_line_feed(node, name) {
                        html.push('\n');
                    }
                    stack.push(Pending::EndTag(node));
                }
            }

            // The children are pushed last to first, so that they are popped in document order.
            let last_child = self.node(node).last.get();
            let children = successors(last_child, |child| self.node(*child).previous.get());
            stack.extend(children.map(Pending::Node));
        }
    }

    fn render_attributes(&self, node: usize, html: &mut String) {
        for Attribute { name, value } in self.attributes(node) {
            html.push(' ');
            if let Some(prefix) = &name.prefix {
                html.extend([&**prefix, ":"]);
            }
            html.extend([&name.local, "=\""]);
            Escaping::NumericQuotes.escape_into(value, html);
            html.push('"');
        }
    }

    fn is_raw_text(&self, node: usize) -> bool {
        let parent = self.node(node).parent.get();
        parent.is_some_and(|parent| RAW_TEXT_ELEMENTS.contains(&self.name(parent)))
    }

    /// Whether an element's text starts with a line feed that a parser would drop.
    fn needs_extra_line_feed(&self, node: usize, name: &str) -> bool {
        matches!(name, "pre" | "listing" | "textarea")
            && self.text_of(self.node(node).first.get().into_iter()).starts_with('\n')
    }
}
