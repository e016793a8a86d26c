//! The HTTP request of `ping`: built from the flags or a redirect, and written as HTTP/1.1.

use hyperscale_protocol_http::Redirect;
use hyperscale_results::plain;
use hyperscale_runner::exit::{Exit, Failure};
use url::Url;

use super::hop::PhaseError;
use super::{PingArgs, plain_text};
use crate::input::source;

/// The request to send, which each redirect replaces.
pub(super) struct PingRequest {
    pub(super) method: String,
    pub(super) url: Url,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: String,
}

/// Builds the request that the flags describe. It is sent without escaping, so its method and
/// headers must be valid as they are.
pub(super) fn first_request(url: Url, args: &PingArgs) -> Result<PingRequest, Failure> {
    let invalid = |message: String| Err(Failure::new(Exit::Invalid, message));
    if !matches!(url.scheme(), "http" | "https") {
        let known = hyperscale_protocols::ALL.specs().flat_map(|spec| spec.schemes);
        let known = known.copied().collect::<Vec<_>>().join(", ");
        return invalid(format!("no protocol for `{}://`; try http, https, {known}", url.scheme()));
    }
    if !is_token(&args.method) {
        return invalid(format!("invalid method `{}`", args.method));
    }

    let headers = source::parse_headers(&args.headers)?;
    for (name, value) in &headers {
        if !is_token(name) || value.chars().any(|c| c.is_control() && c != '\t') {
            return invalid(format!("invalid header `{}`", plain(&format!("{name}: {value}"))));
        }
    }

    let body = read_body(args.body.as_deref().unwrap_or_default())?;
    Ok(PingRequest { method: args.method.to_ascii_uppercase(), url, headers, body })
}

/// Whether the text is a token in HTTP's grammar, as methods and header names must be.
fn is_token(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

/// Returns the value of `--body`, or the file's content for `@FILE`.
fn read_body(argument: &str) -> Result<String, Failure> {
    let Some(path) = argument.strip_prefix('@') else { return Ok(argument.to_owned()) };
    std::fs::read_to_string(path).map_err(|error| {
        Failure::caused(Exit::Io, &format!("cannot read the body from {path}"), &error)
    })
}

/// The request that a redirect asks for, if the response is one.
pub(super) fn redirect_request(
    request: &PingRequest,
    status: Option<u16>,
    location: &str,
) -> Result<Option<PingRequest>, PhaseError> {
    let Some(status) = status.filter(|status| Redirect::is_status(*status)) else {
        return Ok(None);
    };
    let redirect = Redirect::new(&request.method, &request.url, status, &plain_text(location))
        .map_err(|error| PhaseError { phase: "redirect", why: error.to_string() })?;

    let headers = request.headers.iter().filter(|(name, _)| redirect.keeps_header(name));
    Ok(Some(PingRequest {
        method: redirect.method(&request.method).to_owned(),
        headers: headers.cloned().collect(),
        body: if redirect.keeps_body() { request.body.clone() } else { String::new() },
        url: redirect.url,
    }))
}

/// Returns the request line and the headers. The user's headers replace the default ones.
pub(super) fn head_lines(request: &PingRequest) -> Vec<String> {
    let url = &request.url;
    let query = url.query().map_or(String::new(), |query| format!("?{query}"));
    let port = url.port().map_or(String::new(), |port| format!(":{port}"));
    let mut lines = vec![format!("{} {}{query} HTTP/1.1", request.method, url.path())];

    let default_headers = [
        ("host", format!("{}{port}", url.host_str().unwrap_or_default())),
        ("user-agent", format!("hyperscale/{}", env!("CARGO_PKG_VERSION"))),
        ("accept", "*/*".to_owned()),
        ("connection", "close".to_owned()),
    ];

    let is_given = |name: &str| request.headers.iter().any(|(given, _)| given == name);
    for (name, value) in default_headers {
        if !is_given(name) {
            lines.push(format!("{name}: {value}"));
        }
    }
    lines.extend(request.headers.iter().map(|(name, value)| format!("{name}: {value}")));
    if !request.body.is_empty() && !is_given("content-length") {
        lines.push(format!("content-length: {}", request.body.len()));
    }
    lines
}

/// Hides the credentials in a header line.
pub(super) fn mask_credentials(line: &str) -> String {
    match line.split_once(": ") {
        Some((name @ ("authorization" | "cookie" | "proxy-authorization"), _)) => {
            format!("{name}: ********")
        }
        Some(_) | None => plain_text(line),
    }
}
