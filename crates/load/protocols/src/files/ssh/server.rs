//! Reads the address and the credentials of an SSH server from the keys of a step.

use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::{Files, Keys, PrepareError};
use serde_json::Value;
use url::Url;

use crate::files::transfer::task::{self, Task};

const DEFAULT_PORT: u16 = 22;
/// The value of `host_key` that accepts every server.
pub(super) const ANY_HOST_KEY: &str = "any";

#[derive(Clone, PartialEq)]
pub(crate) struct Server {
    pub(super) url: ServerUrl,
    /// The client's private key. It is decoded only for a login, because a step with placeholders
    /// is read again for each call.
    pub(super) key: Option<String>,
    /// The fingerprint that the server must have, or [`ANY_HOST_KEY`].
    pub(super) host_key: String,
}

impl Server {
    /// Reads the server of a step, and its file operation if it has one.
    pub(super) fn read(
        scheme: &'static str,
        keys: &Keys<'_>,
        files: &Files,
    ) -> Result<(Self, Option<Task>), PrepareError> {
        let url = ServerUrl::read(keys, &[(scheme, DEFAULT_PORT, false)])?;
        let host_key = read_host_key(keys, &url)?;
        let task = Task::read(keys, &url, files)?;

        let key = keys.text("key");
        if key.as_ref().is_some_and(|key| !key.contains("PRIVATE KEY")) {
            return Err(SshStepError::InvalidPrivateKey.into());
        }

        // A step without a task may omit the login entirely, and then only exchanges keys.
        let has_secret = key.is_some() || url.password.is_some();
        let needs_login = task.is_some() || url.user.is_some() || has_secret;
        let can_log_in = url.user.is_some() && has_secret;
        if needs_login && !can_log_in {
            return Err(SshStepError::IncompleteLogin.into());
        }
        Ok((Self { url, key, host_key }, task))
    }

    pub(super) const fn has_user(&self) -> bool {
        self.url.user.is_some()
    }
}

/// Builds the step for `hyperscale ping`. Without a password to protect, it accepts any server, so
/// that the user can learn the fingerprint.
pub(super) fn ping(url: &Url) -> Value {
    let mut keys = task::ping(url);
    if url.password().is_none() && url.query().is_none() {
        keys["host_key"] = ANY_HOST_KEY.into();
    }
    keys
}

fn read_host_key(keys: &Keys<'_>, url: &ServerUrl) -> Result<String, SshStepError> {
    let from_url = match &url.query[..] {
        [] => None,
        // Query decoding turns the `+` of base64 into spaces.
        [(name, value)] if name == "host_key" => Some(value.replace(' ', "+")),
        _ => return Err(SshStepError::UnknownUrlParameter),
    };

    match keys.text("host_key").or(from_url) {
        Some(key) if key == ANY_HOST_KEY || key.starts_with("SHA256:") => Ok(key),
        _ => Err(SshStepError::InvalidHostKey { scheme: url.scheme }),
    }
}

/// A mistake in an `sftp` or `scp` step.
#[derive(Debug, thiserror::Error)]
pub(super) enum SshStepError {
    #[error("the query of `url` can have only `host_key`")]
    UnknownUrlParameter,
    #[error(
        "`host_key` (in a URL, `?host_key=`) must be `any` or the fingerprint that \
         `hyperscale ping {scheme}://HOST` shows"
    )]
    InvalidHostKey { scheme: &'static str },
    #[error("`key` is not the text of a private key; pass that as `${{secrets.NAME}}`")]
    InvalidPrivateKey,
    #[error("a login needs `user`, and `password` or `key`")]
    IncompleteLogin,
    #[error("SCP can neither list nor delete; use `sftp`")]
    UnsupportedByScp,
    #[error("the path must name a file")]
    DirectoryPath,
}

impl From<SshStepError> for PrepareError {
    fn from(error: SshStepError) -> Self {
        Self::protocol(error)
    }
}
