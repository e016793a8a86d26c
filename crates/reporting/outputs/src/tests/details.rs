//! Tags, checks, metrics, and the names that users give them.

use std::collections::BTreeSet;
use std::net::UdpSocket;

use serde_json::{Value, json};

use super::fixtures::{deliver_one_second, detailed_window, tagged_plan};
use super::*;
use crate::delivery::http::HttpEndpoint;
use crate::delivery::transport::Transport;

fn tagged(steps: &[&str]) -> Windows {
    Windows::new(&tagged_plan(steps))
}

#[test]
fn late_checks_and_metrics_are_added_or_replaced_as_the_receiver_needs() {
    let mut windows = tagged(&["w/a", "w/b"]);
    let batches = [10, 13]
        .map(|count| windows.add(&detailed_window(0, &[("w/a", count), ("w/b", 5)])).remove(0));

    let (statsd, graphite) = (
        encode("statsd", "localhost", &batches[1..]),
        encode("graphite", "localhost", &batches[1..]),
    );

    for (path, more, whole) in [
        ("fra_1.w_a.checks.is_ok.passed", 3, 13),
        ("fra_1.tags.stage.qa.requests", 3, 18),
        ("metrics.orders.workflow_w.sum", 3, 13),
    ] {
        assert!(statsd.contains(&format!("hyperscale.t.{path}:{more}|c\n")), "{statsd}");
        assert!(graphite.contains(&format!("hyperscale.t.{path} {whole} ")), "{graphite}");
    }
}

#[test]
fn a_hang_shows_as_sent_requests_that_are_in_flight() {
    let hanging = |requests: u32| {
        let mut window = window(0, 0);
        window.cells[0].sent = Some(requests.into());
        window.datacenters[0].as_mut().unwrap().in_flight = Some(requests);
        window
    };
    let mut windows = tagged(&[]);

    // The second batch adds the requests of a worker that has reported late.
    let batches = [20, 30].map(|requests| windows.add(&hanging(requests)).remove(0));

    let statsd = encode("statsd", "localhost", &batches[1..]);
    assert!(statsd.contains("fra_1.sent:10|c\n"), "{statsd}");
    assert!(statsd.contains("fra_1.in_flight:30|g\n"), "{statsd}");
    let influxdb = encode("influxdb", "http://localhost/write?db=t", &batches[1..]);
    assert!(influxdb.contains(",sent=30i,in_flight=30i "), "{influxdb}");
    assert!(batches.iter().all(|batch| batch.steps.is_empty()));
}

#[test]
fn tags_checks_and_metrics_are_in_rows_and_lines() {
    let batch = [tagged(&["w/script"]).add(&detailed_window(0, &[("w/GET /a", 4)])).remove(0)];
    let directory = tempfile::tempdir().unwrap();
    let request = request_file(&directory, "POST http://host/\n\n${row}");

    for (kind, destination, wanted) in [
        (
            "jsonl",
            "rows",
            [
                r#""tags":{"stage":"qa"},"checks":{"is ok":{"passed":4,"failed":0}}"#,
                r#""metric":"orders","kind":"counter""#,
            ],
        ),
        ("http", &request, [r#""tags":{"stage":"qa"}"#, r#""count":null,"sum":4.0"#]),
        (
            "live-csv",
            "rows",
            [r#","{""stage"":""qa""}",4,0,"{""is ok"":"#, ",orders,counter,,,4.0,"],
        ),
        (
            "datadog",
            "localhost",
            [
                "checks.passed:4|c|#test:t,datacenter:fra_1,step:w/GET_/a,check:is_ok,commit:a=b,stage:qa\n",
                "metric.stock.last:-2|g|#",
            ],
        ),
        (
            "statsd",
            "localhost",
            [
                "tags.stage.qa.requests:4|c",
                ".last:0|g\nhyperscale.t.metrics.stock.workflow_w.last:-2|g",
            ],
        ),
    ] {
        let lines = encode(kind, destination, &batch);
        assert!(wanted.iter().all(|part| lines.contains(part)), "{lines}");
    }
}

#[test]
fn steps_whose_names_become_equal_keep_their_own_series() {
    let steps = ["w/GET /items/{}", "w/GET /items", "w/get /items", "w/Поиск", "w/登录"];
    let batch = [tagged(&steps).add(&detailed_window(0, &steps.map(|step| (step, 1)))).remove(0)];

    for kind in ["graphite", "statsd", "datadog"] {
        let lines = encode(kind, "localhost", &batch);
        let series = lines.lines().filter(|line| {
            line.contains(".requests") && !line.contains(".tags.") && !line.contains("_1m")
        });
        // Datadog stores tags in lower case, and without braces.
        let stored = |line: &str| line.to_lowercase().replace(['{', '}'], "");
        let series =
            series.map(|line| if kind == "datadog" { stored(line) } else { line.to_owned() });

        assert_eq!(series.collect::<BTreeSet<_>>().len(), steps.len(), "{lines}");
        assert!(kind == "datadog" || lines.contains(".w_GET_items.requests"), "{lines}");
    }
}

#[test]
fn cumulative_otlp_has_the_totals_since_the_start_also_after_another_gate() {
    let mut windows = tagged(&["w/a"]);
    windows.resume_after(0..1_000);
    let batches =
        [0, 1].map(|second| windows.add(&detailed_window(second, &[("w/a", 4)])).remove(0));

    for (query, temporality, start, count) in
        [("", 1, STARTED + 1_000, 4), ("?temporality=cumulative", 2, STARTED, 8)]
    {
        let request: Value =
            serde_json::from_str(&encode("otlp", &format!("http://host{query}"), &batches))
                .unwrap();

        let metrics =
            request["resourceMetrics"][0]["scopeMetrics"][0]["metrics"].as_array().unwrap();
        let sum =
            |name: &str| &metrics.iter().find(|metric| metric["name"] == name).unwrap()["sum"];
        let requests = sum("hyperscale.requests");
        assert_eq!(requests["aggregationTemporality"], temporality);
        assert_eq!(requests["dataPoints"][0]["asInt"], count.to_string());
        assert_eq!(requests["dataPoints"][0]["startTimeUnixNano"], format!("{start}000000"));
        let tag = json!({ "key": "stage", "value": { "stringValue": "qa" } });
        assert_eq!(requests["dataPoints"][0]["attributes"][2], tag);
        assert_eq!(
            sum("hyperscale.metric.orders.sum")["dataPoints"][0]["asDouble"],
            f64::from(count)
        );
    }
}

#[test]
fn a_request_as_editors_save_it_goes_to_its_url() {
    let directory = tempfile::tempdir().unwrap();
    let saved = "\u{feff}### Hook\r\n\r\n// Chat\r\nPOST http://host/hook HTTP/1.1\r\n\
                 Content-Length: 1\r\nx-a: 1\r\nx-a: 2\r\n \r\n{}";
    let saved: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();

    let mut output = open("webhook", &request_file(&directory, saved));

    assert_eq!(output.format.encode_end(&json!({})), [b"{}"]);
    let Transport::Http(HttpEndpoint { url, headers, .. }) = output.transport else {
        panic!("it is reached over HTTP")
    };
    assert_eq!(url.as_str(), "http://host/hook");
    assert_eq!((headers.get_all("x-a").iter().count(), headers.get("content-length")), (2, None));
}

#[test]
fn a_live_csv_is_not_appended_to_a_file_with_other_columns() {
    let directory = tempfile::tempdir().unwrap();
    let path = request_file(&directory, "name,password\nann,1\n");

    let Err(error) = (crate::destinations::csv::OUTPUT.open)(&path) else { panic!("it opens") };

    assert!(error.to_string().contains("it has other columns"), "{error}");
}

#[test]
fn statsd_on_localhost_is_found_on_either_address() {
    // A machine may lack IPv6, or have `localhost` without it.
    let addresses = std::net::ToSocketAddrs::to_socket_addrs("localhost:0").unwrap();
    // Windows may report the closed IPv4 port too late for the output to try IPv6.
    let addresses = addresses.filter(|address| cfg!(unix) || address.is_ipv4());
    let agents: Vec<UdpSocket> =
        addresses.filter_map(|address| UdpSocket::bind(address).ok()).collect();
    assert!(!agents.is_empty());
    for agent in agents {
        let delivery = deliver_one_second(
            "statsd",
            &format!("localhost:{}", agent.local_addr().unwrap().port()),
        );

        assert_eq!((delivery.sent, delivery.error), (1, None));
        agent.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        assert!(agent.recv(&mut [0; 2_000]).unwrap() > 0);
    }
}

#[test]
fn retries_wait_for_retry_after() {
    let backend = MockServer::http(|request| match request.index {
        0 => Response::status("503 Not Now").header("retry-after", 1).then_close(),
        _ => Response::ok().then_close(),
    });

    assert_eq!(deliver_one_second("otlp", &backend.url()).sent, 1);

    let requests = backend.requests();
    assert!(requests[1].arrived - requests[0].arrived >= Duration::from_secs(1));
}
