//! gRPC without generated code: `.proto` files are attached to the test, and messages are converted
//! from JSON. The VUs of a core share their connections.

mod call;
pub(crate) mod channel;
mod client;
mod errors;
mod failure;
mod framing;
mod invoke;
mod json_form;
mod limits;
mod messages;
mod method;
mod reflected;
mod reflection;
pub(crate) mod schema;
mod session;
mod status;
mod stream;
mod unknown_any;

use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::spec::Kind::{Bool, Json, List, Map, OneOf, Template, Text};
use hyperscale_protocol::spec::{AuthSpec, Kind, Section, Spec, key, sub};
use hyperscale_protocol::{
    Answer, CountedAs, Files, Keys, PrepareError, Protocol, Shared, StreamToken, VuContext,
    address_of, listened_connections,
};
use serde_json::{Value, json};
use url::Url;

use crate::grpc::call::{Call, StreamOp};
use crate::grpc::client::Core;
use crate::grpc::failure::describe_failure;
use crate::grpc::invoke::complete_call;
use crate::grpc::reflection::{discover_services, resolve_from_cache, resolve_method};
use crate::grpc::session::Session;
use crate::http::connection_set::ConnectionSet;

// The exponential backoff that gRPC prescribes between connection attempts.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
const RECONNECT_FACTOR: f64 = 1.6;
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(120);

pub(crate) struct Grpc;

static SECTION: Section = Section {
    name: "grpc",
    heading: "gRPC",
    anchor: "grpc",
    doc: "The `grpc` step makes unary and streaming calls over HTTP/2. The step's `auth` is \
          sent as metadata. For an introduction, see [gRPC](../../protocols/grpc.md).\n\n\
          Messages use the JSON format of Protocol Buffers. An `Any` field of an unknown type \
          appears with its `@type`, and with its `value` in base64. Responses may be compressed \
          with gzip or deflate.\n\n\
          Some failures carry no gRPC status, such as a proxy's 503 response or a reset stream. \
          Hyperscale gives them the status that the gRPC specification prescribes.\n\n\
          On an open stream, a step with both `send` and `expect` skips the messages that \
          arrived earlier. If the stream ends with an error, the next step that uses it fails. \
          If no step uses the stream, the error [counts as a failed request](../streams.md) of \
          the step that opened it.",
    required: &[],
    keys: &[
        key(
            "url",
            Kind::Url("http"),
            "",
            "Connect to this server, written as `http://host:port`. Use `https://` for TLS, or \
             `/` for the test's `target`",
        ),
        key("call", Text, "", "Call this method, written as `package.Service/Method`"),
        key(
            "proto",
            OneOf(&[Kind::File, List(&Kind::File)]),
            "",
            "Read the service definition from this `.proto` file. List any imported files after \
             it, and those with the types in `Any` fields. Without `proto`, Hyperscale uses server reflection",
        ),
        key(
            "message",
            Json,
            "an empty message",
            "Send this message. For a client-streaming method, you can give a list of messages",
        ),
        key("metadata", Map(&Template), "", "Send this metadata with the call"),
        key(
            "deadline",
            Kind::Duration,
            "",
            "Tell the server to give up after this time, with status 4. To limit how long the \
             VU waits, use the step's `timeout`",
        ),
        key("open", Bool, "false", "Leave the stream open for later steps"),
        key(
            "keep",
            Bool,
            "false",
            "Keep up to 1,000 messages that `expect` skips, so that later steps can read them. \
             Set this key together with `open`",
        ),
        key("send", Json, "", "Send this message on the open stream"),
        key(
            "expect",
            Template,
            "",
            "Wait for a message on the open stream whose JSON contains this text. An empty \
             string matches any message",
        ),
        key("close", Bool, "", "Stop sending, and wait for the server to end the stream"),
    ],
};

impl Protocol for Grpc {
    const SPEC: Spec = Spec {
        key: key("grpc", sub("grpc"), "", "Call a gRPC method"),
        title: Some("call"),
        section: &SECTION,
        example: include_str!("../../../../examples/grpc.yaml"),
        auth: Some(AuthSpec { url: "url", headers: "metadata", signs: false }),
        schemes: &["grpc", "grpcs"],
        ..Spec::DEFAULT
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core::new(shared)
    }

    fn prepare(keys: &Value, files: &Files) -> Result<Call, PrepareError> {
        Call::read(&Keys(keys), files)
    }

    fn ping(url: &Url) -> Option<Value> {
        let scheme = match url.scheme() {
            "grpc" => "http",
            "grpcs" => "https",
            _ => return None,
        };
        let port = if scheme == "http" { 80 } else { 443 };
        let url = format!("{scheme}://{}", address_of(url, port));
        Some(json!({ "url": url, "call": "grpc.health.v1.Health/Check" }))
    }

    /// A script's stream counts as a single request, which lasts until the stream is closed.
    fn counts(keys: &Value) -> CountedAs {
        if keys.get("discover").is_some() || keys.get("explain").is_some() {
            return CountedAs::Message;
        }

        let stream = keys.get("stream").and_then(Value::as_u64);
        match (Keys(keys).text("call"), stream) {
            (Some(call), Some(stream)) => CountedAs::Opens(stream, call),
            (Some(call), None) => CountedAs::Request(call),
            (None, Some(stream)) if keys.get("close").is_some() => CountedAs::Closes(stream),
            (None, Some(_)) => CountedAs::Message,
            (None, None) if keys.get("dial").is_some() || listened_connections(keys).is_some() => {
                CountedAs::Message
            }
            (None, None) => CountedAs::Request("message".to_owned()),
        }
    }

    fn session(core: &Rc<Core>) -> Session {
        Session::new(core)
    }

    fn reopening_token(session: &Session, call: &Call) -> Option<Rc<StreamToken>> {
        let Call::Stream { id, operation: StreamOp::RoundTrip { .. } } = call else { return None };
        session.reopening_token(*id)
    }

    fn end_setup(session: &mut Session) {
        session.reconnect.end_setup();
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        session.end_iteration();
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        session.client.connections = Rc::clone(ConnectionSet::of(vu)?);

        match call {
            // `Dial` and `AwaitServer` open a new connection, as `connect()` in a script does.
            // A script uses `AwaitServer` if it follows k6's behavior.
            Call::Dial(server) => {
                session.client.disconnect(server);
                session.client.connection(server, answer).await.map(|_| Outcome::Ok)
            }
            Call::AwaitServer(server) => {
                session.client.disconnect(server);

                // A server proves that it speaks HTTP/2 by sending its settings. If it closes the
                // connection first, the VU tries again until the step times out.
                let mut pause = RECONNECT_PAUSE;
                while !session.client.connection(server, answer).await?.wait_for_settings().await {
                    clock::sleep_until(clock::now() + pause).await;
                    pause = pause.mul_f64(RECONNECT_FACTOR).min(RECONNECT_PAUSE_MAX);
                }
                Ok(Outcome::Ok)
            }
            Call::HangUp(server) => {
                session.client.disconnect(server);
                Ok(Outcome::Ok)
            }
            Call::Discover(method) => {
                Box::pin(discover_services(&session.client, method)).await.map(|()| Outcome::Ok)
            }
            Call::Explain { method, details } => {
                // The types are unknown if the call failed because reflection did.
                if let Some(resolved) = Box::pin(resolve_from_cache(&session.client, method)).await
                {
                    let json = describe_failure(&resolved.output, details);
                    answer.keep_message("", json.to_string().as_bytes());
                }
                Ok(Outcome::Ok)
            }

            // VUs share the prepared method, so a VU with an OAuth token works on a copy.
            Call::Complete(method) => {
                // This call starts and ends within the step, even if its method streams.
                let authorized = method.with_token(vu.token);
                let method = authorized.as_ref().unwrap_or(method);
                // If the message types are not known yet, this asks the server through reflection.
                let resolved = resolve_method(&session.client, method, answer).await?;
                complete_call(&session.client, method, resolved, answer).await
            }
            // These streams stay open between steps. Only opening one sends headers, and so the
            // token.
            Call::Stream { id, operation } => session.run(*id, operation, vu.token, answer).await,
        }
    }
}
