//! Validates constant arguments, such as patterns and algorithm names, so that a mistake is
//! reported before the test runs. Computed arguments are validated when they are evaluated.

use hyperscale_model::calendar;
use hyperscale_plan::expr::{Expr, Function, Value, Var};

use crate::binary::DIGESTS;
use crate::budget::Budget;
use crate::escape::escape;
use crate::expr_error::ExprError;
use crate::generate::LENGTH_MAX;
use crate::parse::Ast;
use crate::pattern::PatternKind;
use crate::suggest::list_names;
use crate::{EvalError, fake};

/// The arguments of a call, including its receiver. Their number and types are already checked.
pub(super) struct Arguments<'a> {
    pub(super) asts: &'a [&'a Ast],
    pub(super) compiled: &'a [Expr],
    /// Checks the syntax of patterns, and counts them against the limits of the test.
    pub(super) budget: &'a Budget,
}

impl Arguments<'_> {
    /// Applies the rules of `function`. Each number is the index of the argument to check.
    pub(super) fn validate(&self, function: Function) -> Result<(), ExprError> {
        match function {
            Function::Json | Function::JsonHas => self.check_selector(0, PatternKind::Json),
            Function::JsonMatches => {
                self.check_selector(0, PatternKind::Json)?;
                self.check_regex(1)
            }
            Function::Css | Function::CssAll => self.check_selector(0, PatternKind::Css),
            Function::Xpath | Function::XpathAll => self.check_selector(0, PatternKind::XPath),
            Function::Matches | Function::Groups | Function::ReplaceMatches => self.check_regex(1),

            Function::Hash | Function::Hmac | Function::HashBytes | Function::HmacBytes => {
                self.check_choice(0, "hash algorithm", &DIGESTS)
            }
            Function::TimeFormat => self.check_output_format(1),
            Function::TimeParse => self.check_input_format(1),
            Function::Escape => self.check_escape_syntax(1),

            // `sequence("name")` draws a unique number from the counter of that name.
            // The name must be constant, because workers create the counters from the plan.
            Function::Sequence => self.required_text(0, "name of a sequence").map(drop),
            // These return one row of a data source, and its number of rows.
            Function::Row | Function::Rows => self.check_data_source(0),
            Function::Fake => self.check_choice(0, "kind of fake data", &fake::KINDS),
            Function::RandomInt => self.check_bounds(0, 1),
            Function::RandomString => self.check_length(0),
            Function::RandomStringFrom => {
                self.check_alphabet(1)?;
                self.check_length(0)
            }
            _ => Ok(()),
        }
    }

    /// Checks a JSONPath, a CSS selector or an XPath, which must be constant.
    fn check_selector(&self, index: usize, kind: PatternKind) -> Result<(), ExprError> {
        let pattern = self.required_text(index, kind.name())?;
        self.budget.take_pattern(&self.asts[index].at, kind, pattern)
    }

    /// Checks a regular expression, unless it is computed at run time.
    fn check_regex(&self, index: usize) -> Result<(), ExprError> {
        let Some(pattern) = self.constant_text(index) else { return Ok(()) };
        self.budget.take_pattern(&self.asts[index].at, PatternKind::Regex, pattern)
    }

    fn check_choice(&self, index: usize, noun: &str, known: &[&str]) -> Result<(), ExprError> {
        if let Some(choice) = self.constant_text(index)
            && !known.contains(&choice)
        {
            let error = self.error(index, &format!("unknown {noun} `{choice}`"));
            return Err(error.note(format!("known: {}", list_names(known.iter().copied()))));
        }
        Ok(())
    }

    fn check_output_format(&self, index: usize) -> Result<(), ExprError> {
        if let Some(unknown) = self.constant_text(index).and_then(calendar::unknown_directive) {
            let error = self.error(index, &format!("unknown format directive `%{unknown}`"));
            return Err(error.note("known: %Y %m %d %H %M %S %L %s %j %a %b %F %T %%"));
        }
        Ok(())
    }

    /// Rejects date formats in another notation, such as `dd.MM.yyyy`.
    fn check_input_format(&self, index: usize) -> Result<(), ExprError> {
        if self.constant_text(index).is_some_and(|format| !format.contains('%')) {
            let message = "write the format with directives, as in `%d.%m.%Y %H:%M`";
            return Err(self.error(index, message));
        }
        Ok(())
    }

    fn check_escape_syntax(&self, index: usize) -> Result<(), ExprError> {
        let syntax = self.required_text(index, "syntax")?;
        // Escaping an empty string fails only if the syntax is unknown.
        escape("", syntax).map(drop).map_err(|EvalError(message)| self.error(index, &message))
    }

    fn check_data_source(&self, index: usize) -> Result<(), ExprError> {
        match self.compiled.get(index) {
            Some(Expr::Var(Var::Row(_))) => Ok(()),
            _ => Err(self.error(index, "expected the name of a data source")),
        }
    }

    fn check_bounds(&self, low_index: usize, high_index: usize) -> Result<(), ExprError> {
        if let Some(low) = self.constant_int(low_index)
            && let Some(high) = self.constant_int(high_index)
            && low > high
        {
            return Err(self.error(low_index, &format!("{low} is more than {high}")));
        }
        Ok(())
    }

    fn check_length(&self, index: usize) -> Result<(), ExprError> {
        match self.constant_int(index).map(usize::try_from) {
            None | Some(Ok(0..=LENGTH_MAX)) => Ok(()),
            _ => Err(self.error(index, &format!("the length must be from 0 to {LENGTH_MAX}"))),
        }
    }

    /// Rejects an empty alphabet, and one with a range, which would be taken literally.
    fn check_alphabet(&self, index: usize) -> Result<(), ExprError> {
        let Some(alphabet) = self.constant_text(index) else { return Ok(()) };
        let ranges = ["a-z", "A-Z", "a-f", "A-F", "0-9", "1-9"];
        if alphabet.is_empty() || ranges.into_iter().any(|range| alphabet.contains(range)) {
            let message = "list each character of the alphabet, as in `\"ABCDEF\"`";
            return Err(self.error(index, message));
        }
        Ok(())
    }

    fn required_text(&self, index: usize, noun: &str) -> Result<&str, ExprError> {
        self.constant_text(index)
            .ok_or_else(|| self.error(index, &format!("the {noun} must be a constant string")))
    }

    fn constant_text(&self, index: usize) -> Option<&str> {
        match self.compiled.get(index) {
            Some(Expr::Literal(Value::Text(text))) => Some(&**text),
            _ => None,
        }
    }

    fn constant_int(&self, index: usize) -> Option<i64> {
        match self.compiled.get(index) {
            Some(Expr::Literal(Value::Int(number))) => Some(*number),
            _ => None,
        }
    }

    fn error(&self, index: usize, message: &str) -> ExprError {
        ExprError::new(self.asts[index].at.clone(), message)
    }
}
