//! Three gates and three managers on loopback, each in its own process and with its own disk.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use hyperscale_certs::{make_authority, make_node};
use hyperscale_model::Role;
use serde_json::Value;
use tempfile::TempDir;

use crate::fleet::{Fleet, Settings};
use crate::playground::until;
use crate::process::{Running, cpu_time, free_port, hyperscale};
use crate::{clock, http};

pub(crate) const CLUSTER: &str = "bench";
pub(crate) const DATACENTER: &str = "dc";
const REPLICAS: usize = 3;

#[derive(Debug)]
pub(super) struct Node {
    pub(super) role: Role,
    pub(super) process: Running,
    log: PathBuf,
}

/// The fields are dropped in order, so the files outlive the processes.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) fleet: Fleet,
    pub(super) nodes: Vec<Node>,
    apis: Vec<String>,
    directory: TempDir,
}

impl Cluster {
    /// Starts all nodes, and waits until every gate knows all workers.
    pub(super) fn start(workers: Settings, window: &str) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let root = directory.path();
        let (authority, certificates) = (root.join("authority"), root.join("certificates"));
        make_authority(&authority, CLUSTER)?;
        let roles = [Role::Gate, Role::Manager, Role::Worker];
        let day = Duration::from_secs(86_400);
        make_node(&authority, &certificates, CLUSTER, DATACENTER, &roles, day)?;

        let (gates, managers, apis) = (addresses()?, addresses()?, addresses()?);
        let mut nodes = Vec::new();
        for number in 0..REPLICAS {
            let mut gate = node_command(Role::Gate, &gates[number], window, root)?;
            gate.args(["--gates", &gates.join(","), "--join", &managers.join(",")]);
            gate.args(["--api", &apis[number], "--api-rate", "10000", "--api-burst", "10000"]);
            nodes.push(Node::start(Role::Gate, number, gate, root)?);

            let mut manager = node_command(Role::Manager, &managers[number], window, root)?;
            manager.args(["--peers", &managers.join(",")]);
            nodes.push(Node::start(Role::Manager, number, manager, root)?);
        }

        let managers: Result<Vec<SocketAddr>, _> =
            managers.iter().map(|text| text.parse()).collect();
        let fleet = Fleet::start(workers, &certificates, managers?)?;
        for api in &apis {
            until("a whole cluster", || Ok(is_ready(api, workers.workers).then_some(())))?;
        }
        Ok(Self { fleet, nodes, apis, directory })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// A command of a client, which knows all gates.
    pub(super) fn client(&self, name: &str) -> anyhow::Result<Command> {
        let mut command = hyperscale()?;
        command.args([name, "--gate", &self.apis.join(",")]).current_dir(self.directory.path());
        command.env_remove("HYPERSCALE_MAX_MISSING").stdin(Stdio::null());
        Ok(command)
    }

    /// The whole result of a job.
    pub(super) fn result(&self, job: &str) -> anyhow::Result<Value> {
        until("the result on the first gate", || {
            let body = http::get(&self.apis[0], &format!("/api/v1/jobs/{job}/results"))?;
            let result: Value = serde_json::from_slice(&body)?;
            Ok(result["summary"].is_object().then_some(result))
        })
    }

    /// The share of a core that each node needs during the next seconds.
    pub(super) fn cpu_usage(&self, seconds: u32) -> anyhow::Result<Vec<f64>> {
        let times = || -> anyhow::Result<Vec<Duration>> {
            self.nodes.iter().map(|node| cpu_time(node.process.0.id())).collect()
        };
        let (start, before) = (clock::now(), times()?);
        clock::sleep(Duration::from_secs(seconds.into()));
        let (took, after) = (start.elapsed(), times()?);

        let used =
            after.into_iter().zip(before).map(|(after, before)| after.saturating_sub(before));
        Ok(used.map(|time| time.div_duration_f64(took)).collect())
    }

    /// The position and the usage of the busiest node of a role, which is its owner or leader.
    pub(super) fn busiest(&self, role: Role, usage: &[f64]) -> anyhow::Result<(usize, f64)> {
        let of_role =
            usage.iter().copied().enumerate().filter(|(at, _)| self.nodes[*at].role == role);
        of_role.max_by(|(_, one), (_, other)| one.total_cmp(other)).context("a node")
    }

    /// The number of lines with this text in the logs of all nodes of a role.
    pub(super) fn logged(&self, role: Role, text: &str) -> anyhow::Result<usize> {
        let logs = self.nodes.iter().filter(|node| node.role == role);
        logs.map(|node| Ok(std::fs::read_to_string(&node.log)?.matches(text).count())).sum()
    }
}

impl Node {
    fn start(role: Role, number: usize, mut command: Command, root: &Path) -> anyhow::Result<Self> {
        let name = format!("{}-{number}", role.as_str());
        let log = root.join(format!("{name}.log"));
        command.args(["--name", &name, "--data-dir"]).arg(root.join(&name));
        command.stdout(Stdio::null()).stderr(File::create(&log)?);
        Ok(Self { role, process: Running(command.spawn()?), log })
    }
}

fn addresses() -> std::io::Result<Vec<String>> {
    (0..REPLICAS).map(|_| Ok(format!("127.0.0.1:{}", free_port()?))).collect()
}

fn node_command(role: Role, listen: &str, window: &str, root: &Path) -> anyhow::Result<Command> {
    let mut command = hyperscale()?;
    command.args([role.as_str(), "--cluster", CLUSTER, "--datacenter", DATACENTER]);
    command.args(["--listen", listen, "--window", window, "--log", "info"]);
    command.arg("--certs").arg(root.join("certificates"));
    Ok(command)
}

fn is_ready(api: &str, workers: u64) -> bool {
    let body = http::get(api, "/api/v1/cluster").unwrap_or_default();
    let cluster: Value = serde_json::from_slice(&body).unwrap_or_default();
    let gates = cluster["gates"].as_array().into_iter().flatten();

    gates.filter(|gate| gate["has_session"] == true).count() == REPLICAS
        && cluster["datacenters"][0]["free_cores"] == workers
}
