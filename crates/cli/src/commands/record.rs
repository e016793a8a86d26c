//! `hyperscale record`: a test file from what the user does in a browser.
//!
//! The browser reports its requests over the Chrome DevTools Protocol. A [`Recorder`] turns these
//! messages into a HAR file, which is then imported like any other.

use std::io::{BufRead as _, BufReader, PipeReader, PipeWriter, Write as _};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::SystemTime;

use hyperscale_import::Recorder;
use hyperscale_runner::browser::installed;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::signals::Signals;
use hyperscale_system::devtools::{self, DevToolsPipes};
use hyperscale_system::files::{OutputFile, Readers};
use tokio::sync::mpsc;

use crate::console::print::say;
use crate::input::importing::{ImportFlags, Input, import_to_file, is_web_url, write_file};

/// How much of the end of the browser's standard error is shown if it does not start.
const LOG_BYTES_SHOWN: usize = 1_000;

/// Number of the browser's messages that may wait for the recorder.
const QUEUED_MESSAGES_MAX: usize = 64;

/// Flags of `record`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale record http://127.0.0.1:8000/admin/ -o test.yaml
  hyperscale record https://shop.example -o test.yaml --browser /opt/google/chrome/chrome")]
pub(crate) struct RecordArgs {
    /// Page to open when the recording starts
    #[arg(value_name = "URL")]
    pub(crate) url: String,
    /// Chromium, Chrome or Edge [default: the first browser found]
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) browser: Option<PathBuf>,
    /// Also keep the recording as a HAR file, with its passwords and cookies
    #[arg(long, value_name = "FILE")]
    pub(crate) save: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) flags: ImportFlags,
}

pub(crate) async fn record(args: RecordArgs) -> Result<Exit, Failure> {
    // Check all that can be checked first, so that a mistake does not cost the user a recording.
    let writes_test_file = true;
    args.flags.check(writes_test_file)?;
    args.save.iter().try_for_each(|path| args.flags.may_write(path))?;
    args.flags.claim(&args.flags.test_file)?;
    let saved = args.save.as_deref().map(|path| OutputFile::claim(path, "--save")).transpose()?;
    if !is_web_url(&args.url) {
        let message = format!("`{}` is not a URL; begin it with http:// or https://", args.url);
        return Err(Failure::new(Exit::Invalid, message));
    }

    let browser = args.browser.clone().or_else(installed).ok_or_else(|| {
        Failure::new(Exit::Invalid, "found no Chromium, Chrome or Edge; name one with --browser")
    })?;
    // The browser gets an empty profile, without the user's cookies and cache.
    let profile = tempfile::tempdir().map_err(cannot_run)?;
    let mut signals = Signals::new()?;
    let bytes = record_har(&browser, profile.path(), &args.url, &mut signals).await?;
    say(
        "WebSockets are not recorded; for them, import a HAR file from the browser's developer tools",
    );

    if let Some(file) = &saved {
        // The recording contains passwords and cookies.
        write_file(file, &bytes, Readers::OnlyOwner)?;
    }
    // A recording has no Postman environment, no settings for a log replay, and no files to read.
    let input =
        Input { name: "the recording", bytes, environment: None, replay: None, directory: None };
    Box::pin(import_to_file(input, &args.flags)).await
}

/// Opens the URL in a browser, and returns the requests as a HAR file once the browser has exited.
async fn record_har(
    browser: &Path,
    profile: &Path,
    url: &str,
    signals: &mut Signals,
) -> Result<Vec<u8>, Failure> {
    let log = profile.join("stderr");
    let (mut child, pipes) = start_browser(browser, profile, &log).map_err(cannot_run)?;
    say("recording; close the browser or press Ctrl-C to write the test");

    let mut recorder = Recorder::new(url);
    let outcome = relay_messages(pipes, &mut recorder, signals).await;
    if outcome.is_err() {
        child.kill().map_err(cannot_run)?;
    }
    child.wait().map_err(cannot_run)?;
    outcome?;

    if !recorder.has_begun() {
        return Err(did_not_start(browser, &std::fs::read(log).map_err(cannot_run)?));
    }
    Ok(recorder.into_har())
}

fn did_not_start(browser: &Path, log: &[u8]) -> Failure {
    let log_end = String::from_utf8_lossy(&log[log.len().saturating_sub(LOG_BYTES_SHOWN)..]);
    let mut message = format!("{} did not start:\n{}", browser.display(), log_end.trim());
    if log_end.contains("sandbox") {
        message += "\nIts sandbox does not work for root or in some containers. Record as an \
                    ordinary user on a desktop, or save a HAR file in your browser and give it to \
                    `hyperscale import`";
    }
    Failure::new(Exit::Io, message)
}

fn start_browser(
    browser: &Path,
    profile: &Path,
    log: &Path,
) -> std::io::Result<(Child, DevToolsPipes)> {
    let profile_flag = format!("--user-data-dir={}", profile.display());
    let arguments = [
        profile_flag.as_str(),
        "--remote-debugging-pipe",
        "--no-first-run",
        "--no-default-browser-check",
        "--disable-background-networking",
        "--disable-component-update",
        "about:blank",
    ];
    devtools::start_browser(browser, &arguments, std::fs::File::create(log)?)
}

/// Passes messages both ways until the browser has ended. Each message is JSON that ends with a zero
/// byte. A signal makes the recorder close the browser.
async fn relay_messages(
    mut pipes: DevToolsPipes,
    recorder: &mut Recorder,
    signals: &mut Signals,
) -> Result<(), Failure> {
    let mut messages = read_in_background(pipes.messages);

    loop {
        send_commands(recorder, &mut pipes.commands)?;
        let received = tokio::select! {
            () = signals.next() => {
                // This only queues a command, which the next iteration sends.
                recorder.close();
                continue;
            }
            received = messages.recv() => received,
        };
        let Some(received) = received else { return Ok(()) };

        let bytes = received.map_err(|error| cannot_record(&error))?;
        // The recorder derives the start and the duration of each request from these times.
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let message = match serde_json::from_slice(&bytes) {
            Ok(message) => message,
            // The browser has exited in the middle of a message.
            Err(error) if error.is_eof() => return Ok(()),
            Err(error) => return Err(cannot_record(&error)),
        };
        recorder
            .on_message(now_ms.try_into().unwrap_or(0), &message)
            .map_err(|error| cannot_record(&error))?;
    }
}

/// Reads the browser's messages on a thread, because the pipe blocks.
fn read_in_background(output: PipeReader) -> mpsc::Receiver<std::io::Result<Vec<u8>>> {
    let (sender, messages) = mpsc::channel(QUEUED_MESSAGES_MAX);
    std::thread::spawn(move || {
        BufReader::new(output).split(0).try_for_each(|message| sender.blocking_send(message))
    });
    messages
}

fn send_commands(recorder: &mut Recorder, input: &mut PipeWriter) -> Result<(), Failure> {
    for command in recorder.commands() {
        // After a broken pipe, the browser has closed, but its last messages must still be read.
        if let Err(error) = input.write_all(format!("{command}\0").as_bytes())
            && error.kind() != std::io::ErrorKind::BrokenPipe
        {
            return Err(cannot_record(&error));
        }
    }
    Ok(())
}

fn cannot_run(error: std::io::Error) -> Failure {
    Failure::caused(Exit::Io, "cannot run the browser", &error)
}

fn cannot_record(reason: &dyn std::fmt::Display) -> Failure {
    Failure::new(Exit::Io, format!("cannot record the browser: {reason}"))
}
