//! The table of a test's stages.

use hyperscale_results::{StageLoad, StageView, decimal, job_time, rate};

use crate::view::statistics::percentiles;
use crate::view::table::ColumnKind::{Label, Number};
use crate::view::table::{Cell, Table};

/// The table has rows only if there are several stages.
pub(crate) fn stage_table(stages: &[StageView]) -> Table {
    let columns = [
        ("Time", Label),
        ("Planned", Number),
        ("Actual", Number),
        ("Requests/s", Number),
        ("Errors", Number),
        ("p50", Number),
        ("p95", Number),
        ("p99", Number),
    ];
    let mut table = Table::new("Stages", &columns);
    if stages.len() < 2 {
        return table;
    }

    for stage in stages {
        let [from, to] = [stage.from_ms, stage.to_ms].map(|ms| job_time(ms + 500).replace('+', ""));
        let throughput = rate(stage.requests_per_second).replace("/s", "");
        let mut row = vec![
            Cell::text(&format!("{from}–{to}")),
            load_cell(&with_whole_vus(stage), planned_text),
            load_cell(stage, |load| short(load.actual)),
            Cell::number(throughput, stage.requests_per_second),
            Cell::percentage(stage.failed, stage.requests),
        ];
        row.extend(percentiles(&stage.latency_us));
        table.rows.push(row);
    }
    "The actual load is a mean.".clone_into(&mut table.caption);
    if stages.iter().any(|stage| stage.rate.is_some()) {
        table.caption += " A planned or actual rate counts iterations.";
    }
    table
}

/// A band can begin between the starts of two VUs.
fn with_whole_vus(stage: &StageView) -> StageView {
    let whole =
        |load: StageLoad| StageLoad { from: load.from.round(), to: load.to.round(), ..load };
    StageView { vus: stage.vus.map(whole), ..stage.clone() }
}

fn planned_text(load: StageLoad) -> String {
    let [from, to] = [load.from, load.to].map(short);
    if from == to { from } else { format!("{from}→{to}") }
}

/// The VUs and the arrival rate of a stage, such as `10→20 VUs + 5/s`.
fn load_cell(stage: &StageView, text_of: impl Fn(StageLoad) -> String) -> Cell {
    let vus = stage.vus.map(|load| format!("{} VUs", text_of(load)));
    let arrivals = stage.rate.map(|load| format!("{}/s", text_of(load)));
    let texts: Vec<String> = vus.into_iter().chain(arrivals).collect();
    Cell::number(texts.join(" + "), stage.vus.or(stage.rate).map_or(0.0, |load| load.planned))
}

fn short(load: f64) -> String {
    decimal(if load < 100.0 { (load * 10.0).round() / 10.0 } else { load.round() })
}
