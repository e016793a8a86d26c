//! The errors that keep a locustfile from starting on a worker.

use std::io;

use hyperscale_locust::SpawnError;

/// This worker cannot run a workflow.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WorkflowError {
    #[error("workers run locustfiles only if their operator allows it: --allow-python")]
    PythonNotAllowed,
    #[error("the requests of a locustfile use HTTP/1.1")]
    HttpVersion,
    #[error("the workflow has no user class")]
    NoUserClass,
    /// Python has started, and has reported why the test cannot run here.
    #[error("{reason}")]
    Unfit { reason: String },
}

/// The Python process cannot be started.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LaunchError {
    #[error("a file of the test is missing")]
    MissingFile,
    #[error("invalid settings of the locustfile: {0}")]
    InvalidSettings(serde_json::Error),
    #[error("the locustfile has no settings")]
    NoSettings,
    #[error("this plan ran in the process of its client; submit its locustfile")]
    NoClientProcess,
    #[error("cannot talk to Python: {0}")]
    Connect(io::Error),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
}
