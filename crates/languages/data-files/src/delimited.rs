//! Reads CSV as in RFC 4180, but with any delimiter and line ending.

mod detection;
mod splitter;

use hyperscale_charset::{Encoding, decode_as};

use self::detection::{detect_delimiter, has_padded_header};
use self::splitter::Splitter;
pub use self::splitter::split_leniently;
use crate::{FileKind, Options, ReadError, Sink, Table, rows};

/// The `copy` command of Windows appends Ctrl-Z to the files that it joins.
const END_OF_FILE: char = '\u{1a}';

/// Decodes a text file, detects what `options` leave open, and passes its rows to `sink`.
pub(crate) fn read(bytes: &[u8], options: &Options, sink: Sink<'_>) -> Result<Table, ReadError> {
    let decoded = decode_as(bytes, options.encoding.unwrap_or(Encoding::UTF_8))?;
    let mut warnings = Vec::new();

    let mut splitter = Splitter::new(decoded.text.trim_end_matches(END_OF_FILE));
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
