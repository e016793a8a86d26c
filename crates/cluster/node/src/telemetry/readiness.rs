//! Liveness and readiness of a process, for an orchestrator's probes.
//!
//! A rolling restart stops the next node as soon as the last one is ready. So a voter is ready only
//! when the cluster can do without any other: it has caught up, and the nodes that rely on its
//! peers have links to it too.
//!
//! Each role reports from its own loop. Probes only read the reports, so they cost the roles
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_ledger::Freshness;
use hyperscale_model::{NodeId, OverloadState, OwnHealth, Role, Time};

/// Maximum time between two reports of an idle role.
pub(crate) const REPORT_EVERY: Duration = Duration::from_millis(500);
/// A role that has not reported for this long hangs.
const STALLED_AFTER: Duration = Duration::from_secs(10);
/// Maximum time to wait for the nodes that peers are linked to. Some may have left, or lack a
/// route.
const AWAITED_FOR: Duration = Duration::from_secs(10);

/// Reason why a role is not ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain them")]
pub enum Unready {
    #[error("is starting")]
    Starting,
    #[error("does not respond")]
    Stalled,
    #[error("has a load thread that hangs, and needs a restart")]
    HungCore,
    #[error("is draining")]
    Draining,
    #[error("has not found its own address in the list of all voters")]
    Unlisted,
    #[error("waits for all voters, to create the ledger")]
    NoLedger,
    #[error("reaches {reached} of {voters} voters, which is not a majority")]
    NoQuorum { reached: usize, voters: usize },
    #[error("is a spare without a vote")]
    Spare,
    #[error("has no leader")]
    NoLeader,
    #[error("is catching up with the ledger")]
    CatchingUp,
    #[error("waits for links to {nodes} nodes that its peers are linked to")]
    Linking { nodes: usize },
    #[error("is not registered with a leading manager")]
    Unregistered,
    #[error("has no memory or no working core left for new load")]
    Exhausted,
    #[error("is overloaded")]
    Overloaded,
    #[error("makes no progress with some of its load")]
    NoProgress,
}

/// A role that fails a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the {role} {why}")]
#[expect(missing_docs, reason = "the message explains them")]
pub struct ProbeError {
    pub role: Role,
    pub why: Unready,
}

/// The facts on which the readiness of a gate or manager depends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct VoterStatus {
    pub(crate) is_leaving: bool,
    /// The node may not create a ledger, because it has not found itself in its list of voters.
    pub(crate) is_unlisted: bool,
    /// Zero until the ledger exists.
    pub(crate) voters: usize,
    /// Voters with a link, and this node if it votes.
    pub(crate) reached: usize,
    pub(crate) votes: bool,
    /// Whether the ledger has a leader, and this node has caught up with it.
    pub(crate) freshness: Freshness,
    /// The role has committed what it needs to act: a gate its session, a leader its fencing token.
    pub(crate) takes_part: bool,
    /// The number of nodes that peers are linked to, and that this node still waits for.
    pub(crate) awaited: usize,
}

/// The health that a role reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HealthReport {
    pub(crate) readiness: Result<(), Unready>,
    /// The role is linked to a majority of voters, and they have a leader. False for a worker.
    pub(crate) has_quorum: bool,
    /// A voter keeps up with its ledger; all attempts of a worker make progress.
    pub(crate) is_progressing: bool,
    /// A worker without load has a core that only a restart can bring back.
    pub(crate) has_hung_core: bool,
}

impl VoterStatus {
    pub(crate) fn report(self) -> HealthReport {
        let has_quorum = self.has_majority() && self.freshness != Freshness::Leaderless;
        HealthReport {
            readiness: self.readiness(),
            has_quorum,
            is_progressing: has_quorum && self.freshness != Freshness::Behind,
            has_hung_core: false,
        }
    }

    const fn has_majority(self) -> bool {
        self.reached > self.voters / 2
    }

    /// Returns the most basic reason why the voter is not ready, because it causes the later ones.
    fn readiness(self) -> Result<(), Unready> {
        let Self { voters, reached, freshness, .. } = self;
        if self.is_leaving {
            Err(Unready::Draining)
        } else if voters == 0 {
            Err(if self.is_unlisted { Unready::Unlisted } else { Unready::NoLedger })
        } else if !self.has_majority() {
            Err(Unready::NoQuorum { reached, voters })
        } else if !self.votes {
            Err(Unready::Spare)
        } else if freshness == Freshness::Leaderless {
            Err(Unready::NoLeader)
        } else if freshness == Freshness::Behind || !self.takes_part {
            Err(Unready::CatchingUp)
        } else if self.awaited > 0 {
            Err(Unready::Linking { nodes: self.awaited })
        } else {
            Ok(())
        }
    }
}

impl HealthReport {
    pub(crate) const STARTING: Self = Self::unready(Unready::Starting);

    const fn unready(why: Unready) -> Self {
        Self { readiness: Err(why), has_quorum: false, is_progressing: true, has_hung_core: false }
    }

    pub(crate) const fn of_worker(
        is_draining: bool,
        is_registered: bool,
        health: OwnHealth,
    ) -> Self {
        let readiness = if is_draining {
            Err(Unready::Draining)
        } else if !is_registered {
            Err(Unready::Unregistered)
        } else if !health.is_ready {
            Err(Unready::Exhausted)
        } else if matches!(health.overload, OverloadState::Overloaded) {
            Err(Unready::Overloaded)
        } else if !health.is_progressing {
            Err(Unready::NoProgress)
        } else {
            Ok(())
        };

        Self { readiness, is_progressing: health.is_progressing, ..Self::STARTING }
    }

    pub(crate) const fn health(self, overload: OverloadState) -> OwnHealth {
        OwnHealth {
            is_ready: self.readiness.is_ok(),
            is_progressing: self.is_progressing,
            overload,
        }
    }
}

/// The nodes that peers were linked to when this node joined them, and that have not linked to it.
#[derive(Debug, Default)]
pub(crate) struct AwaitedNodes {
    nodes: BTreeSet<NodeId>,
    /// The end of the wait; `None` until the first peer has reported its links.
    until: Option<Time>,
}

impl AwaitedNodes {
    /// Only the first seconds count: a peer that returns later does not make this node unready.
    pub(crate) fn add(&mut self, now: Time, nodes: impl Iterator<Item = NodeId>) {
        let until = *self.until.get_or_insert(now + AWAITED_FOR);
        if now < until {
            self.nodes.extend(nodes);
        }
    }

    pub(crate) fn on_up(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    /// Stops waiting permanently, once the node has been ready.
    pub(crate) fn end(&mut self) {
        *self = Self { nodes: BTreeSet::new(), until: Some(Time::ZERO) };
    }

    pub(crate) fn count(&self, now: Time) -> usize {
        if self.until.is_some_and(|until| now < until) { self.nodes.len() } else { 0 }
    }
}

/// The last reports of the roles of a process.
#[derive(Debug, Default)]
pub(crate) struct HealthReports {
    roles: BTreeMap<Role, LastReport>,
    is_draining: bool,
}

#[derive(Debug)]
struct LastReport {
    report: HealthReport,
    /// `None` before the role's loop has started and after it has ended, when it cannot stall.
    at: Option<Time>,
}

impl HealthReports {
    pub(crate) fn note(&mut self, role: Role, report: HealthReport, at: Option<Time>) {
        self.roles.insert(role, LastReport { report, at });
    }

    pub(crate) fn note_left(&mut self, role: Role) {
        self.note(role, HealthReport::unready(Unready::Draining), None);
    }

    pub(crate) const fn note_draining(&mut self) {
        self.is_draining = true;
    }

    pub(crate) fn liveness(&self, now: Time) -> Result<(), ProbeError> {
        self.responsiveness(now)?;

        let hung = self.roles.iter().find(|(_, last)| last.report.has_hung_core);
        hung.map_or(Ok(()), |(&role, _)| Err(ProbeError { role, why: Unready::HungCore }))
    }

    fn responsiveness(&self, now: Time) -> Result<(), ProbeError> {
        for (&role, last) in &self.roles {
            if last.at.is_some_and(|at| now >= at + STALLED_AFTER) {
                return Err(ProbeError { role, why: Unready::Stalled });
            }
        }
        Ok(())
    }

    pub(crate) fn readiness(&self, now: Time) -> Result<(), ProbeError> {
        self.responsiveness(now)?;

        for (&role, last) in &self.roles {
            if self.is_draining {
                return Err(ProbeError { role, why: Unready::Draining });
            }
            last.report.readiness.map_err(|why| ProbeError { role, why })?;
        }
        Ok(())
    }

    /// For each role with a ledger, whether it has a quorum.
    pub(crate) fn quorums(&self) -> impl Iterator<Item = (Role, bool)> {
        let voters = self.roles.iter().filter(|(role, _)| **role != Role::Worker);
        voters.map(|(&role, last)| (role, last.report.has_quorum))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READY: VoterStatus = VoterStatus {
        is_leaving: false,
        is_unlisted: false,
        voters: 3,
        reached: 2,
        votes: true,
        freshness: Freshness::Current,
        takes_part: true,
        awaited: 0,
    };

    #[test]
    fn a_voter_is_ready_only_if_nothing_is_missing() {
        let rows = [
            (VoterStatus { is_leaving: true, ..READY }, Unready::Draining, true),
            (VoterStatus { voters: 0, reached: 0, ..READY }, Unready::NoLedger, false),
            (
                VoterStatus { voters: 0, reached: 0, is_unlisted: true, ..READY },
                Unready::Unlisted,
                false,
            ),
            (
                VoterStatus { reached: 1, ..READY },
                Unready::NoQuorum { reached: 1, voters: 3 },
                false,
            ),
            (VoterStatus { votes: false, ..READY }, Unready::Spare, true),
            (VoterStatus { freshness: Freshness::Leaderless, ..READY }, Unready::NoLeader, false),
            (VoterStatus { freshness: Freshness::Behind, ..READY }, Unready::CatchingUp, true),
            (VoterStatus { takes_part: false, ..READY }, Unready::CatchingUp, true),
            (VoterStatus { awaited: 2, ..READY }, Unready::Linking { nodes: 2 }, true),
        ];
        for (voter, why, has_quorum) in rows {
            let is_progressing = has_quorum && voter.freshness != Freshness::Behind;
            assert_eq!(
                voter.report(),
                HealthReport {
                    readiness: Err(why),
                    has_quorum,
                    is_progressing,
                    has_hung_core: false
                },
                "{voter:?}"
            );
        }
        assert_eq!(VoterStatus { is_unlisted: true, ..READY }.report().readiness, Ok(()));
    }

    #[test]
    fn nodes_are_awaited_until_they_link_or_the_time_is_over() {
        let mut awaited = AwaitedNodes::default();
        awaited.add(Time::ZERO, [NodeId(1), NodeId(2)].into_iter());
        awaited.on_up(NodeId(1));

        assert_eq!(awaited.count(Time::from_secs(9)), 1);
        assert_eq!(awaited.count(Time::from_secs(10)), 0);
        awaited.end();
        awaited.add(Time::from_secs(1), [NodeId(3)].into_iter());
        assert_eq!(awaited.count(Time::from_secs(1)), 0, "it has been ready");
    }

    #[test]
    fn a_worker_with_a_hung_core_asks_for_a_restart_but_can_use_its_other_cores() {
        let mut reports = HealthReports::default();
        let report = HealthReport { has_hung_core: true, ..READY.report() };

        reports.note(Role::Worker, report, Some(Time::ZERO));

        let hung = Err(ProbeError { role: Role::Worker, why: Unready::HungCore });
        assert_eq!((reports.liveness(Time::ZERO), reports.readiness(Time::ZERO)), (hung, Ok(())));
    }

    #[test]
    fn a_process_lives_while_all_running_roles_report() {
        let mut reports = HealthReports::default();
        reports.note(Role::Gate, READY.report(), Some(Time::from_secs(5)));
        reports.note(Role::Manager, READY.report(), Some(Time::ZERO));
        let stalled = Err(ProbeError { role: Role::Manager, why: Unready::Stalled });

        assert_eq!(reports.readiness(Time::from_secs(9)), Ok(()));
        let late = Time::from_secs(10);
        assert_eq!((reports.liveness(late), reports.readiness(late)), (stalled, stalled));
        reports.note_left(Role::Manager);
        assert_eq!(reports.liveness(late), Ok(()));
        assert_eq!(reports.readiness(late).unwrap_err().to_string(), "the manager is draining");
    }
}
