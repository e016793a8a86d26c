//! A request in flight, which is counted exactly once however it ends.
//!
//! A request is open from [`InFlight::start`] until the first of these events:
//!
//! | Event | The request counts as |
//! |---|---|
//! | `finish` | the given outcome |
//! | `finish_as_last_try`, `give_up` | its last failed try |
//! | `withdraw`, or `rename` to nothing | no request |
//! | It is dropped. | its last failed try, or else cancelled |
//!
//! A *part* is a name within a step that has its own metrics.

mod timing;
mod waiting;

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{
    AttemptResult, ErrorGroup, Recorder, RequestProgress, Sample, StepPartIndex,
};
use hyperscale_model::Outcome;
use hyperscale_net::{SlowLink, clock};
use hyperscale_plan::StepIndex;
use hyperscale_protocol::{Trace, server_times};
use hyperscale_protocol_http::PreparedCall;

use crate::record::examples::Diagnosis;
use crate::record::extras::CheckResults;
use crate::record::failed_call::{Evidence, FailedCall};
use crate::record::open_requests::RequestSlot;
use crate::record::sampler::Unmeasured;
use crate::record::slowest::FinishedRequest;
use crate::run::Run;
use crate::vu::activity::DeclaredWait;

/// A link still counts as saturated for this time, which allows for the pauses of a busy core.
const THROTTLE_SLACK: Duration = Duration::from_millis(250);

/// A call in progress. If it is a request and its VU is interrupted, it counts with the outcome of
/// its previous try, or as cancelled if there was none.
pub struct InFlight {
    /// The run that counts it.
    pub run: Rc<Run>,
    /// The step that it belongs to.
    pub step: StepIndex,
    /// The instant from which its latency counts.
    pub from: Instant,
    /// Start of its current try.
    pub start: Instant,
    /// The times and byte counts of its current try.
    pub trace: Trace,
    /// Present from the start of a request until it is counted.
    open: Option<Registration>,
    /// The previous try, if that failed. Boxed because few calls have one, and each VU's task must
    /// stay small.
    failed: Option<Box<PreviousTry>>,
    /// Set for a stream that the test holds open.
    pub(crate) is_held: bool,
    /// The VU that waits for it, if any.
    pub(crate) waiter: Option<DeclaredWait>,
}

/// A failed try, which is the result of its request unless a later try completes.
struct PreviousTry {
    sample: Sample,
    diagnosis: Diagnosis,
    checks: CheckResults,
}

/// Where the start of an open request was counted.
#[derive(Clone, Copy)]
struct Registration {
    slot: RequestSlot,
    part: Option<StepPartIndex>,
}

impl InFlight {
    /// Counts the start of a request.
    #[inline]
    pub(crate) fn start(
        run: &Rc<Run>,
        step: StepIndex,
        part: Option<StepPartIndex>,
        from: Instant,
        start: Instant,
    ) -> Self {
        run.recorder.borrow_mut().start(step, part);
        let slot = run.extras.open_requests.borrow_mut().begin(step, start);

        // Nothing can panic from here on, so the compiler can build the call in its final place.
        let mut call = Self::uncounted(run, step, from, start);
        call.open = Some(Registration { slot, part });
        call
    }

    /// A call that never counts as a request.
    #[inline]
    pub(crate) fn uncounted(run: &Rc<Run>, step: StepIndex, from: Instant, start: Instant) -> Self {
        let run = Rc::clone(run);
        let trace = Trace::of(step);
        Self {
            run,
            step,
            from,
            start,
            trace,
            open: None,
            failed: None,
            is_held: false,
            waiter: None,
        }
    }

    pub(crate) const fn is_request(&self) -> bool {
        self.open.is_some()
    }

    /// Excludes a wait from its latency, by moving its start.
    pub(crate) fn exclude_time(&mut self, waited: Duration) {
        self.from += waited;
        self.start += waited;
    }

    /// Marks a request whose latency may stop growing before it is counted.
    pub(crate) fn note_answered(&self) {
        if let Some(Registration { slot, .. }) = self.open {
            self.run.extras.open_requests.borrow_mut().note_answered(slot);
        }
    }

    /// The name of its part of the step, if it has one.
    pub fn part_name(&self) -> Option<std::sync::Arc<str>> {
        Some(self.run.recorder.borrow().part_name(self.open?.part?))
    }

    /// Counts the request under another name, or not at all.
    pub(crate) fn rename(&mut self, to: Option<(StepIndex, StepPartIndex)>) {
        let Some(Registration { slot, part }) = self.open.take() else { return };
        let mut recorder = self.run.recorder.borrow_mut();
        recorder.undo_start(self.step, part);
        match to {
            Some((step, part)) => {
                recorder.start(step, Some(part));
                self.step = step;
                self.open = Some(Registration { slot, part: Some(part) });
            }
            None => self.run.extras.open_requests.borrow_mut().end(slot),
        }
    }

    /// Collects what is known about the current try, which has failed.
    pub(crate) fn failure<'a>(
        &'a self,
        outcome: Outcome,
        message: &'a str,
        evidence: Evidence<'a>,
        end: Instant,
    ) -> FailedCall<'a> {
        FailedCall {
            group: ErrorGroup { step: self.step, part: self.part_name(), outcome },
            message,
            named_cause: None,
            evidence,
            trace: &self.trace,
            start: self.start,
            end,
        }
    }

    /// Counts the end of a request. A failed request needs a diagnosis.
    pub(crate) fn finish(&mut self, outcome: Outcome, diagnosis: Option<&Diagnosis>, end: Instant) {
        self.count_previous_try();
        self.count(&self.sample(outcome, end), diagnosis, end);
    }

    /// Counts the start of another try.
    pub(crate) fn count_retry(&self) {
        let part = self.open.and_then(|open| open.part);
        self.run.in_window_of(self.from, || self.run.recorder.borrow_mut().retry(self.step, part));
    }

    /// Counts the result of a try that is not the request's last one.
    #[cold]
    pub(crate) fn count_retried(&self, outcome: Outcome, status: Option<u16>) {
        let part = self.open.and_then(|open| open.part);
        let result = AttemptResult { outcome, status, refusal: None };
        self.run.in_window_of(self.from, || {
            self.run.recorder.borrow_mut().retried(self.step, part, result)
        });
    }

    /// Counts the previous try as retried, now that a later one has an outcome.
    #[inline]
    fn count_previous_try(&mut self) {
        if let Some(previous) = self.failed.take() {
            self.count_retried(previous.sample.outcome, previous.sample.status);
        }
    }

    /// Counts a failed request as a mere try of the different request that replaces it.
    pub(crate) fn count_as_replaced(&mut self, outcome: Outcome) {
        self.count_retried(outcome, self.trace.status.get());
        self.count_retry();
        self.run.in_window_of(self.from, || {
            self.run.recorder.borrow_mut().traffic(
                self.step,
                self.trace.bytes_in.get(),
                self.trace.bytes_out.get(),
            );
        });
        self.rename(None);
    }

    /// Records a connect or TLS timeout as a lower bound of that phase's duration. A connection
    /// that was refused at once has no duration.
    pub(crate) fn note_unconnected(&self, outcome: Outcome, end: Instant) {
        let trace = &self.trace;
        let net = &self.run.plan().net;
        let took = end.saturating_duration_since(self.start);
        let (phase, has_timed_out) = match outcome {
            Outcome::Connect => (&trace.connect, took >= net.connect_timeout),
            Outcome::Tls => (&trace.tls, took >= net.tls_timeout),
            _ => return,
        };

        if has_timed_out && trace.bytes_out.get() == 0 && trace.connect.get().is_none() {
            phase.set(Some(took));
        }
    }

    /// Counts the checks of the request's last try, which were held back in case of a retry.
    #[inline]
    pub(crate) fn count_checks(&self, checks: &CheckResults) {
        for &(check, passed) in checks {
            self.run.in_window_of(self.from, || self.run.record_check(check, passed));
        }
    }

    /// Remembers a failed try that will be retried.
    pub(crate) fn fail_try(&mut self, diagnosis: Diagnosis, checks: CheckResults, end: Instant) {
        self.count_previous_try();
        let sample = self.sample(diagnosis.group.outcome, end);
        self.failed = Some(Box::new(PreviousTry { sample, diagnosis, checks }));
    }

    /// Ends a request whose current try has no outcome, by counting the previous try. Returns false
    /// if there was none.
    pub(crate) fn finish_as_last_try(&mut self, end: Instant) -> bool {
        let Some(previous) = self.failed.take() else { return false };
        let last = previous.sample;
        let current = self.sample(last.outcome, end);
        let sample = Sample {
            status: last.status,
            first_byte: last.first_byte,
            service_time: last.service_time.max(current.service_time),
            ..current
        };
        self.count_checks(&previous.checks);
        self.count(&sample, Some(&previous.diagnosis), end);
        true
    }

    /// Counts a request whose group has ended without repeating it, as its last try ended.
    pub(crate) fn give_up(mut self) {
        if let Some(last) = self.failed.take() {
            self.count_checks(&last.checks);
            self.count(&last.sample, Some(&last.diagnosis), self.from + last.sample.latency);
        }
    }

    /// Undoes the start of a request that the generator could not send.
    pub(crate) fn withdraw(&mut self) {
        let Some(Registration { slot, part }) = self.open.take() else { return };
        self.run.extras.open_requests.borrow_mut().end(slot);
        self.run.recorder.borrow_mut().withdraw_unsent(self.step, part);
    }

    /// Closes the request, and records it in the window in which it was due.
    fn count(&mut self, sample: &Sample, diagnosis: Option<&Diagnosis>, end: Instant) {
        let Some(open @ Registration { slot, part }) = self.open.take() else { return };
        self.note_wait(open, sample, end);
        if self.trace.resent.get() > 0 {
            self.count_resends(part);
        }
        if let Some(diagnosis) = diagnosis {
            self.run.count_error(diagnosis, self.from);
        }

        let Self { run, step, trace, .. } = &*self;
        run.extras.open_requests.borrow_mut().end(slot);

        run.in_window_of(self.from, || {
            let mut recorder = run.recorder.borrow_mut();

            if trace.is_one_way.get() && sample.outcome == Outcome::Ok {
                recorder.one_way(*step, part);
            }
            if trace.redirected.get() {
                recorder.redirected(*step, part);
            }

            // The phases of an interrupted request are incomplete, so only its progress counts.
            if sample.outcome == Outcome::Cancelled {
                recorder.request_of_part(*step, part, sample);
                return recorder.interrupted_request(
                    *step,
                    part,
                    self.progress(end),
                    sample.latency,
                );
            }

            // Phases divide the latency, for example into connecting and waiting.
            let phases = || trace.phases(self.from, self.start.min(end), end);
            recorder.request_with_phases(*step, part, sample, phases);
            if let Some(header) = trace.server_timing() {
                self.count_server_times(&mut recorder, part, &header);
            }
        });
    }

    #[cold]
    fn count_server_times(
        &self,
        recorder: &mut Recorder,
        part: Option<StepPartIndex>,
        header: &[u8],
    ) {
        for (name, time) in server_times(header) {
            recorder.update_phases(self.step, part, |spent| spent.record_server(name, time));
        }
    }

    /// Counts the attempts that the protocol repeated by itself, for example because the server had
    /// closed an idle connection.
    #[cold]
    fn count_resends(&self, part: Option<StepPartIndex>) {
        self.run.in_window_of(self.from, || {
            let mut recorder = self.run.recorder.borrow_mut();
            for _ in 0..self.trace.resent.get() {
                recorder.retry(self.step, part);
            }
            for result in self.trace.take_resent_failures() {
                recorder.retried(self.step, part, result);
            }
        });
    }

    fn link(&self) -> Option<SlowLink> {
        self.waiter.as_ref()?.link()
    }

    /// Returns the message for a timeout that is due to the VU's bandwidth limit, and not to the
    /// target.
    #[cold]
    pub(crate) fn throttled_timeout_message(&self, timeout: Duration) -> Option<String> {
        let until = self.link()?.saturated_until()?;
        (until > self.start && clock::now() <= until + THROTTLE_SLACK).then(|| {
            format!(
                "the transfer takes more than {timeout:?} at the bandwidth limit; raise `timeout`"
            )
        })
    }

    /// Returns how far an interrupted request has come.
    #[cold]
    fn progress(&self, now: Instant) -> RequestProgress {
        match self.trace.final_response_at() {
            _ if self.is_held => RequestProgress::Held,
            _ if self.trace.is_flowing(now) => RequestProgress::Flowing,
            Some(_) => RequestProgress::Begun,
            None if self.trace.bytes_out.get() == 0 && self.trace.connect.get().is_none() => {
                RequestProgress::Unwritten
            }
            None => RequestProgress::Silent,
        }
    }

    /// Keeps a request that is among the slowest of its step, unless the test keeps no examples.
    #[inline]
    pub(crate) fn keep_if_slow(&self, ready: &PreparedCall, outcome: Outcome, end: Instant) {
        let Some(Registration { part, .. }) = self.open else { return };
        let latency = end.saturating_duration_since(self.from);
        let is_slow = self.run.extras.slowest.borrow().wants(self.step, part, latency);
        if is_slow && self.run.plan().run.samples > 0 {
            self.keep_as_slow(part, ready, outcome, end);
        }
    }

    #[cold]
    fn keep_as_slow(
        &self,
        part: Option<StepPartIndex>,
        ready: &PreparedCall,
        outcome: Outcome,
        end: Instant,
    ) {
        let run = &self.run;
        let request = FinishedRequest {
            step: self.step,
            part,
            at: run.clock.job_time(self.from).unwrap_or_default(),
            latency: end.saturating_duration_since(self.from),
            phases: self.trace.phases(self.from, self.start, end),
            outcome,
        };
        run.extras.slowest.borrow_mut().keep(request, ready, &self.trace);
    }

    /// Counts a request that was dropped while it was open.
    #[cold]
    fn finish_as_interrupted(&mut self) {
        if !self.finish_as_last_try(clock::now()) {
            self.finish(Outcome::Cancelled, None, clock::now());
            if let Some(sampler) = &self.run.sampler {
                sampler.unmeasured(self.step, Unmeasured::Cancelled);
            }
        }
    }

    #[inline(always)]
    fn sample(&self, outcome: Outcome, end: Instant) -> Sample {
        sample_of(&self.trace, outcome, self.from, self.start, end)
    }
}

impl Drop for InFlight {
    #[inline]
    fn drop(&mut self) {
        if self.is_request() {
            self.finish_as_interrupted();
        }
    }
}

/// Measures a request that was due at `from`, and whose last try lasted from `start` to `end`.
#[inline(always)]
fn sample_of(
    trace: &Trace,
    outcome: Outcome,
    from: Instant,
    start: Instant,
    end: Instant,
) -> Sample {
    // After a timeout, the end is a lower bound of the time to first byte.
    let first_byte = trace.final_response_at().or((outcome == Outcome::Timeout).then_some(end));
    let latency = end.saturating_duration_since(from);
    let is_on_time = start == from;
    let service_time = if is_on_time { latency } else { end.saturating_duration_since(start) };

    Sample {
        outcome,
        status: trace.status.get(),
        latency,
        service_time,
        first_byte: first_byte.map(|at| at.min(end).saturating_duration_since(start)),
        connect: trace.connect.get(),
        tls: trace.tls.get(),
        bytes_in: trace.bytes_in.get(),
        bytes_out: trace.bytes_out.get(),
    }
}

#[cfg(test)]
mod tests;
