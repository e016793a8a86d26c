//! Implements mutations by changing, dropping, or forging messages, so that a correct role behaves
//! as if it had the bug that the [`Mutation`] describes. There is one function for each direction.
//!
//! A *part* is what one datacenter runs of a job. It is divided into *shards*, and an *attempt* is
//! one run of a shard on a worker. A *fence* is the fencing token of a command, by which receivers
//! reject a sender that has been replaced. A *delta* is a message with an attempt's new metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_analysis::verdict;
use hyperscale_metrics::{LoadCause, SparseHistogram, Stats, WindowStats};
use hyperscale_model::{
    AttemptId, DeltaSeq, EndStatus, Fence, JobId, NodeId, PartId, ProgressSeq, SlowWork, Time,
    Verdict,
};
use hyperscale_plan::{ScaleLevel, Slice, Supply};
use hyperscale_results::{JobResult, Objection};
use hyperscale_wire::{
    Assignment, AttemptHistory, AttemptPhase, BetweenPeers, DatacenterStatus, GateToGate,
    GateToManager, InheritedProgress, ManagerToGate, ManagerToWorker, Message, PartReport,
    PartResult, RefusePart, StopReason, WorkerReport, WorkerToManager,
};

use super::Mutation;
use crate::commands::fence_of;
use crate::host::Host;
use crate::scenario::jobs::Test;

/// The error of a falsified gap, which is just beyond what the oracle tolerates.
const GAP_ERROR: Duration = Duration::from_secs(2);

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
    /// Each attempt's last delta that reached the gate.
    deltas: BTreeMap<AttemptId, DeltaSeq>,
    /// The metrics of each part's last repeated batch, to count again.
    duplicates: BTreeMap<PartId, Stats<SparseHistogram>>,
    /// The workers that have reported an attempt.
    used_workers: BTreeSet<NodeId>,
}

/// A response that the receiver of a message never sent.
pub(crate) struct ForgedResponse {
    pub(crate) response: Message,
    /// The message that it responds to is not delivered.
    pub(crate) drops_original: bool,
}

impl Tampering {
    pub(crate) fn new(mutation: Option<Mutation>) -> Self {
        Self { mutation, ..Self::default() }
    }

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
        let Some(mutation) = self.mutation else { return Some(message) };
        if mutation == Mutation::AcceptLowerFence
            && let Some(fence) = fence_of(&mut message)
            && let Some(held) = held
        {
            // The stale command now looks current, so the receiver obeys it.
            *fence = held.max(*fence);
        }

        match message {
            Message::GateToManager(command) => {
                return self.tamper_gate_command(mutation, command).map(Message::GateToManager);
            }
            Message::ManagerToGate(report) => {
                return self.tamper_manager_report(mutation, report).map(Message::ManagerToGate);
            }
            Message::ManagerToWorker(ref mut command) => {
                tamper_manager_command(mutation, command, now)
            }
            Message::WorkerToManager(WorkerToManager::RenewLease { ref mut report, .. }) => {
                tamper_worker_report(mutation, report)
            }
            Message::Delta(ref mut delta) => tamper_metrics(mutation, &mut delta.stats),
            Message::BetweenPeers(BetweenPeers::PeerStatus(ref mut status))
                if mutation == Mutation::KeepJobs =>
            {
                // A job moves only to a gate that is known to reach its datacenters.
                status.reached.clear()
            }
            _ => {}
        }
        Some(message)
    }

    /// Modifies a message from a gate to a manager, or returns `None` to drop it.
    fn tamper_gate_command(
        &mut self,
        mutation: Mutation,
        mut message: GateToManager,
    ) -> Option<GateToManager> {
        match (mutation, &mut message) {
            (
                Mutation::ForgetAbort,
                GateToManager::StopPart { reason: StopReason::Threshold { .. }, .. },
            ) => return None,
            (Mutation::IgnoreAllowance, GateToManager::OfferPart(offer)) => {
                // The tenant is the client that submitted the job; its cores now have no limit.
                offer.tenant.cores_max = None;
            }
            (Mutation::ForgetSetupData, GateToManager::OfferPart(offer)) => {
                for progress in offer.resumes.iter_mut().flat_map(|resumed| &mut resumed.workflows)
                {
                    if let InheritedProgress::Ended { published, .. } = progress {
                        published.clear();
                    }
                }
            }
            (Mutation::KeepLastVu, GateToManager::SteerPart { steering, .. }) => {
                for level in steering.amounts.values_mut() {
                    if *level == ScaleLevel::Directed(0) {
                        *level = ScaleLevel::Directed(1);
                    }
                }
            }
            (Mutation::KeepStocks, GateToManager::SupplyPart { orders, .. }) => {
                // The datacenter never passes spare rows or iterations on to another one.
                orders.iter_mut().for_each(|order| order.transfer_request = None);
            }
            // Workflows then wait for their dependencies only in their own datacenter.
            (Mutation::WaitAlone, GateToManager::OfferPart(offer)) => offer.is_shared = false,

            // A stop with a higher fencing token than the first offer comes from a later owner.
            // The owner is the gate that runs the job.
            (Mutation::LoseCancel, GateToManager::OfferPart(offer)) => {
                self.first_fences.entry(offer.part.job).or_insert(offer.fence);
            }
            (Mutation::LoseCancel, GateToManager::StopPart { part, fence, .. })
                if self.first_fences.get(&part.job).is_some_and(|first| *first < *fence) =>
            {
                return None;
            }
            _ => {}
        }
        Some(message)
    }

    /// Modifies a message from a manager to a gate, or returns `None` to drop it.
    fn tamper_manager_report(
        &mut self,
        mutation: Mutation,
        mut message: ManagerToGate,
    ) -> Option<ManagerToGate> {
        match (mutation, &mut message) {
            (Mutation::ForgetGaps, ManagerToGate::PartEnded(result)) => {
                result.report.interrupted.clear();
            }
            (Mutation::BlameNeighbor, ManagerToGate::PartEnded(result)) => {
                attempts_in(&mut result.report).for_each(|attempt| attempt.worker.id.0 ^= 1);
            }
            // The metrics of the next attempt would correct a false end of a gap.
            // A gap ends when its workflow is stopped.
            (Mutation::ShortenGaps, ManagerToGate::PartEnded(result)) => {
                for history in &mut result.report.interrupted {
                    let attempts = history.shards.iter().flat_map(|shard| &shard.attempts);
                    let replacements = attempts.filter(|attempt| attempt.number.0 > 1);
                    if let Some(resumed) = replacements.filter_map(|attempt| attempt.started).max()
                    {
                        history.stopped = Some(resumed.saturating_sub(GAP_ERROR));
                    }
                }
            }
            (Mutation::DoubleDirectedGaps, ManagerToGate::PartEnded(result)) => {
                let shards =
                    result.report.interrupted.iter_mut().flat_map(|history| &mut history.shards);
                shards.for_each(|shard| shard.slice = Slice::whole());
            }
            (Mutation::StretchGaps, ManagerToGate::PartEnded(result)) => {
                for attempt in
                    attempts_in(&mut result.report).filter(|attempt| attempt.number.0 > 1)
                {
                    attempt.started = attempt.started.map(|at| at + GAP_ERROR);
                }
            }
            (Mutation::IgnoreLostRequests, ManagerToGate::PartEnded(result)) => {
                // A gap in which unreported requests may have been sent, as on a lost worker, now
                // looks like load that never ran.
                let ends = attempts_in(&mut result.report)
                    .filter_map(|attempt| attempt.early_end.as_mut());
                ends.filter(|end| end.cause.hides_requests())
                    .for_each(|end| end.cause = LoadCause::NotPlaced);
            }
            // `possibly_sent` counts the unique data rows that lost attempts may have used.
            (Mutation::ForgetLostRows, ManagerToGate::PartReport(report)) => {
                report.rows.iter_mut().for_each(|rows| rows.possibly_sent = 0);
            }
            (Mutation::ForgetLostRows, ManagerToGate::PartEnded(result)) => {
                result.report.rows.iter_mut().for_each(|rows| rows.possibly_sent = 0);
            }

            // Gates learn of a lost majority from `stranded`, and of a new ledger from a refusal.
            (
                Mutation::AwaitLostLedger,
                ManagerToGate::DatacenterStatus(status) | ManagerToGate::ProbeAck { status, .. },
            ) => status.stranded = None,
            (
                Mutation::AwaitLostLedger,
                ManagerToGate::PartRefused { why: RefusePart::Unknown, .. },
            ) => return None,

            (Mutation::ProgressByFence, ManagerToGate::PartReport(report)) => {
                // Reports are numbered as they arrive, so a delayed one counts as the newest.
                self.reports += 1;
                report.seq = ProgressSeq(self.reports);
            }
            // A progress report of the job's first part becomes its final report.
            (Mutation::EarlyCompletion, ManagerToGate::PartReport(report))
                if report.started.is_some() && report.part.part.0 == 0 =>
            {
                let result = PartResult {
                    report: (**report).clone(),
                    status: EndStatus::Completed,
                    attempts: Vec::new(),
                };
                return Some(ManagerToGate::PartEnded(Box::new(result)));
            }
            _ => {}
        }
        Some(message)
    }

    /// Forges an immediate acknowledgment of a message to `to`, if the mutation calls for one.
    ///
    /// The world calls this when the message is sent, and delivers the response even if the link is
    /// cut. `to` is `None` if the receiver is unknown.
    pub(crate) fn forge_response(
        &self,
        to: Option<&Host>,
        message: &Message,
    ) -> Option<ForgedResponse> {
        let to = to?;
        let mutation = self.mutation?;

        let response = match (mutation, message) {
            (
                Mutation::SentProbeIsLife,
                Message::GateToManager(GateToManager::Probe { number, .. }),
            ) => {
                let status = self.statuses.get(&to.id)?.clone();
                Message::ManagerToGate(ManagerToGate::ProbeAck { number: *number, status })
            }
            (
                Mutation::ForgetCopies,
                Message::GateToGate(GateToGate::ReplicaUpdate { job, mark, .. }),
            ) => Message::GateToGate(GateToGate::ReplicaStatus {
                job: *job,
                fence: mark.fence,
                mark: *mark,
            }),
            (Mutation::ForgetBlobs, Message::BetweenPeers(BetweenPeers::KeepBlob { hash })) => {
                Message::BetweenPeers(BetweenPeers::BlobKept { hash: *hash })
            }
            (Mutation::DropResult, Message::ManagerToGate(ManagerToGate::PartEnded(result))) => {
                Message::GateToManager(GateToManager::PartEndedAck { part: result.report.part })
            }
            (Mutation::ForgetUnheard, Message::ManagerToGate(ManagerToGate::PartEnded(result))) => {
                let part = result.report.part;
                if to.gate()?.state().jobs.contains_key(&part.job) {
                    return None;
                }
                Message::GateToManager(GateToManager::PartEndedAck { part })
            }
            _ => return None,
        };

        // These two are bugs of the sender, which does not wait for the real response. The others
        // are bugs of the receiver, which acknowledges a message without acting on it.
        let is_bug_of_sender = matches!(mutation, Mutation::SentProbeIsLife | Mutation::DropResult);
        Some(ForgedResponse { response, drops_original: !is_bug_of_sender })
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

    /// Implements the mutations of failovers that depend on the sender or the receiver. Returns
    /// `None` to drop the message. `lacks_gates` is set if the datacenter reaches no gate.
    pub(crate) fn tamper_failover(
        &mut self,
        from: NodeId,
        to: &Host,
        lacks_gates: bool,
        mut message: Message,
    ) -> Option<Message> {
        let drops_stops = self.is(Mutation::RunWithoutGates) && lacks_gates;

        match &mut message {
            Message::WorkerToManager(WorkerToManager::RenewLease { report, .. })
                if self.is(Mutation::ForgetSurvivors) =>
            {
                if !report.attempts.is_empty() {
                    self.used_workers.insert(from);
                } else if self.used_workers.contains(&from) {
                    report.cores = 0;
                }
            }
            Message::ManagerToWorker(ManagerToWorker::StopAttempt { .. }) if drops_stops => {
                return None;
            }
            Message::ManagerToWorker(ManagerToWorker::LeaseGranted { stop, hand_over, .. }) => {
                if drops_stops {
                    stop.clear();
                }
                // A worker ignores this list unless it is draining.
                if self.is(Mutation::DrainAtOnce) {
                    *hand_over = to.engine_attempts().collect();
                }
            }
            _ => {}
        }
        Some(message)
    }

    /// Makes the gate count a repeated batch again.
    pub(crate) fn tamper_delta(&mut self, message: &mut Message) {
        let Message::ManagerToGate(ManagerToGate::Batch { batch, .. }) = message else { return };
        if !self.is(Mutation::CountDuplicates) {
            return;
        }

        let mut is_repeated = false;
        for delta in &batch.deltas {
            let last = self.deltas.entry(delta.attempt).or_default();
            is_repeated |= delta.seq <= *last;
            *last = delta.seq.max(*last);
        }

        // The gate refuses a duplicate, so its metrics are added to the next new batch.
        if is_repeated {
            self.duplicates.insert(batch.part, batch.stats.clone());
        } else if let Some(stats) = self.duplicates.remove(&batch.part) {
            batch.stats.merge(&stats);
        }
    }
}

/// Modifies a message from a manager to a worker. `now` is the worker's time.
fn tamper_manager_command(mutation: Mutation, message: &mut ManagerToWorker, now: Time) {
    match (mutation, message) {
        (_, ManagerToWorker::OfferAttempt(assignment)) => tamper_assignment(mutation, assignment),

        // The manager is configured with a shorter lease, but the worker gets the default one.
        (Mutation::EarlyRedispatch, ManagerToWorker::LeaseGranted { lease, .. }) => {
            *lease = Duration::from_secs(10);
        }
        // The worker then counts its lease from the arrival of the grant, which is too late.
        (Mutation::StretchLease, ManagerToWorker::LeaseGranted { sent_at, .. }) => *sent_at = now,
        (Mutation::KeepCores, ManagerToWorker::LeaseGranted { orders, .. }) => {
            // These are the attempts that must give up their cores.
            orders.move_on.clear();
        }

        (Mutation::RaiseTooFar, ManagerToWorker::SteerAttempt { steering, .. }) => {
            // A share is in millionths, so this matches a load above 100 %.
            if let Some(hyperscale_plan::ScaleLevel::Share(share @ 1_000_001..)) =
                &mut steering.amount
            {
                *share *= 2;
            }
        }
        // A recall asks for unused rows or iterations back. `Scarce` means that none are free but
        // attempts still hold some, while `UsedUp` means that none will come.
        (Mutation::KeepDraws, ManagerToWorker::SupplyAttempt { order, .. }) => order.recall = None,
        (Mutation::EndWhenScarce, ManagerToWorker::SupplyAttempt { order, .. })
            if order.supply == Supply::Scarce =>
        {
            order.supply = Supply::UsedUp
        }
        _ => {}
    }
}

/// Makes an attempt forget something that happened before its start.
fn tamper_assignment(mutation: Mutation, assignment: &mut Assignment) {
    // The attempts of a shard are numbered from 1.
    let is_takeover = assignment.attempt.number.0 > 1;

    match mutation {
        // Steering is the state of the job's pauses and scaling.
        Mutation::OldSteering => {
            // The version is unchanged, so nothing corrects the assignment later.
            assignment.steering.pauses = Default::default();
            assignment.steering.amount = None;
        }
        // Without batches, the attempt has a fixed share of the iterations. `rows.until` is the end
        // of its lease on them. Unless the workflow has unique rows, zero turns that lease off.
        Mutation::RepeatIterations if assignment.rows.batches.is_none() => {
            assignment.iterations_done = 0;
            assignment.rows.until = 0;
        }
        // `load_sent` is how far earlier attempts may have run the schedule, so zero repeats their
        // load. A shard has ancestors if it continues a split shard or a lost datacenter.
        Mutation::RelieveEarly => assignment.load_sent = Duration::ZERO,
        Mutation::SplitEarly if assignment.ancestor_attempts > 0 => {
            assignment.load_sent = Duration::ZERO
        }
        Mutation::DrawAgain if is_takeover => {
            // `firsts` has the number at which a batch starts in each pool of rows or iterations.
            for batch in assignment.rows.batches.iter_mut().flatten() {
                batch.firsts.fill(0);
            }
        }
        // No worker has this many cores.
        Mutation::RefuseTakeovers if is_takeover => assignment.cores = u32::MAX,
        // The context has the values that earlier workflows have published.
        Mutation::RecomputeContext if is_takeover => assignment.context.layers.clear(),
        _ => {}
    }
}

fn tamper_worker_report(mutation: Mutation, report: &mut WorkerReport) {
    if mutation == Mutation::ReleaseTwice {
        report.cores *= 2;
    }
    if mutation == Mutation::IgnoreCapabilities {
        report.capabilities.merge(&crate::fleet::OPTIONAL.into_iter().collect());
    }

    for attempt in &mut report.attempts {
        match mutation {
            Mutation::HideStalls => attempt.usage.stalled_ms = 0,
            Mutation::FakeProgress if attempt.phase == AttemptPhase::Preparing => {
                attempt.usage.extension_request = Some(SlowWork::Vus);
            }
            Mutation::OutliveStops => attempt.phase = AttemptPhase::Ended,
            _ => {}
        }
    }
}

fn tamper_metrics(mutation: Mutation, window: &mut WindowStats) {
    match mutation {
        Mutation::IgnoreUnanswered => {
            let of_other_windows = window.due_elsewhere.iter_mut().map(|(_, stats)| stats);
            for stats in of_other_windows.chain([&mut window.stats]) {
                stats.steps.iter_mut().for_each(|(_, step)| step.cut.clear());
            }
        }
        Mutation::ForgetMissing => window.load.iter_mut().for_each(|counts| counts.missing.clear()),
        _ => {}
    }
}

/// The attempts of all interrupted shards in a report.
fn attempts_in(report: &mut PartReport) -> impl Iterator<Item = &mut AttemptHistory> {
    let shards = report.interrupted.iter_mut().flat_map(|history| &mut history.shards);
    shards.flat_map(|shard| &mut shard.attempts)
}

/// Gives the left-out datacenters in an entry of the gates' ledger a key that no gate reads.
pub(crate) fn hide_left_out(entry: &mut [u8]) {
    const KEY: &[u8] = b"left_out";
    if let Some(at) = entry.windows(KEY.len()).position(|bytes| bytes == KEY) {
        entry[at..at + KEY.len()].make_ascii_uppercase();
    }
}

/// The verdict of a result. A mutation passes the thresholds that one rule made inconclusive,
/// unless the datacenters also ran at different times (`apart`).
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
    let mut objections = summary.objections.clone();
    objections.retain(|objection| !matches!(objection, Objection::Threshold { .. }));
    verdict(&thresholds, &objections).0
}

/// The tests as the cluster gets them. The oracle keeps the original ones.
pub(crate) fn tests_under(mutation: Option<Mutation>, tests: &[Test]) -> Vec<Test> {
    let mut tests = tests.to_vec();
    if mutation == Some(Mutation::IgnoreDeadline) {
        for terms in tests.iter_mut().filter_map(|test| test.plan.run.best_effort.as_mut()) {
            terms.deadline = Duration::ZERO;
        }
    }
    tests
}
