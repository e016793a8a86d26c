//! Batches of records, and the partition of a key.

use std::io::{Read as _, Write as _};

use bytes::{Buf as _, Bytes, BytesMut};
use hyperscale_net::Failure;
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions,
};

use crate::answer::KEPT_BYTES_MAX;
use crate::decode;
use crate::wire::broken;

/// A batch begins with its first offset and its length.
const PREFIX_BYTES: usize = 12;
const HEADER_BYTES: usize = 61;
const COMPRESSION_AT: usize = 22;
const LAST_OFFSET_AT: usize = 23;

const fn coding(compression: Compression) -> &'static str {
    if matches!(compression, Compression::Gzip) { "gzip" } else { "zstd" }
}

/// The library would compress with libraries in C, and decompress without a limit.
const fn is_own(compression: u8) -> bool {
    compression != Compression::None as u8 && compression != Compression::Snappy as u8
}

pub(super) fn encode(records: &[Record], compression: Compression) -> Result<Bytes, Failure> {
    let compress = |plain: &mut BytesMut, out: &mut BytesMut, compression| {
        let bytes = if compression == Compression::Lz4 {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(plain)?;
            encoder.finish()?
        } else {
            decode::encode(coding(compression), plain)
                .ok_or_else(|| std::io::Error::other("cannot compress a batch"))?
        };
        out.extend_from_slice(&bytes);
        Ok(())
    };
    let (mut out, options) = (BytesMut::new(), RecordEncodeOptions { version: 2, compression });
    let compress = is_own(compression as u8).then_some(compress);
    RecordBatchEncoder::encode_with_custom_compression(&mut out, records, &options, compress)
        .map_err(broken)?;
    Ok(out.freeze())
}

/// The records of the next batch, and the offset after it. The last batch of a response may be cut off.
pub(super) fn next(batches: &mut Bytes) -> Result<Option<(Vec<Record>, i64)>, Failure> {
    let Some(header) = batches.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let (first, length) =
        ((&header[..]).get_i64(), (&header[8..]).get_u32() as usize + PREFIX_BYTES);
    let after =
        first.saturating_add((&header[LAST_OFFSET_AT..]).get_i32().into()).saturating_add(1);
    if batches.len() < length {
        return Ok(None);
    }
    let decompress = |bytes: &mut Bytes, compression| {
        let mut plain = Vec::new();
        if compression == Compression::Lz4 {
            lz4_flex::frame::FrameDecoder::new(&bytes[..])
                .take(KEPT_BYTES_MAX as u64)
                .read_to_end(&mut plain)?;
        } else {
            let decoded =
                decode::decode(coding(compression), bytes).filter(|decoded| decoded.is_whole);
            plain = decoded
                .ok_or_else(|| std::io::Error::other("a batch is damaged, or too large"))?
                .bytes;
        }
        Ok(Bytes::from(plain))
    };
    let decompress = is_own(header[COMPRESSION_AT] & 7).then_some(decompress);
    let batch = RecordBatchDecoder::decode_with_custom_compression(
        &mut batches.split_to(length),
        decompress,
    );
    Ok(Some((batch.map_err(broken)?.records, after)))
}

/// The hash by which Java's client chooses a partition: MurmurHash2, without its sign.
#[expect(clippy::cast_possible_truncation, reason = "the hash takes 32 bits of the length")]
pub(super) fn hash(key: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let (words, rest) = key.as_chunks::<4>();
    let mut hash = words.iter().fold(0x9747_b28c ^ key.len() as u32, |hash, word| {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR)
    });
    if !rest.is_empty() {
        hash = (hash ^ rest.iter().rev().fold(0, |word, byte| word << 8 | u32::from(*byte)))
            .wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    (hash ^ (hash >> 15)) & 0x7fff_ffff
}
