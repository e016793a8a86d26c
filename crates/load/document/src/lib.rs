//! Parses the HTML and JSON bodies of responses, for both test files and scripts.
//!
//! - [`html::parse()`] builds an [`html::Tree`], in which an [`html::Selector`] finds elements.
//!   [`html::parse_until`] stops as soon as the start of the page has what a caller needs.
//! - [`json::JsonIndex`] validates a text, and [`json::Json`] navigates it without copying.
//!
//! This code can run for every response, so each format has a fast parser for ordinary input, which
//! falls back to a complete parser for the rest. Differential tests check that both agree.
//!
//! The crate takes decoded text, and knows nothing about HTTP, plans, or clocks. Callers limit the
//! work on HTML through a `may_continue` callback.

pub mod html;
pub mod json;
