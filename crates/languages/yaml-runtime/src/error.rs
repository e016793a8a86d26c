//! The errors of preparing a workflow on a worker.

use std::sync::Arc;

use hyperscale_engine::RuntimeError;
use hyperscale_expr::{EvalError, RowError};
use hyperscale_plan::SavedNameError;
use hyperscale_protocol_http::HttpCallError;

/// The steps of a workflow cannot run on this worker.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CompileError {
    #[error("a task of a locustfile cannot be among other steps")]
    LocustTask,
    #[error("this worker cannot run scripts")]
    NoScriptLanguage,
    #[error("unknown metric")]
    UnknownMetric,
    #[error("unknown step for tokens")]
    UnknownTokenStep,
    #[error("the schema of a check is missing on this worker")]
    MissingSchema,
    #[error("the schema of a check is malformed: {0}")]
    MalformedSchema(serde_json::Error),
    #[error("the schema of a check cannot be used: {0}")]
    Schema(#[from] hyperscale_schema::SchemaError),
    #[error(transparent)]
    Script(RuntimeError),
    /// A request or one of its captures cannot be prepared.
    #[error(transparent)]
    Request(#[from] EvalError),
    #[error(transparent)]
    HttpCall(#[from] HttpCallError),
    #[error(transparent)]
    SavedName(#[from] SavedNameError),
    /// One core reads the data, and all cores report its error.
    #[error(transparent)]
    Data(#[from] Arc<DataError>),
}

/// The rows of a data source cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DataError {
    #[error("the data file is missing on this worker")]
    MissingFile,
    #[error(transparent)]
    Malformed(#[from] RowError),
}
