//! CSV by RFC 4180, with any delimiter and line end.
//!
//! The `csv` crate accepts every input, so a stray quote swallows the rest of a file, and it does
//! not report which values were quoted. Tests compare both on valid files.

mod detection;
mod splitter;

use hyperscale_charset::{Text, decode_as, decode_or_guess, line_at};

use self::detection::detect_delimiter;
use self::splitter::Lines;
pub use self::splitter::split_leniently;
use crate::{Doubt, Form, Options, ReadError, Sink, Table, rows};

pub(crate) fn read(bytes: &[u8], options: &Options, sink: Sink<'_>) -> Result<Table, ReadError> {
    let decoded = match options.encoding {
        Some(encoding) => decode_as(bytes, encoding),
        None => decode_or_guess(bytes),
    };
    let decoded = decoded.map_err(ReadError::Encoding)?;
    let mut doubts = Vec::from_iter(Doubt::of_encoding(&decoded));
    let Text { text, encoding, .. } = decoded;
    if let Some(at) = text.find('\0') {
        return Err(ReadError::Binary { line: line_at(text.as_bytes(), at) });
    }
    let mut start = Lines::new(&text);
    let declared = start.declared_delimiter();
    while start.line <= options.skip.unwrap_or(0) && !start.rest.is_empty() {
        start.skip_line();
    }
    let delimiter = match options.delimiter.or(declared) {
        Some(delimiter) => delimiter,
        None => detect_delimiter(&start, options, &mut doubts),
    };
    start.delimiter = char::from(delimiter);
    start.skips_spaces = true;
    let is_padded = options.columns.is_none() && start.has_padded_header(options);
    let trim = options.trim.or(is_padded.then_some(true));
    start.skips_spaces = trim == Some(true);
    let form = Form::Delimited { encoding, delimiter };
    let options = Options { trim, ..options.clone() };
    let mut table = rows::read(&mut start, form, &options, sink)?;
    doubts.append(&mut table.doubts);
    Ok(Table { doubts, ..table })
}
