//! Looping VUs against a fault whose start, length, period, and depth come from continuous ranges.

use crate::case::{
    Aggregate, Case, Effect, Fault, Latency, Load, Metric, Scope, Selection, Step, Subject, Target,
    Test, Threshold, Time, Workflow,
};
use crate::dice::{Dice, thousandths};

/// This keeps the target and the test light enough to run many cases at once.
const REQUESTS_PER_SECOND_MAX: f64 = 250.0;

/// Something slow that a healthy target may have.
#[derive(Debug, Clone, Copy)]
enum Feature {
    None,
    LongTail,
    LongPoll,
    SlowStep,
}

pub(super) fn draw(dice: &mut Dice) -> Case {
    let users = dice.logarithmic(2.0, 16.99) as u32;
    let duration = f64::from(dice.integer(8..=12));
    let pages = &["list", "item", "cart"][..dice.logarithmic(1.0, 3.99) as usize];
    let steps = pages.iter().map(|page| Step::get(page)).collect();
    let shop = Workflow {
        pause: if dice.chance(0.3) { 0.0 } else { dice.logarithmic(0.02, 1.0) },
        graceful_stop: Some(dice.pick(&[0.0, 30.0])),
        ..Workflow::new("shop", Load::vus(users, duration), steps)
    };
    let thresholds = vec![
        Threshold::new(Metric::Latency, Aggregate::Percentile(95), 0.5),
        Threshold::new(Metric::Failed, Aggregate::Fraction, 0.01),
    ];
    let test = Test { workflows: vec![shop], thresholds, ..Test::default() };

    let median = dice.logarithmic(0.01, 0.15).max(f64::from(users) / REQUESTS_PER_SECOND_MAX);
    let is_healthy = dice.chance(0.4);
    let target = Target {
        latency: Latency { usual: around(median), tail: None },
        faults: if is_healthy { Vec::new() } else { vec![fault(dice, &test)] },
        ..Target::default()
    };

    let mut case = Case { test, target, subjects: vec![Subject::Probe], ..Case::default() };
    let features = [Feature::None, Feature::LongTail, Feature::LongPoll, Feature::SlowStep];
    let weights = if is_healthy { [1, 4, 2, 2] } else { [7, 2, 1, 0] };
    match dice.weighted(&features.into_iter().zip(weights).collect::<Vec<_>>()) {
        Feature::None => {}
        Feature::LongTail => {
            let selection = Selection::Chance(dice.logarithmic(0.001, 0.012));
            case.target.latency.tail = Some((selection, around(dice.logarithmic(0.6, 5.0))));
        }
        Feature::LongPoll => add_long_poll(dice, &mut case),
        Feature::SlowStep => add_slow_step(dice, &mut case),
    }
    case
}

fn around(median: f64) -> Time {
    Time::LogNormal { median, sigma: 0.1, longest: 2.0 * median }
}

/// Adds two VUs whose polls may return at once at first.
fn add_long_poll(dice: &mut Dice, case: &mut Case) {
    let test = &mut case.test;
    let load = Load::vus(2, test.main().load.duration());
    test.workflows.push(Workflow::new("poll", load, vec![Step::get("poll")]));
    test.workflows.iter_mut().for_each(|workflow| workflow.graceful_stop = Some(0.0));
    test.thresholds.iter_mut().for_each(|threshold| threshold.scope = Scope::of_workflow("shop"));

    let long_polls = Selection::Iterations(u64::from(dice.integer(0..=2))..u64::MAX, 1.0);
    let seconds = dice.logarithmic(1.0, 30.0);
    let tail = Some((long_polls, Time::Uniform(seconds, seconds)));
    case.target.latency_of.insert("poll".into(), Latency { tail, ..case.target.latency.clone() });
}

/// Adds a step that is slow in one iteration of each VU, as its own threshold allows.
fn add_slow_step(dice: &mut Dice, case: &mut Case) {
    let test = &mut case.test;
    let latency = test.thresholds.remove(0);
    for page in test.step_names() {
        test.thresholds.push(latency.clone().within(Scope::of_step(&page)));
    }
    let own = Threshold::new(Metric::Latency, Aggregate::Max, 10.0);
    test.thresholds.push(own.within(Scope::of_step("report")));
    test.workflows[0].steps.push(Step::get("report"));

    let iteration = u64::from(dice.integer(0..=6));
    let seconds = dice.logarithmic(0.6, 5.0);
    let slow = Selection::Iterations(iteration..iteration + 1, 1.0);
    let tail = Some((slow, Time::Uniform(seconds, seconds)));
    case.target.latency_of.insert("report".into(), Latency { tail, ..case.target.latency.clone() });
}

fn fault(dice: &mut Dice, test: &Test) -> Fault {
    let load = &test.main().load;
    let since = dice.uniform(0.5, load.duration() / 2.0);
    let length = dice.logarithmic(0.6, load.duration());
    let fraction = if dice.chance(0.5) { 1.0 } else { dice.logarithmic(0.2, 1.0) };
    // One wait of one user is the same as a long tail, for any observer of the test's own requests.
    let users = (f64::from(load.peak()) * fraction).round().max(2.0) as usize;

    let status = if dice.chance(0.3) { 504 } else { 200 };
    let fault = if dice.chance(0.6) {
        let delay = dice.logarithmic(0.1, 6.0);
        Fault { delay, ..Fault::new(Effect::Status(status), test.step_names()) }
    } else {
        Fault::new(Effect::Freeze(status), test.step_names())
    };
    Fault {
        period: Some(thousandths(length * dice.logarithmic(1.2, 10.0))),
        selection: Selection::FirstUsers(users),
        ..fault.during(since, Some(thousandths(since + length)))
    }
}
