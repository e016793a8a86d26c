//! How far a job has been exported to the gate's outputs, and which windows come next.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::chart_update::ChartUpdate;

/// How far the owners of a job have exported it, in job time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Exported {
    /// The outputs have taken the windows up to here.
    pub certainly: Duration,
    /// No later window has left a gate.
    pub at_most: Duration,
}

/// Response to [`Request::Export`](crate::Request::Export).
#[derive(Debug, Clone, PartialEq)]
pub struct Export {
    /// The windows to send; `None` while there are none, or their claim is not stored yet.
    pub update: Option<ChartUpdate>,
    /// What earlier owners have sent.
    pub inherited: Exported,
    /// Set if the job has ended. Its result has the remaining windows.
    pub is_over: bool,
}
