//! The status of a test in k6's terms.

use hyperscale_k6::Executor;
use hyperscale_results::LiveView;
use serde::{Serialize, Serializer};

/// The stages of a test, with k6's numbers. Those below 4 pass before the API listens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    PausedBeforeRun = 4,
    Started = 5,
    Setup = 6,
    Running = 7,
    Teardown = 8,
    Ended = 9,
    Interrupted = 10,
}

impl Stage {
    /// The stage of a job that has not ended. A workflow before the scenarios is `setup()`, and
    /// one after them is `teardown()`.
    pub(super) fn of(view: &LiveView, executors: &[Executor]) -> Self {
        let is_scenario = |name: &String| executors.iter().any(|executor| executor.name == *name);
        let latest = view.workflows.iter().rposition(|(_, state)| state != "waiting");

        match latest {
            None => Self::Started,
            Some(index) if is_scenario(&view.workflows[index].0) => Self::Running,
            // A scenario may still wait for its `startTime`.
            Some(0) if view.workflows[0].1 == "completed" => Self::Running,
            Some(0) => Self::Setup,
            Some(_) => Self::Teardown,
        }
    }
}

impl Serialize for Stage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u8(*self as u8)
    }
}

/// The attributes of `/v1/status`.
#[derive(Debug, Clone, Copy, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "this is k6's format")]
pub(super) struct Status {
    #[serde(rename = "status")]
    pub(super) stage: Stage,
    pub(super) paused: bool,
    /// Active VUs.
    pub(super) vus: u32,
    /// Initialized VUs.
    #[serde(rename = "vus-max")]
    pub(super) vus_max: u32,
    /// Whether the API, a signal, a threshold, or the script has stopped the test.
    pub(super) stopped: bool,
    /// As in k6, this stays set after a test that was stopped.
    pub(super) running: bool,
    /// Whether a threshold fails.
    pub(super) tainted: bool,
}
