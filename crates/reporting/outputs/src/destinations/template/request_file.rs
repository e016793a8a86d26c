//! Parses a request in the `.http` format of editors:
//!
//! ```text
//! # A comment
//! POST https://example.com/metrics
//! authorization: Bearer ${env.TOKEN}
//!
//! {"step": "${step}", "requests": ${requests}}
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use hyper::Method;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap};
use serde_json::Value;

use crate::delivery::aws::{Signer, SignerError};
use crate::delivery::endpoint::{EndpointError, parse_header, parse_http_url};
use crate::delivery::http::HttpEndpoint;
use crate::destinations::template::placeholders::{Escaping, fill};

const ADVICE: &str = "write `POST https://HOST/PATH`, headers, an empty line, and the body";

/// The URL and the headers may be secret, so no error quotes them.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestFileError {
    #[error("there is no body; {ADVICE}")]
    MissingBody,
    #[error("only placeholders such as ${{env.NAME}} are allowed before the body; {ADVICE}")]
    PlaceholderInHead,
    #[error("the first line has no method and URL; {ADVICE}")]
    MissingRequestLine,
    #[error("unknown method `{0}`; {ADVICE}")]
    UnknownMethod(String),
    #[error("the URL is invalid; {ADVICE}")]
    InvalidUrl,
    #[error("a line before the body is not a header; {ADVICE}")]
    InvalidHeader,
    #[error("the environment variable {0} is not set, or is not valid UTF-8")]
    UnsetVariable(String),
    #[error(transparent)]
    Credentials(EndpointError),
    #[error(transparent)]
    Signer(#[from] SignerError),
}

/// A request whose environment variables have been substituted.
pub(super) struct RequestFile {
    pub(super) endpoint: HttpEndpoint,
    pub(super) content_type: String,
    pub(super) escaping: Escaping,
    pub(super) body: String,
}

impl RequestFile {
    pub(super) fn parse(text: &str) -> Result<Self, RequestFileError> {
        let (head, body) = split_head_and_body(text).ok_or(RequestFileError::MissingBody)?;

        let head = fill_environment(&head, Escaping::None)?;
        if head.contains("${") {
            return Err(RequestFileError::PlaceholderInHead);
        }
        let endpoint = parse_head(&head)?;

        let content_type = endpoint.headers[CONTENT_TYPE].to_str().unwrap_or_default().to_owned();
        let escaping = if content_type.contains("json") { Escaping::Json } else { Escaping::None };
        let body = fill_environment(body, escaping)?;
        Ok(Self { endpoint, content_type, escaping, body })
    }
}

/// Splits at the first empty line after the request line, and removes the comments before it.
fn split_head_and_body(text: &str) -> Option<(String, &str)> {
    let mut head = String::new();
    let mut rest = text;

    while let Some((line, after)) = rest.split_once('\n') {
        match line.trim() {
            "" if head.is_empty() => {}
            "" => return Some((head, after)),
            comment if comment.starts_with('#') || comment.starts_with("//") => {}
            line => head.push_str(&format!("{line}\n")),
        }
        rest = after;
    }
    None
}

fn parse_head(head: &str) -> Result<HttpEndpoint, RequestFileError> {
    let mut lines = head.lines();
    let mut endpoint = parse_request_line(lines.next().unwrap_or_default())?;

    let mut headers = HeaderMap::new();
    for line in lines {
        let (name, value) = line.split_once(':').ok_or(RequestFileError::InvalidHeader)?;
        let (name, value) = parse_header(name.trim(), value.trim().as_bytes())
            .map_err(|_invalid| RequestFileError::InvalidHeader)?;
        headers.append(name, value);
    }
    // A copied request has the length of another body.
    headers.remove(CONTENT_LENGTH);
    endpoint.headers.extend(headers);

    let authorization = endpoint.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    if let Some(authorization) = authorization {
        endpoint.signer = Signer::from_authorization(authorization)?.map(Arc::new);
    }
    Ok(endpoint)
}

/// Parses `METHOD URL [HTTP/VERSION]`. The content type is JSON until a header overrides it.
fn parse_request_line(line: &str) -> Result<HttpEndpoint, RequestFileError> {
    let (method, rest) =
        line.trim().split_once([' ', '\t']).ok_or(RequestFileError::MissingRequestLine)?;
    let method = Method::from_bytes(method.as_bytes())
        .map_err(|_invalid| RequestFileError::UnknownMethod(method.to_owned()))?;

    let url = match rest.rsplit_once([' ', '\t']) {
        Some((url, version)) if version.starts_with("HTTP/") => url,
        _ => rest,
    };
    let url = parse_http_url(url.trim()).map_err(|_quotes_url| RequestFileError::InvalidUrl)?;

    // This ignores `HYPERSCALE_OUT_AUTHORIZATION`, whose credential is meant for other backends.
    let endpoint = HttpEndpoint::new(url, &[("content-type", "application/json")])
        .map_err(RequestFileError::Credentials)?;
    Ok(HttpEndpoint { method, ..endpoint })
}

/// Substitutes `${env.NAME}`, and leaves all other placeholders as they are.
fn fill_environment(text: &str, escaping: Escaping) -> Result<String, RequestFileError> {
    let mut unset = BTreeSet::new();
    let filled = fill(text, escaping, |placeholder| {
        let name = placeholder.strip_prefix("env.")?;
        let value = std::env::var(name).ok();
        if value.is_none() {
            unset.insert(name.to_owned());
        }
        value.map(Value::from)
    });

    match unset.pop_first() {
        Some(name) => Err(RequestFileError::UnsetVariable(name)),
        None => Ok(filled),
    }
}
