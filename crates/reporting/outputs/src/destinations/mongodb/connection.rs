//! Sends commands to one MongoDB server, as `OP_MSG` messages of its wire protocol.

use bson::spec::BinarySubtype;
use bson::{Binary, Bson, Document, doc};
use hyperscale_net::{Dialer, Origin, Stream};
use rsasl::prelude::{Mechname, SASLClient, SASLConfig};
use tokio::io::AsyncReadExt as _;

use crate::delivery::failure::Failure;
use crate::delivery::response::detail_suffix;

const OP_MSG: u32 = 2013;
/// Only one request is in flight at a time.
const REQUEST_ID: u32 = 1;
/// A message starts with five 32-bit integers: its length, its ID, the ID that it responds to, the
/// operation, and flags. One byte with the kind of its only section follows.
const HEAD_BYTES: usize = 21;
/// The kind of section that contains one document.
const BODY_SECTION: u8 = 0;
const REPLY_BYTES_MAX: usize = 1 << 20;
const MECHANISM: &str = "SCRAM-SHA-256";
/// Error codes of a server that is shutting down, has stepped down, or cannot reach a peer.
const TRANSIENT: [i32; 14] =
    [6, 7, 64, 89, 91, 134, 189, 262, 9001, 10_107, 11_600, 11_602, 13_435, 13_436];

pub(super) struct Connection(Stream);

impl Connection {
    pub(super) async fn open(dialer: &Dialer, origin: &Origin) -> Result<Self, Failure> {
        let (stream, _) = dialer.dial(origin, &[]).await?;
        Ok(Self(stream))
    }

    /// Runs a command. Fails if any part of it fails, including single writes.
    pub(super) async fn execute(
        &mut self,
        database: &str,
        mut command: Document,
    ) -> Result<Document, Failure> {
        command.insert("$db", database);
        self.write_command(&command).await?;

        let reply = self.read_reply().await?;
        match find_error(&reply) {
            Some(error) => Err(classify_error(error)),
            None => Ok(reply),
        }
    }

    async fn write_command(&mut self, command: &Document) -> Result<(), Failure> {
        let body = command.to_vec().map_err(Failure::permanent)?;
        let length = u32::try_from(HEAD_BYTES + body.len()).map_err(Failure::permanent)?;
        let head = [length, REQUEST_ID, 0, OP_MSG, 0].map(u32::to_le_bytes);

        let message = [head.as_flattened(), &[BODY_SECTION], &body].concat();
        self.0.write(&message).await.map_err(connection_lost)?;
        Ok(())
    }

    async fn read_reply(&mut self) -> Result<Document, Failure> {
        let mut head = [0; HEAD_BYTES];
        self.0.read_exact(&mut head).await.map_err(connection_lost)?;

        let (integers, _section_kind) = head.as_chunks();
        let length = u32::from_le_bytes(integers[0]) as usize;
        let responds_to = u32::from_le_bytes(integers[2]);
        let operation = u32::from_le_bytes(integers[3]);
        if responds_to != REQUEST_ID
            || operation != OP_MSG
            || !(HEAD_BYTES..REPLY_BYTES_MAX).contains(&length)
        {
            let head = head.escape_ascii();
            return Err(Failure::Permanent(format!("the server is not MongoDB: it sent `{head}`")));
        }

        let mut body = vec![0; length - HEAD_BYTES];
        self.0.read_exact(&mut body).await.map_err(connection_lost)?;
        Document::from_reader(&body[..]).map_err(Failure::permanent)
    }

    /// Authenticates with SCRAM, by relaying messages between the SASL library and the server.
    /// `database` is the one in which the user is defined.
    pub(super) async fn log_in(
        &mut self,
        database: &str,
        user: &str,
        password: &str,
    ) -> Result<(), Failure> {
        // `None` is the authorization identity: the user does not act for another user.
        let config = SASLConfig::with_credentials(None, user.to_owned(), password.to_owned());
        let mechanism = Mechname::parse(MECHANISM.as_bytes()).map_err(Failure::permanent)?;
        let client = SASLClient::new(config.map_err(Failure::permanent)?);
        let mut session = client.start_suggested(&[mechanism]).map_err(Failure::permanent)?;

        // Without `skipEmptyExchange`, the server would expect one more, empty message at the end.
        let mut command = doc! {
            "saslStart": 1,
            "mechanism": MECHANISM,
            "options": { "skipEmptyExchange": true },
        };
        let mut challenge: Option<Vec<u8>> = None;

        loop {
            let mut bytes = Vec::new();
            let state =
                session.step(challenge.as_deref(), &mut bytes).map_err(Failure::permanent)?;
            // The last step only verifies the server's signature, and has nothing to send.
            if state.is_finished() {
                return Ok(());
            }

            command.insert("payload", Binary { subtype: BinarySubtype::Generic, bytes });
            let reply = self.execute(database, command).await?;
            challenge =
                Some(reply.get_binary_generic("payload").map_err(Failure::permanent)?.clone());
            command = doc! { "saslContinue": 1, "conversationId": reply.get("conversationId") };
        }
    }
}

/// Returns the part of a reply that has the `code` and the `errmsg` of its first error.
fn find_error(reply: &Document) -> Option<&Document> {
    let is_ok =
        matches!(reply.get("ok"), Some(Bson::Double(1.0) | Bson::Int32(1) | Bson::Int64(1)));
    if !is_ok {
        return Some(reply);
    }

    // A command whose writes fail still has `ok: 1`.
    let write_error =
        reply.get_array("writeErrors").ok().and_then(|errors| errors.first()?.as_document());
    write_error.or_else(|| reply.get_document("writeConcernError").ok())
}

fn classify_error(error: &Document) -> Failure {
    let message = error.get_str("errmsg").unwrap_or_default();
    let reason = format!("MongoDB refused{}", detail_suffix(message));
    let is_transient = error.get_i32("code").is_ok_and(|code| TRANSIENT.contains(&code));
    if is_transient { Failure::Transient(reason) } else { Failure::Permanent(reason) }
}

fn connection_lost(error: std::io::Error) -> Failure {
    Failure::Transient(format!("the connection is lost: {error}"))
}
