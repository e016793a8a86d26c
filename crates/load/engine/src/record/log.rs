//! The lines that a test logs.

use std::cell::Cell;
use std::cmp::Ordering;
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use hyperscale_plan::Transcript;

use crate::work::Work;

/// The limits of a test's log, per core.
struct LogLimits {
    lines_per_second: u32,
    /// Longer lines are truncated.
    line_bytes: usize,
}

const WORKER_LOG_LIMITS: LogLimits = LogLimits { lines_per_second: 10, line_bytes: 1 << 10 };

/// A transcript is for debugging, so it has higher limits.
const TRANSCRIPT_LIMITS: LogLimits = LogLimits { lines_per_second: 1_000, line_bytes: 16 << 10 };

/// The rate limiter of a test's log.
#[derive(Debug, Default)]
pub(crate) struct TestLog {
    /// The start of the current second.
    second_start: Cell<Option<Instant>>,
    /// The number of lines in that second, including dropped ones.
    lines: Cell<u32>,
}

impl TestLog {
    /// Writes a line to the transcript or the worker's log. Lines beyond the rate limit are
    /// dropped. `masked_line` gets the maximum length.
    pub(crate) fn write(
        &self,
        work: &Work,
        transcript: Option<&Transcript>,
        masked_line: impl FnOnce(usize) -> String,
    ) {
        let limits = if transcript.is_some() { TRANSCRIPT_LIMITS } else { WORKER_LOG_LIMITS };
        let line = match self.count_line().cmp(&limits.lines_per_second) {
            Ordering::Less => masked_line(limits.line_bytes),
            Ordering::Equal => "more lines in this second are not shown".to_owned(),
            Ordering::Greater => return,
        };

        match transcript {
            Some(transcript) => transcript.log(work.workflow(), line),
            None => tracing::info!(attempt = %work.attempt, line, "log"),
        }
    }

    /// Counts a line, and returns the number of earlier lines in the current second.
    fn count_line(&self) -> u32 {
        let now = clock::now();
        let elapsed = self.second_start.get().map(|start| now.duration_since(start));
        if elapsed.is_none_or(|elapsed| elapsed >= Duration::from_secs(1)) {
            self.second_start.set(Some(now));
            self.lines.set(0);
        }
        self.lines.replace(self.lines.get() + 1)
    }
}
