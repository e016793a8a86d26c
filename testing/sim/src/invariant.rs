//! The IDs of all invariants, and the error that a check returns.
//!
//! A new invariant gets an entry here, and a row in `docs/internals/simulator.md`.
//! [`crate::oracle`] explains where its check goes.

/// The result of checking one or more invariants.
pub(crate) type CheckResult = Result<(), InvariantError>;

/// A violated invariant, with the facts that show the violation.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{details}", .invariant.prefix())]
pub(crate) struct InvariantError {
    pub(crate) invariant: Invariant,
    pub(crate) details: String,
}

/// Creates an [`InvariantError`] from a variant of [`Invariant`] and the arguments of `format!`.
macro_rules! violation {
    ($invariant:ident, $($details:tt)+) => {
        $crate::invariant::InvariantError {
            invariant: $crate::invariant::Invariant::$invariant,
            details: format!($($details)+),
        }
    };
}
pub(crate) use violation;

macro_rules! invariants {
    ($($(#[$doc:meta])* $name:ident = $id:literal,)*) => {
        /// A rule that every run must satisfy.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Invariant {
            $($(#[$doc])* $name,)*
            /// A rule without an ID, such as that every message can be decoded.
            Unnumbered,
        }

        impl Invariant {
            pub(crate) const IDS: &[&str] = &[$($id,)*];

            /// The start of a violation's message.
            const fn prefix(self) -> &'static str {
                match self {
                    $(Self::$name => concat!($id, ": "),)*
                    Self::Unnumbered => "",
                }
            }
        }
    };
}

invariants! {
    /// All nodes of a ledger see the same entries, and each fencing token has one leader.
    Consensus = "INV-1",
    /// A job, part, or workflow has one final status and result.
    OneFinalStatus = "INV-2",
    /// A job that is reported as finished has finished.
    TruthfulEnd = "INV-3",
    /// A shard has one open attempt, and an attempt runs in one place.
    OneAttempt = "INV-4",
    /// Cores are neither allocated twice nor leaked.
    CoreAllocation = "INV-5",
    /// Jobs end in time once faults stop, and no part is given up without a cause.
    JobsEnd = "INV-6",
    /// Counts never decrease, and never exceed the requests that were sent.
    TruthfulCounts = "INV-7",
    /// The number of messages in transit is bounded.
    BoundedMessages = "INV-8",
    /// Nodes release the state and metrics of finished jobs.
    StateReleased = "INV-9",
    /// Nodes reject commands with a stale fencing token.
    Fencing = "INV-11",
    /// What was acknowledged is not lost.
    Durability = "INV-12",
    /// Every client request gets a response.
    RequestsAnswered = "INV-14",
    /// Load never exceeds the plan, its pauses and scaling, or the worker's lease.
    LoadWithinPlan = "INV-15",
    /// Counts add up, workers report all that they sent, and load ends after a stop.
    LoadAccounted = "INV-16",
    /// A change of the voters completes, and loses no result.
    VoterChange = "INV-17",
    /// Gates respond only from a complete history, and all get every result.
    CompleteHistory = "INV-18",
    /// A node stops if, and only if, its log lacks entries that it has reported.
    OldDiskDetected = "INV-19",
    /// A part whose datacenter has lost its ledger is given up in time.
    LostLedger = "INV-20",

    /// Work for which a capable worker has room reaches a worker in time.
    WorkStarts = "LIV-1",
    /// No job fails for lack of workers while a capable one is there.
    SurvivorsSuffice = "LIV-2",
    /// No work is offered to a worker that has advertised that it cannot run it.
    OffersMatchCapabilities = "LIV-3",
    /// A draining worker sends its load until the replacement is ready.
    DrainsKeepLoad = "LIV-4",
    /// A job that ran its setup runs its teardown.
    CleanupRuns = "LIV-5",
    /// Load with an `abort` threshold stops if no gate is reachable.
    AbortNeedsGate = "LIV-6",

    /// A gap names the worker that stopped.
    GapNamesWorker = "GAP-1",
    /// Gaps begin and end with the real interruptions.
    GapTimes = "GAP-2",

    /// No more VUs run than the director has set.
    LoadAsDirected = "DIR-1",
    /// The planned load of a directed job is that of its commands.
    AccountAsDirected = "DIR-2",
    /// A job stops if its director ends it, or is needed and silent for too long.
    DirectedJobEnds = "DIR-3",

    /// No shared iteration runs twice.
    IterationsOnce = "WRK-1",
    /// A free VU neither waits nor ends while work is left for it.
    WorkSupplied = "WRK-2",

    /// A client and a job hold no more cores than they may.
    CoreLimits = "SHR-2",
    /// No job waits for the cores of a paused one.
    PausedCoresFreed = "SHR-3",
    /// A stalled attempt is given up if another worker has a free core.
    StallsMoved = "SHR-4",
    /// Only work with progress gets more time.
    ExtensionsEarned = "SHR-5",
    /// An overloaded leader renews leases.
    LeasesUnderOverload = "SHR-6",

    /// The planned load is done, interrupted, or missing.
    AccountAddsUp = "ACC-1",
    /// All missing load has a cause.
    MissingHasCause = "ACC-2",
    /// No more iterations count as done than ran.
    DoneHasRun = "ACC-3",
    /// No more iterations ran than were planned or reported as repeated.
    RunWasPlanned = "ACC-4",
    /// A job that ran too few of its iterations does not pass.
    NoPassWithoutLoad = "ACC-5",

    /// Faults do not turn a clear failure into a pass.
    NoHiddenFailure = "VER-1",
    /// A run does not pass if its target's log shows a clear failure.
    VerdictMatchesLog = "VER-2",
    /// A run without faults passes if the target handled each request well.
    HealthyRunPasses = "VER-3",

    /// A cancelled job ends in time, even if a datacenter is unreachable.
    CancellationEnds = "CAN-06",
    /// A workflow starts after its dependencies have ended in all datacenters.
    DependencyOrder = "DAG-01",
    /// All attempts of a workflow get the same published values.
    SameContext = "DAG-05",
    /// No unique row is sent twice, and the result counts the rows correctly.
    UniqueRows = "DAT-01",
    /// A gate does not consider a silent datacenter reachable.
    SilenceDetected = "FED-01",
    /// Attempts continue when only their leader crashes.
    AttemptsSurvive = "ORP-02",
    /// The displayed state of a workflow never goes back.
    MonotonicProgress = "PRG-01",
    /// Nodes that have left disappear from all tables.
    NodesForgotten = "REG-06",
}
