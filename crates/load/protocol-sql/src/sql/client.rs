//! The `sql` step: its keys, and its results.

use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::contract::{Marks, Transactional};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::{
    Answer, Counts, Files, Keep, Keys, PrepareError, Protocol, Shared, VuContext,
};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use url::Url;

use crate::sql::cancel::Canceller;
use crate::sql::database::{Core, Database};
use crate::sql::query::{Param, Prepare, Query, Server};
use crate::sql::rows::Rows;
use crate::sql::statements::Statements;

pub(crate) struct Sql;

pub(crate) struct Call {
    server: Rc<Server>,
    /// `None` closes the connection.
    query: Option<(Query, Rc<Statements>)>,
}

pub(crate) struct Session {
    core: Rc<Core>,
    databases: Vec<Database>,
}

fn database<'a>(all: &'a mut Vec<Database>, server: &Rc<Server>) -> &'a mut Database {
    match all.iter().position(|known| known.server == *server) {
        Some(at) => &mut all[at],
        None => all.push_mut(Database::new(server)),
    }
}

fn params(text: &str) -> Result<Vec<Param>, String> {
    let values = serde_json::from_str::<Vec<&RawValue>>(text);
    let values = values.map_err(|_other| "`params` is a list, such as `[ 7, ann ]`")?;
    let param = |text: &str| match text.as_bytes().first() {
        Some(b'n') => Ok(Param::Null),
        Some(b't' | b'f') => Ok(Param::Bool(text == "true")),
        Some(b'"') => {
            serde_json::from_str(text).map(Param::Text).map_err(|error| error.to_string())
        }
        Some(b'[') => Ok(Param::List(text.to_owned())),
        Some(b'{') => Ok(Param::Text(text.to_owned())),
        _ => Ok(Param::Number(text.to_owned())),
    };
    values.into_iter().map(|value| param(value.get())).collect()
}

impl Protocol for Sql {
    const SPEC: Spec = crate::sql::spec::SPEC;
    const UNKNOWN: Option<usize> = Some(Self::SPEC.metric_index("calls_unknown"));
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core { shared: shared.clone(), canceller: Canceller::start() }
    }

    fn prepare(keys: &Value, files: &Files) -> Result<Call, PrepareError> {
        let named = Keys(keys);
        let server = Rc::new(Server::read(&named, files)?);
        if named.is_set("close") {
            return Ok(Call { server, query: None });
        }
        let text =
            named.text("query").filter(|text| !text.trim().is_empty() && !text.contains('\0'));
        let text = text.ok_or("`query` is empty, or has a zero byte")?;
        let statements = Rc::new(Statements::of(&text, server.is_postgres()));
        let params = keys["params"].as_str().map(params).transpose()?;
        let prepare = match keys["prepare"].as_bool() {
            Some(true) => Prepare::Always,
            Some(false) => Prepare::Never,
            None => Prepare::IfSafe,
        };
        Ok(Call { server, query: Some((Query { text: text.into(), params, prepare }, statements)) })
    }

    fn vary(call: &Call, value: &str) -> Option<Call> {
        let (Query { text, prepare, .. }, statements) = call.query.as_ref()?;
        // On an error, `prepare` runs and reports it.
        let params = Some(params(value).ok()?);
        let query = Query { text: Rc::clone(text), params, prepare: *prepare };
        Some(Call { server: Rc::clone(&call.server), query: Some((query, Rc::clone(statements))) })
    }

    fn ping(url: &Url) -> Option<Value> {
        Some(json!({ "url": url.as_str(), "query": "SELECT version() AS version" }))
    }

    /// Names a request after its first word only: scripts may paste values into their queries.
    fn counts(keys: &Value) -> Counts {
        let word = keys["query"]
            .as_str()
            .and_then(|query| query.split([' ', '\n', '\t', ';']).find(|it| !it.is_empty()));
        word.map_or(Counts::Message, |word| Counts::Request(word.to_ascii_uppercase()))
    }

    fn session(core: &Rc<Core>) -> Session {
        Session { core: Rc::clone(core), databases: Vec::new() }
    }

    fn transaction<'a>(
        session: &'a mut Session,
        call: &Call,
    ) -> Option<(&'a mut dyn Transactional, Marks)> {
        let (_, statements) = call.query.as_ref()?;
        let database = database(&mut session.databases, &call.server);
        let marks = database.marks(statements);
        Some((database, marks))
    }

    fn transactions(session: &mut Session, visit: &mut dyn FnMut(&mut dyn Transactional)) {
        session.databases.iter_mut().for_each(|database| visit(database));
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let Session { core, databases } = session;
        let database = database(databases, &call.server);
        let Some((query, statements)) = &call.query else {
            database.close().await;
            databases.retain(|known| known.server != call.server);
            return Ok(Outcome::Ok);
        };
        let (trace, looks) = (answer.trace, answer.looks());
        answer.keep_message("", b"");
        let mut rows = Rows::new(looks.then_some(&mut *answer.kept));
        let ended = database.run((query, statements), (core, vu), &mut rows, trace).await;
        let count = rows.finish(ended.as_ref().ok().and_then(Option::as_ref));
        let error = ended.inspect_err(|_| answer.keep_message("", b""))?;
        trace.status.set(Some(error.as_ref().map_or(0, |error| error.number)));
        if matches!(answer.keep, Keep::All(_)) {
            let state = error.as_ref().map_or("00000", |error| &error.state);
            answer.kept.head.extend(["sqlstate: ", state, "\r\n"].into_iter().flat_map(str::bytes));
        }
        let Some(error) = error else {
            #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
            answer.values.push((const { Sql::SPEC.metric_index("sql_rows") }, count as f64));
            return Ok(Outcome::Ok);
        };
        trace.rare().error_code.replace(error.state);
        answer.reason = error.message;
        Ok(Outcome::Rejected)
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        session.databases.iter_mut().for_each(Database::end_iteration);
    }

    async fn close(session: &mut Session) {
        for database in &mut session.databases {
            database.close().await;
        }
    }
}
