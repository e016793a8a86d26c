//! Looping VUs in virtual time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use hyperscale_metrics::{
    Account, CoreWaits, DatacenterMetrics, LongWaits, RequestOrder, Severity, SparseHistogram,
    Stats, StepIndex, StepStats, VuWaits, WAIT_MIN, WaitEnd, WaitKind, WaitLadder, WaitSource,
    vu_micros,
};
use hyperscale_model::{Outcome, SplitMix, WorkflowIndex};
use hyperscale_plan::Plan;

use crate::verdict::assessment::Assessment;
use crate::verdict::evidence::{DatacenterLoad, Evidence};
use crate::verdict::load::SentLoad;
use crate::waits::WaitEvidence;

/// A test with the steps `s0`, `s1`, and so on. All times are in seconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Test {
    pub(super) vus: usize,
    pub(super) cores: usize,
    pub(super) steps: u16,
    pub(super) duration: f64,
    /// The mean pause after each iteration.
    pub(super) think_time: f64,
    pub(super) timeout: f64,
    pub(super) warmup: f64,
    pub(super) thresholds: &'static str,
    pub(super) seed: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Request {
    pub(super) vu: usize,
    pub(super) step: u16,
    pub(super) start: f64,
    /// A random number below 1.
    pub(super) draw: f64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Response {
    pub(super) seconds: f64,
    pub(super) is_error: bool,
}

impl From<f64> for Response {
    fn from(seconds: f64) -> Self {
        Self { seconds, is_error: false }
    }
}

pub(super) struct Ended {
    pub(super) sent: SentLoad,
    pub(super) thresholds: Vec<Assessment>,
}

impl Ended {
    pub(super) fn stalled_share(&self) -> f64 {
        1.0 - self.sent.account.done as f64 / self.sent.account.planned as f64
    }

    pub(super) fn has_passed(&self) -> bool {
        self.thresholds.iter().all(|threshold| threshold.result.passes && threshold.doubt.is_none())
    }
}

pub(super) fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

#[derive(Default)]
struct Core {
    waits: CoreWaits,
    started: u32,
    ended: u32,
}

#[derive(Default)]
struct Vu {
    waits: VuWaits,
    next_step: u16,
    /// The request in flight, with its response and its number on the core.
    waiting: Option<(Request, Response, u32)>,
}

/// The state of a running test.
struct Simulation {
    test: Test,
    plan: Plan,
    ladder: WaitLadder,
    cores: Vec<Core>,
    vus: Vec<Vu>,
    steps: Vec<(StepIndex, StepStats<SparseHistogram>)>,
    waits: LongWaits,
}

impl Test {
    pub(super) fn run<R: Into<Response>>(self, target: impl Fn(Request) -> R) -> Ended {
        let mut random = SplitMix::new(self.seed);
        let mut simulation = Simulation::new(self);

        let mut events: BinaryHeap<_> =
            (0..self.vus).map(|vu| Reverse((seconds(0.0), vu))).collect();
        while let Some(Reverse((now, vu))) = events.pop() {
            let wait = if simulation.vus[vu].waiting.is_some() {
                simulation.finish(vu, now);
                let is_iteration_over = simulation.vus[vu].next_step == 0;
                if is_iteration_over { self.think_time * (0.5 + random.unit()) } else { 0.0 }
            } else if now < seconds(self.duration) {
                let step = simulation.vus[vu].next_step;
                let request = Request { vu, step, start: now.as_secs_f64(), draw: random.unit() };
                simulation.start(request, target(request).into())
            } else {
                continue;
            };
            events.push(Reverse((now + seconds(wait), vu)));
        }
        simulation.conclude()
    }
}

impl Simulation {
    fn new(test: Test) -> Self {
        let Test { vus, duration, thresholds, .. } = test;
        let steps: Vec<_> =
            (0..test.steps).map(|step| format!("{{ name: s{step}, get: / }}")).collect();
        let plan = crate::sample::plan(&format!(
            "
target: http://127.0.0.1
workflows:
  main:
    load: {{ vus: {vus}, duration: {duration}s }}
    steps: [ {} ]
thresholds: [ {thresholds} ]
run: {{ max_missing: 10% }}
",
            steps.join(", ")
        ));

        Self {
            test,
            ladder: WaitLadder::of(&plan.thresholds),
            plan,
            cores: std::iter::repeat_with(Core::default).take(test.cores).collect(),
            vus: std::iter::repeat_with(Vu::default).take(vus).collect(),
            steps: (0..test.steps).map(|step| (StepIndex(step), StepStats::default())).collect(),
            waits: LongWaits::default(),
        }
    }

    /// Returns the seconds until the request ends.
    fn start(&mut self, request: Request, response: Response) -> f64 {
        let core = &mut self.cores[request.vu % self.test.cores];
        let vu = &mut self.vus[request.vu];
        vu.waiting = Some((request, response, core.started));
        vu.next_step = (request.step + 1) % self.test.steps;
        core.started += 1;
        response.seconds.min(self.test.timeout)
    }

    fn finish(&mut self, number: usize, now: Duration) {
        let core = &mut self.cores[number % self.test.cores];
        let vu = &mut self.vus[number];
        let (request, response, started) = vu.waiting.take().unwrap();
        let latency = seconds(response.seconds.min(self.test.timeout));
        let (outcome, end) = match response {
            _ if response.seconds >= self.test.timeout => (Outcome::Timeout, WaitEnd::Unanswered),
            Response { is_error: true, .. } => (Outcome::Http5xx, WaitEnd::Failed),
            Response { is_error: false, .. } => (Outcome::Ok, WaitEnd::Answered),
        };

        let (step, stats) = &mut self.steps[usize::from(request.step)];
        stats.outcomes[outcome] += 1;
        stats.latency.record_many(latency.into(), 1);
        let order = RequestOrder {
            started,
            ended: core.ended,
            end: Some(now),
            vus: u32::try_from(self.test.vus / self.test.cores).unwrap(),
        };
        core.ended += 1;

        let name = (*step, None);
        let success = if end.is_failure() { Duration::ZERO } else { latency };
        let (length, end) = match vu.waits.last_success() {
            previous if end.is_failure() && latency < previous / 2 => {
                (previous, WaitEnd::FailedAtOnce)
            }
            _ => (latency, end),
        };
        let shortest =
            WaitLadder::shortest_wait(&self.plan.thresholds, &self.plan.steps[step.get()]);
        if length < if end.is_failure() { WAIT_MIN } else { shortest } {
            return vu.waits.add_ordinary(name, success);
        }

        let length_ms = u64::try_from(length.as_millis()).unwrap();
        let severity = Severity::new(end, self.ladder.height(length_ms));
        let mut neighbors = core.waits.add(severity, order, now >= seconds(self.test.duration));
        neighbors.in_vu = vu.waits.add_wait(name, success, severity).into();

        let source = WaitSource { step: Some(*step), ..WaitSource::default() };
        let kind = WaitKind { source, end, at_least_ms: self.ladder.rounded_ms(length_ms) };
        self.waits.record(kind, now.saturating_sub(length)..now, neighbors);
    }

    fn conclude(self) -> Ended {
        let Self { test, plan, steps, .. } = self;
        let duration = seconds(test.duration);
        let stats = Stats { steps, ..Stats::default() };

        // A gate's waits are bounded, because it merges them.
        let mut waits = LongWaits::default();
        waits.merge(&self.waits);
        let planned = vu_micros(test.vus as u64, duration);
        let mut sent = SentLoad {
            account: Account { planned, done: planned, ..Account::default() },
            segments: plan.workflows[0].load.segments(),
            running: (Duration::ZERO, duration),
            ..SentLoad::default()
        };
        let evidence = WaitEvidence {
            plan: &plan,
            workflow: WorkflowIndex(0),
            waits: &waits,
            stats: &stats,
            job_end: duration + seconds(test.timeout),
            test_time: &|time| time,
            warmup_end: seconds(test.warmup),
        };
        let waits = vec![evidence.analyze(&mut sent)];

        let loads =
            [DatacenterLoad { workflows: vec![sent.clone()], waits, ..DatacenterLoad::default() }];
        let evidence =
            Evidence { plan: &plan, totals: &stats, sent: &loads, generator_delay: Duration::ZERO };
        let scopes = [DatacenterMetrics { datacenter: "", stats: &stats, vus: 0 }];
        let assess = |threshold| evidence.assess(threshold, &scopes, duration);
        Ended { sent, thresholds: plan.thresholds.iter().map(assess).collect() }
    }
}
