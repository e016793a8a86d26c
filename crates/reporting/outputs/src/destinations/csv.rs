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

/// The columns of every file. A row leaves those empty that belong to another kind of row.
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

/// Further columns, before the [`STATISTICS`]. Files of release 0.2.0 lack both.
const DETAIL_COLUMNS: [&str; 7] =
    ["tags", "checks_passed", "checks_failed", "checks", "metric", "kind", "unit"];

/// Limits how much of an existing file is read to recognize its header.
const HEADER_BYTES_MAX: u64 = 1 << 10;

#[derive(Debug, thiserror::Error)]
#[error("cannot read `{path}`: {source}")]
struct UnreadableFile {
    path: String,
    source: io::Error,
}

fn open(path: &str) -> Result<OutputParts, UnreadableFile> {
    // An earlier test may have written the header already.
    let has_header = !is_device(Path::new(path))
        && std::fs::metadata(path).is_ok_and(|metadata| metadata.len() > 0);
    let layout = if has_header {
        read_layout(path).map_err(|source| UnreadableFile { path: path.to_owned(), source })?
    } else {
        Layout::Full
    };

    let csv = Csv { layout, has_header, has_warned: false };
    Ok(OutputParts { format: Box::new(csv), transport: Transport::file(path) })
}

#[derive(PartialEq)]
enum Layout {
    /// The file has only the [`BASIC_COLUMNS`]. Longer rows would make it unreadable.
    Basic,
    Full,
}

fn read_layout(path: &str) -> io::Result<Layout> {
    let mut header = Vec::new();
    BufReader::new(File::open(path)?.take(HEADER_BYTES_MAX)).read_until(b'\n', &mut header)?;

    let is_basic = header.trim_ascii_end() == BASIC_COLUMNS.join(",").as_bytes();
    Ok(if is_basic { Layout::Basic } else { Layout::Full })
}

struct Csv {
    layout: Layout,
    has_header: bool,
    has_warned: bool,
}

impl Format for Csv {
    fn can_join(&self) -> bool {
        true
    }

    /// Returns the rows of one second as one message, which the transport appends to the file.
    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        let columns = match self.layout {
            Layout::Basic => BASIC_COLUMNS.to_vec(),
            Layout::Full => [BASIC_COLUMNS.as_slice(), &DETAIL_COLUMNS, &STATISTICS].concat(),
        };

        let mut text = String::new();
        if !self.has_header {
            self.has_header = true;
            text = columns.join(",") + "\n";
        }

        // Each row is a JSON object for a step, the load of a datacenter, or a metric.
        // Late data appends another row for the same second, which supersedes the earlier row.
        for row in rows::from_batch(batch) {
            if self.layout == Layout::Basic {
                self.warn_once_of_lost_details(&row);
                // The basic columns have room for neither the name nor the values of a metric.
                if row.get("metric").is_some() {
                    continue;
                }
            }

            let fields: Vec<String> = columns.iter().map(|column| field(&row, column)).collect();
            text.push_str(&(fields.join(",") + "\n"));
        }
        vec![text.into_bytes()]
    }
}

impl Csv {
    fn warn_once_of_lost_details(&mut self, row: &Value) {
        let mut missing_columns = DETAIL_COLUMNS.iter().chain(&STATISTICS);
        if !self.has_warned && missing_columns.any(|column| !field(row, column).is_empty()) {
            self.has_warned = true;
            tracing::warn!(
                "the live-csv file has no columns for tags, checks, and metrics; start a new one"
            );
        }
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
