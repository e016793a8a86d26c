//! Why a `TestRun` cannot run.

use hyperscale_data_files::YamlError;
use hyperscale_runner::exit::Failure;

/// Each message follows the name of the manifest.
#[derive(Debug, thiserror::Error)]
pub(super) enum TestRunError {
    #[error("{0}; if it is a template, render it first")]
    Yaml(#[from] YamlError),
    #[error(transparent)]
    Encoding(#[from] hyperscale_charset::DecodeError),
    #[error("it has no TestRun, and other objects of k6-operator do not run here")]
    NoTestRun,
    #[error("it has {0} TestRuns; put each into a file of its own")]
    SeveralTestRuns(usize),
    #[error("{path} is not a field of a TestRun{}", suggestion(*.nearest))]
    UnknownField { path: String, nearest: Option<&'static str> },
    #[error("{path} must be {expected}")]
    WrongType { path: String, expected: &'static str },
    #[error("{path} is not supported: {reason}")]
    Unsupported { path: String, reason: &'static str },
    #[error("{path}: {cause}")]
    Invalid { path: String, cause: String },

    #[error(
        "the {kind} {name} is neither in this file nor in the namespace; create it as for the \
         operator, or choose another --namespace"
    )]
    MissingObject { kind: &'static str, name: String },
    #[error("the {kind} {name} has no key {key}; its keys are: {}", .keys.join(", "))]
    MissingKey { kind: &'static str, name: String, key: String, keys: Vec<String> },
    #[error(
        "the value of {0} comes from a Secret, and an option such as `tags` would put it into the \
         reports; change that option, or pass --not-secret {0}"
    )]
    SecretInOption(String),
    #[error("--dry-run cannot read this script, because that takes a pod")]
    DryRunNeedsPod,
    #[error("cannot keep its files in a temporary folder: {0}")]
    TemporaryFolder(#[from] std::io::Error),
    /// The cluster or a signal is the cause, and not the manifest.
    #[error("{0}")]
    Other(Failure),
}

impl TestRunError {
    pub(super) fn wrong_type(path: &str, expected: &'static str) -> Self {
        Self::WrongType { path: path.to_owned(), expected }
    }

    pub(super) fn invalid(path: &str, cause: impl ToString) -> Self {
        Self::Invalid { path: path.to_owned(), cause: cause.to_string() }
    }

    pub(super) fn into_failure(self, manifest: &str) -> Failure {
        match self {
            Self::Other(failure) => failure,
            error => Failure::invalid(format!("cannot run {manifest}: {error}")),
        }
    }
}

impl From<hyperscale_provision::Error> for TestRunError {
    fn from(error: hyperscale_provision::Error) -> Self {
        Self::Other(error.into())
    }
}

fn suggestion(nearest: Option<&str>) -> String {
    nearest.map(|field| format!("; did you mean {field}?")).unwrap_or_default()
}
