//! Logs go to standard error, to keep standard output for results. They are buffered while the
//! full-screen view is open.

use hyperscale_node::JOINED_LOG_TARGET;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_terminal::Log;
use tracing_subscriber::EnvFilter;

use crate::flags::global::LogArgs;

/// Starts the log of this process. With `is_node`, it also shows when the node joins its cluster.
pub(crate) fn start(args: &LogArgs, is_node: bool) -> Result<(), Failure> {
    let of_nodes = match (is_node, args.log.as_str()) {
        (true, _) => format!("{JOINED_LOG_TARGET}=info"),
        // The warnings of the nodes within a client are about internals. Its summary has their effects.
        (false, "warn") => "hyperscale_node=error".to_owned(),
        (false, _) => format!("{JOINED_LOG_TARGET}=warn"),
    };
    // openraft warns several times a second about each lost peer, which the transport logs once.
    let directives = format!("openraft=error,{of_nodes},{}", args.log);
    let filter = EnvFilter::try_new(directives).map_err(|error| {
        Failure::caused(Exit::Invalid, &format!("invalid log filter `{}`", args.log), &error)
    })?;

    // The library would report a failed write with `eprintln!`, which panics in the thread that
    // logs if standard error is a closed pipe.
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| Log)
        .log_internal_errors(false);
    let started = match args.log_format.as_str() {
        "json" => builder.json().try_init(),
        _ => builder.try_init(),
    };
    started.map_err(|error| Failure::internal("cannot start logging", error.as_ref()))
}
