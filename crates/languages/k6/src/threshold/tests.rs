use serde_json::json;

use super::*;

fn of(metric: &str, condition: Value) -> Result<Threshold, InvalidThreshold> {
    let own = [
        CustomMetric { name: "sold".to_owned(), kind: Kind::Trend, is_time: false },
        CustomMetric { name: "latency".to_owned(), kind: Kind::Trend, is_time: true },
    ];
    thresholds(&json!({ "thresholds": { metric: condition } }), &own).map(|mut all| all.remove(0))
}

#[test]
fn conditions_are_in_our_units() {
    let p95 = of("http_req_duration", json!(["p(95) < 500"])).unwrap();
    assert_eq!((p95.aggregate, p95.op), (Aggregate::Percentile(95.0), Comparison::Less));
    assert!((p95.value - 0.5).abs() < 1e-9);
    assert_eq!(p95.unit, Unit::SECONDS);
    let sold = of("sold", json!(["avg>=3"])).unwrap();
    assert!((sold.value - 3.0).abs() < 1e-9);
    let late = json!([{ "threshold": "rate<0.1", "abortOnFail": true, "delayAbortEval": "10s" }]);
    let failed = of("http_req_failed{status:200}", late).unwrap();
    assert_eq!((failed.abort, failed.after), (true, Duration::from_secs(10)));
    assert_eq!(failed.metric, "http_req_failed{status:200}");
}

#[test]
fn metrics_of_every_test_do_not_hide_those_of_the_script() {
    assert_eq!(of("latency", json!(["max<1"])).unwrap().metric, "latency{}");
    assert_eq!(of("iterations", json!(["count>1"])).unwrap().metric, "iterations{}");
    assert_eq!(of("checks", json!(["rate>0.9"])).unwrap().metric, "checks");
}

#[test]
fn submetrics_without_conditions_are_watched() {
    let options = json!({ "thresholds": {
        "http_req_duration{group:::login}": [], "http_reqs": ["count>0"], "sold": [],
    } });
    let own = [CustomMetric { name: "sold".to_owned(), kind: Kind::Rate, is_time: false }];

    let watched = watched(&options, &own, false).unwrap();

    let names: Vec<_> = watched.iter().map(|metric| (&*metric.name, metric.kind)).collect();
    let login = ("http_req_duration{group:::login}", MetricKind::Distribution);
    assert_eq!(names, [login, ("sold", MetricKind::Rate)]);
    assert_eq!(thresholds(&options, &own).unwrap().len(), 1);
}

#[test]
fn invalid_thresholds_are_rejected() {
    for (metric, condition, expected) in [
        ("nothing", "count>0", "unknown metric \"nothing\""),
        ("http_reqs", "p(95)<1", "it has no such value"),
        ("http_reqs", "many", "cannot read"),
    ] {
        let why = of(metric, json!([condition])).unwrap_err().to_string();
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn a_custom_metric_is_not_in_bytes_because_of_its_name() {
    let own = [CustomMetric { name: "data_rows".to_owned(), kind: Kind::Counter, is_time: false }];

    for (metric, unit) in [("data_rows{a:b}", Unit::NONE), ("data_sent{a:b}", Unit::BYTES)] {
        let options = json!({ "thresholds": { metric: [] } });
        assert_eq!(watched(&options, &own, false).unwrap()[0].unit, unit, "{metric}");
    }
}
