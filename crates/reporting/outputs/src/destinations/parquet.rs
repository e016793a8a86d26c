//! Parquet files in object storage or a directory: one per table and minute, rewritten on updates.

mod encoder;
mod schema;

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_net::Dialer;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt as _, parse_url_opts};
use serde::Deserialize;
use url::Url;

use crate::delivery::failure::Failure;
use crate::delivery::send::{Receiver, Sending, Transport};
use crate::destinations::json::Json;
use crate::live::custom::Tags;
use crate::{OutputKind, OutputParts};

pub(crate) const OUTPUT: OutputKind = OutputKind { name: "parquet", open };

/// Number of minutes kept in memory, so that late data can update their files.
const RETAINED: usize = 4;
/// Number of seconds buffered before a write.
const AT_ONCE: usize = 60;

/// The key of a row, which determines its file and the row that it replaces.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    at: u64,
    run: String,
    step: Option<String>,
    datacenter: Option<String>,
    metric: Option<String>,
    #[serde(default)]
    tags: Tags,
}

impl Row {
    const fn table(&self) -> &'static str {
        match (&self.step, &self.metric) {
            (Some(_), _) => "steps",
            (None, Some(_)) => "metrics",
            (None, None) => "load",
        }
    }
}

/// The rows of one minute, as JSON by key.
type Minute = BTreeMap<Row, String>;

struct Storage {
    store: Box<dyn ObjectStore>,
    /// Prefix for errors that names a likely cause.
    hint: &'static str,
    directory: Path,
    minutes: BTreeMap<u64, Minute>,
}

/// `s3://BUCKET/PATH`, `gs://…`, `az://…`, or a directory. Credentials come from the variables that
/// the tools of these clouds read.
fn open(destination: &str) -> Result<OutputParts, String> {
    let url = if destination.contains("://") {
        Url::parse(destination).map_err(|error| format!("`{destination}` is not a URL: {error}"))?
    } else {
        let path = std::path::absolute(destination).map_err(|error| error.to_string())?;
        std::fs::create_dir_all(&path)
            .map_err(|error| format!("cannot create the directory {}: {error}", path.display()))?;
        Url::from_directory_path(&path)
            .map_err(|()| format!("`{destination}` is not a directory"))?
    };
    // Variables that are not UTF-8 cannot be cloud settings.
    let own = std::env::vars_os().filter_map(|(name, value)| {
        Some((name.into_string().ok()?.to_lowercase(), value.into_string().ok()?))
    });
    let own: BTreeMap<String, String> = own.filter(|(name, _)| is_setting(name)).collect();
    // An explicit `http://` endpoint opts out of TLS.
    let is_plain = ["aws_endpoint", "aws_endpoint_url", "aws_endpoint_url_s3"]
        .iter()
        .any(|name| own.get(*name).is_some_and(|endpoint| endpoint.starts_with("http://")));
    let plain = is_plain.then(|| ("aws_allow_http".to_owned(), "true".to_owned()));
    // Fails harmlessly if another output has installed it.
    drop(rustls::crypto::ring::default_provider().install_default());
    let (store, directory) =
        parse_url_opts(&url, own.into_iter().chain(plain)).map_err(|error| error.to_string())?;
    let hint = if url.scheme() == "s3" && std::env::var_os("AWS_ACCESS_KEY_ID").is_none() {
        "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set: "
    } else {
        ""
    };
    let storage = Storage { store, hint, directory, minutes: BTreeMap::new() };
    Ok((Box::new(Json), Transport::Custom(Box::new(storage))))
}

/// `object_store` would also take variables such as `TOKEN` and `ENDPOINT`, which belong to the
/// test. These are the ones that its own `from_env` reads.
fn is_setting(name: &str) -> bool {
    ["aws_", "google_", "azure_"].iter().any(|cloud| name.starts_with(cloud))
        || ["service_account", "identity_endpoint"].contains(&name)
}

impl Receiver for Storage {
    fn at_once(&self) -> usize {
        AT_ONCE
    }

    fn send<'a>(&'a mut self, lines: &'a [u8], _: &'a Dialer) -> Sending<'a> {
        Box::pin(async {
            let mut changed = BTreeSet::new();
            for line in String::from_utf8_lossy(lines).lines() {
                let row: Row = serde_json::from_str(line)
                    .map_err(|error| Failure::Permanent(error.to_string()))?;
                let minute = row.at.saturating_sub(1) / 60_000;
                self.minutes.entry(minute).or_default().insert(row, line.to_owned());
                changed.insert(minute);
            }
            for minute in changed {
                self.write(minute).await?;
            }
            while self.minutes.len() > RETAINED {
                self.minutes.pop_first();
            }
            Ok(())
        })
    }
}

impl Storage {
    async fn write(&self, number: u64) -> Result<(), Failure> {
        let Some(minute) = self.minutes.get(&number) else { return Ok(()) };
        for (name, schema) in schema::tables() {
            let own = minute.iter().filter(|(row, _)| row.table() == name);
            let mut lines = own.map(|(row, line)| (&row.run, line)).peekable();
            let Some((run, _)) = lines.peek().copied() else { continue };
            // The start of the minute in Unix seconds.
            let file = format!("{run}-{}.parquet", number * 60);
            let bytes = encoder::encode(&schema, lines.map(|(_, line)| line.as_str()))
                .map_err(|error| Failure::Permanent(error.to_string()))?;
            let destination = self.directory.clone().join(name).join(file);
            let stored = self.store.put(&destination, bytes.into()).await;
            stored.map_err(|error| failure(&error, self.hint))?;
        }
        Ok(())
    }
}

fn failure(error: &Error, hint: &str) -> Failure {
    // The service's error details can fill a screen.
    let why: String = format!("{hint}{error}").chars().take(300).collect();
    match error {
        Error::NotFound { .. }
        | Error::InvalidPath { .. }
        | Error::NotSupported { .. }
        | Error::PermissionDenied { .. }
        | Error::Unauthenticated { .. } => Failure::Permanent(why),
        _ => Failure::Transient(why),
    }
}
