//! The credentials that are written into a test, and so are part of its plan.
//!
//! A constant is inlined wherever it is used, in any kind of step or expression. The plan's JSON
//! has only three forms of literals, so this walks the JSON instead of the types.

use serde_json::Value;

use super::Redactor;
use super::labels::{Syntax, in_field, mask_labeled};
use crate::mask::{MASK, replace_with_masks};
use crate::{BuildRole, Plan, Secrets, StepName, Workflow};

/// Receives the name of a field and a literal in it, and returns a replacement for the literal.
type Visitor<'v> = &'v mut dyn FnMut(&str, &str) -> Option<String>;

impl Redactor {
    /// Learns the credentials that are written into a test.
    pub fn learn_from_plan(&mut self, plan: &Plan) {
        visit_plan(&mut json_of(plan), &mut |name, literal| {
            self.learn_field(name, literal);
            self.learn_from(literal.as_bytes());
            None
        });
    }
}

impl Plan {
    /// Masks credentials and private values in the labels, and in the names of steps and checks.
    pub fn mask_names(&mut self, secrets: &Secrets) {
        let secrets = &secrets.private();
        let check_patterns = self.thresholds.iter_mut().flat_map(|limit| &mut limit.filter.check);
        let texts = (self.description.iter_mut().chain(self.labels.values_mut()))
            .chain(self.checks.iter_mut().map(|check| &mut check.name))
            .chain(check_patterns);
        for text in texts {
            *text = secrets.mask(text);
        }

        for index in 0..self.steps.len() {
            self.mask_step_name(index, secrets);
        }
    }

    /// The default name of a step contains its URL. A step keeps its name and its tags if a threshold
    /// would otherwise select other steps than it was written for.
    fn mask_step_name(&mut self, index: usize, secrets: &Secrets) {
        let step = &self.steps[index];
        let (workflow, own_name) = step.name.split_at(step.workflow_name().len());
        let name = mask_labeled(&[workflow, &secrets.mask(own_name)].concat(), Syntax::StepName);
        let tags = step.tags.iter().map(|(name, value)| (name, secrets.mask(value))).collect();

        let mut masked = StepName { name, tags, ..*step };
        if masked == *step {
            return;
        }
        if masked.name != step.name && self.steps.iter().any(|other| other.name == masked.name) {
            masked.name = format!("{} {}", masked.name, index + 1);
        }

        let mut filters = self.thresholds.iter().map(|threshold| &threshold.filter);
        if filters.all(|filter| filter.matches_step(step) == filter.matches_step(&masked)) {
            self.steps[index] = masked;
        }
    }

    /// Returns the plan as a result keeps it, with its credentials and the private values among
    /// `secrets` masked. It can no longer run.
    #[must_use]
    pub fn without_credentials(&self, secrets: &Secrets) -> Self {
        let private = secrets.private();
        // A gate with another cluster key cannot decrypt the values that it would have to hide.
        let is_unknown =
            |name: &String| Secrets::is_internal(name) && !secrets.0.contains_key(name);
        let mut plan = if self.secrets.iter().any(is_unknown) {
            self.without_literals()
        } else {
            self.with_masked_literals(&private)
        };
        plan.secrets.retain(|name| !Secrets::is_internal(name));
        plan.mask_private_variables();
        if private.is_empty() {
            return plan;
        }

        // A constant is inlined in all kinds of settings, and not only in literals.
        let parts = ["/net", "/protocols", "/data", "/workflows", "/run/observe", "/run/build"];
        let masked = private.mask_strings(&plan, &parts, &["name", "load", "constant"]);
        masked.unwrap_or_else(|| plan.without_literals())
    }

    fn with_masked_literals(&self, private: &Secrets) -> Self {
        let mut redactor = Redactor::new(private);
        redactor.learn_from_plan(self);

        let mut json = json_of(self);
        let mut has_credentials = false;
        visit_plan(&mut json, &mut |name, literal| {
            let masked = redactor.mask(&replace_with_masks(literal, in_field(name, literal)));
            has_credentials |= masked != literal;
            (masked != literal).then_some(masked)
        });
        if !has_credentials {
            return self.clone();
        }

        // A handcrafted plan may have a typed field that looks like a literal. It then loses its steps.
        serde_json::from_slice(json.to_string().as_bytes())
            .unwrap_or_else(|_mistyped| self.without_literals())
    }

    /// Masks the variables that the record does not show, including those too short to search for.
    fn mask_private_variables(&mut self) {
        let Some(invocation) = &self.invocation else { return };
        for name in invocation.private_variables() {
            if let Some(value) = self.env.get_mut(name) {
                MASK.clone_into(value);
            }
        }
    }

    fn without_literals(&self) -> Self {
        let mut plan = self.clone();
        plan.vars.clear();
        plan.env.clear();
        if let Some(BuildRole::New(pairing)) = &mut plan.run.build {
            pairing.plan = pairing.plan.without_literals();
        }
        for workflow in &mut plan.workflows {
            let Workflow { steps, vu_setup, vu_teardown, finally, .. } = workflow;
            [steps, vu_setup, vu_teardown, finally].into_iter().for_each(Vec::clear);
        }
        plan
    }
}

/// Returns null for a plan that is nested too deeply for JSON, which no gate accepts.
fn json_of(plan: &Plan) -> Value {
    serde_json::from_slice(&plan.to_bytes()).unwrap_or_default()
}

fn visit_plan(plan: &mut Value, visitor: Visitor<'_>) {
    for (key, value) in plan.as_object_mut().into_iter().flatten() {
        match key.as_str() {
            "vars" | "env" => visit_data(value, "", visitor),
            "workflows" => visit_code(value, "", visitor),
            "run" => {
                if let Some(old_build) = value.pointer_mut("/build/new/plan") {
                    visit_plan(old_build, visitor);
                }
            }
            _ => {}
        }
    }
}

/// Visits the literals of steps, templates, and expressions. `field` is the name under which the
/// literals are sent, such as that of a header, or empty if there is none.
fn visit_code(code: &mut Value, field: &str, visitor: Visitor<'_>) {
    match code {
        Value::Array(items) => match &mut items[..] {
            // Object members and function calls are both serialized as `[name, value]`.
            [Value::String(name), value] if is_content(name) => visit_code(value, field, visitor),
            [Value::String(name), value] => visit_code(value, name, visitor),
            items => items.iter_mut().for_each(|item| visit_code(item, field, visitor)),
        },
        Value::Object(members) => {
            for (key, value) in members {
                match (key.as_str(), value) {
                    ("constant", Value::String(json)) => visit_constant(json, field, visitor),
                    ("literal", value) | ("text", value @ Value::String(_)) => {
                        visit_data(value, field, visitor)
                    }
                    // These variants only wrap their content, which thus belongs to the same field.
                    ("text" | "placeholder" | "object" | "call", value) => {
                        visit_code(value, field, visitor)
                    }
                    (_, value) => visit_code(value, "", visitor),
                }
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Visits a constant, which a plan stores as JSON text within a string.
fn visit_constant(json: &mut String, field: &str, visitor: Visitor<'_>) {
    let Ok(original) = serde_json::from_slice::<Value>(json.as_bytes()) else { return };

    let mut data = original.clone();
    visit_data(&mut data, field, visitor);
    if data != original {
        *json = data.to_string();
    }
}

/// Visits the strings and numbers of plain data.
fn visit_data(data: &mut Value, field: &str, visitor: Visitor<'_>) {
    let replacement = match data {
        Value::String(text) => visitor(field, text),
        Value::Number(number) => visitor(field, &number.to_string()),
        Value::Array(items) => {
            return items.iter_mut().for_each(|item| visit_data(item, field, visitor));
        }
        Value::Object(members) => {
            // As in `{"type": "password", "value": "…"}`, a sibling can name the content.
            let sibling = ["name", "type"].iter().find_map(|key| members.get(*key)?.as_str());
            let content_field = sibling.unwrap_or(field).to_owned();
            for (name, value) in members {
                visit_data(value, if is_content(name) { &content_field } else { name }, visitor);
            }
            None
        }
        Value::Null | Value::Bool(_) => None,
    };
    if let Some(replacement) = replacement {
        *data = replacement.into();
    }
}

/// Whether a member holds the content of the field around it, as `text` does in a multipart body,
/// or as the argument of a function that only encodes it.
fn is_content(member: &str) -> bool {
    matches!(member, "text" | "value" | "url_encode" | "json_encode" | "base64")
}
