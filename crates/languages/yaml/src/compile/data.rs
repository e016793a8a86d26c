//! Data sources: their rows are compiled into blobs.

mod json;
mod order;
mod table;

use std::collections::BTreeSet;

use super::{Compiler, DATA_BYTES_MAX, Fields, items};
use crate::diagnostics::Draft;
use crate::shape::Consts;
use crate::yaml::Node;
use hyperscale_charset::Encoding;
use hyperscale_data_files::TooLarge;
use hyperscale_expr::SourceNames;
use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::limits::{COLUMNS_MAX, SOURCES_MAX};
use hyperscale_plan::{DataIndex, DataSource, Datacenters, OnEnd, Per, Pick, Plan};

const ORIGINS: &[&str] = &["csv", "xlsx", "json", "jsonl", "values"];
/// Keys that only some origins have.
const OPTIONS: [(&str, &[&str]); 7] = [
    ("columns", &["csv", "xlsx"]),
    ("skip", &["csv", "xlsx"]),
    ("trim", &["csv", "xlsx"]),
    ("delimiter", &["csv"]),
    ("sheet", &["xlsx", "csv"]),
    ("encoding", &["csv", "json", "jsonl"]),
    ("at", &["json"]),
];
const BATCH_MAX: u32 = 10_000;
const TOO_LARGE: TooLarge = TooLarge { bytes_max: DATA_BYTES_MAX };

/// Rows in their blob encoding.
#[derive(Default)]
struct Rows {
    lines: Vec<u8>,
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
        // JSON strings cannot contain raw line breaks.
        for line in text.split(['\r', '\n']) {
            self.lines.extend_from_slice(line.trim_ascii().as_bytes());
        }
        self.lines.push(b'\n');
        self.count += 1;
        if self.lines.len() > DATA_BYTES_MAX { Err(TOO_LARGE) } else { Ok(()) }
    }
}

impl<'n> Compiler<'n> {
    pub(super) fn data_sources(&mut self, file: Fields<'n>) {
        for (_, key, node) in file.below("data").iter() {
            let Some(name) = self.valid_identifier(key, "a data source") else { continue };
            if self.data.len() >= SOURCES_MAX {
                self.error(key.span, format!("a test can have up to {SOURCES_MAX} data sources"));
                return;
            }
            let fields = Fields::of(node);
            let mut rows = self.rows(key, fields).unwrap_or_default();
            let mut pick = match self.read_choice(fields.get("pick")).as_deref() {
                Some("random") => Pick::Random,
                Some("shuffle") => Pick::Shuffle,
                Some("unique") => Pick::Unique,
                _ => Pick::Sequential,
            };
            if let Some((key, _)) = fields.entry("on_end")
                && matches!(pick, Pick::Sequential | Pick::Random)
            {
                let message = "`on_end` requires `pick: unique` or `pick: shuffle`";
                let note = "to use each row once in random order, write `pick: shuffle` and `on_end: stop`";
                self.collector.push(Draft::error(key.span, message).note(note).link("data"));
            }
            let on_end = match self.read_choice(fields.get("on_end")).as_deref() {
                Some("recycle") => OnEnd::Recycle,
                _ => OnEnd::Stop,
            };
            if pick == Pick::Shuffle && on_end == OnEnd::Stop && fields.get("on_end").is_some() {
                rows.lines = order::shuffled_rows(&rows.lines);
                pick = Pick::Unique;
            }
            let per = match self.read_choice(fields.get("per")).as_deref() {
                Some("vu") => Per::Vu,
                _ => Per::Iteration,
            };
            if let (Some((key, _)), Per::Vu) = (fields.entry("on_end"), per) {
                let message = "`on_end` cannot be combined with `per: vu`";
                let note = "VUs never share unique rows; with another `pick`, they share rows if there are too few";
                self.collector.push(Draft::error(key.span, message).note(note).link("data"));
            }
            let known = match &rows.columns {
                Some(columns) => Some(columns.clone()),
                None => rows.fields.map(|fields| fields.into_iter().collect()),
            };
            let ty = if rows.columns.is_some() { Ty::Text } else { Ty::Any };
            let blob = self.store_blob(key.span, rows.lines);
            let batch = self.batch(fields, pick);
            let is_batch = batch.is_some();
            self.runtime.data.push(SourceNames { name: name.clone(), fields: known, ty, is_batch });
            self.detected.extend(rows.detected.map(|detected| (name.clone(), detected)));
            let (count, columns) = (rows.count, rows.columns);
            self.data.push(DataSource {
                name,
                blob,
                rows: count,
                columns,
                pick,
                on_end,
                per,
                batch,
            });
        }
    }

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

        let size = self.read(Some(node), |consts, node| consts.count_u32(node, 1, BATCH_MAX))?;
        u16::try_from(size).ok()
    }

    /// Reports unused data sources, and those with too few unique rows.
    pub(super) fn check_data_use(&mut self, file: Fields<'n>, plan: &Plan) {
        // Unless they are named, only the gate knows the number of datacenters.
        let datacenters = match &plan.run.datacenters {
            Datacenters::Named(names) => names.len() as u64,
            Datacenters::All | Datacenters::Choose(_) => 1,
        };
        // After an error, the sizes of sources and loads may be defaults.
        if !self.collector.has_errors()
            && let Err(error) = plan.check_vu_rows(datacenters)
            && let Some((key, _)) = file.below("data").entry(&error.source_name)
        {
            let draft = Draft::error(key.span, error.problem).note(error.advice);
            return self.collector.push(draft.link("data"));
        }
        let mut used: BTreeSet<DataIndex> =
            plan.workflows.iter().flat_map(|it| it.data()).collect();
        used.extend(plan.workflows.iter().filter_map(|it| Some(it.load.recording()?.data)));
        for (index, source) in (0..).map(DataIndex).zip(&plan.data) {
            let Some((key, node)) = file.below("data").entry(&source.name) else { continue };
            let name = &source.name;
            if !used.contains(&index) && !self.includes.contains_key(&key.span.source) {
                let message = format!("the data source `{name}` is never used");
                self.collector.push(Draft::warning(key.span, message).link("data"));
            }
            let readers = plan.iterations_reading(index);
            if readers.iter().any(|(_, has_own)| *has_own) && Fields::of(node).get("per").is_none()
            {
                let message =
                    format!("iterations get other rows of `{name}` than the setup of their VU");
                let note =
                    "set `per: vu` to keep the VU's row, or `per: iteration` if this is intended";
                self.collector.push(Draft::warning(key.span, message).note(note).link("data"));
            }
            if source.pick != Pick::Unique || source.on_end != OnEnd::Stop {
                continue;
            }
            let Some(rows) = plan.rows_to_draw(index) else { continue };
            let workflows = || readers.iter().filter_map(|(at, _)| plan.workflow(*at));
            let iterations = workflows().filter_map(|workflow| {
                let arrivals = || workflow.load.arrivals().map(|arrivals| arrivals.total());
                workflow.load.iterations().or_else(arrivals)
            });
            let planned = iterations.fold(0, u64::saturating_add);
            if planned > rows {
                let message = format!("`{name}` has too few rows: {rows}");
                let each =
                    format!("the load plans {planned} iterations, and each needs its own row");
                self.collector.push(
                    Draft::warning(key.span, message)
                        .note(each)
                        .note("VUs without a row stop; set `on_end: recycle` to reuse the rows")
                        .link("data"),
                );
            }
        }
    }

    fn rows(&mut self, key: &Node, fields: Fields<'n>) -> Option<Rows> {
        let mut origins = ORIGINS.iter().filter_map(|name| fields.entry(name));
        let (origin, second) = (origins.next(), origins.next());
        let Some((origin_key, origin)) = origin else {
            let name = key.as_text().unwrap_or_default();
            self.collector.push(
                Draft::error(key.span, format!("the data source `{name}` has no rows"))
                    .note("specify one of `csv`, `xlsx`, `json`, `jsonl` and `values`")
                    .link("data"),
            );
            return None;
        };
        if let Some((second, _)) = second {
            let message = format!(
                "specify only one of `{}` and `{}`",
                origin_key.as_text().unwrap_or_default(),
                second.as_text().unwrap_or_default()
            );
            self.collector.push(Draft::error(second.span, message).link("data"));
            return None;
        }
        let kind = origin_key.as_text().unwrap_or_default();
        for (name, origins) in OPTIONS {
            if let Some((key, _)) = fields.entry(name)
                && !origins.contains(&kind)
            {
                let message = format!("`{name}` requires `{}`", origins.join("` or `"));
                self.collector.push(Draft::error(key.span, message).link("data"));
            }
        }
        let rows = if kind == "values" {
            self.values(origin)
        } else {
            let path = self.read(Some(origin), Consts::text)?;
            let bytes = self.read_file(origin, &path, DATA_BYTES_MAX)?;
            let file = DataFile { node: origin, path: &path, fields };
            let rows = match kind {
                "json" => self.json(&bytes, file),
                "jsonl" => self.json_lines(&bytes, file),
                _ => self.table(bytes, file),
            };
            rows.map_err(|draft| self.collector.push_once(draft.link("data"))).ok()?
        };
        if rows.count == 0 {
            self.collector
                .push_once(Draft::error(origin.span, "the data source has no rows").link("data"));
        }
        Some(rows)
    }

    fn values(&mut self, node: &Node) -> Rows {
        let mut rows = Rows::new();
        for item in items(node) {
            let row = self.constant_value(item).and_then(|row| {
                json::push(&mut rows, &row.json_text())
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
