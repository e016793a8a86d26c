//! A prepared `redis` step, and how its replies appear to a test.

use hyperscale_net::Origin;
use hyperscale_protocol::contract::Marks;
use hyperscale_protocol::{Answer, Keys, PrepareError, host_and_port};
use serde_json::Value;

use crate::redis::client::Server;
use crate::redis::command::{Command, Kind};
use crate::redis::connection::Reply;
use crate::redis::reply::{self, ReplyError, Token};

#[derive(Debug)]
pub(crate) struct Call {
    pub(super) server: Server,
    pub(super) commands: Vec<Command>,
    /// Whether the commands begin or end a transaction.
    pub(super) marks: Marks,
    is_pipeline: bool,
    /// Whether even a single string or number is stored as JSON, so that a script knows its type.
    as_json: bool,
}

/// An error with which the server has replied.
pub(super) struct Rejection<'a> {
    /// A word such as `WRONGTYPE`.
    pub(super) code: &'a str,
    pub(super) message: &'a str,
}

impl Call {
    pub(super) fn read(values: &Value) -> Result<Self, PrepareError> {
        let keys = Keys(values);
        let (host, port) = host_and_port(&keys.text("to").unwrap_or_default())?;
        let commands = read_commands(values)?;
        let login = read_login(&keys)?;

        // `tls` is a flag in a test file, but a script can pass certificates in it.
        let tls = keys.tls_override()?;
        let origin = Origin { is_tls: keys.flag_or_false("tls") || tls.is_some(), host, port };

        let mut other_nodes = Vec::new();
        for address in values["other_nodes"].as_array().into_iter().flatten() {
            let (host, port) = host_and_port(address.as_str().unwrap_or_default())?;
            other_nodes.push(Origin { is_tls: origin.is_tls, host, port });
        }

        Ok(Self {
            server: Server { origin, other_nodes, tls, login },
            marks: commands.iter().map(Command::mark).collect(),
            commands,
            is_pipeline: values.get("pipeline").is_some(),
            as_json: keys.flag_or_false("as_json"),
        })
    }

    /// Stores the body that checks and captures read. For a pipeline, it is a JSON list.
    pub(super) fn store_body(
        &self,
        replies: &[Reply],
        answer: &mut Answer<'_>,
    ) -> Result<(), ReplyError> {
        if let [reply] = replies
            && !self.is_pipeline
        {
            return self.store_single_reply(&reply.bytes, answer);
        }

        // Replies are converted only if something reads the body.
        let needed = if answer.needs_body() { replies } else { &[] };
        let list: Value =
            needed.iter().map(|reply| reply::to_json(&reply.bytes)).collect::<Result<_, _>>()?;
        answer.keep_message("", list.to_string().as_bytes());
        Ok(())
    }

    /// Stores a string or a number as it is, an aggregate as JSON, and null as an empty body.
    fn store_single_reply(&self, bytes: &[u8], answer: &mut Answer<'_>) -> Result<(), ReplyError> {
        match reply::first_token(bytes)? {
            Some(_) if self.as_json => {
                answer.keep_message("", reply::to_json(bytes)?.to_string().as_bytes())
            }
            Some((Token::Text(text) | Token::Error(text), _)) => answer.keep_message("", text),
            Some((Token::Number(number), _)) => {
                answer.keep_message("", number.to_string().as_bytes())
            }
            Some((Token::Aggregate(..), _)) if answer.needs_body() => {
                match reply::to_json(bytes)? {
                    // A string with RESP3 attributes begins like an aggregate.
                    Value::String(text) => answer.keep_message("", text.as_bytes()),
                    value => answer.keep_message("", value.to_string().as_bytes()),
                }
            }
            Some((Token::Aggregate(..) | Token::Null, _)) | None => answer.keep_message("", b""),
        }
        Ok(())
    }

    pub(super) fn first_rejection<'a>(&self, replies: &'a [Reply]) -> Option<Rejection<'a>> {
        for (command, reply) in self.commands.iter().zip(replies) {
            if let Some(message) = &reply.error {
                let code = message.split(' ').next().unwrap_or_default();
                return Some(Rejection { code, message });
            }

            // Redis reports a conflict with `WATCH` as null, not as an error.
            if command.kind == Kind::Exec && reply.is_null() {
                let message = if self.as_json {
                    // Scripts look for this text.
                    "redis: nil"
                } else {
                    "`EXEC` was aborted, because a key of `WATCH` has changed"
                };
                return Some(Rejection { code: "WATCH", message });
            }
        }
        None
    }
}

#[derive(Debug, thiserror::Error)]
enum RedisStepError {
    #[error("give either `command`, such as `[ GET, key ]`, or a `pipeline` of commands")]
    NeedsCommandOrPipeline,
    #[error("`command` is empty; write `[ GET, key ]`")]
    EmptyCommand,
    #[error("`user` needs a `password`")]
    MissingPassword,
}

impl From<RedisStepError> for PrepareError {
    fn from(error: RedisStepError) -> Self {
        Self::protocol(error)
    }
}

fn read_commands(values: &Value) -> Result<Vec<Command>, RedisStepError> {
    match (values.get("command"), values["pipeline"].as_array()) {
        (Some(words), None) => Ok(vec![read_command(words)?]),
        (None, Some(pipeline)) if !pipeline.is_empty() => {
            pipeline.iter().map(read_command).collect()
        }
        _ => Err(RedisStepError::NeedsCommandOrPipeline),
    }
}

fn read_command(words: &Value) -> Result<Command, RedisStepError> {
    let words = words.as_array().filter(|words| !words.is_empty());
    let words = words.ok_or(RedisStepError::EmptyCommand)?;

    let to_text = |word: &Value| word.as_str().map_or_else(|| word.to_string(), str::to_owned);
    Ok(Command::new(&words.iter().map(to_text).collect::<Vec<_>>()))
}

/// Returns the commands that log in and select the database.
fn read_login(keys: &Keys<'_>) -> Result<Vec<Command>, RedisStepError> {
    let mut login = Vec::new();
    match (keys.text("user"), keys.text("password")) {
        (Some(user), Some(password)) => login.push(Command::new(&["AUTH", &user, &password])),
        (None, Some(password)) => login.push(Command::new(&["AUTH", &password])),
        (Some(_), None) => return Err(RedisStepError::MissingPassword),
        (None, None) => {}
    }

    // A new connection is already in database 0.
    if let Some(database) = keys.text("database").filter(|number| number != "0") {
        login.push(Command::new(&["SELECT", &database]));
    }
    Ok(login)
}
