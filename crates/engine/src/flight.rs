//! A request in flight, which is counted exactly once however it ends.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{Exchange, PartIndex, Sample};
use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::StepIndex;
use hyperscale_protocols::{
    KeptResponse, Ready, Trace, as_spoken, page_text, readable_body, server_times,
    without_credentials,
};

use crate::in_flight::Ticket;
use crate::run::Run;
use crate::sampler::Unmeasured;
use crate::slowest::Ended;

/// A call on its way. If it is a request and its VU is cut, it is counted as cancelled.
pub(crate) struct Flight {
    pub(crate) run: Rc<Run>,
    pub(crate) step: StepIndex,
    /// Start of its latency.
    pub(crate) from: Instant,
    /// Start of its current try.
    pub(crate) start: Instant,
    pub(crate) trace: Trace,
    /// Present from the start of a request until it is counted.
    open: Option<(Ticket, Option<PartIndex>)>,
}

impl Flight {
    /// Counts the start of a request.
    pub(crate) fn take_off(
        run: &Rc<Run>,
        (step, part): (StepIndex, Option<PartIndex>),
        from: Instant,
        start: Instant,
    ) -> Self {
        run.recorder.borrow_mut().start(step, part);
        let open = Some((run.in_flight.borrow_mut().begin(start), part));
        Self { run: Rc::clone(run), step, from, start, trace: Trace::default(), open }
    }

    /// A call that never counts as a request.
    pub(crate) fn uncounted(run: &Rc<Run>, step: StepIndex, from: Instant, start: Instant) -> Self {
        Self { run: Rc::clone(run), step, from, start, trace: Trace::default(), open: None }
    }

    pub(crate) const fn is_request(&self) -> bool {
        self.open.is_some()
    }

    /// Counts the end of a request.
    pub(crate) fn land(&mut self, outcome: Outcome, end: Instant) {
        let Some((ticket, part)) = self.open.take() else { return };
        self.run.in_flight.borrow_mut().end(ticket);
        let sample = self.sample(outcome, end);
        let mut recorder = self.run.recorder.borrow_mut();
        (0..self.trace.resent.get()).for_each(|_| recorder.retry(self.step));
        recorder.request(self.step, &sample);
        if let Some(part) = part {
            recorder.request_of_part(part, &sample);
        }
        if outcome != Outcome::Cancelled {
            let phases = self.trace.phases(self.from, self.start, end);
            recorder.spend(self.step, part, |spent| spent.record(&phases, sample.status.is_some()));
            if let Some(header) = self.trace.server_timing() {
                for (name, time) in server_times(&header) {
                    recorder.spend(self.step, part, |spent| spent.record_server(name, time));
                }
            }
        }
    }

    /// Keeps a request that is among the slowest of its step, unless the test keeps no examples.
    pub(crate) fn keep_if_slow(&self, ready: &Ready, outcome: Outcome, end: Instant) {
        let Self { run, step, from, start, trace, open: Some((_, part)) } = self else { return };
        let (mut slowest, latency) =
            (run.slowest.borrow_mut(), end.saturating_duration_since(*from));
        if slowest.wants(*step, *part, latency) && run.plan().run.samples > 0 {
            let (at, phases) =
                (run.job_time(*from).unwrap_or_default(), trace.phases(*from, *start, end));
            slowest.keep(
                Ended { step: *step, part: *part, at, latency, phases, outcome },
                ready,
                trace,
            );
        }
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

    /// Keeps an example of a failure, if another one is wanted.
    pub(crate) fn keep_example(
        &self,
        prepared: &Ready,
        (outcome, message): (Outcome, &str),
        kept: &KeptResponse,
    ) {
        let Self { run, step, start, .. } = self;
        let screenshot = self.trace.take_screenshot();
        let screenshot = screenshot.filter(|_| run.wants_screenshot(*step, outcome));
        if screenshot.is_none() && !run.wants_sample(*step, outcome) {
            return;
        }
        let secrets = &run.work.secrets;
        let text = |bytes: &[u8]| secrets.mask_cut(bytes, Exchange::TEXT_BYTES_MAX);
        // One byte more than is shown: it tells that there is more.
        let (head, body) = prepared.head_and_body(Exchange::TEXT_BYTES_MAX + 1);
        let mut request = without_credentials(&as_spoken(head, &kept.head));
        request.extend(body);
        let mut response = text(&without_credentials(&kept.head));
        let shown = page_text(kept, secrets, Exchange::TEXT_BYTES_MAX).unwrap_or_else(|| {
            let (body, is_whole) = readable_body(kept);
            // The last byte of a cut body goes: masking then knows that a secret may be cut there.
            let shown = if is_whole { usize::MAX } else { body.len().saturating_sub(1) };
            secrets.mask_cut(&body, shown.min(Exchange::TEXT_BYTES_MAX))
        });
        response.push_str(&shown);
        let example = Exchange {
            step: *step,
            outcome,
            at: Duration::ZERO,
            latency: clock::now().saturating_duration_since(*start),
            request: text(&request),
            answer: response,
            error: text(message.as_bytes()),
            screenshot: screenshot.unwrap_or_default(),
        };
        run.keep_sample(example, *start);
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        if self.is_request() {
            self.land(Outcome::Cancelled, clock::now());
            if let Some(sampler) = &self.run.sampler {
                sampler.unmeasured(&self.run, self.step, Unmeasured::Cancelled);
            }
        }
    }
}
