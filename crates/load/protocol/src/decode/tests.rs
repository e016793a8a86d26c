use std::io::Write as _;

use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};

use super::*;

const TEXT: &[u8] = br#"{"greeting":"hello hello hello hello"}"#;

fn bytes(hex: &str) -> Vec<u8> {
    let digits = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(digits).collect()
}

/// `TEXT` in every encoding; brotli by Node.js, zstd by its own command.
pub(crate) fn encoded() -> Vec<(&'static str, Vec<u8>)> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
    let mut zlib = ZlibEncoder::new(Vec::new(), Compression::best());
    let mut bare = DeflateEncoder::new(Vec::new(), Compression::best());
    gzip.write_all(TEXT).unwrap();
    zlib.write_all(TEXT).unwrap();
    bare.write_all(TEXT).unwrap();
    vec![
        ("gzip", gzip.finish().unwrap()),
        ("Deflate", zlib.finish().unwrap()),
        ("deflate", bare.finish().unwrap()),
        ("br", bytes("1b2500f8456f78bdda73fafe8512259f942452c501f3c186dc2883c299d9020f")),
        (
            "zstd",
            bytes(
                "28b52ffd2426dd0000a87b226772656574696e67223a2268656c6c6f20227d0100339730bf16f0f6",
            ),
        ),
    ]
}

#[test]
fn every_encoding_of_browsers_is_decoded() {
    for (encoding, body) in encoded() {
        let whole = Decoded { bytes: TEXT.to_vec(), is_whole: true, ends_early: false };

        assert_eq!(decode(encoding, &body), Some(whole), "{encoding}");
        let cut = decode(encoding, &body[..body.len() - 9]).unwrap();
        assert!(!cut.is_whole && TEXT.starts_with(&cut.bytes), "{encoding}: {cut:?}");
    }
    for accepted in ACCEPTED.split(", ") {
        assert!(encoded().iter().any(|(encoding, _)| *encoding == accepted), "{accepted}");
    }
}

#[test]
fn what_is_encoded_can_be_decoded() {
    let long = TEXT.repeat(10_000);
    for body in [&b""[..], TEXT, &long] {
        for encoding in ["gzip", "deflate", "br", "zstd", "gzip, br"] {
            let encoded = encode(encoding, body).unwrap();

            let whole = Decoded { bytes: body.to_vec(), is_whole: true, ends_early: false };
            assert_eq!(decode(encoding, &encoded), Some(whole), "{encoding}");
        }
    }
    assert_eq!(encode("lzma", TEXT), None);
}

#[test]
fn encodings_are_undone_from_the_last_to_the_first() {
    let (_, gzip) = encoded().remove(0);
    let mut twice = ZlibEncoder::new(Vec::new(), Compression::best());
    twice.write_all(&gzip).unwrap();

    let decoded = decode("gzip, identity, deflate", &twice.finish().unwrap()).unwrap();

    assert_eq!(decoded.bytes, TEXT);
    assert_eq!(decode("gzip, lzma", &gzip), None);
    assert_eq!(decode("identity", TEXT), None, "nothing to decode");
}

#[test]
fn all_frames_and_members_are_decoded() {
    let skippable = b"\x5a\x2a\x4d\x18\x02\0\0\0hi";
    for (encoding, between) in [("gzip", &b""[..]), ("zstd", b""), ("zstd", skippable)] {
        let [first, second] =
            [&b"first "[..], b"second"].map(|text| encode(encoding, text).unwrap());
        let body = [between, &first, between, &second, between].concat();

        let decoded = decode(encoding, &body).unwrap();

        assert_eq!((&decoded.bytes[..], decoded.is_whole), (&b"first second"[..], true));
        assert!(!decode(encoding, &body[..body.len() - 1]).unwrap().is_whole, "{encoding}");
    }
}

/// An empty frame header with a window, and repeated bytes in blocks of 128 KiB.
fn zstd_bomb(window_bits: u8) -> Vec<u8> {
    let mut zstd = vec![0x28, 0xb5, 0x2f, 0xfd, 0x00, (window_bits - 10) << 3];
    zstd.extend([0x02, 0x00, 0x10, 0x00].repeat(512));
    zstd
}

/// 64 MiB of zeros.
pub(crate) fn bombs() -> [(&'static str, Vec<u8>); 3] {
    let brotli = bytes(concat!(
        "cbffff3f002400e2b14072effff8ffff078004401c1680eefd1fffffff00900088c302d0bdffe3ff",
        "ff1f001200715800baf77ffcffff034002200e0b40f7fe8fffff7f004800c46101e8defff1ffff0f",
        "000980382c00ddfbbffcffff032001108705a07bff07",
    ));
    let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
    gzip.write_all(&vec![0; 1 << 20]).unwrap();
    let gzip = gzip.finish().unwrap().repeat(64);
    [("br", brotli), ("gzip", gzip), ("zstd", zstd_bomb(23))]
}

#[test]
fn a_decompression_bomb_is_bounded() {
    for (encoding, body) in bombs() {
        let decoded = decode(encoding, &body).unwrap();

        assert_eq!(decoded.bytes.len() as u64, BYTES_MAX, "{encoding}");
    }
    assert_eq!(decode("zstd", &zstd_bomb(24)).unwrap().bytes.len(), 0);
}
