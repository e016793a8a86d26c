use hyperscale_mock_server::{MockServer, Response, discard_input};
use hyperscale_model::{DatacenterId, JobId, NodeId, PartId, PartIndex, Role, WallTime};
use serde_json::Value as Json;
use tokio::sync::mpsc;
use tokio::task::LocalSet;

use super::*;
use crate::telemetry::span::{Source, Subject};

const ACCEPTED: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";

fn span(index: usize) -> Span {
    let (datacenter, name) = (DatacenterId::from("eu"), "blue".to_owned());
    let (role, node) = (Role::Manager, NodeId(1));
    let source = Source { role, node, datacenter, cluster: name.clone(), environment: name };
    let part = PartIndex(u16::try_from(index).unwrap());
    Span {
        source: Arc::new(source),
        subject: Subject::Part(PartId { job: JobId::from_parts(1, 1), part }),
        start: WallTime(1_000),
        end: WallTime(2_500),
        failure: None,
        attributes: Vec::new(),
        events: Vec::new(),
        events_dropped: 0,
    }
}

fn queue() -> (Arc<Observer>, Arc<SpanQueue>) {
    let observer = Observer::start();
    (Arc::clone(&observer), SpanQueue::new(observer))
}

/// The span counters: exported, refused, dropped.
fn counted(observer: &Observer) -> [u64; 3] {
    let text = observer.prometheus_text();
    ["exported", "refused", "dropped"].map(|outcome| {
        let name = format!("hyperscale_traces_spans_total{{outcome=\"{outcome}\"}} ");
        let line = text.lines().find_map(|line| line.strip_prefix(&name)).unwrap();
        line.parse().unwrap()
    })
}

/// A collector that sends these responses and forwards the requests that it receives.
fn collector(responses: &[&'static str]) -> (MockServer, mpsc::Receiver<Json>) {
    let (sender, requests) = mpsc::channel(100);
    let responses = responses.to_vec();
    let server = MockServer::http(move |request| {
        let head = request.head_text();
        assert!(head.starts_with("POST /v1/traces HTTP/1.1\r\n"), "{head}");

        sender.blocking_send(serde_json::from_slice(&request.body).unwrap()).unwrap();
        Response::raw(responses[request.index]).then_close()
    });
    (server, requests)
}

async fn next_request(requests: &mut mpsc::Receiver<Json>) -> Json {
    let request = tokio::time::timeout(Duration::from_secs(60), requests.recv()).await;
    request.expect("the collector received no valid request").unwrap()
}

fn spans(request: &Json) -> &[Json] {
    request["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap()
}

#[test]
fn an_endpoint_is_an_http_url_to_which_the_path_of_traces_is_added() {
    for (text, address, path) in [
        ("http://localhost:4318", "localhost:4318", "/v1/traces"),
        ("http://10.0.0.1:4318/", "10.0.0.1:4318", "/v1/traces"),
        ("http://[::1]:4318/otlp/", "::1:4318", "/otlp/v1/traces"),
        ("http://tempo.example", "tempo.example:80", "/v1/traces"),
    ] {
        let endpoint: OtlpEndpoint = text.parse().unwrap();

        let Origin { host, port, .. } = &endpoint.origin;
        assert_eq!((&*format!("{host}:{port}"), &*endpoint.path), (address, path), "{text}");
    }
    use ParseOtlpEndpointError as E;
    for (text, error) in [
        ("", E::NotUrl),
        ("localhost:4318", E::NotUrl),
        ("/v1/traces", E::NotUrl),
        ("grpc://localhost:4317", E::NotUrl),
        ("https://tempo.example", E::NotHttp),
        ("http://ann:secret@tempo.example", E::HasCredentialsOrQuery),
        ("http://tempo.example?key=1", E::HasCredentialsOrQuery),
    ] {
        assert_eq!(text.parse::<OtlpEndpoint>(), Err(error), "{text}");
    }
}

#[test]
fn a_queue_that_is_full_forgets_the_oldest_and_counts_it() {
    let (observer, queue) = queue();

    (0..QUEUE_MAX + 3).for_each(|index| queue.push(span(index)));
    let batch = queue.take();
    let first = batch[0].subject;
    queue.push(span(7));
    queue.put_back(batch);

    assert_eq!(first, span(3).subject);
    assert_eq!(queue.len(), QUEUE_MAX);
    assert_eq!(counted(&observer), [0, 0, 3 + 1]);
    assert_eq!(queue.take()[0].subject, span(4).subject, "what is put back is the oldest");
}

#[tokio::test]
async fn obs_01_spans_are_written_as_the_specification_wants_them() {
    let run = async {
        let (observer, queue) = queue();
        let (server, mut requests) = collector(&[ACCEPTED]);
        let endpoint = server.url().parse().unwrap();
        queue.push(span(4));

        let export = Export::start(endpoint, queue);
        let request = next_request(&mut requests).await;
        export.finish().await;

        let subject = span(4).subject;
        let [written] = spans(&request) else { panic!("{request:#}") };
        assert_eq!(written["traceId"], subject.trace().to_string());
        assert_eq!(written["spanId"], subject.span().to_string());
        assert_eq!(written["parentSpanId"], subject.parent().unwrap().to_string());
        assert_eq!(written["startTimeUnixNano"], "1000000000");
        assert_eq!(written["endTimeUnixNano"], "2500000000");
        let resource = request["resourceSpans"][0]["resource"]["attributes"].to_string();
        assert!(resource.contains("\"hyperscale-manager\""), "{resource}");
        assert_eq!(counted(&observer), [1, 0, 0]);
    };
    LocalSet::new().run_until(run).await;
}

#[tokio::test]
async fn a_batch_is_retried_after_503_but_not_after_400() {
    let run = async {
        let (observer, queue) = queue();
        let (server, mut requests) = collector(&[
            "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n",
            ACCEPTED,
            "HTTP/1.1 400 Bad Request\r\ncontent-length: 3\r\n\r\nno!",
            "HTTP/1.1 200 OK\r\ncontent-length: 41\r\n\r\n{\"partialSuccess\":{\"rejectedSpans\":\"1\"}}\n",
        ]);
        let endpoint = server.url().parse().unwrap();

        let export = Export::start(endpoint, Arc::clone(&queue));
        queue.push(span(0));
        let first = next_request(&mut requests).await;
        let second = next_request(&mut requests).await;
        queue.push(span(1));
        let refused = next_request(&mut requests).await;
        (2..4).for_each(|index| queue.push(span(index)));
        let partial = next_request(&mut requests).await;
        export.finish().await;

        assert_eq!(first, second, "the same batch comes again");
        assert_eq!((spans(&refused).len(), spans(&partial).len()), (1, 2));
        assert_eq!(counted(&observer), [1 + 1, 1 + 1, 0]);
    };
    LocalSet::new().run_until(run).await;
}

#[tokio::test]
async fn a_dead_collector_costs_spans_and_nothing_else() {
    let run = async {
        let (observer, queue) = queue();
        let endpoint = "http://127.0.0.1:1".parse().unwrap();

        let export = Export::start(endpoint, Arc::clone(&queue));
        (0..QUEUE_MAX + 100).for_each(|index| queue.push(span(index)));
        let end = tokio::time::timeout(FLUSH_LIMIT / 2, export.finish()).await;

        assert!(end.is_ok(), "shutdown does not wait for an unreachable collector");
        let all = QUEUE_MAX as u64 + 100;
        assert_eq!(counted(&observer), [0, 0, all], "each span is accounted for");
    };
    LocalSet::new().run_until(run).await;
}

#[tokio::test]
async fn an_unresponsive_collector_delays_shutdown_only_briefly() {
    let run = async {
        let (observer, queue) = queue();
        let (sender, mut connections) = mpsc::channel(100);
        let silent = MockServer::raw(move |stream| {
            sender.blocking_send(()).map_err(std::io::Error::other)?;
            discard_input(&stream)
        });
        let endpoint = silent.url().parse().unwrap();

        let export = Export::start(endpoint, Arc::clone(&queue));
        queue.push(span(0));
        connections.recv().await.unwrap();
        tokio::time::pause(); // From here on, the test only waits.
        let end = tokio::time::timeout(FLUSH_LIMIT + FLUSH_LIMIT, export.finish()).await;

        assert!(end.is_ok(), "it leaves after {FLUSH_LIMIT:?}");
        assert_eq!(counted(&observer), [0, 0, 1], "each span is accounted for");
    };
    LocalSet::new().run_until(run).await;
}
