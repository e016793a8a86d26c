//! Parses the URLs and addresses of backends.

use hyper::header::{HeaderMap, HeaderName, HeaderValue, InvalidHeaderValue};
use hyperscale_net::Origin;
use hyperscale_plan::redact_credentials;
use percent_encoding::percent_decode_str;
use url::Url;

/// The environment variable with the `authorization` header for backends, such as `Token abc`.
pub(crate) const AUTHORIZATION_VARIABLE: &str = "HYPERSCALE_OUT_AUTHORIZATION";

/// The address of a backend, or a header for it, is invalid.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant")]
pub enum EndpointError {
    #[error("`{url}` is not an HTTP address")]
    NotHttp { url: String },
    #[error("`{url}` is not a URL; write http://{url}")]
    MissingScheme { url: String },
    #[error("invalid address `{address}`; write HOST:{default_port}")]
    InvalidAddress { address: String, default_port: u16 },
    #[error("write a header as `header.NAME=VALUE`")]
    MissingHeaderValue,
    #[error("the header `{name}`: {source}")]
    InvalidHeader { name: String, source: hyper::http::Error },
    #[error("{AUTHORIZATION_VARIABLE}: {0}")]
    InvalidAuthorization(#[source] InvalidHeaderValue),
}

impl EndpointError {
    /// Removes the credentials from the URL that the error quotes.
    pub(crate) fn redacted(mut self) -> Self {
        if let Self::NotHttp { url } | Self::MissingScheme { url } = &mut self {
            *url = redact_credentials(url);
        }
        self
    }
}

pub(crate) fn parse_http_url(text: &str) -> Result<Url, EndpointError> {
    match Url::parse(text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") && url.host_str().is_some() => Ok(url),
        _ if text.contains("://") => Err(EndpointError::NotHttp { url: text.to_owned() }),
        _ => Err(EndpointError::MissingScheme { url: text.to_owned() }),
    }
}

/// Turns `HOST` or `HOST:PORT` into `HOST:PORT`.
pub(crate) fn with_default_port(address: &str, default_port: u16) -> Result<String, EndpointError> {
    if address.is_empty() || address.contains("//") {
        return Err(EndpointError::InvalidAddress { address: address.to_owned(), default_port });
    }

    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    Ok(if has_port { address.to_owned() } else { format!("{address}:{default_port}") })
}

pub(crate) fn origin(url: &Url) -> Origin {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    Origin {
        is_tls: url.scheme() == "https",
        host,
        port: url.port_or_known_default().unwrap_or(80),
    }
}

pub(crate) fn percent_decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// The decoded credentials of a URL.
#[cfg(any(feature = "kafka", feature = "mongodb"))]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: String,
}

/// Splits `[USER[:PASSWORD]@]HOSTS`. [`Url`] cannot do that for a list of hosts with ports.
#[cfg(any(feature = "kafka", feature = "mongodb"))]
pub(crate) fn split_login(authority: &str) -> (Option<Login>, &str) {
    let Some((login, hosts)) = authority.rsplit_once('@') else { return (None, authority) };
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    (Some(Login { user: percent_decode(user), password: percent_decode(password) }), hosts)
}

/// Removes a parameter from a URL, and returns its value. Other parameters keep their encoding.
pub(crate) fn take_parameter(url: &mut Url, name: &str) -> Option<String> {
    let (_, value) = url.query_pairs().find(|(candidate, _)| candidate == name)?;
    let value = value.into_owned();

    let others = url.query()?.split('&').filter(|pair| pair.split('=').next() != Some(name));
    let query = others.collect::<Vec<_>>().join("&");
    set_query(url, &query);
    Some(value)
}

/// Removes the parameters `header.NAME=VALUE` from a URL, and returns them as headers.
pub(crate) fn take_headers(url: &mut Url) -> Result<HeaderMap, EndpointError> {
    let mut headers = HeaderMap::new();
    let mut others = Vec::new();

    for pair in url.query().into_iter().flat_map(|query| query.split('&')) {
        let Some(header) = pair.strip_prefix("header.") else {
            others.push(pair);
            continue;
        };

        let (name, value) = header.split_once('=').ok_or(EndpointError::MissingHeaderValue)?;
        // Unlike `query_pairs`, this keeps `+` as it is, because base64 keys contain it.
        let value: Vec<u8> = percent_decode_str(value).collect();
        let (name, value) = parse_header(name, &value)
            .map_err(|source| EndpointError::InvalidHeader { name: name.to_owned(), source })?;
        headers.append(name, value);
    }

    let query = others.join("&");
    set_query(url, &query);
    Ok(headers)
}

pub(crate) fn parse_header(
    name: &str,
    value: &[u8],
) -> Result<(HeaderName, HeaderValue), hyper::http::Error> {
    Ok((HeaderName::try_from(name)?, HeaderValue::from_bytes(value)?))
}

/// Replaces the query. An empty query leaves no `?` behind.
fn set_query(url: &mut Url, query: &str) {
    url.set_query(if query.is_empty() { None } else { Some(query) });
}
