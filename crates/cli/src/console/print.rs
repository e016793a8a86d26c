//! Standard output for results, and standard error for everything else.

use std::io::Write as _;

use hyperscale_results::plain;
use hyperscale_runner::exit::{Exit, Failure};
use serde::Serialize;

use crate::console::k6_log::{K6Log, Level};

/// What a development build says before it sends load.
pub(crate) const UNOPTIMIZED_BUILD: &str = "this build is not optimized for heavy load; get one \
    that is with `cargo install --locked --path crates/cli`";

/// Writes a message to standard error, or to k6's log if that has been started.
pub(crate) fn say(text: &str) {
    if let Some(log) = K6Log::started() {
        let (level, message) = Level::split_prefix(text);
        return log.write(level, message, &[]);
    }
    // If standard error is closed, the error cannot be reported.
    drop(writeln!(std::io::stderr(), "{}", for_terminal(text)));
}

/// Writes the message of a command that has failed.
pub(crate) fn say_failure(failure: &Failure) {
    match K6Log::started() {
        Some(log) => log.write(Level::Error, failure.message(), &[]),
        // If standard error is closed, only the exit code is left.
        None => {
            drop(writeln!(std::io::stderr(), "hyperscale: {}", for_terminal(failure.message())))
        }
    }
}

/// Writes a line to standard error while a test runs. The full-screen view buffers it until it
/// closes.
pub(crate) fn log_line(text: &str) {
    // If standard error is closed, the error cannot be reported.
    drop(hyperscale_terminal::Log.write_all(format!("{}\n", for_terminal(text)).as_bytes()));
}

/// Tells the user if this is a development build, which sends only a fraction of the usual load.
pub(crate) fn note_unoptimized_build() {
    if cfg!(debug_assertions) {
        say(&format!("note: {UNOPTIMIZED_BUILD}"));
    }
}

/// Writes text to standard output, without control characters.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    write(&for_terminal(text))
}

fn write(text: &str) -> Result<(), Failure> {
    print_bytes(format!("{text}\n").as_bytes())
}

/// Writes to standard output without any change.
pub(crate) fn print_bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        // The reader, such as `head`, needs no more output.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(Failure::caused(Exit::Io, "cannot write", &error)),
        Ok(()) => Ok(()),
    }
}

/// Writes a value to standard output, for programs.
pub(crate) fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(value)
        .map_err(|error| Failure::internal("cannot write the response", &error))?;
    write(&text)
}

/// Removes control characters other than line breaks, so that untrusted text cannot inject terminal
/// escapes.
pub(crate) fn for_terminal(text: &str) -> String {
    text.split('\n').map(plain).collect::<Vec<_>>().join("\n")
}
