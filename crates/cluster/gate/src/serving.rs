//! Serves the requests of clients: passes each to its handler, and sends the response.

use std::sync::Arc;

use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_model::{ClientId, JobId, Time, WorkflowIndex};
use hyperscale_wire::GateToGate;

use crate::Gate;
use crate::io::{Event, Output};
use crate::reply::{Reply, RequestId};
use crate::request::Request;
use crate::state::IdempotencyKey;
use crate::waiting::{Awaited, WaitingClient};
use crate::watching::{WatchRequest, Watcher};

impl Gate {
    pub(crate) fn on_request(
        &mut self,
        now: Time,
        id: RequestId,
        client: ClientId,
        request: Request,
    ) {
        if let Some(job) = request.job()
            && !self.state.jobs.contains_key(&job)
            && !self.peers.is_only_voter()
        {
            // Another gate may have just accepted the job, and the entry has not arrived yet. Even
            // a newly elected leader may be behind.
            self.waiting.add(now, id, Awaited::Job { job, client, request });
            return;
        }
        self.serve(now, id, client, request);
    }

    /// Serves requests for unknown jobs, once the job is known or the wait is over.
    pub(crate) fn review_unknown(&mut self, now: Time) {
        // After one heartbeat in contact with a majority, this gate would know the job if it
        // existed. Without that contact, the request fails after three heartbeats.
        let wait = self.config.beat;
        let is_due = |waiting: &WaitingClient| {
            let Awaited::Job { job, .. } = &waiting.awaited else { return false };
            let is_known = self.state.jobs.contains_key(job);
            let is_up_to_date =
                now >= waiting.since + wait && self.hears_majority_since(waiting.since);
            is_known || is_up_to_date || now >= waiting.since + wait * 3
        };
        let due: Vec<RequestId> = self
            .waiting
            .iter()
            .filter(|waiting| is_due(waiting))
            .map(|waiting| waiting.id)
            .collect();

        for WaitingClient { id, since, awaited } in
            self.waiting.take(|waiting| due.contains(&waiting.id))
        {
            let Awaited::Job { job, client, request } = awaited else { continue };
            if self.state.jobs.contains_key(&job) {
                self.serve(now, id, client, request);
            } else if let Some(why) = self.why_not_ready() {
                self.reply_error(id, RequestErrorKind::NotReady, &why);
            } else if !self.hears_majority_since(since) {
                // This gate may have just been disconnected, and missed the job's entry.
                let why = "this gate cannot reach the other gates at the moment; use another gate";
                self.reply_error(id, RequestErrorKind::NotReady, why);
            } else {
                self.serve(now, id, client, request); // The ledger does not have the job.
            }
        }
    }

    /// Whether a majority of the voters has been in contact since then. This gate counts only if
    /// it votes.
    fn hears_majority_since(&self, since: Time) -> bool {
        let heard = self.sessions.heard().filter(|(gate, at)| {
            *gate != self.config.node && *at >= since && self.peers.votes(*gate)
        });
        heard.count() >= self.peers.others_needed()
    }

    fn serve(&mut self, now: Time, id: RequestId, client: ClientId, request: Request) {
        match request {
            Request::Submit { key, plan, blobs, secrets } => {
                let key = IdempotencyKey { client, key };
                if let Err(error) = self.submit(now, id, key, &plan, blobs, secrets) {
                    self.event(Event::JobRefused { error: error.clone() });
                    self.reply(id, Reply::Error(error));
                }
            }
            Request::Cancel { job, workflow, mode } => {
                self.cancel(now, id, client.as_str(), job, workflow, mode);
            }
            // To steer a job is to pause, resume, or scale it.
            Request::Steer { job, pause, scale } => {
                self.steer(now, id, client.as_str(), job, pause, &scale);
            }
            Request::Direct { job, directive } => {
                self.direct(now, id, client.as_str(), job, &directive);
            }

            Request::Get { job } => self.reply_job(now, id, job),
            Request::List => {
                let jobs = self.state.jobs.iter().rev();
                let jobs = jobs.map(|(&job, state)| self.job_view(now, job, state)).collect();
                self.reply(id, Reply::Jobs(jobs));
            }
            // An interim result is the result that the job would have if this gate were lost now.
            Request::Interim { job } if !self.state.is_over(job) => {
                self.interim_result(now, id, job)
            }
            Request::Results { job } | Request::Interim { job } => self.reply_results(id, job),
            Request::Watch { job, after, charts } => {
                self.on_watch(now, id, WatchRequest { job, after, charts });
            }
            Request::Owned => self.list_owned(id),
            Request::Export { job, fence, after } => self.export(id, job, fence, after),
            // A mark is a note on a run, or makes the run a baseline.
            Request::Mark { job, what } => self.annotate(now, id, client, job, what),

            Request::Datacenters => {
                let views = self.datacenters.datacenter_views(now);
                self.reply(id, Reply::Datacenters(views));
            }
            Request::Nodes => {
                let views = self.node_views(now);
                self.reply(id, Reply::Nodes(views));
            }
            Request::Cluster => {
                let view = Box::new(self.cluster_view(now));
                self.reply(id, Reply::Cluster(view));
            }
            Request::Remove { node } => self.remove_node(now, id, client.as_str(), node),
            Request::Drain { node } => self.drain_node(now, id, node),
            Request::Resize(asked) => self.resize(now, id, client.as_str(), asked),
            Request::Admission(change) => self.change_admissions(now, id, change),
            Request::History => self.read_history(now, id),
            Request::HistoryImported => self.announce_import(now, id, client.as_str()),
        }
    }

    /// Responds with a job's results if they are in memory, or else lets the driver look in its
    /// history.
    fn reply_results(&mut self, id: RequestId, job: JobId) {
        if let Some(result) = self.results.get(&job) {
            return self.reply(id, Reply::Results(Arc::clone(result)));
        }
        if !self.state.is_over(job) {
            return self.reply_error(
                id,
                RequestErrorKind::NotEnded,
                "the job has not finished yet",
            );
        }

        let (kind, message) = if self.state.jobs.contains_key(&job) {
            (RequestErrorKind::NotReady, "this gate has not received the results yet; try again")
        } else {
            (RequestErrorKind::NotFound, "job not found")
        };
        let otherwise = RequestError { kind, message: message.to_owned() };
        self.reply(id, Reply::Stored { job, otherwise });
    }

    /// The reason why this gate cannot commit entries at the moment, if any.
    pub(crate) fn why_not_ready(&self) -> Option<String> {
        let voters = self.peers.voter_count();
        let reached = self.peers.reachable_voter_count();
        let majority = self.peers.majority();

        if voters == 0 {
            return Some(
                "this gate has not joined the other gates yet; use another gate".to_owned(),
            );
        }
        if reached < majority {
            return Some(format!(
                "this gate reaches {reached} of {voters} gates, including itself, but needs \
                 {majority} for a decision; try again, or use another gate"
            ));
        }
        if !self.may_propose() {
            return Some("this gate is still catching up with the others; try again".to_owned());
        }

        let Some(leader) = self.proposals.leader() else {
            return Some("the gates are electing a leader; try again".to_owned());
        };
        let is_reached = self.leads() || self.peers.is_linked(leader);
        (!is_reached).then(|| format!("this gate cannot reach the leader {leader}; try again"))
    }

    /// The reason why this gate may have missed decisions of the others, if any.
    #[must_use]
    pub fn why_outdated(&self, now: Time) -> Option<&'static str> {
        // A single lost heartbeat does not count.
        let recently = Time::ZERO + now.since(Time::ZERO + self.config.beat * 3);
        if self.peers.is_only_voter() {
            None
        } else if self.peers.reachable_voter_count() < self.peers.majority()
            || !self.hears_majority_since(recently)
        {
            Some("this gate is cut off from the other gates")
        } else if !self.is_current() && !self.is_leaving {
            Some("this gate is still catching up with the other gates")
        } else {
            None
        }
    }

    /// Responds to clients whose request was committed in entries that a snapshot has replaced.
    pub(crate) fn answer_committed_requests(&mut self, now: Time) {
        // `on_accepted` leaves a submission pending if the state has no job with its key.
        let keys: Vec<IdempotencyKey> = self.pending.keys().cloned().collect();
        for key in &keys {
            self.on_accepted(key);
        }

        // A cancel needs no further wait if it is recorded, or if its job has ended or was
        // forgotten.
        let stops: Vec<(JobId, Option<WorkflowIndex>)> = self
            .waiting
            .iter()
            .filter_map(|waiting| {
                let Awaited::Stop { job, workflow, .. } = &waiting.awaited else { return None };
                Some((*job, *workflow))
            })
            .filter(|(job, workflow)| {
                let state = self.state.jobs.get(job);
                state.is_none_or(|state| match workflow {
                    None => state.ended.is_some() || state.cancel.is_some(),
                    Some(workflow) => {
                        state.ended.is_some()
                            || state.stopped_workflows.iter().any(|(known, _)| known == workflow)
                    }
                })
            })
            .collect();
        for (job, workflow) in stops {
            self.on_cancel_committed(now, job, workflow);
        }
    }

    /// Forgets the request of a client that has disconnected, also at the owner if it was
    /// forwarded.
    pub(crate) fn on_abandoned(&mut self, id: RequestId) {
        for owned in self.owned_jobs.values_mut() {
            owned.forget_watcher(&Watcher::Client(id));
        }
        for waiting in self.waiting.take(|waiting| waiting.id == id) {
            if let Awaited::OwnerResponse { owner, number, .. } = waiting.awaited {
                self.send(owner, GateToGate::ClientRequestCancelled { number });
            }
        }
    }

    pub(crate) fn reply(&mut self, id: RequestId, reply: Reply) {
        self.outputs.push(Output::Reply { id, reply });
    }

    pub(crate) fn reply_error(&mut self, id: RequestId, kind: RequestErrorKind, message: &str) {
        let message = message.to_owned();
        self.reply(id, Reply::Error(RequestError { kind, message }));
    }

    pub(crate) fn reply_job(&mut self, now: Time, id: RequestId, job: JobId) {
        match self.state.jobs.get(&job) {
            Some(state) => {
                let view = Box::new(self.job_view(now, job, state));
                self.reply(id, Reply::Job(view));
            }
            None => self.reply_error(id, RequestErrorKind::NotFound, "job not found"),
        }
    }
}
