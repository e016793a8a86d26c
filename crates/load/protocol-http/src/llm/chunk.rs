//! Normalizes the JSON of all supported APIs into one type, [`Chunk`].
//!
//! The format is recognized from the JSON itself. A field that is missing or has an unexpected type
//! is treated as empty, because compatible servers differ in what they send.

use serde_json::Value;

/// One event of a stream, or a whole response that was not streamed.
#[derive(Debug, Default)]
pub(super) struct Chunk<'a> {
    pub(super) text: String,
    pub(super) reasoning_bytes: usize,
    /// The size of the text with which the model declines to answer.
    refusal_bytes: usize,
    pub(super) tools: Vec<ToolPart<'a>>,
    pub(super) embedding: Option<&'a Value>,
    pub(super) finish_reason: Option<&'a str>,
    /// Whether this chunk ends the stream.
    pub(super) is_end: bool,
    pub(super) input_tokens: Option<u32>,
    /// Cached input tokens, which Anthropic does not include in `input_tokens`.
    pub(super) cached_tokens: u32,
    pub(super) output_tokens: Option<u32>,
    pub(super) reasoning_tokens: Option<u32>,
    pub(super) error: Option<String>,
}

/// A piece of a tool call.
#[derive(Debug, Default)]
pub(super) struct ToolPart<'a> {
    /// Whether this piece begins a call. Otherwise, it continues the call with the same index, or
    /// the latest call if it has no index.
    pub(super) is_new: bool,
    pub(super) index: Option<u64>,
    pub(super) name: &'a str,
    pub(super) arguments: String,
}

impl<'a> Chunk<'a> {
    pub(super) fn parse(json: &'a Value) -> Self {
        let mut chunk = Self { error: error_of(json), ..Self::default() };
        chunk.read_usage(&json["usage"]);

        let delta = &json["delta"];
        match text(&json["type"]) {
            // Anthropic's Messages API: a whole response, and then the events of a stream.
            "message" => {
                items(&json["content"]).iter().for_each(|block| chunk.read_block(block));
                chunk.finish_reason = json["stop_reason"].as_str();
            }
            "message_start" => {
                chunk.read_usage(&json["message"]["usage"]);
                // This count is preliminary. The final count comes with `message_delta`.
                chunk.output_tokens = None;
            }
            "content_block_start" => chunk.read_block(&json["content_block"]),
            "content_block_delta" => chunk.read_block(delta),
            "message_delta" => chunk.finish_reason = delta["stop_reason"].as_str(),
            "message_stop" => chunk.is_end = true,

            // OpenAI's Responses API. Events with a summary of the reasoning are ignored, because a
            // summary does not show when the reasoning tokens were generated.
            "response.output_text.delta" => chunk.text.push_str(text(delta)),
            "response.reasoning_text.delta" => chunk.reasoning_bytes = text(delta).len(),
            "response.refusal.delta" => chunk.refusal_bytes = text(delta).len(),
            "response.function_call_arguments.delta" | "response.custom_tool_call_input.delta" => {
                chunk.continue_tool(text(delta))
            }
            "response.output_item.added"
                if matches!(text(&json["item"]["type"]), "function_call" | "custom_tool_call") =>
            {
                chunk.read_block(&json["item"])
            }
            "response.completed" | "response.incomplete" | "response.failed" => {
                // The last event repeats all output, which must not be counted again.
                chunk.read_response_status(&json["response"]);
                chunk.is_end = true;
            }
            _ if json["object"] == "response" => chunk.read_whole_response(json),

            // OpenAI's chat, completions, and embeddings have no `type`.
            _ => {
                items(&json["choices"]).iter().for_each(|choice| chunk.read_choice(choice));
                chunk.embedding = json["data"][0].get("embedding");
            }
        }

        // A reply with a finish reason counts as ended, so an empty string must not pass as one.
        chunk.finish_reason = chunk.finish_reason.filter(|reason| !reason.is_empty());
        chunk
    }

    /// The size of all kinds of output in this chunk. Zero means that it carries only metadata.
    pub(super) fn output_bytes(&self) -> usize {
        let tool_bytes: usize =
            self.tools.iter().map(|part| part.name.len() + part.arguments.len()).sum();
        let embedding_size = self.embedding.map_or(0, embedding_size);
        self.text.len() + self.reasoning_bytes + self.refusal_bytes + tool_bytes + embedding_size
    }

    /// Reads the token counts, which have different names in different APIs.
    fn read_usage(&mut self, usage: &Value) {
        self.input_tokens =
            count(&usage["prompt_tokens"]).or_else(|| count(&usage["input_tokens"]));
        self.output_tokens =
            count(&usage["completion_tokens"]).or_else(|| count(&usage["output_tokens"]));
        self.reasoning_tokens = count(&usage["completion_tokens_details"]["reasoning_tokens"])
            .or_else(|| count(&usage["output_tokens_details"]["reasoning_tokens"]));

        // Proxies send Anthropic's cache fields next to `prompt_tokens`, which already includes
        // them.
        self.cached_tokens = if usage.get("prompt_tokens").is_some() {
            0
        } else {
            let read = count(&usage["cache_read_input_tokens"]).unwrap_or(0);
            let created = count(&usage["cache_creation_input_tokens"]).unwrap_or(0);
            read.saturating_add(created)
        };
    }

    /// Reads a response from the Responses API that was not streamed.
    fn read_whole_response(&mut self, response: &'a Value) {
        self.read_response_status(response);

        // A tool call is an output item itself, whereas text is nested in an item's content.
        for item in items(&response["output"]) {
            self.read_block(item);
            for block in items(&item["content"]) {
                self.read_block(block);
            }
        }
    }

    /// Reads the usage and the final status of a response from the Responses API.
    fn read_response_status(&mut self, response: &'a Value) {
        self.read_usage(&response["usage"]);
        self.error = error_of(response).or_else(|| {
            (response["status"] == "failed").then(|| "the response has failed".to_owned())
        });
        self.finish_reason =
            response["incomplete_details"]["reason"].as_str().or(response["status"].as_str());
    }

    /// Reads a typed piece of output: a content block, a delta for a block, or an output item.
    fn read_block(&mut self, block: &'a Value) {
        match text(&block["type"]) {
            "text" | "text_delta" | "output_text" => self.text.push_str(text(&block["text"])),
            "thinking" | "thinking_delta" => self.reasoning_bytes += text(&block["thinking"]).len(),
            "reasoning_text" => self.reasoning_bytes += text(&block["text"]).len(),
            "refusal" => self.refusal_bytes += text(&block["refusal"]).len(),
            "input_json_delta" => self.continue_tool(text(&block["partial_json"])),
            "tool_use" | "server_tool_use" | "function_call" | "custom_tool_call" => {
                self.tools.push(ToolPart {
                    is_new: true,
                    index: None,
                    name: text(&block["name"]),
                    arguments: initial_arguments(block),
                });
            }
            _ => {}
        }
    }

    fn continue_tool(&mut self, arguments: &str) {
        self.tools.push(ToolPart { arguments: arguments.to_owned(), ..ToolPart::default() });
    }

    /// Reads an entry of `choices`.
    fn read_choice(&mut self, choice: &'a Value) {
        // A chat has its output in `delta` if it is streamed, and otherwise in `message`. A plain
        // completion has its output in the choice itself.
        let part = choice.get("delta").or_else(|| choice.get("message")).unwrap_or(choice);
        match &part["content"] {
            Value::Array(blocks) => blocks.iter().for_each(|block| self.read_block(block)),
            content => self.text.push_str(content.as_str().unwrap_or(text(&part["text"]))),
        }

        // The reasoning has two possible names, and counts once if a server sends both.
        self.reasoning_bytes +=
            text(&part["reasoning_content"]).len().max(text(&part["reasoning"]).len());
        self.refusal_bytes += text(&part["refusal"]).len();

        for call in items(&part["tool_calls"]) {
            self.read_function(call["index"].as_u64(), &call["function"]);
        }
        // The predecessor of `tool_calls` holds a single call.
        if let Some(function @ Value::Object(_)) = part.get("function_call") {
            self.read_function(Some(0), function);
        }

        self.finish_reason = choice["finish_reason"].as_str().or(self.finish_reason);
    }

    fn read_function(&mut self, index: Option<u64>, function: &'a Value) {
        let name = text(&function["name"]);
        self.tools.push(ToolPart {
            // Without an index, only a name shows that another call begins.
            is_new: index.is_none() && !name.is_empty(),
            index,
            name,
            arguments: text(&function["arguments"]).to_owned(),
        });
    }
}

/// Returns the error message in a response or a chunk. The error is in the field `error`, or is the
/// whole object.
pub(super) fn error_of(json: &Value) -> Option<String> {
    let error = match json.get("error") {
        Some(error) if !error.is_null() => error,
        _ if json["object"] == "error" || json["type"] == "error" => json,
        _ => return None,
    };

    let message = error["message"].as_str().or(error.as_str());
    Some(message.map_or_else(|| error.to_string(), str::to_owned))
}

/// The arguments in the block that begins a tool call.
fn initial_arguments(block: &Value) -> String {
    match &block["input"] {
        // In a stream, an empty object is a placeholder for arguments that follow in later chunks.
        input @ Value::Object(members) if !members.is_empty() => input.to_string(),
        input => block["arguments"].as_str().unwrap_or(text(input)).to_owned(),
    }
}

/// The length of an embedding, which is a list of numbers or a base64 string.
fn embedding_size(embedding: &Value) -> usize {
    match embedding {
        // Servers write `null` for a number that has overflowed. Such a list counts as no output.
        Value::Array(values) if values.iter().all(Value::is_number) => values.len(),
        Value::String(base64) => base64.len(),
        _ => 0,
    }
}

fn count(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
