//! Loads a script: its code, its files, and its options from all sources.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use hyperscale_script::Bundle;
use serde_json::{Value, json};

use crate::archive::{Contents, Unpacked, is_archive};
use crate::bundle::{Bundled, MISSING, Origin, bundle};
use crate::computed_imports::with_computed_imports;
use crate::duration::parse_duration_option;
use crate::environment::Variables;
use crate::error::{CompileError, MissingFunction, OptionsError, SourceError};
use crate::inspect::{Disk, Inspection, inspect};
use crate::nested_options::unread_keys;
use crate::requirements::Requirements;
use crate::scenario::{Scenario, scenarios};
use crate::segment::Segment;
use crate::settings::{Notice, Settings};
use crate::standalone_http::Fetch;
use crate::table::{Scope, Values};
use crate::{describe, scenario};

/// A bundled script whose init code has run once.
#[derive(Debug)]
pub struct Loaded {
    /// Settings that were given but are not applied.
    pub notices: Vec<Notice>,
    pub(crate) settings: Settings,
    pub(crate) name: String,
    pub(crate) bundle: Bundle,
    pub(crate) inspected: Inspection,
    pub(crate) variables: Variables,
    /// The options from all sources.
    pub(crate) options: Values,
    /// Only the options that the script exports, or that its archive has.
    pub(crate) script_options: Values,
    /// The script's text, if it is not in a file.
    piped_text: Option<String>,
    /// The folder of each module that is a file.
    folders: BTreeMap<String, PathBuf>,
    /// The code of the remote modules, by URL.
    remote: BTreeMap<String, String>,
    archive: Option<Unpacked>,
}

impl Loaded {
    /// Loads a script or an archive. `piped` is its content if it comes from standard input.
    ///
    /// # Errors
    ///
    /// If it cannot be read or bundled, its init code fails, or `options` is not an object.
    pub fn new(
        path: &Path,
        piped: Option<Vec<u8>>,
        mut settings: Settings,
        fetch: Fetch<'_>,
    ) -> Result<Self, CompileError> {
        let input = Input::read(path, piped, &settings)?;
        let Initialized { bundled, variables, mut inspected, remote } =
            input.initialize(&mut settings, fetch)?;

        // An unknown `K6_*` variable gets no notice if the script reads it itself.
        let mut notices = settings.notices(|name| bundled.usage.names.contains(name));
        notices.extend(settings.unloaded_dotenv_warning(&bundled.usage.names));
        let exported = input.options(inspected.options.take())?;
        let entry = bundled.bundle.modules.get(&bundled.bundle.entry);
        if exported.is_empty() && entry.is_some_and(|entry| declares_options(&entry.code)) {
            let text = "`options` is not exported and has no effect; write `export const options`";
            notices.push(settings.mistake(text.to_owned()));
        }

        // Unknown options are dropped with a warning. In the merge, flags and variables override
        // the script, which overrides the configuration file.
        let script_options =
            settings.normalize_options(exported, "the script", &[Scope::Script], &mut notices);
        let mut options = settings.merge_options(&script_options, &mut notices);
        notices.extend(unread_keys(&mut options, &settings));
        // `--scenario` and `--once` run only a part of the load.
        if let Some(selection) = settings.selection() {
            let warnings = selection.apply(&mut options).map_err(OptionsError::Selection)?;
            notices.extend(warnings.into_iter().map(Notice::Warning));
        }

        let name =
            input.entry.file_stem().map_or("script".into(), |stem| stem.to_string_lossy().into());
        Ok(Self {
            notices,
            settings,
            name,
            bundle: bundled.bundle,
            inspected,
            variables,
            options,
            script_options,
            piped_text: input.piped_text,
            folders: bundled.folders,
            remote,
            archive: input.archive,
        })
    }

    /// Fails with the first of the notices that is an error.
    pub(crate) fn refuse_errors(&self) -> Result<(), OptionsError> {
        for notice in &self.notices {
            if let Notice::Error(text) = notice {
                return Err(OptionsError::Refused(text.clone()));
            }
        }
        Ok(())
    }

    /// Returns the scenarios of the whole test, each with a function that the script exports.
    pub(crate) fn scenarios(&self) -> Result<Vec<Scenario>, CompileError> {
        let scenarios = scenarios(&self.options).map_err(OptionsError::Scenarios)?;
        let exported = &self.inspected.functions;
        let Some(invalid) =
            scenarios.iter().find(|scenario| !exported.contains(&scenario.function))
        else {
            return Ok(scenarios);
        };

        let missing =
            MissingFunction { scenario: invalid.name.clone(), function: invalid.function.clone() };
        if exported.is_empty() {
            return Err(CompileError::Empty(missing));
        }
        Err(OptionsError::MissingFunction(missing).into())
    }

    /// Returns the execution segment to run, or `None` for the whole test.
    pub(crate) fn segment(&self) -> Result<Option<Segment>, OptionsError> {
        Segment::from_options(&self.options).map_err(OptionsError::Segment)
    }

    /// Returns `handleSummaryTimeout`. It is not among the merged options, because
    /// `exec.test.options` of k6 1.2 does not have it.
    pub(crate) fn summary_timeout(&self) -> Result<Option<Duration>, OptionsError> {
        const KEY: &str = "handleSummaryTimeout";
        match self.settings.get(KEY).or_else(|| self.script_options.get(KEY)) {
            Some(value) => Ok(Some(parse_duration_option(KEY, value)?)),
            None => Ok(None),
        }
    }

    /// The script's own options, as `k6 inspect` prints them.
    #[must_use]
    pub fn describe_options(&self) -> Values {
        describe::options(&self.script_options)
    }

    /// The options from all sources with their scenarios, `totalDuration` and `maxVUs`.
    ///
    /// # Errors
    ///
    /// If the options are wrong.
    pub fn requirements(&self) -> Result<Values, CompileError> {
        self.refuse_errors()?;
        let scenarios = scenario::scale_to_segment(self.scenarios()?, self.segment()?.as_ref());
        let Requirements { duration, vus } = Requirements::of(&scenarios);

        let mut options = self.options.clone();
        options.insert("scenarios".to_owned(), Value::Object(scenario::definitions(&self.options)));
        let mut options = describe::with_defaults(options);
        options.insert("totalDuration".to_owned(), json!(describe::duration(duration)));
        options.insert("maxVUs".to_owned(), json!(vus));
        Ok(options)
    }

    /// Packs the test as a k6 archive. Built-in libraries are fetched, because k6 lacks them.
    ///
    /// # Errors
    ///
    /// If the options are wrong, or k6 could not run the archive.
    pub fn archive(&mut self, has_env: bool, fetch: Fetch<'_>) -> Result<Vec<u8>, CompileError> {
        // These calls only validate the options.
        self.refuse_errors()?;
        self.scenarios()?;
        self.segment()?;

        let remote = self.remote_modules_for_k6(fetch)?;
        let entry = &self.bundle.entry;
        let entry =
            self.folders.get(entry).map(|folder| self.original_path(&module_path(folder, entry)));
        let contents = Contents {
            entry: &entry.unwrap_or_default(),
            options: describe::options(&self.options),
            env: if has_env { self.variables.named.clone() } else { BTreeMap::new() },
            files: self.local_files()?,
            remote,
        };
        Ok(contents.pack().map_err(SourceError::Pack)?)
    }

    /// Returns the code of all modules that k6 would fetch, by URL. Refuses imports of packages,
    /// which k6 cannot resolve.
    fn remote_modules_for_k6(
        &mut self,
        fetch: Fetch<'_>,
    ) -> Result<BTreeMap<String, String>, SourceError> {
        let mut remote = self.remote.clone();
        // The specifier is the import as it was written, and the target is the module's name.
        for (specifier, target) in self.bundle.modules.values().flat_map(|module| &module.imports) {
            let is_url = specifier.contains("://");
            let is_built_in = !self.bundle.modules.contains_key(target);
            let is_path = specifier.starts_with('.') || Path::new(specifier).has_root();
            let is_package = !is_built_in && !is_url && !is_path;
            // A package that is not installed throws when it is required, in k6 as well.
            if is_package && !target.starts_with(MISSING) {
                return Err(SourceError::PackageInArchive(specifier.clone()));
            }

            // Hyperscale has this library built in, so bundling did not fetch it, but k6 needs it.
            if is_built_in && is_url && !remote.contains_key(specifier) {
                let archived =
                    self.archive.as_ref().and_then(|archive| archive.fetch(specifier).ok());
                match archived.map_or_else(|| fetch(specifier), Ok) {
                    Ok(code) => {
                        remote.insert(specifier.clone(), code);
                    }
                    Err(error) => self.notices.push(Notice::Warning(format!(
                        "the archive lacks a library that Hyperscale has and k6 does not: {error}"
                    ))),
                }
            }
        }
        Ok(remote)
    }

    /// Returns the sources of the local modules and the files that they open, by absolute path.
    fn local_files(&self) -> Result<BTreeMap<PathBuf, Vec<u8>>, SourceError> {
        let mut files = BTreeMap::new();
        for (name, folder) in &self.folders {
            let path = module_path(folder, name);
            let bytes = match &self.piped_text {
                Some(text) if *name == self.bundle.entry => text.clone().into_bytes(),
                _ => std::fs::read(&path)
                    .map_err(|cause| SourceError::Read { path: name.into(), cause })?,
            };
            files.insert(self.original_path(&path), bytes);
        }

        for (key, path) in &self.inspected.paths {
            if let Some(bytes) = self.inspected.files.get(key) {
                files.insert(self.original_path(path), bytes.clone());
            }
        }
        Ok(files)
    }

    /// Returns the path that a file of an unpacked archive had before it was packed.
    fn original_path(&self, path: &Path) -> PathBuf {
        let archived = self.archive.as_ref().and_then(|it| path.strip_prefix(&it.root).ok());
        archived.map_or_else(|| path.to_owned(), |archived| Path::new("/").join(archived))
    }
}

/// What the user has passed: a script in a file, a script from a pipe, or an archive.
struct Input {
    /// The path of the script, which may be in the unpacked archive.
    entry: PathBuf,
    piped_text: Option<String>,
    archive: Option<Unpacked>,
}

/// A complete bundle, with the results of its init code.
struct Initialized {
    bundled: Bundled,
    variables: Variables,
    inspected: Inspection,
    /// The code of the remote modules, by URL.
    remote: BTreeMap<String, String>,
}

impl Input {
    fn read(path: &Path, piped: Option<Vec<u8>>, settings: &Settings) -> Result<Self, SourceError> {
        let files = &settings.files;
        let is_piped = piped.is_some();
        let bytes = match piped {
            Some(bytes) => bytes,
            None => files
                .read(path)
                .map_err(|cause| SourceError::Read { path: path.to_owned(), cause })?,
        };

        // The flag `--type` overrides the detection by content.
        if settings.text("type").map_or(is_archive(&bytes), |kind| kind == "archive") {
            let archive = Unpacked::new(&bytes)
                .map_err(|cause| SourceError::InvalidArchive { path: path.to_owned(), cause })?;
            return Ok(Self {
                entry: archive.entry.clone(),
                piped_text: None,
                archive: Some(archive),
            });
        }

        // A pipe that has a path, such as /dev/stdin, cannot be read again either.
        let is_pipe = is_piped || !files.is_file(path);
        let piped_text = is_pipe
            .then(|| hyperscale_charset::read_from(bytes.as_slice()))
            .transpose()
            .map_err(|cause| SourceError::Read { path: path.to_owned(), cause })?;
        Ok(Self { entry: path.to_owned(), piped_text, archive: None })
    }

    /// Bundles the script and runs its init code.
    ///
    /// Only running the code shows which modules it requires by computed names, so both steps
    /// repeat until a run asks for no new module. Only the error of that last run counts.
    fn initialize(
        &self,
        settings: &mut Settings,
        fetch: Fetch<'_>,
    ) -> Result<Initialized, CompileError> {
        // The bundle has only compiled code, but `k6 archive` needs the sources.
        let remote = RefCell::new(BTreeMap::new());
        let fetch_and_keep = |url: &str| {
            let code = match &self.archive {
                Some(archive) => archive.fetch(url)?,
                None => fetch(url)?,
            };
            remote.borrow_mut().insert(url.to_owned(), code.clone());
            Ok(code)
        };

        let root = self.archive.as_ref().map(|archive| &archive.root).or(settings.root.as_ref());
        let root = root.cloned();
        let origin = match (&root, &self.piped_text) {
            (Some(root), _) => Origin::Archive(root),
            (None, Some(code)) => Origin::Pipe(code),
            (None, None) => Origin::File,
        };
        let (bundled, variables, inspected) = with_computed_imports(|computed| {
            let mut bundled = bundle(
                &self.entry,
                origin,
                settings.dialect,
                &settings.files,
                &fetch_and_keep,
                computed,
            )
            .map_err(SourceError::Bundle)?;
            // The init code decides on the options and builds the arrays, so it needs the dialect.
            bundled.bundle.dialect = settings.chosen_dialect().unwrap_or_default();

            // These extensions bring or read variables that the script's own code does not show.
            if imports(&bundled.bundle, "k6/x/dotenv") {
                settings.load_dotenv().map_err(SourceError::Dotenv)?;
            }
            if imports(&bundled.bundle, "k6/x/faker") {
                bundled.usage.names.insert("XK6_FAKER_SEED".to_owned());
            }

            let archived =
                self.archive.as_ref().map(|archive| archive.env.clone()).unwrap_or_default();
            let variables =
                Variables::new(archived, &settings.system, &settings.env, &bundled.usage);
            // VUs on a cluster get only some of the variables. The bundle lists the names of the
            // others, so that a VU can report an attempt to read one.
            variables.record_withheld(&mut bundled.bundle, &bundled.usage, settings.is_local);

            // This tells `open()` where the files are. Uploaded files have a size limit.
            let disk = Disk {
                folders: bundled.folders.clone(),
                root: root.clone(),
                files: settings.files.clone(),
                // Local runs, `inspect`, and `archive` limit only the total size of the files.
                is_uploaded: !settings.never_runs && !settings.is_local,
            };
            let values = variables.for_vus(settings.is_local);
            // `inspect` runs the init code. `missing` has the imports that the bundle lacked.
            let (inspected, missing) = inspect(&Rc::new(bundled.bundle.clone()), disk, &values);
            Ok(((bundled, variables, inspected), missing))
        })?;

        Ok(Initialized { bundled, variables, inspected: inspected?, remote: remote.take() })
    }

    /// Returns the options of the archive, or else those that the script has `exported`.
    fn options(&self, exported: Value) -> Result<Values, OptionsError> {
        match (&self.archive, exported) {
            (Some(archive), _) => Ok(archive.options.clone()),
            (None, Value::Object(options)) => Ok(options),
            (None, Value::Null) => Ok(Values::new()),
            (None, other) => Err(OptionsError::NotAnObject(other)),
        }
    }
}

/// Whether any module of a script imports this built-in module.
fn imports(bundle: &Bundle, name: &str) -> bool {
    bundle.modules.values().any(|module| module.imports.values().any(|target| target == name))
}

/// Returns the absolute path of a local module, whose name is relative to the script.
fn module_path(folder: &Path, name: &str) -> PathBuf {
    folder.join(Path::new(name).file_name().unwrap_or_default())
}

/// Whether compiled code has a variable `options`, or a misspelled one, that describes a test.
fn declares_options(code: &str) -> bool {
    [" options = {", " option = {", " Options = {"].iter().any(|declaration| {
        let mut objects =
            code.split(declaration).skip(1).filter_map(|rest| rest.split("};").next());
        objects.any(|object| {
            ["vus:", "stages:", "scenarios:", "thresholds:"].iter().any(|key| object.contains(key))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::standalone_http::no_fetch;

    #[test]
    fn an_absolute_import_in_an_archive_gets_the_archived_module() {
        let folder = tempfile::tempdir().unwrap();
        let module = hyperscale_system::paths::canonicalize(folder.path()).unwrap().join("lib.js");
        let url = url::Url::from_file_path(&module).unwrap();
        let load = |bytes| {
            Loaded::new(Path::new("x.js"), Some(bytes), Settings::default(), &no_fetch).unwrap()
        };

        for specifier in [module.to_str().unwrap(), url.as_str()] {
            std::fs::write(&module, "export default () => 'as archived'").unwrap();
            let code = format!("export {{ default }} from {specifier:?};");
            let archive = load(code.into_bytes()).archive(true, &no_fetch).unwrap();
            std::fs::write(&module, "export default () => 'changed'").unwrap();

            let modules = load(archive).bundle.modules;

            assert!(
                modules.values().any(|module| module.code.contains("as archived")),
                "{specifier}"
            );
        }
    }

    #[test]
    fn an_archive_has_the_modules_of_urls_and_needs_no_network() {
        let library = "https://jslib.k6.io/k6-utils/1.4.0/index.js";
        let code = format!(
            "import '{library}'; import 'https://a.invalid/b%20c.js?d'; export default () => {{}}"
        );
        let load = |bytes, fetch: Fetch<'_>| {
            Loaded::new(Path::new("x.js"), Some(bytes), Settings::default(), fetch).unwrap()
        };
        let fetch = |url: &str| Ok(format!("// {url}"));
        let bytes = load(code.into_bytes(), &fetch).archive(true, &fetch).unwrap();

        let unpacked = load(bytes, &no_fetch);

        assert_eq!(unpacked.bundle.modules.len(), 2);
        assert_eq!(unpacked.archive.unwrap().fetch(library).unwrap(), fetch(library).unwrap());
    }
}
