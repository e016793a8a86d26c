//! Data for sharing a datacenter between jobs: core assignments, utilization, and queues.

use std::time::Duration;

use hyperscale_model::{AttemptId, ClientId, JobId, Pressure, Signals, SlowWork, WorkflowIndex};
use hyperscale_plan::Capabilities;
use serde::{Deserialize, Serialize};

/// The client of a job, with its limits.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tenant {
    /// The client that submitted the job.
    pub client: Option<ClientId>,
    /// Cores that all its jobs together may hold in a datacenter.
    pub cores_max: Option<u32>,
}

/// The utilization and progress of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// Utilization of its busiest core in the last window, in thousandths.
    pub busy: u16,
    /// VUs that were within an iteration in that window.
    pub vus: u32,
    /// Requests in that window.
    pub requests: u64,
    /// 99th percentile of its iteration start delays in that window.
    pub lag_us: Option<u32>,
    /// Set while its cores are near their limit.
    pub saturation: Option<Saturation>,
    /// Time in which it has made no progress, while its worker ran.
    pub stalled_ms: u32,
    /// Preparatory work that is making progress and requests a deadline extension.
    pub extension_request: Option<SlowWork>,
    /// Number of extensions of its `setup()` timeout.
    pub setup_extensions: u32,
}

impl Usage {
    /// A running attempt makes progress with each window of metrics. If a window is later than
    /// this, the attempt hangs, and is not known to have sent load since its previous window.
    pub const WINDOW_DELAY_MAX: Duration = Duration::from_secs(1);
}

/// The state of an attempt since its cores came near their limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Saturation {
    /// Duration of that state.
    pub for_ms: u32,
    /// Iterations that were due, in percent of those that started.
    pub demand: u32,
    /// The mean time of an iteration, if any has ended.
    pub iteration_ms: Option<u32>,
}

/// A leader's commands for a worker's attempts, other than stops and steering.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Orders {
    /// Attempts to hand over, so that their load continues on other cores.
    pub move_on: Vec<AttemptId>,
    /// Attempts to abandon immediately, because they make no progress.
    pub revoke: Vec<AttemptId>,
    /// Attempts that are to send their metrics in longer windows.
    pub pressure: Vec<(AttemptId, Pressure)>,
}

/// A time limit that was extended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extension {
    /// The workflow that needed the time.
    pub workflow: WorkflowIndex,
    /// The work that needed the time.
    pub work: SlowWork,
    /// Length of the extension.
    pub by: Duration,
}

/// The extensions that a part was granted, and the resource that it waits for.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PartScheduling {
    /// Extensions of its deadline, in order.
    pub deadline_extensions: Vec<Extension>,
    /// Extensions of the time limit of its `setup()`, in order.
    pub setup_extensions: Vec<Extension>,
    /// The missing resource, if the part is waiting.
    pub lacks: Option<Lack>,
    /// Set if it stays paused until its load has cores again.
    pub is_resuming: bool,
    /// Explains `lacks`.
    pub wait_details: Option<WaitDetails>,
    /// The workflows that have run on fewer workers than the test asks for.
    pub worker_shortfalls: Vec<WorkerShortfall>,
}

impl PartScheduling {
    /// The time that all extensions add to the job's deadline.
    #[must_use]
    pub fn deadline_extension(&self) -> Duration {
        self.deadline_extensions.iter().map(|extension| extension.by).sum()
    }
}

/// The workers that a waiting part needs, compared with those of its datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WaitDetails {
    /// The placed workflows with a shard that has lost its worker, and has no other yet.
    pub interrupted: Vec<WorkflowIndex>,
    /// The workers that the test asks for, as far as its workflows can use them.
    pub workers_wanted: u32,
    /// The workers that take load, advertise all that the plan needs, and have not refused it.
    pub workers_capable: u32,
    /// Those of the capable workers that have a free core, or already run the part.
    pub workers_available: u32,
    /// The needs of the plan that keep it from using other workers.
    pub missing: Capabilities,
    /// The last refusal of the part by a worker that is still present.
    pub refusal: Option<WorkerRefusal>,
}

/// A worker's explanation of why it cannot run some load.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerRefusal {
    /// The name of the worker, or else its ID.
    pub worker: String,
    /// The beginning of its message.
    pub reason: String,
}

/// A workflow that has run on fewer workers than its test asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerShortfall {
    /// The affected workflow.
    pub workflow: WorkflowIndex,
    /// The lowest number of workers, including those of concurrent workflows.
    pub workers: u32,
    /// The job time at which it first had that number.
    pub since: Duration,
}

/// The reason that load which is ready to start has no cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum Lack {
    /// None is free.
    #[default]
    Cores,
    /// Fewer workers have a free core than the job asks for.
    Workers,
    /// Its client has reached its core quota.
    Allowance,
}

/// The capacity that jobs need in a datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Demand {
    /// Cores that running and waiting jobs need together.
    pub cores_wanted: u32,
    /// The most workers that one of these jobs asks for; 0 if none does.
    pub workers_wanted: u32,
    /// Workers that disappeared without draining, and are still tracked. They are not counted in
    /// `workers`.
    pub workers_lost: u32,
    /// The first 100 jobs that wait for cores, in the order in which they are served.
    pub waiting: Vec<WaitingJob>,
}

/// A job that waits for cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct WaitingJob {
    /// The queued job.
    pub job: JobId,
    /// Cores that it needs to start.
    pub cores: u32,
    /// Estimated milliseconds until it gets them.
    pub wait_ms: Option<u64>,
    /// The missing resource.
    #[serde(default)]
    pub lacks: Lack,
    /// The job whose cores it is expected to get.
    #[serde(default)]
    pub behind: Option<JobId>,
}

/// A node's health, its load, and the kinds of load that it can run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NodeLoad {
    /// The three signals of its health.
    pub signals: Signals,
    /// True for a worker that disappeared without draining. Its state is then `silent`.
    pub lost: bool,
    /// Milliseconds since the last message of a worker.
    pub silent_ms: u64,
    /// The cores that jobs have on it.
    pub seats: Vec<SeatLoad>,
    /// VUs that are within an iteration.
    pub vus: u32,
    /// The highest 99th percentile of iteration start delays among its attempts, in microseconds.
    pub lag_us: Option<u32>,
    /// Maximum remaining time of a draining worker or sole manager, in milliseconds.
    pub leaves_in_ms: Option<u64>,
    /// For a lost worker, the milliseconds until other workers had taken over all its load.
    pub moved_within_ms: Option<u64>,
    /// The optional features of a worker, such as `python`, `browser`, or `sql`. Null for other
    /// roles.
    pub capabilities: Option<Vec<String>>,
}

impl Default for NodeLoad {
    fn default() -> Self {
        Self::of(Signals { alive: true, ready: true, progress: true })
    }
}

impl NodeLoad {
    /// The load of a node that runs no attempts.
    #[must_use]
    pub const fn of(signals: Signals) -> Self {
        Self {
            signals,
            lost: false,
            silent_ms: 0,
            seats: Vec::new(),
            vus: 0,
            lag_us: None,
            leaves_in_ms: None,
            moved_within_ms: None,
            capabilities: None,
        }
    }
}

/// Cores that a job has on a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct SeatLoad {
    /// Identifies a set of cores on the worker. Jobs that share a core have the same number.
    pub seat: u32,
    /// The job that uses the cores.
    pub job: JobId,
    /// Number of cores.
    pub cores: u32,
    /// Utilization of the busiest of them, in percent.
    pub busy: u8,
}
