//! This machine's browser, and the web page of a gate in it.

use std::path::PathBuf;

use crate::frontend::say;

const BROWSERS: [&str; 7] = [
    "chromium",
    "chromium-browser",
    "google-chrome",
    "google-chrome-stable",
    "microsoft-edge",
    "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
    "/Applications/Chromium.app/Contents/MacOS/Chromium",
];

/// The browsers of Windows are not on the `PATH`, but below one of the [`PROGRAM_FOLDERS`].
const WINDOWS_BROWSERS: [&str; 3] = [
    r"Chromium\Application\chrome.exe",
    r"Google\Chrome\Application\chrome.exe",
    r"Microsoft\Edge\Application\msedge.exe",
];
/// The environment variables that name the folders in which Windows installs programs.
const PROGRAM_FOLDERS: [&str; 3] = ["ProgramFiles", "ProgramFiles(x86)", "LOCALAPPDATA"];

/// Returns the path of the first Chromium, Chrome, or Edge that is installed.
pub fn installed() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let candidates = |name| std::env::split_paths(&path).map(move |directory| directory.join(name));
    let on_path = BROWSERS.into_iter().flat_map(candidates);

    let of_windows = WINDOWS_BROWSERS.into_iter().flat_map(in_program_folders);
    on_path.chain(of_windows).find(|program| program.is_file())
}

fn in_program_folders(program: &str) -> impl Iterator<Item = PathBuf> {
    let folders = PROGRAM_FOLDERS.into_iter().filter_map(std::env::var_os);
    folders.map(move |folder| PathBuf::from(folder).join(program))
}

/// Opens a page, and also prints its address, in case there is no browser. Returns the address.
pub fn open(origin: &str, page: &str, token: &str) -> String {
    let address = format!("{origin}/{page}#token={token}");
    say(&format!("live page: {address}"));
    show(address.clone());
    address
}

/// Opens an address, if there is a browser.
pub fn show(address: String) {
    let mut program = hyperscale_system::url_opener(&address);
    std::thread::spawn(move || match program.output() {
        Ok(output) => tracing::debug!(status = %output.status, "browser asked"),
        Err(error) => tracing::debug!(%error, "no browser to open"),
    });
}
