//! Searches for the capacity of targets whose limit is known.

use hyperscale_model::{JobId, SplitMix};
use hyperscale_plan::{
    Aggregate, BuiltIn, Comparison, Search, SearchEnd, Threshold, TrialTemplate,
};
use hyperscale_results::{Capacity, OverloadMonitor, conclude_trial};

use crate::draw::{self, Draw as _};
use crate::run::{Log, run};
use crate::target::{Mechanism, Target, Timing};
use crate::{Case, Goal, report};

pub(crate) const GOALS: [Goal; 3] = [
    Goal { name: "capacity: above the limit", allowed: 0.01 },
    Goal { name: "capacity: not within 10 % below the limit in 10 minutes", allowed: 0.05 },
    Goal { name: "capacity: does not name what broke, or names something unrelated", allowed: 0.1 },
];

/// Seconds that a client needs from one trial to the next.
const BETWEEN: f64 = 0.3;

fn p95(log: &Log) -> f64 {
    let mut times: Vec<f64> = log.requests.iter().map(|it| it.seconds()).collect();
    let rank = times.len() * 95 / 100;
    *times.select_nth_unstable_by(rank, f64::total_cmp).1
}

fn steady(target: &Target, rate: f64, seconds: f64) -> Log {
    run(&mut target.clone(), &report::plan(target, (rate, rate), seconds), |_| false)
}

/// The highest rate at which no queue grows permanently, and the thresholds pass for five minutes. It
/// is found in the model's log, without the product's rules.
fn limit(target: &Target, nominal: f64, p95_max: f64) -> f64 {
    let passes = |rate: f64| {
        let log = steady(target, rate, 300.0);
        let failed = log.requests.iter().filter(|it| it.has_failed()).count();
        failed * 100 < log.requests.len() && p95(&log) < p95_max
    };
    // The thresholds allow a limiter to refuse some requests.
    let is_limiter = matches!(target.troubles[0].mechanism, Mechanism::Limiter { .. });
    let (mut low, mut high) = (nominal * 0.3, nominal * if is_limiter { 1.5 } else { 1.0 });
    if passes(high) {
        return high;
    }
    while high > low * 1.003 {
        let middle = (low * high).sqrt();
        *(if passes(middle) { &mut low } else { &mut high }) = middle;
    }
    low
}

pub(crate) fn case(seed: u64) -> Case<3> {
    let random = &mut SplitMix::new(seed).fork();
    let nominal = random.between(12.0, 300.0);
    let rare = random.between(0.05, 0.3).max(4.0 / nominal);
    let mut target = draw::target(random, rare);
    let step = draw::victim(random, &target);
    let bottleneck = draw::bottleneck(random, step, nominal * target.share_of(step), 0.0);
    let (names, kind) = (bottleneck.names, format!("{:.3?}", bottleneck.mechanism.rate()));
    target.troubles.push(bottleneck);
    let normal = p95(&steady(&target, nominal / 2.0, 60.0));
    // With a lenient threshold, only a growing queue reveals the limit.
    let p95_max = if random.chance(0.3) { 60.0 } else { normal * random.between(3.0, 10.0) };
    let limit = limit(&target, nominal, p95_max);

    if random.chance(0.3) {
        let seconds = random.between(1.0, 8.0);
        target.troubles.push(draw::cold(random, step, seconds));
    }
    for _ in 0..random.pick(&[0, 0, 1, 3]) {
        target.troubles.push(draw::pause(random.unit() * 400.0, random.between(0.2, 1.5)));
    }
    let start_rate = (nominal * random.between(0.1, 2.0)).round().max(1.0);
    let mut plan = report::plan(&target, (start_rate, start_rate), 60.0);
    let (percentile, less) = (Aggregate::Percentile(95.0), Comparison::Less);
    let latency = Threshold::of(BuiltIn::Latency, percentile, less, p95_max, "latency.p95 < X");
    plan.thresholds.push(latency);
    let (capacity, seconds) = search(&mut target, TrialTemplate::of(plan, None).ok(), start_rate);

    let holds = capacity.as_ref().and_then(|it| it.holds).unwrap_or(0.0);
    let is_found = capacity.as_ref().is_some_and(|it| it.ended == Some(SearchEnd::Found));
    let broke = capacity.as_ref().map(|it| it.broke.join(" ")).unwrap_or_default();
    let is_limiter = names.0 == "limiter";
    let cause = match target.timing {
        _ if is_limiter => "429".to_owned(),
        Timing::None => format!("`{}`", names.1),
        Timing::Flat | Timing::Nested => format!("`{}`", names.0),
    };
    let is_named = broke.contains(&target.step_name(step))
        && broke.contains(&cause)
        && !crate::target::UNRELATED.iter().any(|it| broke.contains(it));
    let trials = capacity.iter().flat_map(|it| &it.trials).map(|it| {
        format!("{}×{}s:{:?}", it.order.rate, it.order.warm_up_s + it.order.measured_s, it.outcome)
    });
    let text = format!(
        "{} of {} serves {kind}/s, limit {limit:.1}/s; after {seconds:.0} s: {} {broke} [{}]",
        names.0,
        target.step_name(step),
        capacity.as_ref().map_or("", |it| &it.text),
        trials.collect::<Vec<_>>().join(" ")
    );
    let is_near = is_found && holds >= 0.9 * limit && holds <= limit && seconds <= 600.0;
    Case { misses: [holds > limit, !is_near, !is_named], text }
}

/// Searches with the defaults of the command. Also returns the seconds that it took.
fn search(
    target: &mut Target,
    template: Option<TrialTemplate>,
    start_rate: f64,
) -> (Option<Capacity>, f64) {
    let Some(template) = template else { return (None, 0.0) };
    let mut search = Search {
        start_rate,
        max_rate: 5_000.0,
        trial_s: 15.0,
        warm_up_s: 2.0,
        iterations_min: template.iterations_min(),
        left_s: 900.0,
        trials: Vec::new(),
        usual: None,
    };
    let mut capacity = None;
    while let Ok(order) = search.next() {
        let (plan, mut overload) = (template.plan(&search, order), OverloadMonitor::of(order));
        let log = run(target, &plan, |progress| overload.should_stop(progress));
        target.now += BETWEEN;
        let job = JobId::from_parts(search.trials.len() as u64, 0);
        let mut result = report::result(target, plan, &log, job);
        let Some(next) = conclude_trial(&mut result) else { break };
        (search, capacity) = (next, result.summary.capacity);
    }
    (capacity, target.now)
}
