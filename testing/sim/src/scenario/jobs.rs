//! The random tests that the client submits, with its later requests to stop or steer them.
//!
//! # Adding a job shape
//!
//! Write a function that changes a drawn [`Test`], like [`Test::compete_for_cores`], and call it at
//! the end of [`draw_tests`] with a random stream of its own. Seeds that do not get the new shape
//! then keep their traces. An extra draw from the main stream, or another arm in [`draw_load`],
//! changes the scenarios of the seeds that `tests/` names.
//!
//! The modeled engine does not interpret steps. If the shape changes how load is sent, model that
//! in `engine/step.rs`. Twin runs draw their own tests, in `twins/draw.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hyperscale_api::Directive;
use hyperscale_model::{SplitMix, Time, WorkflowIndex};
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::{
    Action, After, Aggregate, BuiltIn, Comparison, DataIndex, DataSource, Datacenters,
    Distribution, Load, LoadKind, LocalIndex, NetSettings, OnEnd, PLAN_FORMAT, Pause, Pick, Plan,
    Priority, Publish, RunSettings, Split, Stage, Step, StepName, Threshold, Workflow,
};
use hyperscale_wire::StopMode;

use super::datacenter_name;
use crate::Kind;
use crate::random::{between, between_u32, one_of, pick};

/// A test that the client submits.
#[derive(Debug, Clone)]
pub(crate) struct Test {
    pub(crate) plan: Plan,
    /// The content of the test's data sources.
    pub(crate) blobs: Vec<Bytes>,
    pub(crate) submit_at: Time,
    pub(crate) cancel: Option<Cancel>,
    /// The client's steering requests, in order.
    pub(crate) steers: Vec<SteerRequest>,
    /// The commands of the job's director, in order.
    pub(crate) commands: Vec<Command>,
    /// The test needs a secret, which the client sends with it.
    pub(crate) secret: bool,
}

/// A request of the client to pause, resume, or scale a job.
#[derive(Debug, Clone)]
pub(crate) struct SteerRequest {
    /// Time since the submission.
    pub(crate) after: Duration,
    /// `Some(true)` pauses the job, and `Some(false)` resumes it.
    pub(crate) pause: Option<bool>,
    /// Names of workflows, with their new amounts.
    pub(crate) scale: Vec<(String, String)>,
}

/// A request of the client to set the VUs of a directed job, or to end it.
#[derive(Debug, Clone)]
pub(crate) struct Command {
    /// Time since the submission.
    pub(crate) after: Duration,
    pub(crate) directive: Directive,
}

/// A request of the client to stop a job or some of its workflows.
#[derive(Debug, Clone)]
pub(crate) struct Cancel {
    /// Time since the submission.
    pub(crate) after: Duration,
    /// The workflows to stop; empty for the whole job.
    pub(crate) workflows: Vec<String>,
    pub(crate) mode: StopMode,
}

/// Draws all tests of a scenario. `random` is the scenario's main stream.
pub(super) fn draw_tests(
    random: &mut SplitMix,
    seed: u64,
    dc_count: usize,
    kind: Kind,
) -> Vec<Test> {
    let count = between(random, 1, if kind == Kind::Local { 4 } else { 7 });
    let mut tests: Vec<Test> =
        (0..count).map(|number| Test::draw(random, number, dc_count, kind)).collect();

    // Special job shapes, each with its own stream.
    let mut crowd = SplitMix::new(seed.rotate_left(16));
    if kind == Kind::Cluster && dc_count > 1 && crowd.chance(0.3) {
        tests.iter_mut().for_each(|test| test.compete_for_cores(&mut crowd));
    }

    tests
}

impl Test {
    /// Draws a test with one to four workflows, and what the client does with it.
    ///
    /// `number` makes its name unique, and `dc_count` is the number of datacenters in the world.
    fn draw(random: &mut SplitMix, number: u64, dc_count: usize, kind: Kind) -> Self {
        let count = pick(random, 4) + 1;
        let mut steps = Vec::new();
        let workflows: Vec<Workflow> =
            (0..count).map(|index| draw_workflow(random, index, &mut steps)).collect();
        let thresholds = if random.chance(0.6) { vec![draw_threshold(random)] } else { Vec::new() };
        let priority = one_of(random, &[Priority::Low, Priority::Normal, Priority::High]);
        // The deadline limits the job's duration, so a short one makes some jobs time out.
        let deadline =
            Duration::from_secs(if random.chance(0.3) { between(random, 5, 30) } else { 90 });
        let cancel = random.chance(0.35).then(|| draw_cancel(random, &workflows));
        let secret = random.chance(0.3);

        let mut run = RunSettings { deadline, priority, ..RunSettings::default() };
        if dc_count > 1 {
            run.datacenters = draw_datacenters(random, dc_count);
            run.split = one_of(random, &[Split::Weighted, Split::Even, Split::Each]);
        }
        let secrets = if secret { vec!["token".to_owned()] } else { Vec::new() };
        let mut plan = Plan {
            secrets,
            workflows,
            steps,
            thresholds,
            run,
            ..empty_plan(format!("test-{number}"))
        };

        // The last submission is a minute before faults end.
        let latest = if kind == Kind::Local { 120_000 } else { 360_000 };
        let submit_at = Time::from_millis(between(random, 1_500, latest));
        let steers = draw_steers(random, &plan);
        let mut blobs = draw_data(&mut random.fork(), &mut plan);
        draw_clean_ups(submit_at, &mut plan);
        blobs.extend(make_scenarios(&mut plan));
        Self { plan, blobs, submit_at, cancel, steers, commands: Vec::new(), secret }
    }

    /// Makes the test start early, take all available cores, and run for long in one datacenter.
    /// With several such tests, some wait for cores while other datacenters have free ones.
    fn compete_for_cores(&mut self, random: &mut SplitMix) {
        self.submit_at = Time::from_millis(between(random, 1_500, 40_000));
        self.plan.run.datacenters = Datacenters::Choose(1);
        self.plan.run.deadline = Duration::from_secs(200);

        let length = Duration::from_secs(between(random, 5, 120));
        let vus = between_u32(random, 8, 40);
        if let Some(first) = self.plan.workflows.first_mut() {
            first.cores = None;
            first.load = Load::ConstantVus { vus, duration: length };
        }
        if let Some(cancel) = &mut self.cancel {
            cancel.after = Duration::from_millis(between(random, 0, 100_000));
        }
    }
}

/// A plan with default settings and no workflows.
pub(crate) fn empty_plan(name: String) -> Plan {
    Plan {
        format: PLAN_FORMAT,
        name,
        description: None,
        labels: BTreeMap::new(),
        vars: BTreeMap::new(),
        env: BTreeMap::new(),
        secrets: Vec::new(),
        net: NetSettings::default(),
        protocols: BTreeMap::new(),
        data: Vec::new(),
        workflows: Vec::new(),
        steps: Vec::new(),
        checks: Vec::new(),
        metrics: Vec::new(),
        scripts: Vec::new(),
        thresholds: Vec::new(),
        run: RunSettings::default(),
        policies: Default::default(),
        needs: Default::default(),
        source: None,
        invocation: None,
    }
}

/// A workflow without steps, which starts at once.
pub(crate) fn plain_workflow(name: String, load: Load) -> Workflow {
    Workflow {
        name,
        after: After::default(),
        load,
        steps: Vec::new(),
        locals: Vec::new(),
        publish: Vec::new(),
        start_after: Duration::ZERO,
        graceful_stop: Duration::from_secs(2),
        cores: None,
        on_error: Default::default(),
        vu_setup: Vec::new(),
        vu_teardown: Vec::new(),
        finally: Vec::new(),
        ceiling: None,
        is_directed: false,
    }
}

/// Draws a workflow that may depend on earlier ones, and adds the names of its steps to `steps`.
fn draw_workflow(random: &mut SplitMix, index: usize, steps: &mut Vec<StepName>) -> Workflow {
    let number = u16::try_from(index).unwrap_or(0);
    let name = format!("w{index}");
    // The modeled engine sends one request per iteration for each of these names.
    for step in 0..between(random, 1, 2) {
        steps.push(StepName {
            is_preparation: false,
            workflow: WorkflowIndex(number),
            name: format!("{name}/s{step}"),
            tags: Default::default(),
        });
    }

    let after: Vec<WorkflowIndex> =
        (0..number).filter(|_| random.chance(0.5)).map(WorkflowIndex).collect();
    let publishes = random.chance(0.3);
    // With `any_end`, the dependencies only have to end; otherwise, they must succeed.
    let after = After { workflows: after, any_end: random.chance(0.35) };
    let mut workflow = Workflow { after, ..plain_workflow(name, draw_load(random)) };

    // Later workflows get the variable: its last value, or with `collect`, a list of up to four.
    if publishes {
        workflow.locals.push("value".to_owned());
        workflow.publish.push(Publish {
            name: "value".to_owned(),
            local: LocalIndex(0),
            collect: if random.chance(0.5) { Some(4) } else { None },
        });
    }
    if random.chance(0.3) {
        workflow.start_after = Duration::from_millis(between(random, 0, 4_000));
    }
    workflow.graceful_stop = Duration::from_millis(between(random, 0, 5_000));
    workflow.cores = random.chance(0.4).then(|| between_u32(random, 1, 6));
    workflow
}

/// Turns half of the delayed workflows into scenarios of a script, which managers prepare ahead.
/// Returns the blob of the script.
fn make_scenarios(plan: &mut Plan) -> Option<Bytes> {
    let model = hyperscale_testkit::script_plan(vec![hyperscale_testkit::workflow("model")]);
    let call = model.workflows.first()?.steps.first()?;

    for workflow in &mut plan.workflows {
        if workflow.start_after.subsec_millis() % 2 == 1 {
            workflow.steps.insert(0, call.clone());
            plan.scripts.clone_from(&model.scripts);
        }
    }
    (!plan.scripts.is_empty()).then(|| hyperscale_testkit::SCRIPT_BUNDLE.into())
}

/// Draws a small load of up to 25 s. All types of load are equally likely.
pub(crate) fn draw_load(random: &mut SplitMix) -> Load {
    let duration = Duration::from_millis(between(random, 1_000, 25_000));
    let vus = between_u32(random, 1, 12);
    // The modeled engine ignores the distribution of arrivals.
    let distribution = Distribution::Even;
    let half = duration / 2;

    match random.below(8) {
        0 => Load::ConstantVus { vus, duration },
        1 => {
            let stages = [vus, between_u32(random, 0, 12)];
            let stages = stages.map(|to| Stage { to, over: half }).to_vec();
            Load::RampingVus {
                start_vus: 1,
                stages,
                graceful_ramp_down: Duration::ZERO,
                rounding: hyperscale_plan::Rounding::Nearest,
            }
        }
        2 => {
            let iterations = between(random, 1, 10);
            Load::PerVuIterations { vus, iterations, max_duration: duration }
        }
        3 => {
            let total = between(random, 1, 200);
            Load::SharedIterations { vus, total, max_duration: duration }
        }
        4 => {
            let rate = 1.0 + random.unit() * 20.0;
            Load::ConstantArrivalRate { rate, duration, max_vus: vus, distribution }
        }
        5 => {
            let stages = [random.unit() * 20.0, random.unit() * 10.0];
            let stages = stages.map(|to| Stage { to, over: half }).to_vec();
            Load::RampingArrivalRate { start_rate: 1.0, stages, max_vus: vus, distribution }
        }
        6 => {
            let max_vus = vus + between_u32(random, 0, 6);
            Load::ExternallyControlled { vus, max_vus, duration }
        }
        _ => Load::Once { max_duration: duration },
    }
}

/// A threshold between the two error rates that an engine can have, 1 % and 20 %.
pub(crate) fn draw_threshold(random: &mut SplitMix) -> Threshold {
    Threshold {
        abort: random.chance(0.7),
        after: Duration::from_secs(between(random, 0, 3)),
        for_at_least: Duration::from_secs(between(random, 0, 2)),
        ..Threshold::of(BuiltIn::Failed, Aggregate::Share, Comparison::Less, 0.1, "failed < 10%")
    }
}

pub(crate) fn draw_datacenters(random: &mut SplitMix, dc_count: usize) -> Datacenters {
    match random.below(3) {
        0 => Datacenters::All,
        1 => Datacenters::Choose(u16::try_from(1 + pick(random, dc_count)).unwrap_or(1)),
        _ => {
            let named: Vec<String> =
                (0..dc_count).filter(|_| random.chance(0.5)).map(datacenter_name).collect();
            if named.is_empty() { Datacenters::All } else { Datacenters::Named(named) }
        }
    }
}

pub(crate) fn draw_cancel(random: &mut SplitMix, workflows: &[Workflow]) -> Cancel {
    let selects_workflows = random.chance(0.5);
    let after = Duration::from_millis(between(random, 0, 40_000));

    let mut selected = Vec::new();
    for workflow in workflows {
        if selects_workflows && random.chance(0.5) {
            selected.push(workflow.name.clone());
        }
    }

    let mode = if random.chance(0.3) { StopMode::Now } else { StopMode::Graceful };
    Cancel { after, workflows: selected, mode }
}

/// Adds small and large sources of unique rows, which some workflows use. Returns their blobs.
pub(crate) fn draw_data(random: &mut SplitMix, plan: &mut Plan) -> Vec<Bytes> {
    let sources = one_of(random, &[0, 1, 1, 2]);
    let mut blobs = Vec::new();

    for index in 0..sources {
        let rows = [between(random, 0, 30), between(random, 30, 400)][pick(random, 2)];
        // Only a source that stops must never repeat a row; `Recycle` starts over.
        let on_end = if random.chance(0.85) { OnEnd::Stop } else { OnEnd::Recycle };
        blobs.push(add_unique_rows(plan, rows, on_end));

        for workflow in &mut plan.workflows {
            if random.chance(0.6) {
                workflow.steps.push(step_that_reads(DataIndex(index)));
            }
        }
    }
    blobs
}

/// Adds a source of unique rows to a plan, and returns its blob.
pub(crate) fn add_unique_rows(plan: &mut Plan, rows: u64, on_end: OnEnd) -> Bytes {
    // Blobs are identified by their hash, so `index` keeps sources of equal length apart.
    let index = plan.data.len();
    let lines: String = (0..rows).map(|row| format!("[{index},{row}]\n")).collect();
    let blob: Bytes = lines.into_bytes().into();

    plan.policies.ends_with_rows = true;
    plan.data.push(DataSource {
        name: format!("d{index}"),
        blob: hyperscale_model::BlobHash::of(&blob),
        rows,
        columns: None,
        pick: Pick::Unique,
        on_end,
        per: hyperscale_plan::Per::Iteration,
        batch: None,
    });
    blob
}

/// A workflow uses a source if any of its expressions reads a row. This empty pause exists only to
/// carry such an expression as its condition.
pub(crate) fn step_that_reads(source: DataIndex) -> Step {
    let action = Action::Pause(Pause::Constant(Duration::ZERO));
    Step { name: None, when: Some(Expr::Var(Var::Row(source))), action }
}

/// Gives some workflows a cleanup that takes longer than any stop allows.
/// The time of the submission serves as the seed of a separate stream.
fn draw_clean_ups(seed: Time, plan: &mut Plan) {
    let mut random = SplitMix::new(seed.as_nanos());
    for workflow in &mut plan.workflows {
        if random.chance(0.15) {
            let action = Action::Pause(Pause::Constant(Duration::from_secs(600)));
            workflow.finally.push(Step { name: None, when: None, action });
        }
    }
}

/// Draws pauses, most of which are resumed, and scale amounts that are valid for each load.
/// The time `after` of each request counts from the job's submission.
pub(crate) fn draw_steers(random: &mut SplitMix, plan: &Plan) -> Vec<SteerRequest> {
    if random.chance(0.4) {
        return Vec::new();
    }

    let mut after = Duration::ZERO;
    let mut is_paused = false;
    let mut steers = Vec::new();
    for _ in 0..between(random, 1, 6) {
        after += Duration::from_millis(between(random, 0, 9_000));
        let toggles_pause = random.chance(if is_paused { 0.7 } else { 0.4 });
        is_paused ^= toggles_pause;

        // A request that pauses or resumes the job seldom scales it too.
        let mut scale = Vec::new();
        for workflow in &plan.workflows {
            if toggles_pause && random.chance(0.8) {
                continue;
            }
            if let Some(amount) = draw_scale_amount(random, &workflow.load) {
                scale.push((workflow.name.clone(), amount));
            }
        }
        if toggles_pause || !scale.is_empty() {
            steers.push(SteerRequest { after, pause: toggles_pause.then_some(is_paused), scale });
        }
    }

    // A job that stays paused times out at its deadline, unless it is cancelled first.
    if is_paused && random.chance(0.8) {
        after += Duration::from_millis(between(random, 0, 9_000));
        steers.push(SteerRequest { after, pause: Some(false), scale: Vec::new() });
    }
    steers
}

/// An amount up to the load's maximum, as a user writes it; `None` if the load cannot be scaled.
fn draw_scale_amount(random: &mut SplitMix, load: &Load) -> Option<String> {
    let amount = match (load, load.kind()) {
        (_, LoadKind::Iterations) => return None,
        (Load::ConstantArrivalRate { rate, .. }, _) if random.chance(0.5) => {
            format!("{}/s", rate * random.unit())
        }
        (_, LoadKind::Arrivals) => format!("{}%", random.below(101)),
        (load, LoadKind::Looping) => random.below(u64::from(load.vus_max()) + 1).to_string(),
    };
    Some(amount)
}
