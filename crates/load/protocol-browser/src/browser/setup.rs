//! Installs and starts the driver, which is the Node.js program that controls Chromium.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::rc::Rc;

use hyperscale_protocol::process::{HandshakeError, Process, spawn};
use hyperscale_system::{UnixOnly, is_root, paths, require_unix};
use serde::{Deserialize, Serialize};

use crate::browser::cpu::TrackedDriver;

/// The npm packages of the driver. Neither has dependencies, so these versions pin everything.
const PACKAGES: [&str; 2] = ["playwright-core@1.66.1", "web-vitals@6.2.3"];
const SETUP_FILE: &str = "setup.json";
const SETUP_HINT: &str = "run `hyperscale browser setup` on each machine that sends this load";
/// The source files of the driver, with the entry point first.
const DRIVER_FILES: [(&str, &[u8]); 9] = [
    ("main.cjs", include_bytes!("driver/main.cjs")),
    ("events.cjs", include_bytes!("driver/events.cjs")),
    ("requests.cjs", include_bytes!("driver/requests.cjs")),
    ("tags.cjs", include_bytes!("driver/tags.cjs")),
    ("failure.cjs", include_bytes!("driver/failure.cjs")),
    ("meter.cjs", include_bytes!("driver/meter.cjs")),
    ("remote.cjs", include_bytes!("driver/remote.cjs")),
    ("step.cjs", include_bytes!("driver/step.cjs")),
    ("visit.cjs", include_bytes!("driver/visit.cjs")),
];

/// A running driver, whose CPU usage is measured.
pub(crate) type Driver = Process<TrackedDriver>;

/// The browser configuration of this machine. Its file is also the operator's consent to run
/// browsers.
#[derive(Debug, Serialize, Deserialize)]
pub struct Setup {
    /// The directory of the npm packages.
    pub directory: PathBuf,
    /// The browser, unless Playwright has installed its own.
    pub executable: Option<PathBuf>,
    /// Whether Chromium's sandbox works here.
    pub sandbox: bool,
    /// The version of the browser when it was set up.
    pub version: String,
    /// The installed packages. If they differ from [`PACKAGES`], the setup is outdated.
    packages: Vec<String>,
}

impl Setup {
    /// Checks that browsers can be set up on this operating system.
    ///
    /// # Errors
    /// On Windows.
    pub fn check_system() -> Result<(), UnixOnly> {
        require_unix("browser tests")
    }

    /// Returns whether this machine has a valid setup.
    #[must_use]
    pub fn exists() -> bool {
        Self::read().is_ok()
    }

    /// Reads the setup of this machine.
    ///
    /// # Errors
    /// If there is none, or it is outdated. The message names the command that helps.
    pub fn read() -> Result<Self, SetupError> {
        let directory = setup_directory()?;
        let path = directory.join(SETUP_FILE);
        let saved =
            std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Self>(&bytes)?));
        match saved {
            Ok(setup) if setup.packages == PACKAGES => Ok(Self { directory, ..setup }),
            Ok(_) => Err(SetupError::Outdated),
            Err(cause) => Err(SetupError::NotSetUp { path, cause }),
        }
    }

    fn node_command(&self, program: &Path) -> Command {
        let mut command = Command::new("node");
        command.arg(program).env("PLAYWRIGHT_BROWSERS_PATH", self.directory.join("browsers"));
        command
    }

    fn download_chromium(&self) -> Result<(), SetupError> {
        let mut playwright =
            self.node_command(&self.directory.join("node_modules/playwright-core/cli.js"));
        playwright.args(["install", "--only-shell", "chromium"]);
        run_installer(&mut playwright).map_err(|cause| SetupError::Download(Box::new(cause)))
    }

    /// Starts the browser, and returns its version.
    async fn probe_version(&self) -> Result<String, SetupError> {
        #[derive(Deserialize)]
        struct Greeting {
            version: String,
        }

        let driver: Process<Greeting> =
            self.launch(|line, _| Ok(serde_json::from_slice(line)?)).await?;
        Ok(driver.greeting.version)
    }

    /// Starts the driver. `on_greeting` gets its first line of output and its process ID.
    async fn launch<A>(
        &self,
        on_greeting: impl FnOnce(&[u8], u32) -> Result<A, SetupError>,
    ) -> Result<Process<A>, SetupError> {
        let json = serde_json::to_string(self)?;
        let spawned = spawn(DRIVER_FILES.into_iter(), |main| {
            let mut command = self.node_command(main);
            command.arg(json);
            command
        });
        let spawned = spawned.map_err(SetupError::SpawnDriver)?;

        Process::handshake("browser", spawned, on_greeting)
            .await
            .map_err(|cause| SetupError::Handshake(Box::new(cause)))
    }
}

/// Starts a driver with its browser. All VUs that wait for the driver share the error.
pub(super) async fn start() -> Result<Driver, Rc<SetupError>> {
    let track_cpu = |_: &[u8], id| TrackedDriver::new(id).map_err(SetupError::CpuThread);
    Ok(Setup::read()?.launch(track_cpu).await?)
}

/// Installs Playwright, and its Chromium if there is no `executable`, and verifies that the browser
/// starts. It blocks its thread while it installs, and needs a `LocalSet`. This implements
/// `hyperscale browser setup`.
///
/// # Errors
/// If the directory is not writable, an installation fails, or the browser does not start.
pub async fn set_up(executable: Option<PathBuf>) -> Result<Setup, SetupError> {
    let directory = setup_directory()?;
    let unwritable = |cause| SetupError::Unwritable { directory: directory.clone(), cause };
    std::fs::create_dir_all(&directory).map_err(unwritable)?;
    install_packages(&directory)?;

    let mut setup = Setup {
        directory: directory.clone(),
        executable,
        // Chromium refuses to run as root with its sandbox.
        sandbox: !is_root(),
        version: String::new(),
        packages: PACKAGES.map(str::to_owned).to_vec(),
    };
    if setup.executable.is_none() {
        setup.download_chromium()?;
    }

    // Not every system supports the sandbox, so a failed start is repeated without it.
    setup.version = match setup.probe_version().await {
        Err(_) if setup.sandbox => {
            setup.sandbox = false;
            setup.probe_version().await?
        }
        result => result?,
    };

    // The file enables browsers on this machine, so it is written only after a successful start.
    let json = serde_json::to_string(&setup)?;
    std::fs::write(directory.join(SETUP_FILE), json).map_err(unwritable)?;
    Ok(setup)
}

fn setup_directory() -> Result<PathBuf, SetupError> {
    Setup::check_system()?;

    let directory = if let Some(directory) = path_from_env("HYPERSCALE_BROWSER_DIR") {
        directory
    } else {
        paths::data_directory().ok_or(SetupError::NoHome)?.join("hyperscale/browser")
    };
    std::path::absolute(&directory)
        .map_err(|cause| SetupError::InvalidDirectory { directory, cause })
}

fn path_from_env(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn install_packages(directory: &Path) -> Result<(), SetupError> {
    let mut npm = Command::new("npm");
    npm.args(["install", "--save-exact", "--ignore-scripts", "--no-audit", "--no-fund"]);
    npm.args(["--prefer-offline", "--prefix"]).arg(directory).args(PACKAGES);
    run_installer(&mut npm)
}

/// Runs an installer, and shows its output on stderr.
fn run_installer(command: &mut Command) -> Result<(), SetupError> {
    let program = command.get_program().display().to_string();
    match command.stdin(Stdio::null()).stdout(io::stderr()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(SetupError::InstallerFailed { program, status }),
        Err(cause) => Err(SetupError::SpawnInstaller { program, cause }),
    }
}

/// The browser cannot be installed or started. Each message includes its cause.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum SetupError {
    #[error(transparent)]
    Unsupported(#[from] UnixOnly),
    #[error("there is no home directory for browsers; set HYPERSCALE_BROWSER_DIR")]
    NoHome,
    #[error("{directory}: {cause}")]
    InvalidDirectory { directory: PathBuf, cause: io::Error },
    #[error("cannot write to {directory}: {cause}")]
    Unwritable { directory: PathBuf, cause: io::Error },
    #[error("browsers are not set up: {SETUP_HINT} ({path}: {cause})")]
    NotSetUp { path: PathBuf, cause: io::Error },
    #[error("browsers were set up for another version of Hyperscale: {SETUP_HINT}")]
    Outdated,
    #[error("cannot run {program}: {cause}; install Node.js 26 or later with npm")]
    SpawnInstaller { program: String, cause: io::Error },
    #[error("{program} failed ({status})")]
    InstallerFailed { program: String, status: ExitStatus },
    #[error("cannot download Chromium: {0}; install it with your package manager")]
    Download(Box<Self>),
    #[error("browsers need Node.js: {0}")]
    SpawnDriver(io::Error),
    #[error("{0}")]
    Handshake(Box<HandshakeError<Self>>),
    /// The thread that measures the CPU usage of browsers cannot be started.
    #[error(transparent)]
    CpuThread(io::Error),
    /// The setup cannot be serialized, or the driver's greeting is invalid.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn playwright_has_the_version_of_the_checks() {
        let (name, version) = PACKAGES[0].split_once('@').unwrap();
        let checks = include_str!("../../../../../.ci/node/package.json");

        assert!(checks.contains(&format!("\"{name}\": \"{version}\"")));
    }
}
