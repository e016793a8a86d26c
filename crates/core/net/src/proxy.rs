//! Proxies: their URLs, and the one that a connection goes through.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_plan::{Proxy, ProxyKind, Secrets, TargetRule};
use percent_encoding::percent_decode_str;
use url::Url;

use crate::stream::Origin;

/// A proxy with its credentials.
#[derive(Clone, PartialEq, Eq)]
pub struct ProxyServer {
    /// Its address.
    pub origin: Origin,
    /// Its protocol.
    pub kind: ProxyKind,
    /// `user:password`, decoded.
    pub credentials: Option<String>,
}

impl fmt::Debug for ProxyServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProxyServer").field("origin", &self.origin).finish_non_exhaustive()
    }
}

/// Why text is not the URL of a proxy. It never quotes the text, which may contain a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum ParseProxyError {
    #[error("must start with `http://` or `socks5://`")]
    Scheme,
    #[error("is not a valid URL: {0}")]
    Url(url::ParseError),
    #[error("has a path")]
    Path,
    #[error("has a user name with `:`, or credentials that are not UTF-8")]
    Credentials,
}

impl FromStr for ProxyServer {
    type Err = ParseProxyError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (scheme, _) = text.split_once("://").ok_or(ParseProxyError::Scheme)?;
        let (kind, default_port) = match &*scheme.to_ascii_lowercase() {
            "http" => (ProxyKind::Connect, 80),
            // The two schemes mean the same here, because the proxy always resolves host names.
            "socks5" | "socks5h" => (ProxyKind::Socks5, 1080),
            _ => return Err(ParseProxyError::Scheme),
        };

        let url = Url::parse(text).map_err(ParseProxyError::Url)?;
        let host = url.host_str().ok_or(ParseProxyError::Url(url::ParseError::EmptyHost))?;
        if !url[url::Position::BeforePath..].trim_end_matches('/').is_empty() {
            return Err(ParseProxyError::Path);
        }

        // The credentials are stored as `user:password`, so a colon in the user would be ambiguous.
        let decoded = |text| percent_decode_str(text).decode_utf8();
        let credentials = match (decoded(url.username()), decoded(url.password().unwrap_or(""))) {
            (Ok(user), Ok(password)) if user.is_empty() && password.is_empty() => None,
            (Ok(user), Ok(password)) if !user.contains(':') => Some(format!("{user}:{password}")),
            _ => return Err(ParseProxyError::Credentials),
        };

        let host = host.trim_matches(['[', ']']).to_owned();
        let port = url.port().unwrap_or(default_port);
        Ok(Self { origin: Origin { is_tls: false, host, port }, kind, credentials })
    }
}

impl ProxyServer {
    /// The proxy of a plan.
    pub(crate) fn of_plan(proxy: &Proxy, secrets: &Secrets) -> Result<Self, ProxyConfigError> {
        let Proxy { host, port, kind, credentials_secret } = proxy.clone();
        let credentials = match credentials_secret {
            Some(name) => {
                Some(secrets.0.get(&name).ok_or(ProxyConfigError::MissingSecret(name))?.clone())
            }
            None => None,
        };
        Ok(Self { origin: Origin { is_tls: false, host, port }, kind, credentials })
    }

    /// The header line with its credentials (RFC 9110, section 11.7.2); empty without any.
    #[must_use]
    pub fn authorization_line(&self) -> String {
        let line = |pair| format!("proxy-authorization: Basic {}\r\n", STANDARD.encode(pair));
        self.credentials.as_ref().map(line).unwrap_or_default()
    }
}

/// A configured proxy. If it is invalid, only the connections that need it fail.
pub(crate) type ConfiguredProxy = Result<ProxyServer, ProxyConfigError>;

/// The proxy that a test or the environment names cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum ProxyConfigError {
    #[error("the secret `{0}` has no value")]
    MissingSecret(String),
    #[error("the proxy in {variable} {source}")]
    InvalidVariable { variable: &'static str, source: ParseProxyError },
}

/// The proxies of `HTTP_PROXY`, `HTTPS_PROXY`, and `NO_PROXY`, by the rules of Go, which k6
/// follows.
#[derive(Debug, Clone)]
pub(crate) struct Environment {
    plain: Option<ConfiguredProxy>,
    tls: Option<ConfiguredProxy>,
    exceptions: Vec<TargetRule>,
}

impl Environment {
    /// Reads each variable in uppercase, or else in lowercase. Returns `None` if no proxy is set.
    pub(crate) fn read(variable: &dyn Fn(&str) -> Option<String>) -> Option<Self> {
        let value = |name: &str| {
            let names = [name.to_owned(), name.to_ascii_lowercase()];
            names.iter().filter_map(|name| variable(name)).find(|value| !value.is_empty())
        };
        let proxy = |name| value(name).map(|text| parse_proxy_variable(name, text));

        let plain = proxy("HTTP_PROXY");
        let tls = proxy("HTTPS_PROXY");
        let exceptions = parse_exceptions(&value("NO_PROXY").unwrap_or_default());
        (plain.is_some() || tls.is_some()).then_some(Self { plain, tls, exceptions })
    }

    pub(crate) fn proxy_for(&self, origin: &Origin) -> Option<&ConfiguredProxy> {
        let Origin { is_tls, host, port } = origin;
        let proxy = if *is_tls { &self.tls } else { &self.plain }.as_ref()?;
        let ip = host.parse::<IpAddr>().ok();
        let is_direct = host == "localhost"
            || ip.is_some_and(|ip| ip.to_canonical().is_loopback())
            || self.exceptions.iter().any(|rule| rule.matches(host, ip, *port));
        (!is_direct).then_some(proxy)
    }
}

/// Parses the value of a proxy variable, in which the scheme is optional.
fn parse_proxy_variable(variable: &'static str, text: String) -> ConfiguredProxy {
    let url = if text.contains("://") { text } else { format!("http://{text}") };
    url.parse().map_err(|source| ProxyConfigError::InvalidVariable { variable, source })
}

/// Parses the value of `NO_PROXY`.
fn parse_exceptions(entries: &str) -> Vec<TargetRule> {
    // Other programs read the variable too, so entries that we cannot parse are ignored.
    entries.split(',').map(str::trim).flat_map(parse_proxy_exception).collect()
}

/// Returns the rules for one entry of a list such as `NO_PROXY`. An invalid entry has none.
#[must_use]
pub fn parse_proxy_exception(entry: &str) -> Vec<TargetRule> {
    // `.example.com` matches subdomains; `example.com` also matches the domain itself.
    let rules = [entry.to_owned(), format!("*.{}", entry.trim_start_matches('.'))];
    rules.iter().flat_map(|rule| rule.parse::<TargetRule>()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_name_the_protocol_the_address_and_the_credentials() {
        let rows = [
            ("http://p.test", ProxyKind::Connect, "p.test", 80, None),
            ("http://[::1]:3128/", ProxyKind::Connect, "::1", 3128, None),
            ("socks5://me:a%40b:c@p.test", ProxyKind::Socks5, "p.test", 1080, Some("me:a@b:c")),
            ("SOCKS5H://me@10.0.0.7:80", ProxyKind::Socks5, "10.0.0.7", 80, Some("me:")),
        ];
        for (url, kind, host, port, credentials) in rows {
            let origin = Origin { is_tls: false, host: host.to_owned(), port };
            let credentials = credentials.map(str::to_owned);

            assert_eq!(url.parse(), Ok(ProxyServer { origin, kind, credentials }), "{url}");
        }
    }

    #[test]
    fn errors_do_not_repeat_the_password() {
        for url in [
            "https://me:hunter2@p.test",
            "me:hunter2@p.test",
            "http://me:hunter2@p.test/x",
            "http://me:hunter2/@p.test",
            "http://m%3Ae:hunter2@p.test",
        ] {
            let error = url.parse::<ProxyServer>().unwrap_err();

            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn the_environment_chooses_by_scheme_and_exempts_hosts() {
        let variable = |name: &str| {
            let value = match name {
                "HTTP_PROXY" => "plain.test:1",
                "http_proxy" => "ignored.test",
                "HTTPS_PROXY" => "",
                "https_proxy" => "socks5://tls.test",
                "no_proxy" => "a.test, .B.test,*.c.test:81,10.0.0.0/8,[fd00::1]:80,<local>,",
                _ => return None,
            };
            Some(value.to_owned())
        };
        let environment = Environment::read(&variable).unwrap();
        let through = |is_tls, host: &str, port| {
            let proxy = environment.proxy_for(&Origin { is_tls, host: host.to_owned(), port });
            proxy.map(|proxy| proxy.clone().unwrap().origin.host)
        };

        assert_eq!(through(true, "shop.test", 443).as_deref(), Some("tls.test"));
        for host in ["shop.test", "aa.test", "b.test", "x.c.test", "11.0.0.1", "fd00::2"] {
            assert_eq!(through(false, host, 80).as_deref(), Some("plain.test"), "{host}");
        }
        let exempt = ["a.test", "x.a.test", "x.b.test", "10.1.2.3", "fd00::1"];
        for host in exempt.into_iter().chain(["localhost", "127.0.0.2", "::1"]) {
            assert_eq!(through(false, host, 80), None, "{host}");
        }
        assert_eq!(through(false, "x.c.test", 81), None);
    }
}
