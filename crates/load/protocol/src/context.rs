//! The files, settings, and permissions with which steps are prepared.

use std::collections::BTreeMap;
use std::str::FromStr;

use hyperscale_expr::EvalError;
use hyperscale_model::BlobHash;
use hyperscale_plan::OriginPattern;

use crate::registry::Registry;

/// The inputs for preparing steps.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    /// The protocols of this build.
    pub protocols: Registry,
    /// Files attached to the plan.
    pub blobs: &'a BTreeMap<BlobHash, bytes::Bytes>,
    /// Whether to request compressed responses.
    pub compression: bool,
    /// The plug-ins that are allowed on this worker.
    pub plugins: &'a [PluginRule],
    /// The only origins that get the test's default credentials.
    pub credential_origins: &'a [OriginPattern],
}

/// An entry in the operator's allowlist of plug-ins: a SHA-256, or `all`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PluginRule {
    /// Allows every plug-in.
    All,
    /// Allows the file with this hash.
    One(BlobHash),
}

/// The text is not a valid [`PluginRule`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected the SHA-256 of a program (`sha256sum FILE`), or `all`")]
pub struct ParsePluginRuleError;

impl FromStr for PluginRule {
    type Err = ParsePluginRuleError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "all" => Ok(Self::All),
            _ => text.parse().map(Self::One).map_err(|_error| ParsePluginRuleError),
        }
    }
}

/// Checks the files of a plug-in against the allowlist.
///
/// # Errors
/// If a file is not allowed. The message includes the flags that would allow it.
pub fn check_plugin(files: &[BlobHash], rules: &[PluginRule]) -> Result<(), EvalError> {
    let is_allowed = |file: &BlobHash| {
        rules.contains(&PluginRule::All) || rules.contains(&PluginRule::One(*file))
    };
    if files.iter().all(is_allowed) {
        return Ok(());
    }

    let files: Vec<String> = files.iter().map(BlobHash::to_string).collect();
    let rules = files.join(" --allow-plugin ");
    let message =
        format!("workers run only plug-ins that their operator allows: --allow-plugin {rules}");
    Err(EvalError(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_run_only_if_all_their_files_are_allowed() {
        let [first, second, other] = [1, 2, 3].map(|byte| BlobHash([byte; 32]));
        let allowed = |rules: &[&str], files: &[BlobHash]| {
            let rules: Result<Vec<PluginRule>, _> = rules.iter().map(|rule| rule.parse()).collect();
            check_plugin(files, &rules.unwrap()).is_ok()
        };
        let (one, two) = (first.to_string(), second.to_string());

        assert!(!allowed(&[], &[first]));
        assert!(allowed(&["all"], &[other]));
        assert!(allowed(&[&one, &two], &[first, second]));
        assert!(!allowed(&[&one, &two], &[first, other]));
        assert!(allowed(&[&one, "all", &two], &[other]));
        assert!("echo.py".parse::<PluginRule>().is_err());
    }
}
