//! Reads the server-sent events of a job from one response.

use std::io::BufRead as _;

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyperscale_results::{ChartPlan, ChartWindow, EventRecord, LiveView};
use tokio::time::Instant;

use crate::error::{ApiError, SILENCE_MAX, parse_json};

/// An item in the event stream of a job.
#[derive(Debug)]
pub enum StreamItem {
    /// An entry in the job's event log.
    Event(EventRecord),
    /// The job's metrics so far.
    View(Box<LiveView>),
    /// The planned load, for charts.
    Plan(Box<ChartPlan>),
    /// The metrics of a window, for charts.
    Window(ChartWindow),
    /// The job has ended.
    End,
}

/// A stream of server-sent events.
#[derive(Debug)]
pub struct Events {
    body: Incoming,
    /// Received bytes that have not been parsed yet.
    buffer: Vec<u8>,
    /// Deadline for the next frame, after which the gate counts as lost.
    silent_by: Instant,
}

impl Events {
    pub(crate) fn new(body: Incoming) -> Self {
        Self { body, buffer: Vec::new(), silent_by: Instant::now() + SILENCE_MAX }
    }

    /// The next item; `None` if the stream ended before the job.
    pub async fn next(&mut self) -> Result<Option<StreamItem>, ApiError> {
        loop {
            while let Some(length) = first_event_length(&self.buffer) {
                let parsed = parse_block(&String::from_utf8_lossy(&self.buffer[..length]));
                self.buffer.drain(..length);
                if let Some(item) = parsed? {
                    return Ok(Some(item));
                }
            }

            // The deadline survives cancellation, because callers may drop this future and call
            // again.
            let frame = tokio::time::timeout_at(self.silent_by, self.body.frame()).await;
            match frame.map_err(|_elapsed| ApiError::Silent)? {
                None => return Ok(None),
                Some(frame) => {
                    self.silent_by = Instant::now() + SILENCE_MAX;
                    if let Ok(data) = frame?.into_data() {
                        self.buffer.extend_from_slice(&data);
                    }
                }
            }
        }
    }
}

/// The length of the first event with the empty line that ends it; `None` if it is incomplete.
fn first_event_length(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    loop {
        // The standard library's search is fast even if this crate is not optimized. Reading from
        // a slice cannot fail.
        rest.skip_until(b'\n').ok()?;
        if *rest.first()? == b'\n' {
            return Some(bytes.len() - rest.len() + 1);
        }
    }
}

/// Parses the lines of one event. Returns `None` for an event that this client ignores.
fn parse_block(block: &str) -> Result<Option<StreamItem>, ApiError> {
    let mut name = "";
    let mut data = String::new();
    for line in block.lines() {
        if let Some(value) = line.strip_prefix("event:") {
            name = value.trim();
        } else if let Some(value) = line.strip_prefix("data:") {
            data.push_str(value.trim_start());
        }
    }

    Ok(match name {
        "event" => Some(StreamItem::Event(parse_json(data.as_bytes())?)),
        "view" => Some(StreamItem::View(Box::new(parse_json(data.as_bytes())?))),
        "plan" => Some(StreamItem::Plan(Box::new(parse_json(data.as_bytes())?))),
        "window" => Some(StreamItem::Window(parse_json(data.as_bytes())?)),
        "end" => Some(StreamItem::End),
        "problem" => return Err(ApiError::Refused(parse_json(data.as_bytes())?)),
        // A keepalive comment, or an event type of a later release.
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_mock_server::{MockServer, Response};
    use hyperscale_model::JobId;

    use super::*;
    use crate::Api;

    #[test]
    fn an_event_ends_after_the_first_two_consecutive_line_breaks() {
        for pattern in 0..256_u32 {
            let byte_at = |bit: u32| if pattern & (1 << bit) == 0 { b'x' } else { b'\n' };
            let stream: Vec<u8> = (0..8).map(byte_at).collect();

            for received in (0..=stream.len()).map(|length| &stream[..length]) {
                let breaks_at = received.windows(2).position(|pair| pair == b"\n\n");
                assert_eq!(
                    first_event_length(received),
                    breaks_at.map(|at| at + 2),
                    "{received:?}"
                );
            }
        }
    }

    #[tokio::test]
    async fn orp_07_a_gate_that_falls_silent_counts_as_lost() {
        let head = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n";
        // The connection stays open, like that of a process that was stopped.
        let gate = MockServer::http(move |_| Response::raw(head).then_hang());
        let api = Api::new(vec![gate.address().to_string()], None);
        let mut events = api.events(JobId::from_u128(1), 0).await.unwrap();
        events.silent_by = Instant::now() + Duration::from_millis(100);

        // A caller that redraws cancels the wait repeatedly.
        let mut attempts = 0;
        let error = loop {
            attempts += 1;
            match tokio::time::timeout(Duration::from_millis(5), events.next()).await {
                Ok(item) => break item.unwrap_err(),
                Err(_) => assert!(attempts < 100),
            }
        };

        assert!(matches!(error, ApiError::Silent) && error.is_transient(), "{error}");
    }
}
