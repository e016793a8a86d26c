//! Reads a YAML test, and passes it to the compiler with the overrides of the command line.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use hyperscale_loader::{Changes, LoadError, Purpose};
use hyperscale_runner::exit::Failure;
use hyperscale_yaml::{Adjustments, Compiled, Diagnostics, FileRole, url_without_scheme};

use crate::flags::load::LoadArgs;

/// Read limit. It exceeds the compiler's size limit, so that the compiler reports oversized files.
const FILE_BYTES_READ: u64 = 2 << 20;

/// The variable through which the compiler reads the credentials of a URL as a secret.
pub(super) const AUTH_VARIABLE: &str = "BASIC_AUTH";

/// Whether a file has an object of k6-operator, and is not a test that merely sends one. This must
/// not depend on valid YAML, so that a template gets the error of a manifest.
pub(crate) fn is_test_run(text: &[u8]) -> bool {
    let text = hyperscale_charset::decode_lossy(text).with_line_feeds();
    let has_line = |start: &str| {
        text.lines().any(|line| {
            let line = line.trim_start_matches([' ', '-', '{']);
            line.replace(['"', '\'', ' '], "").starts_with(start)
        })
    };
    has_line("apiVersion:k6.io/") && !has_line("workflows:")
}

/// Standard input is kept, because `run` looks at a test before it chooses how to compile it.
fn read_standard_input(text: &mut Vec<u8>) -> std::io::Result<usize> {
    static INPUT: OnceLock<Vec<u8>> = OnceLock::new();

    if INPUT.get().is_none() {
        hyperscale_system::files::note_input("/dev/stdin");
        std::io::stdin().take(FILE_BYTES_READ).read_to_end(text)?;
    }
    *text = INPUT.get_or_init(|| std::mem::take(text)).clone();
    Ok(text.len())
}

/// A test file, or standard input.
pub(crate) struct TestFile {
    name: String,
    pub(crate) text: Vec<u8>,
    /// The directory of its data files.
    directory: PathBuf,
    /// The value of [`AUTH_VARIABLE`], for a test that is generated from a URL.
    pub(super) auth_token: Option<String>,
    /// The data files of a generated test, with their paths.
    pub(super) generated_files: Vec<(String, Vec<u8>)>,
}

impl TestFile {
    pub(super) fn of_text(text: &str, name: &str, directory: &Path) -> Self {
        Self {
            name: name.to_owned(),
            text: text.into(),
            directory: directory.to_owned(),
            auth_token: None,
            generated_files: Vec::new(),
        }
    }

    /// Reads a file; `-` is standard input.
    pub(crate) fn read(source: &str) -> Result<Self, Failure> {
        let mut text = Vec::new();
        let (name, directory, read) = if source == "-" {
            ("standard input", Path::new("."), read_standard_input(&mut text))
        } else {
            let read = hyperscale_system::files::open_input(source)
                .and_then(|file| file.take(FILE_BYTES_READ).read_to_end(&mut text));
            (source, Path::new(source).parent().unwrap_or(Path::new(".")), read)
        };

        read.map_err(|error| {
            let hint = match (error.kind(), url_without_scheme(source)) {
                (std::io::ErrorKind::NotFound, Some(url)) => format!("; for the URL write {url}"),
                (std::io::ErrorKind::NotFound, None) => {
                    "; for a URL write http://…, for a new test file `hyperscale new test.yaml`"
                        .to_owned()
                }
                _ => String::new(),
            };
            let message = format!("cannot read the test file {name}: {error}{hint}");
            Failure::invalid(message)
        })?;
        Ok(Self { text, ..Self::of_text("", name, directory) })
    }

    /// Returns all of a file that may be larger than a test file can be.
    pub(super) fn read_whole(&self, source: &str, bytes_max: usize) -> Result<Vec<u8>, Failure> {
        if (self.text.len() as u64) < FILE_BYTES_READ {
            return Ok(self.text.clone());
        }

        // A pipe cannot be read again.
        let path = Path::new(source);
        if source == "-" || !path.is_file() {
            let limit = FILE_BYTES_READ >> 20;
            return Err(Failure::invalid(format!(
                "{} has more than {limit} MiB; save it in a file",
                self.name
            )));
        }
        if path.metadata().is_ok_and(|metadata| metadata.len() > bytes_max as u64) {
            return Err(Failure::invalid(format!(
                "{source} has more than {} MiB",
                bytes_max >> 20
            )));
        }
        std::fs::read(path).map_err(|error| Failure::cannot_read(path, &error))
    }

    /// Returns whether the file is a test, a library for other tests, or YAML of another tool.
    pub(crate) fn role(&self, environment: Option<&str>) -> FileRole {
        hyperscale_loader::file_role(&self.text, &self.name, &self.directory, environment)
    }

    pub(super) fn compile(&self, sets: &[String], args: &LoadArgs) -> Result<Compiled, Failure> {
        self.compile_with(sets, args, file_errors)
    }

    /// Compiles the file with the `PATH=VALUE` overrides in `sets`, and with the flags that add
    /// thresholds or select workflows. `to_failure` formats the errors of the compiler.
    pub(super) fn compile_with(
        &self,
        sets: &[String],
        args: &LoadArgs,
        to_failure: fn(&Diagnostics) -> Failure,
    ) -> Result<Compiled, Failure> {
        let sets = split_overrides(sets)?;
        let thresholds = args.added_thresholds();
        let token = self.auth_token.iter().map(|token| (AUTH_VARIABLE.to_owned(), token.clone()));
        let variables: Vec<_> = token.chain(args.variables.iter().cloned()).collect();
        let changes = Changes {
            sets: &sets,
            variables: &variables,
            files: &self.generated_files,
            adjustments: Adjustments {
                thresholds: &thresholds,
                replaces_thresholds: args.smoke,
                workflows: &args.adjust.workflows,
                may_lack_secrets: args.purpose == Purpose::Check,
                public: &args.script.behavior.not_secret,
            },
        };

        let Self { text, name, directory, .. } = self;
        hyperscale_loader::changed_test_file(
            text,
            name,
            directory,
            hyperscale_protocols::ALL,
            changes,
        )
        .map_err(|error| match &error {
            LoadError::Invalid(errors) => to_failure(errors),
            LoadError::Certificate(_) => {
                Failure::invalid(format!("the test is invalid\n\n{error}"))
            }
        })
    }
}

fn split_overrides(sets: &[String]) -> Result<Vec<(String, String)>, Failure> {
    let split = |set: &String| match set.split_once('=') {
        Some((path, value)) => Ok((path.to_owned(), value.to_owned())),
        None => Err(Failure::invalid(format!("--set `{set}` has no value; write path=value"))),
    };
    sets.iter().map(split).collect()
}

fn file_errors(errors: &Diagnostics) -> Failure {
    Failure::invalid(format!("the test is invalid\n\n{errors}"))
}
