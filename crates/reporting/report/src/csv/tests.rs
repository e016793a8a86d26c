use super::*;
use crate::sample;

#[test]
fn every_row_has_as_many_fields_as_the_header_and_counts_add_up() {
    let result = sample::result();

    let text = csv(&result);

    let mut reader = ::csv::Reader::from_reader(text.as_bytes());
    let requests = reader.headers().unwrap().iter().position(|name| name == "requests").unwrap();
    let mut total = 0;
    // The reader rejects a row with another number of fields.
    for row in reader.records().map(Result::unwrap) {
        total += row[requests].parse::<u64>().unwrap_or(0); // Metrics have none.
    }
    assert_eq!(total, result.summary.totals.requests);
}

#[test]
fn several_datacenters_have_rows_of_their_own_behind_all_others() {
    let mut result = sample::result();
    let before = csv(&result);
    let cell = |datacenter, requests| ChartStep {
        cancelled: None,
        sent: None,
        step: "browse/list".to_owned(),
        datacenter,
        requests,
        planned: None,
        time_ms: 10.0,
        longest_ms: 7.5,
        failed: Outcome::ALL.iter().filter(|o| o.is_failure()).map(|_| 0).collect(),
        latency: vec![90, 4],
        is_one_way: false,
        checks: BTreeMap::new(),
    };
    let share = |name: &str| hyperscale_results::Share { name: name.to_owned(), share: 0.5 };
    result.charts = hyperscale_results::Charts {
        datacenters: vec![share("eu"), share("us")],
        windows: vec![hyperscale_results::ChartWindow {
            old_build: Vec::new(),
            at_ms: 0,
            length_ms: 1_000,
            load: 1.0,
            datacenters: vec![None, None],
            cells: vec![cell(0, 4), cell(1, 5), cell(1, 0)],
            metrics: Vec::new(),
        }],
    };

    let text = csv(&result);

    let rows: Vec<&str> = text.strip_prefix(&before).unwrap().lines().collect();
    let columns = before.lines().next().unwrap().split(',').count();
    assert_eq!(rows.len(), 2, "{rows:?}");
    assert!(rows[0].contains(",browse/list{datacenter=eu},4,0,4,,,,4,,2500,"), "{rows:?}");
    assert!(rows[1].contains(",browse/list{datacenter=us},5,0,5,"), "{rows:?}");
    assert!(rows.iter().all(|row| row.split(',').count() == columns), "{rows:?}");
}

#[test]
fn no_aggregate_of_any_kind_is_left_out() {
    use hyperscale_metrics::MetricKind::{Counter, Distribution, Gauge, Rate};
    for kind in [Counter, Gauge, Rate, Distribution] {
        assert!(kind.aggregates().iter().all(|(name, _)| AGGREGATES.contains(name)));
    }
}

#[test]
fn names_cannot_break_a_row_nor_become_a_formula() {
    assert_eq!(csv_field("a,\"b\""), "\"a,\"\"b\"\"\"");
    assert_eq!(csv_field("=cmd()"), "\"'=cmd()\"");
    assert_eq!(csv_field("browse/list"), "browse/list");
}
