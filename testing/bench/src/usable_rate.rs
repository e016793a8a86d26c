//! The highest arrival rate at which one core delivers its load, and its latencies can be trusted.
//!
//! A trial passes if nginx receives 99.9% of the planned requests, and the tool reports a p99 of at
//! most 1 ms. That includes the time of nginx itself, so the rates err on the low side.

use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use crate::duel::print_rounds;
use crate::process::{Core, hyperscale, is_installed, run};
use crate::{Effort, nginx, reading, shb};

const DELIVERED_MIN: f64 = 0.999;
const P99_MAX_MS: f64 = 1.0;
/// The search stays between these rates. Six trials leave a step of a tenth between two rates.
const RATE_MIN: u32 = 100;
const RATE_MAX: u32 = 100_000;
const TRIALS: u32 = 6;
/// With a VU for this many requests per second, a tool can pause for 20 ms before it loses load.
const RATE_PER_VU: u32 = 50;

const SCRIPT: &str = r"
import http from 'k6/http';
import { check } from 'k6';

const load = { rate: Number(__ENV.RATE), preAllocatedVUs: Number(__ENV.VUS), duration: __ENV.DURATION };
export const options = {
  scenarios: { main: { executor: 'constant-arrival-rate', ...load } },
  summaryTrendStats: ['p(99)'],
};

const url = __ENV.TARGET;
export default function () {
  check(http.get(url), { ok: (response) => response.status === 200 });
}

export function handleSummary(data) {
  return { stdout: `p99 ${data.metrics.http_req_duration.values['p(99)']}
` };
}";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tool {
    Hyperscale,
    K6,
    Shb,
}

struct Trials<'a> {
    url: &'a str,
    script: &'a Path,
    seconds: u32,
}

pub(crate) fn usable_rate(effort: Effort) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for the script")?;
    let Some((_nginx, url)) = reading::serve(directory.path())? else { return Ok(()) };
    let script = directory.path().join("usable.js");
    std::fs::write(&script, SCRIPT).context("writing the script")?;
    let trials = Trials { url: &url, script: &script, seconds: effort.choose(1, 4) };

    let mut results = vec![(Tool::Hyperscale, Vec::new())];
    results.extend(is_installed("k6").then_some((Tool::K6, Vec::new())));
    results.extend(shb::path().map(|_| (Tool::Shb, Vec::new())));
    for _ in 0..effort.rounds() {
        for (tool, rates) in &mut results {
            rates.push(trials.search(*tool, effort.choose(1, TRIALS))?.into());
        }
    }

    for (tool, rates) in results {
        print_rounds(&format!("usable_rate.{tool:?}").to_lowercase(), "requests/s", &rates);
    }
    Ok(())
}

impl Trials<'_> {
    /// Returns the highest rate that has passed, or 0.
    fn search(&self, tool: Tool, trials: u32) -> anyhow::Result<u32> {
        let mut passed = None;
        let mut failed = RATE_MAX;
        for _ in 0..trials {
            let product = u64::from(passed.unwrap_or(RATE_MIN)) * u64::from(failed);
            let rate = u32::try_from(product.isqrt())?;

            // One pause of the machine can fail a trial at any rate.
            if self.passes(tool, rate)? || self.passes(tool, rate)? {
                passed = Some(rate);
            } else {
                failed = rate;
            }
        }
        Ok(passed.unwrap_or(0))
    }

    fn passes(&self, tool: Tool, rate: u32) -> anyhow::Result<bool> {
        let before = nginx::request_count(self.url)?;
        let (output, _) = run(&mut self.command(tool, rate)?, Core::Last)?;
        // The second query counts itself.
        let received = nginx::request_count(self.url)? - before - 1;

        let p99_ms = if tool == Tool::Shb {
            shb::Report::parse(&output)?.percentiles_ms[2]
        } else {
            let p99 = output.lines().find_map(|line| line.strip_prefix("p99 "));
            p99.with_context(|| format!("no p99 in the output: {output}"))?.parse()?
        };
        let delivered = f64::from(received) / f64::from(rate * self.seconds);
        Ok(delivered >= DELIVERED_MIN && p99_ms <= P99_MAX_MS)
    }

    fn command(&self, tool: Tool, rate: u32) -> anyhow::Result<Command> {
        let vus = (rate / RATE_PER_VU).clamp(20, 2_000);
        let (mut command, flag) = match tool {
            Tool::Hyperscale => (hyperscale()?, "--cores=1"),
            Tool::K6 => (Command::new("k6"), "--no-usage-report"),
            Tool::Shb => return shb::at_rate(self.url, rate, vus, self.seconds),
        };

        command.args(["run", "--quiet", flag]).arg(self.script).args([
            format!("--env=TARGET={}", self.url),
            format!("--env=RATE={rate}"),
            format!("--env=VUS={vus}"),
            format!("--env=DURATION={}s", self.seconds),
        ]);
        Ok(command)
    }
}
