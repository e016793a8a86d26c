//! Runs a script's init code once to discover its options, functions, metrics, and opened files.
//!
//! The same kind of VU, which runs on the client and records no metrics, also calls functions such
//! as `handleSummary()`.

mod host;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_script::{
    Ask, Bundle, HttpRequest, Level, Limits, LoadError, Next, Operation, Program, RealmError,
    Reply, SharedArrays, Thrown, Vu,
};
use serde_json::Value;

use self::host::Inspector;
pub use self::host::ScriptIo;
pub(crate) use self::host::{CustomMetric, Disk};
use crate::bundle::ComputedImports;
use crate::file_limits::FileLimitError;

/// Why code that runs on the client has no result.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Realm(#[from] RealmError),
    #[error(transparent)]
    Start(#[from] std::io::Error),
    #[error("{0}")]
    Thrown(Thrown),
    #[error(transparent)]
    InvalidResult(#[from] serde_json::Error),
}

/// Why the init code prevents the test.
pub(crate) enum InitError {
    Failed(RunError),
    /// The code called `exec.test.abort()` with this message.
    Aborted(String),
    FileLimit(FileLimitError),
}

/// The results of running a script's init code.
#[derive(Debug, Default)]
pub(crate) struct Inspection {
    /// The exported `options`, or `null`.
    pub(crate) options: Value,
    /// Functions that it exports.
    pub(crate) functions: Vec<String>,
    pub(crate) metrics: Vec<CustomMetric>,
    /// The contents of the opened files. A key is the name of the calling module, a line break, and
    /// the argument of `open()`.
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    /// Resolved path of each file, under the same keys.
    pub(crate) paths: BTreeMap<String, PathBuf>,
    /// The keys of the files that it opens outside of the function of a `SharedArray`.
    pub(crate) opened_by_vus: BTreeSet<String>,
    /// Whether the init code makes network calls, which only a worker can do.
    pub(crate) needs_network: bool,
    /// The limits under which the init code has succeeded.
    limits: Limits,
    pub(crate) arrays: Arc<SharedArrays>,
    /// What the functions of the arrays have logged. No VU calls them again.
    pub(crate) log_of_arrays: Vec<(Level, String)>,
    /// Warnings about files that the init code has loaded.
    pub(crate) warnings: BTreeSet<String>,
}

/// Runs the init code as VU 0. Also returns the required modules that the bundle lacks, even after
/// a failure, which their absence may have caused.
pub(crate) fn inspect(
    bundle: &Rc<Bundle>,
    disk: Disk,
    variables: &BTreeMap<String, String>,
) -> (Result<Inspection, InitError>, ComputedImports) {
    // The option `memory` is not known yet, and this run also builds each `SharedArray`. A gate
    // keeps the default limit, because it shares its memory with all jobs.
    let memory = if disk.files.is_local() { Limits::MEMORY_MAX } else { Limits::default().memory };
    let limits = Limits { memory, ..Limits::default() };
    let inspector = Rc::new(Inspector { disk, limits, ..Inspector::new(bundle, variables) });
    let inspection =
        run_inspection(bundle, &inspector).map_err(|error| init_error(&inspector, error));

    if let Some(refusal) = inspector.refused_file.take() {
        return (Err(InitError::FileLimit(refusal)), ComputedImports::new());
    }
    (inspection, inspector.missing_imports.take())
}

/// Runs the init code, reads the exports, and collects what the host has observed meanwhile.
fn run_inspection(bundle: &Rc<Bundle>, inspector: &Rc<Inspector>) -> Result<Inspection, RunError> {
    let arrays = Arc::<SharedArrays>::default();
    let mut vu = start_vu(bundle, Rc::clone(inspector), &arrays)?;

    // `export` and `functions` only begin a call, whose result comes from `finish_call`. With
    // `None`, the call has no network.
    vu.export("options")?;
    let options = match finish_call(&mut vu, None)? {
        Some(json) => serde_json::from_str(&json)?,
        None => Value::Null,
    };

    vu.functions()?;
    let functions = serde_json::from_str(&finish_call(&mut vu, None)?.unwrap_or_default())?;
    drop(vu);

    Ok(Inspection {
        options,
        functions,
        metrics: inspector.metrics.take(),
        files: inspector.files.take(),
        paths: inspector.paths.take(),
        opened_by_vus: inspector.opened_by_vus.take(),
        needs_network: inspector.needs_network.get(),
        limits: inspector.limits,
        arrays,
        log_of_arrays: inspector.log_of_arrays.take(),
        warnings: inspector.warnings.take(),
    })
}

/// Runs the init code as the first and the last VU, and returns the text of its exception, if any.
/// VU 0 has succeeded already, so only code that reads `__VU` is tried again.
pub(crate) fn find_init_failure(
    bundle: &Bundle,
    inspected: &Inspection,
    variables: &BTreeMap<String, String>,
    last_vu: u64,
) -> Result<Option<String>, InitError> {
    if last_vu == 0 || !bundle.modules.values().any(|module| module.code.contains("__VU")) {
        return Ok(None);
    }

    let bundle = Rc::new(bundle.clone());
    for vu in BTreeSet::from([1, last_vu]) {
        let files = inspected.files.clone().into();
        let limits = inspected.limits;
        let inspector =
            Rc::new(Inspector { vu, files, limits, ..Inspector::new(&bundle, variables) });
        if let Err(error) = start_vu(&bundle, Rc::clone(&inspector), &inspected.arrays) {
            return match init_error(&inspector, error) {
                InitError::Failed(cause) => Ok(Some(format!("VU {vu}: {cause}"))),
                aborted => Err(aborted),
            };
        }
    }
    Ok(None)
}

/// A call of an exported function outside of any load.
pub(crate) struct Call<'a> {
    pub(crate) function: &'a str,
    pub(crate) argument: &'a Value,
    /// How long the code can compute without waiting.
    pub(crate) compute_time_max: Duration,
    /// Without this, the function has neither a network nor a console.
    pub(crate) io: Option<Rc<dyn ScriptIo>>,
}

impl Call<'_> {
    /// Calls the function in a new VU, and returns its result as JSON.
    pub(crate) fn run(
        self,
        bundle: &Rc<Bundle>,
        inspected: &Inspection,
        variables: &BTreeMap<String, String>,
    ) -> Result<Option<String>, RunError> {
        let mut inspector = Inspector::new(bundle, variables);
        inspector.io = self.io.clone();
        inspector.limits = Limits { stretch: self.compute_time_max, ..inspected.limits };
        inspector.files = inspected.files.clone().into();
        let mut vu = start_vu(bundle, Rc::new(inspector), &inspected.arrays)?;

        let wants_result = true;
        vu.call(self.function, Some(Arc::from(self.argument.to_string())), wants_result)?;
        finish_call(&mut vu, self.io.as_deref())
    }
}

/// Classifies a failure of the init code as an abort or an exception.
fn init_error(inspector: &Inspector, error: RunError) -> InitError {
    inspector.aborted.take().map_or(InitError::Failed(error), InitError::Aborted)
}

/// Creates a VU, and runs its init code.
fn start_vu(
    bundle: &Rc<Bundle>,
    inspector: Rc<Inspector>,
    arrays: &Arc<SharedArrays>,
) -> Result<Vu, RunError> {
    let environment = serde_json::json!(inspector.variables).to_string();
    let program = Program::new(bundle, inspector.limits, Arc::clone(arrays))?;
    let mut vu = program.vu(inspector)?;

    vu.load(environment.into())?;
    finish_call(&mut vu, None)?;
    Ok(vu)
}

/// Drives the VU's current call to completion, and returns its result as JSON.
///
/// The VU pauses whenever it needs something from its host. Sleeps return at once, the cookie jar
/// is empty, and HTTP is the only protocol.
fn finish_call(vu: &mut Vu, io: Option<&dyn ScriptIo>) -> Result<Option<String>, RunError> {
    // Asynchronous operations run at once. Their replies stay here until the script waits for one.
    let mut completed = VecDeque::new();

    let mut reply = Reply::Done;
    loop {
        let ask = match vu.step(reply) {
            Next::Finished(result) => return result.map_err(RunError::Thrown),
            Next::Asks(ask) => ask,
        };

        reply = match ask {
            Ask::Yield | Ask::Sleep(_) => Reply::Done,
            Ask::Cookies { .. } => Reply::Cookies(Vec::new()),
            Ask::Http(requests) => send_requests(requests, io),
            Ask::Call(_) => no_network(),
            Ask::Start(id, operation) => {
                let outcome = match *operation {
                    Operation::Http(request) => send_requests(vec![request], io),
                    Operation::Call(_) => no_network(),
                };
                completed.push_back(Reply::Ended(id, Box::new(outcome)));
                Reply::Done
            }
            // Here, `Done` means that the script's next timer is due, so timers fire at once.
            Ask::Wait(_) => completed.pop_front().unwrap_or(Reply::Done),
        };
    }
}

fn send_requests(requests: Vec<HttpRequest>, io: Option<&dyn ScriptIo>) -> Reply {
    let Some(io) = io else { return no_network() };
    Reply::Http(requests.into_iter().map(|request| Box::new(io.send(request))).collect())
}

fn no_network() -> Reply {
    Reply::Refused("there is no network here".to_owned())
}
