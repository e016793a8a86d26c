//! The URL of an output's database, completed as `psql` would: from `PG…` variables and `.pgpass`.
//!
//! A step reads none of these, because it must send the same from every worker.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use hyperscale_net::{Origin, TlsOverride, Verify, system_roots_pem};
use hyperscale_protocol::server_url::ServerUrl;
use percent_encoding::percent_decode_str;
use url::Url;

use crate::sql::query::{ConnectOptions, Server, TlsMode};

/// Each setting: its name in a URL, its other names there, and PostgreSQL's variable for it.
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
/// Usual in URLs, and accepted in silence: an output sends UTF-8, and prepares few statements.
const WITHOUT_EFFECT: [&str; 3] = ["charset", "collation", "statement-cache-capacity"];
/// Where PostgreSQL's socket is looked for if no host is named.
const SOCKET_DIRECTORIES: [&str; 3] = ["/var/run/postgresql", "/private/tmp", "/tmp"];

type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// How to reach a database.
#[derive(Clone)]
pub struct SqlAddress {
    pub(super) server: Server,
    pub(super) socket: Option<PathBuf>,
    /// MySQL converts timestamps through the zone of the session, which must not skip an hour.
    pub(super) time_zone: Option<String>,
    /// The trusted authorities, the client's certificate, and its key: paths, or the PEM itself.
    files: [Option<String>; 3],
}

/// The query overrides the rest of the URL, and that the variables.
fn settings(url: &Url, variable: Variables<'_>) -> BTreeMap<&'static str, String> {
    let mut all: BTreeMap<_, _> = SETTINGS
        .iter()
        .filter(|(.., own)| !own.is_empty())
        .filter_map(|(name, _, own)| Some((*name, variable(own)?)))
        .collect();
    let port = url.port().map(|port| port.to_string());
    let parts = [
        ("host", url.host_str().map(|host| host.trim_matches(['[', ']']))),
        ("port", port.as_deref()),
        ("user", Some(url.username())),
        ("password", url.password()),
        ("dbname", Some(url.path().trim_start_matches('/'))),
    ];
    for (name, part) in parts {
        let part = part.filter(|part| !part.is_empty());
        all.extend(part.map(|part| (name, percent_decode_str(part).decode_utf8_lossy().into())));
    }
    for (key, value) in url.query_pairs() {
        let mut add_option = |option: &str| {
            all.entry("options").or_default().extend([" ", option]);
        };
        let setting = key.strip_prefix("options[").and_then(|rest| rest.strip_suffix(']'));
        let known =
            SETTINGS.iter().find(|(name, others, _)| *name == key || others.contains(&&*key));
        match (setting, known) {
            (Some(name), _) => {
                add_option(&format!(
                    "-c {name}={}",
                    value.replace('\\', r"\\").replace(' ', r"\ ")
                ));
            }
            (None, Some(("options", ..))) => add_option(&value),
            (None, Some((name, ..))) => drop(all.insert(name, value.into_owned())),
            (None, None) if WITHOUT_EFFECT.contains(&&*key) => {}
            (None, None) => tracing::warn!(%key, "ignoring this parameter of the database's URL"),
        }
    }
    all
}

/// The password of the first line of a `.pgpass` that has this host, port, database, and user.
fn stored_password(text: &str, wanted: [&str; 4]) -> Option<String> {
    text.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let (mut fields, mut chars) = (vec![String::new()], line.chars());
        while let Some(char) = chars.next() {
            match char {
                ':' if fields.len() < 5 => fields.push(String::new()),
                '\\' => fields.last_mut()?.extend(chars.next()),
                _ => fields.last_mut()?.push(char),
            }
        }
        let fits = fields.iter().zip(wanted).all(|(field, wanted)| field == "*" || field == wanted);
        fields.into_iter().nth(4).filter(|_| fits)
    })
}

/// Like `psql`, this ignores a file that others may read.
fn password_file(variable: Variables<'_>) -> Option<String> {
    let path = variable("PGPASSFILE").or_else(|| Some(variable("HOME")? + "/.pgpass"))?;
    if std::fs::metadata(&path).ok()?.permissions().mode() & 0o077 != 0 {
        tracing::warn!(path, "ignoring this password file, because others may read it");
        return None;
    }
    let text = std::fs::read_to_string(&path);
    text.inspect_err(|error| tracing::warn!(path, %error, "cannot read the password file")).ok()
}

impl SqlAddress {
    /// Reads a URL that begins with `postgres://` or `postgresql://`, or else is one for MySQL.
    ///
    /// # Errors
    /// If the port or `sslmode` is invalid.
    pub fn new(url: &Url, variable: Variables<'_>) -> Result<Self, String> {
        let is_postgres = url.scheme().starts_with("postgres");
        let mut all = settings(url, &|name| variable(name).filter(|_| is_postgres));
        let mut take = |name: &str| all.remove(name);
        let port = match take("port") {
            Some(port) => {
                port.parse().map_err(|error| format!("invalid port `{port}`: {error}"))?
            }
            None if is_postgres => 5432,
            None => 3306,
        };
        let socket_in = |directory: &str| Path::new(directory).join(format!(".s.PGSQL.{port}"));
        let local =
            || SOCKET_DIRECTORIES.into_iter().find(|it| is_postgres && socket_in(it).exists());
        let named = take("hostaddr").or(take("host")).or_else(|| local().map(str::to_owned));
        let (host, socket) = match named {
            Some(path) if path.starts_with('/') => {
                (None, Some(if is_postgres { socket_in(&path) } else { path.into() }))
            }
            host => (host, None),
        };
        let host = host.unwrap_or_else(|| "localhost".to_owned());
        let own = if is_postgres { variable("USER").or_else(|| variable("LOGNAME")) } else { None };
        let user = take("user").or(own).unwrap_or_else(|| "root".to_owned());
        let path = take("dbname").unwrap_or_default();
        let password = take("password").or_else(|| {
            let database = if path.is_empty() { &user } else { &path };
            let text = is_postgres.then(|| password_file(variable))??;
            stored_password(&text, [&host, &port.to_string(), database, &user])
        });
        let tls = take("sslmode").map_or(Some(TlsMode::Prefer), |mode| TlsMode::read(&mode));
        let tls = tls.ok_or("`sslmode` is disable, prefer, require, verify-ca, or verify-full")?;
        let authorities = take("sslrootcert").filter(|_| tls.verify() != Verify::IfCaIsSet);
        let files = [authorities, take("sslcert"), take("sslkey")];
        let time_zone =
            (!is_postgres).then(|| take("timezone").unwrap_or_else(|| "+00:00".to_owned()));
        let query = ["application_name", "options"].into_iter();
        let query = query.filter_map(|name| Some((name.to_owned(), take(name)?))).collect();
        let scheme = if is_postgres { "postgres" } else { "mysql" };
        let origin = Origin { is_tls: false, host, port };
        let url = ServerUrl { scheme, origin, user: Some(user), password, path, query };
        Ok(Self {
            server: Server { url, tls, handle: None, options: ConnectOptions::default() },
            socket,
            time_zone,
            files,
        })
    }

    pub(super) fn certificates(&self) -> Result<TlsOverride, String> {
        let read = |file: &String| match file.trim_start().starts_with("-----BEGIN") {
            true => Ok(file.clone()),
            false => std::fs::read_to_string(file)
                .map_err(|error| format!("cannot read {file}: {error}")),
        };
        let [ca, certificate, key] =
            self.files.each_ref().map(|file| file.as_ref().map(read).transpose());
        // Unlike `psql`, outputs have always trusted the system's authorities too.
        let ca = ca?.map(|own| system_roots_pem() + &own);
        Ok(TlsOverride { ca, identity: certificate?.zip(key?) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(url: &str) -> SqlAddress {
        let variables =
            [("PGUSER", "ann"), ("PGPASSWORD", "pw"), ("PGPORT", "7"), ("PGOPTIONS", "-c a=1")];
        let variable =
            |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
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
