//! Writes a tree as HTML, in the way of Go's `html` package, which scripts for k6 expect.

use std::iter::successors;

use hyperscale_charset::markup::Escaping;

use super::tree::{Attribute, Data, Node, Tree};

/// Elements without an end tag.
pub(super) const VOID: &[&str] = &[
    "area", "base", "br", "col", "embed", "hr", "img", "input", "keygen", "link", "meta", "param",
    "source", "track", "wbr",
];

/// Elements whose text is not escaped.
const RAW: &[&str] =
    &["iframe", "noembed", "noframes", "noscript", "plaintext", "script", "style", "xmp"];

impl Tree {
    /// Appends a node with its descendants. Does not recurse: trees can be deeper than any stack.
    pub fn render(&self, root: usize, html: &mut String) {
        let mut open = vec![(root, false)];
        while let Some((node, is_end)) = open.pop() {
            let (Node { parent, last, first, .. }, name) = (self.node(node), self.name(node));
            let is_raw =
                || node != root && parent.get().is_some_and(|it| RAW.contains(&self.name(it)));
            match self.data(node) {
                Data::Element(..) if is_end => html.extend(["</", name, ">"]),
                Data::Document => {}
                Data::Doctype(name) => html.extend(["<!DOCTYPE ", name, ">"]),
                Data::Comment(text) => html.extend(["<!--", text, "-->"]),
                Data::Text(text) if is_raw() => html.push_str(text),
                Data::Text(text) => Escaping::NumericQuotes.escape_into(text, html),
                Data::Element(_) => {
                    html.extend(["<", name]);
                    for Attribute { name, value } in self.attributes(node) {
                        html.push(' ');
                        html.extend(name.prefix.iter().flat_map(|prefix| [&**prefix, ":"]));
                        html.extend([&name.local, "=\""]);
                        Escaping::NumericQuotes.escape_into(value, html);
                        html.push('"');
                    }
                    if VOID.contains(&name) {
                        html.push_str("/>");
                        continue;
                    }
                    html.push('>');
                    // A parser drops the first line break of these.
                    if matches!(name, "pre" | "listing" | "textarea")
                        && self.text_of(first.get().into_iter()).starts_with('\n')
                    {
                        html.push('\n');
                    }
                    open.push((node, true));
                }
            }
            if !is_end {
                let children = successors(last.get(), |child| self.node(*child).previous.get());
                open.extend(children.map(|child| (child, false)));
            }
        }
    }
}
