//! Findings about targets whose troubles are known.

use hyperscale_model::{JobId, SplitMix};

use crate::draw::{self, Draw as _};
use crate::run::{Log, run};
use crate::target::{Mechanism, Target, Trouble};
use crate::{Case, Goal, report};

pub(crate) const GOALS: [Goal; 2] = [
    Goal { name: "cause: the first sentence lacks the step or the cause", allowed: 0.1 },
    Goal { name: "cause: a sentence names something unrelated", allowed: 0.05 },
];

/// The mean delay of the requests that a trouble has made clearly slower.
fn size(target: &Target, log: &Log, trouble: usize) -> f64 {
    let delays = log.requests.iter().map(|it| (it.step, it.response.delays[trouble]));
    let delays = delays.filter(|(step, delay)| *delay > target.steps[*step].time / 2.0);
    let (count, sum) = delays.fold((0.0, 0.0), |(count, sum), it| (count + 1.0, sum + it.1));
    sum / f64::max(count, 1.0)
}

/// Adds the main trouble. Returns the rates at the start and at the end of the test.
fn main_trouble(random: &mut SplitMix, target: &mut Target, rate: f64, seconds: f64) -> (f64, f64) {
    let step = draw::victim(random, target);
    let (own, time) = (rate * target.share_of(step), target.steps[step].time);
    let from = seconds * random.between(0.3, 0.75);
    let lasting = |mechanism, names| Trouble::new(mechanism, names, Some(step), from);
    let (trouble, rates) = match random.below(6) {
        0 | 1 => (draw::bottleneck(random, step, own, 0.0), (rate * 0.3, rate * 1.8)),
        2 | 3 => {
            let served = own / random.between(1.3, 2.0);
            (draw::bottleneck(random, step, served, from), (rate, rate))
        }
        4 => {
            let slow = Mechanism::Slow { extra: (time * random.between(1.5, 20.0)).max(0.01) };
            (lasting(slow, ("search", "search_call_seconds")), (rate, rate))
        }
        _ => {
            let growth = time * random.between(4.0, 20.0) / (seconds - from);
            (lasting(Mechanism::Leak { growth }, ("gc", "gc_seconds")), (rate, rate))
        }
    };
    // The batch job starts well before or after it.
    let is_timed = trouble.from > 0.0 && random.chance(0.5);
    let batch_at = if random.chance(0.5) { from * 0.4 } else { from + 10.0 };
    target.batch_at = if is_timed { batch_at } else { f64::INFINITY };
    target.troubles.push(trouble);
    rates
}

pub(crate) fn case(seed: u64) -> Case<2> {
    let random = &mut SplitMix::new(seed).fork();
    let (rate, seconds) = (random.between(10.0, 150.0), random.between(30.0, 180.0).round());
    let rare = random.between(0.02, 0.2).max(1.0 / rate);
    let mut target = draw::target(random, rare);
    let rates = main_trouble(random, &mut target, rate, seconds);
    let other = draw::victim(random, &target);
    if random.chance(0.25) && target.troubles[0].step != Some(other) && !target.batch_at.is_finite()
    {
        let slow = Mechanism::Slow { extra: target.steps[other].time * random.between(1.5, 5.0) };
        let from = seconds * random.between(0.2, 0.8);
        target.troubles.push(Trouble::new(slow, ("auth", "auth_call_seconds"), Some(other), from));
    }
    let lasting = target.troubles.len();
    if random.chance(0.35) {
        let (step, cold) = (draw::victim(random, &target), random.between(2.0, 6.0));
        target.troubles.push(draw::cold(random, step, cold));
    }
    if random.chance(0.35) {
        target.troubles.push(draw::pause(seconds * random.unit(), random.between(0.5, 3.0)));
    }
    let plan = report::plan(&target, rates, seconds);
    let log = run(&mut target, &plan, |_| false);

    let findings = report::result(&target, plan, &log, JobId::from_parts(1, 1)).summary.findings;

    let named = |text: &str| Vec::from_iter(text.split('`').skip(1).step_by(2).map(str::to_owned));
    let first = findings.first().map_or("", String::as_str);
    let has = |name: &str| named(first).iter().any(|it| it == name);
    // Of two lasting troubles, the larger comes first. Refusals and delays have no common measure.
    let is_limiter = target.troubles[0].names.0 == "limiter";
    let largest = (0..lasting).map(|it| size(&target, &log, it)).fold(0.0, f64::max);
    let is_right = target.troubles[..lasting].iter().enumerate().any(|(index, it)| {
        (is_limiter || size(&target, &log, index) >= 0.6 * largest)
            && it.step.is_some_and(|step| has(&target.step_name(step)))
            && match it.mechanism {
                Mechanism::Limiter { .. } => first.contains("status 429"),
                _ => has(it.names.0) || has(it.names.1),
            }
    });
    let is_related = |name: &String| {
        let is_of = |it: &Trouble| {
            let mut steps = (0..target.steps.len()).filter(|at| it.step.is_none_or(|it| it == *at));
            [it.names.0, it.names.1].contains(&name.as_str())
                || steps.any(|step| target.step_name(step) == *name)
        };
        ["Server-Timing", "app", "total"].contains(&name.as_str())
            || name.starts_with("warmup")
            || target.troubles.iter().any(is_of)
    };
    let unrelated = findings.iter().flat_map(|it| named(it)).find(|it| !is_related(it));
    let truth = target.troubles.iter().map(|it| {
        let step = it.step.map_or("all".to_owned(), |step| target.step_name(step));
        format!("{} of {step} from {:.0} s", it.names.0, it.from)
    });
    let truth = truth.collect::<Vec<_>>().join(", ");
    let text = format!("{truth}; {rates:.0?}/s for {seconds} s; {unrelated:?}: {findings:#?}");
    Case { misses: [!is_right, unrelated.is_some()], text }
}
