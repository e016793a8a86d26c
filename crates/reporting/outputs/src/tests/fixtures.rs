//! Plans, windows, and shortcuts for the tests of all live outputs.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::{CheckCounts, Fixed, Gauge, SeriesKey, Unit, Values};
use hyperscale_model::{JobId, WallTime};
use hyperscale_results::{
    ChartDatacenter, ChartPlan, ChartStep, ChartWindow, LoadUnit, PlannedStep, Share,
};

use crate::delivery::http::HttpEndpoint;
use crate::delivery::transport::Transport;
use crate::live::batch::Batch;
use crate::live::format::messages_to_send;
use crate::{Delivery, Exporter, Output};

/// The start of the job, in Unix milliseconds.
pub(crate) const STARTED: u64 = 1_800_000_000_000;

/// A plan whose test name, datacenter, and label need escaping in most formats.
pub(crate) fn plan() -> ChartPlan {
    ChartPlan {
        is_paired: false,
        job: JobId::from_parts(STARTED, 1),
        name: "Check out, fast".to_owned(),
        started: Some(WallTime(STARTED)),
        datacenters: vec![Share { name: "fra 1".to_owned(), share: 1.0 }],
        outcomes: vec!["timeout".to_owned(), "status".to_owned()],
        labels: [("commit".to_owned(), "a=b".to_owned())].into(),
        planned_ms: 60_000,
        load: LoadUnit::Users,
        stages: Vec::new(),
        workflows: Vec::new(),
        steps: Vec::new(),
        vus_max: 5,
        thresholds: Vec::new(),
        seed: 1,
        file: None,
        repeat: None,
    }
}

/// A second with this many requests, of which one in ten failed.
pub(crate) fn window(second: u64, requests: u64) -> ChartWindow {
    let cell = ChartStep {
        sent: None,
        cancelled: None,
        step: "buy/pay".to_owned(),
        datacenter: 0,
        requests,
        planned: None,
        time_ms: 2.0 * requests as f64,
        longest_ms: 2.0,
        failed: vec![0, requests / 10],
        latency: vec![64, requests],
        is_one_way: false,
        checks: [].into(),
    };
    let datacenter = ChartDatacenter {
        vus: 5,
        in_flight: Some(0),
        busy_share: 0.25,
        lag_ms: 0.5,
        iterations: requests,
    };
    ChartWindow {
        old_build: Vec::new(),
        at_ms: second * 1_000,
        length_ms: 1_000,
        load: 5.0,
        datacenters: vec![Some(datacenter)],
        cells: vec![cell],
        metrics: Vec::new(),
    }
}

/// A plan whose steps all have the tag `stage=qa`.
pub(crate) fn tagged_plan(steps: &[&str]) -> ChartPlan {
    let step = |name: &&str| PlannedStep {
        name: (*name).to_owned(),
        workflow: 0,
        requests: 1.0,
        tags: [("stage".to_owned(), "qa".to_owned())].into(),
    };
    ChartPlan { name: "t".to_owned(), steps: steps.iter().map(step).collect(), ..plan() }
}

/// A second in which each step has the given number of requests and passed checks. The counter
/// `orders` has the first step's number, and the gauge `stock` is -2.
pub(crate) fn detailed_window(second: u64, steps: &[(&str, u32)]) -> ChartWindow {
    let cell = |&(step, count): &(&str, u32)| ChartStep {
        step: step.to_owned(),
        checks: [("is ok".to_owned(), CheckCounts { passed: count.into(), failed: 0 })].into(),
        ..window(0, count.into()).cells.remove(0)
    };
    let key = |metric: &str| {
        let tags = [("workflow", "w")].into_iter().collect();
        Arc::new(SeriesKey { metric: metric.to_owned(), tags, unit: Unit::NONE })
    };
    let metrics = vec![
        (key("orders"), Values::Counter(Fixed::new(steps[0].1.into()))),
        (key("stock"), Values::Gauge(Gauge::of(Duration::ZERO, Fixed::new(-2.0)))),
    ];
    ChartWindow { cells: steps.iter().map(cell).collect(), metrics, ..window(second, 1) }
}

pub(crate) fn request_file(directory: &tempfile::TempDir, bytes: impl AsRef<[u8]>) -> String {
    let path = directory.path().join("request.http");
    std::fs::write(&path, bytes).unwrap();
    path.display().to_string()
}

pub(crate) fn open(kind: &str, destination: &str) -> Output {
    Output::parse(kind, destination).unwrap().unwrap()
}

/// Returns the message with which an output rejects a destination.
pub(crate) fn parse_error(kind: &str, destination: &str) -> String {
    Output::parse(kind, destination).unwrap().unwrap_err().to_string()
}

/// Returns where and how an output would send its requests.
pub(crate) fn http_endpoint(kind: &str, destination: &str) -> HttpEndpoint {
    let Transport::Http(endpoint) = open(kind, destination).transport else {
        panic!("{kind}={destination} does not use HTTP")
    };
    endpoint
}

/// Returns all that an output would send for these batches, without connecting to the destination.
pub(crate) fn encode(kind: &str, destination: &str, batches: &[Batch]) -> String {
    let mut output = open(kind, destination);
    let messages = batches.iter().flat_map(|batch| messages_to_send(&mut *output.format, batch));
    messages.map(|message| String::from_utf8(message).unwrap()).collect()
}

/// Sends a second with 10 requests to the destination, and waits for the outcome.
pub(crate) fn deliver_one_second(kind: &str, destination: &str) -> Delivery {
    let mut exporter = Exporter::start(vec![open(kind, destination)]).unwrap();
    exporter.set_plan(&plan());
    exporter.add_window(&window(0, 10));
    exporter.finish(None, Duration::from_secs(60)).remove(0)
}
