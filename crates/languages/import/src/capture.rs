//! The checks and captures of a request.

use hyperscale_expr::CompiledCapture;
use hyperscale_plan::CaptureFrom;

use crate::text::{reads, variable};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Check {
    pub(crate) name: Option<String>,
    pub(crate) condition: String,
    /// Whether it reads variables after the captures of its request.
    pub(crate) is_late: bool,
}

impl From<String> for Check {
    fn from(condition: String) -> Self {
        Self { name: None, condition, is_late: false }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Source {
    Response(CaptureFrom),
    /// An expression.
    Value(String),
}

/// What happens if the response does not contain a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Otherwise {
    Fail,
    Text(String),
    Null,
    False,
    EmptyList,
    Keep,
}

/// A value that a step takes from its response.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Capture {
    /// The variable, by its name in the input.
    pub(crate) name: String,
    pub(crate) from: Source,
    /// `random` or `all`; else the first match.
    pub(crate) index: Option<&'static str>,
    pub(crate) otherwise: Otherwise,
}

impl Capture {
    /// Fails if the engine does not support the pattern.
    pub(crate) fn new(name: &str, from: CaptureFrom) -> Result<Self, String> {
        CompiledCapture::new(&from)
            .map_err(|error| format!("its pattern is not supported: {error}"))?;
        Ok(Self::of(name, Source::Response(from), Otherwise::Fail))
    }

    pub(crate) fn of(name: &str, from: Source, otherwise: Otherwise) -> Self {
        Self { name: name.to_owned(), from, index: None, otherwise }
    }

    pub(crate) fn value(name: &str, expr: String, otherwise: Otherwise) -> Self {
        Self::of(name, Source::Value(expr), otherwise)
    }

    /// Adds it after others. A step can name a variable only once, so an earlier capture into the
    /// same one gets a variable of its own.
    pub(crate) fn add_to(mut self, all: &mut Vec<Self>) {
        let name = self.name.clone();
        let Some(at) = all.iter().position(|it| it.name == name) else { return all.push(self) };
        let (earlier, later) = (format!("{name} {at} before"), format!("{name} {at} after"));
        let either = |first: &str, second: &str| {
            format!("({first} == null ? {second} : {first})", first = variable(first))
        };
        all[at].name.clone_from(&earlier);
        let otherwise = all[at].otherwise.clone();
        let value = match otherwise {
            Otherwise::Keep => {
                all[at].otherwise = Otherwise::Null;
                either(&earlier, &variable(&name))
            }
            _ => variable(&earlier),
        };
        for capture in all[at + 1..].iter_mut().chain([&mut self]) {
            if let Source::Value(expr) = &mut capture.from
                && reads(expr, &name)
            {
                *expr = expr.replace(&variable(&name), &value);
                *expr = expr.replace(&variable(&format!("?{name}")), &value);
            }
        }
        if self.otherwise != Otherwise::Keep {
            return all.push(self);
        }
        all.push(Self { name: later.clone(), otherwise: Otherwise::Null, ..self });
        all.push(Self::value(&name, either(&later, &value), otherwise));
    }
}
