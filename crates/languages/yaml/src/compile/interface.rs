//! What a caller gives to the compiler, and what it gets back.

use std::collections::BTreeMap;
use std::error::Error;

use hyperscale_model::BlobHash;
use hyperscale_plan::{Capabilities, Plan, Secrets, VariableUse};
use hyperscale_protocol::Registry;

use crate::diagnostics::Diagnostic;

/// The inputs of the compiler besides the text of the test file.
#[expect(missing_debug_implementations, reason = "its functions have nothing to show")]
pub struct CompileOptions<'a> {
    /// The file's name, for messages and as the source of the test's default name.
    pub name: &'a str,
    /// Overrides (`--set path=value`), in order.
    pub sets: &'a [(String, String)],
    /// Looks up an environment variable; called only for declared ones.
    pub environment: &'a dyn Fn(&str) -> Option<String>,
    /// Reads a file that the test references, and rejects one above the size limit.
    pub read_file: ReadFile<'a>,
    /// Compiles a script that the test references.
    pub read_script: ReadScript<'a>,
    /// The protocols that steps can use beside HTTP.
    pub protocols: Registry,
}

/// Reads a file by the path written in the test. The second argument is the size limit in bytes.
pub type ReadFile<'a> = &'a dyn Fn(&str, usize) -> Result<Vec<u8>, CallerError>;

/// Compiles a script by the path written in the test.
pub type ReadScript<'a> = &'a dyn Fn(&str) -> Result<ScriptCode, CallerError>;

/// The caller's own error from a [`ReadFile`] or [`ReadScript`].
///
/// The compiler puts the error's message into a diagnostic without following its sources, so the
/// message must state the cause. The error never leaves the calling thread.
pub type CallerError = Box<dyn Error>;

/// A compiled script.
#[derive(Debug, Clone, Default)]
pub struct ScriptCode {
    /// The bundled code.
    pub bundle: Vec<u8>,
    /// Files that it opens.
    pub files: Vec<Vec<u8>>,
    /// The optional protocols that it imports.
    pub needs: Capabilities,
    /// Names of the functions that it exports.
    pub functions: Vec<String>,
}

/// A [`ReadScript`] for callers without a script engine.
///
/// # Errors
///
/// Always fails.
pub fn no_scripts(_: &str) -> Result<ScriptCode, CallerError> {
    Err("there is no script engine here".into())
}

/// A compiled test.
#[derive(Debug, Clone)]
pub struct Compiled {
    /// The plan to submit. It contains no values of declared secrets.
    pub plan: Plan,
    /// The values of the declared secrets, and the private values that outputs must hide.
    pub secrets: Secrets,
    /// Rows, bodies, and scripts that the plan references by hash, without duplicates.
    pub blobs: Vec<(BlobHash, Vec<u8>)>,
    /// The sizes of the files whose content is sent with the test, by path. The modules and files
    /// of scripts are named by their bundles instead.
    pub files: BTreeMap<String, usize>,
    /// Warnings, sorted by position.
    pub warnings: Vec<Diagnostic>,
    /// Requested outputs as kind and path, as in `--out KIND=PATH`.
    pub outputs: Vec<(String, String)>,
    /// Variables that override the environment for outputs, such as a script's `-e K6_OTEL_…`.
    pub output_variables: Secrets,
    /// Description of the detected file format of each data source, by source name.
    pub detected: BTreeMap<String, String>,
    /// Whether an arrival rate has its own `max_vus`, instead of the default for its rate.
    pub sets_max_vus: bool,
    /// The environment variables that the test asks for.
    pub variables: VariableUse,
}
