//! Describes the exception that ended a call of a script.

use rquickjs::{CaughtError, Coerced, Exception, Type};

/// The error that ended a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Thrown {
    /// The exception, such as `TypeError: send is not a function`.
    pub message: String,
    /// The stack trace, one frame per entry, with positions in the script's source files.
    pub stack: Vec<String>,
    /// The kind of error.
    pub cause: ThrownCause,
}

/// The reason why a call ended early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ThrownCause {
    /// An exception that the script did not catch.
    Exception,
    /// The VU was stopped by its caller, or the script aborted the test.
    Stopped,
    /// It computed for too long without a pause.
    ComputeTime,
    /// It reached its limit of memory.
    Memory,
    /// `setup()` or `teardown()` took too long.
    TimedOut,
}

impl std::fmt::Display for Thrown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)?;
        self.stack.iter().try_for_each(|frame| write!(f, "\n\tat {frame}"))
    }
}

impl Thrown {
    pub(crate) fn without_stack(message: String) -> Self {
        Self { message, stack: Vec::new(), cause: ThrownCause::Exception }
    }

    /// Describes whatever a script has thrown, which need not be an `Error` object.
    pub(crate) fn from_caught(error: CaughtError<'_>) -> Self {
        let message = match &error {
            CaughtError::Exception(exception) => return Self::from_exception(exception),
            // Out of memory: QuickJS could not even allocate the exception.
            CaughtError::Value(value) if value.type_of() == Type::Uninitialized => {
                "null".to_owned()
            }
            CaughtError::Value(value) => match value.get::<Coerced<String>>() {
                Ok(Coerced(text)) => text,
                Err(_not_convertible) => "an exception without text".to_owned(),
            },
            CaughtError::Error(error) => error.to_string(),
        };
        Self::without_stack(message)
    }

    fn from_exception(exception: &Exception<'_>) -> Self {
        // A script may give its error a name that is not a string; the message is still used.
        let name = exception.get("name").unwrap_or_else(|_not_a_string| "Error".to_owned());
        let mut message = exception.message().unwrap_or_default();

        // QuickJS has no error class for a lack of memory, and does not set its out-of-memory flag
        // for strings or regular expressions. Only the message identifies these cases.
        let mut cause = ThrownCause::Exception;
        if name == "InternalError" {
            if message.is_empty() {
                message.push_str("out of memory"); // There was none left for the message.
            }
            if message.starts_with("out of memory") || message == "string too long" {
                cause = ThrownCause::Memory;
            }
        }

        if let Some(import) = message.strip_suffix(" is not defined").and_then(import_statement) {
            message = format!("{message} (add `{import}`)");
        }

        // `js/errors.js` has already mapped the positions to the user's source files.
        let stack = exception.stack().unwrap_or_default();
        let frames = stack.lines().filter_map(|line| line.trim().strip_prefix("at "));
        Self {
            message: if message.is_empty() { name } else { format!("{name}: {message}") },
            stack: frames.map(str::to_owned).collect(),
            cause,
        }
    }
}

/// The line that imports a well-known name of k6.
fn import_statement(name: &str) -> Option<String> {
    let module = match name {
        "http" | "ws" | "encoding" => return Some(format!("import {name} from 'k6/{name}'")),
        "check" | "fail" | "group" | "sleep" => "k6",
        "Counter" | "Gauge" | "Rate" | "Trend" => "k6/metrics",
        "SharedArray" => "k6/data",
        _ => return None,
    };
    Some(format!("import {{ {name} }} from '{module}'"))
}
