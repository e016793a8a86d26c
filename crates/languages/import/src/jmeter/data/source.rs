//! Adds the tables of data sets to the test as data sources.
//!
//! Whatever the format of the original file, the copy is ordinary CSV with a header row.

use std::collections::BTreeMap;

use super::table::Table;
use crate::model::Test;
use crate::names::{UsedNames, identifier};
use crate::yaml::Yaml;

/// The data sources so far. Data sets that read the same rows in the same way share one.
#[derive(Default)]
pub(in crate::jmeter) struct DataSources {
    sources: BTreeMap<SourceKey, DataSource>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SourceKey {
    file: String,
    pick: Option<&'static str>,
    /// The rows as CSV. The same file gives other rows with another delimiter, for example.
    csv_rows: String,
}

/// The names by which expressions read a data source.
#[derive(Clone)]
pub(super) struct DataSource {
    pub(super) name: String,
    /// A name for each column.
    pub(super) fields: Vec<String>,
}

impl DataSources {
    /// Returns the data source for the table from `file`, and adds it to the test if it is new.
    /// `pick` is the order in which iterations get rows, unless that is the default.
    pub(super) fn declare(
        &mut self,
        test: &mut Test<'_>,
        file: &str,
        table: &Table,
        pick: Option<&'static str>,
    ) -> DataSource {
        let longest_row = table.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = longest_row.max(table.variables.len());
        let csv_rows = table.rows.iter().map(|row| csv_line(row, width)).collect();

        self.sources
            .entry(SourceKey { file: file.to_owned(), pick, csv_rows })
            .or_insert_with_key(|key| add_source(test, key, field_names(&table.variables, width)))
            .clone()
    }
}

fn add_source(test: &mut Test<'_>, key: &SourceKey, fields: Vec<String>) -> DataSource {
    let stem = base_name(&key.file).split('.').next().unwrap_or_default();
    let name = test.names.unique(&identifier(stem), '_');

    let content = csv_line(&fields, fields.len()) + key.csv_rows.as_str();
    let path = test.add_file(&key.file, content.into_bytes());

    // The format is spelled out, so that the test does not have to detect it.
    let mut settings = vec![
        ("csv", Yaml::path(&path)),
        ("delimiter", Yaml::literal(",")),
        ("skip", Yaml::plain(0)),
    ];
    if let Some(pick) = key.pick {
        settings.push(("pick", Yaml::plain(pick)));
    }
    // JMeter's plan is meant to end with its file.
    if key.pick == Some("unique") {
        settings.push(("on_end", Yaml::plain("stop")));
    }
    test.data.push((name.clone(), Yaml::map(settings)));

    DataSource { name, fields }
}

/// Returns the last part of a Unix or Windows path.
pub(super) fn base_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or_default()
}

/// Returns a unique identifier for each column, including those without a variable.
fn field_names(variables: &[String], width: usize) -> Vec<String> {
    let mut used = UsedNames::default();
    let names = (0..width).map(|column| variables.get(column).map_or("column", String::as_str));
    names.map(|name| used.unique(&identifier(name), '_')).collect()
}

/// Returns a line of CSV, padded with empty cells to `width` columns.
fn csv_line(row: &[String], width: usize) -> String {
    let cells = (0..width).map(|column| csv_cell(row.get(column).map_or("", String::as_str)));
    cells.collect::<Vec<_>>().join(",") + "\n"
}

fn csv_cell(text: &str) -> String {
    if text.is_empty() || text.contains([',', '"', '\n']) {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text.to_owned()
    }
}
