//! Maps each input variable to a VU variable, a data column, a constant, a secret, or an
//! environment variable.
//!
//! Readers leave *references* in expressions: a variable's name in the input, between two
//! delimiters (see [`crate::expression`]). This pass replaces them. A variable that a step of the
//! workflow assigns becomes a VU variable. Any other variable is replaced with an expression for
//! its initial value.
//!
//! In the other tools, a variable keeps its value from one iteration to the next. So a variable
//! that may be read before the iteration has assigned it is initialized in the setup of the VU.

use std::collections::{BTreeMap, BTreeSet};

use crate::capture::{Otherwise, Source};
use crate::expression::{
    NAME_ONLY_PREFIX, OPTIONAL_PREFIX, VARIABLE_END, VARIABLE_START, string_literal,
};
use crate::model::{Declaration, Test, Workflow};
use crate::names::{identifier, is_credential};
use crate::request::Request;
use crate::step::Step;
use crate::{Format, secrets};

/// Limit on the initial values that are looked up for one expression. Initial values can refer to
/// other variables, also in a cycle.
const LOOKUPS_MAX: usize = 50;

/// Replaces all references, and gives assigned variables names that a test file accepts.
pub(crate) fn resolve(test: &mut Test<'_>) {
    let mut workflows = std::mem::take(&mut test.workflows);
    let mut names = BTreeMap::new();

    for workflow in &mut workflows {
        let mut resolver = Resolver::new(test, &mut names, workflow);
        resolver.resolve_steps(&mut workflow.setup);
        resolver.resolve_steps(&mut workflow.steps);
        workflow.setup.splice(..0, resolver.initializers);
    }
    test.workflows = workflows;
}

/// Walks through the steps of one workflow in the order in which they run. All its sets and maps
/// use the names from the input.
struct Resolver<'t, 'a> {
    test: &'t mut Test<'a>,
    /// The name of each variable in the test, which is the same in all workflows.
    names: &'t mut BTreeMap<String, String>,
    /// Expressions for the variables that are columns of a data source.
    columns: BTreeMap<String, String>,
    /// The variables that the workflow assigns anywhere.
    vu_variables: BTreeSet<String>,
    assigned: DefiniteAssignments,
    /// The steps to put at the start of the VU's setup.
    initializers: Vec<Step>,
    /// The variables that have such a step.
    initialized: BTreeSet<String>,
    /// Number of initial values that were looked up for the current expression.
    lookups: usize,
    /// Whether the input is a JMeter plan that was translated without differences so far.
    is_complete_jmeter_plan: bool,
}

impl<'t, 'a> Resolver<'t, 'a> {
    fn new(
        test: &'t mut Test<'a>,
        names: &'t mut BTreeMap<String, String>,
        workflow: &mut Workflow,
    ) -> Self {
        let is_complete_jmeter_plan =
            test.report.format == Format::JMeter && test.report.differences().is_empty();

        Self {
            test,
            names,
            columns: std::mem::take(&mut workflow.columns),
            vu_variables: workflow.assigned_variables().into_iter().collect(),
            assigned: DefiniteAssignments::default(),
            initializers: Vec::new(),
            initialized: BTreeSet::new(),
            lookups: 0,
            is_complete_jmeter_plan,
        }
    }

    fn resolve_steps(&mut self, steps: &mut [Step]) {
        for step in steps {
            step.visit_input_expressions(&mut |expr| self.resolve_expression(expr));

            let before_step = self.assigned.checkpoint();
            match step.any_request() {
                Some(request) => self.resolve_checks_and_captures(request),
                None => step.visit_assigned_variables(&mut |name| {
                    self.assigned.insert(name);
                    *name = self.name_in_test(name);
                }),
            }

            // A group always runs its steps, but a loop or a branch may not.
            let may_be_skipped = !matches!(step, Step::Group { .. });
            for nested in step.nested_lists_mut() {
                self.resolve_steps(nested);
                if may_be_skipped {
                    self.assigned.roll_back(before_step);
                }
            }
        }
    }

    /// Resolves the checks and captures of a request in the order in which they run.
    fn resolve_checks_and_captures(&mut self, request: &mut Request) {
        for check in request.checks.iter_mut().filter(|check| !check.is_after_capture) {
            self.resolve_expression(&mut check.condition);
        }

        let before_captures = self.assigned.checkpoint();
        for capture in &mut request.captures {
            // Only this kind of capture has an expression, and so can refer to variables.
            if let Source::Value(expr) = &mut capture.from {
                self.resolve_expression(expr);
            }
            // With `Keep`, a capture that finds nothing leaves its variable as it was.
            if capture.otherwise != Otherwise::Keep {
                self.assigned.insert(&capture.name);
            }
            capture.name = self.name_in_test(&capture.name);
        }

        for check in request.checks.iter_mut().filter(|check| check.is_after_capture) {
            self.resolve_expression(&mut check.condition);
        }

        // A cache hit skips the request, and with it the captures.
        if request.has_key("cache") {
            self.assigned.roll_back(before_captures);
        }
    }

    fn resolve_expression(&mut self, expr: &mut String) {
        self.lookups = 0;
        *expr = self.replace_references(expr);
    }

    fn replace_references(&mut self, expr: &str) -> String {
        let mut parts = expr.split(VARIABLE_START);
        let mut resolved = parts.next().unwrap_or_default().to_owned();

        for (reference, following_code) in parts.filter_map(|part| part.split_once(VARIABLE_END)) {
            let value = self.resolve_reference(reference);
            append_value(&mut resolved, &value, following_code);
        }
        resolved
    }

    /// Returns the expression for a reference, which is a name with an optional prefix.
    fn resolve_reference(&mut self, reference: &str) -> String {
        if let Some(name) = reference.strip_prefix(NAME_ONLY_PREFIX) {
            self.name_in_test(name)
        } else if let Some(name) = reference.strip_prefix(OPTIONAL_PREFIX) {
            self.read_optional_variable(name)
        } else if self.vu_variables.contains(reference) {
            self.read_vu_variable(reference)
        } else {
            self.initial_value(reference).unwrap_or_else(|| self.declare_undefined(reference))
        }
    }

    /// Returns an expression for a variable's value that is `null` while the variable is unset.
    fn read_optional_variable(&mut self, name: &str) -> String {
        if !self.vu_variables.contains(name) {
            return self.initial_value(name).unwrap_or_else(|| {
                let value = self.declare_empty(name);
                format!("({value} == \"\" ? null : {value})")
            });
        }

        let value = self.read_vu_variable(name);
        let has_value = self.assigned.contains(name) || self.test.variables.contains_key(name);
        if has_value && !self.test.removed_variables.contains(name) {
            return value;
        }
        format!("(string({value}) == {} ? null : {value})", self.unset_literal(name))
    }

    /// Returns the name of a VU variable, and adds an initializer if it may be unassigned here.
    fn read_vu_variable(&mut self, name: &str) -> String {
        let variable = self.name_in_test(name);
        if !self.assigned.contains(name) && self.initialized.insert(name.to_owned()) {
            let value = self.initial_value(name).unwrap_or_else(|| self.unset_literal(name));
            self.initializers.push(Step::Set { variable: variable.clone(), value });
        }
        variable
    }

    /// An unset VU variable holds the text that the original tool would send, such as `${name}`.
    fn unset_literal(&self, name: &str) -> String {
        string_literal(&self.test.unset_variable_text(name))
    }

    /// Returns an expression for the value that the input gives a variable before the test starts.
    fn initial_value(&mut self, name: &str) -> Option<String> {
        if let Some(expr) = self.columns.get(name).or(self.test.initial_expressions.get(name)) {
            return Some(expr.clone());
        }

        self.lookups += 1;
        if self.lookups >= LOOKUPS_MAX {
            return None;
        }

        let value = self.test.variables.get(name)?.clone();
        Some(match value.as_literal() {
            // A step fills this variable in, so the user need not.
            Some("") if self.vu_variables.contains(name) => string_literal(""),
            Some("") => self.declare_empty(name),
            Some(literal) => self.declare_constant(name, literal),
            None => self.replace_references(&value.expression()),
        })
    }

    /// Returns the expression for a literal value. The value goes under `vars`, unless it is or
    /// contains a credential, which must not appear in the test file.
    fn declare_constant(&mut self, name: &str, value: &str) -> String {
        if is_credential(name, value) {
            return self.test.declare_secret(name, Some(value));
        }
        let with_secrets = secrets::extract_from_text(self.test, value);
        if with_secrets.as_literal().is_none() {
            return with_secrets.expression();
        }

        let name = self.name_in_test(name);
        if self.test.vars.iter().all(|constant| constant.name != name) {
            self.test.vars.push(Declaration { name: name.clone(), value: value.to_owned() });
        }
        format!("vars.{name}")
    }

    /// Declares an empty environment variable, which the user may want to fill in.
    fn declare_empty(&mut self, name: &str) -> String {
        let expr = self.test.declare_env(name, Some(""));
        let message = "a variable is empty; you can set it in the environment";
        self.test.report.remark(expr.trim_start_matches("env."), message);
        expr
    }

    /// Declares an environment variable for a variable that nothing sets.
    fn declare_undefined(&mut self, name: &str) -> String {
        // The value may come from something that was not imported, so the user has to supply it.
        if !self.is_complete_jmeter_plan {
            return self.test.declare_env(name, None);
        }

        let default = self.test.unset_variable_text(name);
        let expr = self.test.declare_env(name, Some(&default));
        self.test.report.remark(name, "nothing sets a variable, so its name is sent, as in JMeter");
        expr
    }

    fn name_in_test(&mut self, name: &str) -> String {
        let entry = self.names.entry(name.to_owned());
        entry.or_insert_with(|| self.test.names.unique(&identifier(name), '_')).clone()
    }
}

/// Appends a variable's value and the code after it to an expression. A `string(…)` around the
/// value is dropped if the value is a string anyway.
fn append_value(expr: &mut String, value: &str, following_code: &str) {
    let is_string = ["vars.", "env.", "secrets."].iter().any(|section| value.starts_with(section));

    // The call stays if it is another function, such as `random_string`, or if a method follows.
    if is_string
        && let Some(before_call) = expr.strip_suffix("string(")
        && let Some(after_call) = following_code.strip_prefix(')')
        && !before_call.ends_with('_')
        && !after_call.starts_with('.')
    {
        *expr = format!("{before_call}{value}{after_call}");
    } else {
        expr.extend([value, following_code]);
    }
}

/// The variables that are assigned on every path to the current step.
#[derive(Default)]
struct DefiniteAssignments {
    names: BTreeSet<String>,
    /// The same names, oldest first.
    history: Vec<String>,
}

impl DefiniteAssignments {
    fn contains(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    fn insert(&mut self, name: &str) {
        if self.names.insert(name.to_owned()) {
            self.history.push(name.to_owned());
        }
    }

    fn checkpoint(&self) -> usize {
        self.history.len()
    }

    /// Forgets the assignments since a checkpoint, because their steps may be skipped.
    fn roll_back(&mut self, checkpoint: usize) {
        for name in self.history.drain(checkpoint..) {
            self.names.remove(&name);
        }
    }
}
