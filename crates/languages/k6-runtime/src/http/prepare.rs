//! Builds the HTTP request of a script, or the response to a request that cannot be built.
//!
//! A script in *k6's dialect* (`is_k6`) follows k6 wherever Hyperscale would behave differently.

use std::rc::Rc;

use hyperscale_engine::Vu;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind};
use hyperscale_plan::StepIndex;
use hyperscale_protocol::decode::encode;
use hyperscale_protocol_http::{Address, PlainRequest, PreparedCall, RequestError, UrlAuth};
use hyperscale_script::{Difference, Host as _, HttpOptions, HttpRequest, HttpResponse, Level};

use super::hop::{Measurements, Requester, count_hop};
use crate::cookies::{param_cookies, replaced_cookies, sent_cookies};
use crate::host::VuHost;
use crate::http_metrics::{Hop, INVALID_URL_CODE};
use crate::settings::Settings;

/// Returns the cookies that a request will carry, and notes if k6 would send different ones.
#[inline]
pub(super) fn cookies_to_send(
    vu: &mut Vu,
    url: &str,
    params: &HttpOptions,
    host: &VuHost,
) -> String {
    let jar = &*vu.net.sessions.jar();
    let cookies = sent_cookies(params, jar, url);
    if !cookies.is_empty() {
        host.note_difference(Difference::SecureCookie, || jar.sends_secure_without_tls(url));
        host.note_difference(Difference::CookieValue, || jar.has_cookie_that_k6_drops());
    }
    cookies
}

/// Encodes a request, or takes an equal one from the script's cache.
#[inline]
pub(super) fn prepare_request(
    request: &HttpRequest,
    params: &HttpOptions,
    host: &VuHost,
) -> Result<Rc<PreparedCall>, RequestError> {
    let source = &host.source;
    let headers = request_headers(params, &source.settings);

    let mut body = request.body.clone();
    if let Some(encodings) = &params.compression {
        match encode(encodings, &body) {
            Some(encoded) => body = encoded,
            None => host.warn(&format!("cannot compress with {encodings}")),
        }
    }

    let plain = PlainRequest {
        method: &request.method,
        headers,
        body,
        url_auth: UrlAuth::named(params.auth.as_deref()),
        // The jar's cookies with these names give way to those of the parameters.
        replaced_cookies: replaced_cookies(params).cloned().collect(),
        // With this, the cookies of the response follow the rules of k6, which is written in Go.
        imitates_go: source.is_k6,
    };
    source.requests.borrow_mut().prepare(&request.url, plain)
}

/// The headers and cookies of a request's parameters, and the headers that options imply.
#[inline]
fn request_headers(params: &HttpOptions, settings: &Settings) -> Vec<(String, String)> {
    let mut headers = params.headers.clone();
    if !params.cookies.is_empty() {
        let cookies = param_cookies(params).join("; ");
        match headers.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case("cookie")) {
            Some((_, given)) => *given = format!("{given}; {cookies}"),
            None => headers.push(("Cookie".to_owned(), cookies)),
        }
    }

    if let Some(agent) = &settings.user_agent {
        add_default_header(&mut headers, "User-Agent", agent);
    }
    if settings.no_connection_reuse == Some(true) {
        add_default_header(&mut headers, "Connection", "close");
    }
    headers
}

#[inline]
fn add_default_header(headers: &mut Vec<(String, String)>, name: &str, value: &str) {
    if !headers.iter().any(|(given, _)| given.eq_ignore_ascii_case(name)) {
        headers.push((name.to_owned(), value.to_owned()));
    }
}

/// Counts a request that cannot be built, and returns the failed response that the script sees. The
/// engine always counts the request for its step, whereas k6's metrics follow the script's dialect.
pub(super) async fn reject_request(
    vu: &mut Vu,
    step: StepIndex,
    request: &mut HttpRequest,
    params: &HttpOptions,
    error: RequestError,
    sent_cookies: String,
    requester: &Requester<'_>,
) -> Box<HttpResponse> {
    let mut message = error.to_string();
    if request.url.starts_with("undefined") {
        message.push_str("; if it comes from __ENV, set the variable with -e NAME=VALUE");
    }
    // This also pauses briefly, so that a VU that sends nothing does not occupy the whole core. The
    // empty list is for the checks of a YAML step, which would fail with their request.
    vu.count_unsent(step, &[], message.clone()).await;

    // For k6, a URL without a scheme is valid, and fails only for its unknown protocol.
    let host = requester.host;
    let is_k6_dialect = host.source.is_k6;
    let has_scheme = request.url.contains("://");
    let is_valid_url = (is_k6_dialect && !has_scheme) || Address::is_url(&request.url);
    // The dialects differ for such a URL, which is noted for a warning to the user.
    host.note_difference(Difference::InvalidUrl, || !is_valid_url && has_scheme);

    // k6 records no metrics for a URL that it cannot parse.
    if is_k6_dialect && !is_valid_url {
        host.log(Level::Warn, &format!("a request was not sent: {message}"));
        // An empty method tells the script's response object that the request was never built.
        request.method.clear();
        return Box::new(HttpResponse {
            error: message,
            error_code: INVALID_URL_CODE,
            ..HttpResponse::default()
        });
    }

    let kind = if is_valid_url { FailureKind::Other } else { FailureKind::InvalidUrl };
    let failure = Failure { kind, ..Failure::new(Outcome::Protocol, message) };
    let hop = Hop { url: &request.url, method: &request.method, params };
    let mut response = count_hop(vu, hop, Err(failure), Measurements::default(), requester);
    response.sent_cookies = sent_cookies;
    response
}
