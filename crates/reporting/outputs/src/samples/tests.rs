use std::sync::Arc;

use hyper::HeaderMap;
use hyperscale_metrics::{
    MetricKind, SampleBatch, SampleMetric, SampleTags, SampleUnit, SampleValue,
};

use super::*;
#[cfg(feature = "slow-tests")]
use crate::samples::totals::{SERIES_MAX, Totals};

fn parse(
    out: &str,
    variables: &[(&str, &str)],
) -> (Result<SampleOutput, SettingsError>, Vec<String>) {
    let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let mut variables: Variables = variables.iter().map(own).collect();
    let (kind, argument) = out.split_once('=').unwrap();
    (SampleOutput::parse(kind, argument, &mut variables).unwrap(), variables.warnings())
}

/// A counter with one sample for each value of a tag.
fn batch(tag: &str, values: impl IntoIterator<Item = String>) -> SampleBatch {
    let mut batch = SampleBatch::new(Arc::default());
    let (kind, unit) = (MetricKind::Counter, SampleUnit::None);
    batch.metrics.push(SampleMetric { name: "m".to_owned(), kind, unit });
    for (tags, value) in values.into_iter().enumerate() {
        let mut set = SampleTags::default();
        set.tags.set(tag, value);
        batch.tags.push(set);
        batch.values.push(SampleValue { at_ns: 1_500_000_000, value: 1.0, metric: 0, tags });
    }
    batch
}

#[test]
fn an_argument_takes_precedence_over_variables() {
    let variables = [("K6_INFLUXDB_ADDR", "http://b:1/x"), ("K6_INFLUXDB_DB", "other")];
    for (out, name) in [
        ("k6-influxdb=", "k6-influxdb=http://b:1/x/write?db=other&precision=ns"),
        ("k6-influxdb=mine?precision=s", "k6-influxdb=http://b:1/x/write?db=mine&precision=s"),
        ("k6-influxdb=http://u:p@a:2", "k6-influxdb=http://a:2/write?db=other&precision=ns"),
        ("k6-csv=", "k6-csv=file.csv"),
        ("k6-json=", "k6-json=-"),
    ] {
        assert_eq!(parse(out, &variables).0.unwrap().name(), name);
    }
}

#[test]
fn a_setting_that_is_not_applied_is_reported() {
    for (out, name, value, is_refused) in [
        ("k6-csv=", "K6_CSV_TYPO", "1", false),
        ("k6-csv=", "K6_CSV_SAVE_INTERVAL", "0", true),
        ("k6-influxdb=", "K6_INFLUXDB_PASSWORD", "alone", false),
        ("k6-influxdb=", "K6_INFLUXDB_PROXY", "http://proxy", true),
        ("k6-prometheus=", "K6_PROMETHEUS_RW_SIGV4_REGION", "eu", true),
        ("k6-prometheus=", "K6_PROMETHEUS_RW_TREND_STATS", "p(101)", true),
        ("k6-prometheus=", "K6_PROMETHEUS_RW_STALE_MARKERS", "yes", true),
        ("k6-opentelemetry=", "K6_OTEL_HTTP_EXPORTER_ENDPOINT", "a:1", false),
    ] {
        let (output, warnings) = parse(out, &[(name, value)]);

        assert_eq!(output.is_err(), is_refused, "{name}");
        let message = output.err().map_or(warnings.concat(), |error| error.to_string());
        assert!(message.contains(name), "{name}");
    }
}

#[test]
fn static_labels_are_sent_as_if_they_were_tags() {
    let sent = |labels: &str, tag: &str, value: &str| {
        let output = parse("k6-prometheus=", &[("K6_PROMETHEUS_RW_LABELS", labels)]).0.unwrap();
        let mut encoder = output.format.encoder().unwrap();
        encoder.add(&batch(tag, [value.to_owned()]));
        encoder.take(0)
    };

    assert_eq!(sent("site=eu,team=replaced", "team", "shop"), sent("team=shop", "site", "eu"));
}

#[test]
fn opentelemetry_reads_the_protocol_and_the_credentials_of_k6_2() {
    let variables = [
        ("K6_OTEL_EXPORTER_PROTOCOL", "http/protobuf"),
        ("K6_OTEL_HTTP_EXPORTER_USERNAME", "a"),
        ("K6_OTEL_HTTP_EXPORTER_PASSWORD", "b"),
    ];

    let (output, warnings) = parse("k6-opentelemetry=", &variables);

    let settings = serde_json::to_string(&output.unwrap()).unwrap();
    assert!(settings.contains("/v1/metrics") && settings.contains("Basic YTpi"), "{settings}");
    assert!(warnings.is_empty(), "{warnings:?}");
}

#[test]
fn opentelemetry_takes_its_headers_from_one_variable() {
    let variables = [
        ("K6_OTEL_HEADERS", "x-key=k6"),
        ("OTEL_EXPORTER_OTLP_METRICS_HEADERS", "x-key=metrics"),
        ("OTEL_EXPORTER_OTLP_HEADERS", " x-key=Basic%20a+b==,"),
    ];

    for (first, expected) in ["k6", "metrics", "Basic a+b=="].into_iter().enumerate() {
        let (output, warnings) = parse("k6-opentelemetry=", &variables[first..]);

        let Destination::Backend(backend) = output.unwrap().destination else { panic!("a file") };
        let sent: Vec<_> = backend.headers.iter().filter(|(name, _)| name == "x-key").collect();
        assert_eq!(sent, [&("x-key".to_owned(), expected.to_owned())]);
        assert_eq!(warnings.len(), variables.len() - first - 1, "{warnings:?}");
    }
}

#[test]
fn the_text_of_tags_stays_text() {
    let written = |out, tag| {
        let mut encoder = parse(out, &[]).0.unwrap().format.encoder().unwrap();
        encoder.add(&batch(tag, ["=a \"b\",c".to_owned()]));
        let text = String::from_utf8(encoder.take(0).concat()).unwrap();
        text.lines().last().unwrap().to_owned()
    };

    assert_eq!(written("k6-influxdb=", "time"), r#"m,tag_time=\=a\ "b"\,c value=1 1500000000"#);
    assert_eq!(written("k6-influxdb=", "url"), r#"m url="=a \"b\",c",value=1 1500000000"#);
    let row = written("k6-csv=timeFormat=rfc3339_nano", "check");
    assert!(row.starts_with(r#"m,1970-01-01T00:00:01.5Z,1.000000,"'=a ""b"",c",,"#), "{row}");
}

#[cfg(feature = "slow-tests")]
#[test]
fn samples_beyond_the_limit_of_series_are_counted_and_known_series_go_on() {
    let mut totals = Totals::<()>::new();
    let mut add = |urls: std::ops::Range<usize>| {
        totals.add(&batch("url", urls.map(|url| url.to_string())), |(), _, _| {})
    };

    assert_eq!([add(0..SERIES_MAX + 3), add(0..5)], [3, 0]);
}

#[test]
fn a_collector_that_rejects_some_points_has_not_taken_the_message() {
    let classify = |body: &[u8]| {
        ResponseRules::OtlpProtobuf.classify(hyper::StatusCode::OK, &HeaderMap::new(), body)
    };

    let why = "the receiver rejected 300 data points: old".to_owned();
    assert_eq!(
        classify(b"\x0a\x08\x08\xac\x02\x12\x03old"),
        Err(crate::delivery::failure::Failure::Permanent(why))
    );
    assert_eq!([classify(b""), classify(b"\x0a\x00")], [Ok(()), Ok(())]);
}
