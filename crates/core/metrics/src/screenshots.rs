//! The screenshots that scripts save, on their way from a worker to the client.

use hyperscale_model::AttemptId;
use serde::{Deserialize, Serialize, Serializer};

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

    /// The size that counts against [`Self::BYTES_MAX`].
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.path.len() + self.content.len()
    }

    /// Splits the screenshot into pieces. Base64 is ASCII, so no character is split.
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

/// A screenshot whose pieces have begun to arrive. It is serialized as a tuple.
#[derive(Debug, Clone, Deserialize)]
#[serde(from = "(AttemptId, usize, Screenshot)")]
struct Upload {
    sender: AttemptId,
    /// The length of the content once all pieces have arrived.
    total: usize,
    screenshot: Screenshot,
}

impl Upload {
    const fn is_complete(&self) -> bool {
        self.screenshot.content.len() == self.total
    }

    /// The size that the complete screenshot will have.
    const fn reserved_bytes(&self) -> usize {
        self.screenshot.path.len() + self.total
    }

    /// Appends a piece, unless it is out of order or exceeds the announced length.
    fn append(&mut self, piece: &ScreenshotPiece) {
        let content = &mut self.screenshot.content;
        if content.len() == piece.offset && piece.offset + piece.content.len() <= self.total {
            content.push_str(&piece.content);
        }
    }
}

impl From<(AttemptId, usize, Screenshot)> for Upload {
    fn from((sender, total, screenshot): (AttemptId, usize, Screenshot)) -> Self {
        Self { sender, total, screenshot }
    }
}

// Deriving this with `serde(into)` would clone the image.
impl Serialize for Upload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.sender, self.total, &self.screenshot).serialize(serializer)
    }
}

/// Reassembles the screenshots of a job, and keeps the first complete one for each path.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Screenshots {
    /// At most one upload for each path.
    #[serde(rename = "all")]
    uploads: Vec<Upload>,
    is_over_limit: bool,
}

impl Screenshots {
    /// Adds the next piece that an attempt has sent.
    pub fn add(&mut self, sender: AttemptId, piece: &ScreenshotPiece) {
        if piece.offset == 0 {
            self.start_upload(sender, piece);
            return;
        }

        let upload = self
            .uploads
            .iter_mut()
            .find(|upload| upload.sender == sender && upload.screenshot.path == piece.path);
        if let Some(upload) = upload {
            upload.append(piece);
        }
    }

    /// Stores a first piece, unless its path has a complete screenshot or the image does not fit.
    fn start_upload(&mut self, sender: AttemptId, piece: &ScreenshotPiece) {
        // An incomplete upload to the same path is replaced, because its sender may be lost.
        self.uploads.retain(|upload| upload.screenshot.path != piece.path || upload.is_complete());
        if self.uploads.iter().any(|upload| upload.screenshot.path == piece.path) {
            return;
        }

        let reserved: usize = self.uploads.iter().map(Upload::reserved_bytes).sum();
        if piece.total.saturating_add(reserved + piece.path.len()) > Screenshot::BYTES_MAX {
            self.is_over_limit = true;
            return;
        }

        let screenshot = Screenshot { path: piece.path.clone(), content: String::new() };
        let mut upload = Upload { sender, total: piece.total, screenshot };
        upload.append(piece);
        self.uploads.push(upload);
    }

    /// Removes all images, and keeps the warning.
    pub fn remove_images(&mut self) {
        self.uploads.clear();
    }

    /// Whether there is nothing to store.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.uploads.is_empty() && !self.is_over_limit
    }

    /// The screenshots of which all pieces have arrived.
    pub fn complete(&self) -> impl Iterator<Item = &Screenshot> {
        self.uploads.iter().filter(|upload| upload.is_complete()).map(|upload| &upload.screenshot)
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
        assert_eq!(all.complete().count(), 0);
        whole.pieces().take(1).for_each(|piece| all.add(attempt(2), &piece));
        lost.pieces().skip(1).for_each(|piece| all.add(attempt(1), &piece));
        whole.pieces().skip(1).for_each(|piece| all.add(attempt(2), &piece));
        late.pieces().for_each(|piece| all.add(attempt(2), &piece));

        assert!(all.complete().eq([&whole]) && all.warning().is_none());
    }

    #[test]
    fn what_exceeds_the_limit_is_left_out_with_a_warning() {
        let images = [image("a", "A", 50), image("b", "B", 50), image("c", "C", 1)];
        let mut all = Screenshots::default();

        images.iter().flat_map(Screenshot::pieces).for_each(|piece| all.add(attempt(1), &piece));

        assert!(all.complete().eq([&images[0], &images[2]]) && all.warning().is_some());
    }
}
