//! A cookie, parsed from a `set-cookie` header as in RFC 6265, section 5: invalid attributes are
//! skipped, and names and values are bytes.

use std::net::IpAddr;

use hyperscale_model::parse_http_date;
use serde::{Deserialize, Serialize};
use url::Url;

/// The way in which a cookie is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Rules {
    /// As it was received.
    Browser,
    /// A script has set it, so its value may be any text.
    Script,
    /// Like `Script`, but only ASCII, and `Secure` always needs TLS.
    K6,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cookie {
    pub(super) name: Box<[u8]>,
    pub(super) value: Box<[u8]>,
    /// In lower case, without a leading dot.
    pub(super) domain: Box<str>,
    pub(super) path: Box<[u8]>,
    /// Seconds since the Unix epoch; `None` for a cookie that lasts as long as its jar.
    pub(super) expires: Option<i64>,
    /// Whether the cookie had no `Domain` attribute, so that subdomains do not receive it.
    is_host_only: bool,
    pub(super) is_secure: bool,
    rules: Rules,
}

impl Cookie {
    /// Parses a `set-cookie` header from `site`. Returns `None` if a client must ignore it. `now`
    /// is in seconds since the Unix epoch.
    pub(super) fn parse(header: &[u8], site: Site<'_>, now: i64) -> Option<Self> {
        // A line break would end the `cookie` header of the next request.
        if header.iter().any(|&byte| byte.is_ascii_control() && byte != b'\t') {
            return None;
        }

        let mut parts = header.split(|&byte| byte == b';').map(name_and_value);
        let (name, Some(value)) = parts.next()? else { return None };
        if name.is_empty() {
            return None;
        }
        let value = if site.imitates_go {
            // k6 uses Go's parser, which is stricter than a browser's. It removes the quotes around
            // the value, and rejects invalid characters, including any outside ASCII.
            hyperscale_charset::cookie::read(name, value)?
        } else {
            value
        };

        let mut attributes = Attributes::default();
        for (name, value) in parts {
            attributes.set(name, value.unwrap_or_default());
        }
        let Attributes { expires, max_age, domain, path, is_secure } = attributes;

        let domain = domain.filter(|domain| !domain.is_empty()).map(String::from_utf8_lossy);
        if domain.as_deref().is_some_and(|domain| !site.may_set_domain(domain)) {
            return None;
        }

        Some(Self {
            name: name.into(),
            value: value.into(),
            domain: domain.as_deref().unwrap_or(site.host).to_ascii_lowercase().into(),
            path: path.unwrap_or(site.default_path().as_bytes()).into(),
            expires: max_age.map(|age| now.saturating_add(age)).or(expires),
            // A host that is itself a public suffix does not speak for the sites below it.
            is_host_only: domain.as_deref().is_none_or(is_public_suffix),
            is_secure,
            rules: if site.imitates_go { Rules::K6 } else { Rules::Browser },
        })
    }

    /// The same cookie with the name and the value that a script gives it.
    pub(super) fn with_script_value(self, name: &str, value: &str) -> Self {
        Self {
            name: name.replace(|char: char| char.is_ascii_control(), "-").as_bytes().into(),
            value: value.as_bytes().into(),
            rules: if self.rules == Rules::K6 { Rules::K6 } else { Rules::Script },
            ..self
        }
    }

    /// The value as scripts read it.
    pub(super) fn plain_value(&self) -> &[u8] {
        match self.rules {
            Rules::Browser => hyperscale_charset::cookie::unquoted(&self.value),
            Rules::Script | Rules::K6 => &self.value,
        }
    }

    /// Appends `name=value` to a `cookie` header.
    pub(super) fn write(&self, header: &mut Vec<u8>) {
        header.extend_from_slice(&self.name);
        header.push(b'=');
        match self.rules {
            Rules::Browser => header.extend_from_slice(&self.value),
            rules => hyperscale_charset::cookie::write(&self.value, rules == Rules::K6, header),
        }
    }

    /// Whether a request to `site` carries the cookie. The caller checks the expiry.
    pub(super) fn is_for(&self, site: Site<'_>) -> bool {
        let host_matches = site.host.eq_ignore_ascii_case(&self.domain)
            || (!self.is_host_only && is_subdomain(site.host, &self.domain));
        let path_matches = site.path.as_bytes().strip_prefix(&*self.path).is_some_and(|rest| {
            rest.is_empty() || rest.starts_with(b"/") || self.path.ends_with(b"/")
        });
        let is_trusted = || site.is_tls || (self.rules != Rules::K6 && site.is_loopback());
        host_matches && path_matches && (!self.is_secure || is_trusted())
    }

    /// The memory that the cookie uses, in bytes.
    pub(super) fn memory_size(&self) -> usize {
        size_of::<Self>() + self.name.len() + self.value.len() + self.domain.len() + self.path.len()
    }
}

/// The attributes that this client acts on.
#[derive(Default)]
struct Attributes<'a> {
    expires: Option<i64>,
    /// The lifetime in seconds. It takes precedence over `expires`.
    max_age: Option<i64>,
    domain: Option<&'a [u8]>,
    path: Option<&'a [u8]>,
    is_secure: bool,
}

impl<'a> Attributes<'a> {
    /// Applies an attribute. An invalid value leaves an earlier one in place, except that an
    /// invalid path selects the default path (section 5.2.4).
    fn set(&mut self, name: &[u8], value: &'a [u8]) {
        match &name.to_ascii_lowercase()[..] {
            b"expires" => self.expires = parse_http_date(value).or(self.expires),
            b"max-age" => self.max_age = parse_max_age(value).or(self.max_age),
            b"domain" if !value.is_empty() => {
                self.domain = Some(value.strip_prefix(b".").unwrap_or(value));
            }
            b"path" => self.path = value.starts_with(b"/").then_some(value),
            b"secure" => self.is_secure = true,
            _ => {}
        }
    }
}

fn name_and_value(part: &[u8]) -> (&[u8], Option<&[u8]>) {
    let mut halves = part.splitn(2, |&byte| byte == b'=').map(<[u8]>::trim_ascii);
    (halves.next().unwrap_or_default(), halves.next())
}

fn is_subdomain(host: &str, domain: &str) -> bool {
    let start = host.len().saturating_sub(domain.len());
    let (before, end) = host.as_bytes().split_at(start);
    before.ends_with(b".")
        && end.eq_ignore_ascii_case(domain.as_bytes())
        && host.parse::<IpAddr>().is_err()
}

/// Whether anyone can register a name below a domain, as below `co.uk` or `github.io`.
fn is_public_suffix(domain: &str) -> bool {
    psl::domain_str(&domain.to_ascii_lowercase()).is_none()
}

/// Parses a number of seconds, which saturates if it is too large.
fn parse_max_age(text: &[u8]) -> Option<i64> {
    let (sign, digits) = text.strip_prefix(b"-").map_or((1, text), |digits| (-1, digits));
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }

    let mut value = 0_i64;
    for digit in digits {
        value = value.saturating_mul(10).saturating_add(i64::from(digit - b'0'));
    }
    Some(sign * value)
}

/// The parts of a request URL that cookie matching uses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Site<'a> {
    /// Without a port and without brackets.
    pub(crate) host: &'a str,
    pub(crate) path: &'a str,
    pub(crate) is_tls: bool,
    /// Cookies from it follow k6's rules.
    pub(crate) imitates_go: bool,
}

impl<'a> Site<'a> {
    /// The site of a URL. A `host` among the headers replaces its host, as in curl.
    pub(crate) fn new(url: &'a Url, headers: &'a [(String, String)]) -> Self {
        let given = headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("host"));
        let authority = given.map_or(url.host_str().unwrap_or_default(), |(_, host)| host.trim());
        let host = match authority.strip_prefix('[') {
            Some(address) => address.split(']').next(),
            None => authority.split(':').next(),
        };
        let is_tls = matches!(url.scheme(), "https" | "wss");
        Self { host: host.unwrap_or_default(), path: url.path(), is_tls, imitates_go: false }
    }

    /// Whether the site may set a cookie for `domain`: its own host, or a parent of that host
    /// within the same site.
    fn may_set_domain(self, domain: &str) -> bool {
        self.host.eq_ignore_ascii_case(domain)
            || (is_subdomain(self.host, domain) && !is_public_suffix(domain))
    }

    /// The path of a cookie that names none: the directory of the request's path (section 5.1.4).
    fn default_path(self) -> &'a str {
        match self.path.rsplit_once('/') {
            Some(("", _)) | None => "/",
            Some((directory, _)) => directory,
        }
    }

    /// Browsers and curl also send `Secure` cookies to the local machine without TLS.
    pub(crate) fn is_loopback(self) -> bool {
        self.host.eq_ignore_ascii_case("localhost")
            || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }
}

#[cfg(test)]
mod tests;
