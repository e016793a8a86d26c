//! Lines of JSON, into a file or to a URL.

use serde_json::{Value, json};

use crate::delivery::send::Transport;
use crate::live::batch::Batch;
use crate::live::custom::STATISTICS;
use crate::{Format, OutputKind};

pub(crate) const OUTPUT: OutputKind = OutputKind {
    name: "jsonl",
    open: |destination| {
        let transport = if destination.starts_with("http://") || destination.starts_with("https://")
        {
            let headers = [("content-type", "application/x-ndjson")];
            Transport::http(Transport::url(destination)?, &headers)?
        } else {
            Transport::file(destination)
        };
        Ok((Box::new(Json), transport))
    },
};

/// One JSON line per step, datacenter, and metric. Also the input of receivers with their own
/// protocol.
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

/// The rows of a batch, in this order: steps, datacenters, metrics.
pub(crate) fn rows(batch: &Batch) -> impl Iterator<Item = Value> + '_ {
    let (run, at) = (&batch.run, batch.at);
    let steps = batch.steps.iter().map(move |stats| {
        let whole = &stats.whole;
        let in_micros = |ms: f64| (ms * 1e3).round() / 1e3;
        let percentile = |percent| whole.percentile(percent).map(in_micros);
        let failures = whole.failed.iter().map(|(outcome, count)| (outcome.clone(), json!(count)));
        json!({
            "at": at, "test": run.test, "run": run.job, "labels": run.labels,
            "step": stats.step, "datacenter": stats.datacenter,
            "requests": whole.requests, "failed": whole.all_failed(),
            "failures": failures.collect::<serde_json::Map<_, _>>(),
            "p50_ms": percentile(50.0), "p95_ms": percentile(95.0), "p99_ms": percentile(99.0),
            "max_ms": whole.longest_ms, "tags": stats.tags, "checks": whole.checks,
        })
    });
    let loads = batch.loads.iter().map(move |load| {
        json!({
            "at": at, "test": run.test, "run": run.job, "labels": run.labels,
            "datacenter": load.datacenter, "vus": load.vus, "busy_share": load.busy_share,
            "lag_ms": load.lag_ms,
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
    steps.chain(loads).chain(metrics)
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
