//! Decides which origins get a credential. [`may_send`] is the only rule, for steps, redirects,
//! forms, page resources, and the protocols on top of HTTP.
//!
//! The rule needs the [`Scope`] of each part of a request. The compiler of a test file knows where a
//! value comes from, and lists the [`PrivateParts`] of each step. Those of a script's request are
//! found when it is redirected. Where nothing is known of the headers, all but the
//! [standard ones](is_public_header) count as credentials.

use hyperscale_net::Origin;
use hyperscale_plan::{OriginPattern, Secrets};
use serde::{Deserialize, Serialize};
use url::Url;

/// The key of a test file that lists the origins which get its default credentials.
pub const CREDENTIAL_ORIGINS_KEY: &str = "defaults.send_credentials_to";

/// The key that marks the credentials of a step of another protocol as those of `defaults.auth`.
pub const DEFAULT_AUTH_KEY: &str = "default_auth";

/// Headers that describe a request or its client, and that no server accepts as a credential.
const PUBLIC_HEADERS: [&str; 18] = [
    "cache-control",
    "dnt",
    "expect",
    "connection",
    "origin",
    "pragma",
    "priority",
    "range",
    "referer",
    "sec-websocket-extensions",
    "te",
    "traceparent",
    "tracestate",
    "upgrade-insecure-requests",
    "user-agent",
    "x-correlation-id",
    "x-request-id",
    "x-requested-with",
];
const PUBLIC_HEADER_PREFIXES: [&str; 5] = ["accept", "content-", "if-", "sec-ch-", "sec-fetch-"];

/// Headers that HTTP itself binds to one server, whatever their values are.
const ORIGIN_HEADERS: [&str; 4] = ["authorization", "cookie", "host", "proxy-authorization"];

/// The origins that a header or an `auth` is meant for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// It is not a credential.
    Public,
    /// It is a default credential, which belongs to the origins that the test trusts.
    Test,
    /// The request has its own credential, which belongs to the origin of that request.
    Request,
}

/// Where a request is about to go.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Destination<'a> {
    pub(crate) origin: &'a Origin,
    /// Whether a redirect or a page leads to another origin than the step or the script chose.
    pub(crate) is_diverted: bool,
    /// The origins that the test trusts with its default credentials.
    pub(crate) trusted: &'a [OriginPattern],
}

/// Whether a part of a request may go to a destination.
pub(crate) fn may_send(scope: Scope, destination: Destination<'_>) -> bool {
    let Destination { origin: Origin { is_tls, host, port }, is_diverted, trusted } = destination;
    match scope {
        Scope::Public => true,
        Scope::Test => trusted.iter().any(|origin| origin.matches(*is_tls, host, *port)),
        Scope::Request => !is_diverted,
    }
}

/// The credentials of an HTTP step. Its other headers are public.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PrivateParts {
    /// The names of the private headers that the step inherits.
    pub default_headers: Vec<String>,
    /// The names of the private headers that the step sets.
    pub own_headers: Vec<String>,
    /// Whether the step inherits its `auth`.
    pub has_default_auth: bool,
}

impl PrivateParts {
    /// Finds the headers of a script that have a value from outside, or the name of a credential.
    pub(crate) fn of_script(headers: &[(String, String)], secrets: &Secrets) -> Self {
        let private = headers
            .iter()
            .filter(|(name, value)| is_credential_header(name) || secrets.mask(value) != *value);
        Self { own_headers: private.map(|(name, _)| name.clone()).collect(), ..Self::default() }
    }

    /// Whether the step inherits any credential.
    #[must_use]
    pub const fn has_defaults(&self) -> bool {
        self.has_default_auth || !self.default_headers.is_empty()
    }
}

/// What is known of the credentials of a request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Provenance<'a> {
    /// The request is that of a step, which may have no private parts.
    Step(Option<&'a PrivateParts>),
    /// Any header may be a credential. Only `auth` can be a default.
    Unknown { has_default_auth: bool },
}

impl Provenance<'_> {
    pub(crate) const fn scope_of_auth(self) -> Scope {
        match self {
            Self::Step(Some(PrivateParts { has_default_auth: true, .. }))
            | Self::Unknown { has_default_auth: true } => Scope::Test,
            Self::Step(_) | Self::Unknown { .. } => Scope::Request,
        }
    }

    pub(crate) fn scope_of_header(self, name: &str) -> Scope {
        let is_named = |known: &str| known.eq_ignore_ascii_case(name);
        let is_in = |names: &[String]| names.iter().any(|known| is_named(known));

        match self {
            Self::Step(Some(parts)) if is_in(&parts.default_headers) => Scope::Test,
            Self::Step(Some(parts)) if is_in(&parts.own_headers) => Scope::Request,
            _ if is_named("authorization") => self.scope_of_auth(),
            Self::Step(_) if !is_origin_header(name) => Scope::Public,
            Self::Unknown { .. } if is_public_header(name) => Scope::Public,
            Self::Step(_) | Self::Unknown { .. } => Scope::Request,
        }
    }
}

/// Whether a header is a standard one that is not a credential, such as `accept`.
#[must_use]
pub fn is_public_header(name: &str) -> bool {
    let has_prefix = |prefix: &&str| {
        name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
    };
    PUBLIC_HEADERS.iter().any(|known| known.eq_ignore_ascii_case(name))
        || PUBLIC_HEADER_PREFIXES.iter().any(has_prefix)
}

/// Whether the name of a header shows that it is meant for one server, or identifies a user.
#[must_use]
pub fn is_credential_header(name: &str) -> bool {
    is_origin_header(name) || crate::identity::is_identifying_header(&name.to_ascii_lowercase())
}

fn is_origin_header(name: &str) -> bool {
    ORIGIN_HEADERS.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Returns the origin of a URL of HTTP or WebSocket, which share their origins.
#[must_use]
pub fn web_origin(url: &Url) -> Option<OriginPattern> {
    let is_tls = match url.scheme() {
        "http" | "ws" => false,
        "https" | "wss" => true,
        _ => return None,
    };
    let host = url.host_str()?.trim_matches(['[', ']']).to_owned();
    Some(OriginPattern { is_tls, host, port: url.port_or_known_default()? })
}

/// Writes an origin as a user would, such as `https://shop.test`.
#[must_use]
pub fn origin_text(OriginPattern { is_tls, host, port }: &OriginPattern) -> String {
    let (scheme, default_port) = if *is_tls { ("https", 443) } else { ("http", 80) };
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    let port = if *port == default_port { String::new() } else { format!(":{port}") };
    format!("{scheme}://{host}{port}")
}

/// Explains a refusal by a server that has not received the credentials of this scope.
#[cold]
pub(crate) fn withheld_remark(scope: Scope, origin: &Origin) -> String {
    let Origin { is_tls, host, port } = origin.clone();
    let origin = origin_text(&OriginPattern { is_tls, host, port });

    if scope == Scope::Test {
        format!(
            "credentials were not sent to {origin}; to allow that, add it to `{CREDENTIAL_ORIGINS_KEY}`"
        )
    } else {
        format!(
            "the step's own credentials were not sent on to {origin}; to allow that, move them to \
             `defaults`, and add it to `{CREDENTIAL_ORIGINS_KEY}`"
        )
    }
}

/// Whether an HTTP status may mean that credentials are missing.
pub(crate) const fn is_refusal(status: u16) -> bool {
    matches!(status, 401 | 403)
}
