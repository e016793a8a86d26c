//! Translates a recorded request with its headers and its body.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use url::Url;

use crate::model::Test;
use crate::multipart;
use crate::names::{is_id_segment, is_secret, looks_random, short_path_name};
use crate::recording::exchange::Exchange;
use crate::recording::format::{Pair, PostData, Sent};
use crate::request::{Body, Part, Request};
use crate::text::Text;

/// Parameters that select the page in applications with one script, such as `index.php`.
pub(super) const ROUTE_PARAMETERS: [&str; 4] = ["controller", "action", "rest_route", "route"];
/// The lengths at which the value of such a parameter is useful in a step's name.
const ROUTE_BYTES: std::ops::Range<usize> = 2..40;

/// Returns the request that begins an exchange. `issued_cookies` has the names of the cookies that
/// responses set; the test's cookie jar sends those.
pub(super) fn translate(
    exchange: &Exchange<'_>,
    issued_cookies: &BTreeSet<&str>,
    test: &mut Test<'_>,
) -> Request {
    let recorded = &exchange.first().request;
    let url = with_http_scheme(&recorded.url);
    let mut request = Request::new(&exchange.place, &recorded.method);
    request.set_url(&url.as_str().into());

    add_headers(&mut request, recorded, test);
    let cookies = preexisting_cookies(recorded, issued_cookies, test);
    if !cookies.is_empty() {
        add_header(&mut request, "cookie", &cookies, test);
    }

    if let Some(data) = &recorded.post_data {
        set_body(&mut request, data, test);
    }
    note_missing_body(&request, exchange, test);

    // `--keep` needs the names from URLs to match the steps of an existing test.
    let operation = super::rpc::operation_name(exchange).filter(|_| test.options.recognizes_forms);
    let subject = operation.unwrap_or_else(|| subject_of(&request, &url));
    // Grouping later splits this name at its first space, and names a group after the subject.
    request.name = format!("{} {subject}", verb_of(&request, exchange));
    // With `--resources`, a page's step also loads its images and other static files.
    request.has_resources = test.options.has_resources && exchange.is_page();
    super::outcome::add_checks(&mut request, exchange);
    request
}

/// Turns `ws://` and `wss://` into the scheme of the WebSocket's handshake.
fn with_http_scheme(url: &str) -> String {
    url.strip_prefix("ws").map_or_else(|| url.to_owned(), |rest| format!("http{rest}"))
}

/// Adds the headers that matter to the application, except for cookies.
fn add_headers(request: &mut Request, recorded: &Sent<'_>, test: &mut Test<'_>) {
    // CSRF protection checks `origin`, and falls back to `referer`.
    let needs_referer = request.method != "GET" && recorded.header("origin").is_none();

    for header in recorded.headers.iter().filter(|header| !is_browser_header(&header.name)) {
        let value = match &*header.name.to_ascii_lowercase() {
            "referer" if needs_referer => header.value.split('?').next().unwrap_or_default(),
            "referer" | "cookie" => continue,
            _ => &header.value,
        };
        add_header(request, &header.name, value, test);
    }
}

fn add_header(request: &mut Request, name: &str, value: &str, test: &mut Test<'_>) {
    if let Err(error) = request.add_header(name, value.into()) {
        test.report.note_difference(&request.place, &error.to_string());
    }
}

/// Whether a header describes the browser's state rather than the request.
fn is_browser_header(name: &str) -> bool {
    const NAMES: [&str; 14] = [
        "accept-encoding",
        "connection",
        "host",
        "cache-control",
        "pragma",
        "priority",
        "te",
        "dnt",
        "upgrade",
        "upgrade-insecure-requests",
        "if-none-match",
        "if-modified-since",
        "proxy-connection",
        "alt-used",
    ];
    let name = name.to_ascii_lowercase();
    name.starts_with("sec-") || NAMES.contains(&&*name)
}

/// Returns a `cookie` header with the cookies that no response sets, but that may hold a session.
fn preexisting_cookies(
    recorded: &Sent<'_>,
    issued_cookies: &BTreeSet<&str>,
    test: &mut Test<'_>,
) -> String {
    let cookies = recorded
        .headers
        .iter()
        .filter(|header| header.name.eq_ignore_ascii_case("cookie"))
        .flat_map(|header| header.value.split(';'))
        .filter_map(|cookie| cookie.trim().split_once('='));

    let mut kept = Vec::new();
    for (name, value) in cookies.filter(|(name, _)| !issued_cookies.contains(name)) {
        if may_hold_session(name, value) {
            kept.push(format!("{name}={value}"));
        } else {
            let note = "left out: cookies that no response sets, such as those of scripts";
            test.report.remark(name, note);
        }
    }
    kept.join("; ")
}

fn may_hold_session(cookie_name: &str, value: &str) -> bool {
    // Analytics cookies, such as `_ga`, have random values too.
    is_secret(cookie_name)
        || cookie_name.to_ascii_lowercase().contains("sess")
        || (looks_random(value) && !cookie_name.starts_with('_'))
}

/// Sets the body from the most exact form that the recording has: bytes in Base64, then text, and
/// last a list of fields.
fn set_body(request: &mut Request, data: &PostData<'_>, test: &mut Test<'_>) {
    let content_type =
        request.header("content-type").map_or(&*data.mime_type, Text::literal_prefix);
    let is_multipart = content_type.starts_with("multipart/form-data");
    let place = &request.place;

    if data.encoding == "base64"
        && let Ok(bytes) = STANDARD.decode(&*data.text)
    {
        request.body = Body::File(test.add_file("body.bin", bytes));
    } else if is_multipart
        && let Some(parts) = multipart::parts(test, place, content_type, &data.text)
    {
        request.body = Body::Multipart(parts);
    } else if !data.text.is_empty() {
        if data.text.contains(char::REPLACEMENT_CHARACTER) {
            let note = "the recording has damaged a binary body; replace it with a `file`";
            test.report.note_difference(place, note);
        }
        // Depending on the content type, this parses the text as JSON or as a form. `mime_type`
        // becomes the `content-type` if the request has none.
        request.set_body((*data.text).into(), &data.mime_type);
    } else if is_multipart {
        let parts =
            data.params.iter().map(|field| (field.name.to_string(), part_of(field, place, test)));
        request.body = Body::Multipart(parts.collect());
    } else if !data.params.is_empty() {
        let fields =
            data.params.iter().map(|field| (field.name.to_string(), (*field.value).into()));
        request.body = Body::Form(fields.collect());
    }
}

fn part_of(field: &Pair<'_>, place: &str, test: &mut Test<'_>) -> Part {
    match &field.file_name {
        Some(name) => {
            multipart::file_part(test, place, name, field.content_type.as_deref(), &field.value)
        }
        None => Part::Text { text: (*field.value).into(), content_type: None },
    }
}

/// Notes a request whose headers announce a body that is not in the recording.
fn note_missing_body(request: &Request, exchange: &Exchange<'_>, test: &mut Test<'_>) {
    let had_body = match exchange.first().request.header("content-length") {
        Some(length) => length != "0",
        None => request.method != "GET" && request.header("content-type").is_some(),
    };

    if had_body && request.body == Body::None {
        let hint =
            if exchange.is_redirected() { "; Safari omits it before a redirect" } else { "" };
        let note = format!("the recording lacks the body of a request{hint}");
        test.report.note_difference(&exchange.place, &note);
    }
}

/// Returns the first word of a step's name.
fn verb_of(request: &Request, exchange: &Exchange<'_>) -> String {
    if exchange.is_websocket() {
        return "socket".to_owned();
    }
    match request.method.as_str() {
        "GET" if exchange.is_page() => "open".to_owned(),
        "POST" if exchange.is_page() => "submit".to_owned(),
        method => method.to_lowercase(),
    }
}

/// Returns the rest of a step's name: up to two of its [`ROUTE_PARAMETERS`], or else its path.
fn subject_of(request: &Request, url: &str) -> String {
    let path = Url::parse(url).map(|url| url.path().to_owned()).unwrap_or_default();
    let may_be_script = path.ends_with('/') || path.contains('.');
    if !may_be_script {
        return short_path_name(&path);
    }

    let form = if let Body::Form(fields) = &request.body { &fields[..] } else { &[] };
    let parameters = request.query.iter().chain(form);
    let routes: Vec<String> = parameters
        .filter(|(name, _)| ROUTE_PARAMETERS.contains(&name.as_str()))
        .filter_map(|(_, value)| route_name(value.as_literal()?))
        .take(2)
        .collect();
    if routes.is_empty() { short_path_name(&path) } else { routes.join(" ") }
}

fn route_name(route: &str) -> Option<String> {
    if !ROUTE_BYTES.contains(&route.len()) || (!route.contains('/') && is_id_segment(route)) {
        return None;
    }
    let path = route.split('?').next().unwrap_or_default();
    Some(short_path_name(path.trim_end_matches("Controller")))
}
