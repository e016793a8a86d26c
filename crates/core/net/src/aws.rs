//! AWS Signature Version 4.

use std::collections::BTreeMap;

use hyperscale_charset::hex;
use hyperscale_model::calendar;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::{digest, hmac};
use url::{Position, Url};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const CONTENT_HASH: &str = "x-amz-content-sha256";
/// Headers that a cookie jar, a proxy, or HTTP/2 may change after the request is signed.
const UNSIGNED: [&str; 10] = [
    "accept-encoding",
    "cookie",
    "expect",
    "keep-alive",
    "proxy-authorization",
    "te",
    "traceparent",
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

impl std::fmt::Debug for Signer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Signer").field("service", &self.service).finish_non_exhaustive()
    }
}

/// The SHA-256 of a body in several parts, in hexadecimal digits.
pub fn content_hash<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut hash = digest::Context::new(&digest::SHA256);
    parts.into_iter().for_each(|part| hash.update(part));
    hex::encode(hash.finish().as_ref())
}

impl Signer {
    /// Spells a URL as its signature does. Servers differ in whether they do that themselves, and
    /// in what a `+` is.
    pub fn normalize(&self, url: &mut Url) {
        if self.service == "s3" {
            url.set_path(&self.path(url));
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
    ) -> Result<(), String> {
        let Self { region, service, key_id, secret, token } = self;
        if [region, service, key_id]
            .into_iter()
            .chain(token)
            .any(|it| it.contains(char::is_control))
        {
            return Err("the credentials for AWS contain a line break".to_owned());
        }
        let time = calendar::format(now_ms.cast_signed(), "%Y%m%dT%H%M%SZ");
        let is_replaced = |name: &str| match &*name.to_ascii_lowercase() {
            "x-amz-security-token" => token.is_some(),
            name => ["authorization", "x-amz-date"].contains(&name),
        };
        headers.retain(|(name, _)| !is_replaced(name));
        let given = headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(CONTENT_HASH));
        let content = given.map(|(_, hash)| hash.clone()).unwrap_or_else(|| {
            let hash = content();
            headers.push((CONTENT_HASH.to_owned(), hash.clone()));
            hash
        });
        headers.push(("x-amz-date".to_owned(), time.clone()));
        headers.extend(token.clone().map(|token| ("x-amz-security-token".to_owned(), token)));
        let mut signed = BTreeMap::<String, Vec<String>>::new();
        for (name, value) in &*headers {
            let words: Vec<&str> = value.split_ascii_whitespace().collect();
            signed.entry(name.to_ascii_lowercase()).or_default().push(words.join(" "));
        }
        signed.retain(|name, _| !UNSIGNED.contains(&&**name));
        let host = || vec![url[Position::BeforeHost..Position::AfterPort].to_owned()];
        signed.entry("host".to_owned()).or_insert_with(host);
        let names = signed.keys().map(String::as_str).collect::<Vec<_>>().join(";");
        let lines: String =
            signed.iter().map(|(name, values)| format!("{name}:{}\n", values.join(","))).collect();
        let (path, query) = (self.path(url), query(url));
        let request = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{content}");
        let scope = format!("{}/{region}/{service}/aws4_request", &time[..8]);
        let text =
            format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", content_hash([request.as_bytes()]));
        let mac = |key: Vec<u8>, part: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        };
        let key = scope.split('/').fold(format!("AWS4{secret}").into_bytes(), mac);
        let signature = hex::encode(&mac(key, &text));
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={key_id}/{scope}, SignedHeaders={names}, Signature={signature}"
        );
        headers.push(("authorization".to_owned(), authorization));
        Ok(())
    }

    /// S3 signs a path that is encoded once. All other services encode it again, and leave out its
    /// empty segments.
    fn path(&self, url: &Url) -> String {
        let (parts, is_s3) = (url.path().split('/'), self.service == "s3");
        let last = parts.clone().count() - 1;
        let parts = parts.enumerate().filter_map(|(at, part)| match is_s3 {
            true => Some(encoded(&percent_decode_str(part).collect::<Vec<u8>>())),
            false => (!part.is_empty() || at == 0 || at == last).then(|| encoded(part.as_bytes())),
        });
        parts.collect::<Vec<_>>().join("/")
    }
}

fn query_pairs(url: &Url) -> impl Iterator<Item = [String; 2]> {
    let pairs = url.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        [name, value]
            .map(|it| encoded(&percent_decode_str(&it.replace('+', " ")).collect::<Vec<u8>>()))
    })
}

fn query(url: &Url) -> String {
    let mut pairs: Vec<_> = query_pairs(url).collect();
    pairs.sort();
    pairs.iter().map(|pair| pair.join("=")).collect::<Vec<_>>().join("&")
}

fn encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, RESERVED).to_string()
}
