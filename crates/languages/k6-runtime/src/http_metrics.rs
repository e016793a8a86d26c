//! k6's metrics and error codes for an HTTP request, and the samples of request steps under the
//! same names.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use hyperscale_engine::{InFlight, Sampler, Try, milliseconds};
use hyperscale_metrics::{MetricKind, SampleMetric, SampleUnit};
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind};
use hyperscale_protocol_http::Ready;
use hyperscale_script::{HttpOptions, HttpResponse, Tags, Timings};

use crate::host::VuHost;
use crate::meters::K6Metric;

/// One request of a redirect chain, sent or not.
pub(crate) struct Hop<'a> {
    pub(crate) url: &'a str,
    pub(crate) method: &'a str,
    pub(crate) params: &'a HttpOptions,
}

pub(crate) fn timings(call: &InFlight, end: Instant, has_failed: bool) -> Timings {
    let trace = &call.trace;
    // A request that timed out has timings; one that was never sent has none.
    if has_failed && trace.bytes_out.get() == 0 {
        return Timings::default();
    }
    let connecting = trace.connect.get().unwrap_or_default();
    let tls = trace.tls.get().unwrap_or_default();
    let first = trace.first_byte.get().unwrap_or(end);
    let connected = call.start + connecting + tls;
    let sent = trace.sent_at.get().unwrap_or(connected).min(first).max(connected);
    Timings {
        blocked: connecting + tls,
        connecting,
        tls,
        sending: sent - connected,
        waiting: first.saturating_duration_since(sent),
        receiving: end.saturating_duration_since(first),
    }
}

pub(crate) fn is_expected(params: &HttpOptions, status: u16) -> bool {
    match &params.expected {
        None => (200..400).contains(&status),
        Some(ranges) if ranges.is_empty() => true,
        Some(ranges) => ranges.iter().any(|(from, to)| (*from..=*to).contains(&status)),
    }
}

/// k6's error code and message for a failure.
pub(crate) fn k6_error(failure: &Failure) -> (u16, String) {
    let message = failure.message.as_str();
    match (failure.kind, failure.outcome) {
        (FailureKind::InvalidUrl, _) => (1_020, message.to_owned()),
        (FailureKind::Blocked, _) => (1_110, message.to_owned()),
        (FailureKind::Refused, _) => (1_212, "dial: connection refused".to_owned()),
        (FailureKind::Undecodable, _) => (1_701, message.to_owned()),
        (_, Outcome::Timeout) => (1_050, "request timeout".to_owned()),
        (_, Outcome::Dns) => (1_101, "lookup: no such host".to_owned()),
        (_, Outcome::Connect) => (1_210, format!("dial: {message}")),
        (_, Outcome::Tls) => (1_300, message.to_owned()),
        (_, Outcome::Reset) => (1_220, "connection reset by peer".to_owned()),
        _ => (1_000, message.to_owned()),
    }
}

/// The version of HTTP as k6 writes it.
pub(crate) fn proto(head: &[u8]) -> &str {
    match head.split(u8::is_ascii_whitespace).next().unwrap_or_default() {
        b"HTTP/2" => "HTTP/2.0",
        version => std::str::from_utf8(version).unwrap_or_default(),
    }
}

impl VuHost {
    pub(crate) fn count_request(
        &self,
        hop: &Hop<'_>,
        response: &HttpResponse,
        (bytes_in, bytes_out): (u64, u64),
        tags: &Tags<'_>,
    ) {
        let is_expected = response.error.is_empty() && is_expected(hop.params, response.status);
        let counts_failures = hop.params.expected.as_ref().is_none_or(|ranges| !ranges.is_empty());
        let system = |name: &str| -> Option<Cow<'_, str>> {
            Some(match name {
                "proto" if response.status > 0 => proto(&response.head).into(),
                "tls_version" => response.tls?.0.replace("TLSv1_", "tls1.").into(),
                "ip" => response.remote?.ip().to_string().into(),
                "expected_response" if counts_failures => {
                    if is_expected { "true" } else { "false" }.into()
                }
                "name" | "url" => hop.params.name.as_deref().unwrap_or(hop.url).into(),
                "method" => hop.method.into(),
                "status" => response.status.to_string().into(),
                "error" if !response.error.is_empty() => response.error.as_str().into(),
                "error_code" if response.error_code > 0 => response.error_code.to_string().into(),
                _ => return None,
            })
        };
        let [duration, blocked, connecting, tls, sending, waiting, receiving] =
            times(&response.timings).map(|(metric, time)| (metric as usize, time.as_secs_f64()));
        #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
        let values = [
            (K6Metric::HttpReqs as usize, 1.0),
            (K6Metric::DataReceived as usize, bytes_in as f64),
            (K6Metric::DataSent as usize, bytes_out as f64),
            duration,
            blocked,
            connecting,
            tls,
            sending,
            waiting,
            receiving,
            (K6Metric::HttpReqFailed as usize, f64::from(u8::from(!is_expected))),
        ];
        let counted = if counts_failures { &values[..] } else { &values[..values.len() - 1] };
        match hop.params.name.as_ref().filter(|_| !self.source.settings.has_tag("name")) {
            // A name that the script gives is its own tag, whatever `systemTags` says.
            Some(name) => {
                let own = [tags.own, &[("name".to_owned(), name.clone())]].concat();
                self.count(counted, &Tags { own: &own, ..*tags }, system);
            }
            None => self.count(counted, tags, system),
        }
    }
}

pub(crate) fn times(timings: &Timings) -> [(K6Metric, Duration); 7] {
    [
        (K6Metric::HttpReqDuration, timings.duration()),
        (K6Metric::HttpReqBlocked, timings.blocked),
        (K6Metric::HttpReqConnecting, timings.connecting),
        (K6Metric::HttpReqTlsHandshaking, timings.tls),
        (K6Metric::HttpReqSending, timings.sending),
        (K6Metric::HttpReqWaiting, timings.waiting),
        (K6Metric::HttpReqReceiving, timings.receiving),
    ]
}

const LATENCY: SampleMetric<&str> = SampleMetric {
    name: "latency",
    kind: MetricKind::Distribution,
    unit: SampleUnit::Milliseconds,
};

/// Adds the samples of a try of a test file's request, under k6's names.
pub fn sample_step(
    sampler: &Sampler,
    call: &InFlight,
    ready: &Ready,
    ended: (Outcome, Instant),
    which: Try,
) {
    sample_call(sampler, call, ready.method_and_url().map(|(method, _)| method), ended, which);
}

/// As [`sample_step`]. Only HTTP requests have a `method`.
pub fn sample_call(
    sampler: &Sampler,
    call: &InFlight,
    method: Option<&str>,
    (outcome, end): (Outcome, Instant),
    which: Try,
) {
    let trace = &call.trace;
    #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
    let whole = [
        (LATENCY, milliseconds(end.saturating_duration_since(call.from))),
        (K6Metric::DataSent.sampled(), trace.bytes_out.get() as f64),
        (K6Metric::DataReceived.sampled(), trace.bytes_in.get() as f64),
    ];
    let whole = whole.into_iter().filter(|_| which == Try::Last);
    let of_try = method.map(|_| samples_of_try(call, end, outcome)).into_iter().flatten();
    let status = trace.status.get().unwrap_or(0).to_string();
    sampler.record(of_try.chain(whole), |tags| {
        method.iter().for_each(|method| tags.tag("method", method));
        tags.tag("status", &status);
        tags.tag("outcome", outcome.as_str());
        tags.tag("expected_response", if outcome == Outcome::Ok { "true" } else { "false" });
        sampler.request_tags(call.step, call.part_name().as_deref(), tags);
    });
}

fn samples_of_try(
    call: &InFlight,
    end: Instant,
    outcome: Outcome,
) -> impl Iterator<Item = (SampleMetric<&'static str>, f64)> {
    let times = times(&timings(call, end, outcome != Outcome::Ok));
    let failed = (K6Metric::HttpReqFailed, f64::from(u8::from(outcome != Outcome::Ok)));
    (std::iter::once((K6Metric::HttpReqs, 1.0)))
        .chain(times.map(|(metric, time)| (metric, milliseconds(time))))
        .chain([failed])
        .map(|(metric, value)| (metric.sampled(), value))
}
