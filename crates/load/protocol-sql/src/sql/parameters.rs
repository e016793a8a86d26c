//! Reads the URL of a step, with the parameters that libpq, MySQL's clients, and providers use.
//!
//! No file or variable of the worker is read: a step must send the same from every worker.

use std::time::Duration;

use hyperscale_net::Origin;
use hyperscale_protocol::server_url::{Scheme, ServerUrl};
use hyperscale_protocol::{Files, Keys, host_and_port};

use crate::sql::query::{ConnectOptions, Role, Server, TlsMode};

const SCHEMES: [Scheme; 4] = [
    ("postgres", 5432, false),
    ("postgresql", 5432, false),
    ("mysql", 3306, false),
    ("mariadb", 3306, false),
];

/// These concern pools, the types of a driver's language, or what is the same for us either way.
/// Names are in lower case, without `-` and `_`.
const WITHOUT_EFFECT: [&str; 35] = [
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

/// The URL with only the first of its hosts, and the others.
fn split_hosts(url: &str) -> (String, Vec<&str>) {
    let start = url.find("://").map_or(0, |at| at + 3);
    let end = url[start..].find(['/', '?']).map_or(url.len(), |at| start + at);
    // A password with `/` ends the authority early, and is not a list of hosts.
    let is_cut = url[end..].split('?').next().is_some_and(|path| path.contains('@'));
    let hosts = url[start..end].rfind('@').map_or(start, |at| start + at + 1);
    match url[hosts..end].split_once(',').filter(|_| !is_cut) {
        Some((first, others)) => {
            ([&url[..hosts], first, &url[end..]].concat(), others.split(',').collect())
        }
        None => (url.to_owned(), Vec::new()),
    }
}

/// `sslmode`, as the parameters of other drivers imply it.
fn implied_mode(name: &str, value: &str) -> Option<TlsMode> {
    let is_on = matches!(value, "true" | "1");
    Some(match (name, value) {
        ("ssl" | "tls" | "usessl", "false" | "0") => TlsMode::Disable,
        ("tls", "preferred") => TlsMode::Prefer,
        ("tls", "skip-verify") | ("sslaccept", "accept_invalid_certs") => TlsMode::Require,
        ("tls", _) | ("sslaccept", "strict") => TlsMode::Verify,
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

impl Server {
    pub(super) fn read(keys: &Keys<'_>, files: &Files) -> Result<Self, String> {
        let text = keys.text("url").unwrap_or_default();
        let (first, others) = split_hosts(&text);
        let url = ServerUrl::parse(&first, keys, &SCHEMES)?;
        let (handle, options) = (keys.number("handle")?, ConnectOptions::default());
        let mut server = Self { url, tls: TlsMode::Prefer, handle, options };
        let usual_port = if server.is_postgres() { 5432 } else { 3306 };
        for host in others {
            let plain = || (host.trim_matches(['[', ']']).to_owned(), usual_port);
            let (host, port) = host_and_port(host).unwrap_or_else(|_no_port| plain());
            server.options.other_hosts.push(Origin { is_tls: false, host, port });
        }
        let (mut named, mut implied) = (None, None);
        for (given, value) in std::mem::take(&mut server.url.query) {
            let name = given.to_ascii_lowercase().replace(['-', '_'], "");
            if name == "sslmode" {
                let why =
                    || format!("`{given}` is disable, prefer, require, verify-ca, or verify-full");
                named = Some(TlsMode::read(&value).ok_or_else(why)?);
            } else if let Some(mode) = implied_mode(&name, &value.to_ascii_lowercase()) {
                // Only the main switch turns TLS off.
                let counts = mode != TlsMode::Disable || matches!(&*name, "ssl" | "tls" | "usessl");
                implied = implied.max(counts.then_some(mode));
            } else {
                server.apply(&name, given, value, &mut implied)?;
            }
        }
        if let Some((_, _, pem)) = keys.files("url_files", files)?.first() {
            server.options.authorities = Some(String::from_utf8_lossy(pem).into_owned());
        }
        server.tls = match named.or(implied).unwrap_or(TlsMode::Prefer) {
            // As in libpq.
            TlsMode::Require if server.options.needs_authorities => TlsMode::VerifyIssuer,
            mode => mode,
        };
        if server.url.user.is_none() {
            return Err(format!(
                "the URL has no user; write {}://USER@HOST/DATABASE",
                server.url.scheme
            ));
        }
        Ok(server)
    }

    /// `name` is the normal form of `given`.
    fn apply(
        &mut self,
        name: &str,
        given: String,
        value: String,
        implied: &mut Option<TlsMode>,
    ) -> Result<(), String> {
        let (is_postgres, Self { url, options, .. }) = (self.is_postgres(), self);
        let invalid = |allowed: &str| format!("the parameter `{given}` of the URL is {allowed}");
        let mut set = |name: &str, value: String| url.query.push((name.to_owned(), value));
        match (name, &*value) {
            _ if WITHOUT_EFFECT.contains(&name) => {}
            ("user", _) => drop(url.user.get_or_insert(value)),
            ("password", _) => drop(url.password.get_or_insert(value)),
            ("dbname", _) => url.path = value,
            ("host" | "socket", _) if value.starts_with('/') => {
                return Err(invalid("a Unix socket, which steps cannot use"));
            }
            ("host", _) => url.origin.host = value,
            ("hostaddr", _) => options.address = Some(value),
            ("port", _) => url.origin.port = value.parse().map_err(|_other| invalid("a number"))?,
            ("connecttimeout", _) => {
                let number: u32 = value.parse().map_err(|_other| invalid("a whole number"))?;
                // MySQL's drivers take milliseconds under these two names.
                let is_millis =
                    !is_postgres && matches!(&*given, "connectTimeout" | "connect-timeout");
                let unit = Duration::from_millis(if is_millis { 1 } else { 1_000 });
                options.timeout = (number > 0).then(|| unit * number);
            }
            ("sslrootcert", "system") => *implied = Some(TlsMode::Verify),
            ("sslrootcert" | "sslca", _) => options.needs_authorities = !value.is_empty(),
            ("sslcert" | "sslkey", _) => options.needs_identity |= !value.is_empty(),
            ("charset", _) if value.starts_with("utf8") => {}
            _ if !is_postgres => {
                return Err(format!(
                    "the URL has the unsupported parameter `{given}`; use `SET` for a setting"
                ));
            }
            ("channelbinding", "require" | "prefer" | "disable") => {
                options.binds_channel = value == "require"
            }
            ("channelbinding", _) => return Err(invalid("require, prefer, or disable")),
            ("gssencmode", "prefer" | "disable") | ("clientencoding", "auto") => {}
            ("gssencmode", _) => {
                return Err(invalid("prefer or disable, because GSSAPI is not supported"));
            }
            ("targetsessionattrs", role) => {
                options.role = Role::read(role).ok_or_else(|| {
                    invalid("any, read-write, read-only, primary, standby, or prefer-standby")
                })?;
            }
            ("pgbouncer", _) => options.forgets_statements = value == "true",
            ("schema" | "currentschema", _) => set("search_path", value),
            ("applicationname", _) => set("application_name", value),
            _ => match UNSUPPORTED.iter().find(|(known, _)| *known == name) {
                Some((_, instead)) => return Err(invalid(&format!("not supported; {instead}"))),
                None => set(&given, value),
            },
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(url: &str) -> Result<Server, String> {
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
    fn hosts_and_settings_are_kept_and_the_rest_is_refused_by_name() {
        let server = read("postgres://a:b,c@one:1,[::1]:2,three/d?schema=s&work_mem=1MB").unwrap();
        let others: Vec<_> =
            server.options.other_hosts.iter().map(|it| (&*it.host, it.port)).collect();
        assert_eq!((server.url.origin.port, others), (1, vec![("::1", 2), ("three", 5432)]));
        assert_eq!(
            server.url.query.iter().map(|it| &*it.0).collect::<Vec<_>>(),
            ["search_path", "work_mem"]
        );
        for (url, name) in [("postgres://a@h?sslcrl=a", "`sslcrl`"), ("mysql://a@h?a=b", "`a`")] {
            assert!(read(url).unwrap_err().contains(name));
        }
    }
}
