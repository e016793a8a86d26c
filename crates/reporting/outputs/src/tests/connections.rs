//! Reused connections and merged backlogs.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hyperscale_mock_server::{MockServer, Response};
use serde_json::Value;
use tokio::sync::{mpsc, watch};
use tokio::task::LocalSet;

use crate::delivery::stats::DeliveryStats;
use crate::live::sender::Sender;
use crate::live::windows::Windows;
use crate::tests::fixtures::{open, plan, request_file, window};

/// Queues seconds with 10 requests each before the sender starts, and waits for their delivery.
fn send_backlog(kind: &str, destination: &str, seconds: u64) -> Arc<DeliveryStats> {
    let mut windows = Windows::new(&plan());
    let (queue, batches) = mpsc::channel(100);
    for second in 0..seconds {
        assert!(queue.try_send(Arc::new(windows.add(&window(second, 10)).remove(0))).is_ok());
    }
    drop(queue);

    let output = open(kind, destination);
    let stats = Arc::new(DeliveryStats::default());
    let (_end, end) = watch::channel(None);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        let sender = Sender::new(output.format, output.transport, Arc::clone(&stats));
        Box::pin(sender.run(batches, end)).await;
    });
    stats
}

/// Sends three seconds with a template, and returns the bodies that the backend has read.
fn send_template(backend: &MockServer, body: &str) -> (Vec<String>, Arc<DeliveryStats>) {
    let directory = tempfile::tempdir().unwrap();
    let file = request_file(&directory, format!("POST {}\n\n{body}", backend.url()));

    let stats = send_backlog("http", &file, 3);

    let requests = backend.requests();
    (requests.iter().map(|request| request.body_text().trim().to_owned()).collect(), stats)
}

fn backend_that_drops_its_second_response() -> MockServer {
    MockServer::http(|request| if request.index == 1 { Response::close() } else { Response::ok() })
}

#[test]
fn prometheus_gets_a_backlog_in_three_requests_on_one_connection() {
    let backend = MockServer::http(|_| Response::ok());

    let stats = send_backlog("prometheus", &backend.url(), 30);

    // The requests have the samples, a trial of native histograms, and the other histograms.
    let requests = backend.requests();
    assert_eq!((stats.sent.load(Relaxed), requests.len(), backend.connection_count()), (30, 3, 1));
    let samples = snap::raw::Decoder::new().decompress_vec(&requests[0].body).unwrap();
    assert_eq!(String::from_utf8_lossy(&samples).matches("hyperscale_requests_total").count(), 30);
}

#[test]
fn a_merged_otlp_request_has_a_point_for_each_second() {
    let backend = MockServer::http(|_| Response::ok());

    send_backlog("otlp", &backend.url(), 30);

    let body: Value = serde_json::from_slice(&backend.requests()[0].body).unwrap();
    let metrics = body["resourceMetrics"][0]["scopeMetrics"][0]["metrics"].as_array().unwrap();
    for (name, kind) in [
        ("hyperscale.requests", "sum"),
        ("hyperscale.vus", "gauge"),
        ("hyperscale.latency", "exponentialHistogram"),
    ] {
        let metric = metrics.iter().find(|metric| metric["name"] == name).unwrap();
        assert_eq!(metric[kind]["dataPoints"].as_array().unwrap().len(), 30, "{name}");
    }
}

#[test]
fn a_backlog_that_is_too_large_for_the_backend_is_split() {
    const BODY_BYTES_MAX: usize = 3_000;
    let backend = MockServer::http(|request| match request.body.len() {
        0..=BODY_BYTES_MAX => Response::ok(),
        _ => Response::status("413 Content Too Large"),
    });

    let stats = send_backlog("jsonl", &backend.url(), 30);

    let requests = backend.requests();
    assert!(requests[0].body.len() > BODY_BYTES_MAX);
    let accepted = requests.iter().filter(|request| request.body.len() <= BODY_BYTES_MAX);
    let rows: String = accepted.map(|request| request.body_text()).collect();
    assert_eq!(rows.matches("buy/pay").count(), 30);
    assert_eq!((stats.sent.load(Relaxed), stats.last_error()), (30, None));
}

#[test]
fn a_single_second_that_is_too_large_is_lost() {
    let backend = MockServer::http(|_| Response::status("413 Content Too Large"));

    let stats = send_backlog("jsonl", &backend.url(), 4);

    assert_eq!(stats.dropped.load(Relaxed), 4);
    assert!(stats.last_error().unwrap().contains("413"));
}

#[test]
fn an_increase_is_sent_again_with_a_warning_when_a_reused_connection_breaks() {
    let backend = backend_that_drops_its_second_response();

    let (bodies, stats) = send_template(&backend, "${new_requests}");

    assert_eq!(bodies, ["10"; 4]);
    assert_eq!((stats.sent.load(Relaxed), stats.dropped.load(Relaxed)), (3, 0));
    assert!(stats.last_error().unwrap().contains("twice"));
}

#[test]
fn a_total_is_sent_again_without_an_error_when_a_reused_connection_breaks() {
    let backend = backend_that_drops_its_second_response();

    let (bodies, stats) = send_template(&backend, "${requests}");

    assert_eq!(bodies, ["10"; 4]);
    assert_eq!((stats.sent.load(Relaxed), stats.last_error()), (3, None));
}

#[test]
fn a_backend_without_keep_alive_gets_each_increase_once() {
    let backend = MockServer::http(|_| Response::ok().header("connection", "close").then_close());

    let (bodies, stats) = send_template(&backend, "${new_requests}");

    assert_eq!(bodies, ["10"; 3]);
    assert_eq!((stats.sent.load(Relaxed), stats.last_error()), (3, None));
}
