//! The web page of a gate, in this machine's browser.

use std::process::Command;

use crate::console::say;

/// Opens a page, and says its address: there may be no browser here.
pub(crate) fn open(origin: &str, page: &str, token: &str) {
    let address = format!("{origin}/{page}#token={token}");
    say(&format!("live page: {address}"));
    show(address);
}

/// Opens an address, if there is a browser.
pub(crate) fn show(address: String) {
    let mut program = Command::new(if cfg!(target_os = "macos") { "open" } else { "xdg-open" });
    program.arg(address);
    std::thread::spawn(move || match program.output() {
        Ok(output) => tracing::debug!(status = %output.status, "browser asked"),
        Err(error) => tracing::debug!(%error, "no browser to open"),
    });
}
