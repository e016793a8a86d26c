//! The requests of `k6/http`, with k6's redirects, cookies, error codes, and metrics.

use std::borrow::Cow;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_engine::{
    CallOptions, Caller, Evaluation, InFlight, Role, TryResult, Vu, exchange, own_limit_of,
};
use hyperscale_expr::Unreadable;
use hyperscale_metrics::Exchange;
use hyperscale_model::{Outcome, Timings};
use hyperscale_net::{Failure, FailureKind, Peer, clock};
use hyperscale_plan::{Load, Workflow};
use hyperscale_protocol::decode::encode;
use hyperscale_protocol::{Keep, KeptResponse, whole_body};
use hyperscale_protocol_http::{Address, PlainRequest};
use hyperscale_runtime_support::request_timings;
use hyperscale_script::{
    BodyAs, CallTags, Difference, Host, HttpOptions, HttpRequest, HttpResponse, Level, Reply, Tags,
    Vu as JsVu,
};
use tokio::task::yield_now;

use crate::cookies::{own_cookies, replaced_cookies, return_to_jar, sent_cookies, use_jar};
use crate::host::VuHost;
use crate::http_metrics::{Hop, is_expected, k6_error};
use crate::op::ScriptOp;
use crate::source::Source;
use crate::urls::as_k6_shows;

/// The largest body that scripts can read. If it is compressed, the limit is that of checks.
const BODY_BYTES_MAX: usize = 64 << 20;

/// The host and the tags under which requests are counted.
pub(crate) struct Origin<'a> {
    pub(crate) host: &'a VuHost,
    pub(crate) tags: TagSource<'a>,
}

/// The source of a request's group and tags.
pub(crate) enum TagSource<'a> {
    /// The VU, which is blocked on the request.
    Vu(&'a JsVu),
    /// A copy, because the VU continues meanwhile.
    Call(&'a CallTags),
}

pub(crate) async fn send_requests(
    vu: &mut Vu,
    mut requests: Vec<HttpRequest>,
    origin: &Origin<'_>,
    op: &ScriptOp,
) -> Reply {
    let settings = &op.source.settings;
    let throws = |response: &HttpResponse| {
        let own = response.request.more.as_ref().and_then(|params| params.throws);
        own.or(settings.throw) == Some(true)
    };
    let responses = match requests.len() {
        1 => match requests.pop() {
            Some(request) => vec![fetch(vu, request, origin, op).await],
            None => Vec::new(),
        },
        _ => Box::pin(batch(vu, requests, origin, op)).await,
    };
    match responses.iter().find(|response| !response.error.is_empty() && throws(response)) {
        Some(failed) => Reply::Refused(failed.error.clone()),
        None => Reply::Http(responses),
    }
}

/// Sends requests concurrently, as many at a time as the options allow.
async fn batch(
    vu: &mut Vu,
    requests: Vec<HttpRequest>,
    origin: &Origin<'_>,
    op: &ScriptOp,
) -> Vec<Box<HttpResponse>> {
    let settings = &op.source.settings;
    let host = |request: &HttpRequest| {
        request.url.split('/').nth(2).map(str::to_owned).unwrap_or_default()
    };
    let mut hosts: Vec<String> = requests.iter().map(host).collect();
    hosts.sort();
    hosts.dedup();
    let per_host = match settings.batch_per_host.unwrap_or(6) {
        0 => usize::MAX,
        most => most.saturating_mul(hosts.len()),
    };
    let at_once = settings.batch.unwrap_or(20).max(1).min(per_host).min(requests.len());
    let mut helpers = vu.lend_helpers(at_once);
    let responses: RefCell<Vec<Option<Box<HttpResponse>>>> =
        RefCell::new(requests.iter().map(|_| None).collect());
    let left = RefCell::new(requests.into_iter().enumerate());
    let work = helpers[..at_once].iter_mut().map(|helper| {
        let (left, responses) = (&left, &responses);
        Box::pin(async move {
            loop {
                let Some((at, request)) = left.borrow_mut().next() else { return };
                let response = fetch(helper, request, origin, op).await;
                responses.borrow_mut()[at] = Some(response);
            }
        })
    });
    futures_util::future::join_all(work).await;
    vu.take_helpers(helpers, at_once);
    responses.into_inner().into_iter().flatten().collect()
}

/// Sends a request and follows its redirects. Each hop counts as a request.
async fn fetch(
    vu: &mut Vu,
    mut request: HttpRequest,
    origin: &Origin<'_>,
    op: &ScriptOp,
) -> Box<HttpResponse> {
    let settings = &op.source.settings;
    if let Some(rate) = settings.rps.filter(|rate| *rate > 0.0) {
        Box::pin(wait_for_turn(vu, rate, &op.source)).await;
    }
    let given = request.more.take();
    let params = given.as_deref().unwrap_or(&op.source.no_options);
    let own_jar = use_jar(vu, params.jar.as_ref());
    let mut response = fetch_with(vu, &mut request, params, origin, op).await;
    return_to_jar(vu, own_jar);
    if response.status == 0 {
        // Requests that fail without waiting must not starve the core's other tasks.
        yield_now().await;
    }
    request.more = given;
    response.request = request;
    let discards = settings.discard_response_bodies == Some(true);
    let body_as = response.request.more.as_ref().and_then(|params| params.body_as);
    response.body_as = body_as.unwrap_or(if discards { BodyAs::Nothing } else { BodyAs::Text });
    response
}

/// Waits until the option `rps` allows another request. Scenarios get equal shares of the rate, and
/// each core the share of its slice.
async fn wait_for_turn(vu: &Vu, rate: f64, source: &Source) {
    let is_load = |workflow: &&Workflow| !matches!(workflow.load, Load::Once { .. });
    let scenarios = vu.run.plan().workflows.iter().filter(is_load).count().max(1);
    #[expect(clippy::cast_precision_loss, reason = "there are few scenarios")]
    let rate = rate * vu.run.slice.share() / scenarios as f64;
    let pause = Duration::try_from_secs_f64(1.0 / rate).unwrap_or(Duration::from_secs(3_600));
    let now = clock::now();
    let turn = source.next_request.get().map_or(now, |next| next.max(now));
    source.next_request.set(Some(turn + pause));
    clock::sleep_until(turn).await;
}

async fn fetch_with(
    vu: &mut Vu,
    request: &mut HttpRequest,
    params: &HttpOptions,
    origin: &Origin<'_>,
    op: &ScriptOp,
) -> Box<HttpResponse> {
    let (run, settings) = (Rc::clone(&vu.run), &op.source.settings);
    let mut headers = params.headers.clone();
    let sent_cookies = sent_cookies(params, vu.net.sessions.jar(), &request.url);
    if !sent_cookies.is_empty() {
        let (host, jar) = (origin.host, &*vu.net.sessions.jar());
        host.meet(Difference::SecureCookie, || jar.sends_secure_without_tls(&request.url));
        host.meet(Difference::CookieValue, || jar.has_cookie_that_k6_drops());
    }
    if !params.cookies.is_empty() {
        let own = own_cookies(params).join("; ");
        match headers.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case("cookie")) {
            Some((_, given)) => *given = format!("{given}; {own}"),
            None => headers.push(("Cookie".to_owned(), own)),
        }
    }
    if let Some(agent) = &settings.user_agent
        && !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("user-agent"))
    {
        headers.push(("User-Agent".to_owned(), agent.clone()));
    }
    if settings.no_connection_reuse == Some(true)
        && !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("connection"))
    {
        headers.push(("Connection".to_owned(), "close".to_owned()));
    }
    let is_digest = params.auth.as_deref() == Some("digest");
    let mut body = request.body.clone();
    if let Some(encodings) = &params.compression {
        match encode(encodings, &body) {
            Some(encoded) => body = encoded,
            None => origin.host.warn(&format!("cannot compress with {encodings}")),
        }
        headers.push(("Content-Encoding".to_owned(), encodings.clone()));
    }
    let (method, is_k6) = (&request.method, op.source.is_k6);
    let replaced_cookies = replaced_cookies(params).cloned().collect();
    let plain =
        PlainRequest { method, headers, body, is_digest, replaced_cookies, uses_go_cookies: is_k6 };
    let ready = op
        .source
        .requests
        .borrow_mut()
        .prepare(&request.url, plain)
        .map_err(|error| error.to_string());
    let mut ready = match ready {
        Ok(ready) => ready,
        Err(mut why) => {
            if request.url.starts_with("undefined") {
                why.push_str("; if it comes from __ENV, set the variable with -e NAME=VALUE");
            }
            Box::pin(vu.count_unsent(op.step.step, &[], why.clone())).await;
            // For k6, a URL without a scheme has an unknown protocol.
            let is_relative = is_k6 && !request.url.contains("://");
            let kind = match is_relative || Address::is_url(&request.url) {
                true => FailureKind::Other,
                false => FailureKind::InvalidUrl,
            };
            origin.host.meet(Difference::InvalidUrl, || {
                kind == FailureKind::InvalidUrl && request.url.contains("://")
            });
            // k6 records no metrics for a URL that it cannot parse.
            if is_k6 && kind == FailureKind::InvalidUrl {
                origin.host.log(Level::Warn, &format!("a request was not sent: {why}"));
                request.method.clear();
                return Box::new(HttpResponse {
                    error: why,
                    error_code: 1_020,
                    ..HttpResponse::default()
                });
            }
            let failure = Failure { kind, ..Failure::new(Outcome::Protocol, why) };
            let hop = Hop { url: &request.url, method: &request.method, params };
            let mut response = count_hop(vu, hop, (Err(failure), Measurements::default()), origin);
            response.sent_cookies = sent_cookies;
            return response;
        }
    };
    let mut is_redirected = false;
    let mut timeout = params.timeout.unwrap_or(Duration::from_secs(60));
    let mut redirects = params.redirects.or(settings.max_redirects).unwrap_or(10);
    let is_read = params.body_as != Some(BodyAs::Nothing)
        && (params.body_as.is_some() || settings.discard_response_bodies != Some(true));
    loop {
        let (method, url) = ready.method_and_url().unwrap_or_default();
        let (step, label) = (op.step.step, (method, url, params.name.as_deref()));
        let part = op.source.meters.borrow_mut().part(&mut run.recorder.borrow_mut(), step, label);
        let options = CallOptions {
            step,
            role: Role::Request(Some(part)),
            timeout,
            limits_first_byte: false,
            keep: if is_read {
                Keep::All(BODY_BYTES_MAX)
            } else if run.plan().run.logs_failures {
                // The log also shows the start of a body that the script discards.
                Keep::All(Exchange::TEXT_BYTES_MAX + 1)
            } else {
                Keep::All(0)
            },
        };
        let fetch = Fetch { options, params, is_read, host: origin.host };
        let (result, measurements) = exchange(vu, &ready, &fetch).await;
        timeout = timeout.saturating_sub(measurements.took);
        let next = match &result {
            Ok((status, _)) if redirects > 0 => ready.redirected(*status, &vu.net.kept),
            Ok(_) | Err(_) => None,
        };
        // Scripts and thresholds expect the URL as written, but it must not show a password.
        let is_as_written = !is_redirected && !request.url.contains('@');
        if is_as_written && url != request.url {
            origin.host.meet(Difference::EncodedUrl, || as_k6_shows(&request.url) != request.url);
            if is_k6 {
                request.url = as_k6_shows(&request.url);
            }
        }
        let url = if is_as_written { &request.url } else { url };
        let mut response = run.in_window_of(measurements.due.unwrap_or_else(clock::now), || {
            if let Some(Ok(_)) = next.as_ref().filter(|_| !is_redirected) {
                run.recorder.borrow_mut().redirected(step, Some(part));
            }
            count_hop(vu, Hop { url, method, params }, (result, measurements), origin)
        });
        match next {
            Some(Ok(mut next)) => {
                redirects -= 1;
                // k6 does not repeat a `Cookie` header of the script.
                next.replace_cookies(own_cookies(params).join("; "));
                (ready, is_redirected) = (Rc::new(next), true);
                continue;
            }
            Some(Err(why)) => response.error = format!("invalid redirect: {why}"),
            None => {}
        }
        response.sent_cookies = sent_cookies;
        vu.net.kept.free_large();
        return response;
    }
}

/// Records k6's metrics for a request, and builds the response that the script sees.
fn count_hop(
    vu: &mut Vu,
    hop: Hop<'_>,
    (result, measurements): FetchResult,
    origin: &Origin<'_>,
) -> Box<HttpResponse> {
    let mut response =
        Box::new(HttpResponse { url: hop.url.to_owned(), ..HttpResponse::default() });
    match result {
        Ok((status, body)) => {
            response.status = status;
            response.error_code = if status >= 400 { 1_000 + status } else { 0 };
            // The buffers move to the script without a copy.
            let kept = &mut vu.net.kept;
            match body {
                Body::Unwanted => {}
                Body::AsKept => response.body = std::mem::take(&mut kept.body),
                Body::Decoded(body) => response.body = body,
                Body::Cut => response.is_cut = true,
            }
            response.head = std::mem::take(&mut kept.head);
        }
        Err(failure) => {
            (response.error_code, response.error) = k6_error(&failure);
            if origin.host.run.transcript().is_some() {
                let error =
                    format!("request failed: {} {}: {}", hop.method, hop.url, failure.message);
                origin.host.log(Level::Warn, &error);
            }
        }
    }
    let Measurements { timings, traffic, peer, .. } = measurements;
    (response.timings, response.remote, response.tls) = (timings, peer.address, peer.tls);
    let count = |tags: &Tags<'_>| origin.host.count_request(&hop, &response, traffic, tags);
    match origin.tags {
        TagSource::Vu(vu) => vu.with_tags(&hop.params.tags, count),
        TagSource::Call(tags) => count(&tags.with(&hop.params.tags)),
    }
    response
}

/// One request of a chain of redirects.
struct Fetch<'a> {
    options: CallOptions,
    params: &'a HttpOptions,
    /// Whether the script can read the body.
    is_read: bool,
    host: &'a VuHost,
}

/// The status with the body, or the failure.
type FetchResult = (Result<(u16, Body), Failure>, Measurements);

/// The body that the script gets.
enum Body {
    Unwanted,
    AsKept,
    Decoded(Vec<u8>),
    /// The body exceeds a limit, so reading it throws.
    Cut,
}

#[derive(Default)]
struct Measurements {
    /// The time at which the request was due, if it was sent.
    due: Option<Instant>,
    took: Duration,
    timings: Timings,
    /// Bytes received and sent.
    traffic: (u64, u64),
    peer: Peer,
}

impl Measurements {
    fn of(call: &InFlight, try_result: &TryResult) -> Self {
        let (trace, start, end) = (&call.trace, call.start, try_result.end);
        Self {
            due: Some(call.from),
            took: end.saturating_duration_since(start),
            timings: request_timings(call, end, try_result.result.is_err()),
            traffic: (trace.bytes_in.get(), trace.bytes_out.get()),
            peer: trace.peer.take().map(|peer| *peer).unwrap_or_default(),
        }
    }
}

impl Caller for Fetch<'_> {
    type Vu = Vu;
    type Output = FetchResult;

    fn options(&self) -> CallOptions {
        self.options
    }

    fn evaluate_try(
        &self,
        vu: &mut Vu,
        call: &InFlight,
        try_result: TryResult,
    ) -> Evaluation<FetchResult> {
        let measurements = Measurements::of(call, &try_result);
        let failed = |failure: Failure, measurements| {
            Evaluation::new(failure.outcome, failure.message.clone(), (Err(failure), measurements))
        };
        let outcome = match try_result.result {
            Ok((outcome, _)) => outcome,
            Err(failure) => return failed(failure, measurements),
        };
        let kept = &vu.net.kept;
        let (body, limit) = match self
            .is_read
            .then(|| whole_body(kept).map_err(|error| (error.kind(), error.to_string())))
        {
            None => (Body::Unwanted, None),
            Some(Ok(body)) => {
                let decodes =
                    !self.host.source.is_k6 && self.params.body_as != Some(BodyAs::Binary);
                let decoded = decodes.then(|| as_utf8(kept, &body)).flatten();
                self.host
                    .meet(Difference::Charset, || decoded.as_ref().is_some_and(|it| **it != *body));
                match (decoded, body) {
                    (Some(decoded), _) | (None, Cow::Owned(decoded)) => {
                        (Body::Decoded(decoded), None)
                    }
                    (None, Cow::Borrowed(_)) => (Body::AsKept, None),
                }
            }
            Some(Err((Unreadable::CutOff, why))) => {
                return failed(Failure::new(Outcome::Protocol, why), measurements);
            }
            Some(Err((Unreadable::Broken, why))) => {
                let kind = FailureKind::Undecodable;
                return failed(
                    Failure { kind, ..Failure::new(Outcome::Protocol, why) },
                    measurements,
                );
            }
            Some(Err((unreadable, _))) => (Body::Cut, own_limit_of(unreadable)),
        };
        let status = call.trace.status.get().unwrap_or(0);
        let (outcome, message) = match is_expected(self.params, status) {
            true => (Outcome::Ok, String::new()),
            false if outcome == Outcome::Ok => {
                (Outcome::CheckFailed, format!("the script does not expect status {status}"))
            }
            false => (outcome, String::new()),
        };
        Evaluation {
            limit,
            ..Evaluation::new(outcome, message, (Ok((status, body)), measurements))
        }
    }
}

/// Converts a body to UTF-8 without a byte order mark. Returns `None` if it needs no conversion, is
/// binary, or has an unknown character set. Scripts then read it as UTF-8, as in k6.
fn as_utf8(kept: &KeptResponse, body: &[u8]) -> Option<Vec<u8>> {
    // Images and archives are often fetched and never read: they are not worth decoding.
    let is_binary = !body.starts_with(b"\xff\xfe")
        && !body.starts_with(b"\xfe\xff")
        && body[..body.len().min(512)].contains(&0);
    if is_binary && kept.header("content-type").is_none_or(|kind| !kind.contains('=')) {
        return None;
    }
    match kept.text_of(body).ok()?.text {
        Cow::Borrowed(text) if text.len() == body.len() => None,
        text => Some(text.into_owned().into_bytes()),
    }
}
