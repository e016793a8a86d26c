//! Reads the files that a test refers to.
//!
//! Workers cannot read these files, so their content is uploaded beside the plan as blobs, which
//! the plan refers to by hash.

use std::borrow::Cow;

use hyperscale_charset::DecodeError;
use hyperscale_model::BlobHash;
use hyperscale_plan::limits::DATA_BYTES_MAX;
use hyperscale_plan::units::shorten;

use super::Compiler;
use crate::consts::Consts;
use crate::diagnostics::{Collector, Draft, Span};
use crate::yaml::{FILE_BYTES_MAX, Node};

/// Maximum total size of all files.
const BLOB_BYTES_MAX: usize = 256 << 20;
/// Maximum size of a secret or certificate file.
pub(super) const SMALL_FILE_BYTES_MAX: usize = 256 << 10;

/// A file whose content has been stored as a blob.
pub(super) struct StoredFile {
    /// The path, as the test has it.
    pub(super) path: String,
    pub(super) hash: BlobHash,
}

impl Compiler<'_> {
    /// Reads the file at `path`, which is relative to the file in which `node` is written.
    pub(super) fn read_file(
        &mut self,
        node: &Node,
        path: &str,
        bytes_max: usize,
    ) -> Option<Vec<u8>> {
        let path = &self.path_in_test(node, path);
        let bytes = (self.options.read_file)(path, bytes_max);
        self.ok_or_report(bytes.map_err(|error| cannot_read(node, path, error)))
    }

    /// Reads a referenced text file, and keeps its line endings.
    pub(super) fn read_text_file(&mut self, node: &Node) -> Option<String> {
        let path = self.read(Some(node), Consts::text)?;
        let bytes = self.read_file(node, &path, SMALL_FILE_BYTES_MAX)?;
        let text = hyperscale_charset::decode(&bytes).map(|decoded| decoded.text.into_owned());
        self.ok_or_report(text.map_err(|error| cannot_read(node, &path, error)))
    }

    /// Stores the file that a node names as a blob.
    pub(super) fn store_file(&mut self, node: &Node) -> Option<StoredFile> {
        let path = self.read(Some(node), Consts::text)?;
        let bytes = self.read_file(node, &path, DATA_BYTES_MAX)?;
        Some(StoredFile { path, hash: self.store_blob(node.span, bytes) })
    }

    /// Like [`Self::store_file`], but warns of placeholders, for which the user needs `template`.
    pub(super) fn store_body_file(&mut self, node: &Node) -> Option<StoredFile> {
        let path = self.read(Some(node), Consts::text)?;
        let bytes = self.read_file(node, &path, DATA_BYTES_MAX)?;
        self.warn_of_placeholder_in_file(node, &path, &bytes);
        Some(StoredFile { path, hash: self.store_blob(node.span, bytes) })
    }

    /// Stores bytes that are sent separately from the plan.
    pub(super) fn store_blob(&mut self, span: Span, bytes: Vec<u8>) -> BlobHash {
        let hash = BlobHash::of(&bytes);
        if !self.blobs.contains_key(&hash) {
            self.blob_bytes = self.blob_bytes.saturating_add(bytes.len());
            if self.blob_bytes > BLOB_BYTES_MAX {
                let message =
                    format!("the files of the test have more than {BLOB_BYTES_MAX} bytes in total");
                self.collector.push(Draft::error(span, message).link("limits"));
                return hash;
            }
            self.blobs.insert(hash, bytes);
        }
        hash
    }
}

/// Decodes the test file or an included file, whose number in spans is `source`. After an error,
/// returns enough text to show its position.
pub(super) fn decode_source<'t>(
    bytes: &'t [u8],
    name: &str,
    source: u16,
    collector: &mut Collector,
) -> Cow<'t, str> {
    if bytes.len() > FILE_BYTES_MAX {
        let message = format!("{name} has more than {FILE_BYTES_MAX} bytes");
        collector.push(Draft::error(Span::default(), message).without_position().link("limits"));
        return Cow::default();
    }
    let error = match hyperscale_charset::decode(bytes) {
        Ok(text) => return text.with_line_feeds(),
        Err(error) => error,
    };

    let draft = match str::from_utf8(bytes) {
        Err(invalid) if matches!(error, DecodeError::Invalid { .. }) => {
            // In the returned text, the invalid bytes become U+FFFD, which takes three bytes.
            let start = u32::try_from(invalid.valid_up_to()).unwrap_or(u32::MAX);
            let span = Span { source, start, end: start.saturating_add(3) };
            Draft::error(span, "the file is not UTF-8").note("save the file as UTF-8")
        }
        _ => Draft::error(Span::default(), format!("{name}: {error}")).without_position(),
    };
    collector.push(draft);
    String::from_utf8_lossy(bytes)
}

pub(super) fn cannot_read(node: &Node, path: &str, error: impl std::fmt::Display) -> Draft {
    let message = format!("cannot read the file `{}`: {error}", shorten(path));
    let draft = Draft::error(node.span, message);

    // Text with a final line break comes from a block scalar, which has no escape sequences.
    if path.contains(char::is_control) && !path.ends_with('\n') {
        draft.note("in double quotes, a backslash starts an escape sequence; write `/` in paths")
    } else if path.contains('\\') && !std::path::is_separator('\\') {
        draft.note(r"only Windows separates folders with `\`; `/` works on every system")
    } else {
        draft
    }
}
