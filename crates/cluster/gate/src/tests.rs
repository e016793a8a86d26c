#![expect(clippy::wildcard_enum_match_arm, reason = "tests look at a few messages of many")]

use std::time::Duration;

use bytes::Bytes;
use hyperscale_api::RequestErrorKind;
use hyperscale_metrics::{Delta, Recorder, Sample, WindowStats};
use hyperscale_model::{
    AttemptId, AttemptNumber, ClientId, DatacenterId, DeltaSeq, EndStatus, FailureCause, Outcome,
    PartId, PartIndex, Role, ShardId, Verdict,
};
use hyperscale_plan::{Aggregate, BuiltIn, Comparison, Load, Plan, Secrets, StepIndex, Threshold};
use hyperscale_results::{AnnotationContent, EventRecord};
pub(crate) use hyperscale_testkit::{plan, workflow};
use hyperscale_wire::{
    DatacenterStatus, GateToManager, ManagerToGate, Message, NodeState, NodeStatus, PartReport,
    WorkflowReport, WorkflowState,
};

use super::*;

mod brief_waits;
mod directing;
mod gaps;
mod iterations;
mod local_runs;
mod moving_windows;
mod offers;
mod publishing;
mod rate_periods;
mod timeline_laws;
mod workers;

const GATE: NodeId = NodeId(1);
const MANAGER: NodeId = NodeId(2);

/// A single gate whose proposals are committed at once, with the storage that survives its restart.
/// The message in which a leader passes on a single delta.
pub(crate) fn batch_of(delta: &Delta) -> Message {
    ManagerToGate::Batch { number: delta.seq.0, batch: Box::new(delta.into()) }.into()
}

/// The last delta that a message acknowledges, if it acknowledges any.
fn acknowledged_delta(message: &Message) -> Option<DeltaSeq> {
    let Message::GateToManager(GateToManager::MetricsStored { attempts, .. }) = message else {
        return None;
    };
    attempts.iter().map(|stored| stored.through).max()
}

pub(crate) fn acknowledges_first_delta(message: &Message) -> bool {
    acknowledged_delta(message) == Some(DeltaSeq(1))
}

struct Rig {
    now: Time,
    incarnations: u64,
    index: u64,
    gate: Gate,
    log: Vec<Vec<u8>>,
    blobs: Vec<Bytes>,
    /// The blobs to keep, from each [`Output::DropBlobs`].
    needed: Vec<BTreeSet<hyperscale_model::BlobHash>>,
    checkpoints: BTreeMap<JobId, StoredMetrics>,
    /// Sizes of the full checkpoints and of the changes that were written.
    written: [Vec<usize>; 2],
    sent: Vec<Message>,
    replies: Vec<Reply>,
    version: u64,
    /// The manager's response to probes.
    status: Option<DatacenterStatus>,
    requests: u64,
    workflows: usize,
    /// When workflows start, in the job's time.
    starts: Duration,
    ends: Duration,
    pauses: hyperscale_plan::Pauses,
    /// Outcome of each recorded request.
    outcome: Outcome,
    /// Proposals are not committed, but end up in `refused`.
    is_cut_off: bool,
    /// Large blobs cannot be stored.
    is_disk_full: bool,
    refused: Vec<ProposalId>,
}

impl Rig {
    fn new() -> Self {
        Self::with(GateConfig::new(GATE, Incarnation(1), WallTime(1_000), [7; 32]))
    }

    fn with(config: GateConfig) -> Self {
        let mut rig = Self {
            now: Time::ZERO,
            incarnations: 1,
            index: 0,
            gate: Gate::new(config, 1),
            log: Vec::new(),
            blobs: Vec::new(),
            needed: Vec::new(),
            checkpoints: BTreeMap::new(),
            written: Default::default(),
            sent: Vec::new(),
            replies: Vec::new(),
            version: 0,
            status: None,
            requests: 0,
            workflows: 1,
            starts: Duration::ZERO,
            ends: Duration::from_secs(2),
            pauses: Default::default(),
            outcome: Outcome::Ok,
            is_cut_off: false,
            is_disk_full: false,
            refused: Vec::new(),
        };
        rig.lead();
        rig.connect(1);
        rig
    }

    /// Crashes the gate, and restarts it from its storage.
    fn restart(&mut self) {
        self.incarnations += 1;
        let incarnation = Incarnation(self.incarnations);
        let config = GateConfig::new(GATE, incarnation, WallTime(1_000), [7; 32]);
        self.gate = Gate::new(config, 2);
        for bytes in self.blobs.clone() {
            self.input(Input::Blob { bytes });
        }
        for (job, kept) in self.checkpoints.clone() {
            self.input(Input::Checkpoint { job, kept });
        }
        for (entry, index) in self.log.clone().into_iter().zip(1..) {
            self.input(Input::Committed { index, entry, proposal: None });
        }
    }

    fn input(&mut self, input: Input) {
        self.gate.handle(self.now, input);
        loop {
            let outputs: Vec<Output> = self.gate.drain().collect();
            if outputs.is_empty() {
                return;
            }
            for output in outputs {
                match output {
                    Output::Send {
                        message: Message::GateToManager(GateToManager::Probe { number, .. }),
                        ..
                    } => {
                        if let Some(status) = self.status.clone() {
                            let message =
                                Message::ManagerToGate(ManagerToGate::ProbeAck { number, status });
                            self.gate.handle(self.now, Input::Message { from: MANAGER, message });
                        }
                    }
                    Output::Send { message, .. } => self.sent.push(message),
                    Output::Reply { reply, .. } => self.replies.push(reply),
                    Output::StoreBlob { bytes, .. } => self.blobs.push(bytes),
                    Output::DropBlobs { needed } => self.needed.push(needed),
                    Output::StoreCheckpoint { job, checkpoint } => {
                        let checkpoint = checkpoint.encode().unwrap();
                        let bytes = checkpoint.len();
                        self.written[0].push(bytes);
                        self.checkpoints.insert(job, (checkpoint, Vec::new()));
                        self.gate.handle(self.now, Input::CheckpointStored { job, bytes });
                    }
                    Output::Compute(task) => {
                        self.gate.handle(self.now, Input::Computed(task.run()))
                    }
                    Output::TryStoreBlob { hash, .. } if self.is_disk_full => {
                        let error = "no space left on device".to_owned();
                        self.gate.handle(self.now, Input::BlobNotStored { hash, error });
                    }
                    Output::TryStoreBlob { hash, bytes } => {
                        self.blobs.push(bytes.clone());
                        self.gate.handle(self.now, Input::BlobStored { hash, bytes });
                    }
                    Output::StoreChange { job, mark, change } => {
                        self.written[1].push(change.len());
                        self.checkpoints.get_mut(&job).unwrap().1.push((mark, change));
                    }
                    Output::Propose { proposal, .. } if self.is_cut_off => {
                        self.refused.push(proposal);
                    }
                    Output::Propose { proposal, entry } => {
                        self.log.push(entry.clone());
                        self.index += 1;
                        let (index, proposal) = (self.index, Some(proposal));
                        self.gate.handle(self.now, Input::Committed { index, entry, proposal });
                    }
                    _ => {}
                }
            }
        }
    }

    fn heal(&mut self) {
        self.is_cut_off = false;
        for proposal in std::mem::take(&mut self.refused) {
            self.input(Input::Refused { proposal });
        }
    }

    fn lead(&mut self) {
        self.input(Input::Leadership { leads: true, leader: Some(GATE) });
    }

    fn connect(&mut self, leader_fence: u64) {
        self.input(Input::ManagerConnected { manager: MANAGER });
        self.version += 1;
        let status = DatacenterStatus {
            datacenter: DatacenterId::from("eu"),
            leading: Some(Fence(leader_fence)),
            version: hyperscale_model::Version(self.version),
            managers: 1,
            managers_healthy: 1,
            voters: BTreeSet::new(),
            queue: 0,
            workers: 1,
            cores: 2,
            free_cores: 2,
            nodes: vec![NodeStatus {
                node: NodeId(7),
                role: Role::Worker,
                state: NodeState::Ready,
                cores: 2,
                free_cores: 2,
                software: "1.2.3".to_owned(),
                name: "eu-worker-7".to_owned(),
                load: Default::default(),
            }],
            demand: Default::default(),
            pressure: Default::default(),
            worker_groups: None,
            stranded: None,
        };
        self.status = Some(status.clone());
        self.message(Message::ManagerToGate(ManagerToGate::DatacenterStatus(status)));
    }

    fn message(&mut self, message: Message) {
        self.input(Input::Message { from: MANAGER, message });
    }

    fn ask(&mut self, request: Request) -> Option<Reply> {
        self.requests += 1;
        let (id, client) = (RequestId(self.requests), ClientId::from("test"));
        self.input(Input::Request { id, client, request });
        self.replies.pop()
    }

    /// The events of a job with an ID above `after`.
    fn news(&mut self, job: JobId, after: u64) -> Vec<EventRecord> {
        self.now += Duration::from_secs(1);
        let reply = self.ask(Request::Watch { job, after, charts: None });
        let Some(Reply::JobUpdate { events, .. }) = reply else { panic!("no news: {reply:?}") };
        events
    }

    fn submit(&mut self, plan: &Plan) -> PartId {
        self.submit_as("once", plan)
    }

    fn submit_as(&mut self, key: &str, plan: &Plan) -> PartId {
        let secrets = Secrets([("token".to_owned(), "s3cret".to_owned())].into());
        let (key, plan, blobs) = (key.to_owned(), plan.to_bytes(), Vec::new());
        let reply = self.ask(Request::Submit { key, plan, blobs, secrets });
        let Some(Reply::Accepted { job }) = reply else { panic!("not accepted: {reply:?}") };
        PartId { job, part: PartIndex(0) }
    }

    /// The manager reports the part as started, with all workflows in `state`.
    fn report(&mut self, part: PartId, fence: u64, seq: u64, state: WorkflowState) -> PartReport {
        let is_ended = matches!(state, WorkflowState::Ended(_));
        let workflow = WorkflowReport {
            state,
            started: Some(self.starts),
            ended: is_ended.then_some(self.ends),
            is_prepared: false,
        };
        let report = PartReport {
            part,
            fence: Fence(fence),
            seq: hyperscale_model::ProgressSeq(seq),
            workflows: vec![workflow; self.workflows],
            interrupted: Vec::new(),
            rows: Vec::new(),
            workers: 1,
            cores: 2,
            late_requests: 0,
            started: Some(WallTime(1_000)),
            progress_requests: Vec::new(),
            published: Default::default(),
            settled: Default::default(),
            steering_version: 0,
            pauses: self.pauses.clone(),
            job_time: None,
            wait: None,
            scheduling: Default::default(),
            lease: None,
            extended_by: Duration::ZERO,
            may_move: false,
            needs_offer: false,
            work_pools: Vec::new(),
        };
        self.message(Message::ManagerToGate(ManagerToGate::PartReport(Box::new(report.clone()))));
        report
    }

    fn end(&mut self, part: PartId, seq: u64, attempts: Vec<(AttemptId, DeltaSeq)>) {
        let status = EndStatus::Completed;
        let report = self.report(part, 1, seq, WorkflowState::Ended(status.clone()));
        let result = hyperscale_wire::PartResult { report, status, attempts };
        self.message(Message::ManagerToGate(ManagerToGate::PartEnded(Box::new(result))));
    }

    fn delta(&mut self, part: PartId, seq: u64) -> AttemptId {
        self.delta_in(part, seq, seq - 1)
    }

    fn delta_in(&mut self, part: PartId, seq: u64, window: u64) -> AttemptId {
        let delta = self.delta_with_request(part, seq, window);
        let attempt = delta.attempt;
        self.message(batch_of(&delta));
        attempt
    }

    fn delta_with_request(&self, part: PartId, seq: u64, window: u64) -> Delta {
        let (job, part) = (part.job, part.part);
        let shard = ShardId { job, part, workflow: Default::default(), shard: Default::default() };
        let attempt = AttemptId { shard, number: AttemptNumber(1) };
        let mut recorder = Recorder::new(1, 0);
        let latency = Duration::from_millis(5);
        let sample = Sample {
            outcome: self.outcome,
            status: Some(200),
            latency,
            service_time: latency,
            first_byte: None,
            connect: None,
            tls: None,
            bytes_in: 1,
            bytes_out: 1,
        };
        recorder.request(StepIndex(0), &sample);
        recorder.iteration(false);
        let figures = WindowStats { stats: recorder.take(), vus: 1, ..Default::default() };
        Delta { attempt, seq: DeltaSeq(seq), window, span: 1, stats: figures }
    }

    fn ended(&self, part: PartId) -> bool {
        self.gate.state().jobs.get(&part.job).is_some_and(|job| job.ended.is_some())
    }

    fn wait(&mut self, duration: Duration) {
        let end = self.now + duration;
        while let Some(next) = self.gate.next_deadline().filter(|&next| next <= end) {
            self.now = self.now.max(next);
            self.input(Input::Tick);
        }
        self.now = end;
    }
}

#[test]
fn a_job_that_awaits_its_takeover_is_not_reported_as_ended() {
    let mut rig = Rig::new();
    let job = rig.submit(&plan(vec![workflow("a")])).job;

    rig.restart();
    let before = rig.ask(Request::Watch { job, after: 0, charts: None });
    rig.lead();
    let news = rig.ask(Request::Watch { job, after: 0, charts: None });

    let is_not_ready =
        |reply: &Reply| matches!(reply, Reply::Error(e) if e.kind == RequestErrorKind::NotReady);
    assert!(before.as_ref().is_some_and(is_not_ready), "{before:?}");
    assert!(matches!(news, Some(Reply::JobUpdate { is_over: false, .. })), "{news:?}");
}

#[test]
fn a_gate_that_is_catching_up_does_not_take_its_history_for_complete() {
    let mut rig = Rig::new();
    rig.submit(&plan(vec![workflow("a")]));
    let snapshot = encode_value(rig.gate.state()).unwrap();
    let config = GateConfig::new(NodeId(5), Incarnation(1), WallTime(1_000), [7; 32]);
    let mut new = Gate::new(config, 2);
    let long_gone =
        hyperscale_model::Electorate { voters: [NodeId(9)].into(), ..Default::default() };

    new.handle(rig.now, Input::Electorate(long_gone));
    new.handle(rig.now, Input::Restored { snapshot });

    assert_eq!(new.history_whole_until(), 0);
}

#[test]
fn a_note_that_a_snapshot_brings_again_is_shown_once() {
    let mut rig = Rig::new();
    let job = rig.submit(&plan(vec![workflow("a")])).job;
    let what = AnnotationContent::Note { at_ms: 500, text: "deployed".to_owned() };

    assert_eq!(rig.ask(Request::Mark { job, what }), Some(Reply::Marked));
    let snapshot = encode_value(rig.gate.state()).unwrap();
    rig.input(Input::Restored { snapshot });

    let news = rig.news(job, 0);
    let notes: Vec<&str> =
        news.iter().filter(|event| event.kind == "note").map(|event| &*event.text).collect();
    assert_eq!(notes, ["deployed (test)"]);
}

#[test]
fn a_threshold_that_broke_after_the_load_had_ended_does_not_stop_the_gate() {
    let mut rig = Rig::new();
    let mut plan = plan(vec![workflow("a")]);
    let (requests, count) = (BuiltIn::Requests, Aggregate::Count);
    plan.thresholds.push(Threshold::of(requests, count, Comparison::Less, 1.0, "requests < 1"));
    let part = rig.submit(&plan);
    rig.report(part, 1, 1, WorkflowState::Running);
    rig.wait(Duration::from_secs(5));
    let attempt = rig.delta(part, 1);
    rig.wait(Duration::from_secs(5));

    rig.end(part, 2, vec![(attempt, DeltaSeq(1))]);

    assert!(rig.ended(part));
}

#[test]
fn thresholds_that_cost_more_than_a_gate_has_time_for_are_judged_in_turns() {
    for (steps, is_late) in [(1, false), (500, true)] {
        let mut rig = Rig::new();
        let mut plan = plan(vec![workflow("a")]);
        plan.steps = vec![plan.steps[0].clone(); steps];
        let (requests, count) = (BuiltIn::Requests, Aggregate::Count);
        let threshold = Threshold::of(requests, count, Comparison::Less, 1.0, "requests < 1");
        plan.thresholds = vec![Threshold { abort: true, ..threshold }; 500];
        let part = rig.submit(&plan);
        rig.report(part, 1, 1, WorkflowState::Running);
        // The thresholds passed at the start; the next evaluation is one or two seconds later.
        rig.wait(Duration::from_millis(200));
        rig.delta(part, 1);
        let is_stopping = |rig: &Rig| rig.gate.state().jobs[&part.job].is_stopping();

        rig.wait(Duration::from_millis(1_300));
        assert_eq!(is_stopping(&rig), !is_late, "with {steps} steps");

        rig.wait(Duration::from_secs(1));
        assert!(is_stopping(&rig), "with {steps} steps");
    }
}

#[test]
fn a_test_that_has_sent_no_request_never_passes() {
    for (is_sent, verdict) in [(true, Verdict::Passed), (false, Verdict::Inconclusive)] {
        let mut rig = Rig::new();
        let mut plan = plan(vec![workflow("a")]);
        let (dropped, count) = (BuiltIn::Dropped, Aggregate::Count);
        plan.thresholds.push(Threshold::of(dropped, count, Comparison::Less, 1.0, "dropped < 1"));
        let part = rig.submit(&plan);
        rig.report(part, 1, 1, WorkflowState::Running);
        let attempts = if is_sent { vec![(rig.delta(part, 1), DeltaSeq(1))] } else { Vec::new() };

        rig.end(part, 2, attempts);

        let ended = rig.gate.state().jobs.get(&part.job).and_then(|job| job.ended.as_ref());
        assert_eq!(ended.map(|end| end.verdict), Some(verdict), "sent: {is_sent}");
    }
}

#[test]
fn rates_are_over_the_time_in_which_the_load_ran() {
    let mut rig = Rig::new();
    let mut plan = plan(vec![workflow("a")]);
    let (requests, rate) = (BuiltIn::Requests, Aggregate::Rate);
    let threshold =
        Threshold::of(requests, rate, Comparison::Greater, 0.9, "requests.rate > 0.9/s");
    plan.thresholds.push(threshold);
    let part = rig.submit(&plan);
    rig.starts = Duration::from_secs(1); // It waited for cores.
    rig.report(part, 1, 1, WorkflowState::Running);
    let attempts = vec![(rig.delta(part, 1), DeltaSeq(1))];

    rig.end(part, 2, attempts);

    let ended = rig.gate.state().jobs[&part.job].ended.as_ref();
    assert_eq!(ended.map(|end| end.verdict), Some(Verdict::Passed), "one request within a second");
}

#[test]
fn the_clock_of_thresholds_excludes_waits_and_pauses() {
    let (mut rig, seconds) = (Rig::new(), Duration::from_secs);
    let mut plan = plan(vec![workflow("a")]);
    let rate = Threshold::of(BuiltIn::Requests, Aggregate::Rate, Comparison::Greater, 0.9, "rate");
    let failed = Threshold::of(BuiltIn::Failed, Aggregate::Share, Comparison::Less, 0.01, "failed");
    plan.thresholds = vec![
        Threshold { after: seconds(1), abort: true, ..rate },
        Threshold { during: Some((seconds(1), seconds(2))), ..failed },
    ];
    let part = rig.submit(&plan);
    (rig.starts, rig.ends) = (seconds(4), seconds(8));
    rig.report(part, 1, 1, WorkflowState::Running);
    rig.wait(seconds(3));
    assert!(!rig.gate.state().jobs[&part.job].is_stopping());
    rig.pauses.pause(seconds(5));
    rig.pauses.resume(seconds(7));
    rig.delta_in(part, 1, 4);
    rig.outcome = Outcome::Timeout;
    let attempts = vec![(rig.delta_in(part, 2, 7), DeltaSeq(2))];

    rig.end(part, 2, attempts);

    let summary = &rig.gate.results[&part.job].summary;
    assert_eq!([summary.waited_ms, summary.paused_ms, summary.duration_ms], [4_000, 2_000, 2_000]);
    assert_eq!(summary.thresholds.iter().map(|it| it.value).collect::<Vec<_>>(), [Some(1.0); 2]);
}

#[test]
fn a_test_of_which_no_request_was_answered_never_passes() {
    let mut rig = Rig::new();
    let mut plan = plan(vec![workflow("a")]);
    let (failed, share) = (BuiltIn::Failed, Aggregate::Share);
    plan.thresholds.push(Threshold::of(failed, share, Comparison::Less, 0.01, "failed < 1%"));
    let part = rig.submit(&plan);
    rig.outcome = Outcome::Cancelled;
    rig.report(part, 1, 1, WorkflowState::Running);
    let attempts = vec![(rig.delta(part, 1), DeltaSeq(1))];

    rig.end(part, 2, attempts);

    let ended = rig.gate.state().jobs[&part.job].ended.as_ref();
    assert_eq!(ended.map(|end| end.verdict), Some(Verdict::Failed));
}

#[test]
fn a_workflow_cancel_is_resent_until_the_workflow_ends() {
    let mut rig = Rig::new();
    rig.workflows = 2;
    let part = rig.submit(&plan(vec![workflow("a"), workflow("b")]));
    rig.report(part, 1, 1, WorkflowState::Running);
    for name in ["a", "b"] {
        let (job, workflow) = (part.job, Some(name.to_owned()));
        let mode = hyperscale_wire::StopMode::Graceful;
        rig.ask(Request::Cancel { job, workflow, mode });
    }
    rig.sent.clear();

    rig.wait(Duration::from_millis(1_500));

    let stops = |sent: &[Message]| {
        let told = sent.iter().filter_map(|message| match message {
            Message::GateToManager(GateToManager::StopWorkflow { workflow, .. }) => {
                Some(workflow.0)
            }
            _ => None,
        });
        told.collect::<BTreeSet<u16>>()
    };
    assert_eq!(stops(&rig.sent), [0, 1].into());
    rig.report(part, 1, 2, WorkflowState::Ended(EndStatus::Completed));
    rig.sent.clear();
    rig.wait(Duration::from_secs(5));
    assert_eq!(stops(&rig.sent), [].into());
}

#[test]
fn a_new_leader_gets_the_secrets_of_its_parts_by_another_offer() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);
    rig.wait(Duration::from_secs(2));
    rig.sent.clear();

    rig.connect(9);
    rig.report(part, 9, 1, WorkflowState::Running);
    rig.wait(Duration::from_secs(2));

    let has_secrets = |message: &Message| match message {
        Message::GateToManager(GateToManager::OfferPart(offer)) => !offer.secrets.is_empty(),
        _ => false,
    };
    assert!(rig.sent.iter().any(has_secrets), "{:?}", rig.sent);
    rig.message(Message::ManagerToGate(ManagerToGate::PartAccepted { part, fence: Fence(2) }));
    rig.sent.clear();
    rig.wait(Duration::from_secs(5));
    assert!(!rig.sent.iter().any(has_secrets), "{:?}", rig.sent);
}

#[test]
fn sta_05_metrics_count_only_from_the_current_leader() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);
    rig.delta(part, 1);
    rig.wait(Duration::from_secs(4));
    rig.sent.clear();

    // A new leader's report arrives before its status.
    rig.report(part, 9, 1, WorkflowState::Running);
    rig.delta(part, 2);
    rig.wait(Duration::from_secs(4));
    assert_eq!(rig.sent.iter().find_map(acknowledged_delta), None);

    // The new leader gets all acknowledgments again, and can continue.
    rig.connect(9);
    rig.wait(Duration::from_secs(4));
    assert_eq!(rig.sent.iter().find_map(acknowledged_delta), Some(DeltaSeq(1)));
    rig.sent.clear();
    rig.delta(part, 2);
    rig.wait(Duration::from_secs(4));
    assert_eq!(rig.sent.iter().find_map(acknowledged_delta), Some(DeltaSeq(2)));
}

#[test]
fn a_gate_that_dies_between_a_parts_end_and_its_jobs_waits_for_the_statistics() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);
    rig.wait(Duration::from_secs(40));
    let attempt = rig.delta(part, 1);
    rig.wait(Duration::from_secs(2));
    rig.end(part, 2, vec![(attempt, DeltaSeq(2))]);

    rig.restart();
    rig.lead();
    assert!(!rig.ended(part), "the second delta is still on its way");
    rig.connect(1);
    rig.delta(part, 2);
    rig.wait(Duration::from_secs(1));

    assert!(rig.ended(part));
    let end = rig.gate.state().jobs[&part.job].ended.clone();
    assert!(end.is_some_and(|end| !end.partial));
}

#[test]
fn an_owner_that_was_cut_off_waits_for_the_statistics_while_they_arrive() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);
    let attempt = rig.delta(part, 1);
    rig.is_cut_off = true;
    rig.end(part, 2, vec![(attempt, DeltaSeq(3))]);
    rig.wait(Duration::from_secs(70));

    rig.heal();
    for seq in [2, 3] {
        rig.wait(Duration::from_secs(40));
        rig.delta(part, seq);
    }
    rig.wait(Duration::from_secs(1));

    let end = rig.gate.state().jobs[&part.job].ended.clone();
    assert!(end.is_some_and(|end| !end.partial));
}

#[test]
fn statistics_that_are_too_late_for_the_result_are_not_acknowledged() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);
    let attempt = rig.delta(part, 1);
    rig.end(part, 2, vec![(attempt, DeltaSeq(2))]);
    rig.is_cut_off = true;
    rig.wait(Duration::from_secs(70));

    rig.delta(part, 2);
    rig.wait(Duration::from_secs(5));
    rig.heal();
    rig.wait(Duration::from_secs(5));

    let acknowledged = rig.sent.iter().filter_map(acknowledged_delta);
    assert_eq!(acknowledged.max(), Some(DeltaSeq(1)));
    assert_eq!(rig.gate.results[&part.job].summary.totals.requests, 1);
}

#[test]
fn a_part_is_offered_again_after_a_restart_even_if_it_reports() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);
    let (job, workflow, mode) = (part.job, None, hyperscale_wire::StopMode::Graceful);
    rig.ask(Request::Cancel { job, workflow, mode });
    rig.restart();
    rig.lead();
    rig.connect(9);
    rig.report(part, 9, 1, WorkflowState::Running);
    rig.sent.clear();

    rig.wait(Duration::from_secs(2));

    let is_offer =
        |message: &Message| matches!(message, Message::GateToManager(GateToManager::OfferPart(_)));
    let is_stop = |message: &Message| {
        matches!(message, Message::GateToManager(GateToManager::StopPart { .. }))
    };
    assert!(rig.sent.iter().any(is_offer), "{:?}", rig.sent);
    assert!(rig.sent.iter().any(is_stop), "{:?}", rig.sent);
}

#[test]
fn an_abandoned_part_is_stopped_when_its_datacenter_returns() {
    let mut rig = Rig::new();
    let mut plan = plan(vec![workflow("a")]);
    plan.run.deadline = Duration::from_secs(60);
    let part = rig.submit(&plan);
    rig.wait(Duration::from_secs(400));
    assert!(rig.ended(part), "the datacenter's wait is over");
    rig.sent.clear();

    rig.report(part, 1, 1, WorkflowState::Running);

    let is_stop = |message: &Message| {
        matches!(message, Message::GateToManager(GateToManager::OrphanPart { .. }))
    };
    assert!(rig.sent.iter().any(is_stop), "{:?}", rig.sent);
}

#[test]
fn api_01_nodes_are_listed_as_their_leader_reported_them() {
    let mut rig = Rig::new();
    let list = |rig: &mut Rig| match rig.ask(Request::Nodes) {
        Some(Reply::Nodes(nodes)) => nodes,
        other => panic!("no nodes: {other:?}"),
    };

    let rows: Vec<_> =
        list(&mut rig).iter().map(|n| (n.node, n.role, n.state, n.is_fresh)).collect();
    rig.now += Duration::from_secs(60);
    let later = list(&mut rig);

    let gate = (GATE, Role::Gate, NodeState::Leading, true);
    let worker = (NodeId(7), Role::Worker, NodeState::Ready, true);
    assert_eq!(rows, [gate, worker]);
    assert!(!later[1].is_fresh, "no status for a minute");
}

#[test]
fn a_status_without_nodes_leaves_the_last_list_in_place() {
    let mut rig = Rig::new();
    let mut status = rig.status.as_ref().unwrap().without_nodes();
    status.version = hyperscale_model::Version(1_000);

    rig.message(ManagerToGate::DatacenterStatus(status).into());

    let Some(Reply::Nodes(nodes)) = rig.ask(Request::Nodes) else { panic!("no nodes") };
    assert!(nodes.iter().any(|node| node.node == NodeId(7)));
}

#[test]
fn a_datacenter_without_managers_is_forgotten_after_a_while() {
    let mut rig = Rig::new();
    rig.status = None;
    rig.input(Input::Disconnected { node: MANAGER });
    let is_known = |rig: &mut Rig| match rig.ask(Request::Nodes) {
        Some(Reply::Nodes(nodes)) => nodes.iter().any(|node| node.node == NodeId(7)),
        other => panic!("no nodes: {other:?}"),
    };

    rig.wait(Duration::from_secs(890));
    assert!(is_known(&mut rig));
    rig.wait(Duration::from_secs(20));
    assert!(!is_known(&mut rig));
}

#[test]
fn a_job_that_can_never_fit_is_refused_for_good() {
    let mut config = GateConfig::new(GATE, Incarnation(1), WallTime(1_000), [7; 32]);
    config.quota.data = 1 << 20;
    let (plan, blobs) = (plan(vec![workflow("a")]).to_bytes(), vec![vec![1; 1 << 20].into()]);
    let secrets = Secrets([("token".to_owned(), "s3cret".to_owned())].into());

    let reply =
        Rig::with(config).ask(Request::Submit { key: "a".to_owned(), plan, blobs, secrets });

    refused(
        reply.unwrap(),
        RequestErrorKind::OverQuota,
        "has 2 MiB of data, but this gate allows 1",
    );
}

#[test]
fn a_gate_takes_no_more_data_than_it_may_keep() {
    let mut config = GateConfig::new(GATE, Incarnation(1), WallTime(1_000), [7; 32]);
    config.data_max = 3_000;
    let mut rig = Rig::with(config);
    let submit = |rig: &mut Rig, key: &str| {
        let (plan, blobs) = (plan(vec![workflow(key)]).to_bytes(), vec![vec![1; 1_000].into()]);
        let secrets = Secrets([("token".to_owned(), "s3cret".to_owned())].into());
        rig.ask(Request::Submit { key: key.to_owned(), plan, blobs, secrets }).unwrap()
    };

    assert!(matches!(submit(&mut rig, "a"), Reply::Accepted { .. }));
    let replies: Vec<Reply> = ["b", "c", "d"].map(|key| submit(&mut rig, key)).into();
    refused(replies.into_iter().next_back().unwrap(), RequestErrorKind::TooMuchData, "stored data");
}

#[test]
fn events_survive_a_restart_without_duplicates_or_reused_ids() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    let job = part.job;
    rig.message(Message::ManagerToGate(ManagerToGate::PartAccepted { part, fence: Fence(1) }));
    rig.report(part, 1, 1, WorkflowState::Running);
    let before = rig.news(job, 0);
    let last = before.last().unwrap().id;

    rig.wait(Duration::from_secs(2));
    rig.restart();
    rig.lead();
    rig.connect(1);
    rig.report(part, 1, 2, WorkflowState::Running);

    assert_eq!(rig.news(job, 0), before, "nothing is forgotten, nothing is told again");
    rig.end(part, 3, Vec::new());
    let after = rig.news(job, last);
    assert!(after.iter().any(|event| event.text.contains("completed")), "{after:?}");
}

#[test]
fn syn_01_a_gate_that_has_just_started_asks_to_try_again() {
    let mut rig = Rig::new();
    let mut plan = plan(vec![workflow("a")]);
    plan.run.datacenters = hyperscale_plan::Datacenters::Named(vec!["us".to_owned()]);
    let refusal = |rig: &mut Rig| {
        let (key, plan) = (rig.now.to_string(), plan.to_bytes());
        let (blobs, secrets) = (Vec::new(), Secrets::default());
        match rig.ask(Request::Submit { key, plan, blobs, secrets }) {
            Some(Reply::Error(error)) => error.kind,
            other => panic!("not refused: {other:?}"),
        }
    };

    let early = refusal(&mut rig);
    rig.wait(Duration::from_secs(6));
    let later = refusal(&mut rig);

    assert_eq!((early, later), (RequestErrorKind::NotReady, RequestErrorKind::NoDatacenter));
}

impl Rig {
    fn steer(&mut self, job: JobId, pause: Option<bool>, scale: &[(&str, &str)]) -> Reply {
        let pair =
            |(workflow, amount): &(&str, &str)| ((*workflow).to_owned(), (*amount).to_owned());
        let scale = scale.iter().map(pair).collect();
        self.ask(Request::Steer { job, pause, scale }).unwrap()
    }

    /// Takes the load changes sent to the datacenter: version, and whether it is paused.
    fn steered(&mut self) -> Vec<(u64, bool)> {
        let sent = std::mem::take(&mut self.sent);
        let told = sent.into_iter().filter_map(|message| match message {
            Message::GateToManager(GateToManager::SteerPart { steering, .. }) => {
                Some((steering.version, steering.is_paused))
            }
            _ => None,
        });
        told.collect()
    }
}

#[track_caller]
fn refused(reply: Reply, kind: RequestErrorKind, part: &str) {
    match reply {
        Reply::Error(error) if error.kind == kind && error.message.contains(part) => {}
        other => panic!("expected {kind:?} with `{part}`, got {other:?}"),
    }
}

#[test]
fn prg_01_a_start_that_is_due_only_for_lack_of_a_pause_is_not_shown() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Waiting);
    rig.steer(part.job, Some(true), &[]);

    // The leader has yet to receive the pause.
    rig.report(part, 1, 2, WorkflowState::Ready);

    let news = rig.ask(Request::Watch { job: part.job, after: 0, charts: None });
    let Some(Reply::JobUpdate { view: Some(view), .. }) = news else { panic!("no view: {news:?}") };
    assert_eq!(view.workflows[0].1, "waiting");
}

#[test]
fn dat_02_a_change_is_resent_until_the_datacenter_reports_it() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    let report = rig.report(part, 1, 1, WorkflowState::Running);
    rig.sent.clear();

    let reply = rig.steer(part.job, Some(true), &[]);
    let at_once = rig.steered();
    rig.wait(Duration::from_secs(3));
    let again = rig.steered();
    let version = rig.gate.state().jobs[&part.job].steering_version();
    let seq = hyperscale_model::ProgressSeq(2);
    let report = PartReport { seq, steering_version: version, ..report };
    rig.message(Message::ManagerToGate(ManagerToGate::PartReport(Box::new(report))));
    rig.steered();
    rig.wait(Duration::from_secs(3));

    assert!(matches!(reply, Reply::Job(view) if view.paused));
    assert_eq!(at_once, [(version, true)]);
    assert!(again.len() >= 2, "{again:?}");
    assert_eq!(rig.steered(), [], "it has it");
}

#[test]
fn dat_02_a_restarted_owner_sends_the_newest_value_and_each_event_once() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);
    rig.wait(Duration::from_secs(2));
    let (job, paused) = (part.job, Some(true));
    rig.steer(job, paused, &[("a", "3")]);
    rig.steer(job, Some(false), &[]);
    rig.restart();
    rig.lead();
    rig.connect(9);
    rig.report(part, 9, 1, WorkflowState::Running);
    rig.wait(Duration::from_secs(2));
    rig.restart();
    rig.lead();
    rig.connect(10);
    rig.sent.clear();
    rig.report(part, 10, 1, WorkflowState::Running);
    rig.wait(Duration::from_secs(2));

    let version = rig.gate.state().jobs[&job].steering_version();
    let told = rig.steered();
    assert!(!told.is_empty() && told.iter().all(|known| *known == (version, false)), "{told:?}");
    let events = rig.news(job, 0);
    let texts: Vec<&str> = (events.iter())
        .filter(|event| matches!(event.kind.as_str(), "paused" | "resumed" | "scaled"))
        .map(|event| event.text.as_str())
        .collect();
    assert_eq!(texts, ["test paused the load, scaled a to 3 users", "test resumed the load"]);
}

#[test]
fn dat_02_a_copy_of_a_change_that_was_overruled_changes_nothing() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.steer(part.job, Some(true), &[]);
    let copy = rig.log.last().cloned().unwrap();
    rig.steer(part.job, Some(false), &[]);

    rig.index += 1;
    let index = rig.index;
    rig.input(Input::Committed { index, entry: copy, proposal: None });

    assert!(!rig.gate.state().jobs[&part.job].steering().is_paused);
}

#[test]
fn dat_02_an_invalid_change_is_refused_with_the_reason() {
    let mut rig = Rig::new();
    let mut plan = plan(vec![workflow("a"), workflow("b"), workflow("c")]);
    let duration = Duration::from_secs(20);
    plan.workflows[1].load = Load::Once { max_duration: duration };
    plan.workflows[2].load = Load::ExternallyControlled { vus: 1, max_vus: 5, duration };
    let job = rig.submit(&plan).job;
    let cannot = RequestErrorKind::CannotSteer;

    refused(
        rig.steer(job, None, &[("d", "1")]),
        RequestErrorKind::NotFound,
        "the job has: a, b, c",
    );
    refused(rig.steer(job, None, &[("b", "1")]), cannot, "can be paused, not scaled");
    refused(rig.steer(job, None, &[("c", "6")]), cannot, "at most its 5 `max_vus`");
    refused(rig.steer(job, None, &[("a", "2"), ("c", "6")]), cannot, "cannot scale workflow `c`");
    let other = JobId::from_parts(9, 9);
    refused(rig.steer(other, Some(true), &[]), RequestErrorKind::NotFound, "job not found");
    assert_eq!(rig.gate.state().jobs[&job].steers, [], "nothing of it was decided");
    let mode = hyperscale_wire::StopMode::Graceful;
    rig.ask(Request::Cancel { job, workflow: None, mode });
    refused(rig.steer(job, Some(true), &[]), cannot, "the job is already stopping");
}

#[test]
fn sta_05_checkpoints_are_incremental_and_survive_a_restart() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.message(Message::ManagerToGate(ManagerToGate::PartAccepted {
        part,
        fence: rig.gate.state().jobs[&part.job].fence,
    }));
    rig.report(part, 1, 1, WorkflowState::Running);
    let second = Duration::from_secs(1);
    for seq in 1..=2_000 {
        let attempt = rig.delta(part, seq);
        rig.wait(second);
        assert_eq!(attempt.number, AttemptNumber(1));
    }

    let [whole, changes] = rig.written.clone();
    assert!(whole.len() + changes.len() >= 2_000, "each second is on the disk");
    assert!((2..10).contains(&whole.len()), "{} times all of it", whole.len());
    // A checkpoint is rewritten once its changes exceed its size, which the last one has not
    // reached.
    let (_, earlier) = whole.split_last().unwrap();
    let (added, all): (usize, usize) = (changes.iter().sum(), earlier.iter().sum());
    assert!(all < added, "{all} bytes of whole ones for {added} that were added");

    rig.restart();
    rig.lead();
    rig.connect(1);
    let Some(Reply::JobUpdate { view, .. }) =
        rig.ask(Request::Watch { job: part.job, after: 0, charts: None })
    else {
        panic!("no news")
    };
    assert_eq!(view.unwrap().iterations, 2_000);
}

#[test]
fn syn_05_blobs_stored_before_a_restart_are_kept_for_pending_entries() {
    let mut rig = Rig::new();
    let promised: Bytes = b"the result of a job whose end is on its way".as_slice().into();
    rig.blobs.push(promised.clone());
    rig.needed.clear();

    rig.restart();
    rig.lead();
    rig.connect(2);

    let needed = rig.needed.last().expect("a session drops what nothing names");
    assert!(needed.contains(&hyperscale_model::BlobHash::of(&promised)));
}

#[cfg(feature = "slow-tests")]
#[test]
fn chs_06_nothing_is_left_of_thousands_of_jobs() {
    let mut rig = Rig::new();
    rig.gate.config.retention = Duration::from_secs(10);
    let mut sizes = Vec::new();
    for number in 1..=2_000 {
        let mut test = plan(vec![workflow("a")]);
        test.name = format!("test {number:04}");
        let part = rig.submit_as(&test.name, &test);
        rig.report(part, 1, 1, WorkflowState::Running);
        let attempt = rig.delta(part, 1);
        rig.end(part, 2, vec![(attempt, DeltaSeq(1))]);
        assert!(rig.ended(part), "job {number} has ended");
        rig.wait(Duration::from_secs(1));
        if number % 500 == 0 {
            // Longer than a node keeps a blob for its peers.
            rig.wait(Duration::from_secs(700));
            // The debug output has every field of the gate and every entry of each collection.
            sizes.push(format!("{:?}", rig.gate).len());
        }
    }

    let [_, second, .., last] = sizes[..] else { panic!("it was measured four times") };
    assert!(last < second + 100, "numbers get longer, but nothing is added: {sizes:?} bytes");
}

#[test]
fn chs_06_jobs_that_expire_together_cost_one_pass_over_the_blobs() {
    let mut rig = Rig::new();
    for number in 0..50 {
        let part = rig.submit_as(&number.to_string(), &plan(vec![workflow("a")]));
        rig.report(part, 1, 1, WorkflowState::Running);
        let attempt = rig.delta(part, 1);
        rig.end(part, 2, vec![(attempt, DeltaSeq(1))]);
    }
    rig.needed.clear();

    rig.gate.config.retention = Duration::ZERO;
    rig.wait(Duration::from_secs(2));

    assert!(rig.gate.state.jobs.is_empty());
    assert_eq!(rig.needed.len(), 1);
}

#[test]
fn chs_06_an_ended_job_keeps_its_results_and_not_its_metrics() {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);
    let attempt = rig.delta(part, 1);
    rig.end(part, 2, vec![(attempt, DeltaSeq(1))]);
    let view = |reply| match reply {
        Some(Reply::JobUpdate { view, events, is_over: true, .. }) => {
            (view.is_some(), events.len())
        }
        other => panic!("the job is over: {other:?}"),
    };

    let (had_view, events) =
        view(rig.ask(Request::Watch { job: part.job, after: 0, charts: None }));
    rig.wait(Duration::from_secs(6));

    assert!(had_view, "the final view is available right after the end");
    assert_eq!(rig.gate.owned_jobs.len(), 0);
    assert_eq!(
        view(rig.ask(Request::Watch { job: part.job, after: 0, charts: None })),
        (false, events)
    );
    let results = rig.ask(Request::Results { job: part.job });
    assert!(matches!(results, Some(Reply::Results(_))), "{results:?}");
}

/// A running job whose gate restarts without its blobs.
fn without_plan() -> (Rig, PartId, hyperscale_model::BlobHash) {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    rig.report(part, 1, 1, WorkflowState::Running);
    let hash = rig.gate.state().jobs[&part.job].plan;
    rig.blobs.clear();
    rig.restart();
    rig.lead();
    rig.connect(1);
    rig.sent.clear();
    rig.wait(Duration::from_secs(3));
    let request = BlobTransfer::BlobRequest { hash, offset: 0 }.into();
    assert!(rig.sent.contains(&request), "its manager is asked: {:?}", rig.sent);
    (rig, part, hash)
}

#[test]
fn a_plan_that_all_gates_have_lost_comes_back_from_a_manager() {
    let (mut rig, part, hash) = without_plan();
    let bytes = plan(vec![workflow("a")]).to_bytes();
    let total = bytes.len() as u64;

    rig.message(BlobTransfer::BlobChunk { hash, offset: 0, total, bytes }.into());

    assert!(rig.gate.active().eq([part.job]));
    rig.wait(Duration::from_secs(100));
    assert!(!rig.ended(part), "it goes on");
}

#[test]
fn a_job_whose_plan_is_lost_fails_with_the_cause() {
    let (mut rig, part, hash) = without_plan();
    rig.message(BlobTransfer::BlobMissing { hash }.into());

    rig.wait(Duration::from_secs(55));
    assert!(!rig.ended(part), "a manager may still come");
    rig.wait(Duration::from_secs(10));

    let end = rig.gate.state().jobs[&part.job].ended.clone().expect("it ends");
    let EndStatus::Failed { cause: FailureCause::Lost { message } } = &end.status else {
        panic!("it failed for another reason: {end:?}")
    };
    assert!(message.contains("plan was lost"), "{message}");
    assert!(end.partial);
    rig.sent.clear();
    rig.report(part, 1, 9, WorkflowState::Running);
    assert!(rig.sent.contains(&GateToManager::OrphanPart { part }.into()), "{:?}", rig.sent);
}

#[test]
fn a_gate_halts_at_an_entry_or_snapshot_that_it_cannot_read() {
    let unknown = encode_value(&"FromALaterRelease").unwrap();
    let entry = Input::Committed { index: 99, entry: unknown.clone(), proposal: None };
    for (input, index) in [(entry, Some(99)), (Input::Restored { snapshot: unknown }, None)] {
        let Rig { mut gate, now, .. } = Rig::new();

        gate.handle(now, input);
        gate.handle(now, Input::TakeSnapshot { index: 99 });

        let outputs: Vec<Output> = gate.drain().collect();
        assert!(matches!(&outputs[..], [Output::Halt(data)] if data.index == index), "{outputs:?}");
    }
}

#[test]
fn a_pause_does_not_bring_an_abort_closer_and_a_recovery_does_not_take_it_back() {
    let (mut rig, seconds) = (Rig::new(), Duration::from_secs);
    let few = Threshold::of(BuiltIn::Failed, Aggregate::Share, Comparison::Less, 0.6, "failed");
    let thresholds =
        vec![Threshold { abort: true, after: seconds(1), for_at_least: seconds(4), ..few }];
    let part = rig.submit(&Plan { thresholds, ..plan(vec![workflow("a")]) });
    rig.outcome = Outcome::Timeout;
    rig.pauses.pause(seconds(2));
    rig.pauses.resume(seconds(9));
    rig.report(part, 1, 1, WorkflowState::Running);
    rig.delta(part, 1);

    let is_stopping = [9, 5].map(|time| {
        rig.wait(seconds(time));
        rig.gate.state().jobs[&part.job].is_stopping()
    });
    rig.outcome = Outcome::Ok;
    let attempts = vec![(rig.delta(part, 2), DeltaSeq(2))];
    rig.end(part, 2, attempts);

    assert_eq!(is_stopping, [false, true]);
    let summary = &rig.gate.results[&part.job].summary;
    assert_eq!((summary.verdict, summary.thresholds[0].value), (Verdict::Failed, Some(1.0)));
}

#[test]
fn a_threshold_on_vus_stops_a_job_only_once_its_vus_are_known() {
    let (mut rig, seconds) = (Rig::new(), Duration::from_secs);
    let two = Threshold::of(BuiltIn::Vus, Aggregate::Last, Comparison::GreaterEqual, 2.0, "vus");
    let thresholds = vec![Threshold { abort: true, ..two }];
    let part = rig.submit(&Plan { thresholds, ..plan(vec![workflow("a")]) });
    rig.pauses.pause(seconds(2));
    rig.pauses.resume(seconds(6));
    rig.report(part, 1, 1, WorkflowState::Running);

    let is_stopping = [1, 2, 3].map(|seq| {
        rig.wait(seconds(4));
        rig.delta_in(part, seq, seq * 4);
        rig.gate.state().jobs[&part.job].is_stopping()
    });

    assert_eq!(is_stopping, [false, false, true]);
}

#[test]
fn a_loss_during_the_last_iterations_is_partial_without_a_gap() {
    use hyperscale_wire::LoadCause::{CoreLost, Moved, NoProgress, WorkerLost};

    let found = [CoreLost, WorkerLost, NoProgress, Moved].map(partial_and_gaps_after);

    assert_eq!(found, [(true, 0), (true, 0), (true, 0), (false, 0)]);
}

fn partial_and_gaps_after(cause: hyperscale_wire::LoadCause) -> (bool, usize) {
    let mut rig = Rig::new();
    let part = rig.submit(&plan(vec![workflow("a")]));
    let (status, attempt) = (EndStatus::Completed, rig.delta(part, 1));
    let mut report = rig.report(part, 1, 1, WorkflowState::Ended(status.clone()));
    let mut at_the_end = gaps::interruption(attempt, cause, rig.ends..rig.ends);
    at_the_end.shards[0].slice = hyperscale_plan::Slice::whole().split(&[0, 1]).remove(0);
    report.interrupted.push(at_the_end);
    let result =
        hyperscale_wire::PartResult { report, status, attempts: vec![(attempt, DeltaSeq(1))] };

    rig.message(Message::ManagerToGate(ManagerToGate::PartEnded(Box::new(result))));

    let summary = &rig.gate.results[&part.job].summary;
    (summary.partial, summary.gaps.len())
}
