//! Redirects (RFC 9110, section 15.4).

use hyperscale_net::Origin;
use hyperscale_plan::OriginPattern;
use percent_encoding::{AsciiSet, percent_encode};
use url::Url;

use crate::credential_scope::{Destination, Provenance, may_send};
use crate::http::address::origin_of;
use crate::http::options::ClientRules;
use crate::request_error::RequestError;

/// The changes that a redirect makes to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Redirect {
    /// The URL that it leads to.
    pub url: Url,
    pub(crate) origin: Origin,
    becomes_get: bool,
    drops_body: bool,
    /// Whether `content-*` headers are dropped.
    drops_content_headers: bool,
    leaves_origin: bool,
}

impl Redirect {
    /// Whether a response with this status and a `location` header is a redirect.
    #[must_use]
    pub const fn is_status(status: u16) -> bool {
        matches!(status, 301 | 302 | 303 | 307 | 308)
    }

    /// The value of a `location` header as text; `None` if it is empty. Bytes that are not UTF-8
    /// are percent-encoded.
    pub(crate) fn location(value: &[u8]) -> Option<String> {
        match str::from_utf8(value.trim_ascii()) {
            Ok("") => None,
            Ok(text) => Some(text.to_owned()),
            Err(_) => Some(percent_encode(value.trim_ascii(), &AsciiSet::EMPTY).to_string()),
        }
    }

    /// Determines how a browser would follow a redirect. `method` and `from` describe the request,
    /// and `status` and `location` its response. The caller applies the result to that request.
    ///
    /// # Errors
    /// If the location is not an HTTP URL.
    pub fn new(
        method: &str,
        from: &Url,
        status: u16,
        location: &str,
    ) -> Result<Self, RequestError> {
        let url = from
            .join(location)
            .map_err(|cause| RequestError::InvalidUrl { url: location.into(), cause })?;
        let origin = origin_of(&url)?;

        // These are the rules of browsers (the Fetch standard).
        let becomes_get = match status {
            301 | 302 => method == "POST",
            303 => method != "HEAD",
            _ => false,
        };
        let leaves_origin = url.origin() != from.origin();
        Ok(Self {
            url,
            origin,
            becomes_get,
            drops_body: becomes_get,
            drops_content_headers: becomes_get,
            leaves_origin,
        })
    }

    /// Applies the rules of Go's client, which k6 uses: after 301, 302, and 303, any method but
    /// HEAD becomes GET. Each drops the body, but keeps the `content-*` headers.
    pub(super) fn by_rules_of_go(self, method: &str, status: u16) -> Self {
        let drops_body = matches!(status, 301..=303);
        Self {
            becomes_get: drops_body && method != "HEAD",
            drops_body,
            drops_content_headers: false,
            ..self
        }
    }

    /// Applies the rules of another tool.
    pub(super) fn by_rules_of(self, rules: ClientRules, method: &str, status: u16) -> Self {
        let drops_body = match rules {
            ClientRules::Browser => return self,
            ClientRules::Jmeter => true,
            ClientRules::Postman | ClientRules::Curl => matches!(status, 301..=303),
        };
        // With `--request`, curl keeps the method even though it drops the body.
        let becomes_get = drops_body && method != "HEAD" && rules != ClientRules::Curl;
        Self { becomes_get, drops_body, drops_content_headers: drops_body, ..self }
    }

    /// The method of the next request.
    #[must_use]
    pub const fn method<'a>(&self, method: &'a str) -> &'a str {
        if self.becomes_get { "GET" } else { method }
    }

    /// Whether the body is sent again.
    #[must_use]
    pub const fn keeps_body(&self) -> bool {
        !self.drops_body
    }

    /// Whether a header is sent again, if nothing is known of its value. Another origin gets only
    /// the standard headers that are not credentials.
    #[must_use]
    pub fn keeps_header(&self, name: &str) -> bool {
        self.keeps_header_of(Provenance::Unknown { has_default_auth: false }, name, &[])
    }

    /// Whether a header is sent again. `trusted` are the origins of the default credentials.
    pub(crate) fn keeps_header_of(
        &self,
        provenance: Provenance<'_>,
        name: &str,
        trusted: &[OriginPattern],
    ) -> bool {
        let describes_body =
            name.get(..8).is_some_and(|start| start.eq_ignore_ascii_case("content-"));
        let is_outdated = (self.drops_content_headers && describes_body)
            || (self.leaves_origin && name.eq_ignore_ascii_case("host"));
        !is_outdated && may_send(provenance.scope_of_header(name), self.destination(trusted))
    }

    pub(crate) const fn destination<'a>(&'a self, trusted: &'a [OriginPattern]) -> Destination<'a> {
        Destination { origin: &self.origin, is_diverted: self.leaves_origin, trusted }
    }
}

impl ClientRules {
    /// Whether a response with this status and a location is followed.
    pub(crate) fn follows(self, method: &str, status: u16) -> bool {
        match status {
            307 if self == Self::Jmeter => matches!(method, "GET" | "HEAD"),
            _ => Redirect::is_status(status),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_post_becomes_get_unless_the_status_says_see_other() {
        let from = Url::parse("http://a.example/x?q").unwrap();
        let rows = [
            (301, "POST", "GET"),
            (302, "POST", "GET"),
            (302, "PUT", "PUT"),
            (301, "DELETE", "DELETE"),
            (303, "PUT", "GET"),
            (303, "HEAD", "HEAD"),
            (307, "POST", "POST"),
            (308, "PATCH", "PATCH"),
        ];
        for (status, method, next) in rows {
            let redirect = Redirect::new(method, &from, status, "y").unwrap();

            assert_eq!(redirect.method(method), next, "{method} after {status}");
            assert_eq!(redirect.keeps_body(), method == next, "{method} after {status}");
            assert_eq!(redirect.keeps_header("Content-Type"), method == next);
            assert_eq!(redirect.url.as_str(), "http://a.example/y");
        }
    }

    #[test]
    fn scripts_are_redirected_as_by_go() {
        let from = Url::parse("http://a.example/").unwrap();
        for (status, method, next) in [
            (301, "PUT", "GET"),
            (302, "DELETE", "GET"),
            (302, "HEAD", "HEAD"),
            (303, "PATCH", "GET"),
            (307, "PUT", "PUT"),
            (308, "POST", "POST"),
        ] {
            let redirect = Redirect::new(method, &from, status, "y").unwrap();
            let redirect = redirect.by_rules_of_go(method, status);

            assert_eq!(redirect.method(method), next, "{method} after {status}");
            assert_eq!(redirect.keeps_body(), status > 303, "{method} after {status}");
            assert!(redirect.keeps_header("Content-Type"));
        }
    }

    #[test]
    fn credentials_and_host_stay_with_their_origin() {
        let from = Url::parse("http://a.example/").unwrap();
        for (location, keeps) in
            [("/y", true), ("http://a.example:81/", false), ("https://a.example/", false)]
        {
            let redirect = Redirect::new("GET", &from, 302, location).unwrap();

            for name in ["Host", "authorization", "Cookie", "proxy-authorization", "x-team"] {
                assert_eq!(redirect.keeps_header(name), keeps, "{name} to {location}");
            }
            assert!(redirect.keeps_header("Accept-Language"));
        }
        assert!(Redirect::new("GET", &from, 302, "ftp://a.example/").is_err());
        assert!(Redirect::new("GET", &from, 302, "http://").is_err());
    }
}
