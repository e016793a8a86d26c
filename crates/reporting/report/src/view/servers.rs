//! The resources of the target's servers, and the statements of its databases.

use hyperscale_metrics::{Measure, Unit};
use hyperscale_results::{
    ServerMetric, ServerSummary, StatementSummary, plain, pluralize, rounded_amount,
    shortened_statement,
};

use crate::view::table::ColumnKind::{Label, Number};
use crate::view::table::{Cell, Table, UNKNOWN};

/// The table has at most this many statements. The JSON summary has more.
const STATEMENTS_MAX: usize = 10;
const STATEMENT_CHARS_MAX: usize = 200;
/// The line of a server has at most this many of the series that the test has asked for.
const PUBLISHED_MAX: usize = 5;

/// One line for each server, with the mean and the peak of its main measures.
pub(crate) fn server_lines(servers: &[ServerSummary]) -> Vec<String> {
    let lines = servers.iter().filter_map(|server| {
        let published = server.metrics.iter().filter(|metric| metric.measure().is_none());
        let shown = main_measures(server).into_iter().chain(published.take(PUBLISHED_MAX));
        let values: Vec<String> = shown.map(metric_text).collect();

        let name = server.in_words().replace('`', "");
        (!values.is_empty()).then(|| plain(&format!("{name}: {}", values.join(", "))))
    });
    lines.collect()
}

/// Of each measure that people ask about, the series with the highest mean. A limit that is far
/// away is left out.
fn main_measures(server: &ServerSummary) -> Vec<&ServerMetric> {
    let highest = |measure: Measure| {
        let own = server.metrics.iter().filter(|metric| metric.measure() == Some(measure));
        own.max_by(|a, b| a.avg.total_cmp(&b.avg))
    };
    let is_shown = |metric: &&ServerMetric| match metric.measure() {
        Some(Measure::Up | Measure::Heap | Measure::Network | Measure::RequestsActive) => false,
        Some(Measure::CpuCores) => highest(Measure::Cpu).is_none(),
        Some(Measure::Cpu | Measure::Pool | Measure::Workers) => true,
        _ if metric.unit == Unit::SHARE => metric.max >= 0.3,
        _ => metric.max > 0.0,
    };
    Measure::ALL.iter().copied().filter_map(highest).filter(is_shown).collect()
}

fn metric_text(metric: &ServerMetric) -> String {
    let name = match &metric.title {
        Some(title) if title.starts_with("CPU") => title.clone(),
        Some(title) => {
            let (first, rest) = title.split_at(title.ceil_char_boundary(1));
            first.to_lowercase() + rest
        }
        None => metric.name.clone(),
    };
    let [mean, max] = [metric.avg, metric.max].map(|value| rounded_amount(value, &metric.unit));
    if mean == max { format!("{name} {mean}") } else { format!("{name} {mean} (max {max})") }
}

/// The statements that have taken the most time, in all databases.
pub(crate) fn statement_table(servers: &[ServerSummary]) -> Table {
    let columns = [
        ("Statement", Label),
        ("Total", Number),
        ("Mean", Number),
        ("Per iteration", Number),
        ("Read per call", Number),
        ("Waiting", Number),
    ];
    let mut table = Table::new("Statements", &columns);

    let mut all: Vec<(&ServerSummary, &StatementSummary)> = (servers.iter())
        .flat_map(|server| server.statements.iter().map(move |statement| (server, statement)))
        .collect();
    let busy =
        |statement: &StatementSummary| statement.total_seconds.max(statement.waiting_seconds);
    all.sort_by(|(_, a), (_, b)| busy(b).total_cmp(&busy(a)));

    let has_several = servers.iter().filter(|server| !server.statements.is_empty()).count() > 1;
    for (server, statement) in all.into_iter().take(STATEMENTS_MAX) {
        let text = shortened_statement(&statement.text, STATEMENT_CHARS_MAX);
        let text = if has_several { format!("{}: {text}", server.name) } else { text };
        table.rows.push(statement_row(&text, statement));
    }
    "\"Per iteration\" counts calls. The time of waiting for locks is estimated from samples."
        .clone_into(&mut table.caption);
    table
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
fn statement_row(text: &str, statement: &StatementSummary) -> Vec<Cell> {
    // Without the database's statistics, only the waits are known.
    let cell = |value: f64, unit: &Unit| {
        if value > 0.0 {
            Cell::number(rounded_amount(value, unit), value)
        } else {
            Cell::text(UNKNOWN)
        }
    };
    let (read, unit) = statement.read_per_call();
    let read = if read >= 0.5 {
        Cell::number(pluralize(read.round() as u64, unit), read)
    } else {
        Cell::text(UNKNOWN)
    };

    vec![
        Cell::text(text),
        cell(statement.total_seconds, &Unit::SECONDS),
        cell(statement.mean_seconds(), &Unit::SECONDS),
        cell(statement.calls_per_iteration.unwrap_or(0.0), &Unit::NONE),
        read,
        cell(statement.waiting_seconds, &Unit::SECONDS),
    ]
}
