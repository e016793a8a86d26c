//! The requests of `k6/http`, with k6's redirects, cookies, error codes, and metrics.
//!
//! This file handles whole requests and batches. [`prepare`] builds a request, and [`hop`] evaluates
//! and counts each response in its chain of redirects.

pub(crate) mod hop;
mod plain_body;
mod prepare;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_engine::{Vu, exchange};
use hyperscale_net::clock;
use hyperscale_protocol_http::{IdleLimits, PreparedCall, UrlAuth};
use hyperscale_script::{Difference, HttpOptions, HttpRequest, HttpResponse, Reply};
use tokio::task::yield_now;

use self::hop::{HopCaller, count_hop};
pub(crate) use self::hop::{Requester, TagSource};
use self::prepare::{cookies_to_send, prepare_request, reject_request};
use crate::cookies::{param_cookies, restore_jar, use_jar};
use crate::host::VuHost;
use crate::http_metrics::Hop;
use crate::op::ScriptOp;
use crate::settings::Settings;
use crate::urls::as_k6_shows;

// These are the defaults of k6.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const DEFAULT_MAX_REDIRECTS: u32 = 10;
const DEFAULT_BATCH: usize = 20;
const DEFAULT_BATCH_PER_HOST: usize = 6;

/// Sends one request or a batch. With the option `throw`, a failed request becomes an exception.
pub(crate) async fn send_requests(
    vu: &mut Vu,
    mut requests: Vec<HttpRequest>,
    requester: &Requester<'_>,
    op: &ScriptOp,
) -> Reply {
    if let Some(feature) = requests.iter().find_map(missing_feature) {
        return Reply::Refused(hyperscale_model::built_without(feature));
    }

    let responses = match requests.len() {
        1 => match requests.pop() {
            Some(request) => vec![send_request(vu, request, requester, op).await],
            None => Vec::new(),
        },
        _ => Box::pin(send_batch(vu, requests, requester, op)).await,
    };

    let throws = |response: &HttpResponse| {
        let of_request = response.request.options.as_ref().and_then(|params| params.throws);
        of_request.or(op.source.settings.throw) == Some(true)
    };
    match responses.iter().find(|response| !response.error.is_empty() && throws(response)) {
        Some(failed) => Reply::Refused(failed.error.clone()),
        None => Reply::Http(responses),
    }
}

/// Returns the Cargo feature that this build lacks to send a request. The script gets an exception,
/// because counting a failed request would blame the server.
#[inline]
fn missing_feature(request: &HttpRequest) -> Option<&'static str> {
    let scheme = UrlAuth::named(request.options.as_ref()?.auth.as_deref());
    (!UrlAuth::HAS_NTLM && scheme == UrlAuth::Ntlm).then_some("ntlm")
}

/// Sends requests concurrently, and returns the responses in the order of the requests.
async fn send_batch(
    vu: &mut Vu,
    requests: Vec<HttpRequest>,
    requester: &Requester<'_>,
    op: &ScriptOp,
) -> Vec<Box<HttpResponse>> {
    // A `Vu` sends one request at a time. Its helpers are further `Vu`s that share its cookies.
    let concurrency = batch_concurrency(&requests, &op.source.settings);
    // This returns all helpers, but only the first `concurrency` have the VU's current state.
    let mut helpers = vu.lend_helpers(concurrency);

    let responses: &RefCell<Vec<_>> = &RefCell::new(requests.iter().map(|_| None).collect());
    let queue = &RefCell::new(requests.into_iter().enumerate());
    let senders = helpers[..concurrency].iter_mut().map(|helper| {
        Box::pin(async move {
            loop {
                let Some((index, request)) = queue.borrow_mut().next() else { return };
                let response = send_request(helper, request, requester, op).await;
                responses.borrow_mut()[index] = Some(response);
            }
        })
    });
    futures_util::future::join_all(senders).await;

    // The VU gets its helpers back, and merges their iteration state into its own.
    vu.take_helpers(helpers, concurrency);
    responses.take().into_iter().flatten().collect()
}

/// The number of requests of a batch that run at once. The option `batchPerHost` limits only this
/// total, as its value times the number of hosts, and 0 turns it off.
fn batch_concurrency(requests: &[HttpRequest], settings: &Settings) -> usize {
    let mut hosts: Vec<&str> =
        requests.iter().map(|request| request.url.split('/').nth(2).unwrap_or_default()).collect();
    hosts.sort_unstable();
    hosts.dedup();

    let limit_of_hosts = match settings.batch_per_host.unwrap_or(DEFAULT_BATCH_PER_HOST) {
        0 => usize::MAX,
        per_host => per_host.saturating_mul(hosts.len()),
    };
    settings.batch.unwrap_or(DEFAULT_BATCH).max(1).min(limit_of_hosts).min(requests.len())
}

/// A VU of k6 keeps as many idle connections as a batch may need.
pub(crate) fn idle_limits(settings: &Settings) -> IdleLimits {
    /// Go's HTTP client uses this limit if it is given none.
    const PER_ORIGIN_OF_GO: usize = 2;

    IdleLimits {
        total: match settings.batch.unwrap_or(DEFAULT_BATCH) {
            0 => usize::MAX,
            total => total,
        },
        per_origin: match settings.batch_per_host.unwrap_or(DEFAULT_BATCH_PER_HOST) {
            0 => PER_ORIGIN_OF_GO,
            per_origin => per_origin,
        },
    }
}

/// Sends a request within the rate limit, and with the cookie jar that it asks for.
async fn send_request(
    vu: &mut Vu,
    mut request: HttpRequest,
    requester: &Requester<'_>,
    op: &ScriptOp,
) -> Box<HttpResponse> {
    let settings = &op.source.settings;
    if let Some(limit) = &op.source.rate_limit {
        Box::pin(limit.wait(&vu.run)).await;
    }

    // The parameters are taken out, so that they can be read while the request is changed.
    let given_params = request.options.take();
    let params = given_params.as_deref().unwrap_or(&op.source.default_options);
    // Without a jar in the parameters, the VU keeps its own, and there is nothing to restore.
    let previous_jar = use_jar(vu, params.jar.as_ref());
    let mut response = send_with_redirects(vu, &mut request, params, requester, op).await;
    restore_jar(vu, previous_jar);
    // This decides whether the script gets the body as text, as bytes, or not at all.
    response.body_as = settings.body_type(params);

    // The status 0 means that there was no response. Requests that fail without waiting must not
    // starve the core's other tasks.
    if response.status == 0 {
        yield_now().await;
    }

    request.options = given_params;
    response.request = request;
    response
}

/// Sends a request, follows its redirects, and returns the last response. As in k6, each hop counts
/// as a request, and all hops share one timeout.
async fn send_with_redirects(
    vu: &mut Vu,
    request: &mut HttpRequest,
    params: &HttpOptions,
    requester: &Requester<'_>,
    op: &ScriptOp,
) -> Box<HttpResponse> {
    let host = requester.host;
    let step = op.step.step;
    // These are only for the script to see in the response, and describe the first hop.
    let sent_cookies = cookies_to_send(vu, &request.url, params, host);
    let mut ready = match prepare_request(request, params, host) {
        Ok(ready) => ready,
        Err(error) => {
            let rejection =
                reject_request(vu, step, request, params, error, sent_cookies, requester);
            return Box::pin(rejection).await;
        }
    };

    let mut first_hop: Option<Rc<PreparedCall>> = None;
    let mut time_left = params.timeout.unwrap_or(DEFAULT_TIMEOUT);
    let mut redirects_left =
        params.redirects.or(op.source.settings.max_redirects).unwrap_or(DEFAULT_MAX_REDIRECTS);
    loop {
        // Only calls of other protocols lack a method and a URL.
        let (method, url) = ready.method_and_url().unwrap_or_default();
        // `exchange` sends the request through the engine, and the caller evaluates the response.
        let mut caller = HopCaller::new(Hop { url, method, params }, step, time_left, host);
        caller.redirected_from = first_hop.as_deref();
        caller.follows_redirects = redirects_left > 0;
        let (result, measurements) = exchange(vu, &ready, &caller).await;
        time_left = time_left.saturating_sub(measurements.duration);

        // `net.kept` is the VU's buffer for the last response. The result is the next request, an
        // error for an invalid location, or `None` if no redirect is followed.
        let redirect = match &result {
            Ok(received) if redirects_left > 0 => {
                ready.redirected_for_vu(received.status, &vu.net.kept, &host.run.work.secrets)
            }
            Ok(_) | Err(_) => None,
        };

        // Metrics belong to the time window in which their request was due.
        let is_first_hop = first_hop.is_none();
        let url = if is_first_hop { reported_url(&mut request.url, url, host) } else { url };
        let due = measurements.due.unwrap_or_else(clock::now);
        let mut response = host.run.in_window_of(due, || {
            if is_first_hop && matches!(redirect, Some(Ok(_))) {
                // This counts the request as redirected, in the statistics of its name or URL.
                host.run.recorder.borrow_mut().redirected(step, Some(caller.part));
            }
            // The engine has counted the hop. This adds k6's metrics, and builds the response.
            count_hop(vu, Hop { url, method, params }, result, measurements, requester)
        });

        match redirect {
            Some(Ok(mut next)) => {
                // k6 does not repeat a `Cookie` header of the script. The cookies of the parameters
                // are repeated, unless a redirect to another origin has removed the header.
                next.replace_cookies(param_cookies(params).join("; "));
                first_hop.get_or_insert(std::mem::replace(&mut ready, Rc::new(next)));
                redirects_left -= 1;
                continue;
            }
            Some(Err(error)) => response.error = format!("invalid redirect: {error}"),
            None => {}
        }
        response.sent_cookies = sent_cookies;
        // A large body has reserved a part of the shared memory budget, which this releases.
        vu.net.kept.free_large();
        return response;
    }
}

/// Returns the URL for the response and the tags of a request's first hop. Scripts and thresholds
/// expect the URL as it was `written`, not as it was `sent`, but it must not show a password. In
/// k6's dialect, the written URL gets k6's encoding.
#[inline]
fn reported_url<'a>(written: &'a mut String, sent: &'a str, host: &VuHost) -> &'a str {
    if written == sent || written.contains('@') {
        return sent;
    }

    host.note_difference(Difference::EncodedUrl, || as_k6_shows(written) != *written);
    if host.source.is_k6 {
        *written = as_k6_shows(written);
    }
    written
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ntlm_needs_a_feature() {
        for (scheme, is_refused) in [("digest", false), ("ntlm", !UrlAuth::HAS_NTLM)] {
            let options = HttpOptions { auth: Some(scheme.to_owned()), ..HttpOptions::default() };
            let request =
                HttpRequest { options: Some(Box::new(options)), ..HttpRequest::default() };

            let feature = missing_feature(&request);

            assert_eq!(feature, is_refused.then_some("ntlm"), "{scheme}");
        }
    }
}
