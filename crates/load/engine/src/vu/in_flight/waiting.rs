//! Reports the time for which a VU has waited for a request.

use std::ops::Range;
use std::time::{Duration, Instant};

use hyperscale_metrics::{Sample, WAIT_MIN, WaitEnd, WaitSource};
use hyperscale_model::Outcome;
use hyperscale_plan::LoadKind;

use super::{InFlight, Registration};
use crate::record::waits::Wait;

impl InFlight {
    /// Notes the end of a request in its VU, and reports the wait if it was long.
    #[inline]
    pub(super) fn note_wait(&self, open: Registration, sample: &Sample, end: Instant) {
        let previous_end = self.waiter.as_ref().and_then(|vu| vu.replace_last_call_end(end));
        if sample.latency >= WAIT_MIN || sample.outcome != Outcome::Ok {
            self.note_slow_or_failed_request(open, sample, previous_end, end);
        } else if let Some(vu) = &self.waiter {
            vu.history().add_ordinary((self.step, open.part), sample.latency);
        }
    }

    #[inline(never)]
    fn note_slow_or_failed_request(
        &self,
        Registration { slot, part }: Registration,
        sample: &Sample,
        previous_end: Option<Instant>,
        end: Instant,
    ) {
        let run = &self.run;
        let name = (self.step, part);
        let success = if sample.outcome == Outcome::Ok { sample.latency } else { Duration::ZERO };
        let Some((time, wait_end)) = self.long_wait(sample, previous_end, end) else {
            if let Some(vu) = &self.waiter {
                vu.history().add_ordinary(name, success);
            }
            return;
        };

        let mut waits = run.extras.waits.borrow_mut();
        let severity = waits.severity(time.end - time.start, wait_end);
        let own_end = run.clock.job_time(end).filter(|_| wait_end != WaitEnd::Interrupted);
        let vus = run.slice.count(run.workflow().load.vus_max().into());
        let vus = u32::try_from(vus).unwrap_or(u32::MAX);
        let order = run.extras.open_requests.borrow().order(slot, own_end, vus);
        let mut neighbors = waits.find_neighbors(severity, order, self.is_load_over(end));
        if let Some(vu) = &self.waiter {
            neighbors.in_vu = vu.history().add_wait(name, success, severity).into();
        }

        let part = part.map(|part| run.recorder.borrow().part_name(part));
        let source = WaitSource { step: Some(self.step), part, is_session: false };
        waits.add(Wait { time, end: wait_end, source, neighbors });
    }

    /// The time in which the target kept the VU waiting, if that is long enough to be reported.
    fn long_wait(
        &self,
        sample: &Sample,
        previous_end: Option<Instant>,
        end: Instant,
    ) -> Option<(Range<Instant>, WaitEnd)> {
        let waits = self.run.extras.waits.borrow();
        let is_long = |length, wait_end| waits.is_long(length, wait_end, Some(self.step));

        let last_success = self.waiter.as_ref().map(|vu| vu.history().last_success());
        if let Some(last_success) = last_success
            && sample.outcome.is_failure()
            && sample.latency < last_success / 2
        {
            let time = end.checked_sub(last_success)?..end;
            return is_long(last_success, WaitEnd::FailedAtOnce)
                .then_some((time, WaitEnd::FailedAtOnce));
        }

        let wait_end = match sample.outcome {
            Outcome::Ok => WaitEnd::Answered,
            Outcome::Cancelled => WaitEnd::Interrupted,
            Outcome::Timeout | Outcome::Dns | Outcome::Connect | Outcome::Tls => {
                WaitEnd::Unanswered
            }
            _ => WaitEnd::Failed,
        };
        // For a stream that is held open, the VU reports only the time in which it listens.
        // Without a lease, VUs wait for the cluster.
        if !is_long(sample.latency, wait_end) || self.is_held || !self.run.lease.is_valid_at(end) {
            return None;
        }
        // A stream that still delivers data is not waiting.
        let is_unfinished = matches!(wait_end, WaitEnd::Unanswered | WaitEnd::Interrupted);
        if is_unfinished && self.trace.is_flowing(end) {
            return None;
        }

        // A VU with concurrent calls has waited only since the last of them ended.
        let from = previous_end.map_or(self.from, |previous| previous.max(self.from));
        // A transfer that uses all of the VU's bandwidth is as fast as the test allows.
        let from = self.link().map_or(from, |link| link.unsaturated_since(from));
        is_long(end.saturating_duration_since(from), wait_end).then_some((from..end, wait_end))
    }

    /// Whether the core has stopped starting iterations.
    fn is_load_over(&self, now: Instant) -> bool {
        let run = &self.run;
        let load = &run.workflow().load;
        match load.kind() {
            // Some VUs finish their iterations before others, at a time that no plan gives.
            LoadKind::Iterations => true,
            LoadKind::Looping | LoadKind::Arrivals => {
                run.is_stopping() || run.clock.load_time(now) >= load.duration()
            }
        }
    }
}
