//! Steps in a real browser, which a Node.js process drives.

mod browser;

use hyperscale_protocol::Registered;

/// The entry for the registry.
pub static BROWSER: Registered = Registered::of::<browser::Browser>();
pub use crate::browser::setup::{Setup, set_up};
