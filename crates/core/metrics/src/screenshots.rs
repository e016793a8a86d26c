//! The screenshots that scripts save, on their way from a worker to the client.

use hyperscale_model::AttemptId;
use serde::{Deserialize, Serialize};

/// An image that a script has saved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Screenshot {
    /// The path that the script gave.
    pub path: String,
    /// The image in base64.
    pub content: String,
}

/// A piece of a [`Screenshot`] that fits into a frame.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScreenshotPiece {
    path: String,
    /// Length of the whole content.
    total: usize,
    offset: usize,
    content: String,
}

impl Screenshot {
    /// Maximum size of a job's screenshots together: 8 MiB in base64. Each checkpoint has them all.
    pub const BYTES_MAX: usize = (8 << 20) / 3 * 4;
    /// The warning for a job that exceeds this size.
    pub const OVER_LIMIT: &str = "some screenshots are left out: a cluster keeps 8 MiB for a test";
    const PIECE_BYTES: usize = 128 << 10;
    /// Maximum length of a path, as on Linux.
    pub const PATH_BYTES_MAX: usize = 4_096;

    /// Its share of the limit.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.path.len() + self.content.len()
    }

    /// Its pieces, in order.
    pub fn pieces(&self) -> impl Iterator<Item = ScreenshotPiece> {
        let chunks = self.content.as_bytes().chunks(Self::PIECE_BYTES).enumerate();
        chunks.map(|(at, chunk)| ScreenshotPiece {
            path: self.path.clone(),
            total: self.content.len(),
            offset: at * Self::PIECE_BYTES,
            content: String::from_utf8_lossy(chunk).into_owned(),
        })
    }
}

/// The first whole screenshot of each path of a job.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Screenshots {
    /// Each with its sender, and with the length that it will have.
    all: Vec<(AttemptId, usize, Screenshot)>,
    is_over_limit: bool,
}

impl Screenshots {
    /// Adds the next piece that an attempt has sent.
    pub fn add(&mut self, from: AttemptId, piece: &ScreenshotPiece) {
        let ScreenshotPiece { path, total, offset, content } = piece;
        if *offset == 0 {
            // The sender of an unfinished one may be lost.
            self.all.retain(|(_, total, it)| it.path != *path || it.content.len() == *total);
            if self.all.iter().any(|(.., it)| it.path == *path) {
                return;
            }
            let taken: usize = self.all.iter().map(|(_, total, it)| it.path.len() + total).sum();
            if total.saturating_add(taken + path.len()) > Screenshot::BYTES_MAX {
                self.is_over_limit = true;
                return;
            }
            let empty = Screenshot { path: path.clone(), content: String::new() };
            self.all.push((from, *total, empty));
        }
        let begun = self.all.iter_mut().find(|(sender, _, it)| *sender == from && it.path == *path);
        if let Some((_, total, begun)) = begun
            && begun.content.len() == *offset
            && offset + content.len() <= *total
        {
            begun.content.push_str(content);
        }
    }

    /// Whether there is nothing to store.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.all.is_empty() && !self.is_over_limit
    }

    /// Those that have arrived whole.
    pub fn whole(&self) -> impl Iterator<Item = &Screenshot> {
        self.all.iter().filter(|(_, total, it)| it.content.len() == *total).map(|(.., it)| it)
    }

    /// The warning if any did not fit.
    #[must_use]
    pub fn warning(&self) -> Option<&'static str> {
        self.is_over_limit.then_some(Screenshot::OVER_LIMIT)
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::{AttemptNumber, JobId, ShardId};

    use super::*;

    fn image(path: &str, letter: &str, pieces: usize) -> Screenshot {
        let content = letter.repeat(pieces * Screenshot::PIECE_BYTES - 4);
        Screenshot { path: path.to_owned(), content }
    }

    fn attempt(number: u32) -> AttemptId {
        let shard = ShardId {
            job: JobId::from_parts(0, 0),
            part: Default::default(),
            workflow: Default::default(),
            shard: Default::default(),
        };
        AttemptId { shard, number: AttemptNumber(number) }
    }

    #[test]
    fn each_path_keeps_its_first_whole_image() {
        let (lost, whole, late) = (image("a", "A", 3), image("a", "B", 3), image("a", "C", 4));
        let mut all = Screenshots::default();

        lost.pieces().take(1).for_each(|piece| all.add(attempt(1), &piece));
        assert_eq!(all.whole().count(), 0);
        whole.pieces().take(1).for_each(|piece| all.add(attempt(2), &piece));
        lost.pieces().skip(1).for_each(|piece| all.add(attempt(1), &piece));
        whole.pieces().skip(1).for_each(|piece| all.add(attempt(2), &piece));
        late.pieces().for_each(|piece| all.add(attempt(2), &piece));

        assert!(all.whole().eq([&whole]) && all.warning().is_none());
    }

    #[test]
    fn what_exceeds_the_limit_is_left_out_with_a_warning() {
        let images = [image("a", "A", 50), image("b", "B", 50), image("c", "C", 1)];
        let mut all = Screenshots::default();

        images.iter().flat_map(Screenshot::pieces).for_each(|piece| all.add(attempt(1), &piece));

        assert!(all.whole().eq([&images[0], &images[2]]) && all.warning().is_some());
    }
}
