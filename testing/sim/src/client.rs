//! The simulated client: it submits, watches, directs, and cancels jobs, and retries lost requests.

use std::time::Duration;

use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_gate::{Reply, Request, RequestId};
use hyperscale_model::{JobId, SplitMix, Time};
use hyperscale_plan::Secrets;

use crate::random::pick;
use crate::scenario::jobs::{Command, Test};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Submit,
    Watch,
    /// Stops the job, or the workflow at this index of `Cancel::workflows`.
    Cancel(usize),
    /// Sends the job's next steering change.
    Steer,
    /// Sends the director's command with this number.
    Direct(u64),
    Results,
}

/// A request that has no response yet.
#[derive(Debug)]
struct PendingRequest {
    id: RequestId,
    purpose: Purpose,
    /// Index of the gate that it went to.
    gate: usize,
    sent_at: Time,
}

/// The client's state for one job.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) test: Test,
    pub(crate) job: Option<JobId>,
    pub(crate) refused: Option<RequestError>,
    pub(crate) is_over: bool,
    pub(crate) has_results: bool,
    last_event: u64,
    /// Stops that are not acknowledged yet.
    cancels: Vec<usize>,
    /// Number of acknowledged steering changes.
    steered: usize,
    /// The number of the director's last command that was confirmed or refused.
    directed: u64,
    waiting: Vec<PendingRequest>,
    next_try: Time,
    /// Index of the gate to use, until a request to it fails.
    gate: usize,
}

impl Submission {
    pub(crate) const fn is_done(&self) -> bool {
        self.refused.is_some() || (self.is_over && self.has_results)
    }
}

/// A response's content that the oracle has to check. Its `Debug` form is part of the trace.
#[derive(Debug)]
pub(crate) enum Observation {
    Accepted(JobId),
    Cancelled { job: JobId, workflow: Option<String> },
    Steered { job: JobId, pause: Option<bool>, scaled: usize },
    Directed { job: JobId, sequence: u64 },
    Final(JobId),
    Nothing,
}

/// A request, and the index of the gate that it goes to.
#[derive(Debug)]
pub(crate) struct GateRequest {
    pub(crate) gate: usize,
    pub(crate) id: RequestId,
    pub(crate) request: Request,
}

/// What the client does in one step.
#[derive(Default)]
pub(crate) struct ClientActions {
    pub(crate) requests: Vec<GateRequest>,
    /// The requests that have timed out, each with the index of its gate.
    pub(crate) abandoned: Vec<(usize, RequestId)>,
}

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) submissions: Vec<Submission>,
    random: SplitMix,
    last_request: u64,
    /// Number of gates that the client knows.
    pub(crate) gates: usize,
}

impl Client {
    pub(crate) fn new(tests: Vec<Test>, gates: usize, random: SplitMix) -> Self {
        let submission = |test: Test| {
            let cancels = test.cancel.as_ref().map_or(0, |cancel| cancel.workflows.len().max(1));
            Submission {
                next_try: test.submit_at,
                test,
                job: None,
                refused: None,
                is_over: false,
                has_results: false,
                last_event: 0,
                cancels: (0..cancels).collect(),
                steered: 0,
                directed: 0,
                waiting: Vec::new(),
                gate: 0,
            }
        };
        let submissions = tests.into_iter().map(submission).collect();
        Self { submissions, random, last_request: 0, gates }
    }

    /// Returns the requests that are due, and those that have timed out.
    ///
    /// The world sends the former, and notifies the gates that the latter were abandoned.
    pub(crate) fn tick(&mut self, now: Time) -> ClientActions {
        let mut actions = ClientActions::default();
        for submission in &mut self.submissions {
            let fallback_gate = pick(&mut self.random, self.gates);
            let random_gate = pick(&mut self.random, self.gates);

            let has_timed_out =
                |request: &mut PendingRequest| now >= request.sent_at + RESPONSE_TIMEOUT;
            for request in submission.waiting.extract_if(.., has_timed_out) {
                actions.abandoned.push((request.gate, request.id));
                submission.gate = fallback_gate;
            }

            for (purpose, request) in submission.due_requests(now) {
                // Simulates a user who submits twice.
                let times =
                    if purpose == Purpose::Submit && self.random.chance(0.1) { 2 } else { 1 };
                for time in 0..times {
                    self.last_request += 1;
                    let id = RequestId(self.last_request);
                    // Duplicates, steering requests, and commands may go to another gate.
                    let is_usual =
                        time == 0 && !matches!(purpose, Purpose::Steer | Purpose::Direct(_));
                    let gate = if is_usual { submission.gate } else { random_gate };
                    submission.waiting.push(PendingRequest { id, purpose, gate, sent_at: now });
                    actions.requests.push(GateRequest { gate, id, request: request.clone() });
                }
            }
        }
        actions
    }

    /// Handles a response. Responses to abandoned requests and to the operator are ignored.
    pub(crate) fn on_reply(&mut self, now: Time, id: RequestId, reply: &Reply) -> Observation {
        for submission in &mut self.submissions {
            let Some(position) = submission.waiting.iter().position(|request| request.id == id)
            else {
                continue;
            };
            let request = submission.waiting.remove(position);

            let fallback_gate = pick(&mut self.random, self.gates);
            if let Reply::Error(_) = reply {
                submission.gate = fallback_gate;
            }
            submission.next_try = now + Duration::from_millis(200 + self.random.below(800));
            return submission.apply_reply(request.purpose, reply);
        }
        Observation::Nothing
    }
}

impl Submission {
    /// Updates the job's state from a response. If the state stays the same, as after a transient
    /// error, the request is due again.
    fn apply_reply(&mut self, purpose: Purpose, reply: &Reply) -> Observation {
        match (purpose, reply) {
            (Purpose::Submit, Reply::Accepted { job }) => {
                self.job = Some(*job);
                Observation::Accepted(*job)
            }
            (Purpose::Submit, Reply::Error(error)) => {
                // Any other error is final: the client gives up on this test.
                let is_transient = matches!(
                    error.kind,
                    RequestErrorKind::NotReady | RequestErrorKind::NoDatacenter
                );
                if !is_transient {
                    self.refused = Some(error.clone());
                }
                Observation::Nothing
            }

            (Purpose::Cancel(which), Reply::Job(view)) => {
                self.cancels.retain(|known| *known != which);
                let cancel = self.test.cancel.as_ref();
                let workflow = cancel.and_then(|cancel| cancel.workflows.get(which).cloned());
                Observation::Cancelled { job: view.job, workflow }
            }
            // Steering pauses, resumes, or scales the job. These requests are sent in order.
            (Purpose::Steer, Reply::Job(view)) => {
                let steer = self.test.steers.get(self.steered);
                self.steered += 1;
                steer.map_or(Observation::Nothing, |steer| Observation::Steered {
                    job: view.job,
                    pause: steer.pause,
                    // The oracle looks for a committed change that scales this number of workflows.
                    scaled: steer.scale.len(),
                })
            }
            (Purpose::Steer, Reply::Error(error)) if error.kind != RequestErrorKind::NotReady => {
                // The gate also refuses an invalid amount, such as one above the ceiling. The
                // client then skips all remaining changes as well.
                self.steered = self.test.steers.len(); // It is stopping or has ended.
                Observation::Nothing
            }

            (Purpose::Direct(sequence), Reply::Job(view)) => {
                self.directed = self.directed.max(sequence);
                Observation::Directed { job: view.job, sequence }
            }
            (Purpose::Direct(sequence), Reply::Error(error))
                if error.kind != RequestErrorKind::NotReady =>
            {
                self.directed = self.directed.max(sequence);
                Observation::Nothing
            }

            (Purpose::Watch, Reply::JobUpdate { events, is_over, .. }) => {
                if let Some(last) = events.last() {
                    self.last_event = last.id;
                }
                let has_just_ended = *is_over && !self.is_over;
                self.is_over |= is_over;
                match self.job.filter(|_| has_just_ended) {
                    Some(job) => Observation::Final(job),
                    None => Observation::Nothing,
                }
            }
            (Purpose::Watch | Purpose::Cancel(_), Reply::Error(error))
                if error.kind == RequestErrorKind::NotFound =>
            {
                // The job ended and expired while the client was not watching.
                // The client still requests its results, which gates keep on their disks.
                self.is_over = true;
                self.cancels.clear();
                Observation::Nothing
            }
            (Purpose::Results, Reply::Results(_)) => {
                self.has_results = true;
                Observation::Nothing
            }
            _ => Observation::Nothing,
        }
    }

    /// The requests to send now. Only one request for each purpose is open at a time.
    fn due_requests(&self, now: Time) -> Vec<(Purpose, Request)> {
        let mut due = Vec::new();
        if now < self.next_try || self.is_done() {
            return due;
        }
        let is_waiting = |purpose| self.waiting.iter().any(|request| request.purpose == purpose);

        let Some(job) = self.job else {
            if !is_waiting(Purpose::Submit) {
                due.push((Purpose::Submit, self.submit_request()));
            }
            return due;
        };

        // A watch returns the job's events after `last_event`, or waits for the next one. This
        // client requests no chart data.
        if !self.is_over && !is_waiting(Purpose::Watch) {
            due.push((
                Purpose::Watch,
                Request::Watch { job, after: self.last_event, charts: None },
            ));
        }
        if self.is_over && !is_waiting(Purpose::Results) {
            due.push((Purpose::Results, Request::Results { job }));
        }

        if let Some(steer) = self.test.steers.get(self.steered)
            && now >= self.test.submit_at + steer.after
            && !self.is_over
            && !is_waiting(Purpose::Steer)
        {
            let request = Request::Steer { job, pause: steer.pause, scale: steer.scale.clone() };
            due.push((Purpose::Steer, request));
        }

        // A new command does not wait for earlier ones, so they can arrive out of order.
        let mut commands = self.test.commands.iter();
        if let Some(Command { directive, .. }) =
            commands.rfind(|command| now >= self.test.submit_at + command.after)
            && directive.sequence > self.directed
            && !is_waiting(Purpose::Direct(directive.sequence))
        {
            let request = Request::Direct { job, directive: directive.clone() };
            due.push((Purpose::Direct(directive.sequence), request));
        }

        if let Some(cancel) = &self.test.cancel
            && now >= self.test.submit_at + cancel.after
        {
            // `which` is an index into the workflows to cancel. If the list is empty, `workflow` is
            // `None`, which cancels the whole job.
            for &which in &self.cancels {
                if !is_waiting(Purpose::Cancel(which)) {
                    let workflow = cancel.workflows.get(which).cloned();
                    let mode = cancel.mode;
                    due.push((Purpose::Cancel(which), Request::Cancel { job, workflow, mode }));
                }
            }
        }
        due
    }

    /// The test's name is its idempotency key, so a repeated submission creates no second job.
    fn submit_request(&self) -> Request {
        let values = self.test.secret.then(|| ("token".to_owned(), "s3cret".to_owned()));
        Request::Submit {
            key: self.test.plan.name.clone(),
            plan: self.test.plan.to_bytes(),
            blobs: self.test.blobs.clone(),
            secrets: Secrets(values.into_iter().collect()),
        }
    }
}
