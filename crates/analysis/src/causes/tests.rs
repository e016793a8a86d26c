//! Tests of causes, on a ramp whose latency rises at second 15.

use std::time::Duration;

use hyperscale_metrics::{Reading, StatementCost};

use super::*;
use crate::compare::{ComparedRun, compare};
use crate::incidents::tests::series_of;
use crate::sample;

const SECONDS: u64 = 30;
const ONSET: u64 = 15;
const UPDATE: &str = "UPDATE stock SET count = ? WHERE id = ?";

/// The readings of a run.
#[derive(Default)]
struct Servers(Scraped);

impl Servers {
    fn with(mut self, server: &str, measure: Measure, value: impl Fn(u64) -> f64) -> Self {
        let software = Some(if server == "host" { "host" } else { "JVM" }.to_owned());
        self.0.add(&Reading::Server { server: server.to_owned(), software, source: None });
        for second in 0..SECONDS {
            self.0.add(&Reading::of_measure(server, Measure::Up, during(second), 1.0));
            self.0.add(&Reading::of_measure(server, measure, during(second), value(second)));
        }
        self
    }

    fn with_statement(self, text: &str, cost: impl Fn(u64) -> StatementCost) -> Self {
        let mut servers = self.with("db", Measure::Connections, |_| 5.0);
        for second in 0..SECONDS {
            let (server, text) = ("db".to_owned(), text.to_owned());
            servers.0.add(&Reading::Statement {
                server,
                text,
                during: during(second),
                cost: cost(second),
            });
        }
        servers
    }

    /// A run whose requests double until the onset, and then take a second instead of 50 ms.
    fn overloaded(&self) -> JobResult {
        self.run(|second| if second < ONSET { (20 + 20 * second / ONSET, 50) } else { (40, 1_000) })
    }

    fn healthy(&self) -> JobResult {
        self.run(|_| (40, 50))
    }

    /// `load` gives the requests and their milliseconds in each second. An iteration has one request.
    fn run(&self, load: impl Fn(u64) -> (u64, u64)) -> JobResult {
        let mut series = series_of(SECONDS, |second| {
            let (requests, ms) = load(second);
            vec![(0, usize::try_from(requests).unwrap(), vec![("", ms)])]
        });
        series.iter_mut().for_each(|point| point.stats.iterations = point.stats.requests());

        let mut result = JobResult { series: series.clone(), ..sample::result() };
        result.summary.stages.clear();
        result.summary.totals.requests = 40 * SECONDS;
        result.summary.steps.iter_mut().for_each(|step| step.totals.requests = 40 * SECONDS);
        crate::add_analysis(&mut result, &series, &[], &self.0);
        result
    }
}

fn during(second: u64) -> (Duration, Duration) {
    [second, second + 1].map(Duration::from_secs).into()
}

fn step(before: f64, after: f64) -> impl Fn(u64) -> f64 {
    move |second| if second < ONSET { before } else { after }
}

fn calls(calls: f64, seconds_each: f64) -> StatementCost {
    StatementCost { calls, seconds: calls * seconds_each, rows: calls, ..StatementCost::default() }
}

fn kinds(result: &JobResult) -> Vec<(CauseKind, &str)> {
    result.summary.causes.iter().map(|cause| (cause.kind, cause.subject.as_str())).collect()
}

#[test]
fn a_pool_that_the_load_has_filled_is_the_first_finding() {
    let servers = Servers::default()
        .with("app", Measure::Pool, step(0.5, 1.0))
        .with("app", Measure::PoolWaiting, step(0.0, 38.0))
        .with("app", Measure::Workers, step(0.05, 1.0));

    let summary = servers.overloaded().summary;

    let expected = "From +00:15, the connection pool of `app` (JVM) was exhausted: its usage went from 50 % \
                    to 100 %, and 38 requests waited for it on average.";
    assert!(summary.key_findings[0].ends_with(expected), "{:?}", summary.key_findings);
    assert_eq!(summary.causes.len(), 1);
}

#[test]
fn a_resource_is_dated_by_its_own_values() {
    let servers =
        Servers::default().with("host", Measure::Cpu, |second| if second < 9 { 0.4 } else { 1.0 });

    let causes = servers.overloaded().summary.causes;

    assert!(causes[0].text.starts_with("From +00:09, the CPU of `host`"), "{causes:?}");
}

#[test]
fn a_cpu_that_is_always_full_does_not_explain_a_slowdown_under_a_steady_load() {
    let servers = Servers::default().with("host", Measure::Cpu, |_| 1.0);

    let result = servers.run(|second| (40, if second < ONSET { 50 } else { 1_000 }));

    assert_eq!(kinds(&result), []);
}

#[test]
fn a_pool_that_fills_up_behind_something_unseen_is_not_blamed() {
    let servers = Servers::default().with("app", Measure::Pool, step(0.1, 1.0));

    assert_eq!(kinds(&servers.overloaded()), []);
}

#[test]
fn a_lock_is_named_instead_of_the_pool_that_waits_for_it() {
    let waiting = step(0.0, 9.0);
    let servers = Servers::default()
        .with("app", Measure::Pool, step(0.5, 1.0))
        .with("db", Measure::LockWaits, &waiting)
        .with_statement("SELECT ?", |_| calls(40.0, 0.3))
        .with_statement(UPDATE, |second| StatementCost {
            waiting_seconds: waiting(second),
            ..calls(40.0, 0.1)
        });

    assert_eq!(kinds(&servers.overloaded()), [(CauseKind::Lock, UPDATE)]);
}

#[test]
fn a_statement_that_slows_down_comes_before_the_cpu_that_it_fills() {
    let servers = Servers::default()
        .with("host", Measure::Cpu, step(0.5, 1.0))
        .with_statement("SELECT pg_sleep(?)", |_| calls(40.0, 0.5))
        .with_statement(UPDATE, |second| calls(40.0, step(0.02, 0.4)(second)));

    let expected = [(CauseKind::SlowStatement, UPDATE), (CauseKind::Resource, "server_cpu")];
    assert_eq!(kinds(&servers.overloaded()), expected);
}

#[test]
fn a_cpu_that_was_already_full_at_half_the_load_is_not_blamed() {
    let servers = Servers::default().with("host", Measure::Cpu, |_| 1.0);

    assert_eq!(kinds(&servers.overloaded()), []);
}

#[test]
fn without_a_rise_a_wasteful_statement_comes_before_a_full_cpu() {
    let servers = Servers::default()
        .with("host", Measure::Cpu, |_| 1.0)
        .with_statement(UPDATE, |_| calls(1_000.0, 0.001));

    let result = servers.healthy();

    let expected = [(CauseKind::RepeatedStatement, UPDATE), (CauseKind::Resource, "server_cpu")];
    assert_eq!(kinds(&result), expected);
    let text = "During the test, the CPU of `host` was at its limit: its usage was 100 %.";
    assert_eq!(result.summary.causes[1].text, text);
}

#[test]
fn requests_queue_in_front_of_an_application_only_if_it_is_as_fast_as_before() {
    let application = |seconds_after: f64| {
        Servers::default().with("app", Measure::RequestTime, step(0.05, seconds_after)).with(
            "app",
            Measure::RequestsActive,
            step(1.0, 40.0 * seconds_after),
        )
    };

    assert_eq!(kinds(&application(0.05).overloaded()), [(CauseKind::Queue, "server_request_time")]);
    assert_eq!(kinds(&application(1.0).overloaded()), []);
}

#[test]
fn needless_work_is_a_finding_even_while_the_target_is_fast() {
    let (scan, lookup, repeated) =
        ("SELECT a FROM t WHERE b = ?", "SELECT a FROM u", "SELECT c FROM v");
    let servers = Servers::default()
        .with_statement(scan, |_| StatementCost { pages_read: 40.0 * 1_800.0, ..calls(40.0, 0.01) })
        .with_statement(lookup, |_| StatementCost {
            pages_read: 3e4,
            rows: 3e4,
            ..calls(40.0, 0.02)
        })
        .with_statement(repeated, |_| calls(800.0, 0.001))
        .with_statement("COMMIT", |_| calls(900.0, 0.001));

    let expected = [(CauseKind::RepeatedStatement, repeated), (CauseKind::Scan, scan)];
    assert_eq!(kinds(&servers.healthy()), expected);
}

#[test]
fn only_memory_that_keeps_growing_is_a_leak() {
    let is_leak = |megabytes: fn(f64) -> f64| {
        let servers = Servers::default()
            .with("app", Measure::Memory, |second| megabytes(second as f64) * 1e6);
        kinds(&servers.healthy()) == [(CauseKind::Leak, "server_memory")]
    };

    assert!(is_leak(|second| 100.0 + 12.0 * second));
    assert!(!is_leak(|second| 100.0 + 30.0 * second.min(12.0)), "it levels off");
    assert!(!is_leak(|second| 100.0 + 40.0 * (second % 7.0)), "it is collected");
    assert!(!is_leak(|second| if second < 15.0 { 100.0 } else { 500.0 }), "it grows once");
}

#[test]
fn a_leak_or_a_loop_of_queries_is_worse_than_its_baseline_at_the_same_latency() {
    let build = |leak: f64, queries: f64| {
        let servers =
            Servers::default().with("app", Measure::Memory, |second| 1e8 + leak * second as f64);
        servers.with_statement(UPDATE, |_| calls(40.0 * queries, 1e-4)).healthy()
    };
    let baseline = build(0.0, 1.0);
    let changes = |run: JobResult| {
        let comparison = compare(
            ComparedRun::Summary(&baseline.summary),
            ComparedRun::Summary(&run.summary),
            None,
            &[],
        );
        let worse = comparison.changes.into_iter().filter(|change| change.is_regression());
        worse.map(|change| hyperscale_wording::change_text(&change)).collect::<Vec<_>>()
    };

    assert_eq!(changes(build(0.0, 2.0)), [""; 0]);
    assert_eq!(
        changes(build(12e6, 1.0)),
        ["memory growth in `app` (JVM) rose from 0 B to 332 MiB"]
    );
    assert_eq!(
        changes(build(0.0, 21.0)),
        [format!("calls per iteration for `{UPDATE}` rose from 1 to 21 (+2000 %)")]
    );
}

#[test]
fn the_holder_of_a_lock_is_named_before_its_waiters() {
    let waiting = step(0.0, 9.0);
    let servers = Servers::default()
        .with("db", Measure::LockWaits, &waiting)
        .with_statement(UPDATE, |second| StatementCost {
            waiting_seconds: waiting(second),
            ..calls(40.0, 0.1)
        })
        .with_statement("LOCK TABLE stock", |second| StatementCost {
            blocking_seconds: waiting(second),
            idle_blocking_seconds: waiting(second),
            ..StatementCost::default()
        });

    let causes = servers.overloaded().summary.causes;

    let expected = format!(
        "From +00:15, a session of `db` (JVM) held locks while it was idle after `LOCK TABLE stock`. \
         9 sessions waited for locks on average, mostly in `{UPDATE}`."
    );
    assert_eq!(causes[0].text, expected);
}

#[test]
fn the_locks_that_an_exporter_sees_in_other_databases_are_not_blamed() {
    let servers = Servers::default()
        .with("exporter", Measure::LockWaits, step(0.0, 9.0))
        .with("db", Measure::BusySessions, |_| 0.0)
        .with("db", Measure::LockWaits, |_| 0.0);

    assert_eq!(kinds(&servers.overloaded()), []);
}

#[test]
fn sessions_that_stay_at_one_number_reveal_a_pool() {
    let causes = |sessions: &dyn Fn(u64) -> f64| {
        let servers = Servers::default().with("db", Measure::BusySessions, sessions);
        servers.with("db", Measure::IdleTransactions, sessions).overloaded().summary.causes
    };

    let capped = causes(&step(1.0, 2.0));

    assert!(
        capped[0].text.contains("only 2 sessions of `db` (JVM) at once, and left them idle"),
        "{capped:?}"
    );
    assert_eq!(
        causes(&|second| if second % 3 == 0 || second < ONSET { 1.0 } else { 2.0 }).len(),
        1
    );
    assert_eq!(causes(&|second| f64::from(second % 3 > 0)), [], "one session is often in use");
    assert_eq!(causes(&|_| 1.0), [], "a job's transaction is always open");
    assert_eq!(causes(&step(1.0, 20.0)), [], "something else holds them");
    assert_eq!(causes(&|second| second as f64), [], "they keep growing");
}

#[test]
fn needless_work_that_costs_no_time_is_not_accused() {
    let scan = |seconds| StatementCost { pages_read: 40.0 * 238.0, ..calls(40.0, seconds) };
    let accused = |cost: StatementCost, latency_ms| {
        let result = Servers::default().with_statement(UPDATE, |_| cost).run(|_| (40, latency_ms));
        result.summary.causes.first().map(|cause| cause.kind)
    };

    assert_eq!(
        [0.02, 0.000_5].map(|seconds| accused(scan(seconds), 50)),
        [Some(CauseKind::Scan), None]
    );
    let repeated = calls(40.0 * 12.0, 0.000_08);
    assert_eq!(
        [20, 1_000].map(|ms| accused(repeated, ms)),
        [Some(CauseKind::RepeatedStatement), None]
    );
}

#[test]
fn without_a_cause_the_findings_say_what_was_not_observed() {
    let findings = |cpu| {
        Servers::default().with("host", Measure::Cpu, step(0.1, cpu)).overloaded().summary.findings
    };

    let (idle, full) = (findings(0.1), findings(1.0));

    assert!(idle[1].contains("Not observed: the application's CPU, its workers, "), "{idle:?}");
    assert_eq!(full.len(), 1);
}
