//! Sessions on Linux and macOS.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, setsid};

#[expect(unsafe_code, reason = "the standard library has no stable way to start a session")]
pub(super) fn start_new(command: &mut Command) -> io::Result<()> {
    let start_session = || setsid().map(drop).map_err(io::Error::from);
    // SAFETY: the closure makes one async-signal-safe system call, and does not allocate.
    unsafe { command.pre_exec(start_session) };
    Ok(())
}

pub(super) fn kill_all(session: u32) -> io::Result<()> {
    let session = i32::try_from(session).ok().and_then(Pid::from_raw).ok_or(Errno::SRCH)?;
    let mut killed = BTreeSet::new();
    let mut outcome = Ok(());

    // A process can start another one between the listing and its death.
    loop {
        let killed_before = killed.len();
        for process in list_processes()? {
            if is_member(process, session) && killed.insert(process.as_raw_nonzero()) {
                match kill_process(process, Signal::KILL) {
                    Ok(()) | Err(Errno::SRCH) => {}
                    Err(error) => outcome = Err(error.into()),
                }
            }
        }
        if killed.len() == killed_before {
            return outcome;
        }
    }
}

#[expect(unsafe_code, reason = "rustix cannot represent the session 0 of kernel threads")]
fn is_member(process: Pid, session: Pid) -> bool {
    // SAFETY: the call takes an integer, and accesses no memory.
    let found = unsafe { libc::getsid(process.as_raw_nonzero().get()) };
    found == session.as_raw_nonzero().get()
}

fn list_processes() -> io::Result<Vec<Pid>> {
    let parse = |text: &str| Pid::from_raw(text.parse().ok()?);
    if cfg!(target_os = "linux") {
        let entries = std::fs::read_dir("/proc")?.flatten();
        return Ok(entries.filter_map(|entry| parse(entry.file_name().to_str()?)).collect());
    }

    let listing = Command::new("/bin/ps").args(["-A", "-o", "pid="]).output()?;
    Ok(String::from_utf8_lossy(&listing.stdout).split_whitespace().filter_map(parse).collect())
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use super::*;

    #[test]
    fn an_orphan_in_another_process_group_is_killed() {
        let mut command = Command::new("bash");
        command.args(["-c", "set -m; (sleep 20 && echo survived) & echo started"]);
        start_new(&mut command).unwrap();
        let mut shell = command.stdout(Stdio::piped()).spawn().unwrap();
        shell.wait().unwrap();

        kill_all(shell.id()).unwrap();

        assert_eq!(io::read_to_string(shell.stdout.take().unwrap()).unwrap(), "started\n");
    }
}
