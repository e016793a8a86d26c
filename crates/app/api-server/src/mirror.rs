//! The web UI for one job, at an address of its own. Visitors need no token, and can only watch.
//!
//! This server is a proxy that calls the gate with the user's own token. It therefore forwards only
//! the few requests that the job's page needs.

use std::convert::Infallible;
use std::error::Error;
use std::net::IpAddr;

use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue, LOCATION};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyperscale_api::check_web_origin;
use hyperscale_client::Api;
use hyperscale_model::JobId;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::pages::page;

/// Maximum number of open connections; further ones wait.
const CONNECTIONS_MAX: usize = 64;

type Failure = Box<dyn Error + Send + Sync>;
type BoxedResponse = Response<UnsyncBoxBody<Bytes, Failure>>;

fn boxed<B>(response: Response<B>) -> BoxedResponse
where
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Failure>,
{
    response.map(|body| body.map_err(Into::into).boxed_unsync())
}

/// A response that the page shows as a message.
fn message_response(status: StatusCode, detail: &str) -> BoxedResponse {
    let mut response =
        Response::new(Full::from(serde_json::json!({ "detail": detail }).to_string()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    boxed(response)
}

/// Serves the page of a job until the listener breaks or the future is dropped.
///
/// # Errors
///
/// If the listener breaks.
pub async fn mirror(api: Api, job: JobId, listener: TcpListener) -> std::io::Result<()> {
    // The CLI's dashboard output calls this, with a client for the job's gate as `api`.
    let mut connections = JoinSet::new();
    loop {
        // Connections that have ended must not count against the limit.
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }

        let (stream, _) = listener.accept().await?;
        // A connection without an address is already closed.
        let Ok(local_address) = stream.local_addr().map(|address| address.ip()) else { continue };
        let api = api.clone();
        let service = service_fn(move |request| {
            let api = api.clone();
            async move { Ok::<_, Infallible>(respond(&api, job, local_address, request).await) }
        });
        connections.spawn(async move {
            let mut builder = http1::Builder::new();
            let served =
                builder.timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), service);
            if let Err(error) = served.await {
                tracing::debug!(%error, "a connection to the live page ended");
            }
        });
    }
}

/// Serves a file of the web UI, or forwards an allowed request to the gate.
async fn respond(
    api: &Api,
    job: JobId,
    local_address: IpAddr,
    request: Request<Incoming>,
) -> BoxedResponse {
    let (head, _) = request.into_parts();
    let refused =
        || message_response(StatusCode::FORBIDDEN, "This page only shows the running test.");
    if head.method != Method::GET || check_web_origin(&head.headers, local_address).is_err() {
        return refused();
    }

    let path = head.uri.path();
    let Some(operation) = path.strip_prefix("/api/v1") else {
        return file_or_redirect(path, job);
    };
    // With `?charts`, the event stream also carries the data for the page's charts.
    let upstream_path = match operation.strip_prefix(&format!("/jobs/{job}")) {
        Some("/events") => format!("{operation}?charts"),
        Some("/report") => operation.to_owned(),
        None if operation == "/datacenters" => operation.to_owned(),
        Some(_) | None => return refused(),
    };

    // A browser that reconnects sends this header, so that the event stream resumes.
    let last_event = head.headers.get("last-event-id");
    let last_event = last_event.and_then(|id| id.to_str().ok()?.parse().ok());
    // The request has no body. An error status from the gate also becomes an `Err`.
    match api.send(Method::GET, &upstream_path, last_event, None).await {
        Ok(response) => boxed(response),
        Err(error) => message_response(StatusCode::BAD_GATEWAY, &error.to_string()),
    }
}

/// Serves a file of the web UI. The start page and unknown paths redirect to the job's page.
fn file_or_redirect(path: &str, job: JobId) -> BoxedResponse {
    let is_start_page = path == "/" || path == "/index.html";
    if !is_start_page && let Some(file) = page(path) {
        return boxed(file);
    }

    let mut response = message_response(StatusCode::FOUND, "");
    if let Ok(location) = HeaderValue::try_from(format!("/run.html?run={job}")) {
        response.headers_mut().insert(LOCATION, location);
    }
    response
}
