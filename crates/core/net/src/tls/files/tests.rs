//! The script `generate` beside the test files creates them with OpenSSL.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use proptest::prelude::{any, proptest};
use proptest::sample::Index;

use super::{TlsFile, TlsFileError, decrypt_cached, private_key};

const PASSWORD: &str = "sésame";
const ARCHIVES: [&str; 3] = ["aes.p12", "3des.p12", "rc2.p12"];
const ENCRYPTED_KEYS: [&str; 5] =
    ["aes.key", "aes-key.der", "des.key", "traditional.key", "no-point.key"];

fn bytes(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/tests/data/formats/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn text(name: &str) -> String {
    String::from_utf8(bytes(name)).unwrap()
}

fn chain(content: &[u8]) -> Result<String, TlsFileError> {
    TlsFile::read(content, None)?.chain()
}

#[test]
fn der_becomes_the_pem_that_openssl_writes() {
    let as_base64 = BASE64_STANDARD.encode(bytes("client.der"));

    assert_eq!(chain(&bytes("client.der")), Ok(text("client.pem")));
    assert_eq!(chain(as_base64.as_bytes()), Ok(text("client.pem")));
    for name in ["client", "sec1", "pkcs1"] {
        let key = private_key(&bytes(&format!("{name}-key.der")), None);

        assert_eq!(key, Ok(text(&format!("{name}.key"))));
    }
}

#[test]
fn a_bundle_that_begins_with_the_ca_becomes_a_chain() {
    let bundles = [
        bytes("bundle.p7b"),
        bytes("bundle.pem"),
        text("bundle.pem").replace("PKCS7", "CERTIFICATE").into_bytes(),
        (text("ca.pem") + &text("client.pem")).into_bytes(),
    ];

    for bundle in bundles {
        assert_eq!(chain(&bundle), Ok(text("client.pem") + &text("ca.pem")));
    }
}

#[test]
fn pem_is_read_however_an_editor_saved_it() {
    let pem = text("client.pem") + &text("client.key");
    let windows = format!("\u{feff}{}", pem.replace('\n', "\r\n"));
    let commented_out: String =
        text("ca.pem").lines().flat_map(|line| ["# ", line, "\n"]).collect();
    let variants: [Vec<u8>; 7] = [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into_bytes(),
        pem.replace('\n', "\n    ").into_bytes(),
        pem.replace('\n', " ").into_bytes(),
        [b"friendlyName: M\xfcller\n".as_slice(), pem.as_bytes()].concat(),
        (commented_out + &pem).into_bytes(),
    ];

    for variant in variants {
        assert_eq!(chain(&variant), Ok(text("client.pem")));
        assert_eq!(private_key(&variant, None), Ok(text("client.key")));
    }
}

#[test]
fn the_error_for_a_wrong_file_says_what_the_file_is() {
    let cases = [
        (bytes("client.key"), "a private key, but no certificate"),
        (bytes("request.pem"), "`CERTIFICATE REQUEST`"),
        (bytes("client.pem")[..100].to_vec(), "`-----END CERTIFICATE-----` is missing"),
        (bytes("aes.p12")[..100].to_vec(), "damaged"),
        (text("client.pem").replace("MII", "M?I").into_bytes(), "not valid Base64"),
        (b"\xfe\xed\xfe\xed\0\0\0\x02".to_vec(), "keytool"),
        (Vec::new(), "not in PEM"),
    ];

    for (content, cause) in cases {
        let message = chain(&content).unwrap_err().to_string();

        assert!(message.contains(cause), "{cause}: {message}");
    }
}

#[test]
fn a_damaged_marker_does_not_put_the_key_into_the_message() {
    let damaged = text("client.key").replacen("KEY-----", "KEY", 1);

    assert_eq!(private_key(damaged.as_bytes(), None), Err(TlsFileError::UnknownFormat));
}

#[cfg(feature = "openssl")]
#[test]
fn pkcs12_gives_the_chain_and_the_key() {
    let protected = ARCHIVES.map(|name| (name, Some(PASSWORD)));

    for (name, password) in protected.into_iter().chain([("no-password.p12", None)]) {
        let file = TlsFile::read(&bytes(name), password).unwrap();

        assert_eq!(file.chain(), Ok(text("client.pem") + &text("ca.pem")), "{name}");
        assert_eq!(file.private_key(None), Ok(text("client.key")), "{name}");
    }
}

#[cfg(feature = "openssl")]
#[test]
fn only_the_right_password_decrypts_a_key() {
    for name in ENCRYPTED_KEYS.into_iter().chain(ARCHIVES) {
        let key = |password| private_key(&bytes(name), password);

        assert_eq!(key(Some(PASSWORD)), Ok(text("client.key")), "{name}");
        assert_eq!(key(Some("other")), Err(TlsFileError::WrongPassword), "{name}");
        assert_eq!(key(Some("a\0b")), Err(TlsFileError::WrongPassword), "{name}");
        assert_eq!(key(None), Err(TlsFileError::MissingPassword), "{name}");
    }
}

#[cfg(feature = "openssl")]
#[test]
fn a_cached_key_still_needs_its_password() {
    let key = text("traditional.key");

    assert_eq!(decrypt_cached(&key, PASSWORD), Ok(text("client.key")));
    assert_eq!(decrypt_cached(&key, "other"), Err(TlsFileError::WrongPassword));
}

#[cfg(not(feature = "openssl"))]
#[test]
fn a_build_without_openssl_recognizes_encrypted_files() {
    let needs_feature = Err(TlsFileError::EncryptedKeyNeedsFeature);

    for name in ARCHIVES {
        assert_eq!(chain(&bytes(name)), Err(TlsFileError::Pkcs12NeedsFeature), "{name}");
    }
    for name in ENCRYPTED_KEYS {
        assert_eq!(private_key(&bytes(name), Some(PASSWORD)), needs_feature, "{name}");
    }
    assert_eq!(decrypt_cached(&text("aes.key"), PASSWORD), needs_feature);
}

/// Encodes an ASN.1 field of up to 127 bytes.
fn field(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    [vec![tag, u8::try_from(content.len()).unwrap()], content].concat()
}

#[test]
fn an_absurd_iteration_count_is_refused_before_decryption() {
    let sequence = |parts: &[&[u8]]| field(0x30, parts);
    let octets = |content: &[u8]| field(4, &[content]);
    let integer = |value: u32| field(2, &[&value.to_be_bytes()]);
    let salt = octets(b"salt");
    let key = |cost: &[u8]| sequence(&[&sequence(&[&sequence(&[&salt, cost])]), &octets(b"key")]);
    let archive = |data: &[u8], mac: &[u8]| sequence(&[&[2, 1, 3], &sequence(&[data]), mac]);
    let absurd = integer(2_000_000_000);
    let slow_key = key(&absurd);
    let in_pieces = field(0x24, &[&octets(&slow_key[..9]), &octets(&slow_key[9..])]);
    let cases = [
        ("at the limit", key(&integer(10_000_000)), false),
        ("above the limit", key(&integer(10_000_001)), true),
        ("scrypt", key(&[16_384, 8, 9_000].map(integer).concat()), true),
        ("MAC", archive(&[], &sequence(&[&sequence(&[]), &salt, &absurd])), true),
        ("key in an archive", archive(&octets(&slow_key), &[]), true),
        ("BER", archive(&in_pieces, &[]), true),
    ];

    for (name, content, is_refused) in cases {
        let result = TlsFile::read(&content, Some(PASSWORD));

        let names_limit = result.is_err_and(|error| error.to_string().contains("iterations"));
        assert_eq!(names_limit, is_refused, "{name}");
    }
}

proptest! {
    #[test]
    fn a_damaged_file_gives_certificates_or_an_error(at in any::<Index>(), byte in any::<u8>()) {
        for name in ["bundle.p7b", "bundle.pem", "client.der", "client-key.der"] {
            let mut content = bytes(name);
            *at.get_mut(&mut content) = byte;

            if let Ok(pem) = chain(&content) {
                assert!(pem.starts_with("-----BEGIN CERTIFICATE-----\n"), "{name}");
            }
        }
    }
}
