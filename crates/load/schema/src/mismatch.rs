//! Describes why a response does not match its schema.

use std::cmp::Reverse;

use boon::{ErrorKind, InstanceToken, ValidationError};

/// Maximum length of a description, which can quote a value of the response.
const PROBLEM_CHARS_MAX: usize = 200;

/// How a response differs from its contract.
#[derive(Debug, thiserror::Error)]
pub enum Mismatch {
    /// The operation has no response with this status.
    #[error("the operation does not list the status {0}")]
    UnlistedStatus(u16),
    /// The operation's response with this status has other media types.
    #[error("the operation does not list the content type `{0}` for this status")]
    UnlistedMediaType(String),
    /// A successful response has a body, of which the operation says nothing.
    #[error(
        "the operation describes no body for the status {0}; add its `content` to the document"
    )]
    UndescribedBody(u16),
    /// The body cannot be parsed.
    #[error("the body is not JSON: {0}")]
    NotJson(serde_json::Error),
    /// A value of the body is wrong.
    #[error("{path}: {problem}")]
    Value {
        /// Its JSONPath, such as `$.items[3].price`.
        path: String,
        /// That path with `*` for each position, which is the same for many responses.
        field: String,
        /// What is wrong with it.
        problem: String,
    },
}

impl Mismatch {
    /// Picks the most specific of the reasons for an error.
    pub(crate) fn of(error: &ValidationError<'_, '_>) -> Self {
        let cause = deepest_cause(error);
        let tokens = &cause.instance_location.tokens;
        Self::Value {
            path: json_path(tokens, |position| position.to_string()),
            field: json_path(tokens, |_| "*".to_owned()),
            problem: describe(&cause.kind).chars().take(PROBLEM_CHARS_MAX).collect(),
        }
    }

    /// A short form that omits the values, so that equal mismatches can be counted together.
    #[must_use]
    pub fn summary(&self) -> String {
        match self {
            Self::UnlistedStatus(status) => format!("status {status} is not listed"),
            Self::UnlistedMediaType(_) => "the content type is not listed".to_owned(),
            Self::UndescribedBody(status) => format!("status {status} has no described body"),
            Self::NotJson(_) => "the body is not JSON".to_owned(),
            Self::Value { field, .. } => format!("at {field}"),
        }
    }
}

fn deepest_cause<'e, 's, 'v>(error: &'e ValidationError<'s, 'v>) -> &'e ValidationError<'s, 'v> {
    let depth = |error: &ValidationError<'_, '_>| error.instance_location.tokens.len();
    let causes = error.causes.iter().map(deepest_cause);
    let Some(cause) = causes.min_by_key(|cause| Reverse(depth(cause))) else { return error };

    // The complaint of one alternative would hide that others are allowed.
    let is_choice = matches!(error.kind, ErrorKind::AnyOf | ErrorKind::OneOf(_));
    if is_choice && depth(cause) == depth(error) { error } else { cause }
}

fn json_path(tokens: &[InstanceToken<'_>], show_position: fn(usize) -> String) -> String {
    let is_word = |name: &str| {
        name.starts_with(char::is_alphabetic)
            && name.chars().all(|c| c.is_alphanumeric() || c == '_')
    };

    let mut path = "$".to_owned();
    for token in tokens {
        path += &match token {
            InstanceToken::Prop(name) if is_word(name) => format!(".{name}"),
            InstanceToken::Prop(name) => format!("[{name:?}]"),
            InstanceToken::Item(position) => format!("[{}]", show_position(*position)),
        };
    }
    path
}

fn describe(kind: &ErrorKind<'_, '_>) -> String {
    match kind {
        ErrorKind::Type { got, want } => {
            let allowed: Vec<String> = want.iter().map(|ty| ty.to_string()).collect();
            format!("expected {}, found {got}", allowed.join(" or "))
        }
        ErrorKind::Required { want } => format!("it lacks `{}`", want.join("`, `")),
        ErrorKind::AnyOf | ErrorKind::OneOf(None) => {
            "it matches none of the alternatives".to_owned()
        }
        ErrorKind::FalseSchema => "it is not allowed".to_owned(),
        other => other.to_string(),
    }
}
