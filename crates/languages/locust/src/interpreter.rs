//! Finds the Python of this machine. Any will do: `install.py` changes to one that has Locust.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use hyperscale_system::files::is_executable;

/// Exits with 0 if `install.py` would find Locust, or a tool with which to install it.
const FINDS_LOCUST: &str = "\
import os, sys
from importlib.util import find_spec
from shutil import which
commands = filter(None, (which('locust', path=it) for it in os.get_exec_path()))
has_command = any(open(it, 'rb').read(2) == b'#!' for it in commands)
sys.exit(not (any(map(find_spec, ['locust', 'ensurepip', 'uv'])) or which('uv') or has_command))";

/// The reason why this machine cannot run locustfiles.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum InterpreterError {
    #[error(
        "a locustfile needs Python, but there is no `python3` on the PATH; install Python or uv"
    )]
    Missing,
    #[error("cannot start Python ({interpreter}): {cause}")]
    Start { interpreter: PathBuf, cause: std::io::Error },
    #[error(
        "Python ({0}) has no Locust, and cannot install it; install Locust, uv, or python3-venv"
    )]
    NoLocust(PathBuf),
}

/// Starts the `chosen` interpreter, or else the default one, to check that it can get Locust.
///
/// # Errors
///
/// If Python does not start, or has neither Locust nor an installer.
pub fn check_interpreter(chosen: Option<&Path>) -> Result<(), InterpreterError> {
    let locations = Locations::from_environment();
    let Some(interpreter) = chosen.map(Path::to_owned).or_else(|| locations.interpreter()) else {
        // uv provides both Python and Locust.
        return locations.find_on_path("uv").map(drop).ok_or(InterpreterError::Missing);
    };

    let checked =
        Command::new(&interpreter).args(["-c", FINDS_LOCUST]).stdin(Stdio::null()).output();
    match checked {
        Ok(output) if output.status.success() => Ok(()),
        Ok(_) => Err(InterpreterError::NoLocust(interpreter)),
        Err(cause) => Err(InterpreterError::Start { interpreter, cause }),
    }
}

/// Returns whether this machine has the Python that it would start, or uv to get one. This starts
/// no process, so a worker can ask while it runs load. A Python on Windows does not count.
#[must_use]
pub fn has_interpreter() -> bool {
    crate::check_system().is_ok() && Locations::from_environment().has_interpreter()
}

/// Returns the interpreter to start. If uv has to provide it, that can take a download.
pub(crate) fn find_interpreter() -> Option<PathBuf> {
    let locations = Locations::from_environment();
    locations.interpreter().or_else(|| interpreter_from_uv(&locations.find_on_path("uv")?))
}

/// The places in which the environment says to look for Python.
struct Locations {
    /// The user's choice. If it is missing, no other interpreter is tried.
    configured: Option<PathBuf>,
    search_path: Vec<PathBuf>,
}

impl Locations {
    fn from_environment() -> Self {
        Self {
            configured: path_variable("HYPERSCALE_PYTHON")
                .or_else(|| Some(path_variable("VIRTUAL_ENV")?.join("bin/python"))),
            search_path: path_variable("PATH").iter().flat_map(std::env::split_paths).collect(),
        }
    }

    fn interpreter(&self) -> Option<PathBuf> {
        self.configured.clone().or_else(|| self.find_on_path("python3"))
    }

    fn has_interpreter(&self) -> bool {
        match self.interpreter() {
            // The operating system looks for a bare name, such as `python3.12`, on the PATH.
            Some(name) if name.components().count() == 1 => self.find_on_path(name).is_some(),
            Some(path) => is_executable(&path),
            None => self.find_on_path("uv").is_some(),
        }
    }

    fn find_on_path(&self, program: impl AsRef<Path>) -> Option<PathBuf> {
        self.search_path.iter().map(|folder| folder.join(&program)).find(|path| is_executable(path))
    }
}

fn path_variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn interpreter_from_uv(uv: &Path) -> Option<PathBuf> {
    let mut uv = Command::new(uv);
    uv.args(["run", "--no-project", "python", "-c", "import sys; print(sys.executable)"]);
    let output = uv.stderr(Stdio::inherit()).output().ok()?;
    if !output.status.success() {
        return None;
    }
    Some(PathBuf::from(String::from_utf8_lossy(&output.stdout).trim()))
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    /// Whether Python is found if the PATH has only one file.
    fn is_found(file: &str, mode: u32, configured: Option<&str>) -> bool {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(file);
        std::fs::write(&path, "").unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();

        let search_path = vec![folder.path().to_owned()];
        Locations { configured: configured.map(PathBuf::from), search_path }.has_interpreter()
    }

    #[test]
    fn an_executable_python_or_uv_on_the_path_counts() {
        assert!(is_found("python3", 0o755, None));
        assert!(is_found("uv", 0o755, None));
        assert!(!is_found("python3", 0o644, None));
        assert!(!is_found("perl", 0o755, None));
    }

    #[test]
    fn a_missing_interpreter_and_one_without_locust_have_different_errors() {
        let missing = check_interpreter(Some(Path::new("/nonexistent/python")));
        let unfit = check_interpreter(Some(Path::new("false")));

        assert!(matches!(missing, Err(InterpreterError::Start { .. })), "{missing:?}");
        assert!(matches!(unfit, Err(InterpreterError::NoLocust(_))), "{unfit:?}");
    }

    #[test]
    fn a_configured_interpreter_is_the_only_one_that_counts() {
        assert!(is_found("python3.12", 0o755, Some("python3.12")));
        assert!(!is_found("python3", 0o755, Some("python3.12")));
        assert!(!is_found("python3", 0o755, Some("/nonexistent/python")));
    }
}
