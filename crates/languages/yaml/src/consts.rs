//! Reads single values at compile time, for both the validator and the compiler.
//!
//! Any such value can have placeholders, as in `vus: ${env.VUS}`. Each reader fills them in first,
//! and then parses the resulting string.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_expr::{Budget, ExprError, Names, Note, compile_template, nearest};
use hyperscale_model::calendar;
use hyperscale_plan::CEILING_MAX;
use hyperscale_plan::expr::Value;
use hyperscale_plan::units::{self, UnitError};

use crate::diagnostics::{Draft, Span, saturating_u32};
use crate::yaml::{Kind, Node, Scalar};

/// Values that are known at compile time.
#[derive(Debug)]
pub(crate) struct Consts {
    pub(crate) vars: BTreeMap<String, Value>,
    pub(crate) env: BTreeMap<String, String>,
    /// Names that have a value only while the test runs.
    pub(crate) declared: BTreeSet<String>,
    /// Limits the total size of the values that the expressions of a test compute.
    pub(crate) budget: Budget,
}

impl Consts {
    /// The names that an expression can use at compile time.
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

    /// Returns the text of a scalar with its placeholders filled in. `wanted` describes the expected
    /// value, for the error if the node is null or a collection.
    fn expand(&self, node: &Node, wanted: &str) -> Result<String, Draft> {
        let Kind::Scalar(scalar) = &node.kind else { return Err(expected(node, wanted)) };
        if node.is_null() {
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
        self.expand(node, "a string")
    }

    pub(crate) fn bool(&self, node: &Node) -> Result<bool, Draft> {
        match self.expand(node, "`true` or `false`")?.as_str() {
            "true" | "True" | "TRUE" => Ok(true),
            "false" | "False" | "FALSE" => Ok(false),
            _ => Err(expected(node, "`true` or `false`")),
        }
    }

    /// Reads an integer without a sign. Underscores can group its digits, as in `10_000`.
    pub(crate) fn count(&self, node: &Node) -> Result<u64, Draft> {
        const WANTED: &str = "an integer";
        let text = self.expand(node, WANTED)?;
        let digits = text.replace('_', "");
        match digits.parse::<u64>() {
            Ok(number) if digits.bytes().all(|byte| byte.is_ascii_digit()) => Ok(number),
            _ => Err(expected(node, WANTED)),
        }
    }

    /// Reads an integer from `min` to `max`. A `max` of `u64::MAX` means that there is no limit.
    pub(crate) fn count_within(&self, node: &Node, min: u64, max: u64) -> Result<u64, Draft> {
        let number = self.count(node)?;
        if (min..=max).contains(&number) {
            return Ok(number);
        }

        let range =
            if max == u64::MAX { format!("at least {min}") } else { format!("{min} to {max}") };
        Err(Draft::error(node.span, format!("expected {range}, found {number}")))
    }

    pub(crate) fn count_u32(&self, node: &Node, min: u32, max: u32) -> Result<u32, Draft> {
        let number = self.count_within(node, u64::from(min), u64::from(max))?;
        u32::try_from(number).map_err(|_too_large| expected(node, "a smaller number"))
    }

    pub(crate) fn duration(&self, node: &Node) -> Result<Duration, Draft> {
        let text = self.expand(node, "a duration such as `250ms` or `1m30s`")?;
        units::duration(&text).map_err(|error| unit_error(node, &error))
    }

    pub(crate) fn positive_duration(&self, node: &Node) -> Result<Duration, Draft> {
        let duration = self.duration(node)?;
        if duration.is_zero() {
            return Err(Draft::error(node.span, "the duration must be longer than zero"));
        }
        Ok(duration)
    }

    /// Reads a rate, and returns it per second.
    pub(crate) fn rate(&self, node: &Node) -> Result<f64, Draft> {
        let text = self.expand(node, "a rate such as `500/s` or `30/m`")?;
        units::rate(&text).map_err(|error| unit_error(node, &error))
    }

    /// Reads a percentage, and returns it as a fraction from 0 to 1.
    pub(crate) fn fraction(&self, node: &Node) -> Result<f64, Draft> {
        let text = self.expand(node, "a percentage such as `1%`")?;
        units::share(&text).map_err(|error| unit_error(node, &error))
    }

    /// Reads how far a running workflow can be scaled up, in percent of its planned load.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is in range")]
    pub(crate) fn ceiling(&self, node: &Node) -> Result<u32, Draft> {
        const WANTED: &str = "a whole percentage from `100%` to `10000%`";
        let text = self.expand(node, WANTED)?;
        let percent = units::multiple(&text).map_err(|error| unit_error(node, &error))? * 100.0;

        // The tolerance covers the rounding error of converting to a factor and back.
        let is_whole = (percent - percent.round()).abs() < 1e-6;
        if !is_whole || !(100.0..=f64::from(CEILING_MAX)).contains(&percent) {
            return Err(expected(node, WANTED));
        }
        Ok(percent.round() as u32)
    }

    /// Reads a timestamp, and returns it in milliseconds since the Unix epoch.
    pub(crate) fn instant(&self, node: &Node) -> Result<u64, Draft> {
        const WANTED: &str = "a time such as `2026-05-01T12:00:00Z`";
        let text = self.expand(node, WANTED)?;
        calendar::parse_instant(&text).ok_or_else(|| expected(node, WANTED))
    }

    /// Reads one of the `known` words.
    pub(crate) fn choice(
        &self,
        node: &Node,
        known: &[&'static str],
    ) -> Result<&'static str, Draft> {
        let wanted = list_choices(known);
        let text = self.expand(node, &wanted)?;
        if let Some(found) = known.iter().find(|name| **name == text) {
            return Ok(found);
        }

        let draft = expected(node, &wanted);
        // This name is reserved for an executor.
        if text == "find-max" {
            return Err(draft.note("`find-max` is not supported yet"));
        }
        Err(match nearest(&text, known.iter().copied()) {
            Some(near) => draft.note(Note::did_you_mean(near)),
            None => draft,
        })
    }

    /// Reads one string or a list of strings, and returns each with its node.
    pub(crate) fn texts<'n>(&self, node: &'n Node) -> Result<Vec<(String, &'n Node)>, Draft> {
        match &node.kind {
            Kind::List(items) => items.iter().map(|item| Ok((self.text(item)?, item))).collect(),
            Kind::Scalar(_) | Kind::Map(_) => Ok(vec![(self.text(node)?, node)]),
        }
    }
}

/// Converts an error in the expression or template that `node` contains. The error points at the
/// wrong part if the source has the text verbatim, and at the whole node otherwise.
pub(crate) fn expr_error(node: &Node, error: ExprError) -> Draft {
    let span = match &node.kind {
        Kind::Scalar(Scalar { verbatim: Some(text_start), .. }) => {
            let start = text_start.saturating_add(saturating_u32(error.at.start));
            let end = text_start.saturating_add(saturating_u32(error.at.end));
            Span { start, end: end.max(start + 1), ..node.span }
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

/// Lists names for a message, as in "`a`, `b` or `c`".
pub(crate) fn list_choices(names: &[&str]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    match quoted.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} or {last}", rest.join(", ")),
        _ => quoted.concat(),
    }
}
