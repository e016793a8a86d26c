//! Redis and compatible servers, over connections that VUs keep open.

mod client;
mod command;
mod connection;
mod reply;
mod slots;

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::contract::{
    CALLS_UNKNOWN, Effect, Marks, TRANSACTIONS_ABANDONED, Transactional,
};
use hyperscale_protocol::spec::Kind::{Bool, Count, List, Template};
use hyperscale_protocol::spec::{MetricSpec, Section, Spec, key, sub};
use hyperscale_protocol::wire::broken;
use hyperscale_protocol::{
    Answer, Files, Keys, PrepareError, Protocol, Shared, VuContext, address_of, host_and_port,
};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use url::Url;

use crate::redis::client::{Client, Server, Tools, has_effect};
use crate::redis::command::{Command, Kind};
use crate::redis::connection::Reply;
use crate::redis::reply::Piece;
use crate::redis::slots::Slots;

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

#[derive(Debug)]
pub(crate) struct Call {
    server: Server,
    commands: Vec<Command>,
    marks: Marks,
    is_pipeline: bool,
    /// Whether the reply is JSON in any case, so that a script knows its type.
    as_json: bool,
}

pub(crate) struct Core {
    shared: Shared,
    /// By the address that steps name.
    slots: RefCell<Vec<(Origin, Rc<RefCell<Slots>>)>>,
}

/// The clients of a VU.
pub(crate) struct Session {
    core: Rc<Core>,
    clients: Vec<Client>,
}

fn client<'a>(all: &'a mut Vec<Client>, core: &Core, server: &Server) -> &'a mut Client {
    if let Some(at) = all.iter().position(|client| client.server == *server) {
        return &mut all[at];
    }
    let known = &mut *core.slots.borrow_mut();
    let slots = match known.iter().find(|(origin, _)| *origin == server.origin) {
        Some((_, slots)) => Rc::clone(slots),
        None => Rc::clone(&known.push_mut((server.origin.clone(), Rc::default())).1),
    };
    all.push_mut(Client::new(server, slots))
}

fn command(words: &Value) -> Result<Command, String> {
    let words = words.as_array().filter(|words| !words.is_empty());
    let words = words.ok_or("`command` is empty; write `[ GET, key ]`")?;
    let text = |word: &Value| word.as_str().map_or_else(|| word.to_string(), str::to_owned);
    Ok(Command::new(&words.iter().map(text).collect::<Vec<_>>()))
}

impl Call {
    /// Stores the body that checks and captures read.
    fn keep(&self, replies: &[Reply], answer: &mut Answer<'_>) -> Result<(), String> {
        let value = |reply: &Reply| reply::value(&mut &reply.bytes[..], 0);
        let ([only], false) = (replies, self.is_pipeline) else {
            let read = replies.iter().filter(|_| answer.looks());
            let all = read.map(value).collect::<Result<Value, _>>()?;
            answer.keep_message("", all.to_string().as_bytes());
            return Ok(());
        };
        match reply::piece(&only.bytes)? {
            Some(_) if self.as_json => answer.keep_message("", value(only)?.to_string().as_bytes()),
            Some((Piece::Text(text) | Piece::Error(text), _)) => answer.keep_message("", text),
            Some((Piece::Number(number), _)) => {
                answer.keep_message("", number.to_string().as_bytes())
            }
            Some((Piece::Several(..), _)) if answer.looks() => match value(only)? {
                Value::String(text) => answer.keep_message("", text.as_bytes()),
                value => answer.keep_message("", value.to_string().as_bytes()),
            },
            Some((Piece::Several(..) | Piece::Null, _)) | None => answer.keep_message("", b""),
        }
        Ok(())
    }

    /// The code and the message of the first error.
    fn error<'a>(&self, replies: &'a [Reply]) -> Option<(&'a str, &'a str)> {
        self.commands.iter().zip(replies).find_map(|(command, reply)| match &reply.error {
            Some(error) => Some((error.split(' ').next().unwrap_or_default(), &**error)),
            None if command.kind != Kind::Exec || !reply.is_null() => None,
            // Scripts look for this text.
            None if self.as_json => Some(("WATCH", "redis: nil")),
            None => Some(("WATCH", "`EXEC` was aborted, because a key of `WATCH` has changed")),
        })
    }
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
        ..Spec::USUAL
    };
    const UNKNOWN: Option<usize> = Some(Self::SPEC.metric_index("calls_unknown"));
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core { shared: shared.clone(), slots: RefCell::default() }
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        let named = Keys(keys);
        let (host, port) = host_and_port(&named.text("to").unwrap_or_default())?;
        let commands =
            match (keys.get("command"), keys["pipeline"].as_array()) {
                (Some(words), None) => vec![command(words)?],
                (None, Some(all)) if !all.is_empty() => {
                    all.iter().map(command).collect::<Result<_, _>>()?
                }
                _ => return Err(
                    "give either `command`, such as `[ GET, key ]`, or a `pipeline` of commands"
                        .into(),
                ),
            };
        let mut greeting = Vec::new();
        let mut greet = |words: &[String]| greeting.push(Command::new(words));
        match (named.text("user"), named.text("password")) {
            (Some(user), Some(password)) => greet(&["AUTH".to_owned(), user, password]),
            (None, Some(password)) => greet(&["AUTH".to_owned(), password]),
            (Some(_), None) => return Err("`user` needs a `password`".into()),
            (None, None) => {}
        }
        if let Some(database) = named.text("database").filter(|number| number != "0") {
            greet(&["SELECT".to_owned(), database]);
        }
        let tls = named.own_tls();
        let origin = Origin { is_tls: named.is_set("tls") || tls.is_some(), host, port };
        let (is_pipeline, as_json) = (keys.get("pipeline").is_some(), named.is_set("as_json"));
        let marks = commands.iter().map(Command::mark).collect();
        Ok(Call { server: Server { origin, tls, greeting }, commands, marks, is_pipeline, as_json })
    }

    fn ping(url: &Url) -> Option<Value> {
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Some(json!({
            "to": address_of(url, 6379),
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
        Some((client(&mut session.clients, &session.core, &call.server), call.marks))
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
        let (Session { core, clients }, trace) = (session, answer.trace);
        let tools = Tools { shared: &core.shared, vu, trace };
        let replies = client(clients, core, &call.server).run(&call.commands, tools).await?;
        #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
        answer
            .values
            .push((const { Redis::SPEC.metric_index("redis_commands") }, replies.len() as f64));
        call.keep(&replies, answer).map_err(broken)?;
        let Some((code, message)) = call.error(&replies) else {
            trace.effect.set(Some(Effect::Done));
            return Ok(Outcome::Ok);
        };
        if !call.commands.iter().zip(&replies).any(|(command, reply)| has_effect(command, reply)) {
            trace.effect.set(Some(Effect::Refused));
        }
        trace.rare().error_code.replace(code.to_owned());
        message.clone_into(&mut answer.reason);
        Ok(Outcome::Rejected)
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        session.clients.iter().for_each(Client::end_iteration);
    }
}
