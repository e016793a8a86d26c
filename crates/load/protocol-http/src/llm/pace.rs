//! Estimates how fast a model has generated a reply.
//!
//! The client sees when chunks arrive, but not when tokens are generated. A chunk can hold several
//! tokens, and the server reports only their total. That total can include reasoning which the server
//! hides or only summarizes. Such tokens were generated before the stream showed anything of them, so
//! dividing the stream's time by the total would make the model look faster than it is.
//!
//! The rule is therefore to time only tokens that were streamed, and to say so if their number is
//! unknown.

use std::time::{Duration, Instant};

use crate::llm::chunk::Chunk;
use crate::llm::size::Size;
use crate::llm::usage::Usage;

/// The largest fraction of some tokens that may lack an arrival time of their own.
const UNTIMED_FRACTION_MAX: f64 = 0.1;
/// Tokens without any text: the end token, and the markup around reasoning or a channel.
const MARKUP_TOKENS_MAX: usize = 8;
/// The markup of a tool call is far longer.
const TOOL_MARKUP_TOKENS_MAX: usize = 50;

/// What a reply has shown of its output.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// All output, including reasoning.
    pub(super) all: Output,
    /// The output apart from reasoning.
    answer: Output,
    reasoning: Size,
    /// The chunks since the first output, even the empty ones that stand for special tokens.
    events: u32,
    /// Whether the server has indicated that it keeps the real reasoning to itself.
    withholds_reasoning: bool,
    /// Whether the model has returned to reasoning since the answer began.
    has_resumed_reasoning: bool,
    /// Whether the answer has continued after that.
    has_reasoning_within_answer: bool,
}

/// A part of the output of a reply.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// `None` before the first chunk, and for a reply that is not streamed.
    pub(super) span: Option<Span>,
    /// The number of streamed chunks.
    pub(super) chunks: u32,
    pub(super) size: Size,
    first_chunk_bytes: usize,
    /// Servers hold back the first tokens of a tool call until they know what it is.
    pub(super) begins_with_tool_call: bool,
    tool_calls: usize,
}

/// The arrival times of the first and the last chunk of some output.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    pub(super) first: Instant,
    pub(super) last: Instant,
}

/// The speed of a complete reply.
#[derive(Debug, Clone, Copy)]
pub(super) struct Speed {
    /// The number of tokens that the client has received, if that is known.
    pub(super) shown_tokens: Option<u32>,
    pub(super) per_token: PerToken,
}

/// The mean time for a token. A bound is the longest that it can be, if there is any such time.
#[derive(Debug, Clone, Copy)]
pub(super) enum PerToken {
    Measured(Duration),
    /// The output came in too few chunks to be timed.
    Untimed {
        bound: Option<Duration>,
    },
    /// Hidden tokens prevent a measurement.
    Unknown {
        bound: Duration,
    },
}

impl Pace {
    /// Adds a chunk. Only the chunks of a stream have an arrival time.
    pub(super) fn add(&mut self, chunk: &Chunk<'_>, arrival: Option<Instant>) {
        let answer = chunk.answer_size();
        let mut all = answer;
        all += chunk.reasoning;

        self.withholds_reasoning |= chunk.withholds_reasoning;
        self.has_reasoning_within_answer |= self.has_resumed_reasoning && answer.bytes > 0;
        self.has_resumed_reasoning |=
            self.answer.chunks > 0 && (chunk.withholds_reasoning || chunk.reasoning.bytes > 0);

        self.reasoning += chunk.reasoning;
        self.all.add(chunk, all, arrival);
        self.answer.add(chunk, answer, arrival);
        if self.all.span.is_some() && !chunk.is_conclusion() {
            self.events = self.events.saturating_add(1);
        }
    }

    /// `finished` is the time of the finish reason, and `usage` must have the number of output tokens.
    pub(super) fn speed(
        &self,
        usage: Usage,
        finished: Option<Instant>,
        latency: Duration,
    ) -> Speed {
        let tokens = usage.output.unwrap_or(0).saturating_sub(usage.discarded);
        let reasoning = usage.reasoning.unwrap_or(0);
        if is_nearly_all(self.events, tokens) && (reasoning == 0 || self.reasoning.bytes > 0) {
            return self.all.speed(tokens, finished, latency);
        }

        let answer_tokens = tokens.saturating_sub(reasoning);
        let can_be_shown = reasoning == 0
            || (self.reasoning.bytes > 0 && fits(reasoning, self.reasoning.tokens_max()));
        let is_reasoning_shown = can_be_shown && !self.withholds_reasoning;
        if !is_reasoning_shown {
            let is_counted = usage.reasoning.is_some() || self.all.span.is_none();
            return self.speed_of_answer(is_counted.then_some(answer_tokens), finished, latency);
        }
        if !self.all.can_contain(tokens) {
            return self.speed_of_answer(None, finished, latency);
        }

        // A long summary can pass for the reasoning itself, so the answer is the safer measure.
        let of_all = self.all.speed(tokens, finished, latency);
        match self.answer.per_token(answer_tokens, finished) {
            Some(time) if reasoning > 0 && !self.has_reasoning_within_answer => {
                Speed { per_token: PerToken::Measured(time), ..of_all }
            }
            Some(_) | None => of_all,
        }
    }

    /// The speed of a reply with hidden tokens. `tokens` are those of its answer, if they were counted.
    fn speed_of_answer(
        &self,
        tokens: Option<u32>,
        finished: Option<Instant>,
        latency: Duration,
    ) -> Speed {
        let shown_tokens = tokens.filter(|tokens| self.answer.can_contain(*tokens));
        let timed_tokens = shown_tokens.filter(|_| !self.has_reasoning_within_answer);
        if let Some(time) = timed_tokens.and_then(|tokens| self.answer.per_token(tokens, finished))
        {
            return Speed { shown_tokens, per_token: PerToken::Measured(time) };
        }

        let per_token = if self.all.span.is_none() && self.all.size.bytes > 0 {
            // Without a stream, no reply has a time per token.
            PerToken::Untimed { bound: None }
        } else {
            let bound = self.answer.per_token_bound(shown_tokens.unwrap_or(0), latency);
            PerToken::Unknown { bound: bound.unwrap_or(latency) }
        };
        Speed { shown_tokens, per_token }
    }
}

impl Output {
    fn add(&mut self, chunk: &Chunk<'_>, size: Size, arrival: Option<Instant>) {
        self.size += size;
        self.tool_calls += chunk.tools.iter().filter(|part| !part.name.is_empty()).count();
        let Some(arrival) = arrival.filter(|_| size.bytes > 0) else { return };

        self.chunks = self.chunks.saturating_add(1);
        if let Some(span) = &mut self.span {
            span.last = arrival;
        } else {
            self.span = Some(Span { first: arrival, last: arrival });
            self.first_chunk_bytes = size.bytes;
            self.begins_with_tool_call = !chunk.tools.is_empty();
        }
    }

    /// Whether this many tokens can have been streamed as this output. Without a stream, nothing shows
    /// the tokens that have no text.
    fn can_contain(&self, tokens: u32) -> bool {
        let was_sent_whole = self.span.is_none() && self.size.bytes > 0;
        was_sent_whole
            || fits(tokens, self.size.tokens_max() + self.tool_calls * TOOL_MARKUP_TOKENS_MAX)
    }

    /// The speed if this output contains all `tokens`.
    fn speed(&self, tokens: u32, finished: Option<Instant>, latency: Duration) -> Speed {
        let per_token = match self.per_token(tokens, finished) {
            Some(time) => PerToken::Measured(time),
            None => PerToken::Untimed { bound: self.per_token_bound(tokens, latency) },
        };
        Speed { shown_tokens: Some(tokens), per_token }
    }

    /// Estimates the mean time per token after the first chunk. Returns `None` if it is unclear how
    /// many of the `tokens` were generated in that time.
    fn per_token(&self, tokens: u32, finished: Option<Instant>) -> Option<Duration> {
        let Span { first, last } = self.span?;
        if self.chunks <= 1 || tokens <= 1 || self.begins_with_tool_call {
            return None;
        }

        // Tokens without a chunk of their own, such as the end token, last until the finish reason.
        let end = match finished {
            Some(finished) if tokens > self.chunks => finished.max(last),
            _ => last,
        };

        let in_first_chunk = self.tokens_in_first_chunk(tokens);
        let tokens = f64::from(tokens);
        let is_reliable = in_first_chunk - 1.0 <= UNTIMED_FRACTION_MAX * (tokens - 1.0);
        is_reliable.then(|| (end - first).div_f64(tokens - in_first_chunk))
    }

    #[expect(clippy::cast_precision_loss, reason = "sizes stay below 2^53")]
    fn tokens_in_first_chunk(&self, tokens: u32) -> f64 {
        // The end token has no output, and so needs no chunk.
        let has_chunk_per_token = tokens - 1 <= self.chunks;
        if has_chunk_per_token {
            return 1.0;
        }

        // Assume that all tokens have the same length.
        (f64::from(tokens) * self.first_chunk_bytes as f64 / self.size.bytes as f64).max(1.0)
    }

    /// An upper bound for the time per token, for output that has no reliable estimate.
    fn per_token_bound(&self, tokens: u32, latency: Duration) -> Option<Duration> {
        // Every chunk holds at least one token.
        let by_chunks = match self.span {
            Some(Span { first, last }) if self.chunks > 1 => {
                Some((last - first) / (self.chunks - 1))
            }
            _ => None,
        };
        // All tokens were generated during the request. However, a single word followed by the end
        // token has no time per token that could be too long.
        let by_latency = (tokens > 2).then(|| latency / tokens);

        by_chunks.into_iter().chain(by_latency).min()
    }
}

/// Whether nearly each token has had an event of its own. The end token needs none.
fn is_nearly_all(events: u32, tokens: u32) -> bool {
    f64::from(events) + 1.0 >= (1.0 - UNTIMED_FRACTION_MAX) * f64::from(tokens)
}

fn fits(tokens: u32, tokens_max: usize) -> bool {
    usize::try_from(tokens).is_ok_and(|tokens| tokens <= tokens_max + MARKUP_TOKENS_MAX)
}
