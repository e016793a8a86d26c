//! A test with its cluster, its target, and its faults, and one run of it.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{NodeId, Role, Time, WorkflowIndex};
use hyperscale_plan::{
    Action, Aggregate, BuiltIn, Call, Comparison, JsonTemplate, Load, Plan, RequestStep, Step,
    StepIndex, StepName, Threshold, Workflow,
};
use hyperscale_results::{JobResult, threshold_label};

use crate::Options;
use crate::host::Node;
use crate::scenario::{Datacenter, Test};
use crate::staged::{at, scenario, seconds, test};
use crate::target::{LoggedRequest, Symptom, TIMEOUT, Target, Weakness};
use crate::world::{Event, World};

/// The limit of every latency threshold.
pub(crate) const LATENCY_LIMIT: Duration = Duration::from_millis(300);
/// Iterations per VU per second.
pub(crate) const PACE: f64 = 2.0;
/// The second at which a test is submitted: normally, and if a datacenter is cut off beforehand.
const SUBMIT_AT: (u64, u64) = (4, 20);
/// The second at which that datacenter is cut off; the gates know the datacenter by then.
const CUT_BEFORE_AT: u64 = 4;
/// The second by which each job must have a result.
const OVER_BY: u64 = 900;
/// The resolution of fault times.
const STEP: Duration = Duration::from_millis(100);

/// The nodes that a fault hits. Datacenters and their workers are given by index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Victim {
    Worker(usize, usize),
    Leader(usize),
    /// The gate that owns the job.
    Gate,
    Datacenter(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Harm {
    /// The nodes restart within 25 s.
    Crash,
    /// The nodes never restart.
    Kill,
    Freeze(Duration),
    /// The nodes still reach each other and the target.
    CutOff(Duration),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fault {
    /// From the start of the load; `None` is some time before the submission.
    pub(crate) at: Option<Duration>,
    pub(crate) victim: Victim,
    pub(crate) harm: Harm,
}

#[derive(Debug, Clone)]
pub(crate) struct Case {
    pub(crate) gates: usize,
    pub(crate) datacenters: usize,
    /// Number per datacenter.
    pub(crate) managers: usize,
    /// Number per datacenter. Each workflow runs on all of them.
    pub(crate) workers: u32,
    pub(crate) plan: Plan,
    pub(crate) weakness: Weakness,
    pub(crate) symptom: Symptom,
    /// Sorted by time.
    pub(crate) faults: Vec<Fault>,
}

/// The result of one run, with the target's log.
#[derive(Debug)]
pub(crate) struct CaseRun {
    pub(crate) result: Arc<JobResult>,
    pub(crate) log: Vec<LoggedRequest>,
    pub(crate) ended: Time,
    pub(crate) trace: u64,
}

pub(crate) fn latency_below_limit(percent: f64) -> Threshold {
    let (limit, text) =
        (LATENCY_LIMIT.as_secs_f64(), format!("latency.p{percent} < {LATENCY_LIMIT:?}"));
    Threshold::of(BuiltIn::Latency, Aggregate::Percentile(percent), Comparison::Less, limit, &text)
}

pub(crate) fn failed_below(percent: u32) -> Threshold {
    let (share, text) = (f64::from(percent) / 100.0, format!("failed < {percent}%"));
    Threshold::of(BuiltIn::Failed, Aggregate::Share, Comparison::Less, share, &text)
}

fn any_test() -> Test {
    test(0, 0, Load::Once { max_duration: TIMEOUT })
}

impl Case {
    /// A case with one gate, one manager per datacenter, a healthy target, and no workflows or
    /// faults.
    pub(crate) fn new(datacenters: usize, workers: u32) -> Self {
        let mut plan = Plan { workflows: Vec::new(), steps: Vec::new(), ..any_test().plan };
        (plan.run.workers, plan.run.deadline) = (Some(workers), seconds(400));
        let (weakness, symptom, faults) = (Weakness::None, Symptom::Slow, Vec::new());
        Self { gates: 1, datacenters, managers: 1, workers, plan, weakness, symptom, faults }
    }

    /// Adds the workflow `w0` or `w1`, with `requests` requests per iteration.
    pub(crate) fn add_workflow(&mut self, load: Load, requests: u64, start_after: Duration) {
        let workflow = WorkflowIndex(u16::try_from(self.plan.workflows.len()).unwrap_or(0));
        let name = format!("w{}", workflow.0);
        let steps = (0..requests).map(|number| {
            let step = StepIndex(u16::try_from(self.plan.steps.len()).unwrap_or(0));
            let name = format!("{name}/s{number}");
            self.plan.steps.push(StepName { workflow, name, tags: Default::default() });
            let keys = JsonTemplate::Constant("{}".to_owned());
            let call = Call { protocol: "http".to_owned(), keys, files: Vec::new() };
            let (checks, captures) = (Vec::new(), Vec::new());
            let request =
                RequestStep { step, call, checks, captures, timeout: TIMEOUT, retry: None };
            Step { name: None, when: None, action: Action::Request(Box::new(request)) }
        });
        let (steps, cores) = (steps.collect(), Some(self.workers));
        let plain = any_test().plan.workflows.swap_remove(0);
        self.plan.workflows.push(Workflow { name, load, steps, cores, start_after, ..plain });
    }

    /// Runs the test with these faults until a gate has its result, or an invariant is violated.
    pub(crate) fn run(
        &self,
        faults: &[Fault],
        seed: u64,
        options: &Options,
    ) -> Result<CaseRun, (Time, String)> {
        let target = Rc::new(RefCell::new(Target::new(self.weakness.clone(), self.symptom)));
        let is_late = faults.iter().any(|fault| fault.at.is_none());
        let submit_at = at(if is_late { SUBMIT_AT.1 } else { SUBMIT_AT.0 });
        let test = Test { plan: self.plan.clone(), submit_at, ..any_test() };
        // Each worker has enough cores to take over from another one.
        let workers = (0..self.workers).map(|_| 4).collect();
        let datacenters = vec![Datacenter { managers: self.managers, workers }; self.datacenters];
        let mut scenario = scenario(self.gates, datacenters, vec![test]);
        (scenario.behavior.pace, scenario.target) = (PACE, Some(Rc::clone(&target)));
        let mut world = World::of(scenario, seed, options);
        let mut faults = faults.iter().peekable();
        loop {
            world.run_until(world.now + STEP);
            // The client only submits, because live views would take much of the run time.
            for submission in
                world.client.submissions.iter_mut().filter(|submission| submission.job.is_some())
            {
                (submission.is_over, submission.has_results) = (true, true);
            }
            if let Some(what) = world.broken() {
                return Err((world.now, format!("{what}\n{self}")));
            }
            if let Some(result) = world.stored_result() {
                let log = std::mem::take(&mut target.borrow_mut().log);
                return Ok(CaseRun { result, log, ended: world.now, trace: world.trace() });
            }
            if world.now > at(OVER_BY) {
                let refused = world
                    .client
                    .submissions
                    .iter()
                    .find_map(|submission| submission.refused.as_ref());
                return Err((world.now, format!("INV-6: no result; refused: {refused:?}\n{self}")));
            }
            let (zero, now) = (target.borrow().zero, world.now);
            let is_due = |fault: &&Fault| match fault.at {
                Some(after) => zero.is_some_and(|zero| now >= zero + after),
                None => now >= at(CUT_BEFORE_AT),
            };
            while let Some(fault) = faults.next_if(is_due) {
                world.inflict(fault);
            }
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { gates, datacenters, managers, workers, plan, weakness, symptom, faults } = self;
        let run = &plan.run;
        writeln!(
            f,
            "  gates={gates} datacenters={datacenters} managers={managers} workers={workers}"
        )?;
        writeln!(f, "  {:?} max_missing={:?} {:?}", run.split, run.max_missing, run.best_effort)?;
        for it in &plan.workflows {
            writeln!(f, "  {} after {:?}: {:?}", it.name, it.start_after, it.load)?;
        }
        let thresholds: Vec<_> = plan.thresholds.iter().map(threshold_label).collect();
        write!(f, "  {thresholds:?}\n  {symptom:?} {weakness:?}\n  {faults:?}")
    }
}

impl World {
    fn stored_result(&self) -> Option<Arc<JobResult>> {
        let mut gates = self.gates.iter().filter_map(|gate| self.hosts.get(gate));
        gates.find_map(|gate| gate.disk.0.borrow().results.values().next().cloned())
    }

    fn nodes_of(&self, victim: Victim) -> Vec<NodeId> {
        let hit = self.hosts.values().filter(|host| match (victim, &host.node) {
            (Victim::Worker(dc_index, number), _) => host.id == Self::worker_id(dc_index, number),
            (Victim::Leader(dc_index), Some(Node::Manager { manager, .. })) => {
                host.dc_index == Some(dc_index) && manager.leading().is_some()
            }
            (Victim::Gate, Some(Node::Gate { gate, .. })) => gate.owned().next().is_some(),
            (Victim::Datacenter(dc_index), _) => {
                host.role != Role::Gate && host.dc_index == Some(dc_index)
            }
            (Victim::Leader(_) | Victim::Gate, _) => false,
        });
        hit.map(|host| host.id).collect()
    }

    fn inflict(&mut self, fault: &Fault) {
        self.note(|| format!("{fault:?}"));
        let nodes = self.nodes_of(fault.victim);
        match fault.harm {
            Harm::Crash => nodes.into_iter().for_each(|node| self.crash(node)),
            Harm::Kill => nodes.into_iter().for_each(|node| self.retire(node)),
            Harm::Freeze(period) => nodes.into_iter().for_each(|node| self.freeze(node, period)),
            Harm::CutOff(period) => {
                let is_cut = |a, b| nodes.contains(&a) != nodes.contains(&b);
                self.cut_where(is_cut);
                let edges =
                    self.network.cuts.iter().copied().filter(|(a, b)| is_cut(*a, *b)).collect();
                self.schedule(period, Event::Heal { edges });
            }
        }
        self.trouble(seconds(OVER_BY));
        (self.control_trouble_until, self.gate_trouble_until) =
            (self.trouble_until, self.trouble_until);
    }
}
