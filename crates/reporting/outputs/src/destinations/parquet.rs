//! Parquet files in object storage or a directory: one per table and minute, rewritten on updates.

mod encoder;
mod schema;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use hyperscale_net::Dialer;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt as _, parse_url_opts};
use serde::Deserialize;
use url::Url;

use crate::delivery::failure::Failure;
use crate::delivery::response::SHOWN_CHARS_MAX;
use crate::delivery::transport::{Client, SendFuture, Transport};
use crate::destinations::json::JsonLines;
use crate::destinations::{OutputKind, OutputParts};
use crate::live::custom::Tags;

pub(crate) const OUTPUT: OutputKind =
    OutputKind { name: "parquet", open: |destination| Ok(open(destination)?) };

/// Number of minutes kept in memory, so that late data can update their files.
const RETAINED_MINUTES: usize = 4;
/// Number of one-second batches buffered before a write.
const BATCHES_PER_WRITE: usize = 60;

#[derive(Debug, thiserror::Error)]
enum StorageError {
    #[error("`{destination}` is not a URL: {source}")]
    InvalidUrl { destination: String, source: url::ParseError },
    #[error(transparent)]
    InvalidPath(io::Error),
    #[error("cannot create the directory {path}: {source}")]
    CreateDirectory { path: PathBuf, source: io::Error },
    #[error("`{destination}` is not a directory")]
    NotADirectory { destination: String },
    #[error(transparent)]
    Store(#[from] Error),
}

/// Opens `s3://BUCKET/PATH`, `gs://…`, `az://…`, or a directory.
fn open(destination: &str) -> Result<OutputParts, StorageError> {
    let url = if destination.contains("://") {
        Url::parse(destination).map_err(|source| StorageError::InvalidUrl {
            destination: destination.to_owned(),
            source,
        })?
    } else {
        create_directory(destination)?
    };

    // The HTTP client of `object_store` needs a default provider for TLS. Installing it fails
    // harmlessly if another output has done so.
    drop(hyperscale_net::crypto_provider().install_default());
    let (store, directory) = parse_url_opts(&url, cloud_settings())?;

    let hint = if url.scheme() == "s3" && std::env::var_os("AWS_ACCESS_KEY_ID").is_none() {
        "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set: "
    } else {
        ""
    };
    let storage = Storage { store, hint, directory, minutes: BTreeMap::new() };
    Ok(OutputParts { format: Box::new(JsonLines), transport: Transport::Custom(Box::new(storage)) })
}

/// Creates a local directory, and returns its `file:` URL.
fn create_directory(destination: &str) -> Result<Url, StorageError> {
    let path = std::path::absolute(destination).map_err(StorageError::InvalidPath)?;
    if let Err(source) = std::fs::create_dir_all(&path) {
        return Err(StorageError::CreateDirectory { path, source });
    }
    Url::from_directory_path(&path)
        .map_err(|()| StorageError::NotADirectory { destination: destination.to_owned() })
}

/// Returns the credentials and endpoints in the environment variables that the clouds' own tools
/// read. The names are in lower case, as `object_store` expects.
fn cloud_settings() -> BTreeMap<String, String> {
    // Variables that are not UTF-8 cannot be cloud settings.
    let variables = std::env::vars_os().filter_map(|(name, value)| {
        Some((name.into_string().ok()?.to_lowercase(), value.into_string().ok()?))
    });
    let mut settings: BTreeMap<_, _> = variables.filter(|(name, _)| is_setting(name)).collect();

    // An explicit `http://` endpoint opts out of TLS.
    let uses_plain_http = ["aws_endpoint", "aws_endpoint_url", "aws_endpoint_url_s3"]
        .iter()
        .any(|name| settings.get(*name).is_some_and(|endpoint| endpoint.starts_with("http://")));
    if uses_plain_http {
        settings.insert("aws_allow_http".to_owned(), "true".to_owned());
    }
    settings
}

/// `object_store` would also take variables such as `TOKEN` and `ENDPOINT`, which belong to the
/// test. These are the ones that its own `from_env` reads.
fn is_setting(name: &str) -> bool {
    ["aws_", "google_", "azure_"].iter().any(|cloud| name.starts_with(cloud))
        || ["service_account", "identity_endpoint"].contains(&name)
}

/// The key of a row, which determines its file and the row that it replaces.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct RowKey {
    /// End of the row's second, in Unix milliseconds.
    at: u64,
    run: String,
    step: Option<String>,
    datacenter: Option<String>,
    metric: Option<String>,
    #[serde(default)]
    tags: Tags,
}

impl RowKey {
    /// Minutes since the Unix epoch. A second that ends on a full minute belongs to the one before.
    const fn minute(&self) -> u64 {
        self.at.saturating_sub(1) / 60_000
    }

    const fn table(&self) -> &'static str {
        match (&self.step, &self.metric) {
            (Some(_), _) => "steps",
            (None, Some(_)) => "metrics",
            (None, None) => "load",
        }
    }
}

/// The rows of one minute, as JSON by key.
type Minute = BTreeMap<RowKey, String>;

struct Storage {
    store: Box<dyn ObjectStore>,
    /// Prefix for errors that names a likely cause.
    hint: &'static str,
    directory: Path,
    minutes: BTreeMap<u64, Minute>,
}

impl Client for Storage {
    fn batches_per_send(&self) -> usize {
        BATCHES_PER_WRITE
    }

    fn send<'a>(&'a mut self, lines: &'a [u8], _: &'a Dialer) -> SendFuture<'a> {
        Box::pin(async {
            let mut changed_minutes = BTreeSet::new();
            for line in String::from_utf8_lossy(lines).lines() {
                let key: RowKey = serde_json::from_str(line).map_err(Failure::permanent)?;
                changed_minutes.insert(key.minute());
                self.minutes.entry(key.minute()).or_default().insert(key, line.to_owned());
            }

            for minute in changed_minutes {
                self.write_files(minute).await?;
            }

            while self.minutes.len() > RETAINED_MINUTES {
                self.minutes.pop_first();
            }
            Ok(())
        })
    }
}

impl Storage {
    /// Writes or replaces the file of each table that has rows in this minute.
    async fn write_files(&self, minute: u64) -> Result<(), Failure> {
        let Some(all_rows) = self.minutes.get(&minute) else { return Ok(()) };
        let start_unix_seconds = minute * 60;

        for (table, schema) in schema::tables() {
            let mut rows = all_rows.iter().filter(|(key, _)| key.table() == table).peekable();
            let Some((first_key, _)) = rows.peek() else { continue };
            let file_name = format!("{}-{start_unix_seconds}.parquet", first_key.run);

            let lines = rows.map(|(_, line)| line.as_str());
            let bytes = encoder::encode(&schema, lines).map_err(Failure::permanent)?;

            let path = self.directory.clone().join(table).join(file_name);
            let stored = self.store.put(&path, bytes.into()).await;
            stored.map_err(|error| classify_error(&error, self.hint))?;
        }
        Ok(())
    }
}

fn classify_error(error: &Error, hint: &str) -> Failure {
    // The service's error details can fill a screen.
    let reason: String = format!("{hint}{error}").chars().take(SHOWN_CHARS_MAX).collect();
    match error {
        Error::NotFound { .. }
        | Error::InvalidPath { .. }
        | Error::NotSupported { .. }
        | Error::PermissionDenied { .. }
        | Error::Unauthenticated { .. } => Failure::Permanent(reason),
        _ => Failure::Transient(reason),
    }
}
