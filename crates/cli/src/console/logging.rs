//! Logs go to standard error, to keep standard output for results. They are buffered while the
//! full-screen view is open.

use hyperscale_node::JOINED_LOG_TARGET;
use hyperscale_terminal::Log;
use tracing_subscriber::EnvFilter;

use crate::exit::{Exit, Failure};
use crate::flags::global::LogArgs;

/// With `is_node`, also logs when the node has joined its cluster.
pub(crate) fn start(args: &LogArgs, is_node: bool) -> Result<(), Failure> {
    let joined = if is_node { "info" } else { "warn" };
    // openraft warns several times a second about each lost peer,
    // which the transport logs once.
    let filter =
        EnvFilter::try_new(format!("openraft=error,{JOINED_LOG_TARGET}={joined},{}", args.log))
            .map_err(|error| {
                Failure::caused(
                    Exit::Invalid,
                    &format!("invalid log filter `{}`", args.log),
                    &error,
                )
            })?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| Log);
    let started = match args.log_format.as_str() {
        "json" => builder.json().try_init(),
        _ => builder.try_init(),
    };
    started.map_err(|error| Failure::internal("cannot start logging", error.as_ref()))
}
