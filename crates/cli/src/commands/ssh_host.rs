//! `hyperscale ssh-host` and `ssh-watchdog`: the processes that `--on ssh` starts on each host.

use std::io;
use std::path::PathBuf;

use hyperscale_playground::OWNED_VARIABLE;
use hyperscale_provision::ssh::{self, WorkerSupport};
use hyperscale_runner::exit::{Exit, Failure};

use crate::system::process;

/// Arguments of `ssh-watchdog`.
#[derive(Debug, clap::Args)]
pub(crate) struct WatchdogArgs {
    /// Temporary directory of the run
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

pub(crate) async fn supervise() -> Result<Exit, Failure> {
    process::keep_private();
    let support = WorkerSupport {
        owned_variable: OWNED_VARIABLE,
        check_python: |python| {
            hyperscale_locust::check_interpreter(python).map_err(io::Error::other)
        },
    };

    let supervised = Box::pin(ssh::supervise(support)).await;
    supervised.map_err(|error| Failure::new(Exit::NoNodes, error.to_string()))?;
    Ok(Exit::Passed)
}

pub(crate) fn watchdog(args: &WatchdogArgs) -> Result<Exit, Failure> {
    ssh::clean_up_after_supervisor(io::stdin().lock(), &args.directory).map_err(|error| {
        Failure::caused(Exit::Io, &format!("cannot clean up {}", args.directory.display()), &error)
    })?;
    Ok(Exit::Passed)
}
