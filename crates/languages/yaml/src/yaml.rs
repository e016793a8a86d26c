//! Parses YAML into a tree with source spans, under hard limits.
//!
//! The tree is built from parser events without recursion. Depth, nodes, and text are counted as if
//! aliases were expanded, so an alias bomb is rejected before it exhausts memory.

mod builder;
mod limits;
mod node;
mod source_map;
mod syntax_errors;
#[cfg(test)]
mod tests;

use crate::diagnostics::{Draft, Span, saturating_u32};
pub(crate) use limits::{DEPTH_MAX, FILE_BYTES_MAX};
pub(crate) use node::{Kind, Node, Plain, Scalar};

/// Parses a text that has exactly one document. All spans get `source` as their [`Span::source`].
pub(crate) fn parse(source: u16, text: &str) -> Result<Node, Vec<Draft>> {
    let file_start = Span::byte_at(source, 0);
    if text.len() > FILE_BYTES_MAX {
        let message = format!("the file has {} bytes; the maximum is {FILE_BYTES_MAX}", text.len());
        return Err(vec![Draft::error(file_start, message).link("limits")]);
    }
    if let Some(offset) = text.find('\0') {
        let span = Span::byte_at(source, saturating_u32(offset));
        return Err(vec![Draft::error(span, "the file contains a NUL byte").link("yaml")]);
    }

    builder::build_tree(source, text)?.ok_or_else(|| {
        let draft = Draft::error(file_start, "the file is empty")
            .note("`hyperscale new` lists templates to start from")
            .link("the-file");
        vec![draft]
    })
}
