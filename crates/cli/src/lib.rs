//! `hyperscale`: the command line.
//!
//! [`main`] parses the command line into a `Command`, and runs it. A command returns an `Exit`
//! code, or a `Failure`, which is an exit code with a message.
//!
//! Commands start and watch jobs through the HTTP API of a gate, the cluster node that accepts
//! jobs. `hyperscale run` does so too: it starts a gate, a manager and a worker within its own
//! process. This crate only connects other crates, and neither schedules load nor computes metrics.
//!
//! A test passes through the modules in this order:
//!
//! 1. `config` merges the `flags` with environment variables and the configuration file.
//! 2. `commands` has one module for each command, which drives the remaining steps.
//! 3. `input` compiles a URL or a file into a plan. `k6` and `locust` add what their scripts need,
//!    and have the commands of those tools. `test_run` translates a manifest of k6-operator.
//! 4. The crate `runner` takes the test to its conclusion, and shows it through the `frontend`.
//!
//! `console` prints messages and help, `nodes` lists what the nodes of this build can run, and
//! `system` deals with process limits and the surrounding Kubernetes pod.

mod commands;
mod config;
mod connection;
mod console;
mod debug;
mod flags;
mod frontend;
mod gate;
mod input;
mod k6;
mod locust;
mod nodes;
#[cfg(test)]
mod refusal_tests;
mod suite;
mod system;
mod test_run;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use hyperscale_runner::exit::Failure;
use hyperscale_runner::frontend::report;
use hyperscale_system::paths::without_program_extension;

use crate::commands::Command;
use crate::config::ParseError;
use crate::console::print::{print, say};
use crate::console::{logging, run_help, usage};

/// Runs the command that the arguments of this process name.
pub fn main() -> ExitCode {
    frontend::install();
    dispatch(std::env::args_os().collect()).unwrap_or_else(|failure| report(&failure).into())
}

/// Chooses the parser for a command line, and runs its command.
fn dispatch(mut line: Vec<OsString>) -> Result<ExitCode, Failure> {
    // The program's name selects the parser, and appears in the usage, from which hints are chosen.
    if let Some(program) = line.first_mut() {
        *program = without_program_extension(Path::new(program.as_os_str())).into();
    }

    // A gate starts this program as a child process to compile the draft of a test.
    if let Some(outcome) = input::drafts::compile_for_gate(&line) {
        return outcome.map(|()| ExitCode::SUCCESS);
    }
    if let Some(outcome) = commands::run_as_k6(&line) {
        return outcome.map(ExitCode::from);
    }
    if let Some(code) = commands::run_as_locust(&line) {
        return Ok(code);
    }

    let line = usage::translate_locust_flags(line);
    let line = usage::translate_k6_flags(line);
    run_as_hyperscale(&test_run::imply_kubernetes(line))
}

/// Runs a command line that has Hyperscale's own flags and settings.
fn run_as_hyperscale(line: &[OsString]) -> Result<ExitCode, Failure> {
    let parsed = match config::parse(line.to_vec(), &|name| std::env::var_os(name)) {
        Ok(parsed) => parsed,
        Err(ParseError::Usage(error)) => return show_usage(line, &error),
        Err(ParseError::Setting(failure)) => return Err(failure),
    };
    if parsed.args.config.print_config {
        print(parsed.settings_as_toml().trim_end())?;
        return Ok(ExitCode::SUCCESS);
    }

    if let Some(warning) = &parsed.gate_warning {
        say(warning);
    }

    let mut args = parsed.args;
    args.command.note_aliases(line);

    let logs_when_joined = matches!(args.command, Command::Serve(_) | Command::Worker(_));
    logging::start(&args.log, logs_when_joined)?;
    system::process::raise_descriptor_limit();

    args.command.run().map(ExitCode::from)
}

/// Prints a usage error, or the help, which clap also returns as an error.
fn show_usage(line: &[OsString], error: &clap::Error) -> Result<ExitCode, Failure> {
    match run_help::short_help(line, error) {
        Some(help) => print(help).map(|()| ExitCode::SUCCESS),
        None => Ok(usage::report(error)),
    }
}
