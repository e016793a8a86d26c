//! Causes of missing load, with the descriptions that all outputs share.

use serde::{Deserialize, Serialize};

/// The reason that planned load was not sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "`description` explains each")]
pub enum LoadCause {
    NoFreeVu,
    MaxDuration,
    VuFailed,
    SetupUnfinished,
    Stalled,
    TaskStuck,
    TaskSkipped,
    VuStopped,
    RowsUsedUp,
    TooFewRows,
    Aborted,
    Deadline,
    WorkflowSkipped,
    TooFewVus,
    GeneratorLate,
    CoreLost,
    Memory,
    NoDescriptors,
    NoPorts,
    NoRoute,
    TargetDenied,
    WorkerLost,
    WorkerRestarted,
    WorkerDrained,
    Moved,
    NoProgress,
    NoLeader,
    LateStart,
    RowsLate,
    NotPlaced,
    DatacenterLost,
    DatacenterLeftOut,
    MetricsLost,
    EarlierRelease,
    BestEffort,
    ScaledDown,
    Cancelled,
    NoSharedRevision,
    Unexplained,
}

/// The side at fault for missing load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the names say it")]
pub enum Side {
    Target,
    Test,
    Generator,
    Cluster,
    User,
}

/// The human-readable description of a cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CauseDescription {
    /// The side at fault.
    pub side: Side,
    /// The cause, as a clause.
    pub sentence: &'static str,
    /// Suggested action; empty if nothing is wrong.
    pub advice: &'static str,
}

impl LoadCause {
    /// All causes, in the order in which they are documented.
    pub const ALL: [Self; 39] = [
        Self::NoFreeVu,
        Self::MaxDuration,
        Self::VuFailed,
        Self::SetupUnfinished,
        Self::Stalled,
        Self::TaskStuck,
        Self::TaskSkipped,
        Self::VuStopped,
        Self::RowsUsedUp,
        Self::TooFewRows,
        Self::Aborted,
        Self::Deadline,
        Self::WorkflowSkipped,
        Self::TooFewVus,
        Self::GeneratorLate,
        Self::CoreLost,
        Self::Memory,
        Self::NoDescriptors,
        Self::NoPorts,
        Self::NoRoute,
        Self::TargetDenied,
        Self::NoSharedRevision,
        Self::WorkerLost,
        Self::WorkerRestarted,
        Self::WorkerDrained,
        Self::Moved,
        Self::NoProgress,
        Self::NoLeader,
        Self::LateStart,
        Self::RowsLate,
        Self::NotPlaced,
        Self::DatacenterLost,
        Self::DatacenterLeftOut,
        Self::MetricsLost,
        Self::EarlierRelease,
        Self::BestEffort,
        Self::ScaledDown,
        Self::Cancelled,
        Self::Unexplained,
    ];

    /// The responsible side, the description, and the advice.
    #[must_use]
    pub const fn description(self) -> CauseDescription {
        use Side::{Cluster, Generator, Target, Test, User};

        let (side, sentence, advice) = match self {
            Self::NoFreeVu => (Target, "all VUs were busy", "raise `max_vus`"),
            Self::MaxDuration => {
                (Target, "the load reached its `max_duration`", "raise `max_duration`, or add VUs")
            }
            Self::VuFailed => {
                (Target, "VUs failed in their setup, or ended after an error", "see the errors")
            }
            Self::SetupUnfinished => (
                Target,
                "the VU setup failed or did not finish",
                "see the steps of `each_vu.setup`",
            ),
            Self::Stalled => (
                Target,
                "the target stopped responding",
                "see the target's logs; if a step is meant to be slow, allow that with a threshold on the step",
            ),
            Self::TaskStuck => {
                (Target, "tasks of a locustfile were stuck", "check what the tasks are waiting for")
            }

            Self::TaskSkipped => (
                Test,
                "users stopped before their task sent a request",
                "check whether they ran out of data",
            ),
            Self::VuStopped => (Test, "VUs ended with `stop: vu`", ""),
            Self::RowsUsedUp => (Test, "the unique rows were used up", ""),
            Self::TooFewRows => (
                Test,
                "the unique rows ran out",
                "add rows; with `on_end: stop`, they only have to last until the peak",
            ),
            Self::Aborted => (Test, "the test or a threshold stopped the job", ""),
            Self::Deadline => (Test, "the job exceeded its deadline", "raise `run.deadline`"),
            Self::WorkflowSkipped => (Test, "a workflow that it depends on did not complete", ""),
            Self::TooFewVus => (
                Test,
                "a datacenter was assigned iterations, but no VUs",
                "give the workflow more VUs, or use fewer datacenters",
            ),

            Self::GeneratorLate => (
                Generator,
                "the generator fell behind schedule",
                "give it more CPU, or add workers",
            ),
            Self::CoreLost => (Generator, "a load thread failed or hung", "see the worker's log"),
            Self::Memory => {
                (Generator, "a worker ran out of memory", "give it more memory, or add workers")
            }
            Self::NoDescriptors => (
                Generator,
                "the generator had no file descriptors left",
                "raise its open file limit, or add workers",
            ),
            Self::NoPorts => (
                Generator,
                "the generator had no local ports left",
                "reuse connections, or add source addresses or workers",
            ),
            Self::NoRoute => (
                Generator,
                "a worker had no route to the target",
                "check the worker's network and the target's address",
            ),
            Self::TargetDenied => (
                Generator,
                "a worker does not allow the target",
                "see its `--deny-target` and `--allow-target`",
            ),
            Self::NoSharedRevision => (
                Test,
                "Hyperscale and the target share no revision of the protocol",
                "enable a revision on the target that Hyperscale speaks",
            ),

            Self::WorkerLost => (Cluster, "a worker was lost", "check its machine and the network"),
            Self::WorkerRestarted => (Cluster, "a worker restarted", "see the worker's log"),
            Self::WorkerDrained => (
                Cluster,
                "a worker was drained",
                "VUs move once all have finished their iterations and another worker has room",
            ),
            Self::Moved => (
                Cluster,
                "the load moved to other cores",
                "give the job enough cores from the start with `--cores`",
            ),
            Self::NoProgress => {
                (Generator, "a worker made no progress with the load", "see the worker's log")
            }
            Self::NoLeader => (
                Cluster,
                "the workers could not reach the leading manager",
                "check the managers and the network",
            ),
            Self::LateStart => (Cluster, "a worker started late", "check the network"),
            Self::RowsLate => (
                Cluster,
                "unique rows or shared iterations arrived too late",
                "check the managers and the network",
            ),
            Self::NotPlaced => (Cluster, "no worker could run the load", "check the workers"),
            Self::DatacenterLost => {
                (Cluster, "a datacenter did not report", "check its managers and the network")
            }
            Self::DatacenterLeftOut => (
                Cluster,
                "a datacenter was left out",
                "see `hyperscale cluster status`, or allow that with `best_effort`",
            ),
            Self::MetricsLost => {
                (Cluster, "metrics did not reach the gate", "check the nodes and the network")
            }
            Self::EarlierRelease => {
                (Cluster, "the release that ran the job did not record its load", "")
            }

            Self::BestEffort => (User, "`best_effort` ended the job without a datacenter", ""),
            Self::ScaledDown => (User, "the load was scaled down", ""),
            Self::Cancelled => (User, "the load was cancelled", ""),
            Self::Unexplained => (Cluster, "the cause is unknown", "please report this as a bug"),
        };

        CauseDescription { side, sentence, advice }
    }

    /// Whether the cause is detected only after the load was counted as done, so that the account
    /// must subtract it from `done`.
    #[must_use]
    pub const fn is_taken_from_done(self) -> bool {
        matches!(
            self,
            Self::SetupUnfinished
                | Self::TaskStuck
                | Self::TaskSkipped
                | Self::NoDescriptors
                | Self::NoPorts
                | Self::NoRoute
                | Self::TargetDenied
                | Self::NoSharedRevision
        )
    }

    /// Whether the load ended without a final report, so that it may have sent unreported requests.
    #[must_use]
    pub const fn hides_requests(self) -> bool {
        matches!(
            self,
            Self::WorkerLost
                | Self::WorkerRestarted
                | Self::CoreLost
                | Self::NoProgress
                | Self::DatacenterLost
                | Self::MetricsLost
                | Self::BestEffort
        )
    }

    /// Whether the user or the test chose to omit this load, so the job stays conclusive.
    #[must_use]
    pub const fn is_intended(self) -> bool {
        matches!(self.description().side, Side::User)
            || matches!(self, Self::VuStopped | Self::RowsUsedUp)
    }
}

/// A limit of Hyperscale that can end an iteration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "`description` explains each")]
pub enum OwnLimit {
    ComputeTime,
    ScriptMemory,
    BodySize,
    WorkerMemory,
}

impl OwnLimit {
    /// All limits.
    pub const ALL: [Self; 4] =
        [Self::ComputeTime, Self::ScriptMemory, Self::BodySize, Self::WorkerMemory];

    /// The description and the advice.
    #[must_use]
    pub const fn description(self) -> CauseDescription {
        let (sentence, advice) = match self {
            Self::ComputeTime => (
                "the script computed for too long without a pause",
                "raise `options.ext.hyperscale.stretch`",
            ),
            Self::ScriptMemory => {
                ("the script used too much memory", "raise `options.ext.hyperscale.memory`")
            }
            Self::BodySize => (
                "a response was too large to be read",
                "check or capture a header, or request a smaller response",
            ),
            Self::WorkerMemory => (
                "the worker had no memory left for responses",
                "give it more memory, or add workers",
            ),
        };

        CauseDescription { side: Side::Generator, sentence, advice }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_each_cause() {
        let page = include_str!("../../../../docs/reference/results.md");
        let causes = LoadCause::ALL.map(LoadCause::description);

        for CauseDescription { sentence, .. } in
            causes.into_iter().chain(OwnLimit::ALL.map(OwnLimit::description))
        {
            assert!(
                page.contains(&format!("| {sentence} |")),
                "docs/reference/results.md lacks: {sentence}"
            );
        }
    }
}
