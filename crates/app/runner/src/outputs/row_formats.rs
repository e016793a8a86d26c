//! Turns the rows of a result into the text of their files.

use std::collections::BTreeMap;

use hyperscale_data_files::needs_formula_escape;
use hyperscale_metrics::{RowBatch, RowDestination};
use hyperscale_model::calendar;
use hyperscale_plan::expr::quote;
use hyperscale_plan::{SavedFile, SavedFormat, SavedNameError};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

/// The content of a file, and what its user should know about it. All counts are numbers of rows.
#[derive(Debug, Default)]
pub(crate) struct FileContent {
    pub(crate) text: String,
    pub(crate) rows: u64,
    pub(crate) left_out: u64,
    pub(crate) masked: u64,
    /// CSV rows that `data` would skip or refuse.
    pub(crate) unreadable: u64,
    /// CSV rows with a value that a spreadsheet would evaluate, and that is therefore escaped.
    pub(crate) formulas: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum FormatRowsError {
    #[error(transparent)]
    Name(#[from] SavedNameError),
    #[error("the result has a damaged row")]
    Damaged(#[from] serde_json::Error),
    #[error("the result has a row with {found} values instead of {expected}")]
    Width { found: usize, expected: usize },
}

/// Formats the rows of `save` steps, so that `data` reads the same values from them.
pub(crate) fn saved_values(
    file: &SavedFile,
    batches: &[RowBatch],
) -> Result<FileContent, FormatRowsError> {
    let format = SavedFormat::of(&file.name)?;
    let mut content = FileContent::default();
    if format == SavedFormat::Csv {
        content.text = csv_line(&file.columns);
    }

    let destination = RowDestination::Values(file.name.clone());
    for batch in batches.iter().filter(|batch| batch.destination == destination) {
        content.left_out = content.left_out.saturating_add(batch.left_out);
        content.masked = content.masked.saturating_add(batch.masked);
        for row in batch.lines.lines() {
            match format {
                SavedFormat::Csv => content.add_csv_row(&file.columns, row)?,
                SavedFormat::JsonLines => content.add_json_row(&file.columns, row)?,
            }
            content.rows += 1;
        }
    }
    Ok(content)
}

impl FileContent {
    fn add_csv_row(&mut self, columns: &[String], row: &str) -> Result<(), FormatRowsError> {
        let cells: Vec<String> = parse_row(row, columns.len())?;
        self.text.push_str(&csv_line(&cells));

        let is_blank = cells.iter().all(|cell| cell.trim().is_empty());
        let is_header = cells.iter().zip(columns).all(|(cell, column)| cell.trim() == column);
        let is_skipped = cells.len() > 1 && (is_blank || is_header);
        self.unreadable += u64::from(is_skipped || cells.iter().any(|cell| cell.contains('\0')));
        self.formulas += u64::from(cells.iter().any(|cell| needs_formula_escape(cell)));
        Ok(())
    }

    fn add_json_row(&mut self, columns: &[String], row: &str) -> Result<(), FormatRowsError> {
        // Raw values keep the spelling of numbers, such as IDs that exceed 64 bits.
        let values: Vec<&RawValue> = parse_row(row, columns.len())?;

        self.text.push('{');
        for (index, (column, value)) in columns.iter().zip(values).enumerate() {
            if index > 0 {
                self.text.push(',');
            }
            quote(column, &mut self.text);
            self.text.push(':');
            self.text.push_str(value.get());
        }
        self.text.push_str("}\n");
        Ok(())
    }
}

fn parse_row<'a, T: Deserialize<'a>>(
    row: &'a str,
    expected: usize,
) -> Result<Vec<T>, FormatRowsError> {
    let values: Vec<T> = serde_json::from_str(row)?;
    if values.len() != expected {
        return Err(FormatRowsError::Width { found: values.len(), expected });
    }
    Ok(values)
}

/// Quotes more cells than RFC 4180 requires, because readers guess the delimiter and trim spaces.
fn csv_line(cells: &[String]) -> String {
    let mut fields: Vec<String> = Vec::new();
    for cell in cells {
        let is_plain = !cell.is_empty()
            && cell.chars().all(|letter| letter.is_alphanumeric() || "-_.:/@+=".contains(letter));
        fields.push(if needs_formula_escape(cell) {
            format!("\"'{}\"", cell.replace('"', "\"\""))
        } else if is_plain {
            cell.clone()
        } else {
            format!("\"{}\"", cell.replace('"', "\"\""))
        });
    }
    fields.join(",") + "\n"
}

/// A failed request as its worker describes it.
#[derive(Debug, Deserialize)]
struct FailedRequest {
    started_ms: i64,
    duration_us: f64,
    step: String,
    #[serde(skip)]
    worker: String,
    datacenter: String,
    outcome: String,
    cause: String,
    error: String,
    status: Option<u16>,
    request: String,
    response_head: String,
    response_body: String,
    response_bytes: Option<u64>,
}

/// Formats failed requests as JSON Lines, in the order of their starts. `failed` is the number of
/// failed requests in the whole job.
pub(crate) fn failure_log(
    batches: &[RowBatch],
    failed: u64,
) -> Result<FileContent, FormatRowsError> {
    let mut requests: Vec<FailedRequest> = Vec::new();
    for batch in batches.iter().filter(|batch| batch.destination == RowDestination::Failures) {
        for row in batch.lines.lines() {
            let request: FailedRequest = serde_json::from_str(row)?;
            requests.push(FailedRequest { worker: batch.worker.clone(), ..request });
        }
    }
    requests.sort_by_key(|request| request.started_ms);

    let text: String = requests.iter().map(FailedRequest::log_line).collect();
    let rows = requests.len() as u64;
    Ok(FileContent { text, rows, left_out: failed.saturating_sub(rows), ..FileContent::default() })
}

impl FailedRequest {
    fn log_line(&self) -> String {
        let entry = json!({
            "time": calendar::format(self.started_ms, "%Y-%m-%dT%H:%M:%S.%LZ"),
            "step": self.step,
            "worker": self.worker,
            "datacenter": self.datacenter,
            "outcome": self.outcome,
            "cause": self.cause,
            "error": self.error,
            "status": self.status,
            "duration_ms": self.duration_us / 1e3,
            "request": self.request,
            "response_headers": self.response_headers(),
            "response_body": self.response_body,
            "response_bytes": self.response_bytes,
        });
        format!("{entry}\n")
    }

    /// Returns the headers by their names in lower case. Repeated headers are joined with commas.
    fn response_headers(&self) -> BTreeMap<String, String> {
        let lines = self.response_head.lines().filter(|line| !line.starts_with("HTTP/"));
        let mut headers: BTreeMap<String, String> = BTreeMap::new();
        for (name, value) in lines.filter_map(|line| line.split_once(':')) {
            let joined = headers.entry(name.to_ascii_lowercase()).or_default();
            if !joined.is_empty() {
                joined.push_str(", ");
            }
            joined.push_str(value.trim());
        }
        headers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content_of(name: &str, rows: &[&str]) -> FileContent {
        let file = SavedFile { name: name.to_owned(), columns: vec!["a".into(), "b".into()] };
        let destination = RowDestination::Values(name.to_owned());
        let batch = RowBatch { lines: rows.join("\n"), ..RowBatch::new(destination) };
        saved_values(&file, &[batch]).unwrap()
    }

    #[test]
    fn json_lines_keep_types_and_the_spelling_of_numbers() {
        let content = content_of("a.jsonl", &["[123456789012345678901234,[1.10,null]]"]);

        assert_eq!(content.text, "{\"a\":123456789012345678901234,\"b\":[1.10,null]}\n");
    }

    #[test]
    fn csv_rows_that_a_reader_would_misread_are_counted() {
        let rows = [r#"["",""]"#, r#"["a","b"]"#, r#"["=1+1","x;y"]"#, r#"["-5"," \""]"#];

        let content = content_of("a.csv", &rows);

        assert_eq!(content.text, "a,b\n\"\",\"\"\na,b\n\"'=1+1\",\"x;y\"\n-5,\" \"\"\"\n");
        assert_eq!((content.rows, content.unreadable, content.formulas), (4, 2, 1));
    }

    fn read_as_data(text: &str) -> Vec<String> {
        let mut values = Vec::new();
        let mut sink = |row: &[&str]| {
            values.push(row[1].to_owned());
            Ok(())
        };
        hyperscale_data_files::read(text.as_bytes(), &Default::default(), &mut sink).unwrap();
        values
    }

    #[test]
    fn no_cell_is_a_formula_and_data_reads_the_original_values() {
        let formulas =
            ["=1+1", "+A1", "-2+3", "@SUM(A1)", " =1", "\t=1", "\r\n=1", "-inf", "=\"a\""];
        let lookalikes = ["'=1", "''=1", "' -x", "'", "'a", "-5", "'-5", "+4917012345", "a=b"];
        let values = [formulas, lookalikes].concat();
        let rows = Vec::from_iter(values.iter().map(|value| json!(["id", value]).to_string()));

        let content = content_of("a.csv", &Vec::from_iter(rows.iter().map(String::as_str)));

        let seen_by_spreadsheet =
            hyperscale_data_files::split_leniently(&content.text, ',').unwrap();
        for row in &seen_by_spreadsheet[1..=formulas.len()] {
            assert!(row[1].starts_with('\''), "{row:?}");
        }
        assert_eq!(read_as_data(&content.text), values);
    }

    #[test]
    fn the_files_of_other_programs_keep_their_apostrophes() {
        assert_eq!(read_as_data("a,b\n1,'='\n"), ["'='"]);
        assert_eq!(read_as_data("\"a\",\"b\"\n\"1\",\"'='\"\n"), ["'='"]);
    }

    #[test]
    fn failures_that_have_no_row_count_as_left_out() {
        assert_eq!(failure_log(&[], 7).unwrap().left_out, 7);
    }
}
