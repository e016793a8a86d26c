//! The state from which a part continues the load of a datacenter that was given up.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::EndStatus;
use hyperscale_plan::expr::Value;
use serde::{Deserialize, Serialize};

/// The progress of a workflow in the part that was given up.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "times are job times")]
pub enum InheritedProgress {
    /// The workflow has not started.
    Waiting,
    /// The workflow continues from the time `at` within its load.
    Running { started: Duration, at: Duration },
    /// The workflow ended at the job time `at`.
    Ended {
        started: Option<Duration>,
        status: EndStatus,
        at: Duration,
        published: BTreeMap<String, Value>,
    },
}

/// The state with which an offered part takes over from the part that was given up.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Resumption {
    /// The job time at which the offer was sent.
    pub job_time: Duration,
    /// The progress of each workflow, in the plan's order.
    pub workflows: Vec<InheritedProgress>,
}
