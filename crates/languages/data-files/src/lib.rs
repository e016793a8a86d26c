//! Reads tables: CSV files and workbooks as spreadsheets, PowerShell, and pandas save them.
//!
//! [`read`] detects the format of a file, unless [`Options`] specify it, and skips decoration such
//! as titles and empty rows. It streams the rows to a [`Sink`], so memory does not grow with their
//! number, and returns a [`Table`] with the column names. A guess that may be wrong is reported as
//! a [`ReadWarning`]. A file that has no reasonable interpretation gives a [`ReadError`].
//!
//! The modules `delimited` and `workbook` turn bytes into records, which are lists of cells. The
//! rest is the same for both formats: `layout` finds the header among the first records, and `rows`
//! checks the records after it. The crate does no I/O, and knows nothing about plans or VUs.
//!
//! ```
//! use hyperscale_data_files::{Options, read};
//!
//! let mut rows = Vec::new();
//! let file = b"Test users;\r\n;\r\nuser;pw\r\nann;one\r\n";
//! let table = read(file, &Options::default(), &mut |row| {
//!     rows.push(row.join("/"));
//!     Ok(())
//! })?;
//! assert_eq!(table.columns, ["user", "pw"]);
//! assert_eq!(rows, ["ann/one"]);
//! # Ok::<(), hyperscale_data_files::ReadError>(())
//! ```
//!
//! [`parse_json_or_yaml`] reads a schema or an API description, and [`JoinedDocument`] adds the files
//! that such a description refers to.

mod delimited;
mod detected;
mod error;
mod file_type;
mod formulas;
mod json_lines;
mod layout;
mod record;
mod references;
mod rows;
mod suspicious_rows;
mod table;
mod workbook;
mod yaml;

pub use delimited::split_leniently;
pub use detected::{DetectedFormat, FileKind, ReadWarning};
pub use error::{ReadError, TooLarge};
pub use file_type::read;
pub use formulas::needs_formula_escape;
pub use json_lines::push_json_line;
pub use references::{JoinedDocument, ReadFile, UnresolvedReference};
pub use table::{Options, Sink, Table};
pub use yaml::{DocumentError, YamlError, parse_json_or_yaml, parse_yaml_documents};

#[cfg(test)]
mod tests;
