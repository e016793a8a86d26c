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

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_gate::Event as GateEvent;
use hyperscale_manager::Event as ManagerEvent;
use hyperscale_model::{
    AttemptId, DatacenterId, EndStatus, JobId, NodeId, PartId, Role, SplitMix, Time, TraceId,
    WallTime,
};
use hyperscale_wire::{AttemptEnd, LoadCause, RefuseAttempt, Subject as Guarded};
use hyperscale_worker::Event as WorkerEvent;

use crate::clock::Clock;
use crate::telemetry::otlp::SpanQueue;

/// Maximum number of open spans; that of the oldest job is evicted.
const OPEN_MAX: usize = 10_000;
/// Maximum number of events per span; later ones are only counted.
const EVENTS_MAX: usize = 128;

/// The trace that an attempt belongs to.
pub(crate) fn trace_of(attempt: &AttemptId) -> TraceId {
    attempt.shard.job.into()
}

/// The id of a span within its trace, as 16 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SpanId(u64);

impl fmt::Display for SpanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// What a span is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Job(JobId),
    Part(PartId),
    Attempt(AttemptId),
}

impl Subject {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Job(_) => "job",
            Self::Part(_) => "part",
            Self::Attempt(_) => "attempt",
        }
    }

    pub(crate) fn trace(self) -> TraceId {
        self.job().into()
    }

    /// A hash of the subject's IDs, to avoid collisions within a trace. Never zero, which is
    /// invalid.
    pub(crate) fn span(self) -> SpanId {
        let (kind, part, position, number) = match self {
            Self::Job(_) => (1, 0, 0, 0),
            Self::Part(part) => (2, part.part.0, 0, 0),
            Self::Attempt(AttemptId { shard, number }) => {
                let position = u64::from(shard.workflow.0) << 16 | u64::from(shard.shard.0);
                (3, shard.part.0, position, number.0)
            }
        };
        let job = self.job().as_u128();
        #[expect(clippy::cast_possible_truncation, reason = "the halves of 128 bits")]
        let (high, low) = ((job >> 64) as u64, job as u64);
        let words = [high, low, kind, u64::from(part), position, u64::from(number)];
        let mixed = words.iter().fold(0, |mixed, word| SplitMix::new(mixed ^ word).next_u64());
        SpanId(mixed.max(1))
    }

    pub(crate) fn parent(self) -> Option<SpanId> {
        match self {
            Self::Job(_) => None,
            Self::Part(part) => Some(Self::Job(part.job).span()),
            Self::Attempt(attempt) => Some(Self::Part(attempt.shard.part_id()).span()),
        }
    }

    const fn job(self) -> JobId {
        match self {
            Self::Job(job) => job,
            Self::Part(part) => part.job,
            Self::Attempt(attempt) => attempt.shard.job,
        }
    }

    /// The attributes that identify the subject.
    fn attributes(self) -> Vec<Attribute> {
        let mut attributes = vec![("hyperscale.job", Value::Text(self.job().to_string()))];
        match self {
            Self::Job(_) => {}
            Self::Part(part) => attributes.push(("hyperscale.part", part.part.0.into())),
            Self::Attempt(AttemptId { shard, number }) => attributes.extend([
                ("hyperscale.part", shard.part.0.into()),
                ("hyperscale.workflow", shard.workflow.0.into()),
                ("hyperscale.shard", shard.shard.0.into()),
                ("hyperscale.attempt", number.0.into()),
            ]),
        }
        attributes
    }
}

/// The node that exports a span: its resource, in OTLP's terms.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub(crate) role: Role,
    pub(crate) node: NodeId,
    pub(crate) datacenter: DatacenterId,
    pub(crate) cluster: String,
    pub(crate) environment: String,
}

pub(crate) type Attribute = (&'static str, Value);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Text(String),
    Number(i64),
}

impl<T: Into<i64>> From<T> for Value {
    fn from(number: T) -> Self {
        Self::Number(number.into())
    }
}

fn text(text: impl fmt::Display) -> Value {
    Value::Text(text.to_string())
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SpanEvent {
    pub(crate) at: WallTime,
    pub(crate) name: &'static str,
    pub(crate) attributes: Vec<Attribute>,
}

/// The error of a span: a machine-readable kind, and a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) kind: &'static str,
    pub(crate) message: String,
}

fn failure(kind: &'static str, message: impl fmt::Display) -> Failure {
    Failure { kind, message: message.to_string() }
}

/// A finished span.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) source: Arc<Source>,
    pub(crate) subject: Subject,
    pub(crate) start: WallTime,
    pub(crate) end: WallTime,
    pub(crate) failure: Option<Failure>,
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) events: Vec<SpanEvent>,
    pub(crate) events_dropped: u32,
}

#[derive(Debug, Default)]
struct OpenSpan {
    received: Option<WallTime>,
    ended: Option<WallTime>,
    events: Vec<SpanEvent>,
    events_dropped: u32,
}

impl OpenSpan {
    fn note(&mut self, at: WallTime, name: &'static str, attributes: Vec<Attribute>) {
        if self.events.len() < EVENTS_MAX {
            self.events.push(SpanEvent { at, name, attributes });
        } else {
            self.events_dropped = self.events_dropped.saturating_add(1);
        }
    }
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
    fn on_gate(&mut self, now: Time, event: &GateEvent) {
        let at = self.wall(now);
        match event {
            GateEvent::JobAccepted { job } => {
                self.open(Subject::Job(*job));
            }
            GateEvent::JobTakenOver { job, fence } => {
                let attributes = vec![("hyperscale.fence", text(fence))];
                self.open(Subject::Job(*job)).note(at, "job taken over", attributes);
            }
            GateEvent::PartMoved { job, to } => {
                let attributes = vec![("hyperscale.datacenter", text(to))];
                self.open(Subject::Job(*job)).note(at, "part moved", attributes);
            }
            GateEvent::Deposed { subject: Guarded::Job(job), .. } => {
                self.open.remove(&Subject::Job(*job)); // The new owner exports the span.
            }
            GateEvent::JobEnded { job, test, status, started } => {
                let subject = Subject::Job(*job);
                let mut open = self.take(subject);
                if let Some(started) = started {
                    open.note(*started, "load started", Vec::new());
                }
                let mut attributes = of_status(status);
                attributes.push(("hyperscale.test", text(test)));
                self.close(subject, open, (job.created(), at), failure_of(status), attributes);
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
            | GateEvent::StaleFence { .. }
            | GateEvent::Deposed { subject: Guarded::Leadership, .. }
            | GateEvent::Malformed { .. } => {}
        }
    }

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
                self.open(Subject::Part(*part)).note(at, "workflow placed", attributes);
            }
            ManagerEvent::WorkflowEnded { part, workflow, status } => {
                let mut attributes = of_status(status);
                attributes.push(("hyperscale.workflow", workflow.0.into()));
                self.open(Subject::Part(*part)).note(at, "workflow ended", attributes);
            }
            ManagerEvent::AttemptOpened { attempt, worker } => {
                let mut attributes = Subject::Attempt(*attempt).attributes();
                attributes.push(("hyperscale.worker", text(worker)));
                let part = Subject::Part(attempt.shard.part_id());
                self.open(part).note(at, "attempt opened", attributes);
            }
            ManagerEvent::AttemptLost { attempt, worker, cause, started, counted_until } => {
                let mut open = OpenSpan::default();
                if let Some(until) = counted_until {
                    open.note(*until, "metrics end", Vec::new());
                }
                let attributes = vec![("hyperscale.worker", text(worker))];
                let times = (started.unwrap_or(at), at);
                let failure = Some(lost(*cause));
                self.close(Subject::Attempt(*attempt), open, times, failure, attributes);
            }
            ManagerEvent::AttemptRefused { attempt, worker, why } => {
                let attributes = vec![("hyperscale.worker", text(worker))];
                let (open, failure) = (OpenSpan::default(), Some(refused(why)));
                self.close(Subject::Attempt(*attempt), open, (at, at), failure, attributes);
            }
            ManagerEvent::PartEnded { part, status, started } => {
                let subject = Subject::Part(*part);
                let mut open = self.take(subject);
                let begun = [open.received, *started].into_iter().flatten().min().unwrap_or(at);
                if let Some(started) = started {
                    open.note(*started, "load started", Vec::new());
                }
                if let Some(since) = self.leads_since.filter(|since| *since > begun) {
                    open.note(since, "part taken over", Vec::new());
                }
                let (failure, attributes) = (failure_of(status), of_status(status));
                self.close(subject, open, (begun, at), failure, attributes);
            }
            ManagerEvent::LeadershipLost
            | ManagerEvent::Electorate(_)
            | ManagerEvent::ManagersAlert(_)
            | ManagerEvent::PartRefused { .. }
            | ManagerEvent::EndUnacknowledged { .. }
            | ManagerEvent::StopIgnored { .. }
            | ManagerEvent::WorkerJoined { .. }
            | ManagerEvent::WorkerEnded { .. }
            | ManagerEvent::LedgerSucceeds { .. }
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

    fn on_worker(&mut self, now: Time, event: &WorkerEvent) {
        let at = self.wall(now);
        match event {
            WorkerEvent::AttemptReceived { attempt } => {
                self.open(Subject::Attempt(*attempt)).received.get_or_insert(at);
            }
            WorkerEvent::AttemptStarted { attempt, start_in } => {
                let open = self.open(Subject::Attempt(*attempt));
                open.note(at + *start_in, "load started", Vec::new());
            }
            WorkerEvent::LeaseLost => self.note_all(at, "lease lost"),
            WorkerEvent::LeaseRegained => self.note_all(at, "lease regained"),
            WorkerEvent::AttemptEnded { attempt, .. } => {
                self.open(Subject::Attempt(*attempt)).ended.get_or_insert(at);
            }
            WorkerEvent::AttemptEndAcknowledged { attempt, end } => {
                let subject = Subject::Attempt(*attempt);
                let open = self.take(subject);
                let ended = open.ended.unwrap_or(at);
                let times = (open.received.unwrap_or(ended), ended);
                let (word, failure) = ended_as(end);
                self.close(subject, open, times, failure, vec![("hyperscale.status", text(word))]);
            }
            // The leader exports the spans of refused attempts, and of those that it has closed.
            WorkerEvent::AttemptRefused { attempt, .. }
            | WorkerEvent::AttemptForgotten { attempt, .. } => {
                self.open.remove(&Subject::Attempt(*attempt));
            }
            WorkerEvent::LeaderChanged { .. }
            | WorkerEvent::StaleFence { .. }
            | WorkerEvent::CoreLost { .. }
            | WorkerEvent::MemoryShort { .. }
            | WorkerEvent::StopIgnored { .. }
            | WorkerEvent::Stalled { .. }
            | WorkerEvent::UnexpectedEngineEvent { .. } => {}
        }
    }

    fn wall(&self, now: Time) -> WallTime {
        self.wall_at_zero + Duration::from_nanos(now.as_nanos())
    }

    fn open(&mut self, subject: Subject) -> &mut OpenSpan {
        if self.open.len() >= OPEN_MAX && !self.open.contains_key(&subject) {
            self.open.pop_first();
        }
        self.open.entry(subject).or_default()
    }

    fn take(&mut self, subject: Subject) -> OpenSpan {
        self.open.remove(&subject).unwrap_or_default()
    }

    fn note_all(&mut self, at: WallTime, name: &'static str) {
        for open in self.open.values_mut().filter(|open| open.ended.is_none()) {
            open.note(at, name, Vec::new());
        }
    }

    fn close(
        &self,
        subject: Subject,
        open: OpenSpan,
        (start, end): (WallTime, WallTime),
        failure: Option<Failure>,
        more: Vec<Attribute>,
    ) {
        let mut attributes = subject.attributes();
        attributes.extend(more);
        if let Some(failure) = &failure {
            attributes.push(("error.type", text(failure.kind)));
        }
        let OpenSpan { mut events, events_dropped, .. } = open;
        events.sort_by_key(|event| event.at);
        // The start may come from another node's clock.
        let (source, end) = (Arc::clone(&self.source), end.max(start));
        self.spans.push(Span {
            source,
            subject,
            start,
            end,
            failure,
            attributes,
            events,
            events_dropped,
        });
    }
}

fn of_status(status: &EndStatus) -> Vec<Attribute> {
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
        EndStatus::Failed { cause } => Some(failure(cause.kind(), cause)),
        EndStatus::TimedOut => Some(failure("timed_out", "exceeded its deadline")),
        EndStatus::Completed | EndStatus::Cancelled { .. } | EndStatus::Skipped { .. } => None,
    }
}

fn ended_as(end: &AttemptEnd) -> (&'static str, Option<Failure>) {
    match end {
        AttemptEnd::Finished => ("finished", None),
        AttemptEnd::Stopped => ("stopped", None),
        AttemptEnd::Aborted { message, .. } => ("aborted", Some(failure("test", message))),
        AttemptEnd::CoreLost { message } => ("core_lost", Some(failure("core_lost", message))),
        AttemptEnd::OutOfMemory => ("out_of_memory", Some(lost(LoadCause::Memory))),
        AttemptEnd::Drained => ("drained", Some(lost(LoadCause::WorkerDrained))),
        AttemptEnd::Moved => ("moved", None),
        AttemptEnd::Stalled => ("stalled", Some(lost(LoadCause::NoProgress))),
    }
}

fn lost(cause: LoadCause) -> Failure {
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
        other => failure("lost", other.words().sentence),
    }
}

fn refused(why: &RefuseAttempt) -> Failure {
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
