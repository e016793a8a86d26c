//! Several gates and two datacenters. Messages and entries arrive at once unless a test blocks
//! them.

#![expect(clippy::wildcard_enum_match_arm, reason = "tests look at a few messages of many")]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_metrics::{Delta, Stats, WindowStats};
use hyperscale_model::{
    AttemptId, AttemptNumber, ClientId, DatacenterId, DeltaSeq, Electorate, ElectorateChange,
    EndStatus, Fence, Incarnation, JobId, NodeId, PartId, PartIndex, ProgressSeq, Role, ShardId,
    Time, Version, WallTime,
};
use hyperscale_plan::{Datacenters, Plan, RunSettings, Secrets, Slice, Split};
use hyperscale_testkit::{plan, workflow};
use hyperscale_wire::{
    BlobTransfer, DatacenterStatus, FenceSubject, GateToGate, GateToManager, ManagerToGate,
    Message, NodeState, NodeStatus, PartReport, PartResult, StopMode, WorkflowReport,
    WorkflowState,
};

use crate::Gate;
use crate::config::GateConfig;
use crate::io::{Event, Input, Output};
use crate::reply::{Reply, RequestId};
use crate::request::Request;

mod cleanup;
mod exports;
mod extensions;
mod large_data;
mod leaders;
mod limits;
mod partial;
mod placement;
mod settling;
mod spillover;
mod submissions;
mod voters;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);
const EU: NodeId = NodeId(100);
const US: NodeId = NodeId(200);

struct Cluster {
    now: Time,
    gates: BTreeMap<NodeId, Gate>,
    incarnations: BTreeMap<NodeId, u64>,
    /// Isolated gates.
    cut: BTreeSet<NodeId>,
    /// Broken links between gates and managers.
    severed: BTreeSet<(NodeId, NodeId)>,
    leader: NodeId,
    log: Vec<Vec<u8>>,
    applied: BTreeMap<NodeId, usize>,
    in_flight: VecDeque<(NodeId, NodeId, Message)>,
    /// Messages to managers: sender, recipient, message.
    sent: Vec<(NodeId, NodeId, Message)>,
    replies: BTreeMap<RequestId, Reply>,
    /// Number of replies to each request.
    answers: BTreeMap<RequestId, u32>,
    events: Vec<(NodeId, Event)>,
    /// Proposals that gates sent to the leader.
    handed: Vec<(NodeId, Vec<u8>)>,
    requests: u64,
    version: u64,
    /// Fencing token of the datacenters' leaders.
    leading: Fence,
    /// Managers that respond to probes.
    answering: BTreeSet<NodeId>,
    /// Removed nodes that probes have listed.
    removed: BTreeSet<NodeId>,
    electorate: Electorate,
    /// Changes of voters that the leader has requested.
    changes: Vec<ElectorateChange>,
    /// Gates that stopped because they were removed.
    stopped: BTreeSet<NodeId>,
    /// `reap_voters_after` for gates that start from here on.
    reap: Option<Duration>,
    /// Gates whose disks have no room for large blobs.
    full_disks: BTreeSet<NodeId>,
    /// Computations that have been handed over, and that end after the next tick.
    tasks: Vec<(NodeId, crate::Task)>,
    /// Managers of the first datacenter that follow without a vote.
    spares: BTreeSet<NodeId>,
    /// Managers that report no workers.
    without_workers: BTreeSet<NodeId>,
    /// The capabilities that each manager reports.
    worker_groups: BTreeMap<NodeId, Vec<hyperscale_wire::WorkerGroup>>,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self {
            now: Time::ZERO,
            gates: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            cut: BTreeSet::new(),
            severed: BTreeSet::new(),
            leader: A,
            log: Vec::new(),
            applied: BTreeMap::new(),
            in_flight: VecDeque::new(),
            sent: Vec::new(),
            replies: BTreeMap::new(),
            answers: BTreeMap::new(),
            events: Vec::new(),
            handed: Vec::new(),
            full_disks: BTreeSet::new(),
            tasks: Vec::new(),
            requests: 0,
            version: 0,
            leading: Fence(1),
            answering: [EU, US].into(),
            removed: BTreeSet::new(),
            electorate: Electorate::default(),
            changes: Vec::new(),
            stopped: BTreeSet::new(),
            reap: None,
            spares: BTreeSet::new(),
            without_workers: BTreeSet::new(),
            worker_groups: BTreeMap::new(),
        };
        [A, B, C].into_iter().for_each(|gate| cluster.start(gate));
        cluster.wait(1);
        cluster
    }

    fn start(&mut self, id: NodeId) {
        let incarnation = self.incarnations.entry(id).or_default();
        *incarnation += 1;
        let mut config = GateConfig::new(id, Incarnation(*incarnation), WallTime(1_000), [7; 32]);
        config.gates = 3;
        config.reap_voters_after = self.reap;
        self.gates.insert(id, Gate::new(config, id.0));
        self.applied.insert(id, 0);
        self.cut.remove(&id);
        let others: Vec<NodeId> = self.gates.keys().copied().filter(|gate| *gate != id).collect();
        for other in others {
            self.input(id, Input::GateConnected { gate: other });
            self.input(other, Input::GateConnected { gate: id });
        }
        let electorate = self.electorate.clone();
        self.input(id, Input::Electorate(electorate));
        self.catch_up(id);
        let (leads, leader) = (self.leader == id, Some(self.leader));
        self.input(id, Input::Leadership { leads, leader });
        for manager in [EU, US] {
            self.input(id, Input::ManagerConnected { manager });
            let message =
                Message::ManagerToGate(ManagerToGate::DatacenterStatus(self.status(manager)));
            self.input(id, Input::Message { from: manager, message });
        }
        self.run();
    }

    /// Crashes a gate; if it was the leader, another takes over.
    fn kill(&mut self, id: NodeId) {
        self.gates.remove(&id);
        self.part(id);
    }

    /// Isolates a running gate.
    fn cut(&mut self, id: NodeId) {
        self.cut.insert(id);
        self.part(id);
        let others: Vec<NodeId> = self.gates.keys().copied().filter(|gate| *gate != id).collect();
        for node in others.into_iter().chain([EU, US]) {
            self.input(id, Input::Disconnected { node });
        }
        self.input(id, Input::Leadership { leads: false, leader: None });
    }

    fn part(&mut self, id: NodeId) {
        let others: Vec<NodeId> =
            self.gates.keys().copied().filter(|gate| !self.cut.contains(gate)).collect();
        others.iter().for_each(|&other| self.input(other, Input::Disconnected { node: id }));
        if self.leader == id
            && let Some(&next) = others.iter().find(|other| **other != id)
        {
            self.leader = next;
            for other in others.into_iter().filter(|other| *other != id) {
                let (leads, leader) = (other == next, Some(next));
                self.input(other, Input::Leadership { leads, leader });
            }
        }
        self.run();
    }

    fn heal(&mut self, id: NodeId) {
        self.cut.remove(&id);
        let others: Vec<NodeId> = self.gates.keys().copied().filter(|gate| *gate != id).collect();
        for other in others {
            self.input(id, Input::GateConnected { gate: other });
            self.input(other, Input::GateConnected { gate: id });
        }
        self.catch_up(id);
        let leader = Some(self.leader);
        self.input(id, Input::Leadership { leads: false, leader });
        for manager in [EU, US] {
            self.input(id, Input::ManagerConnected { manager });
        }
        self.run();
    }

    fn status(&mut self, manager: NodeId) -> DatacenterStatus {
        self.version += 1;
        let node = |node, role, state, cores| NodeStatus {
            node,
            role,
            state,
            cores,
            free_cores: cores,
            software: String::new(),
            name: String::new(),
            load: Default::default(),
        };
        let spares = self.spares.iter().filter(|_| manager == EU);
        let spares = spares.map(|spare| node(*spare, Role::Manager, NodeState::Following, 0));
        DatacenterStatus {
            datacenter: DatacenterId::from(if manager == EU { "eu" } else { "us" }),
            leading: Some(self.leading),
            version: Version(self.version),
            managers: 1,
            managers_healthy: 1,
            voters: [manager, NodeId(manager.0 + 2)].into(),
            queue: 0,
            workers: u32::from(!self.without_workers.contains(&manager)),
            cores: 4,
            free_cores: 4,
            nodes: spares
                .chain([
                    node(manager, Role::Manager, NodeState::Leading, 0),
                    node(NodeId(manager.0 + 1), Role::Worker, NodeState::Ready, 4),
                ])
                .collect(),
            demand: Default::default(),
            pressure: Default::default(),
            worker_groups: self.worker_groups.get(&manager).cloned(),
            stranded: None,
        }
    }

    fn input(&mut self, id: NodeId, input: Input) {
        let Some(gate) = self.gates.get_mut(&id) else { return };
        gate.handle(self.now, input);
        let outputs: Vec<Output> = gate.drain().collect();
        for output in outputs {
            match output {
                Output::Send { to, message } => self.in_flight.push_back((id, to, message)),
                Output::Compute(task) => self.tasks.push((id, task)),
                Output::TryStoreBlob { hash, .. } if self.full_disks.contains(&id) => {
                    self.input(id, Input::BlobNotStored { hash, error: "full".to_owned() });
                    return; // The driver discards the confirmation that follows.
                }
                Output::TryStoreBlob { hash, bytes } => {
                    self.input(id, Input::BlobStored { hash, bytes })
                }
                Output::Reply { id, reply } => {
                    self.replies.insert(id, reply);
                    *self.answers.entry(id).or_default() += 1;
                }
                Output::Event(event) => self.events.push((id, event)),
                Output::Propose { proposal, entry } => {
                    let reached = self.gates.len() - self.cut.len();
                    if id == self.leader && reached >= 2 {
                        self.log.push(entry);
                    } else {
                        self.input(id, Input::Refused { proposal });
                    }
                }
                Output::ChangeElectorate(change) => self.changes.push(change),
                Output::Removed => {
                    self.stopped.insert(id);
                }
                _ => {}
            }
        }
    }

    fn catch_up(&mut self, id: NodeId) {
        while let Some(entry) = self.log.get(self.applied[&id]).cloned() {
            let index = self.applied[&id] as u64 + 1;
            self.applied.insert(id, self.applied[&id] + 1);
            self.input(id, Input::Committed { index, entry, proposal: None });
        }
    }

    /// Delivers all messages in flight.
    fn run(&mut self) {
        for _ in 0..100_000 {
            if !self.step() {
                return;
            }
        }
        panic!("messages go round in circles: {:?}", self.in_flight.front());
    }

    /// Applies all committed entries and delivers one message; false if none is left.
    fn step(&mut self) -> bool {
        let reached: Vec<NodeId> =
            self.gates.keys().copied().filter(|id| !self.cut.contains(id)).collect();
        reached.into_iter().for_each(|id| self.catch_up(id));
        let Some((from, to, message)) = self.in_flight.pop_front() else { return false };
        let is_severed = self.severed.contains(&(from, to)) || self.severed.contains(&(to, from));
        if self.cut.contains(&from) || self.cut.contains(&to) || is_severed {
            return true;
        }
        if let Message::GateToGate(GateToGate::Propose { entry, .. }) = &message {
            self.handed.push((from, entry.clone()));
        }
        match message {
            Message::GateToManager(GateToManager::Probe { number, removed, .. }) => {
                self.removed.extend(removed);
                if self.answering.contains(&to) {
                    let message = Message::ManagerToGate(ManagerToGate::ProbeAck {
                        number,
                        status: self.status(to),
                    });
                    self.input(from, Input::Message { from: to, message });
                }
            }
            message if to == EU || to == US => self.sent.push((from, to, message)),
            message => self.input(to, Input::Message { from, message }),
        }
        true
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds * 4 {
            self.now += Duration::from_millis(250);
            let gates: Vec<NodeId> = self.gates.keys().copied().collect();
            gates.into_iter().for_each(|gate| self.input(gate, Input::Tick));
            for (gate, task) in std::mem::take(&mut self.tasks) {
                self.input(gate, Input::Computed(task.run()));
            }
            self.run();
        }
    }

    fn ask(&mut self, gate: NodeId, request: Request) -> RequestId {
        let id = self.ask_only(gate, request);
        self.run();
        id
    }

    /// Sends a request without delivering any messages.
    fn ask_only(&mut self, gate: NodeId, request: Request) -> RequestId {
        self.requests += 1;
        let (id, client) = (RequestId(self.requests), ClientId::from("test"));
        self.input(gate, Input::Request { id, client, request });
        id
    }

    fn submit(&mut self, gate: NodeId, key: &str, plan: &Plan) -> RequestId {
        self.ask(gate, submission(key, plan))
    }

    #[track_caller]
    fn accepted(&self, id: RequestId) -> JobId {
        match self.replies.get(&id) {
            Some(Reply::Accepted { job }) => *job,
            other => panic!("not accepted: {other:?}"),
        }
    }

    fn owner(&self, job: JobId) -> NodeId {
        let any = self.gates.iter().find(|(id, _)| !self.cut.contains(id)).unwrap().1;
        any.state().jobs[&job].gate
    }

    fn fence(&self, job: JobId) -> Fence {
        let any = self.gates.iter().find(|(id, _)| !self.cut.contains(id)).unwrap().1;
        any.state().jobs[&job].fence
    }

    fn manager_sends(&mut self, manager: NodeId, message: Message) {
        let hears =
            |gate: &NodeId| !self.cut.contains(gate) && !self.severed.contains(&(*gate, manager));
        let gates: Vec<NodeId> = self.gates.keys().copied().filter(hears).collect();
        for gate in gates {
            self.input(gate, Input::Message { from: manager, message: message.clone() });
        }
        self.run();
    }

    /// Both datacenters accept their parts.
    fn accept_all(&mut self, job: JobId) {
        let fence = self.fence(job);
        for (manager, index) in [EU, US].into_iter().zip(0..) {
            let part = PartId { job, part: PartIndex(index) };
            self.manager_sends(
                manager,
                Message::ManagerToGate(ManagerToGate::PartAccepted { part, fence }),
            );
        }
        self.wait(1);
    }

    fn report(&mut self, part: PartId, seq: u64, state: WorkflowState) -> PartReport {
        let report = report(part, seq, state);
        let manager = if part.part.0 == 0 { EU } else { US };
        self.manager_sends(
            manager,
            Message::ManagerToGate(ManagerToGate::PartReport(Box::new(report.clone()))),
        );
        report
    }

    fn end(&mut self, part: PartId, seq: u64, attempts: Vec<(AttemptId, DeltaSeq)>) {
        self.end_as(part, seq, attempts, EndStatus::Completed);
    }

    fn end_as(
        &mut self,
        part: PartId,
        seq: u64,
        attempts: Vec<(AttemptId, DeltaSeq)>,
        status: EndStatus,
    ) {
        let report = self.report(part, seq, WorkflowState::Ended(status.clone()));
        let manager = if part.part.0 == 0 { EU } else { US };
        let result = PartResult { report, status, attempts };
        self.manager_sends(
            manager,
            Message::ManagerToGate(ManagerToGate::PartEnded(Box::new(result))),
        );
        self.wait(1);
    }

    fn delta(&mut self, part: PartId, seq: u64) -> AttemptId {
        let (job, index) = (part.job, part.part);
        let shard =
            ShardId { job, part: index, workflow: Default::default(), shard: Default::default() };
        let attempt = AttemptId { shard, number: AttemptNumber(1) };
        let figures = WindowStats {
            stats: Stats { iterations: 3, ..Stats::default() },
            vus: 1,
            ..WindowStats::default()
        };
        let (window, span) = (seq - 1, 1);
        let delta = Delta { attempt, seq: DeltaSeq(seq), window, span, stats: figures };
        let manager = if index.0 == 0 { EU } else { US };
        self.manager_sends(manager, crate::tests::batch_of(&delta));
        attempt
    }

    fn offers(&self, job: JobId) -> Vec<(NodeId, NodeId)> {
        let offers = self.sent.iter().filter_map(|(from, to, message)| match message {
            Message::GateToManager(GateToManager::OfferPart(offer)) if offer.part.job == job => {
                Some((*from, *to))
            }
            _ => None,
        });
        offers.collect()
    }

    fn result(&mut self, gate: NodeId, job: JobId) -> Arc<hyperscale_results::JobResult> {
        let id = self.ask(gate, Request::Results { job });
        match self.replies.remove(&id) {
            Some(Reply::Results(result)) => result,
            other => panic!("no result: {other:?}"),
        }
    }
}

fn report(part: PartId, seq: u64, state: WorkflowState) -> PartReport {
    PartReport {
        part,
        fence: Fence(1),
        seq: ProgressSeq(seq),
        workflows: vec![WorkflowReport {
            state,
            started: Some(Duration::ZERO),
            ended: None,
            is_prepared: false,
        }],
        interrupted: Vec::new(),
        rows: Vec::new(),
        workers: 1,
        cores: 1,
        late_requests: 0,
        started: Some(WallTime(1_000)),
        published: Default::default(),
        settled: Default::default(),
        steering_version: Default::default(),
        pauses: Default::default(),
        job_time: None,
        wait: None,
        progress_requests: Vec::new(),
        scheduling: Default::default(),
        lease: None,
        extended_by: Duration::ZERO,
        may_move: false,
        needs_offer: false,
        work_pools: Vec::new(),
    }
}

fn submission(key: &str, plan: &Plan) -> Request {
    let (key, plan) = (key.to_owned(), plan.to_bytes());
    Request::Submit { key, plan, blobs: Vec::new(), secrets: Secrets::default() }
}

fn both() -> Plan {
    let run = RunSettings { datacenters: Datacenters::All, ..RunSettings::default() };
    Plan { run, ..plan(vec![workflow("a")]) }
}

fn part(job: JobId, index: u16) -> PartId {
    PartId { job, part: PartIndex(index) }
}

#[test]
fn reg_01_every_gate_is_active_and_knows_both_datacenters() {
    let mut cluster = Cluster::new();

    for gate in [A, B, C] {
        assert!(cluster.gates[&gate].has_session(), "{gate}");
        let id = cluster.ask(gate, Request::Datacenters);
        let Some(Reply::Datacenters(views)) = cluster.replies.get(&id) else { panic!() };
        assert_eq!(views.iter().filter(|view| view.is_fresh).count(), 2, "{gate}: {views:?}");
    }
}

#[test]
fn dsp_01_each_datacenter_is_offered_its_part_once_by_the_owner() {
    let mut cluster = Cluster::new();

    let id = cluster.submit(B, "k", &both());
    let job = cluster.accepted(id);
    cluster.wait(0);

    let owner = cluster.owner(job);
    let mut offers = cluster.offers(job);
    offers.sort();
    assert_eq!(offers, [(owner, EU), (owner, US)]);
}

#[test]
fn idm_01_idm_05_a_repeated_submission_gets_the_same_job_at_every_gate() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);

    for gate in [A, B, C] {
        let again = cluster.submit(gate, "k", &both());
        assert_eq!(cluster.accepted(again), job);
        let other = cluster.submit(gate, "k", &plan(vec![workflow("b")]));
        let refused = cluster.replies.get(&other);
        let is_conflict = |reply: &Reply| matches!(reply, Reply::Error(error) if error.kind == RequestErrorKind::KeyConflict);
        assert!(refused.is_some_and(is_conflict), "{refused:?}");
    }
    assert_eq!(cluster.gates[&A].state().jobs.len(), 1);
}

#[test]
fn idm_03_concurrent_duplicate_submissions_create_one_job() {
    let mut cluster = Cluster::new();
    let ids: Vec<RequestId> = [A, B, C]
        .into_iter()
        .map(|gate| {
            // No message is delivered until all gates have the request.
            cluster.ask_only(gate, submission("k", &both()))
        })
        .collect();
    cluster.run();

    let jobs: BTreeSet<JobId> = ids.iter().map(|&id| cluster.accepted(id)).collect();
    assert_eq!(jobs.len(), 1);
    assert_eq!(cluster.gates[&C].state().jobs.len(), 1);
}

#[test]
fn ldr_05_a_gate_without_a_majority_refuses_at_once_and_says_why() {
    let mut cluster = Cluster::new();
    cluster.kill(A);
    cluster.kill(B);

    let id = cluster.submit(C, "k", &both());

    match cluster.replies.get(&id) {
        Some(Reply::Error(error)) => {
            assert_eq!(error.kind, RequestErrorKind::NotReady);
            assert!(error.message.contains("reaches 1 of 3 gates"), "{}", error.message);
        }
        other => panic!("not refused: {other:?}"),
    }
    cluster.start(A);
    cluster.wait(4);
    let id = cluster.submit(C, "k", &both());
    cluster.accepted(id);
}

#[test]
fn orp_01_sta_05_the_next_owner_resumes_with_the_counted_metrics() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.report(part(job, 0), 1, WorkflowState::Running);
    cluster.report(part(job, 1), 1, WorkflowState::Running);
    let attempts = [0, 1].map(|index| cluster.delta(part(job, index), 1));
    cluster.wait(2);
    let (first, before) = (cluster.owner(job), cluster.fence(job));

    cluster.kill(first);
    cluster.wait(4);

    let second = cluster.owner(job);
    assert_ne!(second, first);
    assert!(cluster.fence(job) > before, "the next owner has a higher fence");
    cluster.accept_all(job);
    for (index, attempt) in [0, 1].into_iter().zip(attempts) {
        cluster.delta(part(job, index), 2);
        cluster.end(part(job, index), 2, vec![(attempt, DeltaSeq(2))]);
    }
    cluster.wait(2);
    let result = cluster.result(second, job);
    assert_eq!(result.summary.totals.iterations, 12, "four deltas of three");
    assert!(!result.summary.partial);
}

#[test]
fn ldr_11_lse_03_a_gate_that_comes_back_finds_that_it_owns_nothing() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let first = cluster.owner(job);

    cluster.cut(first);
    cluster.wait(4);
    assert_eq!(cluster.gates[&first].owned().count(), 1, "it does not know yet");
    assert_ne!(cluster.owner(job), first);
    cluster.heal(first);
    cluster.wait(2);

    assert_eq!(cluster.gates[&first].owned().count(), 0);
    assert!(cluster.gates[&first].has_session(), "it may own jobs to come");
    let owners = cluster.gates.values().filter(|gate| gate.owned().count() > 0).count();
    assert_eq!(owners, 1);
}

#[test]
fn ldr_08_an_owner_that_sees_a_higher_fence_redirects_its_watchers() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let owner = cluster.owner(job);
    cluster.cut(owner);
    cluster.ask(owner, Request::Watch { job, after: u64::MAX, charts: None });
    let id = cluster.ask(owner, Request::Watch { job, after: u64::MAX, charts: None });

    // A manager that it still reaches knows of the next owner.
    let (subject, held) = (FenceSubject::Job(job), Fence(1_000));
    let message = Message::StaleFence { subject, held };
    cluster.input(owner, Input::Message { from: EU, message });

    assert_eq!(cluster.gates[&owner].owned().count(), 0);
    let reply = cluster.replies.get(&id);
    let is_sent_on = matches!(reply, Some(Reply::Error(e)) if e.kind == RequestErrorKind::NotReady);
    assert!(is_sent_on, "{reply:?}");
}

#[test]
fn can_07_a_cancel_outlives_the_owner_that_knew_of_it() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.report(part(job, 0), 1, WorkflowState::Running);
    let first = cluster.owner(job);
    let other = [A, B, C].into_iter().find(|gate| *gate != first).unwrap();
    cluster.ask(other, Request::Cancel { job, workflow: None, mode: StopMode::Graceful });

    cluster.kill(first);
    cluster.sent.clear();
    cluster.wait(4);
    cluster.accept_all(job);
    cluster.wait(2);

    let second = cluster.owner(job);
    let stopped: BTreeSet<NodeId> = (cluster.sent.iter())
        .filter(|(from, _, message)| {
            *from == second
                && matches!(message, Message::GateToManager(GateToManager::StopPart { .. }))
        })
        .map(|(_, to, _)| *to)
        .collect();
    assert_eq!(stopped, [EU, US].into(), "the cancel was not repeated");
}

#[test]
fn can_02_can_05_a_cancel_after_the_end_changes_nothing() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.end(part(job, 0), 1, Vec::new());
    cluster.end(part(job, 1), 1, Vec::new());
    cluster.wait(2);

    for gate in [A, B, C] {
        let mode = StopMode::Now;
        let id = cluster.ask(gate, Request::Cancel { job, workflow: None, mode });
        match cluster.replies.get(&id) {
            Some(Reply::Job(view)) => assert_eq!(view.end(), Some(&EndStatus::Completed)),
            other => panic!("no answer: {other:?}"),
        }
    }
}

#[test]
fn res_01_res_02_res_05_a_job_ends_once_and_only_with_its_last_datacenter() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);

    cluster.end(part(job, 1), 1, Vec::new());
    cluster.end(part(job, 1), 1, Vec::new());
    cluster.wait(60);
    let is_open = |cluster: &Cluster| cluster.gates[&A].state().jobs[&job].ended.is_none();
    assert!(is_open(&cluster), "the other datacenter has not reported");
    cluster.end(part(job, 0), 1, Vec::new());
    cluster.wait(2);

    assert!(!is_open(&cluster));
    let results: Vec<_> = [A, B, C].map(|gate| cluster.result(gate, job)).into();
    assert!(results.windows(2).all(|pair| pair[0] == pair[1]), "one result, at every gate");
}

#[test]
fn res_03_fed_01_a_datacenter_that_never_reports_is_given_up_and_named() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let attempt = cluster.delta(part(job, 0), 1);
    cluster.wait(2);
    cluster.end(part(job, 0), 1, vec![(attempt, DeltaSeq(1))]);

    cluster.answering.remove(&US);
    cluster.wait(60);
    assert!(cluster.gates[&A].state().jobs[&job].ended.is_none(), "it may come back");
    cluster.wait(300);

    let ended = cluster.gates[&A].state().jobs[&job].ended.clone().unwrap();
    assert_eq!((ended.status, ended.partial), (EndStatus::TimedOut, true));
    let result = cluster.result(C, job);
    assert_eq!(result.summary.totals.iterations, 3, "what the other has sent counts");
    let datacenters = result.summary.datacenters.iter();
    let told: Vec<_> = datacenters.map(|at| (at.status.as_str(), at.missing)).collect();
    assert_eq!(told, [("completed", false), ("timed_out", true)]);
}

#[test]
fn dsp_06_a_datacenter_is_not_late_while_its_blob_fetch_progresses() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &plan(vec![workflow("a")]));
    let job = cluster.accepted(id);
    let first = cluster.offers(job)[0].1;
    let second = if first == EU { US } else { EU };
    let hash = cluster.gates[&A].state().jobs[&job].plan;
    let owner = cluster.owner(job);
    let moved = |cluster: &Cluster| cluster.offers(job).iter().any(|(_, to)| *to == second);
    let ask = |cluster: &mut Cluster, offset: u64| {
        let message = Message::BlobTransfer(BlobTransfer::BlobRequest { hash, offset });
        cluster.input(owner, Input::Message { from: first, message });
        cluster.wait(4);
    };

    (0..10).for_each(|piece| ask(&mut cluster, piece));
    assert!(!moved(&cluster), "40 s, a piece every 4 s");

    // It repeats the last request, as if the responses were lost.
    (0..3).for_each(|_| ask(&mut cluster, 9));
    assert!(moved(&cluster));
}

#[test]
fn dsp_06_an_unaccepted_part_moves_to_the_next_datacenter() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &plan(vec![workflow("a")]));
    let job = cluster.accepted(id);
    let first = cluster.offers(job)[0].1;
    let second = if first == EU { US } else { EU };

    cluster.wait(5);
    assert!(!cluster.offers(job).iter().any(|(_, to)| *to == second), "not at once");
    cluster.wait(5);

    assert!(cluster.offers(job).iter().any(|(_, to)| *to == second), "within 10 s");
    // The first datacenter responds late, and must not start.
    let (fence, late) = (cluster.fence(job), part(job, 0));
    cluster.sent.clear();
    cluster.manager_sends(
        first,
        Message::ManagerToGate(ManagerToGate::PartAccepted { part: late, fence }),
    );
    cluster.manager_sends(
        second,
        Message::ManagerToGate(ManagerToGate::PartAccepted { part: part(job, 1), fence }),
    );
    cluster.wait(3);
    let started: Vec<NodeId> = (cluster.sent.iter())
        .filter(|(.., message)| {
            matches!(message, Message::GateToManager(GateToManager::StartPart { .. }))
        })
        .map(|(_, to, _)| *to)
        .collect();
    assert!(!started.is_empty() && started.iter().all(|to| *to == second), "{started:?}");
}

#[test]
fn prg_01_an_older_report_changes_nothing() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    cluster.report(part(job, 0), 5, WorkflowState::Running);

    cluster.report(part(job, 0), 4, WorkflowState::Waiting);
    cluster.report(part(job, 0), 5, WorkflowState::Waiting);
    let owner = cluster.owner(job);
    let id = cluster.ask(owner, Request::Watch { job, after: 0, charts: None });
    cluster.wait(1);

    match cluster.replies.get(&id) {
        Some(Reply::JobUpdate { view: Some(view), .. }) => {
            assert_eq!(view.workflows[0].1, "running");
        }
        other => panic!("no view: {other:?}"),
    }
}

#[test]
fn prg_02_reports_of_an_ended_job_are_ignored() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let attempt = cluster.delta(part(job, 0), 1);
    cluster.end(part(job, 0), 1, vec![(attempt, DeltaSeq(1))]);
    cluster.end(part(job, 1), 1, Vec::new());
    let before = cluster.gates[&A].state().jobs[&job].clone();
    let shown = cluster.result(A, job);
    assert_eq!(before.ended.as_ref().unwrap().status, EndStatus::Completed);
    let (entries, owner) = (cluster.log.len(), cluster.owner(job));

    cluster.delta(part(job, 0), 2);
    cluster.report(part(job, 0), 2, WorkflowState::Running);
    cluster.end_as(part(job, 1), 3, Vec::new(), EndStatus::TimedOut);
    cluster.wait(5);

    assert_eq!(cluster.log.len(), entries, "nothing is decided anew");
    assert_eq!(cluster.gates[&A].state().jobs[&job], before);
    assert_eq!(cluster.result(A, job), shown);
    let kept = cluster.gates[&owner].owned().filter(|(owned, _)| *owned == job).count();
    assert_eq!(kept, 0, "and nothing is made anew");
}

#[test]
fn prg_03_reports_of_a_new_leader_supersede_those_of_the_old_one() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let owner = cluster.owner(job);
    let shown = |cluster: &mut Cluster| {
        let id = cluster.ask(owner, Request::Watch { job, after: 0, charts: None });
        cluster.wait(1);
        match cluster.replies.remove(&id) {
            Some(Reply::JobUpdate { view: Some(view), .. }) => view.workflows[0].1.clone(),
            other => panic!("no view: {other:?}"),
        }
    };
    let say = |cluster: &mut Cluster, fence: u64, seq: u64, state: WorkflowState| {
        let report = PartReport { fence: Fence(fence), ..report(part(job, 0), seq, state) };
        cluster
            .manager_sends(EU, Message::ManagerToGate(ManagerToGate::PartReport(Box::new(report))));
    };
    say(&mut cluster, 1, 500, WorkflowState::Placed);
    assert_eq!(shown(&mut cluster), "preparing");

    // The next leader's sequence numbers start at 1.
    say(&mut cluster, 7, 1, WorkflowState::Running);
    assert_eq!(shown(&mut cluster), "running");
    say(&mut cluster, 1, 501, WorkflowState::Placed);

    assert_eq!(shown(&mut cluster), "running", "the last one is not heard any more");
    let stale = cluster.events.iter().any(|(gate, event)| {
        let is_stale = matches!(event, Event::StaleFence { fence: Fence(1), held: Fence(7), .. });
        *gate == owner && is_stale
    });
    assert!(stale, "and that is counted");
}

#[test]
fn prg_03_updates_from_a_previous_owner_are_not_forwarded() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let owner = cluster.owner(job);
    let other = [A, B, C].into_iter().find(|gate| *gate != owner).unwrap();
    let asked = cluster.ask_only(other, Request::Watch { job, after: 0, charts: None });
    assert_eq!(cluster.replies.get(&asked), None, "its question is on its way");

    let incarnation = Incarnation(cluster.incarnations[&owner]);
    let ended = crate::state::Entry::SessionEnded { gate: owner, incarnation, has_left: false };
    let (by, proposal) = ((other, incarnation), hyperscale_model::ProposalId(1_000));
    let ended = crate::ProposedEntry::new(by, proposal, &ended);
    cluster.log.push(hyperscale_wire::encode_value(&ended).unwrap());
    cluster.catch_up(other);
    assert_ne!(cluster.gates[&other].state().jobs[&job].gate, owner);
    let news =
        crate::watching::JobUpdate { events: Vec::new(), view: None, charts: None, is_over: false };
    let answer = hyperscale_wire::encode_value(&Ok::<_, RequestError>(news)).unwrap();
    let message = Message::GateToGate(GateToGate::ClientResponse { number: 1, answer });
    cluster.input(other, Input::Message { from: owner, message });

    let reply = &cluster.replies[&asked];
    let is_retryable =
        matches!(reply, Reply::Error(error) if error.kind == RequestErrorKind::NotReady);
    assert!(is_retryable, "{reply:?}");
}

#[test]
fn dag_06_invalid_workflows_are_refused_before_any_commit() {
    let after = |index: u16| hyperscale_plan::After {
        workflows: vec![hyperscale_model::WorkflowIndex(index)],
        ..Default::default()
    };
    let mut circle = plan(vec![workflow("a"), workflow("b")]);
    circle.workflows[0].after = after(1);
    circle.workflows[1].after = after(0);
    let mut itself = plan(vec![workflow("a")]);
    itself.workflows[0].after = after(0);
    let mut unknown = plan(vec![workflow("a")]);
    unknown.workflows[0].after = after(7);
    let mut idle = plan(vec![workflow("a")]);
    idle.workflows[0].load =
        hyperscale_plan::Load::ConstantVus { vus: 0, duration: Duration::from_secs(1) };
    let mut cluster = Cluster::new();
    let entries = cluster.log.len();

    for (what, plan) in [
        ("a circle", circle),
        ("one that waits for itself", itself),
        ("one that waits for nobody", unknown),
        ("no workflow", plan(Vec::new())),
        ("no user", idle),
    ] {
        let id = cluster.submit(A, what, &plan);
        let reply = &cluster.replies[&id];
        let is_refused = |error: &RequestError| {
            error.kind == RequestErrorKind::BadPlan && !error.message.is_empty()
        };
        assert!(matches!(reply, Reply::Error(error) if is_refused(error)), "{what}: {reply:?}");
    }

    assert_eq!(cluster.log.len(), entries, "nothing was decided");
    assert!(cluster.sent.is_empty(), "no manager got a message");
}

#[test]
fn reports_of_a_paused_load_do_not_accumulate() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    for seq in 1..=50 {
        cluster.report(part(job, 0), seq, WorkflowState::Running);
        cluster.report(part(job, 1), seq, WorkflowState::Running);
    }

    let owner = cluster.owner(job);
    let kept = cluster.gates[&owner].owned_jobs[&job].kept_reports();
    assert!(kept <= 2, "{kept} reports wait for a checkpoint");
}

#[test]
fn orp_07_a_job_can_be_watched_through_any_gate() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);

    for gate in [A, B, C] {
        let id = cluster.ask(gate, Request::Watch { job, after: 0, charts: None });
        cluster.wait(1);
        let reply = cluster.replies.get(&id);
        let is_news = matches!(reply, Some(Reply::JobUpdate { view: Some(_), is_over: false, .. }));
        assert!(is_news, "{gate}: {reply:?}");
    }
    let gate = [A, B, C].into_iter().find(|gate| *gate != cluster.owner(job)).unwrap();
    cluster.ask(gate, Request::Watch { job, after: u64::MAX, charts: None });
    // Updates are rate-limited, so this request waits.
    let id = cluster.ask(gate, Request::Watch { job, after: u64::MAX, charts: None });
    assert_eq!(cluster.replies.get(&id), None);
    cluster.kill(cluster.owner(job));
    let reply = cluster.replies.get(&id);
    let is_retryable =
        matches!(reply, Some(Reply::Error(e)) if e.kind == RequestErrorKind::NotReady);
    assert!(is_retryable, "the waiting client can retry: {reply:?}");
}

impl Cluster {
    fn electorate(&mut self, voters: &[NodeId], learners: &[NodeId]) {
        let electorate = Electorate {
            voters: voters.iter().copied().collect(),
            learners: learners.iter().map(|learner| (*learner, true)).collect(),
            ..Electorate::default()
        };
        self.electorate = electorate.clone();
        let gates: Vec<NodeId> = self.gates.keys().copied().collect();
        for gate in gates {
            self.input(gate, Input::Electorate(electorate.clone()));
        }
        self.run();
    }
}

#[test]
fn a_lost_gate_is_removed_and_replaced_by_a_spare() {
    const D: NodeId = NodeId(4);
    let mut cluster = Cluster::new();
    cluster.electorate(&[A, B, C], &[]);
    cluster.kill(C);
    cluster.wait(5);
    cluster.start(D);
    cluster.wait(2);
    assert_eq!(cluster.changes.pop(), Some(ElectorateChange::AddLearner(D)));
    cluster.electorate(&[A, B, C], &[D]);
    cluster.wait(2);
    let spare = cluster.gates[&D].state().sessions.clone();
    assert_eq!(spare.keys().copied().collect::<Vec<_>>(), [A, B], "a spare owns nothing");
    let asked = cluster.submit(D, "spare", &plan(vec![workflow("a")]));
    cluster.wait(1);
    let job = cluster.accepted(asked);
    assert_ne!(cluster.gates[&A].state().jobs[&job].gate, D, "it passes jobs on to voters");

    let removed = cluster.ask(D, Request::Remove { node: C });

    assert_eq!(cluster.replies[&removed], Reply::Removed { node: C });
    cluster.wait(1);
    assert_eq!(cluster.changes.pop(), Some(ElectorateChange::SetVoters([A, B, D].into())));
    cluster.electorate(&[A, B, D], &[]);
    cluster.wait(2);
    assert!(cluster.gates[&A].state().sessions.contains_key(&D), "it takes part now");
    let asked = cluster.submit(D, "voter", &plan(vec![workflow("a")]));
    cluster.wait(1);
    cluster.accepted(asked);

    // The removed gate returns: it stops, and gets no session.
    cluster.start(C);
    cluster.wait(2);
    assert!(cluster.stopped.contains(&C));
    assert!(!cluster.gates[&A].state().sessions.contains_key(&C));
}

/// Replaces a gate by a spare without a replica while a job runs, and isolates the owner just then.
/// Returns the job and that owner.
fn replaced_amid_a_job(cluster: &mut Cluster) -> (JobId, NodeId) {
    const D: NodeId = NodeId(4);
    cluster.electorate(&[A, B, C], &[]);
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let owner = cluster.owner(job);
    let lost = [A, B, C].into_iter().find(|gate| *gate != owner).unwrap();
    cluster.delta(part(job, 0), 1);
    cluster.wait(2);
    cluster.kill(lost);
    cluster.start(D);
    cluster.electorate(&[A, B, C], &[D]);
    cluster.ask(owner, Request::Remove { node: lost });
    cluster.wait(1);
    cluster.cut(owner);
    let rest: Vec<NodeId> = [A, B, C, D].into_iter().filter(|gate| *gate != lost).collect();
    cluster.electorate(&rest, &[]);
    cluster.wait(20);
    assert_ne!(cluster.owner(job), owner);
    (job, owner)
}

fn goes_on(cluster: &mut Cluster, job: JobId) -> bool {
    cluster.sent.clear();
    cluster.wait(10);
    let owner = cluster.owner(job);
    cluster.offers(job).iter().any(|(from, _)| *from == owner)
}

#[test]
fn sta_05_a_replacement_gate_without_a_replica_does_not_count_in_a_takeover() {
    let mut cluster = Cluster::new();
    let (job, owner) = replaced_amid_a_job(&mut cluster);
    // Both reachable gates may have less than was acknowledged; only the third has it all.
    assert!(!goes_on(&mut cluster, job), "from copies that may lack what was acknowledged");
    let told: Vec<&Vec<NodeId>> = (cluster.events.iter())
        .filter_map(|(_, event)| match event {
            Event::JobUnrecovered { gates, .. } => Some(gates),
            _ => None,
        })
        .collect();
    assert_eq!(told, [&vec![owner]], "it is said, once");

    cluster.heal(owner);
    assert!(goes_on(&mut cluster, job), "the third is back");
    for index in 0..2 {
        cluster.end(part(job, index), 2, Vec::new());
    }
    let gate = cluster.owner(job);
    assert_eq!(cluster.result(gate, job).summary.totals.iterations, 3);
}

#[test]
fn sta_05_removing_the_gate_with_the_newest_replica_unblocks_the_takeover() {
    let mut cluster = Cluster::new();
    let (job, owner) = replaced_amid_a_job(&mut cluster);

    cluster.cut.remove(&owner);
    cluster.gates.remove(&owner);
    let gate = cluster.owner(job);
    let removed = cluster.ask(gate, Request::Remove { node: owner });
    assert_eq!(cluster.replies[&removed], Reply::Removed { node: owner });
    let rest: Vec<NodeId> = cluster.gates.keys().copied().collect();
    cluster.electorate(&rest, &[]);

    assert!(goes_on(&mut cluster, job));
}

/// Gates that replace unreachable voters after 30 s.
fn reaping() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.reap = Some(Duration::from_secs(30));
    for gate in [B, C, A] {
        cluster.kill(gate);
        cluster.start(gate);
    }
    cluster.electorate(&[A, B, C], &[]);
    cluster.wait(2);
    cluster
}

#[test]
fn a_removed_gate_does_not_count_as_a_spare() {
    const D: NodeId = NodeId(4);
    let mut cluster = reaping();
    let leader = cluster.leader;
    let missing = [A, B, C].into_iter().find(|gate| *gate != leader).unwrap();
    cluster.start(D);
    cluster.electorate(&[A, B, C], &[D]);
    cluster.kill(D);
    cluster.wait(5);
    let removal = cluster.ask(leader, Request::Remove { node: D });
    assert_eq!(cluster.replies[&removal], Reply::Removed { node: D });
    cluster.kill(missing);
    cluster.wait(60);

    // The removed gate connects while the ledger still lists it as a learner.
    cluster.input(leader, Input::GateConnected { gate: D });
    cluster.wait(2);

    assert!(cluster.gates[&leader].peers.is_linked(D));
    assert!(!cluster.gates[&leader].state().is_removed(missing));
}

#[test]
fn an_unreachable_gate_is_reaped_only_if_there_is_a_spare() {
    const D: NodeId = NodeId(4);
    let mut cluster = reaping();
    let missed = [A, B, C].into_iter().find(|gate| *gate != cluster.leader).unwrap();
    let removed = |cluster: &Cluster| {
        cluster.gates[&cluster.leader]
            .state()
            .removed
            .iter()
            .map(|(node, _)| *node)
            .collect::<Vec<_>>()
    };
    let nobody: Vec<NodeId> = Vec::new();
    cluster.kill(missed);
    cluster.wait(60);
    assert_eq!(removed(&cluster), nobody, "two that vote are no safer than three");

    cluster.start(D);
    cluster.electorate(&[A, B, C], &[D]);
    cluster.wait(2);
    assert_eq!(removed(&cluster), [missed]);
    let rest: Vec<NodeId> = [A, B, C, D].into_iter().filter(|gate| *gate != missed).collect();
    let vote = ElectorateChange::SetVoters(rest.iter().copied().collect());
    assert_eq!(cluster.changes.pop(), Some(vote));
    cluster.electorate(&rest, &[]);

    // The next missing voter has its own timer.
    let next = rest.iter().copied().find(|gate| *gate != cluster.leader).unwrap();
    cluster.start(NodeId(5));
    cluster.electorate(&rest, &[NodeId(5)]);
    cluster.kill(next);
    cluster.wait(20);
    cluster.start(next);
    cluster.wait(20);
    assert_eq!(removed(&cluster), [missed], "it was back in time");
}

#[test]
fn an_unreachable_manager_is_replaced_by_a_spare() {
    let mut cluster = reaping();
    let gone = NodeId(EU.0 + 2);
    cluster.wait(60);
    assert_eq!(cluster.removed, [].into(), "there is no spare");

    cluster.spares.insert(NodeId(EU.0 + 3));
    cluster.wait(6);

    assert_eq!(cluster.removed, [gone].into());
}

#[test]
fn every_probe_lists_the_removed_managers_of_its_datacenter() {
    let mut cluster = Cluster::new();
    let gone = NodeId(EU.0 + 2);

    let removed = cluster.ask(A, Request::Remove { node: gone });

    assert_eq!(cluster.replies[&removed], Reply::Removed { node: gone });
    cluster.wait(4);
    assert_eq!(cluster.removed, [gone].into(), "by gates that own nothing, too");
    let told = |cluster: &Cluster| {
        let told = |(_, event): &&(_, Event)| matches!(event, Event::NodeRemoved { .. });
        cluster.events.iter().filter(told).count()
    };
    assert_eq!(told(&cluster), 3, "each gate logs it");
    cluster.kill(C);
    cluster.start(C);
    cluster.wait(2);
    assert_eq!(told(&cluster), 3, "and not once more as it reads its ledger");
    assert_eq!(cluster.gates[&B].removed_of(&DatacenterId::from("us")), []);
}

#[test]
fn an_invalid_removal_is_refused_with_the_reason() {
    let mut cluster = Cluster::new();
    for (node, kind, words) in [
        (NodeId(999), RequestErrorKind::NotFound, "unknown node"),
        (NodeId(EU.0 + 1), RequestErrorKind::CannotRemove, "is a worker"),
    ] {
        let asked = cluster.ask(A, Request::Remove { node });
        let Reply::Error(error) = &cluster.replies[&asked] else { panic!("{node} was removed") };
        assert!(error.kind == kind && error.message.contains(words), "{error:?}");
    }
    cluster.electorate(&[A], &[]);
    let asked = cluster.ask(A, Request::Remove { node: A });
    let Reply::Error(error) = &cluster.replies[&asked] else { panic!("the last was removed") };
    assert!(error.message.contains("the only voter"), "{error:?}");
}

#[test]
fn dat_01_datacenters_that_run_the_whole_load_each_draw_from_rows_of_their_own() {
    let mut cluster = Cluster::new();
    let run = RunSettings { split: Split::Each, ..both().run };
    let id = cluster.submit(A, "k", &Plan { run, ..both() });
    let job = cluster.accepted(id);

    let offers: BTreeMap<PartId, (Slice, Slice)> = (cluster.sent.iter())
        .filter_map(|(.., message)| match message {
            Message::GateToManager(GateToManager::OfferPart(offer)) => {
                Some((offer.part, (offer.slice.clone(), offer.rows.clone())))
            }
            _ => None,
        })
        .collect();

    assert_eq!(offers.keys().copied().collect::<Vec<_>>(), [part(job, 0), part(job, 1)]);
    let halves = Slice::whole().split_evenly(2);
    for ((slice, rows), half) in offers.values().zip(&halves) {
        assert_eq!((slice, rows), (&Slice::whole(), half), "all of the load, half of the rows");
    }
}

#[test]
fn orp_01_the_next_owner_asks_for_the_statistics_of_parts_that_had_ended() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let attempt = cluster.delta(part(job, 0), 1);
    // Its second delta is still in flight when the part ends, and then the owner crashes.
    cluster.end(part(job, 0), 1, vec![(attempt, DeltaSeq(2))]);
    let first = cluster.owner(job);
    cluster.kill(first);
    cluster.sent.clear();
    cluster.wait(10);

    let owner = cluster.owner(job);
    assert_ne!(owner, first);
    let asks = |cluster: &Cluster| {
        let offers = cluster.sent.iter().filter(|(from, to, message)| {
            let is_offer = matches!(message, Message::GateToManager(GateToManager::OfferPart(o)) if o.part == part(job, 0));
            (*from, *to) == (owner, EU) && is_offer
        });
        offers.count()
    };
    assert!(asks(&cluster) > 0, "the datacenter must learn of the new owner");
    let fence = cluster.fence(job);
    cluster.manager_sends(
        EU,
        Message::ManagerToGate(ManagerToGate::PartAccepted { part: part(job, 0), fence }),
    );
    cluster.sent.clear();
    cluster.wait(10);
    assert_eq!(asks(&cluster), 0, "it knows by now");
}

#[test]
fn a_period_of_a_threshold_stays_exact_for_each_datacenter_under_the_next_owner() {
    use hyperscale_plan::{Aggregate, BuiltIn, Comparison, DatacenterFilter, Threshold};
    let mut all =
        Threshold::of(BuiltIn::Iterations, Aggregate::Count, Comparison::Greater, 0.0, "");
    all.during = Some((Duration::from_secs(1), Duration::from_secs(4)));
    let mut each = all.clone();
    each.filter.datacenter = DatacenterFilter::Each;
    let vus = Threshold {
        metric: "vus".into(),
        aggregate: Aggregate::Last,
        during: Some((Duration::from_secs(1), Duration::from_secs(3))),
        ..each.clone()
    };
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &Plan { thresholds: vec![all, each, vus], ..both() });
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    // After ten minutes, windows are merged.
    let attempts = [(0, 620), (1, 3)].map(|(index, last)| {
        cluster.report(part(job, index), 1, WorkflowState::Running);
        let deltas: Vec<_> = (1..=last).map(|seq| cluster.delta(part(job, index), seq)).collect();
        (deltas[0], DeltaSeq(last))
    });
    cluster.wait(2);

    cluster.kill(cluster.owner(job));
    cluster.wait(4);
    cluster.accept_all(job);
    attempts.into_iter().for_each(|last| cluster.end(last.0.shard.part_id(), 2, vec![last]));
    cluster.wait(2);

    let result = cluster.result(cluster.owner(job), job);
    assert_eq!(
        [0, 1, 2].map(|index| result.summary.thresholds[index].value),
        [15.0, 6.0, 1.0].map(Some)
    );
}

#[test]
fn a_pause_ends_with_the_first_datacenter_that_goes_on() {
    for resumes in [[5, 12], [12, 5]] {
        let (mut cluster, seconds) = (Cluster::new(), Duration::from_secs);
        let id = cluster.submit(A, "k", &both());
        let job = cluster.accepted(id);
        cluster.accept_all(job);

        for ((manager, resume), index) in [EU, US].into_iter().zip(resumes).zip(0..) {
            let status = EndStatus::Completed;
            let mut report = report(part(job, index), 1, WorkflowState::Ended(status.clone()));
            report.pauses.pause(seconds(2));
            report.pauses.resume(seconds(resume));
            report.workflows[0].ended = Some(seconds(resume + 18));
            let result = Box::new(PartResult { report, status, attempts: Vec::new() });
            cluster
                .manager_sends(manager, Message::ManagerToGate(ManagerToGate::PartEnded(result)));
        }
        cluster.wait(3);

        let summary = &cluster.result(cluster.owner(job), job).summary;
        assert_eq!((summary.paused_ms, summary.duration_ms), (3_000, 27_000));
        assert!(summary.apart.as_ref().unwrap().starts_with("35.0 % of a "), "{:?}", summary.apart);
    }
}

#[test]
fn a_gate_that_lacks_the_result_does_not_end_a_watch_without_the_last_events() {
    let mut cluster = Cluster::new();
    let id = cluster.submit(A, "k", &both());
    let job = cluster.accepted(id);
    cluster.accept_all(job);
    let lagging = if cluster.owner(job) == B { C } else { B };
    // The gate receives the entry that ends the job, but not the result.
    cluster.cut.insert(lagging);
    cluster.end(part(job, 0), 1, Vec::new());
    cluster.end(part(job, 1), 1, Vec::new());
    cluster.catch_up(lagging);
    assert!(cluster.gates[&lagging].state().is_over(job));

    let early = cluster.ask(lagging, Request::Watch { job, after: 0, charts: None });
    cluster.cut.remove(&lagging);
    cluster.wait(10);
    let retry = cluster.ask(lagging, Request::Watch { job, after: 0, charts: None });

    let early = &cluster.replies[&early];
    assert!(
        matches!(early, Reply::Error(error) if error.kind == RequestErrorKind::NotReady),
        "{early:?}"
    );
    let retry = &cluster.replies[&retry];
    let Reply::JobUpdate { events, is_over: true, .. } = retry else { panic!("{retry:?}") };
    assert_eq!(events.last().unwrap().kind, "ended");
}

#[test]
fn a_gate_forgets_who_lacks_a_blob_that_no_job_needs() {
    let mut cluster = Cluster::new();
    let hash = hyperscale_model::BlobHash::of(b"the plan of a forgotten job");
    let is_remembered = |gate: &Gate| format!("{:?}", gate.peers).contains(&format!("{hash:?}"));
    let message = Message::BlobTransfer(BlobTransfer::BlobMissing { hash });
    cluster.input(A, Input::Message { from: B, message });
    let gate = cluster.gates.get_mut(&A).unwrap();
    assert!(is_remembered(gate));

    gate.drop_blobs(cluster.now);

    assert!(!is_remembered(gate));
}
