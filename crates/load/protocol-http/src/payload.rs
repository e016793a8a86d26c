//! The body of a request. Its large parts are shared by all VUs that send them, and never copied
//! whole.

use std::ops::Range;

use bytes::Bytes;

/// The bytes of a body, in one piece or in several.
#[derive(Debug, Clone)]
pub(crate) enum Payload {
    Whole(Bytes),
    Parts(Box<[Bytes]>),
}

impl Payload {
    pub(crate) fn parts(&self) -> &[Bytes] {
        match self {
            Self::Whole(bytes) => std::slice::from_ref(bytes),
            Self::Parts(parts) => parts,
        }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Whole(bytes) => bytes.len(),
            Self::Parts(parts) => parts.iter().map(Bytes::len).sum(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends a range of its bytes to `out`, clamped to its length.
    pub(crate) fn copy(&self, Range { mut start, mut end }: Range<usize>, out: &mut Vec<u8>) {
        for part in self.parts() {
            out.extend_from_slice(&part[start.min(part.len())..end.min(part.len())]);

            // Make the range relative to the next part.
            start = start.saturating_sub(part.len());
            end = end.saturating_sub(part.len());
        }
    }
}

impl Default for Payload {
    fn default() -> Self {
        Self::Whole(Bytes::new())
    }
}

impl From<Vec<u8>> for Payload {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Whole(bytes.into())
    }
}

impl From<&[u8]> for Payload {
    fn from(bytes: &[u8]) -> Self {
        bytes.to_vec().into()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_range_of_parts_is_that_of_the_whole(
            parts in vec(vec(any::<u8>(), 0..5), 0..4), start in 0..16usize, length in 0..16usize,
        ) {
            let (whole, mut copied) = (parts.concat(), Vec::new());
            let payload = Payload::Parts(parts.into_iter().map(Bytes::from).collect());

            payload.copy(start..start + length, &mut copied);

            prop_assert_eq!(copied, whole.into_iter().skip(start).take(length).collect::<Vec<_>>());
        }
    }
}
