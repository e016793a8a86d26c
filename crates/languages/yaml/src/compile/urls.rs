//! The `target` of a test, and the URLs of its HTTP requests.

use hyperscale_expr::{Note, compile_pieces};
use hyperscale_plan::expr::{Piece, Template};
use hyperscale_plan::units::shorten;
use hyperscale_protocol_http::BaseUrl;

use super::Compiler;
use super::fields::Fields;
use super::locals::ValueOrigin;
use crate::consts::{Consts, expr_error};
use crate::diagnostics::{Draft, Span};
use crate::suggestions;
use crate::yaml::Node;

/// What is wrong with a URL. Each message continues a subject such as "the URL".
#[derive(Debug, thiserror::Error)]
enum UrlError {
    #[error("does not start with `http://` or `https://`")]
    MissingScheme,
    #[error("has the unsupported scheme `{}`; use http or https", shorten(.0))]
    UnsupportedScheme(String),
    #[error("contains credentials; use `auth`")]
    Credentials,
    #[error("has no host")]
    MissingHost,
    #[error("has the invalid port `{}`", shorten(.0))]
    InvalidPort(String),
    #[error("contains `{character}`, which must be written as `%{:02X}`", u32::from(*.character))]
    UnescapedCharacter { character: char },
    #[error("contains {0:?}, which must be URL-encoded")]
    UnprintableCharacter(char),
    #[error("contains `#`; fragments are never sent")]
    Fragment,
}

impl UrlError {
    fn to_draft(&self, span: Span, subject: &str) -> Draft {
        let draft = Draft::error(span, format!("{subject} {self}"));
        // The diagnostic shows the line of the URL, in which the credentials must be masked.
        if matches!(self, Self::Credentials) { draft.masked() } else { draft }
    }
}

impl Compiler<'_> {
    pub(super) fn read_target(&mut self, file: Fields<'_>) {
        let Some(node) = file.get("target") else { return };
        let Some(target) = self.read(Some(node), Consts::text) else { return };

        if let Err(error) = check_absolute_url(&target) {
            let draft = error
                .to_draft(node.span, "the target")
                .note("write it as `http://host` or `https://host:port`, optionally with a path");
            self.collector.push_once(draft.link("the-file"));
        } else if target.contains('?') {
            // The path of each step is appended, and would become part of the query.
            let draft = Draft::error(node.span, "the target contains a query string")
                .note("write it in the steps, as in `get: /products?key=1` or with `query`");
            self.collector.push_once(draft.link("the-file"));
        } else {
            self.warn_of_invalid_final_port(&target, node.span, "the target");
            self.target = Some(target.trim_end_matches('/').to_owned());
        }
    }

    /// Checks the port at the very end of a complete URL, which [`check_absolute_url`] skips. This
    /// is only a warning, because a test that never requests the URL can still run.
    fn warn_of_invalid_final_port(&mut self, url: &str, span: Span, subject: &str) {
        if let Some((_, authority)) = url.split_once("://")
            && !authority.contains(['/', '?', '#'])
            && let Some(port) = port_of(authority)
            && !port.is_empty()
            && port.parse::<u16>().is_err()
        {
            let error = UrlError::InvalidPort(port.to_owned());
            let draft = Draft::warning(span, format!("{subject} {error}"))
                .note("requests to this address will fail; write a port number up to 65535");
            self.collector.push_once(draft);
        }
    }

    /// Compiles the URL of a request, and puts the target in front of one that starts with `/`.
    pub(super) fn url(&mut self, node: &Node) -> Option<Template> {
        // This call only reports the errors and warnings that apply to all templates.
        self.template(node)?;

        // Constants are substituted now, except those that must be treated like run-time values.
        let text = node.as_text()?;
        let is_relative = text.starts_with('/');
        // `before` is the text since the last remaining placeholder. A constant that stays a
        // placeholder is escaped when the worker renders the URL.
        // A constant at the very start is always substituted, so it can be a whole URL.
        let stays_placeholder = |before: &str, constant: &str| {
            needs_runtime_handling(constant) && (is_relative || is_past_host(before))
        };
        let url = compile_pieces(text, &self.names(), stays_placeholder);
        let mut url = self.ok_or_report(url.map_err(|error| expr_error(node, error)))?;

        self.ok_or_report(refuse_foreign_placeholder(&url, node.span))?;
        self.note_use_of_target(&mut url, node.span);
        if let Err(draft) = self.resolve_first_piece(&mut url, node.span) {
            self.collector.push_once(draft.link("steps"));
            return None;
        }

        if !is_relative && let Some(complete) = url.as_literal() {
            self.warn_of_invalid_final_port(complete, node.span, "the URL");
        }
        // The pieces are literal texts and placeholders. The first one has been checked above.
        for piece in url.0.iter().skip(1) {
            if let Piece::Text(text) = piece
                && let Err(error) = check_characters(text)
            {
                self.collector.push_once(error.to_draft(node.span, "the URL").link("steps"));
            }
        }
        Some(url)
    }

    /// Records whether a URL goes to the target, and makes it do so if it repeats a replaced one.
    fn note_use_of_target(&mut self, url: &mut Template, span: Span) {
        let is_relative = match url.0.first() {
            Some(Piece::Text(start)) => start.starts_with('/'),
            // A link in a response says nothing about where the test's load begins.
            Some(Piece::Placeholder(expr)) => matches!(self.value_origin(expr), ValueOrigin::Test),
            None => false,
        };

        if is_relative {
            self.replaced_targets.is_new_one_used = true;
        } else {
            self.follow_target(url, span);
        }
    }

    /// Validates the text before the first placeholder, and makes it absolute if it is a path.
    fn resolve_first_piece(&self, url: &mut Template, span: Span) -> Result<(), Draft> {
        let has_placeholders = url.0.len() > 1;
        let text = match url.0.first_mut() {
            Some(Piece::Text(text)) => text,
            Some(Piece::Placeholder(_)) => return Ok(()),
            None => {
                return Err(
                    Draft::error(span, "the URL is empty").note("write `/` for the root path")
                );
            }
        };

        if text.starts_with('/') {
            self.prepend_target(text, span)
        } else if has_placeholders && matches!(text.as_str(), "http://" | "https://") {
            // The host is only known at run time.
            Ok(())
        } else if text.contains("://") {
            check_absolute_url(text).map_err(|error| error.to_draft(span, "the URL"))
        } else {
            let meant = suggestions::url_without_scheme(text).unwrap_or_else(|| format!("/{text}"));
            Err(Draft::error(span, "the URL is neither absolute nor starts with `/`")
                .note(Note::did_you_mean(shorten(&meant))))
        }
    }

    fn prepend_target(&self, path: &mut String, span: Span) -> Result<(), Draft> {
        match &self.target {
            Some(target) => {
                path.insert_str(0, target);
                check_characters(path).map_err(|error| error.to_draft(span, "the URL"))
            }
            // The earlier error may be the reason that the target is missing.
            None if self.collector.has_errors() => Ok(()),
            None => Err(Draft::error(span, "the URL is relative, but there is no `target`")
                .note("write `target: http://…` at the top of the file, or use an absolute URL")),
        }
    }

    /// Returns the base for a URL that starts with a placeholder, and so may turn out relative. In
    /// a link from a response, `/` is the root of the server. A path from the test is appended to
    /// the whole target.
    pub(super) fn base_of(&self, url: &Template) -> Option<BaseUrl> {
        let Some(Piece::Placeholder(expr)) = url.0.first() else { return None };
        let target = self.target.clone()?;
        Some(match self.value_origin(expr) {
            ValueOrigin::Response => BaseUrl::Link(target),
            ValueOrigin::Test => BaseUrl::Target(target),
        })
    }
}

/// Whether a value in a path or a query has to be escaped or checked when the URL is rendered.
fn needs_runtime_handling(value: &str) -> bool {
    value.contains(|c| " #?\\\"<>^`{}|".contains(c)) || value.split('/').any(|part| part == "..")
}

/// Whether the path or the query of a URL has begun within this text.
fn is_past_host(text: &str) -> bool {
    let after_scheme = text.split_once("://").map_or(text, |(_, rest)| rest);
    after_scheme.contains(['/', '?', '&'])
}

/// Refuses `{id}` and `{{id}}`. Unlike a body, a URL cannot contain braces, so this is an error.
fn refuse_foreign_placeholder(url: &Template, span: Span) -> Result<(), Draft> {
    for piece in &url.0 {
        if let Piece::Text(text) = piece
            && let Some(found) = suggestions::placeholder_in_braces(text)
        {
            let message = format!("`{}` is not a placeholder", shorten(found.written));
            let note = format!("write `${{{}}}`", found.name);
            return Err(Draft::error(span, message).note(note).link("expressions"));
        }
    }
    Ok(())
}

/// Validates an absolute URL, or its beginning up to the first placeholder.
fn check_absolute_url(text: &str) -> Result<(), UrlError> {
    let (scheme, rest) = text.split_once("://").ok_or(UrlError::MissingScheme)?;
    if !["http", "https"].contains(&scheme) {
        return Err(UrlError::UnsupportedScheme(scheme.to_owned()));
    }

    let authority_end = rest.find(['/', '?', '#']);
    let authority = &rest[..authority_end.unwrap_or(rest.len())];
    if authority.contains('@') {
        return Err(UrlError::Credentials);
    }
    if authority.is_empty() || authority.starts_with(':') {
        return Err(UrlError::MissingHost);
    }

    // A port at the very end of the text is not checked, because a placeholder may complete it.
    if authority_end.is_some()
        && let Some(port) = port_of(authority)
        && port.parse::<u16>().is_err()
    {
        return Err(UrlError::InvalidPort(port.to_owned()));
    }
    check_characters(text)
}

fn port_of(authority: &str) -> Option<&str> {
    match authority.rsplit_once(']') {
        Some((_ipv6_address, after)) => after.strip_prefix(':'),
        None => authority.rsplit_once(':').map(|(_, port)| port),
    }
}

/// Rejects characters that must be percent-encoded in a URL.
fn check_characters(text: &str) -> Result<(), UrlError> {
    let refused =
        text.chars().find(|c| c.is_whitespace() || c.is_control() || "\"<>\\^`{}|".contains(*c));
    match refused {
        Some(character) if character.is_ascii_graphic() || character == ' ' => {
            Err(UrlError::UnescapedCharacter { character })
        }
        Some(character) => Err(UrlError::UnprintableCharacter(character)),
        None if text.contains('#') => Err(UrlError::Fragment),
        None => Ok(()),
    }
}
