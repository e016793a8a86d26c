//! A whole cluster on this machine, with a process for each node.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;

use crate::process::hyperscale;
use crate::{clock, http};

/// Timeout of every wait.
const WITHIN: Duration = Duration::from_secs(60);
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls until `look` returns a value, or fails after `WITHIN`.
pub(crate) fn until<T>(
    what: &str,
    mut look: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let limit = clock::now() + WITHIN;
    loop {
        if let Some(found) = look()? {
            return Ok(found);
        }
        anyhow::ensure!(clock::now() < limit, "not within {WITHIN:?}: {what}");
        clock::sleep(POLL_INTERVAL);
    }
}

/// The size of a cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    /// The number of gates, and of managers in each datacenter.
    pub(crate) replicas: u32,
    pub(crate) datacenters: usize,
    /// In each datacenter.
    pub(crate) workers: u64,
}

/// A running cluster, which is stopped on drop.
#[derive(Debug)]
pub(crate) struct Playground {
    child: Child,
    /// Kept open for as long as the playground may write to it.
    _stdout: BufReader<ChildStdout>,
    directory: TempDir,
    shape: Shape,
    /// The API address of each gate.
    pub(crate) apis: Vec<String>,
}

impl Playground {
    pub(crate) fn start(shape: Shape) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir().context("a directory")?;
        let mut command = hyperscale()?;
        let replicas = &shape.replicas.to_string();
        command.args([
            "playground",
            "--gates",
            replicas,
            "--managers",
            replicas,
            "--sizing",
            "all",
        ]);
        command.args(["--datacenters", &shape.datacenters.to_string()]);
        command
            .args(["--workers", &shape.workers.to_string(), "--dir"])
            .arg(directory.path().join("p"));
        let mut child = command.stdout(Stdio::piped()).spawn().context("a playground")?;
        let stdout = child.stdout.take().context("the playground's output")?;
        let mut stdout = BufReader::new(stdout);
        let mut line = String::new();
        stdout.read_line(&mut line).context("the playground's output")?;
        let mut playground = Self { child, _stdout: stdout, directory, shape, apis: Vec::new() };
        anyhow::ensure!(line.starts_with("ready: "), "the playground is not ready: {line}");
        let state = playground.state()?;
        let nodes = state["nodes"].as_array().context("the playground's nodes")?;
        playground.apis =
            nodes.iter().filter_map(|node| node["api"].as_str().map(str::to_owned)).collect();
        Ok(playground)
    }

    fn path(&self) -> std::path::PathBuf {
        self.directory.path().join("p")
    }

    pub(crate) fn state(&self) -> anyhow::Result<Value> {
        let bytes = std::fs::read(self.path().join("playground.json")).context("its state")?;
        serde_json::from_slice(&bytes).context("its state")
    }

    /// Looks up a node's name by its ID.
    pub(crate) fn name(&self, id: &Value) -> anyhow::Result<String> {
        let state = self.state()?;
        let mut nodes = state["nodes"].as_array().into_iter().flatten();
        let found = nodes.find(|node| node["node"] == *id);
        let name = found.and_then(|node| node["name"].as_str());
        name.map(str::to_owned).with_context(|| format!("no node has the id {id}"))
    }

    pub(crate) fn control(&self, words: &[&str]) -> anyhow::Result<()> {
        let mut command = hyperscale()?;
        command.arg("playground").args(words).arg("--dir").arg(self.path()).stdout(Stdio::null());
        let status = command.status().context("a command to the playground")?;
        anyhow::ensure!(status.success(), "playground {words:?} ended with {status}");
        Ok(())
    }

    /// Submits a test; `None` if it is refused.
    pub(crate) fn submit(&self, file: &Path) -> anyhow::Result<Option<String>> {
        let mut command = hyperscale()?;
        command.arg("submit").arg(file).args(["--gate", &self.apis.join(",")]);
        let output = command.stderr(Stdio::null()).output().context("a submission")?;
        let job = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        Ok(output.status.success().then_some(job))
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> anyhow::Result<std::path::PathBuf> {
        let path = self.directory.path().join(name);
        std::fs::write(&path, text).context("a test file")?;
        Ok(path)
    }

    pub(crate) fn cancel(&self, job: &str) -> anyhow::Result<()> {
        let mut command = hyperscale()?;
        command.args(["cancel", job, "--now", "--gate", &self.apis.join(",")]);
        let status = command.stdout(Stdio::null()).status().context("a cancel")?;
        anyhow::ensure!(status.success(), "cancel ended with {status}");
        Ok(())
    }

    /// The first successful response from any gate.
    pub(crate) fn get(&self, path: &str) -> Option<Value> {
        let answers = self.apis.iter().map(|api| {
            let body = http::get(api, &format!("/api/v1{path}")).ok()?;
            let value: Value = serde_json::from_slice(&body).ok()?;
            value["status"].is_null().then_some(value)
        });
        answers.flatten().next()
    }

    /// Waits until all gates have a session and all workers are registered, and also free if
    /// `is_idle`.
    pub(crate) fn until_healthy(&self, is_idle: bool) -> anyhow::Result<()> {
        for api in &self.apis {
            until("a whole cluster", || {
                let Ok(body) = http::get(api, "/api/v1/cluster") else { return Ok(None) };
                let Ok(cluster) = serde_json::from_slice::<Value>(&body) else { return Ok(None) };
                let gates = cluster["gates"].as_array().map_or(0, |gates| {
                    gates.iter().filter(|gate| gate["has_session"] == true).count()
                });
                let is_ready = |known: &&Value| {
                    let cores = if is_idle { &known["free_cores"] } else { &known["cores"] };
                    known["is_fresh"] == true && *cores == self.shape.workers
                };
                let datacenters = cluster["datacenters"].as_array();
                let is_whole = gates == self.apis.len()
                    && cluster["quorum"]["can_decide"] == true
                    && datacenters.map_or(0, |all| all.iter().filter(is_ready).count())
                        == self.shape.datacenters;
                Ok(is_whole.then_some(()))
            })?;
        }
        Ok(())
    }
}

impl Drop for Playground {
    fn drop(&mut self) {
        // With SIGTERM, the playground stops its nodes; with SIGKILL, it could not.
        let asked =
            i32::try_from(self.child.id()).map(|pid| kill(Pid::from_raw(pid), Signal::SIGTERM));
        debug_assert!(matches!(asked, Ok(Ok(()))), "a child can be interrupted");
        let ended = self.child.wait();
        debug_assert!(ended.is_ok(), "a child can be waited for");
    }
}
