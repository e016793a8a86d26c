//! The revisions of MCP, and the choice of one that the server speaks too.
//!
//! <https://modelcontextprotocol.io/specification/2026-07-28/basic/versioning>

use hyperscale_net::{Failure, FailureKind, Unsent};
use hyperscale_protocol::wire::protocol_violation;
use serde_json::Value;

use crate::mcp::reply::Reply;

/// The revision in which each request stands for itself.
pub(super) const STATELESS: &str = "2026-07-28";
/// The last revision with a handshake. In that handshake, the server may choose an earlier one.
pub(super) const WITH_SESSIONS: &str = "2025-11-25";
/// The first revision with the streamable HTTP transport.
const OLDEST: &str = "2025-03-26";

const UNSUPPORTED_VERSION: i64 = -32022;
/// The number of a server's revisions that a message lists.
const SHOWN_MAX: usize = 5;

/// These methods exist only in revisions with sessions.
const METHODS_OF_SESSIONS: [&str; 7] = [
    "initialize",
    "logging/setLevel",
    "ping",
    "resources/subscribe",
    "resources/unsubscribe",
    "tasks/list",
    "tasks/result",
];

/// The two families of revisions, which differ in how a client talks to a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Revision {
    Stateless,
    WithSessions,
}

impl Revision {
    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            STATELESS => Some(Self::Stateless),
            WITH_SESSIONS => Some(Self::WithSessions),
            _ => None,
        }
    }

    /// The revision that a method needs, unless all of them have it.
    pub(super) fn required_by(method: &str) -> Option<Self> {
        METHODS_OF_SESSIONS.contains(&method).then_some(Self::WithSessions)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Stateless => STATELESS,
            Self::WithSessions => WITH_SESSIONS,
        }
    }
}

/// The revisions that a server has listed. They are dates, so they sort in the order of their age.
pub(super) struct OfferedRevisions(Vec<String>);

impl OfferedRevisions {
    /// Reads the result of `server/discover`, or the error for an unsupported revision.
    pub(super) fn of(reply: &Reply) -> Option<Self> {
        let mut fields: Value = serde_json::from_str(&reply.json).ok()?;
        let list = match reply.error_code {
            Some(UNSUPPORTED_VERSION) => fields.get_mut("data")?.get_mut("supported")?,
            Some(_) => return None,
            None => fields.get_mut("supportedVersions")?,
        };
        serde_json::from_value(list.take()).ok().map(Self)
    }

    /// The newest revision that both sides speak. With `required`, no other one will do.
    pub(super) fn choose(&self, required: Option<Revision>) -> Result<Revision, Failure> {
        let mut candidates = [Revision::Stateless, Revision::WithSessions].into_iter();
        let is_allowed = |revision: Revision| required.is_none_or(|required| required == revision);
        candidates
            .find(|revision| is_allowed(*revision) && self.includes(*revision))
            .ok_or_else(|| self.mismatch(required))
    }

    fn includes(&self, revision: Revision) -> bool {
        self.0.iter().any(|offered| match revision {
            Revision::Stateless => offered == STATELESS,
            Revision::WithSessions => offered.as_str() <= WITH_SESSIONS,
        })
    }

    pub(super) fn mismatch(&self, required: Option<Revision>) -> Failure {
        let shown: Vec<&str> = self
            .0
            .iter()
            .take(SHOWN_MAX)
            .map(|name| &name[..name.floor_char_boundary(32)])
            .collect();
        let offered = if shown.is_empty() { "none".to_owned() } else { shown.join(", ") };
        no_shared_revision(&format!("the server offers {offered}"), required)
    }
}

/// The failure for a server that works as it should, but speaks another revision.
pub(super) fn no_shared_revision(about_server: &str, required: Option<Revision>) -> Failure {
    let about_client = match required {
        Some(revision) => format!("this step needs {}", revision.name()),
        None => format!("Hyperscale speaks {OLDEST} to {STATELESS}"),
    };
    let message = format!("no MCP revision is shared: {about_server}, and {about_client}");
    Failure { kind: FailureKind::Unsent(Unsent::NoSharedRevision), ..protocol_violation(message) }
}
