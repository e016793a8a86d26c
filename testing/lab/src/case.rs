//! The one format for cases: a test, the behavior of its target, and what happens to its cluster.
//!
//! All times are in seconds. Recordings contain their case, so a new field needs a default.

mod cluster;
mod load;
mod target;
mod test;
mod threshold;

use serde::{Deserialize, Serialize};

pub use self::cluster::{
    Action, Cluster, Deed, Hit, Moment, Node, Placement, Python, Role, Signal, Worker,
};
pub use self::load::{Load, Profile, Stage};
pub use self::target::{
    Attempts, Bottleneck, Effect, Fault, Flaw, Latency, Selection, Server, Target, Time,
};
pub use self::test::{Chat, Check, OAuth, Retry, Step, Test, Workflow, paths};
pub use self::threshold::{Aggregate, Metric, Scope, Threshold};

/// Everything that is needed to repeat a run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Case {
    /// The seed of the test's and the target's random choices.
    pub seed: u64,
    /// The language of a real run. A virtual run always uses YAML.
    pub language: Language,
    /// What the user has written.
    pub test: Test,
    /// How the target responds.
    pub target: Target,
    /// The nodes that run the test.
    pub cluster: Cluster,
    /// Commands and faults, in order.
    pub actions: Vec<Action>,
    /// The target of an earlier run, with which this one is compared.
    pub baseline: Option<Target>,
    /// What the log of this case can prove.
    pub subjects: Vec<Subject>,
}

/// A test language.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Language {
    /// A YAML test.
    #[default]
    Yaml,
    /// A k6 script.
    K6,
    /// A locustfile.
    Locust,
}

/// A group of the oracle's rules. Each needs something of the case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// The verdict and each threshold. The job must not be paused.
    Verdict,
    /// The verdict, by its default limits. Requests must end quickly, and must not be retried.
    Defaults,
    /// Load that is lost in stalls and refused logins. Faults must be harmless or severe.
    Waits,
    /// The verdict, by what users would have seen. Faults must not depend on the load.
    Probe,
    /// The exact counts and the errors table. No request may be interrupted.
    Errors,
    /// The latencies of each step. No request may be retried or wait for a token.
    Latencies,
    /// Times, time series, and gaps. The first workflow must have a steady rate throughout.
    Timeline,
    /// Recovery from the loss of one node. Each workflow must have a steady load and one step.
    Failover,
    /// The table of stages.
    Stages,
    /// The limit of a ramp.
    Limit,
    /// The findings. The target must have at most one kind of trouble.
    Findings,
    /// The answers to a spike and to a soak.
    Answers,
    /// The comparison with the baseline.
    Comparison,
}

impl Case {
    /// Whether the target has neither a fault nor a bottleneck.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.target.faults.is_empty() && self.target.bottleneck.is_none()
    }

    /// Whether the oracle checks a subject.
    #[must_use]
    pub fn proves(&self, subject: Subject) -> bool {
        self.subjects.contains(&subject)
    }

    /// The faults of nodes, each with its moment.
    pub fn hits(&self) -> impl Iterator<Item = (&Moment, &Hit)> {
        self.actions.iter().filter_map(|action| match &action.deed {
            Deed::Hit(hit) => Some((&action.moment, hit)),
            Deed::Pause | Deed::Resume | Deed::Scale { .. } => None,
        })
    }

    /// The path whose requests get no response until a node has been hit.
    #[must_use]
    pub fn held_path(&self) -> Option<&str> {
        self.actions.iter().find_map(|action| match &action.moment {
            Moment::Held(path) => Some(path.as_str()),
            _ => None,
        })
    }
}
