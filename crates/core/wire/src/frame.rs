//! Frames: a 4-byte big-endian length, followed by that number of bytes of MessagePack.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Message;
use crate::read::{ReadError, check, read};

/// Maximum size of a frame's body. Only the merged metrics of a datacenter come near it. All other
/// large data is sent in pieces below 1 MiB, so that it does not hold up urgent messages.
pub const FRAME_BYTES_MAX: usize = 8 << 20;
/// Size of the length prefix.
const LENGTH_BYTES: usize = 4;
/// Most frames fit into a buffer of this size without growing it.
const TYPICAL_FRAME_BYTES: usize = 512;

/// A message that cannot be sent.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// It is larger than a frame.
    #[error("the message has {bytes} bytes, but at most {FRAME_BYTES_MAX} are allowed")]
    TooLarge {
        /// Its encoded size.
        bytes: usize,
    },
    /// It contains a value that cannot be serialized.
    #[error("cannot encode the message")]
    Unwritable(#[source] rmp_serde::encode::Error),
}

/// Bytes that are not the expected value.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// Well-formed MessagePack of another shape, such as a message of another version.
    #[error("the message is unknown in this version")]
    Unknown(#[source] ReadError),
    /// The bytes are not one MessagePack value, or it nests too deeply.
    #[error("the message is not valid MessagePack")]
    Malformed(#[source] ReadError),
}

/// The stream announced a frame that exceeds the limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the peer announced a message of {bytes} bytes, but at most {FRAME_BYTES_MAX} are allowed")]
pub struct FrameError {
    /// The announced length.
    pub bytes: usize,
}

/// Encodes a value with its length prefix.
///
/// # Errors
///
/// If the message is larger than a frame.
pub fn encode_frame<T: Serialize>(value: &T) -> Result<Vec<u8>, EncodeError> {
    let mut frame = Vec::with_capacity(TYPICAL_FRAME_BYTES);
    frame.resize(LENGTH_BYTES, 0);
    rmp_serde::encode::write_named(&mut frame, value).map_err(EncodeError::Unwritable)?;

    // The length is known only now, so it overwrites the placeholder at the front.
    let bytes = frame.len().saturating_sub(LENGTH_BYTES);
    let length = match u32::try_from(bytes) {
        Ok(length) if bytes <= FRAME_BYTES_MAX => length,
        _ => return Err(EncodeError::TooLarge { bytes }),
    };
    for (placeholder, byte) in frame.iter_mut().zip(length.to_be_bytes()) {
        *placeholder = byte;
    }
    Ok(frame)
}

/// Like [`encode_frame`], but not generic, so that it gets this crate's optimization level instead
/// of the caller's.
///
/// # Errors
///
/// If the message is larger than a frame.
pub fn encode_message(message: &Message) -> Result<Vec<u8>, EncodeError> {
    encode_frame(message)
}

/// Decodes the body of a frame.
///
/// # Errors
///
/// [`DecodeError::Unknown`] for a message of another version, which the receiver skips;
/// [`DecodeError::Malformed`] for bytes that no version sends.
pub fn decode_message(body: &[u8]) -> Result<Message, DecodeError> {
    decode_value(body)
}

/// Encodes a value with named fields, so that peers of other versions can skip unknown ones.
///
/// # Errors
///
/// If the value cannot be serialized.
pub fn encode_value<T: Serialize>(value: &T) -> Result<Vec<u8>, EncodeError> {
    // `to_vec_named` uses another writer type than `encode_frame`, so it would make the compiler
    // generate each serializer twice.
    let mut bytes = Vec::new();
    rmp_serde::encode::write_named(&mut bytes, value).map_err(EncodeError::Unwritable)?;
    Ok(bytes)
}

/// The encoding of a list whose items [`encode_value`] has produced.
#[must_use]
pub fn join_encoded(items: &[Vec<u8>]) -> Vec<u8> {
    const LONG_ARRAY: u8 = 0xdd;

    let mut bytes = vec![LONG_ARRAY];
    bytes.extend(u32::try_from(items.len()).unwrap_or(u32::MAX).to_be_bytes());
    items.iter().for_each(|item| bytes.extend_from_slice(item));
    bytes
}

/// Decodes bytes that [`encode_value`] produced.
///
/// # Errors
///
/// If they hold another value, or are not well-formed.
pub fn decode_value<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    // After a failure, a second pass tells a value of an unknown shape from corrupt bytes.
    read(bytes).map_err(|error| match check(bytes) {
        Ok(()) => DecodeError::Unknown(error),
        Err(error) => DecodeError::Malformed(error),
    })
}

/// Splits a byte stream into frames, regardless of how it was segmented.
#[derive(Debug, Default)]
pub struct FrameDecoder {
    buffer: Vec<u8>,
    /// Bytes at the front that were already returned.
    consumed: usize,
}

impl FrameDecoder {
    /// Adds bytes that arrived.
    pub fn feed(&mut self, bytes: &[u8]) {
        if self.consumed > 0 {
            self.buffer.drain(..self.consumed);
            self.consumed = 0;
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// The body of the next frame, if it has arrived completely.
    ///
    /// # Errors
    ///
    /// If an oversized frame is announced. The stream cannot recover, so the link must close.
    pub fn next_frame(&mut self) -> Result<Option<Vec<u8>>, FrameError> {
        let rest = self.buffer.get(self.consumed..).unwrap_or_default();
        let Some((length, rest)) = rest.split_first_chunk::<LENGTH_BYTES>() else {
            return Ok(None);
        };

        let bytes = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
        if bytes > FRAME_BYTES_MAX {
            return Err(FrameError { bytes });
        }

        let Some(body) = rest.get(..bytes) else { return Ok(None) };
        let body = body.to_vec();
        self.consumed = self.consumed.saturating_add(LENGTH_BYTES).saturating_add(bytes);
        Ok(Some(body))
    }

    /// Bytes that wait for the rest of their frame.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.buffer.len().saturating_sub(self.consumed)
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::{BlobHash, NodeId};
    use proptest::prelude::*;

    use super::*;
    use crate::{BlobTransfer, ManagerToWorker};

    fn corpus() -> Vec<Message> {
        (0..20u8)
            .flat_map(|i| {
                let hash = BlobHash([i; 32]);
                [
                    Message::BlobTransfer(BlobTransfer::BlobMissing { hash }),
                    Message::ManagerToWorker(ManagerToWorker::NotLeader {
                        leader: Some(NodeId(u64::from(i))),
                    }),
                    Message::BlobTransfer(BlobTransfer::BlobChunk {
                        hash,
                        offset: 3,
                        total: 900,
                        bytes: vec![i; usize::from(i) * 40],
                    }),
                ]
            })
            .collect()
    }

    fn stream(messages: &[Message]) -> Vec<u8> {
        messages.iter().flat_map(|message| encode_frame(message).unwrap()).collect()
    }

    fn read_all(decoder: &mut FrameDecoder, messages: &mut Vec<Message>) {
        while let Some(body) = decoder.next_frame().unwrap() {
            messages.push(decode_message(&body).unwrap());
        }
    }

    #[test]
    fn pro_02_any_single_cut_gives_the_same_messages() {
        let sent = corpus();
        let bytes = stream(&sent);
        let stride = if cfg!(feature = "slow-tests") { 1 } else { 7 };
        for cut in (0..bytes.len()).step_by(stride) {
            let (mut decoder, mut received) = (FrameDecoder::default(), Vec::new());
            for piece in [&bytes[..cut], &bytes[cut..]] {
                decoder.feed(piece);
                read_all(&mut decoder, &mut received);
            }
            assert_eq!(received, sent, "cut at {cut}");
            assert_eq!(decoder.buffered(), 0);
        }
    }

    #[test]
    fn pro_01_an_oversized_frame_is_refused_before_it_is_read() {
        let mut decoder = FrameDecoder::default();

        decoder.feed(&u32::MAX.to_be_bytes());

        assert_eq!(decoder.next_frame(), Err(FrameError { bytes: u32::MAX as usize }));
    }

    #[test]
    fn pro_01_an_oversized_message_is_not_sent() {
        let hash = BlobHash([0; 32]);
        let bytes = vec![0; FRAME_BYTES_MAX];

        let error = encode_frame(&Message::BlobTransfer(BlobTransfer::BlobChunk {
            hash,
            offset: 0,
            total: 0,
            bytes,
        }));

        assert!(matches!(error, Err(EncodeError::TooLarge { .. })));
    }

    #[test]
    fn pro_04_messages_of_another_version_are_told_from_bytes_that_are_none() {
        #[derive(Serialize)]
        enum Later {
            Greeting { words: Vec<String> },
            ManagerToWorker(LaterToWorker),
            Drain { whom: String },
        }
        #[derive(Serialize)]
        enum LaterToWorker {
            Rest,
        }
        let later = [
            encode_value(&Later::Greeting { words: vec!["hello".to_owned()] }),
            encode_value(&Later::ManagerToWorker(LaterToWorker::Rest)),
            encode_value(&Later::Drain { whom: "all".to_owned() }),
            encode_value(&7),
        ];
        for bytes in later.map(Result::unwrap) {
            let error = decode_message(&bytes).unwrap_err();
            assert!(matches!(error, DecodeError::Unknown(_)), "{bytes:?}: {error:?}");

            let (cut, excess) = (&bytes[..bytes.len() - 1], [&bytes[..], &[0]].concat());
            for bytes in [cut, &excess] {
                let error = decode_message(bytes).unwrap_err();
                assert!(matches!(error, DecodeError::Malformed(_)), "{bytes:?}: {error:?}");
            }
        }
        let never_used = decode_message(&[0xc1]).unwrap_err();
        assert!(matches!(never_used, DecodeError::Malformed(_)), "{never_used:?}");
        let nested = decode_message(&[vec![0x91; 1_000], vec![0xc0]].concat()).unwrap_err();
        assert!(matches!(nested, DecodeError::Malformed(_)), "{nested:?}");
    }

    #[test]
    fn pro_04_fields_of_a_later_version_are_skipped() {
        #[derive(Serialize)]
        enum Later {
            Drain { node: NodeId, politely: bool },
        }

        let bytes = encode_value(&Later::Drain { node: NodeId(7), politely: true }).unwrap();

        assert_eq!(decode_message(&bytes).unwrap(), Message::Drain { node: NodeId(7) });
    }

    proptest! {
        #[test]
        fn pro_02_any_cuts_give_the_same_messages(
            cuts in proptest::collection::vec(0usize..8_000, 0..40),
        ) {
            let sent = corpus();
            let bytes = stream(&sent);
            let mut cuts: Vec<usize> = cuts.into_iter().map(|cut| cut.min(bytes.len())).collect();
            cuts.push(bytes.len());
            cuts.sort_unstable();
            let (mut decoder, mut received, mut from) = (FrameDecoder::default(), Vec::new(), 0);

            for cut in cuts {
                decoder.feed(&bytes[from..cut]);
                read_all(&mut decoder, &mut received);
                from = cut;
            }

            prop_assert_eq!(received, sent);
        }

        #[test]
        fn pro_03_random_bytes_are_refused_without_a_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..600),
        ) {
            let _ignored = decode_message(&bytes).is_ok();
        }

        #[test]
        fn pro_03_random_streams_keep_little_and_never_panic(
            pieces in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..300), 0..30),
        ) {
            let (mut decoder, mut fed) = (FrameDecoder::default(), 0);
            for piece in &pieces {
                decoder.feed(piece);
                fed += piece.len();
                while let Ok(Some(body)) = decoder.next_frame() {
                    fed -= body.len() + LENGTH_BYTES;
                }
                prop_assert!(decoder.buffered() <= fed);
            }
        }

        #[test]
        fn pro_03_damaged_handshakes_never_panic(
            at in any::<prop::sample::Index>(), flip in 1u8..=255, cut in any::<prop::sample::Index>(),
        ) {
            let hello = crate::Hello {
                cluster: "blue".to_owned(),
                environment: "test".to_owned(),
                protocol_min: 1,
                protocol_max: 2,
                node: NodeId(7),
                role: hyperscale_model::Role::Worker,
                to: hyperscale_model::Role::Manager,
                datacenter: hyperscale_model::DatacenterId::from("eu"),
                incarnation: hyperscale_model::Incarnation(3),
                address: Some(([127, 0, 0, 1], 1).into()),
                ports: Vec::new(),
                process: None,
            };
            let refused: Result<(), crate::HelloError> =
                Err(crate::HelloError::Protocol { min: 1, max: 2 });
            for mut bytes in [encode_value(&hello).unwrap(), encode_value(&refused).unwrap()] {
                // A truncated value must fail to decode; a corrupted one may happen to succeed.
                let mut short = bytes.clone();
                short.truncate(cut.index(bytes.len()));
                prop_assert!(decode_value::<crate::Hello>(&short).is_err());
                *at.get_mut(&mut bytes) ^= flip;
                if let Ok(theirs) = decode_value::<crate::Hello>(&bytes) {
                    let _verdict = hello.check(&theirs);
                }
                let _verdict = decode_value::<Result<(), crate::HelloError>>(&bytes).is_ok();
            }
        }

        /// An announced length must not cause an allocation before the bytes have arrived.
        #[test]
        fn pro_01_announced_lengths_cost_nothing(
            marker in prop::sample::select(vec![0xdbu8, 0xc6, 0xdd, 0xdf]), length in any::<u32>(),
        ) {
            let mut bytes = vec![marker];
            bytes.extend_from_slice(&length.to_be_bytes());
            prop_assert!(decode_message(&bytes).is_err());
            prop_assert!(decode_value::<Vec<String>>(&bytes).is_err() || length == 0);
            prop_assert!(decode_value::<Vec<u64>>(&bytes).is_err() || length == 0);
        }

        #[test]
        fn pro_03_damaged_messages_never_panic(
            which in 0usize..60, at in 0usize..400, flip in 1u8..=255,
        ) {
            let mut bytes = encode_value(&corpus()[which]).unwrap();
            let at = at % bytes.len();
            bytes[at] ^= flip;
            let _ignored = decode_message(&bytes).is_ok();
        }
    }
}
