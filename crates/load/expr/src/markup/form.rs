//! A form of a page, as a browser submits it (HTML, section 4.10.21).

use hyperscale_document::html::{Element, Tree};

/// The value that a form submits for a field, if any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FieldValue {
    /// It is sent with this text.
    Text(String),
    /// A hidden field. It is still sent if a visible field of the same name is filled in, so that
    /// an unchecked box can submit "no".
    Hidden(String),
    /// A file input without a file.
    NoFile,
    /// It is not sent unless it gets a value: an unchecked box, or a button that was not pressed.
    Unset,
}

/// The submission of a form with its default values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Form {
    /// The `href` of the page's `base` element.
    pub base: Option<String>,
    /// Its action as it is written; empty for the page itself.
    pub action: String,
    /// False for GET.
    pub is_post: bool,
    /// Whether its body is `multipart/form-data`.
    pub is_multipart: bool,
    /// Its fields, in the order of the page.
    pub fields: Vec<(String, FieldValue)>,
}

/// The reason why a selector does not lead to a form that can be submitted.
#[derive(Debug, thiserror::Error)]
pub(super) enum FormError {
    #[error("it finds nothing")]
    NoMatch,
    #[error("`<{tag}>` is not a form or submit button")]
    NotSubmittable { tag: Box<str> },
    #[error("the form closes a dialog, or is sent as `text/plain`; write a request")]
    Unsupported,
}

/// An input, button, select or text area, with the form that it belongs to.
pub(super) struct Control<'p> {
    pub(super) element: Element<'p>,
    pub(super) form: Element<'p>,
}

/// Returns the `type` of an input or a button, or the tag name of another control.
pub(super) fn control_type(control: Element<'_>) -> String {
    let written = control.attribute("type").unwrap_or_default().to_ascii_lowercase();
    match control.name() {
        "button" if !["button", "reset"].contains(&&*written) => "submit".to_owned(),
        "button" | "input" => written,
        other => other.to_owned(),
    }
}

pub(super) fn is_submit_button(control: Element<'_>) -> bool {
    matches!(&*control_type(control), "submit" | "image")
}

fn is_disabled(control: Element<'_>) -> bool {
    let disables = |ancestor: Element<'_>| {
        ["fieldset", "optgroup"].contains(&ancestor.name())
            && ancestor.attribute("disabled").is_some()
    };
    control.attribute("disabled").is_some() || control.ancestors().any(disables)
}

/// All controls of a page, each with its form.
pub(super) fn controls<'p>(page: &'p Tree) -> Vec<Control<'p>> {
    let is_form = |element: &Element<'_>| element.name() == "form";
    let forms: Vec<Element<'_>> = page.elements().filter(is_form).collect();
    let form_of = |control: Element<'p>| match (control.attribute("form"), control.form_owner()) {
        (Some(id), _) => forms.iter().copied().find(|form| form.attribute("id") == Some(id)),
        (None, Some(owner)) => Some(owner),
        (None, None) => control.ancestors().find(is_form),
    };

    page.elements()
        .filter(|element| ["input", "button", "select", "textarea"].contains(&element.name()))
        .filter_map(|element| Some(Control { element, form: form_of(element)? }))
        .collect()
}

/// Returns the default value of a slider: the step that is nearest to its middle.
fn slider_default(range: Element<'_>) -> String {
    let [min, max, step] = [("min", 0.0), ("max", 100.0), ("step", 1.0)].map(|(name, default)| {
        range.attribute(name).and_then(|text| text.parse::<f64>().ok()).unwrap_or(default)
    });
    let half = (max - min).max(0.0) / 2.0;
    let has_steps = step > 0.0 && range.attribute("step") != Some("any");
    let value = min + if has_steps { (half / step).round() * step } else { half };

    // Rounding removes floating-point noise, as in 0.30000000000000004.
    ((value * 1e9).round() / 1e9).to_string()
}

/// Returns the values that a `select` submits.
fn selected_values(select: Element<'_>) -> Vec<String> {
    let options = || select.descendants().filter(|element| element.name() == "option");
    let mut selected: Vec<_> =
        options().filter(|option| option.attribute("selected").is_some()).collect();

    // With a single choice, the last selected option counts. If there is none, a drop-down list
    // selects its first enabled option, while a list box selects nothing.
    if select.attribute("multiple").is_none() {
        let rows = select.attribute("size").and_then(|size| size.trim().parse::<u32>().ok());
        let is_drop_down = rows.is_none_or(|rows| rows < 2);
        let mut choice = selected.pop();
        if choice.is_none() && is_drop_down {
            choice = options().find(|option| !is_disabled(*option));
        }
        selected = choice.into_iter().collect();
    }

    selected.into_iter().filter(|option| !is_disabled(*option)).map(option_value).collect()
}

fn option_value(option: Element<'_>) -> String {
    match option.attribute("value") {
        Some(value) => value.to_owned(),
        None => option.text().split_ascii_whitespace().collect::<Vec<_>>().join(" "),
    }
}

/// Appends what a control submits. `is_pressed` is true for the button that submits the form.
fn add_fields(control: Element<'_>, is_pressed: bool, fields: &mut Vec<(String, FieldValue)>) {
    let kind = control_type(control);
    let name = control.attribute("name").unwrap_or_default();

    // An image button submits the coordinates of the click, even if it has no name.
    if kind == "image" && is_pressed {
        let dot = if name.is_empty() { "" } else { "." };
        let coordinate = |axis| (format!("{name}{dot}{axis}"), FieldValue::Text("0".to_owned()));
        return fields.extend(["x", "y"].map(coordinate));
    }
    if name.is_empty() {
        return;
    }

    let texts = match &*kind {
        _ if is_disabled(control) => Vec::new(),
        "file" => return fields.push((name.to_owned(), FieldValue::NoFile)),
        // Browsers fill this special field with the encoding of the submission.
        "hidden" if name.eq_ignore_ascii_case("_charset_") => vec!["UTF-8".to_owned()],
        "hidden" => {
            let value = control.attribute("value").unwrap_or_default().to_owned();
            return fields.push((name.to_owned(), FieldValue::Hidden(value)));
        }
        _ => visible_values(control, &kind, is_pressed),
    };

    // A checked radio button replaces the earlier buttons of its group.
    if kind == "radio" && !texts.is_empty() {
        fields.retain(|(known, value)| known != name || matches!(value, FieldValue::Hidden(_)));
    }
    // A field without a value is still listed, because a `submit` step fails if it fills in a field
    // that the form lacks.
    if texts.is_empty() {
        fields.push((name.to_owned(), FieldValue::Unset));
    }
    fields.extend(texts.into_iter().map(|text| (name.to_owned(), FieldValue::Text(text))));
}

/// Returns the values of an enabled, visible control, with the defaults and the sanitization that
/// browsers apply to its type.
fn visible_values(control: Element<'_>, kind: &str, is_pressed: bool) -> Vec<String> {
    let value = |default: &str| control.attribute("value").unwrap_or(default).to_owned();
    match kind {
        "select" => selected_values(control),
        "textarea" => vec![control.text()],
        "checkbox" | "radio" if control.attribute("checked").is_some() => vec![value("on")],
        "submit" if is_pressed && control.name() == "input" => vec![value("Submit")],
        "submit" if is_pressed => vec![value("")],
        "checkbox" | "radio" | "submit" | "image" | "button" | "reset" => Vec::new(),
        "range" => vec![value(&slider_default(control))],
        "color" => vec![value("#000000").to_ascii_lowercase()],
        "email" | "url" => vec![value("").replace(['\r', '\n'], "").trim_ascii().to_owned()],
        _ => vec![value("").replace(['\r', '\n'], "")],
    }
}

/// Returns the submission for an element that is a form or a submit button. A form is submitted by
/// its first submit button, as when a user presses Enter.
pub(super) fn form_of(page: &Tree, element: Element<'_>) -> Result<Form, FormError> {
    let controls = controls(page);
    let (form, button) = if element.name() == "form" {
        let first_button = controls
            .iter()
            .find(|control| control.form == element && is_submit_button(control.element));
        (element, first_button.map(|button| button.element))
    } else {
        let button = controls
            .iter()
            .find(|control| control.element == element && is_submit_button(element))
            .ok_or_else(|| FormError::NotSubmittable { tag: element.name().into() })?;
        (button.form, Some(element))
    };

    // The button can override attributes of the form, such as `action` with `formaction`.
    let setting = |name: &str| {
        let of_button = button.and_then(|button| button.attribute(&format!("form{name}")));
        of_button.or_else(|| form.attribute(name)).unwrap_or_default().trim_ascii()
    };
    let method = setting("method").to_lowercase();
    let encoding = setting("enctype").to_lowercase();
    if method == "dialog" || (method == "post" && encoding == "text/plain") {
        return Err(FormError::Unsupported);
    }

    let mut fields = Vec::new();
    for control in controls.iter().filter(|control| control.form == form) {
        add_fields(control.element, Some(control.element) == button, &mut fields);
    }

    Ok(Form {
        base: base_of(page),
        action: setting("action").to_owned(),
        is_post: method == "post",
        is_multipart: method == "post" && encoding == "multipart/form-data",
        fields,
    })
}

/// The `href` of the `base` element.
pub(super) fn base_of(page: &Tree) -> Option<String> {
    let mut bases = page.elements().filter(|element| element.name() == "base");
    bases.find_map(|base| base.attribute("href")).map(str::to_owned)
}
