use super::*;

/// The key `k`, the value `v`, and the header `h: x`.
const RECORD: &[u8] = b"\x18\0\0\0\x02k\x02v\x02\x02h\x02x";

/// A batch with the right checksum, whatever its content is.
fn batch(compression: Compression, count: usize, records: &[u8]) -> Bytes {
    let word = |number: usize| u32::try_from(number).unwrap().to_be_bytes();
    let checked = [&[0, compression as u8][..], &[0; 34], &word(count), records].concat();
    let length = word(checked.len() + 9);
    let checksum = crc32c(&checked).to_be_bytes();
    [&[0; 8][..], &length, &[0, 0, 0, 0, 2], &checksum, &checked].concat().into()
}

fn crc32c(bytes: &[u8]) -> u32 {
    let mut crc = u32::MAX;
    for byte in bytes {
        crc ^= u32::from(*byte);
        for _ in 0..8 {
            crc = (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
        }
    }
    !crc
}

#[track_caller]
fn assert_fails(mut batch: Bytes, reason: &str) {
    let message = decode_next(&mut batch).map(drop).unwrap_err().message;
    assert!(message.contains(reason), "{message}");
}

#[test]
fn records_are_read_in_each_compression() {
    use Compression::{Gzip, Lz4, Snappy, Zstd};

    let single = decode_next(&mut batch(Compression::None, 1, RECORD)).unwrap().unwrap();
    let record = &single.records[0];
    assert_eq!(record.value.as_deref(), Some(&b"v"[..]));
    assert_eq!(record.headers.len(), 1);
    assert_eq!(single.next_offset, 1);

    // This needs more than one block of Snappy.
    let large = Record { value: Some(vec![7; 40_000].into()), ..record.clone() };
    let records = [large, Record { offset: 1, sequence: 1, ..record.clone() }];
    for compression in [Compression::None, Gzip, Snappy, Lz4, Zstd] {
        let read = decode_next(&mut encode(&records, compression).unwrap()).unwrap();
        let expected = Batch { records: records.to_vec(), next_offset: 2 };
        assert_eq!(read, Some(expected), "{compression:?}");
    }

    let bare = decode_next(&mut batch(Snappy, 1, &[b"\x0d\x30", RECORD].concat())).unwrap();
    assert_eq!(bare, Some(single));
}

#[test]
fn a_forged_number_of_records_fails_the_call() {
    let most = 0x7fff_ffff;
    let gzip = decode::encode("gzip", RECORD).unwrap();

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
