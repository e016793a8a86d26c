use std::net::TcpListener;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_model::{JobId, WallTime};
use hyperscale_results::{ChartDatacenter, ChartStep, LoadUnit, Share};

use super::*;
use crate::live::batch;

mod details;

const STARTED: u64 = 1_800_000_000_000;

fn plan() -> ChartPlan {
    ChartPlan {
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
    }
}

/// A second with this many requests, of which one in ten failed.
fn window(second: u64, requests: u64) -> ChartWindow {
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
    let place = ChartDatacenter { vus: 5, busy_share: 0.25, lag_ms: 0.5, iterations: requests };
    ChartWindow {
        at_ms: second * 1_000,
        length_ms: 1_000,
        load: 5.0,
        datacenters: vec![Some(place)],
        cells: vec![cell],
        metrics: Vec::new(),
    }
}

fn text(kind: &str, place: &str, batches: &[Batch]) -> String {
    let mut output = Output::parse(kind, place).unwrap().unwrap();
    let messages = batches.iter().flat_map(|batch| send::messages_of(&mut *output.format, batch));
    messages.map(|message| String::from_utf8(message).unwrap()).collect()
}

#[test]
fn a_repeated_window_yields_only_its_increase() {
    let mut windows = Windows::of(&plan());
    let first = windows.take(&window(0, 100)).remove(0);
    assert!(windows.take(&window(0, 100)).is_empty(), "nothing is new");
    let late = windows.take(&window(0, 130)).remove(0);
    let next = windows.take(&window(1, 50)).remove(0);

    let counts =
        |batch: &Batch| (batch.at, batch.steps[0].whole.requests, batch.steps[0].more.requests);
    assert_eq!(counts(&first), (STARTED + 1_000, 100, 100));
    assert_eq!(counts(&late), (STARTED + 1_000, 130, 30));
    assert_eq!(counts(&next), (STARTED + 2_000, 50, 50));
    assert_eq!(late.steps[0].more.failed, [("status".to_owned(), 3)]);
    assert_eq!(late.loads[0].iterations, 30);
}

#[test]
fn windows_that_come_again_in_groups_are_not_counted_twice() {
    let mut windows = Windows::of(&plan());
    for second in 0..10 {
        assert_eq!(windows.take(&window(second, 10)).len(), 1);
    }
    let group = ChartWindow { length_ms: 5_000, ..window(0, 50) };
    assert!(windows.take(&group).is_empty());
}

#[test]
fn short_windows_make_whole_seconds_because_some_receivers_know_nothing_finer() {
    let mut windows = Windows::of(&plan());
    let quarter =
        |number: u64| ChartWindow { at_ms: 250 * number, length_ms: 250, ..window(0, 10) };
    let counts = |batches: Vec<Batch>| -> Vec<(u64, u64)> {
        batches.iter().map(|batch| (batch.at - STARTED, batch.steps[0].whole.requests)).collect()
    };

    let whole: Vec<_> = (0..6).flat_map(|number| counts(windows.take(&quarter(number)))).collect();

    assert_eq!(whole, [(1_000, 40)]);
    assert_eq!(counts(windows.rest()), [(2_000, 20)]);
}

#[test]
fn lines_are_as_receivers_read_them() {
    let mut windows = Windows::of(&plan());
    let batches =
        [windows.take(&window(0, 100)).remove(0), windows.take(&window(0, 130)).remove(0)];

    let influx = text("influxdb", "http://db/write?db=k6", &batches);
    let job = plan().job;
    let tags = format!("test=Check\\ out\\,\\ fast,run={job}");
    let line = format!(
        "hyperscale,{tags},step=buy/pay,datacenter=fra\\ 1,commit=a\\=b requests=130i,failed=13i,failed_status=13i,"
    );
    assert!(influx.lines().any(|found| found.starts_with(&line)), "{influx}");
    assert!(influx.lines().all(|line| line.ends_with(" 1800000001000")), "{influx}");

    // Receivers that accumulate get the increase; those that overwrite get the total.
    let statsd = text("statsd", "localhost", &batches);
    assert!(
        statsd.contains("hyperscale.Check_out_fast.fra_1.buy_pay.requests:100|c\n"),
        "{statsd}"
    );
    assert!(statsd.contains("hyperscale.Check_out_fast.fra_1.buy_pay.requests:30|c\n"), "{statsd}");
    let datadog = text("datadog", "localhost:1", &batches);
    let line =
        "hyperscale.requests:30|c|#test:Check_out__fast,datacenter:fra_1,step:buy/pay,commit:a=b\n";
    assert!(datadog.contains(line), "{datadog}");
    let graphite = text("graphite", "localhost", &batches);
    let line = "hyperscale.Check_out_fast.fra_1.buy_pay.requests 130 1800000001\n";
    assert!(graphite.contains(line), "{graphite}");
}

#[test]
fn accumulating_receivers_do_not_get_again_what_another_gate_has_sent() {
    let mut windows = Windows::of(&plan());
    windows.sent_until_ms = 1_000;
    let batches = [
        windows.take(&window(0, 100)).remove(0),
        windows.take(&window(0, 130)).remove(0),
        windows.take(&window(1, 20)).remove(0),
    ];

    assert_eq!([windows.take_doubt(), windows.take_doubt()], [Some((0..1_000, 100)), None]);
    for (kind, wanted) in [("statsd", 50), ("graphite", 250)] {
        let place = ".requests";
        let lines = text(kind, "localhost", &batches);
        let counts = lines.lines().filter_map(|line| {
            let value = line.split_once(place)?.1.trim_start_matches([':', ' ']);
            value.split(['|', ' ']).next()?.parse::<u64>().ok()
        });
        assert_eq!(counts.sum::<u64>(), wanted, "{lines}");
    }
}

#[test]
fn a_merged_window_does_not_overwrite_seconds_that_another_gate_has_sent() {
    let mut windows = Windows::of(&plan());
    windows.sent_until_ms = 11_000;
    let joined = ChartWindow { length_ms: 10_000, ..window(0, 1_000) };
    let batches = [windows.take(&joined).remove(0), windows.take(&window(10, 100)).remove(0)];

    for (kind, place) in [("influxdb", "http://db/write?db=a"), ("jsonl", "rows")] {
        let lines = text(kind, place, &batches);
        let steps: Vec<&str> = lines.lines().filter(|line| line.contains("buy/pay")).collect();
        let [step] = steps[..] else { panic!("{lines}") };
        assert!(step.contains("100") && !step.contains("=1000i"), "{step}");
    }
}

#[test]
fn exponential_buckets_overlap_the_original_ones() {
    let mut windows = Windows::of(&plan());
    let batch = windows.take(&window(0, 100)).remove(0);
    let (bucket, _) = batch.steps[0].whole.latency.first_key_value().unwrap();
    let (low, high) = (batch::lower_edge(*bucket) / 1e3, batch::lower_edge(*bucket + 1) / 1e3);

    let (index, counts) = batch::exponential(&batch.steps[0].whole.latency);

    assert_eq!(counts, [100]);
    let (from, to) = ((f64::from(index) / 8.0).exp2(), (f64::from(index + 1) / 8.0).exp2());
    assert!(from < high && low < to, "{from}–{to} does not meet {low}–{high}");
}

#[test]
fn an_invalid_destination_is_rejected_with_advice() {
    let refused = |kind, place| Output::parse(kind, place).unwrap().unwrap_err();
    assert!(
        refused("influxdb", "http://localhost:8086")
            .contains("write http://HOST:8086/write?db=NAME")
    );
    assert!(refused("prometheus", "localhost:9090").contains("http://"));
    assert!(refused("statsd", "http://localhost").contains("HOST:8125"));
    assert!(Output::parse("carrier-pigeon", "").is_none());
}

#[test]
fn messages_contain_no_password() {
    for (kind, place) in [
        ("statsd", "http://me:s3cret@host"),
        ("influxdb", "http://me:s3cret@host"),
        ("prometheus", "me:s3cret@host"),
        ("http", "https://me:s3cret@host/"),
    ] {
        let refused = Output::parse(kind, place).unwrap().unwrap_err();
        assert!(!refused.contains("s3cret"), "{refused}");
    }
    let output = Output::parse("jsonl", "http://me:s3/cr#et@host/").unwrap();
    assert!(output.is_err_and(|why| !why.contains("cr#et")));
    let output = Output::parse("jsonl", "http://me:s3cret@host/").unwrap().unwrap();
    assert_eq!(output.name, "jsonl=http://***@host/");
}

#[test]
fn influxdb_takes_the_name_of_its_database_as_k6_writes_it() {
    for place in ["http://db:8086/load", "http://db:8086/write?db=load"] {
        let output = Output::parse("influxdb", place).unwrap().unwrap();
        let Transport::Http { url, .. } = output.transport else {
            panic!("{place} is reached over HTTP")
        };
        assert_eq!(url.as_str(), "http://db:8086/write?db=load&precision=ms");
    }
}

#[test]
fn a_password_in_a_url_is_decoded() {
    let output = Output::parse("jsonl", "http://me:p%40ss@host/").unwrap().unwrap();
    let Transport::Http { headers, .. } = output.transport else {
        panic!("it is reached over HTTP")
    };
    assert_eq!(headers["authorization"], "Basic bWU6cEBzcw==");
}

#[test]
fn a_receiver_that_was_unavailable_gets_everything() {
    const REFUSALS: [&str; 2] = ["503 Not Now", "429 Too Many Requests"];
    let receiver = MockServer::http(|request| {
        Response::status(REFUSALS.get(request.index).unwrap_or(&"200 OK")).then_close()
    });
    let place = format!("{}/figures", receiver.url());
    let output = Output::parse("jsonl", &place).unwrap().unwrap();
    let mut exporter = Exporter::start(vec![output]).unwrap();

    exporter.window(&window(0, 1)); // Ignored: there is no plan yet.
    exporter.plan(&plan());
    exporter.window(&window(0, 100));
    exporter.window(&window(1, 200));
    let delivery = exporter.finish(None, Duration::from_secs(20)).remove(0);

    assert_eq!((delivery.sent, delivery.dropped), (2, 0), "{delivery:?}");
    let accepted: String =
        receiver.requests()[REFUSALS.len()..].iter().map(|request| request.body_text()).collect();
    let lines: Vec<serde_json::Value> =
        accepted.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.len() >= 4, "each second has two lines: {accepted}");
    let requests = lines.iter().filter_map(|line| line["requests"].as_u64());
    assert_eq!(requests.collect::<Vec<_>>(), [100, 200]);
}

#[test]
fn what_a_dead_receiver_does_not_get_is_counted() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let place = format!("http://{}/write?db=a", taken.local_addr().unwrap());
    drop(taken);
    let mut exporter =
        Exporter::start(vec![Output::parse("influxdb", &place).unwrap().unwrap()]).unwrap();
    exporter.plan(&plan());
    (0..5).for_each(|second| exporter.window(&window(second, 10)));

    let delivery = exporter.finish(None, Duration::from_millis(100)).remove(0);

    assert_eq!((delivery.sent, delivery.dropped), (0, 5));
    assert!(delivery.error.unwrap().contains("refused"));
}

#[test]
fn a_request_template_has_each_row_and_escapes_json() {
    let directory = tempfile::tempdir().unwrap();
    let file = |text: &str| {
        let path = directory.path().join("request.http");
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let mut named = plan();
    named.name = "say \"hi\"".to_owned();
    let batch = Windows::of(&named).take(&window(0, 100)).remove(0);

    let lines = "# Rows\nPUT http://host/${env.PATH}\ncontent-type: application/x-ndjson\n\n\
                 {\"t\": ${seconds}, \"of\": \"${test}\", \"c\": \"${labels.commit}\", \"n\": ${requests}, \
                 \"s\": ${step}, \"all\": \"${failures}\", \"none\": ${failures.dns}}\n";
    assert_eq!(
        text("http", &file(lines), &[batch]),
        "{\"t\": 1800000001, \"of\": \"say \\\"hi\\\"\", \"c\": \"a=b\", \"n\": 100, \
         \"s\": \"buy/pay\", \"all\": \"{\\\"status\\\":10}\", \"none\": 0}\n"
    );
    let refused = |text: &str| Output::parse("webhook", &file(text)).unwrap().unwrap_err();
    assert!(refused("POST http://host/\n").contains("no body"));
    assert!(refused("http://host/\n\nbody").contains("no method"));
    assert!(refused("POST http://host/\n\n${env.NOT_SET_HERE}").contains("NOT_SET_HERE"));
    assert!(refused("POST http://host/${run}\n\nbody").contains("before the body"));
    assert!(!refused("POST host/key-123\n\nbody").contains("key-123"), "an address may be secret");
    let unknown =
        Output::parse("http", &file("POST http://host/\n\n${nope}")).unwrap().unwrap_err();
    assert!(unknown.contains("unknown name `nope`"), "{unknown}");
}

#[test]
fn a_webhook_is_only_sent_at_the_end() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("request.http");
    std::fs::write(&path, "POST http://host/\n\n{\"text\": \"${name} ${totals.requests}\"}")
        .unwrap();
    let mut output = Output::parse("webhook", path.to_str().unwrap()).unwrap().unwrap();
    let batch = Windows::of(&plan()).take(&window(0, 100)).remove(0);
    let summary = serde_json::json!({ "name": "a", "totals": { "requests": 7 } });

    assert!(output.format.encode(&batch).is_empty());
    assert_eq!(output.format.end(&summary), [b"{\"text\": \"a 7\"}"]);
}

#[test]
fn rows_of_a_live_csv_follow_one_header() {
    let mut windows = Windows::of(&plan());
    let batches = [windows.take(&window(0, 100)).remove(0), windows.take(&window(1, 30)).remove(0)];

    let csv = text("live-csv", "rows.csv", &batches);

    let lines: Vec<&str> = csv.lines().collect();
    assert_eq!(lines.len(), 5, "{csv}");
    assert!(lines[0].starts_with("at,run,test,step,"));
    assert!(lines[1].contains(",\"Check out, fast\",buy/pay,fra 1,100,10,"), "{csv}");
}
