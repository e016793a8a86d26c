//! The errors of loading a script, and of the services that a script calls.

use hyperscale_script::{LoadError, SharedArrayError};

/// A script cannot be loaded on this worker.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SourceError {
    #[error("a scenario of a script cannot have other steps")]
    OtherSteps,
    #[error("the script is missing on this worker")]
    MissingScript,
    #[error("the script's code is missing on this worker")]
    MissingCode,
    #[error("the data of a SharedArray is missing on this worker")]
    MissingSharedArray,
    #[error("the data of setup() is missing or damaged on this worker")]
    MissingSetupData,
    #[error("invalid script: {0}")]
    InvalidBundle(serde_json::Error),
    #[error("invalid options: {0}")]
    InvalidOptions(serde_json::Error),
    #[error(transparent)]
    SharedArray(#[from] SharedArrayError),
    #[error(transparent)]
    Compile(#[from] LoadError),
}

/// The host refuses a call of a script, which gets the message as an exception.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HostCallError {
    #[error("metric '{name}' already exists, with another type")]
    MetricTypeConflict { name: Box<str> },
    #[error("the script has too many metrics")]
    TooManyMetrics,
    #[error("the metadata of a VU is limited to {limit_mib} MiB")]
    MetadataTooLarge { limit_mib: usize },
    #[error(
        "cannot open {path:?}: only files that the script opens when it is first loaded are \
         uploaded with it"
    )]
    FileNotUploaded { path: Box<str> },
    #[error("the path of the screenshot is too long")]
    ScreenshotPathTooLong,
}
