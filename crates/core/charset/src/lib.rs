//! Decodes the text files that users write, and escapes text for other formats.
//!
//! [`read`] loads a file, and [`decode()`] turns bytes into a [`Text`] with its [`Encoding`]. A file
//! is UTF-8 unless its byte order mark, or the caller of [`decode_as`], names another encoding. A
//! [`DecodeError`] names the first invalid line.
//!
//! [`cookie`] has the rules for cookies that scripts and cookie jars share. [`markup`] escapes text
//! for HTML and XML, and [`dotenv`] parses `.env` files.
//!
//! The reader is not for Hyperscale's own files, nor for files that are sent verbatim.
//!
//! ```
//! let saved = b"\xff\xfea\0\r\0\n\0";
//! assert_eq!(hyperscale_charset::decode(saved)?.with_line_feeds(), "a\n");
//! # Ok::<(), hyperscale_charset::DecodeError>(())
//! ```

pub mod cookie;
mod decode;
pub mod dotenv;
mod file;
pub mod markup;

pub use decode::{DecodeError, Encoding, Text, decode, decode_as, decode_lossy, line_at};
pub use file::{read, read_from};
