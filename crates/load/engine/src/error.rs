//! The errors that keep a core from running an attempt.

use std::error::Error;
use std::io;

/// The error of a runtime that cannot run a workflow. The submitter of the test sees its message.
pub type RuntimeError = Box<dyn Error>;

/// An attempt cannot be prepared on this worker.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PrepareError {
    #[error("unknown workflow")]
    UnknownWorkflow,
    #[error("this worker does not know the language of the test")]
    UnknownLanguage,
    #[error("the cookies of the setup cannot be read; run the same release on all workers")]
    SetupCookies,
    #[error(transparent)]
    ProtocolSettings(Box<dyn Error>),
    #[error(transparent)]
    Runtime(RuntimeError),
}

/// A core cannot continue its load, so the attempt is lost.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExecutionError {
    #[error("the task of a VU panicked")]
    VuPanicked,
    #[error("the reporting task of a core panicked")]
    ReporterPanicked,
    #[error("cannot create a timer: {0}")]
    Timer(#[source] io::Error),
    #[error("the starts of the replay are missing on this worker")]
    RecordingMissing,
    #[error("the starts of the replay are not those of its plan")]
    RecordingMismatch,
}
