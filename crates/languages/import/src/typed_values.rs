//! Moves the values that the user typed during a recording into a `set` step before all others.
//!
//! Many servers ignore or refuse a write that repeats an earlier one, so users have to vary these
//! values. They cannot go under `vars`, because a constant cannot depend on the VU.

use std::collections::BTreeMap;

use crate::expression::{variable, variables_in};
use crate::mentions::{Mention, MentionFinder, is_commonplace, spelled_like};
use crate::model::{Test, TypedField};
use crate::names::{UsedNames, identifier};
use crate::report::Report;
use crate::request::Request;
use crate::step::Step;
use crate::text::{Slot, Text};

/// More variables would not help a reader, and would use up those that captures need.
const VARIABLES_MAX: usize = 50;
/// A longer value would bury the other variables, and approach the size limit of an expression.
const EXPRESSION_BYTES_MAX: usize = 4 << 10;

struct TypedValue {
    name: String,
    /// The field in which the value was first typed.
    field: String,
    value: Text,
    /// Whether an equal text in a later request means this value, under whatever name.
    is_recognizable: bool,
}

impl TypedValue {
    /// The suffix keeps the variable apart from a capture of the same name; see [`identifier`].
    fn input_name(&self) -> String {
        format!("{}\ntyped", self.name)
    }

    fn reference(&self) -> String {
        variable(&self.input_name())
    }

    fn recognizable_text(&self) -> Option<&str> {
        self.value.as_literal().filter(|_| self.is_recognizable)
    }
}

/// Declares a variable for each typed value, and uses it wherever that value is sent.
pub(crate) fn declare(test: &mut Test<'_>) {
    // Only a recording has typed fields, and it has one workflow.
    let [workflow] = test.workflows.as_mut_slice() else { return };

    // The first step is also the first to get its final names, so a copy predicts them.
    let mut typed = TypedValues { values: Vec::new(), names: test.names.clone(), finder: None };
    workflow.each_step(&mut |step| {
        let Some(request) = step.http_request() else { return };
        if let Some(fields) = test.typed_fields.get(&request.place) {
            typed.replace_fields(request, fields, &mut test.report);
        }
        typed.replace_recurrences(request);
    });

    let assignments = typed.values.iter().map(|typed| Step::Set {
        variable: typed.input_name(),
        value: typed.value.string_expression(),
    });
    workflow.steps.splice(..0, assignments);
    note_variables(&typed.values, &mut test.report);
}

/// The values that were typed up to the current request.
struct TypedValues {
    values: Vec<TypedValue>,
    names: UsedNames,
    /// Finds the recognizable values.
    finder: Option<MentionFinder>,
}

impl TypedValues {
    fn replace_fields(
        &mut self,
        request: &mut Request,
        fields: &BTreeMap<String, TypedField>,
        report: &mut Report,
    ) {
        let place = request.place.clone();
        request.visit_texts(&mut |slot, name, text| {
            let Some(&field) = fields.get(name) else { return };
            // A secret or a column has no literal text, and a capture is not known at the start.
            let is_movable = text.literals().next().is_some()
                && text.placeholders().flat_map(variables_in).next().is_none();
            if !is_movable || !matches!(slot, Slot::Form | Slot::JsonText) {
                return;
            }

            if let Some(reference) = self.find_or_add(name, field, text) {
                *text = Text::placeholder(reference);
            } else {
                report.remark(&place, "all VUs send a typed value that stays in its own step");
            }
        });
    }

    /// Returns a reference to the variable for a value, or `None` if a limit is reached.
    fn find_or_add(&mut self, name: &str, field: TypedField, value: &Text) -> Option<String> {
        let mut equal = self.values.iter().filter(|known| known.value == *value);
        if let Some(known) = equal.find(|known| known.is_recognizable || known.field == name) {
            return Some(known.reference());
        }
        if self.values.len() == VARIABLES_MAX
            || value.string_expression().len() > EXPRESSION_BYTES_MAX
        {
            return None;
        }

        self.values.push(TypedValue {
            name: self.names.unique(&identifier(name), '_'),
            field: name.to_owned(),
            value: value.clone(),
            is_recognizable: field.is_new && !value.as_literal().is_some_and(is_commonplace),
        });
        self.finder =
            MentionFinder::new(self.values.iter().filter_map(TypedValue::recognizable_text));
        self.values.last().map(TypedValue::reference)
    }

    fn replace_recurrences(&self, request: &mut Request) {
        let Some(finder) = &self.finder else { return };

        request.visit_texts(&mut |slot, name, text| {
            if matches!(slot, Slot::Query | Slot::Form | Slot::JsonText)
                && let Some(known) =
                    self.values.iter().find(|known| known.field == name && known.value == *text)
            {
                *text = Text::placeholder(known.reference());
            }
        });

        finder.replace_in_request(request, &mut |mention| self.expression_for(mention));
        finder.replace_in_checks(request, &mut |mention| self.expression_for(mention));
    }

    fn expression_for(&self, mention: &Mention<'_>) -> Option<String> {
        if mention.is_in_compound() {
            return None;
        }
        self.values
            .iter()
            .find_map(|known| spelled_like(mention, known.recognizable_text()?, &known.reference()))
    }
}

fn note_variables(values: &[TypedValue], report: &mut Report) {
    // Prose makes a better example than a user name, which cannot be varied freely.
    let prose = values.iter().find(|typed| typed.value.has_any_of(&[' ']));
    let Some(example) = prose.or(values.last()) else { return };

    let note = format!(
        "all VUs send the values that you typed; if one must be unique, edit the first step, as in \
         `{}: '\"Text \" + uuid()'`",
        example.name,
    );
    for typed in values {
        report.remark(&typed.name, &note);
    }

    // A suffix would make an address invalid.
    if let Some(typed) = values.iter().find(|typed| is_email_address(&typed.value)) {
        let note =
            format!("for a unique address, write `{}: 'uuid() + \"@example.com\"'`", typed.name);
        report.remark(&typed.name, &note);
    }
}

fn is_email_address(value: &Text) -> bool {
    let parts =
        value.as_literal().filter(|text| !text.contains(' ')).and_then(|text| text.split_once('@'));
    parts.is_some_and(|(user, domain)| !user.is_empty() && domain.contains('.'))
}
