//! What a core needs to get the Python process of a job.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use hyperscale_plan::Action;
use hyperscale_system::local_socket::LocalStream;
use hyperscale_yaml::Compiled;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::fork_server::ForkServer;
use crate::process::Process;

/// The secret with the options and variables of a locustfile, as JSON. Any of them may be
/// confidential, so they are not stored with the plan.
pub const PRIVATE_SETTINGS: &str = "locust.settings";

/// A local worker runs one job at a time, so there is one offer at most.
static OFFERED: Mutex<Option<(Arc<Process>, LocalStream)>> = Mutex::new(None);
/// The fork server of the locustfile that has begun last. The offer ends with that locustfile.
static FORK_SERVER: Mutex<Weak<ForkServer>> = Mutex::new(Weak::new());

/// Where the users of a locustfile run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    /// In the process that has read the file, as in Locust without workers.
    FirstProcess,
    /// In one process per core of the client's machine.
    Machine,
    /// In one process per core of other machines, with a copy of the files.
    Cluster,
}

/// The content of a plan's `launch` blob.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Launch {
    /// Where the users run.
    pub place: Place,
    /// Whether processes write to the worker's standard output, and not to the test's log.
    pub shares_output: bool,
    /// Whether processes come from the client's [`ForkServer`], instead of importing the file.
    #[serde(default)]
    pub is_forked: bool,
    /// The settings for Python.
    pub settings: Value,
}

/// The version of Locust that remote workers need, if the test needs no other Python package.
#[must_use]
pub fn sole_locust_requirement(test: &Compiled) -> Option<String> {
    let Action::Locust(step) = &test.plan.workflows.first()?.steps.first()?.action else {
        return None;
    };
    let (_, blob) = test.blobs.iter().find(|(hash, _)| *hash == step.launch)?;
    let launch: Launch = serde_json::from_slice(blob).ok()?;

    // With a requirements file, the settings have a `lock` instead.
    launch.settings["locust"].as_str()?.strip_prefix("locust==").map(str::to_owned)
}

pub(crate) fn offer_fork_server(server: &Arc<ForkServer>) {
    *FORK_SERVER.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(server);
}

/// The server for [`Launch::is_forked`], if the client runs in this process.
pub fn offered_fork_server() -> Option<Arc<ForkServer>> {
    FORK_SERVER.lock().unwrap_or_else(PoisonError::into_inner).upgrade()
}

/// Leaves the first process for the local worker to take. `None` withdraws the offer.
pub(crate) fn offer(process: Option<(Arc<Process>, LocalStream)>) {
    *OFFERED.lock().unwrap_or_else(PoisonError::into_inner) = process;
}

/// The process for [`Place::FirstProcess`] with its link, if the client runs in this process.
pub fn take_offered() -> Option<(Arc<Process>, LocalStream)> {
    OFFERED.lock().unwrap_or_else(PoisonError::into_inner).take()
}
