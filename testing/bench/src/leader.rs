//! CPU cost of a datacenter's leader. Runs the real manager on the messages that its workers and
//! its gate send each second, including the decoding and encoding of frames.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use hyperscale_manager::{Input, Manager, ManagerConfig, Output};
use hyperscale_metrics::{Delta, Histogram, Sample, Stats, StepStats, WindowStats};
use hyperscale_model::{
    AttemptId, DatacenterId, DeltaSeq, Fence, Incarnation, JobId, NodeId, Outcome, OwnHealth,
    PartId, PartIndex, Pressure, SplitMix, Time, Version, WallTime,
};
use hyperscale_plan::{Secrets, Slice, StepIndex};
use hyperscale_wire::{
    AttemptPhase, AttemptReport, GateToManager, ManagerToWorker, Message, PartOffer, Tenant, Usage,
    WorkerReport, WorkerToManager, decode_message, encode_message,
};
use hyperscale_yaml::{CompileOptions, compile};

use crate::{Effort, clock};

const GATE: NodeId = NodeId(1);
const MANAGER: NodeId = NodeId(2);
/// Number of requests in the histograms of each delta.
const REQUESTS: u64 = 1_000;
/// Length of a frame's header, in bytes.
const FRAME_HEADER: usize = 4;

pub(crate) fn leader(effort: Effort) -> anyhow::Result<()> {
    let (sizes, seconds): (&[u64], u64) = match effort {
        Effort::Quick => (&[10, 100], 10),
        Effort::Full(_) => (&[10, 100, 1_000, 10_000], 30),
    };
    println!("{:>8} {:>16} {:>16}", "workers", "of one core", "for each worker");
    for &workers in sizes {
        let took = Leader::start(workers)?.lead(seconds)?;
        let share = took.as_secs_f64() / seconds as f64;
        let each = took / u32::try_from(workers * seconds).unwrap_or(u32::MAX);
        println!("{workers:>8} {:>14.1} % {each:>16?}", share * 100.0);
        println!("figure leader.{workers} {:.3} cores", share);
    }
    Ok(())
}

struct Leader {
    manager: Manager,
    now: Time,
    index: u64,
    workers: u64,
    version: u64,
    /// The attempt of each worker.
    attempts: BTreeMap<NodeId, AttemptId>,
    figures: WindowStats,
    /// Time spent in the manager, including the decoding and encoding of frames.
    took: Duration,
}

impl Leader {
    fn start(workers: u64) -> anyhow::Result<Self> {
        let config = ManagerConfig::new(MANAGER, DatacenterId::from("eu"), WallTime(1_000));
        let mut leader = Self {
            manager: Manager::new(config),
            now: Time::ZERO,
            index: 0,
            workers,
            version: 0,
            attempts: BTreeMap::new(),
            figures: figures(),
            took: Duration::ZERO,
        };
        leader.input(Input::Leadership { leads: true, leader: Some(MANAGER) })?;
        leader.input(Input::Confirmed { until: Time::from_nanos(u64::MAX) })?;
        leader.input(Input::GateConnected { gate: GATE })?;
        for worker in 0..workers {
            let (worker, incarnation) = (NodeId(100 + worker), Incarnation(1));
            leader.input(Input::WorkerConnected { worker, incarnation })?;
            leader.renew(worker)?;
        }
        leader.offer()?;
        for _ in 0..40 {
            leader.advance(Duration::from_millis(100))?;
        }
        let placed = leader.attempts.len() as u64;
        anyhow::ensure!(placed == workers, "{placed} of {workers} workers have an attempt");
        leader.took = Duration::ZERO;
        Ok(leader)
    }

    fn offer(&mut self) -> anyhow::Result<()> {
        let test = format!(
            "target: http://127.0.0.1:1\nworkflows:\n  main:\n    load: {{ vus: {}, duration: 1h }}\n    \
             cores: {}\n    steps: [ {{ get: / }} ]\n",
            self.workers * 10,
            self.workers,
        );
        let options = CompileOptions {
            protocols: Default::default(),
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|_, _| Err("no files here".into()),
            read_script: &hyperscale_yaml::no_scripts,
        };
        let compiled = compile(test.as_bytes(), &options);
        let plan = compiled.map_err(|error| anyhow::anyhow!("{error:?}"))?.plan;
        let bytes = plan.to_bytes();
        let part = PartId { job: JobId::from_parts(1, 1), part: PartIndex(0) };
        let offer = PartOffer {
            part,
            owner: GATE,
            fence: Fence(3),
            plan: hyperscale_model::BlobHash::of(&bytes),
            slice: Slice::whole(),
            rows: Slice::whole(),
            is_shared: false,
            window: Duration::from_secs(1),
            secrets: Secrets::default(),
            tenant: Tenant::default(),
            is_known: false,
            resumes: None,
            terms: Default::default(),
        };
        self.input(Input::Blob { bytes: bytes.into() })?;
        self.receive(GATE, &Message::GateToManager(GateToManager::OfferPart(Box::new(offer))))?;
        let start = Message::GateToManager(GateToManager::StartPart {
            part,
            fence: Fence(3),
            start_in: Duration::ZERO,
        });
        self.receive(GATE, &start)
    }

    /// Simulates `seconds` seconds. In each, every worker renews its lease and sends a delta, which
    /// the gate acknowledges.
    fn lead(mut self, seconds: u64) -> anyhow::Result<Duration> {
        let attempts = self.attempts.clone();
        let step = Duration::from_secs(1) / u32::try_from(self.workers)?;
        for second in 1..=seconds {
            for (&worker, &attempt) in &attempts {
                self.advance(step)?;
                self.renew(worker)?;
                let (window, seq) = (second - 1, DeltaSeq(second));
                let figures = self.figures.clone();
                let delta = Delta { attempt, seq, window, span: 1, stats: figures };
                self.receive(worker, &Message::Delta(Box::new(delta)))?;
                let acknowledged = Message::DeltaAck {
                    attempt,
                    through: seq,
                    iterations: 0,
                    until: Duration::from_secs(second),
                    pressure: Pressure::None,
                };
                self.receive(GATE, &acknowledged)?;
            }
        }
        Ok(self.took)
    }

    fn renew(&mut self, worker: NodeId) -> anyhow::Result<()> {
        self.version += 1;
        let attempts = self.attempts.get(&worker).map(|&attempt| {
            let phase = AttemptPhase::Running;
            AttemptReport {
                hands_over_at: None,
                attempt,
                phase,
                cores: 1,
                steering_version: 0,
                steered_at: None,
                rows_until: 0,
                rows_wanted: 0,
                job_time: None,
                usage: Usage::default(),
                draws: None,
            }
        });
        let report = WorkerReport {
            capabilities: Default::default(),
            version: Version(self.version),
            cores: 1,
            is_draining: false,
            software: String::new(),
            name: String::new(),
            attempts: attempts.into_iter().collect(),
            health: OwnHealth::default(),
            leaves_in: None,
            process: None,
            silent_leader: None,
        };
        self.receive(
            worker,
            &Message::WorkerToManager(WorkerToManager::RenewLease { sent_at: self.now, report }),
        )
    }

    /// Delivers a message through a frame, as a link would.
    fn receive(&mut self, from: NodeId, message: &Message) -> anyhow::Result<()> {
        let frame = encode_message(message).context("a frame")?;
        let begun = clock::now();
        let message = decode_message(&frame[FRAME_HEADER..]).context("a message")?;
        self.took += begun.elapsed();
        self.input(Input::Message { from, message })
    }

    /// Advances the time, with all ticks that are due.
    fn advance(&mut self, duration: Duration) -> anyhow::Result<()> {
        let end = self.now + duration;
        while let Some(next) = self.manager.next_deadline().filter(|&next| next <= end) {
            self.now = self.now.max(next);
            self.input(Input::Tick)?;
        }
        self.now = end;
        Ok(())
    }

    fn input(&mut self, input: Input) -> anyhow::Result<()> {
        let begun = clock::now();
        self.manager.handle(self.now, input);
        let mut accepted = Vec::new();
        loop {
            let outputs: Vec<Output> = self.manager.drain().collect();
            if outputs.is_empty() {
                break;
            }
            for output in outputs {
                match output {
                    Output::Halt(data) => unreachable!("a manager reads its own entries: {data:?}"),
                    Output::Propose { proposal, entry } => {
                        self.index += 1;
                        let (index, proposal) = (self.index, Some(proposal));
                        self.manager.handle(self.now, Input::Committed { index, entry, proposal });
                    }
                    Output::Send { to, message } => {
                        encode_message(&message).context("a frame")?;
                        if let Message::ManagerToWorker(ManagerToWorker::OfferAttempt(offer)) =
                            message
                        {
                            accepted.push((to, offer.attempt, offer.fence));
                        }
                    }
                    Output::BootstrapLedger { .. }
                    | Output::ChangeElectorate(_)
                    | Output::Removed
                    | Output::Outdated
                    | Output::Leave
                    | Output::ConfirmExit { .. }
                    | Output::StoreBlob { .. }
                    | Output::DropBlobs { .. }
                    | Output::Snapshot { .. }
                    | Output::Decided(_)
                    | Output::Event(_) => {}
                }
            }
        }
        self.took += begun.elapsed();
        for (worker, attempt, fence) in accepted {
            self.attempts.insert(worker, attempt);
            self.receive(
                worker,
                &Message::WorkerToManager(WorkerToManager::AttemptAccepted { attempt, fence }),
            )?;
        }
        Ok(())
    }
}

/// A worker's metrics for one busy second.
fn figures() -> WindowStats {
    let mut random = SplitMix::new(7);
    let mut step = StepStats::<Histogram>::default();
    for _ in 0..REQUESTS {
        let latency = Duration::from_micros(500 + random.below(20_000));
        step.record(&Sample {
            outcome: Outcome::Ok,
            status: Some(200),
            latency,
            service_time: latency,
            first_byte: Some(latency),
            connect: None,
            tls: None,
            bytes_in: 1_000,
            bytes_out: 100,
        });
    }
    let figures = Stats {
        steps: vec![(StepIndex(0), step.take_sparse())],
        iterations: REQUESTS,
        ..Stats::default()
    };
    WindowStats { stats: figures, vus: 10, busiest_core: 300, ..WindowStats::default() }
}
