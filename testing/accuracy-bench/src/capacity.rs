//! Searches for the capacity of targets whose limit is known.

use std::time::Duration;

use hyperscale_analysis::{OverloadMonitor, conclude_trial};
use hyperscale_model::{JobId, SplitMix};
use hyperscale_plan::{
    Action, Aggregate, BuiltIn, Comparison, Load, Pause, Plan, Search, SearchEnd, Step, Threshold,
    TrialTemplate,
};
use hyperscale_results::Capacity;

use crate::draw::{self, Draw as _};
use crate::run::{Log, run};
use crate::target::{Mechanism, Target, Timing};
use crate::{Case, Goal, report};

pub(crate) const GOALS: [Goal; 3] = [
    Goal { name: "capacity: above the limit", allowed: 0.01 },
    Goal { name: "capacity: not within 10 % below the limit in 10 minutes", allowed: 0.05 },
    Goal { name: "capacity: does not name what broke, or names something unrelated", allowed: 0.1 },
];

pub(crate) const JOURNEY_GOALS: [Goal; 3] = [
    Goal { name: "journeys: above the limit", allowed: 0.01 },
    Goal { name: "journeys: not within 25 % below the limit in the time limit", allowed: 0.1 },
    Goal { name: "journeys: the concurrent users are off by over 10 %", allowed: 0.01 },
];

/// Seconds that a client needs from one trial to the next.
const BETWEEN: f64 = 0.3;

fn p95(log: &Log) -> f64 {
    let mut times: Vec<f64> = log.requests.iter().map(|request| request.seconds()).collect();
    let rank = times.len() * 95 / 100;
    *times.select_nth_unstable_by(rank, f64::total_cmp).1
}

/// How the users of a test pause.
#[derive(Debug, Clone, Copy)]
struct Pace {
    /// The mean seconds of all pauses of an iteration.
    think: f64,
    /// The fraction by which a pause can be shorter or longer than its mean.
    variation: f64,
}

impl Pace {
    const NO_PAUSES: Self = Self { think: 0.0, variation: 0.0 };

    /// A test at a constant rate, with a pause after each step.
    fn plan(self, target: &Target, rate: f64, seconds: f64) -> Plan {
        let mut plan = report::plan(target, (rate, rate), seconds);
        if self.think <= 0.0 {
            return plan;
        }

        for (index, workflow) in plan.workflows.iter_mut().enumerate() {
            let steps = target.steps.iter().filter(|step| step.workflow == index).count();
            let mean = Duration::from_secs_f64(self.think / steps as f64);
            let spread = mean.mul_f64(self.variation);
            let action = Action::Pause(Pause::Uniform { min: mean - spread, max: mean + spread });
            workflow.steps = vec![Step { when: None, name: None, action }; steps];
        }
        plan
    }
}

fn steady(target: &Target, pace: Pace, rate: f64, seconds: f64) -> Log {
    run(&mut target.clone(), &pace.plan(target, rate, seconds), |_| false)
}

/// The highest rate at which no queue grows permanently, and the thresholds pass for five minutes,
/// or for an hour with pauses. It is found in the model's log, without the product's rules.
fn limit(target: &Target, pace: Pace, nominal: f64, p95_max: f64) -> f64 {
    // Random pauses cause bursts, which can put the limit far below the nominal rate.
    let (seconds, lowest) = if pace.think > 0.0 { (3_600.0, 0.05) } else { (300.0, 0.3) };
    let passes = |rate: f64| {
        let log = steady(target, pace, rate, seconds);
        let failed = log.requests.iter().filter(|request| request.has_failed()).count();
        failed * 100 < log.requests.len() && p95(&log) < p95_max
    };

    // The thresholds allow a limiter to refuse some requests.
    let is_limiter = matches!(target.troubles[0].mechanism, Mechanism::Limiter { .. });
    let (mut low, mut high) = (nominal * lowest, nominal * if is_limiter { 1.5 } else { 1.0 });
    if passes(high) {
        return high;
    }

    while high > low * 1.003 {
        let middle = (low * high).sqrt();
        if passes(middle) {
            low = middle;
        } else {
            high = middle;
        }
    }
    low
}

/// A test without pauses, against a target that may also start cold and stall.
pub(crate) fn case(seed: u64) -> Case<3> {
    let random = &mut SplitMix::new(seed).fork();
    let nominal = random.between(12.0, 300.0);
    let rare = random.between(0.05, 0.3).max(4.0 / nominal);
    let mut target = draw::target(random, rare);
    let step = draw::victim(random, &target);
    let bottleneck = draw::bottleneck(random, step, nominal * target.share_of(step), 0.0);
    let names = bottleneck.names;
    let step_rate = bottleneck.mechanism.rate();
    target.troubles.push(bottleneck);

    let normal = p95(&steady(&target, Pace::NO_PAUSES, nominal / 2.0, 60.0));
    // With a lenient threshold, only a growing queue reveals the limit.
    let p95_max = if random.chance(0.3) { 60.0 } else { normal * random.between(3.0, 10.0) };
    let limit = limit(&target, Pace::NO_PAUSES, nominal, p95_max);

    if random.chance(0.3) {
        let seconds = random.between(1.0, 8.0);
        target.troubles.push(draw::cold(random, step, seconds));
    }
    for _ in 0..random.pick(&[0, 0, 1, 3]) {
        target.troubles.push(draw::pause(random.unit() * 400.0, random.between(0.2, 1.5)));
    }

    let start_rate = (nominal * random.between(0.1, 2.0)).round().max(1.0);
    let plan = Pace::NO_PAUSES.plan(&target, start_rate, 60.0);
    let capacity = search(&mut target, plan, p95_max);
    let seconds = target.now;

    let holds = capacity.as_ref().and_then(|found| found.holds).unwrap_or(0.0);
    let is_found = capacity.as_ref().is_some_and(|found| found.ended == Some(SearchEnd::Found));
    let is_near = is_found && holds >= 0.9 * limit && holds <= limit && seconds <= 600.0;
    let broke = capacity.as_ref().map(|found| found.broke.join(" ")).unwrap_or_default();
    let is_named = names_bottleneck(&broke, &target, step, names);

    let text = format!(
        "{} of {} serves {step_rate:.3}/s, limit {limit:.1}/s; after {seconds:.0} s: {} {broke} [{}]",
        names.0,
        target.step_name(step),
        capacity.as_ref().map_or("", |found| &found.text),
        trials_text(capacity.as_ref())
    );
    Case { misses: [holds > limit, !is_near, !is_named], text }
}

/// Whether an explanation names the step and the cause that the target reveals, and nothing else.
fn names_bottleneck(
    explanation: &str,
    target: &Target,
    step: usize,
    (timing_name, gauge): (&str, &str),
) -> bool {
    let cause = match target.timing {
        _ if timing_name == "limiter" => "429".to_owned(),
        Timing::None => format!("`{gauge}`"),
        Timing::Flat | Timing::Nested => format!("`{timing_name}`"),
    };

    explanation.contains(&target.step_name(step))
        && explanation.contains(&cause)
        && !crate::target::UNRELATED.iter().any(|unrelated| explanation.contains(unrelated))
}

/// A journey with long pauses, in which one step serves at most a few requests per second.
pub(crate) fn journey_case(seed: u64) -> Case<3> {
    let random = &mut SplitMix::new(seed).fork();
    let pace = Pace { think: random.between(10.0, 120.0), variation: random.pick(&[0.0, 0.25]) };
    let mut target = draw::target(random, 0.3);
    let step = draw::victim(random, &target);
    let bottleneck = loop {
        // A slower pool would cause timeouts at any rate, so that there would be no limit to find.
        let rate = random.between(0.2, 4.0);
        let drawn = draw::bottleneck(random, step, rate, 0.0);
        if !matches!(drawn.mechanism, Mechanism::Pool { hold, .. } if hold > 4.0) {
            break drawn;
        }
    };
    let name = bottleneck.names.0;
    let nominal = bottleneck.mechanism.rate() / target.share_of(step);
    target.troubles.push(bottleneck);

    let normal = p95(&steady(&target, pace, nominal / 2.0, 1_200.0));
    let p95_max = if random.chance(0.3) { 60.0 } else { normal * random.between(2.0, 10.0) };
    let limit = limit(&target, pace, nominal, p95_max);

    let own_rate = nominal * random.between(0.05, 2.0);
    let mut plan = pace.plan(&target, own_rate, 600.0);
    if let [workflow] = &mut plan.workflows[..]
        && random.chance(0.5)
    {
        let vus = (own_rate * pace.think).ceil() as u32;
        workflow.load = Load::ConstantVus { vus, duration: workflow.load.duration() };
    }
    let mut searched = target.clone();
    let capacity = search(&mut searched, plan, p95_max);

    let holds = capacity.as_ref().and_then(|found| found.holds).unwrap_or(0.0);
    let is_found = capacity.as_ref().is_some_and(|found| found.ended == Some(SearchEnd::Found));
    let is_near = is_found && (0.75 * limit..=limit).contains(&holds);
    let users = capacity.as_ref().and_then(|found| found.users).unwrap_or(0.0);
    let has_wrong_users =
        holds > 0.0 && (users / concurrent_users(&target, pace, holds) - 1.0).abs() > 0.1;
    let text = format!(
        "{name} of {} allows {nominal:.3}/s, {pace:.2?}, limit {limit:.3}/s; after {:.0} s: {}, {users:.1} users [{}]",
        target.step_name(step),
        searched.now,
        capacity.as_ref().map_or("", |found| &found.text),
        trials_text(capacity.as_ref())
    );
    Case { misses: [holds > limit, !is_near, has_wrong_users], text }
}

/// The mean number of iterations in progress, over an hour at a rate.
fn concurrent_users(target: &Target, pace: Pace, rate: f64) -> f64 {
    let log = steady(target, pace, rate, 3_600.0);
    log.iterations.iter().map(|iteration| iteration.end - iteration.start).sum::<f64>() / 3_600.0
}

fn trials_text(capacity: Option<&Capacity>) -> String {
    let trials = capacity.into_iter().flat_map(|found| &found.trials).map(|trial| {
        let order = trial.order;
        format!("{}×{}s:{:?}", order.rate, order.warm_up_s + order.measured_s, trial.outcome)
    });
    trials.collect::<Vec<_>>().join(" ")
}

/// Searches with the defaults of the command, and a threshold on the p95 latency.
fn search(target: &mut Target, mut plan: Plan, p95_max: f64) -> Option<Capacity> {
    let percentile = Aggregate::Percentile(95.0);
    let latency =
        Threshold::of(BuiltIn::Latency, percentile, Comparison::Less, p95_max, "latency.p95 < X");
    plan.thresholds.push(latency);

    let template = TrialTemplate::of(plan, None).ok()?;
    let max_rate = 5_000.0;
    let mut search = Search {
        start_rate: template.start_rate(max_rate),
        max_rate,
        trial_s: 15.0,
        warm_up_s: template.settling_s().max(2.0),
        iterations_min: template.iterations_min(),
        left_s: 0.0,
        trials: Vec::new(),
        usual: None,
        optional_steps: Vec::new(),
    };
    let mut capacity = None;
    let mut limit_s: f64 = 0.0;
    loop {
        limit_s = limit_s.max(search.estimated_time().default_limit_s());
        search.left_s = limit_s - target.now;
        let Ok(order) = search.next() else { break };

        let (plan, mut overload) = (template.plan(&search, order), OverloadMonitor::of(order));
        let log = run(target, &plan, |progress| overload.should_stop(progress));
        target.now += BETWEEN;
        let job = JobId::from_parts(search.trials.len() as u64, 0);
        let mut result = report::result(target, plan, &log, job);
        let Some(next) = conclude_trial(&mut result) else { break };
        (search, capacity) = (next, result.summary.capacity);
    }
    capacity
}
