//! Reads the keys of an `sql` step, and turns the result of its query into a response.

use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::contract::{Marks, Transactional};
use hyperscale_protocol::spec::Spec;
use hyperscale_protocol::{
    Answer, CountedAs, Files, Keep, Keys, PrepareError, Protocol, Shared, VuContext,
};
use serde::Deserialize as _;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use url::Url;

use crate::sql::cancel::Canceller;
use crate::sql::connect::DeferredHosts;
use crate::sql::database::{Core, Database};
use crate::sql::query::{Param, Prepare, Query, SqlError};
use crate::sql::rows::{RowStyle, Rows};
use crate::sql::server::Server;
use crate::sql::statements::Statements;
use crate::sql::step_error::SqlStepError;

const ROWS_METRIC: usize = Sql::SPEC.metric_index("sql_rows");
/// Maximum idle logins that a VU keeps open at one address.
const OPEN_MAX: usize = 8;
const SQLSTATE_SUCCESS: &str = "00000";

pub(crate) struct Sql;

pub(crate) struct Call {
    server: Rc<Server>,
    /// The query, and what its statements do to the session. `None` closes the connection, as a
    /// script does when it closes its database handle.
    query: Option<(Query, Rc<Statements>)>,
    row_style: RowStyle,
}

/// The database sessions of a virtual user (VU).
pub(crate) struct Session {
    core: Rc<Core>,
    databases: Vec<Database>,
}

impl Protocol for Sql {
    const SPEC: Spec = crate::sql::spec::SPEC;
    const UNKNOWN: Option<usize> = Some(Self::SPEC.metric_index("calls_unknown"));
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core {
            shared: shared.clone(),
            canceller: Canceller::start(),
            deferred_hosts: DeferredHosts::default(),
        }
    }

    fn prepare(values: &Value, files: &Files) -> Result<Call, PrepareError> {
        let keys = Keys(values);
        let server = Rc::new(Server::read(&keys, files)?);
        // Only `k6/x/sql` has this key.
        let row_style = match values["driver_types"].as_bool() {
            Some(true) => RowStyle::Tagged,
            Some(false) => RowStyle::JsonWithNote,
            None => RowStyle::Json,
        };
        if keys.flag_or_false("close") {
            return Ok(Call { server, query: None, row_style });
        }

        // In PostgreSQL's protocol, a zero byte would end the query.
        let text = keys.text("query").unwrap_or_default();
        if text.trim().is_empty() || text.contains('\0') {
            return Err(SqlStepError::InvalidQuery.into());
        }
        let statements = Rc::new(Statements::of(&text, server.is_postgres()));

        // `params` arrives as JSON text, so that its numbers keep all their digits.
        let mut params = values["params"].as_str().map(read_params).transpose()?;
        if let (Some(params), Some(binary)) = (&mut params, values["binary_params"].as_array()) {
            insert_binary_params(params, binary)?;
        }
        let prepare = match values["prepare"].as_bool() {
            Some(true) => Prepare::Always,
            Some(false) => Prepare::Never,
            None => Prepare::IfSafe,
        };
        let query = Query { text: text.into(), params, prepare };
        Ok(Call { server, query: Some((query, statements)), row_style })
    }

    /// Gives a call new `params`, without parsing its URL and its SQL again.
    fn vary(call: &Call, value: &str) -> Option<Call> {
        let (Query { text, prepare, .. }, statements) = call.query.as_ref()?;
        // On an error, `prepare` runs and reports it.
        let params = Some(read_params(value).ok()?);
        let query = Query { text: Rc::clone(text), params, prepare: *prepare };
        Some(Call {
            server: Rc::clone(&call.server),
            query: Some((query, Rc::clone(statements))),
            row_style: call.row_style,
        })
    }

    fn ping(url: &Url) -> Option<Value> {
        Some(json!({ "url": url.as_str(), "query": "SELECT version() AS version" }))
    }

    /// Names a request after its first word only: scripts may paste values into their queries.
    fn counts(keys: &Value) -> CountedAs {
        let word = keys["query"]
            .as_str()
            .and_then(|query| query.split([' ', '\n', '\t', ';']).find(|word| !word.is_empty()));
        word.map_or(CountedAs::Message, |word| CountedAs::Request(word.to_ascii_uppercase()))
    }

    fn session(core: &Rc<Core>) -> Session {
        Session { core: Rc::clone(core), databases: Vec::new() }
    }

    fn transaction<'a>(
        session: &'a mut Session,
        call: &Call,
    ) -> Option<(&'a mut dyn Transactional, Marks)> {
        let (_, statements) = call.query.as_ref()?;
        let database = database_for(&mut session.databases, &call.server);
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
        if databases.len() > OPEN_MAX {
            Box::pin(close_least_recent(databases, &call.server)).await;
        }

        let database = database_for(databases, &call.server);
        // A call has no query only when a script closes its database handle.
        let Some((query, statements)) = &call.query else {
            database.close().await;
            databases.retain(|known| known.server != call.server);
            return Ok(Outcome::Ok);
        };

        // Rows are written to the empty response as they arrive, if anything reads the body.
        let trace = answer.trace;
        answer.keep_message("", b"");
        let kept = if answer.needs_body() { Some(&mut *answer.kept) } else { None };
        let mut rows = Rows::new(kept, call.row_style);
        // This connects if necessary. `Ok(Some(_))` is an SQL error, which checks can examine.
        // `Err` means that the connection has failed, or that the query was not sent.
        let result = database.run(query, statements, core, vu, &mut rows, trace).await;
        // This completes the JSON body with the count, the last generated ID, and any SQL error.
        let row_count = rows.finish(result.as_ref().ok().and_then(Option::as_ref));

        match result {
            Ok(sql_error) => Ok(record_result(sql_error, row_count, answer)),
            Err(failure) => {
                // The rows so far must not look like a complete result.
                answer.keep_message("", b"");
                Err(failure)
            }
        }
    }

    fn end_iteration(session: &mut Session, _is_complete: bool) {
        session.databases.iter_mut().for_each(Database::end_iteration);
    }

    async fn close(session: &mut Session) {
        for database in &mut session.databases {
            database.close().await;
        }
    }
}

/// Finds or creates a VU's session at a server.
fn database_for<'a>(databases: &'a mut Vec<Database>, server: &Rc<Server>) -> &'a mut Database {
    match databases.iter().position(|known| known.server == *server) {
        Some(index) => &mut databases[index],
        None => databases.push_mut(Database::new(server)),
    }
}

/// Makes room for a login at `server`, because a VU may be another user in each iteration. A closed
/// session remains only if it has state. A script closes its database handles itself.
async fn close_least_recent(databases: &mut Vec<Database>, server: &Rc<Server>) {
    let mut idle: Vec<&mut Database> = databases
        .iter_mut()
        .filter(|known| known.is_idle() && known.server.handle.is_none())
        .filter(|known| known.server.url.origin == server.url.origin && known.server != *server)
        .collect();
    idle.sort_by_key(|database| database.last_reply);
    for database in idle.into_iter().rev().skip(OPEN_MAX - 1) {
        database.close().await;
    }

    databases.retain(|known| known.server == *server || !known.is_blank());
}

fn read_params(json: &str) -> Result<Vec<Param>, PrepareError> {
    read_id_params(json).map_or_else(|| read_any_params(json), Ok)
}

/// Replaces the parameters for which `k6/x/sql` has a list of bytes instead of `null`.
fn insert_binary_params(params: &mut [Param], binary: &[Value]) -> Result<(), PrepareError> {
    for (param, bytes) in params.iter_mut().zip(binary).filter(|(_, bytes)| !bytes.is_null()) {
        *param = Param::Bytes(Vec::deserialize(bytes).map_err(PrepareError::protocol)?);
    }
    Ok(())
}

/// Reads a list of unsigned integers, such as `[7,42]`. These common lists need no JSON parser.
fn read_id_params(json: &str) -> Option<Vec<Param>> {
    let mut rest = json.strip_prefix('[')?;
    // Other lists must not pay for an allocation here.
    if !rest.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b',' | b']')) {
        return None;
    }

    let mut params = Vec::new();
    loop {
        let (digits, tail) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        // JSON allows no leading zeros.
        if matches!(digits.as_bytes(), [] | [b'0', _, ..]) {
            return None;
        }

        params.push(Param::Number(digits.to_owned()));
        if tail == "]" {
            return Some(params);
        }
        rest = tail.strip_prefix(',')?;
    }
}

fn read_any_params(json: &str) -> Result<Vec<Param>, PrepareError> {
    let Ok(values) = serde_json::from_str::<Vec<&RawValue>>(json) else {
        return Err(PrepareError::must_be("params", "a list, such as `[ 7, ann ]`"));
    };
    values.into_iter().map(|value| read_param(value.get())).collect()
}

/// The text is a valid JSON value, so its first byte gives its type.
fn read_param(json: &str) -> Result<Param, PrepareError> {
    Ok(match json.as_bytes().first() {
        Some(b'n') => Param::Null,
        Some(b't' | b'f') => Param::Bool(json == "true"),
        Some(b'"') => Param::Text(serde_json::from_str(json).map_err(PrepareError::protocol)?),
        Some(b'[') => Param::List(json.to_owned()),
        Some(b'{') => Param::Text(json.to_owned()),
        _ => Param::Number(json.to_owned()),
    })
}

/// Stores the status and the `sqlstate` header that checks read, and the row count or the error.
fn record_result(error: Option<SqlError>, row_count: u64, answer: &mut Answer<'_>) -> Outcome {
    answer.trace.status.set(Some(error.as_ref().map_or(0, |error| error.number)));
    if matches!(answer.keep, Keep::All(_)) {
        let state = error.as_ref().map_or(SQLSTATE_SUCCESS, |error| &error.state);
        answer.kept.head.extend(["sqlstate: ", state, "\r\n"].into_iter().flat_map(str::bytes));
    }

    let Some(error) = error else {
        #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
        answer.values.push((ROWS_METRIC, row_count as f64));
        return Outcome::Ok;
    };
    answer.trace.rare().error_code.replace(error.state);
    answer.reason = error.message;
    Outcome::Rejected
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_ids_are_read_as_the_json_parser_reads_them() {
        let mut random = fastrand::Rng::with_seed(1);
        let pieces = ["0", "7", "42", ",", ",1", "]", "[", "-", ".", " ", "é"];
        let mut accepted = 0;

        for _ in 0..10_000 {
            let count = random.usize(..6);
            let items: String = (0..count).map(|_| random.choice(pieces).unwrap()).collect();
            let json = format!("[{items}]");
            let Some(params) = read_id_params(&json) else { continue };

            let expected = read_any_params(&json).unwrap();
            assert_eq!(format!("{params:?}"), format!("{expected:?}"));
            accepted += 1;
        }

        assert!(accepted > 300, "only {accepted} lists took the fast path");
    }
}
