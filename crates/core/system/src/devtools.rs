//! Starts Chromium with a pair of pipes for its DevTools protocol. Unlike a debugging port, these
//! are out of reach for other programs.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
use std::path::Path;
use std::process::{Child, Command};

/// This process's ends of the pipes.
#[derive(Debug)]
pub struct DevToolsPipes {
    /// Takes commands for the browser.
    pub commands: PipeWriter,
    /// Yields responses and events, and ends when the browser exits.
    pub messages: PipeReader,
}

/// Starts a browser whose standard error goes to `log`. `arguments` must include
/// `--remote-debugging-pipe`.
///
/// # Errors
///
/// If the pipes or the process cannot be created.
pub fn start_browser(
    program: &Path,
    arguments: &[&str],
    log: File,
) -> io::Result<(Child, DevToolsPipes)> {
    let (input, commands) = io::pipe()?;
    let (messages, output) = io::pipe()?;

    let child = command_with_pipes(program, arguments, &input, &output)?.stderr(log).spawn()?;
    Ok((child, DevToolsPipes { commands, messages }))
}

/// The browser reads descriptor 3 and writes descriptor 4. The shell only moves the pipes there.
#[cfg(unix)]
fn command_with_pipes(
    program: &Path,
    arguments: &[&str],
    input: &PipeReader,
    output: &PipeWriter,
) -> io::Result<Command> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", r#"exec "$0" "$@" 3<&0 4>&1 </dev/null >/dev/null"#]);
    command.arg(program).args(arguments).stdin(input.try_clone()?).stdout(output.try_clone()?);
    Ok(command)
}

/// The browser inherits the handles, and reads their values from a flag. The pipes must therefore
/// stay open until it has started.
#[cfg(windows)]
#[expect(unsafe_code, reason = "the standard library passes on only the standard streams")]
fn command_with_pipes(
    program: &Path,
    arguments: &[&str],
    input: &PipeReader,
    output: &PipeWriter,
) -> io::Result<Command> {
    use std::os::windows::io::AsRawHandle as _;
    use std::process::Stdio;

    use windows_sys::Win32::Foundation::{FALSE, HANDLE_FLAG_INHERIT, SetHandleInformation};

    let input = input.as_raw_handle();
    let output = output.as_raw_handle();
    for handle in [input, output] {
        // SAFETY: the handle belongs to a borrowed pipe, so it is open.
        if unsafe { SetHandleInformation(handle, HANDLE_FLAG_INHERIT, HANDLE_FLAG_INHERIT) }
            == FALSE
        {
            return Err(io::Error::last_os_error());
        }
    }

    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null());
    command.arg(format!("--remote-debugging-io-pipes={},{}", input.addr(), output.addr()));
    // A browser that restarts itself, for example to drop administrator rights, loses the pipes.
    command.args(["--do-not-de-elevate", "--edge-skip-compat-layer-relaunch"]);
    Ok(command)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[cfg(unix)]
    #[test]
    fn the_browser_gets_the_pipes_as_descriptors_3_and_4() {
        assert_echoes(Path::new("/bin/sh"), &["-c", "cat <&3 >&4"]);
    }

    /// This test starts itself in the place of the browser.
    #[cfg(windows)]
    #[test]
    #[expect(unsafe_code, reason = "inherited handles arrive as numbers")]
    fn the_browser_gets_the_pipes_that_its_flag_names() {
        use std::os::windows::io::{FromRawHandle as _, RawHandle};

        let handles = std::env::args().find_map(|argument| {
            argument.strip_prefix("--remote-debugging-io-pipes=").map(str::to_owned)
        });
        if let Some(handles) = handles {
            let mut pipes = handles.split(',').map(|number| {
                // SAFETY: this process has inherited the handle, and nothing else in it knows that.
                unsafe { File::from_raw_handle(number.parse::<usize>().unwrap() as RawHandle) }
            });
            io::copy(&mut pipes.next().unwrap(), &mut pipes.next().unwrap()).unwrap();
            return;
        }

        let test = std::thread::current();
        assert_echoes(&std::env::current_exe().unwrap(), &["--exact", "--", test.name().unwrap()]);
    }

    fn assert_echoes(program: &Path, arguments: &[&str]) {
        let log = tempfile::tempfile().unwrap();
        let (mut child, mut pipes) = start_browser(program, arguments, log).unwrap();

        pipes.commands.write_all(b"{}\0").unwrap();
        drop(pipes.commands);

        assert_eq!(io::read_to_string(pipes.messages).unwrap(), "{}\0");
        assert!(child.wait().unwrap().success());
    }
}
