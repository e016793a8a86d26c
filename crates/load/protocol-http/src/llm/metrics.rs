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

impl Metric {
    /// Pairs a value with the metric's index, which is how a step reports a sample.
    pub(super) const fn sample(self, value: f64) -> (usize, f64) {
        (self as usize, value)
    }
}

pub(crate) const METRICS: &[MetricSpec] = &[
    MetricSpec::time(
        "llm_first_token",
        "The time from the start of the request to the first chunk with output, including any \
         time to connect. It is not recorded for a response that begins with a tool call",
    ),
    MetricSpec::time(
        "llm_per_token",
        "The average time per output token in a response, measured after the first chunk",
    ),
    MetricSpec::time(
        "llm_chunk_gap",
        "The time between two chunks with output. A chunk can contain several tokens",
    ),
    MetricSpec::new(
        "llm_speed",
        MetricKind::Distribution,
        Unit::NONE,
        "The tokens per second that one user sees: the output tokens without hidden reasoning, \
         divided by the duration of the request",
    ),
    MetricSpec::counter("llm_input_tokens", "The number of input tokens in completed requests"),
    MetricSpec::counter(
        "llm_output_tokens",
        "The number of output tokens in complete responses. `llm_output_tokens.rate` gives the \
         tokens per second across all VUs",
    ),
    MetricSpec::counter(
        "llm_goodput",
        "The number of good responses, which meet all limits in `goodput`. `llm_goodput.rate` \
         gives their number per second",
    ),
    MetricSpec::new(
        "llm_good",
        MetricKind::Rate,
        Unit::SHARE,
        "The percentage of requests that got a good response. Failed requests count as bad",
    ),
    MetricSpec::time(
        "llm_first_tool_call",
        "The time from the start of the request to the first chunk of a tool call",
    ),
];
