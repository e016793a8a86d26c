//! MongoDB: a document for each row, which a later row of the same second replaces.

mod connection;
mod settings;

use std::time::Duration;

use bson::{Bson, DateTime, Document, doc};
use hyperscale_net::{Dialer, Origin};
use serde_json::Value;

use crate::delivery::connection::with_timeout;
use crate::delivery::failure::Failure;
use crate::delivery::transport::{Client, SendFuture, Transport};
use crate::destinations::json::JsonLines;
use crate::destinations::mongodb::connection::Connection;
use crate::destinations::mongodb::settings::{MongoUrlError, Server, Settings};
use crate::destinations::{OutputKind, OutputParts};
use crate::live::rows;

pub(crate) const OUTPUT: OutputKind =
    OutputKind { name: "mongodb", open: |destination| Ok(open(destination)?) };

/// The collections, each with a field that only its rows have.
const COLLECTIONS: [(&str, &str); 3] =
    [("hyperscale_steps", "step"), ("hyperscale_load", "vus"), ("hyperscale_metrics", "metric")];
/// Keeps a command below the limit of 16 MiB.
const ROWS_PER_COMMAND: usize = 500;
/// Maximum time for a server to accept a connection and respond to `hello`.
const HELLO_TIMEOUT: Duration = Duration::from_secs(4);

fn open(destination: &str) -> Result<OutputParts, MongoUrlError> {
    let mongo = Mongo { settings: Settings::parse(destination)?, connection: None };
    Ok(OutputParts { format: Box::new(JsonLines), transport: Transport::Custom(Box::new(mongo)) })
}

struct Mongo {
    settings: Settings,
    connection: Option<Connection>,
}

impl Client for Mongo {
    fn has_own_timeouts(&self) -> bool {
        true
    }

    fn send<'a>(&'a mut self, lines: &'a [u8], dialer: &'a Dialer) -> SendFuture<'a> {
        Box::pin(async {
            let rows = rows::parse(lines)?;

            // The connection is put back only on success, so an error or a timeout closes it.
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => self.connect_to_primary(dialer).await?,
            };

            for (collection, field) in COLLECTIONS {
                let rows: Vec<_> = rows.iter().filter(|row| row.get(field).is_some()).collect();
                for chunk in rows.chunks(ROWS_PER_COMMAND) {
                    let command = self.update_command(collection, chunk);
                    let update = connection.execute(&self.settings.database, command);
                    with_timeout(lines.len(), update).await??;
                }
            }

            self.connection = Some(connection);
            Ok(())
        })
    }
}

/// A connected server, and what it said about its replica set.
struct Member {
    connection: Connection,
    is_primary: bool,
    primary: Option<Server>,
}

impl Mongo {
    /// Finds the primary, which is the only member that accepts writes, and logs in.
    async fn connect_to_primary(&mut self, dialer: &Dialer) -> Result<Connection, Failure> {
        // Each attempt starts from another seed, so a server that is down costs only one retry.
        let seed = self.settings.seeds[0].clone();
        self.settings.seeds.rotate_left(1);

        let mut member = self.connect_to_member(seed, dialer).await?;
        if !member.is_primary
            && !self.settings.is_direct
            && let Some(primary) = member.primary
        {
            member = self.connect_to_member(primary, dialer).await?;
        }
        if !member.is_primary {
            return Err(Failure::transient("no primary was found"));
        }

        if let Some(login) = &self.settings.login {
            let database = self.settings.auth_source.as_ref().unwrap_or(&self.settings.database);
            let logging_in = member.connection.log_in(database, &login.user, &login.password);
            with_timeout(0, logging_in).await??;
        }
        Ok(member.connection)
    }

    /// Asks a server for its role, and checks that it is in the replica set that the URL names.
    async fn connect_to_member(&self, server: Server, dialer: &Dialer) -> Result<Member, Failure> {
        let address = format!("{}:{}", server.host, server.port);
        let origin = Origin { is_tls: self.settings.is_tls, host: server.host, port: server.port };

        let handshake = async {
            let mut connection = Connection::open(dialer, &origin).await?;
            let hello = connection.execute("admin", doc! { "hello": 1 }).await?;
            Ok::<_, Failure>((connection, hello))
        };
        let (connection, hello) = tokio::time::timeout(HELLO_TIMEOUT, handshake)
            .await
            .map_err(|_elapsed| Failure::Transient(format!("{address} does not respond")))??;

        if let Some(set) = &self.settings.replica_set
            && hello.get_str("setName").ok() != Some(set)
        {
            return Err(Failure::Permanent(format!("{address} is not in the replica set {set}")));
        }

        Ok(Member {
            connection,
            is_primary: hello.get_bool("isWritablePrimary").unwrap_or(false),
            primary: hello.get_str("primary").ok().and_then(Server::parse),
        })
    }

    fn update_command(&self, collection: &str, rows: &[&Value]) -> Document {
        let updates: Vec<Document> = rows.iter().copied().map(upsert_statement).collect();
        let mut command = doc! { "update": collection, "updates": updates };
        if let Some(write_concern) = &self.settings.write_concern {
            command.insert("writeConcern", doc! { "w": write_concern });
        }
        command
    }
}

fn upsert_statement(row: &Value) -> Document {
    let mut document = to_document(row);
    document.insert("at", row["at"].as_i64().map(DateTime::from_millis));
    doc! { "q": { "_id": rows::id(row) }, "u": document, "upsert": true }
}

/// Converts field by field. Reading the object as Extended JSON would give a special meaning to a
/// label such as `$date`.
fn to_document(object: &Value) -> Document {
    let fields = object.as_object().into_iter().flatten();
    fields.map(|(name, value)| (name.clone(), to_bson(value))).collect()
}

fn to_bson(value: &Value) -> Bson {
    match value {
        Value::Null => Bson::Null,
        Value::Bool(value) => Bson::Boolean(*value),
        Value::Number(number) => {
            number.as_i64().map_or_else(|| number.as_f64().into(), Bson::Int64)
        }
        Value::String(text) => text.into(),
        Value::Array(items) => Bson::Array(items.iter().map(to_bson).collect()),
        Value::Object(_) => to_document(value).into(),
    }
}
