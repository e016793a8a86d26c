//! The reply of a model, read chunk by chunk, and its metrics.

use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::sse::Listener;
use hyperscale_protocol::wire::{broken, foreign, refused, too_large};
use hyperscale_protocol::{KEPT_BYTES_MAX, Keys};
use serde_json::{Value, json};

use crate::llm::chunk::{Chunk, ToolPart};
use crate::llm::metrics::Metric;

/// Bytes of a stream that an error example shows.
pub(super) const SHOWN_BYTES: usize = 4 << 10;
/// Maximum number of gaps recorded per reply.
const GAPS_MAX: usize = 1 << 20;
const TOOL_CALLS_MAX: usize = 1_000;
/// The largest share of a reply's tokens that may be in doubt for its time per token.
const DOUBT_MAX: f64 = 0.1;

/// What checks and captures read.
#[derive(Debug, Default)]
struct Content {
    text: String,
    /// The index, the name, and the arguments of each.
    tool_calls: Vec<(Option<u64>, String, String)>,
    embedding: Option<Value>,
}

impl Content {
    fn add(&mut self, chunk: &Chunk<'_>) {
        self.text.push_str(&chunk.text);
        self.embedding = chunk.embedding.cloned().or(self.embedding.take());
        for ToolPart { is_new, index, name, arguments } in &chunk.tools {
            let known = self
                .tool_calls
                .iter()
                .rposition(|it| !is_new && index.is_none_or(|_| it.0 == *index));
            let call = match known {
                Some(at) => &mut self.tool_calls[at],
                None => self.tool_calls.push_mut((*index, String::new(), String::new())),
            };
            if call.1 != *name {
                call.1.push_str(name);
            }
            call.2.push_str(arguments);
        }
    }
}

#[derive(Debug)]
pub(super) struct Reply {
    start: Instant,
    /// The times of the first and the last chunk with output.
    output: Option<(Instant, Instant)>,
    /// The time of the chunk with the finish reason, which stands for the end token.
    finished: Option<Instant>,
    first_tool_call: Option<Instant>,
    /// Servers hold back the first tokens of a tool call until they know what it is.
    begins_with_tool_call: bool,
    gaps: Vec<f64>,
    chunks: u32,
    /// The size of the first output, and of all.
    first_bytes: usize,
    bytes: usize,
    has_reasoning: bool,
    /// Kept only if it is read.
    content: Option<Content>,
    finish_reason: Option<String>,
    is_done: bool,
    input_tokens: Option<u32>,
    cached_tokens: u32,
    output_tokens: Option<u32>,
    reasoning_tokens: u32,
    failure: Option<Failure>,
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

    /// Parses a chunk, which has the time of its arrival if it is part of a stream.
    fn read(&mut self, data: &[u8], at: Option<Instant>) {
        let Ok(json @ Value::Object(_)) = serde_json::from_slice::<Value>(data) else {
            self.failure.get_or_insert_with(|| foreign("the interface of OpenAI", data));
            return;
        };
        let chunk = Chunk::of(&json);
        self.failure = self.failure.take().or(chunk.error.as_ref().map(refused));
        // Anthropic's last count can leave out the cache.
        self.cached_tokens = chunk.cached_tokens.max(self.cached_tokens);
        let input_tokens = chunk.input_tokens.map(|own| own.saturating_add(self.cached_tokens));
        self.input_tokens = input_tokens.max(self.input_tokens);
        self.output_tokens = chunk.output_tokens.or(self.output_tokens);
        self.reasoning_tokens = chunk.reasoning_tokens.unwrap_or(self.reasoning_tokens);
        self.has_reasoning |= chunk.reasoning > 0;
        self.is_done |= chunk.is_end;
        if let Some(reason) = chunk.finish_reason {
            (self.finish_reason, self.finished) = (Some(reason.to_owned()), self.finished.or(at));
        }
        let bytes = chunk.bytes();
        self.bytes += bytes;
        match &mut self.content {
            Some(content)
                if self.bytes <= KEPT_BYTES_MAX && content.tool_calls.len() < TOOL_CALLS_MAX =>
            {
                content.add(&chunk)
            }
            Some(_) => drop(self.failure.get_or_insert_with(too_large)),
            None => {}
        }
        let Some(at) = at.filter(|_| bytes > 0) else { return };
        self.chunks = self.chunks.saturating_add(1);
        self.first_tool_call = self.first_tool_call.or((!chunk.tools.is_empty()).then_some(at));
        match self.output {
            None => {
                (self.first_bytes, self.begins_with_tool_call) = (bytes, !chunk.tools.is_empty())
            }
            Some((_, last)) if self.gaps.len() < GAPS_MAX => {
                self.gaps.push((at - last).as_secs_f64())
            }
            Some(_) => {}
        }
        self.output.get_or_insert((at, at)).1 = at;
    }

    /// The time per token, if the number of tokens that were made after the first chunk is known.
    #[expect(clippy::cast_precision_loss, reason = "sizes stay below 2^53")]
    fn per_token(&self, tokens: u32, is_counted: bool) -> Option<Duration> {
        // One chunk with all tokens says nothing about their pace.
        let (first, last) =
            self.output.filter(|_| self.chunks > 1 && !self.begins_with_tool_call)?;
        let hidden = if self.has_reasoning { 0 } else { self.reasoning_tokens };
        let tokens = tokens.checked_sub(hidden).filter(|tokens| *tokens > 1)?;
        // Tokens without a chunk of their own, such as the end token, last until the finish.
        let end = self
            .finished
            .filter(|_| is_counted && tokens > self.chunks)
            .map_or(last, |at| at.max(last));
        let (tokens, in_first) = match tokens - 1 <= self.chunks {
            true => (f64::from(tokens), 1.0),
            false => (
                f64::from(tokens),
                (f64::from(tokens) * self.first_bytes as f64 / self.bytes as f64).max(1.0),
            ),
        };
        (in_first - 1.0 <= DOUBT_MAX * (tokens - 1.0))
            .then(|| (end - first).div_f64(tokens - in_first))
    }

    /// The most that the time per token can be, for a reply that has none.
    fn per_token_max(&self, tokens: u32, latency: Duration) -> Option<Duration> {
        let mean_gap = self
            .output
            .filter(|_| self.chunks > 1)
            .map(|(first, last)| (last - first) / (self.chunks - 1));
        // A word and the end token have no pace to miss.
        mean_gap.into_iter().chain((tokens > 2).then(|| latency / tokens)).min()
    }

    /// Whether an unfinished reply is already beyond a limit.
    pub(super) fn is_late(&self, now: Instant, limits: Limits) -> bool {
        let exceeds =
            |time: Duration, limit: Option<Duration>| limit.is_some_and(|limit| time > limit);
        let first = self.output.map_or(now, |(first, _)| first);
        // It is beyond the limit for tokens if even the longest reply that was asked for would be.
        let all_tokens =
            limits.per_token.zip(limits.tokens_max).map(|(each, count)| each.saturating_mul(count));
        exceeds(first - self.start, limits.first_token)
            || exceeds(now - self.start, limits.latency)
            || exceeds(self.finished.unwrap_or(now).saturating_duration_since(first), all_tokens)
    }

    /// The metric samples of a reply whose response has ended.
    pub(super) fn finish(
        &mut self,
        end: Instant,
        needs_usage: bool,
        limits: Limits,
    ) -> Result<Vec<(usize, f64)>, Failure> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        match self.finish_reason.as_deref() {
            Some(reason @ ("abort" | "error" | "cancelled" | "insufficient_system_resource")) => {
                return Err(refused(format!("the server ended the reply with `{reason}`")));
            }
            None if !self.is_done => {
                let why = format!(
                    "the stream ended after {} chunks with output, before the reply",
                    self.chunks
                );
                return Err(Failure::new(Outcome::Reset, why));
            }
            _ => {}
        }
        let no_usage = || {
            broken(
                "the reply has no token counts in `usage`; with `usage: false`, chunks count as tokens",
            )
        };
        let is_counted = self.output_tokens.is_some();
        let tokens =
            self.output_tokens.or((!needs_usage).then_some(self.chunks)).ok_or_else(no_usage)?;
        self.output_tokens = Some(tokens);
        if tokens < limits.tokens_min {
            return Err(broken(format!(
                "the reply has {tokens} of {} tokens, despite `ignore_eos`",
                limits.tokens_min
            )));
        }
        let (latency, per_token) = (end - self.start, self.per_token(tokens, is_counted));
        let is_within = |time: Option<Duration>, limit: Option<Duration>| {
            time.zip(limit).is_none_or(|(time, limit)| time <= limit)
        };
        let is_filtered =
            matches!(self.finish_reason.as_deref(), Some("content_filter" | "refusal"));
        let is_good = self.bytes > 0
            && !is_filtered
            && is_within(self.output.map(|(first, _)| first - self.start), limits.first_token)
            && is_within(
                per_token.or_else(|| self.per_token_max(tokens, latency)),
                limits.per_token,
            )
            && is_within(Some(latency), limits.latency);
        let own = [
            (Metric::PerToken, per_token.map(|time| time.as_secs_f64())),
            (
                Metric::Speed,
                (!limits.is_embedding).then(|| f64::from(tokens) / latency.as_secs_f64().max(1e-6)),
            ),
            (Metric::InputTokens, self.input_tokens.map(f64::from)),
            (Metric::OutputTokens, (!limits.is_embedding).then(|| tokens.into())),
            (Metric::Goodput, Some(is_good.into())),
            (Metric::Good, Some(is_good.into())),
        ];
        let own = own.into_iter().filter_map(|(metric, value)| Some((metric as usize, value?)));
        Ok(own.chain(self.values()).collect())
    }

    /// The JSON that checks and captures read.
    pub(super) fn to_json(&self) -> String {
        let Self { content, finish_reason, input_tokens, output_tokens, .. } = self;
        let text = content.as_ref().map(|content| &content.text);
        let mut json = json!({ "text": text, "finish_reason": finish_reason, "input_tokens": input_tokens, "output_tokens": output_tokens });
        if let Some(Content { tool_calls, embedding, .. }) = content {
            let calls = tool_calls.iter().map(|(_, name, text)| {
                let arguments = serde_json::from_str(if text.is_empty() { "{}" } else { text });
                json!({ "name": name, "arguments": arguments.unwrap_or_else(|_invalid| Value::from(&**text)) })
            });
            json["tool_calls"] = calls.collect();
            embedding.iter().for_each(|embedding| json["embedding"] = embedding.clone());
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

    fn values(&self) -> Vec<(usize, f64)> {
        let first_token =
            self.output.map(|(first, _)| first).filter(|_| !self.begins_with_tool_call);
        let firsts =
            [(Metric::FirstToken, first_token), (Metric::FirstToolCall, self.first_tool_call)];
        let firsts = firsts
            .into_iter()
            .filter_map(|(metric, at)| Some((metric as usize, (at? - self.start).as_secs_f64())));
        firsts.chain(self.gaps.iter().map(|gap| (Metric::ChunkGap as usize, *gap))).collect()
    }

    fn silence(&self, now: Instant) -> Option<(usize, Duration)> {
        let (metric, since) = match self.output {
            _ if self.is_done || self.finish_reason.is_some() => return None,
            Some((_, last)) => (Metric::ChunkGap, last),
            None => (Metric::FirstToken, self.start),
        };
        Some((metric as usize, now.saturating_duration_since(since)))
    }
}

/// The limits for a request to count as goodput.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) first_token: Option<Duration>,
    pub(crate) per_token: Option<Duration>,
    latency: Option<Duration>,
    /// A shorter reply fails: it was less load than the test has asked for.
    pub(crate) tokens_min: u32,
    pub(crate) tokens_max: Option<u32>,
    /// An embedding has no output tokens.
    pub(crate) is_embedding: bool,
}

impl Limits {
    pub(crate) fn read(keys: &Value) -> Result<Self, String> {
        let names = ["first_token", "per_token", "latency"];
        if let Some((name, _)) =
            Keys(keys).pairs("goodput").find(|it| !names.contains(&it.0.as_str()))
        {
            return Err(format!("`goodput` has no limit `{name}`; use {}", names.join(", ")));
        }
        let [first_token, per_token, latency] =
            names.map(|name| Keys(&keys["goodput"]).duration(name));
        Ok(Self {
            first_token: first_token?,
            per_token: per_token?,
            latency: latency?,
            ..Self::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_net::clock;

    use super::*;
    use crate::llm::metrics::METRICS;

    const ROLE: &str = r#"{"choices":[{"delta":{"role":"assistant","content":""}}]}"#;
    const WORD: &str = r#"{"choices":[{"delta":{"content":"a"}}]}"#;
    const USAGE: &str = r#"{"choices":[],"usage":{"prompt_tokens":7,"completion_tokens":5}}"#;

    const STOP: &str = r#"{"choices":[{"delta":{},"finish_reason":"stop"}]}"#;
    const CALL: &str = r#"{"choices":[{"delta":{"tool_calls":[{"index":0,"function":{"name":"f","arguments":"1"}}]}}]}"#;

    fn usage(tokens: u32, reasoning: u32) -> String {
        let details = json!({ "reasoning_tokens": reasoning });
        json!({ "usage": { "prompt_tokens": 7, "completion_tokens": tokens, "completion_tokens_details": details } }).to_string()
    }

    #[test]
    fn the_time_per_token_has_only_tokens_that_were_timed() {
        let of = |chunks: &[&str], tokens, reasoning| {
            samples(
                &[chunks, &[&usage(tokens, reasoning), "[DONE]"]].concat(),
                true,
                Limits::default(),
            )
            .unwrap()
        };
        assert!(of(&[WORD, WORD, WORD], 203, 200).starts_with("per_token=0.1 "));
        assert!(of(&[WORD; 50], 100, 0).starts_with("per_token=0.05 "));
        // Nothing says how many of five tokens the first of two chunks had.
        assert!(!of(&[WORD, WORD], 5, 0).contains("per_token"));
        let call = of(&[ROLE, CALL, CALL, STOP], 29, 0);
        assert!(!call.contains("_token=") && call.contains("first_tool_call=0.2"), "{call}");
    }

    #[test]
    fn an_unfinished_reply_is_late_beyond_any_limit() {
        let (start, ms) = (clock::now(), Duration::from_millis);
        let limits = Limits {
            first_token: Some(ms(300)),
            per_token: Some(ms(10)),
            tokens_max: Some(50),
            ..Limits::default()
        };
        let mut reply = Reply::new(start, false);
        assert_eq!([200, 400].map(|at| reply.is_late(start + ms(at), limits)), [false, true]);
        reply.on_event(WORD.as_bytes(), start + ms(100));
        assert_eq!([500, 700].map(|at| reply.is_late(start + ms(at), limits)), [false, true]);
    }

    /// Chunks come every 100 ms.
    fn samples(chunks: &[&str], needs_usage: bool, limits: Limits) -> Result<String, String> {
        let start = clock::now();
        let (mut reply, mut at) = (Reply::new(start, false), start);
        for chunk in chunks {
            at += Duration::from_millis(100);
            reply.on_event(chunk.as_bytes(), at);
        }
        let values = reply.finish(at, needs_usage, limits).map_err(|failure| failure.message)?;
        Ok(values
            .iter()
            .map(|(metric, value)| format!("{}={value} ", &METRICS[*metric].name[4..]))
            .collect())
    }

    #[test]
    fn metrics_follow_their_formulas() {
        let chunks = [ROLE, WORD, WORD, STOP, &usage(3, 0), "[DONE]"];
        let strict = Limits { first_token: Some(Duration::from_millis(150)), ..Limits::default() };

        assert_eq!(
            samples(&chunks, true, Limits::default()).unwrap(),
            "per_token=0.1 speed=5 input_tokens=7 output_tokens=3 goodput=1 good=1 first_token=0.2 chunk_gap=0.1 "
        );
        assert!(samples(&chunks, true, strict).unwrap().contains("goodput=0 good=0"));
        assert!(
            samples(&[WORD, WORD, "[DONE]"], false, strict)
                .unwrap()
                .contains(" output_tokens=2 goodput=1")
        );
    }

    #[test]
    fn an_empty_reply_is_not_good_and_one_below_its_exact_length_fails() {
        assert!(samples(&[ROLE, "[DONE]"], false, Limits::default()).unwrap().contains("good=0"));
        assert!(
            samples(&[ROLE, STOP, &usage(1, 0)], true, Limits::default())
                .unwrap()
                .contains("good=0")
        );
        let exact = Limits { tokens_min: 6, ..Limits::default() };
        assert!(samples(&[WORD, USAGE, "[DONE]"], true, exact).unwrap_err().contains("5 of 6"));
    }

    #[test]
    fn a_reply_that_a_filter_has_cut_is_not_good() {
        for (reason, good) in [("length", "good=1"), ("content_filter", "good=0")] {
            let chunks = [WORD, &STOP.replace("stop", reason), USAGE];
            assert!(samples(&chunks, true, Limits::default()).unwrap().contains(good), "{reason}");
        }
    }

    #[test]
    fn input_tokens_of_the_cache_are_added_to_the_last_count() {
        let chunks = [
            r#"{"type":"message_start","message":{"usage":{"input_tokens":10,"cache_read_input_tokens":120}}}"#,
            r#"{"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"input_tokens":50,"output_tokens":1}}"#,
        ];
        assert!(samples(&chunks, true, Limits::default()).unwrap().contains("input_tokens=170 "));
    }

    #[test]
    fn a_reply_that_is_not_whole_fails() {
        for (chunks, words) in [
            (&[ROLE, WORD][..], "ended after 1 chunks"),
            (&[WORD, r#"{"error":{"message":"out of memory"}}"#, "[DONE]"], "out of memory"),
            (&[WORD, "[DONE]"], "no token counts"),
            (&["hello", USAGE, "[DONE]"], "it sent `hello`"),
        ] {
            assert!(
                samples(chunks, true, Limits::default()).unwrap_err().contains(words),
                "{words}"
            );
        }
    }
}
