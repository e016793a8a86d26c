//! Hyperscale on a real Kubernetes cluster.
//!
//! Tests that need a cluster are ignored, so that `cargo test` never touches one.
//! `.ci/kubernetes test` runs them on a cluster of its own. For another cluster, set `KUBECONFIG`,
//! name an image of this checkout in `HYPERSCALE_TEST_IMAGE`, and pass `--ignored`.
//! `HYPERSCALE_E2E=long` selects the long form.

#![expect(clippy::unwrap_used, clippy::panic, reason = "a test that cannot go on has failed")]

mod base_image;
mod chaos;
mod chart;
mod cluster;
mod dry_run;
mod image;
mod operator;
mod release;
mod run;
mod templates;
mod test_run;
mod test_run_fields;

/// The path of the program under test.
const HYPERSCALE: &str = env!("CARGO_BIN_EXE_hyperscale-e2e");
