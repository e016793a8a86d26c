//! Runs [shb](https://github.com/hatoo/shb), a fast generator of plain HTTP load. No distribution
//! has a package of it, so the variable `SHB` names its program.

use std::ffi::OsString;
use std::process::Command;

use anyhow::Context as _;
use serde_json::Value;

/// The program, if there is one.
pub(crate) fn path() -> Option<OsString> {
    let path = std::env::var_os("SHB");
    if path.is_none() {
        println!("# SHB is not set");
    }
    path
}

/// A command that sends an arrival rate from one thread, and prints a [`Report`].
pub(crate) fn at_rate(
    url: &str,
    rate: u32,
    connections: u32,
    seconds: u32,
) -> anyhow::Result<Command> {
    let mut command = Command::new(path().context("the program of shb")?);
    command.args([url, "--threads=1", "--json", "--drain"]).args([
        format!("--rate={rate}"),
        format!("--connections={connections}"),
        format!("--duration={seconds}s"),
    ]);
    Ok(command)
}

#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) requests: u32,
    /// The p50, p95, and p99 of the latency.
    pub(crate) percentiles_ms: [f64; 3],
}

impl Report {
    pub(crate) fn parse(output: &str) -> anyhow::Result<Self> {
        let report: Value = serde_json::from_str(output).context("the report of shb")?;
        let requests = report["requests"]["ok"].as_u64().context("the requests of shb")?;
        let milliseconds = |name: &str| {
            let seconds = report["latencySeconds"]["percentiles"][name].as_f64();
            seconds.map(|seconds| seconds * 1e3).context("the latencies of shb")
        };

        Ok(Self {
            requests: requests.try_into()?,
            percentiles_ms: [milliseconds("p50")?, milliseconds("p95")?, milliseconds("p99")?],
        })
    }
}
