//! Deliberate bugs, which show that the invariants detect them.
//!
//! The roles contain no code for mutations. The world falsifies their inputs and outputs, so that
//! they behave as if a rule were missing.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use hyperscale_metrics::{LoadCause, WindowStats};
use hyperscale_model::{
    AttemptId, DeltaSeq, EndStatus, Fence, JobId, NodeId, ProgressSeq, Time, Verdict,
};
use hyperscale_plan::Supply;
use hyperscale_results::{JobResult, max_missing, verdict};
use hyperscale_wire::{
    BetweenPeers, DatacenterStatus, GateToGate, GateToManager, ManagerToGate, ManagerToWorker,
    Message, PartResult, RefusePart, StopReason, WorkerToManager,
};

use crate::Kind;
use crate::host::{Host, Node};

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
}

impl Mutation {
    /// The kind of world that can detect this mutation.
    #[must_use]
    pub const fn kind(self) -> Kind {
        match self {
            Self::AcceptLowerFence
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
        }
    }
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

impl FromStr for Mutation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL.iter().copied().find(|known| known.as_str() == text).ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.iter().map(|known| known.as_str()).collect();
            format!("there is no mutation `{text}`; there are {}", names.join(", "))
        })
    }
}

/// The state that mutations need between messages.
#[derive(Debug, Default)]
pub(crate) struct Tampering {
    pub(crate) mutation: Option<Mutation>,
    /// The last sequence number given to a report.
    reports: u64,
    /// The fencing token of each job's first owner.
    first_fences: BTreeMap<JobId, Fence>,
    /// The last status from each datacenter's leader.
    statuses: BTreeMap<NodeId, DatacenterStatus>,
    /// Each attempt's last delta that reached the gate, and duplicate metrics to count again.
    deltas: BTreeMap<AttemptId, (DeltaSeq, Option<WindowStats>)>,
}

impl Tampering {
    pub(crate) fn is(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Modifies an incoming message, or returns `None` to drop it. `held` is the highest fencing
    /// token that the receiver knows, and `now` is the receiver's time.
    pub(crate) fn tamper(
        &mut self,
        mut message: Message,
        held: Option<Fence>,
        now: Time,
    ) -> Option<Message> {
        match (self.mutation?, &mut message) {
            (Mutation::AcceptLowerFence, message) => {
                if let (Some(fence), Some(held)) = (fence_of(message), held)
                    && *fence < held
                {
                    *fence = held;
                }
            }
            (
                Mutation::EarlyRedispatch,
                Message::ManagerToWorker(ManagerToWorker::LeaseGranted { lease, .. }),
            ) => {
                *lease = std::time::Duration::from_secs(10);
            }
            (
                Mutation::StretchLease,
                Message::ManagerToWorker(ManagerToWorker::LeaseGranted { sent_at, .. }),
            ) => *sent_at = now,
            (
                Mutation::ForgetAbort,
                Message::GateToManager(GateToManager::StopPart { reason, .. }),
            ) => {
                if matches!(reason, StopReason::Threshold { .. }) {
                    return None;
                }
            }
            (
                Mutation::OldSteering,
                Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)),
            ) => {
                // The version is unchanged, so nothing corrects the assignment later.
                assignment.steering.pauses = Default::default();
                assignment.steering.amount = None;
            }
            (Mutation::ForgetGaps, Message::ManagerToGate(ManagerToGate::PartEnded(result))) => {
                result.report.gaps.clear();
            }
            (
                Mutation::IgnoreLostRequests,
                Message::ManagerToGate(ManagerToGate::PartEnded(result)),
            ) => {
                let lost = result.report.gaps.iter_mut().filter(|gap| gap.cause.hides_requests());
                lost.for_each(|gap| gap.cause = LoadCause::NotPlaced);
            }
            (Mutation::IgnoreUnanswered, Message::Delta(delta)) => {
                let WindowStats { stats: figures, due_elsewhere, .. } = &mut delta.stats;
                let all = due_elsewhere.iter_mut().map(|(_, part)| part).chain([figures]);
                all.flat_map(|it| &mut it.steps).for_each(|(_, step)| step.cut.clear());
            }
            (Mutation::ForgetMissing, Message::Delta(delta)) => {
                delta.stats.load.iter_mut().for_each(|counts| counts.missing.clear());
            }
            (
                Mutation::RepeatIterations,
                Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)),
            ) if assignment.rows.batches.is_none() => {
                (assignment.iterations_done, assignment.rows.until) = (0, 0);
            }
            (
                Mutation::RelieveEarly,
                Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)),
            ) => {
                assignment.load_sent = std::time::Duration::ZERO;
            }
            (
                Mutation::SplitEarly,
                Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)),
            ) if assignment.ancestor_attempts > 0 => {
                assignment.load_sent = std::time::Duration::ZERO;
            }
            (
                Mutation::IgnoreAllowance,
                Message::GateToManager(GateToManager::OfferPart(offer)),
            ) => {
                offer.tenant.cores_max = None;
            }
            (
                Mutation::KeepCores,
                Message::ManagerToWorker(ManagerToWorker::LeaseGranted { orders, .. }),
            ) => {
                orders.move_on.clear();
            }
            (
                Mutation::HideStalls,
                Message::WorkerToManager(WorkerToManager::RenewLease { report, .. }),
            ) => {
                report.attempts.iter_mut().for_each(|attempt| attempt.usage.stalled_ms = 0);
            }
            (
                Mutation::FakeProgress,
                Message::WorkerToManager(WorkerToManager::RenewLease { report, .. }),
            ) => {
                let preparing = report
                    .attempts
                    .iter_mut()
                    .filter(|it| it.phase == hyperscale_wire::AttemptPhase::Preparing);
                preparing.for_each(|it| {
                    it.usage.extension_request = Some(hyperscale_model::SlowWork::Vus)
                });
            }
            (
                Mutation::RaiseTooFar,
                Message::ManagerToWorker(ManagerToWorker::SteerAttempt { steering, .. }),
            ) => {
                if let Some(hyperscale_plan::ScaleLevel::Share(share @ 1_000_001..)) =
                    &mut steering.amount
                {
                    *share *= 2;
                }
            }
            (
                Mutation::DrawAgain,
                Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)),
            ) => {
                let earlier = assignment.attempt.number.0 > 1;
                let batches = assignment.rows.batches.iter_mut().flatten().filter(|_| earlier);
                batches.for_each(|batch| batch.firsts.fill(0));
            }
            (
                Mutation::KeepDraws | Mutation::EndWhenScarce,
                Message::ManagerToWorker(ManagerToWorker::SupplyAttempt { order, .. }),
            ) => match order.supply {
                _ if self.is(Mutation::KeepDraws) => order.recall = None,
                Supply::Scarce => order.supply = Supply::UsedUp,
                Supply::UsedUp | Supply::Ample => {}
            },
            (
                Mutation::KeepStocks,
                Message::GateToManager(GateToManager::SupplyPart { orders, .. }),
            ) => {
                orders.iter_mut().for_each(|order| order.transfer_request = None);
            }
            (
                Mutation::AwaitLostLedger,
                Message::ManagerToGate(
                    ManagerToGate::DatacenterStatus(status)
                    | ManagerToGate::ProbeAck { status, .. },
                ),
            ) => status.stranded = None,
            (
                Mutation::AwaitLostLedger,
                Message::ManagerToGate(ManagerToGate::PartRefused {
                    why: RefusePart::Unknown, ..
                }),
            ) => return None,
            (
                Mutation::ForgetLostRows,
                Message::ManagerToGate(ManagerToGate::PartReport(report)),
            ) => {
                report.rows.iter_mut().for_each(|rows| rows.possibly_sent = 0);
            }
            (
                Mutation::ForgetLostRows,
                Message::ManagerToGate(ManagerToGate::PartEnded(result)),
            ) => {
                result.report.rows.iter_mut().for_each(|rows| rows.possibly_sent = 0);
            }
            (
                Mutation::OutliveStops,
                Message::WorkerToManager(WorkerToManager::RenewLease { report, .. }),
            ) => {
                for attempt in &mut report.attempts {
                    attempt.phase = hyperscale_wire::AttemptPhase::Ended;
                }
            }
            (
                Mutation::ReleaseTwice,
                Message::WorkerToManager(WorkerToManager::RenewLease { report, .. }),
            ) => report.cores *= 2,
            (
                Mutation::ProgressByFence,
                Message::ManagerToGate(ManagerToGate::PartReport(report)),
            ) => {
                self.reports += 1;
                report.seq = ProgressSeq(self.reports);
            }
            (
                Mutation::RecomputeContext,
                Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)),
            ) if assignment.attempt.number.0 > 1 => {
                assignment.context.layers.clear();
            }
            (
                Mutation::EarlyCompletion,
                Message::ManagerToGate(ManagerToGate::PartReport(report)),
            ) if report.started.is_some() && report.part.part.0 == 0 => {
                let (report, status) = ((**report).clone(), EndStatus::Completed);
                let result = PartResult { report, status, attempts: Vec::new() };
                return Some(Message::ManagerToGate(ManagerToGate::PartEnded(Box::new(result))));
            }
            (Mutation::KeepJobs, Message::BetweenPeers(BetweenPeers::PeerStatus(status))) => {
                status.reached.clear();
            }
            (Mutation::WaitAlone, Message::GateToManager(GateToManager::OfferPart(offer))) => {
                offer.is_shared = false
            }
            (Mutation::LoseCancel, Message::GateToManager(GateToManager::OfferPart(offer))) => {
                self.first_fences.entry(offer.part.job).or_insert(offer.fence);
            }
            (
                Mutation::LoseCancel,
                Message::GateToManager(GateToManager::StopPart { part, fence, .. }),
            ) if self.first_fences.get(&part.job).is_some_and(|first| *first < *fence) => {
                return None;
            }
            _ => {}
        }
        Some(message)
    }

    /// Returns a forged response from the receiver, and whether to drop the original message.
    pub(crate) fn forge_response(
        &mut self,
        to: Option<&Host>,
        message: &Message,
    ) -> Option<(Message, bool)> {
        let to = to?;
        match (self.mutation?, message) {
            (
                Mutation::SentProbeIsLife,
                Message::GateToManager(GateToManager::Probe { number, .. }),
            ) => {
                let status = self.statuses.get(&to.id)?.clone();
                Some((
                    Message::ManagerToGate(ManagerToGate::ProbeAck { number: *number, status }),
                    false,
                ))
            }
            (
                Mutation::ForgetCopies,
                Message::GateToGate(GateToGate::ReplicaUpdate { job, mark, .. }),
            ) => {
                let (job, fence, mark) = (*job, mark.fence, *mark);
                Some((Message::GateToGate(GateToGate::ReplicaStatus { job, fence, mark }), true))
            }
            (Mutation::ForgetBlobs, Message::BetweenPeers(BetweenPeers::KeepBlob { hash })) => {
                Some((Message::BetweenPeers(BetweenPeers::BlobKept { hash: *hash }), true))
            }
            (Mutation::DropResult, Message::ManagerToGate(ManagerToGate::PartEnded(result))) => {
                Some((
                    Message::GateToManager(GateToManager::PartEndedAck {
                        part: result.report.part,
                    }),
                    false,
                ))
            }
            (Mutation::ForgetUnheard, Message::ManagerToGate(ManagerToGate::PartEnded(result))) => {
                let Some(Node::Gate { gate, .. }) = &to.node else { return None };
                let part = result.report.part;
                let is_unheard = !gate.state().jobs.contains_key(&part.job);
                is_unheard
                    .then_some((Message::GateToManager(GateToManager::PartEndedAck { part }), true))
            }
            _ => None,
        }
    }

    /// Records the status that a datacenter's leader reports.
    pub(crate) fn observe(&mut self, from: NodeId, message: &Message) {
        if let Message::ManagerToGate(ManagerToGate::DatacenterStatus(status))
        | Message::ManagerToGate(ManagerToGate::ProbeAck { status, .. }) = message
            && status.leading.is_some()
        {
            self.statuses.insert(from, status.clone());
        }
    }

    /// Makes the gate count duplicate deltas again.
    pub(crate) fn tamper_delta(&mut self, message: &mut Message) {
        let Message::Delta(delta) = message else { return };
        if !self.is(Mutation::CountDuplicates) {
            return;
        }
        let (last, again) = self.deltas.entry(delta.attempt).or_default();
        if delta.seq <= *last {
            *again = Some(delta.stats.clone());
        } else {
            *last = delta.seq;
            if let Some(figures) = again.take() {
                delta.stats.join(figures, true);
            }
        }
    }
}

/// Gives the left-out datacenters in an entry of the gates' ledger a key that no gate reads.
pub(crate) fn hide_left_out(entry: &mut [u8]) {
    const KEY: &[u8] = b"left_out";
    if let Some(at) = entry.windows(KEY.len()).position(|bytes| bytes == KEY) {
        entry[at..at + KEY.len()].make_ascii_uppercase();
    }
}

/// The verdict of a result. A mutation lets thresholds pass that one specific rule left not judged.
pub(crate) fn verdict_under(mutation: Option<Mutation>, result: &JobResult) -> Verdict {
    let summary = &result.summary;
    let ignored = match mutation {
        Some(Mutation::IgnoreScope) if summary.apart.is_none() => "of its load is missing",
        Some(Mutation::IgnorePeak) if summary.apart.is_none() => "of its peak load is missing",
        _ => return summary.verdict,
    };
    let mut thresholds = summary.thresholds.clone();
    for threshold in &mut thresholds {
        threshold.passed |= threshold.not_judged.take_if(|why| why.contains(ignored)).is_some();
    }
    verdict(&thresholds, &summary.account, None, max_missing(&result.plan)).0
}

/// The fencing token of a command; `None` for other messages.
pub(crate) fn fence_of(message: &mut Message) -> Option<&mut Fence> {
    match message {
        Message::GateToManager(GateToManager::OfferPart(offer)) => Some(&mut offer.fence),
        Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)) => {
            Some(&mut assignment.fence)
        }
        Message::GateToManager(GateToManager::StartPart { fence, .. })
        | Message::GateToManager(GateToManager::StopPart { fence, .. })
        | Message::GateToManager(GateToManager::StopWorkflow { fence, .. })
        | Message::GateToManager(GateToManager::SteerPart { fence, .. })
        | Message::GateToManager(GateToManager::SettleWorkflow { fence, .. })
        | Message::GateToManager(GateToManager::SupplyPart { fence, .. })
        | Message::GateToManager(GateToManager::AlignPart { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::SupplyAttempt { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::SteerAttempt { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::LeaseRows { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::LeaseGranted { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::Lead { fence })
        | Message::ManagerToWorker(ManagerToWorker::StartAttempt { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::StopAttempt { fence, .. }) => Some(fence),
        _ => None,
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
