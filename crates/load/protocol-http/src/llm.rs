//! Language models behind the APIs of OpenAI and Anthropic.

mod chunk;
mod metrics;
mod prompt;
mod reply;

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::spec::Kind::{Bool, Choice, Json, Map as Pairs, Template};
use hyperscale_protocol::spec::{Kind, Section, Spec, key, sub};
use hyperscale_protocol::sse::{CONTENT_TYPE as EVENT_STREAM, Events};
use hyperscale_protocol::wire::broken;
use hyperscale_protocol::{
    Answer, AtCut, Files, KEPT_BYTES_MAX, Keep, Keys, PrepareError, Protocol, Shared, VuContext,
    whole_body,
};
use serde_json::{Map, Value, json};
use url::Url;

use crate::http::request::{Address, PlainRequest, PreparedRequest};
use crate::http::session::{Http, Session, outcome_of};
use crate::llm::chunk::error_of;
use crate::llm::metrics::{METRICS, Metric};
use crate::llm::reply::{Limits, Reply};

pub(crate) struct Llm;

static SECTION: Section = Section {
    name: "llm",
    heading: "Language models",
    anchor: "language-models",
    doc: "The `llm` step sends a prompt to an API that is compatible with OpenAI or Anthropic. \
          For an introduction, see [Language models](../../protocols/llm.md). The connection \
          settings in `defaults.http` apply, but default headers do not.\n\n\
          Checks and captures read a JSON object with the fields `text`, `finish_reason`, \
          `input_tokens`, `output_tokens`, `tool_calls`, and `embedding`. Each tool call has a \
          `name` and `arguments`. The step fails if the stream ends early or contains an \
          error.\n\n\
          **Token counts** come from the server's `usage` field, so the input includes the \
          tokens of the chat template. Reasoning and tool calls count as output. A chunk that \
          contains only a role does not. With `retry`, each attempt counts separately in the \
          `llm_` metrics.\n\n\
          **The time per token** covers the tokens after the first chunk. Suppose that the \
          first of 20 tokens arrives after 300 ms, and the response ends after 1,250 ms. Then \
          `llm_per_token` is 950 ms / 19 = 50 ms. Reasoning tokens that the server does not \
          stream are left out.\n\n\
          A response has no time per token if its first chunk contains a large part of the \
          output, or begins a tool call. The `per_token` limit then applies to the longest time \
          that the tokens could have taken. If a response begins with a tool call, the \
          `first_token` limit applies to `llm_first_tool_call`.\n\n\
          **A good response** is complete, has output, and meets all limits in `goodput`. \
          Checks do not affect this rating. A response that a content filter truncated is bad. \
          If the end of the test interrupts a request, the request is bad if it has already \
          exceeded a limit, and is otherwise ignored.",
    required: &["url", "model"],
    keys: &[
        key(
            "url",
            Kind::Url("http"),
            "",
            "Send the request to this endpoint. `/v1` is short for `/v1/chat/completions`",
        ),
        key(
            "api",
            Choice(&["chat", "completions", "responses", "messages", "embeddings"]),
            "the end of `url`, or `chat`",
            "Use the request format of this API. `messages` is Anthropic's API, and requires \
             `max_tokens`",
        ),
        key("model", Template, "", "Request the model with this name"),
        key(
            "api_key",
            Template,
            "",
            "Send this API key as a bearer token. For the `messages` API, the key is sent in \
             the `x-api-key` header",
        ),
        key("prompt", Template, "", "Send this text as the user message"),
        key(
            "prompt_tokens",
            Template,
            "",
            "Begin the user message with this number of random words. Each word is one token in \
             common vocabularies. The words differ in every request and run, so they miss the \
             server's prefix cache",
        ),
        key("system", Template, "", "Send this text as the system message"),
        key(
            "messages",
            Json,
            "",
            "Send these earlier messages of the conversation, each with a `role` and `content`",
        ),
        key(
            "max_tokens",
            Template,
            "",
            "Limit the output to this number of tokens. For a chat with one of OpenAI's \
             reasoning models, write `extra: { max_completion_tokens: 100 }` instead",
        ),
        key(
            "ignore_eos",
            Bool,
            "`false`",
            "Ask for exactly `max_tokens` tokens, which vLLM, SGLang, and llama.cpp support. A \
             shorter response fails the step, unless `usage` is `false`",
        ),
        key(
            "extra",
            Json,
            "",
            "Add these fields to the request body, such as `{ temperature: 0 }`",
        ),
        key("headers", Pairs(&Template), "", "Add these headers to the request"),
        key(
            "stream",
            Bool,
            "`true`",
            "Stream the response. Without streaming, Hyperscale cannot measure when tokens \
             arrive",
        ),
        key(
            "usage",
            Bool,
            "`true`",
            "Require the server to report token counts. With `false`, each chunk counts as one \
             token",
        ),
        key(
            "goodput",
            Pairs(&Kind::Duration),
            "",
            "Set the time limits that a good response must meet. You can limit `first_token`, \
             `per_token`, and `latency`",
        ),
    ],
};

/// More than the context of any model.
const PROMPT_TOKENS_MAX: u32 = 4_000_000;

pub(crate) struct Call {
    address: Address,
    api: Api,
    headers: Vec<(String, String)>,
    /// The request without the user's message.
    fields: Map<String, Value>,
    prompt: Option<String>,
    prompt_tokens: u32,
    is_stream: bool,
    needs_usage: bool,
    limits: Limits,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Api {
    Chat,
    Completions,
    Responses,
    Messages,
    Embeddings,
}

impl Api {
    /// With the end of the path of each.
    const ALL: [(Self, &str); 5] = [
        (Self::Chat, "/chat/completions"),
        (Self::Completions, "/completions"),
        (Self::Responses, "/responses"),
        (Self::Messages, "/messages"),
        (Self::Embeddings, "/embeddings"),
    ];

    /// The field with the messages or the prompt.
    const fn input(self) -> &'static str {
        match self {
            Self::Chat | Self::Messages => "messages",
            Self::Completions => "prompt",
            Self::Responses | Self::Embeddings => "input",
        }
    }

    const fn has_messages(self) -> bool {
        matches!(self, Self::Chat | Self::Responses | Self::Messages)
    }
}

fn endpoint(keys: &Keys<'_>) -> Result<(Address, Api), String> {
    let text = keys.text("url").unwrap_or_default();
    let mut url = Url::parse(&text).map_err(|error| format!("invalid `url`: {error}"))?;
    let (path, named) = (url.path().trim_end_matches('/').to_owned(), keys.text("api"));
    let found = Api::ALL.into_iter().find(|(_, end)| match &named {
        Some(name) => end.split('/').nth(1) == Some(name),
        None => path.ends_with(end),
    });
    let (api, end) = found.unwrap_or(Api::ALL[0]);
    if path.is_empty() || path.ends_with("/v1") {
        url.set_path(&format!("{}/v1{end}", path.trim_end_matches("/v1")));
    }
    Ok((Address::parse(url.as_str()).map_err(|error| error.to_string())?, api))
}

impl Call {
    fn request(&self) -> Result<PreparedRequest, String> {
        let mut fields = self.fields.clone();
        if self.prompt.is_some() || self.prompt_tokens > 0 {
            let text = prompt::with_words(self.prompt_tokens, self.prompt.as_deref());
            match fields.get_mut(self.api.input()).and_then(Value::as_array_mut) {
                Some(messages) => messages.push(json!({ "role": "user", "content": text })),
                None => drop(fields.insert(self.api.input().to_owned(), text.into())),
            }
        }
        let mut request = self.with_body(Value::Object(fields).to_string().into_bytes())?;
        // Servers close a connection after a stream without notice, often while the next request is
        // in transit.
        request.is_repeatable = true;
        Ok(request)
    }

    fn with_body(&self, body: Vec<u8>) -> Result<PreparedRequest, String> {
        let plain = PlainRequest {
            method: "POST",
            headers: self.headers.clone(),
            body,
            is_digest: false,
            replaced_cookies: Vec::new(),
            uses_go_cookies: false,
        };
        PreparedRequest::plain(&self.address, plain).map_err(|error| error.to_string())
    }
}

impl Protocol for Llm {
    const SPEC: Spec = Spec {
        key: key("llm", sub("llm"), "", "Send a prompt to a language model"),
        title: Some("model"),
        section: &SECTION,
        example: include_str!("../../../../examples/llm.yaml"),
        metrics: METRICS,
        ..Spec::USUAL
    };
    type Core = ();
    type Session = Session;
    type Call = Call;

    fn core(_shared: &Shared) {}

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        let named = Keys(keys);
        let (address, api) = endpoint(&named)?;
        let (is_chat, is_embedding) = (api.has_messages(), api == Api::Embeddings);
        let [is_stream, needs_usage] =
            ["stream", "usage"].map(|name| named.is_on(name) && !is_embedding);
        let (prompt, mut limits) = (named.text("prompt"), Limits::read(keys)?);
        let prompt_tokens = named.number("prompt_tokens")?.unwrap_or(0);
        let mut system = named.text("system");
        let first = system.take_if(|_| api != Api::Messages);
        let mut messages =
            Vec::from_iter(first.map(|text| json!({ "role": "system", "content": text })));
        match &keys["messages"] {
            Value::Array(given) => messages.extend(given.iter().cloned()),
            Value::Null if prompt.is_some() || prompt_tokens > 0 => {}
            _ => return Err("give `prompt`, `prompt_tokens`, or a list of `messages`".into()),
        }
        if prompt_tokens > PROMPT_TOKENS_MAX {
            return Err(format!("`prompt_tokens` can be up to {PROMPT_TOKENS_MAX}").into());
        }
        if !is_chat && !messages.is_empty() {
            return Err("`system` and `messages` need an endpoint for chat".into());
        }
        if !is_stream
            && (!needs_usage && !is_embedding || limits.first_token.or(limits.per_token).is_some())
        {
            return Err("`usage: false`, `first_token`, and `per_token` need a stream".into());
        }
        let fields = [
            ("model", named.text("model").map(Value::from)),
            ("system", system.map(Value::from)),
            (api.input(), is_chat.then(|| messages.into())),
            ("stream", (!is_embedding).then(|| is_stream.into())),
            (
                "stream_options",
                (is_stream && needs_usage && matches!(api, Api::Chat | Api::Completions))
                    .then(|| json!({ "include_usage": true })),
            ),
            (
                if api == Api::Responses { "max_output_tokens" } else { "max_tokens" },
                named.number::<u32>("max_tokens")?.map(Value::from),
            ),
            ("ignore_eos", named.is_set("ignore_eos").then(|| true.into())),
        ];
        let mut fields: Map<_, _> =
            fields.into_iter().filter_map(|(name, it)| Some((name.to_owned(), it?))).collect();
        match &keys["extra"] {
            Value::Null => {}
            Value::Object(extra)
                if !["stream", "messages", "prompt", api.input()]
                    .iter()
                    .any(|it| extra.contains_key(*it)) =>
            {
                fields.extend(extra.clone());
            }
            _ => {
                return Err(
                    "`extra` takes fields other than `stream`, `messages`, `input`, and `prompt`"
                        .into(),
                );
            }
        }
        if fields.get("n").is_some_and(|count| *count != 1) {
            return Err("`n` must be 1: the tokens of several choices have no common pace".into());
        }
        // `extra` can have replaced the keys.
        let asked = ["max_completion_tokens", "max_output_tokens", "max_tokens"].into_iter();
        let asked = { asked }.find_map(|name| fields.get(name)?.as_u64());
        limits.tokens_max = asked.map(|count| count.try_into().unwrap_or(u32::MAX));
        limits.is_embedding = is_embedding;
        if api == Api::Messages && asked.is_none() {
            return Err("the API `messages` needs `max_tokens`".into());
        }
        if needs_usage && fields.get("ignore_eos") == Some(&Value::Bool(true)) {
            limits.tokens_min = limits.tokens_max.unwrap_or(0);
        }
        let (key, is_anthropic) = (named.text("api_key"), api == Api::Messages);
        let mut headers: Vec<_> =
            named.pairs("headers").map(|(name, value)| (name.to_lowercase(), value)).collect();
        for (name, value) in [
            ("content-type", Some("application/json".to_owned())),
            ("accept", is_stream.then(|| EVENT_STREAM.to_owned())),
            ("user-agent", Some(concat!("hyperscale/", env!("CARGO_PKG_VERSION")).to_owned())),
            (
                "authorization",
                key.as_ref().filter(|_| !is_anthropic).map(|key| format!("Bearer {key}")),
            ),
            ("x-api-key", key.clone().filter(|_| is_anthropic)),
            ("anthropic-version", is_anthropic.then(|| "2023-06-01".to_owned())),
        ] {
            let is_given = headers.iter().any(|(given, _)| given == name);
            headers.extend(value.filter(|_| !is_given).map(|value| (name.to_owned(), value)));
        }
        let call = Call {
            address,
            api,
            headers,
            fields,
            prompt,
            prompt_tokens,
            is_stream,
            needs_usage,
            limits,
        };
        call.with_body(Vec::new())?;
        Ok(call)
    }

    fn session(_core: &Rc<()>) -> Session {
        Session::default()
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let asked = clock::now();
        let request = call.request().map_err(broken)?;
        let start = clock::now();
        answer.own_time = start - asked;
        // A request that fails counts as not good, and so does one that is cut beyond a limit.
        answer.values = vec![(Metric::Goodput as usize, 0.0), (Metric::Good as usize, 0.0)];
        let (keep, reply) = (answer.keep, Rc::new(RefCell::new(Reply::new(start, answer.looks()))));
        let (limits, unfinished) = (call.limits, Rc::clone(&reply));
        let is_late = Box::new(move |now| unfinished.borrow().is_late(now, limits));
        answer.trace.rare().at_cut.replace(Some(AtCut(is_late)));
        let events =
            call.is_stream.then(|| Events::with_listener(Rc::<RefCell<Reply>>::clone(&reply)));
        answer.kept.events = events.map(|events| Rc::new(RefCell::new(events)));
        answer.keep = Keep::All(if call.is_stream { reply::SHOWN_BYTES } else { KEPT_BYTES_MAX });
        session.drop_broken();
        session.network.link.clone_from(&vu.network.link);
        let response = session.send_as_set(Http::of(vu)?, &request, answer).await?;
        let end = clock::now();
        answer.keep = keep;
        if !(200..300).contains(&response.status) {
            let error_json = serde_json::from_slice(&answer.kept.body).unwrap_or_default();
            answer.reason =
                error_of(&error_json).unwrap_or_else(|| format!("status {}", response.status));
            let outcome = outcome_of(response.status);
            return Ok(if outcome == Outcome::Ok { Outcome::HttpOther } else { outcome });
        }
        let mut reply = reply.borrow_mut();
        if !call.is_stream {
            reply.read_whole(&whole_body(answer.kept).map_err(|error| broken(error.to_string()))?);
        }
        answer.values = reply.finish(end, call.needs_usage, call.limits)?;
        answer.kept.events = None;
        if answer.looks() {
            answer.kept.body = reply.to_json().into_bytes();
            answer.kept.size = answer.kept.body.len() as u64;
        }
        Ok(Outcome::Ok)
    }
}
