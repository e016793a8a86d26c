//! `defaults.net.proxy`. Its user and password become a secret, so that no plan contains them.

use hyperscale_net::{ProxyServer, parse_proxy_exception};
use hyperscale_plan::expr::{Expr, Piece, Template, Var};
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Proxy, TargetRule};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::Compiler;
use super::storage::without_passwords;
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::Node;

/// The secret that holds the proxy's credentials. No declared secret can have this name.
const CREDENTIALS_SECRET: &str = "defaults.net.proxy";

/// The URL of the proxy, with its constants filled in.
#[derive(Default)]
struct ProxyUrl {
    with_secrets: String,
    /// The same URL with nothing in the place of each secret.
    without_secrets: String,
}

impl ProxyUrl {
    /// Whether the plan would reveal the password. A plan stores `env`, `vars`, and the source
    /// text, in which a password is only masked if it is `written` literally in a URL.
    fn exposes_password(&self, written: &str) -> bool {
        let Some((before_host, _)) = self.without_secrets.rsplit_once('@') else { return false };
        // The text before the host is `scheme://user:password`.
        let Some(password) = before_host.splitn(3, ':').nth(2) else { return false };

        let in_url = format!(":{password}@");
        let is_masked = written.contains(&in_url) && !without_passwords(written).contains(&in_url);
        !password.is_empty() && !is_masked
    }

    /// Returns an error whose excerpt masks the URL if it has credentials.
    fn error(&self, span: Span, problem: &str) -> Draft {
        let draft = Draft::error(span, format!("the proxy {problem}")).link("network");
        if self.without_secrets.contains('@') { draft.masked() } else { draft }
    }
}

impl Compiler<'_> {
    pub(super) fn proxy(&mut self, node: &Node) -> Option<Proxy> {
        let url = self.proxy_url(node)?;
        let server = url.with_secrets.parse::<ProxyServer>().map_err(|error| {
            let note = "write `defaults.net.proxy` as `http://host:port`, or as \
                        `http://user:${secrets.NAME}@host:port`";
            url.error(node.span, &error.to_string()).note(note)
        });
        let ProxyServer { origin, kind, credentials } = self.ok_or_report(server)?;

        if url.exposes_password(node.as_text().unwrap_or_default()) {
            let problem = "has a password that would be stored with the test";
            let note = "in `defaults.net.proxy`, take the password or the whole URL from \
                        `${secrets.NAME}`";
            self.collector.push(url.error(node.span, problem).note(note));
            return None;
        }

        let credentials_secret = credentials.map(|credentials| {
            self.declare_secret(CREDENTIALS_SECRET, credentials);
            CREDENTIALS_SECRET.to_owned()
        });
        Some(Proxy { host: origin.host, port: origin.port, kind, credentials_secret })
    }

    /// Reads `no_proxy`. Each string may have several entries, as the variable `NO_PROXY` does.
    pub(super) fn proxy_exceptions(&mut self, node: Option<&Node>) -> Vec<TargetRule> {
        let mut exceptions = Vec::new();
        for (text, node) in self.read(node, Consts::texts).unwrap_or_default() {
            for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
                let rules = parse_proxy_exception(entry);
                if rules.is_empty() {
                    let shown = shorten(&without_passwords(entry));
                    let message =
                        format!("`{shown}` is not a host name, an IP address, or a network");
                    let note = "write `no_proxy: [ example.com, localhost:8080, 10.0.0.0/8 ]`";
                    self.collector
                        .push(Draft::error(node.span, message).note(note).link("network"));
                }
                exceptions.extend(rules);
            }
        }
        exceptions
    }

    /// Reads the URL, whose placeholders may be constants or secrets.
    fn proxy_url(&mut self, node: &Node) -> Option<ProxyUrl> {
        if !node.as_text().is_some_and(|text| text.contains("${secrets.")) {
            let url = self.read(Some(node), Consts::text)?;
            return Some(ProxyUrl { with_secrets: url.clone(), without_secrets: url });
        }

        // This fills in the constants, but leaves each secret as a placeholder with its index.
        let Template(pieces) = self.setting_with_secrets(node)?;
        let mut url = ProxyUrl::default();
        for (index, piece) in pieces.iter().enumerate() {
            match piece {
                Piece::Text(text) => {
                    url.with_secrets.push_str(text);
                    url.without_secrets.push_str(text);
                }
                Piece::Placeholder(Expr::Var(Var::Secret(secret))) => {
                    let name = self.secret_names.get(usize::from(*secret))?;
                    // A secret without a value has been reported. If the test is only being
                    // checked, that may be just a warning, and the plan then lacks the proxy.
                    let value = self.secrets.0.get(name).filter(|value| !value.is_empty())?;
                    url.with_secrets.push_str(&secret_in_url(value, &pieces[index + 1..]));
                }
                Piece::Placeholder(_) => {
                    self.error(node.span, "the proxy must be known before the test runs");
                    return None;
                }
            }
        }
        Some(url)
    }
}

/// Escapes a secret if an `@` follows, which makes it a credential and not a host or a whole URL.
fn secret_in_url(secret: &str, following: &[Piece]) -> String {
    let is_credential =
        following.iter().any(|piece| matches!(piece, Piece::Text(text) if text.contains('@')));
    if !is_credential {
        return secret.to_owned();
    }

    // Colons stay, because the secret may be `user:password`.
    let parts =
        secret.split(':').map(|part| utf8_percent_encode(part, NON_ALPHANUMERIC).to_string());
    parts.collect::<Vec<_>>().join(":")
}
