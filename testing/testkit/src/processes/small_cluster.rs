//! A gate with its manager, and workers of one core, whose lease is short enough for many faults a
//! minute. Each job runs on all of them.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::{Control, Ended, Link, Process, WITHIN, World, free_addresses, now, read_json, until};

pub const LEASE: Duration = Duration::from_secs(3);
const SETTINGS: [&str; 12] = [
    "--sizing",
    "all",
    "--execution-lease",
    "3s",
    "--renewal",
    "250ms",
    "--leader-lease",
    "750ms",
    "--election",
    "750ms",
    "--window",
    "250ms",
];

pub struct SmallCluster<'a> {
    world: &'a World,
    pub control: Control,
    /// Named `w0`, `w1`, and so on.
    pub workers: Vec<Process>,
}

impl<'a> SmallCluster<'a> {
    pub fn start(world: &'a World, workers: usize) -> Self {
        // These ports are still free when the leader comes back.
        let addresses = free_addresses(2);
        let control = world.control_with(&addresses[0], &addresses[1], &SETTINGS);
        let mut cluster = Self { world, control, workers: Vec::new() };
        (0..workers).for_each(|_| cluster.add_worker());
        cluster.control.until_free(workers);
        cluster
    }

    pub fn add_worker(&mut self) {
        self.add_worker_joining(&self.control.nodes.clone());
    }

    /// Adds a worker whose link the test can break.
    pub fn add_linked_worker(&mut self) -> Link {
        let link = Link::to(&self.control.nodes);
        self.add_worker_joining(&link.address());
        link
    }

    fn add_worker_joining(&mut self, address: &str) {
        let name = format!("w{}", self.workers.len());
        let words = [&["--cores", "1", "--name", &name, "--drain", "20s"][..], &SETTINGS].concat();
        self.workers.push(self.world.worker_joining(address, &words));
    }

    #[track_caller]
    pub fn submit(&self, test: &Path) -> String {
        self.world.submit(&self.control, test)
    }

    /// Kills the leader, and starts it again after a time.
    pub fn lose_leader(&mut self, outage: Duration) {
        self.control.process.kill();
        pass(outage);
        self.control = self.world.control_with(&self.control.nodes, &self.control.api, &SETTINGS);
    }

    /// Watches a job to its end. Its JUnit report is in `junit.xml`.
    #[track_caller]
    pub fn watch(&self, job: &str) -> (Ended, Value) {
        let outs = ["--out", "json=summary.json", "--out", "junit=junit.xml"];
        let ended = self.world.run(["watch", job, "--gate", &self.control.api].iter().chain(&outs));
        assert!(self.world.path("summary.json").exists(), "{ended}");
        (ended, read_json(&self.world.path("summary.json")))
    }
}

/// Waits for the duration of a fault.
pub fn pass(time: Duration) {
    let since = now();
    until("the end of a fault", time + WITHIN, || (since.elapsed() >= time).then_some(()));
}
