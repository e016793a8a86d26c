//! Reads the bodies of responses, for test files and scripts alike.

pub mod html;
pub mod json;
