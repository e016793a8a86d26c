//! MongoDB: a document for each row, which a later row of the same second replaces.

mod connection;

use std::collections::VecDeque;
use std::time::Duration;

use bson::{Bson, DateTime, Document, doc};
use hyperscale_net::{Dialer, Origin};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use url::form_urlencoded;

use crate::delivery::failure::Failure;
use crate::delivery::send::{Receiver, Sending, Transport};
use crate::destinations::json::Json;
use crate::destinations::mongodb::connection::Connection;
use crate::live::rows;
use crate::{OutputKind, OutputParts};

pub(crate) const OUTPUT: OutputKind = OutputKind { name: "mongodb", open };

const EXAMPLE: &str = "write mongodb://USER:PASSWORD@HOST/DATABASE";
/// Each with the field that identifies its rows.
const COLLECTIONS: [(&str, &str); 3] =
    [("hyperscale_steps", "step"), ("hyperscale_load", "vus"), ("hyperscale_metrics", "metric")];
/// Keeps a command below the limit of 16 MiB.
const ROWS_AT_ONCE: usize = 500;
/// Maximum time for a member to connect and respond to `hello`.
const HELLO_MAX: Duration = Duration::from_secs(4);

#[derive(Default)]
struct Mongo {
    hosts: VecDeque<(String, u16)>,
    database: String,
    login: Option<(String, String)>,
    auth_source: Option<String>,
    replica_set: Option<String>,
    write_concern: Option<Bson>,
    is_tls: bool,
    is_direct: bool,
    connection: Option<Connection>,
}

fn host_and_port(destination: &str) -> Option<(String, u16)> {
    let address = Transport::address(destination, 27_017).ok()?;
    let (host, port) = address.rsplit_once(':')?;
    let is_valid = !host.is_empty() && (host.starts_with('[') || !host.contains(':'));
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?)).filter(|_| is_valid)
}

fn open(destination: &str) -> Result<OutputParts, String> {
    if destination.starts_with("mongodb+srv://") {
        return Err("mongodb+srv:// is not supported; list the hosts of its SRV record, as in \
                    mongodb://A,B,C/DATABASE?tls=true&authSource=admin"
            .to_owned());
    }
    let wrong = || format!("`{destination}` names no hosts and database of MongoDB; {EXAMPLE}");
    let rest = destination.strip_prefix("mongodb://").ok_or_else(wrong)?;
    let (hosts, rest) =
        rest.split_once('/').filter(|(_, rest)| !rest.contains('@')).ok_or_else(wrong)?;
    let (database, options) = rest.split_once('?').unwrap_or((rest, ""));
    let (login, hosts) =
        hosts.rsplit_once('@').map_or((None, hosts), |(login, hosts)| (Some(login), hosts));
    if database.is_empty() {
        return Err(wrong());
    }
    let plain = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let login = login.map(|login| login.split_once(':').unwrap_or((login, "")));
    let mut mongo = Mongo {
        hosts: hosts.split(',').map(host_and_port).collect::<Option<_>>().ok_or_else(wrong)?,
        database: plain(database),
        login: login.map(|(user, password)| (plain(user), plain(password))),
        ..Mongo::default()
    };
    for (name, value) in form_urlencoded::parse(options.as_bytes()) {
        match (name.to_ascii_lowercase().as_str(), &*value) {
            ("authsource", _) => mongo.auth_source = Some(value.into_owned()),
            ("replicaset", _) => mongo.replica_set = Some(value.into_owned()),
            ("tls" | "ssl", "true" | "false") => mongo.is_tls = value == "true",
            ("directconnection", "true" | "false") => mongo.is_direct = value == "true",
            // Without an acknowledgment, a loss could not be reported.
            ("w", w) if w != "0" => {
                mongo.write_concern = Some(w.parse().map_or_else(|_name| w.into(), Bson::Int32));
            }
            // Common in copied URLs, and harmless: writes are always retried.
            ("retrywrites" | "appname", _) | ("authmechanism", "SCRAM-SHA-256") => {}
            _ => {
                return Err(format!(
                    "the option `{name}` or its value is not supported; there are authSource, tls, \
                     replicaSet, directConnection, and w"
                ));
            }
        }
    }
    Ok((Box::new(Json), Transport::Custom(Box::new(mongo))))
}

impl Mongo {
    /// Finds the primary through the next seed host, so a host that is down costs only one retry.
    async fn connect(&mut self, dialer: &Dialer) -> Result<Connection, Failure> {
        let seed = self.hosts[0].clone();
        self.hosts.rotate_left(1);
        let (mut connection, mut hello) = self.hello(seed, dialer).await?;
        let is_primary = |hello: &Document| hello.get_bool("isWritablePrimary").unwrap_or(false);
        if !is_primary(&hello)
            && !self.is_direct
            && let Some(primary) = hello.get_str("primary").ok().and_then(host_and_port)
        {
            (connection, hello) = self.hello(primary, dialer).await?;
        }
        if !is_primary(&hello) {
            return Err(Failure::Transient("no primary was found".to_owned()));
        }
        if let Some((user, password)) = &self.login {
            connection
                .log_in(self.auth_source.as_ref().unwrap_or(&self.database), user, password)
                .await?;
        }
        Ok(connection)
    }

    async fn hello(
        &self,
        (host, port): (String, u16),
        dialer: &Dialer,
    ) -> Result<(Connection, Document), Failure> {
        let origin = Origin { is_tls: self.is_tls, host, port };
        let greeted = tokio::time::timeout(HELLO_MAX, async {
            let mut connection = Connection::open(dialer, &origin).await?;
            let hello = connection.execute("admin", doc! { "hello": 1 }).await?;
            Ok((connection, hello))
        });
        let late =
            |_elapsed| Failure::Transient(format!("{}:{port} does not respond", origin.host));
        let (connection, hello) = greeted.await.map_err(late)??;
        match &self.replica_set {
            Some(set) if hello.get_str("setName").ok() != Some(set) => Err(Failure::Permanent(
                format!("{}:{port} is not in the replica set {set}", origin.host),
            )),
            _ => Ok((connection, hello)),
        }
    }
}

impl Receiver for Mongo {
    fn send<'a>(&'a mut self, lines: &'a [u8], dialer: &'a Dialer) -> Sending<'a> {
        Box::pin(async {
            let rows = rows::parse(lines)?;
            // Taken out, so that the connection is dropped after an error or a timeout.
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => self.connect(dialer).await?,
            };
            for (collection, field) in COLLECTIONS {
                let rows: Vec<&Value> =
                    rows.iter().filter(|row| row.get(field).is_some()).collect();
                for rows in rows.chunks(ROWS_AT_ONCE) {
                    let updates: Vec<Document> = rows.iter().copied().map(upsert).collect();
                    let mut command = doc! { "update": collection, "updates": updates };
                    if let Some(w) = &self.write_concern {
                        command.insert("writeConcern", doc! { "w": w });
                    }
                    connection.execute(&self.database, command).await?;
                }
            }
            self.connection = Some(connection);
            Ok(())
        })
    }
}

fn upsert(row: &Value) -> Document {
    let mut document = document(row);
    document.insert("at", row["at"].as_i64().map(DateTime::from_millis));
    doc! { "q": { "_id": rows::id(row) }, "u": document, "upsert": true }
}

/// Not as Extended JSON, in which a label such as `$date` has a meaning.
fn document(object: &Value) -> Document {
    let fields = object.as_object().into_iter().flatten();
    fields.map(|(name, value)| (name.clone(), bson(value))).collect()
}

fn bson(value: &Value) -> Bson {
    match value {
        Value::Null => Bson::Null,
        Value::Bool(value) => Bson::Boolean(*value),
        Value::Number(number) => {
            number.as_i64().map_or_else(|| number.as_f64().into(), Bson::Int64)
        }
        Value::String(text) => text.into(),
        Value::Array(items) => Bson::Array(items.iter().map(bson).collect()),
        Value::Object(_) => document(value).into(),
    }
}
