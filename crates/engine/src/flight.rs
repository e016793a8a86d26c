//! A request in flight, which is counted exactly once however it ends.

use std::time::{Duration, Instant};

use hyperscale_metrics::{Exchange, Sample};
use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::StepIndex;
use hyperscale_protocols::{
    KeptResponse, Ready, Trace, as_spoken, readable_body, without_credentials,
};

use crate::run::Run;

/// A request on its way. If its user is cut, it is counted as cancelled.
pub(crate) struct Flight<'a> {
    pub(crate) run: &'a Run,
    pub(crate) step: StepIndex,
    pub(crate) from: Instant,
    pub(crate) start: Instant,
    pub(crate) trace: Trace,
    is_counted: bool,
}

impl<'a> Flight<'a> {
    pub(crate) fn new(run: &'a Run, step: StepIndex, from: Instant, start: Instant) -> Self {
        Self { run, step, from, start, trace: Trace::default(), is_counted: false }
    }

    /// Counts the request.
    pub(crate) fn land(&mut self, outcome: Outcome, end: Instant) -> Sample {
        self.is_counted = true;
        let sample = self.sample(outcome, end);
        let mut recorder = self.run.recorder.borrow_mut();
        (0..self.trace.resent.get()).for_each(|_| recorder.retry(self.step));
        recorder.request(self.step, &sample);
        sample
    }

    /// Ends it without counting it, because it was not sent.
    pub(crate) fn dismiss(mut self) {
        self.is_counted = true;
    }

    fn sample(&self, outcome: Outcome, end: Instant) -> Sample {
        let trace = &self.trace;
        Sample {
            outcome,
            status: trace.status.get(),
            latency: end.saturating_duration_since(self.from),
            service_time: end.saturating_duration_since(self.start),
            first_byte: trace.first_byte.get().map(|at| at.saturating_duration_since(self.start)),
            connect: trace.connect.get(),
            tls: trace.tls.get(),
            bytes_in: trace.bytes_in.get(),
            bytes_out: trace.bytes_out.get(),
        }
    }
}

impl Drop for Flight<'_> {
    fn drop(&mut self) {
        if !self.is_counted {
            self.land(Outcome::Cancelled, clock::now());
        }
    }
}

pub(crate) fn example(
    run: &Run,
    step: StepIndex,
    prepared: &Ready,
    outcome: Outcome,
    message: &str,
    kept: &KeptResponse,
    start: Instant,
) -> Exchange {
    let text = |bytes: &[u8]| run.work.secrets.mask_cut(bytes, Exchange::TEXT_BYTES_MAX);
    let (head, body) = prepared.head_and_body();
    let mut request = without_credentials(&as_spoken(head, &kept.head));
    // One byte more than is shown: it tells that there is more.
    request.extend_from_slice(&body[..body.len().min(Exchange::TEXT_BYTES_MAX + 1)]);
    let mut response = text(&without_credentials(&kept.head));
    let (body, is_whole) = readable_body(kept);
    // The last byte of a cut body goes: masking then knows that a secret may be cut there.
    let shown = if is_whole { usize::MAX } else { body.len().saturating_sub(1) };
    response.push_str(&run.work.secrets.mask_cut(&body, shown.min(Exchange::TEXT_BYTES_MAX)));
    Exchange {
        step,
        outcome,
        at: Duration::ZERO,
        latency: clock::now().saturating_duration_since(start),
        request: text(&request),
        answer: response,
        error: text(message.as_bytes()),
    }
}
