//! The stored form of tokens and joins: one line of JSON with a version, at the start of a file.

use std::io;
use std::path::Path;

use hyperscale_model::Format;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{CertError, disk};
use crate::files::{read_if_exists, replace_text};

const FORMAT: Format = Format { name: "the record", version: 1 };

#[derive(Serialize)]
struct Versioned<'a, T> {
    format: u32,
    #[serde(flatten)]
    record: &'a T,
}

#[derive(Deserialize)]
struct Version {
    format: u32,
}

/// Returns `None` if the file does not exist.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, CertError> {
    let Some(text) = read_if_exists(path)? else { return Ok(None) };
    let line = text.lines().next().unwrap_or_default();
    decode(line).map(Some).map_err(disk(path, "cannot read the file"))
}

fn decode<T: DeserializeOwned>(line: &str) -> io::Result<T> {
    let Version { format } = serde_json::from_str(line)?;
    FORMAT.check(format, None).map_err(io::Error::other)?;
    Ok(serde_json::from_str(line)?)
}

pub(super) fn write(path: &Path, record: &impl Serialize) -> Result<(), CertError> {
    write_with_body(path, record, "")
}

pub(super) fn write_with_body(
    path: &Path,
    record: &impl Serialize,
    body: &str,
) -> Result<(), CertError> {
    let line = serde_json::to_string(&Versioned { format: FORMAT.version, record })
        .map_err(|error| disk(path, "cannot write the file")(error.into()))?;
    replace_text(path, &format!("{line}\n{body}"))
}
