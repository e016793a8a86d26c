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

/// Streams the events of a job, starting after `Last-Event-ID`. Updates are pulled at the client's
/// pace, so a slow client gets only the newest view. `?charts` adds the data for charts.
pub(crate) async fn follow(
    State(api): State<Api>,
    Extension(Caller { client, .. }): Extension<Caller>,
    JobPath(job): JobPath,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let seen = headers.get("last-event-id").and_then(|value| value.to_str().ok());
    let after = seen.and_then(|id| id.parse().ok()).unwrap_or(0);
    let wants = |name| is_set(uri.query().unwrap_or_default(), name);
    let charts = ChartCursor { has_metrics: wants("metrics"), ..ChartCursor::default() };
    let cursor = Cursor { job, after, charts: wants("charts").then_some(charts) };
    // An unknown job gets an error response instead of an empty stream.
    let first = match api.next_update(&client, cursor).await {
        Err(problem) if problem.kind == "not-found" => ended(&api, &client, cursor).await?,
        first => first?,
    };
    let state = EventStream { api, client, cursor, first: Some(first), is_over: false };
    let events = stream::unfold(state, EventStream::next).flat_map(stream::iter);
    Ok(Sse::new(events.map(Ok)).keep_alive(KeepAlive::new().interval(KEEPALIVE_EVERY)))
}

/// The events of a finished job that remains only in the history.
async fn ended(api: &Api, client: &ClientId, cursor: Cursor) -> Result<Arc<JobUpdate>, Problem> {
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

/// Maximum interval between keepalives.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(2);

/// Interval and number of retries while another gate takes the job over.
const MOVE_PAUSE: Duration = Duration::from_millis(250);
const MOVE_TRIES: u32 = 60;

struct EventStream {
    api: Api,
    client: ClientId,
    cursor: Cursor,
    first: Option<Arc<JobUpdate>>,
    is_over: bool,
}

impl EventStream {
    /// Waits for the next update, and retries while the job has no owner.
    async fn ask(&self) -> Result<Arc<JobUpdate>, Problem> {
        let mut tries = 0;
        loop {
            match self.api.next_update(&self.client, self.cursor).await {
                Err(problem) if problem.kind == "not-ready" && tries < MOVE_TRIES => {
                    tries += 1;
                    tokio::time::sleep(MOVE_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    async fn next(mut self) -> Option<(Vec<Event>, Self)> {
        if self.is_over {
            return None;
        }
        let job = self.cursor.job;
        let update = match self.first.take() {
            Some(first) => Ok(first),
            None => self.ask().await,
        };
        let batch = match update {
            Ok(update) => {
                self.api.shared.counts.events_dropped.fetch_add(update.missed, Ordering::Relaxed);
                self.cursor.after = update.last.unwrap_or(self.cursor.after);
                self.cursor.charts = update.charts;
                self.is_over = update.is_over;
                let mut batch = update.events.clone();
                if update.is_over {
                    if let Some(seen) = update.charts {
                        self.append_result(seen, &mut batch).await;
                    }
                    batch.push(self.api.sse_event(job, "end", &job));
                }
                batch
            }
            // Ends the stream as a crash would, so clients of all releases reconnect to another
            // gate.
            Err(problem) if problem.kind == "stopped" => return None,
            Err(problem) => {
                self.is_over = true;
                vec![self.api.sse_event(job, "problem", &problem)]
            }
        };
        Some((batch, self))
    }

    /// Appends the chart data of a finished job. Its summary replaces the live view.
    async fn append_result(&self, seen: ChartCursor, batch: &mut Vec<Event>) {
        let (api, job) = (&self.api, self.cursor.job);
        let result = match result_of(api, self.client.clone(), job).await {
            Ok(result) => result,
            Err(problem) => return batch.push(api.sse_event(job, "problem", &problem)),
        };
        // Windows are sent again, because late metrics have completed some.
        let is_unseen = |(name, _): &(&str, _)| *name != "plan" || seen.is_at_start();
        let encode = |(name, value)| api.sse_event(job, name, &value);
        if seen.has_metrics {
            let messages = messages_with(&result, result.windows_with_metrics());
            batch.extend(messages.filter(is_unseen).map(encode));
        } else {
            batch.extend(messages(&result).filter(is_unseen).map(encode));
        }
        match api.consult::<Vec<Annotation>>(HistoryRequest::Notes(job)).await {
            Ok(notes) => {
                let notes = notes_as_events(&notes, &result.events);
                batch.extend(notes.map(|event| api.sse_event(job, "event", &event)));
            }
            Err(problem) => batch.push(api.sse_event(job, "problem", &problem)),
        }
    }
}
