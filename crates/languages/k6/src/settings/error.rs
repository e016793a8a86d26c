//! The errors in flags, variables and the configuration file.

use std::path::PathBuf;

use crate::form::FormError;

/// An invalid setting. The variant decides the exit code of `hyperscale k6`.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// A flag, or a variable that is not an option.
    #[error(transparent)]
    Usage(InvalidSetting),
    /// An option, or the configuration file.
    #[error(transparent)]
    Options(InvalidSetting),
}

/// What is wrong with a setting.
#[derive(Debug, thiserror::Error)]
pub enum InvalidSetting {
    #[error("{name}: {cause}")]
    Variable { name: String, cause: FormError },
    #[error("--env `{0}` has no value; write NAME=VALUE")]
    EnvWithoutValue(String),
    #[error("--env `{0}` needs a name of letters, digits and `_`")]
    EnvName(String),
    #[error("{path}: {cause}")]
    UnreadableFile { path: PathBuf, cause: std::io::Error },
    #[error("{path}: {cause}")]
    MalformedFile { path: PathBuf, cause: serde_json::Error },
    #[error("{path}: {cause}")]
    MalformedDotenv { path: PathBuf, cause: hyperscale_charset::dotenv::DotenvError },
}
