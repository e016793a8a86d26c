//! How searches against a simulated queue end. The crate `accuracy-bench` scores their accuracy.

use std::collections::VecDeque;
use std::time::Duration;

use hyperscale_metrics::{Recorder, Sample, Stats, StepIndex};
use hyperscale_model::{Outcome, SplitMix};
use hyperscale_plan::{Aggregate, BuiltIn, Comparison, Order, SearchState, Threshold, TrialKind};
use hyperscale_results::SeriesPoint;

use super::*;
use crate::sample;

const WINDOW: f64 = 0.25;

/// Servers that share one queue, whose state carries over between trials.
#[derive(Clone)]
struct Queue {
    /// For each server, the time at which it is free.
    free_at: VecDeque<f64>,
    /// Mean service time, in seconds.
    service: f64,
    random: SplitMix,
    /// The rate above which the generator is saturated.
    generator: f64,
    /// The factor by which an overload slows the servers down permanently.
    damage: f64,
    /// Backlog at the start of each trial, in seconds of work.
    burst: f64,
    /// Whether the metrics of each trial end before its warm-up does.
    loses_metrics: bool,
    /// Seconds for which a trial waits for its last requests.
    timeout: f64,
    /// If set, the search runs experiments. Without the step `login`, the servers answer at once,
    /// with this outcome.
    without_login: Option<Outcome>,
}

impl Queue {
    fn new(servers: u32, limit: f64, seed: u64) -> Self {
        let (free_at, random) = ((0..servers).map(|_| 0.0).collect(), SplitMix::new(seed));
        let service = f64::from(servers) / limit;
        Self {
            free_at,
            service,
            random,
            generator: f64::MAX,
            damage: 1.0,
            burst: 0.0,
            loses_metrics: false,
            timeout: 10.0,
            without_login: None,
        }
    }

    /// Requests start evenly. Service times vary by 50 % per request, and by 2 % per trial.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "small and positive"
    )]
    fn serve(&mut self, state: &SearchState) -> Vec<SeriesPoint> {
        let Order { rate, warm_up_s, measured_s, .. } = state.order;
        let at_once = self.without_login.filter(|_| state.left_out_step() == Some("login"));
        let (seconds, random) = (warm_up_s + measured_s, &mut self.random);
        let service = at_once.map_or(self.service, |_| 0.001) * (0.98 + 0.04 * random.unit());
        self.free_at.iter_mut().for_each(|at| *at = at.max(self.burst));
        let mut windows: Vec<Recorder> = Vec::new();
        for start in (0..(rate * seconds) as u32).map(|number| f64::from(number) / rate) {
            let end =
                self.free_at.pop_front().unwrap().max(start) + service * (0.5 + random.unit());
            self.free_at.insert(self.free_at.partition_point(|at| *at < end), end);
            let [first, last] = [start, end].map(|at| (at / WINDOW) as usize);
            windows.resize_with(windows.len().max(last + 1), || Recorder::new(1, 0));
            windows[first].start(StepIndex(0), None);
            let latency = Duration::from_secs_f64(end - start);
            let sample = Sample {
                outcome: at_once.unwrap_or(Outcome::Ok),
                status: None,
                latency,
                service_time: Duration::ZERO,
                first_byte: None,
                connect: None,
                tls: None,
                bytes_in: 0,
                bytes_out: 0,
            };
            windows[last].request(StepIndex(0), &sample);
        }
        if self.free_at[0] > seconds + 1.0 {
            (self.service, self.damage) = (self.service * self.damage, 1.0);
        }
        // A job waits for its last requests, but only until their timeout.
        let end = self.free_at[0].clamp(seconds, seconds + self.timeout);
        self.free_at.iter_mut().for_each(|at| *at -= end);
        if self.loses_metrics {
            windows.truncate(1);
        }
        let busiest_core = if rate > self.generator { 1_000 } else { 100 };
        let point = |(figures, at): (Stats<_>, u64)| SeriesPoint {
            at_ms: at * 250,
            length_ms: 250,
            vus: 0,
            busiest_core,
            stats: figures,
            strain: Default::default(),
        };
        windows.iter_mut().map(Recorder::take).zip(0..).map(point).collect()
    }

    /// Searches with `latency.p95 < p95` seconds as the goal.
    fn search(mut self, p95: f64, max_rate: f64, left_s: f64) -> JobResult {
        let mut blank = sample::result();
        let (percentile, less) = (Aggregate::Percentile(95.0), Comparison::Less);
        blank.plan.thresholds =
            vec![Threshold::of(BuiltIn::Latency, percentile, less, p95, "latency.p95 < X")];
        blank.summary.thresholds.truncate(1);
        (blank.summary.partial, blank.summary.totals) = (false, Default::default());
        let template = TrialTemplate::of(blank.plan.clone(), None).unwrap();
        let (iterations_min, trials) = (template.iterations_min(), Vec::new());
        let mut search = Search {
            start_rate: 20.0,
            max_rate,
            trial_s: 15.0,
            warm_up_s: 2.0,
            iterations_min,
            left_s,
            trials,
            usual: None,
            optional_steps: self
                .without_login
                .iter()
                .flat_map(|_| ["login", "list"])
                .map(str::to_owned)
                .collect(),
        };
        loop {
            let order = search.next().unwrap();
            let mut result = JobResult {
                plan: template.plan(&search, order),
                series: self.serve(&SearchState { search: search.clone(), order }),
                ..blank.clone()
            };
            result.summary.job = hyperscale_model::JobId::from_parts(search.trials.len() as u64, 0);
            result.summary.duration_ms = result.series.last().unwrap().at_ms;
            search = conclude_trial(&mut result).unwrap();
            if result.summary.capacity.as_ref().unwrap().ended.is_some() {
                return result;
            }
        }
    }
}

fn capacity_of(result: &JobResult) -> &Capacity {
    result.summary.capacity.as_ref().unwrap()
}

#[test]
fn a_search_has_confirmed_bounds_and_the_metrics_of_the_passing_rate() {
    let result = Queue::new(4, 90.0, 1).search(0.3, 1_000.0, 900.0);

    let Capacity { holds, fails, trials, .. } = capacity_of(&result);
    let (holds, fails) = (holds.unwrap(), fails.unwrap());
    assert!(capacity_of(&result).text.starts_with(&format!("Passes at {holds}/s; at {fails}/s ")));
    assert!((81.0..90.0).contains(&holds), "{holds}");
    let is_proof = |it: &Trial| it.outcome == TrialOutcome::Holds && it.order.measured_s >= 60.0;
    assert!(trials.iter().any(|it| is_proof(it) && it.order.rate >= holds * 1.03), "{trials:#?}");
    let failed = trials.iter().filter(|it| it.outcome == TrialOutcome::Fails);
    assert!(
        failed.filter(|it| it.order.kind != TrialKind::Recovery).all(|it| it.order.rate >= fails)
    );
    assert!(capacity_of(&result).broke[0].contains("`browse/list` took"));
    assert_eq!(result.plan.workflows[0].load.peak_rate(), Some(holds));
    assert_eq!(result.summary.verdict, Verdict::Passed);
}

#[test]
fn a_step_is_the_bottleneck_only_if_the_others_succeed_without_it() {
    let bottleneck = |outcome| {
        let queue = Queue { without_login: Some(outcome), ..Queue::new(4, 90.0, 1) };
        capacity_of(&queue.search(0.3, 1_000.0, 900.0)).bottleneck.clone().unwrap()
    };

    let relieved = bottleneck(Outcome::Ok);
    let refused = bottleneck(Outcome::Http4xx);

    assert_eq!(relieved.steps, ["login"]);
    assert!(relieved.text.starts_with("Fix `login` first: without it"), "{relieved:?}");
    assert!(refused.steps.is_empty() && refused.text.starts_with("No single step"), "{refused:?}");
}

#[test]
fn a_search_without_two_bounds_says_why() {
    use Verdict::{Failed, Inconclusive, Passed};
    let queue = || Queue::new(4, 90.0, 1);
    let rows = [
        (queue().search(0.3, 50.0, 900.0), Passed, "Passes at 50/s, which is --max-rate"),
        (
            queue().search(0.001, 50.0, 3_600.0),
            Failed,
            "No rate passes; even at 0.1/s latency.p95 fails",
        ),
        (
            queue().search(0.3, 500.0, 20.0),
            Inconclusive,
            "The time limit ended the search; the target sustained 40/s",
        ),
        (
            Queue { generator: 45.0, ..queue() }.search(0.3, 500.0, 900.0),
            Inconclusive,
            "The capacity is at least 80/s; at 94/s the generator is",
        ),
        (
            Queue { damage: 10.0, ..queue() }.search(0.3, 500.0, 900.0),
            Inconclusive,
            "The target did not recover: p50 of browse/list is still",
        ),
        (
            Queue { damage: 1.6, ..queue() }.search(0.3, 500.0, 900.0),
            Inconclusive,
            "The target did not recover: 80/s passed at first, but now at",
        ),
    ];
    for (result, verdict, start) in rows {
        assert!(capacity_of(&result).text.starts_with(start), "{}", capacity_of(&result).text);
        assert_eq!(result.summary.verdict, verdict, "{start}");
    }
}

#[test]
fn a_search_that_runs_out_of_time_offers_no_refuted_rate_and_ends_on_no_rest() {
    for left_s in (30..200).step_by(34) {
        let result = Queue::new(4, 90.0, 2).search(60.0, 500.0, f64::from(left_s));

        let Capacity { holds, fails, trials, .. } = capacity_of(&result);
        assert!(holds.unwrap_or(0.0) < fails.unwrap_or(f64::MAX), "{trials:#?}");
        let last = trials.last().unwrap();
        assert!(
            last.order.kind != TrialKind::Recovery || last.outcome == TrialOutcome::Fails,
            "{trials:#?}"
        );
    }
}

#[test]
fn the_backlog_of_a_start_is_waited_for() {
    let result = Queue { burst: 1.0, ..Queue::new(4, 90.0, 1) }.search(0.2, 500.0, 900.0);

    assert!(capacity_of(&result).holds.unwrap() >= 81.0, "{}", capacity_of(&result).text);
}

#[test]
fn refusals_that_go_on_are_no_backlog_although_latency_falls() {
    let mut result = Queue::new(4, 90.0, 1).search(9.0, 50.0, 900.0);
    let state = result.plan.run.searching.clone().unwrap();
    result.series = Queue { burst: 5.0, ..Queue::new(4, 90.0, 1) }.serve(&state);
    for (_, step) in result.series.iter_mut().flat_map(|it| &mut it.stats.steps) {
        let all = std::mem::take(&mut step.outcomes[Outcome::Ok]);
        (step.outcomes[Outcome::Ok], step.outcomes[Outcome::Http4xx]) = (all - all / 3, all / 3);
    }
    let (share, less) = (Aggregate::Share, Comparison::Less);
    result.plan.thresholds = vec![Threshold::of(BuiltIn::Failed, share, less, 0.01, "failed < 1%")];
    result.summary.capacity = None;

    let trial = conclude_trial(&mut result).unwrap().trials.pop().unwrap();

    assert_eq!(trial.outcome, TrialOutcome::Fails, "{trial:?}");
}

#[test]
fn an_abandoned_search_keeps_its_trials_and_is_inconclusive() {
    let mut result = Queue::new(4, 90.0, 1).search(9.0, 50.0, 900.0);
    let search = conclude_trial(&mut result).unwrap();

    abandon_search(&mut result, &search, "no datacenter is reachable");

    let capacity = capacity_of(&result);
    assert_eq!(capacity.ended, Some(SearchEnd::Error));
    assert_eq!(capacity.trials.len(), search.trials.len());
    assert_eq!(result.summary.verdict, Verdict::Inconclusive);
    assert_eq!(
        result.summary.inconclusive.unwrap(),
        "An error ended the search; the target sustained 50/s. The error: no datacenter is reachable"
    );
}

#[test]
fn a_trial_without_data_fails_no_rate() {
    let mut result = Queue::new(4, 90.0, 1).search(0.3, 50.0, 900.0);
    result.summary.capacity = None;
    result.plan.thresholds[0].filter.step = vec!["rare".to_owned()];
    (result.summary.thresholds[0].passed, result.summary.thresholds[0].value) = (false, None);
    let mut stopped = JobResult { series: Vec::new(), ..result.clone() };
    stopped.summary.status = RunStatus::Cancelled;
    let mut apart = result.clone();
    apart.summary.apart = Some("us was late".to_owned());

    for (mut result, reason) in
        [(result, "has no data; raise --trial"), (apart, "us was late"), (stopped, "was stopped")]
    {
        let trial = conclude_trial(&mut result).unwrap().trials.pop().unwrap();

        assert!(
            trial.outcome == TrialOutcome::Disturbed && trial.reason.ends_with(reason),
            "{trial:?}"
        );
    }
}

#[test]
fn the_answer_keeps_a_margin_that_is_wider_if_few_requests_come_at_random() {
    let result = Queue::new(4, 90.0, 1).search(0.3, 1_000.0, 900.0);
    // The search before its last trial, which is at the answer.
    let mut search = result.plan.run.searching.unwrap().search;
    let margin = |search: &Search| {
        let holds = search.bounds().passing.unwrap();
        assert!(!holds.is_confirmed);
        1.0 - holds.rate / holds.trial.order.rate
    };

    let usual = margin(&search);
    for excess in search.trials.iter_mut().filter_map(|it| it.excess.as_mut()) {
        (excess.step_rate, excess.is_irregular) = (5.0, true);
    }

    assert!((0.029..0.031).contains(&usual), "{usual}");
    // This is three standard deviations of the 300 requests in a confirmation run.
    assert!((0.172..0.175).contains(&margin(&search)), "{}", margin(&search));
}

#[test]
fn a_trial_that_measured_nothing_does_not_pass() {
    let queue = Queue { loses_metrics: true, ..Queue::new(4, 90.0, 1) };

    let result = queue.search(0.3, 40.0, 900.0);

    let capacity = capacity_of(&result);
    assert_eq!(capacity.holds, None, "{}", capacity.text);
    assert!(capacity.text.contains("nothing was measured after the warm-up"), "{}", capacity.text);
    assert_eq!(result.summary.verdict, Verdict::Inconclusive);
}

#[test]
fn a_search_tries_and_rests_below_one_iteration_per_second() {
    let queue = Queue { timeout: f64::MAX, ..Queue::new(1, 0.67, 1) };

    let result = queue.search(5.0, 50.0, 36_000.0);

    let Capacity { holds, trials, text, .. } = capacity_of(&result);
    assert!(holds.is_some_and(|rate| (0.4..0.67).contains(&rate)), "{text}");
    let last_rest = trials.iter().rfind(|trial| trial.order.kind == TrialKind::Recovery).unwrap();
    assert!(last_rest.order.rate < 0.4, "{last_rest:?}");
}

/// Returns the capacity that a search reports for a target that refuses all requests beyond 1,200 in
/// each minute of its clock, which starts at `now`.
fn capacity_under_quota(mut now: f64) -> f64 {
    let mut search = Search {
        start_rate: 10.0,
        max_rate: 100.0,
        trial_s: 15.0,
        warm_up_s: 2.0,
        iterations_min: 100.0,
        left_s: 3_600.0,
        trials: Vec::new(),
        usual: None,
        optional_steps: Vec::new(),
    };
    let template = capacity_of(&Queue::new(4, 90.0, 1).search(0.3, 20.0, 900.0)).trials[0].clone();

    let mut minute = 0.0;
    let mut used = 0;
    while let Ok(order) = search.next() {
        let measured_from = now + order.warm_up_s;
        let mut trial = Trial { order, requests: 0, failed: 0, ..template.clone() };
        while now < measured_from + order.measured_s {
            if now >= minute + 60.0 {
                (minute, used) = (now - now % 60.0, 0);
            }
            used += 1;
            trial.requests += u64::from(now >= measured_from);
            trial.failed += u64::from(now >= measured_from && used > 1_200);
            now += order.rate.recip();
        }

        let holds = trial.failed * 100 < trial.requests;
        trial.outcome = if holds { TrialOutcome::Holds } else { TrialOutcome::Fails };
        search.trials.push(trial);
    }
    search.bounds().passing.map_or(0.0, |bound| bound.rate)
}

#[test]
fn a_quota_per_minute_is_not_exceeded_whenever_its_minutes_begin() {
    for offset in (0..60).step_by(3) {
        let capacity = capacity_under_quota(f64::from(offset));

        assert!(capacity > 0.0 && capacity <= 20.0, "{offset} s: {capacity}");
    }
}
