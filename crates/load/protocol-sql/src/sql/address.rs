//! The URL of an output's database, completed as `psql` would: from `PG…` variables and `.pgpass`.
//!
//! A step reads none of these, because it must behave alike on every worker.

use std::collections::BTreeMap;
use std::io;
use std::num::ParseIntError;
use std::path::{Path, PathBuf};

use hyperscale_net::{Origin, TlsOverride, Verify, system_roots_pem};
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_system::psql;
use percent_encoding::percent_decode_str;
use url::Url;

use crate::sql::server::{ConnectOptions, MYSQL_PORT, POSTGRES_PORT, Server, TlsMode};

/// Each setting with its name in a URL, its aliases, and PostgreSQL's environment variable for it,
/// which is empty if there is none.
const SETTINGS: [(&str, &[&str], &str); 13] = [
    ("host", &["socket"], "PGHOST"),
    ("hostaddr", &[], "PGHOSTADDR"),
    ("port", &[], "PGPORT"),
    ("user", &[], "PGUSER"),
    ("password", &[], "PGPASSWORD"),
    ("dbname", &[], "PGDATABASE"),
    ("sslmode", &["ssl-mode"], "PGSSLMODE"),
    ("sslrootcert", &["ssl-root-cert", "ssl-ca", "sslca"], "PGSSLROOTCERT"),
    ("sslcert", &["ssl-cert"], "PGSSLCERT"),
    ("sslkey", &["ssl-key"], "PGSSLKEY"),
    ("application_name", &[], "PGAPPNAME"),
    ("options", &[], "PGOPTIONS"),
    ("timezone", &["time-zone"], ""),
];
/// Common parameters that need no warning: an output sends UTF-8, and prepares few statements.
const IGNORED: [&str; 3] = ["charset", "collation", "statement-cache-capacity"];
/// Where PostgreSQL's socket is looked for if no host is named.
const SOCKET_DIRECTORIES: [&str; 3] = ["/var/run/postgresql", "/private/tmp", "/tmp"];

/// Values by the first name in [`SETTINGS`].
type SettingValues = BTreeMap<&'static str, String>;
/// Looks up an environment variable.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// How to reach a database.
#[derive(Clone)]
pub struct SqlAddress {
    pub(super) server: Server,
    /// A Unix socket to use instead of the host and the port.
    pub(super) socket: Option<PathBuf>,
    /// MySQL converts timestamps through the zone of the session, which must not skip an hour.
    pub(super) time_zone: Option<String>,
    // Each of these is the path of a file, or the PEM text itself.
    ca: Option<String>,
    client_certificate: Option<String>,
    client_key: Option<String>,
}

/// The URL of a database, or a variable that completes it, has an unusable value.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum SqlAddressError {
    #[error("invalid port `{port}`: {cause}")]
    InvalidPort { port: String, cause: ParseIntError },
    #[error("`sslmode` must be disable, prefer, require, verify-ca, or verify-full")]
    InvalidTlsMode,
    #[error("cannot read {path}: {cause}")]
    UnreadableFile { path: String, cause: io::Error },
}

impl SqlAddress {
    /// Reads a URL. A scheme that begins with `postgres` selects PostgreSQL, and any other MySQL.
    ///
    /// # Errors
    /// If the port or `sslmode` is invalid.
    pub fn new(url: &Url, variable: Variables<'_>) -> Result<Self, SqlAddressError> {
        // The variables, and the password file that they lead to, are conventions of PostgreSQL.
        let is_postgres = url.scheme().starts_with("postgres");
        let variable: Variables<'_> = if is_postgres { variable } else { &|_| None };
        let mut settings = collect_settings(url, variable);

        let Endpoint { origin, socket } = Endpoint::take(&mut settings, is_postgres)?;
        let scheme = if is_postgres { "postgres" } else { "mysql" };
        let url = take_login(&mut settings, scheme, origin, variable);

        let tls = match settings.remove("sslmode") {
            Some(mode) => TlsMode::read(&mode).ok_or(SqlAddressError::InvalidTlsMode)?,
            None => TlsMode::Prefer,
        };
        // A CA would turn verification on, so only the `verify-…` modes use one. `IfCaIsSet` stands
        // for the other modes: `disable`, `prefer`, and `require`.
        let ca =
            if tls.verify() == Verify::IfCaIsSet { None } else { settings.remove("sslrootcert") };

        // The client sets this zone after a MySQL login. UTC has no daylight saving time.
        let time_zone = settings.remove("timezone").unwrap_or_else(|| "+00:00".to_owned());
        Ok(Self {
            // Only scripts have handles, and only steps have options such as fallback hosts.
            server: Server { url, tls, handle: None, options: ConnectOptions::default() },
            socket,
            time_zone: if is_postgres { None } else { Some(time_zone) },
            ca,
            client_certificate: settings.remove("sslcert"),
            client_key: settings.remove("sslkey"),
        })
    }

    pub(super) fn certificates(&self) -> Result<TlsOverride, SqlAddressError> {
        let ca = self.ca.as_deref().map(read_pem).transpose()?;
        let certificate = self.client_certificate.as_deref().map(read_pem).transpose()?;
        let key = self.client_key.as_deref().map(read_pem).transpose()?;

        // Unlike `psql`, outputs trust the system's CAs too.
        let ca = ca.map(|pem| system_roots_pem() + &pem);
        Ok(TlsOverride { ca, identity: certificate.zip(key) })
    }
}

/// Where the server listens.
struct Endpoint {
    /// For a Unix socket, the host is `localhost`, under which `.pgpass` lists the password.
    origin: Origin,
    socket: Option<PathBuf>,
}

impl Endpoint {
    fn take(settings: &mut SettingValues, is_postgres: bool) -> Result<Self, SqlAddressError> {
        let port = match settings.remove("port") {
            Some(port) => {
                port.parse().map_err(|cause| SqlAddressError::InvalidPort { port, cause })?
            }
            None if is_postgres => POSTGRES_PORT,
            None => MYSQL_PORT,
        };
        let socket_in = |directory: &str| Path::new(directory).join(format!(".s.PGSQL.{port}"));

        let mut origin = Origin { is_tls: false, host: "localhost".to_owned(), port };
        let mut socket = None;
        match settings.remove("hostaddr").or(settings.remove("host")) {
            Some(host) if !host.starts_with('/') => origin.host = host,
            // PostgreSQL's clients take the directory of the socket, and MySQL's the socket itself.
            Some(directory) if is_postgres => socket = Some(socket_in(&directory)),
            Some(path) => socket = Some(path.into()),
            None if is_postgres => {
                socket = SOCKET_DIRECTORIES.into_iter().map(socket_in).find(|path| path.exists());
            }
            None => {}
        }
        Ok(Self { origin, socket })
    }
}

/// Completes an address with the user, the password, the database, and the settings for the server.
fn take_login(
    settings: &mut SettingValues,
    scheme: &'static str,
    origin: Origin,
    variable: Variables<'_>,
) -> ServerUrl {
    let system_user = psql::default_user(variable);
    let user = settings.remove("user").or(system_user).unwrap_or_else(|| "root".to_owned());
    let path = settings.remove("dbname").unwrap_or_default();

    let password = settings.remove("password").or_else(|| {
        // PostgreSQL's default database has the name of the user.
        let database = if path.is_empty() { &user } else { &path };
        let text = password_file(variable)?;
        stored_password(&text, [&origin.host, &origin.port.to_string(), database, &user])
    });

    let query = ["application_name", "options"]
        .into_iter()
        .filter_map(|name| Some((name.to_owned(), settings.remove(name)?)))
        .collect();
    ServerUrl { scheme, origin, user: Some(user), password, path, query }
}

/// Merges the environment variables, the parts of the URL, and its query. Each overrides the
/// sources before it, except that `options` in the query are appended to those of `PGOPTIONS`.
fn collect_settings(url: &Url, variable: Variables<'_>) -> SettingValues {
    let mut settings = SettingValues::new();
    for (name, _, variable_name) in SETTINGS {
        if !variable_name.is_empty()
            && let Some(value) = variable(variable_name)
        {
            settings.insert(name, value);
        }
    }

    let port = url.port().map(|port| port.to_string());
    let parts = [
        ("host", url.host_str().map(|host| host.trim_matches(['[', ']']))),
        ("port", port.as_deref()),
        ("user", Some(url.username())),
        ("password", url.password()),
        ("dbname", Some(url.path().trim_start_matches('/'))),
    ];
    for (name, part) in parts {
        if let Some(part) = part.filter(|part| !part.is_empty()) {
            settings.insert(name, percent_decode_str(part).decode_utf8_lossy().into_owned());
        }
    }

    for (key, value) in url.query_pairs() {
        apply_parameter(&mut settings, &key, &value);
    }
    settings
}

fn apply_parameter(settings: &mut SettingValues, key: &str, value: &str) {
    // `options[NAME]=VALUE` is short for the server's command-line option `-c NAME=VALUE`.
    if let Some(name) = key.strip_prefix("options[").and_then(|rest| rest.strip_suffix(']')) {
        let escaped = value.replace('\\', r"\\").replace(' ', r"\ ");
        append_option(settings, &format!("-c {name}={escaped}"));
        return;
    }

    match SETTINGS.iter().find(|(name, aliases, _)| *name == key || aliases.contains(&key)) {
        Some(("options", ..)) => append_option(settings, value),
        Some((name, ..)) => drop(settings.insert(name, value.to_owned())),
        None if IGNORED.contains(&key) => {}
        None => tracing::warn!(%key, "ignoring this parameter of the database's URL"),
    }
}

fn append_option(settings: &mut SettingValues, option: &str) {
    settings.entry("options").or_default().extend([" ", option]);
}

/// Like `psql`, this ignores a file that others may read.
fn password_file(variable: Variables<'_>) -> Option<String> {
    let path = variable("PGPASSFILE").or_else(|| psql::default_password_file(variable))?;
    if !psql::accepts_password_file(&path).ok()? {
        tracing::warn!(path, "ignoring this password file, because others may read it");
        return None;
    }
    let text = hyperscale_charset::read(&path);
    text.inspect_err(|error| tracing::warn!(path, %error, "cannot read the password file")).ok()
}

/// The password of the first line of a `.pgpass` that has this host, port, database, and user.
fn stored_password(text: &str, wanted: [&str; 4]) -> Option<String> {
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let Some([patterns @ .., password]) = password_file_fields(line) else { continue };
        if patterns.iter().zip(wanted).all(|(pattern, value)| pattern == "*" || pattern == value) {
            return Some(password);
        }
    }
    None
}

/// Splits `host:port:database:user:password`. A backslash escapes the next character, and the
/// password may contain unescaped colons.
fn password_file_fields(line: &str) -> Option<[String; 5]> {
    let mut fields: [String; 5] = Default::default();
    let last = fields.len() - 1;
    let mut index = 0;

    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            ':' if index < last => index += 1,
            '\\' => fields[index].extend(characters.next()),
            _ => fields[index].push(character),
        }
    }
    (index == last).then_some(fields)
}

fn read_pem(path_or_pem: &str) -> Result<String, SqlAddressError> {
    if path_or_pem.trim_start().starts_with("-----BEGIN") {
        return Ok(path_or_pem.to_owned());
    }
    hyperscale_system::files::open_input(path_or_pem)
        .and_then(hyperscale_charset::read_from)
        .map_err(|cause| SqlAddressError::UnreadableFile { path: path_or_pem.to_owned(), cause })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(url: &str) -> SqlAddress {
        let variables =
            [("PGUSER", "ann"), ("PGPASSWORD", "pw"), ("PGPORT", "7"), ("PGOPTIONS", "-c a=1")];
        let variable = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|&(_, value)| value.to_owned())
        };
        SqlAddress::new(&url.parse().unwrap(), &variable).unwrap()
    }

    #[test]
    fn variables_complete_a_url_of_postgresql_only() {
        let url = address("postgres://bob@db/tests?options[search_path]=a%20b").server.url;
        assert_eq!((url.user.unwrap(), url.password.unwrap()), ("bob".to_owned(), "pw".to_owned()));
        assert_eq!((url.origin.port, &*url.query[0].1), (7, r"-c a=1 -c search_path=a\ b"));

        let url = address("mysql://db/tests").server.url;
        assert_eq!(
            (url.user.as_deref(), url.password, url.origin.port),
            (Some("root"), None, 3306)
        );
    }

    #[test]
    fn a_path_names_a_socket() {
        for (url, socket) in [
            ("postgres:///tests?host=/run/pg", "/run/pg/.s.PGSQL.7"),
            ("postgres://%2Frun%2Fpg:8/tests", "/run/pg/.s.PGSQL.8"),
            ("mysql://localhost/tests?socket=/run/my.sock", "/run/my.sock"),
        ] {
            assert_eq!(address(url).socket, Some(socket.into()), "{url}");
        }
    }

    #[test]
    fn the_first_line_of_a_password_file_that_fits_counts() {
        let text = "#*:*:*:*:no\ndb:1:*:*:no\n*:*\ndb:*:tests:ann:a\\:b:c\r\n*:*:*:*:later";

        assert_eq!(stored_password(text, ["db", "5432", "tests", "ann"]).unwrap(), "a:b:c");
    }
}
