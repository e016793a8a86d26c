//! Addresses as they may be shown.

/// An address without the credentials before its host and in its query.
#[must_use]
pub fn without_login(place: &str) -> String {
    let (scheme, rest) = place.split_once("://").unwrap_or(("", place));
    let place = match rest.rsplit_once('@') {
        Some((_, host)) if scheme.is_empty() => format!("***@{host}"),
        Some((_, host)) => format!("{scheme}://***@{host}"),
        None => place.to_owned(),
    };
    let Some((path, query)) = place.split_once('?') else { return place };
    let pairs = query.split('&').map(|pair| {
        let name = pair.split('=').next().unwrap_or_default();
        let is_in = |word: &&str| name.to_ascii_lowercase().contains(word);
        // `p` is the password of InfluxDB.
        let is_secret = name == "p" || ["pass", "token", "secret", "key", "sig"].iter().any(is_in);
        if is_secret { format!("{name}=***") } else { pair.to_owned() }
    });
    format!("{path}?{}", pairs.collect::<Vec<_>>().join("&"))
}
