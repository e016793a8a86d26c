//! What nodes tell each other so that jobs can share a datacenter: who uses which cores, how much,
//! and who waits. Nodes before 0.2.0 send none of it, which reads as the defaults.

use std::time::Duration;

use hyperscale_model::{AttemptId, ClientId, JobId, Pressure, Signals, SlowWork, WorkflowIndex};
use serde::{Deserialize, Serialize};

/// The client of a job, and what it may use.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tenant {
    /// Who submitted the job.
    pub client: Option<ClientId>,
    /// Cores that all its jobs together may hold in a datacenter.
    pub cores_max: Option<u32>,
    /// Set if all gates have release 0.2.0 or later, and so can read all causes of gaps.
    pub gates_are_current: bool,
}

/// How an attempt fares on its cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// How busy its busiest core was in the last window, in thousandths.
    pub busy: u16,
    /// VUs that were within an iteration in that window.
    pub vus: u32,
    /// Requests in that window.
    pub requests: u64,
    /// 99th percentile of how late its starts were in that window.
    pub lag_us: Option<u32>,
    /// Set while its cores are near their limit.
    pub strain: Option<Strained>,
    /// Time in which it has made no progress, while its worker ran.
    pub stalled_ms: u32,
    /// Work before the load that makes progress, and asks for the time that it takes.
    pub asks_time: Option<SlowWork>,
    /// How often the time limit of its `setup()` was extended.
    pub setup_extensions: u32,
}

/// An attempt since its cores have been near their limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Strained {
    /// How long that has lasted.
    pub for_ms: u32,
    /// Starts that were due, in percent of those that were made.
    pub demand: u32,
    /// The mean time of an iteration, if any has ended.
    pub iteration_ms: Option<u32>,
}

/// What a leader asks of a worker's attempts, beside stops and steering.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Orders {
    /// Attempts to hand over, so that their load continues on other cores.
    pub move_on: Vec<AttemptId>,
    /// Attempts to give up at once, because they make no progress.
    pub revoke: Vec<AttemptId>,
    /// Attempts that are to send their metrics in longer windows.
    pub pressure: Vec<(AttemptId, Pressure)>,
}

/// A time limit that was extended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extension {
    /// The workflow that needed the time.
    pub workflow: WorkflowIndex,
    /// What it needed the time for.
    pub work: SlowWork,
    /// How much time it got.
    pub by: Duration,
}

/// What a part was granted, and what it waits for.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PartShare {
    /// Extensions of its deadline, in order.
    pub deadline_extensions: Vec<Extension>,
    /// Extensions of the time limit of its `setup()`, in order.
    pub setup_extensions: Vec<Extension>,
    /// What it waits for, if it waits.
    pub lacks: Option<Lack>,
    /// Set if it stays paused until its load has cores again.
    pub is_resuming: bool,
}

/// Why load that could start has no cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Lack {
    /// None is free.
    #[default]
    Cores,
    /// Fewer workers have a free core than the job asks for.
    Workers,
    /// Its client holds as many cores as it may.
    Allowance,
}

/// What jobs ask of a datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Demand {
    /// Cores that running and waiting jobs need together.
    pub cores_wanted: u32,
    /// The most workers that one of these jobs asks for; 0 if none does.
    pub workers_wanted: u32,
    /// Workers that went away without draining, and are not forgotten yet.
    pub workers_lost: u32,
    /// The first jobs that wait for cores, in the order in which they are served.
    pub waiting: Vec<WaitingJob>,
}

/// A job that waits for cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingJob {
    /// The job.
    pub job: JobId,
    /// Cores that it needs to start.
    pub cores: u32,
    /// Estimated time until it gets them.
    pub wait_ms: Option<u64>,
    /// Why it has none.
    #[serde(default)]
    pub lacks: Lack,
    /// The job whose cores it is expected to get.
    #[serde(default)]
    pub behind: Option<JobId>,
}

/// A node's health and load.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeLoad {
    /// The three signals of its health.
    pub signals: Signals,
    /// Set for a worker that went away without draining.
    pub lost: bool,
    /// Time since it was last heard of.
    pub silent_ms: u64,
    /// The cores that jobs have on it.
    pub seats: Vec<SeatLoad>,
    /// VUs that are within an iteration.
    pub vus: u32,
    /// The highest 99th percentile of how late starts are, among its attempts.
    pub lag_us: Option<u32>,
    /// The most time that a draining worker still takes.
    pub leaves_in_ms: Option<u64>,
    /// How long it took until other workers sent all the load of a lost one.
    pub moved_within_ms: Option<u64>,
}

impl Default for NodeLoad {
    fn default() -> Self {
        Self::of(Signals { alive: true, ready: true, progress: true })
    }
}

impl NodeLoad {
    /// Of a node that sends no load.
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
        }
    }
}

/// Cores that a job has on a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeatLoad {
    /// Numbers the worker's sets of cores. Jobs that share a core have the same number.
    pub seat: u32,
    /// The job.
    pub job: JobId,
    /// Number of cores.
    pub cores: u32,
    /// How busy the busiest of them is, in percent.
    pub busy: u8,
}
