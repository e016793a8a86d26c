//! Classifies and describes the kinds of values that keys expect.

use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::Kind;

use crate::consts::list_choices;
use crate::keys::{STEP, section_named};
use crate::yaml::{self, Node};

/// Whether a kind describes a list or a mapping, at least as one of its alternatives.
pub(super) fn accepts_collection(kind: &Kind) -> bool {
    match kind {
        Kind::Section(_) | Kind::List(_) | Kind::Map(_) => true,
        Kind::OneOf(kinds) => kinds.iter().any(accepts_collection),
        _ => false,
    }
}

/// Whether a node has the structure of a kind: list, mapping, or scalar.
pub(crate) fn has_form(kind: &Kind, node: &Node) -> bool {
    match kind {
        Kind::Section(_) | Kind::Map(_) => matches!(node.kind, yaml::Kind::Map(_)),
        Kind::List(_) => matches!(node.kind, yaml::Kind::List(_)),
        Kind::Json => true,
        Kind::OneOf(kinds) => kinds.iter().any(|kind| has_form(kind, node)),
        Kind::Text
        | Kind::Template
        | Kind::Url(_)
        | Kind::Expr
        | Kind::Bool
        | Kind::Count
        | Kind::Duration
        | Kind::Rate
        | Kind::Share
        | Kind::Instant
        | Kind::File
        | Kind::Choice(_) => matches!(node.kind, yaml::Kind::Scalar(_)),
    }
}

/// Describes a kind for a message of the form "expected …, found …".
pub(super) fn describe_kind(protocols: Registry, kind: &Kind) -> String {
    match kind {
        Kind::Text => "a string".to_owned(),
        Kind::Template | Kind::Url(_) => "template string".to_owned(),
        Kind::Expr => "an expression".to_owned(),
        Kind::Bool => "`true` or `false`".to_owned(),
        Kind::Count => "an integer".to_owned(),
        Kind::Duration => "a duration".to_owned(),
        Kind::Rate => "a rate".to_owned(),
        Kind::Share => "a percentage".to_owned(),
        Kind::Instant => "a time".to_owned(),
        Kind::File => "a file".to_owned(),
        Kind::Json => "any value".to_owned(),
        Kind::Choice(names) => list_choices(names),

        // A section is a mapping with fixed keys, which has a heading in the reference. In a `Map`,
        // the user chooses the keys.
        Kind::Section(name) if *name == STEP.name => "a step".to_owned(),
        Kind::Section(name) => {
            format!("a mapping ({})", section_named(protocols, name).heading.to_lowercase())
        }
        Kind::List(Kind::Section("step")) => "a list of steps".to_owned(),
        Kind::List(_) => "a list".to_owned(),
        Kind::Map(_) => "a mapping".to_owned(),
        Kind::OneOf(kinds) => {
            let descriptions: Vec<String> =
                kinds.iter().map(|kind| describe_kind(protocols, kind)).collect();
            descriptions.join(" or ")
        }
    }
}
