//! Evaluates and counts one hop, which is a single request in a chain of redirects.
//!
//! The engine leaves the head and the body of each response in the VU's buffer `net.kept`.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use hyperscale_engine::{
    CallOptions, Caller, Evaluation, InFlight, Role, TryResult, Vu, own_limit_of,
};
use hyperscale_expr::Unreadable;
use hyperscale_metrics::{Exchange, OwnLimit, StepPartIndex};
use hyperscale_model::{Outcome, Timings};
use hyperscale_net::{Failure, FailureKind, Peer};
use hyperscale_plan::StepIndex;
use hyperscale_protocol::{Keep, KeptResponse, whole_body};
use hyperscale_protocol_http::PreparedCall;
use hyperscale_runtime_support::request_timings;
use hyperscale_script::{
    BodyAs, CallTags, Difference, Host as _, HttpOptions, HttpResponse, Level, Tags, Vu as JsVu,
};

use super::plain_body::is_plain;
use crate::host::VuHost;
use crate::http_metrics::{Hop, TransferredBytes, is_expected, k6_error};

/// The largest body that scripts can read. If it is compressed, the limit is that of checks.
pub(crate) const BODY_BYTES_MAX: usize = 64 << 20;
/// A body counts as binary if it has a zero byte within this length.
const SNIFFED_BYTES: usize = 512;

/// The host and the tags under which requests are counted.
pub(crate) struct Requester<'a> {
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

/// A response that has arrived completely.
pub(super) struct Received {
    pub(super) status: u16,
    body: Body,
}

/// The body that the script gets.
enum Body {
    Discarded,
    /// The bytes in the VU's buffer need no conversion.
    InBuffer,
    /// The body after decompression or conversion to UTF-8.
    Decoded(Vec<u8>),
    /// The body exceeds a limit of Hyperscale, so reading it throws.
    OverLimit(Option<OwnLimit>),
}

#[derive(Default)]
pub(super) struct Measurements {
    /// The time at which the request was due, if it was sent.
    pub(super) due: Option<Instant>,
    pub(super) duration: Duration,
    timings: Timings,
    bytes: TransferredBytes,
    peer: Peer,
}

impl Measurements {
    fn of(call: &InFlight, try_result: &TryResult) -> Self {
        let trace = &call.trace;
        Self {
            due: Some(call.from),
            duration: try_result.end.saturating_duration_since(call.start),
            timings: request_timings(call, try_result.end, try_result.result.is_err()),
            bytes: TransferredBytes { received: trace.bytes_in.get(), sent: trace.bytes_out.get() },
            peer: trace.peer.take().map(|peer| *peer).unwrap_or_default(),
        }
    }
}

/// Tells the engine how to send a hop, and evaluates its response.
pub(super) struct HopCaller<'a> {
    options: CallOptions,
    /// The part of the script's step that has the statistics of this request's name or URL.
    pub(super) part: StepPartIndex,
    params: &'a HttpOptions,
    reads_body: bool,
    /// The first request, if this one follows a redirect.
    pub(super) redirected_from: Option<&'a PreparedCall>,
    pub(super) follows_redirects: bool,
    host: &'a VuHost,
}

impl<'a> HopCaller<'a> {
    #[inline]
    pub(super) fn new(hop: Hop<'a>, step: StepIndex, timeout: Duration, host: &'a VuHost) -> Self {
        let Hop { url, method, params } = hop;
        let mut meters = host.source.meters.borrow_mut();
        let mut recorder = host.run.recorder.borrow_mut();
        let name = params.name.as_deref();
        // All requests of a script belong to one step. A part of that step has its own statistics.
        let part = meters.request_parts.find_or_add(&mut recorder, step, method, url, name);

        let reads_body = host.source.settings.body_type(params) != BodyAs::Nothing;
        let kept_bytes = if reads_body {
            BODY_BYTES_MAX
        } else if host.run.plan().run.logs_failures {
            // The log also shows the start of a body that the script discards. One extra byte
            // reveals that the text is truncated.
            Exchange::TEXT_BYTES_MAX + 1
        } else {
            0
        };

        let options = CallOptions {
            step,
            role: Role::Request(Some(part)),
            timeout,
            // The test's first-byte timeout does not apply.
            limits_first_byte: false,
            // Every response keeps its headers, and this number of bytes of its body.
            keep: Keep::All(kept_bytes),
        };
        Self {
            options,
            part,
            params,
            reads_body,
            redirected_from: None,
            follows_redirects: false,
            host,
        }
    }

    /// Decodes the body for the script. A corrupt body fails the request. A body beyond our own
    /// limits does not, because the server has done nothing wrong.
    #[inline]
    fn read_body(&self, kept: &KeptResponse) -> Result<Body, Failure> {
        if !self.reads_body {
            return Ok(Body::Discarded);
        }
        if is_plain(kept) {
            return Ok(Body::InBuffer);
        }

        let error = match whole_body(kept) {
            Ok(body) => return Ok(self.convert_charset(kept, body)),
            Err(error) => error,
        };
        let failure = Failure::new(Outcome::Protocol, error.to_string());
        match error.kind() {
            Unreadable::CutOff => Err(failure),
            Unreadable::Broken => Err(Failure { kind: FailureKind::Undecodable, ..failure }),
            over_limit => Ok(Body::OverLimit(own_limit_of(over_limit))),
        }
    }

    /// Converts a text body to UTF-8, except in k6's dialect, which ignores character sets.
    #[inline]
    fn convert_charset(&self, kept: &KeptResponse, body: Cow<'_, [u8]>) -> Body {
        if !self.host.source.is_k6
            && self.params.body_as != Some(BodyAs::Binary)
            && let Some(converted) = as_utf8(kept, &body)
        {
            // k6 also replaces invalid bytes, so that alone is not a difference.
            let differs = || converted != String::from_utf8_lossy(&body).as_bytes();
            self.host.note_difference(Difference::Charset, differs);
            return Body::Decoded(converted);
        }

        match body {
            Cow::Owned(decompressed) => Body::Decoded(decompressed),
            Cow::Borrowed(_) => Body::InBuffer,
        }
    }
}

impl Caller for HopCaller<'_> {
    type Vu = Vu;
    type Output = (Result<Received, Failure>, Measurements);

    fn options(&self) -> CallOptions {
        self.options
    }

    fn redirected_from(&self) -> Option<&PreparedCall> {
        self.redirected_from
    }

    fn follows_redirects(&self) -> bool {
        self.follows_redirects
    }

    /// Returns the outcome and the message under which the engine counts the hop, and the output
    /// for `count_hop`. That output is `Ok` even for a status that counts as a failure.
    fn evaluate_try(
        &self,
        vu: &mut Vu,
        call: &InFlight,
        try_result: TryResult,
    ) -> Evaluation<Self::Output> {
        let measurements = Measurements::of(call, &try_result);
        let failed = |failure: Failure, measurements| {
            Evaluation::new(failure.outcome, failure.message.clone(), (Err(failure), measurements))
        };
        let outcome = match try_result.result {
            Ok((outcome, _)) => outcome,
            Err(failure) => return failed(failure, measurements),
        };

        let body = match self.read_body(&vu.net.kept) {
            Ok(body) => body,
            Err(failure) => return failed(failure, measurements),
        };
        // This is the limit of the load generator, if any, that kept the body from the script.
        let limit = if let Body::OverLimit(limit) = body { limit } else { None };

        // The script decides which statuses are successful: it can accept a 404, or refuse a 200.
        let status = call.trace.status.get().unwrap_or(0);
        let (outcome, message) = if is_expected(self.params, status) {
            (Outcome::Ok, String::new())
        } else if outcome == Outcome::Ok {
            (Outcome::CheckFailed, format!("the script does not expect status {status}"))
        } else {
            // No message is needed, because the engine derives the cause from the status.
            (outcome, String::new())
        };

        let output = (Ok(Received { status, body }), measurements);
        Evaluation { limit, ..Evaluation::new(outcome, message, output) }
    }
}

/// Records k6's metrics for a request, and builds the response that the script sees.
pub(super) fn count_hop(
    vu: &mut Vu,
    hop: Hop<'_>,
    result: Result<Received, Failure>,
    measurements: Measurements,
    requester: &Requester<'_>,
) -> Box<HttpResponse> {
    let host = requester.host;
    let mut response =
        Box::new(HttpResponse { url: hop.url.to_owned(), ..HttpResponse::default() });
    response.timings = measurements.timings;
    response.remote = measurements.peer.address;
    response.tls = measurements.peer.tls;

    match result {
        Ok(received) => fill_response(&mut response, received, &mut vu.net.kept),
        Err(failure) => {
            (response.error_code, response.error) = k6_error(&failure);
            // A run has a transcript if a client displays its log.
            if host.run.transcript().is_some() {
                let error =
                    format!("request failed: {} {}: {}", hop.method, hop.url, failure.message);
                host.log(Level::Warn, &error);
            }
        }
    }

    let count = |tags: &Tags<'_>| host.count_request(&hop, &response, measurements.bytes, tags);
    // Both arms add the request's own tags to the group and the tags of the VU.
    match requester.tags {
        TagSource::Vu(vu) => vu.with_tags(&hop.params.tags, count),
        TagSource::Call(tags) => count(&tags.with(&hop.params.tags)),
    }
    response
}

/// Moves a response from the VU's buffers to the script, without a copy.
#[inline]
fn fill_response(response: &mut HttpResponse, received: Received, kept: &mut KeptResponse) {
    response.status = received.status;
    // k6's error code for the status 404 is 1404.
    response.error_code = if received.status >= 400 { 1_000 + received.status } else { 0 };

    match received.body {
        Body::Discarded => {}
        Body::InBuffer => response.body = std::mem::take(&mut kept.body),
        Body::Decoded(body) => response.body = body,
        Body::OverLimit(_) => response.is_truncated = true,
    }
    response.head = std::mem::take(&mut kept.head);
}

/// Converts a body to UTF-8 without a byte order mark. Returns `None` if it needs no conversion, is
/// binary, or has an unknown character set. Scripts then read it as UTF-8, as in k6.
fn as_utf8(kept: &KeptResponse, body: &[u8]) -> Option<Vec<u8>> {
    // Images and archives are often fetched and never read: they are not worth decoding. UTF-16
    // has zero bytes too, but it comes with a byte order mark or a `charset=` parameter.
    let has_utf16_mark = body.starts_with(b"\xff\xfe") || body.starts_with(b"\xfe\xff");
    let is_binary = !has_utf16_mark && body[..body.len().min(SNIFFED_BYTES)].contains(&0);
    if is_binary && kept.header("content-type").is_none_or(|kind| !kind.contains('=')) {
        return None;
    }

    match kept.text_of(body).ok()?.text {
        Cow::Borrowed(text) if text.len() == body.len() => None,
        text => Some(text.into_owned().into_bytes()),
    }
}
