//! What a chunk of a stream, or a whole reply, says, in the shapes of OpenAI and of Anthropic.

use serde_json::Value;

/// A piece of a tool call.
#[derive(Debug, Default)]
pub(super) struct ToolPart<'a> {
    /// Whether it begins a call. Otherwise it continues that of its index, or the last one.
    pub(super) is_new: bool,
    pub(super) index: Option<u64>,
    pub(super) name: &'a str,
    pub(super) arguments: String,
}

#[derive(Debug, Default)]
pub(super) struct Chunk<'a> {
    pub(super) text: String,
    /// Bytes of reasoning.
    pub(super) reasoning: usize,
    /// Bytes of other output that is not the text, such as a refusal.
    pub(super) other: usize,
    pub(super) tools: Vec<ToolPart<'a>>,
    pub(super) embedding: Option<&'a Value>,
    pub(super) finish_reason: Option<&'a str>,
    /// Whether it is the last of its stream.
    pub(super) is_end: bool,
    pub(super) input_tokens: Option<u32>,
    /// Anthropic counts the input tokens of its cache apart.
    pub(super) cached_tokens: u32,
    pub(super) output_tokens: Option<u32>,
    pub(super) reasoning_tokens: Option<u32>,
    pub(super) error: Option<String>,
}

/// The error message in a response or a chunk.
pub(super) fn error_of(json: &Value) -> Option<String> {
    let error = json.get("error").filter(|error| !error.is_null());
    let error =
        error.or_else(|| (json["object"] == "error" || json["type"] == "error").then_some(json))?;
    Some(
        error["message"]
            .as_str()
            .or(error.as_str())
            .map_or_else(|| error.to_string(), str::to_owned),
    )
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

impl<'a> Chunk<'a> {
    pub(super) fn of(json: &'a Value) -> Self {
        let mut chunk = Self { error: error_of(json), ..Self::default() };
        chunk.read_usage(&json["usage"]);
        let delta = &json["delta"];
        match text(&json["type"]) {
            // Anthropic's messages.
            "message" => {
                items(&json["content"]).iter().for_each(|block| chunk.read_block(block));
                chunk.finish_reason = json["stop_reason"].as_str();
            }
            "message_start" => {
                chunk.read_usage(&json["message"]["usage"]);
                chunk.output_tokens = None;
            }
            "content_block_start" => chunk.read_block(&json["content_block"]),
            "content_block_delta" => chunk.read_block(delta),
            "message_delta" => chunk.finish_reason = delta["stop_reason"].as_str(),
            "message_stop" => chunk.is_end = true,
            // OpenAI's responses. A summary of the reasoning is not its tokens.
            "response.output_text.delta" => chunk.text.push_str(text(delta)),
            "response.reasoning_text.delta" => chunk.reasoning = text(delta).len(),
            "response.refusal.delta" => chunk.other = text(delta).len(),
            "response.function_call_arguments.delta" | "response.custom_tool_call_input.delta" => {
                chunk.continue_tool(text(delta))
            }
            "response.output_item.added"
                if matches!(text(&json["item"]["type"]), "function_call" | "custom_tool_call") =>
            {
                chunk.read_block(&json["item"])
            }
            "response.completed" | "response.incomplete" | "response.failed" => {
                chunk.read_response(&json["response"]);
                chunk.is_end = true;
            }
            _ if json["object"] == "response" => {
                chunk.read_response(json);
                for item in items(&json["output"]) {
                    [item]
                        .into_iter()
                        .chain(items(&item["content"]))
                        .for_each(|it| chunk.read_block(it));
                }
            }
            _ => {
                items(&json["choices"]).iter().for_each(|choice| chunk.read_choice(choice));
                chunk.embedding = json["data"][0].get("embedding");
            }
        }
        chunk.finish_reason = chunk.finish_reason.filter(|reason| !reason.is_empty());
        chunk
    }

    /// The size of its output.
    pub(super) fn bytes(&self) -> usize {
        let tools = self.tools.iter().map(|it| it.name.len() + it.arguments.len());
        // Servers write `null` for a number that has overflowed.
        let embedding = self.embedding.filter(|it| items(it).iter().all(Value::is_number));
        let embedding = embedding.map_or(0, |it| items(it).len() + text(it).len());
        self.text.len() + self.reasoning + self.other + tools.sum::<usize>() + embedding
    }

    fn read_usage(&mut self, usage: &Value) {
        let number = |value: &Value| u32::try_from(value.as_u64()?).ok();
        let any = |names: [&str; 2]| names.into_iter().find_map(|name| number(&usage[name]));
        self.input_tokens = any(["prompt_tokens", "input_tokens"]);
        let cached = ["cache_read_input_tokens", "cache_creation_input_tokens"];
        // Proxies add these fields to `prompt_tokens`, which includes them.
        let cached = cached.into_iter().filter(|_| usage.get("prompt_tokens").is_none());
        self.cached_tokens =
            cached.filter_map(|name| number(&usage[name])).fold(0, u32::saturating_add);
        self.output_tokens = any(["completion_tokens", "output_tokens"]);
        let details = ["completion_tokens_details", "output_tokens_details"];
        self.reasoning_tokens =
            details.into_iter().find_map(|name| number(&usage[name]["reasoning_tokens"]));
    }

    fn read_response(&mut self, response: &'a Value) {
        self.read_usage(&response["usage"]);
        self.error = error_of(response).or_else(|| {
            (response["status"] == "failed").then(|| "the response has failed".to_owned())
        });
        self.finish_reason =
            response["incomplete_details"]["reason"].as_str().or(response["status"].as_str());
    }

    fn read_block(&mut self, block: &'a Value) {
        match text(&block["type"]) {
            "text" | "text_delta" | "output_text" => self.text.push_str(text(&block["text"])),
            "thinking" | "thinking_delta" => self.reasoning += text(&block["thinking"]).len(),
            "reasoning_text" => self.reasoning += text(&block["text"]).len(),
            "refusal" => self.other += text(&block["refusal"]).len(),
            "input_json_delta" => self.continue_tool(text(&block["partial_json"])),
            "tool_use" | "server_tool_use" | "function_call" | "custom_tool_call" => {
                // A stream begins with empty input.
                let input = block["input"].as_object().filter(|input| !input.is_empty());
                let arguments = input.map_or_else(
                    || block["arguments"].as_str().unwrap_or(text(&block["input"])).to_owned(),
                    |_| block["input"].to_string(),
                );
                self.tools.push(ToolPart {
                    is_new: true,
                    index: None,
                    name: text(&block["name"]),
                    arguments,
                });
            }
            _ => {}
        }
    }

    fn continue_tool(&mut self, arguments: &str) {
        self.tools.push(ToolPart { arguments: arguments.to_owned(), ..ToolPart::default() });
    }

    fn read_choice(&mut self, choice: &'a Value) {
        let part = choice.get("delta").or_else(|| choice.get("message")).unwrap_or(choice);
        match &part["content"] {
            Value::Array(blocks) => blocks.iter().for_each(|block| self.read_block(block)),
            content => self.text.push_str(content.as_str().unwrap_or(text(&part["text"]))),
        }
        self.reasoning +=
            text(&part["reasoning_content"]).len().max(text(&part["reasoning"]).len());
        self.other += text(&part["refusal"]).len();
        let calls = items(&part["tool_calls"])
            .iter()
            .map(|call| (call["index"].as_u64(), &call["function"]));
        for (index, function) in calls
            .chain(part.get("function_call").filter(|it| it.is_object()).map(|it| (Some(0), it)))
        {
            let (name, arguments) =
                (text(&function["name"]), text(&function["arguments"]).to_owned());
            self.tools.push(ToolPart {
                is_new: index.is_none() && !name.is_empty(),
                index,
                name,
                arguments,
            });
        }
        self.finish_reason = choice["finish_reason"].as_str().or(self.finish_reason);
    }
}
