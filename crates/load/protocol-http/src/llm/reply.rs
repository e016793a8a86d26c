//! Collects a model's reply chunk by chunk, and computes its metrics.

use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::KEPT_BYTES_MAX;
use hyperscale_protocol::spec::UNKNOWN_VALUE;
use hyperscale_protocol::sse::Listener;
use hyperscale_protocol::wire::{protocol_violation, refused, too_large, wrong_protocol};
use serde_json::{Value, json};

use crate::llm::chunk::Chunk;
use crate::llm::content::{Content, ToolCall};
use crate::llm::limits::Limits;
use crate::llm::metrics::Metric;
use crate::llm::pace::{Pace, PerToken};
use crate::llm::usage::Usage;

/// Maximum number of gaps recorded per reply.
const GAPS_MAX: usize = 1 << 20;
const TOOL_CALLS_MAX: usize = 1_000;
/// Prevents a division by zero in the tokens per second.
const LATENCY_SECONDS_MIN: f64 = 1e-6;
/// The number of samples that a complete reply can have besides the timings of its chunks.
const SUMMARY_SAMPLES_MAX: usize = 6;

#[derive(Debug)]
pub(super) struct Reply {
    /// The start of the request.
    start: Instant,
    pace: Pace,
    /// The time of the chunk with the finish reason, which stands for the end token.
    finished: Option<Instant>,
    first_tool_call: Option<Instant>,
    /// The seconds between consecutive chunks with output.
    gaps: Vec<f64>,
    /// `None` if no check or capture reads the reply.
    content: Option<Content>,
    finish_reason: Option<String>,
    /// Whether the server has marked the end of the reply.
    is_done: bool,
    usage: Usage,
    /// The first error, which is reported when the response has ended.
    failure: Option<Failure>,
}

/// Whether a complete reply counts toward the goodput.
#[derive(Clone, Copy)]
enum Rating {
    Good,
    Bad,
    /// It depends on a time per token that is unknown.
    Unknown,
}

impl Reply {
    pub(super) fn new(start: Instant, keeps_content: bool) -> Self {
        Self {
            start,
            pace: Pace::default(),
            finished: None,
            first_tool_call: None,
            gaps: Vec::new(),
            content: keeps_content.then(Content::default),
            finish_reason: None,
            is_done: false,
            usage: Usage::default(),
            failure: None,
        }
    }

    /// Parses a reply that is not streamed.
    pub(super) fn read_whole(&mut self, body: &[u8]) {
        self.read(body, None);
        self.is_done = true;
    }

    /// Parses a chunk. Only the chunks of a stream have an arrival time. An error is stored for
    /// `finish` to report.
    fn read(&mut self, data: &[u8], arrival: Option<Instant>) {
        let Ok(json @ Value::Object(_)) = serde_json::from_slice::<Value>(data) else {
            self.failure.get_or_insert_with(|| wrong_protocol("the OpenAI API", data));
            return;
        };
        // `Chunk` gives the formats of OpenAI and Anthropic the same fields.
        let chunk = Chunk::parse(&json);
        if let Some(error) = &chunk.error {
            self.failure.get_or_insert_with(|| refused(error));
        }

        self.usage.update(chunk.usage);
        self.is_done |= chunk.is_end;
        if let Some(reason) = chunk.finish_reason {
            self.finish_reason = Some(reason.to_owned());
            self.finished = self.finished.or(arrival);
        }

        let previous = self.pace.all.span;
        let previous_chunks = self.pace.all.chunks;
        self.pace.add(&chunk, arrival);
        self.record_content(&chunk);

        if let Some(arrival) = arrival.filter(|_| self.pace.all.chunks > previous_chunks) {
            if !chunk.tools.is_empty() {
                self.first_tool_call.get_or_insert(arrival);
            }
            if let Some(previous) = previous.filter(|_| self.gaps.len() < GAPS_MAX) {
                self.gaps.push((arrival - previous.last).as_secs_f64());
            }
        }
    }

    fn record_content(&mut self, chunk: &Chunk<'_>) {
        let Some(content) = &mut self.content else { return };

        if self.pace.all.size.bytes <= KEPT_BYTES_MAX && content.tool_calls.len() < TOOL_CALLS_MAX {
            content.add(chunk);
        } else {
            self.failure.get_or_insert_with(too_large);
        }
    }

    /// Whether an unfinished reply has already exceeded a time limit.
    pub(super) fn is_late(&self, now: Instant, limits: Limits) -> bool {
        let first_output = self.pace.all.span.map_or(now, |output| output.first);

        // The token count is not known yet, so allow the time for the longest possible reply.
        let generation_time = self.finished.unwrap_or(now).saturating_duration_since(first_output);
        let generation_limit =
            limits.per_token.zip(limits.tokens_max).map(|(each, count)| each.saturating_mul(count));

        exceeds(first_output - self.start, limits.first_token)
            || exceeds(now - self.start, limits.latency)
            || exceeds(generation_time, generation_limit)
    }

    /// Validates a reply whose response ended at `end`, and returns all of its metric samples.
    /// Each sample is the index of a metric and a value.
    pub(super) fn finish(
        &mut self,
        end: Instant,
        needs_usage: bool,
        limits: Limits,
    ) -> Result<Vec<(usize, f64)>, Failure> {
        self.check_completion()?;
        let tokens = self.final_token_count(needs_usage)?;
        self.usage.output = Some(tokens);
        // The minimum is 0 unless `ignore_eos` has asked for exactly `max_tokens`. A shorter reply
        // has then caused less load than the test intended.
        if tokens < limits.tokens_min {
            return Err(protocol_violation(format!(
                "the reply has {tokens} of {} tokens, despite `ignore_eos`",
                limits.tokens_min
            )));
        }

        let latency = end - self.start;
        let speed = self.pace.speed(self.usage, self.finished, latency);

        let timings = self.values();
        let mut samples = Vec::with_capacity(SUMMARY_SAMPLES_MAX + timings.len());
        match speed.per_token {
            PerToken::Measured(time) => samples.push(Metric::PerToken.sample(time.as_secs_f64())),
            PerToken::Unknown { .. } => samples.push(Metric::PerToken.sample(UNKNOWN_VALUE)),
            PerToken::Untimed { .. } => {}
        }
        if !limits.is_embedding {
            let seconds = latency.as_secs_f64().max(LATENCY_SECONDS_MIN);
            let rate = speed.shown_tokens.map(|tokens| f64::from(tokens) / seconds);
            samples.push(Metric::Speed.sample(rate.unwrap_or(UNKNOWN_VALUE)));
        }

        if let Some(input_tokens) = self.usage.input() {
            samples.push(Metric::InputTokens.sample(input_tokens.into()));
        }
        if !limits.is_embedding {
            samples.push(Metric::OutputTokens.sample(tokens.into()));
        }

        // The same rating feeds a counter and a percentage.
        let rating = match self.rating(speed.per_token, latency, limits) {
            Rating::Good => 1.0,
            Rating::Bad => 0.0,
            Rating::Unknown => UNKNOWN_VALUE,
        };
        samples.push(Metric::Goodput.sample(rating));
        samples.push(Metric::Good.sample(rating));
        samples.extend(timings);
        Ok(samples)
    }

    /// Fails if the reply had an error, was aborted by the server, or is truncated.
    fn check_completion(&mut self) -> Result<(), Failure> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }

        match self.finish_reason.as_deref() {
            Some(reason @ ("abort" | "error" | "cancelled" | "insufficient_system_resource")) => {
                Err(refused(format!("the server ended the reply with `{reason}`")))
            }
            None if !self.is_done => {
                let message = format!(
                    "the stream ended after {} chunks with output, before the reply was complete",
                    self.pace.all.chunks
                );
                Err(Failure::new(Outcome::Reset, message))
            }
            _ => Ok(()),
        }
    }

    /// Returns the server's count of output tokens, or else the number of chunks if that is
    /// allowed.
    fn final_token_count(&self, needs_usage: bool) -> Result<u32, Failure> {
        match self.usage.output {
            Some(tokens) => Ok(tokens),
            None if needs_usage => Err(protocol_violation(
                "the reply has no token counts in `usage`; with `usage: false`, chunks count as \
                 tokens",
            )),
            None => Ok(self.pace.all.chunks),
        }
    }

    /// A good reply has output, passed the content filter, and met all time limits.
    fn rating(&self, per_token: PerToken, latency: Duration, limits: Limits) -> Rating {
        let is_filtered =
            matches!(self.finish_reason.as_deref(), Some("content_filter" | "refusal"));
        let first_token = self.pace.all.span.map(|span| span.first - self.start);
        let is_slow = first_token.is_some_and(|time| exceeds(time, limits.first_token))
            || exceeds(latency, limits.latency);
        if self.pace.all.size.bytes == 0 || is_filtered || is_slow {
            return Rating::Bad;
        }

        match per_token {
            PerToken::Measured(time) | PerToken::Untimed { bound: Some(time) }
                if exceeds(time, limits.per_token) =>
            {
                Rating::Bad
            }
            PerToken::Unknown { bound } if exceeds(bound, limits.per_token) => Rating::Unknown,
            PerToken::Measured(_) | PerToken::Untimed { .. } | PerToken::Unknown { .. } => {
                Rating::Good
            }
        }
    }

    /// The JSON that checks and captures read.
    pub(super) fn to_json(&self) -> String {
        let mut json = json!({
            "text": self.content.as_ref().map(|content| &content.text),
            "finish_reason": self.finish_reason,
            "input_tokens": self.usage.input(),
            "output_tokens": self.usage.output,
        });

        if let Some(content) = &self.content {
            json["tool_calls"] = content.tool_calls.iter().map(ToolCall::to_json).collect();
            if let Some(embedding) = &content.embedding {
                json["embedding"] = embedding.clone();
            }
        }
        json.to_string()
    }
}

impl Listener for Reply {
    fn on_event(&mut self, data: &[u8], at: Instant) {
        if data == b"[DONE]" {
            self.is_done = true;
        } else if !data.is_empty() {
            self.read(data, Some(at));
        }
    }

    /// Returns the timings of the chunks, which are valid even if the reply is incomplete.
    fn values(&self) -> Vec<(usize, f64)> {
        let seconds_until = |time: Instant| (time - self.start).as_secs_f64();
        let first_token = match self.pace.all.span {
            Some(output) if !self.pace.all.begins_with_tool_call => {
                Some(Metric::FirstToken.sample(seconds_until(output.first)))
            }
            _ => None,
        };
        let first_tool_call =
            self.first_tool_call.map(|time| Metric::FirstToolCall.sample(seconds_until(time)));
        let gaps = self.gaps.iter().map(|gap| Metric::ChunkGap.sample(*gap));

        first_token.into_iter().chain(first_tool_call).chain(gaps).collect()
    }

    /// Returns the metric that the next chunk would add to, and how long that chunk has been
    /// awaited.
    fn silence(&self, now: Instant) -> Option<(usize, Duration)> {
        if self.is_done || self.finish_reason.is_some() {
            return None;
        }

        let (metric, since) = match self.pace.all.span {
            Some(output) => (Metric::ChunkGap, output.last),
            None => (Metric::FirstToken, self.start),
        };
        Some((metric as usize, now.saturating_duration_since(since)))
    }
}

fn exceeds(time: Duration, limit: Option<Duration>) -> bool {
    limit.is_some_and(|limit| time > limit)
}

#[cfg(test)]
mod tests;
