//! Reads CSV as in RFC 4180, but with any delimiter and line ending.

mod detection;
mod splitter;

use hyperscale_charset::{Text, decode_as, decode_or_guess, line_at};

use self::detection::{detect_delimiter, has_padded_header};
use self::splitter::Splitter;
pub use self::splitter::split_leniently;
use crate::{FileKind, Options, ReadError, ReadWarning, Sink, Table, rows};

/// Decodes a text file, detects what `options` leave open, and passes its rows to `sink`.
pub(crate) fn read(bytes: &[u8], options: &Options, sink: Sink<'_>) -> Result<Table, ReadError> {
    let decoded = decode(bytes, options)?;
    let mut warnings = Vec::from_iter(ReadWarning::of_encoding(&decoded));

    let mut splitter = Splitter::new(&decoded.text);
    // Excel's files can declare their delimiter in a first line such as `sep=;`.
    let declared = splitter.take_declared_delimiter();
    // `skip` counts from the start of the file, so it includes a line with `sep=`.
    splitter.skip_through_line(options.skip.unwrap_or(0));
    let delimiter = match options.delimiter.or(declared) {
        Some(delimiter) => delimiter,
        None => detect_delimiter(&splitter, options, &mut warnings),
    };
    splitter.delimiter = char::from(delimiter);

    // A header such as `user, password` shows that the spaces in this file are only padding.
    let mut options = options.clone();
    if options.trim.is_none() && options.columns.is_none() && has_padded_header(&splitter, &options)
    {
        options.trim = Some(true);
    }
    // This only allows spaces before an opening quote. `rows::read` trims the values.
    splitter.skips_spaces = options.trim == Some(true);

    let kind = FileKind::Delimited { encoding: decoded.encoding, delimiter };
    // This also detects the title rows and the header. The table has only the columns, the format,
    // and warnings, because the rows go to `sink`.
    let mut table = rows::read(&mut splitter, kind, &options, sink)?;
    warnings.append(&mut table.warnings);
    table.warnings = warnings;
    Ok(table)
}

/// Converts a file to UTF-8, and rejects binary files.
fn decode<'a>(bytes: &'a [u8], options: &Options) -> Result<Text<'a>, ReadError> {
    let decoded = match options.encoding {
        Some(encoding) => decode_as(bytes, encoding),
        None => decode_or_guess(bytes),
    };
    let decoded = decoded.map_err(ReadError::Encoding)?;

    if let Some(offset) = decoded.text.find('\0') {
        return Err(ReadError::Binary { line: line_at(decoded.text.as_bytes(), offset) });
    }
    Ok(decoded)
}
