//! Renders a template for each row of a data source, so that the compiler knows all of its values.

use hyperscale_expr::{EvalError, Render as _, RowError, RowIndex, Scope};
use hyperscale_model::SplitMix;
use hyperscale_plan::DataIndex;
use hyperscale_plan::expr::{Expr, Template, Value, Var};

use crate::compile::Compiler;

/// The reason that the values of a template cannot be listed.
#[derive(Debug, thiserror::Error)]
pub(in crate::compile) enum RenderError {
    #[error("{subject} can only use constants and the fields of one data source")]
    Unpredictable { subject: &'static str },
    #[error(transparent)]
    MalformedRows(#[from] RowError),
    #[error("row {row} of `{source_name}`: {cause}")]
    InRow { row: usize, source_name: String, cause: String },
}

impl Compiler<'_> {
    /// Calls `visit` with the text for each row. `subject` says in messages what the template is.
    pub(in crate::compile) fn render_for_rows(
        &self,
        template: &Template,
        subject: &'static str,
        mut visit: impl FnMut(String) -> Result<(), String>,
    ) -> Result<(), RenderError> {
        let unpredictable = RenderError::Unpredictable { subject };
        let Some(index) = template.placeholders().find_map(source_of) else {
            return Err(unpredictable);
        };
        // A source without rows has already been reported.
        let Some(source) = self.data.get(index.get()) else { return Ok(()) };
        let Some(blob) = self.blobs.get(&source.blob) else { return Ok(()) };

        let rows = RowIndex::new(source, blob)?;
        for position in 0..rows.count() {
            let row = rows.row(source, blob, position)?;
            let mut scope = RowScope::new(index, row);
            let mut text = String::new();
            let result = match template.render(&mut scope, &mut text) {
                Err(EvalError(cause)) if cause == OTHER_VARIABLE => return Err(unpredictable),
                Ok(()) if scope.random.is_some() => return Err(unpredictable),
                Err(EvalError(cause)) => Err(cause),
                Ok(()) => visit(text),
            };
            result.map_err(|cause| RenderError::InRow {
                row: position + 1,
                source_name: source.name.clone(),
                cause,
            })?;
        }
        Ok(())
    }
}

/// The error of a [`RowScope`] for anything but its row, which is not the fault of that row.
const OTHER_VARIABLE: &str = "another variable";

/// A scope that has only a row.
pub(super) struct RowScope {
    source: DataIndex,
    row: Value,
    /// Set once an expression has asked for a random number.
    random: Option<SplitMix>,
}

impl RowScope {
    pub(super) const fn new(source: DataIndex, row: Value) -> Self {
        Self { source, row, random: None }
    }
}

impl Scope for RowScope {
    fn variable(&self, var: &Var) -> Result<Value, EvalError> {
        match var {
            Var::Row(source) if *source == self.source => Ok(self.row.clone()),
            _ => Err(EvalError(OTHER_VARIABLE.to_owned())),
        }
    }

    fn random(&mut self) -> &mut SplitMix {
        self.random.get_or_insert(SplitMix::new(0))
    }
}

/// Returns the first data source that an expression reads.
pub(super) fn source_of(expr: &Expr) -> Option<DataIndex> {
    match expr {
        Expr::Var(Var::Row(source)) => Some(*source),
        _ => expr.children().into_iter().find_map(source_of),
    }
}
