//! User Defined Variables.
//!
//! JMeter evaluates all their tables once, in order, before any thread starts, wherever they are in
//! the plan. So a value such as `${__UUID()}` is the same for all threads. The test computes such
//! values in a workflow that runs once and first, and the other workflows read them as
//! `start.name`.

use std::collections::BTreeMap;

use super::Reader;
use super::steps::assign;
use super::template::{is_volatile, sole_variable};
use super::tree::Element;
use crate::expression::{NAME_ONLY_PREFIX, variable, variable_name, variables_in};
use crate::model::Workflow;
use crate::step::Step;
use crate::text::{Piece, Text};
use crate::yaml::Yaml;

/// For each variable, the number of its definitions in the current table and in later ones.
type RemainingDefinitions<'e> = BTreeMap<&'e str, usize>;

/// The workflow that computes values before all others.
struct StartWorkflow {
    name: String,
    steps: Vec<Step>,
}

impl Reader<'_, '_, '_> {
    /// Gives the variables their initial values, and adds the start workflow if any needs it.
    pub(super) fn define_plan_variables(&mut self) {
        let mut tables = Vec::from_iter(self.plan.property("TestPlan.user_defined_variables"));
        let elements = self.plan.enabled_subtree();
        tables.extend(elements.into_iter().filter(|element| element.kind() == "Arguments"));

        let mut remaining = RemainingDefinitions::new();
        for (name, _) in tables.iter().flat_map(|table| table.arguments()) {
            *remaining.entry(name).or_default() += 1;
        }

        let name = self.test.names.unique("start", '_');
        let mut start = StartWorkflow { name, steps: Vec::new() };
        for table in tables {
            self.define_table(table, &remaining, &mut start);
            for (name, _) in table.arguments() {
                *remaining.entry(name).or_default() -= 1;
            }
        }

        if !start.steps.is_empty() {
            self.add_start_workflow(start);
        }
    }

    /// Defines the variables of one table. Within a table, the first definition of a name counts.
    fn define_table(
        &mut self,
        table: &Element,
        remaining: &RemainingDefinitions<'_>,
        start: &mut StartWorkflow,
    ) {
        // The plan's own table is a property, which has no useful name for the report.
        let owner = if table.kind() == "Arguments" { table } else { self.plan };
        let mut defined = BTreeMap::new();

        for (name, argument) in table.arguments() {
            let value = self.template(argument.text("Argument.value"), table);
            // A reference that stays is resolved by a later pass, which has only the last
            // definition of each variable.
            let mut value = self.inline_changing_variables(&value, remaining);
            if variables_in(&value.expression()).any(|used| defined.contains_key(&used)) {
                let message = "a variable uses another of the same element; JMeter does not \
                               replace that one, but the test does";
                self.note_difference(owner, message);
            }

            // Pending steps come from functions that set a variable, which must also happen once. A
            // volatile value, such as a UUID or the time, differs with each evaluation.
            if !self.pending_steps.is_empty() || is_volatile(&value) {
                // The number after the line break tells definitions of the same name apart.
                let computed = format!("{name}\n{}", start.steps.len());
                start.steps.append(&mut self.pending_steps);
                start.steps.push(assign(&computed, &value.expression()));
                // `variable_name` returns a marker, which that pass replaces with a valid name.
                value = Text::placeholder(format!("{}.{}", start.name, variable_name(&computed)));
            }
            defined.entry(name.to_owned()).or_insert(value);
        }

        self.test.variables.extend(defined);
    }

    /// Replaces each variable that will get another value later with the value that it has now.
    fn inline_changing_variables(&self, text: &Text, remaining: &RemainingDefinitions<'_>) -> Text {
        let will_change = |name: &str| {
            remaining.get(name).is_some_and(|count| *count > 0)
                || self.assigned_variables.contains(name)
        };

        let mut inlined = Text::default();
        for piece in text.pieces() {
            if let Piece::Placeholder(expr) = piece
                && let Some(name) = sole_variable(expr)
                && will_change(&name)
                && let Some(current_value) = self.test.variables.get(&name)
            {
                inlined = inlined.and(current_value.clone());
            } else {
                inlined.push(piece.clone());
            }
        }
        inlined
    }

    fn add_start_workflow(&mut self, mut start: StartWorkflow) {
        let prefix = format!("{}.", start.name);
        for step in &mut start.steps {
            step.visit_expressions(&mut |expr| *expr = self.with_local_references(expr, &prefix));
        }

        self.test.workflows.push(Workflow {
            load: Yaml::plain("once"),
            publishes: true,
            ..Workflow::single_iteration(&start.name, start.steps)
        });
    }

    /// Rewrites an expression of the start workflow so that it reads the workflow's earlier results
    /// as plain variables, without the `prefix` that other workflows need.
    fn with_local_references(&self, expr: &str, prefix: &str) -> String {
        let mut rewritten = expr.to_owned();
        for name in variables_in(expr) {
            if let Some(value) = self.test.variables.get(&name)
                && let Some(name_reference) = value.expression().strip_prefix(prefix)
            {
                let value_reference = name_reference.replacen(NAME_ONLY_PREFIX, "", 1);
                rewritten = rewritten.replace(&variable(&name), &value_reference);
            }
        }
        rewritten
    }
}
