//! Starts a cluster for one test, and removes it afterwards.
//!
//! A [`Platform`] schedules and restarts processes; it knows nothing about load. The rest is common
//! to all platforms: the keys of a run, the rules for waiting ([`until_ready`], [`until_lost`]),
//! and the transport of a test's log from a worker to the terminal ([`transcript`]).
//!
//! A caller generates [`Keys`], creates a [`kubernetes::Kubernetes`] or an [`ssh::Ssh`], and
//! passes it to [`until_ready`] with a [`ClusterSpec`]. That function polls the platform, reports a
//! [`Wait`] for each group of nodes that is not running yet, and returns a client for the gate.

#![expect(clippy::missing_errors_doc, reason = "`Error` lists the causes")]

mod binary;
mod keys;
pub mod kubernetes;
mod progress;
pub mod ssh;
mod startup;
mod system;
pub mod transcript;
mod wait;

use std::time::Duration;

pub use binary::{Binaries, Binary};
use hyperscale_client::Api;
pub use keys::Keys;
pub use progress::{Upload, UploadProgress, UploadTotals};
pub use startup::{until_lost, until_ready};
pub use system::System;
pub use wait::{Cause, NodeKind, Wait};

/// Runs the nodes of one test: a manager and workers in each datacenter, and a gate in the process
/// of the first manager.
///
/// Even without [`Platform::remove`], the nodes are removed some time after this process ends.
#[expect(async_fn_in_trait, reason = "its callers run on one thread")]
pub trait Platform {
    /// Starts the nodes that can start, and returns why the others are not running. Called
    /// repeatedly.
    async fn advance(&mut self) -> Result<Vec<Wait>, Error>;

    /// A client for the gate, once it is reachable. A broken connection is restored.
    fn gate(&self) -> Option<Api>;

    /// The progress of copying the [`Binary`] to the nodes. It stays empty if none needs a copy.
    fn upload_progress(&self) -> UploadProgress;

    /// Runs a `hyperscale` command in a worker's environment, and returns its exit code and output.
    async fn execute(
        &self,
        datacenter: &str,
        command: &str,
        input: Vec<u8>,
    ) -> Result<(i32, String), Error>;

    /// Reads the remaining output of the workers, and removes them.
    async fn remove_workers(&mut self) -> Result<(), Error>;

    /// Removes everything, and waits until it is gone.
    async fn remove(&mut self) -> Result<(), Error>;
}

/// The nodes that a test requests.
#[derive(Debug, Clone)]
pub struct ClusterSpec {
    /// The datacenters. The gate is in the first.
    pub datacenters: Vec<DatacenterSpec>,
    /// Maximum time to wait for the nodes.
    pub timeout: Duration,
    /// The port that the user's network must allow between nodes, unless their links are tunneled.
    pub link_port: Option<u16>,
}

impl ClusterSpec {
    /// The names of the datacenters, in their order.
    pub fn datacenter_names(&self) -> Vec<String> {
        self.datacenters.iter().map(|datacenter| datacenter.name.clone()).collect()
    }
}

/// The workers that a test requests in one datacenter.
#[derive(Debug, Clone)]
pub struct DatacenterSpec {
    /// Name of the datacenter.
    pub name: String,
    /// Number of workers.
    pub workers: u32,
    /// Minimum number of workers with which the test still starts.
    pub min_workers: u32,
}

/// A failure to provision a cluster.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A flag or a file is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The platform is unreachable, or has rejected a request.
    #[error("{0}")]
    Platform(String),
    /// Nodes did not start, for these reasons.
    #[error("{0}")]
    Missing(String),
    /// Generating the keys has failed.
    #[error("cannot generate the keys for this run: {0}")]
    Keys(String),
}
