//! Decodes responses safely. The library allocates any length that a list claims, which would abort
//! the process.

use std::ops::Range;

use bytes::{Buf, Bytes, TryGetError};
use hyperscale_net::Failure;
use hyperscale_protocol::wire::protocol_violation;
use kafka_protocol::protocol::Decodable;
use kafka_protocol::protocol::buf::ByteBuf;

/// A buffer that clamps each 32-bit number to about the remaining length. An excessive length still
/// fails to decode, but without a huge allocation.
struct Clamped(Bytes);

impl Buf for Clamped {
    fn remaining(&self) -> usize {
        self.0.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.0.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.0.advance(count);
    }

    fn try_get_i32(&mut self) -> Result<i32, TryGetError> {
        let most = i32::try_from(self.remaining()).unwrap_or(i32::MAX);
        self.0.try_get_i32().map(|number| number.min(most))
    }
}

impl ByteBuf for Clamped {
    fn peek_bytes(&mut self, range: Range<usize>) -> Bytes {
        self.0.peek_bytes(range)
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        self.0.get_bytes(size)
    }
}

/// A first pass validates the lengths. This works only for versions without compact lists, which
/// are the ones in use.
pub(super) fn decode<T: Decodable>(mut bytes: Bytes, version: i16) -> Result<T, Failure> {
    T::decode(&mut Clamped(bytes.clone()), version).map_err(protocol_violation)?;
    T::decode(&mut bytes, version).map_err(protocol_violation)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::MetadataResponse;

    use super::*;

    #[test]
    fn a_list_cannot_claim_more_than_its_message_has() {
        assert!(decode::<MetadataResponse>(Bytes::from_static(&[0x7f; 64]), 7).is_err());
    }
}
