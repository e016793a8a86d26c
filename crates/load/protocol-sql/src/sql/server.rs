//! The address of a database, and the options for connecting to it.

use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, Verify};
use hyperscale_protocol::server_url::ServerUrl;

pub(crate) const POSTGRES_PORT: u16 = 5432;
pub(crate) const MYSQL_PORT: u16 = 3306;

/// The connection settings of a step. Steps with equal settings share a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Server {
    /// The path is the database, and the query has the settings to send to PostgreSQL at login.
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
    /// An address to connect to instead of the host, whose name is still used for TLS.
    pub(crate) address: Option<String>,
    /// The time limit for connecting to one host and logging in.
    pub(crate) timeout: Option<Duration>,
    pub(crate) role: Role,
    /// Whether the login must be tied to the TLS connection (`channel_binding=require`).
    pub(crate) binds_channel: bool,
    /// Whether the URL names a CA file.
    pub(crate) needs_ca: bool,
    /// The content of that file, if it was uploaded with the test.
    pub(crate) ca_pem: Option<String>,
    /// Whether the URL names a client certificate.
    pub(crate) needs_identity: bool,
    /// Whether the server is a connection pooler that cannot keep prepared statements.
    pub(crate) loses_statements: bool,
}

/// The values of `sslmode`, ordered from the least strict to the most strict.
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
    pub(crate) fn should_start(self, is_offered: bool) -> Result<bool, Failure> {
        if !is_offered && matches!(self, Self::Require | Self::VerifyIssuer | Self::Verify) {
            return Err(Failure::new(Outcome::Tls, "the server does not offer TLS"));
        }
        Ok(is_offered && self != Self::Disable)
    }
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

    pub(crate) const fn accepts(self, is_standby: bool, is_read_only: bool) -> bool {
        match self {
            Self::Any => true,
            Self::ReadWrite => !is_standby && !is_read_only,
            Self::ReadOnly => is_standby || is_read_only,
            Self::Primary => !is_standby,
            Self::Standby | Self::PreferStandby => is_standby,
        }
    }
}
