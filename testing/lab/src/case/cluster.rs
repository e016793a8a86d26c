//! The nodes of a case, and what happens to them and to the job.

use serde::{Deserialize, Serialize};

/// The nodes that run a test.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cluster {
    /// Whether all roles are in one process, as in `hyperscale run`.
    pub is_local: bool,
    /// The gates are in the datacenter of the first worker.
    pub workers: Vec<Worker>,
    /// The roles that have three nodes in the first datacenter. All other groups have one.
    pub replicated: Vec<Role>,
    /// Whether no node can prove the death of a worker, as if each had its own machine.
    pub needs_lease: bool,
    pub placement: Placement,
}

impl Cluster {
    /// The execution lease if the case has to wait for it.
    pub const SHORT_LEASE: f64 = 5.0;

    /// The nodes of `hyperscale run`.
    #[must_use]
    pub fn local(cores: u32) -> Self {
        Self { is_local: true, ..Self::of(vec![Worker::new("local", "local", cores)]) }
    }

    /// One gate, and one manager in each datacenter of these workers.
    #[must_use]
    pub const fn of(workers: Vec<Worker>) -> Self {
        Self {
            is_local: false,
            workers,
            replicated: Vec::new(),
            needs_lease: false,
            placement: Placement::Anywhere,
        }
    }

    /// The datacenters, in the order of their first workers.
    #[must_use]
    pub fn datacenters(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for worker in &self.workers {
            if !names.contains(&worker.datacenter.as_str()) {
                names.push(&worker.datacenter);
            }
        }
        names
    }

    /// All nodes: the managers, the workers, and then the gates.
    #[must_use]
    pub fn nodes(&self) -> Vec<Node> {
        let group = |role, kind: &str, datacenter: &str| {
            let names =
                (0..self.voters(role, datacenter)).map(|n| format!("{datacenter}-{kind}-{n}"));
            names
                .map(|name| Node { name, role, datacenter: datacenter.to_owned() })
                .collect::<Vec<_>>()
        };

        let datacenters = self.datacenters();
        let managers = datacenters.iter().flat_map(|name| group(Role::Manager, "manager", name));
        let workers = self.workers.iter().map(|worker| Node {
            name: worker.name.clone(),
            role: Role::Worker,
            datacenter: worker.datacenter.clone(),
        });
        managers.chain(workers).chain(group(Role::Gate, "gate", datacenters[0])).collect()
    }

    /// The number of gates or managers in a datacenter.
    #[must_use]
    pub fn voters(&self, role: Role, datacenter: &str) -> usize {
        let is_first = datacenter == self.workers[0].datacenter;
        if is_first && self.replicated.contains(&role) { 3 } else { 1 }
    }
}

impl Default for Cluster {
    fn default() -> Self {
        Self::local(1)
    }
}

/// Where the user wants the load to run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Placement {
    Anywhere,
    Workers(u32),
    Cores(u32),
    /// The values of `run.datacenters` and `run.split`.
    Datacenters {
        selection: String,
        split: Option<String>,
    },
}

/// A node of any role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub name: String,
    pub role: Role,
    pub datacenter: String,
}

/// A worker of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Worker {
    pub name: String,
    pub datacenter: String,
    pub cores: u32,
    pub python: Python,
}

impl Worker {
    /// A worker that can run every language.
    #[must_use]
    pub fn new(name: &str, datacenter: &str, cores: u32) -> Self {
        Self { name: name.into(), datacenter: datacenter.into(), cores, python: Python::Usable }
    }
}

/// Whether a worker can run a locustfile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Python {
    Usable,
    Missing,
    /// The worker lacks `--allow-python`.
    Forbidden,
}

/// The role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    Worker,
    Manager,
    Gate,
}

/// A command or a fault. It is not due before the previous one has been performed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Action {
    pub moment: Moment,
    pub deed: Deed,
}

/// When an action is due.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Moment {
    BeforeSubmission,
    /// The gate has accepted the job.
    Accepted,
    /// A request for this path has arrived. The target holds it, so its phase cannot end too soon.
    Held(String),
    /// This time after the previous action, or after the first request of the first workflow.
    After(f64),
    /// The first workflow has sent its load.
    BetweenWorkflows,
}

/// What the user or the machine does.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Deed {
    Pause,
    /// It waits until the log shows the pause.
    Resume,
    Scale {
        workflow: String,
        factor: f64,
    },
    Hit(Hit),
}

/// The loss of a node that the job depends on: a worker with load, the leader, or the owner.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Hit {
    pub role: Role,
    pub signal: Signal,
    /// The time until the node restarts, if no other node can take over.
    pub outage: Option<f64>,
}

impl Hit {
    /// Whether metrics can be lost with the node.
    #[must_use]
    pub fn kills_worker(&self) -> bool {
        self.role == Role::Worker && self.signal == Signal::Kill
    }
}

/// How a node is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    Kill,
    Drain,
}
