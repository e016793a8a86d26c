//! Reads the keys of an `llm` step, and builds its HTTP requests.

use hyperscale_protocol::sse::CONTENT_TYPE as EVENT_STREAM;
use hyperscale_protocol::{Keys, PrepareError};
use serde_json::{Map, Value, json};
use url::Url;

use crate::http::request::{Address, PlainRequest, PreparedRequest};
use crate::identity::Identity;
use crate::llm::api::Api;
use crate::llm::limits::Limits;
use crate::llm::prompt;
use crate::request_error::RequestError;

/// More than the context of any model.
const PROMPT_TOKENS_MAX: u32 = 4_000_000;

const ANTHROPIC_VERSION: &str = "2023-06-01";

/// A validated step.
pub(crate) struct Call {
    address: Address,
    api: Api,
    pub(super) identity: Identity,
    headers: Vec<(String, String)>,
    /// The request body without the user's message, which can differ in every request.
    fields: Map<String, Value>,
    prompt: Option<String>,
    /// The number of random words that precede `prompt`.
    prompt_tokens: u32,
    pub(super) is_stream: bool,
    /// Whether the server must report token counts. Otherwise, chunks can count as tokens.
    pub(super) needs_usage: bool,
    pub(super) limits: Limits,
}

/// A mistake in the keys of a step.
#[derive(Debug, thiserror::Error)]
enum LlmStepError {
    #[error("give `prompt`, `prompt_tokens`, or a list of `messages`")]
    MissingInput,
    #[error("`system` and `messages` need an endpoint for chat")]
    NeedsChat,
    #[error("`usage: false`, `first_token`, and `per_token` need a stream")]
    NeedsStream,
    #[error("`extra` takes fields other than `stream`, `messages`, `input`, and `prompt`")]
    InvalidExtra,
    #[error("`n` must be 1: the time per token cannot be measured for several choices")]
    SeveralChoices,
    #[error("the API `messages` needs `max_tokens`")]
    MissingMaxTokens,
}

impl From<LlmStepError> for PrepareError {
    fn from(error: LlmStepError) -> Self {
        Self::protocol(error)
    }
}

impl Call {
    /// Validates a step, and builds the parts of the request that all of its calls share. `keys`
    /// are the step's options, with their placeholders already filled in.
    pub(super) fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let (address, api) = read_endpoint(keys)?;

        // An embedding arrives in one piece, and has no output tokens to count.
        let is_embedding = api == Api::Embeddings;
        let mut call = Self {
            address,
            api,
            identity: Identity::of(keys),
            headers: keys
                .pairs("headers")
                .map(|(name, value)| (name.to_lowercase(), value))
                .collect(),
            fields: Map::new(),
            is_stream: keys.flag_or_true("stream") && !is_embedding,
            needs_usage: keys.flag_or_true("usage") && !is_embedding,
            // `Limits::read` takes the time limits for a good reply from the key `goodput`.
            limits: Limits { is_embedding, ..Limits::read(keys)? },
            prompt: keys.text("prompt"),
            prompt_tokens: keys.number("prompt_tokens")?.unwrap_or(0),
        };

        if let Some(model) = keys.text("model") {
            call.set_field("model", model.into());
        }
        call.add_messages(keys)?;
        call.add_stream_fields()?;
        call.add_length_fields(keys)?;
        call.add_extra_fields(&keys.0["extra"])?;
        call.derive_token_limits()?;
        call.add_default_headers(keys.text("api_key"));

        // Building a request reveals an invalid header before the step runs.
        call.request_with_body(Vec::new())?;
        Ok(call)
    }

    /// Builds a request, with new random words in the prompt.
    pub(super) fn request(&self) -> Result<PreparedRequest, RequestError> {
        let mut fields = self.fields.clone();
        if self.has_prompt() {
            let text = prompt::with_words(self.prompt_tokens, self.prompt.as_deref());
            let input_field = self.api.input_field();
            if let Some(Value::Array(messages)) = fields.get_mut(input_field) {
                messages.push(json!({ "role": "user", "content": text }));
            } else {
                fields.insert(input_field.to_owned(), text.into());
            }
        }

        let mut request = self.request_with_body(Value::Object(fields).to_string().into_bytes())?;
        // Servers close a connection after a stream without notice, often while the next request is
        // in transit. That request may be resent although it is a POST.
        request.is_repeatable = true;
        Ok(request)
    }

    fn request_with_body(&self, body: Vec<u8>) -> Result<PreparedRequest, RequestError> {
        let plain = PlainRequest {
            method: "POST",
            headers: self.headers.clone(),
            body,
            url_auth: crate::http::auth::UrlAuth::Basic,
            replaced_cookies: Vec::new(),
            imitates_go: false,
        };
        PreparedRequest::plain(&self.address, plain)
    }

    const fn has_prompt(&self) -> bool {
        self.prompt.is_some() || self.prompt_tokens > 0
    }

    fn set_field(&mut self, name: &str, value: Value) {
        self.fields.insert(name.to_owned(), value);
    }

    /// Validates the input, and adds what precedes the prompt: the system message and the history.
    fn add_messages(&mut self, keys: &Keys<'_>) -> Result<(), PrepareError> {
        let mut messages = Vec::new();
        match keys.text("system") {
            // Anthropic's API has a separate field for the system message.
            Some(text) if self.api == Api::Messages => self.set_field("system", text.into()),
            Some(text) => messages = vec![json!({ "role": "system", "content": text })],
            None => {}
        }

        match &keys.0["messages"] {
            Value::Array(history) => messages.extend(history.iter().cloned()),
            Value::Null if self.has_prompt() => {}
            _ => return Err(LlmStepError::MissingInput.into()),
        }
        if self.prompt_tokens > PROMPT_TOKENS_MAX {
            return Err(PrepareError::too_large("prompt_tokens", PROMPT_TOKENS_MAX.into()));
        }

        if self.api.has_messages() {
            self.set_field(self.api.input_field(), messages.into());
        } else if !messages.is_empty() {
            return Err(LlmStepError::NeedsChat.into());
        }
        Ok(())
    }

    fn add_stream_fields(&mut self) -> Result<(), LlmStepError> {
        let counts_chunks = !self.needs_usage && self.api != Api::Embeddings;
        let times_tokens = self.limits.first_token.is_some() || self.limits.per_token.is_some();
        if !self.is_stream && (counts_chunks || times_tokens) {
            return Err(LlmStepError::NeedsStream);
        }

        if self.api != Api::Embeddings {
            self.set_field("stream", self.is_stream.into());
        }
        // These two APIs report the token counts of a stream only on request.
        if self.is_stream && self.needs_usage && matches!(self.api, Api::Chat | Api::Completions) {
            self.set_field("stream_options", json!({ "include_usage": true }));
        }
        Ok(())
    }

    fn add_length_fields(&mut self, keys: &Keys<'_>) -> Result<(), PrepareError> {
        if let Some(max_tokens) = keys.number::<u32>("max_tokens")? {
            self.set_field(self.api.max_tokens_field(), max_tokens.into());
        }
        if keys.flag_or_false("ignore_eos") {
            self.set_field("ignore_eos", true.into());
        }
        Ok(())
    }

    /// Adds the user's own fields, which can override any field except the input and `stream`.
    fn add_extra_fields(&mut self, extra: &Value) -> Result<(), LlmStepError> {
        let extra = match extra {
            Value::Null => return Ok(()),
            Value::Object(extra) => extra,
            _ => return Err(LlmStepError::InvalidExtra),
        };

        let reserved = ["stream", "messages", "prompt", self.api.input_field()];
        if reserved.iter().any(|name| extra.contains_key(*name)) {
            return Err(LlmStepError::InvalidExtra);
        }
        if extra.get("n").is_some_and(|choices| *choices != 1) {
            return Err(LlmStepError::SeveralChoices);
        }

        self.fields.extend(extra.clone());
        Ok(())
    }

    /// Determines how long the reply should be. This reads the finished body instead of the step's
    /// keys, because `extra` may have overridden them.
    fn derive_token_limits(&mut self) -> Result<(), LlmStepError> {
        let max_tokens = ["max_completion_tokens", "max_output_tokens", "max_tokens"]
            .into_iter()
            .find_map(|name| self.fields.get(name)?.as_u64());
        if self.api == Api::Messages && max_tokens.is_none() {
            return Err(LlmStepError::MissingMaxTokens);
        }
        self.limits.tokens_max = max_tokens.map(|count| count.try_into().unwrap_or(u32::MAX));

        // `ignore_eos` asks for exactly the maximum, which only the server's count can confirm.
        if self.needs_usage && self.fields.get("ignore_eos") == Some(&Value::Bool(true)) {
            self.limits.tokens_min = self.limits.tokens_max.unwrap_or(0);
        }
        Ok(())
    }

    fn add_default_headers(&mut self, api_key: Option<String>) {
        self.add_header_if_absent("content-type", "application/json".to_owned());
        if self.is_stream {
            self.add_header_if_absent("accept", EVENT_STREAM.to_owned());
        }
        let user_agent = concat!("hyperscale/", env!("CARGO_PKG_VERSION"));
        self.add_header_if_absent("user-agent", user_agent.to_owned());

        if self.api == Api::Messages {
            if let Some(key) = api_key {
                self.add_header_if_absent("x-api-key", key);
            }
            self.add_header_if_absent("anthropic-version", ANTHROPIC_VERSION.to_owned());
        } else if let Some(key) = api_key {
            self.add_header_if_absent("authorization", format!("Bearer {key}"));
        }
    }

    fn add_header_if_absent(&mut self, name: &str, value: String) {
        if self.headers.iter().all(|(given, _)| given != name) {
            self.headers.push((name.to_owned(), value));
        }
    }
}

/// Determines the API, and appends its path if `url` is only a base URL.
fn read_endpoint(keys: &Keys<'_>) -> Result<(Address, Api), PrepareError> {
    let text = keys.text("url").unwrap_or_default();
    let mut url = Url::parse(&text).map_err(|error| PrepareError::invalid("url", error))?;
    let path = url.path().trim_end_matches('/');

    let api = match keys.text("api") {
        Some(name) => Api::from_name(&name),
        None => Api::from_url_path(path),
    };
    let api = api.unwrap_or(Api::Chat);

    if path.is_empty() || path.ends_with("/v1") {
        let full_path = format!("{}/v1{}", path.trim_end_matches("/v1"), api.path());
        url.set_path(&full_path);
    }
    Ok((Address::parse(url.as_str())?, api))
}
