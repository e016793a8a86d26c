//! The terminal in which this process runs.

#[cfg(windows)]
mod windows;

/// Whether a terminal on standard error can show a full-screen display.
#[must_use]
pub fn supports_full_screen() -> bool {
    let name = std::env::var_os("TERM").unwrap_or_default();

    #[cfg(unix)]
    let has_escape_sequences = !name.is_empty();
    // A console sets no `TERM`. Git Bash does, but may provide a pipe, which has no raw mode.
    #[cfg(windows)]
    let has_escape_sequences = windows::has_escape_sequences();

    has_escape_sequences && name != "dumb"
}

/// Makes a console of Windows interpret colors and cursor movements, as other terminals always do.
pub(crate) fn enable_escape_sequences() {
    #[cfg(windows)]
    windows::enable_escape_sequences();
}

/// While this exists, the console ignores the mouse. In the classic console of Windows, a click
/// starts a selection, which blocks every thread that writes. Other systems are not affected.
#[derive(Debug)]
#[non_exhaustive]
pub struct IgnoredMouse {
    #[cfg(windows)]
    _modes: windows::DisabledMouseModes,
}

impl IgnoredMouse {
    /// Starts to ignore the mouse.
    #[must_use]
    pub fn start() -> Self {
        Self {
            #[cfg(windows)]
            _modes: windows::DisabledMouseModes::new(),
        }
    }
}
