//! Requests outside of any load: for modules imported by URL, and for `handleSummary()`.

use std::time::Duration;

use hyperscale_plan::{NetSettings, Secrets};
use hyperscale_protocol::{Answer, KEPT_BYTES_MAX, Keep, KeptResponse, Trace, whole_body};
use hyperscale_protocol_http::{
    Address, HttpSettings, PlainRequest, PreparedCall, Protocols, RequestError, Sessions, UrlAuth,
};
use hyperscale_script::{HttpOptions, HttpRequest, HttpResponse};
use tokio::task::LocalSet;

/// Maximum time to fetch a remote module.
const FETCH_MAX: Duration = Duration::from_secs(30);

/// The timeout of a request that sets none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
/// The limit on redirects of a request that sets none.
const REDIRECTS_MAX: u32 = 10;

/// Returns the code of a module by its URL.
pub(crate) type Fetch<'a> = &'a dyn Fn(&str) -> Result<String, FetchError>;

/// Why a module that is imported by its URL is not available.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The server did not respond.
    #[error("cannot fetch {url}: {cause}")]
    NoResponse {
        /// The URL of the module.
        url: String,
        /// Why the request failed.
        cause: SendError,
    },
    /// The status of the response is not 2xx.
    #[error("cannot fetch {url}: status {status}")]
    Status {
        /// The URL of the module.
        url: String,
        /// The status after all redirects.
        status: u16,
    },
    /// The script is in an archive, which must contain all of its modules.
    #[error("the archive does not contain {url}")]
    NotInArchive {
        /// The URL of the module.
        url: String,
    },
    /// The script is compiled on a gate, where it must not cause requests.
    #[error(
        "cannot import {url}: a gate fetches no modules; import a copy that is sent with the \
         script, or use `hyperscale submit`"
    )]
    OnGate {
        /// The URL of the module.
        url: String,
    },
}

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Runtime(std::io::Error),
    /// The HTTP client failed, and has described why.
    #[error("{0}")]
    Exchange(String),
    /// The body is too large, or cannot be decompressed.
    #[error(transparent)]
    Body(Box<dyn std::error::Error + Send + Sync>),
    #[error("no response within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("the request panicked")]
    Panicked,
}

/// Fetches a module by URL.
///
/// # Errors
///
/// If there is no response, or its status is not 2xx.
pub fn fetch(url: &str) -> Result<String, FetchError> {
    let more = HttpOptions { timeout: Some(FETCH_MAX), ..HttpOptions::default() };
    let request = HttpRequest {
        method: "GET".to_owned(),
        url: url.to_owned(),
        body: Vec::new(),
        options: Some(Box::new(more)),
    };

    let url = url.to_owned();
    match send_on_thread(&request, false) {
        Ok(Received { status: 200..300, body, .. }) => {
            Ok(hyperscale_charset::decode_lossy(&body).text.into_owned())
        }
        Ok(Received { status, .. }) => Err(FetchError::Status { url, status }),
        Err(cause) => Err(FetchError::NoResponse { url, cause }),
    }
}

/// A [`Fetch`] for tests that must not use the network.
#[cfg(test)]
pub(crate) fn no_fetch(url: &str) -> Result<String, FetchError> {
    Err(FetchError::OnGate { url: url.to_owned() })
}

/// Sends a request outside of any load. As in k6, a failure is a response with an `error`.
pub fn send(request: HttpRequest, is_insecure: bool) -> HttpResponse {
    let received = send_on_thread(&request, is_insecure);

    let body_as = request.options.as_ref().and_then(|options| options.body_as).unwrap_or_default();
    let response = HttpResponse { request, body_as, ..HttpResponse::default() };
    match received {
        Ok(Received { url, status, head, body }) => {
            HttpResponse { url, status, head, body, ..response }
        }
        // 1000 is k6's code for an error without a more specific one.
        Err(error) => HttpResponse { error: error.to_string(), error_code: 1_000, ..response },
    }
}

/// Uses another thread, because the caller may be an async task, which cannot block on a runtime.
fn send_on_thread(request: &HttpRequest, is_insecure: bool) -> Result<Received, SendError> {
    let options = request.options.as_deref().cloned().unwrap_or_default();
    let plain = PlainRequest {
        imitates_go: false,
        method: &request.method,
        headers: options.headers,
        body: request.body.clone(),
        url_auth: UrlAuth::named(options.auth.as_deref()),
        replaced_cookies: Vec::new(),
    };
    let redirects = options.redirects.unwrap_or(REDIRECTS_MAX);
    let timeout = options.timeout.unwrap_or(DEFAULT_TIMEOUT);

    let url = request.url.as_str();
    let send = || {
        let call = PreparedCall::plain(&Address::parse(url)?, plain)?;
        send_blocking(call, redirects, timeout, is_insecure)
    };
    std::thread::scope(|scope| scope.spawn(send).join()).unwrap_or(Err(SendError::Panicked))
}

fn send_blocking(
    call: PreparedCall,
    redirects: u32,
    timeout: Duration,
    is_insecure: bool,
) -> Result<Received, SendError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(SendError::Runtime)?;

    let exchange = exchange(call, redirects, is_insecure);
    LocalSet::new()
        .block_on(&runtime, async { tokio::time::timeout(timeout, exchange).await })
        .map_err(|_elapsed| SendError::Timeout(timeout))?
}

/// The last response of an exchange.
struct Received {
    url: String,
    status: u16,
    head: Vec<u8>,
    body: Vec<u8>,
}

/// Sends a request and follows its redirects. At the limit, the redirect itself is the response.
async fn exchange(
    mut request: PreparedCall,
    mut redirects_left: u32,
    is_insecure: bool,
) -> Result<Received, SendError> {
    let mut settings = NetSettings::default();
    settings.tls.insecure = is_insecure;
    let protocols = Protocols::of_client(&settings, &HttpSettings::default(), &Secrets::default());
    // This applies the proxies that the environment variables name.
    protocols.dialer().use_environment();

    let mut response = KeptResponse::default();
    // This holds the connections and the cookies from one redirect to the next.
    let mut sessions = Sessions::default();
    loop {
        // The call writes its status into `trace`, and its headers and body into `response`.
        let trace = Trace::default();
        response.clear();
        // With `None`, it takes no notes for a transcript.
        let mut sink = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut response, None);
        request
            .call(&protocols, &mut sessions, &mut sink)
            .await
            .map_err(|failure| SendError::Exchange(failure.message))?;

        let status = trace.status.get().unwrap_or(0);
        // This gives the next request, an error for an invalid location, or `None` if the response
        // is not a redirect.
        match request.redirected(status, &response) {
            Some(next) if redirects_left > 0 => {
                request = next?;
                redirects_left -= 1;
            }
            _ => {
                let url = request.method_and_url().map_or("", |(_, url)| url).to_owned();
                // This decompresses the body according to its `Content-Encoding`.
                let body = whole_body(&response)
                    .map_err(|error| SendError::Body(error.into()))?
                    .into_owned();
                return Ok(Received { url, status, head: response.head.clone(), body });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_mock_server::{MockServer, Response};

    use super::*;

    #[test]
    fn a_module_that_cannot_be_decompressed_is_an_error() {
        let server =
            MockServer::http(|_| Response::ok().header("content-encoding", "gzip").body("oops"));

        let error = fetch(&format!("{}/lib.js", server.url())).unwrap_err().to_string();

        assert!(error.contains("gzip"), "{error}");
    }
}
