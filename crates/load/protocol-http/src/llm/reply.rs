//! Collects a model's reply chunk by chunk, and computes its metrics.
//!
//! The client sees when chunks arrive, but not when tokens are generated. A chunk can hold several
//! tokens, and the server reports only their total. The time per token is therefore an estimate,
//! which is left out when it would be unreliable.

use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::KEPT_BYTES_MAX;
use hyperscale_protocol::sse::Listener;
use hyperscale_protocol::wire::{protocol_violation, refused, too_large, wrong_protocol};
use serde_json::{Value, json};

use crate::llm::chunk::Chunk;
use crate::llm::content::{Content, ToolCall};
use crate::llm::limits::Limits;
use crate::llm::metrics::Metric;

/// Maximum number of gaps recorded per reply.
const GAPS_MAX: usize = 1 << 20;
const TOOL_CALLS_MAX: usize = 1_000;
/// The largest fraction of a reply's tokens that may have arrived together with the first token.
/// Their number is only an estimate, so a larger fraction makes the time per token unreliable.
const UNTIMED_FRACTION_MAX: f64 = 0.1;
/// Prevents a division by zero in the tokens per second.
const LATENCY_SECONDS_MIN: f64 = 1e-6;
/// The number of samples that a complete reply can have besides the timings of its chunks.
const SUMMARY_SAMPLES_MAX: usize = 6;

#[derive(Debug)]
pub(super) struct Reply {
    /// The start of the request.
    start: Instant,
    /// `None` before the first output, and for a reply that is not streamed.
    output: Option<OutputSpan>,
    /// The time of the chunk with the finish reason, which stands for the end token.
    finished: Option<Instant>,
    first_tool_call: Option<Instant>,
    /// Servers hold back the first tokens of a tool call until they know what it is.
    begins_with_tool_call: bool,
    /// The seconds between consecutive chunks with output.
    gaps: Vec<f64>,
    /// The number of streamed chunks with output.
    chunks: u32,
    /// The size of the output in the first of these chunks.
    first_bytes: usize,
    /// The size of all output.
    bytes: usize,
    /// Whether the server has sent the text of its reasoning.
    has_reasoning: bool,
    /// `None` if no check or capture reads the reply.
    content: Option<Content>,
    finish_reason: Option<String>,
    /// Whether the server has marked the end of the reply.
    is_done: bool,
    /// Includes `cached_tokens`.
    input_tokens: Option<u32>,
    cached_tokens: u32,
    /// Includes `reasoning_tokens`.
    output_tokens: Option<u32>,
    reasoning_tokens: u32,
    /// The first error, which is reported when the response has ended.
    failure: Option<Failure>,
}

/// The arrival times of the first and the last chunk with output.
#[derive(Debug, Clone, Copy)]
struct OutputSpan {
    first: Instant,
    last: Instant,
}

impl Reply {
    pub(super) fn new(start: Instant, keeps_content: bool) -> Self {
        Self {
            start,
            output: None,
            finished: None,
            first_tool_call: None,
            begins_with_tool_call: false,
            gaps: Vec::new(),
            chunks: 0,
            first_bytes: 0,
            bytes: 0,
            has_reasoning: false,
            content: keeps_content.then(Content::default),
            finish_reason: None,
            is_done: false,
            input_tokens: None,
            cached_tokens: 0,
            output_tokens: None,
            reasoning_tokens: 0,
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

        self.record_usage(&chunk);
        self.has_reasoning |= chunk.reasoning_bytes > 0;
        self.is_done |= chunk.is_end;
        if let Some(reason) = chunk.finish_reason {
            self.finish_reason = Some(reason.to_owned());
            self.finished = self.finished.or(arrival);
        }

        // Output includes reasoning, refusals, tool calls, and embeddings, besides the text.
        let bytes = chunk.output_bytes();
        self.bytes += bytes;
        self.record_content(&chunk);
        if bytes > 0
            && let Some(arrival) = arrival
        {
            self.record_arrival(&chunk, bytes, arrival);
        }
    }

    fn record_usage(&mut self, chunk: &Chunk<'_>) {
        // Anthropic's last count can leave out the cached tokens, so the largest counts are kept.
        self.cached_tokens = chunk.cached_tokens.max(self.cached_tokens);
        let input_tokens =
            chunk.input_tokens.map(|uncached| uncached.saturating_add(self.cached_tokens));
        self.input_tokens = input_tokens.max(self.input_tokens);

        self.output_tokens = chunk.output_tokens.or(self.output_tokens);
        self.reasoning_tokens = chunk.reasoning_tokens.unwrap_or(self.reasoning_tokens);
    }

    fn record_content(&mut self, chunk: &Chunk<'_>) {
        let Some(content) = &mut self.content else { return };

        if self.bytes <= KEPT_BYTES_MAX && content.tool_calls.len() < TOOL_CALLS_MAX {
            content.add(chunk);
        } else {
            self.failure.get_or_insert_with(too_large);
        }
    }

    /// Records the timing of a streamed chunk that has `bytes` of output.
    fn record_arrival(&mut self, chunk: &Chunk<'_>, bytes: usize, arrival: Instant) {
        self.chunks = self.chunks.saturating_add(1);
        let has_tool_call = !chunk.tools.is_empty();
        if has_tool_call {
            self.first_tool_call.get_or_insert(arrival);
        }

        if let Some(output) = &mut self.output {
            if self.gaps.len() < GAPS_MAX {
                self.gaps.push((arrival - output.last).as_secs_f64());
            }
            output.last = arrival;
        } else {
            self.output = Some(OutputSpan { first: arrival, last: arrival });
            self.first_bytes = bytes;
            self.begins_with_tool_call = has_tool_call;
        }
    }

    /// Estimates the mean time per token after the first chunk. Returns `None` if it is unclear how
    /// many tokens were generated in that time.
    fn per_token(&self, output_tokens: u32) -> Option<Duration> {
        let OutputSpan { first, last } = self.output?;
        if self.chunks <= 1 || self.begins_with_tool_call {
            return None;
        }

        // Reasoning that the server counts but does not stream cannot be timed.
        let hidden_tokens = if self.has_reasoning { 0 } else { self.reasoning_tokens };
        let tokens = output_tokens.checked_sub(hidden_tokens).filter(|tokens| *tokens > 1)?;

        // Tokens without a chunk of their own, such as the end token, last until the finish reason.
        let end = match self.finished {
            Some(finished) if tokens > self.chunks => finished.max(last),
            _ => last,
        };

        let in_first_chunk = self.tokens_in_first_chunk(tokens);
        let tokens = f64::from(tokens);
        let is_reliable = in_first_chunk - 1.0 <= UNTIMED_FRACTION_MAX * (tokens - 1.0);
        is_reliable.then(|| (end - first).div_f64(tokens - in_first_chunk))
    }

    /// Estimates how many of the reply's `tokens` were in the first chunk.
    #[expect(clippy::cast_precision_loss, reason = "sizes stay below 2^53")]
    fn tokens_in_first_chunk(&self, tokens: u32) -> f64 {
        // The end token has no output, and so needs no chunk.
        let has_chunk_per_token = tokens - 1 <= self.chunks;
        if has_chunk_per_token {
            return 1.0;
        }

        // Assume that all tokens have the same length.
        (f64::from(tokens) * self.first_bytes as f64 / self.bytes as f64).max(1.0)
    }

    /// An upper bound for the time per token, for a reply that has no reliable estimate.
    fn per_token_max(&self, tokens: u32, latency: Duration) -> Option<Duration> {
        // Every chunk holds at least one token.
        let by_chunks = match self.output {
            Some(OutputSpan { first, last }) if self.chunks > 1 => {
                Some((last - first) / (self.chunks - 1))
            }
            _ => None,
        };
        // All tokens were generated during the request. However, a single word followed by the end
        // token has no time per token that could be too long.
        let by_latency = (tokens > 2).then(|| latency / tokens);

        by_chunks.into_iter().chain(by_latency).min()
    }

    /// Whether an unfinished reply has already exceeded a time limit.
    pub(super) fn is_late(&self, now: Instant, limits: Limits) -> bool {
        let first_output = self.output.map_or(now, |output| output.first);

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
        self.output_tokens = Some(tokens);
        // The minimum is 0 unless `ignore_eos` has asked for exactly `max_tokens`. A shorter reply
        // has then caused less load than the test intended.
        if tokens < limits.tokens_min {
            return Err(protocol_violation(format!(
                "the reply has {tokens} of {} tokens, despite `ignore_eos`",
                limits.tokens_min
            )));
        }

        let latency = end - self.start;
        let per_token = self.per_token(tokens);
        // The upper bound is only compared with the step's `goodput` limits, and is not recorded.
        let rated_per_token = per_token.or_else(|| self.per_token_max(tokens, latency));
        let is_good = self.is_good(rated_per_token, latency, limits);

        let timings = self.values();
        let mut samples = Vec::with_capacity(SUMMARY_SAMPLES_MAX + timings.len());
        if let Some(time) = per_token {
            samples.push(Metric::PerToken.sample(time.as_secs_f64()));
        }
        if !limits.is_embedding {
            let seconds = latency.as_secs_f64().max(LATENCY_SECONDS_MIN);
            samples.push(Metric::Speed.sample(f64::from(tokens) / seconds));
        }

        if let Some(input_tokens) = self.input_tokens {
            samples.push(Metric::InputTokens.sample(input_tokens.into()));
        }
        if !limits.is_embedding {
            samples.push(Metric::OutputTokens.sample(tokens.into()));
        }

        // The same rating feeds a counter and a percentage.
        samples.push(Metric::Goodput.sample(is_good.into()));
        samples.push(Metric::Good.sample(is_good.into()));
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
                    self.chunks
                );
                Err(Failure::new(Outcome::Reset, message))
            }
            _ => Ok(()),
        }
    }

    /// Returns the server's count of output tokens, or else the number of chunks if that is
    /// allowed.
    fn final_token_count(&self, needs_usage: bool) -> Result<u32, Failure> {
        match self.output_tokens {
            Some(tokens) => Ok(tokens),
            None if needs_usage => Err(protocol_violation(
                "the reply has no token counts in `usage`; with `usage: false`, chunks count as \
                 tokens",
            )),
            None => Ok(self.chunks),
        }
    }

    /// Whether a complete reply has output, passed the content filter, and met all time limits.
    fn is_good(&self, per_token: Option<Duration>, latency: Duration, limits: Limits) -> bool {
        let is_filtered =
            matches!(self.finish_reason.as_deref(), Some("content_filter" | "refusal"));
        let first_token = self.output.map(|output| output.first - self.start);
        let is_slow = first_token.is_some_and(|time| exceeds(time, limits.first_token))
            || per_token.is_some_and(|time| exceeds(time, limits.per_token))
            || exceeds(latency, limits.latency);

        self.bytes > 0 && !is_filtered && !is_slow
    }

    /// The JSON that checks and captures read.
    pub(super) fn to_json(&self) -> String {
        let mut json = json!({
            "text": self.content.as_ref().map(|content| &content.text),
            "finish_reason": self.finish_reason,
            "input_tokens": self.input_tokens,
            "output_tokens": self.output_tokens,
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
        let first_token = match self.output {
            Some(output) if !self.begins_with_tool_call => {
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

        let (metric, since) = match self.output {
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
