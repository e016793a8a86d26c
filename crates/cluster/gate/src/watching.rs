//! Watching jobs: other gates request events and views from the owner for their clients.

use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_model::{JobId, NodeId, Time};
use hyperscale_results::{ChartPlan, EventRecord, LiveView};
use hyperscale_wire::{GateToGate, decode_value, encode_value};
use serde::{Deserialize, Serialize};

use crate::Gate;
use crate::chart_update::{ChartCursor, ChartUpdate};
use crate::reply::{Reply, RequestId};
use crate::waiting::{Awaited, WaitingClient};

/// Maximum bytes of a response to another gate.
const RESPONSE_BYTES_MAX: usize = 900 << 10;

/// Recipient of a job's next update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Watcher {
    Client(RequestId),
    /// Another gate, with its number for the request.
    Gate(NodeId, u64),
}

impl Watcher {
    pub(crate) fn is_of(&self, gate: NodeId) -> bool {
        matches!(self, Self::Gate(of, _) if *of == gate)
    }
}

/// Request for the events of a job with an ID above `after`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct WatchRequest {
    pub(crate) job: JobId,
    pub(crate) after: u64,
    #[serde(default)]
    pub(crate) charts: Option<ChartCursor>,
}

/// Response to a [`WatchRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct JobUpdate {
    pub(crate) events: Vec<EventRecord>,
    pub(crate) view: Option<Box<LiveView>>,
    #[serde(default)]
    pub(crate) charts: Option<Box<ChartUpdate>>,
    pub(crate) is_over: bool,
}

impl JobUpdate {
    /// Drops the parts that can be large. The chart position is kept, so that the next request
    /// makes progress.
    fn smaller(self) -> Self {
        let charts = self.charts.map(|new| {
            let plan = new.plan.map(|plan| ChartPlan { file: None, ..plan });
            Box::new(ChartUpdate { plan, windows: Vec::new(), target: None, ..*new })
        });
        Self { view: None, charts, ..self }
    }
}

/// The events that a watcher lacks, with the origin of the times that it shows.
pub(crate) fn events_after<'a>(
    events: impl IntoIterator<Item = &'a EventRecord>,
    after: u64,
    load_started_ms: Option<u64>,
) -> Vec<EventRecord> {
    let new_events = events.into_iter().filter(|event| event.id > after);
    new_events.map(|event| EventRecord { load_started_ms, ..event.clone() }).collect()
}

impl Gate {
    /// Serves a client's watch request: as the owner, from the result of an ended job, or by
    /// forwarding the request to the owner.
    pub(crate) fn on_watch(&mut self, now: Time, id: RequestId, question: WatchRequest) {
        // `watch` takes the request only if this gate owns the job and has loaded it.
        if self.watch(now, Watcher::Client(id), question) {
            return;
        }

        let WatchRequest { job, after, .. } = question;
        let Some(state) = self.state.jobs.get(&job) else {
            let message = "job not found";
            return self.reply_error(id, RequestErrorKind::NotFound, message);
        };
        if state.ended.is_some() {
            // The last events are in the result, which can arrive after the entry that ends the
            // job. `stored` includes unreadable results, for which a retry would not help.
            if !self.stored.contains(&job) {
                let message = "this gate has not received the results yet; try again";
                return self.reply_error(id, RequestErrorKind::NotReady, message);
            }

            let events = self.results.get(&job).map_or_else(Vec::new, |result| {
                events_after(&result.events, after, Some(result.summary.load_started_ms))
            });
            return self
                .reply(id, Reply::JobUpdate { events, view: None, charts: None, is_over: true });
        }

        let owner = state.gate;
        // If the ledger names this gate as the owner, it has not finished taking over the job, or
        // has learned of a newer owner before the ledger shows it.
        if owner == self.config.node || !self.peers.is_linked(owner) {
            let message = "no reachable gate has taken over the job yet; try again";
            return self.reply_error(id, RequestErrorKind::NotReady, message);
        }
        match encode_value(&question) {
            Ok(question) => {
                let number = self.waiting.ask(now, id, job, owner);
                self.send(owner, GateToGate::ClientRequest { number, question });
            }
            Err(error) => self.log_malformed("question", &error),
        }
    }

    /// Handles a watch request that another gate has forwarded.
    pub(crate) fn on_forwarded_watch(
        &mut self,
        now: Time,
        from: NodeId,
        number: u64,
        question: &[u8],
    ) {
        let watcher = Watcher::Gate(from, number);
        match decode_value::<WatchRequest>(question) {
            Ok(question) => {
                if !self.watch(now, watcher.clone(), question) {
                    self.respond_not_owned(watcher);
                }
            }
            Err(error) => self.log_malformed("question", &error),
        }
    }

    pub(crate) fn on_forwarded_watch_dropped(&mut self, from: NodeId, number: u64) {
        let watcher = Watcher::Gate(from, number);
        for owned in self.owned_jobs.values_mut() {
            owned.forget_watcher(&watcher);
        }
    }

    /// Passes the owner's response to a forwarded watch request on to the client.
    pub(crate) fn on_owner_response(&mut self, from: NodeId, number: u64, response: &[u8]) {
        let is_answered = |waiting: &WaitingClient| {
            matches!(waiting.awaited, Awaited::OwnerResponse { owner, number: asked, .. }
                if (owner, asked) == (from, number))
        };
        let answered = self.waiting.take(is_answered).pop();
        let Some(WaitingClient { id, awaited: Awaited::OwnerResponse { job, .. }, .. }) = answered
        else {
            return;
        };

        let owner = self.state.jobs.get(&job).map(|state| state.gate);
        match decode_value::<Result<JobUpdate, RequestError>>(response) {
            // A previous owner may show metrics that it never replicated to its successor.
            Ok(Ok(_)) if owner.is_some_and(|owner| owner != from) => {
                self.respond_not_owned(Watcher::Client(id));
            }
            // A client that learns of the end next asks this gate for the result.
            Ok(Ok(update)) if update.is_over && !self.state.is_over(job) => {
                let message = "this gate has not received the end of the job yet; try again";
                self.reply_error(id, RequestErrorKind::NotReady, message);
            }
            Ok(response) => self.respond(Watcher::Client(id), response),
            Err(error) => {
                self.log_malformed("answer", &error);
                let message = "cannot read the response of the gate that owns the job";
                self.reply_error(id, RequestErrorKind::NotReady, message);
            }
        }
    }

    /// Sends an update or an error to a watcher.
    pub(crate) fn respond(&mut self, watcher: Watcher, answer: Result<JobUpdate, RequestError>) {
        match watcher {
            Watcher::Client(id) => self.reply(
                id,
                match answer {
                    Ok(JobUpdate { events, view, charts, is_over }) => {
                        Reply::JobUpdate { events, view, charts, is_over }
                    }
                    Err(error) => Reply::Error(error),
                },
            ),
            Watcher::Gate(gate, number) => {
                let fits = |bytes: &Vec<u8>| bytes.len() <= RESPONSE_BYTES_MAX;
                let whole = encode_value(&answer).ok().filter(fits);
                // Drops what exceeds a frame, but never the events or the end.
                let bytes = whole.map_or_else(|| encode_value(&answer.map(JobUpdate::smaller)), Ok);
                match bytes {
                    Ok(answer) => self.send(gate, GateToGate::ClientResponse { number, answer }),
                    Err(error) => self.log_malformed("answer", &error),
                }
            }
        }
    }

    pub(crate) fn respond_not_owned(&mut self, watcher: Watcher) {
        let kind = RequestErrorKind::NotReady;
        let message = "another gate owns the job now; try again".to_owned();
        self.respond(watcher, Err(RequestError { kind, message }));
    }

    pub(crate) fn respond_cut_off(&mut self, watcher: Watcher) {
        let kind = RequestErrorKind::NotReady;
        let message = "this gate is disconnected from the other gates; use another gate".to_owned();
        self.respond(watcher, Err(RequestError { kind, message }));
    }

    /// Drops the watch requests from and to a disconnected gate.
    pub(crate) fn drop_watch_requests(&mut self, gate: NodeId) {
        for owned in self.owned_jobs.values_mut() {
            owned.forget_watchers_of(gate);
        }
        let why = "the gate that owns the job is unreachable; try again";
        self.fail_waiting(
            RequestErrorKind::NotReady,
            why,
            |awaited| matches!(awaited, Awaited::OwnerResponse { owner, .. } if *owner == gate),
        );
    }
}
