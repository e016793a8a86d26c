//! A small finished job for tests.

use std::time::Duration;

use hyperscale_metrics::{
    CheckIndex, Exchange, Histogram, LoadCause, MetricKind, Recorder, Sample, SeriesKey, Stats,
    StepIndex, Tags, Unit,
};
use hyperscale_model::{EndStatus, JobId, Outcome, Verdict, WallTime};
use hyperscale_results::{
    EventRecord, GeneratorView, JobResult, MeasuredJob, SeriesPoint, Summary, ThresholdView,
};
use hyperscale_yaml::{CompileOptions, compile};

const TEST: &str = r#"
name: webshop
thresholds: [{ expect: latency.p95 < 300ms, step: browse/list }, "failed < 1%"]
metrics: { cart: { kind: distribution, unit: EUR } }
workflows:
  browse:
    load: { executor: constant-arrival-rate, rate: 40/s, duration: 4s, max_vus: 5 }
    steps:
      - { name: list, get: "http://127.0.0.1/list", check: ["status == 200"] }
      - { name: pay, get: "http://127.0.0.1/pay" }
      - record: { cart: 42 }
"#;

pub(crate) fn plan(test: &str) -> hyperscale_plan::Plan {
    let options = CompileOptions {
        protocols: Default::default(),
        name: "webshop.yaml",
        sets: &[],
        environment: &|_| None,
        read_file: &|_, _| Err("no files here".into()),
        read_script: &hyperscale_yaml::no_scripts,
    };
    compile(test.as_bytes(), &options).unwrap().plan
}

/// A job of four seconds with one failed threshold, one gap, and one sample failure.
pub(crate) fn result() -> JobResult {
    let plan = plan(TEST);
    let mut total = Stats::<Histogram>::default();
    let mut series = Vec::new();
    for second in 0..4u64 {
        let mut recorder = Recorder::new(plan.steps.len(), plan.checks.len());
        for n in 0..80 {
            let is_pay = n % 2 == 1;
            let is_failure = is_pay && n % 10 == 1;
            let latency = Duration::from_micros(900 + n * 137 * (second + 1));
            recorder.request(
                StepIndex(u16::from(is_pay)),
                &Sample {
                    outcome: if is_failure { Outcome::Http5xx } else { Outcome::Ok },
                    status: Some(if is_failure { 503 } else { 200 }),
                    latency,
                    service_time: latency,
                    first_byte: Some(latency),
                    connect: None,
                    tls: None,
                    bytes_in: 1_000,
                    bytes_out: 100,
                },
            );
        }
        let key = SeriesKey {
            metric: "cart".to_owned(),
            tags: Tags::default(),
            unit: Unit::named("EUR"),
        };
        let cart = recorder.series(key, MetricKind::Distribution);
        recorder.record(cart, Duration::ZERO, 42.0);
        let mut figures = recorder.take();
        figures.iterations = 40;
        if !plan.checks.is_empty() {
            let counts = hyperscale_metrics::CheckCounts { passed: 38, failed: 2 };
            figures.checks = vec![(CheckIndex(0), counts)];
        }
        total.merge(&figures);
        series.push(SeriesPoint {
            at_ms: second * 1_000,
            length_ms: 1_000,
            vus: 5,
            busiest_core: 410,
            strain: Default::default(),
            stats: figures,
        });
    }
    let thresholds = [
        ThresholdView {
            expression: "latency.p95 < 300ms".to_owned(),
            is_about_load: false,
            is_from_client: false,
            is_implicit: false,
            is_value_assumed: false,
            has_failing_estimate: false,
            value_with_failures: None,
            failed_periods: Vec::new(),
            scope: "browse/list".to_owned(),
            passed: true,
            not_judged: None,
            warning: None,
            value: Some(0.041_25),
            unit: Unit::SECONDS,
            broken_since_ms: None,
        },
        ThresholdView {
            expression: "failed < 1%".to_owned(),
            is_about_load: false,
            is_from_client: false,
            is_implicit: false,
            is_value_assumed: false,
            has_failing_estimate: false,
            value_with_failures: None,
            failed_periods: Vec::new(),
            scope: String::new(),
            passed: false,
            not_judged: None,
            warning: None,
            value: Some(0.1),
            unit: Unit::SHARE,
            broken_since_ms: Some(1_500),
        },
    ];
    let job = JobId::from_parts(1, 1);
    let gap = hyperscale_results::GapView {
        workflow: plan.workflows[0].name.clone(),
        shard: 0,
        from_ms: 2_000,
        to_ms: 2_500,
        starts: 20,
        vu_seconds: 0.0,
        cause: LoadCause::WorkerLost,
        text: LoadCause::WorkerLost.description().sentence.to_owned(),
        worker: "eu-worker-7".to_owned(),
        datacenter: 0,
        unreported_ms: None,
    };
    let summary = Summary {
        verdict: Verdict::Failed,
        thresholds: thresholds.into(),
        partial: true,
        gaps: vec![gap],
        generator: GeneratorView { busy_share: 0.41, ..GeneratorView::default() },
        ..Summary::of_metrics(MeasuredJob {
            job,
            plan: &plan,
            status: &EndStatus::Completed,
            stats: &total,
            duration: Duration::from_secs(4),
            running: &[],
        })
    };
    JobResult {
        format: 2,
        written_by: None,
        client: Some("ann".into()),
        workflow_starts_ms: vec![Some(0)],
        summary,
        plan,
        started: Some(WallTime(1_795_486_185_000)),
        series,
        exchanges: vec![Exchange {
            screenshot: String::new(),
            part: None,
            cause: String::new(),
            message: String::new(),
            step: StepIndex(1),
            outcome: Outcome::Http5xx,
            at: Duration::from_millis(1_200),
            latency: Duration::from_millis(31),
            request: "GET /pay HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n".to_owned(),
            answer: "HTTP/1.1 503 Service Unavailable\r\n\r\nbusy".to_owned(),
            error: "the answer has status 503".to_owned(),
        }],
        events: vec![EventRecord::new(1, 0, "accepted", "accepted for eu".to_owned())],
        charts: hyperscale_results::Charts::default(),
        target_metrics: None,
        screenshots: Vec::new(),
        saved_rows: Vec::new(),
        script_totals: Vec::new(),
        record: None,
        failing_trial: None,
        idle: Vec::new(),
    }
}
