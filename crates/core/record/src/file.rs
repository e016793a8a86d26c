//! The file of a record: a line of text with its format, and then compressed MessagePack.

use std::io::{self, Read, Write};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use hyperscale_model::{Format, NewerFormat, RELEASE};
use hyperscale_wire::{DecodeError, EncodeError, decode_value, encode_value};

use crate::record::RunRecord;

/// The format of a record's file.
pub const RECORD_FORMAT: Format = Format { name: "the record", version: 1 };

/// The first line goes on with the format and the release that wrote the file.
const START: &str = "hyperscale-record ";
/// Far above the size of any record. A small file must not unpack into all of the memory.
const UNPACKED_BYTES_MAX: u64 = 1 << 30;

/// A record cannot be written or read.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum FileError {
    #[error("it is not the record of a run; write one with --out record=FILE")]
    NotRecord,
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    #[error("the record is damaged: {0}")]
    Compression(#[from] io::Error),
    #[error("the record is damaged: {0}")]
    Decode(#[from] DecodeError),
    #[error("the record cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
}

impl RunRecord<'_> {
    /// The content of the record's file.
    ///
    /// # Errors
    ///
    /// If the record cannot be encoded.
    pub fn to_file(&self) -> Result<Vec<u8>, FileError> {
        let line = format!("{START}{} {RELEASE}\n", RECORD_FORMAT.version);
        let mut file = GzEncoder::new(line.into_bytes(), Compression::fast());
        file.write_all(&encode_value(self)?)?;
        Ok(file.finish()?)
    }
}

impl RunRecord<'static> {
    /// Reads the content of a record's file.
    ///
    /// # Errors
    ///
    /// If it is another kind of file, if it is damaged, or if a later release has written it.
    pub fn from_file(file: &[u8]) -> Result<Self, FileError> {
        let rest = file.strip_prefix(START.as_bytes()).ok_or(FileError::NotRecord)?;
        let mut pieces = rest.splitn(2, |byte| *byte == b'\n');
        let (line, packed) = pieces.next().zip(pieces.next()).ok_or(FileError::NotRecord)?;
        let line = String::from_utf8_lossy(line);
        let (version, release) = line.split_once(' ').ok_or(FileError::NotRecord)?;
        let Ok(version) = version.parse() else { return Err(FileError::NotRecord) };
        RECORD_FORMAT.check(version, Some(release))?;

        let mut encoded = Vec::new();
        GzDecoder::new(packed).take(UNPACKED_BYTES_MAX).read_to_end(&mut encoded)?;
        Ok(decode_value(&encoded)?)
    }
}
