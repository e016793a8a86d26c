//! Installs what the driver needs, and starts it.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use hyperscale_protocol::process::{Process, spawn};
use serde::{Deserialize, Serialize};

use crate::browser::cpu;
use crate::browser::cpu::Watch;

/// Neither has dependencies.
const PACKAGES: [&str; 2] = ["playwright-core@1.66.1", "web-vitals@6.2.3"];
const FILE: &str = "setup.json";
const COMMAND: &str = "run `hyperscale browser setup` on each machine that sends this load";
const DRIVER: [(&str, &[u8]); 9] = [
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
    packages: Vec<String>,
}

fn directory() -> Result<PathBuf, String> {
    let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    let data =
        || variable("XDG_DATA_HOME").or_else(|| Some(variable("HOME")?.join(".local/share")));
    let directory = variable("HYPERSCALE_BROWSER_DIR")
        .or_else(|| Some(data()?.join("hyperscale/browser")))
        .ok_or("there is no home directory for browsers; set HYPERSCALE_BROWSER_DIR")?;
    std::path::absolute(&directory).map_err(|error| format!("{}: {error}", directory.display()))
}

impl Setup {
    /// Returns whether this machine has a valid setup.
    #[must_use]
    pub fn exists() -> bool {
        Self::read().is_ok()
    }

    fn read() -> Result<Self, String> {
        let directory = directory()?;
        let path = directory.join(FILE);
        let read =
            std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Self>(&bytes)?));
        match read {
            Ok(setup) if setup.packages == PACKAGES => Ok(Self { directory, ..setup }),
            Ok(_) => {
                Err(format!("browsers were set up for another version of Hyperscale: {COMMAND}"))
            }
            Err(error) => {
                Err(format!("browsers are not set up: {COMMAND} ({}: {error})", path.display()))
            }
        }
    }

    fn json(&self) -> Result<String, String> {
        serde_json::to_string(self).map_err(|error| error.to_string())
    }

    fn node(&self, program: &Path) -> Command {
        let mut command = Command::new("node");
        command.arg(program).env("PLAYWRIGHT_BROWSERS_PATH", self.directory.join("browsers"));
        command
    }

    /// Starts the browser, and returns its version.
    async fn probe(&self) -> Result<String, String> {
        #[derive(Deserialize)]
        struct Greeting {
            version: String,
        }
        let read = |line: &[u8], _| serde_json::from_slice(line).map_err(|error| error.to_string());
        let driver: Process<Greeting> = self.launch(read).await?;
        Ok(driver.greeting.version)
    }

    async fn launch<A>(
        &self,
        read: impl FnOnce(&[u8], u32) -> Result<A, String>,
    ) -> Result<Process<A>, String> {
        let json = self.json()?;
        let spawned = spawn(DRIVER.into_iter(), |main| {
            let mut command = self.node(main);
            command.arg(json);
            command
        });
        let spawned = spawned.map_err(|error| format!("browsers need Node.js: {error}"))?;
        Process::handshake("browser", spawned, read).await.map_err(|error| error.to_string())
    }
}

/// Starts a driver with its browser.
pub(super) async fn start() -> Result<Driver, String> {
    let watch = |_: &[u8], id| Watch::new(id).map_err(|error| error.to_string());
    Setup::read()?.launch(watch).await
}

/// Runs an installer, whose output the user sees.
fn run(command: &mut Command) -> Result<(), String> {
    let name = command.get_program().display().to_string();
    match command.stdin(Stdio::null()).stdout(std::io::stderr()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{name} failed ({status})")),
        Err(error) => {
            Err(format!("cannot run {name}: {error}; install Node.js 20 or later with npm"))
        }
    }
}

/// Installs Playwright, and its Chromium if there is no `executable`, and verifies that the browser
/// starts. It blocks its thread while it installs, and needs a `LocalSet`.
///
/// # Errors
/// If the directory is not writable, an installation fails, or the browser does not start.
pub async fn set_up(executable: Option<PathBuf>) -> Result<Setup, String> {
    let directory = directory()?;
    let unwritable = |error| format!("cannot write to {}: {error}", directory.display());
    std::fs::create_dir_all(&directory).map_err(unwritable)?;
    let mut npm = Command::new("npm");
    npm.args(["install", "--save-exact", "--ignore-scripts", "--no-audit", "--no-fund"]);
    run(npm.args(["--prefer-offline", "--prefix"]).arg(&directory).args(PACKAGES))?;
    let mut setup = Setup {
        directory: directory.clone(),
        executable,
        sandbox: !rustix::process::getuid().is_root(),
        version: String::new(),
        packages: PACKAGES.map(str::to_owned).to_vec(),
    };
    if setup.executable.is_none() {
        let installer = directory.join("node_modules/playwright-core/cli.js");
        run(setup.node(&installer).args(["install", "--only-shell", "chromium"])).map_err(
            |why| format!("cannot download Chromium: {why}; install it with your package manager"),
        )?;
    }
    setup.version = match setup.probe().await {
        Err(_) if setup.sandbox => {
            setup.sandbox = false;
            setup.probe().await?
        }
        probed => probed?,
    };
    std::fs::write(directory.join(FILE), setup.json()?).map_err(unwritable)?;
    Ok(setup)
}

pub(crate) type Driver = Process<cpu::Watch>;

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
