//! Job time: the time since the start of a job, which is the unit of most times in the ledger.
//!
//! The wall clocks of managers may differ. So the leader that starts a part keeps a monotonic job
//! clock, and a later leader learns the time from the reports of workers. The wall clock is the
//! last resort.

use std::time::Duration;

use hyperscale_model::{JobClock, PartId, Time, WallTime};

use crate::state::Attempt;
use crate::{Leadership, Manager};

impl Manager {
    pub(crate) fn wall_time(&self, now: Time) -> WallTime {
        WallTime(self.config.wall_at_zero.0 + now.as_nanos() / 1_000_000)
    }

    /// The job time of a part; `None` until its start is committed.
    pub(crate) fn elapsed(&self, now: Time, id: PartId) -> Option<Duration> {
        let started = self.state.parts.get(&id)?.started?;
        if let Some(known) = self.job_time(now, id) {
            return Some(known);
        }
        // Fall back to the wall clock, which may differ from that of the leader that started it.
        Some(match started.0.checked_sub(self.config.wall_at_zero.0) {
            Some(millis) => now.since(Time::from_millis(millis)),
            None => {
                let before = self.config.wall_at_zero.0 - started.0;
                now.since(Time::ZERO) + Duration::from_millis(before)
            }
        })
    }

    /// The job time of a part, if this leader started the part or has a worker's report of it.
    pub(crate) fn job_time(&self, now: Time, id: PartId) -> Option<Duration> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        Some(leading.job_clocks.get(&id)?.read(now))
    }

    /// Time until the job clock of a part starts. Its workflows are prepared meanwhile.
    pub(crate) fn until_start(&self, now: Time, id: PartId) -> Duration {
        let Leadership::Leading(leading) = &self.leadership else { return Duration::ZERO };
        leading.job_clocks.get(&id).map_or(Duration::ZERO, |clock| clock.until_start(now))
    }

    /// The job time by which a stop requested now must have ended all load.
    pub(crate) fn stop_ends_by(&self, now: Time, part: PartId) -> Duration {
        self.elapsed(now, part).unwrap_or_default() + self.config.stop_limit
    }

    /// Whether the part has no job clock yet, and a worker that could report one has not reported
    /// to this leader.
    pub(crate) fn awaits_job_clock(&self, part: PartId) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        let open = self.state.open_attempts_of(part);
        let is_silent = |attempt: &Attempt| {
            let view = self.workers.get(&attempt.worker);
            attempt.started.is_some() && view.is_none_or(|view| view.last_granted.is_none())
        };
        !leading.job_clocks.contains_key(&part) && open.into_iter().any(|(_, a)| is_silent(a))
    }

    /// Sets the job clock from the wall clock if no worker can report it. Later reports would only
    /// echo this leader's own time, with a delay.
    pub(crate) fn ensure_job_clock(&mut self, now: Time, part: PartId) {
        if self.job_time(now, part).is_some() || self.awaits_job_clock(part) {
            return;
        }
        let Some(elapsed) = self.elapsed(now, part) else { return };
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.job_clocks.insert(part, JobClock::new(now, elapsed));
        }
    }
}
