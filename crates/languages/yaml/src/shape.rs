//! Validates a file against the table of keys: unknown keys, missing keys, and wrong types. Also
//! has the readers of single values, which the compiler shares.

use hyperscale_expr::Note;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_expr::{Budget, ExprError, Names, compile_template, nearest, one_of};
use hyperscale_model::calendar;
use hyperscale_plan::expr::Value;
use hyperscale_plan::units::{UnitError, shorten};
use hyperscale_plan::{Capabilities, units};
use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Kind, Section};

use crate::capabilities::add_key;
use crate::diagnostics::{Collector, Draft, Span};
use crate::keys::{has_key, keys_of, names_of, sections};
use crate::yaml::{Node, Plain, Scalar};
use crate::{keys, suggestions, yaml};

/// Values that are known at compile time.
#[derive(Debug)]
pub(crate) struct Consts {
    pub(crate) vars: BTreeMap<String, Value>,
    pub(crate) env: BTreeMap<String, String>,
    /// Names that have a value only while the test runs.
    pub(crate) declared: BTreeSet<String>,
    pub(crate) budget: Budget,
}

/// Maps an error in an expression to its position in the source.
pub(crate) fn expr_error(node: &Node, error: ExprError) -> Draft {
    let span = match &node.kind {
        yaml::Kind::Scalar(Scalar { verbatim: Some(start), .. }) => {
            let offset = |at: usize| start.saturating_add(u32::try_from(at).unwrap_or(u32::MAX));
            let start = offset(error.at.start);
            Span { start, end: offset(error.at.end).max(start + 1), ..node.span }
        }
        _ => node.span,
    };
    let draft = Draft::error(span, error.message).link("expressions");
    error.notes.into_iter().fold(draft, Draft::note)
}

/// The message for a value of the wrong kind.
pub(crate) fn expected(node: &Node, wanted: &str) -> Draft {
    Draft::error(node.span, format!("expected {wanted}, found {}", node.describe()))
}

fn unit_error(node: &Node, error: &UnitError) -> Draft {
    let draft = Draft::error(node.span, error.to_string()).link("values");
    match error.hint() {
        Some(hint) => draft.note(hint),
        None => draft,
    }
}

impl Consts {
    pub(crate) const fn names(&self) -> Names<'_> {
        Names {
            vars: &self.vars,
            env: &self.env,
            runtime: None,
            declared: &self.declared,
            response: false,
            budget: &self.budget,
        }
    }

    fn scalar(&self, node: &Node, wanted: &str) -> Result<String, Draft> {
        let yaml::Kind::Scalar(scalar) = &node.kind else { return Err(expected(node, wanted)) };
        if scalar.typed_value() == Plain::Null {
            return Err(expected(node, wanted));
        }
        if !scalar.text.contains("${") {
            return Ok(scalar.text.to_string());
        }
        let template = compile_template(&scalar.text, &self.names())
            .map_err(|error| expr_error(node, error))?;
        match template.as_literal() {
            Some(text) => Ok(text.to_owned()),
            None => Err(Draft::error(node.span, "the value must be known before the test runs")
                .note("use only `env`, `vars`, and functions without randomness here")),
        }
    }

    pub(crate) fn text(&self, node: &Node) -> Result<String, Draft> {
        self.scalar(node, "text")
    }

    pub(crate) fn bool(&self, node: &Node) -> Result<bool, Draft> {
        match self.scalar(node, "`true` or `false`")?.as_str() {
            "true" | "True" | "TRUE" => Ok(true),
            "false" | "False" | "FALSE" => Ok(false),
            _ => Err(expected(node, "`true` or `false`")),
        }
    }

    pub(crate) fn count(&self, node: &Node) -> Result<u64, Draft> {
        const WANTED: &str = "a whole number";
        let text = self.scalar(node, WANTED)?;
        let digits = text.replace('_', "");
        match digits.parse::<u64>() {
            Ok(number) if digits.bytes().all(|b| b.is_ascii_digit()) => Ok(number),
            _ => Err(expected(node, WANTED)),
        }
    }

    /// A whole number in `min..=max`.
    pub(crate) fn within(&self, node: &Node, min: u64, max: u64) -> Result<u64, Draft> {
        let number = self.count(node)?;
        if (min..=max).contains(&number) {
            return Ok(number);
        }
        let range =
            if max == u64::MAX { format!("at least {min}") } else { format!("{min} to {max}") };
        Err(Draft::error(node.span, format!("expected {range}, found {number}")))
    }

    pub(crate) fn count_u32(&self, node: &Node, min: u32, max: u32) -> Result<u32, Draft> {
        let number = self.within(node, u64::from(min), u64::from(max))?;
        u32::try_from(number).map_err(|_too_large| expected(node, "a smaller number"))
    }

    pub(crate) fn duration(&self, node: &Node) -> Result<Duration, Draft> {
        let text = self.scalar(node, "a duration such as `250ms` or `1m30s`")?;
        units::duration(&text).map_err(|error| unit_error(node, &error))
    }

    /// A duration that is not zero.
    pub(crate) fn positive(&self, node: &Node) -> Result<Duration, Draft> {
        let duration = self.duration(node)?;
        if duration.is_zero() {
            return Err(Draft::error(node.span, "the duration must be longer than zero"));
        }
        Ok(duration)
    }

    pub(crate) fn rate(&self, node: &Node) -> Result<f64, Draft> {
        let text = self.scalar(node, "a rate such as `500/s` or `30/m`")?;
        units::rate(&text).map_err(|error| unit_error(node, &error))
    }

    pub(crate) fn share(&self, node: &Node) -> Result<f64, Draft> {
        let text = self.scalar(node, "a percentage such as `1%`")?;
        units::share(&text).map_err(|error| unit_error(node, &error))
    }

    /// In percent.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is in range")]
    pub(crate) fn ceiling(&self, node: &Node) -> Result<u32, Draft> {
        const WANTED: &str = "a whole percentage from `100%` to `10000%`";
        let text = self.scalar(node, WANTED)?;
        let percent = units::multiple(&text).map_err(|error| unit_error(node, &error))? * 100.0;
        let is_whole = (percent - percent.round()).abs() < 1e-6;
        match is_whole && (100.0..=f64::from(hyperscale_plan::CEILING_MAX)).contains(&percent) {
            true => Ok(percent.round() as u32),
            false => Err(expected(node, WANTED)),
        }
    }

    /// Milliseconds since the epoch.
    pub(crate) fn instant(&self, node: &Node) -> Result<u64, Draft> {
        const WANTED: &str = "a time such as `2026-05-01T12:00:00Z`";
        let text = self.scalar(node, WANTED)?;
        calendar::parse_instant(&text).ok_or_else(|| expected(node, WANTED))
    }

    pub(crate) fn choice(
        &self,
        node: &Node,
        known: &[&'static str],
    ) -> Result<&'static str, Draft> {
        let wanted = quoted(known);
        let text = self.scalar(node, &wanted)?;
        if let Some(found) = known.iter().find(|name| **name == text) {
            return Ok(found);
        }
        let draft = expected(node, &wanted);
        if text == "find-max" {
            return Err(draft.note("`find-max` is not supported yet"));
        }
        Err(match nearest(&text, known.iter().copied()) {
            Some(near) => draft.note(Note::meant(near)),
            None => draft,
        })
    }

    /// Returns whether a value, or any value nested in it, is this string.
    fn has_text(&self, node: &Node, wanted: &str) -> bool {
        match &node.kind {
            yaml::Kind::Scalar(_) => self.text(node).is_ok_and(|text| text == wanted),
            yaml::Kind::List(items) => items.iter().any(|item| self.has_text(item, wanted)),
            yaml::Kind::Map(entries) => {
                entries.iter().any(|(_, value)| self.has_text(value, wanted))
            }
        }
    }

    /// One text or a list of texts, each with its node.
    pub(crate) fn texts<'n>(&self, node: &'n Node) -> Result<Vec<(String, &'n Node)>, Draft> {
        match &node.kind {
            yaml::Kind::List(items) => {
                items.iter().map(|item| Ok((self.text(item)?, item))).collect()
            }
            yaml::Kind::Scalar(_) | yaml::Kind::Map(_) => Ok(vec![(self.text(node)?, node)]),
        }
    }
}

/// `a`, `b` or `c`.
fn quoted(names: &[&str]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    match quoted.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} or {last}", rest.join(", ")),
        _ => quoted.concat(),
    }
}

pub(crate) fn section(protocols: Registry, name: &str) -> &'static Section {
    sections(protocols).find(|section| section.name == name).unwrap_or(&keys::TEST)
}

/// Validates a tree against the table of keys.
pub(crate) struct Shape<'a> {
    pub(crate) protocols: Registry,
    pub(crate) consts: &'a Consts,
    pub(crate) collector: &'a mut Collector,
    /// Collects the keys and choices that the tree uses.
    pub(crate) needs: &'a mut Capabilities,
}

impl Shape<'_> {
    /// Validates a mapping. Missing keys are reported at `at`, the span of its parent key.
    pub(crate) fn section(&mut self, node: &Node, section: &'static Section, at: Span) {
        let yaml::Kind::Map(entries) = &node.kind else {
            let draft = expected(node, "a mapping").link(section.anchor);
            self.collector.push(match section.name {
                "step" => draft.note(suggestions::instead_of_bare_step(node)),
                "stage" => draft.note("write a stage as `{ to: 100, over: 1m }` or `{ hold: 5m }`"),
                "capture" => draft.note("write a capture as `{ json: \"$.id\" }`"),
                "load" => draft.note("write a load as `{ vus: 50, duration: 30s }`"),
                "data" => draft.note("write a data source as `{ csv: users.csv }`"),
                _ => draft.note(format!("keys: {}", one_of(names_of(self.protocols, section)))),
            });
            return;
        };
        if section.name == "step"
            && let Some(action) = suggestions::find_flattened_action(entries)
        {
            let (key, value, instead) = (action.key, action.value, action.advice);
            let name = key.as_text().unwrap_or_default();
            let draft = match has_key(self.protocols, section, name) {
                true => expected(value, "a mapping"),
                false => Draft::error(key.span, format!("unknown key `{name}`")),
            };
            self.collector.push(draft.note(instead).link(section.anchor));
            return;
        }
        if section.name == "stage"
            && let Some(instead) = suggestions::instead_of_stage(entries)
        {
            let begin = Span { end: node.span.start + 1, ..node.span };
            let draft = Draft::error(begin, "a stage needs either `to` and `over`, or `hold`");
            self.collector.push(draft.note(instead).link(section.anchor));
            return;
        }
        let mut is_misspelled = false;
        for (key, value) in entries {
            let name = key.as_text().unwrap_or_default();
            match keys_of(self.protocols, section).find(|known| known.name == name) {
                Some(known) => {
                    add_key(self.needs, section, known, &|choice| {
                        self.consts.has_text(value, choice)
                    });
                    self.value(value, &known.kind, key, section.anchor);
                }
                None => {
                    is_misspelled = true;
                    self.collector.push(unknown_key(self.protocols, key, name, section));
                }
            }
            if self.collector.is_full() {
                return;
            }
        }
        // An unknown key is most likely a misspelling of the missing one.
        for required in section.required.iter().filter(|_| !is_misspelled) {
            let is_there = entries.iter().any(|(key, _)| key.as_text() == Some(required));
            if !is_there {
                let message = format!("`{required}` is missing");
                self.collector.push(Draft::error(at, message).link(section.anchor));
            }
        }
    }

    fn value(&mut self, node: &Node, kind: &'static Kind, key: &Node, link: &'static str) {
        if let yaml::Kind::Map(entries) = &node.kind
            && key.as_text() == Some("thresholds")
        {
            let draft = expected(node, "a list").link("thresholds");
            let lines = suggestions::instead_of_thresholds(entries);
            self.collector.push(lines.into_iter().fold(draft, Draft::note));
            return;
        }
        match (kind, &node.kind) {
            (Kind::Section(name), _) if *name == "env" && node.is_null() => {}
            _ if node.is_null() && has_lines(kind) => {
                let name = key.as_text().unwrap_or_default();
                let draft = Draft::error(key.span, format!("`{name}` has no value"));
                let note = "indent the lines below it if they belong to it";
                self.collector.push(draft.note(note).link(link));
            }
            (Kind::Section(name), _) => self.section(node, section(self.protocols, name), key.span),
            (Kind::List(item_kind), yaml::Kind::List(items)) => {
                for item in items {
                    // Items have no key, so missing keys are reported at the start of the item.
                    let mut start = item.empty_with_span();
                    start.span.end = start.span.start + 1;
                    self.value(item, item_kind, &start, link);
                }
            }
            (Kind::Map(value_kind), yaml::Kind::Map(entries)) => {
                for (key, value) in entries {
                    self.value(value, value_kind, key, link);
                }
            }
            (Kind::OneOf(kinds), _) => self.alternatives(node, kinds, key, link),
            (Kind::List(_) | Kind::Map(_), _) => {
                let draft = expected(node, &words(self.protocols, kind)).link(link);
                self.collector.push(match (kind, &node.kind) {
                    (Kind::Map(Kind::Section(_)), yaml::Kind::List(_)) => {
                        draft.note("the name is the key: write `main:` instead of `- name: main`")
                    }
                    (Kind::Map(_), yaml::Kind::List(_)) => {
                        draft.note("write `name: value` lines, without `-`")
                    }
                    (Kind::List(_), yaml::Kind::Map(_)) => draft.note("start each item with `-`"),
                    (Kind::Map(Kind::Section("data")), _) => {
                        match node.as_text().and_then(suggestions::instead_of_data_path) {
                            Some(advice) => draft.note(advice),
                            None => draft,
                        }
                    }
                    _ => draft,
                });
            }
            _ => {
                if let Err(draft) = self.leaf(node, kind) {
                    self.collector.push(draft.link(link));
                }
            }
        }
    }

    fn alternatives(
        &mut self,
        node: &Node,
        kinds: &'static [Kind],
        key: &Node,
        link: &'static str,
    ) {
        let mut fitting = kinds.iter().filter(|kind| has_form(kind, node));
        match (fitting.next(), fitting.next()) {
            (Some(only), None) if matches!(node.kind, yaml::Kind::Scalar(_)) => {
                if let Err(draft) = self.leaf(node, only) {
                    let others = kinds
                        .iter()
                        .filter(|kind| !has_form(kind, node))
                        .map(|kind| words(self.protocols, kind));
                    let others: Vec<String> = others.collect();
                    let note = format!("or {}", others.join(" or "));
                    self.collector.push(draft.note(note).link(link));
                }
            }
            (Some(only), None) => self.value(node, only, key, link),
            (Some(_), Some(_)) if kinds.iter().any(|kind| self.leaf(node, kind).is_ok()) => {}
            _ => {
                let all: Vec<String> =
                    kinds.iter().map(|kind| words(self.protocols, kind)).collect();
                let draft = expected(node, &all.join(" or ")).link(link);
                self.collector.push(draft);
            }
        }
    }

    /// Validates a scalar.
    fn leaf(&self, node: &Node, kind: &Kind) -> Result<(), Draft> {
        let consts = self.consts;
        match kind {
            Kind::Text => consts.text(node).map(drop),
            Kind::Bool => consts.bool(node).map(drop),
            Kind::Count => consts.count(node).map(drop),
            Kind::Duration => consts.duration(node).map(drop),
            Kind::Rate => consts.rate(node).map(drop),
            Kind::Share => consts.share(node).map(drop),
            Kind::Instant => consts.instant(node).map(drop),
            Kind::Choice(known) => consts.choice(node, known).map(drop),
            // Whether a path may have placeholders depends on its key.
            Kind::File if node.as_text().is_some_and(|text| text.contains("${")) => Ok(()),
            Kind::File => consts.text(node).map(drop),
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
            | Kind::OneOf(_) => Err(expected(node, &words(self.protocols, kind))),
        }
    }
}

fn unknown_key(protocols: Registry, key: &Node, name: &str, section: &'static Section) -> Draft {
    let draft = Draft::error(key.span, format!("unknown key `{}`", shorten(name)));
    let draft = draft.link(section.anchor);
    if let Some(instead) = suggestions::instead_of_key(section.name, name) {
        return draft.note(instead);
    }
    if let Some(advice) = crate::foreign_keys::advice_for(section.name, name) {
        return draft.note(advice);
    }
    if let Some(near) = nearest(name, names_of(protocols, section)) {
        return draft.note(Note::meant(near));
    }
    if section.name == "step" && ["sse", "graphql"].contains(&name) {
        return draft.note(format!("`{name}` is not supported yet; use HTTP"));
    }
    if name == "template" && protocols.find(section.name).is_some() {
        return draft.note(format!("write `template` beside `{}`, not within it", section.name));
    }
    if section.name == "check" {
        return draft.note("write a check as text, such as `status == 200`, or with the keys `name`, `expect`, `warn`");
    }
    let elsewhere: Vec<&str> = sections(protocols)
        .filter(|other| has_key(protocols, other, name))
        .map(|other| other.name)
        .collect();
    let known = format!("expected one of: {}", one_of(names_of(protocols, section)));
    if elsewhere.is_empty() || elsewhere.len() > 3 {
        return draft.note(known);
    }
    let places = elsewhere.iter().map(|place| format!("`{place}`")).collect::<Vec<_>>().join(", ");
    draft.note(known).note(format!("`{name}` is a key of {places}"))
}

/// Whether a kind can be written as an indented block below its key.
fn has_lines(kind: &Kind) -> bool {
    match kind {
        Kind::Section(_) | Kind::List(_) | Kind::Map(_) => true,
        Kind::OneOf(kinds) => kinds.iter().any(has_lines),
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

/// Describes a kind for messages.
pub(crate) fn words(protocols: Registry, kind: &Kind) -> String {
    match kind {
        Kind::Text => "text".to_owned(),
        Kind::Template | Kind::Url(_) => "template string".to_owned(),
        Kind::Expr => "an expression".to_owned(),
        Kind::Bool => "`true` or `false`".to_owned(),
        Kind::Count => "a whole number".to_owned(),
        Kind::Duration => "a duration".to_owned(),
        Kind::Rate => "a rate".to_owned(),
        Kind::Share => "a percentage".to_owned(),
        Kind::Instant => "a time".to_owned(),
        Kind::File => "a file".to_owned(),
        Kind::Json => "any value".to_owned(),
        Kind::Choice(names) => quoted(names),
        Kind::Section(name) => match section(protocols, name).heading {
            heading if heading == section(protocols, "step").heading => "a step".to_owned(),
            heading => format!("a mapping ({})", heading.to_lowercase()),
        },
        Kind::List(inner) => match inner {
            Kind::Section("step") => "a list of steps".to_owned(),
            _ => "a list".to_owned(),
        },
        Kind::Map(_) => "a mapping".to_owned(),
        Kind::OneOf(kinds) => {
            kinds.iter().map(|kind| words(protocols, kind)).collect::<Vec<_>>().join(" or ")
        }
    }
}
