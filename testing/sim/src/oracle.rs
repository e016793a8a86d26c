//! The ground truth, recorded independently of the roles, and the invariants that compare the two.
//!
//! The world reports each event to an `on_*` method of the [`Oracle`]. The oracle only observes: it
//! draws no random numbers and changes no node, so a new check does not change any trace.
//!
//! # Adding an invariant
//!
//! Give it an ID in [`crate::invariant`], write a `check_*` function, and call that function from
//! the hook that runs at the right moment:
//!
//! | moment | hook | module |
//! |---|---|---|
//! | a node sends a message | [`Oracle::on_send`] | [`messages`] |
//! | an engine gets an attempt | [`Oracle::on_prepared`] | [`placement`] |
//! | an engine sends load | [`Oracle::on_load`] | [`load`] |
//! | an engine advances an attempt | [`Oracle::on_activity`] | [`activity`] |
//! | an engine regains its lease | [`Oracle::on_resumed`] | [`activity`] |
//! | a ledger commits an entry | [`Oracle::on_logged`] | [`ledgers`], [`abandoned_parts`] |
//! | a manager has applied entries | [`CommittedFacts::on_manager`] | [`committed`] |
//! | a job ends | [`Oracle::check_result`] | [`results`] |
//! | a gate responds to the client | [`Oracle::on_reply`] | [`responses`] |
//! | every 200 ms | [`Oracle::on_time`] | [`periodic`] |
//! | the run is over | [`Oracle::check_final_state`] | [`final_state`] |
//!
//! Facts that a check must remember go into [`JobTruth`] or [`AttemptTruth`]. Finally, add a
//! [`crate::Mutation`] that violates the invariant, to show that the check can fail.

mod abandoned_parts;
mod account;
mod activity;
mod capabilities;
mod cleanup;
mod committed;
mod deadlines;
pub(crate) mod departed;
mod direction;
mod drains;
mod fault_log;
mod final_state;
mod gaps;
mod ledgers;
mod liveness;
mod load;
mod lost_ledgers;
mod messages;
mod periodic;
mod placement;
mod responses;
mod results;
mod sharing;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use hyperscale_gate::state::{JobEnd, State as GateState};
use hyperscale_metrics::Delta;
use hyperscale_model::{
    AttemptId, DatacenterId, Fence, JobId, NodeId, PartId, PartIndex, ShardId, Time, WorkflowIndex,
};
use hyperscale_plan::{Context, DataIndex, Plan, Slice, Steering};
use hyperscale_results::JobResult;

use self::abandoned_parts::Contacts;
use self::activity::{RunSpan, UnsupervisedLoad};
use self::committed::CommittedFacts;
use self::deadlines::DeadlineChecker;
use self::departed::DepartedNodes;
use self::direction::DirectionTruth;
use self::fault_log::FaultLog;
use self::ledgers::Leader;
use self::lost_ledgers::LostLedgers;
use self::responses::LastView;
use self::sharing::SharingChecker;
use crate::engine::Behavior;
use crate::host::{Host, Hosts};
use crate::network::Edge;
use crate::scenario::Scenario;
use crate::sharing::Sharing;

/// The times until which faults excuse delays. A deadline counts from the later of its own start
/// and one of these times.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ExcusedUntil {
    /// Faults of any node or link.
    pub(crate) all: Time,
    /// Faults of gates, managers, and the links between them.
    pub(crate) control: Time,
    /// Faults of gates and the links between them.
    pub(crate) gates: Time,
}

/// The state of the world at the time of a check.
#[derive(Clone, Copy)]
pub(crate) struct WorldView<'a> {
    pub(crate) now: Time,
    pub(crate) excused_until: ExcusedUntil,
    pub(crate) hosts: &'a Hosts,
    /// Directions of links in which nothing passes.
    pub(crate) cuts: &'a BTreeSet<Edge>,
}

impl<'a> WorldView<'a> {
    /// The workers of a datacenter that are up.
    fn workers_at(self, dc_index: Option<usize>) -> impl Iterator<Item = &'a Host> {
        self.hosts.values().filter(move |host| host.dc_index == dc_index && host.worker().is_some())
    }
}

/// A delta as its worker sent it.
#[derive(Debug, Clone, PartialEq)]
struct ReportedDelta {
    requests: u64,
    iterations: u64,
    delta: Box<Delta>,
}

/// The ground truth about an attempt.
#[derive(Debug, Default)]
struct AttemptTruth {
    /// Requests that the engine sent.
    requests: u64,
    /// Iterations that the engine ran without an interruption.
    iterations: u64,
    interrupted_iterations: u64,
    vu_seconds: f64,
    /// The deltas that the worker sent, by sequence number.
    reported: BTreeMap<u64, ReportedDelta>,
    /// The last metrics window in which the attempt sent load.
    last_window: u64,
    requests_in_last_window: u64,
    /// The last delta that a gate has acknowledged.
    acknowledged: u64,
    /// The worker that prepared the attempt, and that worker's boot number.
    runs_on: Option<(NodeId, u64)>,
    /// The end of the last step with load, and the VUs in that step.
    active: Option<(Time, u64)>,
    /// The range of load time in which the attempt sent load.
    load: Option<(Duration, Duration)>,
    /// Its share of the load.
    slice: Slice,
    /// The other attempts that have sent the same share of the load, or a part of it.
    rivals: Vec<AttemptId>,
    /// The steering version of the last load sent.
    steering_version: u64,
    /// `None` until it has started.
    span: Option<RunSpan>,
    /// The start of its worker's drain, if other workers had room for it then.
    drained_with_room_at: Option<Time>,
}

impl AttemptTruth {
    /// The requests in the deltas up to and including this sequence number.
    fn requests_reported_through(&self, sequence: u64) -> u64 {
        self.reported.range(..=sequence).map(|(_, delta)| delta.requests).sum()
    }
}

/// The ground truth about a job.
#[derive(Debug, Default)]
struct JobTruth {
    plan: Option<Rc<Plan>>,
    accepted_at: Time,
    started: Option<Time>,
    /// The time at which the cancellation, or a stop because of the director, was committed.
    cancelled_at: Option<Time>,
    /// The time at which each cleanup part was committed.
    cleanups_assigned_at: Vec<Time>,
    ended: Option<JobEnd>,
    ended_at: Option<Time>,
    /// The client has received the response that the job was accepted.
    is_acknowledged: bool,
    /// Stops acknowledged to the client: of a workflow, or of the whole job (`None`).
    acknowledged_stops: Vec<Option<String>>,
    result: Option<Box<JobResult>>,
    shown: Option<LastView>,
    direction: DirectionTruth,
    /// For each workflow, the sum of the VUs that its attempts had in their last steps with load.
    last_vus: BTreeMap<WorkflowIndex, u64>,
    /// The unique rows that were sent, by source.
    rows: BTreeMap<DataIndex, BTreeSet<u64>>,
    /// The drawn iterations that have begun, with their part if each has the whole load.
    iterations: BTreeSet<(Option<PartIndex>, WorkflowIndex, u64)>,
    /// The datacenters in which, at some time, no capable worker had a core for the job.
    lacked_room_in: BTreeSet<String>,
    /// For each datacenter, the last time at which all capable workers were down or leaving.
    lacked_workers_at: BTreeMap<usize, Time>,
    /// The datacenters that have been without their ledger since the job was accepted.
    lost_ledgers: BTreeSet<usize>,
    /// The parts that the gates have given up.
    abandoned_parts: BTreeSet<PartIndex>,
}

/// Records what really happens in a world, and checks the roles against that record.
#[derive(Debug)]
pub(crate) struct Oracle {
    /// The plans of the scenario, by test name.
    plans: BTreeMap<String, Plan>,
    jobs: BTreeMap<JobId, JobTruth>,
    attempts: BTreeMap<AttemptId, AttemptTruth>,
    /// Indexed by datacenter, as are the two lists of checkers.
    committed: Vec<CommittedFacts>,
    deadline_checkers: Vec<DeadlineChecker>,
    sharing_checkers: Vec<SharingChecker>,
    /// The scenario's core sizing, core limit, and overload of managers.
    sharing: Sharing,
    /// Determines which attempts behave unusually, for example by stalling.
    behavior: Behavior,
    /// Length of a metrics window.
    window: Duration,
    /// Time for which gates keep a job in their ledger after its end.
    retention: Duration,
    /// The highest fencing token that each worker has received, by boot number.
    fences: BTreeMap<(NodeId, u64), Fence>,
    /// The context that the first attempt of each workflow got.
    contexts: BTreeMap<(PartId, WorkflowIndex), Context>,
    /// The time of each gate's last probe response from each datacenter's leader.
    probe_responses: BTreeMap<(NodeId, DatacenterId), Time>,
    contacts: Contacts,
    pub(crate) departed: DepartedNodes,
    /// The end of each worker's lease, on its own clock.
    leases: BTreeMap<NodeId, Time>,
    /// The committed log of each ledger: `None` for the gates, otherwise by datacenter index.
    logs: BTreeMap<Option<usize>, BTreeMap<u64, Vec<u8>>>,
    /// The state that results from the gates' log up to `last_entry`.
    gates: GateState,
    last_entry: u64,
    /// Minimum number of gates that hold data stored by a quorum of the current or previous voters.
    majority: usize,
    lost_ledgers: LostLedgers,
    /// The leader for each datacenter and fencing token.
    leaders: BTreeMap<(Option<usize>, Fence), Leader>,
    /// The managers that have handled an input. A list of all hosts is too long to search each time.
    managers: BTreeSet<NodeId>,
    pub(crate) faults: FaultLog,
    /// The time since which each shard has waited although a worker has room for it.
    waiting_work: BTreeMap<ShardId, Time>,
    /// The time since which each worker has been ready for new load.
    available_since: BTreeMap<NodeId, Time>,
    /// Each attempt with the workers that it was offered to.
    offers: BTreeSet<(AttemptId, NodeId)>,
    /// The offers that have arrived. Any other attempt in an engine is a standby.
    received_offers: BTreeSet<(AttemptId, NodeId)>,
    /// Parts that have failed for lack of workers.
    unplaced_parts: BTreeSet<PartId>,
    /// The last time that each datacenter heard from a gate.
    gate_contacts: BTreeMap<Option<usize>, Time>,
    unsupervised_loads: BTreeMap<PartId, UnsupervisedLoad>,
}

impl Oracle {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let plans = scenario.tests.iter().map(|test| (test.plan.name.clone(), test.plan.clone()));
        let datacenters = &scenario.datacenters;

        Self {
            plans: plans.collect(),
            jobs: BTreeMap::new(),
            attempts: BTreeMap::new(),
            committed: datacenters.iter().map(|_| CommittedFacts::default()).collect(),
            deadline_checkers: datacenters.iter().map(|_| DeadlineChecker::default()).collect(),
            sharing_checkers: datacenters.iter().map(|_| SharingChecker::default()).collect(),
            sharing: scenario.sharing,
            behavior: scenario.behavior,
            window: scenario.window,
            retention: scenario.retention,
            fences: BTreeMap::new(),
            contexts: BTreeMap::new(),
            probe_responses: BTreeMap::new(),
            contacts: Contacts::default(),
            departed: DepartedNodes::default(),
            leases: BTreeMap::new(),
            logs: BTreeMap::new(),
            gates: GateState::default(),
            last_entry: 0,
            majority: scenario.gates / 2 + 1,
            lost_ledgers: LostLedgers::default(),
            leaders: BTreeMap::new(),
            managers: BTreeSet::new(),
            faults: FaultLog::default(),
            waiting_work: BTreeMap::new(),
            available_since: BTreeMap::new(),
            offers: BTreeSet::new(),
            received_offers: BTreeSet::new(),
            unplaced_parts: BTreeSet::new(),
            gate_contacts: BTreeMap::new(),
            unsupervised_loads: BTreeMap::new(),
        }
    }

    /// The time by which all jobs must have ended if no more faults occur.
    pub(crate) fn latest_job_end(&self, now: Time) -> Time {
        let mut latest = now;
        for truth in self.jobs.values() {
            let Some(plan) = &truth.plan else { continue };
            // Workflows that run unconditionally may start after the deadline.
            let overtime: Duration = plan
                .workflows
                .iter()
                .map(|workflow| workflow.load.duration() + workflow.graceful_stop)
                .sum();
            latest = latest.max(truth.started.unwrap_or(now) + plan.run.deadline + overtime);
        }
        latest
    }

    /// Number of committed entries in the gates' ledger.
    pub(crate) const fn gate_entries(&self) -> u64 {
        self.last_entry
    }

    /// Total size of a range of committed entries in a datacenter's ledger.
    #[cfg(test)]
    pub(crate) fn entry_bytes(
        &self,
        dc_index: usize,
        entries: std::ops::RangeInclusive<u64>,
    ) -> u64 {
        let log = self.logs.get(&Some(dc_index)).into_iter();
        log.flat_map(|log| log.range(entries.clone())).map(|(_, entry)| entry.len() as u64).sum()
    }

    /// Number of requests sent by the selected workers.
    #[cfg(test)]
    pub(crate) fn requests_of(&self, is_selected: impl Fn(NodeId) -> bool) -> u64 {
        let attempts = self.attempts.values();
        let theirs =
            attempts.filter(|truth| truth.runs_on.is_some_and(|(node, _)| is_selected(node)));
        theirs.map(|truth| truth.requests).sum()
    }

    /// Number of attempts that were closed because their worker was declared lost.
    #[cfg(test)]
    pub(crate) fn lost(&self) -> usize {
        self.committed.iter().map(|facts| facts.lost().count()).sum()
    }

    /// Whether all accepted jobs have ended.
    pub(crate) fn is_over(&self) -> bool {
        self.jobs.values().all(|truth| truth.ended.is_some())
    }

    /// The IDs of unfinished jobs, for messages.
    pub(crate) fn open_jobs(&self) -> String {
        let open = self.jobs.iter().filter(|(_, truth)| truth.ended.is_none());
        open.map(|(job, _)| job.to_string()).collect::<Vec<_>>().join(", ")
    }

    fn plan_of(&self, job: JobId) -> Option<&Plan> {
        self.jobs.get(&job)?.plan.as_deref()
    }

    /// All pauses and scale levels that the datacenters of a job have committed.
    fn steerings_of(&self, job: JobId) -> impl Iterator<Item = &Steering> {
        self.committed.iter().flat_map(move |facts| facts.steerings_of(job))
    }

    fn result_of(&self, job: JobId) -> Option<&JobResult> {
        self.jobs.get(&job)?.result.as_deref()
    }

    fn attempts_of(&self, job: JobId) -> impl Iterator<Item = (&AttemptId, &AttemptTruth)> {
        self.attempts.iter().filter(move |(attempt, _)| attempt.shard.job == job)
    }

    /// Number of requests that all engines have sent for a job.
    fn requests_sent(&self, job: JobId) -> u64 {
        self.attempts_of(job).map(|(_, truth)| truth.requests).sum()
    }
}
