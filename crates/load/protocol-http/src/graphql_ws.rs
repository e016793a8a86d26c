//! GraphQL over WebSocket, with the subprotocol `graphql-transport-ws`. Results are counted and
//! timed by the code of server-sent events, so both transports have the same metrics.

mod call;
mod client;
mod transport;

use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::spec::Kind::{self, Bool, Count, Json, Map, Template, Text};
use hyperscale_protocol::spec::{AuthSpec, Section, Spec, key, sub};
use hyperscale_protocol::{Answer, Files, Keys, PrepareError, Protocol, Shared, VuContext, sse};
use serde_json::Value;

use crate::graphql_ws::call::Call;
use crate::graphql_ws::client::Client;
use crate::websocket::socket::Core;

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
          A VU reuses its connection as long as `url`, `init`, the headers, and [its \
          identity](../connections.md#sessions) stay the same. \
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

/// The state of one VU, which has at most one connection.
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
        ..Spec::DEFAULT
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core::new(shared)
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        Call::read(&Keys(keys))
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
        // A connection is reusable if it is open, and has the same URL, identity, and `init`.
        if let Some(mut previous) =
            session.client.take_if(|client| !client.is_reusable_for(call, vu))
        {
            // Reconnecting must not hide that the connection broke between two steps.
            // This is `None` after a normal close, or if the failure has already been counted.
            if let Some(failure) = previous.connection.take_abnormal_end() {
                return Err(failure);
            }
            previous.connection.close_normally().await;
        }

        let client = match &mut session.client {
            Some(client) => client,
            vacant => vacant.insert(
                Box::pin(Client::connect(&session.core, &call.endpoint, vu, answer)).await?,
            ),
        };

        // This starts the operation, and reads its results into `answer` until it has enough.
        let result = client.run(call, answer).await;
        if call.closes {
            Self::close(session).await;
        }
        result.map(|()| Outcome::Ok)
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        if let Some(client) = &session.client {
            client.connection.end_iteration();
        }
    }

    async fn close(session: &mut Session) {
        if let Some(mut client) = session.client.take() {
            client.connection.close_normally().await;
        }
    }
}
