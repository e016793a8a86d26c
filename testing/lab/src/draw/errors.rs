//! Many kinds of errors that change over time, locally or on three workers.
//!
//! The load is a number of iterations, so no request is interrupted at the end.

use crate::case::{
    Case, Check, Cluster, Effect, Fault, Flaw, Language, Load, Placement, Retry, Selection, Step,
    Subject, Target, Test, Worker, Workflow,
};
use crate::dice::{Dice, thousandths};

const WORKERS: u32 = 3;
/// The first step never fails. Only the second can hang.
const STEPS: [&str; 4] = ["home", "search", "cart", "pay"];
const STATUSES: [u16; 11] = [400, 401, 403, 404, 409, 422, 429, 500, 502, 503, 504];
/// A busy machine must not make a quick response look like a hang.
const HANG_TIMEOUT: f64 = 2.0;

pub(super) fn draw(dice: &mut Dice, language: Language) -> Case {
    // In a flood, nearly every error is different. In Locust, each message is then its own cause.
    let is_flood = dice.chance(if language == Language::Locust { 0.5 } else { 0.1 });
    let iterations = if is_flood { 40 } else { dice.integer(8..=14) };
    let mut steps = STEPS.map(|name| step(dice, language, name));

    // The last iteration has no faults, so that a later request limits the time of each failure.
    let faulty = iterations - 1;
    let mut faults = Vec::new();
    if dice.chance(0.4) {
        let start = u64::from(dice.integer(0..=faulty - 2));
        let selection = Selection::Iterations(start..start + 2, 0.4);
        faults.push(Fault { selection, ..Fault::new(Effect::Hang, vec![STEPS[1].to_owned()]) });
        steps[1].timeout = HANG_TIMEOUT;
    }
    for step in &steps[1..] {
        faults.extend((0..dice.integer(2..=6)).map(|_| fault(dice, step, faulty)));
    }
    if is_flood {
        let has_messages = language == Language::Locust || dice.chance(0.5);
        let effect =
            if has_messages { Effect::Flaw(Flaw::UniqueComplaint) } else { Effect::AnyStatus };
        let paths = STEPS[1..].iter().map(ToString::to_string).collect();
        let selection = Selection::Iterations(0..u64::from(faulty), 1.0);
        faults.push(Fault { selection, ..Fault::new(effect, paths) });
    }

    let load = Load::iterations(dice.integer(WORKERS..=7), iterations);
    let pause = thousandths(dice.uniform(1.2, 2.6) / f64::from(iterations));
    let shop = Workflow { pause, ..Workflow::new("shop", load, steps.into()) };
    let warmup = if dice.chance(0.2) { 1.0 } else { 0.0 };
    Case {
        test: Test { workflows: vec![shop], warmup, ..Test::default() },
        target: Target { faults, ..Target::default() },
        cluster: if dice.chance(0.5) { Cluster::local(2) } else { three_workers() },
        subjects: vec![Subject::Errors],
        ..Case::default()
    }
}

fn three_workers() -> Cluster {
    let workers = (0..WORKERS).map(|number| Worker::new(&format!("worker-{number}"), "eu", 1));
    Cluster { placement: Placement::Workers(WORKERS), ..Cluster::of(workers.collect()) }
}

fn step(dice: &mut Dice, language: Language, name: &str) -> Step {
    let is_yaml = language == Language::Yaml;
    let fields = Flaw::CHECKED.into_iter().chain([Flaw::COMPLAINTS]);
    let has_captures = is_yaml && STEPS[2..].contains(&name);
    let has_retry = is_yaml && name != STEPS[0] && dice.chance(0.3);

    Step {
        checks: fields.map(|field| Check::Field(field.to_owned())).collect(),
        captures: if has_captures { Flaw::CAPTURED.map(str::to_owned).into() } else { Vec::new() },
        retry: has_retry.then(|| Retry { times: dice.integer(1..=2), backoff: 0.005 }),
        ..Step::post(name)
    }
}

/// A fault in some of the first `iterations` of each VU.
fn fault(dice: &mut Dice, step: &Step, iterations: u32) -> Fault {
    let wrong = Flaw::CHECKED.map(|field| Flaw::WrongField(field.to_owned()));
    let missing = step.captures.iter().cloned().map(Flaw::MissingField);
    let flaws: Vec<Flaw> = wrong.into_iter().chain(missing).collect();
    let effects = [
        (Effect::Status(dice.pick(&STATUSES)), 3),
        (Effect::Reset, 1),
        (Effect::Flaw(dice.pick(&flaws)), 2),
        (Effect::Flaw(Flaw::Complaint(dice.pick(&Flaw::MESSAGES).to_owned())), 1),
    ];

    let start = dice.integer(0..=iterations - 1);
    let end = (start + dice.integer(1..=8)).min(iterations);
    let selection = Selection::Iterations(start.into()..end.into(), dice.pick(&[0.15, 0.5, 1.0]));
    Fault { selection, ..Fault::new(dice.weighted(&effects), vec![step.name.clone()]) }
}
