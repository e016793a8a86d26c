//! Reads the values of the keys of a step.

use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::BlobHash;
use hyperscale_net::{TlsOverride, tls_files};
use hyperscale_plan::units;
use serde_json::Value;
use url::Url;

use crate::prepare_error::{KeyError, PrepareError};
use crate::protocol::Files;

/// The values of a step's keys, for [`Protocol::prepare`](crate::Protocol::prepare).
pub struct Keys<'a>(pub &'a Value);

impl<'a> Keys<'a> {
    /// A string, or the JSON of any other value; `None` if the key is missing or null.
    pub fn text(&self, name: &str) -> Option<String> {
        match self.0.get(name)? {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        }
    }

    /// A flag that defaults to false.
    pub fn flag_or_false(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|value| *value == Value::Bool(true))
    }

    /// A number, possibly in a string because it came from a placeholder.
    ///
    /// # Errors
    /// If the value does not parse as `T`.
    pub fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, PrepareError> {
        let invalid = |text: &str| {
            PrepareError::from(KeyError::CannotBe {
                key: name.to_owned(),
                value: units::shorten(text),
            })
        };
        self.text(name).map(|text| text.parse().map_err(|_other| invalid(&text))).transpose()
    }

    /// A duration such as `500ms`.
    ///
    /// # Errors
    /// If the value is not a duration.
    pub fn duration(&self, name: &str) -> Result<Option<Duration>, PrepareError> {
        let read = self.text(name).map(|text| units::duration(&text)).transpose();
        read.map_err(|error| PrepareError::invalid(name, error))
    }

    /// A flag that defaults to true.
    pub fn flag_or_true(&self, name: &str) -> bool {
        self.0.get(name).is_none_or(|value| *value != Value::Bool(false))
    }

    /// The payload: `send` as text, or `base64`.
    ///
    /// # Errors
    /// If both keys are set, or the base64 is invalid.
    pub fn message(&self) -> Result<Option<Vec<u8>>, PrepareError> {
        use base64::Engine as _;
        match (self.text("send"), self.text("base64")) {
            (Some(_), Some(_)) => Err(PrepareError::conflict("send", "base64")),
            (Some(text), None) => Ok(Some(text.into_bytes())),
            (None, Some(text)) => {
                let bytes = base64::engine::general_purpose::STANDARD.decode(text.trim());
                bytes.map(Some).map_err(|error| PrepareError::invalid("base64", error))
            }
            (None, None) => Ok(None),
        }
    }

    /// The files of a key: name, hash, and content of each.
    ///
    /// # Errors
    /// If an entry is malformed or its file is missing from `files`.
    pub fn files(
        &self,
        name: &str,
        files: &Files,
    ) -> Result<Vec<(String, BlobHash, bytes::Bytes)>, PrepareError> {
        // Each entry is an array of a path and a hash.
        let entries = self.0.get(name).and_then(Value::as_array).into_iter().flatten();
        let files = entries.map(|entry| {
            let text = |at: usize| entry.get(at).and_then(Value::as_str);
            let hash = text(1).and_then(|hash| hash.parse::<BlobHash>().ok());
            let (path, hash) =
                text(0).zip(hash).ok_or_else(|| KeyError::NotAFile { key: name.to_owned() })?;
            let bytes = files.get(&hash).ok_or_else(|| PrepareError::MissingFile(path.into()))?;
            Ok((path.to_owned(), hash, bytes.clone()))
        });
        files.collect()
    }

    /// The certificates that a script gives a client in the key `tls`.
    ///
    /// # Errors
    ///
    /// If the private key has a password, and cannot be decrypted.
    pub fn tls_override(&self) -> Result<Option<Rc<TlsOverride>>, PrepareError> {
        let Some(tls) = self.0.get("tls").filter(|tls| tls.is_object()) else { return Ok(None) };
        let [ca, cert, mut key, password] = ["ca", "cert", "key", "password"]
            .map(|name| Keys(tls).text(name).filter(|text| !text.is_empty()));

        if let (Some(key), Some(password)) = (&mut key, &password) {
            *key = tls_files::decrypt_cached(key, password)
                .map_err(|cause| PrepareError::invalid("tls.key", cause))?;
        }
        Ok(Some(Rc::new(TlsOverride { ca, identity: cert.zip(key) })))
    }

    /// The pairs of a mapping.
    pub fn pairs(&self, name: &str) -> impl Iterator<Item = (&'a String, String)> {
        let pairs = self.0.get(name).and_then(Value::as_object).into_iter().flatten();
        pairs.map(|(name, value)| {
            (name, value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        })
    }
}

/// The `host:port` of a URL.
pub fn address_of(url: &Url, default_port: u16) -> String {
    format!("{}:{}", url.host_str().unwrap_or_default(), url.port().unwrap_or(default_port))
}

/// Parses `host:port` or `[address]:port`.
///
/// # Errors
/// If the host or the port is missing or invalid.
pub fn host_and_port(text: &str) -> Result<(String, u16), PrepareError> {
    let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    match parts {
        Some((host, port)) if !host.is_empty() && !host.contains('/') => {
            Ok((host.trim_matches(['[', ']']).to_owned(), port))
        }
        _ => Err(PrepareError::InvalidAddress(text.into())),
    }
}
