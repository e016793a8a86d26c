//! The token counts that a server reports, which every vendor names and adds up in its own way.

use serde_json::Value;

/// The counts of one `usage` object, or of a whole reply.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Usage {
    /// Excludes `cached`.
    uncached_input: Option<u32>,
    /// Cached input tokens, which Anthropic counts separately.
    cached: u32,
    /// All generated tokens, including `reasoning` and `discarded`.
    pub(super) output: Option<u32>,
    pub(super) reasoning: Option<u32>,
    /// Tokens of OpenAI's predicted outputs that were billed, but are not in the reply.
    pub(super) discarded: u32,
}

impl Usage {
    pub(super) fn parse(usage: &Value) -> Self {
        let input = count(&usage["prompt_tokens"]).or_else(|| count(&usage["input_tokens"]));
        let output = count(&usage["completion_tokens"]).or_else(|| count(&usage["output_tokens"]));

        let chat_details = &usage["completion_tokens_details"];
        let details = &usage["output_tokens_details"];
        // These are OpenAI's chat, its Responses API, Anthropic, and SGLang.
        let reasoning = count(&chat_details["reasoning_tokens"])
            .or_else(|| count(&details["reasoning_tokens"]))
            .or_else(|| count(&details["thinking_tokens"]))
            .or_else(|| count(&usage["reasoning_tokens"]));

        // xAI counts reasoning in addition to the output, which only the total reveals.
        let with_reasoning =
            output.zip(reasoning).map(|(output, more)| output.saturating_add(more));
        let generated =
            count(&usage["total_tokens"]).zip(input).map(|(all, input)| all.saturating_sub(input));
        let is_reasoning_separate = with_reasoning.is_some() && with_reasoning == generated;

        Self {
            uncached_input: input,
            cached: separate_cached_tokens(usage),
            output: if is_reasoning_separate { with_reasoning } else { output },
            reasoning,
            discarded: count(&chat_details["rejected_prediction_tokens"]).unwrap_or(0),
        }
    }

    /// Applies the counts of a later chunk.
    pub(super) fn update(&mut self, later: Self) {
        // Anthropic's last count can leave out the cached tokens, so the largest counts are kept.
        self.cached = later.cached.max(self.cached);
        self.uncached_input = later.uncached_input.max(self.uncached_input);

        self.output = later.output.or(self.output);
        self.reasoning = later.reasoning.or(self.reasoning);
        self.discarded = later.discarded.max(self.discarded);
    }

    /// All input tokens, including the cached ones.
    pub(super) fn input(&self) -> Option<u32> {
        Some(self.uncached_input?.saturating_add(self.cached))
    }
}

fn separate_cached_tokens(usage: &Value) -> u32 {
    // Proxies send Anthropic's cache fields next to `prompt_tokens`, which already includes them.
    if usage.get("prompt_tokens").is_some() {
        return 0;
    }

    let read = count(&usage["cache_read_input_tokens"]).unwrap_or(0);
    let created = count(&usage["cache_creation_input_tokens"]).unwrap_or(0);
    read.saturating_add(created)
}

fn count(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok()
}
