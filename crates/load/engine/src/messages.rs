//! Messages between the engine and its cores.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use hyperscale_metrics::{RowBudget, WindowStats};
use hyperscale_model::{AttemptId, JobId};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Batch, LoadSteering, Supply};

use crate::progress;
use crate::schedule::draws::Draws;
use crate::schedule::iterations::Iterations;
use crate::schedule::numbering::LaneCounts;
use crate::schedule::running_cores::RunningCores;
use crate::work::{EarlierLoad, Lane, RunEnd, Stop, Work};

/// State shared by the cores of an attempt.
#[derive(Debug, Clone, Default)]
pub(crate) struct Shared {
    /// The iterations, if the policy shares them.
    pub(crate) iterations: Arc<OnceLock<Arc<Iterations>>>,
    /// See `Run::shared`.
    pub(crate) runtime_state: Arc<OnceLock<Arc<dyn Any + Send + Sync>>>,
    /// Present if the attempt draws unique rows.
    pub(crate) draws: Option<Arc<Draws>>,
    pub(crate) progress: Arc<progress::Counters>,
    pub(crate) running_cores: RunningCores,
    /// Limits the rows for the client's files.
    pub(crate) row_budget: Arc<Mutex<RowBudget>>,
    /// If the job has two builds, the delay of the lane that has started first. All lanes shift their
    /// load by it, so that they keep the same schedule.
    pub(crate) start_delay: Option<Arc<OnceLock<Duration>>>,
}

/// The times at which an attempt starts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StartTimes {
    /// The instant at which the job time was zero.
    pub(crate) job_zero: Instant,
    /// The instant at which the load time was zero.
    pub(crate) load_zero: Instant,
    /// The instant at which the core starts the load.
    pub(crate) at: Instant,
    /// How long before `at` the start was due.
    pub(crate) late: Duration,
}

/// A command to a core. The methods of [`Engine`](crate::Engine) describe their effects.
#[derive(Debug, Clone)]
pub(crate) enum Command {
    ContinueAfter { attempt: AttemptId, earlier: EarlierLoad },
    Prepare { work: Arc<Work>, lanes: Vec<Lane>, shared: Shared },
    Start { attempt: AttemptId, times: StartTimes },
    Lease { until: Instant },
    FromCoordinator { job: JobId, bytes: Vec<u8> },
    Steer { attempt: AttemptId, steering: Arc<LoadSteering> },
    Rows { attempt: AttemptId, batches: Arc<[Batch]>, supply: Supply },
    HandOver { attempt: AttemptId, at: Duration, by: Instant },
    Stop { attempt: AttemptId, stop: Stop, by: Instant },
}

/// Message from a core, for [`Engine::merge_event`](crate::Engine::merge_event).
#[derive(Debug)]
pub struct CoreEvent {
    pub(crate) core: u32,
    pub(crate) lane: usize,
    pub(crate) attempt: AttemptId,
    pub(crate) message: CoreMessage,
}

impl CoreEvent {
    /// The attempt that the message belongs to.
    #[must_use]
    pub const fn attempt(&self) -> AttemptId {
        self.attempt
    }
}

/// What one core reports. The messages of all cores merge into an
/// [`AttemptUpdate`](crate::AttemptUpdate).
#[derive(Debug)]
pub(crate) enum CoreMessage {
    Prepared,
    Unprepared(String),
    Window {
        window: u64,
        stats: Box<WindowStats>,
        /// VUs of a core that has ended within this window. They are not part of `stats`, and
        /// count only if the attempt continues on another core.
        ended_vus: Option<u32>,
    },
    RowsWanted,
    IterationsCounted(LaneCounts),
    ToCoordinator(Vec<u8>),
    /// `stop` is the kind of stop, if there was one.
    Ended {
        end: RunEnd,
        published: BTreeMap<String, Value>,
        stop: Option<Stop>,
    },
}
