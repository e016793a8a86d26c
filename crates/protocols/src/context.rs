//! The files, settings, and permissions with which steps are prepared.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use hyperscale_model::BlobHash;

/// What steps are made ready with.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    /// Files that travel with the plan.
    pub blobs: &'a BTreeMap<BlobHash, bytes::Bytes>,
    /// Whether compressed responses are asked for.
    pub compression: bool,
    /// Programs of others that may run here.
    pub plugins: &'a [PluginRule],
}

/// What an operator says of a plug-in: its SHA-256, or `all`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PluginRule {
    /// Any may run.
    All,
    /// This one may.
    One(BlobHash),
}

/// Text that is no [`PluginRule`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParsePluginRuleError;

impl fmt::Display for ParsePluginRuleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("expected the SHA-256 of a program (`sha256sum FILE`), or `all`")
    }
}

impl std::error::Error for ParsePluginRuleError {}

impl FromStr for PluginRule {
    type Err = ParsePluginRuleError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "all" => Ok(Self::All),
            _ => text.parse().map(Self::One).map_err(|_error| ParsePluginRuleError),
        }
    }
}
