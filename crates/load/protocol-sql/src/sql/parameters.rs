//! Reads the URL of a step, with the parameters that libpq, MySQL's clients, and providers use.
//!
//! No local file or variable is read, because a step must behave alike on every worker.

use std::time::Duration;

use hyperscale_net::Origin;
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::{Files, Keys, PrepareError, host_and_port};

use crate::sql::server::{ConnectOptions, MYSQL_PORT, POSTGRES_PORT, Role, Server, TlsMode};
use crate::sql::step_error::SqlStepError;

const SCHEMES: [Scheme; 4] = [
    ("postgres", POSTGRES_PORT, false),
    ("postgresql", POSTGRES_PORT, false),
    ("mysql", MYSQL_PORT, false),
    ("mariadb", MYSQL_PORT, false),
];

/// Parameters that make no difference here, such as those for a driver's pool or its type
/// conversions. The names are normalized, like [`Parameter::name`].
const IGNORED: [&str; 35] = [
    "allowmultiqueries",
    "allowpublickeyretrieval",
    "autoreconnect",
    "characterencoding",
    "connectionlimit",
    "fallbackapplicationname",
    "gssdelegation",
    "gsslib",
    "interpolateparams",
    "keepalives",
    "keepalivescount",
    "keepalivesidle",
    "keepalivesinterval",
    "krbsrvname",
    "loc",
    "multiplestatements",
    "multistatements",
    "parsetime",
    "poolmaxconns",
    "pooltimeout",
    "reconnect",
    "servertimezone",
    "sockettimeout",
    "sslcertmode",
    "sslcompression",
    "sslnegotiation",
    "sslpassword",
    "sslsni",
    "statementcachecapacity",
    "statementcachesize",
    "supa",
    "tcpkeepalive",
    "tcpusertimeout",
    "uselibpqcompat",
    "useunicode",
];

/// Parameters of libpq that a server would take for settings, each with what to do instead.
const UNSUPPORTED: [(&str, &str); 9] = [
    ("passfile", "use the key `password`"),
    ("service", "name the server in the URL"),
    ("requireauth", "leave it out"),
    ("requirepeer", "leave it out"),
    ("sslcrl", "leave it out"),
    ("sslcrldir", "leave it out"),
    ("sslminprotocolversion", "set the version in `defaults.tls`"),
    ("sslmaxprotocolversion", "set the version in `defaults.tls`"),
    ("loadbalancehosts", "choose the host with a placeholder"),
];

/// A parameter from the query of a URL.
struct Parameter {
    /// The name in lower case, without `-` and `_`, because each driver has its own spelling.
    name: String,
    /// The name as it is written in the URL.
    spelling: String,
    value: String,
}

impl Parameter {
    fn new(spelling: String, value: String) -> Self {
        Self { name: spelling.to_ascii_lowercase().replace(['-', '_'], ""), spelling, value }
    }

    fn must_be(&self, expected: &'static str) -> PrepareError {
        SqlStepError::InvalidParameter { name: self.spelling.clone(), expected }.into()
    }

    /// Reads a connect timeout. The value 0 means that there is no limit.
    fn timeout(&self, is_postgres: bool) -> Result<Option<Duration>, PrepareError> {
        let number: u32 = self.value.parse().map_err(|_syntax| self.must_be("an integer"))?;

        // MySQL's drivers take milliseconds under these two names.
        let is_millis =
            !is_postgres && matches!(&*self.spelling, "connectTimeout" | "connect-timeout");
        let unit = if is_millis { Duration::from_millis(1) } else { Duration::from_secs(1) };
        Ok((number > 0).then(|| unit * number))
    }
}

/// What the parameters of a URL say about TLS.
#[derive(Default)]
struct TlsChoice {
    /// The value of `sslmode`, which overrides the other parameters.
    explicit: Option<TlsMode>,
    /// The strictest mode that any other parameter implies.
    implied: Option<TlsMode>,
}

impl TlsChoice {
    /// Returns false if the parameter does not select a TLS mode.
    fn apply(&mut self, parameter: &Parameter) -> Result<bool, PrepareError> {
        let Parameter { name, spelling, value } = parameter;
        if name == "sslmode" {
            let modes = "disable, prefer, require, verify-ca, or verify-full";
            let mode =
                TlsMode::read(value).ok_or_else(|| PrepareError::must_be(spelling, modes))?;
            self.explicit = Some(mode);
            return Ok(true);
        }
        if name == "sslrootcert" && value == "system" {
            self.implied = Some(TlsMode::Verify);
            return Ok(true);
        }

        let Some(mode) = implied_mode(name, &value.to_ascii_lowercase()) else { return Ok(false) };
        // Only a driver's main switch turns TLS off. `requireSSL=false` merely makes it optional.
        if mode != TlsMode::Disable || matches!(&**name, "ssl" | "tls" | "usessl") {
            self.implied = self.implied.max(Some(mode));
        }
        Ok(true)
    }

    fn mode(&self, has_ca_file: bool) -> TlsMode {
        match self.explicit.or(self.implied).unwrap_or(TlsMode::Prefer) {
            // As in libpq, a CA file turns `require` into `verify-ca`.
            TlsMode::Require if has_ca_file => TlsMode::VerifyIssuer,
            mode => mode,
        }
    }
}

impl Server {
    /// Reads the connection settings of a step. Afterward, the query of the URL has only the
    /// settings that are passed on to the server.
    pub(super) fn read(keys: &Keys<'_>, files: &Files) -> Result<Self, PrepareError> {
        let text = keys.text("url").unwrap_or_default();
        let (single_host_url, other_hosts) = split_hosts(&text);
        let mut server = Self {
            // The step's keys `user` and `password` override those in the URL.
            url: ServerUrl::parse(&single_host_url, keys, &SCHEMES)?,
            tls: TlsMode::Prefer,
            // A script numbers its database handles, so that each gets a connection of its own.
            handle: keys.number("handle")?,
            options: ConnectOptions::default(),
        };
        for host in other_hosts {
            server.add_host(host);
        }

        let query = std::mem::take(&mut server.url.query).into_iter();
        let mut parameters: Vec<_> =
            query.map(|(name, value)| Parameter::new(name, value)).collect();
        // A list of hosts inherits a single port. Other lists refer to the list of hosts.
        parameters.sort_by_key(|parameter| match parameter.name.as_str() {
            "port" if !parameter.value.contains(',') => 0,
            "host" => 1,
            _ => 2,
        });

        let mut tls = TlsChoice::default();
        for parameter in parameters {
            if !tls.apply(&parameter)? {
                server.apply_parameter(parameter)?;
            }
        }
        server.tls = tls.mode(server.options.needs_ca);

        // The test compiler uploads the CA file that the URL names, and lists it under this key.
        // A path that contains a placeholder is not uploaded.
        if let Some((_, _, pem)) = keys.files("url_files", files)?.first() {
            server.options.ca_pem = Some(String::from_utf8_lossy(pem).into_owned());
        }
        if server.url.user.is_none() {
            return Err(SqlStepError::MissingUser { scheme: server.url.scheme }.into());
        }
        Ok(server)
    }

    /// Adds a fallback host, written as `host` or `host:port`.
    fn add_host(&mut self, text: &str) {
        let default_port = if self.is_postgres() { POSTGRES_PORT } else { MYSQL_PORT };
        let (host, port) = host_and_port(text)
            .unwrap_or_else(|_no_port| (text.trim_matches(['[', ']']).to_owned(), default_port));
        self.options.other_hosts.push(Origin { is_tls: false, host, port });
    }

    /// Applies a parameter that does not select the TLS mode.
    fn apply_parameter(&mut self, parameter: Parameter) -> Result<(), PrepareError> {
        let is_postgres = self.is_postgres();
        let Self { url, options, .. } = self;
        match &*parameter.name {
            name if IGNORED.contains(&name) => {}
            // The client always uses UTF-8.
            "charset" if parameter.value.starts_with("utf8") => {}

            // Credentials from the step's keys or from the front of the URL take precedence.
            "user" => drop(url.user.get_or_insert(parameter.value)),
            "password" => drop(url.password.get_or_insert(parameter.value)),

            "dbname" => url.path = parameter.value,
            "host" | "socket" if parameter.value.starts_with('/') => {
                return Err(SqlStepError::UnixSocket { name: parameter.spelling }.into());
            }
            "host" if parameter.value.contains(',') => {
                let mut hosts = parameter.value.split(',').map(str::to_owned);
                url.origin.host = hosts.next().unwrap_or_default();
                options.other_hosts = hosts.map(|host| Origin { host, ..url.origin }).collect();
            }
            "hostaddr" | "port"
                if parameter.value.contains(',')
                    && parameter.value.split(',').count() != options.other_hosts.len() + 1 =>
            {
                return Err(parameter.must_be("one value, or a list with one value for each host"));
            }
            "host" => url.origin.host = parameter.value,
            // The client connects to this address, but still uses the host's name for TLS.
            "hostaddr" => options.address = Some(parameter.value),
            "port" => {
                // Unlike in libpq, a single port leaves the URL's further hosts at their own ports.
                let origins = std::iter::once(&mut url.origin).chain(&mut options.other_hosts);
                for (origin, port) in origins.zip(parameter.value.split(',')) {
                    origin.port = port.parse().map_err(|_syntax| parameter.must_be("a number"))?;
                }
            }
            "connecttimeout" => options.timeout = parameter.timeout(is_postgres)?,

            // The files are not read here. Unless TLS is disabled, connecting needs their content:
            // the CA from an upload or `defaults.tls` (except with `insecure`), and the client
            // certificate from `defaults.tls`.
            "sslrootcert" | "sslca" => options.needs_ca = !parameter.value.is_empty(),
            "sslcert" | "sslkey" => options.needs_identity |= !parameter.value.is_empty(),

            _ if is_postgres => self.apply_postgres_parameter(parameter)?,
            // Unlike PostgreSQL, MySQL accepts no settings as a part of the login.
            _ => {
                return Err(SqlStepError::UnknownMySqlParameter { name: parameter.spelling }.into());
            }
        }
        Ok(())
    }

    /// Applies a parameter that only PostgreSQL has. An unknown one becomes a server setting.
    fn apply_postgres_parameter(&mut self, parameter: Parameter) -> Result<(), PrepareError> {
        let options = &mut self.options;
        let settings = &mut self.url.query;
        match (&*parameter.name, &*parameter.value) {
            // Channel binding ties the login to the server's TLS certificate. The client uses it
            // only if it is required.
            ("channelbinding", "require") => options.binds_channel = true,
            ("channelbinding", "prefer" | "disable") => options.binds_channel = false,
            ("channelbinding", _) => return Err(parameter.must_be("require, prefer, or disable")),
            ("gssencmode", "prefer" | "disable") | ("clientencoding", "auto") => {}
            ("gssencmode", _) => {
                return Err(parameter.must_be("prefer or disable, because GSSAPI is not supported"));
            }
            // The client tries the URL's hosts in turn until one has this role.
            ("targetsessionattrs", role) => {
                let roles = "any, read-write, read-only, primary, standby, or prefer-standby";
                options.role = Role::read(role).ok_or_else(|| parameter.must_be(roles))?;
            }
            // A pooler may switch server connections, so prepared statements are then not cached.
            ("pgbouncer", value) => options.loses_statements = value == "true",

            // Some drivers have their own names for these settings.
            ("schema" | "currentschema", _) => {
                settings.push(("search_path".to_owned(), parameter.value))
            }
            ("applicationname", _) => {
                settings.push(("application_name".to_owned(), parameter.value))
            }

            (name, _) => {
                if let Some((_, advice)) = UNSUPPORTED.iter().find(|(known, _)| *known == name) {
                    let name = parameter.spelling;
                    return Err(SqlStepError::UnsupportedParameter { name, advice }.into());
                }
                settings.push((parameter.spelling, parameter.value));
            }
        }
        Ok(())
    }
}

/// Splits `postgres://one,two/shop`, which a URL parser does not understand, into a URL with only
/// the first host, and the other hosts.
fn split_hosts(url: &str) -> (String, Vec<&str>) {
    let start = url.find("://").map_or(0, |index| index + "://".len());
    let end = url[start..].find(['/', '?']).map_or(url.len(), |offset| start + offset);
    let hosts_start = url[start..end].rfind('@').map_or(start, |offset| start + offset + 1);

    // A `/` in the password ends the authority early. A comma before it does not separate hosts.
    let ends_in_password = url[end..].split('?').next().is_some_and(|path| path.contains('@'));
    match url[hosts_start..end].split_once(',') {
        Some((first, others)) if !ends_in_password => {
            ([&url[..hosts_start], first, &url[end..]].concat(), others.split(',').collect())
        }
        _ => (url.to_owned(), Vec::new()),
    }
}

/// Translates another driver's TLS parameter, with its value in lower case, to an `sslmode`.
fn implied_mode(name: &str, value: &str) -> Option<TlsMode> {
    let is_on = matches!(value, "true" | "1");
    Some(match (name, value) {
        ("ssl" | "tls" | "usessl", "false" | "0") => TlsMode::Disable,
        ("tls", "preferred") => TlsMode::Prefer,
        ("tls", "skip-verify") | ("sslaccept", "accept_invalid_certs") => TlsMode::Require,
        ("tls", _) | ("sslaccept", "strict") => TlsMode::Verify,
        // Drivers for Node.js take JSON, as in `ssl={"rejectUnauthorized":true}`.
        ("ssl", _) if value.replace(' ', "").contains("unauthorized\":true") => TlsMode::Verify,
        ("ssl", _) => TlsMode::Require,
        ("usessl" | "requiressl", _) if is_on => TlsMode::Require,
        ("verifyservercertificate" | "sslverifycert", _) if is_on => TlsMode::VerifyIssuer,
        ("sslverifyidentity", _) if is_on => TlsMode::Verify,
        ("requiressl" | "verifyservercertificate" | "sslverifycert" | "sslverifyidentity", _) => {
            TlsMode::Disable
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(url: &str) -> Result<Server, PrepareError> {
        Server::read(&Keys(&serde_json::json!({ "url": url })), &Files::new())
    }

    #[test]
    fn urls_of_providers_choose_tls_and_send_no_parameter_of_the_client() {
        for (url, tls) in [
            (
                "postgresql://a@h/d?sslmode=require&channel_binding=require&connect_timeout=9",
                TlsMode::Require,
            ),
            (
                "postgres://a@h/d?sslmode=require&supa=base-pooler.x&pgbouncer=true",
                TlsMode::Require,
            ),
            ("postgres://a@h/d?sslmode=require&sslrootcert=ca.pem", TlsMode::VerifyIssuer),
            ("postgres://a@h/d?sslrootcert=system&gssencmode=disable", TlsMode::Verify),
            ("mysql://a@h/d?ssl-mode=REQUIRED", TlsMode::Require),
            ("mysql://a@h/d?sslaccept=strict", TlsMode::Verify),
            (r#"mysql://a@h/d?ssl={"rejectUnauthorized":true}"#, TlsMode::Verify),
            ("mysql://a@h/d?tls=true&charset=utf8mb4&parseTime=True", TlsMode::Verify),
            ("mysql://a@h/d?useSSL=true&requireSSL=false", TlsMode::Require),
            ("mysql://a@h/d?useSSL=false&allowPublicKeyRetrieval=true", TlsMode::Disable),
            ("mysql://a@h/d?sslMode=VERIFY_CA", TlsMode::VerifyIssuer),
        ] {
            let server = read(url).unwrap();
            assert_eq!((server.tls, server.url.query), (tls, Vec::new()), "{url}");
        }
    }

    #[test]
    fn parameters_can_list_hosts_and_ports() {
        for (url, ports) in [
            ("postgres://a@h/d?port=1,2&host=one,two", [1, 2]),
            ("postgres://a@h/d?host=one,two&port=7", [7, 7]),
            ("postgres://a@one,two/d?port=7", [7, 5432]),
            ("postgres://a@one,two:8/d?port=7", [7, 8]),
        ] {
            let server = read(url).unwrap();

            let origins = [&server.url.origin, &server.options.other_hosts[0]];
            assert_eq!(origins.map(|origin| &*origin.host), ["one", "two"]);
            assert_eq!(origins.map(|origin| origin.port), ports);
        }
        assert!(read("postgres://a@one,two/d?port=1,2,3").is_err());
    }

    #[test]
    fn hosts_and_settings_are_kept_and_the_rest_is_refused_by_name() {
        let server = read("postgres://a:b,c@one:1,[::1]:2,three/d?schema=s&work_mem=1MB").unwrap();
        let others: Vec<_> =
            server.options.other_hosts.iter().map(|other| (&*other.host, other.port)).collect();
        assert_eq!((server.url.origin.port, others), (1, vec![("::1", 2), ("three", 5432)]));
        assert_eq!(
            server.url.query.iter().map(|(name, _)| &**name).collect::<Vec<_>>(),
            ["search_path", "work_mem"]
        );
        for (url, name) in [("postgres://a@h?sslcrl=a", "`sslcrl`"), ("mysql://a@h?a=b", "`a`")] {
            assert!(read(url).unwrap_err().to_string().contains(name));
        }
    }
}
