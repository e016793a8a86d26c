//! The `check` of a request: conditions on its response.

use hyperscale_model::BlobHash;
use hyperscale_plan::expr::{Expr, Value};
use hyperscale_plan::limits::{CHECKS_MAX, NAME_CHARS_MAX, is_name};
use hyperscale_plan::{Check, CheckIndex, CheckName, StepIndex};

use super::Compiler;
use super::fields::{Fields, first_byte, items_or_one};
use super::schema::Route;
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::keys::CHECK;
use crate::yaml::{Kind, Node};

/// The keys that say what a check requires.
const SUBJECTS: [&str; 3] = ["expect", "schema", "openapi"];

/// One item of `check`, which is a condition, or a mapping with one of [`SUBJECTS`].
struct WrittenCheck {
    name: String,
    condition: Expr,
    contract: Option<BlobHash>,
    /// Whether a failure is only a warning.
    warn: bool,
}

impl Compiler<'_> {
    pub(super) fn checks(
        &mut self,
        step: StepIndex,
        node: Option<&Node>,
        route: Option<&Route>,
    ) -> Vec<Check> {
        let mut checks = Vec::new();
        for item in node.map(items_or_one).unwrap_or_default() {
            let Some(WrittenCheck { name, condition, contract, warn }) =
                self.read_check(item, route)
            else {
                continue;
            };
            let Some(check) = self.register_check(step, name, item.span) else { break };

            let after_capture = Fields::of(item).get("after_capture");
            let runs_after_captures = self.read(after_capture, Consts::bool).unwrap_or(false);
            checks.push(Check { check, condition, contract, warn, runs_after_captures });
        }
        checks
    }

    fn read_check(&mut self, item: &Node, route: Option<&Route>) -> Option<WrittenCheck> {
        self.ok_or_report(require_one_subject(item))?;
        let fields = Fields::of(item);
        let name = self.read(fields.get("name"), Consts::text);
        let warn = self.read(fields.get("warn"), Consts::bool).unwrap_or(false);

        let expect =
            if let Kind::Scalar(_) = item.kind { Some(item) } else { fields.get("expect") };
        let (condition, contract, default_name) = if let Some(expect) = expect {
            let words: Vec<&str> =
                expect.as_text().unwrap_or_default().split_whitespace().collect();
            (self.condition_on_response(expect)?, None, words.join(" "))
        } else {
            let schema = self.schema_check(item, route)?;
            (Expr::Literal(Value::Bool(true)), Some(schema.contract), schema.default_name)
        };

        let name = name.unwrap_or_else(|| default_name.chars().take(NAME_CHARS_MAX).collect());
        if !is_name(&name) {
            let message =
                format!("the name of a check must have 1 to {NAME_CHARS_MAX} printable characters");
            self.error(item.span, message);
            return None;
        }
        Some(WrittenCheck { name, condition, contract, warn })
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

fn require_one_subject(item: &Node) -> Result<(), Draft> {
    let Kind::Map(_) = item.kind else { return Ok(()) };
    let fields = Fields::of(item);
    if let Some((key, _)) = fields.entry("operation").filter(|_| !fields.has("openapi")) {
        return Err(Draft::error(key.span, "`operation` requires `openapi`").link("checks"));
    }

    let subjects = SUBJECTS.into_iter().filter(|name| fields.has(name)).count();
    // An unknown key has already been reported, and is most likely the misspelled subject.
    if subjects == 1 || (subjects == 0 && fields.names().any(|name| !CHECK.has(name))) {
        return Ok(());
    }
    let message = "a check needs exactly one of `expect`, `schema` and `openapi`";
    Err(Draft::error(first_byte(item), message).link("checks"))
}
