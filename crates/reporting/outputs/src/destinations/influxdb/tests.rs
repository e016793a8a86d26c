//! Tests the destination, the encoding, and the delivery to a mock server. The tests against a
//! real InfluxDB are in `testing/e2e/tests/e2e/receivers.rs`.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_results::{ChartPlan, ChartWindow};

use super::*;
use crate::live::windows::Windows;
use crate::tests::fixtures::{
    deliver_one_second, detailed_window, encode, http_endpoint, parse_error, plan, tagged_plan,
    window,
};

/// Returns the lines for these windows, with `JOB` in place of the job's long ID.
fn lines(plan: &ChartPlan, chart_windows: &[ChartWindow]) -> Vec<String> {
    let mut windows = Windows::new(plan);
    let batches: Vec<_> = chart_windows.iter().flat_map(|window| windows.add(window)).collect();

    let text = encode("influxdb", "http://db/load", &batches);
    text.lines().map(|line| line.replace(&plan.job.to_string(), "JOB")).collect()
}

#[test]
fn influxdb_takes_the_name_of_its_database_as_k6_writes_it() {
    for destination in ["http://db:8086/load", "http://db:8086/write?db=load"] {
        let endpoint = http_endpoint("influxdb", destination);

        assert_eq!(endpoint.url.as_str(), "http://db:8086/write?db=load&precision=ms");
    }
}

#[test]
fn the_precision_is_milliseconds_in_the_spelling_of_the_api() {
    for (destination, expected_query) in [
        ("http://db/api/v2/write?precision=ns&bucket=load", "bucket=load&precision=ms"),
        ("http://db/api/v3/write_lp?db=load&precision=second", "db=load&precision=millisecond"),
        ("http://db/api/v3/write_lp?db=load&precision=auto", "db=load&precision=millisecond"),
    ] {
        let endpoint = http_endpoint("influxdb", destination);

        assert_eq!(endpoint.url.query(), Some(expected_query));
    }
}

#[test]
fn a_url_without_a_path_gets_advice_that_hides_the_password() {
    let error = parse_error("influxdb", "http://me:s3cret@db:8086");

    assert_eq!(error, "`http://***@db:8086` has no path; write http://HOST:8086/write?db=NAME");
}

#[test]
fn steps_checks_load_and_custom_metrics_have_separate_measurements() {
    let plan = tagged_plan(&["w/a"]);
    let mut window = detailed_window(0, &[("w/a", 20)]);
    // All 20 latencies are in bucket 192, which spans 1.049 to 1.114 ms.
    window.cells[0].latency = vec![192, 20];

    let lines = lines(&plan, &[window]);

    let expected = [
        "hyperscale,test=t,run=JOB,step=w/a,datacenter=fra\\ 1,commit=a\\=b,stage=qa \
         requests=20i,failed=2i,failed_status=2i,p50=1.081,p95=1.111,p99=1.113,max=1.114",
        "hyperscale_checks,test=t,run=JOB,step=w/a,datacenter=fra\\ 1,check=is\\ ok,\
         commit=a\\=b,stage=qa passed=20i,failed=0i",
        "hyperscale_load,test=t,run=JOB,datacenter=fra\\ 1,commit=a\\=b \
         vus=5i,busy=0.250,lag=0.500,sent=20i,in_flight=0i",
        "hyperscale_metrics,test=t,run=JOB,metric=orders,commit=a\\=b,workflow=w sum=20",
        "hyperscale_metrics,test=t,run=JOB,metric=stock,commit=a\\=b,workflow=w \
         last=-2,min=-2,max=-2",
    ];
    assert_eq!(lines, expected.map(|point| format!("{point} 1800000001000")));
}

#[test]
fn late_data_overwrites_the_points_with_the_new_totals() {
    let on_time = lines(&plan(), &[window(0, 130)]);

    let corrected = lines(&plan(), &[window(0, 100), window(0, 130)]);

    assert!(corrected[0].contains(" requests=100i,"), "{corrected:?}");
    assert_eq!(corrected[on_time.len()..], on_time);
}

#[test]
fn labels_do_not_replace_built_in_or_reserved_tags() {
    let labels = ["step", "time"].map(|name| (name.to_owned(), "mine".to_owned()));
    let plan = ChartPlan { labels: labels.into(), ..plan() };

    let lines = lines(&plan, &[window(0, 1)]);

    let tags = r",step=buy/pay,datacenter=fra\ 1,label_step=mine,label_time=mine ";
    assert!(lines[0].contains(tags), "{lines:?}");
}

#[test]
fn only_delimiters_are_escaped() {
    assert_eq!(escape_tag(r#"a,b c=d\e"f"#), r#"a\,b\ c\=d\e"f"#);
}

#[test]
fn tags_that_cannot_be_escaped_stay_distinct() {
    let [newline, backslash] = ["a\n", "a\\"].map(escape_tag);

    assert!(newline.starts_with("a__"), "{newline}");
    assert!(backslash.starts_with("a__"), "{backslash}");
    assert_ne!(newline, backslash);
}

#[test]
fn points_are_posted_with_the_headers_from_the_url() {
    let server = MockServer::http(|_| Response::ok().then_close());
    let destination = format!("{}/load?header.authorization=Token%20abc", server.url());

    let delivery = deliver_one_second("influxdb", &destination);

    assert_eq!((delivery.sent, delivery.dropped), (1, 0), "{delivery:?}");
    let request = &server.requests()[0];
    assert_eq!(request.method, "POST");
    assert_eq!(request.target, "/write?db=load&precision=ms");
    assert_eq!(request.header("authorization"), Some("Token abc"));
    assert!(request.body_text().contains(" requests=10i,"), "{}", request.body_text());
}

#[test]
fn a_rejected_write_is_reported_and_not_retried() {
    let server = MockServer::http(|_| {
        Response::status("404 Not Found").body("database not found").then_close()
    });

    let delivery = deliver_one_second("influxdb", &format!("{}/load", server.url()));

    assert_eq!((delivery.sent, delivery.dropped), (0, 1));
    assert!(delivery.to_string().ends_with("404 Not Found: database not found"), "{delivery}");
    assert_eq!(server.requests().len(), 1);
}
