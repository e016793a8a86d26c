//! Normalizes the JSON of all supported APIs into one type, [`Chunk`].
//!
//! The format is recognized from the JSON itself. A field that is missing or has an unexpected type
//! is treated as empty, because compatible servers differ in what they send.

use serde_json::Value;

use crate::llm::size::Size;
use crate::llm::usage::Usage;

/// One event of a stream, or a whole response that was not streamed.
#[derive(Debug, Default)]
pub(super) struct Chunk<'a> {
    pub(super) text: String,
    /// The size of the reasoning, or of a summary in its place.
    pub(super) reasoning: Size,
    /// Whether this is a summary, a signature, or an encrypted form of the real reasoning.
    pub(super) withholds_reasoning: bool,
    /// The size of the text with which the model declines to answer.
    refusal: Size,
    pub(super) tools: Vec<ToolPart<'a>>,
    pub(super) embedding: Option<&'a Value>,
    pub(super) finish_reason: Option<&'a str>,
    /// Whether this chunk ends the stream.
    pub(super) is_end: bool,
    pub(super) usage: Usage,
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
        let mut chunk =
            Self { error: error_of(json), usage: Usage::parse(&json["usage"]), ..Self::default() };

        let delta = &json["delta"];
        match text(&json["type"]) {
            // Anthropic's Messages API: a whole response, and then the events of a stream.
            "message" => {
                items(&json["content"]).iter().for_each(|block| chunk.read_block(block));
                chunk.finish_reason = json["stop_reason"].as_str();
            }
            "message_start" => {
                chunk.usage = Usage::parse(&json["message"]["usage"]);
                // These counts are preliminary. The final ones come with `message_delta`.
                chunk.usage.output = None;
                chunk.usage.reasoning = None;
            }
            "content_block_start" => chunk.read_block(&json["content_block"]),
            "content_block_delta" => chunk.read_block(delta),
            "message_delta" => chunk.finish_reason = delta["stop_reason"].as_str(),
            "message_stop" => chunk.is_end = true,

            // OpenAI's Responses API. A summary of the reasoning is not output, because it does not
            // show when the reasoning tokens were generated.
            "response.reasoning_summary_text.delta" => chunk.withholds_reasoning = true,
            "response.output_text.delta" => chunk.text.push_str(text(delta)),
            "response.reasoning_text.delta" => chunk.reasoning = Size::of(text(delta)),
            "response.refusal.delta" => chunk.refusal = Size::of(text(delta)),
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

    /// The size of all output in this chunk, apart from reasoning.
    pub(super) fn answer_size(&self) -> Size {
        let mut size = Size::of(&self.text);
        size += self.refusal;
        size += Size::opaque(self.embedding.map_or(0, embedding_size));
        for part in &self.tools {
            size += Size::of(part.name);
            size += Size::of(&part.arguments);
        }
        size
    }

    /// Whether this chunk only concludes the reply, and so does not stand for a token.
    pub(super) fn is_conclusion(&self) -> bool {
        let has_output = self.answer_size().bytes + self.reasoning.bytes > 0;
        !has_output && (self.is_end || self.finish_reason.is_some() || self.usage.output.is_some())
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
        self.usage = Usage::parse(&response["usage"]);
        self.error = error_of(response).or_else(|| {
            (response["status"] == "failed").then(|| "the response has failed".to_owned())
        });
        self.finish_reason =
            response["incomplete_details"]["reason"].as_str().or(response["status"].as_str());
    }

    /// Reads a typed piece of output: a content block, a delta for a block, or an output item.
    fn read_block(&mut self, block: &'a Value) {
        // Anthropic signs its reasoning, of which it shows at most a summary.
        self.withholds_reasoning |= !text(&block["signature"]).is_empty();

        match text(&block["type"]) {
            "text" | "text_delta" | "output_text" => self.text.push_str(text(&block["text"])),
            "thinking" | "thinking_delta" => self.reasoning += Size::of(text(&block["thinking"])),
            "reasoning_text" => self.reasoning += Size::of(text(&block["text"])),
            "redacted_thinking" | "reasoning.summary" | "reasoning.encrypted" => {
                self.withholds_reasoning = true
            }
            "refusal" => self.refusal += Size::of(text(&block["refusal"])),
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
        let reasoning = [&part["reasoning_content"], &part["reasoning"]].map(text);
        self.reasoning +=
            Size::of(reasoning.into_iter().find(|text| !text.is_empty()).unwrap_or_default());
        // OpenRouter says here what kind of reasoning it passes on.
        items(&part["reasoning_details"]).iter().for_each(|detail| self.read_block(detail));
        self.refusal += Size::of(text(&part["refusal"]));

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

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
