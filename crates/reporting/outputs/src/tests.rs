use std::net::TcpListener;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_results::ChartWindow;

use self::fixtures::{
    STARTED, encode, http_endpoint, open, parse_error, plan, request_file, window,
};
use super::*;
use crate::live::batch::Batch;
use crate::live::counts::{ExponentialBuckets, lower_edge_ms};
use crate::live::windows::{PossibleGap, Windows};

mod aggregation;
mod connections;
mod details;
pub(crate) mod fixtures;

#[test]
fn a_repeated_window_yields_only_its_increase() {
    let mut windows = Windows::new(&plan());
    let first = windows.add(&window(0, 100)).remove(0);
    assert!(windows.add(&window(0, 100)).is_empty(), "nothing is new");
    let late = windows.add(&window(0, 130)).remove(0);
    let next = windows.add(&window(1, 50)).remove(0);

    let counts = |batch: &Batch| {
        (batch.end_ms, batch.steps[0].total.requests, batch.steps[0].increase.requests)
    };
    assert_eq!(counts(&first), (STARTED + 1_000, 100, 100));
    assert_eq!(counts(&late), (STARTED + 1_000, 130, 30));
    assert_eq!(counts(&next), (STARTED + 2_000, 50, 50));
    assert_eq!(late.steps[0].increase.failed, [("status".to_owned(), 3)]);
    assert_eq!(late.loads[0].iterations, 30);
}

#[test]
fn the_steps_of_two_builds_have_their_own_names_and_tags() {
    let mut windows = Windows::new(&hyperscale_results::ChartPlan { is_paired: true, ..plan() });
    let both = ChartWindow { old_build: window(0, 30).cells, ..window(0, 50) };

    let batch = windows.add(&both).remove(0);

    let [new, old] = &batch.steps[..] else { panic!("{} steps", batch.steps.len()) };
    assert_eq!(old.step, format!("{} (old build)", new.step));
    assert_eq!((new.tags["variant"].as_str(), new.total.requests), ("new", 50));
    assert_eq!((old.tags["variant"].as_str(), old.total.requests), ("old", 30));
}

#[test]
fn windows_that_come_again_in_groups_are_not_counted_twice() {
    let mut windows = Windows::new(&plan());
    for second in 0..10 {
        assert_eq!(windows.add(&window(second, 10)).len(), 1);
    }
    let group = ChartWindow { length_ms: 5_000, ..window(0, 50) };
    assert!(windows.add(&group).is_empty());
}

#[test]
fn short_windows_make_whole_seconds_because_some_receivers_know_nothing_finer() {
    let mut windows = Windows::new(&plan());
    let quarter =
        |number: u64| ChartWindow { at_ms: 250 * number, length_ms: 250, ..window(0, 10) };
    let counts = |batches: Vec<Batch>| -> Vec<(u64, u64)> {
        batches
            .iter()
            .map(|batch| (batch.end_ms - STARTED, batch.steps[0].total.requests))
            .collect()
    };

    let whole: Vec<_> = (0..6).flat_map(|number| counts(windows.add(&quarter(number)))).collect();

    assert_eq!(whole, [(1_000, 40)]);
    assert_eq!(counts(windows.flush()), [(2_000, 20)]);
}

#[test]
fn lines_are_as_receivers_read_them() {
    let mut windows = Windows::new(&plan());
    let batches = [windows.add(&window(0, 100)).remove(0), windows.add(&window(0, 130)).remove(0)];

    let influx = encode("influxdb", "http://db/write?db=k6", &batches);
    let job = plan().job;
    let tags = format!("test=Check\\ out\\,\\ fast,run={job}");
    let line = format!(
        "hyperscale,{tags},step=buy/pay,datacenter=fra\\ 1,commit=a\\=b requests=130i,failed=13i,failed_status=13i,"
    );
    assert!(influx.lines().any(|found| found.starts_with(&line)), "{influx}");
    assert!(influx.lines().all(|line| line.ends_with(" 1800000001000")), "{influx}");

    // Receivers that accumulate get the increase; those that overwrite get the total.
    let statsd = encode("statsd", "localhost", &batches);
    assert!(
        statsd.contains("hyperscale.Check_out_fast.fra_1.buy_pay.requests:100|c\n"),
        "{statsd}"
    );
    assert!(statsd.contains("hyperscale.Check_out_fast.fra_1.buy_pay.requests:30|c\n"), "{statsd}");
    let datadog = encode("datadog", "localhost:1", &batches);
    let line =
        "hyperscale.requests:30|c|#test:Check_out__fast,datacenter:fra_1,step:buy/pay,commit:a=b\n";
    assert!(datadog.contains(line), "{datadog}");
    let graphite = encode("graphite", "localhost", &batches);
    let line = "hyperscale.Check_out_fast.fra_1.buy_pay.requests 130 1800000001\n";
    assert!(graphite.contains(line), "{graphite}");
}

#[test]
fn accumulating_receivers_do_not_get_again_what_another_gate_has_sent() {
    let mut windows = Windows::new(&plan());
    windows.resume_after(0..1_000);
    let batches = [
        windows.add(&window(0, 100)).remove(0),
        windows.add(&window(0, 130)).remove(0),
        windows.add(&window(1, 20)).remove(0),
    ];

    assert_eq!(
        windows.take_possible_gap(),
        Some(PossibleGap { times_ms: 0..1_000, requests: 100 })
    );
    assert_eq!(windows.take_possible_gap(), None);
    for (kind, wanted) in [("statsd", 50), ("graphite", 250)] {
        let lines = encode(kind, "localhost", &batches);
        let counts = lines.lines().filter_map(|line| {
            let value = line.split_once(".requests")?.1.trim_start_matches([':', ' ']);
            value.split(['|', ' ']).next()?.parse::<u64>().ok()
        });
        assert_eq!(counts.sum::<u64>(), wanted, "{lines}");
    }
}

#[test]
fn a_merged_window_does_not_overwrite_seconds_that_another_gate_has_sent() {
    let mut windows = Windows::new(&plan());
    windows.resume_after(0..11_000);
    let joined = ChartWindow { length_ms: 10_000, ..window(0, 1_000) };
    let batches = [windows.add(&joined).remove(0), windows.add(&window(10, 100)).remove(0)];

    for (kind, destination) in [("influxdb", "http://db/write?db=a"), ("jsonl", "rows")] {
        let lines = encode(kind, destination, &batches);
        let steps: Vec<&str> = lines.lines().filter(|line| line.contains("buy/pay")).collect();
        let [step] = steps[..] else { panic!("{lines}") };
        assert!(step.contains("100") && !step.contains("=1000i"), "{step}");
    }
}

#[test]
fn exponential_buckets_overlap_the_original_ones() {
    let mut windows = Windows::new(&plan());
    let batch = windows.add(&window(0, 100)).remove(0);
    let (bucket, _) = batch.steps[0].total.latency.first_key_value().unwrap();
    let (low, high) = (lower_edge_ms(*bucket) / 1e3, lower_edge_ms(*bucket + 1) / 1e3);

    let ExponentialBuckets { first_index: index, counts } =
        batch.steps[0].total.exponential_buckets();

    assert_eq!(counts, [100]);
    let (from, to) = ((f64::from(index) / 8.0).exp2(), (f64::from(index + 1) / 8.0).exp2());
    assert!(from < high && low < to, "{from}–{to} does not meet {low}–{high}");
}

#[test]
fn an_invalid_destination_is_rejected_with_advice() {
    assert!(
        parse_error("influxdb", "http://localhost:8086")
            .contains("write http://HOST:8086/write?db=NAME")
    );
    assert!(parse_error("prometheus", "localhost:9090").contains("http://"));
    assert!(parse_error("statsd", "http://localhost").contains("HOST:8125"));
    assert!(Output::parse("carrier-pigeon", "").is_none());
}

#[test]
fn messages_contain_no_password() {
    for (kind, destination) in [
        ("statsd", "http://me:s3cret@host"),
        ("influxdb", "http://me:s3cret@host"),
        ("prometheus", "me:s3cret@host"),
        ("http", "https://me:s3cret@host/"),
    ] {
        let refused = parse_error(kind, destination);
        assert!(!refused.contains("s3cret"), "{refused}");
    }
    let output = Output::parse("jsonl", "http://me:s3/cr#et@host/").unwrap();
    assert!(output.is_err_and(|error| !format!("{error} {error:?}").contains("cr#et")));
    let output = open("jsonl", "http://me:s3cret@host/");
    assert_eq!(output.name, "jsonl=http://***@host/");
}

#[test]
fn a_password_in_a_url_is_decoded() {
    let endpoint = http_endpoint("jsonl", "http://me:p%40ss@host/");

    assert_eq!(endpoint.headers["authorization"], "Basic bWU6cEBzcw==");
}

#[test]
fn a_receiver_that_was_unavailable_gets_everything() {
    const REFUSALS: [&str; 2] = ["503 Not Now", "429 Too Many Requests"];
    let backend = MockServer::http(|request| {
        Response::status(REFUSALS.get(request.index).unwrap_or(&"200 OK")).then_close()
    });
    let destination = format!("{}/figures", backend.url());
    let output = open("jsonl", &destination);
    let mut exporter = Exporter::start(vec![output]).unwrap();

    exporter.add_window(&window(0, 1)); // Ignored: there is no plan yet.
    exporter.set_plan(&plan());
    exporter.add_window(&window(0, 100));
    exporter.add_window(&window(1, 200));
    let delivery = exporter.finish(None, Duration::from_secs(20)).remove(0);

    assert_eq!((delivery.sent, delivery.dropped), (2, 0), "{delivery:?}");
    let accepted: String =
        backend.requests()[REFUSALS.len()..].iter().map(|request| request.body_text()).collect();
    let lines: Vec<serde_json::Value> =
        accepted.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.len() >= 4, "each second has two lines: {accepted}");
    let requests = lines.iter().filter_map(|line| line["requests"].as_u64());
    assert_eq!(requests.collect::<Vec<_>>(), [100, 200]);
}

#[test]
fn what_a_dead_receiver_does_not_get_is_counted() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let destination = format!("http://{}/write?db=a", taken.local_addr().unwrap());
    drop(taken);
    let mut exporter = Exporter::start(vec![open("influxdb", &destination)]).unwrap();
    exporter.set_plan(&plan());
    (0..5).for_each(|second| exporter.add_window(&window(second, 10)));

    // Windows can take two seconds to refuse a connection.
    let limit = Duration::from_millis(if cfg!(windows) { 3_000 } else { 100 });
    let delivery = exporter.finish(None, limit).remove(0);

    assert_eq!((delivery.sent, delivery.dropped), (0, 5));
    assert!(delivery.error.unwrap().contains("refused"));
}

#[test]
fn a_request_template_has_each_row_and_escapes_json() {
    let directory = tempfile::tempdir().unwrap();
    let file = |text: &str| request_file(&directory, text);
    let mut named = plan();
    named.name = "say \"hi\"".to_owned();
    let batch = Windows::new(&named).add(&window(0, 100)).remove(0);

    let lines = "# Rows\nPUT http://host/${env.PATH}\ncontent-type: application/x-ndjson\n\n\
                 {\"t\": ${seconds}, \"of\": \"${test}\", \"c\": \"${labels.commit}\", \"n\": ${requests}, \
                 \"s\": ${step}, \"all\": \"${failures}\", \"none\": ${failures.dns}}\n";
    assert_eq!(
        encode("http", &file(lines), &[batch]),
        "{\"t\": 1800000001, \"of\": \"say \\\"hi\\\"\", \"c\": \"a=b\", \"n\": 100, \
         \"s\": \"buy/pay\", \"all\": \"{\\\"status\\\":10}\", \"none\": 0}\n"
    );
    let refused = |text: &str| parse_error("webhook", &file(text));
    assert!(refused("POST http://host/\n").contains("no body"));
    assert!(refused("http://host/\n\nbody").contains("no method"));
    assert!(refused("POST http://host/\n\n${env.NOT_SET_HERE}").contains("NOT_SET_HERE"));
    assert!(refused("POST http://host/${run}\n\nbody").contains("before the body"));
    assert!(!refused("POST host/key-123\n\nbody").contains("key-123"), "an address may be secret");
    let unknown = parse_error("http", &file("POST http://host/\n\n${nope}"));
    assert!(unknown.contains("unknown name `nope`"), "{unknown}");
}

#[test]
fn an_unset_variable_in_the_head_of_a_template_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let path = request_file(&directory, "POST http://host/\nx-key: ${env.NOT_SET_HERE}\n\nbody");

    let error = parse_error("webhook", &path);

    assert!(error.contains("the environment variable NOT_SET_HERE is not set"), "{error}");
}

#[test]
fn a_webhook_is_only_sent_at_the_end() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("request.http");
    std::fs::write(&path, "POST http://host/\n\n{\"text\": \"${name} ${totals.requests}\"}")
        .unwrap();
    let mut output = open("webhook", path.to_str().unwrap());
    let batch = Windows::new(&plan()).add(&window(0, 100)).remove(0);
    let summary = serde_json::json!({ "name": "a", "totals": { "requests": 7 } });

    assert!(output.format.encode(&batch).is_empty());
    assert_eq!(output.format.encode_end(&summary), [b"{\"text\": \"a 7\"}"]);
}

#[test]
fn rows_of_a_live_csv_follow_one_header() {
    let mut windows = Windows::new(&plan());
    let batches = [windows.add(&window(0, 100)).remove(0), windows.add(&window(1, 30)).remove(0)];

    let csv = encode("live-csv", "rows.csv", &batches);

    let lines: Vec<&str> = csv.lines().collect();
    assert_eq!(lines.len(), 5, "{csv}");
    assert!(lines[0].starts_with("at,run,test,step,"));
    assert!(lines[1].contains(",\"Check out, fast\",buy/pay,fra 1,100,10,"), "{csv}");
}

#[test]
fn a_template_with_all_rows_has_the_fields_that_they_share() {
    let directory = tempfile::tempdir().unwrap();
    let template = "POST http://host/\n\n${run} ${seconds} ${labels.commit} ${rows}";
    let batch = Windows::new(&plan()).add(&window(0, 100)).remove(0);

    let body = encode("http", &request_file(&directory, template), &[batch]);

    let expected = format!("{} 1800000001 a=b [", plan().job);
    assert!(body.replace('"', "").starts_with(&expected), "{body}");
}
