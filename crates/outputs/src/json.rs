//! Lines of JSON, into a file or to a URL.

use serde_json::{Value, json};

use crate::figures::Batch;
use crate::metrics::STATISTICS;
use crate::send::Way;
use crate::{Format, Registered};

pub(crate) const OUTPUT: Registered = Registered {
    name: "jsonl",
    open: |place| {
        let way = if place.starts_with("http://") || place.starts_with("https://") {
            let headers = [("content-type", "application/x-ndjson")];
            Way::http(Way::url(place)?, &headers)?
        } else {
            Way::file(place)
        };
        Ok((Box::new(Json), way))
    },
};

/// Lines of JSON, one for each step, datacenter, and metric. Receivers with a protocol of their own get them, too.
pub(crate) struct Json;

/// The fields of a step's row.
pub(crate) const STEP_FIELDS: [&str; 15] = [
    "at",
    "run",
    "test",
    "labels",
    "step",
    "datacenter",
    "requests",
    "failed",
    "failures",
    "p50_ms",
    "p95_ms",
    "p99_ms",
    "max_ms",
    "tags",
    "checks",
];

/// What was counted in a second, as objects: steps in datacenters, datacenters, and metrics.
pub(crate) fn rows(batch: &Batch) -> impl Iterator<Item = Value> + '_ {
    let (run, at) = (&batch.run, batch.at);
    let steps = batch.steps.iter().map(move |figures| {
        let whole = &figures.whole;
        let in_micros = |ms: f64| (ms * 1e3).round() / 1e3;
        let percentile = |percent| whole.percentile(percent).map(in_micros);
        let failures = whole.failed.iter().map(|(outcome, count)| (outcome.clone(), json!(count)));
        json!({
            "at": at, "test": run.test, "run": run.job, "labels": run.labels,
            "step": figures.step, "datacenter": figures.datacenter,
            "requests": whole.requests, "failed": whole.all_failed(),
            "failures": failures.collect::<serde_json::Map<_, _>>(),
            "p50_ms": percentile(50.0), "p95_ms": percentile(95.0), "p99_ms": percentile(99.0),
            "max_ms": whole.longest_ms, "tags": figures.tags, "checks": whole.checks,
        })
    });
    let places = batch.places.iter().map(move |place| {
        json!({
            "at": at, "test": run.test, "run": run.job, "labels": run.labels,
            "datacenter": place.datacenter, "vus": place.vus, "busy_share": place.busy_share,
            "lag_ms": place.lag_ms,
        })
    });
    let metrics = batch.metrics.iter().map(move |metric| {
        let mut row = json!({
            "at": at, "test": run.test, "run": run.job, "labels": run.labels,
            "metric": metric.name, "kind": metric.kind, "unit": metric.unit, "tags": metric.tags,
        });
        for name in STATISTICS {
            row[name] =
                json!(metric.statistics.iter().find(|it| it.name == name).map(|it| it.value));
        }
        row
    });
    steps.chain(places).chain(metrics)
}

impl Format for Json {
    fn can_join(&self) -> bool {
        true
    }

    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        let lines: String = rows(batch).map(|row| format!("{row}\n")).collect();
        vec![lines.into_bytes()]
    }
}
