//! Files with certificates and keys, up to the point where OpenSSL would decrypt them.

use hyperscale_net::tls_files::{TlsFile, TlsFileError, private_key};

use crate::Target;

const SEED_FOLDER: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/core/net/tests/data/formats");
const SEED_FILES: [&str; 11] = [
    "client.pem",
    "client.der",
    "client.key",
    "client-key.der",
    "sec1-key.der",
    "pkcs1-key.der",
    "bundle.p7b",
    "bundle.pem",
    "aes-key.der",
    "traditional.key",
    "aes.p12",
];

/// Ordering a chain must keep its certificates, and a key must survive another conversion.
pub(crate) const TLS_FILE: Target = Target {
    name: "tls-file",
    run: |input| {
        let file = match TlsFile::read(input, None) {
            Ok(file) => file,
            // Our own readers have accepted a file that only lacks its decryption.
            Err(error) => return error == TlsFileError::Pkcs12NeedsFeature,
        };

        assert_eq!(file.chain().map(sorted_sections), file.certificates().map(sorted_sections));
        if let Ok(key) = file.private_key(None) {
            assert_eq!(private_key(key.as_bytes(), None), Ok(key));
        }
        true
    },
    seeds: || {
        let read = |name| std::fs::read(format!("{SEED_FOLDER}/{name}")).expect("no seed file");
        SEED_FILES.map(read).into()
    },
};

fn sorted_sections(pem: String) -> Vec<String> {
    let mut sections: Vec<String> = pem.split("-----BEGIN ").map(str::to_owned).collect();
    sections.sort();
    sections
}
