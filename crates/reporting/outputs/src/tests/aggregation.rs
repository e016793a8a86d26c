//! Values that must survive what a backend does with them by default.

use std::sync::Arc;

use hyperscale_metrics::{Histogram, SeriesKey, Unit, Values};
use serde_json::Value;

use super::fixtures::deliver_one_second;
use super::*;

/// Seconds with 10 requests of 2 ms. In second 3, the requests and the metric `wait` take 1 s.
fn seconds_with_spike(seconds: u64) -> Vec<Batch> {
    let mut windows = Windows::new(&plan());
    let second = |number| {
        let mut window = window(number, 10);
        let mut waits = Histogram::new();
        waits.record(Duration::from_millis(if number == 3 { 1_000 } else { 2 }));
        let key =
            SeriesKey { metric: "wait".to_owned(), tags: Default::default(), unit: Unit::SECONDS };
        window.metrics = vec![(Arc::new(key), Values::Distribution(waits.to_sparse()))];

        if number == 3 {
            let bucket = (0..).find(|bucket| lower_edge_ms(*bucket) >= 1_000.0).unwrap();
            window.cells[0].latency = vec![bucket.into(), 10];
            window.cells[0].longest_ms = 1_000.0;
        }
        windows.add(&window).remove(0)
    };
    (0..seconds).map(second).collect()
}

/// The value in the last line of StatsD or Graphite that has a name.
fn last_value(lines: &str, name: &str) -> f64 {
    let rest = lines.lines().filter_map(|line| line.split_once(name)).next_back().unwrap().1;
    rest.split(['|', ' ']).next().unwrap().parse().unwrap()
}

#[test]
fn a_gauge_shows_a_spike_for_one_flush_interval() {
    for kind in ["statsd", "datadog"] {
        let within = encode(kind, "localhost", &seconds_with_spike(13));
        let after = encode(kind, "localhost", &seconds_with_spike(14));

        let step_p99 = if kind == "statsd" { "buy_pay.p99:" } else { "hyperscale.p99:" };
        assert_eq!([last_value(&within, step_p99), last_value(&within, ".max:")], [1_000.0, 1.0]);
        assert!(
            last_value(&after, step_p99) <= 2.0 && last_value(&after, ".max:") < 0.01,
            "{after}"
        );
        assert_eq!(
            [last_value(&within, ".requests:"), last_value(&within, ".count:")],
            [10.0, 1.0]
        );
    }
}

#[test]
fn graphite_also_gets_the_totals_of_each_minute() {
    let lines = encode("graphite", "localhost", &seconds_with_spike(64));

    let last_of_minute = |start: u64, name| {
        let of_minute = lines.lines().filter(|line| line.ends_with(&format!(" {start}")));
        last_value(&of_minute.collect::<Vec<_>>().join("\n"), name)
    };
    let first = STARTED / 1_000;
    assert_eq!([first, first + 60].map(|at| last_of_minute(at, "pay.requests_1m ")), [590.0, 50.0]);
    assert_eq!(
        [first, first + 60].map(|at| last_of_minute(at, "pay.p99_1m ") > 900.0),
        [true, false]
    );
    assert_eq!(last_value(&lines, "pay.requests "), 10.0);
}

/// Refuses what Prometheus 3.5 refuses by default, with its messages.
fn strict_prometheus() -> MockServer {
    MockServer::http(|request| {
        let refusal = Response::status("500 Internal Server Error");
        let body = request.body_text();
        if body.contains(r#""aggregationTemporality":1"#) {
            refusal
                .body("invalid temporality and type combination for metric \"hyperscale.latency\"")
        } else if body.contains("exponentialHistogram") {
            refusal.body("native histograms are disabled")
        } else {
            Response::ok()
        }
    })
}

#[test]
fn otlp_falls_back_on_what_the_backend_accepts() {
    for (path, requests) in [("", 3), ("/api/v1/otlp", 2)] {
        let backend = strict_prometheus();

        let delivery = deliver_one_second("otlp", &format!("{}{path}", backend.url()));

        assert_eq!((delivery.sent, delivery.dropped, delivery.error), (1, 0, None));
        assert_eq!(backend.requests().len(), requests);
    }
}

#[test]
fn otlp_keeps_a_temporality_that_the_user_has_chosen() {
    let backend = strict_prometheus();

    let delivery = deliver_one_second("otlp", &format!("{}?temporality=delta", backend.url()));

    assert!(delivery.error.unwrap().contains("invalid temporality"));
}

#[test]
fn a_total_of_otlp_begins_with_a_zero() {
    let mut output = open("otlp", "http://host?temporality=cumulative");

    let failed = seconds_with_spike(2).into_iter().map(|batch| {
        let request: Value = serde_json::from_slice(&output.format.encode(&batch)[0]).unwrap();
        let metrics =
            request["resourceMetrics"][0]["scopeMetrics"][0]["metrics"].as_array().unwrap();
        let failed = metrics.iter().find(|it| it["name"] == "hyperscale.requests.failed").unwrap();
        let points = failed["sum"]["dataPoints"].as_array().unwrap().iter();
        points.map(|point| point["asInt"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
    });

    assert_eq!(failed.collect::<Vec<_>>(), ["0 1", "2"]);
}
