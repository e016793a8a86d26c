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
use crate::event::Event;
use crate::host::Node;
use crate::invariant::violation;
use crate::scenario::jobs::{Test, plain_workflow};
use crate::scenario::{Datacenter, Scenario};
use crate::staged::{at, scenario, seconds, test};
use crate::target::{LoggedRequest, Symptom, TIMEOUT, Target, Weakness};
use crate::world::{Failure, World};

/// The limit of every latency threshold.
pub(crate) const LATENCY_LIMIT: Duration = Duration::from_millis(300);
/// Iterations per VU per second.
pub(crate) const PACE: f64 = 2.0;
/// The second at which a test is submitted.
const SUBMIT_AT: u64 = 4;
/// The same if a datacenter is cut off beforehand.
const SUBMIT_AFTER_CUT_AT: u64 = 20;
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
    let limit = LATENCY_LIMIT.as_secs_f64();
    let text = format!("latency.p{percent} < {LATENCY_LIMIT:?}");
    Threshold::of(BuiltIn::Latency, Aggregate::Percentile(percent), Comparison::Less, limit, &text)
}

pub(crate) fn failed_below(percent: u32) -> Threshold {
    let share = f64::from(percent) / 100.0;
    let text = format!("failed < {percent}%");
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
        plan.run.workers = Some(workers);
        plan.run.deadline = seconds(400);
        Self {
            gates: 1,
            datacenters,
            managers: 1,
            workers,
            plan,
            weakness: Weakness::None,
            symptom: Symptom::Slow,
            faults: Vec::new(),
        }
    }

    /// Adds the workflow `w0` or `w1`, with `requests` requests per iteration.
    pub(crate) fn add_workflow(&mut self, load: Load, requests: u64, start_after: Duration) {
        let workflow = WorkflowIndex(u16::try_from(self.plan.workflows.len()).unwrap_or(0));
        let name = format!("w{}", workflow.0);

        let mut steps = Vec::new();
        for number in 0..requests {
            let step = StepIndex(u16::try_from(self.plan.steps.len()).unwrap_or(0));
            let name = format!("{name}/s{number}");
            self.plan.steps.push(StepName {
                workflow,
                name,
                tags: Default::default(),
                is_preparation: false,
            });
            steps.push(request_step(step));
        }

        let cores = Some(self.workers);
        self.plan.workflows.push(Workflow {
            steps,
            cores,
            start_after,
            ..plain_workflow(name, load)
        });
    }

    /// Runs the test with these faults until a gate has its result, or an invariant is violated.
    ///
    /// The caller passes no faults for one twin, and `self.faults` for the other.
    pub(crate) fn run(
        &self,
        faults: &[Fault],
        seed: u64,
        options: &Options,
    ) -> Result<CaseRun, Failure> {
        let target = Rc::new(RefCell::new(Target::new(self.weakness.clone(), self.symptom)));
        let mut world = World::of(self.to_scenario(faults, &target), seed, options);
        let mut faults = faults.iter().peekable();

        loop {
            world.run_until(world.now + STEP);
            // The client only submits, because live views would take much of the run time.
            for submission in &mut world.client.submissions {
                if submission.job.is_some() {
                    submission.is_over = true;
                    submission.has_results = true;
                }
            }

            if let Some(violation) = world.violation() {
                return Err(self.failure(world.now, &violation));
            }
            if let Some(result) = world.stored_result() {
                let log = std::mem::take(&mut target.borrow_mut().log);
                return Ok(CaseRun { result, log, ended: world.now, trace: world.trace() });
            }
            if world.now > at(OVER_BY) {
                let mut submissions = world.client.submissions.iter();
                let refused = submissions.find_map(|submission| submission.refused.as_ref());
                let error = violation!(JobsEnd, "no result; refused: {refused:?}");
                return Err(self.failure(world.now, &error));
            }

            // The times of faults count from the first load, which may not have started yet.
            let load_start = target.borrow().zero;
            while let Some(fault) = faults.next_if(|fault| fault.is_due(world.now, load_start)) {
                world.inflict(fault);
            }
        }
    }

    fn to_scenario(&self, faults: &[Fault], target: &Rc<RefCell<Target>>) -> Scenario {
        let is_late = faults.iter().any(|fault| fault.at.is_none());
        let submit_at = at(if is_late { SUBMIT_AFTER_CUT_AT } else { SUBMIT_AT });
        let test = Test { plan: self.plan.clone(), submit_at, ..any_test() };

        // Each worker has enough cores to take over from another one.
        let workers = (0..self.workers).map(|_| 4).collect();
        let datacenters = vec![Datacenter { managers: self.managers, workers }; self.datacenters];
        let mut scenario = scenario(self.gates, datacenters, vec![test]);
        scenario.behavior.pace = PACE;
        scenario.target = Some(Rc::clone(target));
        scenario
    }

    /// The report of a violation, followed by a description of this case.
    pub(super) fn failure(&self, at: Time, violation: &dyn fmt::Display) -> Failure {
        Failure { at, what: format!("{violation}\n{self}") }
    }
}

impl Fault {
    fn is_due(&self, now: Time, load_start: Option<Time>) -> bool {
        match self.at {
            Some(after) => load_start.is_some_and(|start| now >= start + after),
            None => now >= at(CUT_BEFORE_AT),
        }
    }
}

fn request_step(step: StepIndex) -> Step {
    let keys = JsonTemplate::Constant("{}".to_owned());
    let call = Call { protocol: "http".to_owned(), keys, files: Vec::new() };
    let request = RequestStep {
        step,
        call,
        checks: Vec::new(),
        captures: Vec::new(),
        timeout: TIMEOUT,
        retry: None,
    };
    Step { name: None, when: None, action: Action::Request(Box::new(request)) }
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
        for workflow in &plan.workflows {
            writeln!(
                f,
                "  {} after {:?}: {:?}",
                workflow.name, workflow.start_after, workflow.load
            )?;
        }
        let thresholds: Vec<_> = plan.thresholds.iter().map(threshold_label).collect();
        write!(f, "  {thresholds:?}\n  {symptom:?} {weakness:?}\n  {faults:?}")
    }
}

impl World {
    fn stored_result(&self) -> Option<Arc<JobResult>> {
        let mut gates = self.gates.iter().filter_map(|gate| self.hosts.get(gate));
        gates.find_map(|gate| gate.disk.content().results.values().next().cloned())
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

        // Some of these faults never end, so they excuse all delays for the rest of the run.
        self.excuse_control_delays(seconds(OVER_BY));
        self.excused_until.gates = self.excused_until.all;
    }
}
