//! Events of a job as server-sent events.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::extract::{Extension, State};
use axum::http::{HeaderMap, Uri};
use axum::response::sse::{Event, KeepAlive, Sse};
use futures_util::{Stream, StreamExt, stream};
use hyperscale_api::Problem;
use hyperscale_gate::ChartCursor;
use hyperscale_history::HistoryRequest;
use hyperscale_model::ClientId;
use hyperscale_report::{messages, messages_with};
use hyperscale_results::{Annotation, notes_as_events};

use crate::handlers::{JobPath, result_of};
use crate::query::is_set;
use crate::updates::{Cursor, JobUpdate};
use crate::{Api, Caller};

/// Maximum interval between keepalives.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(2);

/// Interval and number of retries while another gate takes the job over.
const TAKEOVER_PAUSE: Duration = Duration::from_millis(250);
const TAKEOVER_TRIES: u32 = 60;

/// Streams the events of a job, starting after `Last-Event-ID`. Updates are pulled at the client's
/// pace, so a slow client gets only the newest view. `?charts` adds the data for charts.
pub(crate) async fn follow(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    JobPath(job): JobPath,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let last_event = headers.get("last-event-id").and_then(|value| value.to_str().ok());
    let after = last_event.and_then(|id| id.parse().ok()).unwrap_or(0);
    let wants = |name| is_set(uri.query().unwrap_or_default(), name);
    let charts = ChartCursor { has_metrics: wants("metrics"), ..ChartCursor::default() };
    let cursor = Cursor { job, after, charts: wants("charts").then_some(charts) };

    // An unknown job gets an error response instead of an empty stream.
    let first = match api.next_update(&client, cursor).await {
        Err(problem) if problem.kind == "not-found" => {
            update_from_history(&api, &client, cursor).await?
        }
        first => first?,
    };

    let state = EventStream { api, client, cursor, first: Some(first), is_over: false };
    let events = stream::unfold(state, EventStream::next_batch).flat_map(stream::iter);
    Ok(Sse::new(events.map(Ok)).keep_alive(KeepAlive::new().interval(KEEPALIVE_EVERY)))
}

/// The events of a finished job that remains only in the history.
async fn update_from_history(
    api: &Api,
    client: &ClientId,
    cursor: Cursor,
) -> Result<Arc<JobUpdate>, Problem> {
    let Cursor { job, after, charts } = cursor;
    let result = result_of(api, client.clone(), job).await?;
    let events = result.events.iter().filter(|event| event.id > after);
    let events = events.map(|event| api.sse_event(job, "event", event).id(event.id.to_string()));
    Ok(Arc::new(JobUpdate {
        events: events.collect(),
        charts,
        is_over: true,
        ..JobUpdate::default()
    }))
}

/// The state of one client's event stream.
struct EventStream {
    api: Api,
    client: ClientId,
    /// What the client has received so far.
    cursor: Cursor,
    /// The update that was fetched before the response began, until it is sent.
    first: Option<Arc<JobUpdate>>,
    is_over: bool,
}

impl EventStream {
    /// Waits for the next update, and retries while the job has no owner.
    async fn wait_for_update(&self) -> Result<Arc<JobUpdate>, Problem> {
        let mut tries = 0;
        loop {
            match self.api.next_update(&self.client, self.cursor).await {
                Err(problem) if problem.kind == "not-ready" && tries < TAKEOVER_TRIES => {
                    tries += 1;
                    tokio::time::sleep(TAKEOVER_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    /// Returns the next events and the new state for [`stream::unfold`], or `None` at the end.
    async fn next_batch(mut self) -> Option<(Vec<Event>, Self)> {
        if self.is_over {
            return None;
        }
        let update = match self.first.take() {
            Some(first) => Ok(first),
            None => self.wait_for_update().await,
        };

        let batch = match update {
            Ok(update) => self.apply_update(&update).await,
            // This gate is shutting down. The stream ends as it would in a crash, so that clients
            // of all releases reconnect to another gate.
            Err(problem) if problem.kind == "stopped" => return None,
            Err(problem) => {
                self.is_over = true;
                vec![self.api.sse_event(self.cursor.job, "problem", &problem)]
            }
        };
        Some((batch, self))
    }

    /// Moves the cursor past an update, and returns the events to send for it.
    async fn apply_update(&mut self, update: &JobUpdate) -> Vec<Event> {
        self.api.shared.counts.events_dropped.fetch_add(update.missed, Ordering::Relaxed);
        self.cursor.after = update.last.unwrap_or(self.cursor.after);
        self.cursor.charts = update.charts;
        self.is_over = update.is_over;

        let mut batch = update.events.clone();
        if update.is_over {
            if let Some(seen) = update.charts {
                self.append_result(seen, &mut batch).await;
            }
            let job = self.cursor.job;
            batch.push(self.api.sse_event(job, "end", &job));
        }
        batch
    }

    /// Appends the result of a finished job, whose summary replaces the live view. `seen` says
    /// which chart data the client has received, and whether it wants custom metrics.
    async fn append_result(&self, seen: ChartCursor, batch: &mut Vec<Event>) {
        let api = &self.api;
        let job = self.cursor.job;
        let result = match result_of(api, self.client.clone(), job).await {
            Ok(result) => result,
            Err(problem) => return batch.push(api.sse_event(job, "problem", &problem)),
        };

        // The plan is sent only to a client that has no chart data yet. All windows (the metrics of
        // each time interval) are sent again, because late metrics have completed some of them.
        let is_needed = |(name, _): &(&str, _)| *name != "plan" || seen.is_at_start();
        let encode = |(name, value)| api.sse_event(job, name, &value);
        // Both functions yield the whole result as named messages: the plan, the windows, every
        // event of the job's log, the sampled exchanges, the page's texts, and the summary.
        // The client may thus get a log event twice, and the web UI keeps one for each ID.
        if seen.has_metrics {
            let messages = messages_with(&result, result.windows_with_metrics());
            batch.extend(messages.filter(is_needed).map(encode));
        } else {
            batch.extend(messages(&result).filter(is_needed).map(encode));
        }

        // Notes that users added after the job's end are stored only in the history.
        match api.query_history::<Vec<Annotation>>(HistoryRequest::Notes(job)).await {
            Ok(notes) => {
                // This skips the notes that are already among the result's events.
                let notes = notes_as_events(&notes, &result.events);
                batch.extend(notes.map(|event| api.sse_event(job, "event", &event)));
            }
            Err(problem) => batch.push(api.sse_event(job, "problem", &problem)),
        }
    }
}
