//! Validates a file against the table of keys: unknown keys, missing keys, and wrong types.
//!
//! The validator walks the YAML tree and the table together. In the table, a [`Section`] describes a
//! mapping with known keys, and a [`Kind`] is the type of value that a key expects. What the file
//! actually has is a [`yaml::Kind`]. Expressions, and rules that involve several keys, are left to
//! the compiler.

mod errors;
mod kinds;

use hyperscale_plan::Capabilities;
use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Key, Kind, Section};

use crate::consts::{Consts, expected};
use crate::diagnostics::{Collector, Draft, Span};
use crate::keys::{keys_of, section_named};
use crate::yaml::{self, Node};
pub(crate) use kinds::has_form;
use kinds::{accepts_collection, describe_kind};

pub(crate) struct Validator<'a> {
    pub(crate) protocols: Registry,
    pub(crate) consts: &'a Consts,
    pub(crate) collector: &'a mut Collector,
    /// Collects the keys and choices of the file that only some workers can run.
    pub(crate) needs: &'a mut Capabilities,
}

/// Where a value is in the file, for the errors about it.
#[derive(Clone, Copy)]
struct Place<'n> {
    /// The name of the value's key. It is empty for an item of a list.
    key: &'n str,
    /// The span of the key, or the start of the item. Whatever is missing is reported here.
    span: Span,
    /// The topic of the reference that describes the enclosing section.
    topic: &'static str,
}

impl<'n> Place<'n> {
    fn of_key(key: &'n Node, topic: &'static str) -> Self {
        Self { key: key.as_text().unwrap_or_default(), span: key.span, topic }
    }

    fn of_item(item: &Node, topic: &'static str) -> Self {
        Self { key: "", span: item.span.first_byte(), topic }
    }
}

impl Validator<'_> {
    /// Notes the capabilities that are named after a key, or after its chosen word.
    fn add_needs(&mut self, section: &Section, key: &Key, value: &Node) {
        let name = format!("{}.{}", section.name, key.name);
        self.needs.insert(&name);
        if let Ok(choice) = self.consts.text(value) {
            self.needs.insert(&format!("{name}={choice}"));
        }
    }

    /// Validates a mapping and everything in it. Missing keys are reported at `parent_key`.
    pub(crate) fn check_section(
        &mut self,
        node: &Node,
        section: &'static Section,
        parent_key: Span,
    ) {
        let topic = section.anchor;
        let yaml::Kind::Map(entries) = &node.kind else {
            self.report(errors::not_a_mapping(self.protocols, node, section), topic);
            return;
        };
        // For a step or a stage in the syntax of another tool, such as k6, one error that shows the
        // right form helps more than an error for each key.
        if let Some(draft) = errors::foreign_syntax(self.protocols, node.span, entries, section) {
            self.report(draft, topic);
            return;
        }

        let mut has_unknown_key = false;
        for (key, value) in entries {
            let place = Place::of_key(key, topic);
            // For a step, `keys_of` adds one key for each protocol, such as `grpc`.
            match keys_of(self.protocols, section).find(|known| known.name == place.key) {
                Some(known) => {
                    self.add_needs(section, known, value);
                    self.check_value(value, &known.kind, place);
                }
                None => {
                    has_unknown_key = true;
                    self.report(errors::unknown_key(self.protocols, key, section), topic);
                }
            }
            // The collector keeps only a limited number of errors.
            if self.collector.is_full() {
                return;
            }
        }

        // An unknown key is most likely a misspelling of the missing one.
        if !has_unknown_key {
            self.check_required_keys(entries, section, parent_key);
        }
    }

    fn check_required_keys(&mut self, entries: &[(Node, Node)], section: &Section, span: Span) {
        for required in section.required {
            if !entries.iter().any(|(key, _)| key.as_text() == Some(required)) {
                self.report(Draft::error(span, format!("`{required}` is missing")), section.anchor);
            }
        }
    }

    /// Validates a value, and everything in it, against the kind that its place expects. `has_form`
    /// compares only the structure of a value: scalar, list, or mapping.
    fn check_value(&mut self, node: &Node, kind: &'static Kind, place: Place<'_>) {
        match (kind, &node.kind) {
            // k6 has a mapping of thresholds where we have a list. A workflow or a constant can
            // also have this name, and is then a valid mapping.
            (_, yaml::Kind::Map(entries)) if place.key == "thresholds" && !has_form(kind, node) => {
                self.report(errors::thresholds_as_mapping(node, entries), "thresholds");
            }

            // The section `env` describes one environment variable. `NAME:` without a value
            // declares a variable that has no default.
            (Kind::Section("env"), _) if node.is_null() => {}
            _ if node.is_null() && accepts_collection(kind) => {
                let draft = Draft::error(place.span, format!("`{}` has no value", place.key))
                    .note("indent the lines below it if they belong to it");
                self.report(draft, place.topic);
            }

            (Kind::Section(name), _) => {
                self.check_section(node, section_named(self.protocols, name), place.span);
            }
            (Kind::List(item_kind), yaml::Kind::List(items)) => {
                for item in items {
                    self.check_value(item, item_kind, Place::of_item(item, place.topic));
                }
            }
            (Kind::Map(value_kind), yaml::Kind::Map(entries)) => {
                for (key, value) in entries {
                    self.check_value(value, value_kind, Place::of_key(key, place.topic));
                }
            }
            (Kind::List(_) | Kind::Map(_), _) => {
                self.report(errors::wrong_collection(self.protocols, node, kind), place.topic);
            }

            (Kind::OneOf(kinds), _) => self.check_alternatives(node, kinds, place),
            _ => {
                if let Err(draft) = self.check_scalar(node, kind) {
                    self.report(draft, place.topic);
                }
            }
        }
    }

    /// Validates a value that can be of several kinds. Its form (scalar, list, or mapping) usually
    /// shows which kind the author meant, so the error can be specific to that kind.
    fn check_alternatives(&mut self, node: &Node, kinds: &'static [Kind], place: Place<'_>) {
        let (same_form, other_forms): (Vec<&Kind>, Vec<&Kind>) =
            kinds.iter().partition(|kind| has_form(kind, node));
        let is_scalar = matches!(node.kind, yaml::Kind::Scalar(_));

        match same_form[..] {
            // A wrong scalar may be an attempt at another form, so its error also names those.
            [kind] if is_scalar => {
                if let Err(draft) = self.check_scalar(node, kind) {
                    let others: Vec<String> = other_forms
                        .iter()
                        .map(|kind| describe_kind(self.protocols, kind))
                        .collect();
                    self.report(draft.note(format!("or {}", others.join(" or "))), place.topic);
                }
            }
            [kind] => self.check_value(node, kind, place),

            // Among several kinds of scalars, such as a count or a rate, one match is enough.
            // No key has two kinds of lists or two kinds of mappings among its alternatives.
            [_, _, ..] if kinds.iter().any(|kind| self.check_scalar(node, kind).is_ok()) => {}
            _ => {
                let wanted = describe_kind(self.protocols, &Kind::OneOf(kinds));
                self.report(expected(node, &wanted), place.topic);
            }
        }
    }

    /// Validates a value that is expected to be a scalar. [`Kind::Json`] accepts any value, and
    /// the kinds of collections accept none.
    fn check_scalar(&self, node: &Node, kind: &Kind) -> Result<(), Draft> {
        // Each of these readers fills in `vars` and `env`, and then parses the resulting text.
        let consts = self.consts;
        match kind {
            Kind::Text => consts.text(node).map(drop),
            Kind::Bool => consts.bool(node).map(drop),
            Kind::Count => consts.count(node).map(drop),
            Kind::Duration => consts.duration(node).map(drop),
            Kind::Rate => consts.rate(node).map(drop),
            // A share is a percentage, such as `1%`.
            Kind::Share => consts.fraction(node).map(drop),
            Kind::Instant => consts.instant(node).map(drop),
            Kind::Choice(known) => consts.choice(node, known).map(drop),

            // Whether a path may have placeholders depends on its key, so the compiler decides.
            Kind::File if node.as_text().is_some_and(|text| text.contains("${")) => Ok(()),
            Kind::File => consts.text(node).map(drop),

            // The compiler checks the content of these, because it knows the variables in scope.
            Kind::Template | Kind::Url(_) | Kind::Expr
                if has_form(kind, node) && !node.is_null() =>
            {
                Ok(())
            }
            Kind::Json => Ok(()),

            Kind::Template
            | Kind::Url(_)
            | Kind::Expr
            | Kind::Section(_)
            | Kind::List(_)
            | Kind::Map(_)
            | Kind::OneOf(_) => Err(expected(node, &describe_kind(self.protocols, kind))),
        }
    }

    fn report(&mut self, draft: Draft, topic: &'static str) {
        self.collector.push(draft.link(topic));
    }
}
