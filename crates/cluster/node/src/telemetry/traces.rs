//! Traces: a job, its parts, and their attempts, as the spans of one trace.
//!
//! No trace context travels between nodes. The trace ID is the job ID, and a span ID is derived
//! from the span's subject, so a node can compute the ID of a parent that another node exports.
//! Each span is exported when it ends, by exactly one node:
//!
//! ```text
//! job              the gate that owns it when it ends
//! └─ part          the manager that leads when it ends
//!    └─ attempt    its worker, once the leader has committed the end that the worker reported;
//!                  the leader itself, if the worker is lost or has refused it
//! ```
//!
//! A span contains only the events that this node has observed: after a takeover, the later ones.
//!
//! A *part* is the portion of a job that runs in one datacenter. A *shard* is one worker's slice of
//! a workflow's load, and an *attempt* is one execution of a shard.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_gate::Event as GateEvent;
use hyperscale_manager::Event as ManagerEvent;
use hyperscale_model::{AttemptId, EndStatus, JobId, NodeId, PartId, Time, TraceId, WallTime};
use hyperscale_wire::{AttemptEnd, FenceSubject as FencedSubject, LoadCause, RefuseAttempt};
use hyperscale_worker::Event as WorkerEvent;

use crate::clock::Clock;
use crate::telemetry::otlp::SpanQueue;
use crate::telemetry::span::{Attribute, Failure, Source, Span, SpanEvent, Subject, failure, text};

/// Maximum number of open spans; that of the oldest job is evicted.
const OPEN_MAX: usize = 10_000;
/// Maximum number of events per span; later ones are only counted.
const EVENTS_MAX: usize = 128;

/// The trace that an attempt belongs to.
pub(crate) fn trace_of(attempt: &AttemptId) -> TraceId {
    attempt.shard.job.into()
}

/// What this node has observed of a span that has not been exported yet.
#[derive(Debug, Default)]
struct OpenSpan {
    /// The time at which the part or attempt arrived at this node.
    received: Option<WallTime>,
    /// The end of an attempt whose worker still waits for the leader to commit it.
    ended: Option<WallTime>,
    events: Vec<SpanEvent>,
    events_dropped: u32,
}

impl OpenSpan {
    fn add_event(&mut self, at: WallTime, name: &'static str, attributes: Vec<Attribute>) {
        if self.events.len() < EVENTS_MAX {
            self.events.push(SpanEvent { at, name, attributes });
        } else {
            self.events_dropped = self.events_dropped.saturating_add(1);
        }
    }
}

/// The parts of a span that are only known at its end.
struct SpanOutcome {
    start: WallTime,
    end: WallTime,
    failure: Option<Failure>,
    /// Attributes in addition to those that identify the subject.
    attributes: Vec<Attribute>,
}

/// Builds spans from a role's events. Does nothing without a collector.
#[derive(Debug, Default)]
pub(crate) struct Traces(Option<Recorder>);

#[derive(Debug)]
struct Recorder {
    source: Arc<Source>,
    spans: Arc<SpanQueue>,
    wall_at_zero: WallTime,
    open: BTreeMap<Subject, OpenSpan>,
    /// The time at which this manager became the leader.
    leads_since: Option<WallTime>,
}

impl Traces {
    pub(crate) fn new(source: Source, clock: Clock, spans: Arc<SpanQueue>) -> Self {
        Self(Some(Recorder {
            source: Arc::new(source),
            spans,
            wall_at_zero: clock.wall_at_zero(),
            open: BTreeMap::new(),
            leads_since: None,
        }))
    }

    pub(crate) fn on_gate(&mut self, now: Time, event: &GateEvent) {
        if let Some(recorder) = &mut self.0 {
            recorder.on_gate(now, event);
        }
    }

    pub(crate) fn on_manager(&mut self, now: Time, event: &ManagerEvent) {
        if let Some(recorder) = &mut self.0 {
            recorder.on_manager(now, event);
        }
    }

    pub(crate) fn on_worker(&mut self, now: Time, event: &WorkerEvent) {
        if let Some(recorder) = &mut self.0 {
            recorder.on_worker(now, event);
        }
    }
}

impl Recorder {
    /// Records the spans of jobs.
    fn on_gate(&mut self, now: Time, event: &GateEvent) {
        let at = self.wall(now);
        match event {
            GateEvent::JobAccepted { job } => {
                self.open(Subject::Job(*job));
            }
            // `fence` is the fencing token that proves this gate's ownership of the job.
            GateEvent::JobTakenOver { job, fence } => {
                let attributes = vec![("hyperscale.fence", text(fence))];
                self.open(Subject::Job(*job)).add_event(at, "job taken over", attributes);
            }
            GateEvent::PartMoved { job, to } => {
                let attributes = vec![("hyperscale.datacenter", text(to))];
                self.open(Subject::Job(*job)).add_event(at, "part moved", attributes);
            }

            // Another gate has a higher fencing token, and so owns the job now.
            GateEvent::Deposed { subject: FencedSubject::Job(job), .. } => {
                self.open.remove(&Subject::Job(*job)); // The new owner exports the span.
            }
            GateEvent::JobEnded { job, test, status, started } => {
                self.close_job(*job, test, status, *started, at);
            }

            GateEvent::LeadershipGained
            | GateEvent::LeadershipLost
            | GateEvent::SessionOpened { .. }
            | GateEvent::SessionEnded { .. }
            | GateEvent::NodeRemoved { .. }
            | GateEvent::GateStuck { .. }
            | GateEvent::PlanMissing { .. }
            | GateEvent::JobUnrecovered { .. }
            | GateEvent::Electorate(_)
            | GateEvent::Datacenter { .. }
            | GateEvent::DatacenterHealth { .. }
            | GateEvent::JobRefused { .. }
            | GateEvent::ResultReduced { .. }
            | GateEvent::StaleFence { .. }
            | GateEvent::Deposed { subject: FencedSubject::Leadership, .. }
            | GateEvent::Malformed { .. } => {}
        }
    }

    /// Records the spans of parts, and of the attempts that their workers cannot export.
    fn on_manager(&mut self, now: Time, event: &ManagerEvent) {
        let at = self.wall(now);
        match event {
            ManagerEvent::LeadershipGained { .. } => self.leads_since = Some(at),
            ManagerEvent::PartAccepted { part } => {
                // The event repeats when the job gets a new owner.
                self.open(Subject::Part(*part)).received.get_or_insert(at);
            }

            ManagerEvent::WorkflowPlaced { part, workflow, shards } => {
                let shards = i64::try_from(*shards).unwrap_or(i64::MAX);
                let attributes = vec![
                    ("hyperscale.workflow", workflow.0.into()),
                    ("hyperscale.shards", shards.into()),
                ];
                self.open(Subject::Part(*part)).add_event(at, "workflow placed", attributes);
            }
            ManagerEvent::WorkflowEnded { part, workflow, status } => {
                let mut attributes = status_attributes(status);
                attributes.push(("hyperscale.workflow", workflow.0.into()));
                self.open(Subject::Part(*part)).add_event(at, "workflow ended", attributes);
            }

            ManagerEvent::AttemptOpened { attempt, worker } => {
                let mut attributes = Subject::Attempt(*attempt).attributes();
                attributes.push(("hyperscale.worker", text(worker)));
                let part = Subject::Part(attempt.shard.part_id());
                self.open(part).add_event(at, "attempt opened", attributes);
            }
            // `started` is `None` if the attempt sent no load, which gives a span of length zero.
            // `counted_until` is the end of the metrics that were counted before the loss.
            ManagerEvent::AttemptLost { attempt, worker, cause, started, counted_until } => {
                let mut open = OpenSpan::default();
                if let Some(until) = counted_until {
                    open.add_event(*until, "metrics end", Vec::new());
                }
                let outcome =
                    failed_attempt(*worker, loss_failure(*cause), started.unwrap_or(at), at);
                self.close(Subject::Attempt(*attempt), open, outcome);
            }
            ManagerEvent::AttemptRefused { attempt, worker, why } => {
                let outcome = failed_attempt(*worker, refusal_failure(why), at, at);
                self.close(Subject::Attempt(*attempt), OpenSpan::default(), outcome);
            }

            ManagerEvent::PartEnded { part, status, started } => {
                self.close_part(*part, status, *started, at);
            }

            ManagerEvent::LeadershipLost
            | ManagerEvent::Electorate(_)
            | ManagerEvent::ManagersAlert(_)
            | ManagerEvent::PartRefused { .. }
            | ManagerEvent::EndUnacknowledged { .. }
            | ManagerEvent::StopIgnored { .. }
            | ManagerEvent::WorkerJoined { .. }
            | ManagerEvent::WorkerEnded { .. }
            | ManagerEvent::LostLedgerReplaced { .. }
            | ManagerEvent::StaleFence { .. }
            | ManagerEvent::LateDelta { .. }
            | ManagerEvent::AttemptSuspected { .. }
            | ManagerEvent::LoadSpreads { .. }
            | ManagerEvent::CoresReleased { .. }
            | ManagerEvent::DeadlineExtended { .. }
            | ManagerEvent::Shed { .. }
            | ManagerEvent::Malformed { .. } => {}
        }
    }

    /// Records the spans of attempts.
    fn on_worker(&mut self, now: Time, event: &WorkerEvent) {
        let at = self.wall(now);
        match event {
            WorkerEvent::AttemptReceived { attempt } => {
                self.open(Subject::Attempt(*attempt)).received.get_or_insert(at);
            }
            WorkerEvent::AttemptStarted { attempt, start_in } => {
                let open = self.open(Subject::Attempt(*attempt));
                open.add_event(at + *start_in, "load started", Vec::new());
            }
            // The lease is the leader's permission to send load, and covers all attempts.
            WorkerEvent::LeaseLost => self.add_event_to_running(at, "lease lost"),
            WorkerEvent::LeaseRegained => self.add_event_to_running(at, "lease regained"),

            WorkerEvent::AttemptEnded { attempt, .. } => {
                self.open(Subject::Attempt(*attempt)).ended.get_or_insert(at);
            }
            WorkerEvent::AttemptEndAcknowledged { attempt, end } => {
                self.close_attempt(*attempt, end, at);
            }

            // The leader exports the spans of refused attempts, and of those that it has closed.
            WorkerEvent::AttemptRefused { attempt, .. }
            | WorkerEvent::AttemptForgotten { attempt, .. } => {
                self.open.remove(&Subject::Attempt(*attempt));
            }

            WorkerEvent::LeaderChanged { .. }
            | WorkerEvent::StaleFence { .. }
            | WorkerEvent::CoreLost { .. }
            | WorkerEvent::CoreRestored { .. }
            | WorkerEvent::MemoryShort { .. }
            | WorkerEvent::StopIgnored { .. }
            | WorkerEvent::Stalled { .. }
            | WorkerEvent::UnexpectedEngineEvent { .. } => {}
        }
    }

    /// Exports the span of a job, which starts at the creation time in the job's ID.
    fn close_job(
        &mut self,
        job: JobId,
        test: &str,
        status: &EndStatus,
        load_started: Option<WallTime>,
        end: WallTime,
    ) {
        let subject = Subject::Job(job);
        let mut open = self.take(subject);
        if let Some(started) = load_started {
            open.add_event(started, "load started", Vec::new());
        }

        let mut attributes = status_attributes(status);
        attributes.push(("hyperscale.test", text(test)));
        let outcome =
            SpanOutcome { start: job.created(), end, failure: failure_of(status), attributes };
        self.close(subject, open, outcome);
    }

    fn close_part(
        &mut self,
        part: PartId,
        status: &EndStatus,
        load_started: Option<WallTime>,
        end: WallTime,
    ) {
        let subject = Subject::Part(part);
        let mut open = self.take(subject);

        // A leader that took over has not seen the part arrive, but knows when its load started.
        let start = [open.received, load_started].into_iter().flatten().min().unwrap_or(end);
        if let Some(started) = load_started {
            open.add_event(started, "load started", Vec::new());
        }
        if let Some(since) = self.leads_since
            && since > start
        {
            open.add_event(since, "part taken over", Vec::new());
        }

        let outcome = SpanOutcome {
            start,
            end,
            failure: failure_of(status),
            attributes: status_attributes(status),
        };
        self.close(subject, open, outcome);
    }

    /// Exports the span of an attempt. It ends with the load, not with the leader's acknowledgment.
    fn close_attempt(&mut self, attempt: AttemptId, reason: &AttemptEnd, acknowledged: WallTime) {
        let subject = Subject::Attempt(attempt);
        let open = self.take(subject);
        let end = open.ended.unwrap_or(acknowledged);
        let start = open.received.unwrap_or(end);

        let attributes = vec![("hyperscale.status", text(attempt_status(reason)))];
        let outcome = SpanOutcome { start, end, failure: attempt_failure(reason), attributes };
        self.close(subject, open, outcome);
    }

    fn wall(&self, now: Time) -> WallTime {
        self.wall_at_zero + Duration::from_nanos(now.as_nanos())
    }

    /// The open span of a subject, which is created if necessary.
    fn open(&mut self, subject: Subject) -> &mut OpenSpan {
        if self.open.len() >= OPEN_MAX && !self.open.contains_key(&subject) {
            self.open.pop_first();
        }
        self.open.entry(subject).or_default()
    }

    fn take(&mut self, subject: Subject) -> OpenSpan {
        self.open.remove(&subject).unwrap_or_default()
    }

    /// Adds an event to the spans of all attempts that are still running.
    fn add_event_to_running(&mut self, at: WallTime, name: &'static str) {
        for open in self.open.values_mut().filter(|open| open.ended.is_none()) {
            open.add_event(at, name, Vec::new());
        }
    }

    /// Completes a span, and queues it for export.
    fn close(&self, subject: Subject, open: OpenSpan, outcome: SpanOutcome) {
        let mut attributes = subject.attributes();
        attributes.extend(outcome.attributes);
        if let Some(failure) = &outcome.failure {
            attributes.push(("error.type", text(failure.kind)));
        }

        let OpenSpan { mut events, events_dropped, .. } = open;
        events.sort_by_key(|event| event.at);

        self.spans.push(Span {
            source: Arc::clone(&self.source),
            subject,
            start: outcome.start,
            // The start may come from another node's clock.
            end: outcome.end.max(outcome.start),
            failure: outcome.failure,
            attributes,
            events,
            events_dropped,
        });
    }
}

/// The outcome of an attempt that the leader exports in place of its worker.
fn failed_attempt(worker: NodeId, failure: Failure, start: WallTime, end: WallTime) -> SpanOutcome {
    let attributes = vec![("hyperscale.worker", text(worker))];
    SpanOutcome { start, end, failure: Some(failure), attributes }
}

fn status_attributes(status: &EndStatus) -> Vec<Attribute> {
    let mut attributes = vec![("hyperscale.status", text(status.as_str()))];
    match status {
        EndStatus::Cancelled { by } => attributes.push(("hyperscale.cancelled_by", text(by))),
        EndStatus::Completed
        | EndStatus::Failed { .. }
        | EndStatus::TimedOut
        | EndStatus::Skipped { .. } => {}
    }
    attributes
}

/// A cancellation is not an error.
fn failure_of(status: &EndStatus) -> Option<Failure> {
    match status {
        EndStatus::Failed { cause } => Some(failure(cause.kind().as_str(), cause)),
        EndStatus::TimedOut => Some(failure("timed_out", "exceeded its deadline")),
        EndStatus::Completed | EndStatus::Cancelled { .. } | EndStatus::Skipped { .. } => None,
    }
}

const fn attempt_status(end: &AttemptEnd) -> &'static str {
    match end {
        AttemptEnd::Finished => "finished",
        AttemptEnd::Stopped => "stopped",
        AttemptEnd::Aborted { .. } => "aborted",
        AttemptEnd::CoreLost { .. } => "core_lost",
        AttemptEnd::OutOfMemory => "out_of_memory",
        AttemptEnd::Drained => "drained",
        AttemptEnd::Moved => "moved",
        AttemptEnd::Stalled => "stalled",
    }
}

fn attempt_failure(end: &AttemptEnd) -> Option<Failure> {
    match end {
        AttemptEnd::Finished | AttemptEnd::Stopped | AttemptEnd::Moved => None,
        AttemptEnd::Aborted { message, .. } => Some(failure("test", message)),
        AttemptEnd::CoreLost { message } => Some(failure("core_lost", message)),
        AttemptEnd::OutOfMemory => Some(loss_failure(LoadCause::Memory)),
        AttemptEnd::Drained => Some(loss_failure(LoadCause::WorkerDrained)),
        AttemptEnd::Stalled => Some(loss_failure(LoadCause::NoProgress)),
    }
}

fn loss_failure(cause: LoadCause) -> Failure {
    match cause {
        LoadCause::WorkerLost => {
            failure("worker_lost", "the worker was silent for longer than its lease")
        }
        LoadCause::WorkerRestarted => failure("worker_restarted", "the worker had restarted"),
        LoadCause::CoreLost => failure("core_lost", "a load thread of the worker panicked or hung"),
        LoadCause::WorkerDrained => {
            failure("worker_drained", "the worker left before its load finished")
        }
        LoadCause::Memory => failure("memory", "the worker ran out of memory"),
        other => failure("lost", other.description().sentence),
    }
}

fn refusal_failure(why: &RefuseAttempt) -> Failure {
    match why {
        RefuseAttempt::NoCores { free } => {
            failure("no_cores", format_args!("the worker has only {free} free cores"))
        }
        RefuseAttempt::Draining => failure("draining", "the worker is draining"),
        RefuseAttempt::NoMemory { message } | RefuseAttempt::TooLarge { message } => {
            failure("no_memory", message)
        }
        RefuseAttempt::BadPlan { message } => failure("bad_plan", message),
    }
}

#[cfg(test)]
mod tests;
