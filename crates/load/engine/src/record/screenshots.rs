//! The screenshots that the scripts of a core have saved.

use std::collections::BTreeSet;

use hyperscale_metrics::{Screenshot, ScreenshotPiece};

#[derive(Debug, Default)]
pub(crate) struct SavedScreenshots {
    paths: BTreeSet<String>,
    bytes: usize,
    unreported: Vec<ScreenshotPiece>,
}

impl SavedScreenshots {
    /// Keeps the first screenshot of each path. Returns false if the job has no room for it.
    pub(crate) fn keep(&mut self, screenshot: Screenshot) -> bool {
        if self.paths.contains(&screenshot.path) {
            return true;
        }
        let fits = self.bytes + screenshot.bytes() <= Screenshot::BYTES_MAX;
        if fits {
            self.bytes += screenshot.bytes();
            self.unreported.extend(screenshot.pieces());
            self.paths.insert(screenshot.path);
        }
        fits
    }

    pub(crate) fn take(&mut self) -> Vec<ScreenshotPiece> {
        std::mem::take(&mut self.unreported)
    }
}
