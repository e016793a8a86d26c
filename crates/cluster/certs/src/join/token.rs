//! The text of a join token: `hsj1_ID_CA_SECRET`, in hexadecimal digits.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::error::CertError;
use crate::files::read_if_exists;
use crate::keys::random_key;

const PREFIX: &str = "hsj1_";
const ID_DIGITS: usize = 8;
const CA_DIGITS: usize = 64;
const SECRET_DIGITS: usize = 32;
const TOKEN_LENGTH: usize = PREFIX.len() + ID_DIGITS + 1 + CA_DIGITS + 1 + SECRET_DIGITS;

/// Authenticates a new machine or client and its cluster to each other.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct JoinToken {
    id: TokenId,
    ca_fingerprint: String,
    secret: String,
}

/// The public name of a token. It is safe in logs and in file names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct TokenId(String);

/// A text is not a join token. No message quotes the text, which may contain a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum ParseTokenError {
    #[error(
        "the join token is malformed: it must begin with `{PREFIX}`; `hyperscale cluster token \
         create` prints a join token"
    )]
    Prefix,
    #[error("the join token is truncated: it has {0} of {TOKEN_LENGTH} characters; copy it again")]
    Truncated(usize),
    #[error("the join token is malformed: it has extra or invalid characters; copy it again")]
    Characters,
    #[error(
        "expected a join token, or its ID as `hyperscale cert token list --ca DATA_DIR/ca` \
         shows it"
    )]
    Id,
}

impl JoinToken {
    /// Creates a token for the CA with this fingerprint.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn random(ca_fingerprint: String) -> Result<Self, CertError> {
        let digits = const_hex::encode(random_key()?);
        let (id, rest) = digits.split_at(ID_DIGITS);
        let secret = rest[..SECRET_DIGITS].to_owned();
        Ok(Self { id: TokenId(id.to_owned()), ca_fingerprint, secret })
    }

    /// Reads the token in a file, or returns `None` if the file is still missing or empty.
    ///
    /// # Errors
    ///
    /// If the file is unreadable, or contains something else, or if the path is itself a token.
    pub fn read(path: &Path) -> Result<Option<Self>, CertError> {
        // Other messages show the path, so even a part of a token must not get past this point.
        if path.to_string_lossy().trim_start().starts_with(PREFIX) && !path.exists() {
            let message = "expected a file, but got a join token; pass it with --join-token";
            return Err(CertError::Invalid(message.to_owned()));
        }

        let text = read_if_exists(path)?.filter(|text| !text.trim().is_empty());
        let token = text.as_deref().map(Self::from_str).transpose();
        token.map_err(|error| CertError::Invalid(format!("{}: {error}", path.display())))
    }

    /// The public name of this token.
    #[must_use]
    pub const fn id(&self) -> &TokenId {
        &self.id
    }

    /// The SHA-256 of the certificate of the cluster's CA.
    #[must_use]
    pub fn ca_fingerprint(&self) -> &str {
        &self.ca_fingerprint
    }

    /// The whole token, including its secret.
    #[must_use]
    pub fn reveal(&self) -> String {
        format!("{PREFIX}{}_{}_{}", self.id, self.ca_fingerprint, self.secret)
    }

    /// The hash that the cluster stores. A fast one is enough, because the secret has 128 random bits.
    #[must_use]
    pub fn sha256(&self) -> String {
        const_hex::encode(Sha256::digest(self.reveal().as_bytes()))
    }
}

impl FromStr for JoinToken {
    type Err = ParseTokenError;

    fn from_str(text: &str) -> Result<Self, ParseTokenError> {
        let text = text.trim();
        let fields = text.strip_prefix(PREFIX).ok_or(ParseTokenError::Prefix)?;
        if text.len() < TOKEN_LENGTH {
            return Err(ParseTokenError::Truncated(text.chars().count()));
        }

        let fields: Vec<&str> = fields.split('_').collect();
        let [id, ca, secret] = fields[..] else { return Err(ParseTokenError::Characters) };
        if !(is_hex(id, ID_DIGITS) && is_hex(ca, CA_DIGITS) && is_hex(secret, SECRET_DIGITS)) {
            return Err(ParseTokenError::Characters);
        }
        Ok(Self {
            id: TokenId(id.to_owned()),
            ca_fingerprint: ca.to_owned(),
            secret: secret.to_owned(),
        })
    }
}

impl TryFrom<String> for JoinToken {
    type Error = ParseTokenError;

    fn try_from(text: String) -> Result<Self, ParseTokenError> {
        text.parse()
    }
}

impl From<JoinToken> for String {
    fn from(token: JoinToken) -> Self {
        token.reveal()
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({})", self.id)
    }
}

impl TryFrom<String> for TokenId {
    type Error = ParseTokenError;

    fn try_from(text: String) -> Result<Self, ParseTokenError> {
        if is_hex(&text, ID_DIGITS) { Ok(Self(text)) } else { Err(ParseTokenError::Id) }
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advised_commands_have_their_required_flag() {
        let error = ParseTokenError::Id;

        assert!(error.to_string().contains("--ca DATA_DIR/ca`"), "{error}");
    }

    #[test]
    fn a_token_in_place_of_a_path_is_refused_without_being_shown() {
        let token = JoinToken::random("a".repeat(CA_DIGITS)).unwrap();

        let message = JoinToken::read(Path::new(&token.reveal())).unwrap_err().to_string();

        assert!(message.contains("with --join-token"), "{message}");
        assert!(!message.contains(&token.secret));
    }
}
