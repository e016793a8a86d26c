//! Loads a script: its code, its files, and its options from all sources.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use hyperscale_script::Bundle;
use serde_json::{Value, json};

use crate::archive::{Contents, Unpacked, is_archive};
use crate::bundle::{ComputedImports, Fetch, MISSING, bundle};
use crate::environment::Variables;
use crate::inspect::{Disk, Inspection, inspect};
use crate::scenario::{Scenario, scenarios};
use crate::segment::Segment;
use crate::settings::{Notice, Settings};
use crate::table::{Scope, Values};
use crate::{describe, requirements, scenario};

/// Maximum number of computed `require()` names. Each can cost another run of the init code.
const COMPUTED_MAX: usize = 200;

/// An error in loading or compiling a script.
#[derive(Debug, thiserror::Error)]
pub enum CompileError {
    /// It or one of its imports is missing, or has a syntax error.
    #[error("{0}")]
    Unreadable(String),
    /// Its init code throws.
    #[error("{0}")]
    Code(String),
    /// The init code called `exec.test.abort()`.
    #[error("{0}")]
    Aborted(String),
    /// It exports no function at all.
    #[error("{0}")]
    Empty(String),
    /// Its options are invalid.
    #[error("{0}")]
    Options(String),
}

impl From<String> for CompileError {
    fn from(why: String) -> Self {
        Self::Options(why)
    }
}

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
    pub(crate) of_script: Values,
    /// The script's text, if it is not in a file.
    text: Option<String>,
    /// The folder of each module that is a file.
    folders: BTreeMap<String, PathBuf>,
    /// Modules by URL.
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
        settings: Settings,
        fetch: Fetch<'_>,
    ) -> Result<Self, CompileError> {
        let unreadable = |what: &str, error: std::io::Error| {
            CompileError::Unreadable(format!("{}: {what}{error}", path.display()))
        };
        let is_piped = piped.is_some();
        let files = &settings.files;
        let bytes = piped.map_or_else(|| files.read(path), Ok).map_err(|it| unreadable("", it))?;
        let is_packed = settings.text("type").map_or(is_archive(&bytes), |it| it == "archive");
        let archive = is_packed.then(|| Unpacked::new(&bytes)).transpose();
        let archive = archive.map_err(|error| unreadable("invalid archive: ", error))?;
        // A pipe that has a path, such as /dev/stdin, cannot be read again.
        let text = (!is_packed && (is_piped || !files.is_file(path)))
            .then(|| String::from_utf8_lossy(&bytes).into_owned());
        let entry = archive.as_ref().map_or(path, |archive| &archive.entry);

        let remote = RefCell::new(BTreeMap::new());
        let recording = |url: &str| {
            let code = archive.as_ref().map_or_else(|| fetch(url), |it| it.fetch(url))?;
            remote.borrow_mut().insert(url.to_owned(), code.clone());
            Ok(code)
        };
        // Only running the init code shows which modules it requires by computed names.
        let mut computed = ComputedImports::new();
        let (bundled, variables, mut inspected) = loop {
            let mut bundled = bundle(entry, text.as_deref(), files, &recording, &computed)
                .map_err(CompileError::Unreadable)?;
            let packed = archive.as_ref().map(|it| it.env.clone()).unwrap_or_default();
            let variables = Variables::of(&settings, &bundled.usage, packed);
            variables.guard(&mut bundled.bundle, &bundled.usage, settings.is_local);
            let root = archive.as_ref().map(|archive| archive.root.clone());
            let disk = Disk {
                folders: bundled.folders.clone(),
                root,
                files: files.clone(),
                is_uploaded: !settings.never_runs,
            };
            let values = variables.for_vus(settings.is_local);
            let (inspected, lacking) = inspect(&Rc::new(bundled.bundle.clone()), disk, &values);
            if lacking.is_subset(&computed) {
                break (bundled, variables, inspected?);
            }
            computed.extend(lacking);
            if computed.len() > COMPUTED_MAX {
                let why = format!(
                    "the script requires more than {COMPUTED_MAX} modules by computed names"
                );
                return Err(CompileError::Unreadable(why));
            }
        };

        let mut notices = settings.notices(|name| bundled.usage.names.contains(name));
        let exported = match (&archive, inspected.options.take()) {
            (Some(archive), _) => archive.options.clone(),
            (None, Value::Object(options)) => options,
            (None, Value::Null) => Values::new(),
            (None, other) => return Err(format!("`options` must be an object, not {other}").into()),
        };
        let mut warn = |text: &str| notices.push(Notice::Warning(text.to_owned()));
        let code = bundled.bundle.modules.get(&bundled.bundle.entry).map(|entry| &entry.code);
        if exported.is_empty() && code.is_some_and(|code| declares_options(code)) {
            warn("`options` is not exported and has no effect; write `export const options`");
        }
        let of_script = settings.known(exported, "the script", &[Scope::Script], &mut notices);
        let mut options = settings.options(&of_script, &mut notices);
        if let Some(selection) = settings.selection() {
            let warnings = selection.apply(&mut options).map_err(|error| error.to_string())?;
            notices.extend(warnings.into_iter().map(Notice::Warning));
        }

        let name = entry.file_stem().map_or("script".into(), |it| it.to_string_lossy().into());
        Ok(Self {
            notices,
            settings,
            name,
            bundle: bundled.bundle,
            inspected,
            variables,
            options,
            of_script,
            text,
            folders: bundled.folders,
            remote: remote.into_inner(),
            archive,
        })
    }

    /// The scenarios of the whole test, each with a function that the script exports.
    pub(crate) fn scenarios(&self) -> Result<Vec<Scenario>, CompileError> {
        let (all, functions) = (scenarios(&self.options)?, &self.inspected.functions);
        let Some(Scenario { name, function, .. }) =
            all.iter().find(|scenario| !functions.contains(&scenario.function))
        else {
            return Ok(all);
        };
        let start = match function.as_str() {
            "default" => "export default function ()".to_owned(),
            name => format!("export function {name}()"),
        };
        let why = format!(
            "scenario {name}: the script exports no function `{function}`; write `{start} {{ … }}`"
        );
        Err(if functions.is_empty() { CompileError::Empty(why) } else { why.into() })
    }

    /// The option `handleSummaryTimeout`, which `exec.test.options` of k6 1.2 does not have.
    pub(crate) fn summary_timeout(&self) -> Result<Option<Duration>, String> {
        const KEY: &str = "handleSummaryTimeout";
        let given = self.settings.get(KEY).or_else(|| self.of_script.get(KEY));
        given.map(crate::duration::time).transpose().map_err(|why| format!("{KEY}: {why}"))
    }

    /// The script's own options, as `k6 inspect` prints them.
    #[must_use]
    pub fn described(&self) -> Values {
        describe::options(&self.of_script)
    }

    /// The options from all sources with their scenarios, `totalDuration` and `maxVUs`.
    ///
    /// # Errors
    ///
    /// If the options are wrong.
    pub fn requirements(&self) -> Result<Values, CompileError> {
        let scenarios = scenario::part(self.scenarios()?, Segment::of(&self.options)?.as_ref());
        let (duration, vus) = requirements::of(&scenarios);
        let mut options = self.options.clone();
        options.insert("scenarios".to_owned(), Value::Object(scenario::derived(&self.options)));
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
        self.scenarios()?;
        Segment::of(&self.options)?;
        let unreadable = CompileError::Unreadable;
        if self.archive.is_some() {
            return Err(unreadable("it is an archive already".to_owned()));
        }
        let mut remote = self.remote.clone();
        for (want, name) in self.bundle.modules.values().flat_map(|module| &module.imports) {
            let is_url = want.contains("://");
            match self.bundle.modules.contains_key(name) {
                true if name.starts_with(MISSING) => {}
                true if !is_url && !want.starts_with(['.', '/']) => {
                    return Err(unreadable(format!(
                        "an archive cannot contain the package {want:?}; bundle the script first"
                    )));
                }
                false if is_url && !remote.contains_key(want) => match fetch(want) {
                    Ok(code) => drop(remote.insert(want.clone(), code)),
                    Err(why) => self.notices.push(Notice::Warning(format!(
                        "the archive lacks a library that Hyperscale has and k6 does not: {why}"
                    ))),
                },
                true | false => {}
            }
        }
        let (mut files, mut entry) = (BTreeMap::new(), PathBuf::new());
        for (name, folder) in &self.folders {
            let path = folder.join(Path::new(name).file_name().unwrap_or_default());
            let is_entry = *name == self.bundle.entry;
            let bytes = match self.text.clone().filter(|_| is_entry) {
                Some(text) => text.into_bytes(),
                None => std::fs::read(&path).map_err(|it| unreadable(format!("{name}: {it}")))?,
            };
            if is_entry {
                entry.clone_from(&path);
            }
            files.insert(path, bytes);
        }
        for (name, path) in &self.inspected.paths {
            files.extend(self.inspected.files.get(name).map(|bytes| (path.clone(), bytes.clone())));
        }
        let env = if has_env { self.variables.named.clone() } else { BTreeMap::new() };
        let options = describe::options(&self.options);
        let contents = Contents { entry: &entry, options, env, files, remote };
        contents.pack().map_err(|error| unreadable(format!("cannot pack it: {error}")))
    }
}

/// Whether compiled code has a variable `options` that describes a load.
fn declares_options(code: &str) -> bool {
    code.split(" options = {").skip(1).filter_map(|rest| rest.split("};").next()).any(|options| {
        ["vus:", "stages:", "scenarios:", "thresholds:"].iter().any(|key| options.contains(key))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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

        let unpacked = load(bytes, &|_| Err("no network here".to_owned()));

        assert_eq!(unpacked.bundle.modules.len(), 2);
        assert_eq!(unpacked.archive.unwrap().fetch(library), fetch(library));
    }
}
