//! The reasons why a case can end without a result.

/// A case has ended without anything to compare.
#[derive(Debug, thiserror::Error)]
pub enum LabError {
    #[error("the test does not compile: {0}")]
    Compile(String),
    #[error("the gate has refused a request: {0}")]
    Refused(String),
    #[error("it hangs: nothing has ended the wait within {0} s")]
    Hang(f64),
    #[error("{node}: {what}")]
    Node { node: String, what: String },
    #[error("a command has failed: {0}")]
    Command(String),
    #[error("{0}")]
    Unsupported(&'static str),
    #[error(transparent)]
    Record(#[from] hyperscale_record::FileError),
    #[error("the access log has an unreadable line: {0}")]
    AccessLog(String),
    #[error("the run has panicked: {0}")]
    Panic(String),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}
