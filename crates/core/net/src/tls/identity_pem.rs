//! Lists the client certificates among which a handshake chooses.

use hyperscale_plan::{Secrets, Tls};

use super::config_error::TlsConfigError;

/// A certificate chain and its private key.
pub(super) struct IdentityPem<'a> {
    pub(super) chain: &'a str,
    pub(super) key: &'a str,
}

/// Returns `tls.cert`, and then the entries of `tls.certs` that name no host.
pub(super) fn identities<'a>(
    settings: &'a Tls,
    secrets: &'a Secrets,
) -> Result<Vec<IdentityPem<'a>>, TlsConfigError> {
    let main = settings.cert.iter().zip(&settings.key_secret);
    let alternatives = (settings.certs.iter())
        .filter(|entry| entry.hosts.is_empty())
        .map(|entry| (&entry.cert, &entry.key_secret));

    let mut identities = Vec::new();
    for (chain, name) in main.chain(alternatives) {
        let key = secrets.0.get(name).ok_or_else(|| TlsConfigError::MissingSecret(name.clone()))?;
        identities.push(IdentityPem { chain, key });
    }
    Ok(identities)
}
