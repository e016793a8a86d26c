//! Updates of jobs. Identical concurrent requests share one request to the gate and one encoding.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use axum::response::sse::Event;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use hyperscale_api::Problem;
use hyperscale_gate::{ChartCursor, Reply, Request};
use hyperscale_model::{ClientId, JobId};
use hyperscale_node::Component;
use hyperscale_report::{Table, error_table};
use hyperscale_results::LiveView;
use serde::Serialize;

use crate::Api;
use crate::handlers::unexpected_reply;

/// A batch of encoded events of a job.
#[derive(Debug, Default)]
pub(crate) struct JobUpdate {
    pub(crate) events: Vec<Event>,
    /// ID of the last job event in the batch.
    pub(crate) last: Option<u64>,
    /// Number of events that the gate dropped before the client fetched them.
    pub(crate) missed: u64,
    /// The client's position in the charts after this batch, if it has requested them.
    pub(crate) charts: Option<ChartCursor>,
    /// Whether the job has ended, so that no update follows.
    pub(crate) is_over: bool,
}

/// A client's position in the events of a job and, if requested, in its charts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Cursor {
    pub(crate) job: JobId,
    /// ID of the last event that the client has received, or 0.
    pub(crate) after: u64,
    pub(crate) charts: Option<ChartCursor>,
}

/// A live view as a client receives it.
#[derive(Serialize)]
struct ViewEvent<'a> {
    #[serde(flatten)]
    view: &'a LiveView,
    /// The errors in the form of the final report, for clients that request the charts.
    #[serde(skip_serializing_if = "Option::is_none")]
    error_table: Option<Table>,
}

type UpdateResult = Result<Arc<JobUpdate>, Problem>;

/// Requests to the gate that are in flight.
#[derive(Default)]
pub(crate) struct PendingUpdates(
    Mutex<HashMap<Cursor, WeakShared<BoxFuture<'static, UpdateResult>>>>,
);

impl std::fmt::Debug for PendingUpdates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PendingUpdates")
    }
}

impl PendingUpdates {
    /// Joins the pending request for this cursor, or starts one.
    fn join(
        &self,
        cursor: Cursor,
        ask: impl FnOnce() -> BoxFuture<'static, UpdateResult>,
    ) -> Shared<BoxFuture<'static, UpdateResult>> {
        let mut pending = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_pending = |response: &Shared<_>| response.peek().is_none();
        if let Some(response) =
            pending.get(&cursor).and_then(WeakShared::upgrade).filter(is_pending)
        {
            return response;
        }

        // Drops the requests that have finished or were abandoned.
        pending
            .retain(|_, response| response.upgrade().is_some_and(|response| is_pending(&response)));
        let response = ask().shared();
        pending.extend(response.downgrade().map(|weak| (cursor, weak)));
        response
    }
}

impl Api {
    /// Waits for the next update after a cursor.
    pub(crate) async fn next_update(&self, client: &ClientId, cursor: Cursor) -> UpdateResult {
        let ask = || {
            let api = self.clone();
            let client = client.clone();
            async move { api.request_update(client, cursor).await.map(Arc::new) }.boxed()
        };
        self.pending_updates.join(cursor, ask).await
    }

    /// Waits until the gate has something after the cursor, and encodes it as server-sent events:
    /// first the chart data, then the job's log, and last the live view of its metrics.
    async fn request_update(&self, client: ClientId, cursor: Cursor) -> Result<JobUpdate, Problem> {
        let Cursor { job, after, charts } = cursor;
        // The gate's reply does not depend on `client`, so clients can share this request.
        let reply = self.ask_without_timeout(client, Request::Watch { job, after, charts }).await?;
        let Reply::JobUpdate { events, view, charts: delta, is_over } = reply else {
            return Err(unexpected_reply());
        };

        let mut update = JobUpdate { is_over, charts, ..JobUpdate::default() };
        let encoded = &mut update.events;
        // A window has the metrics of one time interval. `seen` is where the next update starts.
        // `plan` is the planned load, and `target` has the tested system's own metrics.
        if let Some(delta) = delta {
            update.charts = Some(delta.seen);
            encoded.extend(delta.plan.iter().map(|plan| self.sse_event(job, "plan", plan)));
            encoded
                .extend(delta.windows.iter().map(|window| self.sse_event(job, "window", window)));
            encoded.extend(delta.target.iter().map(|target| {
                self.sse_event(job, "target", &hyperscale_report::OrderedCharts::of(target, &[]))
            }));
        }

        for event in events {
            // A gap in the IDs means dropped events.
            update.missed += event.id.saturating_sub(update.last.unwrap_or(after) + 1);
            update.last = Some(event.id);
            encoded.push(self.sse_event(job, "event", &event).id(event.id.to_string()));
        }

        if let Some(view) = view.as_deref() {
            let error_table =
                charts.is_some().then(|| error_table(&view.errors, view.load_started_ms));
            encoded.push(self.sse_event(job, "view", &ViewEvent { view, error_table }));
        }
        Ok(update)
    }

    /// Encodes a value as a server-sent event with this name.
    pub(crate) fn sse_event<T: Serialize>(&self, job: JobId, name: &str, value: &T) -> Event {
        // `Event::json_data` would search each JSON token for line breaks separately.
        match serde_json::to_string(value) {
            Ok(json) => Event::default().event(name).data(json),
            Err(error) => {
                self.shared.counts.events_dropped.fetch_add(1, Ordering::Relaxed);
                if let Some(held_back) =
                    self.shared.observer.record_error(Component::Web, "event", name)
                {
                    tracing::error!(%job, name, %error, held_back, "failed to encode an event");
                }
                Event::default().comment("unwritable")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::JobId;

    use super::*;

    #[tokio::test]
    async fn identical_requests_share_one_pending_request() {
        let pending = PendingUpdates::default();
        let cursor = Cursor { job: JobId::from_parts(1, 1), after: 3, charts: None };
        let (response, waiting) = tokio::sync::oneshot::channel::<JobUpdate>();
        let ask = || async { Ok(Arc::new(waiting.await.unwrap())) }.boxed();

        let first = pending.join(cursor, ask);
        let second = pending.join(cursor, || panic!("it is on its way"));
        drop(first); // The first client may leave.
        response.send(JobUpdate { missed: 7, ..JobUpdate::default() }).unwrap();

        assert_eq!(second.await.unwrap().missed, 7);
        let later = pending.join(cursor, || async { Ok(Arc::default()) }.boxed());
        assert_eq!(later.await.unwrap().missed, 0, "a finished request is not reused");
    }
}
