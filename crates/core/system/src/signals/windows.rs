//! Console events on Windows.

use std::io;
use std::task::{Context, Poll};

use tokio::signal::windows::{
    CtrlBreak, CtrlC, CtrlClose, CtrlShutdown, ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown,
};

use crate::process::Signal;
use crate::unix_only::UnixOnly;

/// A subscription to one kind of event.
#[derive(Debug)]
pub(super) enum Source {
    Interrupt(CtrlC),
    Break(CtrlBreak),
    Close(CtrlClose),
    Shutdown(CtrlShutdown),
}

impl Source {
    pub(super) fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<()>> {
        match self {
            Self::Interrupt(events) => events.poll_recv(context),
            Self::Break(events) => events.poll_recv(context),
            Self::Close(events) => events.poll_recv(context),
            Self::Shutdown(events) => events.poll_recv(context),
        }
    }
}

pub(super) fn subscribe(signal: Signal) -> io::Result<Vec<Source>> {
    // Unlike on Unix, Tokio lets an event end the process once its last subscription is dropped.
    // Without one that lasts, a second Ctrl-C could lose the report that is being written.
    std::mem::forget(sources_of(signal)?);
    sources_of(signal)
}

fn sources_of(signal: Signal) -> io::Result<Vec<Source>> {
    match signal {
        Signal::Interrupt => Ok(vec![Source::Interrupt(ctrl_c()?), Source::Break(ctrl_break()?)]),
        Signal::Hangup => Ok(vec![Source::Close(ctrl_close()?)]),
        Signal::Terminate => Ok(vec![Source::Shutdown(ctrl_shutdown()?)]),
        _ => Err(UnixOnly::new("this signal").into()),
    }
}

/// Events arrive on a thread of their own, and need no descriptors.
pub(super) fn check_runtime_descriptors() -> io::Result<()> {
    Ok(())
}

pub(super) fn is_signal_ignored(_signal: i32) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use std::os::windows::process::CommandExt as _;
    use std::time::Duration;

    use windows_sys::Win32::Foundation::FALSE;
    use windows_sys::Win32::System::Console::{
        CTRL_C_EVENT, GenerateConsoleCtrlEvent, GetConsoleProcessList, SetConsoleCtrlHandler,
    };
    use windows_sys::Win32::System::Threading::CREATE_NO_WINDOW;

    use super::*;
    use crate::process::tests::rerun_in_child;
    use crate::signals::SignalListener;

    #[expect(unsafe_code, reason = "only Win32 can raise a console event")]
    fn press_ctrl_c() {
        let mut first_id = 0;
        // SAFETY: the call writes at most one ID, for which the variable has room.
        let processes = unsafe { GetConsoleProcessList(&raw mut first_id, 1) };
        assert_eq!(processes, 1, "the event must not reach another process");

        // A test runner may have told its children to ignore Ctrl-C.
        // SAFETY: without a handler, the call only clears that flag.
        assert_ne!(unsafe { SetConsoleCtrlHandler(None, FALSE) }, FALSE);
        // SAFETY: the call takes integers, and accesses no memory.
        assert_ne!(unsafe { GenerateConsoleCtrlEvent(CTRL_C_EVENT, 0) }, FALSE);
    }

    #[tokio::test]
    async fn ctrl_c_arrives_as_an_interrupt() {
        if let Some(mut command) = rerun_in_child() {
            // The flag gives the child an invisible console of its own.
            let output = command.creation_flags(CREATE_NO_WINDOW).output().unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
            return;
        }
        let mut listener = SignalListener::new(&[Signal::Interrupt]).unwrap();

        press_ctrl_c();

        tokio::time::timeout(Duration::from_secs(30), listener.receive()).await.unwrap();
    }
}
