//! Encodes and decodes batches of records.
//!
//! The library allocates any count or length that a batch claims, which would abort the process.
//! These claims are therefore checked before the library sees them.

use std::io;
use std::io::{Read as _, Write as _};

use bytes::{Buf as _, Bytes, BytesMut};
use hyperscale_net::Failure;
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{KEPT_BYTES_MAX, decode};
use kafka_protocol::compression::{Decompressor as _, Snappy};
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};

/// A batch begins with its first offset and its length, which excludes these two fields.
const PREFIX_BYTES: usize = 12;
const HEADER_BYTES: usize = 61;

// The positions of fields in the header.
const LENGTH_AT: usize = 8;
const LAST_OFFSET_DELTA_AT: usize = 23;
const RECORD_COUNT_AT: usize = 57;

/// Maximum number of records and headers in a batch. Each takes up to 200 bytes of memory, however
/// small it is on the wire.
const ENTRIES_MAX: usize = 1 << 20;
/// Java's client begins with this, and then writes blocks of Snappy with their lengths. Others
/// write one bare block.
const SNAPPY_BLOCKS: &[u8] = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
/// This bit is set in every byte of a varint but the last.
const VARINT_CONTINUES: u8 = 0x80;
const VARINT32_BYTES_MAX: usize = 5;
const VARINT64_BYTES_MAX: usize = 10;

#[derive(Debug, PartialEq)]
pub(super) struct Batch {
    pub(super) records: Vec<Record>,
    /// The offset after the batch. It comes from the header, because compaction removes records.
    pub(super) next_offset: i64,
}

/// Creates the record at a position of its batch, without headers. IDs and epochs of -1 are unset.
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
    // The library would need C dependencies for the other codecs.
    let compressor = match compression {
        Compression::None | Compression::Snappy => None,
        _ => Some(|plain: &mut BytesMut, out: &mut BytesMut, compression| {
            out.extend_from_slice(&compress(plain, compression)?);
            Ok(())
        }),
    };

    let mut out = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression };
    RecordBatchEncoder::encode_with_custom_compression(&mut out, records, &options, compressor)
        .map_err(protocol_violation)?;
    Ok(out.freeze())
}

/// Takes the next batch, if it is complete. The last batch of a response may be cut off.
pub(super) fn decode_next(batches: &mut Bytes) -> Result<Option<Batch>, Failure> {
    let Some(header) = batches.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let length = (&header[LENGTH_AT..]).get_u32() as usize + PREFIX_BYTES;
    if batches.len() < length {
        return Ok(None);
    }

    let first_offset = (&header[..]).get_i64();
    let last_offset_delta = (&header[LAST_OFFSET_DELTA_AT..]).get_i32();
    let next_offset = first_offset.saturating_add(last_offset_delta.into()).saturating_add(1);
    let record_count = (&header[RECORD_COUNT_AT..]).get_u32();

    let decompress_and_check = |bytes: &mut Bytes, compression| {
        let plain = decompress(bytes, compression)?;
        check_counts(&plain, record_count)?;
        Ok(plain)
    };
    let decoded = RecordBatchDecoder::decode_with_custom_compression(
        &mut batches.split_to(length),
        Some(decompress_and_check),
    );
    Ok(Some(Batch { records: decoded.map_err(protocol_violation)?.records, next_offset }))
}

/// Compresses with LZ4, gzip, or zstd.
fn compress(plain: &[u8], compression: Compression) -> io::Result<Vec<u8>> {
    if compression == Compression::Lz4 {
        let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
        encoder.write_all(plain)?;
        return encoder.finish().map_err(io::Error::other);
    }

    decode::encode(content_coding(compression), plain)
        .ok_or_else(|| io::Error::other("cannot compress a batch"))
}

/// Decompresses the records of a batch, which may grow to at most [`KEPT_BYTES_MAX`].
fn decompress(bytes: &mut Bytes, compression: Compression) -> io::Result<Bytes> {
    let plain = match compression {
        Compression::None => return Ok(bytes.clone()),
        Compression::Snappy => {
            // The library allocates the size that the data claims, so that is checked first.
            if snappy_length(bytes).is_none_or(|length| length > KEPT_BYTES_MAX as u64) {
                return Err(damaged_or_too_large());
            }
            Snappy::decompress(bytes, |plain| Ok(plain.clone())).map_err(io::Error::other)?
        }
        Compression::Lz4 => {
            let mut plain = Vec::new();
            // `BYTES_MAX` is one more than the limit, so the final check detects excess data.
            lz4_flex::frame::FrameDecoder::new(&bytes[..])
                .take(decode::BYTES_MAX)
                .read_to_end(&mut plain)?;
            plain.into()
        }
        Compression::Gzip | Compression::Zstd => {
            // `is_whole` is false for truncated or corrupt data. It is true if decoding stopped at
            // `BYTES_MAX`, so these codecs need the final check too.
            match decode::decode(content_coding(compression), bytes) {
                Some(decoded) if decoded.is_whole => decoded.bytes.into(),
                _ => return Err(damaged_or_too_large()),
            }
        }
    };

    if plain.len() > KEPT_BYTES_MAX { Err(damaged_or_too_large()) } else { Ok(plain) }
}

fn damaged_or_too_large() -> io::Error {
    io::Error::other("a batch is damaged, or too large")
}

/// Returns the HTTP name of gzip or zstd, whose codecs are shared with HTTP.
const fn content_coding(compression: Compression) -> &'static str {
    if matches!(compression, Compression::Gzip) { "gzip" } else { "zstd" }
}

/// Adds up the decompressed sizes with which the Snappy blocks begin.
fn snappy_length(mut bytes: &[u8]) -> Option<u64> {
    let Some(mut blocks) = bytes.strip_prefix(SNAPPY_BLOCKS) else {
        return read_varint(&mut bytes).map(u64::from);
    };

    let mut total = 0;
    while let Some((length, rest)) = blocks.split_first_chunk() {
        let (mut block, later_blocks) =
            rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        total += u64::from(read_varint(&mut block)?);
        blocks = later_blocks;
    }
    Some(total)
}

fn check_counts(records: &[u8], record_count: u32) -> io::Result<()> {
    let entries = count_entries(records, record_count)
        .ok_or_else(|| io::Error::other("a batch has fewer records or headers than it claims"))?;
    if entries > ENTRIES_MAX {
        let reason = format!("a batch has more than {ENTRIES_MAX} records and headers");
        return Err(io::Error::other(reason));
    }
    Ok(())
}

/// Returns the claimed number of records and headers, or `None` if the bytes cannot hold them.
fn count_entries(mut records: &[u8], record_count: u32) -> Option<usize> {
    let mut entries = 0;
    for _ in 0..record_count {
        let (_attributes, record) = read_field(&mut records)?.split_first()?;
        let time_end = last_varint_byte(record, VARINT64_BYTES_MAX)?;
        let mut rest = &record[time_end + 1..];
        let _offset = read_varint(&mut rest)?;
        let _key = read_field(&mut rest)?;
        let _value = read_field(&mut rest)?;

        // A header has at least two bytes, for the lengths of its name and its value.
        let header_count = read_length(&mut rest)?;
        if header_count > rest.len() / 2 {
            return None;
        }
        entries += 1 + header_count;
    }
    Some(entries)
}

/// Reads a length, and that number of bytes.
fn read_field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = read_length(bytes)?;
    bytes.split_off(..length)
}

/// Reads a length in zigzag encoding, where odd values are negative. The only valid negative length
/// is -1 for null, which is encoded as 1 and counts as empty.
fn read_length(bytes: &mut &[u8]) -> Option<usize> {
    let zigzag = read_varint(bytes)?;
    (zigzag == 1 || zigzag % 2 == 0).then_some(zigzag as usize / 2)
}

/// Refuses more than 32 bits, which the library would read as another number.
fn read_varint(bytes: &mut &[u8]) -> Option<u32> {
    let last = last_varint_byte(bytes, VARINT32_BYTES_MAX)?;
    let mut number = 0;
    for byte in bytes.split_off(..=last)?.iter().rev() {
        number = number << 7 | u64::from(byte & !VARINT_CONTINUES);
    }
    u32::try_from(number).ok()
}

fn last_varint_byte(bytes: &[u8], length_max: usize) -> Option<usize> {
    bytes.iter().take(length_max).position(|byte| byte & VARINT_CONTINUES == 0)
}

#[cfg(test)]
mod tests;
