//! Decrypts keys and PKCS#12 files with OpenSSL.

use std::sync::OnceLock;

use openssl::ec::EcKey;
use openssl::error::{Error, ErrorStack};
use openssl::pkcs12::Pkcs12;
use openssl::pkey::{Id, PKey, Private};
use openssl::provider::Provider;

use super::error::TlsFileError;
use super::{Key, TlsFile};

/// The reasons for which OpenSSL refuses a key before it tries the password.
const UNSUPPORTED_ENCRYPTION: [&str; 4] =
    ["unknown pbe algorithm", "unsupported cipher", "unsupported encryption", "unsupported prf"];

pub(super) fn pkcs12(der: &[u8], password: Option<&str>) -> Result<TlsFile, TlsFileError> {
    load_legacy_ciphers();

    // An export without a password is encrypted with the empty one.
    let attempt = checked_password(password.unwrap_or_default())?;
    let content = Pkcs12::from_der(der)?.parse2(attempt).map_err(|errors| {
        if !reasons(&errors).contains(&"mac verify failure") {
            TlsFileError::from(errors)
        } else if password.is_some() {
            TlsFileError::WrongPassword
        } else {
            TlsFileError::MissingPassword
        }
    })?;

    let mut file = TlsFile::default();
    for certificate in content.cert.into_iter().chain(content.ca.into_iter().flatten()) {
        file.certificates.push(certificate.to_der()?);
    }
    if let Some(key) = content.pkey {
        file.key = Some(Key::Plain(plain_pem(key)?));
    }
    Ok(file)
}

pub(super) fn private_key(pem: &str, password: Option<&str>) -> Result<String, TlsFileError> {
    load_legacy_ciphers();

    let password = checked_password(password.ok_or(TlsFileError::MissingPassword)?)?;
    let decrypted = PKey::private_key_from_pem_passphrase(pem.as_bytes(), password.as_bytes());
    // These formats have no checksum, so a wrong password shows as any error of the parser.
    let key = decrypted.map_err(|errors| {
        if reasons(&errors).iter().any(|reason| UNSUPPORTED_ENCRYPTION.contains(reason)) {
            TlsFileError::from(errors)
        } else {
            TlsFileError::WrongPassword
        }
    })?;
    Ok(plain_pem(key)?)
}

fn plain_pem(mut key: PKey<Private>) -> Result<String, ErrorStack> {
    // An EC key may be stored without its public point, which rustls needs. OpenSSL computes the
    // point, but writes it only for a new key.
    if key.id() == Id::EC {
        let stored = key.ec_key()?;
        let complete = EcKey::from_private_components(
            stored.group(),
            stored.private_key(),
            stored.public_key(),
        )?;
        key = PKey::from_ec_key(complete)?;
    }
    Ok(String::from_utf8_lossy(&key.private_key_to_pem_pkcs8()?).into_owned())
}

/// Makes RC2 and DES available, with which older exports are encrypted.
fn load_legacy_ciphers() {
    // Dropping a provider would unload it.
    static PROVIDERS: OnceLock<Result<[Provider; 2], ErrorStack>> = OnceLock::new();

    openssl::init();
    // The legacy provider finds MD5 in the default one only if that was loaded explicitly.
    let loaded = PROVIDERS
        .get_or_init(|| Ok([Provider::load(None, "default")?, Provider::load(None, "legacy")?]));
    if let Err(error) = loaded {
        tracing::warn!(%error, "cannot load the legacy ciphers of OpenSSL");
    }
}

/// OpenSSL's passwords cannot contain a zero byte, and its bindings panic on one.
fn checked_password(password: &str) -> Result<&str, TlsFileError> {
    if password.contains('\0') { Err(TlsFileError::WrongPassword) } else { Ok(password) }
}

fn reasons(errors: &ErrorStack) -> Vec<&'static str> {
    errors.errors().iter().filter_map(Error::reason).collect()
}

impl From<ErrorStack> for TlsFileError {
    fn from(errors: ErrorStack) -> Self {
        Self::Undecryptable { reasons: reasons(&errors).join(", ") }
    }
}
