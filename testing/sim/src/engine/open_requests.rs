//! An attempt's requests in flight at the modeled target. As in the real engine, a request is
//! counted at its start, and at its end in the window in which it was due.

use std::time::Duration;

use hyperscale_metrics::{Recorder, RequestProgress, Sample};
use hyperscale_model::{Outcome, ShardId, Time};
use hyperscale_plan::StepIndex;

use crate::target::{LoggedRequest, Route};

/// An iteration, which sends the requests of all its steps at once.
#[derive(Debug)]
struct Iteration {
    began: Time,
    window: u64,
    open: Vec<LoggedRequest>,
}

#[derive(Debug)]
pub(crate) struct OpenRequests {
    route: Route,
    shard: ShardId,
    /// The oldest first.
    iterations: Vec<Iteration>,
}

impl OpenRequests {
    pub(crate) const fn new(route: Route, shard: ShardId) -> Self {
        Self { route, shard, iterations: Vec::new() }
    }

    pub(crate) const fn route(&self) -> &Route {
        &self.route
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.iterations.is_empty()
    }

    /// The number of open requests, and the age of the oldest.
    pub(crate) fn open(&self, now: Time) -> (u32, Duration) {
        let count: usize = self.iterations.iter().map(|iteration| iteration.open.len()).sum();
        let oldest =
            self.iterations.first().map_or(Duration::ZERO, |iteration| now - iteration.began);
        (u32::try_from(count).unwrap_or(u32::MAX), oldest)
    }

    pub(crate) fn start(
        &mut self,
        recorder: &mut Recorder,
        steps: &[StepIndex],
        began: Time,
        window: u64,
    ) {
        steps.iter().for_each(|&step| recorder.start(step, None));
        let open = steps.iter().map(|&step| self.route.send(began, self.shard, step)).collect();
        self.iterations.push(Iteration { began, window, open });
    }

    /// Counts the requests and iterations that have ended.
    pub(crate) fn finish(&mut self, recorder: &mut Recorder, now: Time) {
        self.iterations.retain_mut(|Iteration { began, window, open }| {
            recorder.set_due_window(Some(*window));
            for ended in open.extract_if(.., |request| *began + request.latency <= now) {
                recorder.request(ended.step, &sample(ended.outcome, ended.latency));
            }
            if open.is_empty() {
                recorder.iteration(false);
            }
            !open.is_empty()
        });
        recorder.set_due_window(None);
    }

    /// Cancels everything that is still in flight.
    pub(crate) fn cut(&mut self, recorder: &mut Recorder, now: Time) {
        self.finish(recorder, now);
        for Iteration { began, window, open } in self.iterations.drain(..) {
            recorder.set_due_window(Some(window));
            for request in open {
                recorder.request(request.step, &sample(Outcome::Cancelled, now - began));
                recorder.interrupted_request(
                    request.step,
                    None,
                    RequestProgress::Silent,
                    now - began,
                );
            }
            recorder.iteration(true);
        }
        recorder.set_due_window(None);
    }
}

/// The measurements of a request, with arbitrary sizes.
pub(super) fn sample(outcome: Outcome, latency: Duration) -> Sample {
    let status = match outcome {
        Outcome::Ok => Some(200),
        Outcome::Http5xx => Some(500),
        _ => None,
    };
    Sample {
        outcome,
        status,
        latency,
        service_time: latency,
        first_byte: None,
        connect: None,
        tls: None,
        bytes_in: 10,
        bytes_out: 20,
    }
}
