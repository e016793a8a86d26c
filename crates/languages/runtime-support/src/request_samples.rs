//! Turns a finished request into samples with k6's names and timings.

use std::time::{Duration, Instant};

use hyperscale_engine::{InFlight, Sampler, Try, milliseconds};
use hyperscale_metrics::{MetricKind, SampleMetric, SampleUnit};
use hyperscale_model::{Outcome, Timings};
use hyperscale_protocol_http::PreparedCall;

use crate::k6_metric::K6Metric;

/// Divides the time of a call into the phases that k6 reports.
#[inline]
pub fn request_timings(call: &InFlight, end: Instant, has_failed: bool) -> Timings {
    let trace = &call.trace;
    // A request that timed out has timings; one that was never sent has none.
    if has_failed && trace.bytes_out.get() == 0 {
        return Timings::default();
    }

    let connecting = trace.connect.get().unwrap_or_default();
    let tls = trace.tls.get().unwrap_or_default();
    let first_byte = trace.first_byte.get().unwrap_or(end);
    // Whatever precedes the first byte of the request is `blocked`, such as the lookup of a name.
    let blocked =
        trace.sending_at.get().map_or(Duration::ZERO, |at| at.min(first_byte) - call.start);
    let blocked = blocked.max(connecting + tls);
    let connected = call.start + blocked;
    // A server can respond before it has the whole request, but the phases must not overlap.
    let sent = trace.sent_at.get().unwrap_or(connected).min(first_byte).max(connected);

    Timings {
        blocked,
        connecting,
        tls,
        sending: sent - connected,
        waiting: first_byte.saturating_duration_since(sent),
        receiving: end.saturating_duration_since(first_byte),
    }
}

/// Pairs each phase of a request with its metric.
#[inline]
#[must_use]
pub fn timing_metrics(timings: &Timings) -> [(K6Metric, Duration); 7] {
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
    ready: &PreparedCall,
    ended: (Outcome, Instant),
    which: Try,
) {
    sample_call(sampler, call, ready.method_and_url().map(|(method, _)| method), ended, which);
}

/// Adds the samples of one try of a call. Only HTTP requests have a `method`, and only they get the
/// `http_req_*` samples. Latency and traffic cover all tries, so they come with the last one.
pub fn sample_call(
    sampler: &Sampler,
    call: &InFlight,
    method: Option<&str>,
    (outcome, end): (Outcome, Instant),
    which: Try,
) {
    let trace = &call.trace;
    #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
    let of_call = [
        // `call.from` is the time at which the request was due, which can precede its start.
        (LATENCY, milliseconds(end.saturating_duration_since(call.from))),
        (K6Metric::DataSent.sampled(), trace.bytes_out.get() as f64),
        (K6Metric::DataReceived.sampled(), trace.bytes_in.get() as f64),
    ];
    let of_call = of_call.into_iter().filter(|_| which == Try::Last);
    let of_try = method.map(|_| samples_of_try(call, end, outcome)).into_iter().flatten();

    let status = trace.status.get().unwrap_or(0).to_string();
    // The sampler passes these samples to the outputs (`--out`).
    sampler.record(of_try.chain(of_call), |tags| {
        if let Some(method) = method {
            tags.tag("method", method);
        }
        tags.tag("status", &status);
        tags.tag("outcome", outcome.as_str());
        tags.tag("expected_response", if outcome == Outcome::Ok { "true" } else { "false" });
        // This adds the tags of the step. A part is one of several request names within a step, as
        // in a locustfile, and its name replaces that of the step.
        sampler.request_tags(call.step, call.part_name().as_deref(), tags);
    });
}

fn samples_of_try(
    call: &InFlight,
    end: Instant,
    outcome: Outcome,
) -> impl Iterator<Item = (SampleMetric<&'static str>, f64)> {
    let times = timing_metrics(&request_timings(call, end, outcome != Outcome::Ok));
    let failed = (K6Metric::HttpReqFailed, f64::from(u8::from(outcome != Outcome::Ok)));
    (std::iter::once((K6Metric::HttpReqs, 1.0)))
        .chain(times.map(|(metric, time)| (metric, milliseconds(time))))
        .chain([failed])
        .map(|(metric, value)| (metric.sampled(), value))
}
