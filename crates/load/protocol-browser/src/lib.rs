//! Runs steps in a real browser, for the `browser` step and for `k6/browser`.
//!
//! Each core of the engine starts one *driver*: a Node.js process that controls Chromium with
//! Playwright. [`BROWSER`] sends it calls as lines of JSON, and turns its responses into outcomes
//! and metrics. Chromium connects through a local proxy, so that the test's network settings apply.
//!
//! A machine runs browsers only after [`set_up`] has installed the driver's packages and saved a
//! [`Setup`]. This crate knows nothing about scheduling or about the language of a test.

mod browser;

use hyperscale_protocol::Registered;

pub use crate::browser::setup::{Setup, SetupError, set_up};

/// The entry for the registry.
pub static BROWSER: Registered = Registered::of::<browser::Browser>();
