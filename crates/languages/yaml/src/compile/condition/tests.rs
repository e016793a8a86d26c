use super::*;

#[test]
fn conditions_parse_into_metric_aggregate_and_value() {
    let metric = |name: &str, kind, unit| Metric { name: name.to_owned(), kind, unit };
    let own = [
        metric("cart", MetricKind::Distribution, Unit::named("EUR")),
        metric("sold", MetricKind::Counter, Unit::NONE),
        metric("queue", MetricKind::Gauge, Unit::NONE),
        metric("job", MetricKind::Distribution, Unit::named("ms")),
        metric("file", MetricKind::Gauge, Unit::named("KiB")),
    ];
    let rows = [
        ("latency.p95 < 300ms", "latency Percentile(95.0) Less 0.3 seconds"),
        ("latency.med<=1.5s", "latency Percentile(50.0) LessEqual 1.5 seconds"),
        ("lag.p99.999 < 5ms", "lag Percentile(99.999) Less 0.005 seconds"),
        ("tls.sd != 0", "tls Deviation NotEqual 0 seconds"),
        ("failed < 1%", "failed Share Less 0.01 share"),
        ("failed.count == 0", "failed Count Equal 0 "),
        ("checks >= 99.5%", "checks Share GreaterEqual 0.995 share"),
        ("requests.rate > 900/s", "requests Rate Greater 900 /s"),
        ("requests > 1_000", "requests Count Greater 1000 "),
        ("bytes_in.rate > 5MB/s", "bytes_in Rate Greater 5000000 bytes/s"),
        ("bytes_out < 1GiB", "bytes_out Count Less 1073741824 bytes"),
        ("dropped == 0", "dropped Count Equal 0 "),
        ("vus > 5", "vus Last Greater 5 "),
        ("cart.avg > 12.5", "cart Mean Greater 12.5 EUR"),
        ("sold.rate > 30/m", "sold Rate Greater 0.5 /s"),
        ("job.p95 < 2s", "job Percentile(95.0) Less 2000 ms"),
        ("job.p95 < 300", "job Percentile(95.0) Less 300 ms"),
        ("file < 2MiB", "file Last Less 2048 KiB"),
        ("iteration_duration.max < 2s", "iteration_duration Max Less 2 seconds"),
        ("queue < 8", "queue Last Less 8 "),
    ];
    for (text, wanted) in rows {
        let condition = parse(text, &own, hyperscale_protocols::ALL, &|_| false).unwrap();
        let Condition { subject, aggregate, op, value, unit, .. } = condition;
        assert_eq!(
            format!("{} {aggregate:?} {op:?} {value} {unit}", subject.name),
            wanted,
            "{text}"
        );
    }
}

#[test]
fn filters_follow_the_metric_in_braces() {
    let pairs = |text: &str| {
        parse(text, &[], hyperscale_protocols::ALL, &|_| false).map(|condition| condition.filters)
    };

    let found = pairs("latency.p95{step=shop/pay, region: eu} < 300ms").unwrap();
    assert_eq!(
        found,
        [("step", "shop/pay"), ("region", "eu")].map(|(a, b)| (a.to_owned(), b.to_owned()))
    );
    let found = pairs("requests{status:!404}.rate > 1/s").unwrap();
    assert_eq!(found, [("status".to_owned(), "!404".to_owned())]);
    assert!(pairs("latency.p95{step < 1s").unwrap_err().message.contains("closing brace"));
    assert!(pairs("latency.p95{step} < 1s").unwrap_err().message.contains("invalid filter"));
}

#[test]
fn mistakes_are_named() {
    let rows = [
        ("latency < 300ms", "needs an aggregate"),
        ("latency.p95 < 300", "needs a unit"),
        ("latency.mean < 1s", "did you mean `avg`?"),
        ("latency.p100 < 1s", "p99.999"),
        ("latncy.p95 < 1s", "did you mean `latency`?"),
        ("failed < 0.01", "needs a unit"),
        ("failed.rate < 1/s", "known: share, count"),
        ("vus.max < 1", "does not have aggregates"),
        ("requests.rate > 900", "needs a unit"),
        ("latency.p95 = 1s", "is not a comparison"),
        ("latency.p95 <", "missing"),
        ("latency.p95", "invalid threshold"),
        ("http_req_duration < 1s", "did you mean `latency`?"),
        ("requests > many", "expected a number"),
        ("", "invalid threshold"),
    ];
    for (text, wanted) in rows {
        let error = parse(text, &[], hyperscale_protocols::ALL, &|_| false).unwrap_err();
        let all = Note::joined(&error.message, &error.notes);
        assert!(all.contains(wanted), "{text}: {all}");
    }
}
