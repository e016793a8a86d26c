//! The state from which a part continues the load of a datacenter that was given up.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::EndStatus;
use hyperscale_plan::expr::Value;
use serde::{Deserialize, Serialize};

/// The progress of a workflow in the part that was given up.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "times are job times")]
pub enum Inherited {
    /// It has not started.
    Waiting,
    /// Its load continues from the load time `at`.
    Running { started: Duration, at: Duration },
    /// Nothing of it is left to run.
    Ended {
        started: Option<Duration>,
        status: EndStatus,
        at: Duration,
        published: BTreeMap<String, Value>,
    },
}

/// The part of an offer that makes it continue another part.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Resumption {
    /// The job time at which the offer was sent.
    pub job_time: Duration,
    /// In the plan's order.
    pub workflows: Vec<Inherited>,
}
