//! Streams rows to a CSV file while the test runs.

use std::io::{BufRead as _, BufReader, Read as _};

use hyperscale_report::csv_field;
use serde_json::Value;

use crate::delivery::send::Transport;
use crate::destinations::json::rows;
use crate::live::batch::Batch;
use crate::live::custom::STATISTICS;
use crate::{Format, OutputKind};

pub(crate) const OUTPUT: OutputKind = OutputKind {
    name: "live-csv",
    open: |destination| {
        // An earlier test may have written the header already.
        let is_begun = std::fs::metadata(destination).is_ok_and(|known| known.len() > 0);
        let is_short = is_begun
            && has_short_header(destination)
                .map_err(|error| format!("cannot read `{destination}`: {error}"))?;
        Ok((Box::new(Csv { is_begun, is_short, has_warned: false }), Transport::file(destination)))
    },
};

/// Step rows leave the generator columns empty, and vice versa.
const COLUMNS: [&str; 14] = [
    "at",
    "run",
    "test",
    "step",
    "datacenter",
    "requests",
    "failed",
    "p50_ms",
    "p95_ms",
    "p99_ms",
    "max_ms",
    "vus",
    "busy_share",
    "lag_ms",
];

/// Further columns, before the [`STATISTICS`]. Files of release 0.2.0 lack both.
const LATER_COLUMNS: [&str; 7] =
    ["tags", "checks_passed", "checks_failed", "checks", "metric", "kind", "unit"];

struct Csv {
    is_begun: bool,
    /// Set if the file has only the first columns. Longer rows would make it unreadable.
    is_short: bool,
    has_warned: bool,
}

fn has_short_header(destination: &str) -> std::io::Result<bool> {
    let mut header = Vec::new();
    BufReader::new(std::fs::File::open(destination)?.take(1 << 10))
        .read_until(b'\n', &mut header)?;
    Ok(header.trim_ascii_end() == COLUMNS.join(",").as_bytes())
}

fn field(row: &Value, column: &str) -> String {
    if let Some(result) = column.strip_prefix("checks_") {
        let checks = row["checks"].as_object().into_iter().flat_map(|checks| checks.values());
        let sum = checks.filter_map(|counts| counts[result].as_u64()).reduce(|a, b| a + b);
        return sum.map(|sum| sum.to_string()).unwrap_or_default();
    }
    match &row[column] {
        Value::Null => String::new(),
        Value::Object(entries) if entries.is_empty() => String::new(),
        Value::String(text) => csv_field(text),
        object @ Value::Object(_) => csv_field(&object.to_string()),
        value => value.to_string(),
    }
}

impl Format for Csv {
    fn can_join(&self) -> bool {
        true
    }

    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        let later = [LATER_COLUMNS.as_slice(), &STATISTICS].concat();
        let columns = [COLUMNS.as_slice(), if self.is_short { &[] } else { &later }].concat();
        let mut text = String::new();
        if !std::mem::replace(&mut self.is_begun, true) {
            text = columns.join(",") + "\n";
        }
        for row in rows(batch) {
            let loses = self.is_short && later.iter().any(|name| !field(&row, name).is_empty());
            if loses && !std::mem::replace(&mut self.has_warned, true) {
                tracing::warn!(
                    "the live-csv file has no columns for tags, checks, and metrics; start a new one"
                );
            }
            if !self.is_short || row.get("metric").is_none() {
                let fields: Vec<String> = columns.iter().map(|name| field(&row, name)).collect();
                text.push_str(&(fields.join(",") + "\n"));
            }
        }
        vec![text.into_bytes()]
    }
}
