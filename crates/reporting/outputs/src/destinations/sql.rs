//! PostgreSQL and MySQL. The rows are sent as one JSON value, which the database unpacks.

mod dialects;

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_protocol_sql::{SqlAddress, SqlClient, SqlError};
use serde_json::Value;
use url::Url;

use crate::delivery::connection::with_timeout;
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
        Box::new(Database { address: address.clone(), dialect, session: None })
    };
    Ok(OutputParts { format: Box::new(JsonLines), transport: Transport::Local(Box::new(create)) })
}

struct Database {
    address: SqlAddress,
    dialect: &'static Dialect,
    session: Option<Session>,
}

impl LocalClient for Database {
    /// Stores a message of JSON lines. Rows with the same key replace each other, so a retry or
    /// late data causes no duplicates. The statements therefore need no transaction, which would
    /// cost two more round trips.
    fn send<'a>(&'a mut self, lines: &'a [u8]) -> SendFuture<'a> {
        Box::pin(async {
            let session = match &mut self.session {
                Some(session) => session,
                None => self.session.insert(Session::open(&self.address, self.dialect).await?),
            };
            session.store_lines(self.dialect, lines).await
        })
    }
}

/// A connection, and what it has learned that saves round trips.
struct Session {
    client: SqlClient,
    /// The `CREATE` statements of the tables that are known to exist.
    existing_tables: BTreeSet<&'static str>,
    /// Whether a table was missing and the user could create it.
    has_created_table: bool,
    /// The tags of the previous message. Most messages repeat them.
    stored_tags: BTreeMap<String, Value>,
}

impl Session {
    async fn open(address: &SqlAddress, dialect: &Dialect) -> Result<Self, Failure> {
        let mut session = Self {
            client: with_timeout(0, SqlClient::connect(address)).await??,
            existing_tables: BTreeSet::new(),
            has_created_table: false,
            stored_tags: BTreeMap::new(),
        };
        if let Some(statement) = dialect.enable_autocommit {
            session.execute(statement, None).await?.map_err(classify_error)?;
        }
        Ok(session)
    }

    async fn store_lines(&mut self, dialect: &Dialect, lines: &[u8]) -> Result<(), Failure> {
        // Each line is one row as JSON. The details are the rows for the optional tables below.
        // They are stored by key, so the later row wins if a message has a second twice.
        let details = Details::from_rows(&rows::parse(lines)?);
        let lines = String::from_utf8_lossy(lines);
        let json_array = format!("[{}]", lines.trim_end().replace('\n', ","));

        for (create, insert) in dialect.create.into_iter().zip(dialect.insert) {
            self.store_rows(create, insert, &json_array).await?;
        }

        let mut new_tags = details.tags.clone();
        new_tags.retain(|key, tag| self.stored_tags.get(key) != Some(&*tag));

        // These tables come last, so that a user who may not create them still gets the steps and
        // the load.
        for (table, rows) in [
            (&dialect.tags, new_tags),
            (&dialect.checks, details.checks),
            (&dialect.metrics, details.metrics),
        ] {
            if !rows.is_empty() {
                let json_array = rows.into_values().collect::<Value>().to_string();
                self.store_rows(table.create, table.insert, &json_array).await?;
            }
        }

        self.stored_tags = details.tags;
        Ok(())
    }

    /// Inserts the rows. It creates tables only after it has found a table missing, so a user with
    /// existing tables needs no permission to create any.
    async fn store_rows(
        &mut self,
        create: &'static str,
        insert: &str,
        rows: &str,
    ) -> Result<(), Failure> {
        // An error ends the session, so the table exists by the time of the next call.
        let is_first_use = self.existing_tables.insert(create);
        let is_probably_missing = is_first_use && self.has_created_table;

        if !is_probably_missing {
            match self.execute(insert, Some(rows)).await? {
                Err(error) if MISSING_TABLE_STATES.contains(&&*error.state) => {}
                stored => return stored.map_err(classify_error),
            }
        }

        self.execute(create, None).await?.map_err(classify_error)?;
        self.has_created_table = true;
        self.execute(insert, Some(rows)).await?.map_err(classify_error)
    }

    /// The outer error is a failed connection, and the inner error is a rejected statement.
    async fn execute(
        &mut self,
        statement: &str,
        rows: Option<&str>,
    ) -> Result<Result<(), SqlError>, Failure> {
        let bytes = rows.map_or(0, str::len);
        Ok(with_timeout(bytes, self.client.execute(statement, rows)).await??)
    }
}

/// Errors in the SQLSTATE classes for data (22), constraints (23), and syntax or access (42) are
/// permanent. All others are retried.
fn classify_error(SqlError { state, message, .. }: SqlError) -> Failure {
    match state.get(..2) {
        Some("22" | "23" | "42") => Failure::Permanent(message),
        _ => Failure::Transient(message),
    }
}
