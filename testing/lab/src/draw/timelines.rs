//! One to three workflows, with a sequence of commands and faults.

use crate::case::{
    Action, Aggregate, Case, Cluster, Deed, Effect, Fault, Hit, Load, Metric, Moment, Placement,
    Profile, Role, Scope, Signal, Step, Subject, Target, Test, Threshold, Worker, Workflow,
};
use crate::dice::Dice;

/// The job runs on all workers but one, which is the spare.
const WORKERS: u32 = 3;
/// Some requests are then in flight from a window before a moment until a window after it.
const TROUBLE_SECONDS: f64 = 4.0;
/// An election, and the command that has waited for it, take up to this long.
const ELECTION_SECONDS: f64 = 5.0;
const MAX_VUS: Option<u32> = Some(400);

pub(super) fn draw(dice: &mut Dice) -> Case {
    let worker_hit =
        dice.pick(&[None, Some(Signal::Kill), Some(Signal::Kill), Some(Signal::Drain)]);
    let lost_role = dice.pick(&[None, None, Some(Role::Manager), Some(Role::Gate)]);
    let needs_lease = worker_hit == Some(Signal::Kill) && dice.chance(0.25);
    let has_scaling = dice.chance(0.5);
    let has_pause = dice.chance(0.5);

    // The load outlasts all actions, and leaves time for interrupted load to resume.
    let uses = [worker_hit.is_some(), lost_role.is_some(), has_scaling, has_pause, has_pause];
    let delays: Vec<f64> = uses.iter().filter(|is| **is).map(|_| dice.uniform(0.3, 1.6)).collect();
    let election = if lost_role.is_some() { ELECTION_SECONDS } else { 0.0 };
    let lease = if needs_lease { Cluster::SHORT_LEASE } else { 0.0 };
    let seconds = 6.0 + delays.iter().sum::<f64>().ceil() + election + lease;
    let test = test(dice, seconds);

    let hit = |role, signal| Deed::Hit(Hit { role, signal, outage: None });
    let unordered = [
        has_scaling.then(|| scaling(dice, &test, seconds)),
        worker_hit.map(|signal| hit(Role::Worker, signal)),
        lost_role.map(|role| hit(role, Signal::Kill)),
    ];
    let deeds = in_random_order(dice, unordered.into_iter().flatten(), has_pause);
    let actions = deeds.into_iter().zip(delays);

    let workers = (0..WORKERS).map(|number| Worker::new(&format!("worker-{number}"), "eu", 1));
    Case {
        target: Target { faults: faults(dice, &test, seconds), ..Target::default() },
        test,
        cluster: Cluster {
            replicated: lost_role.into_iter().collect(),
            needs_lease,
            placement: Placement::Workers(WORKERS - 1),
            ..Cluster::of(workers.collect())
        },
        actions: actions
            .map(|(deed, delay)| Action { moment: Moment::After(delay), deed })
            .collect(),
        subjects: vec![Subject::Timeline],
        ..Case::default()
    }
}

fn in_random_order(
    dice: &mut Dice,
    deeds: impl Iterator<Item = Deed>,
    has_pause: bool,
) -> Vec<Deed> {
    let mut ordered = Vec::new();
    for deed in deeds {
        ordered.insert(dice.index(ordered.len() + 1), deed);
    }

    if has_pause {
        let pause = dice.index(ordered.len() + 1);
        ordered.insert(pause + dice.index(ordered.len() - pause + 1), Deed::Resume);
        ordered.insert(pause, Deed::Pause);
    }
    ordered
}

fn scaling(dice: &mut Dice, test: &Test, seconds: f64) -> Deed {
    let workflows = test.workflows.iter();
    let lasting = workflows.filter(|flow| flow.start_after + flow.load.duration() >= seconds - 1.0);
    let workflow = dice.pick(&lasting.collect::<Vec<_>>()).name.clone();
    Deed::Scale { workflow, factor: dice.pick(&[0.5, 1.5, 2.0]) }
}

fn test(dice: &mut Dice, seconds: f64) -> Test {
    let steady = Load::Rate { profile: Profile::constant(20, seconds), max_vus: MAX_VUS };
    let mut workflows = vec![workflow("steady", steady, WORKERS - 1)];
    for name in &["second", "third"][..dice.pick(&[0, 1, 1, 2])] {
        let start = dice.integer(0..=3);
        let duration = f64::from(dice.integer(2..=seconds as u32 - start));
        let rate = dice.pick(&[16, 24]);
        let loads = [
            Load::vus(dice.pick(&[4, 8]), duration),
            Load::Rate { profile: Profile::constant(rate, duration), max_vus: MAX_VUS },
            Load::Rate { profile: Profile::new(rate / 2, [(rate, duration)]), max_vus: MAX_VUS },
        ];
        // With one core, the first request shows when a workflow began, even after a fault.
        workflows
            .push(Workflow { start_after: start.into(), ..workflow(name, dice.pick(&loads), 1) });
    }

    Test {
        thresholds: workflows.iter().flat_map(|flow| counts(dice, flow, seconds)).collect(),
        workflows,
        setup: dice.pick(&[None, Some(0.4), Some(2.5), Some(3.3)]),
        teardown: dice.pick(&[None, None, Some(0.4), Some(2.2)]),
        ..Test::default()
    }
}

fn workflow(name: &str, load: Load, cores: u32) -> Workflow {
    Workflow {
        pause: if load.is_looping() { 0.2 } else { 0.0 },
        cores: Some(cores),
        is_scalable: true,
        ..Workflow::new(name, load, vec![Step::post(name)])
    }
}

/// Thresholds that always pass. They divide the test in two, so that a shift of time moves requests
/// from one count to the other.
fn counts(dice: &mut Dice, workflow: &Workflow, seconds: f64) -> Vec<Threshold> {
    let offset = dice.integer(1..=workflow.load.duration() as u32 - 1);
    let middle = workflow.start_after + f64::from(offset);

    let mut counts = Vec::new();
    for metric in [Metric::Requests, Metric::Failed] {
        for range in [0.0..middle, middle..seconds] {
            let scope = Scope { during: Some(range), ..Scope::of_workflow(&workflow.name) };
            counts.push(Threshold::new(metric.clone(), Aggregate::CountAtLeast, 0.0).within(scope));
        }
    }
    counts
}

fn faults(dice: &mut Dice, test: &Test, seconds: f64) -> Vec<Fault> {
    let mut faults = Vec::new();
    for effect in [Effect::Freeze(200), Effect::Status(500)] {
        if dice.chance(0.5) {
            let since = dice.uniform(0.5, seconds - TROUBLE_SECONDS - 1.0);
            let fault = Fault::new(effect, test.step_names());
            faults.push(fault.during(since, Some(since + TROUBLE_SECONDS)));
        }
    }
    faults
}
