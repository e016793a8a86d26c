//! Reasons to refuse a file. In a workbook, a line is a row of the sheet.

use hyperscale_charset::{DecodeError, Encoding};

/// The rows exceed the size limit of the [`Sink`](crate::Sink).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("its rows have more than {} MiB as UTF-8 text; use fewer rows or columns", .bytes_max >> 20)]
pub struct TooLarge {
    /// The limit.
    pub bytes_max: usize,
}

/// A file that cannot be read as a table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum ReadError {
    #[error(
        "line {line} is not valid {encoding}; save the file from Excel as \"CSV UTF-8\", or set \
         `encoding` to its code page, such as `encoding: windows-1252` for Western European text"
    )]
    Encoding { line: usize, encoding: Encoding },
    #[error(transparent)]
    NotText(DecodeError),
    #[error("it is {0}; save it as `.xlsx` without a password, or as CSV")]
    OtherFormat(&'static str),
    #[error(
        "line {line} has a quote that is never closed; to keep a quote in a value, double it and \
         put the value in quotes, as in \"\"\"a\""
    )]
    OpenQuote { line: usize },
    #[error(
        "the value in quotes that starts in line {line} is followed by other text in line {end}; to \
         keep a quote in a value, double it and put the value in quotes, as in \"\"\"a\""
    )]
    AfterQuote { line: usize, end: usize },
    #[error(
        "line {line} has {found} {}, expected {expected}; {}",
        if *.found == 1 { "field" } else { "fields" },
        if .found > .expected {
            "put values that contain the delimiter in quotes, or set `delimiter` or `skip`"
        } else {
            "complete or remove the line, or set `delimiter` or `skip`"
        }
    )]
    Width { line: usize, found: usize, expected: usize },
    #[error(
        "line {line} has a value in column {column}, which has no name; name the column, or set \
         `skip` to the number of lines before the header row"
    )]
    Unnamed { line: usize, column: usize },
    #[error(
        "columns {first} and {second} in line {line} are both named `{name}`; rename one, or set \
         `columns` if the file has no header row"
    )]
    Duplicate { line: usize, name: String, first: usize, second: usize },
    #[error("line {line} has more than {max} fields")]
    TooWide { line: usize, max: usize },
    #[error("`columns` has an empty or duplicate name: `{0}`")]
    GivenName(String),
    #[error(
        "line {line} is a header row with the names of `columns` in another order; remove `columns`"
    )]
    OtherOrder { line: usize },
    #[error("`sheet` requires a workbook, but the file is text")]
    NoWorkbook,
    #[error("it is not a valid `.xlsx` workbook ({0}); save it as `.xlsx` or CSV")]
    Workbook(String),
    #[error("the workbook has more than {0} MiB when it is unpacked; save the sheet as CSV")]
    Unpacked(u64),
    #[error("the workbook has no sheet `{name}`; it has `{}`", .known.join("`, `"))]
    NoSheet { name: String, known: Vec<String> },
    #[error("cell {cell} contains the error {error}; correct or clear it")]
    CellError { cell: String, error: String },
    #[error(
        "cell {cell} contains a number with more than 15 digits, which spreadsheets round; format \
         the column as text and enter the values again"
    )]
    Rounded { cell: String },
    #[error("cell {cell} has a formula without a result; save the file with a spreadsheet program")]
    Formula { cell: String },
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
}

impl From<DecodeError> for ReadError {
    fn from(error: DecodeError) -> Self {
        match error {
            DecodeError::Invalid { line, encoding } => Self::Encoding { line, encoding },
            DecodeError::ContradictsMark { .. } | DecodeError::ZeroByte { .. } => {
                Self::NotText(error)
            }
        }
    }
}
