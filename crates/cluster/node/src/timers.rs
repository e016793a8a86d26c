//! Configurable timers of a node, and their validation.

use std::time::Duration;

use crate::error::NodeError;

const WINDOW_MIN: Duration = Duration::from_millis(50);
const WINDOW_MAX: Duration = Duration::from_secs(60);
const RENEWAL_MIN: Duration = Duration::from_millis(100);

/// Interval of a leader's heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(250);

/// Minimum time before an absent voter is replaced.
const REAP_MIN: Duration = Duration::from_secs(10);

/// Workers give up no attempt that has made progress within this time.
const JOB_SILENCE_MIN: Duration = Duration::from_secs(5);

/// With a shorter limit, a core that is merely busy would count as hung.
const CORE_SILENCE_MIN: Duration = Duration::from_secs(3);

/// A shorter limit would leave no time to report the last metrics of a stopped attempt.
const STOP_LIMIT_MIN: Duration = Duration::from_secs(1);

/// Timers that can be set. All nodes of a cluster should have the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timers {
    /// Length of a metrics window. Shorter windows give more detail and cost more messages.
    pub window: Duration,
    /// Maximum time for which a worker sends load without contact to its leader. A longer lease
    /// bridges longer failovers; a shorter one moves the load of a dead worker sooner.
    pub execution_lease: Duration,
    /// Interval at which a worker renews its lease.
    pub renewal: Duration,
    /// Time for which a leader's authority outlives its last contact with a majority.
    pub leader_lease: Duration,
    /// Minimum election timeout; the maximum is twice as long.
    pub election: Duration,
    /// Retention time of finished jobs.
    pub retention: Duration,
    /// Maximum time from the request to leave until a worker leaves.
    pub drain: Duration,
    /// Maximum time from a stop to the end of all load of an attempt.
    pub stop_limit: Duration,
    /// Time without a heartbeat after which a load thread counts as hung.
    pub core_silence: Duration,
    /// Time without progress after which a worker loses an attempt.
    pub job_silence: Duration,
    /// Time after which a spare replaces an absent voter; never if unset.
    pub reap_voters_after: Option<Duration>,
}

/// The timers that the ledger uses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LedgerTimers {
    pub(crate) election: Duration,
    pub(crate) leader_lease: Duration,
    pub(crate) heartbeat: Duration,
}

impl LedgerTimers {
    /// For a ledger that can never have a second member. Its only voter elects itself at once, and
    /// commits without waiting, so timers merely wake the process. The consensus library ticks
    /// about ten times per election timeout.
    pub(crate) const WITHOUT_PEERS: Self = Self {
        election: Duration::from_secs(60),
        leader_lease: Duration::from_secs(120),
        heartbeat: Duration::from_secs(15),
    };
}

impl Timers {
    /// The default values.
    pub const DEFAULT: Self = Self {
        window: Duration::from_secs(1),
        execution_lease: Duration::from_secs(10),
        renewal: Duration::from_secs(1),
        leader_lease: Duration::from_secs(2),
        election: Duration::from_secs(1),
        retention: Duration::from_secs(300),
        drain: Duration::from_secs(60),
        stop_limit: Duration::from_secs(30),
        core_silence: Duration::from_secs(10),
        job_silence: Duration::from_secs(10),
        reap_voters_after: None,
    };

    pub(crate) const fn ledger(&self) -> LedgerTimers {
        LedgerTimers {
            election: self.election,
            leader_lease: self.leader_lease,
            heartbeat: HEARTBEAT,
        }
    }

    /// Checks that the timers are consistent.
    ///
    /// # Errors
    ///
    /// Lists each violated inequality, with names and values.
    pub fn check(&self) -> Result<(), NodeError> {
        let Self { window, retention, .. } = *self;
        let mut violations = Vec::new();

        if !(WINDOW_MIN..=WINDOW_MAX).contains(&window) {
            violations.push(format!(
                "window must be between {WINDOW_MIN:?} and {WINDOW_MAX:?}, but is {window:?}"
            ));
        }
        self.check_failover_timers(&mut violations);
        if retention < 2 * window {
            violations.push(format!(
                "retention must be at least 2 × window, but {retention:?} < 2 × {window:?}"
            ));
        }
        self.check_timeouts(&mut violations);

        if violations.is_empty() {
            return Ok(());
        }
        Err(NodeError::Config(format!("invalid timers: {}", violations.join("; "))))
    }

    /// Checks that a leader survives a late heartbeat, and that load survives a change of leader.
    fn check_failover_timers(&self, violations: &mut Vec<String>) {
        let Self { execution_lease, renewal, leader_lease, election, .. } = *self;

        if renewal < RENEWAL_MIN {
            violations
                .push(format!("renewal must be at least {RENEWAL_MIN:?}, but is {renewal:?}"));
        }
        if election < 3 * HEARTBEAT {
            violations.push(format!(
                "election must be at least 3 × heartbeat, but {election:?} < 3 × {HEARTBEAT:?}"
            ));
        }
        if leader_lease < 2 * HEARTBEAT {
            violations.push(format!(
                "leader_lease must be at least 2 × heartbeat, but {leader_lease:?} < 2 × \
                 {HEARTBEAT:?}"
            ));
        }

        // The worst failover takes the old leader's lease, the longest election timeout, and one
        // renewal interval each before and after them. A worker's lease must outlast all of that.
        let worst_failover = leader_lease + 2 * election + 2 * renewal;
        if execution_lease <= worst_failover {
            violations.push(format!(
                "execution_lease must be greater than leader_lease + 2 × election + 2 × \
                 renewal, but {execution_lease:?} ≤ {leader_lease:?} + 2 × {election:?} + 2 × \
                 {renewal:?} = {worst_failover:?}"
            ));
        }
    }

    /// Checks the minimum of each timeout after which an attempt, a core, or a voter is given up.
    fn check_timeouts(&self, violations: &mut Vec<String>) {
        let Self { stop_limit, core_silence, job_silence, reap_voters_after, .. } = *self;

        if stop_limit < STOP_LIMIT_MIN {
            violations.push(format!(
                "stop_limit must be at least {STOP_LIMIT_MIN:?}, but is {stop_limit:?}"
            ));
        }

        if core_silence < CORE_SILENCE_MIN {
            violations.push(format!(
                "core_silence must be at least {CORE_SILENCE_MIN:?}, so that busy cores do not \
                 count as hung, but is {core_silence:?}"
            ));
        }

        if job_silence < JOB_SILENCE_MIN {
            violations.push(format!(
                "job_silence must be at least {JOB_SILENCE_MIN:?}, but is {job_silence:?}"
            ));
        }

        if let Some(reap_after) = reap_voters_after
            && reap_after < REAP_MIN
        {
            violations.push(format!(
                "reap_voters_after must be at least {REAP_MIN:?}, so that restarting nodes do \
                 not count as lost, but is {reap_after:?}"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_gate::GateConfig;
    use hyperscale_ledger::LedgerConfig;
    use hyperscale_manager::ManagerConfig;
    use hyperscale_model::{DatacenterId, Incarnation, NodeId, WallTime};
    use hyperscale_worker::WorkerConfig;

    use super::*;

    #[test]
    fn cfg_01_the_defaults_fit_and_are_those_of_the_roles() {
        let timers = Timers::DEFAULT;
        let manager = ManagerConfig::new(NodeId(1), DatacenterId::from("eu"), WallTime(0));
        let (gate, worker) = (
            GateConfig::new(NodeId(1), Incarnation(1), WallTime(0), [0; 32]),
            WorkerConfig::new(1),
        );
        let ledger = LedgerConfig::new(NodeId(1));

        timers.check().unwrap();

        let theirs = Timers {
            window: gate.window,
            execution_lease: manager.execution_lease,
            renewal: worker.renewal,
            leader_lease: manager.leader_lease,
            election: ledger.election,
            retention: gate.retention,
            drain: worker.drain_limit,
            stop_limit: worker.stop_limit,
            core_silence: hyperscale_engine::EngineConfig::new(1).core_silence,
            job_silence: manager.job_silence,
            reap_voters_after: gate.reap_voters_after,
        };
        assert_eq!(timers, theirs);
        assert_eq!(manager.stop_limit, timers.stop_limit);
        assert_eq!((ledger.leader_lease, ledger.heartbeat), (timers.leader_lease, HEARTBEAT));
    }

    #[test]
    fn cfg_02_a_lease_shorter_than_the_worst_failover_is_refused_with_the_sum() {
        let short = Timers { execution_lease: Duration::from_secs(6), ..Timers::DEFAULT };

        let error = short.check().unwrap_err().to_string();

        assert!(error.contains("6s ≤ 2s + 2 × 1s + 2 × 1s = 6s"), "{error}");
        assert!(error.contains("execution_lease must be greater than leader_lease"), "{error}");
    }

    #[test]
    fn cfg_02_all_violations_are_reported_together() {
        let bad = Timers {
            window: Duration::from_secs(200),
            renewal: Duration::ZERO,
            election: Duration::from_millis(1),
            leader_lease: Duration::from_millis(1),
            execution_lease: Duration::ZERO,
            ..Timers::DEFAULT
        };

        let error = bad.check().unwrap_err().to_string();

        for name in [
            "window must",
            "renewal must",
            "election must",
            "leader_lease must",
            "execution_lease must",
        ] {
            assert!(error.contains(name), "{name} is missing in: {error}");
        }
        assert!(error.contains("retention must"), "{error}");
    }
}
