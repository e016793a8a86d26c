//! The `llm` step, which calls language models through the APIs of OpenAI and Anthropic.
//!
//! [`Call`] builds the HTTP request. The response is parsed into [`chunk`]s that look the same for
//! all APIs, and a [`Reply`] collects them and computes the metrics.

mod api;
mod call;
mod chunk;
mod content;
mod limits;
mod metrics;
mod pace;
mod prompt;
mod reply;
mod size;
mod usage;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Instant;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::spec::Kind::{Bool, Choice, Json, Map as Pairs, Template};
use hyperscale_protocol::spec::{Kind, Section, Spec, key, sub};
use hyperscale_protocol::sse::Events;
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{
    Answer, Files, InterruptPolicy, KEPT_BYTES_MAX, Keep, Keys, PrepareError, Protocol, Shared,
    VuContext, whole_body,
};
use serde_json::Value;

use crate::http::connection_set::ConnectionSet;
use crate::http::jar::Jar;
use crate::http::session::{HttpClient, Session, outcome_of};
use crate::identity::{IDENTITIES_MAX, Identity};
use crate::llm::call::Call;
use crate::llm::chunk::error_of;
use crate::llm::metrics::{METRICS, Metric};
use crate::llm::reply::Reply;

/// The number of bytes that are kept from the start of a stream, to show with an error.
const SHOWN_STREAM_BYTES: usize = 4 << 10;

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
          `llm_per_token` is 950 ms / 19 = 50 ms.\n\n\
          **Hidden reasoning** is left out of `llm_per_token` and `llm_speed`, and so is reasoning \
          that the server only summarizes. If the server reports more tokens than it can have \
          streamed, and does not say how many are reasoning, both values are unknown. A threshold \
          that unknown values could fail is inconclusive. This includes a threshold on `llm_good`, \
          unless the chunks prove that the `per_token` limit was met.\n\n\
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

impl Protocol for Llm {
    const SPEC: Spec = Spec {
        key: key("llm", sub("llm"), "", "Send a prompt to a language model"),
        title: Some("model"),
        section: &SECTION,
        example: include_str!("../../../../examples/llm.yaml"),
        metrics: METRICS,
        ..Spec::DEFAULT
    };
    type Core = ();
    type Session = LlmSession;
    type Call = Call;

    fn core(_shared: &Shared) {}

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        Call::read(&Keys(keys))
    }

    fn session(_core: &Rc<()>) -> LlmSession {
        LlmSession::default()
    }

    async fn call(
        session: &mut LlmSession,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        // Generating a long prompt takes time, which must not count as latency.
        let build_start = clock::now();
        let request = call.request().map_err(protocol_violation)?;
        let start = clock::now();
        answer.trace.exclude(start - build_start);

        // A stream is parsed as it arrives. Any other response must be kept whole to be parsed.
        let reply = track_reply(call, start, answer);
        let original_keep = answer.keep;
        answer.keep = Keep::All(if call.is_stream { SHOWN_STREAM_BYTES } else { KEPT_BYTES_MAX });

        let session = session.http_for(&call.identity);
        // This protocol has its own cookies, but shares the VU's connections and bandwidth limit.
        session.own_connections = Rc::clone(ConnectionSet::of(vu)?);
        session.network.link.clone_from(&vu.network.link);
        // For a stream, this feeds the event parser that `track_reply` has put in `answer`.
        let response = session.send_with_parser(HttpClient::of(vu)?, &request, answer).await?;
        let end = answer.trace.arrived_at.get().unwrap_or_else(clock::now);
        // `finish_reply` needs the step's own setting to decide whether to build JSON for checks.
        answer.keep = original_keep;

        if !(200..300).contains(&response.status) {
            return Ok(report_error_status(response.status, answer));
        }
        finish_reply(&mut reply.borrow_mut(), call, end, answer)?;
        Ok(Outcome::Ok)
    }
}

/// The connections and cookies of one VU.
#[derive(Default)]
pub(crate) struct LlmSession {
    http: Session,
    /// Least recently used first.
    jars: Vec<(Identity, Jar)>,
}

impl LlmSession {
    /// Returns the connections, with the cookies that servers have set for this identity.
    fn http_for(&mut self, identity: &Identity) -> &mut Session {
        let (identity, jar) = match self.jars.iter().position(|(known, _)| known == identity) {
            Some(index) => self.jars.remove(index),
            None => (identity.clone(), Jar::default()),
        };
        if self.jars.len() == IDENTITIES_MAX {
            self.jars.remove(0);
        }

        self.http.cookies = jar.clone();
        self.jars.push((identity, jar));
        &mut self.http
    }
}

/// Creates the reply, and attaches it to `answer`, so that the metrics are right even if the
/// request fails or is interrupted.
fn track_reply(call: &Call, start: Instant, answer: &mut Answer<'_>) -> Rc<RefCell<Reply>> {
    let reply = Rc::new(RefCell::new(Reply::new(start, answer.needs_body())));

    // The request counts as bad until a complete reply replaces these samples.
    answer.values = vec![Metric::Goodput.sample(0.0), Metric::Good.sample(0.0)];

    // If the end of the test interrupts the request, the samples count only if it is already late.
    let limits = call.limits;
    let unfinished = Rc::clone(&reply);
    let is_late = Box::new(move |now| unfinished.borrow().is_late(now, limits));
    answer.trace.rare().interrupt_policy.replace(Some(InterruptPolicy(is_late)));

    answer.kept.events = call.is_stream.then(|| {
        let events = Events::with_listener(Rc::<RefCell<Reply>>::clone(&reply));
        Rc::new(RefCell::new(events))
    });
    reply
}

/// Records the server's error message for a status other than 2xx, and returns the outcome.
fn report_error_status(status: u16, answer: &mut Answer<'_>) -> Outcome {
    let body = serde_json::from_slice(&answer.kept.body).unwrap_or_default();
    answer.reason = error_of(&body).unwrap_or_else(|| format!("status {status}"));

    match outcome_of(status) {
        // Plain HTTP accepts a 3xx status, but here it means that there is no reply.
        Outcome::Ok => Outcome::HttpOther,
        outcome => outcome,
    }
}

/// Validates a reply, records its metrics, and replaces the body with the JSON that checks read.
fn finish_reply(
    reply: &mut Reply,
    call: &Call,
    end: Instant,
    answer: &mut Answer<'_>,
) -> Result<(), Failure> {
    if !call.is_stream {
        reply.read_whole(&whole_body(answer.kept).map_err(protocol_violation)?);
    }

    answer.values = reply.finish(end, call.needs_usage, call.limits)?;
    // These samples include the stream's timings, which the event parser would add a second time.
    answer.kept.events = None;

    if answer.needs_body() {
        answer.kept.body = reply.to_json().into_bytes();
        answer.kept.size = answer.kept.body.len() as u64;
    }
    Ok(())
}
