//! Limits that all expressions of a test share while it is compiled.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::expr_error::ExprError;
use crate::pattern::PatternKind;

/// Maximum total size of the constants that are computed or inserted into templates.
const CONSTANT_BYTES_MAX: usize = 8 << 20;

/// Limits on a test's constants and patterns, so that a small file cannot expand to a huge plan.
#[derive(Debug)]
pub struct Budget {
    bytes_left: Cell<usize>,
    /// Patterns that were already checked.
    patterns: RefCell<BTreeMap<PatternKind, BTreeSet<String>>>,
}

impl Default for Budget {
    fn default() -> Self {
        Self { bytes_left: Cell::new(CONSTANT_BYTES_MAX), patterns: RefCell::default() }
    }
}

impl Budget {
    /// Counts the size of a constant. `at` is the position to report if it exceeds the budget.
    pub(crate) fn take(&self, at: &Range<usize>, bytes: usize) -> Result<(), ExprError> {
        let available = self.bytes_left.get();
        self.bytes_left.set(available.saturating_sub(bytes));
        if bytes > available {
            let message = "the constants of the test have more than 8 MiB of text";
            return Err(ExprError::new(at.clone(), message));
        }
        Ok(())
    }

    /// Validates and counts each distinct pattern once. Only the first over the limit fails.
    ///
    /// # Errors
    ///
    /// If the budget is spent, or the pattern is malformed.
    pub fn take_pattern(
        &self,
        at: &Range<usize>,
        kind: PatternKind,
        text: &str,
    ) -> Result<(), ExprError> {
        let mut patterns = self.patterns.borrow_mut();
        let known = patterns.entry(kind).or_default();
        let max = kind.max_per_test();

        let is_limit_reported = known.len() > max;
        if is_limit_reported || !known.insert(text.to_owned()) {
            return Ok(());
        }
        if known.len() > max {
            let message = format!("a test can have up to {max} {}s", kind.name());
            return Err(ExprError::new(at.clone(), message));
        }

        kind.check(text).map_err(|error| ExprError::new(at.clone(), error.to_string()))
    }
}
