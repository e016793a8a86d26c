//! Tests uploaded from another machine, with their files and variables.
//!
//! Such a test reads no local file and fetches no module. The init code of its scripts does run,
//! without limits, so the caller must use a process that it can kill and whose environment is
//! empty.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use hyperscale_k6::{
    CompileError, Dialect, FetchError, Files, Loaded, Notice, Settings, SettingsError, Values,
};
use hyperscale_net::TlsConfigError;
use hyperscale_protocol::Registry;
use hyperscale_yaml::{
    Adjustments, CompileOptions, Compiled, Diagnostic, Diagnostics, Location, Severity,
    is_k6_script,
};

use crate::files::read_uploaded;
use crate::{LoadError, compile_file, is_script};

/// Why an uploaded script cannot run.
#[derive(Debug, thiserror::Error)]
enum ScriptError {
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(transparent)]
    Compile(#[from] CompileError),
    #[error(transparent)]
    Certificate(#[from] TlsConfigError),
    /// The text of a [`Notice::Refusal`].
    #[error("{0}")]
    RefusedSetting(String),
}

/// A test with everything that it may read.
#[derive(Debug, Clone, Default)]
pub struct Upload {
    /// Path of the test, to which the paths in it are relative. Without it, the text decides
    /// between `test.yaml` and `script.js`.
    pub name: Option<String>,
    /// A test file or a k6 script.
    pub text: String,
    /// Values of environment variables; empty ones are not set.
    pub variables: BTreeMap<String, String>,
    /// Other files by their paths.
    pub files: BTreeMap<String, Vec<u8>>,
    /// Overrides of the form `PATH=VALUE`.
    pub sets: Vec<String>,
    /// Thresholds to add to a test file.
    pub thresholds: Vec<String>,
    /// The workflows of a test file to run; all if it is empty.
    pub workflows: Vec<String>,
    /// Gives a script the behavior of k6.
    pub is_like_k6: bool,
}

impl Upload {
    /// Whether compiling it only reads its text: no code runs, and no file is unpacked.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.files.is_empty() && !is_script(self.name())
    }

    /// Compiles it. Also returns the names of the variables that it reads, even if it is invalid.
    pub fn compile(
        mut self,
        protocols: Registry,
    ) -> (Result<Compiled, Diagnostics>, BTreeSet<String>) {
        self.variables.retain(|_, value| !value.is_empty());
        let sent_paths: Vec<String> = self.files.keys().cloned().collect();
        let test = (self.name().to_owned(), self.text.clone().into_bytes());
        let contents = std::mem::take(&mut self.files).into_iter().chain([test]);
        let files = match Files::in_memory(protocols, contents) {
            Ok(files) => files,
            Err(error) => return (Err(self.refusal(&error.to_string())), BTreeSet::new()),
        };

        if let Some(set) = self.sets.iter().find(|set| !set.contains('=')) {
            let why = format!("the override `{set}` has no value; write PATH=VALUE");
            (Err(self.refusal(&why)), BTreeSet::new())
        } else if is_script(self.name())
            && !(self.thresholds.is_empty() && self.workflows.is_empty())
        {
            let why = "added thresholds and selected workflows are only for YAML tests";
            (Err(self.refusal(why)), BTreeSet::new())
        } else if hyperscale_locust::is_locustfile(self.name()) {
            let why = "a gate does not run Python; start a locustfile with `hyperscale submit`";
            (Err(self.refusal(why)), BTreeSet::new())
        } else if is_script(self.name()) {
            let names = hyperscale_k6::variable_names(Path::new(self.name()), &files, &no_fetch);
            (self.compile_script(files).map_err(|error| self.refusal(&error.to_string())), names)
        } else {
            self.compile_test_file(&files, &sent_paths)
        }
    }

    fn split_sets(&self) -> Vec<(String, String)> {
        let pairs = self.sets.iter().filter_map(|set| set.split_once('='));
        pairs.map(|(path, value)| (path.to_owned(), value.to_owned())).collect()
    }

    fn name(&self) -> &str {
        match &self.name {
            Some(name) => name,
            None if is_k6_script(self.text.as_bytes()) => "script.js",
            None => "test.yaml",
        }
    }

    /// Compiles a YAML test, and records the names of the variables that the compiler asks for.
    /// `sent_paths` lists the uploaded files, so that the error for a missing file can suggest one.
    fn compile_test_file(
        &self,
        files: &Files,
        sent_paths: &[String],
    ) -> (Result<Compiled, Diagnostics>, BTreeSet<String>) {
        let folder = Path::new(self.name()).parent().unwrap_or(Path::new(""));
        // The gate lists these names in its response when a client has the test checked.
        let requested = RefCell::new(BTreeSet::new());
        let environment = &|name: &str| {
            requested.borrow_mut().insert(name.to_owned());
            self.variables.get(name).cloned()
        };
        let read_file = &|path: &str, bytes_max: usize| {
            read_uploaded(files, sent_paths, folder, path, bytes_max).map_err(Into::into)
        };

        let options = CompileOptions {
            protocols: files.protocols,
            name: self.name(),
            sets: &self.split_sets(),
            environment,
            read_file,
            read_script: &|path| {
                hyperscale_k6::compile_step_script(
                    &folder.join(path),
                    files,
                    environment,
                    &no_fetch,
                )
                .map_err(Into::into)
            },
        };

        let adjustments = Adjustments {
            thresholds: &self.thresholds,
            workflows: &self.workflows,
            ..Adjustments::default()
        };
        let mut compiled = compile_file(self.text.as_bytes(), &options, adjustments).map_err(
            |error| match error {
                LoadError::Invalid(errors) => errors,
                LoadError::Certificate(cause) => self.refusal(&cause.to_string()),
            },
        );
        self.move_foreign_locations(match &mut compiled {
            Ok(compiled) => &mut compiled.warnings,
            Err(errors) => &mut errors.items,
        });
        (compiled, requested.take())
    }

    /// Moves locations in other files into the messages, because clients mark every location in the
    /// text of the test itself.
    fn move_foreign_locations(&self, diagnostics: &mut [Diagnostic]) {
        for diagnostic in diagnostics {
            let foreign = diagnostic.location.take_if(|location| location.file != self.name());
            if let Some(Location { file, line, column, .. }) = foreign {
                diagnostic.message = format!("{file}:{line}:{column}: {}", diagnostic.message);
            }
        }
    }

    /// Compiles a k6 script, and turns the notices about its settings into warnings.
    fn compile_script(&self, files: Files) -> Result<Compiled, ScriptError> {
        let settings = self.script_settings(files)?;
        let loaded = Loaded::new(Path::new(self.name()), None, settings, &no_fetch)?;
        let (mut compiled, script) = hyperscale_k6::compile(loaded, &self.split_sets())?;
        hyperscale_net::check_client_certificate(&compiled.plan.net.tls, &compiled.secrets)?;

        for notice in &script.notices {
            match notice {
                // Only a script that must behave as in k6 is stopped by a refused setting.
                Notice::Refusal(text) if script.dialect() == Dialect::K6 => {
                    return Err(ScriptError::RefusedSetting(text.clone()));
                }
                Notice::Error(text) | Notice::Refusal(text) | Notice::Warning(text) => {
                    compiled.warnings.push(self.diagnostic(Severity::Warning, text));
                }
            }
        }

        if script.has_summary() {
            let text =
                "`handleSummary()` is not called; to get its output, use `hyperscale submit`";
            compiled.warnings.push(self.diagnostic(Severity::Warning, text));
        }
        Ok(compiled)
    }

    fn script_settings(&self, files: Files) -> Result<Settings, SettingsError> {
        let pairs = self.variables.iter().map(|(name, value)| format!("{name}={value}"));
        // Pass variables as `-e`, so that none becomes a k6 setting: some of those name files.
        // Force the type, because an archive would be unpacked on the disk.
        let flags = Values::from_iter([
            ("env".to_owned(), pairs.collect()),
            ("type".to_owned(), "js".into()),
        ]);

        let shares_environment = false;
        let mut settings = Settings::new(
            Dialect::Own,
            files.protocols,
            flags,
            BTreeMap::new(),
            shares_environment,
        )?;
        settings.files = files;
        settings.is_like_k6 = self.is_like_k6;
        Ok(settings)
    }

    fn refusal(&self, text: &str) -> Diagnostics {
        Diagnostics { items: vec![self.diagnostic(Severity::Error, text)], more: 0 }
    }

    /// The first line of a text is the message; others, such as a stack, are notes.
    fn diagnostic(&self, severity: Severity, text: &str) -> Diagnostic {
        let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let first = lines.next().unwrap_or_default();
        // A leading position becomes the location, and is not repeated in the message.
        let message = match first.split_once(": ") {
            Some((start, rest)) if !start.contains(' ') && self.location(start).is_some() => rest,
            _ => first,
        };
        Diagnostic {
            severity,
            message: message.to_owned(),
            location: text.split([' ', '\n', '(', ')']).find_map(|word| self.location(word)),
            notes: lines.map(Into::into).collect(),
            link: None,
        }
    }

    /// Parses a position such as `script.js:3:14`, if it is in the test's own text.
    fn location(&self, word: &str) -> Option<Location> {
        let file = Path::new(self.name()).file_name()?.to_str()?;
        let mut numbers = word.strip_prefix(file)?.strip_prefix(':')?.split(':').map(str::parse);
        let line: u32 = numbers.next()?.ok()?;
        let column: u32 = numbers.next()?.ok()?;

        // The position has no end, so the location extends to the next whitespace.
        let text = self.text.lines().nth(line.checked_sub(1)? as usize)?;
        let rest = text.chars().skip(column.checked_sub(1)? as usize);
        let width = u32::try_from(rest.take_while(|c| !c.is_whitespace()).count()).ok()?;
        Some(Location { file: file.to_owned(), line, column, width, text: text.to_owned() })
    }
}

fn no_fetch(url: &str) -> Result<String, FetchError> {
    Err(FetchError::OnGate { url: url.to_owned() })
}

#[cfg(test)]
mod tests;
