//! Compares the fields of a recorded request with the default values of a form.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_expr::{ControlKind, ControlOutline, FieldValue, Form, FormOutline};
use hyperscale_protocol_http::submitted_fields;
use url::{Position, Url, form_urlencoded};

use crate::fields::Fields;
use crate::names::looks_random;
use crate::recording::exchange::Exchange;
use crate::request::{Body, Part, Request};
use crate::yaml::is_valid_key;

/// Maximum number of controls in a form. Filling in a form takes quadratic time.
const CONTROLS_MAX: usize = 2_000;
/// In the name of a field, a shorter number is the position of a row, and not an ID.
const ID_DIGITS_MIN: usize = 3;

/// Names and values of fields. The value of a file is its name.
type Pairs = Vec<(String, String)>;

/// A request that has the method and the encoding of a form.
pub(super) struct RecordedForm {
    pub(super) url: Url,
    pub(super) may_have_credentials: bool,
    is_post: bool,
    fields: Pairs,
    values_by_name: BTreeMap<String, Vec<String>>,
    /// The parts of a multipart body.
    parts: Option<Vec<(String, Part)>>,
}

impl RecordedForm {
    pub(super) fn of(exchange: &Exchange<'_>, request: &Request) -> Option<Self> {
        let url = Url::parse(exchange.first_url()).ok()?;
        let fields = match request.method.as_str() {
            "GET" => decode(url.query()?),
            "POST" => body_fields(request)?,
            _ => return None,
        };
        // A `submit` step sends only UTF-8.
        if fields.iter().any(|(_, value)| value.contains(char::REPLACEMENT_CHARACTER)) {
            return None;
        }
        // `--verify` holds back deletions, and could not see one in a form's hidden fields.
        let query = decode(url.query().unwrap_or_default());
        if fields.iter().chain(&query).any(|(name, value)| is_delete_override(name, value)) {
            return None;
        }

        Some(Self {
            url,
            may_have_credentials: request.auth.is_some()
                || request.header("cookie").is_some()
                || !exchange.first().is_navigation(),
            is_post: request.method == "POST",
            values_by_name: by_name(&fields),
            fields,
            parts: match &request.body {
                Body::Multipart(parts) => Some(parts.clone()),
                _ => None,
            },
        })
    }

    pub(super) fn is_sent_to(&self, action: &Url) -> bool {
        // The fields of a GET form replace the query of its action.
        let end = if self.is_post { Position::AfterQuery } else { Position::AfterPath };
        self.url[..end] == action[..end]
    }

    pub(super) fn has_button(&self, button: &ControlOutline) -> bool {
        match self.values_by_name.get(&button.name) {
            Some(values) => button.value.is_empty() || values.contains(&button.value),
            // An image button sends the coordinates of the click.
            None => self.values_by_name.contains_key(&format!("{}.x", button.name)),
        }
    }

    /// Whether the request has enough in common with a form to have come from it. With enough
    /// changes, any form could give any request.
    pub(super) fn resembles(&self, form: &FormOutline) -> bool {
        if form.controls.len() > CONTROLS_MAX {
            return false;
        }

        let mut shared = BTreeSet::new();
        let mut missing = BTreeSet::new();
        let mut has_other_hidden_value = false;
        for control in form.controls.iter().filter(|control| !control.name.is_empty()) {
            let is_hidden = control.kind == ControlKind::Hidden;
            if let Some(values) = self.values_by_name.get(&control.name) {
                shared.insert(&control.name);
                has_other_hidden_value |= is_hidden && !values.contains(&control.value);
            } else if is_hidden || control.kind == ControlKind::Text {
                missing.insert(&control.name);
            }
        }

        let differences = missing.len() + self.values_by_name.len() - shared.len();
        if self.is_post {
            differences <= shared.len()
        } else {
            // Links often share their path and some parameters with a search form.
            differences == 0 && !shared.is_empty() && !has_other_hidden_value
        }
    }

    fn uploads(&self) -> impl Iterator<Item = &String> {
        let parts = self.parts.iter().flatten();
        parts.filter(|(_, part)| matches!(part, Part::File { .. })).map(|(name, _)| name)
    }
}

/// What the user or a script did to a form.
#[derive(Default)]
pub(super) struct Changes {
    changed: Pairs,
    added: Pairs,
    pub(super) cleared: Vec<String>,
}

impl Changes {
    /// Returns the changes with which the engine sends the recorded fields, if that is possible.
    pub(super) fn between(form: &Form, recorded: &RecordedForm) -> Option<Self> {
        if form.is_post != recorded.is_post || form.is_multipart != recorded.parts.is_some() {
            return None;
        }
        let defaults = by_name(&submitted_fields(form, &[], &[], &[]).ok()?);

        let mut changes = Self::default();
        let mut names = BTreeSet::new();
        for (name, _) in &form.fields {
            let sent = recorded.values_by_name.get(name);
            if names.insert(name) && sent != defaults.get(name) {
                changes.set_field(form, name, sent.cloned().unwrap_or_default());
            }
        }
        let added = recorded.fields.iter().filter(|(name, _)| !names.contains(name));
        changes.added = added.cloned().collect();

        let adds_file = recorded.uploads().any(|name| !names.contains(name));
        if adds_file || !changes.names().all(|name| is_constant_name(name)) {
            return None;
        }
        let sent = submitted_fields(form, &changes.changed, &changes.cleared, &changes.added);
        (canonical_order(&sent.ok()?) == canonical_order(&recorded.fields)).then_some(changes)
    }

    fn set_field(&mut self, form: &Form, name: &str, mut values: Vec<String>) {
        // The engine itself sends a hidden field that accompanies a visible one.
        let defaults = form.fields.iter().filter(|(known, _)| known == name);
        if defaults.clone().any(|(_, default)| !matches!(default, FieldValue::Hidden(_))) {
            for (_, default) in defaults {
                if let FieldValue::Hidden(hidden) = default {
                    values.retain(|value| value != hidden);
                }
            }
        }

        if values.is_empty() {
            self.cleared.push(name.to_owned());
        }
        self.changed.extend(values.into_iter().map(|value| (name.to_owned(), value)));
    }

    fn names(&self) -> impl Iterator<Item = &String> {
        self.changed.iter().chain(&self.added).map(|(name, _)| name).chain(&self.cleared)
    }

    pub(super) fn count(&self) -> usize {
        self.names().count()
    }

    pub(super) fn added_fields(&self) -> Fields {
        with_line_feeds(&self.added)
    }

    /// Returns the step's body. The form decides the encoding, so only files need `multipart`.
    pub(super) fn body(&self, recorded: &RecordedForm) -> Body {
        let changed = by_name(&self.changed);
        if !recorded.uploads().any(|name| changed.contains_key(name)) {
            return Body::Form(with_line_feeds(&self.changed));
        }

        let parts = recorded.parts.iter().flatten();
        Body::Multipart(parts.filter(|(name, _)| changed.contains_key(name)).cloned().collect())
    }
}

fn is_delete_override(name: &str, value: &str) -> bool {
    name.to_ascii_lowercase().contains("method") && value.to_ascii_lowercase().starts_with("delete")
}

fn body_fields(request: &Request) -> Option<Pairs> {
    let is_url_encoded = request
        .header("content-type")
        .is_some_and(|value| value.literal_prefix().contains("x-www-form-urlencoded"));

    match &request.body {
        Body::Form(fields) => fields
            .iter()
            .map(|(name, value)| Some((name.clone(), value.as_literal()?.to_owned())))
            .collect(),
        Body::Multipart(parts) => {
            parts.iter().map(|(name, part)| Some((name.clone(), part_value(part)?))).collect()
        }
        Body::Text(text) if is_url_encoded => text.as_literal().map(decode),
        _ => None,
    }
}

fn part_value(part: &Part) -> Option<String> {
    match part {
        Part::Text { text, content_type: None } => text.as_literal().map(str::to_owned),
        // No control of a form gives its text a content type.
        Part::Text { .. } => None,
        Part::File { filename, .. } => Some(filename.clone()),
    }
}

fn decode(encoded: &str) -> Pairs {
    form_urlencoded::parse(encoded.as_bytes()).into_owned().collect()
}

fn by_name(fields: &[(String, String)]) -> BTreeMap<String, Vec<String>> {
    let mut values = BTreeMap::<String, Vec<String>>::new();
    for (name, value) in fields {
        values.entry(name.clone()).or_default().push(value.clone());
    }
    values
}

/// Sorts fields by name, because scripts move controls around. Order still matters among the values
/// of one name, and among names such as `rows[][price]`, from which servers build lists of objects.
fn canonical_order(fields: &[(String, String)]) -> Vec<&(String, String)> {
    let mut sorted: Vec<_> = fields.iter().collect();
    sorted.sort_by(|(left, _), (right, _)| left.split("[]").next().cmp(&right.split("[]").next()));
    sorted
}

/// Whether a step can name this field in any session. A name with an ID needs correlation.
fn is_constant_name(name: &str) -> bool {
    let has_id = name.split(|c: char| !c.is_ascii_digit()).any(|run| run.len() >= ID_DIGITS_MIN);
    // A number at the end of a word only counts fields, as in `addressLine1`.
    let has_token = name
        .split(|c: char| !c.is_alphanumeric())
        .map(|word| word.trim_end_matches(char::is_numeric))
        .any(|word| word.contains(char::is_numeric) && looks_random(word));
    is_valid_key(name) && !has_id && !has_token
}

/// The engine sends each line break as CRLF, so the test can have the more readable line feeds.
fn with_line_feeds(fields: &[(String, String)]) -> Fields {
    fields
        .iter()
        .map(|(name, value)| (name.clone(), value.replace("\r\n", "\n").as_str().into()))
        .collect()
}
