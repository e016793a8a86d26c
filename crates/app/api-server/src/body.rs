//! Request bodies. The gate checks the headers before it reads a body, aborts slow bodies, and
//! limits the total memory of large ones.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::{StatusCode, header};
use http_body_util::BodyExt as _;
use hyperscale_api::Problem;
use serde::de::DeserializeOwned;
use serde_json::error::Category;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::limits::Limits;

/// Maximum size of a body, except those of `read_large`, such as submissions, drafts, and backups.
const SMALL_BYTES_MAX: usize = 64 << 10;
/// Minimum average rate of a body over each [`Limits::body_time`].
const BYTES_PER_SECOND_MIN: usize = 64 << 10;

/// Memory budget in bytes, shared by all large bodies that are being received.
#[derive(Debug, Clone)]
pub(crate) struct Budget(Arc<Semaphore>);

/// A large body's share of the budget, released on drop.
#[derive(Debug)]
pub(crate) struct Reservation(Option<OwnedSemaphorePermit>);

impl Budget {
    pub(crate) fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new(bytes)))
    }

    #[cfg(test)]
    pub(crate) fn free(&self) -> usize {
        self.0.available_permits()
    }

    /// Reserves memory for received bytes. An announced length reserves nothing.
    fn reserve(&self, bytes: usize, reservation: &mut Reservation) -> Result<(), Problem> {
        let permit = u32::try_from(bytes)
            .ok()
            .and_then(|bytes| Arc::clone(&self.0).try_acquire_many_owned(bytes).ok());
        let Some(permit) = permit else {
            let message = "the gate is receiving too many large submissions at once; try again";
            let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, "overloaded", message);
            return Err(problem.retry_after(5));
        };
        match &mut reservation.0 {
            Some(reservation) => reservation.merge(permit),
            none => *none = Some(permit),
        }
        Ok(())
    }
}

/// Parses the body of a small request; `None` if it is empty.
pub(crate) async fn read<T: DeserializeOwned>(
    request: Request,
    limits: &Limits,
) -> Result<Option<T>, Problem> {
    let max = SMALL_BYTES_MAX.min(limits.body_bytes);
    parse(&receive(request, max, limits.body_time, |_| Ok(())).await?)
}

/// Parses a body that may be large. Its memory counts until the `Reservation` is dropped.
pub(crate) async fn read_large<T: DeserializeOwned>(
    request: Request,
    limits: &Limits,
    budget: &Budget,
) -> Result<(Option<T>, Reservation), Problem> {
    let mut reservation = Reservation(None);
    // Most tests are small, and must not wait for the uploads of other clients.
    let is_small =
        request.body().size_hint().upper().is_some_and(|size| size <= SMALL_BYTES_MAX as u64);
    let reserve = |bytes| if is_small { Ok(()) } else { budget.reserve(bytes, &mut reservation) };
    let bytes = receive(request, limits.body_bytes, limits.body_time, reserve).await?;
    Ok((parse(&bytes)?, reservation))
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<Option<T>, Problem> {
    if bytes.is_empty() {
        return Ok(None);
    }
    serde_json::from_slice(bytes).map(Some).map_err(|error| match error.classify() {
        Category::Syntax | Category::Eof | Category::Io => {
            let message = format!("the body is not valid JSON: {error}");
            Problem::new(StatusCode::BAD_REQUEST, "bad-json", &message)
        }
        Category::Data => {
            let message = format!("the body does not match the schema: {error}");
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "bad-body", &message)
        }
    })
}

/// Rejects a body whose content type is not JSON. Browsers, which send `origin` with each POST,
/// need that type even for an empty body: a page of another origin can send other types without a
/// CORS preflight.
pub(crate) fn check_content_type(request: &Request) -> Result<(), Problem> {
    let headers = request.headers();
    if request.body().size_hint().exact() == Some(0) && !headers.contains_key(header::ORIGIN) {
        return Ok(());
    }

    let text = headers.get(header::CONTENT_TYPE);
    let text = text.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let media_type = text.as_deref().and_then(|text| text.split(';').next()).unwrap_or_default();
    let media_type = media_type.trim().to_ascii_lowercase();
    if media_type == "application/json"
        || (media_type.starts_with("application/") && media_type.ends_with("+json"))
    {
        return Ok(());
    }
    let message = format!(
        "the content type is {}; expected `content-type: application/json`",
        text.map_or_else(|| "missing".to_owned(), |text| format!("`{text}`"))
    );
    Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "bad-content-type", &message))
}

/// The deadline of a body, which is extended as long as the body keeps the minimum rate.
#[derive(Debug)]
struct BodyDeadline {
    due: Instant,
    /// Total number of bytes that must have arrived by `due`.
    bytes_when_due: usize,
    interval: Duration,
}

impl BodyDeadline {
    fn new(now: Instant, interval: Duration) -> Self {
        let mut deadline = Self { due: now, bytes_when_due: 0, interval };
        deadline.extend(0);
        deadline
    }

    /// Called at the deadline. Returns whether enough bytes have arrived, and extends the deadline.
    fn check_and_extend(&mut self, bytes: usize) -> bool {
        let is_on_time = bytes >= self.bytes_when_due;
        self.extend(bytes);
        is_on_time
    }

    fn extend(&mut self, bytes: usize) {
        let millis = usize::try_from(self.interval.as_millis()).unwrap_or(usize::MAX);
        let more = BYTES_PER_SECOND_MIN.saturating_mul(millis) / 1_000;
        self.due += self.interval;
        self.bytes_when_due = bytes + more.max(1);
    }
}

/// Receives a body of at most `max` bytes, which must keep the minimum rate in each `interval`.
/// `reserve` gets the size of each chunk before it is stored, and fails if memory is short.
async fn receive(
    request: Request,
    max: usize,
    interval: Duration,
    mut reserve: impl FnMut(usize) -> Result<(), Problem>,
) -> Result<Vec<u8>, Problem> {
    let too_large = || {
        let message = format!("the body exceeds the limit of {max} bytes");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "too-large", &message)
    };
    let mut body: Body = request.into_body();
    // A body whose announced length is too large is rejected without reading it.
    if body.size_hint().lower() > max as u64 {
        return Err(too_large());
    }

    let mut bytes = Vec::new();
    let mut deadline = BodyDeadline::new(Instant::now(), interval);
    loop {
        let frame = match tokio::time::timeout_at(deadline.due, body.frame()).await {
            Ok(Some(Ok(frame))) => frame,
            Ok(None) => return Ok(bytes),
            Ok(Some(Err(error))) => {
                let message =
                    format!("the connection closed before the whole body was received: {error}");
                return Err(Problem::new(StatusCode::BAD_REQUEST, "broken-body", &message));
            }
            Err(_due) if deadline.check_and_extend(bytes.len()) => continue,
            Err(_due) => {
                let message = format!("the body was not received within {interval:?}");
                return Err(Problem::new(StatusCode::REQUEST_TIMEOUT, "too-slow", &message));
            }
        };

        let Ok(chunk) = frame.into_data() else { continue }; // Trailers are ignored.
        if bytes.len() + chunk.len() > max {
            return Err(too_large());
        }
        reserve(chunk.len())?;
        bytes.extend_from_slice(&chunk);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_may_take_long_as_long_as_it_keeps_coming() {
        const MIB: usize = 1 << 20;
        // Total bytes after each ten seconds, and whether the last interval had enough.
        let rows: [(&str, &[usize], bool); 5] = [
            ("a slow and steady one", &[MIB, 2 * MIB, 3 * MIB, 4 * MIB], true),
            ("a byte now and then", &[5], false),
            ("nothing at all", &[0], false),
            ("fast, and then nothing", &[95 * MIB, 95 * MIB], false),
            ("fast, and then a byte now and then", &[95 * MIB, 95 * MIB + 5], false),
        ];
        for (what, arrived, expected) in rows {
            let start = Instant::now();
            let mut deadline = BodyDeadline::new(start, Duration::from_secs(10));

            let kept: Vec<bool> =
                arrived.iter().map(|&bytes| deadline.check_and_extend(bytes)).collect();

            let (last, before) = kept.split_last().unwrap();
            assert!(before.iter().all(|is_on_time| *is_on_time), "{what}: {kept:?}");
            assert_eq!(*last, expected, "{what}");
            assert_eq!(
                deadline.due,
                start + Duration::from_secs(10) * u32::try_from(kept.len() + 1).unwrap()
            );
        }
    }
}
