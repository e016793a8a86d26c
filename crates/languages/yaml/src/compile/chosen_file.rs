//! Files whose paths come from the rows of a data source, as in `file: photos/${users.photo}`.
//!
//! Workers read no file, so every file that a row can name is read now, and sent with the test.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_expr::{EvalError, Render as _, RowError, RowIndex, Scope};
use hyperscale_model::SplitMix;
use hyperscale_plan::DataIndex;
use hyperscale_plan::expr::{Expr, Template, Value, Var};
use hyperscale_plan::limits::DATA_BYTES_MAX;
use hyperscale_protocol_http::FileChoice;

use super::Compiler;
use crate::diagnostics::Draft;
use crate::yaml::Node;

/// Maximum number of files for one key. The plan has the path and the hash of each.
const FILES_MAX: usize = 2_000;

const ONLY_ROWS: &str =
    "the path of a file can only use constants and the fields of one data source";

/// The reason that the possible paths of a file cannot be listed.
#[derive(Debug, thiserror::Error)]
enum PathError {
    #[error("{ONLY_ROWS}")]
    Unpredictable,
    #[error(transparent)]
    MalformedRows(#[from] RowError),
    #[error("row {row} of `{source_name}`: {cause}")]
    Evaluation { row: usize, source_name: String, cause: EvalError },
    #[error("row {row} of `{source_name}`: the path is empty")]
    Empty { row: usize, source_name: String },
    #[error("the rows can name up to {FILES_MAX} different files")]
    TooManyFiles,
}

/// A scope that has only a row.
struct RowScope {
    source: DataIndex,
    row: Value,
    /// Set once an expression has asked for a random number.
    random: Option<SplitMix>,
}

impl Scope for RowScope {
    fn variable(&self, var: &Var) -> Result<Value, EvalError> {
        match var {
            Var::Row(source) if *source == self.source => Ok(self.row.clone()),
            _ => Err(EvalError(ONLY_ROWS.to_owned())),
        }
    }

    fn random(&mut self) -> &mut SplitMix {
        self.random.get_or_insert(SplitMix::new(0))
    }
}

/// Returns the first data source that an expression reads.
fn source_of(expr: &Expr) -> Option<DataIndex> {
    match expr {
        Expr::Var(Var::Row(source)) => Some(*source),
        _ => expr.children().into_iter().find_map(source_of),
    }
}

impl Compiler<'_> {
    pub(super) fn chosen_file(&mut self, node: &Node) -> Option<FileChoice> {
        let path = self.template(node)?;
        let paths = self
            .paths_of(&path)
            .map_err(|error| Draft::error(node.span, error.to_string()).link("uploads"));

        let mut files = BTreeMap::new();
        for path in self.ok_or_report(paths)? {
            let bytes = self.read_file(node, &path, DATA_BYTES_MAX)?;
            self.warn_of_placeholder_in_file(node, &path, &bytes);
            files.insert(path, self.store_blob(node.span, bytes));
        }
        Some(FileChoice { path, files })
    }

    /// Renders the path for every row of its data source.
    fn paths_of(&self, path: &Template) -> Result<BTreeSet<String>, PathError> {
        let index = path.placeholders().find_map(source_of).ok_or(PathError::Unpredictable)?;
        let mut paths = BTreeSet::new();
        // A source without rows has already been reported.
        let Some(source) = self.data.get(index.get()) else { return Ok(paths) };
        let Some(blob) = self.blobs.get(&source.blob) else { return Ok(paths) };

        let rows = RowIndex::new(source, blob)?;
        for position in 0..rows.count() {
            let row = rows.row(source, blob, position)?;
            let scope = RowScope { source: index, row, random: None };
            paths.insert(render_path(path, scope, position + 1, &source.name)?);
            if paths.len() > FILES_MAX {
                return Err(PathError::TooManyFiles);
            }
        }
        Ok(paths)
    }
}

/// Renders the path for one row. The row's number and the source's name are for errors.
fn render_path(
    path: &Template,
    mut scope: RowScope,
    row: usize,
    source_name: &str,
) -> Result<String, PathError> {
    let mut text = String::new();
    match path.render(&mut scope, &mut text) {
        // The scope refuses all other variables, which is not the fault of this row.
        Err(EvalError(message)) if message == ONLY_ROWS => Err(PathError::Unpredictable),
        Err(cause) => Err(PathError::Evaluation { row, source_name: source_name.into(), cause }),
        Ok(()) if scope.random.is_some() => Err(PathError::Unpredictable),
        Ok(()) if text.is_empty() => Err(PathError::Empty { row, source_name: source_name.into() }),
        Ok(()) => Ok(text),
    }
}
