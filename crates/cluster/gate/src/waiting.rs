//! Clients that wait for a commit, for events of a job, or for another gate.
//!
//! All of them are in one list, so timeouts and disconnected clients are handled in one place.

use std::time::Duration;

use hyperscale_api::RequestErrorKind;
use hyperscale_model::{ClientId, JobId, NodeId, ProposalId, Time, WallTime, WorkflowIndex};
use hyperscale_results::Annotation;
use hyperscale_wire::StopMode;

use crate::config::GateConfig;
use crate::reply::RequestId;
use crate::request::Request;
use crate::state::{AdmissionChange, DirectorCommand, Entry, IdempotencyKey, State, Steer};
use crate::{Gate, JobChange, ProposalSubject};

/// Placeholder job for an entry that is only a read barrier.
pub(crate) const NO_JOB: JobId = JobId::from_u128(0);

#[derive(Debug)]
pub(crate) struct WaitingClient {
    pub(crate) id: RequestId,
    pub(crate) since: Time,
    pub(crate) awaited: Awaited,
}

/// What a client waits for.
#[derive(Debug)]
pub(crate) enum Awaited {
    /// The commit of the submission with this key.
    Submission(IdempotencyKey),
    /// The commit of a cancel of a job or workflow.
    Stop { job: JobId, workflow: Option<WorkflowIndex>, by: String, mode: StopMode, at: WallTime },
    /// The commit of a load change. `base` is the version on which it was last proposed.
    Steer { job: JobId, steer: Steer, base: Option<u64> },
    /// The commit of a director's command, or of a later one.
    Command { job: JobId, command: DirectorCommand },
    /// The commit of an annotation.
    Annotation(Annotation),
    /// The commit of a node's removal.
    Removal { node: NodeId, entry: Entry },
    /// The commit of the wanted voters.
    Resize(Entry),
    /// The commit of a change of the tokens, or of a join.
    Admission { request: RequestId, change: AdmissionChange, at: WallTime },
    /// A readable history, which needs the commit of a later proposal than `after`.
    History { after: Option<ProposalId> },
    /// The commit of this entry about restored runs, in a later proposal than `after`.
    Import { after: ProposalId, entry: Entry },
    /// Certainty about whether the job exists; then the request is served.
    Job { job: JobId, client: ClientId, request: Request },
    /// The owner's response to the forwarded watch request with this number.
    OwnerResponse { job: JobId, owner: NodeId, number: u64 },
}

impl Awaited {
    /// The entry to propose for this client, if any.
    fn proposal(&mut self, state: &State) -> Option<(ProposalSubject, Entry)> {
        // Only one proposal can be pending for each subject. The number in a job's subject keeps
        // different requests apart, so that a graceful cancel does not hold up an immediate one.
        match self {
            Self::Stop { job, workflow: None, by, mode, at } => {
                let entry = Entry::CancelAsked { job: *job, by: by.clone(), mode: *mode, at: *at };
                Some((ProposalSubject::Job(JobChange::Cancel, *job, *mode as u64), entry))
            }
            Self::Stop { job, workflow: Some(workflow), by, .. } => {
                let subject =
                    ProposalSubject::Job(JobChange::CancelWorkflow, *job, u64::from(workflow.0));
                let entry =
                    Entry::WorkflowCancelAsked { job: *job, workflow: *workflow, by: by.clone() };
                Some((subject, entry))
            }

            // A load change that has lost a race is proposed again on top of the winner.
            Self::Steer { job, steer, base } => {
                let version = state.jobs.get(job)?.steering_version();
                *base = Some(version);
                let entry = Entry::Steered { job: *job, base: version, steer: steer.clone() };
                Some((ProposalSubject::Job(JobChange::Steer, *job, version), entry))
            }
            Self::Command { job, command } => {
                let subject = ProposalSubject::Job(JobChange::Direct, *job, command.sequence);
                Some((subject, Entry::Directed { job: *job, command: command.clone() }))
            }
            Self::Annotation(mark) => {
                let subject =
                    ProposalSubject::Job(JobChange::Annotate, mark.job, mark.at.as_millis());
                Some((subject, Entry::Marked(mark.clone())))
            }
            Self::Removal { node, entry } => Some((ProposalSubject::Removal(*node), entry.clone())),

            // A resize was checked against the voters of its version, so it is not proposed on a
            // later one.
            Self::Resize(entry) => {
                let Entry::Resized { datacenter, base, .. } = &*entry else { return None };
                let version = state.wanted(datacenter.as_ref()).map_or(0, |known| known.version);
                (version == *base)
                    .then(|| (ProposalSubject::Resize(datacenter.clone()), entry.clone()))
            }

            // A read barrier has no effect, but its commit proves that this gate has applied all
            // earlier entries. `after` is `None` once that is known.
            Self::History { after } => after.map(|_| {
                (ProposalSubject::ReadBarrier(NO_JOB), Entry::ReadBarrier { job: NO_JOB })
            }),
            Self::Admission { request, change, at } => {
                let entry = Entry::Admission { change: change.clone(), at: *at };
                Some((ProposalSubject::Admission(*request), entry))
            }
            Self::Import { entry, .. } => Some((ProposalSubject::HistoryImport, entry.clone())),
            // Submissions are proposed after their blobs are replicated; the others need no entry.
            Self::Submission(_) | Self::Job { .. } | Self::OwnerResponse { .. } => None,
        }
    }

    /// The maximum wait, and the error message after it.
    const fn timeout(&self, config: &GateConfig) -> Option<(Duration, &'static str)> {
        match self {
            Self::Stop { .. }
            | Self::Steer { .. }
            | Self::Command { .. }
            | Self::Annotation(_)
            | Self::Removal { .. }
            | Self::Resize(_)
            | Self::Admission { .. }
            | Self::Import { .. } => {
                Some((config.decision_wait, "the gates did not decide in time; try again"))
            }
            Self::OwnerResponse { .. } => {
                let why = "the gate that owns the job does not respond; try again";
                Some((config.answer_wait, why))
            }
            // These have their timeouts in their own reviews.
            Self::Submission(_) | Self::Job { .. } | Self::History { .. } => None,
        }
    }
}

/// All waiting clients, in order of arrival.
#[derive(Debug, Default)]
pub(crate) struct WaitingClients {
    waiting: Vec<WaitingClient>,
    last_watch_request: u64,
}

impl WaitingClients {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn add(&mut self, now: Time, id: RequestId, awaited: Awaited) {
        self.waiting.push(WaitingClient { id, since: now, awaited });
    }

    /// Queues a client for a response from a job's owner, and returns the request's number.
    pub(crate) fn ask(&mut self, now: Time, id: RequestId, job: JobId, owner: NodeId) -> u64 {
        self.last_watch_request += 1;
        let number = self.last_watch_request;
        self.add(now, id, Awaited::OwnerResponse { job, owner, number });
        number
    }

    /// Removes and returns the clients whose wait is over.
    pub(crate) fn take(
        &mut self,
        mut is_over: impl FnMut(&WaitingClient) -> bool,
    ) -> Vec<WaitingClient> {
        self.waiting.extract_if(.., |waiting| is_over(waiting)).collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &WaitingClient> {
        self.waiting.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut WaitingClient> {
        self.waiting.iter_mut()
    }
}

impl Gate {
    /// Proposes the entries that clients wait for, and fails the requests that have timed out.
    pub(crate) fn review_waiting(&mut self, now: Time) {
        self.answer_directors(now);

        let waiting = self.waiting.waiting.iter_mut();
        let proposals: Vec<(ProposalSubject, Entry)> =
            waiting.filter_map(|waiting| waiting.awaited.proposal(&self.state)).collect();
        for (subject, entry) in proposals {
            self.propose(now, subject, &entry);
        }

        let timeout_message = |waiting: &WaitingClient| {
            let (wait, why) = waiting.awaited.timeout(&self.config)?;
            (now >= waiting.since + wait).then_some(why)
        };
        let timed_out: Vec<(RequestId, &str)> = self
            .waiting
            .iter()
            .filter_map(|waiting| Some((waiting.id, timeout_message(waiting)?)))
            .collect();
        self.waiting.take(|waiting| timed_out.iter().any(|(id, _)| *id == waiting.id));
        for (id, why) in timed_out {
            self.reply_error(id, RequestErrorKind::NotReady, why);
        }
    }

    /// Ends the wait of some clients, all with the same error.
    pub(crate) fn fail_waiting(
        &mut self,
        kind: RequestErrorKind,
        why: &str,
        concerns: impl Fn(&Awaited) -> bool,
    ) {
        for waiting in self.waiting.take(|waiting| concerns(&waiting.awaited)) {
            self.reply_error(waiting.id, kind, why);
        }
    }
}
