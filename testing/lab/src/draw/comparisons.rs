//! A steady rate against two builds of a target, which are equal in half of the cases.

use crate::case::{
    Case, Check, Effect, Fault, Flaw, Latency, Load, Selection, Step, Subject, Target, Test, Time,
    Workflow,
};
use crate::dice::Dice;

pub(super) fn draw(dice: &mut Dice) -> Case {
    let check = Check::Field(Flaw::CHECKED[0].to_owned());
    let pages = dice.prefix(&["home", "search", "pay"]);
    let steps = pages.iter().map(|page| Step { checks: vec![check.clone()], ..Step::get(page) });
    // Each step gets at least 300 requests, in which a change of 25% is not chance.
    let load = Load::rate(dice.integer(15..=25), dice.integer(20..=30).into());
    let workflows = vec![Workflow::new("shop", load, steps.collect())];

    let sigma = dice.logarithmic(0.02, 0.3);
    let time = |median| Time::LogNormal { median, sigma, longest: 10.0 };
    let mut baseline = Target::default();
    for page in pages {
        let latency = Latency { usual: time(dice.logarithmic(0.02, 0.15)), tail: None };
        baseline.latency_of.insert((*page).to_owned(), latency);
    }

    let mut target = baseline.clone();
    let victim = dice.pick(pages).to_owned();
    let usual = target.latency_for(&victim).usual;
    let selection = Selection::Chance(dice.logarithmic(0.1, 1.0));
    let fault = |effect| Fault { selection, ..Fault::new(effect, vec![victim.clone()]) };
    match dice.index(8) {
        0 => target.faults.push(fault(Effect::Status(500))),
        1 => target.faults.push(fault(Effect::Flaw(Flaw::WrongField(check.name().to_owned())))),
        2 => {
            let slower = time(usual.median() * dice.logarithmic(1.3, 4.0));
            target.latency_of.insert(victim, Latency { usual: slower, tail: None });
        }
        3 => {
            let slower = time(usual.median() * dice.logarithmic(4.0, 10.0));
            let tail = Some((Selection::Chance(dice.logarithmic(0.08, 0.2)), slower));
            target.latency_of.insert(victim, Latency { usual, tail });
        }
        _ => {}
    }

    Case {
        test: Test { workflows, ..Test::default() },
        target,
        baseline: Some(baseline),
        subjects: vec![Subject::Latencies, Subject::Comparison],
        ..Case::default()
    }
}
