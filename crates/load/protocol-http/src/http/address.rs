//! The destination of a request.

use std::rc::Rc;

use hyperscale_net::Origin;
use url::Url;

use crate::request_error::RequestError;

/// A parsed URL with its origin.
#[derive(Debug, Clone)]
pub struct Address {
    pub(super) url: Url,
    pub(super) origin: Rc<Origin>,
}

impl Address {
    /// Parses an absolute URL.
    ///
    /// # Errors
    /// If it is not a valid HTTP or HTTPS URL.
    pub fn parse(text: &str) -> Result<Self, RequestError> {
        let url = Url::parse(text)
            .map_err(|cause| RequestError::InvalidUrl { url: text.into(), cause })?;
        let origin = Rc::new(origin_of(&url)?);
        Ok(Self { url, origin })
    }

    /// Whether text is an absolute URL, of any scheme.
    #[must_use]
    pub fn is_url(text: &str) -> bool {
        Url::parse(text).is_ok()
    }
}

/// Returns the server that a URL refers to. An IPv6 address loses its brackets.
pub(crate) fn origin_of(url: &Url) -> Result<Origin, RequestError> {
    let is_tls = match url.scheme() {
        "http" => false,
        "https" => true,
        other => return Err(RequestError::UnsupportedScheme(other.into())),
    };
    let host =
        url.host_str().ok_or_else(|| RequestError::MissingHost { url: url.as_str().into() })?;
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let port = url.port_or_known_default().unwrap_or(if is_tls { 443 } else { 80 });
    Ok(Origin { is_tls, host, port })
}
