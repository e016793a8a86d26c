//! Digest authentication (RFC 7616): the first response of a realm challenges, and
//! its nonce serves all later requests of the VU to that realm.

use std::rc::Rc;

use bytes::Bytes;
use hyperscale_net::Origin;
use md5::Md5;
use sha2::{Digest, Sha256, Sha512_256};

use crate::http::auth::Credentials;

/// Maximum number of realms per VU, and of paths per realm.
const REALMS_MAX: usize = 16;
const PATHS_MAX: usize = 8;

/// The "quality of protection" that covers the method and the URL.
const AUTH: &str = "auth";
/// The one that also covers the body.
const AUTH_INT: &str = "auth-int";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Algorithm {
    Md5,
    Sha256,
    Sha512_256,
}

/// The last challenge of each realm.
#[derive(Debug, Default)]
pub(crate) struct Realms(Vec<Challenge>);

impl Realms {
    /// The challenge that most likely applies to a request: that of the most similar path.
    pub(crate) fn likely_challenge(
        &mut self,
        origin: &Origin,
        path: &str,
    ) -> Option<&mut Challenge> {
        let similarity = |known: &String| {
            let common = known.bytes().zip(path.bytes()).take_while(|(a, b)| a == b).count();
            (common, known == path)
        };
        let candidates = self.0.iter_mut().filter(|challenge| *challenge.origin == *origin);
        candidates.max_by_key(|challenge| challenge.paths.iter().map(similarity).max())
    }

    /// Remembers the challenge in the `www-authenticate` headers of a 401. Returns false if
    /// repeating the request is pointless, because no challenge is supported or the password is
    /// wrong.
    pub(crate) fn accept_challenge(
        &mut self,
        headers: &[String],
        origin: &Rc<Origin>,
        path: &str,
    ) -> bool {
        let Some(mut new) = Challenge::find(headers, origin) else { return false };

        // A second challenge for the same realm means a wrong password, unless the nonce has
        // expired. A restarted server does not recognize its old nonce, so it does not set `stale`.
        let is_password_wrong = self.likely_challenge(origin, path).is_some_and(|answered| {
            let is_expired = new.is_stale || (answered.has_worked && answered.nonce != new.nonce);
            answered.realm == new.realm && !is_expired
        });

        // The old challenge is dropped in any case, and the new one inherits its paths.
        let same = self.0.iter().position(|old| old.origin == *origin && old.realm == new.realm);
        new.paths = same.map(|same| self.0.remove(same).paths).unwrap_or_default();
        if is_password_wrong {
            return false;
        }

        // `likely_challenge` uses these paths to choose the realm for later requests.
        new.paths.retain(|known| known != path);
        new.paths.insert(0, path.to_owned());
        new.paths.truncate(PATHS_MAX);
        if self.0.len() == REALMS_MAX {
            self.0.remove(0);
        }
        self.0.push(new);
        true
    }
}

/// A server's challenge, and how many requests have used it.
#[derive(Debug)]
pub(crate) struct Challenge {
    /// The origin that sent it.
    origin: Rc<Origin>,
    /// Paths for which the server has named this realm, the latest first.
    paths: Vec<String>,
    /// Whether the server has accepted an answer to it. The session sets this after a response with
    /// any status but 401.
    pub(crate) has_worked: bool,
    /// Whether the last request failed because its nonce expired, not because of its password.
    is_stale: bool,
    realm: String,
    nonce: String,
    opaque: Option<String>,
    algorithm: Algorithm,
    /// The algorithm as the server wrote it, if it did; names that end with `-sess` hash the nonce
    /// into the password.
    algorithm_name: Option<String>,
    /// The chosen quality of protection. Servers older than RFC 2617 offer none.
    qop: Option<&'static str>,
    /// Whether the server wants a hash in place of the user name (section 3.4.4).
    hashes_user: bool,
    uses: u32,
}

impl Challenge {
    /// Returns the first supported challenge in the `www-authenticate` headers of a response.
    fn find(headers: &[String], origin: &Rc<Origin>) -> Option<Self> {
        headers
            .iter()
            .flat_map(|header| parse_schemes(header))
            .filter(|scheme| scheme.name.eq_ignore_ascii_case("digest"))
            .find_map(|scheme| Self::from_scheme(&scheme, origin))
    }

    /// Returns `None` if the challenge is incomplete, or needs something that this client lacks.
    fn from_scheme(scheme: &Scheme, origin: &Rc<Origin>) -> Option<Self> {
        let algorithm_name = scheme.param("algorithm");
        let uppercase = algorithm_name.as_deref().unwrap_or("MD5").to_ascii_uppercase();
        let algorithm = match uppercase.trim_end_matches("-SESS") {
            "MD5" => Algorithm::Md5,
            "SHA-256" => Algorithm::Sha256,
            "SHA-512-256" => Algorithm::Sha512_256,
            _ => return None,
        };

        let qop = match scheme.param("qop").filter(|offered| !offered.is_empty()) {
            Some(offered) => Some(choose_qop(&offered)?),
            None => None,
        };

        Some(Self {
            origin: Rc::clone(origin),
            paths: Vec::new(),
            has_worked: false,
            is_stale: scheme.is_true("stale"),
            realm: scheme.param("realm").unwrap_or_default(),
            nonce: scheme.param("nonce")?,
            opaque: scheme.param("opaque"),
            algorithm,
            algorithm_name,
            qop,
            hashes_user: scheme.is_true("userhash"),
            uses: 0,
        })
    }

    /// The `authorization` header of the next request.
    pub(crate) fn authorization(
        &mut self,
        credentials: &Credentials,
        method: &str,
        uri: &str,
        body: &[Bytes],
    ) -> String {
        self.uses += 1;
        // Some servers keep the session key of the first request, and others derive it each time.
        // A constant client nonce suits both.
        let serial = if self.has_session_key() { 1 } else { self.uses };
        let client_nonce = self.hash(&format!("{}:{serial}", self.nonce));
        self.authorization_with(credentials, method, uri, body, &client_nonce)
    }

    /// Computes the digest (section 3.4), and formats the header. Optional parameters are sent only
    /// if the challenge had them. `uri` is the path and the query of the request.
    fn authorization_with(
        &self,
        Credentials { user, password }: &Credentials,
        method: &str,
        uri: &str,
        body: &[Bytes],
        client_nonce: &str,
    ) -> String {
        let Self { realm, nonce, .. } = self;

        // The RFC calls `secret` H(A1), and `request` H(A2).
        let mut secret = self.hash(&format!("{user}:{realm}:{password}"));
        let algorithm = self.algorithm_name.as_deref().unwrap_or_default();
        if self.has_session_key() {
            secret = self.hash(&format!("{secret}:{nonce}:{client_nonce}"));
        }
        let request = if self.qop == Some(AUTH_INT) {
            self.hash(&format!("{method}:{uri}:{}", self.hash_parts(body)))
        } else {
            self.hash(&format!("{method}:{uri}"))
        };
        let count = format!("{:08x}", self.uses);
        let response = if let Some(qop) = self.qop {
            self.hash(&format!("{secret}:{nonce}:{count}:{client_nonce}:{qop}:{request}"))
        } else {
            self.hash(&format!("{secret}:{nonce}:{request}"))
        };

        let hashed_user = self.hashes_user.then(|| self.hash(&format!("{user}:{realm}")));
        let mut header = format!(
            "Digest username={}, realm={}, nonce={}, uri={}, response=\"{response}\"",
            quoted(hashed_user.as_ref().unwrap_or(user)),
            quoted(realm),
            quoted(nonce),
            quoted(uri)
        );
        if !algorithm.is_empty() {
            header.push_str(&format!(", algorithm={algorithm}"));
        }
        if let Some(opaque) = &self.opaque {
            header.push_str(&format!(", opaque={}", quoted(opaque)));
        }
        if let Some(qop) = self.qop {
            header.push_str(&format!(", qop={qop}, nc={count}"));
        }
        if self.qop.is_some() || self.has_session_key() {
            header.push_str(&format!(", cnonce={}", quoted(client_nonce)));
        }
        if self.hashes_user {
            header.push_str(", userhash=true");
        }
        header
    }

    fn has_session_key(&self) -> bool {
        self.algorithm_name
            .as_ref()
            .is_some_and(|name| name.to_ascii_uppercase().ends_with("-SESS"))
    }

    fn hash(&self, text: &str) -> String {
        self.hash_parts(&[text])
    }

    fn hash_parts(&self, parts: &[impl AsRef<[u8]>]) -> String {
        match self.algorithm {
            Algorithm::Md5 => hex_digest(Md5::new(), parts),
            Algorithm::Sha256 => hex_digest(Sha256::new(), parts),
            Algorithm::Sha512_256 => hex_digest(Sha512_256::new(), parts),
        }
    }
}

/// Describes the server's digest challenge if this client can respond to none of those offered.
#[cold]
pub(super) fn unsupported_reason(headers: &[String], origin: &Rc<Origin>) -> Option<String> {
    if Challenge::find(headers, origin).is_some() {
        return None;
    }
    let mut schemes = headers.iter().flat_map(|header| parse_schemes(header));
    let scheme = schemes.find(|scheme| scheme.name.eq_ignore_ascii_case("digest"))?;

    let problem = match scheme.param("qop") {
        _ if scheme.param("nonce").is_none() => "has no nonce".to_owned(),
        Some(qop) if !qop.is_empty() && choose_qop(&qop).is_none() => {
            format!("has `qop={qop}`, but only {AUTH} and {AUTH_INT} are supported")
        }
        _ => format!(
            "has `algorithm={}`, but only MD5, SHA-256, and SHA-512-256 are supported",
            scheme.param("algorithm")?
        ),
    };
    Some(format!("status 401: the digest challenge {problem}"))
}

fn hex_digest(mut hasher: impl Digest, parts: &[impl AsRef<[u8]>]) -> String {
    for part in parts {
        hasher.update(part);
    }
    const_hex::encode(hasher.finalize())
}

/// Prefers `auth`, which saves hashing the body.
fn choose_qop(offered: &str) -> Option<&'static str> {
    [AUTH, AUTH_INT]
        .into_iter()
        .find(|qop| offered.split(',').any(|option| option.trim().eq_ignore_ascii_case(qop)))
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// An authentication scheme that a server offers, with its parameters.
struct Scheme {
    name: String,
    params: Vec<(String, String)>,
}

impl Scheme {
    fn is_true(&self, name: &str) -> bool {
        self.param(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    fn param(&self, wanted: &str) -> Option<String> {
        let found = self.params.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
        found.map(|(_, value)| value.clone())
    }
}

/// The challenges of one header (RFC 9110, section 11.6.1): `Basic realm="a", Digest realm="b", …`.
fn parse_schemes(header: &str) -> Vec<Scheme> {
    let mut schemes: Vec<Scheme> = Vec::new();
    for item in split_list(header) {
        // Commas separate both schemes and parameters. A leading word without `=` starts a scheme.
        let param = match item.split_once(' ') {
            Some((scheme, param))
                if !scheme.contains('=') && !param.trim_start().starts_with('=') =>
            {
                schemes.push(Scheme { name: scheme.to_owned(), params: Vec::new() });
                param
            }
            _ => item,
        };
        if let Some((name, value)) = param.split_once('=')
            && let Some(scheme) = schemes.last_mut()
        {
            scheme.params.push((name.trim().to_owned(), unquoted(value.trim())));
        }
    }
    schemes
}

/// Splits at commas outside quotes.
pub(super) fn split_list(header: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let is_end = |c: char| {
        let is_end = c == ',' && !is_quoted;
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && is_quoted && !is_escaped;
        is_end
    };
    header.split(is_end).map(str::trim).filter(|item| !item.is_empty()).collect()
}

fn unquoted(value: &str) -> String {
    let Some(inner) = value.strip_prefix('"') else { return value.to_owned() };
    let mut text = String::with_capacity(inner.len());
    let mut chars = inner.chars();
    while let Some(c) = chars.next() {
        match c {
            '"' => break,
            '\\' => text.extend(chars.next()),
            _ => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin() -> Rc<Origin> {
        Rc::new(Origin { is_tls: false, host: "www.example.org".to_owned(), port: 80 })
    }

    #[test]
    fn digests_match_the_rfc_examples() {
        // RFC 7616, section 3.9.1.
        let nonce = "7ypf/xlj9XXwfDPEoM4URrv/xwf94BcCAzFZH4GiTo0v";
        let client_nonce = "f2/wE4q74E6zIJEtWaHKaf5wv/H5QzzpXusqGemxURZJ";
        let credentials =
            Credentials { user: "Mufasa".to_owned(), password: "Circle of Life".to_owned() };
        let rows = [
            ("MD5", "8ca523f5e9506fed4657c9700eebdbec"),
            ("SHA-256", "753927fa0e85d155564e2e272a28d1802ca10daf4496794697cf8db5856cb6c1"),
        ];
        for (algorithm, response) in rows {
            let header = format!(
                "Basic realm=\"x, y\", Digest realm=\"http-auth@example.org\", qop=\"auth, auth-int\", \
                 algorithm={algorithm}, nonce=\"{nonce}\", opaque=\"FQhe/qaU925kfnzjCev0ciny7QMkPqMAFRtzCUYo5tdS\""
            );
            let mut challenge = Challenge::find(&[header], &origin()).unwrap();
            challenge.uses = 1;

            let answer = challenge.authorization_with(
                &credentials,
                "GET",
                "/dir/index.html",
                &[],
                client_nonce,
            );

            assert!(answer.contains(&format!("response=\"{response}\"")), "{answer}");
            assert!(answer.contains(&format!("algorithm={algorithm}, opaque=\"FQhe/")), "{answer}");
            assert!(answer.contains("qop=auth, nc=00000001, cnonce=\"f2/w"), "{answer}");
        }
    }

    #[test]
    fn the_first_challenge_that_can_be_answered_counts() {
        let headers = [
            "Negotiate".to_owned(),
            r#"Digest realm="a", nonce="1", algorithm=SHA-3, Digest realm="b\"c", nonce="2", stale=TRUE"#
                .to_owned(),
            r#"Digest realm="d", nonce="3""#.to_owned(),
        ];

        let challenge = Challenge::find(&headers, &origin()).unwrap();

        assert_eq!((challenge.realm.as_str(), challenge.nonce.as_str()), ("b\"c", "2"));
        assert!(challenge.is_stale && challenge.qop.is_none());
        for unknown in
            ["", "Digest", "Basic realm=x", "Digest realm=a, nonce=b, qop=auth-conf", "=,\"\\"]
        {
            assert!(Challenge::find(&[unknown.to_owned()], &origin()).is_none(), "{unknown}");
        }
    }
}
