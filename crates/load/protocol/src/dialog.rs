//! A driver for protocols in which a VU logs in and then sends one command at a time: mail and file
//! transfer.

use std::marker::PhantomData;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use serde_json::Value;
use url::Url;

use crate::answer::Answer;
use crate::keys::Keys;
use crate::prepare_error::{KeyError, PrepareError};
use crate::protocol::{Files, Protocol, Shared, VuContext};
use crate::script::CountedAs;
use crate::spec::{Key, Kind, Spec, key};
use crate::trace::Trace;

/// Maximum open connections per VU, which may log in as a different user in each iteration.
const OPEN_MAX: usize = 8;

/// The `keep_open` key, which all these protocols share.
pub const KEEP_OPEN: Key = key(
    "keep_open",
    Kind::Bool,
    "`true`",
    "Keep the connection for the VU's next step. With `false`, the next step connects and logs \
     in again",
);

/// The reason why a task failed.
pub enum TaskError {
    /// The server rejected it with this status and message. The connection is still usable.
    Refused(u16, String),
    /// The connection is no longer usable.
    Failed(Failure),
}

impl From<Failure> for TaskError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// An authenticated connection.
#[expect(async_fn_in_trait, reason = "a VU never leaves its thread")]
pub trait Client: Sized + 'static {
    /// The protocol's keys and metrics.
    const SPEC: Spec;
    /// Address and credentials. Steps with equal values share a connection.
    type Server: Clone + PartialEq;
    /// The operation that a step performs, such as an upload.
    type Task;

    /// Parses the keys of a step. A step without a task only logs in.
    ///
    /// # Errors
    /// If a key is missing or invalid.
    fn read(
        keys: &Keys<'_>,
        files: &Files,
    ) -> Result<(Self::Server, Option<Self::Task>), PrepareError>;

    /// See [`Protocol::ping`].
    fn ping(url: &Url) -> Value;

    /// See [`Protocol::counts`].
    fn counts(keys: &Value) -> CountedAs;

    /// Connects and logs in. Also returns the server's greeting.
    async fn open(
        shared: &Shared,
        server: &Self::Server,
        vu: VuContext<'_>,
        trace: &Trace,
    ) -> Result<(Self, String), Failure>;

    /// Returns false if the server has closed the connection while it was idle.
    async fn is_open(&self) -> bool;

    /// Performs a task and returns the server's status.
    async fn execute(
        &mut self,
        task: &Self::Task,
        answer: &mut Answer<'_>,
    ) -> Result<u16, TaskError>;

    /// Closes the connection gracefully.
    async fn quit(self) -> Result<(), Failure>;
}

/// Implements [`Protocol`] for a [`Client`].
pub struct Dialog<C>(PhantomData<C>);

/// A prepared step of a [`Dialog`].
pub struct Call<C: Client> {
    server: C::Server,
    task: Option<C::Task>,
    keeps_open: bool,
}

/// The open connections of a VU.
pub struct Session<C: Client> {
    shared: Shared,
    /// Least recently used first.
    open: Vec<(C::Server, C)>,
}

impl<C: Client> Session<C> {
    /// Removes the connection that a call can reuse. A cancelled call then drops the connection, so
    /// that the next call cannot read a stale response.
    fn take_connection(&mut self, call: &Call<C>) -> Option<(C::Server, C)> {
        let index = self.open.iter().position(|(server, _)| *server == call.server)?;
        // A step without a task measures the login, so it always needs a new connection.
        if call.task.is_some() { Some(self.open.remove(index)) } else { None }
    }

    /// Stores a connection for later steps. At the limit, the least recently used one is dropped.
    fn keep_connection(&mut self, server: C::Server, client: C) {
        if self.open.len() == OPEN_MAX {
            self.open.remove(0);
        }
        self.open.push((server, client));
    }
}

impl<C: Client> Protocol for Dialog<C> {
    const SPEC: Spec = C::SPEC;
    type Core = Shared;
    type Session = Session<C>;
    type Call = Call<C>;

    fn core(shared: &Shared) -> Shared {
        shared.clone()
    }

    fn prepare(keys: &Value, files: &Files) -> Result<Call<C>, PrepareError> {
        let keys = Keys(keys);
        let (server, task) = C::read(&keys, files)?;
        Ok(Call { server, task, keeps_open: keys.flag_or_true(KEEP_OPEN.name) })
    }

    fn ping(url: &Url) -> Option<Value> {
        Some(C::ping(url))
    }

    fn counts(keys: &Value) -> CountedAs {
        C::counts(keys)
    }

    fn session(core: &Rc<Shared>) -> Session<C> {
        Session { shared: Shared::clone(core), open: Vec::new() }
    }

    /// Performs the step's task on a reused or new connection. A refusal of the task is a response,
    /// and gives `Ok(Outcome::Rejected)`.
    async fn call(
        session: &mut Session<C>,
        call: &Call<C>,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let reusable = session.take_connection(call);
        let (server, mut client) = match reusable {
            Some((server, client)) if client.is_open().await => (server, client),
            _ => {
                let start = clock::now();
                let opened = Box::pin(C::open(&session.shared, &call.server, vu, answer.trace));
                let (client, greeting) = opened.await?;
                // The greeting and the login count as connect time, not as the first response byte.
                answer.trace.logged_in(start);
                // `keep_message` replaces the response that checks read. `""` means no headers.
                answer.keep_message("", greeting.as_bytes());
                (call.server.clone(), client)
            }
        };

        // A step that only logs in has the greeting as its response.
        let Some(task) = &call.task else {
            client.quit().await?;
            return Ok(Outcome::Ok);
        };

        // For other steps, checks must see the response to the task, not the greeting.
        answer.keep_message("", b"");
        let (status, outcome) = match client.execute(task, answer).await {
            Ok(status) => (status, Outcome::Ok),
            Err(TaskError::Failed(failure)) => return Err(failure),
            Err(TaskError::Refused(status, reason)) => {
                answer.keep_message("", reason.as_bytes());
                answer.reason = reason;
                (status, Outcome::Rejected)
            }
        };
        answer.trace.status.set(Some(status));

        // A server may close the connection together with a refusal, as with status 421.
        if !call.keeps_open {
            quit_quietly(client).await;
        } else if outcome == Outcome::Ok || client.is_open().await {
            session.keep_connection(server, client);
        }
        Ok(outcome)
    }

    async fn close(session: &mut Session<C>) {
        while let Some((_, client)) = session.open.pop() {
            quit_quietly(client).await;
        }
    }
}

/// A failure is only logged: it does not undo what the server has already confirmed.
async fn quit_quietly(client: impl Client) {
    if let Err(failure) = client.quit().await {
        tracing::debug!(why = failure.message, "failed to close a connection gracefully");
    }
}

/// Validates a value for a command line of a protocol, to prevent command injection.
///
/// # Errors
/// If the value contains a line break or NUL.
pub fn one_line(name: &str, value: String) -> Result<String, PrepareError> {
    if value.contains(['\r', '\n', '\0']) {
        return Err(KeyError::LineBreak { key: name.to_owned() }.into());
    }
    Ok(value)
}
