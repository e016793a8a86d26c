//! The validator's errors, each with advice for the mistake that most likely caused it.

use hyperscale_expr::{Note, list_names, nearest};
use hyperscale_plan::units::shorten;
use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Kind, Section};

use super::kinds::describe_kind;
use crate::consts::expected;
use crate::diagnostics::{Draft, Span};
use crate::keys::{has_key, names_of, sections};
use crate::yaml::{self, Node};
use crate::{foreign_keys, suggestions};

/// The error for an unknown key lists the sections that have this key, unless there are more than
/// this number. A long list would not show where the key belongs.
const OTHER_SECTIONS_MAX: usize = 3;

/// The error for a scalar or a list in the place of a section.
pub(super) fn not_a_mapping(protocols: Registry, node: &Node, section: &'static Section) -> Draft {
    let draft = expected(node, "a mapping");
    match section.name {
        "step" => draft.note(suggestions::instead_of_bare_step(node)),
        "stage" => draft.note("write a stage as `{ to: 100, over: 1m }` or `{ hold: 5m }`"),
        "capture" => draft.note("write a capture as `{ json: \"$.id\" }`"),
        "load" => draft.note("write a load as `{ vus: 50, duration: 30s }`"),
        "data" => draft.note("write a data source as `{ csv: users.csv }`"),
        _ => draft.note(format!("keys: {}", list_names(names_of(protocols, section)))),
    }
}

/// Returns an error if a mapping is a step or a stage in the syntax of another tool.
pub(super) fn foreign_syntax(
    protocols: Registry,
    span: Span,
    entries: &[(Node, Node)],
    section: &'static Section,
) -> Option<Draft> {
    match section.name {
        "step" => {
            // A flattened action has a scalar where our syntax has a mapping with nested keys.
            let action = suggestions::find_flattened_action(entries)?;
            let name = action.key.as_text().unwrap_or_default();

            // In `repeat: 3` only the value is wrong, but in `loop: 3` the key is wrong too.
            let draft = if has_key(protocols, section, name) {
                expected(action.value, "a mapping")
            } else {
                Draft::error(action.key.span, format!("unknown key `{name}`"))
            };
            Some(draft.note(action.advice))
        }
        "stage" => {
            // This recognizes k6's `{ duration: 30s, target: 20 }`.
            let advice = suggestions::instead_of_stage(entries)?;
            let message = "a stage needs either `to` and `over`, or `hold`";
            Some(Draft::error(span.first_byte(), message).note(advice))
        }
        _ => None,
    }
}

pub(super) fn thresholds_as_mapping(node: &Node, entries: &[(Node, Node)]) -> Draft {
    let notes = suggestions::instead_of_thresholds(entries);
    notes.into_iter().fold(expected(node, "a list"), Draft::note)
}

/// The error for a node that is not the list or the mapping that `kind` expects.
pub(super) fn wrong_collection(protocols: Registry, node: &Node, kind: &Kind) -> Draft {
    let draft = expected(node, &describe_kind(protocols, kind));
    match (kind, &node.kind) {
        (Kind::Map(Kind::Section(_)), yaml::Kind::List(_)) => {
            draft.note("the name is the key: write `main:` instead of `- name: main`")
        }
        (Kind::Map(_), yaml::Kind::List(_)) => draft.note("write `name: value` lines, without `-`"),
        (Kind::List(_), yaml::Kind::Map(_)) => draft.note("start each item with `-`"),
        (Kind::Map(Kind::Section("data")), _) => {
            match node.as_text().and_then(suggestions::instead_of_data_path) {
                Some(advice) => draft.note(advice),
                None => draft,
            }
        }
        _ => draft,
    }
}

pub(super) fn unknown_key(protocols: Registry, key: &Node, section: &'static Section) -> Draft {
    let name = key.as_text().unwrap_or_default();
    let draft = Draft::error(key.span, format!("unknown key `{}`", shorten(name)));
    if let Some(advice) = advice_for_key(protocols, name, section) {
        return draft.note(advice);
    }

    let draft =
        draft.note(format!("expected one of: {}", list_names(names_of(protocols, section))));
    let other_sections: Vec<String> = sections(protocols)
        .filter(|other| has_key(protocols, other, name))
        .map(|other| format!("`{}`", other.name))
        .collect();
    if other_sections.is_empty() || other_sections.len() > OTHER_SECTIONS_MAX {
        return draft;
    }
    draft.note(format!("`{name}` is a key of {}", other_sections.join(", ")))
}

/// Guesses what the author meant by an unknown key.
fn advice_for_key(protocols: Registry, name: &str, section: &'static Section) -> Option<Note> {
    // The names of other tools come before typos, because they may resemble unrelated keys of ours.
    if let Some(advice) = suggestions::instead_of_key(section.name, name) {
        return Some(advice.into());
    }
    if let Some(advice) = foreign_keys::advice_for(section.name, name) {
        return Some(advice.into());
    }
    if let Some(similar) = nearest(name, names_of(protocols, section)) {
        return Some(Note::did_you_mean(similar));
    }

    // `template` provides the message of a protocol's step, but is a key of the step itself.
    if name == "template" && protocols.find(section.name).is_some() {
        return Some(format!("write `template` beside `{}`, not within it", section.name).into());
    }
    if section.name == "check" {
        let advice = "write a check as a string, such as `status == 200`, \
            or with the keys `name`, `expect`, `warn`";
        return Some(advice.into());
    }
    None
}
