//! The metrics of language models.

use hyperscale_metrics::{MetricKind, Unit};
use hyperscale_protocol::spec::MetricSpec;

/// Indexes into [`METRICS`].
#[derive(Clone, Copy)]
pub(crate) enum Metric {
    FirstToken,
    PerToken,
    ChunkGap,
    Speed,
    InputTokens,
    OutputTokens,
    Goodput,
    Good,
    FirstToolCall,
}

pub(crate) const METRICS: &[MetricSpec] = &[
    MetricSpec::time(
        "llm_first_token",
        "Time to first token: from the start of the request, including a new connection, to the first chunk with output. A reply that begins with a tool call has none",
    ),
    MetricSpec::time(
        "llm_per_token",
        "Time per output token of a request: (end of the reply − time of its first chunk) / output tokens after that chunk, [if these are known](guides/language-models.md#time-per-token)",
    ),
    MetricSpec::time(
        "llm_chunk_gap",
        "Time between a chunk with output and the next; a chunk can have several tokens",
    ),
    MetricSpec::new(
        "llm_speed",
        MetricKind::Distribution,
        Unit::NONE,
        "Tokens per second as one user sees them: output tokens / duration of the request",
    ),
    MetricSpec::counter("llm_input_tokens", "Input tokens of whole replies"),
    MetricSpec::counter(
        "llm_output_tokens",
        "Output tokens of whole replies; `llm_output_tokens.rate` is the tokens per second of all VUs",
    ),
    MetricSpec::counter(
        "llm_goodput",
        "Whole replies with output, within all limits of `goodput`; `llm_goodput.rate` is their number per second",
    ),
    MetricSpec::new(
        "llm_good",
        MetricKind::Rate,
        Unit::SHARE,
        "The share of such replies among all requests, including those that failed, and those that were cut beyond a limit",
    ),
    MetricSpec::time(
        "llm_first_tool_call",
        "Time from the start of the request to the first chunk of a tool call",
    ),
];
