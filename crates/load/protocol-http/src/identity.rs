//! Tells users apart, for the protocols that open sessions on their own.

use hyperscale_protocol::Keys;

/// The key with the fingerprint of a step's OAuth grant. Unlike the token, it survives a renewal.
pub(crate) const GRANT_KEY: &str = "oauth2_grant";
/// Maximum number of identities for which a VU keeps a session with one server.
pub(crate) const IDENTITIES_MAX: usize = 8;

/// The keys of a step that hold credentials.
const CREDENTIAL_KEYS: [&str; 4] = ["authorization", "api_key", "aws", GRANT_KEY];
/// A header identifies the user if its name contains one of these words. Other headers, such as a
/// request ID, may change within a session.
pub const IDENTIFYING_WORDS: [&str; 17] = [
    "account",
    "auth",
    "client-id",
    "cookie",
    "credential",
    "customer",
    "email",
    "jwt",
    "key",
    "org",
    "password",
    "secret",
    "session",
    "tenant",
    "token",
    "user",
    "workspace",
];
/// These words override [`IDENTIFYING_WORDS`].
pub const NEUTRAL_WORDS: [&str; 2] = ["idempotency", "user-agent"];

/// The names and values of a step's credentials, sorted. It holds secrets, and so has no `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Identity(Vec<(String, String)>);

impl Identity {
    pub(crate) fn of(keys: &Keys<'_>) -> Self {
        let credentials = CREDENTIAL_KEYS
            .into_iter()
            .filter_map(|name| Some((name.to_owned(), keys.text(name)?)));
        let headers = keys
            .pairs("headers")
            .map(|(name, value)| (name.to_lowercase(), value))
            .filter(|(name, _)| is_identifying_header(name));

        let mut parts: Vec<_> = credentials.chain(headers).collect();
        parts.sort_unstable();
        Self(parts)
    }

    pub(crate) const fn is_anonymous(&self) -> bool {
        self.0.is_empty()
    }
}

pub(crate) fn is_identifying_header(name: &str) -> bool {
    IDENTIFYING_WORDS.iter().any(|word| name.contains(word))
        && !NEUTRAL_WORDS.iter().any(|word| name.contains(word))
}
