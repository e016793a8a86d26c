//! AWS Signature Version 4.
//!
//! The client and the server each bring a request into a canonical form, and sign its hash with a
//! key that is derived from the secret. The two forms must match byte for byte.

use std::collections::BTreeMap;

use hyperscale_model::calendar;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::{digest, hmac};
use url::{Position, Url};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const CONTENT_HASH: &str = "x-amz-content-sha256";
/// Headers that a cookie jar, a proxy, or HTTP/2 may change after the request is signed.
const UNSIGNED: [&str; 14] = [
    "accept-encoding",
    "connection",
    "cookie",
    "expect",
    "keep-alive",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "traceparent",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "user-agent",
    "x-amzn-trace-id",
];

/// Credentials for one service in one region.
#[derive(Clone, PartialEq, Eq)]
pub struct Signer {
    /// Such as `eu-west-1`.
    pub region: String,
    /// The signing name, such as `s3` or `execute-api`.
    pub service: String,
    /// The access key ID.
    pub key_id: String,
    /// The secret access key.
    pub secret: String,
    /// The session token of temporary credentials.
    pub token: Option<String>,
}

/// A credential has a control character, so it cannot be part of a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the credentials for AWS contain a line break")]
pub struct InvalidCredentials;

impl std::fmt::Debug for Signer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Signer").field("service", &self.service).finish_non_exhaustive()
    }
}

/// The SHA-256 of a body in several parts, in hexadecimal digits.
pub fn content_hash<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut hash = digest::Context::new(&digest::SHA256);
    parts.into_iter().for_each(|part| hash.update(part));
    const_hex::encode(hash.finish())
}

impl Signer {
    /// Spells a URL as its signature does. Servers differ in whether they do that themselves, and
    /// in what a `+` is.
    pub fn normalize(&self, url: &mut Url) {
        if self.service == "s3" {
            url.set_path(&self.canonical_path(url));
        }
        if url.query().is_some() {
            let pairs: Vec<String> = query_pairs(url).map(|pair| pair.join("=")).collect();
            url.set_query(Some(&pairs.join("&")));
        }
    }

    /// Adds the headers of a signature, which is valid for some minutes after `now_ms`. The hash of
    /// the content is computed unless the headers have one, such as `UNSIGNED-PAYLOAD`.
    ///
    /// # Errors
    ///
    /// If a credential cannot be part of a header.
    pub fn sign(
        &self,
        (method, url): (&str, &Url),
        headers: &mut Vec<(String, String)>,
        content: impl FnOnce() -> String,
        now_ms: u64,
    ) -> Result<(), InvalidCredentials> {
        let Self { region, service, key_id, token, .. } = self;
        let mut sent_in_headers = [region, service, key_id].into_iter().chain(token);
        if sent_in_headers.any(|value| value.contains(char::is_control)) {
            return Err(InvalidCredentials);
        }

        let time = calendar::format(now_ms.cast_signed(), "%Y%m%dT%H%M%SZ");
        self.remove_earlier_signature(headers);
        let body_hash = ensure_content_hash(headers, content);
        headers.push(("x-amz-date".to_owned(), time.clone()));
        if let Some(token) = token {
            headers.push(("x-amz-security-token".to_owned(), token.clone()));
        }

        let signed = canonical_headers(headers, url);
        let names = signed.keys().map(String::as_str).collect::<Vec<_>>().join(";");
        let lines: String =
            signed.iter().map(|(name, values)| format!("{name}:{}\n", values.join(","))).collect();
        let path = self.canonical_path(url);
        let query = canonical_query(url);
        let canonical_request = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{body_hash}");

        let date = &time[.."YYYYMMDD".len()];
        let scope = format!("{date}/{region}/{service}/aws4_request");
        let signature = self.signature(&canonical_request, &time, &scope);
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={key_id}/{scope}, SignedHeaders={names}, Signature={signature}"
        );
        headers.push(("authorization".to_owned(), authorization));
        Ok(())
    }

    /// Removes the headers that [`Self::sign`] replaces.
    fn remove_earlier_signature(&self, headers: &mut Vec<(String, String)>) {
        headers.retain(|(name, _)| match &*name.to_ascii_lowercase() {
            "authorization" | "x-amz-date" => false,
            "x-amz-security-token" => self.token.is_none(),
            _ => true,
        });
    }

    /// Signs a request with a key that is derived from the secret and each part of the scope.
    fn signature(&self, canonical_request: &str, time: &str, scope: &str) -> String {
        let request_hash = content_hash([canonical_request.as_bytes()]);
        let string_to_sign = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{request_hash}");

        let mut key = format!("AWS4{}", self.secret).into_bytes();
        for part in scope.split('/') {
            key = hmac_sha256(&key, part);
        }
        const_hex::encode(hmac_sha256(&key, &string_to_sign))
    }

    /// S3 signs a path that is encoded once. All other services encode it again, and leave out its
    /// empty segments.
    fn canonical_path(&self, url: &Url) -> String {
        let is_s3 = self.service == "s3";
        let segments = url.path().split('/');
        let last = segments.clone().count() - 1;

        let mut canonical = Vec::new();
        for (index, segment) in segments.enumerate() {
            if is_s3 {
                canonical.push(reencoded(segment));
            } else if !segment.is_empty() || index == 0 || index == last {
                // Empty segments at the ends are the leading and the trailing slash.
                canonical.push(encoded(segment.as_bytes()));
            }
        }
        canonical.join("/")
    }
}

fn query_pairs(url: &Url) -> impl Iterator<Item = [String; 2]> {
    let pairs = url.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        [name, value].map(|text| reencoded(&text.replace('+', " ")))
    })
}

fn canonical_query(url: &Url) -> String {
    let mut pairs: Vec<_> = query_pairs(url).collect();
    pairs.sort();
    pairs.iter().map(|pair| pair.join("=")).collect::<Vec<_>>().join("&")
}

fn encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, RESERVED).to_string()
}

/// Normalizes the percent-encoding of a text.
fn reencoded(text: &str) -> String {
    encoded(&percent_decode_str(text).collect::<Vec<u8>>())
}

/// Returns the hash of the body from the headers. If they have none, computes and adds it.
fn ensure_content_hash(
    headers: &mut Vec<(String, String)>,
    compute: impl FnOnce() -> String,
) -> String {
    let given = headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(CONTENT_HASH));
    if let Some((_, hash)) = given {
        return hash.clone();
    }

    let hash = compute();
    headers.push((CONTENT_HASH.to_owned(), hash.clone()));
    hash
}

/// Returns the values of the signed headers by lowercase name, with their white space collapsed.
fn canonical_headers(headers: &[(String, String)], url: &Url) -> BTreeMap<String, Vec<String>> {
    let mut signed = BTreeMap::<String, Vec<String>>::new();
    for (name, value) in headers {
        let words: Vec<&str> = value.split_ascii_whitespace().collect();
        signed.entry(name.to_ascii_lowercase()).or_default().push(words.join(" "));
    }
    signed.retain(|name, _| !UNSIGNED.contains(&name.as_str()));

    let host = || vec![url[Position::BeforeHost..Position::AfterPort].to_owned()];
    signed.entry("host".to_owned()).or_insert_with(host);
    signed
}

fn hmac_sha256(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}
