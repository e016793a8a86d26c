//! The host of a VU on the client. It serves `open()`, and records what the init code declares.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use hyperscale_script::{
    Bundle, Host, HostError, HttpRequest, HttpResponse, InstanceInfo, Kind, Level, Limits,
    ScenarioInfo, Tags, VuPosition,
};
use url::Url;

use crate::archive::{is_absolute_anywhere, locate};
use crate::bundle::{ComputedImport, ComputedImports};
use crate::file_limits::{FileLimitError, check_total, check_upload};
use crate::file_url;
use crate::files::Files;

/// Maximum number of lines that the functions of `SharedArray`s can log.
const LOG_LINES_MAX: usize = 1_000;

/// A metric that the script declares, as with `new Trend(name, isTime)`.
#[derive(Debug)]
pub(crate) struct CustomMetric {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) is_time: bool,
}

/// Why `open()` throws.
#[derive(Debug, thiserror::Error)]
enum OpenError {
    #[error(transparent)]
    Limit(#[from] FileLimitError),
    #[error("open(): cannot read {path:?}: there is no {}", .tried.join(", nor "))]
    NotFound { path: String, tried: Vec<String> },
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
    /// Joins a folder and a path. In an archive, the result stays within the unpacked files, and is
    /// `None` if none of them can have this path.
    fn resolve(&self, folder: &Path, path: &Path) -> Option<PathBuf> {
        match &self.root {
            Some(root) if is_absolute_anywhere(path) => locate(root, path),
            Some(root) => locate(root, &folder.join(path)),
            // On Windows, `join` would give `/a` the drive of the folder, which k6 does not do.
            None if path.has_root() => Some(path.to_owned()),
            None => Some(folder.join(path)),
        }
    }
}

/// Returns the paths that the argument of `open()` can mean, with the most literal one first.
fn paths_in(argument: &str) -> Vec<PathBuf> {
    let after_scheme = argument.strip_prefix("file://");
    let literal = without_slash_before_drive(after_scheme.unwrap_or(argument));

    // The script may have been written on Windows.
    let mut paths = vec![PathBuf::from(literal), PathBuf::from(literal.replace('\\', "/"))];
    // `import.meta.resolve()` returns a URL, in which a space is `%20`.
    if after_scheme.is_some()
        && let Ok(url) = Url::parse(argument)
    {
        paths.extend(file_url::path_of(&url));
    }

    paths.dedup();
    paths
}

/// On Windows, the path of a URL is like `/C:/a.csv`, and k6 accepts that too.
fn without_slash_before_drive(path: &str) -> &str {
    let has_drive =
        |rest: &&str| matches!(Path::new(rest).components().next(), Some(Component::Prefix(_)));
    path.strip_prefix('/').filter(has_drive).unwrap_or(path)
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
pub(super) struct Inspector {
    pub(super) vu: u64,
    pub(super) bundle: Rc<Bundle>,
    /// The values of `__ENV`, which also serve as the secrets.
    pub(super) variables: BTreeMap<String, String>,
    pub(super) limits: Limits,
    pub(super) disk: Disk,
    pub(super) io: Option<Rc<dyn ScriptIo>>,

    /// Set while the function of a `SharedArray` runs.
    pub(super) is_building_array: Cell<bool>,
    /// The message of `exec.test.abort()`.
    pub(super) aborted: RefCell<Option<String>>,
    /// A file that workers cannot get. It fails the test even if the script catches the exception.
    pub(super) refused_file: RefCell<Option<FileLimitError>>,
    pub(super) missing_imports: RefCell<ComputedImports>,
    pub(super) metrics: RefCell<Vec<CustomMetric>>,
    pub(super) needs_network: Cell<bool>,
    pub(super) warnings: RefCell<BTreeSet<String>>,
    /// What the functions of `SharedArray`s have logged. No VU calls them again.
    pub(super) log_of_arrays: RefCell<Vec<(Level, String)>>,

    /// The contents of the opened files, by calling module and path.
    pub(super) files: RefCell<BTreeMap<String, Vec<u8>>>,
    /// The resolved path of each file, under the same keys.
    pub(super) paths: RefCell<BTreeMap<String, PathBuf>>,
    /// The keys of the files that every VU opens, and not only the function of a `SharedArray`.
    pub(super) opened_by_vus: RefCell<BTreeSet<String>>,
}

impl Inspector {
    pub(super) fn new(bundle: &Rc<Bundle>, variables: &BTreeMap<String, String>) -> Self {
        Self { bundle: Rc::clone(bundle), variables: variables.clone(), ..Self::default() }
    }

    /// Returns the files that a path can mean: it is relative to the module, or else to the script.
    fn candidates(&self, module: &str, path: &str) -> Vec<PathBuf> {
        let folders = [module, &self.bundle.entry].map(|name| self.disk.folders.get(name));

        let mut candidates = Vec::new();
        for path in paths_in(path) {
            for folder in folders.into_iter().flatten() {
                candidates.extend(self.disk.resolve(folder, &path));
            }
        }
        candidates.dedup();
        candidates
    }

    /// Returns the path and the content of the first readable file that `path` can mean.
    fn read_file(&self, module: &str, path: &str) -> Result<(PathBuf, Vec<u8>), OpenError> {
        let candidates = self.candidates(module, path);
        for candidate in &candidates {
            let Ok(size) = self.disk.files.size(candidate) else { continue };
            self.check_size(path, size)?;

            let Ok(bytes) = self.disk.files.read(candidate) else { continue };
            // The size of a pipe is known only now.
            self.check_size(path, bytes.len() as u64)?;
            return Ok((candidate.clone(), bytes));
        }

        let tried = candidates.iter().map(|candidate| candidate.display().to_string()).collect();
        Err(OpenError::NotFound { path: path.to_owned(), tried })
    }

    fn check_size(&self, path: &str, bytes: u64) -> Result<(), FileLimitError> {
        let opened_bytes: usize = self.files.borrow().values().map(Vec::len).sum();
        check_total(path, bytes, opened_bytes)?;

        // Workers can get a `SharedArray` without the file that it was built from.
        if !self.disk.is_uploaded || self.is_building_array.get() {
            return Ok(());
        }
        check_upload(path, bytes)
            .inspect_err(|error| *self.refused_file.borrow_mut() = Some(error.clone()))
    }
}

impl Host for Inspector {
    fn position(&self) -> VuPosition {
        VuPosition { vu: self.vu, vu_in_all_segments: self.vu, ..VuPosition::default() }
    }

    fn scenario(&self) -> ScenarioInfo {
        ScenarioInfo::default()
    }

    fn instance(&self) -> InstanceInfo {
        InstanceInfo::default()
    }

    fn metric(&self, name: &str, kind: Kind, is_time: bool) -> Result<usize, HostError> {
        let mut metrics = self.metrics.borrow_mut();
        metrics.push(CustomMetric { name: name.to_owned(), kind, is_time });
        Ok(metrics.len() - 1)
    }

    fn record(&self, _: usize, _: f64, _: &Tags<'_>) {}

    fn check(&self, _: &str, _: bool, _: &Tags<'_>) {}

    fn group_ended(&self, _: f64, _: &Tags<'_>) {}

    fn log(&self, level: Level, text: &str) {
        if level <= Level::Debug {
            return;
        }

        // An inspection has no console, because the VUs will log the same lines again.
        if let Some(io) = &self.io {
            io.log(text);
        }
        let mut lines = self.log_of_arrays.borrow_mut();
        if self.is_building_array.get() && lines.len() < LOG_LINES_MAX {
            lines.push((level, text.to_owned()));
        }
    }

    fn leaves_to_workers(&self) -> bool {
        self.needs_network.set(true);
        true
    }

    fn on_building(&self, is_building: bool) {
        self.is_building_array.set(is_building);
    }

    fn check_schema(&self, files: &[(String, String)]) -> Result<(), HostError> {
        let mut contents = Vec::new();
        for (name, key) in files {
            let (module, path) = key.split_once('\n').unwrap_or(("", key));
            contents.push((name.clone(), self.open(module, path)?.into()));
        }
        Ok(hyperscale_protocol_http::check_grpc_schema(&contents)?)
    }

    fn tolerates_schema(&self, services: &[String], error: &str) -> bool {
        let is_named = |service: &String| {
            self.bundle.modules.values().any(|module| module.code.contains(service))
        };
        if services.iter().any(is_named) {
            return false;
        }

        self.warnings.borrow_mut().insert(format!("a `.proto` file is left out: {error}"));
        true
    }

    fn open(&self, module: &str, path: &str) -> Result<Vec<u8>, HostError> {
        let name = format!("{module}\n{path}");
        if !self.is_building_array.get() {
            self.opened_by_vus.borrow_mut().insert(name.clone());
        }
        if let Some(known) = self.files.borrow().get(&name) {
            return Ok(known.clone());
        }

        let (found, bytes) = self.read_file(module, path)?;
        self.paths.borrow_mut().insert(name.clone(), found);
        self.files.borrow_mut().insert(name, bytes.clone());
        Ok(bytes)
    }

    fn lacks_module(&self, module: &str, wanted: &str) {
        let import = ComputedImport { importer: module.to_owned(), specifier: wanted.to_owned() };
        self.missing_imports.borrow_mut().insert(import);
    }

    fn secret(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }

    fn options(&self) -> String {
        "{}".to_owned()
    }

    fn abort(&self, why: &str) {
        self.aborted.borrow_mut().get_or_insert_with(|| why.to_owned());
    }

    fn fail(&self, _: &str) {}
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn an_archive_resolves_windows_paths_on_every_system() {
        let root = std::env::temp_dir();
        let disk = Disk { root: Some(root.clone()), ..Disk::default() };

        for (written, archived) in [
            (r"D:\data\a.csv", "D/data/a.csv"),
            ("C:/Users/ann/a.csv", "C/Users/nobody/a.csv"),
            (r"\\host\share\a.csv", "nobody/share/a.csv"),
            (r"data\a.csv", "C/tests/data/a.csv"),
        ] {
            let found = disk.resolve(&root.join("C/tests"), Path::new(written));

            assert_eq!(found, Some(root.join(archived)), "{written}");
        }
    }
}
