//! Reads tables: CSV files and workbooks as spreadsheets, PowerShell, and pandas save them.
//!
//! A file gives the rows that its clean form would give. A guess that can be wrong is reported as a
//! [`Doubt`]; a file without a reasonable reading is an error with its line. Rows are streamed, so
//! memory does not grow with them.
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

mod delimited;
mod detected;
mod error;
mod file_type;
mod layout;
mod record;
mod rows;
mod suspicious_rows;
mod table;
mod workbook;

pub use delimited::split_leniently;
pub use detected::{DetectedFormat, Doubt, Form};
pub use error::{ReadError, TooLarge};
pub use file_type::read;
pub use table::{Options, Sink, Table};

#[cfg(test)]
mod tests;
