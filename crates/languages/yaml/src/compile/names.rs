//! Validates the names that a test declares, and reports those that it uses without declaring them.

use hyperscale_expr::{Note, is_reserved, list_names, nearest};
use hyperscale_plan::units::shorten;

use super::Compiler;
use crate::diagnostics::{Draft, Span};
use crate::yaml::Node;

/// Maximum length of the name of a variable, a workflow, a tag and the like.
pub(super) const IDENTIFIER_BYTES_MAX: usize = 64;

impl Compiler<'_> {
    /// Validates a name that expressions use without a prefix.
    pub(super) fn valid_identifier(&mut self, key: &Node, what: &str) -> Option<String> {
        self.valid_name(key, what, is_reserved)
    }

    /// Validates a name that expressions use only after a dot, as in `vars.size`, if at all.
    pub(super) fn valid_field_name(&mut self, key: &Node, what: &str) -> Option<String> {
        self.valid_name(key, what, |name| ["true", "false", "null"].contains(&name))
    }

    /// `what` says in messages what is being named, such as "a metric".
    fn valid_name(&mut self, key: &Node, what: &str, is_taken: fn(&str) -> bool) -> Option<String> {
        let name = key.as_text().unwrap_or_default();
        let is_word = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if !is_word || name.len() > IDENTIFIER_BYTES_MAX {
            let message = format!("`{}` is not a valid name for {what}", shorten(name));
            let note = format!(
                "use up to {IDENTIFIER_BYTES_MAX} letters, digits and `_`, starting with a letter"
            );
            self.collector.push_once(Draft::error(key.span, message).note(note).link("values"));
            return None;
        }

        if is_taken(name) {
            let draft =
                Draft::error(key.span, format!("`{name}` is a reserved name in expressions"))
                    .note(format!("choose another name for {what}"));
            self.collector.push_once(draft.link("expressions"));
            return None;
        }
        Some(name.to_owned())
    }
}

/// The error for an unknown name, with a suggestion or the known names.
pub(super) fn unknown_name<'k>(
    span: Span,
    what: &str,
    name: &str,
    known: impl IntoIterator<Item = &'k str>,
) -> Draft {
    let known: Vec<&str> = known.into_iter().collect();
    let draft = Draft::error(span, format!("unknown {what} `{}`", shorten(name)));
    match nearest(name, known.iter().copied()) {
        Some(near) => draft.note(Note::did_you_mean(near)),
        None if known.is_empty() => draft.note("none are declared"),
        None => draft.note(format!("known: {}", list_names(known))),
    }
}
