use super::*;
use crate::{Aggregate, BuiltIn, Comparison, Threshold};

fn during(from: u64, to: u64) -> Period {
    [from, to].map(|seconds| Duration::from_millis(seconds * 1_000 + 7)).into()
}

fn reading(server: &str, series: &str, second: u64, value: f64) -> Reading {
    let (server, series) = (server.to_owned(), series.to_owned());
    let is_chosen = !series.starts_with("other");
    Reading::Value { server, series, during: during(second, second + 1), value, is_chosen }
}

/// Adds a scrape for each second. It has failed if `memory` gives no value.
fn scrape(scraped: &mut Scraped, server: &str, seconds: u64, memory: impl Fn(u64) -> Option<u64>) {
    for second in 0..seconds {
        let memory = memory(second).map(|bytes| f64::from(u32::try_from(bytes).unwrap()));
        scraped.add(&reading(server, "server_up", second, f64::from(u8::from(memory.is_some()))));
        if let Some(memory) = memory {
            scraped.add(&reading(server, "server_memory", second, memory));
        }
    }
}

fn below(aggregate: Aggregate, limit: f64, servers: &[&str]) -> Threshold {
    let mut threshold = Threshold::of(BuiltIn::Vus, aggregate, Comparison::Less, limit, "");
    threshold.metric = "server_memory".to_owned();
    threshold.filter.server = Some(servers.iter().map(|name| (*name).to_owned()).collect());
    threshold
}

fn evaluate(scraped: &Scraped, threshold: &Threshold, seconds: u64) -> ServerResult {
    let endpoints: Vec<String> = scraped.servers.keys().cloned().collect();
    scraped.values().unwrap().evaluate(threshold, &endpoints, 0..seconds * 1_000)
}

#[test]
fn a_value_fills_its_time_and_leaves_other_times_empty() {
    let mut scraped = Scraped::default();

    for (second, value) in [(0, 5.0), (1, 5.0), (3, 7.0)] {
        scraped.add(&reading("app", "a", second, value));
    }

    assert_eq!(scraped.values().unwrap().series["a"], [Some(5.0), Some(5.0), None, Some(7.0)]);
}

#[test]
fn the_same_series_of_two_servers_stays_apart() {
    let mut scraped = Scraped::default();

    scraped.add(&reading("a", r#"rate(busy{pool="x"})"#, 0, 20.0));
    scraped.add(&reading("b", r#"rate(busy{pool="x"})"#, 0, 0.0));
    scraped.add(&reading("b", "queue", 0, 3.0));

    let series: Vec<_> = scraped.values().unwrap().series.into_iter().collect();
    let expected = [
        ("queue", 3.0),
        (r#"rate(busy{instance="a",pool="x"})"#, 20.0),
        (r#"rate(busy{instance="b",pool="x"})"#, 0.0),
    ];
    assert_eq!(series, expected.map(|(name, value)| (name.to_owned(), vec![Some(value)])));
}

#[test]
fn other_series_never_displace_a_chosen_one() {
    let mut scraped = Scraped::default();

    (0..2_000).for_each(|number| scraped.add(&reading("a", &format!("other{number}"), 0, 1.0)));
    scraped.add(&reading("b", "wanted", 0, 1.0));

    let series = scraped.values().unwrap().series;
    assert_eq!(series.len(), OTHER_SERIES_MAX + 1);
    assert!(series.contains_key("wanted"));
    assert!(scraped.problems().next().unwrap().starts_with("only 300 other series"));
}

#[test]
fn a_long_job_keeps_means_and_its_peak_also_in_a_checkpoint() {
    let mut scraped = Scraped::default();
    scrape(&mut scraped, "app", 900, |second| Some(if second == 5 { 4_000 } else { second }));

    let restored: Scraped =
        serde_json::from_str(&serde_json::to_string(&scraped).unwrap()).unwrap();

    let metrics = restored.values().unwrap();
    let memory = metrics.servers[0].measured(Measure::Memory).next().unwrap();
    assert_eq!((metrics.step_ms, memory.values.len(), memory.values[0]), (4_000, 225, Some(1.5)));
    let value = |aggregate| evaluate(&restored, &below(aggregate, 1e9, &[]), 900).result.value;
    assert_eq!([Aggregate::Max, Aggregate::Last].map(value), [Some(4_000.0), Some(899.0)]);
}

#[test]
fn a_threshold_must_pass_on_each_server_that_it_selects() {
    let mut scraped = Scraped::default();
    scrape(&mut scraped, "full", 20, |_| Some(900));
    scrape(&mut scraped, "idle", 20, |_| Some(100));

    let on_both = evaluate(&scraped, &below(Aggregate::Mean, 600.0, &[]), 20).result;
    let on_idle = evaluate(&scraped, &below(Aggregate::Mean, 600.0, &["id*"]), 20).result;

    assert_eq!((on_both.passes, on_both.value), (false, Some(900.0)));
    assert_eq!((on_idle.passes, on_idle.value), (true, Some(100.0)));
}

#[test]
fn growth_ignores_a_peak_at_the_end() {
    let mut scraped = Scraped::default();
    scrape(&mut scraped, "app", 31, |second| Some(if second == 30 { 9_000 } else { 10 * second }));

    let growth = evaluate(&scraped, &below(Aggregate::Growth, 100.0, &[]), 31).result;

    assert_eq!((growth.passes, growth.value), (false, Some(300.0)));
}

#[test]
fn a_single_jump_is_no_more_growth_than_its_height() {
    for (before, after, expected) in [(100, 400, 300.0), (400, 100, -300.0)] {
        let mut scraped = Scraped::default();
        scrape(&mut scraped, "app", 31, |second| Some(if second < 15 { before } else { after }));

        let growth = evaluate(&scraped, &below(Aggregate::Growth, 350.0, &[]), 31).result;

        assert_eq!((growth.passes, growth.value), (true, Some(expected)));
    }
}

#[test]
fn failed_scrapes_leave_a_threshold_open_unless_it_has_already_failed() {
    let mut scraped = Scraped::default();
    scrape(&mut scraped, "app", 20, |second| (second < 10).then_some(500));
    let doubt = |aggregate, limit| evaluate(&scraped, &below(aggregate, limit, &[]), 20).doubt;

    let half = Some(ServerDoubt::FailedScrapes { server: "app".to_owned(), percent: 50 });
    assert_eq!(doubt(Aggregate::Max, 600.0), half);
    assert_eq!(doubt(Aggregate::Mean, 400.0), half);
    assert_eq!(doubt(Aggregate::Max, 400.0), None);
}

#[test]
fn a_server_that_never_responds_leaves_a_threshold_open_unless_it_is_not_selected() {
    let mut scraped = Scraped::default();
    scrape(&mut scraped, "app", 20, |_| Some(500));
    scrape(&mut scraped, "down", 20, |_| None);
    let doubt = |servers| evaluate(&scraped, &below(Aggregate::Max, 600.0, servers), 20).doubt;

    assert!(matches!(doubt(&[]), Some(ServerDoubt::FailedScrapes { percent: 100, .. })));
    assert_eq!(doubt(&["app"]), None);
    assert_eq!(doubt(&["typo"]), Some(ServerDoubt::NoValues("server_memory".to_owned())));
}

#[test]
fn a_statement_counts_once_if_two_workers_read_its_database() {
    let mut scraped = Scraped::default();

    for second in (0..600).step_by(2) {
        let cost = StatementCost { calls: 6.0, ..StatementCost::default() };
        let (server, text) = ("db".to_owned(), "SELECT ?".to_owned());
        let reading = Reading::Statement { server, text, during: during(second, second + 2), cost };
        (0..2).for_each(|_| scraped.add(&reading));
    }

    let totals: Vec<_> = scraped.statements("db", 0..usize::MAX).collect();
    assert_eq!((totals.len(), totals[0].1.calls), (1, 1_800.0));
}

#[test]
fn a_label_is_found_behind_a_value_that_looks_like_it() {
    let labels = r#"{path="a\",mode=\"x\\", mode="idle"}"#;

    assert_eq!(label_value(labels, "mode"), Some("idle"));
    assert_eq!(label_value(labels, "cpu"), None);
}

/// A pod that Prometheus samples every `pace` seconds. It exists while `memory` gives a value.
fn sampled(scraped: &mut Scraped, server: &str, pace: u64, memory: impl Fn(u64) -> Option<f64>) {
    let source = Some("prometheus".to_owned());
    scraped.add(&Reading::Server { server: server.to_owned(), software: None, source });
    scraped.add(&Reading::Pace { server: server.to_owned(), every: Duration::from_secs(pace) });
    for second in 0..60 {
        scraped.add(&reading("prometheus", "server_up", second, 1.0));
        if let Some(memory) = memory(second) {
            scraped.add(&reading(server, "server_up", second, 1.0));
            scraped.add(&reading(server, "server_memory", second, memory));
        }
    }
}

fn doubt_of(scraped: &Scraped, threshold: &Threshold) -> Option<ServerDoubt> {
    scraped.values().unwrap().evaluate(threshold, &["prometheus".to_owned()], 0..60_000).doubt
}

#[test]
fn a_series_that_ends_early_is_missing_although_its_server_responds() {
    let mut scraped = Scraped::default();
    for second in 0..60 {
        scraped.add(&reading("prometheus", "server_up", second, 1.0));
        let queues = [("steady", true), ("late", second >= 30), ("lost", second < 28)];
        for (queue, _) in queues.into_iter().filter(|(_, is_present)| *is_present) {
            scraped.add(&reading(
                "prometheus",
                &format!("waiting{{queue=\"{queue}\"}}"),
                second,
                0.0,
            ));
        }
    }
    let doubt = |queue: &str| {
        let mut threshold =
            Threshold { metric: "waiting".to_owned(), ..below(Aggregate::Max, 100.0, &[]) };
        threshold.filter.tags.insert("queue".to_owned(), vec![queue.to_owned()]);
        doubt_of(&scraped, &threshold).map(|doubt| doubt.to_string())
    };

    let lost = r#"`waiting{queue="lost"}` of `prometheus` was not measured for 50 % of the time"#;
    assert_eq!(["steady", "late", "*"].map(doubt), [None, None, Some(lost.to_owned())]);
}

#[test]
fn a_pod_may_end_only_if_another_one_remains() {
    let mut scraped = Scraped::default();
    sampled(&mut scraped, "old", 5, |second| (second < 30).then_some(1.0));
    sampled(&mut scraped, "app@new", 5, |second| (second >= 25).then_some(1.0));
    let doubt = |servers| doubt_of(&scraped, &below(Aggregate::Max, 100.0, servers));

    assert_eq!([doubt(&[]), doubt(&["old", "new"])], [None, None]);
    assert!(matches!(doubt(&["old"]), Some(ServerDoubt::FailedScrapes { .. })));
}

#[test]
fn samples_that_reach_beyond_the_load_let_no_threshold_pass() {
    let doubt = |pace, aggregate, limit| {
        let mut scraped = Scraped::default();
        // The first and the last rate include idle time, so the mean is 87.5.
        sampled(&mut scraped, "app", pace, |second| {
            Some(if (7..52).contains(&second) { 100.0 } else { 50.0 })
        });
        doubt_of(&scraped, &below(aggregate, limit, &[]))
    };

    assert_eq!(doubt(15, Aggregate::Mean, 110.0), None);
    assert_eq!(doubt(15, Aggregate::Mean, 90.0), Some(ServerDoubt::Diluted("app".to_owned())));
    assert!(matches!(
        doubt(60, Aggregate::Max, 110.0),
        Some(ServerDoubt::TooShort { seconds: 60, .. })
    ));
    assert_eq!(doubt(60, Aggregate::Max, 90.0), None, "one sample is enough to fail");
}

#[test]
fn a_stored_cost_keeps_what_it_has_blocked() {
    let plain = StatementCost { calls: 2.0, waiting_seconds: 1.0, ..StatementCost::default() };
    let blocking = StatementCost { blocking_seconds: 3.0, idle_blocking_seconds: 1.0, ..plain };

    let stored = serde_json::to_string(&[plain, blocking]).unwrap();

    assert!(stored.starts_with("[[2.0,0.0,0.0,0.0,0.0,1.0],"), "{stored}");
    assert_eq!(serde_json::from_str::<[StatementCost; 2]>(&stored).unwrap(), [plain, blocking]);
}
