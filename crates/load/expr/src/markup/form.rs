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

fn kind_of(control: Element<'_>) -> String {
    let written = control.attribute("type").unwrap_or_default().to_ascii_lowercase();
    match control.name() {
        "button" if !["button", "reset"].contains(&&*written) => "submit".to_owned(),
        "button" | "input" => written,
        other => other.to_owned(),
    }
}

fn is_button(control: Element<'_>) -> bool {
    matches!(&*kind_of(control), "submit" | "image")
}

fn is_disabled(control: Element<'_>) -> bool {
    let disables = |it: Element<'_>| {
        ["fieldset", "optgroup"].contains(&it.name()) && it.attribute("disabled").is_some()
    };
    control.attribute("disabled").is_some() || control.ancestors().any(disables)
}

/// All controls of a page, each with its form.
fn controls<'p>(page: &'p Tree) -> Vec<(Element<'p>, Element<'p>)> {
    let is_form = |element: &Element<'_>| element.name() == "form";
    let forms: Vec<Element<'_>> = page.elements().filter(is_form).collect();
    let form_of = |control: Element<'p>| match (control.attribute("form"), control.form_owner()) {
        (Some(id), _) => forms.iter().copied().find(|form| form.attribute("id") == Some(id)),
        (None, Some(owner)) => Some(owner),
        (None, None) => control.ancestors().find(is_form),
    };
    let all =
        page.elements().filter(|it| ["input", "button", "select", "textarea"].contains(&it.name()));
    all.filter_map(|control| Some((control, form_of(control)?))).collect()
}

/// A slider without a value stands at the step that is nearest to its middle.
fn middle(range: Element<'_>) -> String {
    let [min, max, step] = [("min", 0.0), ("max", 100.0), ("step", 1.0)].map(|(name, usual)| {
        range.attribute(name).and_then(|it| it.parse::<f64>().ok()).unwrap_or(usual)
    });
    let half = (max - min).max(0.0) / 2.0;
    let has_steps = step > 0.0 && range.attribute("step") != Some("any");
    let value = min + if has_steps { (half / step).round() * step } else { half };
    ((value * 1e9).round() / 1e9).to_string()
}

fn chosen(select: Element<'_>) -> Vec<String> {
    let options = || select.descendants().filter(|it| it.name() == "option");
    let mut selected: Vec<_> = options().filter(|it| it.attribute("selected").is_some()).collect();
    if select.attribute("multiple").is_none() {
        let rows = select.attribute("size").and_then(|size| size.trim().parse::<u32>().ok());
        let first = || options().find(|it| !is_disabled(*it) && rows.is_none_or(|rows| rows < 2));
        selected = selected.pop().or_else(first).into_iter().collect();
    }
    let value = |option: Element<'_>| match option.attribute("value") {
        Some(value) => value.to_owned(),
        None => option.text().split_ascii_whitespace().collect::<Vec<_>>().join(" "),
    };
    selected.into_iter().filter(|it| !is_disabled(*it)).map(value).collect()
}

fn add_fields(control: Element<'_>, is_pressed: bool, fields: &mut Vec<(String, FieldValue)>) {
    let (kind, name) = (kind_of(control), control.attribute("name").unwrap_or_default());
    if kind == "image" && is_pressed {
        let dot = if name.is_empty() { "" } else { "." };
        let at = |axis| (format!("{name}{dot}{axis}"), FieldValue::Text("0".to_owned()));
        return fields.extend(["x", "y"].map(at));
    }
    if name.is_empty() {
        return;
    }
    let value = |default: &str| control.attribute("value").unwrap_or(default).to_owned();
    let texts = match &*kind {
        _ if is_disabled(control) => Vec::new(),
        "file" => return fields.push((name.to_owned(), FieldValue::NoFile)),
        "select" => chosen(control),
        "textarea" => vec![control.text()],
        "checkbox" | "radio" if control.attribute("checked").is_some() => vec![value("on")],
        "submit" if is_pressed && control.name() == "input" => vec![value("Submit")],
        "submit" if is_pressed => vec![value("")],
        "checkbox" | "radio" | "submit" | "image" | "button" | "reset" => Vec::new(),
        "hidden" if name.eq_ignore_ascii_case("_charset_") => vec!["UTF-8".to_owned()],
        "hidden" => return fields.push((name.to_owned(), FieldValue::Hidden(value("")))),
        "range" => vec![value(&middle(control))],
        "color" => vec![value("#000000").to_ascii_lowercase()],
        "email" | "url" => vec![value("").replace(['\r', '\n'], "").trim_ascii().to_owned()],
        _ => vec![value("").replace(['\r', '\n'], "")],
    };
    if kind == "radio" && !texts.is_empty() {
        fields.retain(|(known, value)| known != name || matches!(value, FieldValue::Hidden(_)));
    }
    if texts.is_empty() {
        fields.push((name.to_owned(), FieldValue::Unset));
    }
    fields.extend(texts.into_iter().map(|text| (name.to_owned(), FieldValue::Text(text))));
}

/// The form that an element is, or that it submits. A form is submitted by its first button, as the
/// Enter key does it.
pub(super) fn form_of(page: &Tree, element: Element<'_>) -> Result<Form, String> {
    let all = controls(page);
    let (form, button) = if element.name() == "form" {
        let first = all.iter().find(|(control, form)| *form == element && is_button(*control));
        (element, first.map(|(button, _)| *button))
    } else {
        let found = all.iter().find(|(control, _)| *control == element && is_button(element));
        let name = element.name();
        let why = || format!("`<{name}>` is not a form or submit button");
        (found.ok_or_else(why)?.1, Some(element))
    };
    let setting = |name: &str| {
        let of_button = button.and_then(|button| button.attribute(&format!("form{name}")));
        of_button.or_else(|| form.attribute(name)).unwrap_or_default().trim_ascii()
    };
    let (method, encoding) = (setting("method").to_lowercase(), setting("enctype").to_lowercase());
    if method == "dialog" || (method == "post" && encoding == "text/plain") {
        return Err(
            "the form closes a dialog, or is sent as `text/plain`; write a request".to_owned()
        );
    }
    let mut fields = Vec::new();
    for (control, _) in all.iter().filter(|(_, of)| *of == form) {
        add_fields(*control, Some(*control) == button, &mut fields);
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
