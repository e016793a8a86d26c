//! Commands to one server of MongoDB, as `OP_MSG`.

use bson::spec::BinarySubtype;
use bson::{Binary, Bson, Document, doc};
use hyperscale_net::{Dialer, Origin, Stream};
use rsasl::prelude::{Mechname, SASLClient, SASLConfig};
use tokio::io::AsyncReadExt as _;

use crate::delivery::failure::Failure;
use crate::delivery::response::detail;

const OP_MSG: u32 = 2013;
/// Only one request is in flight at a time.
const REQUEST_ID: u32 = 1;
/// Length, two IDs, operation, flags, and the kind of the only section.
const HEAD_BYTES: usize = 21;
const REPLY_BYTES_MAX: usize = 1 << 20;
const MECHANISM: &str = "SCRAM-SHA-256";
/// Error codes of a server that is shutting down, has stepped down, or cannot reach a peer.
const TRANSIENT: [i32; 14] =
    [6, 7, 64, 89, 91, 134, 189, 262, 9001, 10_107, 11_600, 11_602, 13_435, 13_436];

pub(super) struct Connection(Stream);

fn permanent(error: impl std::fmt::Display) -> Failure {
    Failure::Permanent(error.to_string())
}

impl Connection {
    pub(super) async fn open(dialer: &Dialer, origin: &Origin) -> Result<Self, Failure> {
        let dialed = dialer.dial(origin, &[]).await;
        Ok(Self(dialed.map_err(|failure| Failure::Transient(failure.message))?.0))
    }

    /// Runs a command. Fails if any part of it fails, including single writes.
    pub(super) async fn execute(
        &mut self,
        database: &str,
        mut command: Document,
    ) -> Result<Document, Failure> {
        let lost =
            |error: std::io::Error| Failure::Transient(format!("the connection is lost: {error}"));
        command.insert("$db", database);
        let body = command.to_vec().map_err(permanent)?;
        let length = u32::try_from(HEAD_BYTES + body.len()).map_err(permanent)?;
        let head = [length, REQUEST_ID, 0, OP_MSG, 0].map(u32::to_le_bytes);
        self.0.write(&[head.as_flattened(), &[0], &body].concat()).await.map_err(lost)?;

        let mut head = [0; HEAD_BYTES];
        self.0.read_exact(&mut head).await.map_err(lost)?;
        let length = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
        if head[8..16] != *[REQUEST_ID, OP_MSG].map(u32::to_le_bytes).as_flattened()
            || !(HEAD_BYTES..REPLY_BYTES_MAX).contains(&length)
        {
            return Err(permanent(format!(
                "the server is not MongoDB: it sent `{}`",
                head.escape_ascii()
            )));
        }
        let mut body = vec![0; length - HEAD_BYTES];
        self.0.read_exact(&mut body).await.map_err(lost)?;
        let reply = Document::from_reader(&body[..]).map_err(permanent)?;
        let Some(error) = error_in(&reply) else { return Ok(reply) };
        let why = format!("MongoDB refused{}", detail(error.get_str("errmsg").unwrap_or_default()));
        let is_transient = error.get_i32("code").is_ok_and(|code| TRANSIENT.contains(&code));
        Err(if is_transient { Failure::Transient(why) } else { Failure::Permanent(why) })
    }

    pub(super) async fn log_in(
        &mut self,
        database: &str,
        user: &str,
        password: &str,
    ) -> Result<(), Failure> {
        let config = SASLConfig::with_credentials(None, user.to_owned(), password.to_owned());
        let mechanism = Mechname::parse(MECHANISM.as_bytes()).map_err(permanent)?;
        let client = SASLClient::new(config.map_err(permanent)?);
        let mut session = client.start_suggested(&[mechanism]).map_err(permanent)?;
        let mut command = doc! { "saslStart": 1, "mechanism": MECHANISM, "options": { "skipEmptyExchange": true } };
        let mut challenge: Option<Vec<u8>> = None;
        loop {
            let mut bytes = Vec::new();
            // The last step verifies the server's signature.
            if session.step(challenge.as_deref(), &mut bytes).map_err(permanent)?.is_finished() {
                return Ok(());
            }
            command.insert("payload", Binary { subtype: BinarySubtype::Generic, bytes });
            let reply = self.execute(database, command).await?;
            challenge = Some(reply.get_binary_generic("payload").map_err(permanent)?.clone());
            command = doc! { "saslContinue": 1, "conversationId": reply.get("conversationId") };
        }
    }
}

/// A write that fails still has `ok: 1`.
fn error_in(reply: &Document) -> Option<&Document> {
    if ![Bson::Double(1.0), Bson::Int32(1), Bson::Int64(1)]
        .iter()
        .any(|ok| reply.get("ok") == Some(ok))
    {
        return Some(reply);
    }
    let of_row = reply.get_array("writeErrors").ok().and_then(|all| all.first()?.as_document());
    of_row.or_else(|| reply.get_document("writeConcernError").ok())
}
