//! Assembles a model's output from its chunks, for checks and captures.

use serde_json::{Value, json};

use crate::llm::chunk::{Chunk, ToolPart};

#[derive(Debug, Default)]
pub(super) struct Content {
    pub(super) text: String,
    pub(super) tool_calls: Vec<ToolCall>,
    pub(super) embedding: Option<Value>,
}

#[derive(Debug, Default)]
pub(super) struct ToolCall {
    /// The index by which later chunks refer to this call, if the API uses one.
    index: Option<u64>,
    name: String,
    /// The concatenated pieces, which usually form a JSON object.
    arguments: String,
}

impl Content {
    pub(super) fn add(&mut self, chunk: &Chunk<'_>) {
        self.text.push_str(&chunk.text);
        if let Some(embedding) = chunk.embedding {
            self.embedding = Some(embedding.clone());
        }

        for part in &chunk.tools {
            let call = self.tool_call_for(part);
            // A name may arrive in pieces, or be repeated in full in every chunk.
            if call.name != part.name {
                call.name.push_str(part.name);
            }
            call.arguments.push_str(&part.arguments);
        }
    }

    /// Returns the call that `part` continues, or else a new call. A part without an index
    /// continues the latest call.
    fn tool_call_for(&mut self, part: &ToolPart<'_>) -> &mut ToolCall {
        let is_continued = |call: &ToolCall| part.index.is_none() || call.index == part.index;
        if !part.is_new
            && let Some(position) = self.tool_calls.iter().rposition(is_continued)
        {
            return &mut self.tool_calls[position];
        }

        self.tool_calls.push_mut(ToolCall { index: part.index, ..ToolCall::default() })
    }
}

impl ToolCall {
    /// Arguments that are not valid JSON appear as a string, so that checks can still examine them.
    pub(super) fn to_json(&self) -> Value {
        let text = if self.arguments.is_empty() { "{}" } else { &self.arguments };
        let arguments = serde_json::from_str(text).unwrap_or_else(|_invalid| Value::from(text));
        json!({ "name": self.name, "arguments": arguments })
    }
}
