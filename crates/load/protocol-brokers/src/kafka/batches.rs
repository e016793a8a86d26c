//! Batches of records, and the partition of a key.

use std::io;
use std::io::{Read as _, Write as _};

use bytes::{Buf as _, Bytes, BytesMut};
use hyperscale_net::Failure;
use hyperscale_protocol::wire::broken;
use hyperscale_protocol::{KEPT_BYTES_MAX, decode};
use kafka_protocol::compression::{Decompressor as _, Snappy};
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};

/// A batch begins with its first offset and its length.
const PREFIX_BYTES: usize = 12;
const HEADER_BYTES: usize = 61;
const LAST_OFFSET_AT: usize = 23;
const COUNT_AT: usize = 57;
/// Records and headers in a batch. Each takes up to 200 bytes of memory, however small it is on the
/// wire.
const ENTRIES_MAX: usize = 1 << 20;
/// Java's client begins with this, and then writes blocks of Snappy with their lengths. Others
/// write one bare block.
const SNAPPY_BLOCKS: &[u8] = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";

const fn coding(compression: Compression) -> &'static str {
    if matches!(compression, Compression::Gzip) { "gzip" } else { "zstd" }
}

/// The record at a position of its batch, without headers.
pub(super) fn record(index: i32, time_ms: i64, key: Option<Bytes>, value: Option<Bytes>) -> Record {
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset: index.into(),
        // The library keeps records in one batch if their sequence numbers rise with their offsets.
        sequence: index - 1,
        timestamp: time_ms,
        key,
        value,
        headers: std::iter::empty::<(_, _)>().collect(),
    }
}

pub(super) fn encode(records: &[Record], compression: Compression) -> Result<Bytes, Failure> {
    let compress = |plain: &mut BytesMut, out: &mut BytesMut, compression| {
        let bytes = if compression == Compression::Lz4 {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(plain)?;
            encoder.finish()?
        } else {
            decode::encode(coding(compression), plain)
                .ok_or_else(|| io::Error::other("cannot compress a batch"))?
        };
        out.extend_from_slice(&bytes);
        Ok(())
    };
    let (mut out, options) = (BytesMut::new(), RecordEncodeOptions { version: 2, compression });
    // The library needs C dependencies for the other codecs.
    let is_own = !matches!(compression, Compression::None | Compression::Snappy);
    let compress = is_own.then_some(compress);
    RecordBatchEncoder::encode_with_custom_compression(&mut out, records, &options, compress)
        .map_err(broken)?;
    Ok(out.freeze())
}

/// The records of the next batch, and the offset after it. The last batch of a response may be cut
/// off.
pub(super) fn next(batches: &mut Bytes) -> Result<Option<(Vec<Record>, i64)>, Failure> {
    let Some(header) = batches.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let (first, length) =
        ((&header[..]).get_i64(), (&header[8..]).get_u32() as usize + PREFIX_BYTES);
    let after =
        first.saturating_add((&header[LAST_OFFSET_AT..]).get_i32().into()).saturating_add(1);
    if batches.len() < length {
        return Ok(None);
    }
    let count = (&header[COUNT_AT..]).get_u32();
    // The library allocates any count or length that a batch claims, which would abort the process.
    let unpack = |bytes: &mut Bytes, compression| {
        let plain = decompress(bytes, compression)?;
        let entries = count_entries(&plain, count).ok_or_else(|| {
            io::Error::other("a batch has fewer records or headers than it claims")
        })?;
        if entries > ENTRIES_MAX {
            let why = format!("a batch has more than {ENTRIES_MAX} records and headers");
            return Err(io::Error::other(why).into());
        }
        Ok(plain)
    };
    let batch = RecordBatchDecoder::decode_with_custom_compression(
        &mut batches.split_to(length),
        Some(unpack),
    );
    Ok(Some((batch.map_err(broken)?.records, after)))
}

fn decompress(bytes: &mut Bytes, compression: Compression) -> io::Result<Bytes> {
    let plain = match compression {
        Compression::None => return Ok(bytes.clone()),
        Compression::Snappy => snappy_length(bytes)
            .filter(|length| *length <= KEPT_BYTES_MAX as u64)
            .map(|_| Snappy::decompress(bytes, |plain| Ok(plain.clone())))
            .transpose()
            .map_err(io::Error::other)?,
        Compression::Lz4 => {
            let mut plain = Vec::new();
            lz4_flex::frame::FrameDecoder::new(&bytes[..])
                .take(decode::BYTES_MAX)
                .read_to_end(&mut plain)?;
            Some(plain.into())
        }
        Compression::Gzip | Compression::Zstd => decode::decode(coding(compression), bytes)
            .filter(|decoded| decoded.is_whole)
            .map(|decoded| decoded.bytes.into()),
    };
    plain
        .filter(|plain| plain.len() <= KEPT_BYTES_MAX)
        .ok_or_else(|| io::Error::other("a batch is damaged, or too large"))
}

/// The decompressed size that the blocks claim.
fn snappy_length(mut bytes: &[u8]) -> Option<u64> {
    let Some(mut blocks) = bytes.strip_prefix(SNAPPY_BLOCKS) else {
        return varint(&mut bytes).map(u64::from);
    };
    let mut total = 0;
    while let Some((length, rest)) = blocks.split_first_chunk() {
        (bytes, blocks) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        total += u64::from(varint(&mut bytes)?);
    }
    Some(total)
}

/// The number of records and headers; `None` if the bytes cannot hold them.
fn count_entries(mut records: &[u8], count: u32) -> Option<usize> {
    let mut entries = 0;
    for _ in 0..count {
        // Its attributes are one byte. The time has up to 64 bits.
        let record = field(&mut records)?.get(1..)?;
        let time_end = record.iter().take(10).position(|byte| *byte < 0x80)?;
        let rest = &mut &record[time_end + 1..];
        let (_offset, _key, _value) = (varint(rest)?, field(rest)?, field(rest)?);
        // A header has at least the lengths of its name and its value.
        entries += 1 + length(rest).filter(|headers| *headers <= rest.len() / 2)?;
    }
    Some(entries)
}

fn field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = length(bytes)?;
    bytes.split_off(..length)
}

/// A length in zigzag encoding, where 1 stands for null.
fn length(bytes: &mut &[u8]) -> Option<usize> {
    varint(bytes).filter(|zigzag| *zigzag == 1 || zigzag % 2 == 0).map(|zigzag| zigzag as usize / 2)
}

/// Refuses more than 32 bits, which the library would read as another number.
fn varint(bytes: &mut &[u8]) -> Option<u32> {
    let last = bytes.iter().take(5).position(|byte| *byte < 0x80)?;
    let digits = bytes.split_off(..=last)?.iter().rev();
    u32::try_from(digits.fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f))).ok()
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The key `k`, the value `v`, and the header `h: x`.
    const RECORD: &[u8] = b"\x18\0\0\0\x02k\x02v\x02\x02h\x02x";

    /// A batch with the right checksum, whatever its content is.
    fn batch(compression: Compression, count: usize, records: &[u8]) -> Bytes {
        let word = |number: usize| u32::try_from(number).unwrap().to_be_bytes();
        let checked = [&[0, compression as u8][..], &[0; 34], &word(count), records].concat();
        let crc32c = !checked.iter().fold(!0, |crc, byte| {
            (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78))
        });
        let length = word(checked.len() + 9);
        [&[0; 8][..], &length, &[0, 0, 0, 0, 2], &crc32c.to_be_bytes(), &checked].concat().into()
    }

    #[track_caller]
    fn assert_fails(mut batch: Bytes, why: &str) {
        let message = next(&mut batch).map(drop).unwrap_err().message;
        assert!(message.contains(why), "{message}");
    }

    #[test]
    fn records_are_read_in_each_compression() {
        use Compression::{Gzip, Lz4, Snappy, Zstd};
        let (one, after) = next(&mut batch(Compression::None, 1, RECORD)).unwrap().unwrap();
        assert_eq!((one[0].value.as_deref(), one[0].headers.len(), after), (Some(&b"v"[..]), 1, 1));
        // More than one block of Snappy.
        let large = Record { value: Some(vec![7; 40_000].into()), ..one[0].clone() };
        let records = [large, Record { offset: 1, sequence: 1, ..one[0].clone() }];

        for compression in [Compression::None, Gzip, Snappy, Lz4, Zstd] {
            let read = next(&mut encode(&records, compression).unwrap()).unwrap();
            assert_eq!(read, Some((records.to_vec(), 2)), "{compression:?}");
        }
        let bare = next(&mut batch(Snappy, 1, &[b"\x0d\x30", RECORD].concat())).unwrap();
        assert_eq!(bare, Some((one, 1)));
    }

    #[test]
    fn a_forged_number_of_records_fails_the_call() {
        let (most, gzip) = (0x7fff_ffff, decode::encode("gzip", RECORD).unwrap());

        assert_fails(batch(Compression::None, most, RECORD), "fewer records or headers");
        assert_fails(batch(Compression::Gzip, most, &gzip), "fewer records or headers");
    }

    #[test]
    fn a_forged_number_of_headers_fails_the_call() {
        let record = b"\x14\0\0\0\x01\x01\xfe\xff\xff\xff\x0f";

        assert_fails(batch(Compression::None, 1, record), "fewer records or headers");
    }

    #[test]
    fn a_forged_length_of_snappy_fails_the_call() {
        let header = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
        // Each claims 15 MiB.
        let blocks = [&header[..], &b"\0\0\0\x04\x80\x80\xc0\x07".repeat(2)].concat();

        assert_fails(batch(Compression::Snappy, 1, b"\xff\xff\xff\xff\x0f"), "too large");
        assert_fails(batch(Compression::Snappy, 1, &blocks), "too large");
    }

    #[test]
    fn millions_of_empty_headers_fail_the_call() {
        // One record with 2^20 headers.
        let start = b"\x92\x80\x80\x02\0\0\0\x01\x01\x80\x80\x80\x01";
        let record = [&start[..], &b"\0\x01".repeat(1 << 20)].concat();

        assert_fails(batch(Compression::None, 1, &record), "more than 1048576 records");
    }
}
