//! Appends rows to a CSV file while the test runs.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::Path;

use hyperscale_report::csv_field;
use hyperscale_system::files::is_device;
use serde_json::Value;

use crate::delivery::transport::Transport;
use crate::destinations::{OutputKind, OutputParts};
use crate::live::batch::Batch;
use crate::live::custom::STATISTICS;
use crate::live::format::Format;
use crate::live::rows;

pub(crate) const OUTPUT: OutputKind =
    OutputKind { name: "live-csv", open: |destination| Ok(open(destination)?) };

/// The first columns. A row leaves those empty that belong to another kind of row.
const BASIC_COLUMNS: [&str; 14] = [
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

/// Further columns, before the [`STATISTICS`].
const DETAIL_COLUMNS: [&str; 7] =
    ["tags", "checks_passed", "checks_failed", "checks", "metric", "kind", "unit"];

#[derive(Debug, thiserror::Error)]
enum AppendError {
    #[error("cannot read `{path}`: {source}")]
    Unreadable { path: String, source: io::Error },
    #[error("cannot append to `{0}`, because it has other columns; choose another file")]
    OtherColumns(String),
}

fn open(path: &str) -> Result<OutputParts, AppendError> {
    // An earlier test may have written the header already.
    let has_header = !is_device(Path::new(path))
        && std::fs::metadata(path).is_ok_and(|metadata| metadata.len() > 0);
    if has_header {
        let is_own = has_own_header(path)
            .map_err(|source| AppendError::Unreadable { path: path.to_owned(), source })?;
        if !is_own {
            return Err(AppendError::OtherColumns(path.to_owned()));
        }
    }

    Ok(OutputParts { format: Box::new(Csv { has_header }), transport: Transport::file(path) })
}

fn columns() -> Vec<&'static str> {
    [BASIC_COLUMNS.as_slice(), &DETAIL_COLUMNS, &STATISTICS].concat()
}

fn has_own_header(path: &str) -> io::Result<bool> {
    /// Far more than the header has, so that a file without lines is not read whole.
    const LINE_BYTES_MAX: u64 = 1 << 10;

    let mut header = Vec::new();
    BufReader::new(File::open(path)?.take(LINE_BYTES_MAX)).read_until(b'\n', &mut header)?;
    Ok(header.trim_ascii_end() == columns().join(",").as_bytes())
}

struct Csv {
    has_header: bool,
}

impl Format for Csv {
    fn can_join(&self) -> bool {
        true
    }

    /// Returns the rows of one second as one message, which the transport appends to the file.
    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        let columns = columns();

        let mut text = String::new();
        if !self.has_header {
            self.has_header = true;
            text = columns.join(",") + "\n";
        }

        // Each row is a JSON object for a step, the load of a datacenter, or a metric.
        // Late data appends another row for the same second, which supersedes the earlier row.
        for row in rows::from_batch(batch) {
            let fields: Vec<String> = columns.iter().map(|column| field(&row, column)).collect();
            text.push_str(&(fields.join(",") + "\n"));
        }
        vec![text.into_bytes()]
    }
}

fn field(row: &Value, column: &str) -> String {
    // `checks_passed` and `checks_failed` are sums over the row's checks, and empty if it has none.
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
