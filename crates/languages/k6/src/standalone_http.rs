//! Requests outside of any load: for modules imported by URL, and for `handleSummary()`.

use std::time::Duration;

use hyperscale_plan::{NetSettings, Secrets};
use hyperscale_protocol::{Answer, KEPT_BYTES_MAX, Keep, KeptResponse, Trace, readable_body};
use hyperscale_protocol_http::{Address, HttpSettings, PlainRequest, Protocols, Ready, Sessions};
use hyperscale_script::{HttpOptions, HttpRequest, HttpResponse};
use tokio::task::LocalSet;

/// Maximum time to fetch a remote module.
const FETCH_MAX: Duration = Duration::from_secs(30);

/// Default limit for requests outside of any load.
const REDIRECTS_MAX: u32 = 10;

/// Fetches a module by URL.
///
/// # Errors
///
/// If there is no response, or its status is not 2xx.
pub fn fetch(url: &str) -> Result<String, String> {
    let more = HttpOptions { timeout: Some(FETCH_MAX), ..HttpOptions::default() };
    let request = HttpRequest {
        method: "GET".to_owned(),
        url: url.to_owned(),
        body: Vec::new(),
        more: Some(Box::new(more)),
    };
    let response = send(request, false);
    match response.status {
        200..300 => Ok(String::from_utf8_lossy(&response.body).into_owned()),
        0 => Err(format!("cannot fetch {url}: {}", response.error)),
        status => Err(format!("cannot fetch {url}: status {status}")),
    }
}

/// Sends a request outside of any load. It uses its own thread, because the caller may be an async
/// task.
pub fn send(request: HttpRequest, is_insecure: bool) -> HttpResponse {
    let more = request.more.as_deref().cloned().unwrap_or_default();
    let timeout = more.timeout.unwrap_or(Duration::from_secs(60));
    let work = || {
        let plain = PlainRequest {
            uses_go_cookies: false,
            method: &request.method,
            headers: more.headers.clone(),
            body: request.body.clone(),
            is_digest: more.auth.as_deref() == Some("digest"),
            replaced_cookies: Vec::new(),
        };
        let ready = Address::parse(&request.url)
            .and_then(|address| Ready::plain(&address, plain))
            .map_err(|error| error.to_string())?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let exchange = exchange(ready, more.redirects.unwrap_or(REDIRECTS_MAX), is_insecure);
        LocalSet::new()
            .block_on(&runtime, async { tokio::time::timeout(timeout, exchange).await })
            .map_err(|_late| format!("no response within {} s", timeout.as_secs()))?
    };
    let received = std::thread::scope(|scope| scope.spawn(work).join());
    let body_as = more.body_as.unwrap_or_default();
    let response = HttpResponse { request, body_as, ..HttpResponse::default() };
    match received.unwrap_or_else(|_panic| Err("the request panicked".to_owned())) {
        Ok(Received { url, status, head, body }) => {
            HttpResponse { url, status, head, body, ..response }
        }
        Err(error) => HttpResponse { error, error_code: 1_000, ..response },
    }
}

/// The last response of an exchange.
struct Received {
    url: String,
    status: u16,
    head: Vec<u8>,
    body: Vec<u8>,
}

async fn exchange(
    mut ready: Ready,
    mut redirects: u32,
    is_insecure: bool,
) -> Result<Received, String> {
    let (mut settings, secrets) = (NetSettings::default(), Secrets::default());
    settings.tls.insecure = is_insecure;
    let protocols = Protocols::of_client(&settings, &HttpSettings::default(), &secrets);
    protocols.dialer().use_environment();
    let (mut kept, mut sessions) = (KeptResponse::default(), Sessions::default());
    loop {
        let trace = Trace::default();
        kept.clear();
        let mut response = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut kept, None);
        let called = ready.call(&protocols, &mut sessions, &mut response).await;
        called.map_err(|failure| failure.message)?;
        let status = trace.status.get().unwrap_or(0);
        match ready.redirected(status, &kept).filter(|_| redirects > 0) {
            Some(next) => ready = next.map_err(|error| error.to_string())?,
            None => {
                let url = ready.method_and_url().map_or("", |(_, url)| url).to_owned();
                let body = readable_body(&kept).0.into_owned();
                return Ok(Received { url, status, head: kept.head.clone(), body });
            }
        }
        redirects -= 1;
    }
}
