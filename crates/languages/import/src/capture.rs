//! The checks and captures of a request.

use hyperscale_expr::{CompiledCapture, EvalError};
use hyperscale_plan::CaptureFrom;

use crate::expression::{optional_variable, variable};

/// A condition that a response must meet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Check {
    pub(crate) name: Option<String>,
    pub(crate) condition: String,
    /// Whether the check runs after the captures of its request, and so sees their values.
    pub(crate) is_after_capture: bool,
}

impl From<String> for Check {
    fn from(condition: String) -> Self {
        Self { name: None, condition, is_after_capture: false }
    }
}

/// A value that a step takes from its response and stores in a variable.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Capture {
    /// The variable, by its name in the input.
    pub(crate) name: String,
    pub(crate) from: Source,
    /// Which match is taken: `random` or `all`. `None` means the first.
    pub(crate) index: Option<&'static str>,
    pub(crate) otherwise: Otherwise,
}

/// Where a capture gets its value.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Source {
    /// A part of the response, or a pattern to search it with.
    Response(CaptureFrom),
    /// An expression, which can read the earlier captures of the same step.
    Value(String),
}

/// What happens if a capture finds no value: the step fails, or the variable gets a default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Otherwise {
    Fail,
    Text(String),
    Null,
    False,
    EmptyList,
    /// The variable keeps its previous value.
    Keep,
}

/// A regular expression, path, or selector that the engine cannot compile.
#[derive(Debug, thiserror::Error)]
#[error("its pattern is not supported: {0}")]
pub(crate) struct UnsupportedPattern(#[from] EvalError);

impl Capture {
    /// Returns a capture of the first match, which fails its step if there is none.
    pub(crate) fn new(name: &str, from: CaptureFrom) -> Result<Self, UnsupportedPattern> {
        CompiledCapture::new(&from)?;
        Ok(Self::unchecked(name, Source::Response(from), Otherwise::Fail))
    }

    /// Returns a capture without checking that the engine supports its pattern.
    pub(crate) fn unchecked(name: &str, from: Source, otherwise: Otherwise) -> Self {
        Self { name: name.to_owned(), from, index: None, otherwise }
    }

    /// Returns a capture of the value of an expression.
    pub(crate) fn value(name: &str, expr: String, otherwise: Otherwise) -> Self {
        Self::unchecked(name, Source::Value(expr), otherwise)
    }

    /// Appends this capture to those of a step.
    ///
    /// Other tools can set a variable twice from one response, but the captures of a step are a
    /// mapping with unique names. So an earlier capture into the same variable is redirected to a
    /// temporary variable.
    pub(crate) fn add_to(mut self, captures: &mut Vec<Self>) {
        let name = self.name.clone();
        let Some(position) = captures.iter().position(|capture| capture.name == name) else {
            captures.push(self);
            return;
        };

        // `earlier_value` is an expression. The captures that follow must read it in place of the
        // variable, which the earlier capture no longer sets.
        let earlier = &mut captures[position];
        let earlier_otherwise = earlier.otherwise.clone();
        // The name may have spaces, because a later pass converts all names to identifiers.
        let earlier_value = earlier.redirect_to(format!("{name} {position} before"));
        for later in captures[position + 1..].iter_mut().chain([&mut self]) {
            later.replace_variable(&name, &earlier_value);
        }

        if self.otherwise != Otherwise::Keep {
            captures.push(self);
            return;
        }

        // If this capture finds nothing, the earlier value must stay, but that value is no longer
        // in the variable. A further capture chooses between the two.
        let temporary = format!("{name} {position} after");
        let final_value = variable_or(&temporary, &earlier_value);
        captures.push(Self { name: temporary, otherwise: Otherwise::Null, ..self });
        captures.push(Self::value(&name, final_value, earlier_otherwise));
    }

    /// Makes the capture set a temporary variable. Returns an expression for the value that the
    /// original variable would have after the capture.
    fn redirect_to(&mut self, temporary: String) -> String {
        let original = std::mem::replace(&mut self.name, temporary);
        if self.otherwise == Otherwise::Keep {
            self.otherwise = Otherwise::Null;
            variable_or(&self.name, &variable(&original))
        } else {
            variable(&self.name)
        }
    }

    /// Replaces the references to a variable in the capture's expression, if it has one.
    fn replace_variable(&mut self, name: &str, replacement: &str) {
        if let Source::Value(expr) = &mut self.from {
            *expr = expr.replace(&variable(name), replacement);
            *expr = expr.replace(&optional_variable(name), replacement);
        }
    }
}

/// Returns an expression for the value of a variable, or for `fallback` if the variable is `null`.
fn variable_or(name: &str, fallback: &str) -> String {
    let value = variable(name);
    format!("({value} == null ? {fallback} : {value})")
}
