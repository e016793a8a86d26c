//! An attempt on this worker.
//!
//! ```text
//! Fetching ─► Preparing ─► Prepared ─► Running ─► Ended ─► (removed after all acknowledgments)
//!     └───────────┴────────────┴─────────────────►
//! ```

use std::time::Duration;

use hyperscale_model::{NodeId, Pressure, SlowWork, Time};
use hyperscale_wire::{Assignment, AttemptEnd, AttemptSummary, StopMode};

use crate::draws::Draws;
use crate::monitor::ProgressMonitor;
use crate::outbox::Outbox;

#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) assignment: Assignment,
    pub(crate) cores: Vec<u32>,
    pub(crate) offered_by: NodeId,
    pub(crate) phase: Phase,
    pub(crate) outbox: Outbox,
    /// Backpressure from the acknowledgments of its deltas. It is per attempt, because jobs have
    /// different gates.
    pub(crate) pressure: Pressure,
    /// Backpressure that the leader has ordered.
    pub(crate) leaders_pressure: Pressure,
    pub(crate) monitor: ProgressMonitor,
    pub(crate) was_stopped_by_leader: bool,
    /// Set once it hands over because its leader moves its load.
    pub(crate) is_moving: bool,
    pub(crate) runs_once: bool,
    /// Maximum number of VUs, once the plan is known.
    pub(crate) vus: u64,
    /// Whether it was stopped because memory is nearly used up.
    pub(crate) is_too_large: bool,
    /// Its start by this worker's clock, and the job time at that instant.
    pub(crate) start: Option<(Time, Duration)>,
    pub(crate) draws: Draws,
    pub(crate) has_arrivals: bool,
    /// Job time at which its workflow started.
    pub(crate) load_started: Duration,
    /// Load time from which another attempt starts the iterations.
    pub(crate) hands_over_at: Option<Duration>,
    /// Load time that it had reached at the last steering change. A pause begins before that.
    pub(crate) load_sent: Duration,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Phase {
    /// Waiting for its plan or data.
    Fetching,
    /// The engine is preparing it.
    Preparing,
    /// Waiting for the start command.
    Prepared,
    /// The engine is running it.
    Running { stopping: Option<Stopping> },
    /// Ended; its deltas or its end may still be unacknowledged.
    Ended { summary: AttemptSummary, sent_at: Option<Time>, is_acknowledged: bool },
}

/// A stop that was sent to the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stopping {
    pub(crate) mode: StopMode,
    /// Time at which the worker ends the attempt, even if the engine has not.
    pub(crate) by: Time,
}

impl Attempt {
    pub(crate) fn new(assignment: Assignment, cores: Vec<u32>, offered_by: NodeId) -> Self {
        let phase = Phase::Fetching;
        let outbox = Outbox::default();
        let draws = Draws::new(&assignment);
        Self {
            assignment,
            cores,
            offered_by,
            phase,
            outbox,
            pressure: Pressure::None,
            leaders_pressure: Pressure::None,
            monitor: ProgressMonitor::default(),
            was_stopped_by_leader: false,
            is_moving: false,
            runs_once: false,
            vus: 0,
            is_too_large: false,
            start: None,
            draws,
            has_arrivals: false,
            load_started: Duration::ZERO,
            hands_over_at: None,
            load_sent: Duration::ZERO,
        }
    }

    /// The job time, once the attempt has started.
    pub(crate) fn job_time(&self, now: Time) -> Option<Duration> {
        let (at, job) = self.start.filter(|(at, _)| now >= *at)?;
        Some(job + now.since(at))
    }

    /// Its current work, if that qualifies for a deadline extension. A stopping attempt never does.
    pub(crate) const fn slow_work(&self) -> Option<SlowWork> {
        match self.phase {
            Phase::Fetching => Some(SlowWork::Data),
            Phase::Preparing => Some(SlowWork::Vus),
            Phase::Running { stopping: None } if self.runs_once => Some(SlowWork::Once),
            Phase::Prepared | Phase::Running { .. } | Phase::Ended { .. } => None,
        }
    }

    pub(crate) fn held_cores(&self) -> u32 {
        match self.phase {
            Phase::Fetching | Phase::Preparing | Phase::Prepared | Phase::Running { .. } => {
                self.assignment.cores
            }
            Phase::Ended { .. } => 0,
        }
    }

    /// The stop deadline, while it is stopping.
    pub(crate) fn stop_deadline(&self) -> Option<Time> {
        match self.phase {
            Phase::Running { stopping } => stopping.map(|stopping| stopping.by),
            Phase::Fetching | Phase::Preparing | Phase::Prepared | Phase::Ended { .. } => None,
        }
    }

    pub(crate) const fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running { .. })
    }

    /// Whether it is running and not stopping.
    pub(crate) fn runs_normally(&self) -> bool {
        matches!(self.phase, Phase::Running { stopping: None })
    }

    /// Call this after the leader or link changed, because sent messages may have been lost.
    pub(crate) fn resend_all(&mut self) {
        self.outbox.resend_all();
        if let Phase::Ended { sent_at, .. } = &mut self.phase {
            *sent_at = None;
        }
    }

    /// Returns how it ended, the first time that its end is acknowledged.
    pub(crate) fn on_end_acknowledged(&mut self) -> Option<AttemptEnd> {
        match &mut self.phase {
            Phase::Ended { summary, is_acknowledged, .. } => {
                let was_acknowledged = std::mem::replace(is_acknowledged, true);
                (!was_acknowledged).then(|| summary.end.clone())
            }
            Phase::Fetching | Phase::Preparing | Phase::Prepared | Phase::Running { .. } => None,
        }
    }

    /// Whether its end and all its deltas are acknowledged.
    pub(crate) fn is_fully_acknowledged(&self) -> bool {
        matches!(self.phase, Phase::Ended { is_acknowledged: true, .. }) && self.outbox.is_empty()
    }

    pub(crate) fn next_resend(&self, resend: Duration) -> Option<Time> {
        let end = match &self.phase {
            Phase::Ended { sent_at, is_acknowledged: false, .. } => {
                Some(sent_at.map_or(Time::ZERO, |sent_at| sent_at + resend))
            }
            Phase::Ended { .. }
            | Phase::Fetching
            | Phase::Preparing
            | Phase::Prepared
            | Phase::Running { .. } => None,
        };
        [end, self.outbox.next_resend(resend)].into_iter().flatten().min()
    }
}
