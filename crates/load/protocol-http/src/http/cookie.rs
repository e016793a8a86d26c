//! A cookie, parsed from a `set-cookie` header as in RFC 6265, section 5: invalid attributes are
//! skipped, and names and values are bytes.

use std::net::IpAddr;

use hyperscale_model::parse_http_date;
use url::Url;

/// The way in which a cookie is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rules {
    /// As it was received.
    Browser,
    /// A script has set it, so its value may be any text.
    Script,
    /// Like `Script`, but only ASCII, and `Secure` always needs TLS.
    K6,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cookie {
    pub(super) name: Box<[u8]>,
    pub(super) value: Box<[u8]>,
    /// In lower case, without a leading dot.
    pub(super) domain: Box<str>,
    pub(super) path: Box<[u8]>,
    /// Seconds since the Unix epoch; `None` for a cookie that lasts as long as its jar.
    pub(super) expires: Option<i64>,
    is_host_only: bool,
    pub(super) is_secure: bool,
    rules: Rules,
}

impl Cookie {
    /// `None` if a client must ignore the header. `now` is in seconds since the Unix epoch.
    pub(super) fn parse(header: &[u8], site: Site<'_>, now: i64) -> Option<Self> {
        // A line break would end the `cookie` header of the next request.
        if header.iter().any(|&byte| byte.is_ascii_control() && byte != b'\t') {
            return None;
        }
        let mut parts = header.split(|&byte| byte == b';').map(name_and_value);
        let (name @ [_, ..], Some(value)) = parts.next()? else { return None };
        let value = if site.uses_go_cookies {
            hyperscale_charset::cookie::read(name, value)?
        } else {
            value
        };
        let (mut expires, mut max_age, mut domain, mut path) = (None, None, None, None);
        let mut is_secure = false;
        for (attribute, value) in parts {
            let value = value.unwrap_or_default();
            match &attribute.to_ascii_lowercase()[..] {
                b"expires" => expires = parse_http_date(value).or(expires),
                b"max-age" => max_age = seconds(value).or(max_age),
                b"domain" if !value.is_empty() => {
                    domain = Some(value.strip_prefix(b".").unwrap_or(value));
                }
                b"path" => path = Some(value).filter(|path| path.starts_with(b"/")),
                b"secure" => is_secure = true,
                _ => {}
            }
        }
        let domain = domain.filter(|domain| !domain.is_empty()).map(String::from_utf8_lossy);
        // There is no list of public suffixes here, but a top-level domain is always one.
        let is_allowed = |domain: &str| {
            site.host.eq_ignore_ascii_case(domain)
                || (domain.contains('.') && is_below(site.host, domain))
        };
        if domain.as_deref().is_some_and(|domain| !is_allowed(domain)) {
            return None;
        }
        let folder = site.path.rsplit_once('/').map_or("", |(folder, _)| folder);
        Some(Self {
            name: name.into(),
            value: value.into(),
            domain: domain.as_deref().unwrap_or(site.host).to_ascii_lowercase().into(),
            path: path.unwrap_or(if folder.is_empty() { b"/" } else { folder.as_bytes() }).into(),
            expires: max_age.map(|age| now.saturating_add(age)).or(expires),
            is_host_only: domain.is_none(),
            is_secure,
            rules: if site.uses_go_cookies { Rules::K6 } else { Rules::Browser },
        })
    }

    /// The same cookie with the name and the value that a script gives it.
    pub(super) fn of_script(self, name: &str, value: &str) -> Self {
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

    /// Whether a request carries it, unless it has expired.
    pub(super) fn is_for(&self, site: Site<'_>) -> bool {
        let is_host = site.host.eq_ignore_ascii_case(&self.domain)
            || (!self.is_host_only && is_below(site.host, &self.domain));
        let is_path = site.path.as_bytes().strip_prefix(&*self.path).is_some_and(|rest| {
            rest.is_empty() || rest.starts_with(b"/") || self.path.ends_with(b"/")
        });
        let is_safe = || site.is_tls || (self.rules != Rules::K6 && site.is_loopback());
        is_host && is_path && (!self.is_secure || is_safe())
    }

    /// Its memory, in bytes.
    pub(super) fn weight(&self) -> usize {
        size_of::<Self>() + self.name.len() + self.value.len() + self.domain.len() + self.path.len()
    }
}

fn name_and_value(part: &[u8]) -> (&[u8], Option<&[u8]>) {
    let mut halves = part.splitn(2, |&byte| byte == b'=').map(<[u8]>::trim_ascii);
    (halves.next().unwrap_or_default(), halves.next())
}

fn is_below(host: &str, domain: &str) -> bool {
    let start = host.len().saturating_sub(domain.len());
    let (before, end) = host.as_bytes().split_at(start);
    before.ends_with(b".")
        && end.eq_ignore_ascii_case(domain.as_bytes())
        && host.parse::<IpAddr>().is_err()
}

/// The value of `max-age`.
fn seconds(text: &[u8]) -> Option<i64> {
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
    pub(crate) uses_go_cookies: bool,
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
        Self { host: host.unwrap_or_default(), path: url.path(), is_tls, uses_go_cookies: false }
    }

    /// Browsers and curl also send `Secure` cookies to the local machine without TLS.
    pub(crate) fn is_loopback(self) -> bool {
        self.host.eq_ignore_ascii_case("localhost")
            || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }
}

#[cfg(test)]
mod tests;
