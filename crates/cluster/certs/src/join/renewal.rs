//! The renewal of a certificate: the CA signs the same key and subject again, for the same length of
//! time. No key changes, so a node replaces a single file.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hyperscale_model::WallTime;
use rcgen::SubjectPublicKeyInfo;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use x509_parser::time::ASN1Time;

use super::messages::Refusal;
use super::registry::Registry;
use crate::authority::{BACKDATED_BY, sign_node};
use crate::error::CertError;
use crate::files::{read_text, replace_text};
use crate::{CertificateHashes, Subject};

/// The certificate in a node's directory.
#[derive(Debug)]
pub struct OwnCertificate {
    path: PathBuf,
    /// The content of its file.
    pub pem: String,
    /// What it says about the node.
    pub subject: Subject,
    validity: Validity,
}

#[derive(Debug, Clone, Copy)]
struct Validity {
    issued_at: WallTime,
    length: Duration,
}

impl Validity {
    fn of(certificate: &X509Certificate<'_>) -> Self {
        let since_1970 =
            |time: ASN1Time| Duration::from_secs(time.timestamp().try_into().unwrap_or(0));
        let issued = since_1970(certificate.validity().not_before) + BACKDATED_BY;
        let length = since_1970(certificate.validity().not_after).saturating_sub(issued);
        Self { issued_at: WallTime(0) + issued, length }
    }
}

fn invalid(error: impl std::fmt::Display) -> CertError {
    CertError::Invalid(format!("cannot read the certificate: {error}"))
}

impl OwnCertificate {
    /// Reads `node.pem` in a directory.
    ///
    /// # Errors
    ///
    /// If the file is unreadable, or contains no certificate.
    pub fn read(directory: &Path) -> Result<Self, CertError> {
        let path = directory.join("node.pem");
        let pem = read_text(&path)?;
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(invalid)?;
        let (_, parsed) = X509Certificate::from_der(&der).map_err(invalid)?;
        let subject = Subject::parse(&der).map_err(invalid)?;
        Ok(Self { path, validity: Validity::of(&parsed), subject, pem })
    }

    /// The time from which the node tries to renew it. A third of the validity then remains.
    #[must_use]
    pub fn renews_at(&self) -> WallTime {
        self.validity.issued_at + self.validity.length * 2 / 3
    }

    /// The end of its validity.
    #[must_use]
    pub fn expires_at(&self) -> WallTime {
        self.validity.issued_at + self.validity.length
    }

    /// Replaces it with its renewal.
    ///
    /// # Errors
    ///
    /// If the file cannot be written.
    pub fn replace(&self, pem: &str) -> Result<(), CertError> {
        replace_text(&self.path, pem)
    }
}

impl Registry {
    /// Renews the certificate of the node that has this directory, even if it has expired.
    ///
    /// # Errors
    ///
    /// If the directory or the certificate cannot be read.
    pub fn renew_own(&self, certificate: &OwnCertificate) -> Result<String, CertError> {
        self.sign_again(
            &CertificateDer::from_pem_slice(certificate.pem.as_bytes()).map_err(invalid)?,
        )
    }

    /// Renews a certificate that anyone may have sent. `check` must verify that this CA has signed
    /// it, and that it is valid now. Otherwise, it returns the reason as a predicate.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read. A refusal is not an error.
    pub fn renew(
        &self,
        pem: &str,
        check: impl FnOnce(&CertificateDer<'_>) -> Result<(), String>,
    ) -> Result<Result<String, Refusal>, CertError> {
        let Ok(der) = CertificateDer::from_pem_slice(pem.as_bytes()) else {
            return Ok(Err(Refusal::BadRequest));
        };
        let refuse = |why: &str| Ok(Err(Refusal::NotRenewable { why: why.to_owned() }));
        if let Err(why) = check(&der) {
            return refuse(&why);
        }

        // An operator who has issued a certificate has also chosen its end.
        let hashes = CertificateHashes::of(&der);
        if hashes.token.is_none() {
            return refuse("was not issued for a join token");
        }
        if hashes.is_listed_in(&self.revocation_list()?) {
            return refuse("was revoked");
        }
        self.sign_again(&der).map(Ok)
    }

    fn sign_again(&self, der: &CertificateDer<'_>) -> Result<String, CertError> {
        let (_, parsed) = X509Certificate::from_der(der).map_err(invalid)?;
        let key = SubjectPublicKeyInfo::from_der(parsed.public_key().raw).map_err(invalid)?;
        let subject = Subject::parse(der).map_err(invalid)?;
        Ok(sign_node(self.directory(), &key, &subject, Validity::of(&parsed).length)?.pem())
    }
}
