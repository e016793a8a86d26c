//! The directory of one test, and the `hyperscale` processes that it starts there.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::turns::{Phase, Turn};
use crate::{Control, Ended, Process, Target, WITHIN, read_json};

/// The program under test. Cargo keeps only the binaries of a test's own package up to date, so
/// `testing/e2e` links the program a second time, under its own name.
fn binary() -> PathBuf {
    ["CARGO_BIN_EXE_hyperscale", "CARGO_BIN_EXE_hyperscale-e2e"]
        .into_iter()
        .find_map(std::env::var_os)
        .expect("run this test with `cargo test`, or set CARGO_BIN_EXE_hyperscale to the program")
        .into()
}

/// A test's temporary directory and its processes, which use the product's defaults unless the test
/// overrides them. On drop, it checks the load account of each stored result.
pub struct World {
    directory: TempDir,
    settings: Vec<(&'static str, OsString)>,
    has_foreign_history: bool,
    _turn: Turn,
}

impl Drop for World {
    fn drop(&mut self) {
        if !std::thread::panicking() && !self.has_foreign_history {
            super::account::check_histories(self.directory.path());
        }
    }
}

impl World {
    /// Waits until the machine has room for another test.
    #[expect(clippy::new_without_default, reason = "it waits")]
    pub fn new() -> Self {
        Self::during(Phase::Busy)
    }

    /// For a test of a target's or the generator's own limits, which a busy machine would lower.
    /// Such tests run after all others, a few at a time.
    pub fn quiet() -> Self {
        Self::during(Phase::Quiet)
    }

    fn during(phase: Phase) -> Self {
        let (_turn, directory) = (Turn::take(phase), tempfile::tempdir().unwrap());
        super::tokens::register_state_directory(&directory.path().join("state"));
        Self { directory, settings: Vec::new(), has_foreign_history: false, _turn }
    }

    /// For a test that needs load on each worker: by default, a small load takes one core.
    pub fn on_all_cores(mut self) -> Self {
        self.settings.push(("HYPERSCALE_SIZING", "all".into()));
        self
    }

    /// Its workers run locustfiles.
    #[must_use]
    pub fn with_python(mut self) -> Self {
        self.settings.push(("HYPERSCALE_ALLOW_PYTHON", "true".into()));
        self
    }

    /// Lets any amount of load be missing, so the test cannot notice a wrong "inconclusive". Use it
    /// only if timing decides whether the test's own fault costs more than `max_missing` allows.
    pub fn with_missing_load(mut self) -> Self {
        self.settings.push(("HYPERSCALE_MAX_MISSING", "100%".into()));
        self
    }

    /// For a test that leaves a damaged history, or one of another release.
    pub fn with_foreign_history(mut self) -> Self {
        self.has_foreign_history = true;
        self
    }

    /// Sets an environment variable for all programs of the test.
    pub fn with_variable(mut self, name: &'static str, value: impl Into<OsString>) -> Self {
        self.settings.push((name, value.into()));
        self
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, bytes).unwrap();
        path
    }

    /// Reads a text file that a command has written.
    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// The `hyperscale` command.
    pub fn command(&self) -> Command {
        self.of(binary())
    }

    /// Runs `script` in a shell, with the binary as `$0` and further arguments as `$@`.
    #[cfg(unix)]
    pub fn shell(&self, script: &str) -> Command {
        let mut command = self.of("sh");
        command.args(["-c", script]).arg(binary());
        command
    }

    /// A command for any program, without the environment variables that could change its behavior.
    pub fn of(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        for (name, _) in std::env::vars_os() {
            let upper = name.to_string_lossy().to_uppercase();
            if upper.starts_with("HYPERSCALE_") || upper.ends_with("_PROXY") {
                command.env_remove(name);
            }
        }
        command
            .envs(self.settings.iter().cloned())
            .env("XDG_STATE_HOME", self.path("state"))
            .env("XDG_DATA_HOME", self.path("share"))
            .env("NO_COLOR", "1")
            .env("K6_NO_USAGE_REPORT", "true")
            .current_dir(self.directory.path());
        command
    }

    /// Runs a command to its end.
    #[track_caller]
    pub fn run<I: IntoIterator<Item = S>, S: AsRef<OsStr>>(&self, arguments: I) -> Ended {
        self.start(arguments).end(WITHIN)
    }

    #[track_caller]
    pub fn start<I: IntoIterator<Item = S>, S: AsRef<OsStr>>(&self, arguments: I) -> Process {
        let mut command = self.command();
        command.args(arguments);
        Process::start(&mut command)
    }

    /// Runs a test on this machine; also returns its summary.
    #[track_caller]
    pub fn run_test(&self, test: &Path, more: &[&str]) -> (Ended, Value) {
        let path = self.path("summary.json");
        let mut command = self.command();
        // `--force`, because some targets refuse connections on purpose.
        let always = ["--force", "--out", "json=summary.json"];
        command.arg("run").arg(test).args(always).args(more);
        let ended = Process::start(&mut command).end(WITHIN);
        assert!(path.exists(), "no summary was written: {ended}");
        let summary = read_json(&path);
        std::fs::remove_file(&path).unwrap();
        (ended, summary)
    }

    /// Starts the built-in target.
    #[track_caller]
    pub fn target(&self) -> Target {
        let process = self.start(["target", "--listen", "127.0.0.1:0"]);
        let address = process.announced("listening on http://");
        Target { _process: process, address }
    }

    /// Starts a gate and a manager, which store their state in `data`.
    #[track_caller]
    pub fn control(&self) -> Control {
        self.control_at("127.0.0.1:0", "127.0.0.1:0")
    }

    #[track_caller]
    pub fn control_at(&self, nodes: &str, api: &str) -> Control {
        self.control_with(nodes, api, &[])
    }

    #[track_caller]
    pub fn control_with(&self, nodes: &str, api: &str, more: &[&str]) -> Control {
        let data = self.path("data");
        let words = [
            OsStr::new("serve"),
            OsStr::new("--roles"),
            OsStr::new("gate,manager"),
            OsStr::new("--listen"),
            OsStr::new(nodes),
            OsStr::new("--api"),
            OsStr::new(api),
            OsStr::new("--data-dir"),
            data.as_os_str(),
            // Tests poll faster than the default rate limit allows.
            OsStr::new("--api-rate"),
            OsStr::new("10000"),
            OsStr::new("--api-burst"),
            OsStr::new("10000"),
        ];
        let process = self.start(words.into_iter().chain(more.iter().map(OsStr::new)));
        let nodes = process.announced("listening for nodes on ");
        let api = process.announced("API on http://").trim_end_matches("/api/v1").to_owned();
        Control { process, nodes, api }
    }

    /// Starts a worker with one core.
    #[track_caller]
    pub fn worker(&self, control: &Control) -> Process {
        self.worker_of(control, 1)
    }

    #[track_caller]
    pub fn worker_of(&self, control: &Control, cores: usize) -> Process {
        self.worker_with(control, &["--cores", &cores.to_string()])
    }

    #[track_caller]
    pub fn worker_with(&self, control: &Control, more: &[&str]) -> Process {
        self.worker_joining(&control.nodes, more)
    }

    #[track_caller]
    pub fn worker_joining(&self, address: &str, more: &[&str]) -> Process {
        let certificates = self.path("data/development-certificates/worker");
        let mut command = self.command();
        command.args(["worker", "--join", address, "--certs"]).arg(certificates);
        Process::start(command.args(more))
    }

    /// Starts a gate, a manager, and `workers` workers, and waits until they are ready.
    #[track_caller]
    pub fn system(&self, workers: usize) -> (Control, Vec<Process>) {
        let control = self.control();
        let workers: Vec<Process> = (0..workers).map(|_| self.worker(&control)).collect();
        control.until_free(workers.len());
        (control, workers)
    }

    /// Certificates for all roles in a datacenter, signed by this world's certificate authority.
    #[track_caller]
    pub fn certificates(&self, datacenter: &str) -> PathBuf {
        let (authority, certificates) =
            (self.path("ca"), self.path(&format!("certificates-{datacenter}")));
        if !authority.exists() {
            let words = ["cert", "init", "--out"].map(OsStr::new);
            self.run(words.into_iter().chain([authority.as_os_str()])).expect(0);
        }
        let words = ["cert", "node", "--roles", "gate,manager,worker", "--datacenter", datacenter];
        let path_flags = [OsStr::new("--ca"), authority.as_os_str(), OsStr::new("--out")];
        let words = words.into_iter().map(OsStr::new).chain(path_flags);
        self.run(words.chain([certificates.as_os_str()])).expect(0);
        certificates
    }

    /// Submits a test, and returns the job ID.
    #[track_caller]
    pub fn submit(&self, control: &Control, test: &Path) -> String {
        let ended = self.run([
            OsStr::new("submit"),
            test.as_os_str(),
            OsStr::new("--gate"),
            control.gate(),
        ]);
        ended.expect(0);
        ended.stdout.trim().to_owned()
    }

    /// Waits for a job to end, and returns its summary as `results --out json` writes it.
    #[track_caller]
    pub fn summary(&self, control: &Control, job: &str) -> Value {
        control.until_ended(job);
        let path = self.path(&format!("{job}.json"));
        let out = format!("json={}", path.display());
        let ended = self.run([
            OsStr::new("results"),
            OsStr::new(job),
            OsStr::new("--gate"),
            control.gate(),
            OsStr::new("--out"),
            OsStr::new(&out),
        ]);
        assert!(path.exists(), "no summary was written: {ended}");
        read_json(&path)
    }
}
