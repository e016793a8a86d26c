//! Chooses a CSS selector that finds the same form or button in every session.

use hyperscale_expr::{ControlKind, ControlOutline, Document, FormOutline};
use url::{Position, Url};

use super::naming::UserText;
use crate::names::{is_id_name, is_id_segment, is_token_name, looks_random};

/// Maximum number of field names, and of classes, that are tried in a selector.
const ALTERNATIVES_MAX: usize = 6;
/// Maximum length of an attribute's value in a selector.
const VALUE_BYTES_MAX: usize = 60;

/// Returns a selector that submits `form`, which is one of the page's `forms`, with a button.
///
/// A form for one item of a list gets no selector. Other VUs add items to that list, so only a
/// correlated ID makes each VU act on its own item.
pub(super) fn choose(
    document: &Document,
    page_url: &Url,
    forms: &[FormOutline],
    form: &FormOutline,
    button: Option<&ControlOutline>,
    user_text: &UserText,
) -> Option<String> {
    let copies: Vec<_> = forms.iter().filter(|other| looks_alike(form, other)).collect();
    if copies.iter().any(|other| !has_same_subject(form, other))
        || is_for_listed_item(form, page_url)
        || button.is_some_and(|button| selects_item(button, form))
    {
        return None;
    }

    // A page may repeat a form, such as a search box in its header and its footer.
    let is_unambiguous = |selector: &String| {
        document.count(selector).is_ok_and(|count| count == 1 || count == copies.len())
    };
    let of_form = form_selectors(form, user_text).into_iter().find(is_unambiguous);
    let Some(button) = button else { return of_form };

    let is_default = form.buttons().next().is_some_and(|first| std::ptr::eq(first, button));
    if is_default && of_form.is_some() {
        return of_form;
    }
    // Without a selector for the button, the step sets the button's field like any other.
    let of_button = button_selectors(button, of_form.as_deref(), user_text);
    of_button.into_iter().find(is_unambiguous).or(of_form)
}

/// Whether two forms have the same fields and buttons, apart from any numbers in their texts.
fn looks_alike(form: &FormOutline, other: &FormOutline) -> bool {
    form.controls.len() == other.controls.len()
        && form.controls.iter().zip(&other.controls).all(|(left, right)| {
            letters(&left.name).eq(letters(&right.name))
                && letters(&left.label).eq(letters(&right.label))
        })
}

fn letters(text: &str) -> impl Iterator<Item = char> {
    text.chars().filter(|c| c.is_alphabetic())
}

/// Whether two forms that look alike also do the same. Each copy may have a token of its own.
fn has_same_subject(form: &FormOutline, other: &FormOutline) -> bool {
    form.action == other.action
        && form.controls.iter().zip(&other.controls).all(|(left, right)| {
            left.name == right.name
                && left.action == right.action
                && (left.value == right.value || is_token_name(&left.name))
        })
}

/// Recognizes the form of a list that had only one item during the recording: a row or a lone
/// button, with an ID that is not the page's own.
fn is_for_listed_item(form: &FormOutline, page_url: &Url) -> bool {
    const SEPARATORS: [char; 5] = ['/', '?', '&', '=', '#'];

    let takes_text = form.controls.iter().any(|control| control.kind == ControlKind::Text);
    if takes_text && !form.is_in_row {
        return false;
    }

    let in_fields = form.controls.iter().filter(|control| {
        control.kind == ControlKind::Hidden
            && !is_token_name(&control.name)
            && (is_id_name(&control.name) || is_id_segment(&control.value))
    });
    let in_action = form.action.split(SEPARATORS).filter(|segment| is_id_segment(segment));
    let mut ids = in_action.chain(in_fields.map(|control| control.value.as_str()));
    ids.any(|id| page_url[Position::BeforeHost..].split(SEPARATORS).all(|own| own != id))
}

/// Whether a form surrounds a list, and the button says which item is meant.
fn selects_item(button: &ControlOutline, form: &FormOutline) -> bool {
    let sent = [&button.name, &button.value, &button.action];
    let has_number = sent.iter().any(|text| text.contains(char::is_numeric));
    let has_sibling = form.buttons().any(|other| {
        let has_other_name = other.name != button.name && has_number;
        other.label == button.label
            && (has_other_name || other.value != button.value || other.action != button.action)
    });
    has_sibling || (button.is_in_row && has_number)
}

/// Returns selectors that match a form, best first.
fn form_selectors(form: &FormOutline, user_text: &UserText) -> Vec<String> {
    let mut selectors = Vec::new();
    selectors.extend(id_selector(&form.id, user_text));
    selectors.extend(attribute("name", &form.name, user_text).map(|name| format!("form{name}")));

    // Fields come before the action, whose path may name an account or an item.
    let mut controls: Vec<_> = form.controls.iter().collect();
    controls.retain(|control| !is_token_name(&control.name));
    controls.sort_by_key(|control| control.kind != ControlKind::Text);
    let names = controls.iter().filter_map(|control| attribute("name", &control.name, user_text));
    selectors.extend(names.take(ALTERNATIVES_MAX).map(|name| format!("form:has({name})")));

    let action = attribute("action$", last_segment(&form.action), user_text);
    selectors.extend(action.map(|action| format!("form{action}")));

    let classes = form.class.split_ascii_whitespace();
    let classes = classes.filter(|class| is_identifier(class) && is_stable(class, user_text));
    selectors.extend(classes.take(ALTERNATIVES_MAX).map(|class| format!("form.{class}")));

    selectors.push("form".to_owned());
    selectors
}

/// Returns selectors that match a button, best first. `form` is the selector of its form.
fn button_selectors(
    button: &ControlOutline,
    form: Option<&str>,
    user_text: &UserText,
) -> Vec<String> {
    let name = attribute("name", &button.name, user_text);
    let value = attribute("value", &button.value, user_text);
    let action = attribute("formaction$", last_segment(&button.action), user_text);

    let scope = form.unwrap_or("form");
    let in_form = [name, value, action].into_iter().flatten().map(|test| format!("{scope} {test}"));
    id_selector(&button.id, user_text).into_iter().chain(in_form).collect()
}

fn last_segment(action: &str) -> &str {
    &action[action.trim_end_matches('/').rfind('/').unwrap_or(0)..]
}

fn id_selector(id: &str, user_text: &UserText) -> Option<String> {
    let as_attribute = attribute("id", id, user_text)?;
    Some(if is_identifier(id) { format!("#{id}") } else { as_attribute })
}

/// Returns a selector such as `[name=title]`, unless the value may differ in another session.
fn attribute(name: &str, value: &str, user_text: &UserText) -> Option<String> {
    let quote = if is_identifier(value) { "" } else { "'" };
    is_stable(value, user_text).then(|| format!("[{name}={quote}{value}{quote}]"))
}

/// Any digit may be part of an ID. The permitted characters need no escaping within quotes.
fn is_stable(value: &str, user_text: &UserText) -> bool {
    (1..=VALUE_BYTES_MAX).contains(&value.len())
        && value.chars().all(|c| c.is_alphabetic() || " -_.:/[]?=&".contains(c))
        && !looks_random(value)
        && !user_text.occurs_in(value)
}

fn is_identifier(value: &str) -> bool {
    !value.starts_with('-') && value.chars().all(|c| c.is_ascii_alphabetic() || "-_".contains(c))
}
