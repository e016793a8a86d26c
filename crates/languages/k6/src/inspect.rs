//! Runs a script's init code once to discover its options, functions, metrics, and opened files.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_script::{
    Ask, Bundle, Host, HostError, HttpRequest, HttpResponse, InstanceInfo, Kind, Level, Limits,
    Next, Operation, Place, Program, Reply, ScenarioInfo, SharedArrays, Tags, Thrown, Vu,
};
use serde_json::Value;

use crate::CompileError;
use crate::archive::within;
use crate::bundle::ComputedImports;
use crate::file_limits::{FileLimitError, check_total, check_upload};
use crate::files::Files;

/// Maximum number of lines that the functions of `SharedArray`s can log.
const LOG_LINES_MAX: usize = 1_000;

/// The results of running a script's init code.
#[derive(Debug, Default)]
pub(crate) struct Inspection {
    pub(crate) options: Value,
    /// Functions that it exports.
    pub(crate) functions: Vec<String>,
    /// Its metrics: name, kind, and whether the values are times.
    pub(crate) metrics: Vec<(String, Kind, bool)>,
    /// Contents by `module`, a line break, and the path as the script has it.
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    /// Resolved path of each file, under the same keys.
    pub(crate) paths: BTreeMap<String, PathBuf>,
    /// The keys of the files that it opens outside of the function of a `SharedArray`.
    pub(crate) opened_by_vus: BTreeSet<String>,
    /// Whether its init code has left calls to a worker.
    pub(crate) needs_network: bool,
    pub(crate) arrays: Arc<SharedArrays>,
    /// What those functions have logged. No VU calls them again.
    pub(crate) log_of_arrays: Vec<(Level, String)>,
}

/// Where the files of a script are.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    /// The folder of each module that is a file.
    pub(crate) folders: BTreeMap<String, PathBuf>,
    /// The folder that corresponds to `/`, if the script is in an archive.
    pub(crate) root: Option<PathBuf>,
    pub(crate) files: Files,
    /// Whether the files that VUs open will be sent to workers, which limits their size.
    pub(crate) is_uploaded: bool,
}

impl Disk {
    fn place(&self, folder: &Path, path: &str) -> PathBuf {
        let path = folder.join(path);
        match &self.root {
            Some(root) => within(root, path.strip_prefix(root).unwrap_or(&path)),
            None => path,
        }
    }
}

/// The services available to a script that runs outside of any load.
pub trait ScriptIo {
    /// Sends a request and follows redirects.
    fn send(&self, request: HttpRequest) -> HttpResponse;
    /// Writes a line of the script's console output.
    fn log(&self, text: &str);
}

/// The host of a VU outside of any load. As in k6, all counters except the VU number are 0.
#[derive(Default)]
struct Inspector {
    vu: u64,
    /// The message of `exec.test.abort()`.
    aborted: RefCell<Option<String>>,
    /// A file that workers cannot get. It fails the test even if the script catches the exception.
    refused_file: RefCell<Option<FileLimitError>>,
    outside: Option<Rc<dyn ScriptIo>>,
    disk: Disk,
    paths: RefCell<BTreeMap<String, PathBuf>>,
    lacking: RefCell<ComputedImports>,
    entry: String,
    limits: Limits,
    metrics: RefCell<Vec<(String, Kind, bool)>>,
    files: RefCell<BTreeMap<String, Vec<u8>>>,
    secrets: BTreeMap<String, String>,
    is_building: Cell<bool>,
    needs_network: Cell<bool>,
    opened_by_vus: RefCell<BTreeSet<String>>,
    log_of_arrays: RefCell<Vec<(Level, String)>>,
}

impl Inspector {
    fn new(bundle: &Bundle, variables: &BTreeMap<String, String>) -> Self {
        Self { entry: bundle.entry.clone(), secrets: variables.clone(), ..Self::default() }
    }

    /// Reads the first readable file among the places that `path` can mean.
    fn read_first(&self, path: &str, places: &[PathBuf]) -> Result<(PathBuf, Vec<u8>), String> {
        for place in places {
            let Ok(size) = self.disk.files.size(place) else { continue };
            self.check_size(path, size).map_err(|error| error.to_string())?;

            let Ok(bytes) = self.disk.files.read(place) else { continue };
            // The size of a pipe is known only now.
            self.check_size(path, bytes.len() as u64).map_err(|error| error.to_string())?;
            return Ok((place.clone(), bytes));
        }

        let tried: Vec<_> = places.iter().map(|place| place.display().to_string()).collect();
        Err(format!("open(): cannot read {path:?}: there is no {}", tried.join(", nor ")))
    }

    fn check_size(&self, path: &str, bytes: u64) -> Result<(), FileLimitError> {
        let opened_bytes: usize = self.files.borrow().values().map(Vec::len).sum();
        check_total(path, bytes, opened_bytes)?;

        // Workers can get a `SharedArray` without the file that it was built from.
        if !self.disk.is_uploaded || self.is_building.get() {
            return Ok(());
        }
        check_upload(path, bytes)
            .inspect_err(|error| *self.refused_file.borrow_mut() = Some(error.clone()))
    }

    /// Classifies a failure of the init code as an abort or an exception.
    fn failure(&self, why: String) -> CompileError {
        self.aborted.take().map_or(CompileError::Code(why), CompileError::Aborted)
    }
}

impl Host for Inspector {
    fn place(&self) -> Place {
        Place { vu: self.vu, ..Place::default() }
    }

    fn scenario(&self) -> ScenarioInfo {
        ScenarioInfo::default()
    }

    fn instance(&self) -> InstanceInfo {
        InstanceInfo::default()
    }

    fn metric(&self, name: &str, kind: Kind, is_time: bool) -> Result<usize, HostError> {
        let mut metrics = self.metrics.borrow_mut();
        metrics.push((name.to_owned(), kind, is_time));
        Ok(metrics.len() - 1)
    }

    fn record(&self, _: usize, _: f64, _: &Tags<'_>) {}

    fn check(&self, _: &str, _: bool, _: &Tags<'_>) {}

    fn group_ended(&self, _: f64, _: &Tags<'_>) {}

    fn log(&self, level: Level, text: &str) {
        // Output during inspection is dropped: the VUs log it again.
        if let Some(outside) = self.outside.as_ref().filter(|_| level > Level::Debug) {
            outside.log(text);
        }
        let mut lines = self.log_of_arrays.borrow_mut();
        if self.is_building.get() && level > Level::Debug && lines.len() < LOG_LINES_MAX {
            lines.push((level, text.to_owned()));
        }
    }

    fn leaves_to_workers(&self) -> bool {
        self.needs_network.set(true);
        true
    }

    fn on_building(&self, is_building: bool) {
        self.is_building.set(is_building);
    }

    fn open(&self, module: &str, path: &str) -> Result<Vec<u8>, HostError> {
        let name = format!("{module}\n{path}");
        if !self.is_building.get() {
            self.opened_by_vus.borrow_mut().insert(name.clone());
        }
        if let Some(known) = self.files.borrow().get(&name) {
            return Ok(known.clone());
        }
        let relative = path.strip_prefix("file://").unwrap_or(path);
        // Relative to the module that opens it, or else to the script.
        let folders =
            [module, &self.entry].into_iter().filter_map(|name| self.disk.folders.get(name));
        let mut tried: Vec<PathBuf> =
            folders.map(|folder| self.disk.place(folder, relative)).collect();
        tried.dedup();
        let (found, bytes) = self.read_first(path, &tried)?;
        self.paths.borrow_mut().insert(name.clone(), found);
        self.files.borrow_mut().insert(name, bytes.clone());
        Ok(bytes)
    }

    fn lacks_module(&self, module: &str, wanted: &str) {
        self.lacking.borrow_mut().insert((module.to_owned(), wanted.to_owned()));
    }

    fn secret(&self, name: &str) -> Option<String> {
        self.secrets.get(name).cloned()
    }

    fn options(&self) -> String {
        "{}".to_owned()
    }

    fn abort(&self, why: &str) {
        self.aborted.borrow_mut().get_or_insert_with(|| why.to_owned());
    }

    fn fail(&self, _: &str) {}
}

/// Drives a call to completion. Sleeps return at once.
fn finish(vu: &mut Vu, outside: Option<&dyn ScriptIo>) -> Result<Option<String>, Thrown> {
    let send = |requests: Vec<HttpRequest>| match outside {
        Some(outside) => {
            Reply::Http(requests.into_iter().map(|it| Box::new(outside.send(it))).collect())
        }
        None => no_network(),
    };
    let (mut reply, mut ended) = (Reply::Done, VecDeque::new());
    loop {
        reply = match vu.step(reply) {
            Next::Over(result) => return result,
            Next::Asks(Ask::Turn | Ask::Sleep(_)) => Reply::Done,
            Next::Asks(Ask::Cookies { .. }) => Reply::Cookies(Vec::new()),
            Next::Asks(Ask::Http(requests)) => send(requests),
            Next::Asks(Ask::Call(_)) => no_network(),
            Next::Asks(Ask::Start(id, operation)) => {
                let reply = match *operation {
                    Operation::Http(request) => send(vec![request]),
                    Operation::Call(_) => no_network(),
                };
                ended.push_back(Reply::Ended(id, Box::new(reply)));
                Reply::Done
            }
            Next::Asks(Ask::Wait(_)) => ended.pop_front().unwrap_or(Reply::Done),
        };
    }
}

fn no_network() -> Reply {
    Reply::Refused("there is no network here".to_owned())
}

fn started(
    bundle: &Rc<Bundle>,
    inspector: Rc<Inspector>,
    variables: &BTreeMap<String, String>,
    shared: Arc<SharedArrays>,
) -> Result<Vu, String> {
    let program = Program::new(bundle, inspector.limits, shared);
    let program = program.map_err(|error| error.to_string())?;
    let mut vu = program.vu(inspector).map_err(|error| error.to_string())?;
    let environment = serde_json::json!(variables).to_string();
    vu.load(environment.into()).map_err(|error| error.to_string())?;
    finish(&mut vu, None).map_err(|thrown| thrown.to_string())?;
    Ok(vu)
}

/// Also returns the required modules that the bundle lacks.
pub(crate) fn inspect(
    bundle: &Rc<Bundle>,
    disk: Disk,
    variables: &BTreeMap<String, String>,
) -> (Result<Inspection, CompileError>, ComputedImports) {
    let inspector = Rc::new(Inspector { disk, ..Inspector::new(bundle, variables) });
    let read = read(bundle, &inspector, variables).map_err(|why| inspector.failure(why));
    if let Some(refusal) = inspector.refused_file.take() {
        return (Err(CompileError::Options(refusal.to_string())), ComputedImports::new());
    }
    (read, inspector.lacking.take())
}

/// Runs the init code as the first and the last VU, if it reads `__VU`. Returns its exception, if
/// any.
pub(crate) fn try_vus(
    bundle: &Bundle,
    Inspection { files, arrays, .. }: &Inspection,
    variables: &BTreeMap<String, String>,
    last: u64,
) -> Result<Option<String>, CompileError> {
    if last == 0 || !bundle.modules.values().any(|module| module.code.contains("__VU")) {
        return Ok(None);
    }
    let bundle = Rc::new(bundle.clone());
    for vu in BTreeSet::from([1, last]) {
        let files = RefCell::new(files.clone());
        let inspector = Rc::new(Inspector { vu, files, ..Inspector::new(&bundle, variables) });
        if let Err(why) = started(&bundle, Rc::clone(&inspector), variables, Arc::clone(arrays)) {
            return match inspector.failure(why) {
                CompileError::Code(why) => Ok(Some(format!("VU {vu}: {why}"))),
                aborted => Err(aborted),
            };
        }
    }
    Ok(None)
}

fn read(
    bundle: &Rc<Bundle>,
    inspector: &Rc<Inspector>,
    variables: &BTreeMap<String, String>,
) -> Result<Inspection, String> {
    let arrays = Arc::<SharedArrays>::default();
    let mut vu = started(bundle, Rc::clone(inspector), variables, Arc::clone(&arrays))?;
    vu.export("options").map_err(|error| error.to_string())?;
    let options = match finish(&mut vu, None).map_err(|thrown| thrown.to_string())? {
        Some(json) => serde_json::from_str(&json).map_err(|error| error.to_string())?,
        None => Value::Null,
    };
    vu.functions().map_err(|error| error.to_string())?;
    let functions = finish(&mut vu, None).map_err(|thrown| thrown.to_string())?.unwrap_or_default();
    let functions: Vec<String> =
        serde_json::from_str(&functions).map_err(|error| error.to_string())?;
    drop(vu);
    Ok(Inspection {
        options,
        functions,
        metrics: inspector.metrics.take(),
        files: inspector.files.take(),
        paths: inspector.paths.take(),
        opened_by_vus: inspector.opened_by_vus.take(),
        needs_network: inspector.needs_network.get(),
        arrays,
        log_of_arrays: inspector.log_of_arrays.take(),
    })
}

/// Calls a script function outside of any load, and returns its result as JSON.
pub(crate) fn call(
    bundle: &Rc<Bundle>,
    Inspection { files, arrays, .. }: &Inspection,
    variables: &BTreeMap<String, String>,
    (function, stretch): (&str, Duration),
    argument: &Value,
    outside: Option<Rc<dyn ScriptIo>>,
) -> Result<Option<String>, String> {
    let inspector = Rc::new(Inspector {
        outside: outside.clone(),
        limits: Limits { stretch, ..Limits::default() },
        files: RefCell::new(files.clone()),
        ..Inspector::new(bundle, variables)
    });
    let mut vu = started(bundle, inspector, variables, Arc::clone(arrays))?;
    let argument = Some(Arc::from(argument.to_string()));
    vu.call(function, argument, true).map_err(|error| error.to_string())?;
    finish(&mut vu, outside.as_deref()).map_err(|thrown| thrown.to_string())
}
