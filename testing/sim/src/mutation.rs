//! Deliberate bugs, which show that the invariants detect them.
//!
//! The roles contain no code for mutations. The world falsifies their inputs and outputs, so that
//! they behave as if a rule were missing.
//!
//! To add a mutation, list it below. Implement it in [`tampering`] if it changes messages, and
//! otherwise in the host or the engine. Then measure it with `--mutations --mutation NAME`. If only a
//! few seeds detect it, a real bug of that kind would pass too, so aim the world's generator at it.

pub(crate) mod tampering;

use std::fmt;
use std::str::FromStr;

use crate::Kind;

macro_rules! mutations {
    ($($(#[$doc:meta])* $name:ident = $text:literal in $kind:ident $(breaks $id:literal)?,)*) => {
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

            /// The world whose seeds must detect it.
            #[must_use]
            pub const fn kind(self) -> Kind {
                match self { $(Self::$name => Kind::$kind,)* }
            }

            /// The ID of the invariant that must detect it; `None` if any may.
            #[must_use]
            pub fn invariant(self) -> Option<&'static str> {
                let ids: &[&str] = match self { $(Self::$name => &[$($id)?],)* };
                ids.first().copied()
            }
        }
    };
}

mutations! {
    /// Receivers accept a command with a stale fencing token.
    AcceptLowerFence = "accept-lower-fence" in Local,
    /// The manager assumes a shorter execution lease than workers do.
    EarlyRedispatch = "early-redispatch" in Local,
    /// Workers count their lease from its arrival.
    StretchLease = "stretch-lease" in Local,
    /// Cores send load without a lease.
    IgnoreLease = "ignore-lease" in Local,
    /// A duplicate delta is counted twice.
    CountDuplicates = "count-duplicates" in Local,
    /// The stop caused by a failed threshold is never delivered.
    ForgetAbort = "forget-abort" in Partitions,
    /// Workers report twice as many cores as they have.
    ReleaseTwice = "release-twice" in Local,
    /// A crash loses the ledger's last write.
    LoseWrites = "lose-writes" in Local,
    /// Metrics are acknowledged without a checkpoint.
    LoseCheckpoints = "lose-checkpoints" in Local,
    /// Metrics are acknowledged, but the changes since the last checkpoint are not on disk.
    LoseChanges = "lose-changes" in Local,
    /// A leader considers itself confirmed for as long as it leads.
    ServeUnconfirmed = "serve-unconfirmed" in Cluster,
    /// Running attempts ignore pauses and scaling.
    ForgetSteering = "forget-steering" in Local,
    /// After a takeover, attempts start as if the job had never been steered.
    OldSteering = "old-steering" in Local,
    /// After a takeover, attempts draw unique rows from the beginning again.
    DrawAgain = "draw-again" in Local,
    /// Rows of lost attempts count as never sent.
    ForgetLostRows = "forget-lost-rows" in Local,
    /// A leader serves before its barrier is committed.
    SkipBarrier = "skip-barrier" in Cluster,
    /// A manager keeps acting as leader after losing leadership.
    IgnoreLeadershipLoss = "ignore-leadership-loss" in Cluster,
    /// A probe counts as answered as soon as it is sent.
    SentProbeIsLife = "sent-probe-is-life" in Local,
    /// A job ends before one of its datacenters has finished.
    EarlyCompletion = "early-completion" in Cluster,
    /// Every report of a leader counts as its newest one.
    ProgressByFence = "progress-by-fence" in Local,
    /// A later attempt gets a different context than the first.
    RecomputeContext = "recompute-context" in Local,
    /// A manager forgets the result of a part as soon as it has been sent.
    DropResult = "drop-result" in Partitions,
    /// After a takeover, the gate does not forward a cancellation to the datacenters.
    LoseCancel = "lose-cancel" in Partitions,
    /// A cancellation waits for unreachable datacenters.
    AwaitSilent = "await-silent" in Partitions,
    /// A gate acknowledges the end of a part whose job it does not know.
    ForgetUnheard = "forget-unheard" in Partitions,
    /// A node whose ledger is missing starts with an empty one.
    StartEmpty = "start-empty" in Local,
    /// A gate acknowledges a replica of metrics without storing it.
    ForgetCopies = "forget-copies" in Cluster,
    /// A gate acknowledges a blob without storing it.
    ForgetBlobs = "forget-blobs" in Cluster,
    /// Departed nodes stay in the tables of other nodes.
    KeepDeparted = "keep-departed" in Local,
    /// Gates do not report which datacenters they reach, so jobs never move to a gate that does.
    KeepJobs = "keep-jobs" in Partitions,
    /// A workflow waits for its dependencies only in its own datacenter.
    WaitAlone = "wait-alone" in Cluster,
    /// Cleanup after a stop has no time limit, and workers hide that.
    OutliveStops = "outlive-stops" in Local,
    /// A leader does not report gaps.
    ForgetGaps = "forget-gaps" in Local,
    /// Workers do not report missing load.
    ForgetMissing = "forget-missing" in Local,
    /// After a takeover, attempts repeat a fixed number of iterations from the beginning.
    RepeatIterations = "repeat-iterations" in Sharing,
    /// An attempt that relieves another one starts before the handover time.
    RelieveEarly = "relieve-early" in Local,
    /// The shards that result from a split start before the handover time.
    SplitEarly = "split-early" in Sharing breaks "INV-15",
    /// Managers do not know the limit on a client's cores.
    IgnoreAllowance = "ignore-allowance" in Sharing breaks "SHR-2",
    /// Paused attempts never release their cores.
    KeepCores = "keep-cores" in Sharing breaks "SHR-3",
    /// Workers do not report stalled attempts.
    HideStalls = "hide-stalls" in Sharing breaks "SHR-4",
    /// Workers request more time for work that shows no progress.
    FakeProgress = "fake-progress" in Sharing breaks "SHR-5",
    /// An overloaded manager sheds lease renewals.
    ShedLeases = "shed-leases" in Sharing breaks "SHR-6",
    /// A load that is scaled up sends twice the committed amount.
    RaiseTooFar = "raise-too-far" in Sharing breaks "INV-15",
    /// A lost core also loses the metrics of earlier windows.
    HoardWindows = "hoard-windows" in Sharing,
    /// Voters change before the new ones have the data.
    ChangeUnsettled = "change-unsettled" in Voters breaks "INV-17",
    /// A gate considers its history complete after a fetch that copied nothing.
    FetchNothing = "fetch-nothing" in Voters,
    /// Nodes do not report their peers' progress back to them, so an old disk copy goes unnoticed.
    ForgetWitness = "forget-witness" in Voters breaks "INV-19",
    /// A threshold passes although load is missing in its scope.
    IgnoreScope = "ignore-scope" in Twins,
    /// A threshold passes although load is missing at its peak.
    IgnorePeak = "ignore-peak" in Twins,
    /// A gate treats the load of a lost worker as never sent.
    IgnoreLostRequests = "ignore-lost-requests" in Twins,
    /// Workers do not report the ages of the requests that they cancel.
    IgnoreUnanswered = "ignore-unanswered" in Twins,
    /// A gate accepts a job without recording the datacenters that it left out.
    ForgetLeftOut = "forget-left-out" in Twins,
    /// A closed link counts as proof that its worker has died.
    TrustClosedLinks = "trust-closed-links" in Partitions,
    /// A worker keeps the node ID of a copied data directory.
    TrustCopiedIdentity = "trust-copied-identity" in Partitions,
    /// Attempts never give unused draws back.
    KeepDraws = "keep-draws" in Sharing breaks "WRK-2",
    /// Datacenters never pass numbers on to others.
    KeepStocks = "keep-stocks" in Sharing breaks "WRK-2",
    /// Attempts end when no work is free, although others hold some.
    EndWhenScarce = "end-when-scarce" in Sharing,
    /// Gates do not learn that a datacenter has lost its majority or its ledger.
    AwaitLostLedger = "await-lost-ledger" in Partitions breaks "INV-20",
    /// A worker refuses a command with a stale fencing token, but also carries it out.
    ObeyAfterRefusal = "obey-after-refusal" in Local breaks "INV-11",
    /// A leader does not use a worker again once that worker has ended an attempt.
    ForgetSurvivors = "forget-survivors" in Failover breaks "LIV-1",
    /// Workers refuse to continue the load of others.
    RefuseTakeovers = "refuse-takeovers" in Failover breaks "LIV-2",
    /// A leader ignores the capabilities that workers advertise.
    IgnoreCapabilities = "ignore-capabilities" in Failover breaks "LIV-3",
    /// A draining worker stops its load without waiting for a replacement.
    DrainAtOnce = "drain-at-once" in Sharing breaks "LIV-4",
    /// A teardown ends without running.
    SkipTeardown = "skip-teardown" in Failover breaks "LIV-5",
    /// A teardown that moves to another datacenter does not get the setup's data.
    ForgetSetupData = "forget-setup-data" in Partitions breaks "DAG-05",
    /// Load is not stopped while no gate is reachable.
    RunWithoutGates = "run-without-gates" in Failover breaks "LIV-6",
    /// Gaps name a neighbor of the worker that stopped.
    BlameNeighbor = "blame-neighbor" in Failover breaks "GAP-1",
    /// Gaps end two seconds early.
    ShortenGaps = "shorten-gaps" in Failover breaks "GAP-2",
    /// Gaps end two seconds late.
    StretchGaps = "stretch-gaps" in Failover breaks "GAP-2",
    /// A datacenter keeps one VU running when the director asks for none.
    KeepLastVu = "keep-last-vu" in Director breaks "DIR-1",
    /// The gap of one shard has the directed load of all shards.
    DoubleDirectedGaps = "double-directed-gaps" in Director breaks "DIR-2",
    /// A gate waits forever for a silent director.
    AwaitDirector = "await-director" in Director breaks "DIR-3",
    /// A worker lets its VUs go on before it stops the attempts that were closed meanwhile.
    ResumeBeforeStop = "resume-before-stop" in Partitions breaks "INV-15",
    /// A gate gives up a silent datacenter without waiting for the deadline of `best_effort`.
    IgnoreDeadline = "ignore-deadline" in Partitions breaks "INV-6",
}

impl Mutation {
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
