//! Shows the progress of copying the binary to the machines of a test.

use std::cell::Cell;
use std::convert::Infallible;
use std::io::Write as _;
use std::time::Duration;

use hyperscale_provision::{UploadProgress, UploadTotals};
use hyperscale_results::bytes;
use hyperscale_runner::frontend::{LocalFuture, ProgressStyle, UploadDisplay};
use tokio::time::{Instant, sleep};

use crate::console::print::say;

const REDRAW_EVERY: Duration = Duration::from_millis(100);
const LINE_EVERY: Duration = Duration::from_secs(5);
/// With this width, the whole line fits into 80 columns.
const BAR_COLUMNS: u64 = 16;

const ERASE_LINE: &str = "\r\x1b[K";
const WRAPPING_OFF: &str = "\x1b[?7l";
const WRAPPING_ON: &str = "\x1b[?7h";

/// One progress bar for all uploads on a terminal, and a line every few seconds elsewhere.
pub(crate) struct UploadBar {
    progress: UploadProgress,
    style: ProgressStyle,
    is_bar_visible: Cell<bool>,
}

impl UploadBar {
    pub(crate) const fn new(progress: UploadProgress, style: ProgressStyle) -> Self {
        Self { progress, style, is_bar_visible: Cell::new(false) }
    }

    async fn redraw_forever(&self) -> Infallible {
        let mut next_line_at = Instant::now();
        loop {
            sleep(REDRAW_EVERY).await;
            let totals = self.progress.totals();
            if totals.finished == totals.uploads {
                self.erase_bar();
                continue;
            }

            match self.style {
                ProgressStyle::Screen { .. } => self.draw_bar(totals),
                ProgressStyle::Lines if Instant::now() >= next_line_at => {
                    say(&format!("copying the binary: {}", describe_totals(totals)));
                    next_line_at = Instant::now() + LINE_EVERY;
                }
                ProgressStyle::Lines | ProgressStyle::Quiet => {}
            }
        }
    }

    fn draw_bar(&self, totals: UploadTotals) {
        // A line that wraps on a narrow terminal could not be erased.
        write_to_terminal(&format!("{ERASE_LINE}{WRAPPING_OFF}{}{WRAPPING_ON}", bar_line(totals)));
        self.is_bar_visible.set(true);
    }

    fn erase_bar(&self) {
        if self.is_bar_visible.replace(false) {
            write_to_terminal(ERASE_LINE);
        }
    }
}

impl UploadDisplay for UploadBar {
    fn keep_showing(&self) -> LocalFuture<'_, Infallible> {
        Box::pin(self.redraw_forever())
    }

    fn say(&self, text: &str) {
        self.erase_bar();
        say(text);
    }
}

impl Drop for UploadBar {
    fn drop(&mut self) {
        self.erase_bar();
    }
}

fn bar_line(totals: UploadTotals) -> String {
    let filled = totals.sent_bytes * BAR_COLUMNS / totals.total_bytes.max(1);
    let bar: String =
        (0..BAR_COLUMNS).map(|column| if column < filled { '#' } else { '-' }).collect();
    format!("copying the binary [{bar}] {}", describe_totals(totals))
}

fn describe_totals(totals: UploadTotals) -> String {
    let UploadTotals { uploads, finished, total_bytes, sent_bytes } = totals;
    format!("{} of {}, {finished} of {uploads} done", bytes(sent_bytes), bytes(total_bytes))
}

fn write_to_terminal(text: &str) {
    // If standard error is closed, the error cannot be reported.
    drop(std::io::stderr().write_all(text.as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_shows_the_bytes_of_all_uploads() {
        let totals =
            UploadTotals { uploads: 8, finished: 1, total_bytes: 400 << 20, sent_bytes: 100 << 20 };

        assert_eq!(
            bar_line(totals),
            "copying the binary [####------------] 100 MiB of 400 MiB, 1 of 8 done"
        );
    }
}
