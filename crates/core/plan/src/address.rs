//! Redaction of credentials in addresses.

/// Masks the user info and any secret query parameters of an address.
#[must_use]
pub fn redact_credentials(address: &str) -> String {
    let (scheme, rest) = address.split_once("://").unwrap_or(("", address));
    let address = match rest.rsplit_once('@') {
        Some((_, host)) if scheme.is_empty() => format!("***@{host}"),
        Some((_, host)) => format!("{scheme}://***@{host}"),
        None => address.to_owned(),
    };
    let Some((path, query)) = address.split_once('?') else { return address };
    let pairs = query.split('&').map(|pair| {
        let name = pair.split('=').next().unwrap_or_default();
        let is_in = |word: &&str| name.to_ascii_lowercase().contains(word);
        // `p` is the password of InfluxDB.
        let is_secret = name == "p"
            || name.starts_with("header.")
            || ["pass", "token", "secret", "key", "sig"].iter().any(is_in);
        if is_secret { format!("{name}=***") } else { pair.to_owned() }
    });
    format!("{path}?{}", pairs.collect::<Vec<_>>().join("&"))
}
