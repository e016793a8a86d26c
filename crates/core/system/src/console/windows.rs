//! The modes of a console of Windows. A stream that is redirected has none, and is left alone.
#![expect(unsafe_code, reason = "calls Windows")]

use std::io::{stderr, stdin, stdout};
use std::os::windows::io::{AsHandle as _, AsRawHandle as _, BorrowedHandle};

use windows_sys::Win32::System::Console::{
    CONSOLE_MODE, ENABLE_EXTENDED_FLAGS, ENABLE_MOUSE_INPUT, ENABLE_PROCESSED_OUTPUT,
    ENABLE_QUICK_EDIT_MODE, ENABLE_VIRTUAL_TERMINAL_PROCESSING, GetConsoleMode, SetConsoleMode,
};

const ESCAPE_MODES: CONSOLE_MODE = ENABLE_PROCESSED_OUTPUT | ENABLE_VIRTUAL_TERMINAL_PROCESSING;
/// With only the first one off, Windows Terminal would send us clicks instead of selecting text.
const MOUSE_MODES: CONSOLE_MODE = ENABLE_QUICK_EDIT_MODE | ENABLE_MOUSE_INPUT;

pub(super) fn enable_escape_sequences() {
    change_modes(stdout().as_handle(), |modes| modes | ESCAPE_MODES);
    change_modes(stderr().as_handle(), |modes| modes | ESCAPE_MODES);
}

pub(super) fn has_escape_sequences() -> bool {
    read_modes(stderr().as_handle()).is_some_and(|modes| modes & ESCAPE_MODES == ESCAPE_MODES)
}

/// The mouse modes that were on. Dropping this turns them on again.
#[derive(Debug)]
pub(super) struct DisabledMouseModes(CONSOLE_MODE);

impl DisabledMouseModes {
    pub(super) fn new() -> Self {
        let original = read_modes(stdin().as_handle()).unwrap_or(0);
        // Without this flag, the console does not report its quick edit mode, so we could not restore it.
        if original & ENABLE_EXTENDED_FLAGS == 0 {
            return Self(0);
        }

        change_modes(stdin().as_handle(), |modes| modes & !MOUSE_MODES);
        Self(original & MOUSE_MODES)
    }
}

impl Drop for DisabledMouseModes {
    fn drop(&mut self) {
        change_modes(stdin().as_handle(), |modes| modes | self.0);
    }
}

fn read_modes(stream: BorrowedHandle<'_>) -> Option<CONSOLE_MODE> {
    let mut modes = 0;
    // SAFETY: the handle is borrowed, and the call only writes the modes.
    let status = unsafe { GetConsoleMode(stream.as_raw_handle(), &raw mut modes) };
    (status != 0).then_some(modes)
}

/// A console in legacy mode refuses escape sequences, which [`has_escape_sequences`] then reports.
fn change_modes(stream: BorrowedHandle<'_>, change: impl FnOnce(CONSOLE_MODE) -> CONSOLE_MODE) {
    let Some(modes) = read_modes(stream).map(change) else { return };
    // SAFETY: the handle is borrowed, and the call takes no other pointer.
    unsafe { SetConsoleMode(stream.as_raw_handle(), modes) };
}
