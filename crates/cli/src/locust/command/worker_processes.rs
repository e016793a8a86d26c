//! `--worker --processes N`. The master controls each worker separately, so each needs its own job.

use std::ffi::OsString;
use std::io;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use hyperscale_locust::Invocation;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::locust::exit_code_of;
use hyperscale_runner::signals::ForwardedSignals;
use hyperscale_system::process::{Signal, send_signal, start_own_group};
use tokio::time::timeout;

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the last value of `--processes`, if the command line also has `--worker`.
pub(super) fn on_command_line(Invocation { arguments, .. }: &Invocation) -> Option<i32> {
    if !arguments.iter().any(|argument| argument == "--worker") {
        return None;
    }

    let flags = arguments.iter().take_while(|argument| *argument != "--");
    let words: Vec<_> = flags.flat_map(|argument| argument.splitn(2, '=')).collect();
    let flag = words.iter().rposition(|word| *word == "--processes")?;
    words.get(flag + 1)?.parse().ok()
}

/// Runs `count` copies of the command with one process each, and returns their highest exit code.
pub(super) async fn run(words: &[OsString], count: u32) -> Result<u8, Failure> {
    let mut signals = ForwardedSignals::new()?;
    let mut workers = Vec::new();

    supervise(&mut workers, words, count, &mut signals).await.map_err(|error| {
        signal_all(&workers, Signal::Terminate);
        Failure::caused(Exit::Io, "cannot run the worker processes", &error)
    })
}

async fn supervise(
    workers: &mut Vec<Child>,
    words: &[OsString],
    count: u32,
    signals: &mut ForwardedSignals,
) -> io::Result<u8> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("locust").args(with_one_process(words)).stdin(Stdio::null());
    // In our group, a worker would get Ctrl-C twice, and then skip its graceful stop.
    start_own_group(&mut command);
    for _ in 0..count {
        workers.push(command.spawn()?);
    }

    let mut highest_code = 0;
    while let Some(worker) = workers.last_mut() {
        if let Some(status) = worker.try_wait()? {
            highest_code = highest_code.max(exit_code_of(status));
            workers.pop();
        } else if let Ok(signal) = timeout(EXIT_POLL_INTERVAL, signals.next()).await {
            signal_all(workers, signal);
        }
    }
    Ok(highest_code)
}

/// The last flag wins, also over configuration files. Words after `--` are names of user classes.
fn with_one_process(words: &[OsString]) -> Vec<OsString> {
    let end_of_flags = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let mut words = words.to_vec();
    words.insert(end_of_flags, "--processes=0".into());
    words
}

fn signal_all(workers: &[Child], signal: Signal) {
    for worker in workers {
        let _ended = send_signal(worker.id(), signal);
    }
}
