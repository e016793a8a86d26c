//! Maps requests to the session, with the paths, methods, and content types of k6.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, LOCATION};
use hyper::{Method, Request, StatusCode};
use hyperscale_api::ForeignRequest;
use hyperscale_k6::LifecycleCall;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::documents::{self, Refusal};
use super::go_json;
use super::session::Session;
use super::status_change::StatusChange;

type Response = hyper::Response<Full<Bytes>>;

/// This is also the limit for the data of `setup()`.
const BODY_BYTES_MAX: usize = 256 << 20;

/// k6 sets no content type for most of its JSON, and Go then guesses this one.
const TEXT: &str = "text/plain; charset=utf-8";
const STATUS_JSON: &str = "application/json; charset=utf-8";
const SETUP_JSON: &str = "application/json";

pub(super) async fn respond(session: &Session<'_>, request: Request<Incoming>) -> Response {
    let canonical = canonical_path(request.uri().path());
    if canonical != request.uri().path() {
        return redirect(&canonical, request.method());
    }

    let path = percent_decode_str(&canonical).decode_utf8_lossy();
    let Some(resource) = path.strip_prefix("/v1/") else {
        // These paths show the internals of Go's runtime.
        let is_of_go = path == "/metrics" || path.starts_with("/debug/");
        return if is_of_go { not_found() } else { response(StatusCode::OK, TEXT, "ok") };
    };
    let (collection, id) = match resource.split_once('/') {
        Some((collection, id)) => (collection, Some(id)),
        None => (resource, None),
    };

    match (request.method().clone(), collection, id) {
        (Method::GET, "status", None) => document(STATUS_JSON, Ok(status(session))),
        (Method::PATCH, "status", None) => {
            document(STATUS_JSON, change_status(session, request).await)
        }
        (Method::GET, "metrics", id) => {
            let observed = session.metrics().await;
            document(TEXT, observed.and_then(|observed| documents::metrics(observed.metrics, id)))
        }
        (Method::GET, "groups", id) => {
            let observed = session.metrics().await;
            document(TEXT, observed.and_then(|it| documents::groups(&it.root_group, id)))
        }

        (Method::GET, "setup", None) => setup_data(session, Ok(())),
        (Method::PUT, "setup", None) => setup_data(session, set_setup_data(session, request).await),
        (Method::POST, "setup", None) => {
            setup_data(session, session.call(LifecycleCall::Setup).await)
        }
        (Method::POST, "teardown", None) => match session.call(LifecycleCall::Teardown).await {
            Ok(()) => empty(StatusCode::OK),
            Err(refusal) => document(TEXT, Err(refusal)),
        },

        (_, "metrics" | "groups", _) | (_, "status" | "setup" | "teardown", None) => {
            empty(StatusCode::METHOD_NOT_ALLOWED)
        }
        _ => not_found(),
    }
}

/// k6 serves every website that can reach it, including the data of `setup()`.
pub(super) fn forbidden(reason: &ForeignRequest) -> Response {
    response(StatusCode::FORBIDDEN, TEXT, format!("{reason}\n"))
}

fn status(session: &Session<'_>) -> Value {
    documents::single("status", &json!(session.status()))
}

async fn change_status(
    session: &Session<'_>,
    request: Request<Incoming>,
) -> Result<Value, Refusal> {
    let body = read_body(request, "Couldn't read request").await?;
    let change = StatusChange::parse(&body)
        .map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, "Invalid data", error))?;
    session.change_status(change).await?;
    Ok(status(session))
}

/// Stores the body as the setup data. An empty body means `undefined`.
async fn set_setup_data(session: &Session<'_>, request: Request<Incoming>) -> Result<(), Refusal> {
    let body = read_body(request, "Error reading request body").await?;
    if !body.is_empty() {
        go_json::parse(&body).map_err(|error| {
            Refusal::new(StatusCode::BAD_REQUEST, "Error parsing request body", error)
        })?;
    }
    session.set_setup_data((!body.is_empty()).then(|| String::from_utf8_lossy(&body).into_owned()));
    Ok(())
}

/// Responds with the current setup data, unless the request has failed.
fn setup_data(session: &Session<'_>, outcome: Result<(), Refusal>) -> Response {
    match outcome {
        Ok(()) => {
            let body = documents::setup_data(session.setup_data().as_deref());
            response(StatusCode::OK, SETUP_JSON, body)
        }
        Err(refusal) => document(TEXT, Err(refusal)),
    }
}

async fn read_body(request: Request<Incoming>, title: &'static str) -> Result<Bytes, Refusal> {
    match Limited::new(request.into_body(), BODY_BYTES_MAX).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) => Err(Refusal::new(StatusCode::BAD_REQUEST, title, error)),
    }
}

/// Removes empty segments and dots from a path, as Go's router does before it redirects.
fn canonical_path(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }

    if path.ends_with('/') || segments == ["v1"] {
        segments.push("");
    }
    format!("/{}", segments.join("/"))
}

fn redirect(path: &str, method: &Method) -> Response {
    let mut redirect = if method == Method::GET {
        let link = path.replace('&', "&amp;").replace('"', "&#34;");
        let body = format!("<a href=\"{link}\">Moved Permanently</a>.\n\n");
        response(StatusCode::MOVED_PERMANENTLY, "text/html; charset=utf-8", body)
    } else {
        empty(StatusCode::MOVED_PERMANENTLY)
    };
    // The path of a request is a valid header value.
    if let Ok(location) = HeaderValue::from_str(path) {
        redirect.headers_mut().insert(LOCATION, location);
    }
    redirect
}

fn document(content_type: &'static str, outcome: Result<Value, Refusal>) -> Response {
    match outcome {
        Ok(document) => response(StatusCode::OK, content_type, document.to_string()),
        Err(refusal) => response(refusal.status, content_type, refusal.document().to_string()),
    }
}

fn not_found() -> Response {
    response(StatusCode::NOT_FOUND, TEXT, "404 page not found\n")
}

fn empty(status: StatusCode) -> Response {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

fn response(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = empty(status);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    *response.body_mut() = Full::new(body.into());
    response
}
