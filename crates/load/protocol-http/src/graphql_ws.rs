//! GraphQL over WebSocket, with the subprotocol `graphql-transport-ws`. Results are counted and
//! timed by the code of server-sent events, so both transports have the same metrics.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_expr::{JsonIndex, graphql_error};
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::spec::Kind::{self, Bool, Count, Json, Map, Template, Text};
use hyperscale_protocol::spec::{AuthSpec, Section, Spec, key, sub};
use hyperscale_protocol::sse::{self, EventLimit, Events};
use hyperscale_protocol::{
    Answer, Files, KEPT_BYTES_MAX, Keys, PrepareError, Protocol, Shared, VuContext,
};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::websocket::connection::{Core, Layer, Open, Reaction, Settings};
use crate::websocket::handshake::Handshake;
use hyperscale_protocol::websocket::{self as frames, Message};

const SUBPROTOCOL: &str = "graphql-transport-ws";

pub(crate) struct GraphqlWs;

static SECTION: Section = Section {
    name: "graphql_ws",
    heading: "GraphQL over WebSocket",
    anchor: "graphql-over-websocket",
    doc: "The `graphql_ws` step runs a GraphQL operation over WebSocket. For an introduction, \
          see [GraphQL subscriptions](../../protocols/graphql_ws.md).\n\n\
          The step reads results until the server completes the operation, or until `count` or \
          `until` is reached. If you set one of these keys and the operation ends too early, \
          the step fails. A result with errors also fails the step, with the server's message.\n\n\
          A VU reuses its connection as long as `url`, `init`, and the headers stay the same. \
          Opening the connection counts as connection time.",
    required: &["url", "query"],
    keys: &[
        key(
            "url",
            Kind::Url("ws"),
            "",
            "Connect to this URL, or to this path on the test's `target`",
        ),
        key("query", Template, "", "Run this subscription, query, or mutation"),
        key("variables", Json, "", "Pass these variables to the operation"),
        key(
            "operation",
            Text,
            "",
            "Run the operation with this name, if the query defines several operations",
        ),
        key("count", Count, "", "Stop after this number of results"),
        key("until", Template, "", "Stop after a result whose JSON contains this text"),
        key(
            "init",
            Json,
            "",
            "Send this payload in the `connection_init` message, such as `{ token: abc }`",
        ),
        key("headers", Map(&Template), "", "Add these headers to the WebSocket handshake"),
        key(
            "allow_errors",
            Bool,
            "false",
            "Accept results that contain errors, so that your checks can examine them",
        ),
        key("close", Bool, "false", "Close the connection after this step"),
    ],
};

/// A message of the server.
#[derive(Deserialize)]
struct Envelope<'a> {
    #[serde(rename = "type")]
    kind: String,
    id: Option<String>,
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
}

/// The operation that a step waits for.
#[derive(Debug)]
struct Operation {
    id: String,
    events: Rc<RefCell<Events>>,
    allows_errors: bool,
    has_result: bool,
    /// The results so far, separated by commas, if checks or captures read them.
    results: Option<String>,
    /// Set once it needs no more results: with the error, if there was one.
    end: Option<Result<(), String>>,
    /// Whether the server has ended it.
    is_complete: bool,
}

impl Operation {
    fn take(&mut self, result: &str) {
        self.has_result = true;
        let is_over = self.events.borrow_mut().take_event(result);
        // Beyond the limit, checks refuse to read it.
        if let Some(all) = self.results.as_mut().filter(|all| all.len() <= KEPT_BYTES_MAX) {
            all.extend([if all.is_empty() { "" } else { "," }, result]);
        }
        let judge = || {
            JsonIndex::of(result)
                .map_or_else(|why| Some(why.to_string()), |it| graphql_error(it.root(result)))
        };
        let error = (!self.allows_errors).then(judge).flatten();
        self.end = error.map(Err).or(is_over.then_some(Ok(())));
    }
}

/// Judges each result when it arrives, so that no queue can drop one.
#[derive(Debug, Default)]
struct Transport(Option<Operation>);

impl Layer for Transport {
    fn on_message(&mut self, message: &Message) -> Reaction {
        let Ok(Envelope { kind, id, payload }) = serde_json::from_slice(&message.data) else {
            let end = Some(format!("the server sent a message that is not of `{SUBPROTOCOL}`"));
            return Reaction { end, ..Reaction::default() };
        };
        let payload = payload.map_or("null", RawValue::get);
        let operation = self.0.as_mut().filter(|it| Some(&it.id) == id.as_ref());
        match (kind.as_str(), operation) {
            ("ping", _) => {
                return Reaction {
                    reply: Some(r#"{"type":"pong"}"#.to_owned()),
                    ..Reaction::default()
                };
            }
            ("connection_ack", _) => return Reaction { is_queued: true, ..Reaction::default() },
            ("next", Some(operation)) if operation.end.is_none() => operation.take(payload),
            ("error" | "complete", Some(operation)) => {
                if kind == "error" && operation.end.is_none() {
                    operation.take(&format!(r#"{{"errors":{payload}}}"#));
                }
                operation.is_complete = true;
                let none = || "the operation ended without a result".to_owned();
                operation.end.get_or_insert(operation.has_result.then_some(()).ok_or_else(none));
            }
            _ => {}
        }
        Reaction::default()
    }
}

/// Steps with the same endpoint share a connection.
#[derive(Clone, PartialEq)]
struct Endpoint {
    handshake: Handshake,
    /// The first message.
    init: String,
}

pub(crate) struct Call {
    endpoint: Endpoint,
    /// The payload of `subscribe`.
    payload: String,
    limit: EventLimit,
    allows_errors: bool,
    closes: bool,
}

struct Client {
    endpoint: Endpoint,
    open: Open,
    transport: Rc<RefCell<Transport>>,
    operations: u64,
}

/// Unsubscribes when a step ends, also if it times out.
struct Subscription<'a>(&'a Client);

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        let operation = self.0.transport.borrow_mut().0.take();
        if let Some(Operation { id, is_complete: false, .. }) = operation {
            let message = format!(r#"{{"id":"{id}","type":"complete"}}"#);
            self.0.open.post(frames::Kind::Text, message.as_bytes());
        }
    }
}

impl Client {
    async fn connect(
        core: &Rc<Core>,
        endpoint: &Endpoint,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Self, Failure> {
        let (start, transport) = (clock::now(), Rc::<RefCell<Transport>>::default());
        let settings = Settings { layer: Some(Rc::clone(&transport) as _), ..Settings::default() };
        let open = Open::connect(core, &endpoint.handshake, settings, vu, answer).await?;
        open.send(frames::Kind::Text, endpoint.init.as_bytes(), answer).await?;
        "the server has not acknowledged `connection_init`".clone_into(&mut answer.reason);
        open.wait_for(0, |_| true, answer).await?;
        answer.trace.logged_in(start);
        // The step has a status only if the server refuses the connection.
        answer.trace.status.set(None);
        Ok(Self { endpoint: endpoint.clone(), open, transport, operations: 0 })
    }

    async fn run(&mut self, call: &Call, answer: &mut Answer<'_>) -> Result<(), Failure> {
        self.operations += 1;
        let (id, mut events) = (self.operations.to_string(), Events::new(&call.limit));
        let message = format!(r#"{{"id":"{id}","type":"subscribe","payload":{}}}"#, call.payload);
        events.pace = Some(Rc::clone(answer.trace.pace()));
        let events = Rc::new(RefCell::new(events));
        answer.kept.events = Some(Rc::clone(&events));
        self.transport.borrow_mut().0 = Some(Operation {
            id,
            events: Rc::clone(&events),
            allows_errors: call.allows_errors,
            results: answer.looks().then(String::new),
            end: None,
            has_result: false,
            is_complete: false,
        });
        let _subscription = Subscription(self);
        self.open.send(frames::Kind::Text, message.as_bytes(), answer).await?;
        let (end, results) = loop {
            self.open.count(answer);
            if let Some(Operation { end: Some(end), results, .. }) =
                &mut self.transport.borrow_mut().0
            {
                break (end.clone(), results.take());
            }
            self.open.check()?;
            self.open.changed().await;
            answer.trace.first_byte.set(answer.trace.first_byte.get().or(Some(clock::now())));
        };
        // The body must not be parsed as more events.
        let events_of_answer = answer.kept.events.take();
        answer.keep_message("", format!("[{}]", results.unwrap_or_default()).as_bytes());
        answer.kept.events = events_of_answer;
        end.map_err(|why| Failure::new(Outcome::CheckFailed, format!("GraphQL error: {why}")))?;
        events.borrow().check()
    }
}

pub(crate) struct Session {
    core: Rc<Core>,
    client: Option<Client>,
}

impl Protocol for GraphqlWs {
    const SPEC: Spec = Spec {
        key: key("graphql_ws", sub("graphql_ws"), "", "Run a GraphQL subscription over WebSocket"),
        title: Some("query"),
        section: &SECTION,
        example: include_str!("../../../../examples/subscription.yaml"),
        metrics: &sse::METRICS,
        verbatim: &["variables", "init"],
        auth: AuthSpec::of("url"),
        ..Spec::USUAL
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core::new(shared)
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        let keys = Keys(keys);
        let mut handshake = Handshake::of_any_scheme(&keys.text("url").unwrap_or_default(), &keys)?;
        handshake.subprotocols = vec![SUBPROTOCOL.to_owned()];
        let quoted = |key: &str| keys.text(key).map(|text| Value::from(text).to_string());
        let member = |name: &str, json: Option<String>| {
            json.map(|it| format!(r#","{name}":{it}"#)).unwrap_or_default()
        };
        let init =
            format!(r#"{{"type":"connection_init"{}}}"#, member("payload", keys.text("init")));
        let payload = format!(
            r#"{{"query":{}{}{}}}"#,
            quoted("query").ok_or("`query` is missing")?,
            member("variables", keys.text("variables")),
            member("operationName", quoted("operation")),
        );
        let count = keys.number::<std::num::NonZeroU64>("count")?.map(u64::from);
        let limit = EventLimit {
            until: keys.text("until").filter(|it| !it.is_empty()),
            count,
            having: None,
        };
        let (allows_errors, closes) = (keys.is_set("allow_errors"), keys.is_set("close"));
        Ok(Call { endpoint: Endpoint { handshake, init }, payload, limit, allows_errors, closes })
    }

    fn session(core: &Rc<Core>) -> Session {
        Session { core: Rc::clone(core), client: None }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        if let Some(mut old) =
            session.client.take_if(|it| it.endpoint != call.endpoint || it.open.has_ended())
        {
            old.open.take_abnormal_end().map_or(Ok(()), Err)?;
            old.open.close_normally().await;
        }
        let client = match &mut session.client {
            Some(client) => client,
            none => none.insert(
                Box::pin(Client::connect(&session.core, &call.endpoint, vu, answer)).await?,
            ),
        };
        let result = client.run(call, answer).await;
        if call.closes {
            Self::close(session).await;
        }
        result.map(|()| Outcome::Ok)
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        session.client.iter().for_each(|client| client.open.end_iteration());
    }

    async fn close(session: &mut Session) {
        if let Some(mut client) = session.client.take() {
            client.open.close_normally().await;
        }
    }
}
