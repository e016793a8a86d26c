//! The tokens with which machines and clients join a cluster.

use std::collections::BTreeSet;

use hyperscale_model::{ClientId, DatacenterId, Role, WallTime};
use serde::{Deserialize, Serialize};

/// The response header with the reason why a gate's data may be outdated.
pub const OUTDATED_HEADER: &str = "hyperscale-outdated";

/// The response header with the addresses at which the gates serve clients that have connected.
pub const GATES_HEADER: &str = "hyperscale-gates";

/// The request header in which a command of Hyperscale names the format of its plans.
pub const PLAN_FORMAT_HEADER: &str = "hyperscale-plan-format";

/// The name that such clients expect in a gate's certificate, at any address.
pub const GATE_DNS_NAME: &str = "gate.hyperscale";

/// The access level of a token; each includes the lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum Access {
    /// Read-only access.
    View,
    /// Also submit and control jobs.
    Run,
    /// Also manage the cluster and the jobs of other clients.
    Admin,
}

impl Access {
    /// All levels, from the lowest.
    pub const ALL: [Self; 3] = [Self::View, Self::Run, Self::Admin];

    /// The name in flags and in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::View => "view",
            Self::Run => "run",
            Self::Admin => "admin",
        }
    }

    /// The level with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|access| access.as_str() == name)
    }
}

/// A request for a token. It is for a client if `client` is set, and otherwise for machines.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NewToken {
    /// The roles that a machine may run; only `worker` if empty.
    pub roles: BTreeSet<Role>,
    /// The machine's datacenter; that of the responding gate if absent.
    pub datacenter: Option<DatacenterId>,
    /// The validity of the machine's certificate in milliseconds; a year if absent.
    pub certificate_validity_ms: Option<u64>,
    /// The name of the client.
    pub client: Option<ClientId>,
    /// What the client may do; `run` if absent.
    pub access: Option<Access>,
    /// The token's lifetime in milliseconds. The default is an hour for a gate or manager, a day for
    /// workers, and 90 days for a client.
    pub ttl_ms: Option<u64>,
}

/// A new token. This is the only response that contains its secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct CreatedToken {
    /// The whole token.
    pub token: String,
    /// The addresses at which it can be used, as `HOST:PORT`.
    pub addresses: Vec<String>,
    /// What it allows.
    pub details: TokenView,
}

impl std::fmt::Debug for CreatedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedToken").field("details", &self.details).finish_non_exhaustive()
    }
}

/// A token without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct TokenView {
    /// The public name of the token.
    pub id: String,
    /// Whether it can be used.
    pub state: TokenState,
    /// The roles that a machine may run; empty for a client.
    pub roles: BTreeSet<Role>,
    /// The machine's datacenter; null for a client.
    pub datacenter: Option<DatacenterId>,
    /// The name of the client; null for machines.
    pub client: Option<ClientId>,
    /// What the client may do; null for machines.
    pub access: Option<Access>,
    /// The client that has created it.
    pub created_by: String,
    /// The end of its validity, in milliseconds since 1970-01-01 UTC.
    pub expires_at: WallTime,
    /// The number of machines that have joined with it.
    pub machines: u32,
    /// The name of the last of these machines.
    pub last_machine: Option<String>,
    /// These machines are locked out.
    pub are_machines_revoked: bool,
}

/// Whether a token can be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum TokenState {
    /// It can be used.
    Valid,
    /// It was for a gate or manager, which has joined.
    Used,
    /// Its lifetime has ended.
    Expired,
    /// An administrator has revoked it.
    Revoked,
}

/// A request to revoke a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct TokenRevocation {
    /// The public name of the token.
    pub id: String,
    /// Also lock out the machines that have joined with it.
    #[serde(default)]
    pub machines: bool,
}
