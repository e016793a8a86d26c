//! The ground truth, recorded independently of the roles, and the invariants that compare the two.

pub(crate) mod account;
pub(crate) mod committed;
pub(crate) mod departed;
pub(crate) mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_gate::state::{Job, JobEnd, State as GateState, Steer};
use hyperscale_gate::{Reply, read_entry};
use hyperscale_manager::state::index_of;
use hyperscale_metrics::Delta;
use hyperscale_model::{
    AttemptId, DatacenterId, EndStatus, Fence, JobId, NodeId, PartId, PartIndex, Role, Time,
    WorkflowIndex,
};
use hyperscale_plan::{
    Context, DataIndex, DataSource, Datacenters, Load, LoadKind, Plan, Slice, Split, Steering,
};
use hyperscale_results::{JobResult, RowsView};
use hyperscale_wire::{GateToManager, ManagerToWorker, Message, decode_value};
use hyperscale_worker::Preparation;

use crate::client::Observation;
use crate::engine::SentLoad;
use crate::host::{Host, Node, is_barrier};
use crate::lost_ledgers::LostLedgers;
use crate::mutation::fence_of;
use crate::oracle::account::{IterationCounts, check_account};
use crate::oracle::committed::{DecisionChecker, SteeringChange, Trouble};
use crate::oracle::departed::DepartedNodes;
use crate::scenario::{Scenario, datacenter_name};
use crate::sharing::{CheckContext, Quirks, Sharing, SharingChecker};

type CheckResult = Result<(), String>;
/// Directions in which nothing passes.
type Cuts = BTreeSet<(NodeId, NodeId)>;

/// Orders the displayed states of a workflow by progress.
fn stage(state: &str) -> u8 {
    match state {
        "waiting" => 0,
        // Cores may be lost again before the start.
        "waiting for cores" | "preparing" => 1,
        "running" => 2,
        _ => 3,
    }
}

/// Maximum time that any request may wait for its response.
const RESPONDED_WITHIN: Duration = Duration::from_secs(60);
/// Time allowed beyond the retention time.
const SLACK: Duration = Duration::from_secs(15);
/// Maximum time from a committed cancellation to the job's end, even if its datacenters are
/// unreachable: 65 s, plus tick intervals and clock drift.
const CANCELLED_WITHIN: Duration = Duration::from_secs(70);
/// After a datacenter has been reachable for this long, none of its parts may be abandoned.
const MISSED: Duration = Duration::from_secs(45);
/// Maximum time that a gate may consider a silent datacenter reachable: 15 s, a tick, and drift.
const REACH: Duration = Duration::from_millis(18_000);
/// Maximum time for all workers to apply a committed steering change, without faults.
const STEERED_WITHIN: Duration = Duration::from_secs(2);
/// The same with faults, including drift. A worker's lease is renewed only together with the
/// change, unless the leader does not know the change, and such a leader is no longer confirmed.
const STEERED_AT_LAST: Duration = Duration::from_millis(12_500);
/// Maximum overlap of load: an engine stops within this time.
const TOLERANCE: Duration = Duration::from_millis(100);

/// Time for which a leader keeps its authority after its last contact with a quorum, with drift.
const LEADER_LEASE: Duration = Duration::from_millis(2_002);

/// A delta as its worker sent it.
#[derive(Debug, Clone, PartialEq)]
struct ReportedDelta {
    requests: u64,
    iterations: u64,
    delta: Box<Delta>,
}

/// The ground truth about an attempt.
#[derive(Debug, Default)]
struct Attempt {
    requests: u64,
    iterations: u64,
    cut: u64,
    reported: BTreeMap<u64, ReportedDelta>,
    /// The last window in which the attempt sent load, and its requests in that window.
    newest: (u64, u64),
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
    /// The steering version of the last load sent.
    steered: u64,
}

/// The last view of a job that the client received.
#[derive(Debug)]
struct LastView {
    /// The gate, its boot number, and its fencing token.
    owner: (NodeId, u64, Fence),
    requests: u64,
    /// Number of parts. Each move adds one, and resets the workflows that have not started.
    parts: usize,
    /// The progress of each workflow; see `stage`.
    stages: Vec<u8>,
}

/// The ground truth about a job.
#[derive(Debug, Default)]
struct JobTruth {
    plan: Option<Plan>,
    first_seen: Time,
    started: Option<Time>,
    /// The time at which the cancellation was committed.
    cancelled_at: Option<Time>,
    ended: Option<JobEnd>,
    ended_at: Option<Time>,
    is_acknowledged: bool,
    /// Stops acknowledged to the client: of a workflow, or of the whole job (`None`).
    promised: Vec<Option<String>>,
    result: Option<Box<JobResult>>,
    shown: Option<LastView>,
    /// The unique rows that were sent, by source.
    rows: BTreeMap<DataIndex, BTreeSet<u64>>,
    /// The drawn iterations that have begun, with their part if each has the whole load.
    iterations: BTreeSet<(Option<PartIndex>, WorkflowIndex, u64)>,
}

#[derive(Debug)]
pub(crate) struct Oracle {
    plans: BTreeMap<String, Plan>,
    jobs: BTreeMap<JobId, JobTruth>,
    attempts: BTreeMap<AttemptId, Attempt>,
    /// Indexed by datacenter.
    decided: Vec<DecisionChecker>,
    shared: Vec<SharingChecker>,
    sharing: (Sharing, Quirks),
    /// The highest fencing token that each worker has received, by boot number.
    fences: BTreeMap<(NodeId, u64), Fence>,
    /// The context that the first attempt of each workflow got.
    contexts: BTreeMap<(PartId, WorkflowIndex), Context>,
    /// The time of each gate's last probe response from each datacenter's leader.
    probe_responses: BTreeMap<(NodeId, DatacenterId), Time>,
    pub(crate) gone: DepartedNodes,
    /// The end of each worker's lease, on its own clock.
    leases: BTreeMap<NodeId, Time>,
    /// The committed log of each ledger: `None` for the gates, otherwise by datacenter index.
    logs: BTreeMap<Option<usize>, BTreeMap<u64, Vec<u8>>>,
    /// The state that results from the gates' log up to `last_entry`.
    gates: GateState,
    last_entry: u64,
    /// Minimum number of gates that hold data stored by a quorum of the current or previous voters.
    majority: usize,
    pub(crate) lost_ledgers: LostLedgers,
    /// For each datacenter and fencing token: the leader, its boot number, and its start time.
    leaders: BTreeMap<(Option<usize>, Fence), (NodeId, u64, Time)>,
}

impl Oracle {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let plans = scenario.tests.iter().map(|test| (test.plan.name.clone(), test.plan.clone()));
        Self {
            plans: plans.collect(),
            jobs: BTreeMap::new(),
            attempts: BTreeMap::new(),
            decided: scenario.datacenters.iter().map(|_| DecisionChecker::default()).collect(),
            shared: scenario.datacenters.iter().map(|_| SharingChecker::default()).collect(),
            sharing: (scenario.sharing, scenario.behavior.quirks),
            fences: BTreeMap::new(),
            contexts: BTreeMap::new(),
            probe_responses: BTreeMap::new(),
            gone: DepartedNodes::default(),
            leases: BTreeMap::new(),
            logs: BTreeMap::new(),
            gates: GateState::default(),
            last_entry: 0,
            majority: scenario.gates / 2 + 1,
            lost_ledgers: LostLedgers::default(),
            leaders: BTreeMap::new(),
        }
    }

    /// The time by which all jobs must have ended if no more faults occur.
    pub(crate) fn limit(&self, now: Time) -> Time {
        let of = |truth: &JobTruth| {
            let plan = truth.plan.as_ref()?;
            let from = truth.started.unwrap_or(now);
            // Workflows that run unconditionally may start after the deadline.
            let rest: Duration =
                plan.workflows.iter().map(|w| w.load.duration() + w.graceful_stop).sum();
            Some(from + plan.run.deadline + rest)
        };
        self.jobs.values().filter_map(of).max().unwrap_or(now).max(now)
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
    pub(crate) fn requests_of(&self, is: impl Fn(NodeId) -> bool) -> u64 {
        let attempts = self.attempts.values();
        let theirs = attempts.filter(|truth| truth.runs_on.is_some_and(|(node, _)| is(node)));
        theirs.map(|truth| truth.requests).sum()
    }

    /// Number of attempts that were closed because their worker was declared lost.
    #[cfg(test)]
    pub(crate) fn lost(&self) -> usize {
        self.decided.iter().map(|at| at.lost().count()).sum()
    }

    pub(crate) fn is_over(&self) -> bool {
        self.jobs.values().all(|truth| truth.ended.is_some())
    }

    /// The IDs of unfinished jobs, for messages.
    pub(crate) fn open(&self) -> String {
        let open = self.jobs.iter().filter(|(_, truth)| truth.ended.is_none());
        open.map(|(job, _)| job.to_string()).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn on_send(
        &mut self,
        now: Time,
        host: Option<&Host>,
        message: &Message,
    ) -> CheckResult {
        let Some(host) = host else { return Ok(()) };
        let node = host.id;
        let needs_confirmation = matches!(
            message,
            Message::ManagerToWorker(ManagerToWorker::LeaseGranted { .. })
                | Message::ManagerToWorker(ManagerToWorker::StartAttempt { .. })
        );
        if needs_confirmation && host.is_up() && host.clock.local(now) >= host.confirmed_until {
            let name = message.name();
            return Err(format!("INV-1: {node} says {name} and is not confirmed"));
        }
        if let (Message::DeltaAck { attempt, through, .. }, Role::Gate) = (message, host.role) {
            let truth = self.attempts.entry(*attempt).or_default();
            truth.acknowledged = truth.acknowledged.max(through.0);
        }
        let Message::Delta(delta) = message else { return Ok(()) };
        let truth = self.attempts.entry(delta.attempt).or_default();
        if truth.runs_on.is_none_or(|(worker, _)| worker != node) {
            return Ok(()); // A manager is forwarding the delta.
        }
        let figures = &delta.stats.stats;
        let (requests, iterations) = (figures.requests(), figures.iterations);
        if figures.outcomes().total() != requests {
            return Err(format!("INV-16: {} does not add up", delta.attempt));
        }
        let reported = ReportedDelta { requests, iterations, delta: delta.clone() };
        let known = truth.reported.entry(delta.seq.0).or_insert_with(|| reported.clone());
        if *known != reported {
            return Err(format!("{} of {} changed after it was sent", delta.seq, delta.attempt));
        }
        Ok(())
    }

    /// Returns the number of the newest steering change that every attempt of a part must have
    /// applied by `at`, and the allowed steerings: that one and all later ones.
    fn steered(&self, trouble: Time, at: Time, part: PartId) -> (u64, Vec<Steering>) {
        let turns = self.decided.iter().find_map(|decided| decided.turns(part)).unwrap_or_default();
        let has_arrived = |turn: &&SteeringChange| {
            at > turn.at + STEERED_AT_LAST || at > turn.at.max(trouble) + STEERED_WITHIN
        };
        let floor = turns.iter().filter(has_arrived).map(|turn| turn.number).max().unwrap_or(0);
        let allowed = turns.iter().filter(|turn| turn.number >= floor);
        let mut allowed: Vec<Steering> = allowed.map(|turn| turn.steering.clone()).collect();
        if floor == 0 {
            allowed.push(Steering::default());
        }
        (floor, allowed)
    }

    /// Checks that load follows the newest committed steering, also after takeovers.
    fn check_steering(
        &mut self,
        trouble: Time,
        at: Time,
        sent: &SentLoad,
        load: &Load,
    ) -> CheckResult {
        let id = sent.attempt;
        let (floor, allowed) = self.steered(trouble, at, id.shard.part_id());
        let truth = self.attempts.entry(id).or_default();
        if sent.steered < truth.steered.max(floor) {
            let (by, known) = (sent.steered, truth.steered);
            return Err(format!(
                "INV-15: {id} is steered by {by} at {at}, {floor}, {known} before"
            ));
        }
        truth.steered = sent.steered;
        let going = || allowed.iter().filter(|steering| !steering.is_paused);
        if going().next().is_none() {
            return Err(format!("INV-15: {id} sends at {at}, and the job is paused"));
        }
        if let Some(arrivals) = load.arrivals() {
            let due = |at| truth.slice.count(arrivals.due_before(at));
            let planned = due(sent.load.1).saturating_sub(due(sent.load.0));
            let amounts = going().map(|steering| steering.amounts.get(&id.shard.workflow));
            #[expect(clippy::cast_precision_loss, reason = "starts are few")]
            let most = amounts
                .map(|amount| amount.map_or(1.0, |amount| amount.share()) * planned as f64)
                .fold(0.0, f64::max);
            #[expect(clippy::cast_precision_loss, reason = "starts are few")]
            if sent.starts as f64 > most + 1.0 {
                let starts = sent.starts;
                return Err(format!("INV-15: {id} makes {starts} starts of {most:.1} at {at}"));
            }
        }
        Ok(())
    }

    /// Maximum number of VUs that a workflow may have at time `at`.
    fn users_allowed(&self, trouble: Time, at: Time, of: AttemptId, load: &Load) -> u64 {
        let job = of.shard.job;
        let parts: BTreeSet<PartId> = (self.attempts.keys())
            .filter(|id| id.shard.job == job)
            .map(|id| id.shard.part_id())
            .collect();
        let steerings = parts.into_iter().flat_map(|part| self.steered(trouble, at, part).1);
        let users = steerings.filter(|steering| !steering.is_paused).map(|steering| {
            match (load, steering.amounts.get(&of.shard.workflow)) {
                (Load::ExternallyControlled { vus, .. }, None) => *vus,
                (_, None) => load.vus_max(),
                (_, Some(amount)) => amount.scale_vus(load.vus_max()),
            }
        });
        users.max().map_or(0, u64::from)
    }

    /// Checks that no unique row and no shared iteration is drawn twice.
    fn on_rows(&mut self, plan: &Plan, sent: &SentLoad) -> CheckResult {
        let (attempt, shard) = (sent.attempt, sent.attempt.shard);
        let truth = self.jobs.entry(shard.job).or_default();
        for &(source, row) in sent.draws.iter().flat_map(|draw| &draw.rows) {
            let Some(row) = row.filter(|row| *row < plan.data[source.get()].rows) else {
                return Err(format!("DAT-01: a draw of {attempt} finds no row"));
            };
            if !truth.rows.entry(source).or_default().insert(row) {
                return Err(format!("DAT-01: row {row} is sent twice, now by {attempt}"));
            }
        }
        let total = plan.workflow(shard.workflow).and_then(|it| it.load.iterations());
        let copy = (plan.run.split == Split::Each).then_some(shard.part);
        for number in sent.draws.iter().filter_map(|draw| draw.iteration) {
            if Some(number) >= total || !truth.iterations.insert((copy, shard.workflow, number)) {
                return Err(format!("WRK-1: {attempt} runs iteration {number} of {total:?} again"));
            }
        }
        Ok(())
    }

    /// Checks the row counts in a job's result against the rows that were actually sent.
    fn check_rows(&self, id: JobId, result: &JobResult) -> CheckResult {
        let Some(truth) = self.jobs.get(&id) else { return Ok(()) };
        for view in &result.summary.rows {
            let named = |(_, source): &(usize, &DataSource)| source.name == view.source;
            let Some((index, _)) = result.plan.data.iter().enumerate().find(named) else {
                return Err(format!("DAT-01: {id} has no source {}", view.source));
            };
            let source = truth.rows.iter().find(|(source, _)| source.get() == index);
            let drawn = source.map_or(0, |(_, rows)| rows.len() as u64);
            let RowsView { rows, sent, left, possibly_sent, .. } = *view;
            let adds_up = rows == sent + left + possibly_sent;
            if !adds_up || drawn < sent || drawn > sent + possibly_sent {
                return Err(format!(
                    "DAT-01: {drawn} of {rows} rows of {id} were sent; it says {sent} sent, {left} \
                     left, {possibly_sent} possibly sent"
                ));
            }
        }
        Ok(())
    }

    /// Records sent load. It must not exceed the plan, and only one attempt of a shard may send at
    /// a time.
    pub(crate) fn on_load(
        &mut self,
        trouble: Time,
        between: (Time, Time),
        sent: &SentLoad,
    ) -> CheckResult {
        let shard = sent.attempt.shard;
        let plan = self.jobs.get(&shard.job).and_then(|truth| truth.plan.as_ref());
        let Some(plan) = plan else { return Err(format!("{} has no plan", sent.attempt)) };
        // Either each datacenter gets the whole load, or they share it.
        let is_each = plan.run.split == Split::Each;
        let plan = plan.clone();
        self.on_rows(&plan, sent)?;
        let load = plan.workflow(shard.workflow).map(|workflow| workflow.load.clone());
        let Some(load) = load else { return Err(format!("{} has no load", sent.attempt)) };
        if sent.requests > 0 {
            let checked = self.decided.iter().map(|d| d.check_stopped(sent.attempt, between.0));
            checked.collect::<CheckResult>()?;
        }
        let truth = self.attempts.entry(sent.attempt).or_default();
        truth.requests += sent.requests;
        let earlier = if truth.newest.0 == sent.window { truth.newest.1 } else { 0 };
        truth.newest = (sent.window, earlier + sent.requests);
        truth.iterations += sent.iterations;
        truth.cut += sent.cut;
        if sent.users == 0 {
            return Ok(());
        }
        let slice = truth.slice.clone();
        truth.active = Some((between.1, sent.users));
        truth.load = Some(truth.load.map_or(sent.load, |(from, to)| (from, to.max(sent.load.1))));
        self.check_steering(trouble, between.0, sent, &load)?;
        let mut users = 0;
        let of_workflow = self.attempts.iter().filter(|(id, _)| {
            let is_of_part = id.shard.part == shard.part || !is_each;
            id.shard.job == shard.job && is_of_part && id.shard.workflow == shard.workflow
        });
        for (id, other) in of_workflow {
            let Some((until, active)) = other.active else { continue };
            let overlaps = until > between.0 + TOLERANCE;
            users += if overlaps { active } else { 0 };
            // A slice that has the first number of another slice contains that slice.
            let contains =
                |a: &Slice, b: &Slice| b.global(0).is_some_and(|at| a.count(at + 1) > a.count(at));
            let is_related = id.shard.part == shard.part
                && (contains(&slice, &other.slice) || contains(&other.slice, &slice));
            if *id == sent.attempt || (id.shard != shard && !is_related) {
                continue;
            }
            // An arrival rate is handed over at a point in load time, while both attempts run.
            if overlaps && load.kind() != LoadKind::Arrivals {
                return Err(format!(
                    "INV-15: {} sends from {}, {id} until {until}",
                    sent.attempt, between.0
                ));
            }
            let (first, last) = other.load.unwrap_or_default();
            let (ends, begins) =
                if *id < sent.attempt { (last, sent.load.0) } else { (sent.load.1, first) };
            if load.kind() == LoadKind::Arrivals && ends > begins + TOLERANCE {
                return Err(format!(
                    "INV-15: of {} and {id}, one sends until {ends:?} of its load, the next from {begins:?}",
                    sent.attempt
                ));
            }
        }
        if load.kind() == LoadKind::Arrivals {
            return Ok(());
        }
        let allowed = self.users_allowed(trouble, between.0, sent.attempt, &load);
        if users > allowed {
            return Err(format!("INV-15: {users} users for {}, {allowed} allowed", sent.attempt));
        }
        Ok(())
    }

    pub(crate) fn on_prepared(&mut self, host: &Host, preparation: &Preparation) -> CheckResult {
        let Preparation { assignment, cores, .. } = preparation;
        let attempt = assignment.attempt;
        if let Some(Node::Worker { engine, .. }) = &host.node {
            // The leader may let attempts share a whole set of cores: attempts of one part, and
            // attempts of jobs that request no cores.
            let asks_none = |it: &Preparation| {
                let of_workflows = it.plan.workflows.iter().find_map(|workflow| workflow.cores);
                it.plan.run.cores.or(it.plan.run.workers).or(of_workflows).is_none()
                    && it.cores.len() == 1
            };
            let may_share = |other: &Preparation| {
                other.assignment.allocation == assignment.allocation
                    && (other.assignment.attempt.shard.part_id() == attempt.shard.part_id()
                        || asks_none(other) && asks_none(preparation))
                    && other.cores == *cores
            };
            for other in engine.prepared().filter(|other| other.assignment.attempt != attempt) {
                if !may_share(other) && other.cores.iter().any(|core| cores.contains(core)) {
                    let (other, worker) = (other.assignment.attempt, host.id);
                    return Err(format!("INV-5: {attempt} and {other} share a core of {worker}"));
                }
            }
        }
        if cores.is_empty() || cores.iter().any(|core| *core >= host.cores) {
            return Err(format!("INV-5: {attempt} got cores {cores:?} of {}", host.cores));
        }
        self.check_order(attempt)?;
        let mut workflow = (attempt.shard.part_id(), attempt.shard.workflow);
        if !self.sharers(attempt.shard.job).is_empty() {
            workflow.0.part = Default::default(); // The context is the same in all parts.
        }
        let context = self.contexts.entry(workflow).or_insert_with(|| assignment.context.clone());
        if *context != assignment.context {
            return Err(format!("DAG-05: {attempt} got another context than the first one"));
        }
        let truth = self.attempts.entry(attempt).or_default();
        let process = (host.id, host.boot);
        // Preparing again after a lost refusal is fine; running again, or on another worker, is
        // not.
        if truth.runs_on.is_some_and(|known| known != process || truth.active.is_some()) {
            return Err(format!("INV-4: {attempt} runs at {process:?} and at {:?}", truth.runs_on));
        }
        truth.runs_on = Some((host.id, host.boot));
        truth.slice = assignment.slice.clone();
        Ok(())
    }

    /// The parts that share a job's load, with their datacenter indexes; empty if the load is not
    /// shared.
    fn sharers(&self, id: JobId) -> Vec<(PartId, usize)> {
        let (Some(job), Some(plan)) =
            (self.gates.jobs.get(&id), self.jobs.get(&id).and_then(|job| job.plan.as_ref()))
        else {
            return Vec::new();
        };
        let open = job.parts.iter().zip(0..).filter(|((_, end), _)| {
            // No workflow waits for a part that was moved, or that ended without running all
            // workflows.
            end.as_ref().is_none_or(|end| end.status == EndStatus::Completed)
        });
        let dc_index = |name: &str| (0..self.decided.len()).find(|at| datacenter_name(*at) == name);
        let sharers: Vec<(PartId, usize)> = open
            .filter_map(|((target, _), index)| {
                let part = PartId { job: id, part: PartIndex(index) };
                Some((part, dc_index(target.datacenter.as_str())?))
            })
            .collect();
        if sharers.len() < 2 || plan.run.split == Split::Each { Vec::new() } else { sharers }
    }

    /// Checks that the dependencies of an attempt's workflow have ended in all datacenters.
    fn check_order(&self, attempt: AttemptId) -> CheckResult {
        let (job, workflow) = (attempt.shard.job, attempt.shard.workflow);
        let plan = self.jobs.get(&job).and_then(|job| job.plan.as_ref());
        let Some(planned) = plan.and_then(|plan| plan.workflow(workflow)) else { return Ok(()) };
        for (part, dc_index) in self.sharers(job) {
            let has_ended = |needed: &&WorkflowIndex| {
                self.decided.get(dc_index).is_some_and(|at| at.has_workflow_ended(part, **needed))
            };
            if let Some(needed) = planned.after.workflows.iter().find(|needed| !has_ended(needed)) {
                return Err(format!("DAG-01: {attempt} runs before {part}/{needed} has ended"));
            }
        }
        Ok(())
    }

    /// Records an entry that a node reports as committed; all nodes must report the same one.
    pub(crate) fn on_logged(
        &mut self,
        (now, trouble): (Time, Time),
        host: &Host,
        (index, entry): (u64, Vec<u8>),
        (hosts, cuts): (&BTreeMap<NodeId, Host>, &Cuts),
    ) -> CheckResult {
        let log = self.logs.entry(host.dc_index).or_default();
        let known = log.entry(index).or_insert_with(|| entry.clone());
        if *known != entry {
            let node = host.id;
            return Err(format!("INV-1: {node} was told another entry {index} than others"));
        }
        if host.role != Role::Gate || index <= self.last_entry {
            return Ok(());
        }
        self.last_entry = index;
        let entry = read_entry(&entry).map_err(|error| format!("entry {index}: {error}"))?;
        self.gates.apply(index, &entry);
        if let Some(Node::Gate { ledger, .. }) = host.node.as_ref().or(host.remains.as_ref()) {
            self.majority = ledger.status().voters.len().div_ceil(2);
        }
        let gates = std::mem::take(&mut self.gates);
        let checked = gates
            .jobs
            .iter()
            .try_for_each(|(&id, job)| self.on_job(now, trouble, (id, job), (hosts, cuts)));
        self.gates = gates;
        checked
    }

    /// Checks that at most one manager leads under each fencing token, which is its own barrier,
    /// and that no leader stays confirmed for longer than its lease after its successor's barrier.
    pub(crate) fn on_managers(&mut self, now: Time, hosts: &BTreeMap<NodeId, Host>) -> CheckResult {
        let mut confirmed: Vec<(Option<usize>, NodeId, Fence)> = Vec::new();
        for host in hosts.values().filter(|host| !host.is_frozen) {
            let Some(Node::Manager { manager, .. }) = &host.node else { continue };
            let Some(fence) = manager.leading() else { continue };
            let leader = (host.id, host.boot, now);
            let (node, boot, _) = *self.leaders.entry((host.dc_index, fence)).or_insert(leader);
            if (node, boot) != (host.id, host.boot) {
                return Err(format!("INV-1: {node} and {} lead under {fence}", host.id));
            }
            let log = self.logs.get(&host.dc_index);
            if !log.and_then(|log| log.get(&index_of(fence))).is_some_and(|entry| is_barrier(entry))
            {
                return Err(format!("INV-1: {} leads under {fence}, which is no barrier", host.id));
            }
            if manager.leading_at(host.clock.local(now)).is_some() {
                confirmed.push((host.dc_index, host.id, fence));
            }
        }
        for (dc_index, node, fence) in confirmed {
            let ours = (dc_index, Fence::NONE)..=(dc_index, Fence(u64::MAX));
            let newest = self.leaders.range(ours).next_back();
            let Some((&(_, newest), &(next, _, since))) = newest else { continue };
            if fence < newest && now > since + LEADER_LEASE {
                return Err(format!(
                    "INV-1: {node} is confirmed under {fence}, {next} leads under {newest} since {since}"
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn on_stored(&mut self, result: &JobResult) -> CheckResult {
        let known = self.jobs.get(&result.summary.job).and_then(|truth| truth.result.as_ref());
        match known {
            Some(known) if **known == *result => Ok(()),
            Some(_) | None => {
                Err(format!("INV-2: the result of {} is not the decided one", result.summary.job))
            }
        }
    }

    pub(crate) fn on_decided(
        &mut self,
        now: Time,
        host: &Host,
        hosts: &BTreeMap<NodeId, Host>,
    ) -> CheckResult {
        match host.node.as_ref().or(host.remains.as_ref()) {
            Some(Node::Manager { manager, .. }) => {
                let jobs = &self.jobs;
                let plans = |job: JobId| jobs.get(&job)?.plan.clone();
                let decided = host.dc_index.and_then(|dc_index| self.decided.get_mut(dc_index));
                decided.map_or(Ok(()), |decided| {
                    decided.on_manager(now, manager.state(), hosts, plans)
                })
            }
            Some(Node::Gate { .. } | Node::Worker { .. }) | None => Ok(()),
        }
    }

    /// Checks liveness: everything that is due by `now`, counted from the end of the last fault.
    pub(crate) fn on_time(
        &mut self,
        now: Time,
        trouble: Trouble,
        retention: Duration,
        hosts: &BTreeMap<NodeId, Host>,
    ) -> CheckResult {
        self.check_leases(now, hosts)?;
        self.check_reach(now, hosts)?;
        self.gone.check(now, hosts)?;
        self.lost_ledgers.check((now, trouble.all), &self.gates)?;
        crate::oracle::work::check_supply((now, trouble.all), &self.gates, hosts)?;
        let awake = || hosts.values().filter(|host| host.is_up() && !host.is_frozen);
        for (id, since) in awake().flat_map(|host| &host.owed) {
            if now > *since + RESPONDED_WITHIN {
                return Err(format!("INV-14: {id:?} has waited for its answer since {since}"));
            }
        }
        for (id, truth) in &self.jobs {
            let known = self.gates.jobs.get(id);
            if known.is_none() && truth.is_acknowledged && truth.ended.is_none() {
                return Err(format!("INV-12: {id} was accepted and is gone"));
            }
            let is_stale =
                truth.ended_at.is_some_and(|at| now > at.max(trouble.all) + retention + SLACK);
            if known.is_some() && is_stale {
                return Err(format!("INV-9: {id} is not forgotten"));
            }
        }
        for (id, job) in &self.gates.jobs {
            let (Some(_), None, Some(truth)) = (&job.cancel, &job.ended, self.jobs.get_mut(id))
            else {
                continue;
            };
            let since = *truth.cancelled_at.get_or_insert(now);
            if now > since.max(trouble.gates) + CANCELLED_WITHIN {
                return Err(format!("CAN-06: {id} was cancelled at {since} and has not ended"));
            }
        }
        let jobs = &self.jobs;
        let plans = |job: JobId| jobs.get(&job)?.plan.clone();
        for (dc_index, decided) in self.decided.iter_mut().enumerate() {
            let managers = awake().filter(|host| host.dc_index == Some(dc_index));
            let managers = managers.filter_map(|host| match &host.node {
                Some(Node::Manager { manager, .. }) => Some(manager),
                Some(Node::Gate { .. } | Node::Worker { .. }) | None => None,
            });
            let managers = managers.filter(|_| !self.lost_ledgers.is_lost(dc_index));
            if let Some(manager) = managers.max_by_key(|manager| manager.leading()) {
                let name = datacenter_name(dc_index);
                decided.on_time(now, trouble, &self.gates, &name, manager.state(), plans)?;
                let is_worker =
                    |host: &&Host| host.dc_index == Some(dc_index) && host.role == Role::Worker;
                self.shared[dc_index].check(&CheckContext {
                    now,
                    trouble: trouble.all,
                    sharing: &self.sharing.0,
                    quirks: &self.sharing.1,
                    state: manager.state(),
                    workers: awake().filter(is_worker).collect(),
                    plans: &|job| jobs.get(&job)?.plan.as_ref(),
                })?;
            }
        }
        Ok(())
    }

    /// Records that a datacenter will never commit an entry again.
    pub(crate) fn on_ledger_lost(&mut self, now: Time, dc_index: usize) {
        self.lost_ledgers.on_loss(now, dc_index, &self.gates);
    }

    /// Records that new managers take the place of all earlier ones of a datacenter.
    pub(crate) fn on_ledger_replaced(&mut self, dc_index: usize) {
        self.lost_ledgers.on_replacement(dc_index);
        self.logs.remove(&Some(dc_index));
        self.leaders.retain(|(of, _), _| *of != Some(dc_index));
    }

    /// Records that a datacenter's leader responded to a gate's probe.
    pub(crate) fn on_probe_response(&mut self, now: Time, gate: NodeId, datacenter: DatacenterId) {
        self.probe_responses.insert((gate, datacenter), now);
    }

    /// Checks that no gate considers a datacenter reachable long after its last response.
    fn check_reach(&self, now: Time, hosts: &BTreeMap<NodeId, Host>) -> CheckResult {
        for host in hosts.values().filter(|host| !host.is_frozen) {
            let Some(Node::Gate { gate, .. }) = &host.node else { continue };
            for datacenter in gate.reached(host.clock.local(now)) {
                let answer = self.probe_responses.get(&(host.id, datacenter.clone()));
                let last = answer.copied().unwrap_or_default();
                if now > last + REACH {
                    let gate = host.id;
                    return Err(format!(
                        "FED-01: {gate} reaches {datacenter}, silent since {last}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Records a lease granted to a worker; `until` is on the worker's clock.
    pub(crate) fn on_lease(&mut self, worker: NodeId, until: Time) {
        let known = self.leases.entry(worker).or_default();
        *known = (*known).max(until);
    }

    /// Forgets a worker's lease, because its clock restarts with it.
    pub(crate) fn on_start(&mut self, node: NodeId) {
        self.leases.remove(&node);
    }

    /// Checks that no worker uses its lease for longer than granted.
    fn check_leases(&self, now: Time, hosts: &BTreeMap<NodeId, Host>) -> CheckResult {
        for host in hosts.values().filter(|host| !host.is_frozen) {
            let Some(Node::Worker { worker, .. }) = &host.node else { continue };
            let until = self.leases.get(&host.id).copied().unwrap_or_default();
            let local = host.clock.local(now);
            if worker.holds_lease(local) && local >= until {
                return Err(format!("INV-15: {} takes its lease for longer", host.id));
            }
        }
        Ok(())
    }

    /// The highest fencing token that the receiver of a command knows.
    pub(crate) fn held(&self, host: &Host, message: &mut Message) -> Option<Fence> {
        match (&host.node, &*message) {
            (Some(Node::Worker { .. }), _) => self.fences.get(&(host.id, host.boot)).copied(),
            (Some(Node::Manager { manager, .. }), message) => {
                let part = match message {
                    Message::GateToManager(GateToManager::OfferPart(offer)) => offer.part,
                    Message::GateToManager(GateToManager::StartPart { part, .. })
                    | Message::GateToManager(GateToManager::StopPart { part, .. })
                    | Message::GateToManager(GateToManager::StopWorkflow { part, .. })
                    | Message::GateToManager(GateToManager::SettleWorkflow { part, .. })
                    | Message::GateToManager(GateToManager::SupplyPart { part, .. })
                    | Message::GateToManager(GateToManager::AlignPart { part, .. })
                    | Message::GateToManager(GateToManager::SteerPart { part, .. }) => *part,
                    _ => return None,
                };
                manager.leading()?;
                manager.state().parts.get(&part).map(|part| part.fence)
            }
            (Some(Node::Gate { .. }) | None, _) => None,
        }
    }

    /// Records a command's fencing token, and returns true if the receiver must reject the command.
    pub(crate) fn is_stale(&mut self, host: &Host, message: &Message) -> bool {
        let mut message = message.clone();
        let held = self.held(host, &mut message);
        let Some(fence) = fence_of(&mut message).map(|fence| *fence) else { return false };
        if matches!(host.node, Some(Node::Worker { .. })) {
            let known = self.fences.entry((host.id, host.boot)).or_default();
            *known = (*known).max(fence);
        }
        held.is_some_and(|held| fence < held)
    }

    fn on_job(
        &mut self,
        now: Time,
        trouble: Time,
        (id, job): (JobId, &Job),
        (hosts, cuts): (&BTreeMap<NodeId, Host>, &Cuts),
    ) -> CheckResult {
        let plan = self.plans.get(&job.name);
        let truth = self.jobs.entry(id).or_default();
        if truth.plan.is_none() {
            (truth.plan, truth.first_seen) = (plan.cloned(), now);
        }
        if job.started.is_some() {
            truth.started.get_or_insert(now);
        }
        let has_stopped = |workflow: &Option<String>| match workflow {
            None => job.cancel.is_some(),
            Some(name) => job.stopped_workflows.iter().any(|(index, _)| {
                let workflow = truth.plan.as_ref().and_then(|plan| plan.workflow(*index));
                workflow.is_some_and(|workflow| workflow.name == *name)
            }),
        };
        let is_missing = job.parts.iter().any(|(target, end)| {
            end.as_ref().is_some_and(|e| e.is_missing)
                && !self.lost_ledgers.has_hit(&target.datacenter)
        });
        if is_missing && truth.ended.is_none() && now > trouble + MISSED {
            return Err(format!("INV-6: a part of {id} is given up, and nothing was in its way"));
        }
        if job.ended.is_none() && !truth.promised.iter().all(has_stopped) {
            return Err(format!("INV-12: {id} has forgotten a stop that was promised"));
        }
        match (&truth.ended, &job.ended) {
            (Some(known), Some(end)) if known != end => {
                return Err(format!("INV-2: {id} ended as {known:?}, then as {end:?}"));
            }
            (None, Some(end)) => {
                truth.ended = Some(end.clone());
                truth.ended_at = Some(now);
                let gates = hosts.values().filter(|host| host.role == Role::Gate);
                let held: Vec<_> = gates
                    .filter_map(|gate| {
                        let disk = gate.disk.0.borrow();
                        let held = disk.blobs.get(&end.result);
                        held.or_else(|| disk.dropped.get(&end.result)).cloned()
                    })
                    .collect();
                let (count, majority) = (held.len(), self.majority);
                if count < majority {
                    return Err(format!(
                        "INV-12: {count} of {majority} gates hold the result of {id}"
                    ));
                }
                let result = held.first().map(|bytes| decode_value(bytes));
                match result {
                    Some(Ok(result)) => truth.result = Some(Box::new(result)),
                    other => return Err(format!("the result of {id} is none: {other:?}")),
                }
                return self.check_result(id, job, (hosts, cuts));
            }
            (Some(_) | None, _) => {}
        }
        Ok(())
    }

    /// Checks the metrics of a finished job.
    fn check_result(
        &self,
        id: JobId,
        job: &Job,
        (hosts, cuts): (&BTreeMap<NodeId, Host>, &Cuts),
    ) -> CheckResult {
        let Some(result) = self.jobs.get(&id).and_then(|truth| truth.result.as_ref()) else {
            return Err(format!("INV-12: {id} ended without a stored result"));
        };
        self.check_rows(id, result)?;
        let (kept, wanted) = (job.latest_parts().count(), &result.plan.run.datacenters);
        let asked_for = match wanted {
            Datacenters::Choose(count) => kept.max(usize::from(*count)),
            Datacenters::All | Datacenters::Named(_) => kept + job.left_out.len(),
        };
        check_account(result, asked_for, |workflow| {
            let own = self
                .attempts
                .iter()
                .filter(|(it, _)| (it.shard.job, it.shard.workflow) == (id, workflow));
            own.fold(IterationCounts::default(), |sum, (_, it)| IterationCounts {
                finished: sum.finished + it.iterations,
                cut: sum.cut + it.cut,
            })
        })?;
        let totals = &result.summary.totals;
        let outcomes: u64 = totals.outcomes.values().sum();
        let steps: u64 = result.summary.steps.iter().map(|step| step.totals.requests).sum();
        let series: u64 = result.series.iter().map(|point| point.stats.requests()).sum();
        let requests = totals.requests;
        let identified = result.summary.workers.iter().filter(|row| row.workers > 0);
        let by_worker: u64 = identified.map(|row| row.requests).sum();
        if by_worker != requests {
            return Err(format!("INV-16: {id} has {requests} requests, {by_worker} by worker"));
        }
        if [outcomes, steps, series] != [requests; 3] {
            return Err(format!(
                "INV-16: {id} has {requests} requests, {outcomes} by outcome, {steps} by step, \
                 {series} over time"
            ));
        }
        let of_job = self.attempts.iter().filter(|(attempt, _)| attempt.shard.job == id);
        let executed: u64 = of_job.map(|(_, truth)| truth.requests).sum();
        if requests > executed {
            return Err(format!("INV-7: {id} counts {requests} requests, {executed} were sent"));
        }
        let (mut accounted, mut acknowledged) = (0, 0);
        let mut is_known = true;
        let mut has_lost_workers = false;
        for (_, end) in &job.parts {
            let Some(end) = end else { return Err(format!("{id} ended before its parts")) };
            is_known &= !end.is_missing;
            for (attempt, last) in &end.attempts {
                let Some(truth) = self.attempts.get(attempt) else { continue };
                let reported =
                    truth.reported.range(..=last.0).map(|(_, reported)| reported.requests);
                accounted += reported.sum::<u64>();
                let safe = truth.reported.range(..=last.0.min(truth.acknowledged));
                acknowledged += safe.map(|(_, reported)| reported.requests).sum::<u64>();
                has_lost_workers |= truth.runs_on.is_some_and(|(node, boot)| {
                    let is_cut_off = cuts.iter().any(|(a, b)| *a == node || *b == node);
                    let host = hosts.get(&node);
                    // Or the managers kept crashing until the wait for the metrics timed out.
                    let has_unsent_metrics = |host: &Host| match &host.node {
                        Some(Node::Worker { worker, .. }) => worker.outbox_bytes() > 0,
                        Some(Node::Gate { .. } | Node::Manager { .. }) | None => false,
                    };
                    is_cut_off
                        || host.is_none_or(|host| {
                            !host.is_up() || host.boot != boot || has_unsent_metrics(host)
                        })
                });
            }
        }
        if requests < acknowledged {
            return Err(format!(
                "INV-12: {id} counts {requests} requests, {acknowledged} were acknowledged"
            ));
        }
        // The leader that had a worker's last metrics may crash while the worker is dead or cut
        // off. The metrics are then missing, and the result is marked as partial.
        let is_excused = has_lost_workers && result.summary.partial && requests < accounted;
        if is_known && requests != accounted && !is_excused {
            return Err(format!(
                "INV-7: {id} counts {requests} requests, its attempts account for {accounted}"
            ));
        }
        Ok(())
    }

    pub(crate) fn on_reply(&mut self, host: &Host, reply: &Reply) -> CheckResult {
        let Reply::JobUpdate { view, is_over, .. } = reply else { return Ok(()) };
        let Some(view) = view else { return Ok(()) };
        let job = view.job;
        let of_job = self.attempts.iter().filter(|(attempt, _)| attempt.shard.job == job);
        let executed: u64 = of_job.map(|(_, truth)| truth.requests).sum();
        if view.requests > executed {
            let shown = view.requests;
            return Err(format!("INV-7: {job} shows {shown} requests, {executed} were sent"));
        }
        let truth = self.jobs.entry(job).or_default();
        if *is_over && truth.ended.is_none() {
            return Err(format!("INV-3: {job} is said to be over, and is not"));
        }
        // A new owner may lack data that the previous owner showed but had not replicated.
        let Some(Node::Gate { gate, .. }) = &host.node else { return Ok(()) };
        let Some((_, fence)) = gate.owned().find(|(owned, _)| *owned == job) else {
            return Ok(());
        };
        let owner = (host.id, host.boot, fence);
        // A workflow's states in several datacenters are merged in the view.
        let is_one_part = view.datacenters.len() == 1;
        let parts = gate.state().jobs.get(&job).map_or(0, |job| job.parts.len());
        let stages: Vec<u8> = view.workflows.iter().map(|(_, state)| stage(state)).collect();
        if let Some(last) = truth.shown.as_ref().filter(|last| last.owner == owner) {
            if view.requests < last.requests {
                let (before, now) = (last.requests, view.requests);
                return Err(format!("INV-7: {job} showed {before} requests, then {now}"));
            }
            let is_same = is_one_part && last.parts == parts;
            if is_same && stages.iter().zip(&last.stages).any(|(now, before)| now < before) {
                let (before, now) = (&last.stages, &view.workflows);
                return Err(format!("PRG-01: {job} went back from {before:?} to {now:?}"));
            }
        }
        truth.shown = Some(LastView { owner, requests: view.requests, parts, stages });
        Ok(())
    }

    pub(crate) fn on_observation(&mut self, observation: &Observation) -> CheckResult {
        match observation {
            Observation::Accepted(job) => {
                let truth = self.jobs.entry(*job).or_default();
                truth.is_acknowledged = true;
                Ok(())
            }
            Observation::Final(job) => {
                let is_over = self.jobs.get(job).is_some_and(|truth| truth.ended.is_some());
                is_over.then_some(()).ok_or_else(|| format!("INV-3: {job} is not over"))
            }
            Observation::Cancelled { job, workflow } => {
                self.jobs.entry(*job).or_default().promised.push(workflow.clone());
                Ok(())
            }
            Observation::Steered { job, pause, scaled } => {
                let known = self.gates.jobs.get(job).map(|job| &job.steers);
                let is_it = |steer: &Steer| steer.pause == *pause && steer.amounts.len() == *scaled;
                let is_known = known.is_none_or(|all| all.iter().any(|(_, steer)| is_it(steer)));
                is_known.then_some(()).ok_or_else(|| {
                    format!("INV-12: {job} was said to be steered, and nothing was decided")
                })
            }
            Observation::Nothing => Ok(()),
        }
    }

    /// Checks that an attempt that its worker ended has reported all that it sent. Exceptions: the
    /// job ended earlier without a datacenter, so its attempts stop at once; or a lost core did
    /// not report its last window, and the result is marked as partial.
    fn check_reported(&self) -> CheckResult {
        let counts = |id: &AttemptId| {
            let result = self.jobs.get(&id.shard.job).and_then(|truth| truth.result.as_ref());
            result.is_none_or(|result| result.summary.datacenters.iter().all(|at| !at.missing))
        };
        let has_ended = |id: &AttemptId| self.decided.iter().any(|at| at.has_ended(*id));
        for (id, truth) in self.attempts.iter().filter(|(id, _)| has_ended(id) && counts(id)) {
            let reported: u64 = truth.reported.values().map(|reported| reported.requests).sum();
            let iterations: u64 = truth.reported.values().map(|reported| reported.iterations).sum();
            let result = self.jobs.get(&id.shard.job).and_then(|truth| truth.result.as_ref());
            let is_stated = (truth.requests - truth.newest.1..truth.requests).contains(&reported)
                && result.is_none_or(|result| result.summary.partial)
                && self.decided.iter().any(|at| at.has_lost_core(*id));
            if (reported != truth.requests && !is_stated) || iterations > truth.iterations {
                let sent = truth.requests;
                return Err(format!("INV-16: {id} sent {sent} requests and told of {reported}"));
            }
        }
        Ok(())
    }

    /// Checks that no attempt was declared lost.
    pub(crate) fn check_nothing_lost(&self) -> CheckResult {
        match self.decided.iter().find_map(|at| at.lost().next()) {
            Some(id) => Err(format!("ORP-02: {id} was restarted, and its worker lived")),
            None => Ok(()),
        }
    }

    pub(crate) fn check_rest(&self, hosts: &BTreeMap<NodeId, Host>) -> CheckResult {
        self.check_reported()?;
        for dc_index in 0..self.decided.len() {
            let here = hosts.values().filter(|host| host.dc_index == Some(dc_index));
            let mut states = here.filter_map(|host| match &host.node {
                Some(Node::Manager { manager, .. }) => Some((host.id, manager.state())),
                Some(Node::Gate { .. } | Node::Worker { .. }) | None => None,
            });
            if let Some((first, state)) = states.next()
                && let Some((other, _)) = states.find(|(_, other)| *other != state)
            {
                return Err(format!("INV-1: {other} holds another state than {first}"));
            }
        }
        for host in hosts.values() {
            if let Some(Node::Gate { gate, .. }) = &host.node
                && *gate.state() != self.gates
            {
                return Err(format!("INV-1: {} holds another state than was decided", host.id));
            }
            // The disk of a lost node is never cleaned up.
            if let Some(job) = host.disk.0.borrow().checkpoints.keys().next()
                && !host.is_leaving
            {
                return Err(format!("INV-9: {} still holds statistics of {job}", host.id));
            }
            if let Some(Node::Manager { manager, .. }) = &host.node
                && let Some(part) = manager.state().parts.keys().next()
            {
                return Err(format!("INV-9: the manager still holds part {part}"));
            }
            if let Some(Node::Worker { worker, .. }) = &host.node
                && worker.outbox_bytes() > 0
            {
                let bytes = worker.outbox_bytes();
                return Err(format!("INV-9: {} still holds {bytes} bytes of figures", host.id));
            }
            if let Some(Node::Worker { worker, .. }) = &host.node
                && host.role == Role::Worker
                && worker.free_cores() != host.cores
            {
                let (free, cores) = (worker.free_cores(), host.cores);
                return Err(format!("INV-5: {} idles with {free} of {cores} cores free", host.id));
            }
        }
        Ok(())
    }
}
