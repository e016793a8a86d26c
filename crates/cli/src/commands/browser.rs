//! `hyperscale browser`: prepares this machine for browser tests.

use std::path::PathBuf;

use clap::Subcommand;
use hyperscale_protocol_browser::{Setup, set_up};
use hyperscale_runner::browser::installed;
use hyperscale_runner::exit::{Exit, Failure};

use crate::console::print::say;

/// What `browser` does.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  hyperscale browser setup
  hyperscale browser setup --browser /opt/google/chrome/chrome")]
pub(crate) enum BrowserCommand {
    /// Install Playwright with npm, and let tests on this machine start browsers
    Setup {
        /// Chromium, Chrome or Edge [default: an installed browser, or else a downloaded browser]
        #[arg(long, value_name = "PROGRAM", env = "K6_BROWSER_EXECUTABLE_PATH")]
        browser: Option<PathBuf>,
    },
}

pub(crate) async fn browser(command: BrowserCommand) -> Result<Exit, Failure> {
    let BrowserCommand::Setup { browser } = command;
    let executable = browser.or_else(installed).map(absolute_executable).transpose()?;

    let setup = tokio::task::LocalSet::new().run_until(set_up(executable)).await;
    let Setup { directory, executable, sandbox, version, .. } =
        setup.map_err(|why| Failure::new(Exit::Io, format!("cannot set up browsers: {why}")))?;

    let name = executable.map_or_else(|| "Chromium".to_owned(), |path| path.display().to_string());
    say(&format!("{name} {version} starts; browsers are set up in {}", directory.display()));
    if !sandbox {
        say("Chromium's sandbox does not work for this user, so run only tests that you trust");
    }
    Ok(Exit::Passed)
}

fn absolute_executable(given: PathBuf) -> Result<PathBuf, Failure> {
    std::path::absolute(&given).ok().filter(|path| path.is_file()).ok_or_else(|| {
        let message = format!("`{}` is not a file; give the path of the browser", given.display());
        Failure::new(Exit::Invalid, message)
    })
}
