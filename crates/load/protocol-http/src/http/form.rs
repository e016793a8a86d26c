//! Fills in an HTML form with the values of a `submit` step.

use std::collections::BTreeSet;

use hyperscale_expr::{EvalError, FieldValue, Form, Scope};
use hyperscale_plan::expr::Template;
use hyperscale_plan::units::shorten;

use crate::http::call::{Body, Part, PartContent, Submit};
use crate::http::render::each_rendered;

/// Returns the fields to send, in the order of the page. The values in the step's `body` replace
/// the form's defaults, and the fields that `submit` adds come last. The fields are multipart parts
/// for any kind of form. The caller converts them if the form is URL-encoded.
pub(super) fn fill_in(
    form: &Form,
    body: &Body,
    submit: &Submit,
    scope: &mut dyn Scope,
) -> Result<Vec<Part>, EvalError> {
    let input = Input::render(body, submit, scope)?;
    let mut parts = merge_with_defaults(form, &input)?;
    parts.extend(render_fields(&submit.added, scope)?);
    Ok(parts)
}

/// Returns the names and values that a `submit` step sends if it changes, clears, and adds these
/// fields. A file input without a file has an empty value.
///
/// # Errors
///
/// If the form lacks a field that is changed or cleared.
pub fn submitted_fields(
    form: &Form,
    changed: &[(String, String)],
    cleared: &[String],
    added: &[(String, String)],
) -> Result<Vec<(String, String)>, EvalError> {
    let values = changed.iter().map(|(name, text)| text_part(name, text)).collect();
    let mut parts = merge_with_defaults(form, &Input { values, templates: &[], cleared })?;
    parts.extend(added.iter().map(|(name, text)| text_part(name, text)));

    // All of these parts are literal text.
    let fields = parts.into_iter().filter_map(|part| match part.content {
        PartContent::Text(text) => Some((part.name, text.as_literal()?.to_owned())),
        PartContent::File(_) | PartContent::ChosenFile(_) => None,
    });
    Ok(fields.collect())
}

fn merge_with_defaults(form: &Form, input: &Input<'_>) -> Result<Vec<Part>, EvalError> {
    input.check_names(form)?;

    let mut parts = Vec::new();
    let mut filled_names = BTreeSet::new();
    for (name, value) in &form.fields {
        if !input.names().any(|changed| changed == name) {
            // An unchecked box or a button that was not pressed is `Unset`, and gives no part.
            parts.extend(default_part(name, value));
        } else if let FieldValue::Hidden(text) = value
            && has_visible_field(form, name)
        {
            // Pages pair a checkbox with a hidden field, so that an unchecked box submits "no". The
            // step changes only the visible field, but no value is sent twice.
            let hidden = text_part(name, text);
            if !input.values.contains(&hidden) {
                parts.push(hidden);
            }
        } else if filled_names.insert(name) {
            // If several fields share a name, all values take the place of the first.
            parts.extend(input.values.iter().filter(|part| part.name == *name).cloned());
        }
    }
    Ok(parts)
}

/// The changes that a step makes to the existing fields of a form.
struct Input<'a> {
    values: Vec<Part>,
    /// The step's fields before rendering. `${each(list)}` with an empty list gives no value, but
    /// still clears its field.
    templates: &'a [(String, Template)],
    /// The names of the fields that are not sent.
    cleared: &'a [String],
}

impl<'a> Input<'a> {
    fn render(
        body: &'a Body,
        submit: &'a Submit,
        scope: &mut dyn Scope,
    ) -> Result<Self, EvalError> {
        let mut input = Self { values: Vec::new(), templates: &[], cleared: &submit.cleared };
        match body {
            Body::Form(fields) => {
                input.values = render_fields(fields, scope)?;
                input.templates = fields;
            }
            Body::Multipart(parts) => input.values = parts.clone(),
            _ => {}
        }
        Ok(input)
    }

    /// The names of all fields that the step sets or clears. They may repeat.
    fn names(&self) -> impl Iterator<Item = &String> {
        let with_values = self.values.iter().map(|part| &part.name);
        with_values.chain(self.templates.iter().map(|(name, _)| name)).chain(self.cleared)
    }

    /// Fails if the step refers to a field that the form lacks.
    fn check_names(&self, form: &Form) -> Result<(), EvalError> {
        let unknown = self.names().find(|name| form.fields.iter().all(|(known, _)| known != *name));
        let Some(unknown) = unknown else { return Ok(()) };

        let mut known: Vec<&str> = form.fields.iter().map(|(name, _)| name.as_str()).collect();
        known.dedup();
        let known = shorten(&known.join(", ")).to_string();
        Err(EvalError(format!("the form has no field `{unknown}`, only {known}")))
    }
}

/// Returns what a browser sends for a field that the user leaves unchanged.
fn default_part(name: &str, value: &FieldValue) -> Option<Part> {
    match value {
        FieldValue::Text(text) | FieldValue::Hidden(text) => Some(text_part(name, text)),
        FieldValue::NoFile => Some(Part {
            file_name: Some(Template::default()),
            content_type: Some(Template::literal("application/octet-stream")),
            ..text_part(name, "")
        }),
        FieldValue::Unset => None,
    }
}

fn has_visible_field(form: &Form, wanted: &str) -> bool {
    form.fields
        .iter()
        .any(|(name, value)| name == wanted && !matches!(value, FieldValue::Hidden(_)))
}

fn render_fields(
    fields: &[(String, Template)],
    scope: &mut dyn Scope,
) -> Result<Vec<Part>, EvalError> {
    let mut parts = Vec::new();
    for (name, value) in fields {
        each_rendered(value, scope, |text| parts.push(text_part(name, text)))?;
    }
    Ok(parts)
}

fn text_part(name: &str, text: &str) -> Part {
    let content = PartContent::Text(with_crlf(text));
    Part { name: name.to_owned(), file_name: None, content_type: None, content }
}

/// Browsers send every line break of a form as CRLF.
fn with_crlf(text: &str) -> Template {
    Template::literal(&text.replace("\r\n", "\n").replace('\r', "\n").replace('\n', "\r\n"))
}
