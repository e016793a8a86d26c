//! Faults that an ordinary test's thresholds overlook, at any time and of any size. Half of the targets
//! are healthy, but have errors that their tests expect.

use crate::case::{
    Aggregate, Bottleneck, Case, Effect, Fault, Latency, Load, Metric, Profile, Selection, Step,
    Subject, Target, Test, Threshold, Workflow,
};
use crate::dice::Dice;

const PAGES: [&str; 3] = ["home", "search", "cart"];
const RARE_STEP: &str = "checkout";
const LATENCY_LIMIT: f64 = 0.3;

pub(super) fn draw(dice: &mut Dice) -> Case {
    let steps = dice.prefix(&PAGES).iter().map(|page| Step::get(page)).collect();
    let load = load(dice);
    let pause = if load.is_rate() { 0.0 } else { dice.uniform(0.2, 1.0) };
    let shop = Workflow { pause, ..Workflow::new("shop", load, steps) };

    let has_thresholds = dice.chance(0.8);
    let latency = Threshold::new(Metric::Latency, Aggregate::Percentile(95), LATENCY_LIMIT);
    let mut case = Case {
        test: Test {
            workflows: vec![shop],
            thresholds: Vec::from_iter(has_thresholds.then_some(latency)),
            ..Test::default()
        },
        target: Target { latency: Latency::uniform(0.01, 0.05), ..Target::default() },
        subjects: vec![Subject::Defaults],
        ..Case::default()
    };

    let faulty =
        [add_death, add_broken_step, add_errors, add_fast_errors, add_expiry, add_vu_shortage];
    let healthy =
        [add_limiter, add_expected_404, add_rare_step, make_smoke_test, add_rare_errors, add_blip];
    let change: fn(&mut Dice, &mut Case) =
        if dice.chance(0.5) { dice.pick(&faulty) } else { dice.pick(&healthy) };
    change(dice, &mut case);
    case
}

/// A steady load, a spike, or a hill, of a rate or of looping VUs.
fn load(dice: &mut Dice) -> Load {
    let third = f64::from(dice.integer(3..=8));
    let level = dice.logarithmic(4.0, 20.0) as u32;
    let profile = match dice.index(3) {
        0 => Profile::constant(level, 3.0 * third),
        1 => Profile::new(
            3,
            [(3, third), (2 * level, 0.0), (2 * level, third), (3, 0.0), (3, third)],
        ),
        _ => Profile::new(1, [(level, third), (level, third), (1, third)]),
    };
    if dice.chance(0.6) {
        Load::Rate { profile, max_vus: None }
    } else {
        Load::Vus { profile, graceful_ramp_down: None }
    }
}

fn allow_errors(case: &mut Case, limit: f64) {
    case.test.thresholds.push(Threshold::new(Metric::Failed, Aggregate::Fraction, limit));
}

fn all_or_one_step(dice: &mut Dice, case: &Case) -> Vec<String> {
    let steps = case.test.step_names();
    if dice.chance(0.6) { steps } else { vec![dice.pick(&steps)] }
}

/// A time of the load. Late ones are more likely, because they hide best in the totals.
fn late_time(dice: &mut Dice, case: &Case) -> f64 {
    let duration = case.test.main().load.duration();
    duration - dice.logarithmic(1.0, duration)
}

fn add_death(dice: &mut Dice, case: &mut Case) {
    let effect =
        dice.pick(&[Effect::Status(503), Effect::Status(502), Effect::Status(401), Effect::Reset]);
    let fault = Fault::new(effect, all_or_one_step(dice, case)).during(late_time(dice, case), None);
    case.target.faults.push(fault);
    allow_errors(case, dice.pick(&[0.05, 0.2, 0.5]));
}

fn add_rare_step(dice: &mut Dice, case: &mut Case) {
    let load = Load::iterations(1, dice.logarithmic(1.0, 8.0) as u32);
    case.test
        .workflows
        .push(Workflow { pause: 1.0, ..Workflow::new("buyer", load, vec![Step::post(RARE_STEP)]) });
    allow_errors(case, dice.pick(&[0.01, 0.05, 0.2]));
}

fn add_broken_step(dice: &mut Dice, case: &mut Case) {
    add_rare_step(dice, case);
    let fault = Fault::new(Effect::Status(dice.pick(&[400, 429, 500])), vec![RARE_STEP.to_owned()]);
    case.target
        .faults
        .push(Fault { selection: Selection::Chance(dice.pick(&[0.8, 1.0, 1.0])), ..fault });
}

fn add_random_errors(case: &mut Case, paths: Vec<String>, error_rate: f64) {
    let fault = Fault::new(Effect::Status(503), paths);
    case.target.faults.push(Fault { selection: Selection::Chance(error_rate), ..fault });
}

fn add_errors(dice: &mut Dice, case: &mut Case) {
    let paths = all_or_one_step(dice, case);
    add_random_errors(case, paths, dice.logarithmic(0.01, 1.0));
}

/// The test allows the errors, and only its successful requests are slow.
fn add_fast_errors(dice: &mut Dice, case: &mut Case) {
    let paths = case.test.step_names();
    add_random_errors(case, paths.clone(), dice.uniform(0.5, 0.97));

    let selection = Selection::Chance(dice.logarithmic(0.1, 1.0));
    case.target.faults.push(Fault {
        delay: 2.0 * LATENCY_LIMIT,
        selection,
        ..Fault::new(Effect::Slow, paths)
    });
    allow_errors(case, 0.99);
}

fn add_expiry(dice: &mut Dice, case: &mut Case) {
    let since = if dice.chance(0.2) { 0.0 } else { late_time(dice, case) };
    let fault = Fault::new(Effect::SignOut, all_or_one_step(dice, case)).during(since, None);
    case.target.faults.push(fault);
    allow_errors(case, dice.pick(&[0.01, 0.05]));
}

fn add_vu_shortage(dice: &mut Dice, case: &mut Case) {
    let shop = &mut case.test.workflows[0];
    let rate = dice.integer(20..=40);
    let needed_vus = f64::from(rate) * 0.2 * shop.steps.len() as f64;
    let max_vus = Some((needed_vus * dice.uniform(0.1, 1.0)).ceil() as u32);

    shop.load = Load::Rate { profile: Profile::constant(rate, 8.0), max_vus };
    shop.pause = 0.0;
    case.target.latency = Latency::uniform(0.18, 0.22);
}

fn add_limiter(dice: &mut Dice, case: &mut Case) {
    let paths = all_or_one_step(dice, case);
    let capacity = dice.logarithmic(2.0, 10.0);
    case.target.bottleneck = Some(Bottleneck::Limiter { paths, capacity, burst: capacity });

    if dice.chance(0.5) {
        allow_errors(case, 0.99);
    } else {
        case.test.thresholds.push(Threshold::new(
            Metric::Status(429),
            Aggregate::CountBelow,
            100_000.0,
        ));
    }
}

fn add_expected_404(dice: &mut Dice, case: &mut Case) {
    case.test.workflows[0].steps.push(Step::get("absent"));
    let fault = Fault::new(Effect::Status(404), vec!["absent".to_owned()]);
    case.target
        .faults
        .push(Fault { selection: Selection::Chance(dice.pick(&[0.6, 1.0])), ..fault });
    case.test.thresholds.push(Threshold::new(Metric::Status(404), Aggregate::CountAtLeast, 1.0));
}

fn make_smoke_test(dice: &mut Dice, case: &mut Case) {
    case.test.workflows[0].load = Load::iterations(1, dice.integer(1..=5));
    allow_errors(case, 0.01);
}

fn add_rare_errors(dice: &mut Dice, case: &mut Case) {
    add_rare_step(dice, case);
    case.test.thresholds.retain(|threshold| threshold.metric != Metric::Failed);

    add_random_errors(case, case.test.step_names(), dice.logarithmic(0.001, 0.02));
    allow_errors(case, 0.1);
}

/// An outage from which the target recovers, and which the test allows.
fn add_blip(dice: &mut Dice, case: &mut Case) {
    let since = dice.uniform(0.5, case.test.main().load.duration() - 4.0);
    let fault = Fault::new(Effect::Status(503), case.test.step_names());
    case.target.faults.push(fault.during(since, Some(since + dice.uniform(0.2, 1.0))));
    allow_errors(case, 0.4);
}
