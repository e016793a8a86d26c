//! A second process on each host, which cleans up even if the supervisor is killed.
//!
//! The watchdog reads lines from the supervisor: the process ID of each new worker, and an empty
//! line once that worker is gone. The end of that input means that the supervisor has ended.

use std::io::{self, BufRead};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use hyperscale_system::pipe::Sender;
use hyperscale_system::session;
use tokio::io::AsyncWriteExt as _;

use super::process::Process;

/// The start of the name of a run's directory. The watchdog removes no other directory.
pub(super) const DIRECTORY_PREFIX: &str = "hyperscale-ssh-";
/// A killed process can still complete the creation of a file, which makes a removal fail.
const REMOVAL_RETRY_DELAY: Duration = Duration::from_millis(200);

/// The supervisor's handle to its watchdog.
pub(super) struct Watchdog {
    process: Process,
    input: Sender,
}

impl Watchdog {
    pub(super) fn start(program: &Path, directory: &Path) -> io::Result<Self> {
        let mut command = Command::new(program);
        command.arg("ssh-watchdog").arg(directory);
        let (process, pipes) = Process::spawn(command)?;
        Ok(Self { process, input: pipes.stdin })
    }

    /// Names the current worker. An old ID must be withdrawn, because the system reuses it.
    pub(super) async fn set_worker(&mut self, worker: Option<u32>) -> io::Result<()> {
        let id = worker.map(|id| id.to_string()).unwrap_or_default();
        self.input.write_all((id + "\n").as_bytes()).await
    }

    /// Makes the watchdog clean up, and waits until it is done.
    pub(super) async fn finish(self) -> io::Result<()> {
        let Self { mut process, input } = self;
        drop(input);

        let status = process.wait().await?;
        if status.success() {
            Ok(())
        } else {
            Err(io::Error::other(format!("the cleanup has failed ({status})")))
        }
    }
}

/// Runs the watchdog: waits for the end of `input`, and then removes the worker and `directory`.
pub fn clean_up_after_supervisor(input: impl BufRead, directory: &Path) -> io::Result<()> {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    if !name.starts_with(DIRECTORY_PREFIX) {
        return Err(io::Error::other("this is not the directory of a run"));
    }

    let last_line = input.lines().map_while(Result::ok).last().unwrap_or_default();
    let worker = last_line.parse::<u32>().ok().filter(|id| *id > 1);
    let killed = worker.map_or(Ok(()), session::kill_all);

    if std::fs::remove_dir_all(directory).is_err() {
        std::thread::park_timeout(REMOVAL_RETRY_DELAY);
        std::fs::remove_dir_all(directory)?;
    }
    killed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[tokio::test]
    async fn the_end_of_the_input_removes_the_worker_and_its_keys() {
        let directory = tempfile::Builder::new().prefix(DIRECTORY_PREFIX).tempdir().unwrap();
        std::fs::write(directory.path().join("node.key"), "key").unwrap();
        let (mut worker, pipes) = Process::spawn(Command::new("cat")).unwrap();
        let input = format!("\n{}\n", worker.id());

        clean_up_after_supervisor(input.as_bytes(), directory.path()).unwrap();

        drop(pipes);
        assert_eq!(worker.wait().await.unwrap().code(), None, "a signal has ended it");
        assert!(!directory.path().exists());
    }

    #[test]
    fn another_directory_is_not_removed() {
        let directory = tempfile::tempdir().unwrap();

        clean_up_after_supervisor(io::empty(), directory.path()).unwrap_err();

        assert!(directory.path().exists());
    }
}
