//! Recognizes credentials.

mod names;

pub use names::{is_secret, words};
