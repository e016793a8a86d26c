//! Types that PostgreSQL and MySQL share: servers, queries, and their results.

use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, Verify};
use hyperscale_protocol::server_url::ServerUrl;

pub(crate) const PREPARED_MAX: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TlsMode {
    Disable,
    Prefer,
    Require,
    /// Verifies the issuer of the certificate, but not its names.
    VerifyIssuer,
    Verify,
}

impl TlsMode {
    /// Reads a value of `sslmode`, in the words of PostgreSQL or of MySQL.
    pub(crate) fn read(value: &str) -> Option<Self> {
        Some(match &*value.to_ascii_lowercase().replace('_', "-") {
            "disable" | "disabled" => Self::Disable,
            "allow" | "prefer" | "preferred" => Self::Prefer,
            "require" | "required" | "no-verify" => Self::Require,
            "verify-ca" => Self::VerifyIssuer,
            "verify-full" | "verify-identity" => Self::Verify,
            _ => return None,
        })
    }

    pub(crate) const fn verify(self) -> Verify {
        match self {
            Self::Disable | Self::Prefer | Self::Require => Verify::IfCaIsSet,
            Self::VerifyIssuer => Verify::Issuer,
            Self::Verify => Verify::Always,
        }
    }

    /// Whether to start TLS. Fails if it is required but not offered.
    pub(crate) fn begins(self, is_offered: bool) -> Result<bool, Failure> {
        if !is_offered && matches!(self, Self::Require | Self::VerifyIssuer | Self::Verify) {
            return Err(Failure::new(Outcome::Tls, "the server does not offer TLS"));
        }
        Ok(is_offered && self != Self::Disable)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) url: ServerUrl,
    pub(crate) tls: TlsMode,
    /// Distinguishes the database handles of a script.
    pub(crate) handle: Option<u64>,
    pub(crate) options: ConnectOptions,
}

impl Server {
    pub(crate) fn is_postgres(&self) -> bool {
        self.url.scheme.starts_with("postgres")
    }
}

/// The parameters of a URL that the client applies.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ConnectOptions {
    /// Tried in turn if the first host fails, or lacks the role.
    pub(crate) other_hosts: Vec<Origin>,
    /// Connect to this in place of the host, which still is the name for TLS.
    pub(crate) address: Option<String>,
    /// For each host, with its login.
    pub(crate) timeout: Option<Duration>,
    pub(crate) role: Role,
    pub(crate) binds_channel: bool,
    /// The URL names a file of authorities, and this is its content if the test has brought it.
    pub(crate) needs_authorities: bool,
    pub(crate) authorities: Option<String>,
    /// The URL names a certificate of the client.
    pub(crate) needs_identity: bool,
    /// The server is a pool that cannot keep prepared statements.
    pub(crate) forgets_statements: bool,
}

/// The values of libpq's `target_session_attrs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Role {
    #[default]
    Any,
    ReadWrite,
    ReadOnly,
    Primary,
    Standby,
    PreferStandby,
}

impl Role {
    pub(crate) fn read(value: &str) -> Option<Self> {
        Some(match value {
            "any" => Self::Any,
            "read-write" => Self::ReadWrite,
            "read-only" => Self::ReadOnly,
            "primary" => Self::Primary,
            "standby" => Self::Standby,
            "prefer-standby" => Self::PreferStandby,
            _ => return None,
        })
    }

    pub(crate) const fn fits(self, is_standby: bool, is_read_only: bool) -> bool {
        match self {
            Self::Any => true,
            Self::ReadWrite => !is_standby && !is_read_only,
            Self::ReadOnly => is_standby || is_read_only,
            Self::Primary => !is_standby,
            Self::Standby | Self::PreferStandby => is_standby,
        }
    }
}

/// A value to bind.
#[derive(Debug, Clone)]
pub(crate) enum Param {
    Null,
    Bool(bool),
    /// With the digits that were written.
    Number(String),
    Text(String),
    /// As JSON.
    List(String),
}

#[derive(Debug, Clone)]
pub(crate) struct Query {
    pub(crate) text: Rc<str>,
    /// Without them, the text is sent as it is.
    pub(crate) params: Option<Vec<Param>>,
    pub(crate) prepare: Prepare,
}

impl Query {
    pub(crate) fn plain(text: impl Into<Rc<str>>) -> Self {
        Self { text: text.into(), params: None, prepare: Prepare::Never }
    }
}

/// Whether a connection keeps the prepared statement of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Prepare {
    Never,
    /// Unless a pool could lose it within a transaction.
    IfSafe,
    Always,
}

/// An error with which a statement ended. The connection is still usable.
#[derive(Debug, Clone)]
pub struct SqlError {
    /// MySQL's number of the error, or else 1.
    pub(crate) number: u16,
    /// The SQLSTATE, such as `42P01`; empty if the server sent none.
    pub state: String,
    /// The server's message, with its code.
    pub message: String,
    /// Whether earlier statements of its query, or the statement itself, may have been committed.
    pub(crate) is_partial: bool,
}

impl SqlError {
    /// An error that the client found.
    pub(crate) fn own(message: impl Into<String>) -> Self {
        Self { number: 1, state: String::new(), message: message.into(), is_partial: false }
    }
}
