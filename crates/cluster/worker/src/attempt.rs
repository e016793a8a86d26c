//! The state of one attempt on this worker. An attempt is one execution of a shard of a workflow.
//!
//! ```text
//! Fetching ─► Preparing ─► Prepared ─► Running ─► Ended ─► (removed after all acknowledgments)
//!     └───────────┴────────────┴─────────────────►
//! ```
//!
//! An attempt that is stopped before its start goes directly to `Ended`. An attempt that the worker
//! refuses, or that the leader has closed, is removed in any phase.

use std::time::Duration;

use hyperscale_metrics::WindowStats;
use hyperscale_model::{NodeId, Pressure, SlowWork, Time};
use hyperscale_plan::IterationCounts;
use hyperscale_wire::{Assignment, AttemptEnd, AttemptSummary, StopMode};

use crate::directed_handover::DirectedHandover;
use crate::draws::Draws;
use crate::monitor::ProgressMonitor;
use crate::outbox::Outbox;

#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) assignment: Assignment,
    /// Indexes of the cores that it runs on.
    pub(crate) cores: Vec<u32>,
    /// The manager that sent the last offer, and that serves the plan and the data files.
    pub(crate) offered_by: NodeId,
    pub(crate) phase: Phase,
    /// Set while it is only a standby: the time at which it is dropped.
    pub(crate) standby_until: Option<Time>,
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
    /// Whether a director may set the VUs of its workflow, and end its job.
    pub(crate) is_directed: bool,
    pub(crate) directed_handover: Option<DirectedHandover>,
    /// Whether its workflow has a single iteration, such as `setup()`.
    pub(crate) runs_once: bool,
    /// Maximum number of VUs, once the plan is known.
    pub(crate) vus: u64,
    /// Whether it was stopped because memory is nearly used up.
    pub(crate) was_killed_for_memory: bool,
    pub(crate) start: Option<Start>,
    /// The last time at which it could send load, once it has ended without a hang.
    pub(crate) active_until: Option<Time>,
    pub(crate) draws: Draws,
    /// Whether its load is an arrival rate, which starts iterations on a schedule.
    pub(crate) has_arrivals: bool,
    /// Job time at which its workflow started.
    pub(crate) load_started: Duration,
    /// Load time from which another attempt starts the iterations.
    pub(crate) hands_over_at: Option<Duration>,
    /// The iteration numbers from which another attempt can continue.
    pub(crate) iteration_counts: Option<IterationCounts>,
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

/// The start of an attempt, which relates this worker's clock to the job's time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Start {
    /// By this worker's clock. It may be in the future.
    pub(crate) at: Time,
    /// Time since the start of the job at that instant.
    pub(crate) job_time: Duration,
}

/// A stop that was sent to the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stopping {
    pub(crate) mode: StopMode,
    /// Time at which the worker ends the attempt, even if the engine has not.
    pub(crate) deadline: Time,
}

impl Attempt {
    pub(crate) fn new(assignment: Assignment, cores: Vec<u32>, offered_by: NodeId) -> Self {
        let draws = Draws::new(&assignment);

        Self {
            assignment,
            cores,
            offered_by,
            phase: Phase::Fetching,
            standby_until: None,
            outbox: Outbox::default(),
            pressure: Pressure::None,
            leaders_pressure: Pressure::None,
            monitor: ProgressMonitor::default(),
            was_stopped_by_leader: false,
            is_moving: false,
            is_directed: false,
            directed_handover: None,
            runs_once: false,
            vus: 0,
            was_killed_for_memory: false,
            start: None,
            active_until: None,
            draws,
            has_arrivals: false,
            load_started: Duration::ZERO,
            hands_over_at: None,
            iteration_counts: None,
            load_sent: Duration::ZERO,
        }
    }

    /// The job time, once the attempt has started.
    pub(crate) fn job_time(&self, now: Time) -> Option<Duration> {
        let start = self.start.filter(|start| now >= start.at)?;
        Some(start.job_time + now.since(start.at))
    }

    /// Removes the stopped VU time after the leader's stop from the window with this number.
    pub(crate) fn trim_stopped_vu_time(&self, now: Time, number: u64, stats: &mut WindowStats) {
        let Some(handover) = self.directed_handover else { return };
        let Some(load) = &mut stats.load else { return };

        let length = self.assignment.window;
        let start = length.saturating_mul(u32::try_from(number).unwrap_or(u32::MAX));
        // The last window of an attempt is reported before its time is over.
        let end = start.saturating_add(length).min(self.job_time(now).unwrap_or_default());
        load.stopped_vu_time = handover.missing_vu_time(load.stopped_vu_time, start..end);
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

    /// Number of cores that it occupies. They are free as soon as it ends.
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
            Phase::Running { stopping } => stopping.map(|stopping| stopping.deadline),
            Phase::Fetching | Phase::Preparing | Phase::Prepared | Phase::Ended { .. } => None,
        }
    }

    pub(crate) const fn is_standby(&self) -> bool {
        self.standby_until.is_some()
    }

    pub(crate) const fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running { .. })
    }

    /// Whether the engine holds the attempt, and so must receive the commands for it.
    pub(crate) const fn is_known_to_engine(&self) -> bool {
        matches!(self.phase, Phase::Preparing | Phase::Prepared | Phase::Running { .. })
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

    /// Time at which a delta or the end must next be sent. `Time::ZERO` means immediately.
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
