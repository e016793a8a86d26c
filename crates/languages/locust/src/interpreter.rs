//! Finds the Python of this machine. Any will do: `install.py` changes to one that has Locust.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Returns whether this machine has the Python that it would start, or uv to get one. This starts
/// no process, so a worker can ask while it runs load.
#[must_use]
pub fn has_interpreter() -> bool {
    Locations::from_environment().has_interpreter()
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

fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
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

#[cfg(test)]
mod tests {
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
    fn a_configured_interpreter_is_the_only_one_that_counts() {
        assert!(is_found("python3.12", 0o755, Some("python3.12")));
        assert!(!is_found("python3", 0o755, Some("python3.12")));
        assert!(!is_found("python3", 0o755, Some("/nonexistent/python")));
    }
}
