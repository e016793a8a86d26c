//! Records the metrics, checks, failure examples, and log lines of a run, with credentials masked.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{ErrorGroup, ErrorRow, Exchange, Screenshot, SeriesIndex, StepPartIndex};
use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::credentials::Redactor;
use hyperscale_plan::{CheckIndex, StepIndex};
use hyperscale_protocol::{Notes, Trace};

use super::Run;
use crate::record::examples::{Diagnosis, Disposition};
use crate::record::failed_call::{Evidence, FailedCall};

impl Run {
    /// Runs `count`, and attributes all that it records to the window that contains `due`.
    #[inline]
    pub fn in_window_of<T>(&self, due: Instant, count: impl FnOnce() -> T) -> T {
        // `None` selects the open window, which is the usual case and needs no division.
        let window = self.extras.window.get().filter(|open| !open.contains(due));
        let previous =
            self.recorder.borrow_mut().set_due_window(window.map(|open| open.number_of(due)));

        let result = count();
        self.recorder.borrow_mut().set_due_window(previous);
        result
    }

    /// Notes that a response must not wait for the core, because the test measures the time around
    /// it, or because another request follows at once.
    #[inline]
    pub fn note_urgent_response(&self) {
        self.extras.responses.note_urgent();
    }

    /// Records a value, if the test records the metric. Gauges need [`Self::record_now`].
    pub fn record(&self, series: Option<SeriesIndex>, value: f64) {
        if let Some(series) = series {
            self.recorder.borrow_mut().record(series, Duration::ZERO, value);
        }
    }

    /// Records a value of a custom metric or a protocol metric, with the current time and as a
    /// sample.
    pub fn record_now(&self, series: SeriesIndex, value: f64) {
        let job_time = self.clock.job_time(clock::now()).unwrap_or_default();
        self.recorder.borrow_mut().record(series, job_time, value);
        if let Some(sampler) = &self.sampler {
            sampler.value(&self.recorder.borrow(), series, value);
        }
    }

    /// Counts the result of a check, and adds it to the VU's transcript notes, if given.
    pub fn count_check(&self, notes: Option<&mut Notes>, check: CheckIndex, passed: bool) {
        match &mut *self.extras.held_checks.borrow_mut() {
            Some(held) => held.push((check, passed)),
            None => self.record_check(check, passed),
        }
        if let Some(notes) = notes {
            notes.checks.push((check, passed));
        }
    }

    #[inline]
    pub(crate) fn record_check(&self, check: CheckIndex, passed: bool) {
        self.recorder.borrow_mut().check(check, passed);
        if let Some(sampler) = &self.sampler {
            sampler.check(check, passed);
        }
    }

    /// Finds the signature of a failed try, and keeps the try as an example if one is due.
    #[cold]
    pub(crate) fn diagnose(&self, call: &FailedCall<'_>, disposition: Disposition) -> Diagnosis {
        // The test may log the response, which can repeat the credentials of this request. So the
        // redactor needs the request even if no example is kept.
        if let Evidence::Exchange(request, _) = call.evidence {
            let mut text = request.unmasked_text(Exchange::TEXT_BYTES_MAX);
            // The credentials in its path get a label, by which the redactor recognizes them.
            let (_, url) = request.method_and_url().unwrap_or_default();
            for value in self.extras.credentials.in_paths(&self.work).values(call.group.step, url) {
                text.extend(format!("\n?token={value}").bytes());
            }
            self.extras.credentials.last_failed_request.replace(text);
        }

        let at = self.clock.job_time(call.end).unwrap_or_default();
        let mut diagnosis =
            self.extras.examples.borrow_mut().diagnose(call, disposition, at, || self.redactor());

        // A retried try needs a row too, because it counts if no later try completes.
        if disposition != Disposition::Unsent {
            diagnosis.log_row = self.row_for_failure(call, &diagnosis.cause.text);
        }
        diagnosis
    }

    /// Adds a failed request to the errors table, and to the log of failed requests.
    #[cold]
    pub(crate) fn count_error(&self, diagnosis: &Diagnosis, due: Instant) {
        // The window only serves to leave out the warm-up. Other tests save the memory for it.
        let due_window = match self.extras.window.get() {
            Some(open) if !self.plan().run.warmup.is_zero() => open.number_of(due),
            Some(_) | None => 0,
        };

        let Diagnosis { group, cause, example, at_ms, log_row } = diagnosis.clone();
        if let Some(log_row) = log_row {
            self.log_failure(&log_row);
        }

        let row = ErrorRow::single(group, cause, example, due_window, at_ms);
        self.extras.errors.borrow_mut().add(row);
    }

    /// Counts a request that has no latency, and was due at `due`. If it has failed, `message` says
    /// why. The request may follow the message after a NUL, so that its credentials can be masked.
    pub fn count_untimed(
        &self,
        step: StepIndex,
        part: Option<StepPartIndex>,
        outcome: Outcome,
        message: &str,
        due: Instant,
    ) {
        self.in_window_of(due, || self.recorder.borrow_mut().untimed(step, part, outcome));
        if !outcome.is_failure() {
            return;
        }

        let now = clock::now();
        let part = part.map(|part| self.recorder.borrow().part_name(part));
        let (message, evidence) = Evidence::split_message(message);
        let trace = Trace::of(step);
        let call = FailedCall {
            group: ErrorGroup { step, part, outcome },
            message,
            named_cause: None,
            evidence,
            trace: &trace,
            start: now,
            end: now,
        };
        self.count_error(&self.diagnose(&call, Disposition::Final), due);
    }

    /// Sends a screenshot to the gate, unless its path has one. False if a job has no room for it.
    pub fn save_screenshot(&self, screenshot: Screenshot) -> bool {
        self.extras.screenshots.borrow_mut().keep(screenshot)
    }

    /// Writes a line to the transcript or the worker's log. Lines beyond a rate limit are dropped.
    pub fn log(&self, line: &str) {
        let shows_credentials =
            self.policy.prints_undeclared_credentials && self.transcript().is_some();
        let masked = |bytes_max| {
            if shows_credentials {
                self.work.secrets.mask_truncated(line.as_bytes(), bytes_max)
            } else {
                self.redactor().mask_truncated(line.as_bytes(), bytes_max)
            }
        };
        self.log.write(&self.work, self.transcript(), masked);
    }

    /// Masks a fetched token from now on. It is added while a request is sent, so a redactor cannot
    /// learn it from that request.
    pub fn mask_authorization(&self, header: &Rc<str>) {
        self.extras.credentials.add_authorization(header);
    }

    /// Returns a redactor for text that leaves this core.
    pub fn redactor(&self) -> Redactor {
        self.extras.credentials.redactor(&self.work)
    }
}
