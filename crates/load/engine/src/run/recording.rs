//! Records the metrics, checks, failure examples, and log lines of a run, with credentials masked.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{Exchange, Screenshot, SeriesIndex};
use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::credentials::Redactor;
use hyperscale_plan::{CheckIndex, StepIndex};
use hyperscale_protocol::Notes;

use super::Run;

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
        self.recorder.borrow_mut().check(check, passed);
        if let Some(sampler) = &self.sampler {
            sampler.check(check, passed);
        }
        if let Some(notes) = notes {
            notes.checks.push((check, passed));
        }
    }

    pub(crate) fn keep_example(&self, example: Exchange, start: Instant) {
        let at = self.clock.job_time(start).unwrap_or_default();
        self.extras.examples.borrow_mut().keep(Exchange { at, ..example });
    }

    /// Keeps an example of a failure that has no request to show, unless there are enough examples.
    pub fn keep_error(&self, step: StepIndex, outcome: Outcome, error: &str, at: Instant) {
        if self.extras.examples.borrow().wants(step, outcome) {
            let example = Exchange {
                step,
                outcome,
                at: Duration::ZERO,
                latency: Duration::ZERO,
                request: String::new(),
                answer: String::new(),
                error: self.redactor().mask_truncated(error.as_bytes(), Exchange::TEXT_BYTES_MAX),
                screenshot: String::new(),
            };
            self.keep_example(example, at);
        }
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
