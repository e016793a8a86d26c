//! Deliberate bugs, which show that the invariants detect them.
//!
//! The roles contain no code for mutations. The world falsifies their inputs and outputs, so that
//! they behave as if a rule were missing.
//!
//! To add a mutation, list it below and in [`Mutation::kind`]. Implement it in [`tampering`] if it
//! changes messages, and otherwise in the host or the engine. Then name a seed that detects it in
//! `tests/mutations.rs`, or write a directed test.

pub(crate) mod tampering;

use std::fmt;
use std::str::FromStr;

use crate::Kind;

macro_rules! mutations {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// A deliberate bug.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Mutation {
            $($(#[$doc])* $name,)*
        }

        impl Mutation {
            /// Every mutation.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Its name on the command line.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

mutations! {
    /// Receivers accept a command with a stale fencing token.
    AcceptLowerFence = "accept-lower-fence",
    /// The manager assumes a shorter execution lease than workers do.
    EarlyRedispatch = "early-redispatch",
    /// Workers count their lease from its arrival.
    StretchLease = "stretch-lease",
    /// Cores send load without a lease.
    IgnoreLease = "ignore-lease",
    /// A duplicate delta is counted twice.
    CountDuplicates = "count-duplicates",
    /// The stop caused by a failed threshold is never delivered.
    ForgetAbort = "forget-abort",
    /// Workers report twice as many cores as they have.
    ReleaseTwice = "release-twice",
    /// A crash loses the ledger's last write.
    LoseWrites = "lose-writes",
    /// Metrics are acknowledged without a checkpoint.
    LoseCheckpoints = "lose-checkpoints",
    /// Metrics are acknowledged, but the changes since the last checkpoint are not on disk.
    LoseChanges = "lose-changes",
    /// A leader considers itself confirmed for as long as it leads.
    ServeUnconfirmed = "serve-unconfirmed",
    /// Running attempts ignore pauses and scaling.
    ForgetSteering = "forget-steering",
    /// After a takeover, attempts start as if the job had never been steered.
    OldSteering = "old-steering",
    /// After a takeover, attempts draw unique rows from the beginning again.
    DrawAgain = "draw-again",
    /// Rows of lost attempts count as never sent.
    ForgetLostRows = "forget-lost-rows",
    /// A leader serves before its barrier is committed.
    SkipBarrier = "skip-barrier",
    /// A manager keeps acting as leader after losing leadership.
    IgnoreLeadershipLoss = "ignore-leadership-loss",
    /// A probe counts as answered as soon as it is sent.
    SentProbeIsLife = "sent-probe-is-life",
    /// A job ends before one of its datacenters has finished.
    EarlyCompletion = "early-completion",
    /// Every report of a leader counts as its newest one.
    ProgressByFence = "progress-by-fence",
    /// A later attempt gets a different context than the first.
    RecomputeContext = "recompute-context",
    /// A manager forgets the result of a part as soon as it has been sent.
    DropResult = "drop-result",
    /// After a takeover, the gate does not forward a cancellation to the datacenters.
    LoseCancel = "lose-cancel",
    /// A cancellation waits for unreachable datacenters.
    AwaitSilent = "await-silent",
    /// A gate acknowledges the end of a part whose job it does not know.
    ForgetUnheard = "forget-unheard",
    /// A node whose ledger is missing starts with an empty one.
    StartEmpty = "start-empty",
    /// A gate acknowledges a replica of metrics without storing it.
    ForgetCopies = "forget-copies",
    /// A gate acknowledges a blob without storing it.
    ForgetBlobs = "forget-blobs",
    /// Departed nodes stay in the tables of other nodes.
    ForgetNobody = "forget-nobody",
    /// Gates do not report which datacenters they reach, so jobs never move to a gate that does.
    KeepJobs = "keep-jobs",
    /// A workflow waits for its dependencies only in its own datacenter.
    WaitAlone = "wait-alone",
    /// Cleanup after a stop has no time limit, and workers hide that.
    OutliveStops = "outlive-stops",
    /// A leader does not report gaps.
    ForgetGaps = "forget-gaps",
    /// Workers do not report missing load.
    ForgetMissing = "forget-missing",
    /// After a takeover, attempts repeat a fixed number of iterations from the beginning.
    RepeatIterations = "repeat-iterations",
    /// An attempt that relieves another one starts before the handover time.
    RelieveEarly = "relieve-early",
    /// The shards that result from a split start before the handover time.
    SplitEarly = "split-early",
    /// Managers do not know the limit on a client's cores.
    IgnoreAllowance = "ignore-allowance",
    /// Paused attempts never release their cores.
    KeepCores = "keep-cores",
    /// Workers do not report stalled attempts.
    HideStalls = "hide-stalls",
    /// Workers request more time for work that shows no progress.
    FakeProgress = "fake-progress",
    /// An overloaded manager sheds lease renewals.
    ShedLeases = "shed-leases",
    /// A load that is scaled up sends twice the committed amount.
    RaiseTooFar = "raise-too-far",
    /// A lost core also loses the metrics of earlier windows.
    HoardWindows = "hoard-windows",
    /// Voters change before the new ones have the data.
    ChangeUnsettled = "change-unsettled",
    /// A gate considers its history complete after a fetch that copied nothing.
    FetchNothing = "fetch-nothing",
    /// Nodes do not report their peers' progress back to them, so an old disk copy goes unnoticed.
    ForgetWitness = "forget-witness",
    /// A threshold passes although load is missing in its scope.
    IgnoreScope = "ignore-scope",
    /// A threshold passes although load is missing at its peak.
    IgnorePeak = "ignore-peak",
    /// A gate treats the load of a lost worker as never sent.
    IgnoreLostRequests = "ignore-lost-requests",
    /// Workers do not report the ages of the requests that they cancel.
    IgnoreUnanswered = "ignore-unanswered",
    /// A gate accepts a job without recording the datacenters that it left out.
    ForgetLeftOut = "forget-left-out",
    /// A closed link counts as proof that its worker has died.
    TrustClosedLinks = "trust-closed-links",
    /// A worker keeps the node ID of a copied data directory.
    TrustCopiedIdentity = "trust-copied-identity",
    /// Attempts never give unused draws back.
    KeepDraws = "keep-draws",
    /// Datacenters never pass numbers on to others.
    KeepStocks = "keep-stocks",
    /// Attempts end when no work is free, although others hold some.
    EndWhenScarce = "end-when-scarce",
    /// Gates do not learn that a datacenter has lost its majority or its ledger.
    AwaitLostLedger = "await-lost-ledger",
    /// A worker refuses a command with a stale fencing token, but also carries it out.
    ObeyAfterRefusal = "obey-after-refusal",
    /// A leader does not use a worker again once that worker has ended an attempt.
    ForgetSurvivors = "forget-survivors",
    /// Workers refuse to continue the load of others.
    RefuseTakeovers = "refuse-takeovers",
    /// A leader ignores the capabilities that workers advertise.
    IgnoreCapabilities = "ignore-capabilities",
    /// A draining worker stops its load without waiting for a replacement.
    DrainAtOnce = "drain-at-once",
    /// A teardown ends without running.
    SkipTeardown = "skip-teardown",
    /// A teardown that moves to another datacenter does not get the setup's data.
    ForgetSetupData = "forget-setup-data",
    /// Load is not stopped while no gate is reachable.
    RunWithoutGates = "run-without-gates",
    /// Gaps name a neighbor of the worker that stopped.
    BlameNeighbor = "blame-neighbor",
    /// Gaps end two seconds early.
    ShortenGaps = "shorten-gaps",
    /// Gaps end two seconds late.
    StretchGaps = "stretch-gaps",
    /// A datacenter keeps one VU running when the director asks for none.
    KeepLastVu = "keep-last-vu",
    /// The directed load of a gap counts twice.
    DoubleDirectedGaps = "double-directed-gaps",
    /// A gate waits forever for a silent director.
    AwaitDirector = "await-director",
}

impl Mutation {
    /// The kind of world that can detect this mutation.
    /// `Local` has one gate and one manager, `Cluster` may have several, and `Twins` compares the
    /// verdicts of a test with and without faults.
    #[must_use]
    pub const fn kind(self) -> Kind {
        match self {
            Self::AcceptLowerFence
            | Self::ObeyAfterRefusal
            | Self::EarlyRedispatch
            | Self::StretchLease
            | Self::IgnoreLease
            | Self::CountDuplicates
            | Self::ForgetAbort
            | Self::ReleaseTwice
            | Self::LoseWrites
            | Self::LoseCheckpoints
            | Self::LoseChanges
            | Self::ProgressByFence
            | Self::RecomputeContext
            | Self::DropResult
            | Self::SentProbeIsLife
            | Self::ForgetSteering
            | Self::OldSteering
            | Self::DrawAgain
            | Self::OutliveStops
            | Self::StartEmpty
            | Self::ForgetNobody
            | Self::ForgetGaps
            | Self::ForgetMissing
            | Self::RepeatIterations
            | Self::RelieveEarly
            | Self::SplitEarly
            | Self::IgnoreAllowance
            | Self::KeepCores
            | Self::HideStalls
            | Self::FakeProgress
            | Self::ShedLeases
            | Self::RaiseTooFar
            | Self::HoardWindows
            | Self::TrustClosedLinks
            | Self::TrustCopiedIdentity
            | Self::KeepDraws
            | Self::EndWhenScarce
            | Self::ForgetLostRows => Kind::Local,

            Self::ServeUnconfirmed
            | Self::SkipBarrier
            | Self::IgnoreLeadershipLoss
            | Self::EarlyCompletion
            | Self::LoseCancel
            | Self::AwaitSilent
            | Self::ForgetUnheard
            | Self::ForgetCopies
            | Self::ForgetBlobs
            | Self::KeepJobs
            | Self::ChangeUnsettled
            | Self::FetchNothing
            | Self::ForgetWitness
            | Self::KeepStocks
            | Self::AwaitLostLedger
            | Self::WaitAlone => Kind::Cluster,

            Self::IgnoreScope
            | Self::IgnorePeak
            | Self::IgnoreLostRequests
            | Self::IgnoreUnanswered
            | Self::ForgetLeftOut => Kind::Twins,

            Self::ForgetSurvivors
            | Self::RefuseTakeovers
            | Self::IgnoreCapabilities
            | Self::DrainAtOnce
            | Self::SkipTeardown
            | Self::ForgetSetupData
            | Self::RunWithoutGates
            | Self::BlameNeighbor
            | Self::ShortenGaps
            | Self::StretchGaps => Kind::Failover,

            Self::KeepLastVu | Self::DoubleDirectedGaps | Self::AwaitDirector => Kind::Director,
        }
    }

    /// Whether detection requires repeated crashes of leaders and owners.
    #[must_use]
    pub const fn needs_takeovers(self) -> bool {
        matches!(self, Self::ForgetCopies)
    }
}

impl fmt::Display for Mutation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A name that belongs to no mutation.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown mutation `{name}`; use one of: {}", all_names())]
pub struct UnknownMutation {
    name: String,
}

fn all_names() -> String {
    let names: Vec<&str> = Mutation::ALL.iter().map(|known| known.as_str()).collect();
    names.join(", ")
}

impl FromStr for Mutation {
    type Err = UnknownMutation;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.iter().copied().find(|known| known.as_str() == text);
        found.ok_or_else(|| UnknownMutation { name: text.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        for mutation in Mutation::ALL {
            assert_eq!(mutation.to_string().parse(), Ok(*mutation));
        }
    }
}
