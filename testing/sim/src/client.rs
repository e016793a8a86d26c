//! The simulated client: it submits, watches, and cancels jobs, and retries lost requests.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_gate::{Reply, Request, RequestId};
use hyperscale_model::{JobId, SplitMix, Time};
use hyperscale_plan::Secrets;

use crate::scenario::Test;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Submit,
    Watch,
    /// Stops the job, or the workflow at this index of `Cancel::workflows`.
    Cancel(usize),
    /// Sends the job's next steering change.
    Steer,
    Results,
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
    waiting: Vec<(Purpose, RequestId, Time)>,
    next_try: Time,
    /// Index of the gate to use, until a request to it fails.
    gate: usize,
}

impl Submission {
    pub(crate) const fn is_done(&self) -> bool {
        self.refused.is_some() || (self.is_over && self.has_results)
    }
}

/// A response's content that the oracle has to check.
#[derive(Debug)]
pub(crate) enum Observation {
    Accepted(JobId),
    Cancelled { job: JobId, workflow: Option<String> },
    Steered { job: JobId, pause: Option<bool>, scaled: usize },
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

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) submissions: Vec<Submission>,
    random: SplitMix,
    last_request: u64,
    /// The submission index and the gate index of each open request.
    sent: BTreeMap<RequestId, (usize, usize)>,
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
                waiting: Vec::new(),
                gate: 0,
            }
        };
        let submissions = tests.into_iter().map(submission).collect();
        Self { submissions, random, last_request: 0, sent: BTreeMap::new(), gates }
    }

    fn any_gate(&mut self) -> usize {
        usize::try_from(self.random.below(self.gates as u64)).unwrap_or(0)
    }

    /// Returns the requests that are due, and those that have timed out.
    pub(crate) fn tick(&mut self, now: Time) -> (Vec<GateRequest>, Vec<(usize, RequestId)>) {
        let mut requests = Vec::new();
        let mut abandoned = Vec::new();
        for index in 0..self.submissions.len() {
            let (other, another) = (self.any_gate(), self.any_gate());
            let Some(submission) = self.submissions.get_mut(index) else { continue };
            let (late, waiting) = submission
                .waiting
                .drain(..)
                .partition(|(.., sent)| now >= *sent + RESPONSE_TIMEOUT);
            submission.waiting = waiting;
            let late: Vec<(Purpose, RequestId, Time)> = late;
            if !late.is_empty() {
                submission.gate = other;
            }
            let gates = &self.sent;
            let given_up = late.iter().filter_map(|(_, id, _)| Some((gates.get(id)?.1, *id)));
            abandoned.extend(given_up);
            self.sent.retain(|id, _| !late.iter().any(|(_, known, _)| known == id));
            for (purpose, request) in submission.due(now) {
                // Simulates a user who submits twice.
                let times =
                    if purpose == Purpose::Submit && self.random.chance(0.1) { 2 } else { 1 };
                for time in 0..times {
                    self.last_request += 1;
                    let id = RequestId(self.last_request);
                    // The duplicate may go to another gate.
                    let is_usual = time == 0 && purpose != Purpose::Steer;
                    let gate = if is_usual { submission.gate } else { another };
                    submission.waiting.push((purpose, id, now));
                    self.sent.insert(id, (index, gate));
                    requests.push(GateRequest { gate, id, request: request.clone() });
                }
            }
        }
        (requests, abandoned)
    }

    pub(crate) fn on_reply(&mut self, now: Time, id: RequestId, reply: &Reply) -> Observation {
        let Some((index, _)) = self.sent.remove(&id) else { return Observation::Nothing };
        let other = self.any_gate();
        let pause = Duration::from_millis(200 + self.random.below(800));
        let Some(submission) = self.submissions.get_mut(index) else { return Observation::Nothing };
        let Some(position) = submission.waiting.iter().position(|(_, known, _)| *known == id)
        else {
            return Observation::Nothing;
        };
        let (purpose, ..) = submission.waiting.remove(position);
        submission.next_try = now + pause;
        if let Reply::Error(_) = reply {
            submission.gate = other;
        }
        match (purpose, reply) {
            (Purpose::Submit, Reply::Accepted { job }) => {
                submission.job = Some(*job);
                Observation::Accepted(*job)
            }
            (Purpose::Submit, Reply::Error(error)) => {
                let is_transient = matches!(
                    error.kind,
                    RequestErrorKind::NotReady | RequestErrorKind::NoDatacenter
                );
                if !is_transient {
                    submission.refused = Some(error.clone());
                }
                Observation::Nothing
            }
            (Purpose::Cancel(which), Reply::Job(view)) => {
                submission.cancels.retain(|known| *known != which);
                let cancel = submission.test.cancel.as_ref();
                let workflow = cancel.and_then(|cancel| cancel.workflows.get(which).cloned());
                Observation::Cancelled { job: view.job, workflow }
            }
            (Purpose::Steer, Reply::Job(view)) => {
                let steer = submission.test.steers.get(submission.steered);
                submission.steered += 1;
                steer.map_or(Observation::Nothing, |steer| Observation::Steered {
                    job: view.job,
                    pause: steer.pause,
                    scaled: steer.scale.len(),
                })
            }
            (Purpose::Steer, Reply::Error(error)) if error.kind != RequestErrorKind::NotReady => {
                submission.steered = submission.test.steers.len(); // It is stopping or has ended.
                Observation::Nothing
            }
            (Purpose::Watch, Reply::JobUpdate { events, is_over, .. }) => {
                if let Some(last) = events.last() {
                    submission.last_event = last.id;
                }
                let has_just_ended = *is_over && !submission.is_over;
                submission.is_over |= is_over;
                match submission.job.filter(|_| has_just_ended) {
                    Some(job) => Observation::Final(job),
                    None => Observation::Nothing,
                }
            }
            (Purpose::Watch | Purpose::Cancel(_), Reply::Error(error))
                if error.kind == RequestErrorKind::NotFound =>
            {
                // The job ended and expired while the client was not watching.
                submission.is_over = true;
                submission.cancels.clear();
                Observation::Nothing
            }
            (Purpose::Results, Reply::Results(_)) => {
                submission.has_results = true;
                Observation::Nothing
            }
            _ => Observation::Nothing,
        }
    }
}

impl Submission {
    fn due(&self, now: Time) -> Vec<(Purpose, Request)> {
        let mut due = Vec::new();
        if now < self.next_try || self.is_done() {
            return due;
        }
        let is_waiting = |wanted: Purpose| self.waiting.iter().any(|(known, ..)| *known == wanted);
        let Some(job) = self.job else {
            if !is_waiting(Purpose::Submit) {
                let values = self.test.secret.then(|| ("token".to_owned(), "s3cret".to_owned()));
                due.push((
                    Purpose::Submit,
                    Request::Submit {
                        key: self.test.plan.name.clone(),
                        plan: self.test.plan.to_bytes(),
                        blobs: self.test.blobs.clone(),
                        secrets: Secrets(values.into_iter().collect()),
                    },
                ));
            }
            return due;
        };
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
            let (pause, scale) = (steer.pause, steer.scale.clone());
            due.push((Purpose::Steer, Request::Steer { job, pause, scale }));
        }
        if let Some(cancel) = &self.test.cancel
            && now >= self.test.submit_at + cancel.after
        {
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
}
