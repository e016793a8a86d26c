//! What the client and the first process tell each other about the test.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use hyperscale_plan::ShortRamp;
use serde::{Deserialize, Serialize};

use crate::launch::Launch;

/// The settings that Locust has no flags for.
#[derive(Debug, Clone, Serialize)]
pub struct RunSettings {
    /// The number of processes on this machine; `None` on a cluster.
    pub processes: Option<u32>,
    /// Whether `processes` is only a default, so that a file that needs a single process gets one.
    pub may_use_one_process: bool,
    /// Whether the first process stays until the end of the test.
    pub has_coordinator: bool,
    /// Whether the job compares two builds. Each needs processes that import the file themselves.
    pub has_two_builds: bool,
    /// Whether to list the files that a cluster would get, although the test stays on this machine.
    pub lists_files: bool,
    /// Replaces `--run-time`.
    pub seconds: Option<f64>,
    /// When tasks start.
    pub pace: Pace,
    /// When Locust's runner may change the load of the running job.
    pub live_control: LiveControl,
    /// The number of workers or processes that `hyperscale locust` asks for, whichever is larger.
    pub requested_spread: Option<u32>,
}

/// When a job takes commands from Locust's runner.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LiveControl {
    /// The job has no client, or its cluster takes no commands. Even a shape is planned in advance.
    Unavailable,
    /// Only if the load cannot be planned, because only a planned load moves between datacenters
    /// and continues without its client.
    LastResort,
    /// For a shape, the web UI, or a file that calls the runner.
    #[default]
    IfNeeded,
    /// Also if the user could press one of Locust's keys.
    ForKeyboard,
}

/// What decides the number of users.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LoadSource {
    Plan,
    /// The plan, until the runner sends its first command.
    PlanThenRunner,
    Runner,
}

/// When tasks start.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Pace {
    /// After the wait time of their user, as in Locust.
    Users,
    /// The same, until this many have run.
    Iterations(u64),
    /// At this rate per second.
    Rate(f64),
    /// One user of each class runs each of its tasks once.
    Once,
}

/// A locustfile with its options.
#[derive(Debug, Deserialize)]
pub struct Description {
    /// Whether it ends by itself, and not only with Ctrl-C.
    pub(crate) has_end: bool,
    /// Set if its ramp cannot start all users in time.
    pub short_ramp: Option<ShortRamp>,
    pub(crate) load_source: LoadSource,
    /// The number of processes on this machine; `None` on a cluster.
    pub(crate) processes: Option<u32>,
    pub(crate) name: String,
    pub(crate) classes: Vec<UserClass>,
    /// The value of `--users`, if it is given.
    pub(crate) users: Option<u32>,
    /// The duration of the load.
    pub(crate) seconds: f64,
    /// How long a user that is stopped has to finish its task.
    pub(crate) stop_seconds: f64,
    pub(crate) warmup_seconds: f64,
    /// Whether the file has code that can fail the test, such as a listener that sets the exit code.
    pub(crate) has_own_verdict: bool,
    /// Whether the file may read from the terminal while its job runs.
    pub(crate) may_prompt: bool,
    /// How cores get their processes.
    pub launch: Launch,
    /// The value of the secret [`crate::PRIVATE_SETTINGS`].
    pub(crate) private: String,
    /// The variables that the file names, and those that the user has given to it.
    pub(crate) variables: BTreeMap<String, String>,
    /// The strings of its code that may be the names of variables.
    pub(crate) variable_names: BTreeSet<String>,
    /// Whether it computes the names of variables, or imports packages that may read any.
    pub(crate) reads_any_variable: bool,
    /// The file's own options that do not have their defaults.
    pub(crate) custom_options: BTreeMap<String, String>,
    /// The files that the test has read while it was loaded.
    #[serde(default)]
    pub(crate) inputs: Vec<PathBuf>,
    /// The sizes of the files that workers on other machines get, by path.
    pub(crate) files: BTreeMap<String, usize>,
    /// Warnings to show before the test starts.
    pub warnings: Vec<String>,
    /// The zip file with those files, if the test runs on a cluster.
    #[serde(skip)]
    pub(crate) archive: Option<Vec<u8>>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct UserClass {
    pub(crate) name: String,
    pub(crate) weight: f64,
    /// The number of its users, or 0 if the weight decides it.
    pub(crate) fixed_count: u32,
    /// The number of its distinct tasks.
    pub(crate) tasks: u64,
    /// The changes of its number of users, in order of time.
    pub(crate) changes: Vec<UserCount>,
}

impl UserClass {
    pub(crate) fn peak_users(&self) -> u64 {
        self.changes.iter().map(|change| u64::from(change.users)).max().unwrap_or(0)
    }
}

/// A number of users at a time of the test. Python sends it as the list `[seconds, users]`.
#[derive(Debug, Clone, Copy, Deserialize)]
pub(crate) struct UserCount {
    pub(crate) seconds: f64,
    pub(crate) users: u32,
}
