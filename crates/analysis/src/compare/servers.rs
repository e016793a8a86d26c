//! Compares what the servers of two runs have spent: memory, CPU time, and the work of statements.
//!
//! Counts do not depend on the machine, so a clear change in one is real on its own. Times do. They
//! count only if the latency has changed in the same direction, and then say where it did.

use hyperscale_metrics::{Measure, Unit};
use hyperscale_results::{
    CauseKind, Change, ServerMetric, ServerSummary, StatementSummary, Summary, statement_in_words,
};

/// The change of a quantity is clear if it exceeds both a factor and a difference.
#[derive(Clone, Copy)]
struct Margin {
    factor: f64,
    difference: f64,
}

const CALLS: Margin = Margin { factor: 2.0, difference: 4.0 };
const ROWS_READ: Margin = Margin { factor: 5.0, difference: 2_000.0 };
const PAGES_READ: Margin = Margin { factor: 5.0, difference: 200.0 };
const MEMORY_GROWTH: Margin = Margin { factor: 2.0, difference: 20e6 };
/// For the time of a statement in each iteration, and for the CPU time of a request.
const STATEMENT_TIME: Margin = Margin { factor: 1.2, difference: 2e-3 };
const CPU_TIME: Margin = Margin { factor: 1.3, difference: 2e-4 };
/// A rarer statement is probably a background job, and not a part of the test's requests.
const CALLS_PER_ITERATION_MIN: f64 = 0.05;

/// The clear changes of the servers that both runs have observed. `others` are the changes of the
/// test's own metrics.
pub(super) fn server_changes([old, new]: [&Summary; 2], others: &[Change]) -> Vec<Change> {
    let is_confirmed = |change: &Change| {
        let mut times = others.iter().filter(|other| other.unit == Unit::SECONDS);
        change.unit != Unit::SECONDS
            || times.any(|other| other.is_real && other.is_worse == change.is_worse)
    };

    let mut changes = Vec::new();
    for server in &new.servers {
        let Some(earlier) = counterpart(server, new, old) else { continue };
        changes.extend(statement_changes([earlier, server]));
        changes.extend(resource_changes([old, new], [earlier, server]));
    }
    changes.retain(is_confirmed);
    changes
}

/// The same server in the other run. Its address may differ, if each run has only one of its kind.
fn counterpart<'a>(
    server: &ServerSummary,
    own: &Summary,
    other: &'a Summary,
) -> Option<&'a ServerSummary> {
    let is_alike = |candidate: &&ServerSummary| {
        candidate.software == server.software
            && candidate.statements.is_empty() == server.statements.is_empty()
    };
    let alike: Vec<_> = other.servers.iter().filter(is_alike).collect();
    let is_unique = alike.len() == 1 && own.servers.iter().filter(is_alike).count() == 1;
    alike.into_iter().find(|candidate| is_unique || candidate.name == server.name)
}

fn change(name: String, unit: Unit, [before, after]: [f64; 2], margin: Margin) -> Option<Change> {
    let (low, high) = (before.min(after), before.max(after));
    (high > low * margin.factor && high > low + margin.difference).then_some(Change {
        name,
        unit,
        before,
        after,
        noise: margin.factor - 1.0,
        is_real: true,
        is_worse: after > before,
        is_uncertain: false,
        is_suspect: false,
        interval: None,
    })
}

/// At most one change for each statement: the one that explains the others.
fn statement_changes([old, new]: [&ServerSummary; 2]) -> Vec<Change> {
    let mut changes = Vec::new();
    for statement in &new.statements {
        let earlier = old.statements.iter().find(|earlier| earlier.text == statement.text);
        let calls = |statement: &StatementSummary| statement.calls_per_iteration.unwrap_or(0.0);
        if calls(statement) < CALLS_PER_ITERATION_MIN {
            continue;
        }

        let text = statement_in_words(&statement.text);
        let values = |value: &dyn Fn(&StatementSummary) -> f64| {
            [earlier.map_or(0.0, value), value(statement)]
        };
        let tenths = |statement: &StatementSummary| (calls(statement) * 10.0).round() / 10.0;
        let more_calls =
            change(format!("calls per iteration for {text}"), Unit::NONE, values(&tenths), CALLS);

        let (_, unit) = statement.read_per_call();
        let margin = if statement.pages_read > 0.0 { PAGES_READ } else { ROWS_READ };
        let read = values(&|statement| statement.read_per_call().0.round());
        let more_reads =
            change(format!("{unit}s read per call for {text}"), Unit::NONE, read, margin);

        let seconds = values(&|statement| calls(statement) * statement.mean_seconds());
        let more_time =
            change(format!("time per iteration in {text}"), Unit::SECONDS, seconds, STATEMENT_TIME);
        changes.extend(more_calls.or(more_reads.filter(|_| earlier.is_some())).or(more_time));
    }
    changes
}

#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn resource_changes(runs: [&Summary; 2], [old, new]: [&ServerSummary; 2]) -> Vec<Change> {
    let mut changes = Vec::new();
    for metric in &new.metrics {
        let Some(earlier) = old.metrics.iter().find(|earlier| earlier.name == metric.name) else {
            continue;
        };
        let has_leak = |run: &Summary, server: &ServerSummary| {
            let mut leaks = run.causes.iter().filter(|cause| cause.kind == CauseKind::Leak);
            leaks.any(|leak| leak.server == server.name && leak.subject == metric.name)
        };

        let server = new.in_words();
        if has_leak(runs[0], old) || has_leak(runs[1], new) {
            let growth = [earlier, metric].map(|metric: &ServerMetric| metric.growth.max(0.0));
            changes.extend(change(
                format!("memory growth in {server}"),
                Unit::BYTES,
                growth,
                MEMORY_GROWTH,
            ));
        }

        // A host's CPU time includes that of its other tenants.
        if metric.measure() == Some(Measure::CpuCores) && new.software.as_deref() != Some("host") {
            let per_request = |run: &Summary, cores: f64| {
                cores * run.run_ms() as f64 / 1e3 / run.totals.requests.max(1) as f64
            };
            let seconds = [per_request(runs[0], earlier.avg), per_request(runs[1], metric.avg)];
            changes.extend(change(
                format!("CPU time per request in {server}"),
                Unit::SECONDS,
                seconds,
                CPU_TIME,
            ));
        }
    }
    changes
}
