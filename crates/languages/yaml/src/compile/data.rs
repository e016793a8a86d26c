//! `data`: sources of rows for the steps to read.
//!
//! The rows of each source are read at compile time, and encoded as a blob that is uploaded to the
//! workers beside the plan.

mod json;
mod lines;
mod one_row_per_name;
mod order;
mod rendering;
mod table;
mod usage;

use std::collections::BTreeSet;

use hyperscale_charset::Encoding;
use hyperscale_data_files::TooLarge;
use hyperscale_expr::SourceNames;
use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::limits::{COLUMNS_MAX, DATA_BYTES_MAX, SOURCES_MAX};
use hyperscale_plan::{DataSource, OnEnd, Per, Pick};

pub use self::one_row_per_name::keep_one_row_per_name;
use super::Compiler;
use super::fields::{Fields, items};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::yaml::Node;

/// The keys that supply the rows. A source has exactly one of them.
const FORMATS: &[&str] = &["csv", "xlsx", "json", "jsonl", "lines", "values"];
/// Each option that only some formats have, with those formats.
const OPTIONS: [(&str, &[&str]); 8] = [
    ("all_rows", &["csv", "xlsx"]),
    ("columns", &["csv", "xlsx"]),
    ("skip", &["csv", "xlsx", "lines"]),
    ("trim", &["csv", "xlsx", "lines"]),
    ("delimiter", &["csv"]),
    ("sheet", &["xlsx", "csv"]),
    ("encoding", &["csv", "json", "jsonl", "lines"]),
    ("at", &["json"]),
];

const BATCH_MAX: u32 = 10_000;
const TOO_LARGE: TooLarge = TooLarge { bytes_max: DATA_BYTES_MAX };

/// Rows in their blob encoding.
#[derive(Default)]
struct Rows {
    /// One line of JSON for each row, or packed rows for a table that is too large for that.
    blob: Vec<u8>,
    count: u64,
    /// The names of the fields if rows are lists.
    columns: Option<Vec<String>>,
    /// Union of the rows' field names; `None` if a row is not an object, or there are too many.
    fields: Option<BTreeSet<String>>,
    /// Description of the detected file format.
    detected: Option<String>,
}

impl Rows {
    fn new() -> Self {
        Self { fields: Some(BTreeSet::new()), ..Self::default() }
    }

    /// Adds a row as JSON text, which preserves the spelling of numbers.
    fn push_text(&mut self, text: &str, row: &serde_json::Value) -> Result<(), TooLarge> {
        match (row.as_object(), &mut self.fields) {
            (Some(object), Some(fields)) => {
                fields.extend(object.keys().take(COLUMNS_MAX).cloned());
                if fields.len() > COLUMNS_MAX {
                    self.fields = None;
                }
            }
            (_, fields) => *fields = None,
        }

        // JSON strings cannot contain raw line breaks, so joining the lines changes no value.
        for line in text.split(['\r', '\n']) {
            self.blob.extend_from_slice(line.trim_ascii().as_bytes());
        }
        self.blob.push(b'\n');
        self.count += 1;
        if self.blob.len() > DATA_BYTES_MAX { Err(TOO_LARGE) } else { Ok(()) }
    }
}

/// How a source hands out its rows.
struct RowPolicy {
    pick: Pick,
    /// What happens when all unique rows have been used.
    on_end: OnEnd,
    /// Whether a row is drawn for each iteration or once for each VU.
    per: Per,
}

impl<'n> Compiler<'n> {
    pub(super) fn read_data_sources(&mut self, file: Fields<'n>) {
        for (_, key, node) in file.below("data").iter() {
            let Some(name) = self.valid_identifier(key, "a data source") else { continue };
            if self.data.len() >= SOURCES_MAX {
                self.error(key.span, format!("a test can have up to {SOURCES_MAX} data sources"));
                return;
            }
            self.add_data_source(name, key, Fields::of(node));
        }
    }

    /// Adds a source to the plan and to the names that expressions can use. A source with errors is
    /// added too, so that its uses cause no follow-up errors.
    fn add_data_source(&mut self, name: String, key: &Node, fields: Fields<'n>) {
        let mut rows = self.rows(key, fields).unwrap_or_default();
        let RowPolicy { mut pick, on_end, per } = self.row_policy(fields);

        // With a written `on_end: stop`, a shuffle uses each row once. Workers get unique rows
        // that are already shuffled. The seed is fixed, so every run has the same order.
        if pick == Pick::Shuffle && on_end == OnEnd::Stop && fields.has("on_end") {
            rows.blob = order::shuffled_rows(&rows.blob);
            pick = Pick::Unique;
        }
        let blob = self.store_blob(key.span, rows.blob);
        let batch = self.batch(fields, pick);

        // The expression compiler checks uses such as `${users.email}` against this entry.
        self.runtime.data.push(SourceNames {
            name: name.clone(),
            fields: rows.columns.clone().or_else(|| rows.fields.map(Vec::from_iter)),
            // The cells of a table are strings, while JSON values keep their types.
            ty: if rows.columns.is_some() { Ty::Text } else { Ty::Any },
            is_batch: batch.is_some(),
        });
        // `hyperscale plan` shows this description of the file's format.
        if let Some(format) = rows.detected {
            self.detected_formats.insert(name.clone(), format);
        }

        self.data.push(DataSource {
            name,
            blob,
            rows: rows.count,
            columns: rows.columns,
            pick,
            on_end,
            per,
            batch,
        });
    }

    /// Reads `pick`, `on_end` and `per`, and refuses an `on_end` that could never take effect.
    /// `sequential` wraps around and `random` repeats rows, so neither runs out. `shuffle` uses
    /// each row once per pass. `unique` uses each row once, and then ends the VU that needs
    /// another, or starts again with `on_end: recycle`. Validation has reported unknown words.
    fn row_policy(&mut self, fields: Fields<'n>) -> RowPolicy {
        let pick = match self.read_choice(fields.get("pick")).as_deref() {
            Some("random") => Pick::Random,
            Some("shuffle") => Pick::Shuffle,
            Some("unique") => Pick::Unique,
            _ => Pick::Sequential,
        };
        if let Some((key, _)) = fields.entry("on_end")
            && matches!(pick, Pick::Sequential | Pick::Random)
        {
            let message = "`on_end` requires `pick: unique` or `pick: shuffle`";
            let note =
                "to use each row once in random order, write `pick: shuffle` and `on_end: stop`";
            self.collector.push(Draft::error(key.span, message).note(note).link("data"));
        }

        let on_end = match self.read_choice(fields.get("on_end")).as_deref() {
            Some("recycle") => OnEnd::Recycle,
            _ => OnEnd::Stop,
        };

        let per = match self.read_choice(fields.get("per")).as_deref() {
            Some("vu") => Per::Vu,
            _ => Per::Iteration,
        };
        if let Some((key, _)) = fields.entry("on_end")
            && per == Per::Vu
        {
            let message = "`on_end` cannot be combined with `per: vu`";
            let note = "VUs never share unique rows; with another `pick`, they share rows if there \
                        are too few";
            self.collector.push(Draft::error(key.span, message).note(note).link("data"));
        }
        RowPolicy { pick, on_end, per }
    }

    /// Reads the number of rows that are drawn at once, if the source hands out lists of rows.
    fn batch(&mut self, fields: Fields<'n>, pick: Pick) -> Option<u16> {
        let (key, node) = fields.entry("batch")?;
        if pick == Pick::Unique {
            let is_shuffled = self.read_choice(fields.get("pick")).as_deref() == Some("shuffle");
            let setting = if is_shuffled { "on_end: stop" } else { "pick: unique" };
            let draft =
                Draft::error(key.span, format!("`batch` cannot be combined with `{setting}`"))
                    .note("if rows may be used again, write `pick: sequential`")
                    .note(
                        "otherwise remove `batch`, and use a `jsonl` file with a list in each line",
                    );
            self.collector.push(draft.link("data"));
        }

        let size = self.read_integer(Some(node), 1, BATCH_MAX)?;
        u16::try_from(size).ok()
    }

    fn rows(&mut self, key: &Node, fields: Fields<'n>) -> Option<Rows> {
        let format = self.data_format(key, fields)?;
        self.refuse_options_of_other_formats(format, fields);

        let node = fields.get(format)?;
        let rows = match format {
            "values" => self.inline_rows(node),
            _ => self.rows_from_file(format, node, fields)?,
        };
        if rows.count == 0 {
            let draft = Draft::error(node.span, "the data source has no rows");
            self.collector.push_once(draft.link("data"));
        }
        Some(rows)
    }

    /// Returns the one key among [`FORMATS`] that a source has.
    fn data_format(&mut self, key: &Node, fields: Fields<'n>) -> Option<&'static str> {
        let formats: Vec<&str> = FORMATS.iter().copied().filter(|name| fields.has(name)).collect();
        let draft = match formats[..] {
            [format] => return Some(format),
            [] => {
                let name = key.as_text().unwrap_or_default();
                Draft::error(key.span, format!("the data source `{name}` has no rows"))
                    .note("specify one of `csv`, `xlsx`, `json`, `jsonl`, `lines` and `values`")
            }
            [first, second, ..] => {
                let (key, _) = fields.entry(second)?;
                Draft::error(key.span, format!("specify only one of `{first}` and `{second}`"))
            }
        };
        self.collector.push(draft.link("data"));
        None
    }

    fn refuse_options_of_other_formats(&mut self, format: &str, fields: Fields<'n>) {
        for (name, formats) in OPTIONS {
            if let Some((key, _)) = fields.entry(name)
                && !formats.contains(&format)
            {
                let message = format!("`{name}` requires `{}`", formats.join("` or `"));
                self.collector.push(Draft::error(key.span, message).link("data"));
            }
        }
    }

    fn rows_from_file(&mut self, format: &str, node: &'n Node, fields: Fields<'n>) -> Option<Rows> {
        let path = self.read(Some(node), Consts::text)?;
        let bytes = self.read_file(node, &path, DATA_BYTES_MAX)?;
        let file = DataFile { node, path: &path, fields };

        let rows = match format {
            "json" => self.json(&bytes, file),
            "jsonl" => self.json_lines(&bytes, file),
            "lines" => self.lines(&bytes, file),
            _ => self.table(&bytes, file),
        };
        self.ok_or_report(rows.map_err(|draft| draft.link("data")))
    }

    fn inline_rows(&mut self, node: &Node) -> Rows {
        let mut rows = Rows::new();
        for item in items(node) {
            let row = self.constant_value(item).and_then(|row| {
                json::push_row(&mut rows, &row.json_text())
                    .map_err(|problem| Draft::error(item.span, problem.to_string()))
            });
            self.ok_or_report(row);
        }
        rows
    }

    fn encoding(&self, fields: Fields<'n>) -> Result<Option<Encoding>, Draft> {
        let Some(node) = fields.get("encoding") else { return Ok(None) };
        let label = self.consts.text(node)?;
        let unknown = || {
            Draft::error(node.span, format!("unknown encoding `{label}`"))
                .note("examples: `utf-8`, `windows-1252`, `windows-1251`, `shift_jis`, `gbk`")
        };
        Encoding::named(&label).map(Some).ok_or_else(unknown)
    }
}

/// The file of a data source.
#[derive(Clone, Copy)]
struct DataFile<'a, 'n> {
    node: &'n Node,
    path: &'a str,
    /// The keys of the source.
    fields: Fields<'n>,
}

impl DataFile<'_, '_> {
    fn error(self, problem: impl std::fmt::Display) -> Draft {
        Draft::error(self.node.span, format!("`{}`: {problem}", self.path))
    }

    fn warning(self, doubt: impl std::fmt::Display) -> Draft {
        Draft::warning(self.node.span, format!("`{}`: {doubt}", self.path)).link("data")
    }
}

/// Whether each source that can run out says with `on_end: stop` that this may end the load.
pub(super) fn ends_with_rows(file: Fields<'_>, plan: &hyperscale_plan::Plan) -> bool {
    let can_run_out = |source: &&DataSource| {
        source.pick == Pick::Unique && source.on_end == OnEnd::Stop && source.per == Per::Iteration
    };
    let mut sources = plan.data.iter().filter(can_run_out).peekable();
    sources.peek().is_some()
        && sources.all(|source| file.below("data").below(&source.name).has("on_end"))
}
