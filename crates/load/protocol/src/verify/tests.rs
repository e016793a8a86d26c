use proptest::prelude::*;

use super::*;
use crate::decode::encode;
use crate::decode::tests::{bombs, encoded};

fn verifier(encoding: &str) -> Option<Box<Verifier>> {
    let mut codings = Codings::default();
    codings.add(encoding.as_bytes());
    Verifier::of(codings)
}

fn verified(encoding: &str, body: &[u8], piece_bytes: usize) -> Result<(), String> {
    let mut verifier = verifier(encoding).unwrap();
    body.chunks(piece_bytes).for_each(|piece| verifier.push_chunk(piece));
    verifier.finish().map_err(|failure| failure.message)
}

#[test]
fn only_whole_bodies_pass_however_they_arrive() {
    for (encoding, body) in encoded() {
        for piece_bytes in 1..=body.len() {
            assert_eq!(verified(encoding, &body, piece_bytes), Ok(()), "{encoding}");
        }
        for length in 1..body.len() {
            assert!(verified(encoding, &body[..length], 7).is_err(), "{encoding} {length}");
        }
        assert_eq!(verified(encoding, b"", 1), Ok(()), "{encoding}");
        assert!(verified(encoding, b"<html>this is not compressed", 7).is_err(), "{encoding}");
    }
}

#[test]
fn long_bodies_several_codings_and_several_frames_are_verified() {
    let text: String = (0..60_000).map(|number| format!("{number} ")).collect();
    for encoding in ["gzip", "deflate", "br", "zstd", "gzip, br", "zstd, deflate, gzip"] {
        let body = encode(encoding, text.as_bytes()).unwrap();
        for piece_bytes in [1_000, body.len()] {
            assert_eq!(verified(encoding, &body, piece_bytes), Ok(()), "{encoding}");
        }
        let message = format!("cannot decode the body from `{encoding}`: it is cut off");
        assert_eq!(verified(encoding, &body[..body.len() / 2], 1_000), Err(message));
    }
    let skippable = b"\x5a\x2a\x4d\x18\x02\0\0\0hi";
    for (encoding, between) in [("gzip", &b""[..]), ("zstd", b""), ("zstd", skippable)] {
        let one = encode(encoding, b"one").unwrap();
        let body = [between, &one, between, &one, between].concat();
        for piece_bytes in 1..=body.len() {
            assert_eq!(verified(encoding, &body, piece_bytes), Ok(()), "{encoding}");
        }
        assert!(verified(encoding, &body[..body.len() - 1], 3).is_err(), "{encoding}");
    }
}

#[test]
fn a_wrong_checksum_fails() {
    let mut body = encode("gzip", b"hello").unwrap();
    let checksum = body.len() - 8;
    body[checksum] ^= 1;

    assert_eq!(verified("gzip", &body, 9).unwrap_err(), "cannot decode the body from `gzip`");
}

#[test]
fn other_codings_are_not_verified() {
    for encoding in ["", "identity", "utf-8", "gzip, lzma", "br, br, br, br"] {
        assert!(verifier(encoding).is_none(), "{encoding}");
    }
}

#[test]
fn a_decompression_bomb_is_abandoned_and_its_memory_freed() {
    for (encoding, body) in bombs() {
        let mut verifier = verifier(encoding).unwrap();

        body.chunks(50).for_each(|piece| verifier.push_chunk(piece));

        assert_eq!(verifier.stop, Some(Stop::TooCostly), "{encoding}");
        assert_eq!((verifier.finish().is_ok(), WINDOWS_BYTES.get()), (true, 0));
    }
}

#[test]
fn unfinished_bodies_share_the_memory_for_windows() {
    let body = encode("br", &[0; 1 << 20]).unwrap();
    let begun = || {
        let mut verifier = verifier("br").unwrap();
        verifier.push_chunk(&body[..body.len() - 9]);
        verifier
    };
    WINDOWS_BYTES.set(WINDOWS_BYTES_MAX - (3 << 19));

    let (first, second) = (begun(), begun());

    assert_eq!((first.stop, second.stop), (None, Some(Stop::TooCostly)));
    drop(first);
    assert_eq!(begun().stop, None);
    WINDOWS_BYTES.set(0);
}

proptest! {
    #[test]
    fn no_damage_makes_a_decoder_panic(at in 0_usize..99, flip in 1_u8.., piece in 1_usize..50) {
        for (encoding, mut body) in encoded() {
            let at = at % body.len();
            body[at] ^= flip;
            drop(verified(encoding, &body, piece));
        }
    }
}
