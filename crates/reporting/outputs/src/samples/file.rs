//! The file of a sample output.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use hyperscale_system::files::OutputFile;

use crate::delivery::stats::DeliveryStats;

/// An open file. Writing blocks only the thread of its output.
pub(super) enum SampleFile {
    Plain(Box<dyn Write + Send>),
    Gzip(Box<GzEncoder<File>>),
    /// A write has failed and may have left half a line, so nothing more is written.
    Broken,
}

impl SampleFile {
    /// Creates or truncates a file. The path `-` means standard output.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        if path.as_os_str() == "-" {
            return Ok(Self::Plain(Box::new(io::stdout())));
        }

        let file = OutputFile::claimed(path)?.create()?;
        if is_gzip(path) {
            Ok(Self::Gzip(Box::new(GzEncoder::new(file, Compression::fast()))))
        } else {
            Ok(Self::Plain(Box::new(file)))
        }
    }

    /// Returns whether the bytes were written.
    pub(super) fn write(&mut self, bytes: &[u8], stats: &DeliveryStats) -> bool {
        let file: &mut dyn Write = match self {
            Self::Plain(file) => file,
            Self::Gzip(file) => file,
            Self::Broken => return false,
        };
        let written = file.write_all(bytes).and_then(|()| file.flush());
        self.record_result(written, stats)
    }

    /// Writes the trailer of a gzip file. Returns `false` if that fails.
    pub(super) fn finish(&mut self, stats: &DeliveryStats) -> bool {
        let finished = match self {
            Self::Gzip(file) => file.try_finish(),
            Self::Plain(_) | Self::Broken => Ok(()),
        };
        self.record_result(finished, stats)
    }

    fn record_result(&mut self, result: io::Result<()>, stats: &DeliveryStats) -> bool {
        let Err(error) = result else { return true };
        stats.record_error(&format!("cannot write: {error}"));
        *self = Self::Broken;
        false
    }
}

pub(super) fn is_gzip(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "gz")
}
