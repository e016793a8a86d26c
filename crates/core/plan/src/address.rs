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
        if is_secret_parameter(name) { format!("{name}=***") } else { pair.to_owned() }
    });
    format!("{path}?{}", pairs.collect::<Vec<_>>().join("&"))
}

fn is_secret_parameter(name: &str) -> bool {
    const SECRET_WORDS: [&str; 5] = ["pass", "token", "secret", "key", "sig"];

    // `p` is the password of InfluxDB.
    name == "p"
        || name.starts_with("header.")
        || SECRET_WORDS.iter().any(|word| name.to_ascii_lowercase().contains(word))
}
