//! Lists of all matches of an extractor, and the variables that JMeter derives from them.
//!
//! When an extractor takes all matches for `id`, JMeter sets `id_1`, `id_2`, and so on, their count
//! `id_matchNr`, and groups such as `id_1_g2`. The test captures one *match list* instead, and each
//! of those variables becomes an expression on that list. A list is `null` until it is captured.

use super::Reader;
use super::steps::assign;
use crate::expression::{string_literal, variable};
use crate::names::is_number;
use crate::request::Request;
use crate::text::{Piece, Text};

/// Marks the place of the match in a [`MatchTemplate`]. Expressions never contain this character,
/// because their strings escape it.
const MATCH: &str = "\u{3}";
/// Ends the name of a list's variable. The line break keeps it apart from the plan's own variables.
const LIST_SUFFIX: &str = " all\n";

/// How the items of a match list are turned into the values that JMeter would have.
#[derive(Clone, Default, PartialEq)]
pub(super) struct MatchList {
    /// `None` if the items are those values already.
    pub(super) template: Option<MatchTemplate>,
}

/// An expression that computes a variable's value from one match.
#[derive(Clone, PartialEq)]
pub(super) struct MatchTemplate(String);

impl MatchTemplate {
    /// Translates a template such as `$1$-$2$`, for a match that is a list of its groups.
    pub(super) fn of_groups(written: &str) -> Self {
        let mut text = Text::default();
        let mut rest = written;

        while let Some((literal, after_dollar)) = rest.split_once('$') {
            text.push_str(literal);
            if let Some((group, after_group)) = after_dollar.split_once('$')
                && is_number(group)
            {
                text.push(Piece::Placeholder(format!("{MATCH}[{group}]")));
                rest = after_group;
            } else {
                text.push_str("$");
                rest = after_dollar;
            }
        }
        Self(text.and(rest).expression())
    }

    /// Collapses white space, as JMeter's HTML parser jsoup does in the text of an element.
    pub(super) fn single_spaced() -> Self {
        Self(format!(r#"{MATCH}.replace_matches("[ \\t\\r\\n]+", " ")"#))
    }

    /// Replaces JSON's `null` with an extractor's default. Returns `None` if the default has a
    /// variable, or if it is empty, because `null` is sent as empty text anyway.
    pub(super) fn default_for_null(default: &str) -> Option<Self> {
        if default.is_empty() || default.contains("${") {
            return None;
        }
        Some(Self(format!("({MATCH} == null ? {} : {MATCH})", string_literal(default))))
    }

    pub(super) fn uses_match(&self) -> bool {
        self.0.contains(MATCH)
    }

    /// Returns the expression for the value, given an expression for the match.
    pub(super) fn apply(&self, found: &str) -> String {
        self.0.replace(MATCH, found)
    }
}

/// Returns the name of the variable that holds the match list for a variable of the plan.
pub(super) fn list_variable(name: &str) -> String {
    format!("{name}{LIST_SUFFIX}")
}

impl Reader<'_, '_, '_> {
    /// Returns the expression for `${name}`.
    pub(super) fn variable_expression(&self, name: &str) -> String {
        self.derived_variable(name).unwrap_or_else(|| variable(name))
    }

    /// Returns the expression for a variable that the test computes instead of storing it: the
    /// loop index of the thread group, or a part of a match list.
    pub(super) fn derived_variable(&self, name: &str) -> Option<String> {
        let loop_name = name.strip_prefix("__jm__").and_then(|rest| rest.strip_suffix("__idx"));
        if loop_name == Some(&self.group.name) {
            return Some("vu.iteration".to_owned());
        }
        self.part_of_match_list(name)
    }

    /// Translates a variable such as `id_2`, `id_2_g1`, `id_matchNr`, or `id_ALL`, if `id` has a
    /// match list. Where JMeter would not have set the variable, its value is the text `${name}`.
    fn part_of_match_list(&self, name: &str) -> Option<String> {
        let (without_group, group) = match name.rsplit_once("_g") {
            Some((start, group)) if is_number(group) => (start, Some(group)),
            _ => (name, None),
        };
        let (base, part) = without_group.rsplit_once('_')?;
        if !self.match_lists.contains_key(base) {
            return None;
        }

        let list = variable(&list_variable(base));
        let unset = string_literal(&self.test.unset_variable_text(name));
        let value = match part {
            // A JDBC sampler calls its count `id_#`.
            "matchNr" | "#" => format!("size({list})"),
            "ALL" => format!("{list}.join(\",\")"),
            number => {
                let index = number.parse::<u32>().ok()?.checked_sub(1)?;
                let value = match group {
                    Some(group) => format!("{list}[{index}][{group}]"),
                    None => self.match_value(base, &format!("{list}[{index}]")),
                };
                // The size of `null` is 0, so this also covers a list that was not captured.
                return Some(format!("(size({list}) > {index} ? {value} : {unset})"));
            }
        };

        // If the plan reads `matchNr`, a JSON Extractor sets its list to `null` for an empty body.
        // Apart from that, `captured_lists` has the lists that every iteration has set by this
        // step.
        let may_be_null = !self.group.captured_lists.contains(base) || part == "matchNr";
        Some(if may_be_null { format!("({list} == null ? {unset} : {value})") } else { value })
    }

    /// Translates `__V`, which reads a variable whose name is computed. The name must be constant,
    /// or select from a match list, as in `id_${n}`.
    pub(super) fn indirect_variable(&mut self, name: &Text) -> Option<String> {
        if let Some(name) = self.constant_value(name) {
            return Some(self.variable_expression(&name));
        }

        let [Piece::Literal(prefix), Piece::Placeholder(number)] = name.pieces() else {
            return None;
        };
        let base = prefix.strip_suffix('_')?;
        let list = self.match_list(base)?;

        // The number may be random and is used three times, so an earlier step stores it. The
        // suffix keeps several calls in one request apart.
        let stored = format!("at\n{}", self.pending_steps.len());
        let number = self.integer_expression(&Text::placeholder(number.clone()));
        self.pending_steps.push(assign(&stored, &number));

        // For a variable that is not set, `__V` returns the name.
        let number = variable(&stored);
        let value = self.match_value(base, &format!("{list}[{number} - 1]"));
        let computed_name = format!("{} + string({number})", string_literal(prefix));
        Some(format!("({number} in 1..size({list}) ? {value} : {computed_name})"))
    }

    /// Returns an expression for a variable's match list, which is empty before its capture.
    pub(super) fn match_list(&self, name: &str) -> Option<String> {
        if !self.match_lists.contains_key(name) {
            return None;
        }

        let list = variable(&list_variable(name));
        let is_captured = self.group.captured_lists.contains(name);
        Some(if is_captured { list } else { format!("({list} == null ? [] : {list})") })
    }

    /// Returns an expression for the value of `item`, which is from the match list of a variable.
    pub(super) fn match_value(&self, name: &str, item: &str) -> String {
        match self.match_lists.get(name) {
            Some(MatchList { template: Some(template) }) => template.apply(item),
            _ => item.to_owned(),
        }
    }

    /// Whether the plan reads a variable that starts with `name_` and has `marker` in the rest.
    pub(super) fn reads_derived_variable(&self, name: &str, marker: &str) -> bool {
        let prefix = format!("{name}_");
        self.read_variables
            .range(prefix.clone()..)
            .map_while(|read| read.strip_prefix(&prefix))
            .any(|rest| rest.contains(marker))
    }

    /// Records the lists of a request that always runs, so later steps need not check for `null`.
    pub(super) fn record_captured_lists(&mut self, request: &Request) {
        for capture in &request.captures {
            if let Some(name) = capture.name.strip_suffix(LIST_SUFFIX) {
                self.group.captured_lists.insert(name.to_owned());
            }
        }
    }
}
