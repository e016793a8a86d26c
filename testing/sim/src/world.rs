//! The event loop of the simulation: nodes, links, the client, and faults in one total order.
//!
//! Each turn of the loop takes the earliest queued [`Event`] or node timer. A node handles it as a
//! [`Stimulus`], and returns effects, which the oracle checks and which schedule further events.
//! Faults occur until the *calm* phase begins; the run ends when the cluster is idle after that.

mod delivery;
mod effects;
mod links;
mod requests;
mod setup;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::time::Duration;

use hyperscale_model::{NodeId, Role, SplitMix, Time};
#[cfg(test)]
use hyperscale_wire::Message;

use crate::changes::Changes;
use crate::client::{Client, Submission};
use crate::event::Event;
use crate::histories::Histories;
use crate::host::{Host, Hosts, Settings, Stimulus};
use crate::invariant::{CheckResult, InvariantError, violation};
use crate::mutation::tampering::Tampering;
use crate::network::Network;
use crate::oracle::{ExcusedUntil, Oracle};
use crate::scenario::Scenario;

/// Interval at which the client sends due requests.
const CLIENT_STEP: Duration = Duration::from_millis(200);
/// Maximum time to clean up after finished jobs.
const CLEANUP_TIME: Duration = Duration::from_secs(45);
/// Without faults, all gates have applied an entry this long after the first.
const SPREAD_TIME: Duration = Duration::from_secs(2);
/// Interval between leader crashes with `Options::falls`.
pub(crate) const LEADER_CRASH_INTERVAL: Duration = Duration::from_secs(20);
/// Time allowed after the last fault for everything to end, in addition to the jobs' deadlines.
const FINISHED_WITHIN: Duration = Duration::from_secs(120);

/// What happens next: the first event of the queue, or the timer of a node.
#[derive(Debug, Clone, Copy)]
enum Next {
    Event(Time),
    Tick(Time, NodeId),
}

impl Next {
    const fn at(self) -> Time {
        match self {
            Self::Event(at) | Self::Tick(at, _) => at,
        }
    }
}

/// A gate or manager that was lost with its disk.
#[derive(Debug)]
pub(crate) struct LostNode {
    pub(crate) node: NodeId,
    /// The time of the operator's next request to remove it.
    pub(crate) ask_at: Time,
}

/// The first violation of a run.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) at: Time,
    /// The text for the report.
    pub(crate) what: String,
}

/// How a run ended.
pub(crate) struct RunRecord {
    pub(crate) failure: Option<Failure>,
    pub(crate) ended: Time,
    /// A hash of all events.
    pub(crate) trace: u64,
}

/// A simulated cluster with its client, faults, and oracle.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) now: Time,
    pub(crate) random: SplitMix,
    pub(crate) scenario: Scenario,
    pub(crate) hosts: Hosts,
    pub(crate) network: Network,
    pub(crate) client: Client,
    pub(crate) oracle: Oracle,
    pub(crate) changes: Changes,
    pub(crate) histories: Histories,
    pub(crate) is_calm: bool,
    /// Events by their time, and then by the order in which they were scheduled.
    queue: BTreeMap<(Time, u64), Event>,
    order: u64,
    /// The next tick of each node, among outdated ones that are dropped when they come first.
    ticks: BTreeSet<(Time, NodeId)>,
    settings: Settings,
    trace: DefaultHasher,
    is_traced: bool,
    /// The text of the first violation.
    violation: Option<String>,
    pub(crate) excused_until: ExcusedUntil,
    /// The time until which one gate may be cut off from a datacenter.
    pub(crate) cut_gate_until: Time,
    pub(crate) tampering: Tampering,
    /// The time since which nothing has been left to do.
    quiet_since: Option<Time>,
    /// The gates that the client knows, in its order.
    pub(crate) gates: Vec<NodeId>,
    /// Lost gates (`None`) and managers (by datacenter index) that are not replaced yet.
    pub(crate) lost: BTreeMap<Option<usize>, LostNode>,
    /// Number of faults drawn so far; `skip` is the bit mask of those to leave out.
    pub(crate) faults: u32,
    pub(crate) skip: u128,
    /// Arrival time, sender, and receiver of every delivered message, for directed tests.
    #[cfg(test)]
    pub(crate) delivered: Vec<(Time, NodeId, NodeId, Message)>,
}

impl World {
    pub(crate) fn managers_at(&self, dc_index: Option<usize>) -> Vec<NodeId> {
        self.peers_at(Role::Manager, dc_index)
    }

    /// The nodes of one role in one cluster that have not left.
    pub(crate) fn peers_at(&self, role: Role, dc_index: Option<usize>) -> Vec<NodeId> {
        let here =
            |host: &&Host| host.role == role && host.dc_index == dc_index && !host.is_leaving;
        self.hosts.values().filter(here).map(|host| host.id).collect()
    }

    pub(crate) fn role(&self, node: NodeId) -> Option<Role> {
        self.hosts.get(&node).map(|host| host.role)
    }

    pub(crate) fn schedule(&mut self, after: Duration, event: Event) {
        self.order += 1;
        self.queue.insert((self.now + after, self.order), event);
    }

    /// Records a violation. Only the first one is kept.
    pub(crate) fn fail(&mut self, error: InvariantError) {
        self.violation.get_or_insert_with(|| error.to_string());
    }

    /// Records the violation that a check has found, if any.
    fn record_check(&mut self, checked: CheckResult) {
        if let Err(error) = checked {
            self.fail(error);
        }
    }

    /// Prints a line if the run is traced.
    pub(crate) fn note(&mut self, what: impl FnOnce() -> String) {
        if self.is_traced {
            crate::trace_line(self.now, &what());
        }
    }

    /// The times until which delays are excused. While frames get lost, every delay is.
    fn excused_with_frame_loss(&self) -> ExcusedUntil {
        if self.network.loss > 0.0 {
            ExcusedUntil { all: self.now, control: self.now, gates: self.now }
        } else {
            self.excused_until
        }
    }

    /// Runs until everything has ended or an invariant is violated.
    pub(crate) fn run(mut self) -> RunRecord {
        let checked = self.run_until_idle();
        self.record_check(checked);
        if self.violation.is_none() {
            self.record_check(self.check_final_state());
        }

        let failure = self.violation.take().map(|what| Failure { at: self.now, what });
        RunRecord { failure, ended: self.now, trace: self.trace() }
    }

    /// Handles events until one of them causes a violation, or until the cluster has cleaned up in
    /// the calm phase. Returns an error if the jobs do not end in time.
    fn run_until_idle(&mut self) -> CheckResult {
        let mut deadline = None;
        let mut gate_entries = 0;
        let mut last_commit_at = Time::ZERO;

        while self.violation.is_none() {
            // The time of the gates' last commit delays the end, so that all gates can apply it.
            if self.oracle.gate_entries() != gate_entries {
                gate_entries = self.oracle.gate_entries();
                last_commit_at = self.now;
            }
            let next = self.next();
            self.now = self.now.max(next.map_or(self.now + FINISHED_WITHIN, Next::at));

            if self.is_calm {
                // `latest_job_end` allows for each job's deadline, and for workflows that start
                // after it.
                let deadline = *deadline
                    .get_or_insert_with(|| self.oracle.latest_job_end(self.now) + FINISHED_WITHIN);
                if self.is_quiet() {
                    let quiet_since = *self.quiet_since.get_or_insert(self.now);
                    if self.now >= self.end_of_run(quiet_since, last_commit_at) {
                        break;
                    }
                } else if self.now > deadline {
                    return Err(self.unfinished_jobs_error());
                } else {
                    self.quiet_since = None;
                }
            }

            self.handle_next(next);
        }
        Ok(())
    }

    /// The time at which an idle cluster must have cleaned up, and its gates must agree.
    fn end_of_run(&self, quiet_since: Time, last_commit_at: Time) -> Time {
        let end = self.scenario.min_end.max(quiet_since + CLEANUP_TIME);
        // An ended job expires whenever its time is up, so an entry may be on its way.
        (last_commit_at + SPREAD_TIME).clamp(end, end + CLEANUP_TIME)
    }

    fn unfinished_jobs_error(&self) -> InvariantError {
        let open = self.oracle.open_jobs();
        let unfinished = self.client.submissions.iter().filter(|submission| !submission.is_done());
        let awaited: Vec<_> = unfinished.map(|submission| submission.job).collect();
        violation!(JobsEnd, "not over in time: {open}; client waits for {awaited:?}")
    }

    /// Call this after each input to a node, which may have changed its deadline.
    fn schedule_tick(&mut self, node: NodeId) {
        self.ticks.extend(self.hosts.get(&node).and_then(|host| host.due).map(|due| (due, node)));
    }

    /// A frozen node has no tick. It gets one when it resumes.
    fn first_tick(&mut self) -> Option<(Time, NodeId)> {
        loop {
            let &(due, node) = self.ticks.first()?;
            if self.hosts.get(&node).is_some_and(|host| host.due == Some(due) && !host.is_frozen) {
                return Some((due, node));
            }
            self.ticks.pop_first();
        }
    }

    /// The earliest event or timer. At equal times, the event comes first.
    fn next(&mut self) -> Option<Next> {
        let tick = self.first_tick();
        let event = self.queue.keys().next().map(|(at, _)| *at);
        match (event, tick) {
            (Some(at), Some((due, _))) if at <= due => Some(Next::Event(at)),
            (_, Some((due, node))) => Some(Next::Tick(due, node)),
            (Some(at), None) => Some(Next::Event(at)),
            (None, None) => None,
        }
    }

    fn handle_next(&mut self, next: Option<Next>) {
        match next {
            Some(Next::Event(_)) => {
                if let Some((_, event)) = self.queue.pop_first() {
                    self.handle_event(event);
                }
            }
            Some(Next::Tick(_, node)) => self.stimulate(node, Stimulus::Tick),
            None => {}
        }
    }

    /// Runs until `end`, or until an invariant is violated.
    pub(crate) fn run_until(&mut self, end: Time) {
        while self.violation.is_none() {
            let Some(next) = self.next().filter(|next| next.at() <= end) else { break };
            self.now = self.now.max(next.at());
            self.handle_next(Some(next));
        }
        self.now = self.now.max(end);
    }

    /// A hash of everything that has happened.
    pub(crate) fn trace(&self) -> u64 {
        self.trace.finish()
    }

    /// The first violation, if any.
    pub(crate) fn violation(&self) -> Option<&str> {
        self.violation.as_deref()
    }

    /// Whether nothing is left to do.
    pub(crate) fn is_quiet(&self) -> bool {
        self.client.submissions.iter().all(Submission::is_done) && self.oracle.is_over()
    }

    /// Handles an event, or keeps it for later if its receiver is frozen.
    fn handle_event(&mut self, event: Event) {
        if let Some(host) = event.receiver().and_then(|node| self.hosts.get_mut(&node))
            && host.is_frozen
        {
            host.missed.push(event);
            return;
        }

        match event {
            Event::Dial { dialer, acceptor } => self.dial(dialer, acceptor),
            Event::Opened { node, boot, peer, connection } => {
                self.open_end(node, boot, peer, connection);
            }
            Event::Closed { node, peer, connection } => self.close_end(node, peer, connection),
            Event::Arrive(frame) => self.arrive(frame),
            Event::Start { node } => self.start(node),
            // This also runs the oracle's periodic checks and the simulated operator.
            Event::ClientStep => self.step_client(),
            // `boot` counts a node's starts. A request is lost if its gate has restarted since.
            Event::AtGate { gate, boot, stimulus } => {
                if self.hosts.get(&gate).is_some_and(|host| host.boot == boot && host.is_up()) {
                    self.stimulate(gate, *stimulus);
                }
            }
            Event::AtClient { id, reply } => self.reply_to_client(id, &reply),
            // A gate's fetch of another gate's job results ends; it fails if they are disconnected.
            Event::Fetched { gate, boot, from, results } => {
                self.end_fetch(gate, boot, from, results)
            }
            Event::Fault => self.inject_next_fault(),
            // This crashes a leading manager or a gate that owns a job, and schedules itself again.
            Event::CrashLeader => self.crash_leader(),
            // A datacenter loses all or most of its managers with their disks, and later gets new
            // ones with an empty ledger.
            Event::LoseLedger => self.lose_random_ledger(),
            Event::ReplaceLedger { dc_index } => self.replace_ledger(dc_index),
            Event::Resume { node } => self.resume(node),
            Event::Heal { edges } => {
                self.network.cuts.retain(|edge| !edges.contains(edge));
                // The frames that these cuts have held back now continue to their receivers.
                self.release();
            }
            // A faded link is one that a fault has slowed down before this cut.
            Event::CutFadedLink { edge, period } => self.cut_faded_link(edge, period),
            Event::RestoreSpeed { edge } => {
                if let Some(link) = self.network.links.get_mut(&edge) {
                    link.slowness = Duration::ZERO;
                }
            }
            Event::Break { edge, connection } => self.break_connection(edge, connection),
            Event::Calm => self.begin_calm_phase(),
        }
    }

    /// Resumes a frozen node, and delivers everything that arrived in the meantime.
    pub(crate) fn resume(&mut self, node: NodeId) {
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_frozen) else { return };
        host.is_frozen = false;
        let missed = std::mem::take(&mut host.missed);

        // The node's clock kept running. Both timers and messages are pending, and a real node may
        // handle either first.
        let is_tick_first = self.random.chance(0.5);
        if is_tick_first {
            self.stimulate(node, Stimulus::Tick);
        }
        missed.into_iter().for_each(|event| self.handle_event(event));
        if !is_tick_first {
            self.stimulate(node, Stimulus::Tick);
        }
    }

    /// Checks the invariants of the final, idle state.
    fn check_final_state(&self) -> CheckResult {
        self.check_changes_over()?;
        self.oracle.check_final_state(&self.hosts)?;
        self.check_histories_equal()?;

        // If only leaders crash, each successor finds all workers alive, so their attempts
        // continue.
        let has_successors =
            self.scenario.datacenters.iter().all(|datacenter| datacenter.managers > 1);
        let has_faults = self.scenario.faults.mean_interval_ms > 0;
        if has_successors && !has_faults {
            self.oracle.check_nothing_lost()?;
        }
        Ok(())
    }
}
