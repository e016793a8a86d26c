//! Compiles tests with the files and variables of this machine, or with those of an [`Upload`]. It
//! knows no flags, so any front end can use it.
//!
//! The compiler of YAML test files does no I/O and knows no JavaScript. [`test_file`] connects it
//! to the disk, the environment and the k6 bundler, and [`Upload::compile`] does the same with
//! uploaded files.

mod files;
mod upload;

use std::path::Path;

use hyperscale_k6::Files;
use hyperscale_net::TlsConfigError;
use hyperscale_protocol::Registry;
use hyperscale_yaml::{
    Adjustments, CompileOptions, Compiled, Diagnostics, FileRole, compile_adjusted,
};
pub use upload::Upload;

/// Whether an argument names a script, or an archive with one.
pub fn is_script(source: &str) -> bool {
    let kind = Path::new(source).extension().and_then(|extension| extension.to_str());
    matches!(kind, Some("js" | "ts" | "mjs" | "cjs" | "mts" | "tar"))
}

/// Why a test file cannot run.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The file or an override is invalid.
    #[error("{0}")]
    Invalid(Diagnostics),
    /// Its client certificate cannot be used.
    #[error("error: {0}")]
    Certificate(TlsConfigError),
}

/// Why a test file is compiled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Purpose {
    /// It will run.
    #[default]
    Run,
    /// It is only checked, perhaps on a machine without its secrets.
    Check,
}

/// Everything that a command line changes in a test file.
#[derive(Clone, Copy, Default)]
pub struct Changes<'a> {
    /// Overrides of single values, as paths and values.
    pub sets: &'a [(String, String)],
    /// The names and values of environment variables that override those of this process.
    pub variables: &'a [(String, String)],
    /// The paths and contents of files that are not on the disk, for a generated test.
    pub files: &'a [(String, Vec<u8>)],
    /// Added thresholds and selected workflows.
    pub adjustments: Adjustments<'a>,
}

/// Compiles the text of a test file. Its data files and scripts are relative to `directory`.
///
/// # Errors
///
/// If the test is invalid, or a file that it names cannot be read.
pub fn test_file(
    text: &[u8],
    name: &str,
    directory: &Path,
    sets: &[(String, String)],
    protocols: Registry,
    purpose: Purpose,
) -> Result<Compiled, LoadError> {
    let may_lack_secrets = purpose == Purpose::Check;
    let adjustments = Adjustments { may_lack_secrets, ..Adjustments::default() };
    changed_test_file(
        text,
        name,
        directory,
        protocols,
        Changes { sets, adjustments, ..Changes::default() },
    )
}

/// Like [`test_file`], with more changes than overrides.
///
/// # Errors
///
/// If the test or a change is invalid, or a file that the test names cannot be read.
pub fn changed_test_file(
    text: &[u8],
    name: &str,
    directory: &Path,
    protocols: Registry,
    changes: Changes<'_>,
) -> Result<Compiled, LoadError> {
    let Changes { sets, variables, files: generated, adjustments } = changes;
    let read_file = |path: &str, bytes_max| match generated.iter().find(|(known, _)| known == path)
    {
        Some((_, bytes)) => Ok(bytes.clone()),
        None => files::read_local(directory, path, bytes_max).map_err(Into::into),
    };
    // A test that is generated from a URL reads the credentials of that URL through a variable, so
    // that they become a secret.
    let environment = &|name: &str| match variables.iter().rfind(|(known, _)| known == name) {
        Some((_, value)) => Some(value.clone()),
        None => std::env::var(name).ok(),
    };

    let options = CompileOptions {
        protocols,
        name,
        sets,
        environment,
        read_file: &read_file,
        // This bundles the file of a `script` step, downloads the modules that it imports by URL,
        // and runs its init code.
        read_script: &|path| {
            let files = Files::local(protocols);
            hyperscale_k6::compile_step_script(
                &directory.join(path),
                &files,
                environment,
                &hyperscale_k6::fetch,
            )
            .map_err(Into::into)
        },
    };

    let compiled = compile_adjusted(text, &options, adjustments).map_err(LoadError::Invalid)?;
    // The key of a certificate may be among the missing secrets. A test that is only checked may
    // lack secrets, which are then empty.
    if adjustments.may_lack_secrets && compiled.secrets.0.values().any(String::is_empty) {
        return Ok(compiled);
    }
    with_valid_certificate(compiled)
}

/// Returns whether a file in `directory` is a test in the chosen `environment`.
pub fn file_role(text: &[u8], name: &str, directory: &Path, environment: Option<&str>) -> FileRole {
    let read_file =
        |path: &str, bytes_max| files::read_local(directory, path, bytes_max).map_err(Into::into);
    hyperscale_yaml::file_role(text, name, environment, &read_file)
}

fn compile_file(
    text: &[u8],
    options: &CompileOptions<'_>,
    adjustments: Adjustments<'_>,
) -> Result<Compiled, LoadError> {
    with_valid_certificate(
        compile_adjusted(text, options, adjustments).map_err(LoadError::Invalid)?,
    )
}

fn with_valid_certificate(compiled: Compiled) -> Result<Compiled, LoadError> {
    hyperscale_net::check_client_certificate(&compiled.plan.net.tls, &compiled.secrets)
        .map_err(LoadError::Certificate)?;
    Ok(compiled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_known_by_their_names() {
        assert!(is_script("a/b.test.js") && is_script("load.ts"));
        assert!(!is_script("test.yaml") && !is_script("http://host/app.js/x") && !is_script("-"));
    }
}
