//! Parts of the URL of a receiver.

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyperscale_net::Origin;
use percent_encoding::percent_decode_str;
use url::Url;

pub(crate) fn origin(url: &Url) -> Origin {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    Origin {
        is_tls: url.scheme() == "https",
        host,
        port: url.port_or_known_default().unwrap_or(80),
    }
}

/// Removes a parameter from a URL, and returns its value.
pub(crate) fn take_parameter(url: &mut Url, name: &str) -> Option<String> {
    let value = url.query_pairs().find(|(known, _)| known == name)?.1.into_owned();
    let pairs = url.query()?.split('&').filter(|pair| pair.split('=').next() != Some(name));
    let query = pairs.collect::<Vec<_>>().join("&");
    url.set_query(Some(query.as_str()).filter(|query| !query.is_empty()));
    Some(value)
}

/// Removes the parameters `header.NAME=VALUE` from a URL, and returns them as headers.
pub(crate) fn take_headers(url: &mut Url) -> Result<HeaderMap, String> {
    let (mut headers, mut others) = (HeaderMap::new(), Vec::new());
    for pair in url.query().into_iter().flat_map(|query| query.split('&')) {
        let Some(header) = pair.strip_prefix("header.") else {
            others.push(pair);
            continue;
        };
        let (name, value) =
            header.split_once('=').ok_or("write a header as `header.NAME=VALUE`")?;
        let invalid = |error: &dyn std::fmt::Display| format!("the header `{name}`: {error}");
        // Keys in base64 have `+`, so that is not a space here.
        let value: Vec<u8> = percent_decode_str(value).collect();
        headers.append(
            HeaderName::try_from(name).map_err(|error| invalid(&error))?,
            HeaderValue::from_bytes(&value).map_err(|error| invalid(&error))?,
        );
    }
    let query = others.join("&");
    url.set_query(Some(query.as_str()).filter(|query| !query.is_empty()));
    Ok(headers)
}
