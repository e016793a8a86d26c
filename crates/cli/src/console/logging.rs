//! Logs go to standard error, to keep standard output for results. They are buffered while the
//! full-screen view is open.

use std::sync::atomic::{AtomicBool, Ordering};

use hyperscale_node::JOINED_LOG_TARGET;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_terminal::Log;
use tracing::level_filters::LevelFilter;
use tracing::{Level, Metadata};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::MakeWriterExt as _;

use crate::flags::global::LogArgs;

static HIDES_LOSS_WARNINGS: AtomicBool = AtomicBool::new(false);

/// Starts the log of this process. With `is_node`, it also shows when the node joins its cluster.
pub(crate) fn start(args: &LogArgs, is_node: bool) -> Result<(), Failure> {
    let join_level = if is_node { "info" } else { "warn" };
    // openraft warns several times a second about each lost peer, which the transport logs once.
    let directives = format!("openraft=error,{JOINED_LOG_TARGET}={join_level},{}", args.log);
    let filter = EnvFilter::try_new(directives).map_err(|error| {
        Failure::caused(Exit::Invalid, &format!("invalid log filter `{}`", args.log), &error)
    })?;

    let writer = (|| Log).with_filter(is_shown);
    // The library would report a failed write with `eprintln!`, which panics in the thread that
    // logs if standard error is a closed pipe.
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer)
        .log_internal_errors(false);
    let started = match args.log_format.as_str() {
        "json" => builder.json().try_init(),
        _ => builder.try_init(),
    };
    started.map_err(|error| Failure::internal("cannot start logging", error.as_ref()))
}

/// Shows the warnings about incoming links and lost attempts only in a verbose log. A manager warns
/// whenever a worker leaves, with internal IDs. `--on ssh` itself reports lost workers, by host.
pub(crate) fn hide_loss_warnings() {
    let is_verbose = LevelFilter::current() > LevelFilter::WARN;
    HIDES_LOSS_WARNINGS.store(!is_verbose, Ordering::Relaxed);
}

fn is_shown(event: &Metadata<'_>) -> bool {
    let has_field = |name: &str| event.fields().field(name).is_some();
    let is_about_loss = match event.target() {
        "hyperscale_node::transport::net" => true,
        // The message is not available here, but only "attempt lost" has both fields.
        "hyperscale_node::roles::manager::events" => has_field("attempt") && has_field("cause"),
        _ => false,
    };

    !(is_about_loss && *event.level() == Level::WARN && HIDES_LOSS_WARNINGS.load(Ordering::Relaxed))
}
