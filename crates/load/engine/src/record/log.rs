//! The lines that a test logs.

use std::cell::Cell;
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use hyperscale_plan::Transcript;

use crate::work::Work;

/// Rate limit of a test's log, per core.
const LOG_LINES_PER_SECOND: u32 = 10;

/// Longer lines are cut.
const LOG_LINE_BYTES_MAX: usize = 1 << 10;

/// The start of the current second, and the number of lines in it.
#[derive(Debug, Default)]
pub(crate) struct TestLog(Cell<(Option<Instant>, u32)>);

impl TestLog {
    /// Writes a line to the transcript or the worker's log. Lines beyond the rate limit are
    /// dropped. `masked_line` gets the maximum length.
    pub(crate) fn write(
        &self,
        work: &Work,
        transcript: Option<&Transcript>,
        masked_line: impl FnOnce(usize) -> String,
    ) {
        let now = clock::now();
        let (since, count) = self.0.get();
        let is_new = since.is_none_or(|since| now.duration_since(since) >= Duration::from_secs(1));
        let (since, count) = if is_new { (Some(now), 0) } else { (since, count) };
        // A transcript is for debugging, so it has higher limits.
        let (lines, bytes) = match transcript {
            Some(_) => (100 * LOG_LINES_PER_SECOND, 16 * LOG_LINE_BYTES_MAX),
            None => (LOG_LINES_PER_SECOND, LOG_LINE_BYTES_MAX),
        };
        if count <= lines {
            let line = match count < lines {
                true => masked_line(bytes),
                false => "more lines in this second are not shown".to_owned(),
            };
            match transcript {
                Some(transcript) => transcript.log(work.workflow(), line),
                None => tracing::info!(attempt = %work.attempt, line, "log"),
            }
        }
        self.0.set((since, count + 1));
    }
}
