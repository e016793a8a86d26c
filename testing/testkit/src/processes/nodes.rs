//! Running targets and gates, and queries to them.

use std::ffi::OsStr;
use std::time::Duration;

use serde_json::Value;

use crate::{Process, WITHIN, http, now, try_http, until};

/// The built-in target, which counts requests.
pub struct Target {
    pub(super) _process: Process,
    pub address: String,
}

/// A snapshot of a target's counters.
#[derive(Debug, Clone)]
pub struct TargetCounters {
    pub requests: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// Requests of protocols other than HTTP.
    pub messages: u64,
    pub per_second: Vec<u64>,
}

impl Target {
    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    #[track_caller]
    pub fn counted(&self) -> TargetCounters {
        let (status, stats) = http(&self.address, "GET", "/_target/stats", &[], "");
        assert_eq!(status, 200, "{stats}");
        let stats: Value = serde_json::from_str(&stats).unwrap();
        let number = |name: &str| stats[name].as_u64().unwrap();
        TargetCounters {
            requests: number("requests"),
            bytes_in: number("bytes_in"),
            bytes_out: number("bytes_out"),
            messages: number("messages"),
            per_second: (stats["per_second"].as_array().unwrap().iter())
                .map(|count| count.as_u64().unwrap())
                .collect(),
        }
    }

    #[track_caller]
    pub fn counts_within(&self, length: Duration) -> u64 {
        let (before, since) = (self.counted().requests, now());
        until("the end of a stretch of time", WITHIN, || (since.elapsed() >= length).then_some(()));
        self.counted().requests - before
    }

    pub fn until_counted(&self, requests: u64) {
        until(&format!("{requests} requests at the target"), WITHIN, || {
            (self.counted().requests >= requests).then_some(())
        });
    }
}

/// A process that runs a gate and a manager.
pub struct Control {
    pub process: Process,
    pub nodes: String,
    pub api: String,
}

impl Control {
    pub fn gate(&self) -> &OsStr {
        OsStr::new(&self.api)
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        let (status, body) = http(&self.api, "GET", &format!("/api/v1{path}"), &[], "");
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    /// Waits until at least `cores` cores are free.
    #[track_caller]
    pub fn until_free(&self, cores: usize) {
        until(&format!("{cores} free cores"), WITHIN, || {
            let (status, body) = try_http(&self.api, "GET", "/api/v1/datacenters", &[], "").ok()?;
            let views: Value = serde_json::from_str(&body).ok().filter(|_| status == 200)?;
            let free: u64 = (views.as_array()?.iter())
                .filter(|view| view["is_fresh"] == true)
                .filter_map(|view| view["free_cores"].as_u64())
                .sum();
            (free >= cores as u64).then_some(())
        });
    }

    #[track_caller]
    pub fn until_ended(&self, job: &str) -> Value {
        until(&format!("the end of {job}"), 2 * WITHIN, || {
            let view = self.get(&format!("/jobs/{job}"));
            (view["state"]["state"] == "ended").then_some(view)
        })
    }
}
