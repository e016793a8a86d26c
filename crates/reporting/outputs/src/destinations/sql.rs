//! PostgreSQL and MySQL. The rows are sent as one JSON value, which the database unpacks.

mod dialects;

use hyperscale_protocol_sql::{SqlAddress, SqlClient, SqlError};
use serde_json::Value;
use url::Url;

use crate::delivery::failure::Failure;
use crate::delivery::transport::{LocalClient, SendFuture, Transport};
use crate::destinations::json::JsonLines;
use crate::destinations::sql::dialects::{Dialect, MYSQL_SQL, POSTGRES_SQL};
use crate::destinations::{OpenError, OutputKind, OutputParts};
use crate::live::rows::{self, Details};

pub(crate) const POSTGRES: OutputKind = OutputKind {
    name: "postgres",
    open: |destination| Ok(open(destination, &["postgres", "postgresql"], &POSTGRES_SQL)?),
};
pub(crate) const MYSQL: OutputKind = OutputKind {
    name: "mysql",
    open: |destination| Ok(open(destination, &["mysql", "mariadb"], &MYSQL_SQL)?),
};

/// The SQLSTATE for a missing table in PostgreSQL and in MySQL.
const MISSING_TABLE_STATES: [&str; 2] = ["42P01", "42S02"];

#[derive(Debug, thiserror::Error)]
enum SqlUrlError {
    #[error("`{url}` is not a URL ({source}); write {scheme}://USER:PASSWORD@HOST/DATABASE")]
    Malformed { url: String, scheme: &'static str, source: url::ParseError },
    #[error("the URL begins with {found}://; write {scheme}://USER:PASSWORD@HOST/DATABASE")]
    WrongScheme { found: String, scheme: &'static str },
    #[error(transparent)]
    RejectedByClient(OpenError),
}

/// Parses a URL that has one of the `schemes`. Errors recommend the first scheme.
fn open(
    destination: &str,
    schemes: &[&'static str],
    dialect: &'static Dialect,
) -> Result<OutputParts, SqlUrlError> {
    let scheme = schemes[0];
    let url = Url::parse(destination).map_err(|source| SqlUrlError::Malformed {
        url: destination.to_owned(),
        scheme,
        source,
    })?;
    if !schemes.contains(&url.scheme()) {
        return Err(SqlUrlError::WrongScheme { found: url.scheme().to_owned(), scheme });
    }

    let address = SqlAddress::new(&url, &|name| std::env::var(name).ok())
        .map_err(|error| SqlUrlError::RejectedByClient(error.into()))?;
    let create = move || -> Box<dyn LocalClient> {
        Box::new(Database { address: address.clone(), dialect, client: None })
    };
    Ok(OutputParts { format: Box::new(JsonLines), transport: Transport::Local(Box::new(create)) })
}

struct Database {
    address: SqlAddress,
    dialect: &'static Dialect,
    client: Option<SqlClient>,
}

impl LocalClient for Database {
    /// Stores a message of JSON lines. Rows with the same key replace each other, so a retry or
    /// late data causes no duplicates. After an error, the caller drops this client with its
    /// connection, which ends any open transaction.
    fn send<'a>(&'a mut self, lines: &'a [u8]) -> SendFuture<'a> {
        Box::pin(async {
            // Each line is one row as JSON. The details are the rows for the optional tables below.
            // They are stored by key, so the later row wins if a message has a second twice.
            let details = Details::from_rows(&rows::parse(lines)?);
            let lines = String::from_utf8_lossy(lines);
            let json_array = format!("[{}]", lines.trim_end().replace('\n', ","));

            let client = match &mut self.client {
                Some(client) => client,
                None => self.client.insert(SqlClient::connect(&self.address).await?),
            };
            // `create` and `insert` are the statements for the tables of steps and of load.
            let Dialect { create, insert, tags, checks, metrics } = self.dialect;
            store_or_create(client, create, insert, &json_array).await?;

            // These tables come last and in separate transactions, so that a user who may not
            // create them still gets the steps and the load.
            let optional_tables =
                [(tags, details.tags), (checks, details.checks), (metrics, details.metrics)];
            for (table, rows) in optional_tables {
                if !rows.is_empty() {
                    let json_array = rows.into_values().collect::<Value>().to_string();
                    store_or_create(client, &[table.create], &[table.insert], &json_array).await?;
                }
            }
            Ok(())
        })
    }
}

/// Inserts the rows. Only if a table is missing does it create the tables and try again, so a user
/// with existing tables needs no permission to create any.
async fn store_or_create(
    client: &mut SqlClient,
    create: &[&str],
    insert: &[&str],
    rows: &str,
) -> Result<(), Failure> {
    match store(client, insert, rows).await? {
        Err(error) if MISSING_TABLE_STATES.contains(&&*error.state) => {}
        stored => return stored.map_err(classify_error),
    }

    for statement in std::iter::once(&"ROLLBACK").chain(create) {
        client.execute(statement, None).await?.map_err(classify_error)?;
    }
    store(client, insert, rows).await?.map_err(classify_error)
}

/// Runs the inserts in one transaction. The outer error is a failed connection. The inner error is
/// a rejected statement, after which the transaction is still open.
async fn store(
    client: &mut SqlClient,
    inserts: &[&str],
    rows: &str,
) -> Result<Result<(), SqlError>, Failure> {
    let mut statements = vec![("BEGIN", None)];
    statements.extend(inserts.iter().map(|insert| (*insert, Some(rows))));
    statements.push(("COMMIT", None));

    for (statement, parameter) in statements {
        if let Err(error) = client.execute(statement, parameter).await? {
            return Ok(Err(error));
        }
    }
    Ok(Ok(()))
}

/// Errors in the SQLSTATE classes for data (22), constraints (23), and syntax or access (42) are
/// permanent. All others are retried.
fn classify_error(SqlError { state, message, .. }: SqlError) -> Failure {
    match state.get(..2) {
        Some("22" | "23" | "42") => Failure::Permanent(message),
        _ => Failure::Transient(message),
    }
}
