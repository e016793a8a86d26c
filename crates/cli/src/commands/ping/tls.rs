//! What `ping` shows about a TLS session and the server's certificates.

use std::net::IpAddr;

use hyperscale_net::Session;
use serde::Serialize;
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};
use x509_parser::time::ASN1Time;

use super::plain_text;

const SECONDS_PER_DAY: i64 = 86_400;

#[derive(Debug, Serialize)]
pub(super) struct TlsDetails {
    pub(super) version: String,
    pub(super) cipher: String,
    pub(super) alpn: Option<String>,
    pub(super) verified: bool,
    pub(super) certificates: Vec<Certificate>,
}

#[derive(Debug, Serialize)]
pub(super) struct Certificate {
    pub(super) subject: String,
    pub(super) issuer: String,
    pub(super) names: Vec<String>,
    pub(super) not_before: String,
    pub(super) not_after: String,
    /// Negative if the certificate has expired.
    pub(super) days_left: i64,
}

pub(super) fn tls_details(session: Session, verified: bool) -> TlsDetails {
    let certificates = session.chain.iter().map(|der| describe_certificate(der)).collect();
    let Session { version, cipher, alpn, .. } = session;
    TlsDetails { version, cipher, alpn, verified, certificates }
}

/// Parses a certificate. One that cannot be parsed keeps its place in the chain, as "unreadable".
fn describe_certificate(der: &[u8]) -> Certificate {
    let Ok((_, certificate)) = X509Certificate::from_der(der) else {
        let unreadable = "unreadable".to_owned();
        return Certificate {
            subject: unreadable.clone(),
            issuer: unreadable,
            names: Vec::new(),
            not_before: String::new(),
            not_after: String::new(),
            days_left: 0,
        };
    };

    let validity = certificate.validity();
    let seconds_left = validity.not_after.timestamp() - ASN1Time::now().timestamp();
    Certificate {
        subject: plain_text(&certificate.subject().to_string()),
        issuer: plain_text(&certificate.issuer().to_string()),
        names: alternative_names(&certificate),
        not_before: validity.not_before.to_string(),
        not_after: validity.not_after.to_string(),
        days_left: seconds_left.div_euclid(SECONDS_PER_DAY),
    }
}

/// Returns the host names and IP addresses for which a certificate is valid.
fn alternative_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(extension)) = certificate.subject_alternative_name() else { return Vec::new() };
    let names = extension.value.general_names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(plain_text(name)),
        GeneralName::IPAddress(bytes) => Some(ip_address_text(bytes)),
        _ => None,
    });
    names.collect()
}

fn ip_address_text(bytes: &[u8]) -> String {
    if let Ok(ipv4) = <[u8; 4]>::try_from(bytes) {
        IpAddr::from(ipv4).to_string()
    } else if let Ok(ipv6) = <[u8; 16]>::try_from(bytes) {
        IpAddr::from(ipv6).to_string()
    } else {
        "unreadable".to_owned()
    }
}
