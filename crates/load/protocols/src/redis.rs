//! The `redis` step, for Redis, Redis Cluster, and compatible servers.
//!
//! A step becomes a [`Call`] with encoded commands. Each virtual user (VU) has a [`Client`] per
//! server, which routes the commands to the nodes of a cluster. A [`connection`] to each node
//! follows the state that the node keeps, and [`reply`] parses what the node sends.

mod call;
mod client;
mod command;
mod connection;
mod effect;
mod known_nodes;
mod listener;
mod node;
mod notice;
mod reply;
mod slots;
#[cfg(test)]
mod tests;
mod topology;

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::contract::{
    CALLS_UNKNOWN, Effect, Marks, TRANSACTIONS_ABANDONED, Transactional,
};
use hyperscale_protocol::spec::Kind::{Bool, Count, List, Template};
use hyperscale_protocol::spec::{MetricSpec, Section, Spec, key, sub};
use hyperscale_protocol::wire::protocol_violation;
use hyperscale_protocol::{Answer, Files, PrepareError, Protocol, Shared, VuContext, address_of};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use url::Url;

use crate::redis::call::Call;
use crate::redis::client::{CallContext, Client, Server};
use crate::redis::effect::any_has_effect;
use crate::redis::slots::Slots;

const DEFAULT_PORT: u16 = 6379;
/// Maximum idle logins that a VU keeps open at one address. A server has 16 databases by default.
const OPEN_MAX: usize = 16;
const COMMANDS_METRIC: usize = Redis::SPEC.metric_index("redis_commands");

pub(crate) struct Redis;

static SECTION: Section = Section {
    name: "redis",
    heading: "Redis",
    anchor: "redis",
    doc: "The `redis` step sends a command or a pipeline to Redis. Each VU keeps its \
          connection. For an introduction, see [Redis](../../protocols/redis.md).\n\n\
          Checks and captures read the reply as `body`. Strings and numbers appear unchanged, \
          and a reply with several values appears as JSON. The body is empty if the key does \
          not exist. After `HELLO 3`, replies are read as RESP3.\n\n\
          An error reply fails the request, even if it is only one of the replies to `EXEC` or \
          to a pipeline.\n\n\
          `SUBSCRIBE` waits until the server has confirmed each channel. If the server later \
          closes that connection, this [counts as a failed request](../streams.md).",
    required: &["to"],
    keys: &[
        key(
            "to",
            Template,
            "",
            "Connect to this server, or to this node of a Redis Cluster, written as `host:port`",
        ),
        key(
            "command",
            List(&Template),
            "",
            "Send this command, written as a list of its name and its arguments",
        ),
        key(
            "pipeline",
            List(&List(&Template)),
            "",
            "Send these commands at once, instead of one `command`. They count as one request, \
             whose body is a JSON list of the replies",
        ),
        key("tls", Bool, "`false`", "Encrypt the connection with TLS"),
        key("user", Template, "", "Log in as this user, if the server has named users"),
        key("password", Template, "", "Log in with this password"),
        key("database", Count, "`0`", "Select the database with this number"),
    ],
};

/// The state that all VUs of a core (one thread of the engine) share.
pub(crate) struct Core {
    shared: Shared,
    /// The slot map of each cluster, by the address that steps give for it.
    slots: RefCell<Vec<(Origin, Rc<RefCell<Slots>>)>>,
}

impl Core {
    fn slots_of(&self, origin: &Origin) -> Rc<RefCell<Slots>> {
        let mut clusters = self.slots.borrow_mut();
        if let Some((_, slots)) = clusters.iter().find(|(known, _)| known == origin) {
            return Rc::clone(slots);
        }

        let slots = Rc::default();
        clusters.push((origin.clone(), Rc::clone(&slots)));
        slots
    }
}

/// The clients of a VU.
pub(crate) struct Session {
    core: Rc<Core>,
    clients: Vec<Client>,
}

/// Finds or creates a VU's client for a server.
fn client_for<'a>(clients: &'a mut Vec<Client>, core: &Core, server: &Server) -> &'a mut Client {
    match clients.iter().position(|client| client.server == *server) {
        Some(index) => &mut clients[index],
        None => clients.push_mut(Client::new(server, core.slots_of(&server.origin))),
    }
}

/// Makes room for a login at `server`, because a VU may be another user in each iteration. A
/// disconnected client remains only if it has something to restore.
#[cold]
fn close_least_recent(clients: &mut Vec<Client>, server: &Server) {
    let mut idle: Vec<&mut Client> = clients
        .iter_mut()
        .filter(|client| client.server.origin == server.origin && client.server != *server)
        .filter(|client| client.last_reply().is_some() && !client.needs_connections())
        .collect();
    idle.sort_by_key(|client| client.last_reply());
    idle.into_iter().rev().skip(OPEN_MAX - 1).for_each(Client::disconnect);

    clients.retain(|client| client.server == *server || !client.is_blank());
}

impl Protocol for Redis {
    const SPEC: Spec = Spec {
        key: key("redis", sub("redis"), "", "Send a command to a Redis server"),
        title: Some("command"),
        actions: &["pipeline"],
        section: &SECTION,
        example: include_str!("../../../../examples/redis.yaml"),
        metrics: &[
            CALLS_UNKNOWN,
            MetricSpec::counter(
                "redis_commands",
                "The number of commands that got a reply, including each command in a pipeline",
            ),
            TRANSACTIONS_ABANDONED,
        ],
        schemes: &["redis", "rediss"],
        ..Spec::DEFAULT
    };
    const UNKNOWN: Option<usize> = Some(Self::SPEC.metric_index("calls_unknown"));
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core { shared: shared.clone(), slots: RefCell::default() }
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        Call::read(keys)
    }

    fn ping(url: &Url) -> Option<Value> {
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Some(json!({
            "to": address_of(url, DEFAULT_PORT),
            "command": ["PING"],
            "tls": url.scheme() == "rediss",
            "user": Some(url.username()).filter(|user| !user.is_empty()).map(decoded),
            "password": url.password().map(decoded),
            "database": url.path().trim_matches('/').parse::<u32>().unwrap_or(0),
        }))
    }

    fn session(core: &Rc<Core>) -> Session {
        Session { core: Rc::clone(core), clients: Vec::new() }
    }

    fn transaction<'a>(
        session: &'a mut Session,
        call: &Call,
    ) -> Option<(&'a mut dyn Transactional, Marks)> {
        Some((client_for(&mut session.clients, &session.core, &call.server), call.marks))
    }

    fn transactions(session: &mut Session, visit: &mut dyn FnMut(&mut dyn Transactional)) {
        session.clients.iter_mut().for_each(|client| visit(client));
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let Session { core, clients } = session;
        if clients.len() > OPEN_MAX {
            close_least_recent(clients, &call.server);
        }

        let trace = answer.trace;
        let context = CallContext { shared: &core.shared, vu, trace };
        let replies = client_for(clients, core, &call.server).run(&call.commands, context).await?;

        #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
        answer.values.push((COMMANDS_METRIC, replies.len() as f64));
        // Checks and captures read this body. For a pipeline, it is a JSON list of the replies.
        call.store_body(&replies, answer).map_err(protocol_violation)?;

        // The effect tells the engine whether a retry could repeat a change. The client has set it
        // to `Unknown`, which remains if some commands have run and others have failed. A rejection
        // is an error reply, or an `EXEC` that was aborted because a watched key has changed.
        let Some(rejection) = call.first_rejection(&replies) else {
            trace.effect.set(Some(Effect::Done));
            return Ok(Outcome::Ok);
        };
        // A successful read counts as an effect too, because the client treats it like a write.
        if !any_has_effect(&call.commands, &replies) {
            trace.effect.set(Some(Effect::Refused));
        }

        // A step's `retry` can name this code, which is the first word of the error, or `WATCH`.
        // `rare` has the fields of the trace that most calls do not need.
        trace.rare().error_code.replace(rejection.code.to_owned());
        rejection.message.clone_into(&mut answer.reason);
        Ok(Outcome::Rejected)
    }

    fn end_iteration(session: &mut Session, _is_complete: bool) {
        session.clients.iter().for_each(Client::end_iteration);
    }
}
