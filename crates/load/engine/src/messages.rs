//! Messages between the engine and its cores.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use hyperscale_metrics::WindowFigures;
use hyperscale_model::{AttemptId, JobId};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Batch, LoadSteering, Slice, Supply};

use crate::progress;
use crate::schedule::draws::Draws;
use crate::schedule::iterations::Iterations;
use crate::work::{RunEnd, Stop, Work};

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
}

/// Command to a core.
#[derive(Debug, Clone)]
pub(crate) enum Command {
    Prepare { work: Arc<Work>, slice: Slice, shared: Shared },
    Start { attempt: AttemptId, job_zero: Instant, load_zero: Instant, at: Instant, late: Duration },
    Lease { until: Instant },
    FromCoordinator { job: JobId, bytes: Vec<u8> },
    Steer { attempt: AttemptId, steering: Arc<LoadSteering> },
    Rows { attempt: AttemptId, batches: Arc<[Batch]>, supply: Supply },
    HandOver { attempt: AttemptId, at: Duration, by: Instant },
    Stop { attempt: AttemptId, stop: Stop, by: Instant },
}

/// Message from a core, for [`Engine::join`](crate::Engine::join).
#[derive(Debug)]
pub struct CoreEvent {
    pub(crate) core: u32,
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

#[derive(Debug)]
pub(crate) enum CoreMessage {
    Prepared,
    Unprepared(String),
    Window {
        window: u64,
        figures: Box<WindowFigures>,
        /// VUs of a core that has ended within this window. They are not part of `figures`, and
        /// count only if the attempt continues on another core.
        ended_vus: Option<u32>,
    },
    RowsWanted,
    ToCoordinator(Vec<u8>),
    /// `stop` is the kind of stop, if there was one.
    Ended {
        end: RunEnd,
        published: BTreeMap<String, Value>,
        stop: Option<Stop>,
    },
}
