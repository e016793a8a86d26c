//! The size of a model's output, which limits the number of tokens that it can contain.

use std::ops::AddAssign;

/// The size of some output.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Size {
    pub(super) bytes: usize,
    /// The bytes that are lowercase ASCII letters or spaces.
    prose_bytes: usize,
}

impl Size {
    pub(super) fn of(text: &str) -> Self {
        let prose = text.bytes().filter(|byte| byte.is_ascii_lowercase() || *byte == b' ');
        Self { bytes: text.len(), prose_bytes: prose.count() }
    }

    /// The size of output that is not text.
    pub(super) const fn opaque(bytes: usize) -> Self {
        Self { bytes, prose_bytes: 0 }
    }

    /// More tokens than a tokenizer would make of this output. A digit, a symbol, or a byte of a rare
    /// script can be a token by itself, but words have well over two letters in each token.
    pub(super) const fn tokens_max(self) -> usize {
        self.bytes - self.prose_bytes / 2
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.prose_bytes += other.prose_bytes;
    }
}
