//! The `check` of a request: conditions on its response.

use hyperscale_plan::expr::Expr;
use hyperscale_plan::limits::{CHECKS_MAX, NAME_CHARS_MAX, is_name};
use hyperscale_plan::{Check, CheckIndex, CheckName, StepIndex};

use super::Compiler;
use super::fields::{Fields, items_or_one};
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::{Kind, Node};

/// One item of `check`, which is a condition, or a mapping with the condition under `expect`.
struct WrittenCheck {
    name: String,
    condition: Expr,
    /// Whether a failure is only a warning.
    warn: bool,
}

impl Compiler<'_> {
    pub(super) fn checks(&mut self, step: StepIndex, node: Option<&Node>) -> Vec<Check> {
        let mut checks = Vec::new();
        for item in node.map(items_or_one).unwrap_or_default() {
            let Some(WrittenCheck { name, condition, warn }) = self.read_check(item) else {
                continue;
            };
            let Some(check) = self.register_check(step, name, item.span) else { break };

            let after_capture = Fields::of(item).get("after_capture");
            let runs_after_captures = self.read(after_capture, Consts::bool).unwrap_or(false);
            checks.push(Check { check, condition, warn, runs_after_captures });
        }
        checks
    }

    fn read_check(&mut self, item: &Node) -> Option<WrittenCheck> {
        let fields = Fields::of(item);
        let name = self.read(fields.get("name"), Consts::text);
        let warn = self.read(fields.get("warn"), Consts::bool).unwrap_or(false);
        let expect = if let Kind::Scalar(_) = item.kind { item } else { fields.get("expect")? };
        let condition = self.condition_on_response(expect)?;

        let name = name.unwrap_or_else(|| default_check_name(expect));
        if !is_name(&name) {
            let message =
                format!("the name of a check must have 1 to {NAME_CHARS_MAX} printable characters");
            self.error(item.span, message);
            return None;
        }
        Some(WrittenCheck { name, condition, warn })
    }

    /// Returns the index under which a check is counted, or `None` if the test has too many checks.
    /// Checks with the same step and name share an index.
    pub(super) fn register_check(
        &mut self,
        step: StepIndex,
        name: String,
        span: Span,
    ) -> Option<CheckIndex> {
        let key = (step, name.clone());
        if let Some(index) = self.check_indexes.get(&key) {
            return Some(*index);
        }

        if self.checks.len() >= CHECKS_MAX {
            let message = format!("a test can have up to {CHECKS_MAX} checks");
            self.collector.push_once(Draft::error(span, message).link("limits"));
            return None;
        }

        let index = CheckIndex(u16::try_from(self.checks.len()).unwrap_or(u16::MAX));
        self.checks.push(CheckName { step, name });
        self.check_indexes.insert(key, index);
        Some(index)
    }
}

/// Names a check after its condition, on one line.
fn default_check_name(condition: &Node) -> String {
    let words: Vec<&str> = condition.as_text().unwrap_or_default().split_whitespace().collect();
    words.join(" ").chars().take(NAME_CHARS_MAX).collect()
}
