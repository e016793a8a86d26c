//! Job time: the time since the start of a job. Most times in the ledger are job times.
//!
//! The wall clocks of managers may differ. So the leader that starts a part keeps a monotonic job
//! clock, and a later leader learns the time from the reports of workers. The wall clock is the
//! last resort.

use std::time::Duration;

use hyperscale_model::{JobClock, PartId, Time, WallTime};

use crate::{Leadership, Manager};

impl Manager {
    /// Converts this node's monotonic time to wall-clock time, which counts milliseconds.
    pub(crate) fn wall_time(&self, now: Time) -> WallTime {
        WallTime(self.config.wall_at_zero.0 + now.as_nanos() / 1_000_000)
    }

    /// The job time of a part; `None` until its start is committed.
    pub(crate) fn elapsed(&self, now: Time, id: PartId) -> Option<Duration> {
        let WallTime(part_started_ms) = self.state.parts.get(&id)?.started?;
        if let Some(job_time) = self.job_time(now, id) {
            return Some(job_time);
        }

        // Fall back to the wall clock, which may differ from that of the leader that started the
        // part. A `Time` cannot be earlier than the start of this node.
        let WallTime(node_started_ms) = self.config.wall_at_zero;
        if part_started_ms >= node_started_ms {
            Some(now.since(Time::from_millis(part_started_ms - node_started_ms)))
        } else {
            Some(now.since(Time::ZERO) + Duration::from_millis(node_started_ms - part_started_ms))
        }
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
        if leading.job_clocks.contains_key(&part) {
            return false;
        }

        self.state.open_attempts_of(part).any(|(_, attempt)| {
            let worker = self.workers.get(&attempt.worker);
            attempt.started.is_some() && worker.is_none_or(|worker| worker.last_granted.is_none())
        })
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
