//! Checks of the repository itself: its documentation, wording, layers, and manifests.

#![expect(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod checkout;
mod docs;
mod language;
mod layers;
mod manifests;
mod scenarios;
mod tree;
