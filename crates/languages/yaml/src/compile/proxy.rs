//! `defaults.net.proxy`. Its user and password become a secret, so that no plan contains them.

use hyperscale_expr::compile_template;
use hyperscale_net::{ProxyServer, parse_proxy_exception};
use hyperscale_plan::expr::{Expr, Piece, Var};
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Proxy, TargetRule};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::{Compiler, without_passwords};
use crate::diagnostics::Draft;
use crate::shape::{Consts, expr_error};
use crate::yaml::Node;

/// A name that no declared secret can have.
const CREDENTIALS: &str = "defaults.net.proxy";

impl Compiler<'_> {
    pub(super) fn proxy(&mut self, node: &Node) -> Option<Proxy> {
        let (url, public) = self.proxy_url(node)?;
        let error = |problem: &str, note: &str| {
            let draft = Draft::error(node.span, format!("the proxy {problem}"));
            let draft = draft.note(note).link("network");
            if public.contains('@') { draft.hidden() } else { draft }
        };
        let server = url.parse::<ProxyServer>().map_err(|problem| {
            let note = "write `defaults.net.proxy` as `http://host:port`, or as \
                        `http://user:${secrets.NAME}@host:port`";
            error(&problem.to_string(), note)
        });
        let ProxyServer { origin, kind, credentials } = self.ok_or_report(server)?;
        // A plan stores `env`, `vars`, and the source text, in which only literal URL passwords are
        // masked.
        let written = node.as_text().unwrap_or_default();
        let password = public.rsplit_once('@').and_then(|(start, _)| start.splitn(3, ':').nth(2));
        let is_hidden = |password: &str| {
            let in_url = format!(":{password}@");
            written.contains(&in_url) && !without_passwords(written).contains(&in_url)
        };
        if password.is_some_and(|password| !password.is_empty() && !is_hidden(password)) {
            let note = "in `defaults.net.proxy`, take the password or the whole URL from `${secrets.NAME}`";
            self.collector.push(error("has a password that would be stored with the test", note));
            return None;
        }
        let credentials_secret = credentials.map(|credentials| {
            self.secrets.0.insert(CREDENTIALS.to_owned(), credentials);
            self.secret_names.push(CREDENTIALS.to_owned());
            CREDENTIALS.to_owned()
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

    /// The URL with the values of its secrets, and without them.
    fn proxy_url(&mut self, node: &Node) -> Option<(String, String)> {
        let Some(text) = node.as_text().filter(|text| text.contains("${secrets.")) else {
            return self.read(Some(node), Consts::text).map(|url| (url.clone(), url));
        };
        self.runtime.secrets.clone_from(&self.secret_names);
        let template =
            compile_template(text, &self.names(false)).map_err(|error| expr_error(node, error));
        let pieces = self.ok_or_report(template)?.0;
        let (mut url, mut public) = (String::new(), String::new());
        for (index, piece) in pieces.iter().enumerate() {
            match piece {
                Piece::Text(text) => {
                    url.push_str(text);
                    public.push_str(text);
                }
                Piece::Placeholder(Expr::Var(Var::Secret(secret))) => {
                    let name = self.secret_names.get(usize::from(*secret))?;
                    // A secret without a value has been reported.
                    let value = self.secrets.0.get(name).filter(|value| !value.is_empty())?;
                    let ends_credentials =
                        |piece: &Piece| matches!(piece, Piece::Text(text) if text.contains('@'));
                    if pieces[index..].iter().any(ends_credentials) {
                        // It may be `user:password`.
                        let parts = value
                            .split(':')
                            .map(|part| utf8_percent_encode(part, NON_ALPHANUMERIC).to_string());
                        url.push_str(&parts.collect::<Vec<_>>().join(":"));
                    } else {
                        url.push_str(value);
                    }
                }
                Piece::Placeholder(_) => {
                    self.error(node.span, "the proxy must be known before the test runs");
                    return None;
                }
            }
        }
        Some((url, public))
    }
}
