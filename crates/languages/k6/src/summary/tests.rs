use std::path::Path;
use std::time::Duration;

use hyperscale_metrics::{MetricKind, Recorder, SeriesKey, Stats, Tags, Unit};
use hyperscale_model::{EndStatus, JobId, Verdict};
use hyperscale_results::{Charts, MeasuredJob, SeriesPoint, Summary, ThresholdView};

use super::*;
use crate::compile::compile;
use crate::loaded::Loaded;
use crate::settings::Settings;
use crate::standalone_http::no_fetch;

/// The result of a script that sent one request within a group.
fn ended(code: &str) -> (JobResult, Script) {
    let loaded = Loaded::new(Path::new("x.js"), Some(code.into()), Settings::default(), &no_fetch);
    let (compiled, script) = compile(loaded.unwrap(), &[]).unwrap();
    let plan = compiled.plan;
    let mut recorder = Recorder::new(plan.steps.len(), plan.checks.len());
    let rows = [
        ("http_req_duration", "", MetricKind::Distribution, 0.25),
        ("group_duration", "::login::form", MetricKind::Distribution, 0.5),
        ("vus_max", "", MetricKind::Gauge, 2.0),
    ];
    for (metric, group, kind, value) in rows {
        let unit = if kind == MetricKind::Gauge { Unit::NONE } else { Unit::SECONDS };
        let tags: Tags = [("group", group)].into_iter().collect();
        let key = SeriesKey { metric: metric.to_owned(), tags, unit };
        let series = recorder.series(key, kind);
        recorder.record(series, Duration::from_secs(1), value);
    }
    let passed = |threshold: &hyperscale_metrics::Threshold| ThresholdView {
        expression: threshold.expression.clone(),
        is_about_load: false,
        is_from_client: false,
        is_implicit: false,
        is_value_assumed: false,
        has_failing_estimate: false,
        value_with_failures: None,
        failed_periods: Vec::new(),
        scope: String::new(),
        passed: true,
        not_judged: None,
        warning: None,
        value: Some(0.25),
        unit: threshold.unit.clone(),
        broken_since_ms: None,
    };
    let thresholds: Vec<ThresholdView> = plan.thresholds.iter().map(passed).collect();
    let summary = Summary {
        verdict: Verdict::Passed,
        thresholds,
        ..Summary::of_metrics(MeasuredJob {
            job: JobId::from_parts(0, 0),
            plan: &plan,
            status: &EndStatus::Completed,
            stats: &Stats::default(),
            duration: Duration::from_secs(5),
            running: &[],
        })
    };
    let figures = recorder.take();
    let point = SeriesPoint {
        at_ms: 0,
        length_ms: 5_000,
        vus: 3,
        busiest_core: 0,
        stats: figures,
        strain: Default::default(),
    };
    let result = JobResult {
        format: 2,
        written_by: None,
        summary,
        client: None,
        plan,
        started: None,
        workflow_starts_ms: Vec::new(),
        series: vec![point],
        exchanges: Vec::new(),
        events: Vec::new(),
        charts: Charts::default(),
        target_metrics: None,
        screenshots: Vec::new(),
        saved_rows: Vec::new(),
        script_totals: Vec::new(),
        record: None,
        failing_trial: None,
        idle: Vec::new(),
    };
    (result, script)
}

#[test]
fn data_has_the_metrics_that_the_options_name_even_without_samples() {
    let (result, script) = ended(
        "import { Trend } from 'k6/metrics'; new Trend('own');\n\
         export const options = { thresholds: { 'own{a:b}': [], 'http_reqs{name:x}': ['count<9'] } };\n\
         export default () => {}",
    );

    let data = summary_data(&result, Some(&script));

    let metrics = data["metrics"].as_object().unwrap();
    for name in ["own", "own{a:b}", "http_reqs{name:x}", "http_reqs", "data_sent", "vus"] {
        assert!(metrics.contains_key(name), "{name}: {metrics:?}");
    }
    assert_eq!(metrics["own{a:b}"]["type"], "trend");
    assert_eq!(metrics["vus_max"]["values"], json!({ "value": 3, "min": 2, "max": 3 }));
    let group = &data["root_group"]["groups"][0]["groups"][0];
    assert_eq!((&group["path"], &group["checks"]), (&json!("::login::form"), &json!([])));
}

#[test]
fn an_inconclusive_threshold_is_not_shown_as_failed() {
    let (mut result, script) = ended(
        "export const options = { thresholds: { http_req_duration: ['p(95)<500'] } };
         export default () => {}",
    );
    result.summary.thresholds[0].passed = false;
    result.summary.thresholds[0].not_judged = Some("load is missing".to_owned());

    let text = text_summary(&result, Some(&script), &SummaryOptions::default()).unwrap();

    assert!(text.contains("? 'p(95)<500' p(95)=250ms, inconclusive: load is missing"), "{text}");
}

#[test]
fn the_text_has_the_value_of_each_threshold() {
    let (result, script) = ended(
        "export const options = { summaryTrendStats: ['avg'], thresholds: {\n\
           http_req_duration: ['p(99.9)<500'], 'http_req_duration{a:b}': ['max<500'],\n\
           'http_reqs{a:b}': ['count<9'] } };\nexport default () => {}",
    );

    let text = text_summary(&result, Some(&script), &SummaryOptions::default()).unwrap();

    let lines: Vec<&str> = text.lines().collect();
    let at = |line: &str| lines.iter().position(|known| *known == line).expect(line);
    assert!(at("    http_req_duration") < at("    ✓ 'p(99.9)<500' p(99.9)=250ms"), "{text}");
    assert!(at("      {a:b}") < at("      ✓ 'max<500' max=250ms"), "{text}");
    at("    http_reqs{a:b}");
}
