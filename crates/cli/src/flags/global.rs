//! Flags that every command has.

use std::path::PathBuf;

/// Heading of the flags that every command has.
const GLOBAL: &str = "Global options";

/// Flags for the log.
#[derive(Debug, clap::Args)]
pub(crate) struct LogArgs {
    /// Log level on standard error: error, warn, info, debug, trace, or filters by module
    #[arg(long, global = true, help_heading = GLOBAL, env = "HYPERSCALE_LOG", default_value = "warn")]
    pub(crate) log: String,
    /// Log format: text or json
    #[arg(long, global = true, help_heading = GLOBAL, env = "HYPERSCALE_LOG_FORMAT", default_value = "text",
          value_parser = ["text", "json"])]
    pub(crate) log_format: String,
}

/// Flags for the configuration.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArgs {
    /// TOML configuration file; overridden by environment variables and flags
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "FILE", env = "HYPERSCALE_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Print the effective settings and where each comes from, then exit
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub(crate) print_config: bool,
}
