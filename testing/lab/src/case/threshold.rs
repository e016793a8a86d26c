//! Thresholds, and the requests that they select.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::test::{Chat, Check, Step, Workflow};

/// A threshold of a test.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Threshold {
    pub metric: Metric,
    pub aggregate: Aggregate,
    /// A time, a count, or the fraction that may fail, also for checks.
    pub limit: f64,
    pub scope: Scope,
}

impl Threshold {
    /// A threshold on the whole test.
    #[must_use]
    pub fn new(metric: Metric, aggregate: Aggregate, limit: f64) -> Self {
        Self { metric, aggregate, limit, scope: Scope::default() }
    }

    #[must_use]
    pub fn within(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }
}

/// What a threshold measures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Metric {
    Latency,
    ServiceTime,
    FirstByte,
    IterationDuration,
    Delivery(Chat),
    Failed,
    /// All checks, or one of them.
    Checks(Option<Check>),
    Requests,
    /// The attempts that got this status.
    Status(u16),
    Retries,
}

/// How a threshold combines its samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Aggregate {
    Percentile(u8),
    Average,
    Max,
    Fraction,
    CountBelow,
    CountAtLeast,
}

/// The requests that a threshold selects.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Scope {
    pub workflow: Option<String>,
    /// All steps are selected if this is empty.
    pub steps: Vec<String>,
    pub tag: Option<String>,
    pub during: Option<Range<f64>>,
}

impl Scope {
    #[must_use]
    pub fn of_workflow(name: &str) -> Self {
        Self { workflow: Some(name.to_owned()), ..Self::default() }
    }

    #[must_use]
    pub fn of_step(name: &str) -> Self {
        Self { steps: vec![name.to_owned()], ..Self::default() }
    }

    #[must_use]
    pub fn selects(&self, workflow: &Workflow, step: &Step) -> bool {
        self.workflow.as_ref().is_none_or(|name| *name == workflow.name)
            && (self.steps.is_empty() || self.steps.contains(&step.name))
            && (self.tag.is_none() || self.tag == step.tag)
    }
}
