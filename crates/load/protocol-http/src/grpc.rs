//! gRPC without generated code: `.proto` files are attached to the test, and messages are converted
//! from JSON. The VUs of a core share their connections.

pub(crate) mod call;
pub(crate) mod channel;
mod limits;
mod messages;
pub(crate) mod schema;
mod status;
mod streams;

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::spec::Kind::{Bool, Json, List, Map, OneOf, Template, Text};
use hyperscale_protocol::spec::{AuthSpec, Kind, Section, Spec, key, sub};
use hyperscale_protocol::{
    Answer, Counts, Files, Keys, PrepareError, Protocol, Shared, VuContext, address_of, listened,
};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use url::Url;

use crate::grpc::call::{Call, Method, Server, StreamOp};
use crate::grpc::channel::{
    Core, RECONNECT_FACTOR, RECONNECT_PAUSE, RECONNECT_PAUSE_MAX, complete_call,
};
use crate::grpc::streams::Session;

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
             it. Without `proto`, Hyperscale uses server reflection",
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
        ..Spec::USUAL
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core { shared: shared.clone(), channels: RefCell::default(), described: Mutex::default() }
    }

    fn prepare(keys: &Value, files: &Files) -> Result<Call, PrepareError> {
        let named = Keys(keys);
        if named.is_set("dial") {
            let (server, _) = Server::read(&named)?;
            return Ok(if named.is_set("waits") {
                Call::AwaitServer(server)
            } else {
                Call::Dial(server)
            });
        }
        if let Some(streams) = listened(keys) {
            return Ok(Call::StreamOp(0, StreamOp::Listen(streams)));
        }
        let Some(stream) = keys.get("stream").and_then(Value::as_u64) else {
            let (send, expect) = (keys.get("send").cloned(), named.text("expect"));
            let is_round_trip = send.is_some() || expect.is_some();
            let calls = named.text("url").is_some() && named.text("call").is_some();
            return match (calls, is_round_trip, named.is_set("close")) {
                (true, false, false) => {
                    let method = Method::new(keys, files)?;
                    Ok(match method.stays_open {
                        true => Call::StreamOp(0, StreamOp::Open(Box::new(method))),
                        false => Call::Complete(Box::new(method)),
                    })
                }
                (false, true, false) => Ok(Call::StreamOp(0, StreamOp::RoundTrip(send, expect))),
                (false, false, true) => Ok(Call::StreamOp(0, StreamOp::End)),
                _ => Err("use one of: `url` and `call`, `send` and `expect`, `close`".into()),
            };
        };
        let part = if let Some(message) = keys.get("send") {
            StreamOp::Send(message.clone())
        } else if keys.get("finish").is_some() {
            StreamOp::Finish
        } else if keys.get("close").is_some() {
            StreamOp::Close { is_late: named.is_set("late") }
        } else {
            StreamOp::Open(Box::new(Method::new(keys, files)?))
        };
        Ok(Call::StreamOp(stream, part))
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

    fn counts(keys: &Value) -> Counts {
        let (named, stream) = (Keys(keys), keys.get("stream").and_then(Value::as_u64));
        match (named.text("call"), stream) {
            (Some(call), Some(stream)) => Counts::Opens(stream, call),
            (Some(call), None) => Counts::Request(call),
            (None, Some(stream)) if keys.get("close").is_some() => Counts::Closes(stream),
            (None, Some(_)) => Counts::Message,
            (None, None) if named.is_set("dial") || listened(keys).is_some() => Counts::Message,
            (None, None) => Counts::Request("message".to_owned()),
        }
    }

    fn session(core: &Rc<Core>) -> Session {
        Session::new(core)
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
        match call {
            Call::Dial(server) => {
                session.core.connection(server, answer).await.map(|_| Outcome::Ok)
            }
            Call::AwaitServer(server) => {
                let mut pause = RECONNECT_PAUSE;
                while !session.core.connection(server, answer).await?.wait_for_settings().await {
                    clock::sleep_until(clock::now() + pause).await;
                    pause = pause.mul_f64(RECONNECT_FACTOR).min(RECONNECT_PAUSE_MAX);
                }
                Ok(Outcome::Ok)
            }
            Call::Complete(method) => {
                let own = method.with_token(vu.token);
                complete_call(&session.core, own.as_ref().unwrap_or(method), answer).await
            }
            Call::StreamOp(stream, StreamOp::Open(method))
                if let Some(own) = method.with_token(vu.token) =>
            {
                session.part(*stream, &StreamOp::Open(own), answer).await
            }
            Call::StreamOp(stream, part) => session.part(*stream, part, answer).await,
        }
    }
}
