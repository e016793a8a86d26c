//! Identifiers, with a separate type for each kind, so that they cannot be confused.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::WallTime;

/// The text is not a valid ID or role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid value `{text}`: expected {expected}")]
pub struct ParseIdError {
    text: String,
    expected: &'static str,
}

/// One accepted run of a test. Sortable by time (the layout of `UUIDv7`), never reused; prints as
/// `job_` and 26 characters of Crockford's base 32.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline, with = "String"))]
#[cfg_attr(feature = "schemas", schemars(description = "Job ID; job IDs sort by time."))]
#[cfg_attr(feature = "schemas", schemars(extend("pattern" = "^job_[0-7][0-9a-hjkmnp-tv-z]{25}$")))]
pub struct JobId(u128);

/// Crockford's base 32, lower case.
const BASE_32: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";

impl JobId {
    /// The ID of a job accepted at `unix_millis`; `random` separates jobs of one millisecond.
    #[must_use]
    pub const fn from_parts(unix_millis: u64, random: u128) -> Self {
        // From the top: 48 bits of time, 4 of version, 12 random bits, 2 of variant, 62 random bits.
        let time = (unix_millis as u128 & 0xffff_ffff_ffff) << 80;
        let version = 0x7 << 76;
        let variant = 0b10 << 62;
        let random_a = (random >> 62 & 0xfff) << 64;
        let random_b = random & 0x3fff_ffff_ffff_ffff;
        Self(time | version | random_a | variant | random_b)
    }

    /// The time at which the job was accepted, by the accepting gate's clock.
    #[must_use]
    pub const fn created(self) -> WallTime {
        WallTime((self.0 >> 80) as u64)
    }

    /// The ID as a `UUIDv7` value.
    #[must_use]
    pub const fn as_u128(self) -> u128 {
        self.0
    }

    /// The inverse of [`JobId::as_u128`].
    #[must_use]
    pub const fn from_u128(bits: u128) -> Self {
        Self(bits)
    }

    /// Passes on its text without an allocation: most messages between nodes have a job ID.
    fn with_text<T>(self, read: impl FnOnce(&str) -> T) -> T {
        let mut text = *b"job_00000000000000000000000000";
        let mut bits = self.0;

        // Each digit encodes five bits, and the last digit has the lowest ones.
        for digit in text["job_".len()..].iter_mut().rev() {
            *digit = BASE_32[(bits & 31) as usize];
            bits >>= 5;
        }
        read(str::from_utf8(&text).unwrap_or_default()) // It is ASCII.
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_text(|text| f.write_str(text))
    }
}

impl fmt::Debug for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl FromStr for JobId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let refused =
            || ParseIdError { text: text.to_owned(), expected: "a job ID such as `job_01j…`" };
        let digits = text.strip_prefix("job_").filter(|d| d.len() == 26).ok_or_else(refused)?;

        let mut bits: u128 = 0;
        for (place, c) in digits.bytes().enumerate() {
            let digit = BASE_32.binary_search(&c).ok().ok_or_else(refused)?;
            // 26 digits have room for 130 bits, so the first one may use only three of its five.
            if place == 0 && digit > 7 {
                return Err(refused());
            }
            bits = bits << 5 | digit as u128;
        }
        Ok(Self(bits))
    }
}

impl Serialize for JobId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.with_text(|text| serializer.serialize_str(text))
    }
}

impl<'de> Deserialize<'de> for JobId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// Random ID of a node, stored in its data directory. Prints as `node_` and 16 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline, with = "String"))]
#[cfg_attr(feature = "schemas", schemars(description = "Node ID: `node_` and 16 hex digits."))]
#[cfg_attr(feature = "schemas", schemars(extend("pattern" = "^node_[0-9a-f]{16}$")))]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node_{:016x}", self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl FromStr for NodeId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.strip_prefix("node_")
            .filter(|digits| digits.len() == 16)
            .and_then(|digits| u64::from_str_radix(digits, 16).ok())
            .map(Self)
            .ok_or_else(|| ParseIdError {
                text: text.to_owned(),
                expected: "a node ID such as `node_813a6d548ba6bcc5`",
            })
    }
}

impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for NodeId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

macro_rules! named {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
        #[serde(transparent)]
        pub struct $name(Arc<str>);

        impl $name {
            /// The name as text.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl From<&str> for $name {
            fn from(name: &str) -> Self {
                Self(name.into())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

named! {
    /// One datacenter, by its configured name.
    DatacenterId
}
named! {
    /// An API client, identified by the name of its token.
    ClientId
}

macro_rules! index {
    ($(#[$doc:meta])* $name:ident, $int:ty) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $int);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    };
}

index! {
    /// Index of a datacenter in a job's list of datacenters.
    PartIndex, u16
}
index! {
    /// Index of a workflow in its plan.
    WorkflowIndex, u16
}
index! {
    /// Index of a shard in its workflow, within one part.
    ShardIndex, u16
}
index! {
    /// Number of an attempt within its shard, from 1.
    AttemptNumber, u32
}

impl AttemptNumber {
    /// Before the first attempt.
    pub const NONE: Self = Self(0);

    /// The number of the next attempt.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The share of a job that runs in one datacenter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartId {
    /// The job that the part belongs to.
    pub job: JobId,
    /// Index of the datacenter in the job.
    pub part: PartIndex,
}

/// The share of a workflow that runs on one worker: a fixed slice of its load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShardId {
    /// The job that the shard belongs to.
    pub job: JobId,
    /// Index of the datacenter in the job.
    pub part: PartIndex,
    /// Index of the workflow in the plan.
    pub workflow: WorkflowIndex,
    /// Index among the workflow's shards in that datacenter.
    pub shard: ShardIndex,
}

impl ShardId {
    /// The part that the shard belongs to.
    #[must_use]
    pub const fn part_id(self) -> PartId {
        PartId { job: self.job, part: self.part }
    }
}

/// One execution of a shard on one worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AttemptId {
    /// The shard that is executed.
    pub shard: ShardId,
    /// Increases each time the shard is placed again.
    pub number: AttemptNumber,
}

impl fmt::Display for PartId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.job, self.part)
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}/{}", self.job, self.part, self.workflow, self.shard)
    }
}

impl fmt::Display for AttemptId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.shard, self.number)
    }
}

/// A node's role in the cluster, as stated in its certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Owns jobs and merges what datacenters report.
    Gate,
    /// Runs a job's part in one datacenter.
    Manager,
    /// Generates load.
    Worker,
}

impl Role {
    /// The role's name in certificates, messages and logs.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Gate => "gate",
            Self::Manager => "manager",
            Self::Worker => "worker",
        }
    }

    /// The names of some roles, separated by commas as in the flag `--roles`.
    pub fn list<'a>(roles: impl IntoIterator<Item = &'a Self>) -> String {
        roles.into_iter().map(|role| role.as_str()).collect::<Vec<_>>().join(",")
    }

    /// Whether nodes of the two roles may connect, in either direction. Links among managers and
    /// workers stay within one datacenter.
    #[must_use]
    pub const fn may_link(self, other: Self) -> bool {
        matches!(
            (self, other),
            (Self::Gate, Self::Gate | Self::Manager)
                | (Self::Manager, Self::Gate | Self::Manager | Self::Worker)
                | (Self::Worker, Self::Manager)
        )
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Role {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "gate" => Ok(Self::Gate),
            "manager" => Ok(Self::Manager),
            "worker" => Ok(Self::Worker),
            other => {
                Err(ParseIdError { text: other.to_owned(), expected: "gate, manager, or worker" })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn job_ids_parse_what_they_print(millis in any::<u64>(), random in any::<u128>()) {
            let job = JobId::from_parts(millis, random);

            prop_assert_eq!(job.to_string().parse(), Ok(job));
        }

        #[test]
        fn node_ids_parse_what_they_print(bits in any::<u64>()) {
            prop_assert_eq!(NodeId(bits).to_string().parse(), Ok(NodeId(bits)));
        }

        #[test]
        fn job_ids_sort_by_time(earlier in 0u64..1 << 47, later in 0u64..1 << 47, r in any::<u128>()) {
            prop_assume!(earlier < later);

            let (first, second) = (JobId::from_parts(earlier, r), JobId::from_parts(later, !r));

            prop_assert!(first < second);
            prop_assert!(first.to_string() < second.to_string());
            prop_assert_eq!(second.created(), WallTime(later));
        }
    }

    #[test]
    fn malformed_job_ids_are_rejected() {
        for text in ["", "job_", "job_zzzzzzzzzzzzzzzzzzzzzzzzzz", "node_1", "job_é"] {
            assert!(text.parse::<JobId>().is_err(), "{text} was taken for a job");
        }
    }

    #[test]
    fn sec_02_links_are_symmetric_and_workers_reach_managers_only() {
        const ROLES: [Role; 3] = [Role::Gate, Role::Manager, Role::Worker];
        for a in ROLES {
            for b in ROLES {
                assert_eq!(a.may_link(b), b.may_link(a), "{a} and {b} disagree");
            }
            assert_eq!(Role::Worker.may_link(a), a == Role::Manager, "worker to {a}");
        }
    }
}
