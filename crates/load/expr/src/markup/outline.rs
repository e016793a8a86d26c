//! Describes the forms of a page, for tools that have to choose one and write a selector for it.

use hyperscale_document::html::{Element, Tree};

use super::form::{control_type, controls, is_submit_button};

/// A form as it is written. A missing attribute is an empty string.
#[derive(Debug)]
pub struct FormOutline {
    /// The attribute `id`.
    pub id: String,
    /// The attribute `name`.
    pub name: String,
    /// The attribute `class`.
    pub class: String,
    /// The attribute `action`.
    pub action: String,
    /// Whether the form is inside a list item or a table row.
    pub is_in_row: bool,
    /// The form's controls, in the order of the page.
    pub controls: Vec<ControlOutline>,
}

impl FormOutline {
    /// The buttons that submit the form.
    pub fn buttons(&self) -> impl Iterator<Item = &ControlOutline> {
        self.controls.iter().filter(|control| control.kind == ControlKind::Submit)
    }
}

/// An input, button, select or text area. A missing attribute is an empty string.
#[derive(Debug)]
pub struct ControlOutline {
    /// How a user operates the control.
    pub kind: ControlKind,
    /// The attribute `id`.
    pub id: String,
    /// The attribute `name`.
    pub name: String,
    /// The attribute `value`.
    pub value: String,
    /// The attribute `formaction`.
    pub action: String,
    /// The text on a submit button.
    pub label: String,
    /// Whether the control is inside a list item or a table row.
    pub is_in_row: bool,
}

/// How a user operates a control.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ControlKind {
    /// The user types into the control.
    Text,
    /// The user cannot see the control.
    Hidden,
    /// The control submits its form.
    Submit,
    /// Any other control, such as a checkbox.
    Other,
}

pub(super) fn outlines(page: &Tree) -> Vec<FormOutline> {
    let forms: Vec<_> = page.elements().filter(|element| element.name() == "form").collect();
    let mut outlines: Vec<_> = forms.iter().copied().map(form_outline).collect();

    // A control nearly always belongs to the same form as the previous one, or to the next form.
    let mut previous = 0;
    for control in controls(page) {
        let mut indexes = (previous..forms.len()).chain(0..previous);
        if let Some(index) = indexes.find(|index| forms[*index] == control.form) {
            outlines[index].controls.push(control_outline(control.element));
            previous = index;
        }
    }
    outlines
}

fn form_outline(form: Element<'_>) -> FormOutline {
    FormOutline {
        id: attribute(form, "id"),
        name: attribute(form, "name"),
        class: attribute(form, "class"),
        action: attribute(form, "action"),
        is_in_row: is_in_row(form),
        controls: Vec::new(),
    }
}

fn control_outline(control: Element<'_>) -> ControlOutline {
    let kind = match &*control_type(control) {
        _ if is_submit_button(control) => ControlKind::Submit,
        "hidden" => ControlKind::Hidden,
        "select" | "checkbox" | "radio" | "file" | "range" | "color" | "button" | "reset" => {
            ControlKind::Other
        }
        _ => ControlKind::Text,
    };
    let label = match kind {
        ControlKind::Submit if control.name() == "button" => control.text(),
        ControlKind::Submit => attribute(control, "value"),
        _ => String::new(),
    };

    ControlOutline {
        kind,
        id: attribute(control, "id"),
        name: attribute(control, "name"),
        value: attribute(control, "value"),
        action: attribute(control, "formaction"),
        label: label.trim().to_owned(),
        is_in_row: is_in_row(control),
    }
}

fn attribute(element: Element<'_>, name: &str) -> String {
    element.attribute(name).unwrap_or_default().to_owned()
}

fn is_in_row(element: Element<'_>) -> bool {
    element.ancestors().any(|ancestor| ["li", "tr"].contains(&ancestor.name()))
}
