//! Parses MongoDB connection strings.

use std::collections::VecDeque;

use bson::Bson;
use url::form_urlencoded;

use crate::delivery::endpoint::{Login, percent_decode, split_login, with_default_port};

const DEFAULT_PORT: u16 = 27_017;

#[derive(Debug, thiserror::Error)]
pub(super) enum MongoUrlError {
    #[error(
        "mongodb+srv:// is not supported; list the hosts of its SRV record, as in \
         mongodb://A,B,C/DATABASE?tls=true&authSource=admin"
    )]
    SrvUnsupported,
    #[error(
        "`{url}` is not a MongoDB URL with hosts and a database; write \
         mongodb://USER:PASSWORD@HOST/DATABASE"
    )]
    Malformed { url: String },
    #[error(
        "the option `{name}` or its value is not supported; the supported options are authSource, \
         tls, replicaSet, directConnection, and w"
    )]
    UnsupportedOption { name: String },
}

#[derive(Default)]
pub(super) struct Settings {
    /// The servers to ask for the primary. There is at least one.
    pub(super) seeds: VecDeque<Server>,
    pub(super) database: String,
    pub(super) login: Option<Login>,
    /// The database that knows the user, if that is not `database`.
    pub(super) auth_source: Option<String>,
    pub(super) replica_set: Option<String>,
    /// A number of members, or a name such as `majority`.
    pub(super) write_concern: Option<Bson>,
    pub(super) is_tls: bool,
    /// Whether to use only the seeds, even if they name another server as the primary.
    pub(super) is_direct: bool,
}

impl Settings {
    /// Parses `mongodb://[USER:PASSWORD@]HOST[:PORT],…/DATABASE[?OPTIONS]`.
    pub(super) fn parse(url: &str) -> Result<Self, MongoUrlError> {
        if url.starts_with("mongodb+srv://") {
            return Err(MongoUrlError::SrvUnsupported);
        }
        let malformed = || MongoUrlError::Malformed { url: url.to_owned() };

        let rest = url.strip_prefix("mongodb://").ok_or_else(malformed)?;
        let (authority, rest) = rest.split_once('/').ok_or_else(malformed)?;
        let (database, query) = rest.split_once('?').unwrap_or((rest, ""));
        // An `@` after the first `/` suggests a password with an unescaped `/`.
        if database.is_empty() || rest.contains('@') {
            return Err(malformed());
        }

        let (login, hosts) = split_login(authority);
        let seeds =
            hosts.split(',').map(Server::parse).collect::<Option<_>>().ok_or_else(malformed)?;
        let mut settings =
            Self { seeds, database: percent_decode(database), login, ..Self::default() };

        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            settings.set_option(&name, &value)?;
        }
        Ok(settings)
    }

    fn set_option(&mut self, name: &str, value: &str) -> Result<(), MongoUrlError> {
        match (name.to_ascii_lowercase().as_str(), value) {
            ("authsource", _) => self.auth_source = Some(value.to_owned()),
            ("replicaset", _) => self.replica_set = Some(value.to_owned()),
            ("tls" | "ssl", "true" | "false") => self.is_tls = value == "true",
            ("directconnection", "true" | "false") => self.is_direct = value == "true",
            // `w=0` turns off acknowledgments, without which a loss could not be reported.
            ("w", _) if value != "0" => {
                self.write_concern = Some(value.parse().map_or_else(|_| value.into(), Bson::Int32));
            }
            // These are common in copied URLs, and harmless: writes are always retried.
            ("retrywrites" | "appname", _) | ("authmechanism", "SCRAM-SHA-256") => {}
            _ => return Err(MongoUrlError::UnsupportedOption { name: name.to_owned() }),
        }
        Ok(())
    }
}

#[derive(Clone)]
pub(super) struct Server {
    pub(super) host: String,
    pub(super) port: u16,
}

impl Server {
    /// Parses `HOST[:PORT]`. An IPv6 address needs brackets.
    pub(super) fn parse(address: &str) -> Option<Self> {
        let address = with_default_port(address, DEFAULT_PORT).ok()?;
        let (host, port) = address.rsplit_once(':')?;

        let has_stray_colon = host.contains(':') && !host.starts_with('[');
        if host.is_empty() || has_stray_colon {
            return None;
        }
        Some(Self { host: host.trim_matches(['[', ']']).to_owned(), port: port.parse().ok()? })
    }
}
