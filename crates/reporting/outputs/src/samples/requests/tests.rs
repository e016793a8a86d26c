use std::sync::Arc;

use hyperscale_metrics::{MetricKind, SampleMetric, SampleUnit};

use super::*;

/// Encodes samples that all have the same time and tags, and returns the text after the header.
fn lines(tags: &[(&str, &str)], values: &[(&str, f64)]) -> String {
    let mut batch = SampleBatch::new(Arc::default());
    batch.tags.push(SampleTags::default());
    for &(name, value) in tags {
        batch.tags[0].tags.set(name, value);
    }
    for &(name, value) in values {
        let (kind, unit) = (MetricKind::Distribution, SampleUnit::None);
        batch.metrics.push(SampleMetric { name: name.to_owned(), kind, unit });
        let metric = batch.metrics.iter().position(|metric| metric.name == name).unwrap();
        batch.values.push(SampleValue { at_ns: 1_500_000_000, value, metric, tags: 0 });
    }

    let mut log = RequestLog::with_header();
    log.add(&batch);
    let text = String::from_utf8(log.end(0).concat()).unwrap();
    text.strip_prefix(HEADER).unwrap().to_owned()
}

#[test]
fn tries_that_end_at_the_same_time_each_get_a_line() {
    let tags = [("scenario", "w"), ("name", "w/pay"), ("status", "503"), ("outcome", "http_5xx")];
    let of_try = [("http_reqs", 1.0), ("http_req_duration", 2.0), ("http_req_waiting", 1.5)];
    let of_request = [("latency", 7.25), ("data_sent", 10.0), ("data_received", 20.0)];

    assert_eq!(
        lines(&tags, &[of_try, of_try, of_request].concat()),
        "1500,w,w/pay,,,503,http_5xx,,true,,,,,1.5,,,,\n\
         1500,w,w/pay,,,503,http_5xx,,false,7.25,,,,1.5,,20,10,\n"
    );
}

#[test]
fn a_request_of_a_script_has_its_duration_and_its_tags_as_text() {
    let tags = [("name", "=a"), ("url", "u"), ("status", "0"), ("error", "reset"), ("team", "x")];
    let values = [("http_reqs", 1.0), ("http_req_duration", 2.0), ("http_req_failed", 1.0)];

    assert_eq!(
        lines(&tags, &values).trim_end(),
        r#"1500,,"'=a",,u,,failed,reset,false,2,,,,,,,,"{""team"":""x""}""#
    );
}

#[test]
fn grpc_calls_and_cancelled_requests_get_lines_but_custom_metrics_do_not() {
    let line = |metric: &str| lines(&[("name", "a"), ("status", "0")], &[(metric, 1.0)]);

    assert_eq!(line("grpc_req_duration"), "1500,,a,,,0,ok,,false,1,,,,,,,,\n");
    assert_eq!(line("cancelled_requests"), "1500,,a,,,,cancelled,,false,,,,,,,,,\n");
    assert_eq!(line("latency"), "");
}

#[test]
fn a_worker_gives_its_request_log_a_csv_extension() {
    let output = read("all.csv.gz", &mut Variables::from_env()).unwrap();

    assert_eq!(output.extension().unwrap(), "requests.csv.gz");
}
