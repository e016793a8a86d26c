#![expect(clippy::wildcard_enum_match_arm, reason = "tests look at a few messages of many")]

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use hyperscale_model::{
    AttemptId, DatacenterId, DeltaSeq, EndStatus, Incarnation, JobId, OverloadState, OwnHealth,
    PartIndex, Pressure, WallTime, WorkflowIndex,
};
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::{
    Action, After, Capabilities, DataIndex, DataSource, Load, LoadSteering, OnEnd, Pause, Pick,
    RunSettings, Slice, Step, Workflow,
};
use hyperscale_replication::blobs::TransferError;
use hyperscale_resilience::{LevelChange, ManagersAlert};
pub(crate) use hyperscale_testkit::plan;
use hyperscale_wire::{
    AttemptEnd, AttemptPhase, AttemptReport, AttemptSummary, BetweenPeers, BlobTransfer,
    FenceSubject, GateToManager, ManagerToGate, ManagerToWorker, Message, PartOffer, PeerStatus,
    RefuseAttempt, RefusePart, StopMode, StopReason, WorkerReport, WorkerToManager, decode_value,
    encode_value,
};

use super::*;
use crate::state::{Applied, Entry};

mod dependencies;
mod explanations;
mod handover;
mod home_cores;
mod leadership;
mod pauses;
mod sharing;
mod standbys;
mod stops;
mod survivors;
mod workers;

const GATE: NodeId = NodeId(1);
const MANAGER: NodeId = NodeId(2);
const WORKER: NodeId = NodeId(10);
const FENCE: Fence = Fence(3);

fn part() -> PartId {
    PartId { job: JobId::from_parts(1, 1), part: PartIndex(0) }
}

pub(crate) fn workflow(name: &str, after: After) -> Workflow {
    Workflow { after, ..hyperscale_testkit::workflow(name) }
}

fn running(attempt: AttemptId) -> AttemptReport {
    AttemptReport {
        hands_over_at: None,
        attempt,
        phase: AttemptPhase::Running,
        cores: 2,
        steering_version: 0,
        steered_at: None,
        rows_until: 0,
        rows_wanted: 0,
        job_time: None,
        usage: Default::default(),
        draws: None,
    }
}

fn overload(overload: OverloadState) -> Input {
    Input::Health(OwnHealth { overload, ..OwnHealth::default() })
}

/// A manager whose proposals are committed immediately.
struct Bench {
    now: Time,
    index: u64,
    manager: Manager,
    sent: Vec<(NodeId, Message)>,
    events: Vec<Event>,
    log: Vec<Vec<u8>>,
    blobs: Vec<Bytes>,
    version: u64,
    /// Whether other datacenters have the rest of each load.
    is_shared: bool,
    /// Tenant of the next part that is offered.
    tenant: hyperscale_wire::Tenant,
    /// Set to leave proposals pending.
    holds_proposals: bool,
    /// The worker that reports that it drains.
    draining: Option<NodeId>,
    /// The usable cores that workers report.
    cores: u32,
    /// What workers advertise.
    capabilities: Capabilities,
}

impl Bench {
    fn new() -> Self {
        let config = ManagerConfig::new(MANAGER, DatacenterId::from("eu"), WallTime(1_000));
        let mut bench = Self {
            now: Time::ZERO,
            index: 0,
            manager: Manager::new(config),
            sent: Vec::new(),
            events: Vec::new(),
            log: Vec::new(),
            blobs: Vec::new(),
            version: 0,
            is_shared: false,
            tenant: Default::default(),
            holds_proposals: false,
            draining: None,
            capabilities: Capabilities::default(),
            cores: 2,
        };
        bench.input(Input::Leadership { leads: true, leader: Some(MANAGER) });
        bench.input(Input::Confirmed { until: Time::from_nanos(u64::MAX) });
        bench
    }

    /// A manager with `--sizing all`, so that even a small job occupies all free cores.
    fn giving_all_cores() -> Self {
        let mut bench = Self::new();
        bench.manager.config.sizing = crate::sizing::Sizing::All;
        bench
    }

    fn input(&mut self, input: Input) {
        self.manager.handle(self.now, input);
        let before = self.index;
        loop {
            assert!(self.index < before + 1_000, "commits cause each other endlessly");
            let outputs: Vec<Output> = self.manager.drain().collect();
            if outputs.is_empty() {
                return;
            }
            for output in outputs {
                match output {
                    Output::Send { to, message } => self.sent.push((to, message)),
                    Output::Event(event) => self.events.push(event),
                    Output::Propose { proposal, entry } if !self.holds_proposals => {
                        self.index += 1;
                        self.log.push(entry.clone());
                        let (index, proposal) = (self.index, Some(proposal));
                        let committed = Input::Committed { index, entry, proposal };
                        self.manager.handle(self.now, committed);
                    }
                    _ => {}
                }
            }
        }
    }

    fn message(&mut self, from: NodeId, message: Message) {
        self.input(Input::Message { from, message });
    }

    /// Advances time, with a tick at each deadline. Returns the number of ticks.
    fn wait(&mut self, duration: Duration) -> u32 {
        let (end, mut ticks) = (self.now + duration, 0);
        while let Some(next) = self.manager.next_deadline().filter(|&next| next <= end) {
            self.now = self.now.max(next);
            self.input(Input::Tick);
            ticks += 1;
            assert!(ticks < 10_000, "the manager spins at {}", self.now);
        }
        self.now = end;
        ticks
    }

    fn take(&mut self) -> Vec<(NodeId, Message)> {
        std::mem::take(&mut self.sent)
    }

    fn connect_gate(&mut self) {
        self.input(Input::GateConnected { gate: GATE });
    }

    fn connect_worker(&mut self, worker: NodeId) {
        self.input(Input::WorkerConnected { worker, incarnation: Incarnation(1) });
        self.renew(worker, Vec::new());
    }

    fn renew(&mut self, worker: NodeId, attempts: Vec<AttemptReport>) {
        self.version += 1;
        let version = Version(self.version);
        let report = WorkerReport {
            capabilities: self.capabilities.clone(),
            version,
            cores: self.cores,
            is_draining: self.draining == Some(worker),
            software: String::new(),
            name: String::new(),
            attempts,
            health: Default::default(),
            leaves_in: (self.draining == Some(worker)).then_some(Duration::from_secs(60)),
            process: None,
            silent_leader: None,
        };
        self.message(
            worker,
            Message::WorkerToManager(WorkerToManager::RenewLease { sent_at: Time::ZERO, report }),
        );
    }

    fn offer(&mut self, plan: &Plan) {
        self.offer_part(part(), plan);
    }

    fn offer_part(&mut self, part: PartId, plan: &Plan) {
        let bytes: Bytes = plan.to_bytes().into();
        let hash = hyperscale_model::BlobHash::of(&bytes);
        self.blobs.push(bytes.clone());
        self.input(Input::Blob { bytes });
        let offer = PartOffer {
            part,
            owner: GATE,
            fence: FENCE,
            plan: hash,
            slice: Slice::whole(),
            rows: Slice::whole(),
            is_shared: self.is_shared,
            window: Duration::from_secs(1),
            secrets: Secrets::default(),
            tenant: self.tenant.clone(),
            is_known: false,
            resumes: None,
            terms: Default::default(),
        };
        self.message(GATE, Message::GateToManager(GateToManager::OfferPart(Box::new(offer))));
    }

    fn start(&mut self) {
        self.start_part(part());
    }

    fn start_part(&mut self, part: PartId) {
        let start = GateToManager::StartPart { part, fence: FENCE, start_in: Duration::ZERO };
        self.message(GATE, Message::GateToManager(start));
    }

    fn delta(&mut self, attempt: AttemptId, seq: u64) {
        let figures = hyperscale_metrics::WindowStats { vus: 4, ..Default::default() };
        let (window, seq) = (seq - 1, DeltaSeq(seq));
        let delta = hyperscale_metrics::Delta { attempt, seq, window, span: 1, stats: figures };
        self.message(WORKER, Message::Delta(Box::new(delta)));
    }

    fn acknowledge(&mut self, attempt: AttemptId, through: u64) {
        let (through, iterations) = (DeltaSeq(through), 0);
        let (until, pressure) = (Duration::ZERO, Pressure::None);
        let attempts =
            vec![hyperscale_wire::StoredProgress { attempt, through, iterations, until }];
        let part = attempt.shard.part_id();
        self.message(GATE, GateToManager::MetricsStored { part, attempts, pressure }.into());
    }

    /// The `stop` and `forget` lists of the last lease grant.
    fn granted(&mut self) -> (Vec<(AttemptId, StopMode)>, Vec<AttemptId>) {
        let granted = self.take().into_iter().rev().find_map(|(_, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::LeaseGranted { stop, forget, .. }) => {
                Some((stop, forget))
            }
            _ => None,
        });
        granted.unwrap()
    }

    /// The manager loses its leadership and regains it.
    fn regain_leadership(&mut self) {
        self.input(Input::Leadership { leads: false, leader: None });
        self.input(Input::Leadership { leads: true, leader: Some(MANAGER) });
        self.input(Input::Confirmed { until: Time::from_nanos(u64::MAX) });
    }

    /// Replaces the manager with a new leader on the same ledger, so all volatile state is lost.
    fn hand_over(&mut self, node: NodeId) {
        let config = ManagerConfig::new(node, DatacenterId::from("eu"), WallTime(1_000));
        self.manager = Manager::new(config);
        for bytes in self.blobs.clone() {
            self.input(Input::Blob { bytes });
        }
        for (entry, index) in self.log.clone().into_iter().zip(1..) {
            self.input(Input::Committed { index, entry, proposal: None });
        }
        self.input(Input::Leadership { leads: true, leader: Some(node) });
        self.input(Input::Confirmed { until: Time::from_nanos(u64::MAX) });
        self.take();
        self.connect_gate();
    }

    /// The datacenter status in the response to a gate's probe.
    fn status(&mut self) -> hyperscale_wire::DatacenterStatus {
        self.message(
            GATE,
            GateToManager::Probe {
                number: 1,
                removed: Vec::new(),
                wanted: None,
                silent_leader: None,
            }
            .into(),
        );
        let status = self.sent.iter().rev().find_map(|(_, message)| match message {
            Message::ManagerToGate(ManagerToGate::ProbeAck { status, .. }) => Some(status.clone()),
            _ => None,
        });
        status.unwrap()
    }

    fn free_cores(&mut self) -> u32 {
        self.status().free_cores
    }

    fn accept(&mut self, worker: NodeId, attempt: AttemptId) {
        self.message(
            worker,
            Message::WorkerToManager(WorkerToManager::AttemptAccepted { attempt, fence: Fence(1) }),
        );
    }

    fn attempt_ended(&mut self, worker: NodeId, attempt: AttemptId, end: AttemptEnd) {
        let end = AttemptSummary {
            end,
            last_delta: DeltaSeq::NONE,
            published: BTreeMap::new(),
            draws_made: None,
            gave_back: None,
        };
        self.message(
            worker,
            Message::WorkerToManager(WorkerToManager::AttemptEnded { attempt, end }),
        );
    }

    fn part(&self) -> &state::Part {
        &self.manager.state().parts[&part()]
    }

    fn open(&self) -> Vec<(AttemptId, NodeId)> {
        let open = self.manager.state().open_attempts();
        open.map(|(id, attempt)| (id, attempt.worker)).collect()
    }

    fn stop(&mut self, mode: StopMode) {
        let reason = StopReason::Cancelled { by: "someone".to_owned() };
        self.message(
            GATE,
            Message::GateToManager(GateToManager::StopPart {
                part: part(),
                fence: FENCE,
                reason,
                mode,
            }),
        );
    }
}

/// One of three managers, which has the status of the other two.
fn one_of_three(node: NodeId, are_founded: bool) -> Manager {
    let mut config = ManagerConfig::new(node, DatacenterId::from("eu"), WallTime(1_000));
    config.managers = 3;
    let mut manager = Manager::new(config);
    for peer in [2, 3, 4].map(NodeId).into_iter().filter(|peer| *peer != node) {
        manager.handle(Time::ZERO, Input::ManagerConnected { manager: peer });
        assert_eq!(founded_by(&mut manager), None, "{peer} has not sent its status");
        let status = PeerStatus { is_bootstrapped: are_founded, ..PeerStatus::default() };
        let message = Message::BetweenPeers(BetweenPeers::PeerStatus(status));
        manager.handle(Time::ZERO, Input::Message { from: peer, message });
    }
    manager
}

fn founded_by(manager: &mut Manager) -> Option<Vec<NodeId>> {
    manager.drain().find_map(|output| match output {
        Output::BootstrapLedger { voters } => Some(voters),
        _ => None,
    })
}

#[test]
fn one_manager_founds_the_ledger_and_only_where_there_is_none() {
    let all = [2, 3, 4].map(NodeId).to_vec();

    assert_eq!(founded_by(&mut one_of_three(NodeId(2), false)), Some(all));
    assert_eq!(founded_by(&mut one_of_three(NodeId(3), false)), None);
    assert_eq!(founded_by(&mut one_of_three(NodeId(2), true)), None);
}

#[test]
fn syn_05_an_entry_waits_until_a_majority_has_its_blobs() {
    let mut bench = Bench::new();
    bench.manager = one_of_three(MANAGER, true);
    bench.input(Input::Leadership { leads: true, leader: Some(MANAGER) });
    bench.input(Input::Confirmed { until: Time::from_nanos(u64::MAX) });
    bench.connect_gate();
    bench.take();

    bench.offer(&plan(vec![workflow("a", After::default())]));
    let asked: Vec<(NodeId, BlobHash)> = (bench.take().into_iter())
        .filter_map(|(to, message)| match message {
            Message::BetweenPeers(BetweenPeers::KeepBlob { hash }) => Some((to, hash)),
            _ => None,
        })
        .collect();
    assert_eq!(asked.iter().map(|(to, _)| to.0).collect::<Vec<_>>(), [3, 4]);
    assert!(bench.manager.state().parts.is_empty(), "no other manager has the plan");

    bench.message(NodeId(4), Message::BetweenPeers(BetweenPeers::BlobKept { hash: asked[0].1 }));

    assert!(bench.manager.state().parts.contains_key(&part()));
}

#[test]
fn lse_01_an_unconfirmed_leader_renews_no_lease() {
    let mut bench = Bench::new();
    bench.connect_worker(WORKER);
    bench.input(Input::Confirmed { until: Time::from_secs(2) });
    bench.take();

    bench.now = Time::from_secs(2);
    bench.renew(WORKER, Vec::new());

    let responses = bench.take();
    assert!(
        responses.contains(&(
            WORKER,
            Message::ManagerToWorker(ManagerToWorker::NotLeader { leader: None })
        )),
        "{responses:?}"
    );
    let is_grant = |message: &Message| {
        matches!(message, Message::ManagerToWorker(ManagerToWorker::LeaseGranted { .. }))
    };
    assert!(!responses.iter().any(|(_, message)| is_grant(message)), "{responses:?}");
}

#[test]
fn syn_03_a_new_leader_announces_itself_until_its_workers_respond() {
    let mut bench = Bench::new();
    bench.connect_worker(WORKER);
    bench.regain_leadership();
    bench.take();
    bench.wait(Duration::from_millis(700));
    let calls = |sent: Vec<(NodeId, Message)>| {
        sent.iter()
            .filter(|(_, message)| {
                matches!(message, Message::ManagerToWorker(ManagerToWorker::Lead { .. }))
            })
            .count()
    };
    assert_eq!(calls(bench.take()), 1);

    bench.renew(WORKER, Vec::new());
    bench.wait(Duration::from_secs(10));

    assert_eq!(calls(bench.take()), 0);
}

#[test]
fn a_manager_without_a_gate_waits_instead_of_spinning() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    let (attempt, _) = bench.manager.state().open_attempts().next().unwrap();
    bench.input(Input::Disconnected { node: GATE });
    bench.delta(attempt, 1);

    let ticks = bench.wait(Duration::from_secs(10));

    assert!(ticks < 100, "{ticks} ticks in 10 s");
}

#[test]
fn an_attempt_is_not_offered_to_its_worker_after_a_restart() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    // The new leader closes nothing until the gate reports what was counted.
    bench.input(Input::Disconnected { node: GATE });
    bench.regain_leadership();
    bench.take();

    let incarnation = Incarnation(2);
    bench.input(Input::WorkerConnected { worker: WORKER, incarnation });
    bench.renew(WORKER, Vec::new());
    bench.wait(Duration::from_secs(3));

    let offers = bench
        .take()
        .into_iter()
        .filter(|(_, m)| matches!(m, Message::ManagerToWorker(ManagerToWorker::OfferAttempt(_))));
    assert_eq!(offers.count(), 0);
}

#[test]
fn a_part_that_is_stopped_before_its_start_ends_with_all_its_workflows() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    let after = After { workflows: vec![WorkflowIndex(0)], any_end: true };
    bench.offer(&plan(vec![workflow("a", After::default()), workflow("b", after)]));

    bench.stop(StopMode::Graceful);

    let ended = bench.manager.state().parts[&part()].ended.clone();
    assert_eq!(ended, Some(EndStatus::Cancelled { by: "someone".to_owned() }));
}

#[test]
fn a_worker_that_missed_an_acknowledgement_gets_it_again() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    let (attempt, _) = bench.manager.state().open_attempts().next().unwrap();
    bench.delta(attempt, 1);
    bench.acknowledge(attempt, 1);
    bench.take();

    bench.delta(attempt, 1);

    let is_ack = |(to, message): &(NodeId, Message)| {
        *to == WORKER && matches!(message, Message::DeltaAck { through: DeltaSeq(1), .. })
    };
    assert!(bench.take().iter().any(is_ack));
}

#[test]
fn a_report_that_comes_late_makes_no_worker_forget() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.renew(WORKER, Vec::new());
    bench.take();
    let shard = hyperscale_model::ShardId {
        job: part().job,
        part: part().part,
        workflow: WorkflowIndex(0),
        shard: Default::default(),
    };
    let attempt = AttemptId { shard, number: hyperscale_model::AttemptNumber(1) };
    bench.version = 0;

    bench.renew(WORKER, vec![running(attempt)]);

    let is_forget = |(_, message): &(NodeId, Message)| matches!(message, Message::ManagerToWorker(ManagerToWorker::LeaseGranted { forget, .. }) if !forget.is_empty());
    assert!(!bench.take().iter().any(is_forget));
}

#[test]
fn a_worker_forgets_a_lost_attempt_only_once_the_gate_has_counted_it() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    let (attempt, _) = bench.manager.state().open_attempts().next().unwrap();
    bench.renew(WORKER, vec![running(attempt)]);
    bench.delta(attempt, 1);
    bench.input(Input::Disconnected { node: WORKER });
    bench.wait(Duration::from_secs(15));
    assert!(bench.manager.state().attempt(attempt).unwrap().closed.is_some());
    bench.take();

    bench.input(Input::WorkerConnected { worker: WORKER, incarnation: Incarnation(1) });
    bench.renew(WORKER, vec![running(attempt)]);
    let (stop, forget) = bench.granted();
    assert_eq!((stop, forget), (vec![(attempt, StopMode::Kill)], vec![]));
    bench.acknowledge(attempt, 1);
    bench.renew(WORKER, vec![running(attempt)]);

    let (stop, forget) = bench.granted();
    assert_eq!((stop, forget), (vec![], vec![attempt]));
}

#[test]
fn wrk_03_two_lost_shards_do_not_get_the_same_core() {
    let mut bench = Bench::new();
    bench.connect_gate();
    let (first, second, third) = (NodeId(11), NodeId(12), NodeId(13));
    let mut workflows = vec![workflow("a", After::default()), workflow("b", After::default())];
    workflows.iter_mut().for_each(|workflow| workflow.cores = Some(2));
    for worker in [first, second] {
        bench.connect_worker(worker);
    }
    bench.offer(&plan(workflows));
    bench.start();
    assert_eq!(bench.manager.state().open_attempts().count(), 4);
    // All four are lost at once; the replacement worker has two cores.
    for node in [first, second] {
        bench.input(Input::Disconnected { node });
    }
    bench.wait(Duration::from_secs(11));
    bench.connect_worker(third);
    bench.wait(Duration::from_secs(3));

    let mut given: BTreeMap<NodeId, u32> = BTreeMap::new();
    for (_, attempt) in bench.manager.state().open_attempts() {
        *given.entry(attempt.worker).or_default() += attempt.cores;
    }
    assert_eq!(given, [(third, 2)].into());
}

#[test]
fn an_abort_stops_the_part_even_if_its_attempt_is_closed_at_once() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    let later = After { workflows: vec![WorkflowIndex(0)], any_end: false };
    bench.offer(&plan(vec![workflow("a", After::default()), workflow("b", later)]));
    bench.start();
    let (attempt, _) = bench.manager.state().open_attempts().next().unwrap();
    bench.renew(WORKER, vec![running(attempt)]);

    let abort = Some(hyperscale_model::Abort::Step);
    let message = "enough".to_owned();
    let end = hyperscale_wire::AttemptSummary {
        end: hyperscale_wire::AttemptEnd::Aborted { message: message.clone(), abort },
        last_delta: DeltaSeq::NONE,
        published: BTreeMap::new(),
        draws_made: None,
        gave_back: None,
    };
    bench.message(WORKER, Message::WorkerToManager(WorkerToManager::AttemptEnded { attempt, end }));

    let cause = hyperscale_model::FailureCause::Test { message, abort };
    let ended = bench.manager.state().parts[&part()].ended.clone();
    assert_eq!(ended, Some(EndStatus::Failed { cause }));
}

#[test]
fn orp_04_a_lost_shard_goes_on_beside_a_sibling_if_no_core_is_free() {
    let mut bench = Bench::giving_all_cores();
    bench.connect_gate();
    let (lost, left) = (NodeId(11), NodeId(12));
    bench.connect_worker(lost);
    bench.connect_worker(left);
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    let open = |bench: &Bench| -> Vec<(AttemptId, NodeId, AttemptId)> {
        let open = bench.manager.state().open_attempts();
        open.map(|(id, attempt)| (id, attempt.worker, attempt.allocation)).collect()
    };
    let first = open(&bench);
    assert_eq!(first.len(), 2, "one shard a worker, each with both cores");
    for (attempt, worker, _) in &first {
        bench.message(
            *worker,
            Message::WorkerToManager(WorkerToManager::AttemptAccepted {
                attempt: *attempt,
                fence: Fence(1),
            }),
        );
        bench.renew(*worker, vec![running(*attempt)]);
    }

    let stays = first.iter().find(|(_, worker, _)| *worker == left).unwrap().0;
    bench.input(Input::Disconnected { node: lost });
    for _ in 0..15 {
        bench.wait(Duration::from_secs(1));
        bench.renew(left, vec![running(stays)]);
    }

    let second = open(&bench);
    let taken = second.iter().find(|(attempt, ..)| *attempt != stays).copied().unwrap();
    assert_eq!((taken.0.number.0, taken.1, taken.2), (2, left, stays));
    assert_eq!(bench.manager.assigned_cores(left), 2, "shared cores count once");
}

#[test]
fn wrk_03_workflows_of_a_job_share_its_cores_and_another_job_waits() {
    let mut bench = Bench::giving_all_cores();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    let later = After { workflows: Vec::new(), any_end: false };
    let mut late = workflow("late", later);
    late.start_after = Duration::from_secs(2);
    let names = ["a", "b", "c", "d"].map(|name| workflow(name, After::default()));
    bench.offer(&plan(names.into_iter().chain([late]).collect()));
    bench.start();
    let other = PartId { job: hyperscale_model::JobId::from_parts(9, 9), ..part() };
    bench.offer_part(other, &plan(vec![workflow("a", After::default())]));
    bench.start_part(other);

    let open = |bench: &Bench| -> Vec<(PartId, u16)> {
        let open = bench.manager.state().open_attempts();
        open.map(|(id, _)| (id.shard.part_id(), id.shard.workflow.0)).collect()
    };
    assert_eq!(open(&bench), [0, 1, 2, 3].map(|workflow| (part(), workflow)));
    assert_eq!(bench.manager.assigned_cores(WORKER), 2, "shared cores count once");

    bench.open().into_iter().for_each(|(attempt, worker)| bench.accept(worker, attempt));
    bench.wait(Duration::from_secs(2));
    bench.renew(WORKER, bench.open().into_iter().map(|(attempt, _)| running(attempt)).collect());
    bench.wait(Duration::from_secs(1));

    assert_eq!(open(&bench), [0, 1, 2, 3, 4].map(|workflow| (part(), workflow)));
}

fn steering(version: u64, is_paused: bool) -> hyperscale_plan::Steering {
    hyperscale_plan::Steering { version, is_paused, ..Default::default() }
}

impl Bench {
    fn steer(&mut self, steering: hyperscale_plan::Steering) {
        self.message(
            GATE,
            Message::GateToManager(GateToManager::SteerPart {
                part: part(),
                fence: FENCE,
                steering,
            }),
        );
    }

    /// Runs a part with one workflow on a worker, and returns its attempt.
    fn run(&mut self) -> AttemptId {
        self.run_plan(&plan(vec![workflow("a", After::default())]))
    }

    fn run_plan(&mut self, plan: &Plan) -> AttemptId {
        self.connect_gate();
        self.connect_worker(WORKER);
        self.offer(plan);
        self.start();
        self.wait(Duration::from_millis(10));
        let (attempt, _) = self.manager.state().open_attempts().next().unwrap();
        self.message(
            WORKER,
            Message::WorkerToManager(WorkerToManager::AttemptAccepted { attempt, fence: Fence(1) }),
        );
        self.wait(Duration::from_millis(300));
        self.renew(WORKER, vec![running(attempt)]);
        self.take();
        attempt
    }

    /// The steering sent to workers: directly, and in lease grants.
    fn steered(&mut self) -> (Vec<LoadSteering>, Vec<LoadSteering>) {
        let (mut reported, mut granted) = (Vec::new(), Vec::new());
        for (_, message) in self.take() {
            match message {
                Message::ManagerToWorker(ManagerToWorker::SteerAttempt { steering, .. }) => {
                    reported.push(steering)
                }
                Message::ManagerToWorker(ManagerToWorker::LeaseGranted { steer, .. }) => {
                    granted.extend(steer.into_iter().map(|(_, steering)| steering));
                }
                _ => {}
            }
        }
        (reported, granted)
    }
}

#[test]
fn dat_02_a_change_goes_to_workers_at_once_and_with_each_lease_until_they_have_it() {
    let mut bench = Bench::new();
    let attempt = bench.run();

    bench.steer(steering(7, true));
    let (reported, _) = bench.steered();
    bench.renew(WORKER, vec![running(attempt)]);
    let (_, missed) = bench.steered();
    bench.renew(WORKER, vec![AttemptReport { steering_version: 1, ..running(attempt) }]);
    let (_, heard) = bench.steered();

    assert!(reported.iter().all(|steering| steering.pauses.is_paused(Duration::from_secs(5))));
    assert_eq!((reported.len(), missed.len(), heard.len()), (1, 1, 0), "resent until confirmed");
}

#[test]
fn dat_02_an_older_value_never_comes_back_after_a_takeover() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    bench.steer(steering(7, true));
    bench.steer(steering(9, false));
    bench.regain_leadership();
    bench.take();

    bench.steer(steering(7, true));
    bench.renew(WORKER, vec![AttemptReport { steering_version: 1, ..running(attempt) }]);

    let (reported, granted) = bench.steered();
    let part = &bench.manager.state().parts[&part()];
    assert_eq!((part.steering.version, part.steering.is_paused), (9, false));
    assert_eq!(reported, [], "an old value is not sent");
    assert_eq!(granted.len(), 1, "the new leader resends it");
    assert!(!granted[0].pauses.is_paused(Duration::from_secs(5)));
}

#[test]
fn dat_02_a_stop_ends_a_pause_so_that_cleanup_can_run() {
    let mut bench = Bench::new();
    bench.run();
    bench.steer(steering(7, true));

    bench.stop(StopMode::Graceful);
    bench.steer(steering(8, true));

    let part = &bench.manager.state().parts[&part()];
    assert!(!part.steering.is_paused);
    assert!(!part.pauses.is_paused(Duration::from_secs(60)));
}

#[test]
fn dat_02_a_paused_load_is_not_over_when_its_time_would_be() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    bench.steer(steering(7, true));

    for _ in 0..60 {
        bench.wait(Duration::from_secs(1));
        bench.renew(WORKER, vec![AttemptReport { steering_version: 1, ..running(attempt) }]);
    }
    // Then its worker is lost, and the remaining load runs elsewhere.
    let other = NodeId(11);
    bench.connect_worker(other);
    for _ in 0..20 {
        bench.wait(Duration::from_secs(1));
        bench.renew(other, Vec::new());
    }

    let open: Vec<_> =
        bench.manager.state().open_attempts().map(|(id, a)| (id, a.worker)).collect();
    assert_eq!(open.len(), 1, "the load has 20 s, and was paused for most of a minute");
    assert_eq!(open[0].1, other);
    let mut offers = bench.take().into_iter().filter_map(|(_, message)| match message {
        Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)) => Some(*assignment),
        _ => None,
    });
    let offer = offers.next_back().unwrap();
    assert!(offer.steering.pauses.is_paused(Duration::from_secs(80)), "it starts as it is steered");
    // The lost worker confirmed the pause within about a second.
    assert!(offer.load_sent < Duration::from_secs(3), "{:?}", offer.load_sent);
}

#[test]
fn an_abort_in_a_stopping_part_proposes_no_second_stop() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    bench.delta(attempt, 1);
    bench.stop(StopMode::Graceful);
    bench.input(Input::Disconnected { node: GATE });
    let decided = bench.index;

    // The gate is unreachable and has not acknowledged the last delta, so the attempt stays open.
    let end = AttemptEnd::Aborted { message: "enough".to_owned(), abort: None };
    let (published, draws_made) = (BTreeMap::new(), None);
    let end =
        AttemptSummary { end, last_delta: DeltaSeq(2), published, draws_made, gave_back: None };
    bench.message(WORKER, Message::WorkerToManager(WorkerToManager::AttemptEnded { attempt, end }));
    let ticks = bench.wait(Duration::from_secs(3));

    assert!(bench.manager.state().attempt(attempt).unwrap().closed.is_none());
    assert_eq!(bench.index, decided, "the part is already stopping");
    assert!(ticks < 100, "{ticks} reviews in 3 s");
}

impl Bench {
    /// Advances time while the worker refuses every offer. Returns the number of refusals.
    fn refuse_for(&mut self, seconds: u64, why: &RefuseAttempt) -> usize {
        let mut refused = 0;
        for _ in 0..seconds * 4 {
            for (to, message) in self.take() {
                let Message::ManagerToWorker(ManagerToWorker::OfferAttempt(offer)) = message else {
                    continue;
                };
                let (attempt, fence) = (offer.attempt, offer.fence);
                let why = why.clone();
                self.message(
                    to,
                    Message::WorkerToManager(WorkerToManager::AttemptRefused {
                        attempt,
                        fence,
                        why,
                    }),
                );
                refused += 1;
            }
            self.wait(Duration::from_millis(250));
            self.renew(WORKER, Vec::new());
        }
        refused
    }
}

#[test]
fn mem_10_a_worker_that_refuses_again_and_again_is_left_alone_for_a_while() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default()), workflow("b", After::default())]));
    bench.start();

    let why = RefuseAttempt::NoCores { free: 0 };
    let first = bench.refuse_for(8, &why);

    assert!((3..=4).contains(&first), "two shards, of which one may be tried twice: {first}");
    assert!(bench.refuse_for(6, &why) > 0, "after ten seconds it is tried again");
}

#[test]
fn a_job_that_is_too_large_keeps_no_other_job_from_the_worker() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();

    let refused = bench.refuse_for(8, &RefuseAttempt::TooLarge { message: String::new() });

    assert!(refused >= 3, "{refused}");
    assert_eq!(bench.manager.candidates(bench.now).len(), 1);
}

#[test]
fn obs_04_an_overloaded_leader_raises_one_alert_and_clears_it_once() {
    let mut bench = Bench::new();
    bench.manager.peers.connect(NodeId(77)); // With a peer, it sends a heartbeat each second.
    let mut reported = Vec::new();
    for second in 0..60 {
        bench.now = Time::from_secs(second);
        let input = match second {
            10 => overload(OverloadState::Overloaded),
            30 => overload(OverloadState::Healthy),
            _ => Input::Tick,
        };
        bench.manager.handle(bench.now, input);
        for output in bench.manager.drain() {
            if let Output::Event(Event::ManagersAlert(crossing)) = output {
                reported.push((second, crossing));
            }
        }
    }

    let (none, trouble) = (None, Some(ManagersAlert::AllUnhealthy));
    let expected = [
        (15, LevelChange { from: none, to: trouble }),
        (35, LevelChange { from: trouble, to: none }),
    ];
    assert_eq!(reported, expected, "it is the only one, and so all of them");
}

/// A plan whose VUs use `rows` unique rows, and their blob.
fn drawing(rows: u64) -> (Plan, Bytes) {
    let blob: Bytes =
        (0..rows).map(|row| format!("{row}\n")).collect::<String>().into_bytes().into();
    let source = DataSource {
        name: "users".to_owned(),
        blob: hyperscale_model::BlobHash::of(&blob),
        rows,
        columns: None,
        pick: Pick::Unique,
        on_end: OnEnd::Stop,
        per: hyperscale_plan::Per::Iteration,
        batch: None,
    };
    let reads = Expr::Var(Var::Row(DataIndex(0)));
    let pause = Action::Pause(Pause::Constant(Duration::ZERO));
    let mut workflow = workflow("a", After::default());
    workflow.steps = vec![Step { name: None, when: Some(reads), action: pause }];
    (Plan { data: vec![source], ..plan(vec![workflow]) }, blob)
}

impl Bench {
    /// Runs a part that uses `rows` unique rows.
    fn run_drawing(&mut self, rows: u64) -> AttemptId {
        let (plan, bytes) = drawing(rows);
        self.input(Input::Blob { bytes });
        self.run_plan(&plan)
    }

    /// The worker requests rows. Returns the end of each lease that it receives.
    fn want_rows(&mut self, attempt: AttemptId, has: u64, wanted: u64) -> Vec<u64> {
        self.take();
        let report = AttemptReport { rows_until: has, rows_wanted: wanted, ..running(attempt) };
        self.renew(WORKER, vec![report]);
        let leases = self.take().into_iter().filter_map(|(_, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::LeaseRows { until, .. }) => Some(until),
            _ => None,
        });
        leases.collect()
    }

    /// The worker is lost, and another one takes over. Returns the rows leased to the new one.
    fn lose_worker(&mut self) -> (u64, u64) {
        let other = NodeId(11);
        self.connect_worker(other);
        self.input(Input::Disconnected { node: WORKER });
        for _ in 0..15 {
            self.wait(Duration::from_secs(1));
            self.renew(other, Vec::new());
        }
        self.offered_rows()
    }

    fn offered_rows(&mut self) -> (u64, u64) {
        let offers = self.take().into_iter().rev().find_map(|(_, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)) => Some(assignment),
            _ => None,
        });
        let rows = offers.unwrap().rows;
        (rows.from, rows.until)
    }

    fn rows_reported(&mut self) -> Vec<(u64, u64)> {
        self.wait(Duration::from_secs(2));
        let report = self.take().into_iter().rev().find_map(|(_, message)| match message {
            Message::ManagerToGate(ManagerToGate::PartReport(report)) => Some(report.rows),
            Message::ManagerToGate(ManagerToGate::PartEnded(result)) => Some(result.report.rows),
            _ => None,
        });
        report.unwrap().into_iter().map(|rows| (rows.sent, rows.possibly_sent)).collect()
    }
}

#[test]
fn dat_01_a_takeover_begins_behind_all_that_was_leased() {
    let mut bench = Bench::new();
    let attempt = bench.run_drawing(1_000);

    assert_eq!(bench.want_rows(attempt, 16, 50), [50], "four users began with four rows each");
    let (from, until) = bench.lose_worker();

    assert_eq!((from, until), (50, 66));
    assert_eq!(bench.rows_reported(), [(0, 50)], "any of them may have been sent");
}

#[test]
fn dat_01_rows_that_a_worker_has_not_drawn_are_used() {
    let mut bench = Bench::new();
    let attempt = bench.run_drawing(1_000);
    bench.connect_worker(NodeId(11));

    let (end, last_delta, published) = (AttemptEnd::Drained, DeltaSeq::NONE, BTreeMap::new());
    let end = AttemptSummary { end, last_delta, published, draws_made: Some(3), gave_back: None };
    bench.message(WORKER, Message::WorkerToManager(WorkerToManager::AttemptEnded { attempt, end }));

    assert_eq!(bench.offered_rows(), (3, 19));
    // The next one has not started: it has sent nothing.
    assert_eq!(bench.rows_reported(), [(3, 0)]);
}

#[test]
fn dat_01_rows_of_an_attempt_that_never_started_are_used() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    let (plan, bytes) = drawing(1_000);
    bench.input(Input::Blob { bytes });
    bench.offer(&plan);
    bench.start();
    bench.wait(Duration::from_millis(10));
    assert_eq!(bench.offered_rows(), (0, 16));

    assert_eq!(bench.lose_worker(), (0, 16));
}

#[test]
fn dat_01_a_row_lease_is_resent_until_confirmed_and_ends_with_the_rows() {
    let mut bench = Bench::new();
    let attempt = bench.run_drawing(40);

    assert_eq!(bench.want_rows(attempt, 16, 100), [40], "there are no others");
    assert_eq!(bench.want_rows(attempt, 16, 100), [40], "its worker has not confirmed it");
    assert!(bench.want_rows(attempt, 40, 100).is_empty());
    bench.regain_leadership();
    assert_eq!(bench.want_rows(attempt, 16, 100), [40], "the next leader knows it as well");
    bench.acknowledge(attempt, 0);

    assert_eq!(bench.lose_worker(), (40, 40), "nothing that may have been sent is sent again");
}

#[test]
fn dat_01_a_closed_attempt_gets_no_row_lease() {
    let mut bench = Bench::new();
    let attempt = bench.run_drawing(1_000);
    let (from, _) = bench.lose_worker();

    assert!(bench.want_rows(attempt, 16, 500).is_empty(), "it is closed");
    let late = Entry::RowsLeased { attempt, until: 500 };
    assert_eq!(bench.manager.state().clone().apply(&late), state::Applied::Ignored);
    assert_eq!(from, 16);
}

#[test]
fn dat_02_a_worker_that_missed_a_pause_and_its_end_may_have_kept_sending() {
    let (mut bench, other) = (Bench::new(), NodeId(11));
    bench.run();
    bench.connect_worker(other);
    bench.wait(Duration::from_secs(2));
    bench.input(Input::Disconnected { node: WORKER });
    bench.steer(steering(1, true));
    bench.wait(Duration::from_secs(1));
    bench.renew(other, Vec::new());
    bench.steer(steering(2, false));
    for _ in 0..12 {
        bench.wait(Duration::from_secs(1));
        bench.renew(other, Vec::new());
    }

    let sent = bench.take().into_iter().find_map(|(_, message)| match message {
        Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)) => {
            Some(assignment.load_sent)
        }
        _ => None,
    });

    // Its lease lasts 10 s from its last renewal, and it is unaware of the pause until then.
    assert!(sent.unwrap() >= Duration::from_secs(10), "{sent:?}");
}

#[cfg(feature = "slow-tests")]
#[test]
fn chs_06_nothing_is_left_of_thousands_of_parts_and_workers() {
    let mut bench = Bench::new();
    bench.connect_gate();
    let mut sizes = Vec::new();
    for number in 1..=800_u64 {
        let part = PartId { job: JobId::from_parts(1_000_000 + number, 1), part: PartIndex(0) };
        let worker = NodeId(1_000 + number / 10);
        if number % 10 == 1 {
            bench.connect_worker(worker);
        }
        let mut test = plan(vec![workflow("a", After::default())]);
        test.name = format!("test {number}");
        bench.offer_part(part, &test);
        bench.start_part(part);
        let (attempt, at) = bench.manager.state().open_attempts().next().unwrap();
        let at = at.worker;
        bench.renew(at, vec![running(attempt)]);
        bench.delta(attempt, 1);
        bench.acknowledge(attempt, 1);
        bench.attempt_ended(at, attempt, AttemptEnd::Finished);
        let ack = GateToManager::PartEndedAck { part };
        bench.message(GATE, Message::GateToManager(ack));
        assert!(bench.manager.state().parts.is_empty(), "part {number} is over");
        if number % 10 == 0 {
            bench.input(Input::Disconnected { node: at });
        }
        if number % 200 == 0 {
            bench.wait(Duration::from_secs(1_000));
            // The debug output includes every field and collection entry. The manager remembers the
            // IDs of the last 10,000 parts, to refuse late duplicates of their offers.
            let ids = format!("{part:?}, ").len() * usize::try_from(number).unwrap();
            sizes.push(format!("{:?}", bench.manager).len() - ids);
        }
        bench.sent.clear();
        bench.events.clear();
        bench.log.clear();
        bench.blobs.clear();
    }

    let [first, .., last] = sizes[..] else { panic!("it was measured four times") };
    assert!(last <= first + 100, "numbers get longer, but nothing is added: {sizes:?} bytes");
}

#[test]
fn a_part_whose_plan_is_lost_ends_once_its_gate_says_so() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.offer(&plan(vec![workflow("a", After::default()), workflow("b", After::default())]));
    bench.start();
    bench.blobs.clear();
    bench.hand_over(MANAGER);
    bench.take();

    bench.wait(Duration::from_secs(2));
    let sent = bench.take();
    let is_request = |message: &Message| {
        matches!(message, Message::BlobTransfer(BlobTransfer::BlobRequest { .. }))
    };
    let is_report =
        |message: &Message| matches!(message, Message::ManagerToGate(ManagerToGate::PartReport(_)));
    assert!(sent.iter().any(|(to, message)| *to == GATE && is_request(message)), "{sent:?}");
    assert!(sent.iter().any(|(_, message)| is_report(message)), "the gate gets a report: {sent:?}");
    bench.message(GATE, Message::GateToManager(GateToManager::OrphanPart { part: part() }));

    assert_eq!(bench.part().ended, Some(EndStatus::TimedOut));
}

#[test]
fn a_manager_forgets_who_lacks_a_blob_that_no_part_needs() {
    let mut bench = Bench::new();
    let hash = BlobHash::of(b"the plan of a forgotten part");
    let is_remembered =
        |manager: &Manager| format!("{:?}", manager.peers).contains(&format!("{hash:?}"));
    bench.manager.on_blob_missing(bench.now, GATE, hash);
    assert!(is_remembered(&bench.manager));

    bench.manager.drop_blobs(bench.now);

    assert!(!is_remembered(&bench.manager));
}
