//! Converts files with certificates and keys to unencrypted PEM.
//!
//! The conversion happens while a test is compiled. So a key is decrypted once, and workers need
//! neither the code for these formats nor the password. The content of a file decides its format,
//! because extensions such as `.cer` and `.key` are used for several.

mod asn1;
#[cfg(feature = "openssl")]
mod decrypt;
mod error;
mod pem;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Mutex, PoisonError};

use self::asn1::Structure;
pub use self::error::TlsFileError;

/// The first bytes of Java's key stores, JKS and JCEKS.
const JAVA_SIGNATURES: [&[u8]; 2] = [b"\xfe\xed\xfe\xed", b"\xce\xce\xce\xce"];
/// Key derivation cannot be interrupted, and this many iterations take several seconds. A PKCS#12
/// file with 600,000 for each of its three parts stays well below the limit.
const ITERATIONS_MAX: u64 = 10_000_000;
/// Maximum number of keys that [`decrypt_cached`] keeps.
const CACHED_KEYS_MAX: usize = 256;

/// The certificates and the private key in one file.
#[derive(Default)]
pub struct TlsFile {
    /// The certificates in DER format.
    certificates: Vec<Vec<u8>>,
    key: Option<Key>,
    /// The label of a PEM section that has neither, to tell the user what the file is.
    other_label: Option<String>,
}

/// A private key in PEM format.
enum Key {
    Plain(String),
    Encrypted(String),
}

impl fmt::Debug for TlsFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsFile").finish_non_exhaustive()
    }
}

impl TlsFile {
    /// Reads PEM, DER, PKCS#7, or PKCS#12. Only PKCS#12 needs the password at this point.
    ///
    /// # Errors
    ///
    /// If the file is damaged, has another format, or cannot be decrypted.
    pub fn read(bytes: &[u8], password: Option<&str>) -> Result<Self, TlsFileError> {
        if JAVA_SIGNATURES.iter().any(|signature| bytes.starts_with(signature)) {
            return Err(TlsFileError::JavaKeyStore);
        }

        let mut file = Self::default();
        if let Some(structure) = asn1::recognize(bytes) {
            file.add_structure(structure, bytes, password)?;
            return Ok(file);
        }

        // The comments between the sections can be in any legacy encoding.
        let text = hyperscale_charset::decode_lossy(bytes).text;
        let sections = pem::sections(&text)?;
        for section in &sections {
            file.add_section(section, password)?;
        }

        // Secret stores hand out binary files as Base64, without PEM's markers.
        if sections.is_empty() {
            let der = pem::decode_base64(&text).ok_or(TlsFileError::UnknownFormat)?;
            let structure = asn1::recognize(&der).ok_or(TlsFileError::UnknownFormat)?;
            file.add_structure(structure, &der, password)?;
        }
        Ok(file)
    }

    /// Returns the certificates as PEM, without the key, so that they can be stored in a plan.
    ///
    /// # Errors
    ///
    /// If the file has none.
    pub fn certificates(&self) -> Result<String, TlsFileError> {
        self.encode_certificates(self.certificates.iter().map(Vec::as_slice))
    }

    /// Like [`Self::certificates`], but in the order of a handshake: each before its issuer.
    ///
    /// # Errors
    ///
    /// If the file has no certificate.
    pub fn chain(&self) -> Result<String, TlsFileError> {
        self.encode_certificates(asn1::in_chain_order(&self.certificates).into_iter())
    }

    /// Returns whether the file has a private key.
    #[must_use]
    pub const fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Returns the first private key as unencrypted PEM.
    ///
    /// # Errors
    ///
    /// If the file has none, or if it cannot be decrypted.
    pub fn private_key(&self, password: Option<&str>) -> Result<String, TlsFileError> {
        match &self.key {
            Some(Key::Plain(key)) => Ok(key.clone()),
            Some(Key::Encrypted(key)) => decrypt::private_key(key, password),
            None => Err(TlsFileError::NoKey { found: self.describe_content() }),
        }
    }

    fn encode_certificates<'a>(
        &self,
        certificates: impl Iterator<Item = &'a [u8]>,
    ) -> Result<String, TlsFileError> {
        if self.certificates.is_empty() {
            return Err(TlsFileError::NoCertificate { found: self.describe_content() });
        }
        Ok(certificates.map(|der| pem::encode("CERTIFICATE", der)).collect())
    }

    fn describe_content(&self) -> String {
        match &self.other_label {
            _ if self.has_key() => "a private key".to_owned(),
            Some(label) => format!("a section `{label}`"),
            None if self.certificates.is_empty() => "an empty bundle".to_owned(),
            None => "a certificate".to_owned(),
        }
    }

    fn add_section(
        &mut self,
        section: &pem::Section<'_>,
        password: Option<&str>,
    ) -> Result<(), TlsFileError> {
        match section.label {
            // Windows also labels PKCS#7 bundles as certificates.
            "CERTIFICATE" | "X509 CERTIFICATE" | "PKCS7" | "CMS" | "PKCS12" => {
                let der = section.decode()?;
                let structure = asn1::recognize(&der).unwrap_or(Structure::Certificate);
                self.add_structure(structure, &der, password)?;
            }
            "ENCRYPTED PRIVATE KEY" => {
                self.add_structure(Structure::EncryptedKey, &section.decode()?, password)?;
            }
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => {
                let key = if section.has_encryption_header() {
                    Key::Encrypted(section.without_indentation())
                } else {
                    Key::Plain(pem::encode(section.label, &section.decode()?))
                };
                self.key.get_or_insert(key);
            }
            other => self.other_label = Some(other.to_owned()),
        }
        Ok(())
    }

    fn add_structure(
        &mut self,
        structure: Structure,
        der: &[u8],
        password: Option<&str>,
    ) -> Result<(), TlsFileError> {
        match structure {
            Structure::Certificate => self.certificates.push(der.to_vec()),
            Structure::Pkcs7 => {
                let bundled = asn1::bundled_certificates(der).ok_or(TlsFileError::DamagedBundle)?;
                self.certificates.extend(bundled);
            }
            Structure::Pkcs12 => {
                check_iterations(der)?;
                let content = decrypt::pkcs12(der, password)?;
                self.certificates.extend(content.certificates);
                self.key = self.key.take().or(content.key);
            }
            Structure::Key { label } => {
                self.key.get_or_insert_with(|| Key::Plain(pem::encode(label, der)));
            }
            Structure::EncryptedKey => {
                check_iterations(der)?;
                let key = Key::Encrypted(pem::encode("ENCRYPTED PRIVATE KEY", der));
                self.key.get_or_insert(key);
            }
        }
        Ok(())
    }
}

fn check_iterations(der: &[u8]) -> Result<(), TlsFileError> {
    let count = asn1::total_iterations(der).ok_or(TlsFileError::UnknownFormat)?;
    if count > ITERATIONS_MAX {
        return Err(TlsFileError::TooManyIterations { count, limit: ITERATIONS_MAX });
    }
    Ok(())
}

/// Returns the private key in a file as unencrypted PEM.
///
/// # Errors
///
/// If the file cannot be read or decrypted, or has no key.
pub fn private_key(bytes: &[u8], password: Option<&str>) -> Result<String, TlsFileError> {
    TlsFile::read(bytes, password)?.private_key(password)
}

/// Like [`private_key`], for a key that VUs provide while the test runs. Deriving a key from a
/// password is slow on purpose, so all VUs of the process share the result.
///
/// # Errors
///
/// If the key cannot be read or decrypted.
pub fn decrypt_cached(key: &str, password: &str) -> Result<String, TlsFileError> {
    struct Entry {
        key: String,
        password: String,
        result: Result<String, TlsFileError>,
    }
    static CACHE: Mutex<VecDeque<Entry>> = Mutex::new(VecDeque::new());

    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(entry) = cache.iter().find(|entry| entry.key == key && entry.password == password) {
        return entry.result.clone();
    }

    let result = private_key(key.as_bytes(), Some(password));
    cache.truncate(CACHED_KEYS_MAX - 1);
    cache.push_front(Entry {
        key: key.to_owned(),
        password: password.to_owned(),
        result: result.clone(),
    });
    result
}

/// Without OpenSSL, the errors explain how to convert the file.
#[cfg(not(feature = "openssl"))]
mod decrypt {
    use super::{TlsFile, TlsFileError};

    pub(super) fn pkcs12(_der: &[u8], _password: Option<&str>) -> Result<TlsFile, TlsFileError> {
        Err(TlsFileError::Pkcs12NeedsFeature)
    }

    pub(super) fn private_key(_pem: &str, _password: Option<&str>) -> Result<String, TlsFileError> {
        Err(TlsFileError::EncryptedKeyNeedsFeature)
    }
}
