//! The limits on the size of a YAML document, and the errors for exceeding them.

use crate::diagnostics::{Draft, Span};

pub(crate) const FILE_BYTES_MAX: usize = 1 << 20;
/// Maximum nesting of lists and mappings. It protects the stack of code that walks a tree.
pub(crate) const DEPTH_MAX: usize = 64;
/// Maximum number of scalars, plus all nodes that aliases copy. Lists and mappings that are written
/// out do not count, because [`FILE_BYTES_MAX`] already limits their number.
pub(super) const NODES_MAX: usize = 100_000;
/// Maximum total size of scalars, with aliases expanded.
const TEXT_BYTES_MAX: usize = 2 << 20;

/// The size of a document or of a part of it, with aliases expanded.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) nodes: usize,
    pub(super) text_bytes: usize,
}

impl Size {
    pub(super) fn add(&mut self, other: Self) {
        self.nodes += other.nodes;
        self.text_bytes += other.text_bytes;
    }

    /// Returns an error at `span` if a document of this size is too large.
    pub(super) fn check(self, span: Span) -> Result<(), Draft> {
        let message = if self.nodes > NODES_MAX {
            format!("the file contains more than {NODES_MAX} values")
        } else if self.text_bytes > TEXT_BYTES_MAX {
            format!("the file contains more than {TEXT_BYTES_MAX} bytes of text")
        } else {
            return Ok(());
        };
        Err(Draft::error(span, message)
            .note("aliases count as if they were expanded")
            .link("limits"))
    }
}

pub(super) fn depth_error(span: Span) -> Draft {
    Draft::error(span, format!("nested more than {DEPTH_MAX} levels deep")).link("limits")
}
