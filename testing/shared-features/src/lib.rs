//! Makes `cargo run` and `cargo test` share one build. This crate has no code.
//!
//! Cargo compiles a dependency again, with everything that uses it, if a test turns on another of
//! its features. This crate is a default member of the workspace, and its manifest turns on those
//! features from the start. The program does not depend on it, so `cargo install` and the packages
//! do not get them.
//!
//! A test in `crates/cli/tests/repository/manifests.rs` names any feature that is missing here.
