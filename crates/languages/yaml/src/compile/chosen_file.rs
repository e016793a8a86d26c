//! Files whose paths come from the rows of a data source.
//!
//! Workers read no file, so all that the rows can name are found now, and sent with the test.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_expr::{EvalError, Render as _, RowIndex, Scope};
use hyperscale_model::SplitMix;
use hyperscale_plan::DataIndex;
use hyperscale_plan::expr::{Expr, Template, Value, Var};
use hyperscale_protocol_http::FileChoice;

use super::{Compiler, DATA_BYTES_MAX};
use crate::diagnostics::Draft;
use crate::yaml::Node;

/// Maximum number of files for one key. The plan has the path and the hash of each.
const FILES_MAX: usize = 2_000;

const ONLY_ROWS: &str =
    "the path of a file can only use constants and the fields of one data source";

/// A scope that has only a row.
struct RowScope {
    source: DataIndex,
    row: Value,
    /// Set once a value has been drawn.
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

fn source_of(expr: &Expr) -> Option<DataIndex> {
    match expr {
        Expr::Var(Var::Row(source)) => Some(*source),
        _ => expr.children().into_iter().find_map(source_of),
    }
}

impl Compiler<'_> {
    pub(super) fn chosen_file(&mut self, node: &Node) -> Option<FileChoice> {
        let path = self.template(node)?;
        let paths =
            self.paths_of(&path).map_err(|why| Draft::error(node.span, why).link("uploads"));
        let mut files = BTreeMap::new();
        for path in self.ok_or_report(paths)? {
            let bytes = self.read_file(node, &path, DATA_BYTES_MAX)?;
            self.warn_of_placeholder_in_file(node, &path, &bytes);
            files.insert(path, self.store_blob(node.span, bytes));
        }
        Some(FileChoice { path, files })
    }

    /// The paths for all rows.
    fn paths_of(&self, path: &Template) -> Result<BTreeSet<String>, String> {
        let index = path.placeholders().find_map(source_of).ok_or(ONLY_ROWS)?;
        let mut paths = BTreeSet::new();
        // A source without rows has already been reported.
        let Some(source) = self.data.get(index.get()) else { return Ok(paths) };
        let Some(blob) = self.blobs.get(&source.blob) else { return Ok(paths) };
        let rows = RowIndex::new(source, blob).map_err(|error| error.to_string())?;
        for at in 0..rows.count() {
            let mut scope = RowScope {
                source: index,
                row: rows.row(source, blob, at).map_err(|error| error.to_string())?,
                random: None,
            };
            let mut text = String::new();
            let of_row = |why: &str| format!("row {} of `{}`: {why}", at + 1, source.name);
            match path.render(&mut scope, &mut text) {
                Err(EvalError(why)) if why == ONLY_ROWS => return Err(why),
                Err(EvalError(why)) => return Err(of_row(&why)),
                Ok(()) if scope.random.is_some() => return Err(ONLY_ROWS.to_owned()),
                Ok(()) if text.is_empty() => return Err(of_row("the path is empty")),
                Ok(()) => paths.insert(text),
            };
            if paths.len() > FILES_MAX {
                return Err(format!("the rows can name up to {FILES_MAX} different files"));
            }
        }
        Ok(paths)
    }
}
