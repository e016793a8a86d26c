//! Logs go to standard error, to keep standard output for results. They are buffered while the
//! full-screen view is open.

use hyperscale_node::JOINED_LOG_TARGET;
use hyperscale_terminal::Log;
use tracing_subscriber::EnvFilter;

use crate::exit::{Exit, Failure};
use crate::flags::global::LogArgs;

/// Starts the log of this process. With `is_node`, it also shows when the node joins its cluster.
pub(crate) fn start(args: &LogArgs, is_node: bool) -> Result<(), Failure> {
    let join_level = if is_node { "info" } else { "warn" };
    // openraft warns several times a second about each lost peer, which the transport logs once.
    let directives = format!("openraft=error,{JOINED_LOG_TARGET}={join_level},{}", args.log);
    let filter = EnvFilter::try_new(directives).map_err(|error| {
        Failure::caused(Exit::Invalid, &format!("invalid log filter `{}`", args.log), &error)
    })?;

    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| Log);
    let started = match args.log_format.as_str() {
        "json" => builder.json().try_init(),
        _ => builder.try_init(),
    };
    started.map_err(|error| Failure::internal("cannot start logging", error.as_ref()))
}
