//! Digest authentication (RFC 7616) with `qop=auth`: the first response of a realm challenges, and
//! its nonce serves all later requests of the VU to that realm.

use std::rc::Rc;

use hyperscale_charset::hex;
use hyperscale_net::Origin;
use md5::Md5;
use sha2::{Digest as _, Sha256};

/// Maximum number of realms per VU, and of paths per realm.
const REALMS_MAX: usize = 16;
const PATHS_MAX: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Credentials {
    pub(crate) user: String,
    pub(crate) password: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Algorithm {
    Md5,
    Sha256,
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
    /// Whether the challenge has the parameter `qop`. Servers older than RFC 2617 omit it.
    has_qop: bool,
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
            _ => return None,
        };

        // The "quality of protection" `auth-int`, which also hashes the body, is not supported.
        let qop = scheme.param("qop");
        if let Some(offered) = &qop
            && !offered.split(',').any(|option| option.trim() == "auth")
        {
            return None;
        }

        Some(Self {
            origin: Rc::clone(origin),
            paths: Vec::new(),
            has_worked: false,
            is_stale: scheme.param("stale").is_some_and(|stale| stale.eq_ignore_ascii_case("true")),
            realm: scheme.param("realm")?,
            nonce: scheme.param("nonce")?,
            opaque: scheme.param("opaque"),
            algorithm,
            algorithm_name,
            has_qop: qop.is_some(),
            uses: 0,
        })
    }

    /// The `authorization` header of the next request.
    pub(crate) fn authorization(
        &mut self,
        credentials: &Credentials,
        method: &str,
        uri: &str,
    ) -> String {
        self.uses += 1;
        // The client nonce only has to differ from request to request.
        let client_nonce = self.hash(&format!("{}:{}", self.nonce, self.uses));
        self.authorization_with(credentials, method, uri, &client_nonce)
    }

    /// Computes the digest (section 3.4), and formats the header. Optional parameters are sent only
    /// if the challenge had them. `uri` is the path and the query of the request.
    fn authorization_with(
        &self,
        Credentials { user, password }: &Credentials,
        method: &str,
        uri: &str,
        client_nonce: &str,
    ) -> String {
        let Self { realm, nonce, .. } = self;

        // The RFC calls `secret` H(A1), and `request` H(A2).
        let mut secret = self.hash(&format!("{user}:{realm}:{password}"));
        let algorithm = self.algorithm_name.as_deref().unwrap_or_default();
        if algorithm.to_ascii_uppercase().ends_with("-SESS") {
            secret = self.hash(&format!("{secret}:{nonce}:{client_nonce}"));
        }
        let request = self.hash(&format!("{method}:{uri}"));
        let count = format!("{:08x}", self.uses);
        let response = if self.has_qop {
            self.hash(&format!("{secret}:{nonce}:{count}:{client_nonce}:auth:{request}"))
        } else {
            self.hash(&format!("{secret}:{nonce}:{request}"))
        };

        let mut header = format!(
            "Digest username={}, realm={}, nonce={}, uri={}, response=\"{response}\"",
            quoted(user),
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
        if self.has_qop {
            header.push_str(&format!(", qop=auth, nc={count}, cnonce={}", quoted(client_nonce)));
        }
        header
    }

    fn hash(&self, text: &str) -> String {
        match self.algorithm {
            Algorithm::Md5 => hex::encode(&Md5::digest(text)),
            Algorithm::Sha256 => hex::encode(&Sha256::digest(text)),
        }
    }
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
            Some((scheme, param)) if !scheme.contains('=') => {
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
fn split_list(header: &str) -> Vec<&str> {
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

            let answer =
                challenge.authorization_with(&credentials, "GET", "/dir/index.html", client_nonce);

            assert!(answer.contains(&format!("response=\"{response}\"")), "{answer}");
            assert!(answer.contains(&format!("algorithm={algorithm}, opaque=\"FQhe/")), "{answer}");
            assert!(answer.contains("qop=auth, nc=00000001, cnonce=\"f2/w"), "{answer}");
        }
    }

    #[test]
    fn the_first_challenge_that_can_be_answered_counts() {
        let headers = [
            "Negotiate".to_owned(),
            r#"Digest realm="a", nonce="1", algorithm=SHA-512-256, Digest realm="b\"c", nonce="2", stale=TRUE"#
                .to_owned(),
            r#"Digest realm="d", nonce="3""#.to_owned(),
        ];

        let challenge = Challenge::find(&headers, &origin()).unwrap();

        assert_eq!((challenge.realm.as_str(), challenge.nonce.as_str()), ("b\"c", "2"));
        assert!(challenge.is_stale && !challenge.has_qop);
        for unknown in
            ["", "Digest", "Basic realm=x", "Digest realm=a, nonce=b, qop=auth-int", "=,\"\\"]
        {
            assert!(Challenge::find(&[unknown.to_owned()], &origin()).is_none(), "{unknown}");
        }
    }
}
