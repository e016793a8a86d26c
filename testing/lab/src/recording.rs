//! A real run in one file, which can be evaluated again in a moment.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use hyperscale_analysis::judge;
use hyperscale_record::RunRecord;

use crate::case::Case;
use crate::error::LabError;
use crate::log::Log;
use crate::observation::{Observation, Outputs};

/// A real run. Its file is compressed with gzip, and has the case and the log as one line of JSON
/// each, followed by the record.
#[derive(Debug)]
pub struct Recording {
    pub case: Case,
    pub log: Log,
    /// The content of `--out record`.
    pub record: Vec<u8>,
}

impl Recording {
    /// Writes the file.
    ///
    /// # Errors
    ///
    /// If it cannot be written.
    pub fn save(&self, path: &Path) -> Result<(), LabError> {
        let mut file = GzEncoder::new(File::create(path)?, Compression::best());
        writeln!(file, "{}", serde_json::to_string(&self.case)?)?;
        writeln!(file, "{}", serde_json::to_string(&self.log)?)?;
        file.write_all(&self.record)?;
        file.finish()?;
        Ok(())
    }

    /// Reads a file.
    ///
    /// # Errors
    ///
    /// If it cannot be read, or is not a recording.
    pub fn load(path: &Path) -> Result<Self, LabError> {
        let mut file = BufReader::new(GzDecoder::new(File::open(path)?));
        let mut case = String::new();
        let mut log = String::new();
        let mut record = Vec::new();
        file.read_line(&mut case)?;
        file.read_line(&mut log)?;
        file.read_to_end(&mut record)?;

        Ok(Self { case: serde_json::from_str(&case)?, log: serde_json::from_str(&log)?, record })
    }

    /// Evaluates the record by the present rules.
    ///
    /// # Errors
    ///
    /// If the record is unreadable.
    pub fn replay(self) -> Result<(Case, Observation), LabError> {
        let result = judge(&RunRecord::from_file(&self.record)?);
        Ok((self.case, Observation { log: self.log, outputs: Outputs::of(&result)? }))
    }
}
