//! The rules by which a threshold passes, fails, or is inconclusive.

use std::time::Duration;

use hyperscale_metrics::LoadCause::{
    BestEffort, Cancelled, GeneratorLate, LateStart, NoFreeVu, ScaledDown, WorkerLost,
};
use hyperscale_metrics::{
    Account, DatacenterMetrics, LoadCause, MetricKind, OverdueClassifier, Recorder,
    RequestProgress, Sample, SeriesIndex, SeriesKey, Shortfall, SparseHistogram, Stats, StepIndex,
    Unit,
};
use hyperscale_model::Outcome;
use hyperscale_plan::{Action, Plan, ScriptIndex, ScriptPart, ScriptStep, Slice};

use crate::sample;
use crate::verdict::assessment::{Assessment, Doubt};
use crate::verdict::evidence::{DatacenterLoad, Evidence};
use crate::verdict::load::{SentLoad, VuStalls};

const STEADY: &str = "{ rate: 10/s, duration: 100s }";
/// 80/s from 60 s to 66 s, else 40/s.
const SPIKE: &str = "{ start_rate: 40/s, stages: [{ hold: 60s }, { to: 80/s, over: 0s }, { hold: 6s }, { to: 40/s, over: 0s }, { hold: 14s }] }";
/// The peak is from 90 s to 100 s.
const RAMP: &str = "{ start_rate: 0/s, stages: [{ to: 100/s, over: 100s }] }";
/// The peak is from 45 s to 55 s.
const HILL: &str = "{ start_vus: 0, stages: [{ to: 100, over: 50s }, { to: 0, over: 50s }] }";

/// A job of the workflows `w`, with the steps `a` and `b`, and `x`, in the datacenters `eu` and
/// `us`.
struct Job {
    plan: Plan,
    recorders: [Recorder; 2],
    sent: Vec<DatacenterLoad>,
    generator_delay: Duration,
}

fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

impl Job {
    /// Unless `run` says otherwise, a tenth of the load may be missing.
    fn new(load: &str, threshold: &str, run: &str) -> Self {
        let limit = if run.contains("max_missing") { "" } else { "max_missing: 10%," };
        let plan = sample::plan(&format!(
            "target: http://127.0.0.1
metrics: {{ size: distribution, good: rate, errors: counter, depth: gauge }}
thresholds: [{threshold}]
run: {{ {limit} {run} }}
workflows:
  w:
    load: {load}
    steps:
      - {{ name: a, get: /, timeout: 10s, check: status == 200 }}
      - {{ name: b, get: /, timeout: 1s, retry: {{ times: 2, backoff: 1s }} }}
      - record: {{ size: 1, good: true, errors: 0, depth: 1 }}
  x:
    load: {{ rate: 1/s, duration: 100s }}
    steps: [{{ name: c, get: / }}, {{ record: {{ errors: 0 }} }}]"
        ));
        let halves = Slice::whole().split_evenly(2);
        let sent = ["eu", "us"].into_iter().zip(halves).map(|(name, half)| {
            let workflows = plan.workflows.iter().map(|workflow| SentLoad {
                account: Account { planned: workflow.load.total_due(&half), ..Account::default() },
                segments: workflow.load.segments(),
                running: (Duration::ZERO, seconds(100.0)),
                ..SentLoad::default()
            });
            DatacenterLoad {
                datacenter: name.to_owned(),
                workflows: workflows.collect(),
                ..DatacenterLoad::default()
            }
        });
        let recorders = [(); 2].map(|()| Recorder::new(plan.steps.len(), plan.checks.len()));
        Self { sent: sent.collect(), recorders, plan, generator_delay: Duration::ZERO }
    }

    /// With 500 good requests of `a` in each datacenter.
    fn healthy(load: &str, threshold: &str, run: &str) -> Self {
        Self::new(load, threshold, run).ended(0, 0, Outcome::Ok, 500).ended(1, 0, Outcome::Ok, 500)
    }

    fn ended(mut self, datacenter: usize, step: u16, outcome: Outcome, count: u64) -> Self {
        let (latency, connect, tls) = (Duration::from_millis(20), None, None);
        let (status, first_byte) = (Some(200), Some(latency));
        let sample = Sample {
            outcome,
            status,
            latency,
            service_time: latency,
            first_byte,
            connect,
            tls,
            bytes_in: 100,
            bytes_out: 100,
        };
        for _ in 0..count {
            self.recorders[datacenter].request(StepIndex(step), &sample);
            if step == 0 && outcome != Outcome::Cancelled {
                self.recorders[datacenter].check(hyperscale_metrics::CheckIndex(0), true);
            }
        }
        self
    }

    /// Adds requests that were cancelled after 0.8 s.
    fn cut(mut self, step: u16, progress: RequestProgress, count: u64) -> Self {
        (0..count).for_each(|_| {
            self.recorders[0].interrupted_request(StepIndex(step), None, progress, seconds(0.8))
        });
        let cancelled = (0..count).map(|_| Outcome::Cancelled);
        cancelled.for_each(|outcome| self.recorders[0].untimed(StepIndex(step), None, outcome));
        self
    }

    fn series(&mut self, metric: &str, kind: MetricKind, tags: &[(&str, &str)]) -> SeriesIndex {
        self.series_of("w", metric, kind, tags)
    }

    fn series_of(
        &mut self,
        workflow: &str,
        metric: &str,
        kind: MetricKind,
        tags: &[(&str, &str)],
    ) -> SeriesIndex {
        let tags = tags.iter().copied().chain([("workflow", workflow)]).collect();
        self.recorders[0]
            .series(SeriesKey { metric: metric.to_owned(), tags, unit: Unit::NONE }, kind)
    }

    /// Records 100 values of 1, and `unrecorded` values that failed requests prevented.
    fn recorded(mut self, metric: &str, kind: MetricKind, unrecorded: u64) -> Self {
        let series = self.series(metric, kind, &[]);
        (0..100).for_each(|_| self.recorders[0].record(series, Duration::ZERO, 1.0));
        (0..unrecorded).for_each(|_| self.recorders[0].unrecorded(series));
        self
    }

    /// Adds missing load of a workflow in `us`.
    fn missing(
        mut self,
        workflow: usize,
        (from, to): (f64, f64),
        cause: LoadCause,
        amount: u64,
    ) -> Self {
        let load = &mut self.sent[1].workflows[workflow];
        load.account.missing.push((cause, amount));
        load.shortfalls.push(Shortfall { from: seconds(from), to: seconds(to), cause, amount });
        self
    }

    /// Adds unreported requests of `w` in `us`.
    fn unreported(mut self, (from, to): (f64, f64), cause: LoadCause, amount: u64) -> Self {
        let lost = Shortfall { from: seconds(from), to: seconds(to), cause, amount };
        self.sent[1].workflows[0].unreported.push(lost);
        self
    }

    fn figures(&mut self) -> ([Stats<SparseHistogram>; 2], Stats<SparseHistogram>) {
        let mut parts = self.recorders.each_mut().map(Recorder::take);
        let sum = |parts: &[Stats<SparseHistogram>]| {
            let mut all = Stats::default();
            parts.iter().for_each(|part| all.merge(part));
            all
        };
        let overdue = OverdueClassifier::of(
            &sum(&parts),
            seconds(100.0),
            &self.plan.thresholds,
            self.plan.names(),
        );
        parts.iter_mut().for_each(|part| overdue.classify(part));
        let totals = sum(&parts);
        (parts, totals)
    }

    fn assess(mut self) -> Assessment {
        let (parts, totals) = self.figures();
        self.assess_figures(&parts, &totals)
    }

    fn assess_figures(
        &self,
        parts: &[Stats<SparseHistogram>],
        totals: &Stats<SparseHistogram>,
    ) -> Assessment {
        let evidence = Evidence {
            plan: &self.plan,
            totals,
            sent: &self.sent,
            generator_delay: self.generator_delay,
        };
        evidence.assess(&self.plan.thresholds[0], &scopes(parts), seconds(100.0))
    }

    /// `held`, `failed`, or the reason why it is inconclusive.
    fn state(self) -> String {
        match self.assess() {
            Assessment { doubt: Some(doubt), .. } => doubt.to_string(),
            Assessment { result: judged, .. } => {
                if judged.passes { "held" } else { "failed" }.to_owned()
            }
        }
    }
}

fn scopes(parts: &[Stats<SparseHistogram>]) -> Vec<DatacenterMetrics<'_, SparseHistogram>> {
    let named = ["eu", "us"].into_iter().zip(parts);
    named
        .map(|(datacenter, figures)| DatacenterMetrics { datacenter, stats: figures, vus: 0 })
        .collect()
}

/// Turns the plan into that of a script with the rules of k6.
fn as_script(plan: &mut Plan) {
    plan.policies = hyperscale_plan::Policies {
        fails_only_by_thresholds: true,
        time_base: hyperscale_plan::TimeBase::WholeTest,
        records_own_metrics: true,
        once_is_lifecycle: true,
        ..Default::default()
    };
    plan.workflows[1].steps[0].action = Action::Script(Box::new(ScriptStep {
        step: StepIndex(2),
        script: ScriptIndex(0),
        is_interrupted_on_cancel: false,
        function: "default".to_owned(),
        argument: None,
        result: None,
        part: ScriptPart::Iteration,
        env: Default::default(),
        tags: Default::default(),
    }));
}

const P95: &str = "latency.p95 < 1s";

fn during(range: &str) -> String {
    format!("{{ expect: {P95}, during: {range} }}")
}

#[test]
fn a_threshold_needs_the_load_of_its_own_time() {
    let lost = |threshold: &str, run| {
        Job::healthy(SPIKE, threshold, run).missing(0, (59.0, 69.0), WorkerLost, 320).state()
    };

    assert_eq!(lost(&during("60s..66s"), ""), "50.0 % of its load is missing: a worker was lost");
    assert_eq!(lost(&during("0s..59s"), ""), "held");
    assert_eq!(lost(&during("66s..80s"), ""), "10.7 % of its load is missing: a worker was lost");
    assert_eq!(lost(&during("60s..66s"), "max_missing: 50%"), "held");
    assert_eq!(lost(&during("60s..66s"), "max_missing: 100%"), "held");
}

#[test]
fn a_threshold_needs_the_peak_of_its_scope() {
    let peak = |share: &str| format!("{share} % of its peak load is missing: a worker was lost");
    let lost = |load, threshold: &str, time, amount| {
        let threshold = format!("{{ expect: {P95}, workflow: w{threshold} }}");
        Job::healthy(load, &threshold, "").missing(0, time, WorkerLost, amount).state()
    };

    assert_eq!(lost(SPIKE, "", (59.0, 69.0), 320), peak("50.0"));
    assert_eq!(lost(SPIKE, "", (50.0, 60.0), 200), "held");
    assert_eq!(lost(RAMP, "", (95.0, 100.0), 244), peak("25.7"));
    assert_eq!(lost(RAMP, "", (80.0, 90.0), 425), "held");
    assert_eq!(lost(RAMP, ", during: 10s..50s", (48.0, 50.0), 49), peak("20.6"));
    assert_eq!(lost(HILL, "", (50.0, 55.0), 190_000_000), peak("20.0"));
    assert_eq!(lost(HILL, "", (55.0, 60.0), 190_000_000), "held");
    assert_eq!(lost(STEADY, "", (90.0, 100.0), 50), "held");
}

#[test]
fn the_peak_of_fixed_iterations_is_that_of_their_vus() {
    let state = |threshold: &str, (from, to): (f64, f64)| {
        let mut job = Job::healthy("{ vus: 10, iterations: 100 }", threshold, "");
        let (from, to) = (seconds(from), seconds(to));
        let amount = hyperscale_metrics::vu_micros(5, to.saturating_sub(from));
        let times = [vec![], vec![Shortfall { from, to, cause: WorkerLost, amount }]];
        for (sent, times) in job.sent.iter_mut().zip(times) {
            sent.workflows[0].stalls = Some(VuStalls { vus: 5, times });
        }
        job.state()
    };
    let peak = |share: &str| format!("{share} % of its peak load is missing: a worker was lost");

    assert_eq!(state(P95, (20.0, 30.0)), "held");
    assert_eq!(state(P95, (20.0, 50.0)), peak("15.0"));
    assert_eq!(state(&during("25s..35s"), (20.0, 30.0)), peak("25.0"));
    assert_eq!(state(&during("30s..40s"), (20.0, 30.0)), "held");
}

#[test]
fn the_peak_is_that_of_all_its_workflows_together() {
    // `x` starts when half of `w` is over.
    let lost = |threshold, time| {
        let mut job = Job::healthy("{ rate: 2/s, duration: 55s }", threshold, "")
            .missing(0, time, WorkerLost, 5);
        job.sent.iter_mut().for_each(|it| it.workflows[1].running.0 = seconds(50.0));
        job.state()
    };

    assert_eq!(lost(P95, (50.0, 55.0)), "33.3 % of its peak load is missing: a worker was lost");
    assert_eq!(lost(P95, (45.0, 50.0)), "held");
}

#[test]
fn a_threshold_needs_the_peak_of_other_workflows_and_datacenters_while_it_measures() {
    let state = |threshold: &str, starts| {
        let job = Job::healthy(SPIKE, threshold, "").ended(0, 2, Outcome::Ok, 50);
        let mut job = job.missing(0, (60.0, 66.0), WorkerLost, 240);
        job.sent.iter_mut().for_each(|it| it.workflows[1].running.0 = seconds(starts));
        job.state()
    };
    let of_probe = "'latency.p95{workflow=x} < 1s'";
    let missing = "49.4 % of its peak load is missing: a worker was lost";

    assert_eq!(state(of_probe, 0.0), missing);
    assert_eq!(state("'latency.p95{datacenter=eu} < 1s'", 0.0), missing);
    assert_eq!(state(of_probe, 80.0), "held");
    assert_eq!(state(&format!("{{ expect: {of_probe}, during: 0s..60s }}"), 0.0), "held");
    assert_eq!(state(&format!("{{ expect: {of_probe}, during: 0s..70s }}"), 80.0), "held");
}

#[test]
fn a_threshold_needs_only_the_load_of_its_workflows() {
    let state = |threshold| {
        let job = Job::healthy(STEADY, threshold, "").recorded("size", MetricKind::Distribution, 0);
        job.missing(1, (0.0, 50.0), GeneratorLate, 20).missing(1, (0.0, 50.0), NoFreeVu, 5).state()
    };
    let missing = "25.0 % of its load is missing: the generator fell behind schedule";

    for threshold in [P95, "iterations.count < 9999", "errors.count < 1"] {
        assert_eq!(state(threshold), missing, "{threshold}");
    }
    for threshold in [
        "'latency.p95{step=w/a} < 1s'",
        "checks > 99%",
        "size.max < 2",
        "'errors.count{workflow=w} < 1'",
    ] {
        assert_eq!(state(threshold), "held", "{threshold}");
    }
}

#[test]
fn load_that_was_left_out_on_purpose_is_not_wanted() {
    let job = |threshold: &str| {
        Job::healthy(STEADY, threshold, "").missing(0, (0.0, 100.0), ScaledDown, 500)
    };

    assert_eq!(job(P95).missing(0, (50.0, 100.0), Cancelled, 250).state(), "held");
    for threshold in [P95, &during("0s..50s")] {
        let state = job(threshold).missing(0, (0.0, 100.0), WorkerLost, 60).state();
        assert_eq!(state, "12.0 % of its load is missing: a worker was lost");
    }
}

#[test]
fn load_without_a_planned_time_is_spread_evenly() {
    let state = |load, range, time| {
        Job::healthy(load, &during(range), "").missing(0, time, WorkerLost, 50).state()
    };
    let (fixed, idle) = ("{ vus: 10, total: 1000 }", "{ rate: 10/s, duration: 50s }");
    let missing = |share: &str| format!("{share} % of its load is missing: a worker was lost");

    assert_eq!(state(fixed, "10s..20s", (10.0, 20.0)), missing("50.0"));
    assert_eq!(state(fixed, "10s..20s", (15.0, 15.0)), missing("50.0"));
    assert_eq!(state(fixed, "10s..20s", (25.0, 25.0)), "held");
    // Missing iterations that were still running after the end of the load.
    assert_eq!(state(idle, "40s..55s", (50.0, 70.0)), missing("12.5"));
    assert_eq!(state(idle, "40s..50s", (60.0, 70.0)), "held");
}

#[test]
fn a_datacenter_that_is_behind_misses_the_peak() {
    let mut job = Job::healthy(SPIKE, &during("60s..66s"), "");
    job.sent[1].workflows[0].behind = seconds(6.0);

    assert!(
        matches!(job.assess().doubt, Some(Doubt::Missing(share, LateStart)) if (share - 0.25).abs() < 1e-6)
    );
}

#[test]
fn a_rate_does_not_fail_for_the_delay_of_a_datacenter_alone() {
    // 1,000 requests in 100 s; without a delay of 20 s, they are 12.5/s.
    let state = |threshold, behind| {
        let mut job = Job::healthy(STEADY, threshold, "");
        job.sent[1].workflows[0].behind = seconds(behind);
        job.state()
    };

    assert_eq!(
        state("requests.rate > 12/s", 20.0),
        "us started late, which may be the only reason that the limit was missed"
    );
    assert_eq!(state("requests.rate > 12/s", 0.0), "failed");
    assert_eq!(state("requests.rate > 13/s", 20.0), "failed");
    assert_eq!(state("requests.rate < 9/s", 20.0), "failed");
}

#[test]
fn a_workflow_that_starts_late_is_missing_where_it_was_planned() {
    // `w` adds 9/s to the 1/s of `x`, and is planned from 60 s to 70 s.
    let state = |threshold: &str, late: f64| {
        let mut job = Job::healthy("{ rate: 9/s, duration: 10s }", threshold, "");
        job = job.ended(0, 2, Outcome::Ok, 100);
        for sent in job.sent.iter_mut().map(|it| &mut it.workflows[0]) {
            (sent.running, sent.late) =
                ((seconds(60.0 + late), seconds(70.0 + late)), seconds(late));
        }
        job.state()
    };
    let missing =
        |share: &str, of: &str| format!("{share} % of its {of} is missing: a worker started late");
    let of = |step: &str, more: &str| format!("{{ expect: failed < 1%, step: {step}, {more} }}");

    assert_eq!(state(&of("w/a", "during: 60s..70s"), 0.0), "held");
    assert_eq!(state(&of("w/a", "during: 60s..70s"), 5.0), missing("50.0", "load"));
    assert_eq!(state(&of("x/c", "during: 60s..70s"), 10.0), missing("90.0", "peak load"));
    assert_eq!(state(&of("x/c", "during: 10s..20s"), 10.0), "held");
    // The peak came later, or never, because `x` had ended.
    assert_eq!(state(&of("x/c", ""), 10.0), "held");
    assert_eq!(state(&of("x/c", ""), 40.0), missing("90.0", "peak load"));
}

#[test]
fn missing_load_excuses_no_failure_but_explains_a_lack_of_data() {
    let lost = |job: Job| job.missing(0, (0.0, 100.0), WorkerLost, 500).state();
    let failing = Job::healthy(STEADY, "failed < 1%", "").ended(0, 0, Outcome::Timeout, 50);

    assert_eq!(lost(failing), "failed");
    assert_eq!(lost(Job::new(STEADY, P95, "")), "50.0 % of its load is missing: a worker was lost");
    assert_eq!(Job::new(STEADY, P95, "").state(), "it has no data");
}

#[test]
fn unanswered_requests_count_as_failed_and_as_the_slowest() {
    let open = |count: u64| format!("{count} unanswered requests could make it fail");
    let rows = [
        ("failed < 1%", 10, "held".to_owned()),
        ("failed < 1%", 11, open(11)),
        ("failed.count < 3", 3, open(3)),
        ("failed.count != 2", 3, open(3)),
        ("failed.count != 4", 3, "held".to_owned()),
        (P95, 52, "held".to_owned()),
        (P95, 53, open(53)),
        ("service_time.p95 < 1s", 53, open(53)),
        ("first_byte.p95 < 1s", 53, open(53)),
        ("latency.p95 < 500ms", 53, "failed".to_owned()),
        // No request of `a` takes longer than its timeout, and none of `b` longer than with its two
        // retries.
        ("'latency.max{step=w/a} < 11s'", 3, "held".to_owned()),
        ("'latency.max{step=w/a} < 9s'", 3, open(3)),
        ("'latency.avg{step=w/a} < 100ms'", 8, "held".to_owned()),
        ("'latency.avg{step=w/a} < 100ms'", 9, open(9)),
        ("'requests.count{status=5*} < 3'", 3, open(3)),
        ("'requests.count{status=5*} < 4'", 3, "held".to_owned()),
        ("requests.count <= 1003", 3, "held".to_owned()),
        ("checks > 99%", 10, "held".to_owned()),
        ("checks > 99%", 11, "failed".to_owned()),
        ("retries.count < 1", 50, "held".to_owned()),
        ("'failed.count{step=w/b} < 1'", 50, "held".to_owned()),
    ];
    for (threshold, count, expected) in rows {
        let state =
            Job::healthy(STEADY, threshold, "").cut(0, RequestProgress::Silent, count).state();

        assert_eq!(state, expected, "{threshold} with {count}");
    }
}

#[test]
fn a_request_with_retries_can_take_all_its_tries_and_waits() {
    let state = |limit: &str| {
        let job = Job::healthy(STEADY, &format!("'latency.max{{step=w/b}} < {limit}'"), "");
        job.ended(0, 1, Outcome::Ok, 100).cut(1, RequestProgress::Silent, 3).state()
    };

    assert_eq!(
        [state("5900ms"), state("6100ms")],
        ["3 unanswered requests could make it fail", "held"]
    );
}

#[test]
fn a_stream_that_still_delivers_has_not_failed() {
    let state =
        |threshold, progress| Job::healthy(STEADY, threshold, "").cut(0, progress, 100).state();
    let open = "100 unanswered requests could make it fail";

    assert_eq!(state("failed < 1%", RequestProgress::Held), "held");
    assert_eq!(state("failed < 1%", RequestProgress::Begun), open);
    assert_eq!(state("first_byte.p95 < 1s", RequestProgress::Begun), "held");
    assert_eq!(state(P95, RequestProgress::Held), open);
}

#[test]
fn a_step_that_never_answers_is_not_judged_unless_the_test_allows_anything() {
    let job = |threshold, run| {
        let mut job = Job::healthy(STEADY, threshold, run).cut(0, RequestProgress::Silent, 100);
        (0..5).for_each(|_| {
            job.recorders[0].interrupted_request(
                StepIndex(1),
                None,
                RequestProgress::Silent,
                seconds(5.0),
            )
        });
        job.ended(0, 1, Outcome::Cancelled, 5).state()
    };

    assert_eq!(job("'failed{step=w/b} <= 100%'", ""), "5 unanswered requests could make it fail");
    assert_eq!(
        job("failed < 1%", "max_missing: 99%"),
        "105 unanswered requests could make it fail"
    );
    assert_eq!(job("failed < 1%", "max_missing: 100%"), "held");
}

#[test]
fn requests_that_a_lost_worker_may_have_sent_count_as_failed_and_as_the_slowest() {
    let open =
        |count: u64| format!("up to {count} requests whose metrics were lost could make it fail");
    let rows = [
        ("failed < 1%", 10, "held".to_owned()),
        ("failed < 1%", 11, open(11)),
        (P95, 52, "held".to_owned()),
        (P95, 53, open(53)),
        ("latency.p5 > 10ms", 53, open(53)),
        ("checks > 99%", 11, open(11)),
        ("requests.count >= 1000", 50, "held".to_owned()),
        ("requests.count < 1050", 50, open(50)),
        ("bytes_in.count < 105000B", 49, "held".to_owned()),
        ("bytes_in.count < 105000B", 51, open(51)),
        ("errors.count < 1", 2, open(2)),
        // A tenth of the requests record a value.
        ("good > 99%", 10, "held".to_owned()),
        ("good > 99%", 11, open(11)),
        ("depth.max < 2", 50, "held".to_owned()),
        ("dropped.count < 1", 50, "held".to_owned()),
    ];
    for (threshold, count, expected) in rows {
        let job = Job::healthy(STEADY, threshold, "").recorded("good", MetricKind::Rate, 0);

        let state = job
            .recorded("depth", MetricKind::Gauge, 0)
            .unreported((20.0, 30.0), WorkerLost, count)
            .state();

        assert_eq!(state, expected, "{threshold} with {count}");
    }
}

#[test]
fn unreported_requests_count_in_their_own_time_and_workflow() {
    let state = |threshold: &str| {
        let job = Job::healthy(STEADY, threshold, "").ended(0, 2, Outcome::Ok, 100);
        job.unreported((20.0, 30.0), WorkerLost, 200).state()
    };

    assert!(state(&during("25s..90s")).starts_with("up to 100 requests"));
    assert_eq!(state(&during("30s..90s")), "held");
    assert_eq!(state("'failed{step=x/c} < 1%'"), "held");
    assert!(state("'failed{step=w/a} < 16%'").starts_with("up to 200 requests"));
    assert_eq!(state("'failed{step=w/a} < 17%'"), "held");
    let silent = Job::new(STEADY, "failed.count < 3", "").unreported((0.0, 1.0), WorkerLost, 3);
    assert!(silent.state().starts_with("up to 3 requests"));
}

#[test]
fn values_that_failed_requests_have_prevented_are_unknown() {
    use MetricKind::{Counter, Distribution, Rate};
    let open = |count: u64| format!("{count} unfinished iterations could make it fail");
    let rows = [
        ("good > 98%", "good", Rate, 2, "held".to_owned()),
        ("good > 98%", "good", Rate, 3, open(3)),
        ("size.p95 < 2", "size", Distribution, 5, "held".to_owned()),
        ("size.p95 < 2", "size", Distribution, 6, open(6)),
        ("size.p5 > 0", "size", Distribution, 6, open(6)),
        ("size.avg < 2", "size", Distribution, 50, "held".to_owned()),
        ("errors.count < 103", "errors", Counter, 3, open(3)),
        ("errors.count > 99", "errors", Counter, 3, "held".to_owned()),
    ];
    for (threshold, metric, kind, count, expected) in rows {
        let state = Job::healthy(STEADY, threshold, "").recorded(metric, kind, count).state();

        assert_eq!(state, expected, "{threshold} with {count}");
    }
    let job = Job::healthy(STEADY, "good > 98%", "").recorded("good", Rate, 1);
    assert_eq!(job.cut(0, RequestProgress::Silent, 3).state(), open(4));
}

#[test]
fn an_unknown_sample_adds_the_usual_increment_to_a_counter() {
    let state = |threshold| {
        let mut job = Job::healthy(STEADY, threshold, "");
        let series = job.series("errors", MetricKind::Counter, &[]);
        for _ in 0..100 {
            job.recorders[0].record(series, Duration::ZERO, 50.0);
            job.recorders[0].iteration(false);
        }
        (0..3).for_each(|_| job.recorders[0].unrecorded(series));
        job.state()
    };

    assert_eq!(state("errors.count < 5150"), "3 unfinished iterations could make it fail");
    assert_eq!(state("errors.count < 5151"), "held");
}

#[test]
fn undelivered_messages_could_have_taken_any_time() {
    let doubt = |threshold, count| {
        let job = Job::healthy(STEADY, threshold, "");
        let mut job = job.recorded("size", MetricKind::Distribution, 0);
        let (mut parts, totals) = job.figures();
        let (key, _) = parts[0].series[0].clone();
        let count = hyperscale_metrics::Values::Counter(hyperscale_metrics::Fixed::new(count));
        parts[0].unfinished.undelivered.push((key, count));

        job.assess_figures(&parts, &totals).doubt
    };

    assert_eq!(doubt("size.p95 < 2", 5.0), None);
    assert_eq!(doubt("size.p95 < 2", 6.0), Some(Doubt::Undelivered(6)));
    assert_eq!(doubt("size.max < 2", 0.0), None);
    assert_eq!(doubt("size.max < 2", 1.0), Some(Doubt::Undelivered(1)));
}

#[test]
fn an_iteration_that_hangs_in_a_request_is_unknown_once() {
    let state = |overdue, unanswered| {
        let mut job = Job::healthy(STEADY, "iteration_duration.p95 < 9s", "").recorded(
            "iteration_duration",
            MetricKind::Distribution,
            0,
        );
        let series = job.series("iteration_duration", MetricKind::Distribution, &[]);
        (0..overdue).for_each(|_| job.recorders[0].interrupted_duration(series, seconds(5.0)));
        job.cut(0, RequestProgress::Silent, unanswered).state()
    };

    assert_eq!([state(5, 5), state(4, 5)], ["held"; 2]);
    assert_eq!([state(6, 0), state(3, 6)], ["6 unfinished iterations could make it fail"; 2]);
}

#[test]
fn the_metric_of_a_protocol_lacks_only_the_requests_of_its_step() {
    let state = |step| {
        let mut job = Job::healthy(STEADY, "size.p95 < 2", "");
        let series = job.series("size", MetricKind::Distribution, &[("step", step)]);
        (0..100).for_each(|_| job.recorders[0].record(series, Duration::ZERO, 1.0));
        job.cut(0, RequestProgress::Silent, 10).state()
    };

    assert_eq!(
        [state("w/a"), state("w/b")],
        ["10 requests with an unknown value could make it fail", "held"]
    );
}

#[test]
fn iterations_that_never_end_could_have_failed() {
    let state = |threshold, overdue| {
        let mut job = Job::healthy(STEADY, threshold, "").recorded(
            "iteration_duration",
            MetricKind::Distribution,
            0,
        );
        let series = job.series("iteration_duration", MetricKind::Distribution, &[]);
        (0..overdue).for_each(|_| job.recorders[0].interrupted_duration(series, seconds(5.0)));
        let of_x = job.series_of("x", "size", MetricKind::Distribution, &[]);
        job.recorders[0].record(of_x, Duration::ZERO, 1.0);
        job.recorded("good", MetricKind::Rate, 0).state()
    };
    let open = "3 unfinished iterations could make it fail";

    assert_eq!([state("good > 98%", 2), state("good > 98%", 3)], ["held", open]);
    assert_eq!(state("errors.count < 1", 3), open);
    for other in ["'errors.count{workflow=x} < 1'", "size.p95 < 2"] {
        assert_eq!(state(other, 3), "held", "{other}");
    }
}

#[test]
fn connections_that_never_open_could_have_been_the_slowest() {
    let state = |threshold, (timeouts, overdue), opens: bool| {
        let mut job = Job::new(STEADY, threshold, "");
        let (latency, connect) = (seconds(0.02), Some(seconds(0.001)));
        let (status, first_byte, bytes_in, bytes_out) = (None, None, 0, 0);
        let good = Sample {
            outcome: Outcome::Ok,
            status,
            latency,
            service_time: latency,
            first_byte,
            connect,
            tls: connect,
            bytes_in,
            bytes_out,
        };
        let unopened = Sample { connect: None, tls: None, ..good };
        for _ in 0..100 {
            job.recorders[0].request(StepIndex(0), if opens { &good } else { &unopened });
            job.recorders[0].request(StepIndex(1), &Sample { outcome: Outcome::Timeout, ..good });
        }
        let late = Sample { outcome: Outcome::Timeout, ..unopened };
        (0..timeouts).for_each(|_| job.recorders[0].request(StepIndex(0), &late));
        job.cut(0, RequestProgress::Unwritten, overdue).cut(0, RequestProgress::Silent, 50).state()
    };

    for threshold in ["connect.p95 < 1s", "tls.p95 < 1s"] {
        assert_eq!(state(threshold, (5, 5), true), "held");
        assert_eq!(state(threshold, (5, 6), true), "11 unanswered requests could make it fail");
        assert_eq!(state(threshold, (50, 6), false), "held", "a step that only listens");
    }
}

#[test]
fn a_step_that_never_connects_is_not_taken_for_one_that_listens() {
    let mut job = Job::new(STEADY, "connect.max < 1s", "");
    let opened = Sample {
        outcome: Outcome::Ok,
        status: None,
        latency: seconds(0.02),
        service_time: seconds(0.02),
        first_byte: None,
        connect: Some(seconds(0.001)),
        tls: None,
        bytes_in: 0,
        bytes_out: 0,
    };
    job.recorders[0].request(StepIndex(0), &opened);
    let unopened = Sample { outcome: Outcome::Timeout, connect: None, ..opened };
    job.recorders[0].request(StepIndex(1), &unopened);

    assert!(job.state().ends_with("could make it fail"));
}

#[test]
fn a_request_of_a_script_can_take_a_minute() {
    let state = |threshold| {
        let mut job = Job::healthy(STEADY, threshold, "").ended(0, 2, Outcome::Ok, 100);
        as_script(&mut job.plan);
        // In a test file, where k6's verdict does not apply.
        job.plan.policies = Default::default();
        if let Action::Script(script) = &mut job.plan.workflows[1].steps[0].action {
            script.part = ScriptPart::Step;
        }
        job.cut(0, RequestProgress::Silent, 3).cut(2, RequestProgress::Silent, 3).state()
    };

    assert_eq!(state("'latency.max{step=x/c} < 59s'"), "3 unanswered requests could make it fail");
    assert_eq!(state("'latency.max{step=x/c} < 61s'"), "held");
    assert_eq!(state("'latency.max{step=w/a} < 11s'"), "held");
}

#[test]
fn a_period_is_undecided_if_its_unanswered_requests_could_fail_a_threshold() {
    let is_undecided = |count| {
        let mut job =
            Job::healthy(STEADY, "failed < 1%", "").cut(0, RequestProgress::Silent, count);
        let (parts, _) = job.figures();
        crate::verdict::evidence::is_undecided(
            &job.plan.thresholds[0],
            &job.plan,
            &scopes(&parts),
            seconds(100.0),
        )
    };

    assert_eq!([is_undecided(10), is_undecided(11)], [false, true]);
}

#[test]
fn a_zero_count_is_not_judged_in_a_period_without_requests() {
    let state = |job: fn(&str, &str, &str) -> Job, expect: &str, range: &str| {
        job(STEADY, &format!("{{ expect: {expect}, during: {range} }}"), "").state()
    };

    assert_eq!(
        state(Job::new, "failed.count == 0", "2s..4s"),
        "no request was sent in its time range"
    );
    assert_eq!(state(Job::healthy, "failed.count == 0", "2s..4s"), "held");
    assert_eq!(state(Job::new, "failed.count == 0", "100s..110s"), "held");
    assert_eq!(state(Job::new, "dropped.count == 0", "2s..4s"), "held");
    assert_eq!(state(Job::new, P95, "2s..4s"), "it has no data");
}

#[test]
fn a_counter_that_was_never_raised_is_zero() {
    let assessment = Job::healthy(STEADY, "errors.count < 5", "").assess();

    assert_eq!((assessment.result.passes, assessment.result.value), (true, Some(0.0)));
    assert_eq!(Job::healthy(STEADY, "errors.count > 5", "").state(), "failed");
    assert_eq!(Job::healthy(STEADY, "good > 5%", "").state(), "it has no data");
}

#[test]
fn a_threshold_needs_the_requests_that_the_generator_could_not_send() {
    let state = |unsent| {
        let mut job =
            Job::healthy(STEADY, "'failed{step=w/b} < 1%'", "").ended(0, 1, Outcome::Ok, 90);
        (0..unsent).for_each(|_| job.recorders[0].withdraw_unsent(StepIndex(1), None));
        job.state()
    };

    assert_eq!(
        [state(10), state(30)],
        ["held", "the generator could not send 25.0 % of its requests"]
    );
}

#[test]
fn best_effort_does_without_a_datacenter_unless_a_threshold_names_it() {
    let effort = "best_effort: { min_datacenters: 1, deadline: 1s }";
    let state = |datacenter: &str, in_us, count| {
        let job = Job::new(STEADY, &format!("{{ expect: failed < 1%{datacenter} }}"), effort);
        let mut job = job.ended(0, 0, Outcome::Ok, 500).ended(1, 0, in_us, count);
        job.sent[1].is_lost = true;
        job.missing(0, (20.0, 100.0), BestEffort, 400)
            .unreported((20.0, 100.0), BestEffort, 400)
            .state()
    };

    for datacenter in ["", ", datacenter: each", ", datacenter: eu"] {
        assert_eq!(
            [100, 0].map(|count| state(datacenter, Outcome::Ok, count)),
            ["held"; 2],
            "{datacenter}"
        );
    }
    assert!(
        state(", datacenter: us", Outcome::Ok, 100).starts_with("80.0 % of its load is missing")
    );
    assert_eq!(state(", datacenter: each", Outcome::Timeout, 100), "failed");
}

#[test]
fn a_datacenter_that_was_left_out_is_still_asked_for() {
    let state = |threshold: &str, run| {
        let mut job = Job::healthy(STEADY, &format!("{{ expect: {threshold} }}"), run);
        job.sent.push(DatacenterLoad {
            datacenter: "ap".to_owned(),
            is_left_out: true,
            ..DatacenterLoad::default()
        });
        job.state()
    };
    let (each, out) = ("failed < 1%, datacenter: each", "ap was left out");

    assert_eq!(state("failed < 1%", ""), "held");
    assert_eq!(state(each, ""), out);
    assert_eq!(state("requests.count > 9, datacenter: each", ""), out);
    assert_eq!(state("failed < 1%, datacenter: [ap, eu]", ""), out);
    assert_eq!(state("requests.count > 900, datacenter: [ap, eu]", ""), "failed");
    assert_eq!(state(each, "best_effort: { min_datacenters: 1, deadline: 1s }"), "held");
    assert_eq!(state(each, "max_missing: 100%"), "held");
    assert_eq!(state("requests.count > 9, datacenter: ap", ""), out);
}

#[test]
fn each_datacenter_is_judged_by_itself_and_the_worst_is_shown() {
    let job = |threshold: &str| {
        Job::healthy(STEADY, &format!("{{ expect: {threshold}, datacenter: each }}"), "")
    };
    let more = |threshold| job(threshold).ended(0, 0, Outcome::Ok, 100).assess().result.value;
    let lost = |job: Job| job.missing(0, (0.0, 100.0), WorkerLost, 60).state();

    assert_eq!(
        [more("requests.count < 999"), more("requests.count > 9")],
        [Some(600.0), Some(500.0)]
    );
    assert_eq!(lost(job("failed < 1%")), "12.0 % of its load is missing: a worker was lost");
    assert_eq!(lost(job("failed < 1%").ended(0, 0, Outcome::Reset, 50)), "failed");
    assert_eq!(lost(Job::healthy(STEADY, "failed < 1%", "")), "held");
}

#[test]
fn a_script_passes_neither_without_data_nor_with_unknown_values() {
    let job = |recorded: bool| {
        let mut job = Job::healthy(STEADY, "good > 99%", "");
        job.plan.thresholds[0].uses_k6_rules = true;
        as_script(&mut job.plan);
        if recorded { job.recorded("good", MetricKind::Rate, 0) } else { job }
    };

    assert_eq!(job(true).state(), "held");
    assert_eq!(job(false).assess().doubt, Some(Doubt::NoData));
    assert_eq!(
        job(true).cut(0, RequestProgress::Silent, 5).assess().doubt,
        Some(Doubt::Unfinished(5))
    );
    assert_eq!(
        job(true).unreported((0.0, 1.0), WorkerLost, 50).assess().doubt,
        Some(Doubt::Unreported(50))
    );
}

#[test]
fn a_busy_generator_matters_only_if_its_delay_could_explain_a_failure() {
    // Each request takes 20 ms.
    let assess = |threshold, delay_ms| {
        let job = Job::healthy(STEADY, threshold, "");
        let Assessment { result, doubt, .. } =
            Job { generator_delay: Duration::from_millis(delay_ms), ..job }.assess();
        (result.passes, doubt)
    };

    assert_eq!(assess("latency.p95 < 25ms", 50), (true, None));
    assert_eq!(assess("latency.p95 < 15ms", 2), (false, None));
    assert_eq!(assess("latency.p95 < 15ms", 8), (false, Some(Doubt::BusyGenerator)));
}

#[test]
fn only_load_that_hyperscale_lost_excuses_too_few_requests() {
    let state = |threshold, cause| {
        Job::healthy(STEADY, threshold, "").missing(0, (0.0, 100.0), cause, 220).state()
    };

    assert_eq!(
        state("requests.count > 1100", WorkerLost),
        "22.0 % of its load is missing: a worker was lost"
    );
    assert_eq!(state("requests.count > 2000", WorkerLost), "failed");
    assert_eq!(state("requests.count > 1100", NoFreeVu), "failed");
}
