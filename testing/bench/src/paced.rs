//! The cost of one script at an arrival rate, with think time, and at full speed, compared with k6.
//! A URL at the same rate is compared with a loop in C, which is the limit for any tool.
//!
//! The cost is the CPU time of the whole process, divided by the requests that nginx received. A
//! tool therefore gets no credit for iterations that it drops.

use std::process::Command;

use anyhow::Context as _;

use crate::duel::{Side, duel, print_rounds};
use crate::process::{Core, hyperscale, is_installed, run};
use crate::stack::loop_of;
use crate::{Effort, nginx, reading, shb};

const SCRIPT: &str = "
import http from 'k6/http';
import { check, sleep } from 'k6';

const duration = __ENV.DURATION;
const loads = {
  rate: { executor: 'constant-arrival-rate', rate: 2000, preAllocatedVUs: 100, duration },
  think: { executor: 'constant-vus', vus: 1000, duration },
  saturated: { executor: 'constant-vus', vus: 50, duration },
};
export const options = { scenarios: { main: loads[__ENV.LOAD] }, thresholds: { checks: ['rate==1'] } };

const url = __ENV.TARGET;
const thinks = __ENV.LOAD === 'think';
export default function () {
  check(http.get(url), { ok: (response) => response.status === 200 });
  if (thinks) sleep(2 * Math.random());
}";

/// The script's loads, with their durations in seconds. Paced loads run longer, so that the start
/// of the process does not dominate their CPU time.
const LOADS: [(&str, u32); 3] =
    [("rate", PACED_SECONDS), ("think", PACED_SECONDS), ("saturated", 5)];
const PACED_SECONDS: u32 = 15;
/// Requests per second of the URL, which is also the rate in the script.
const RATE: u32 = 2_000;
/// The default of shb.
const SHB_CONNECTIONS: u32 = 50;

/// One tool's results, with an entry for each round.
#[derive(Debug, Default)]
struct Costs {
    cpu_us: Vec<f64>,
    requests: Vec<f64>,
}

impl Costs {
    fn measure_round(
        &mut self,
        command: &mut Command,
        url: &str,
        core: Core,
    ) -> anyhow::Result<()> {
        let before = nginx::request_count(url)?;
        let (_, used) = run(command, core)?;
        // The second query counts itself.
        let requests = f64::from(nginx::request_count(url)? - before - 1);
        anyhow::ensure!(requests > 0.0, "nginx received no requests from {command:?}");

        self.cpu_us.push(used.total().as_secs_f64() * 1e6 / requests);
        self.requests.push(requests);
        Ok(())
    }

    /// Returns the median CPU time, or `None` if the tool did not run.
    fn print_medians(&self, name: &str) -> Option<f64> {
        print_rounds(&format!("{name}.sent"), "requests", &self.requests);
        print_rounds(&format!("{name}.cpu"), "us", &self.cpu_us)
    }
}

pub(crate) fn paced(effort: Effort) -> anyhow::Result<()> {
    compare_with_k6("paced", effort, Core::Last)
}

/// Both tools choose their own number of threads, and share the machine with nginx.
pub(crate) fn on_all_cores(effort: Effort) -> anyhow::Result<()> {
    compare_with_k6("paced_cores", effort, Core::Any)
}

/// `hyperscale run URL --rps`, beside a client that makes only the system calls, and beside shb.
pub(crate) fn floor(effort: Effort) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for the loop")?;
    let Some((_nginx, url)) = reading::serve(directory.path())? else { return Ok(()) };
    let port = url.trim_end_matches('/').rsplit(':').next().context("the port of nginx")?;
    let seconds = effort.choose(1, PACED_SECONDS);
    let requests = RATE * seconds;

    let constants = format!("enum {{ PORT = {port}, RATE = {RATE}, REQUESTS = {requests} }};\n");
    let source = constants + include_str!("paced_floor.c");
    let theirs = loop_of(directory.path(), "c", &source, requests)?;

    let ours = || -> anyhow::Result<Side> {
        let mut command = hyperscale()?;
        command.args(["run", &url, "--quiet", "--cores=1"]);
        command.args([format!("--rps={RATE}"), format!("--duration={seconds}s")]);
        if effort != Effort::Quick {
            // Dropped requests must not make the others look cheap.
            command.env("HYPERSCALE_MAX_MISSING", "1%");
        }
        Ok(Side { command, count: Some(requests) })
    };
    duel("paced_floor", effort, ours()?, theirs)?;

    if shb::path().is_some() {
        let command = shb::at_rate(&url, RATE, SHB_CONNECTIONS, seconds)?;
        duel("paced_url", effort, ours()?, Side { command, count: Some(requests) })?;
    }
    Ok(())
}

fn compare_with_k6(name: &str, effort: Effort, core: Core) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for the script")?;
    let Some((_nginx, url)) = reading::serve(directory.path())? else { return Ok(()) };
    let script = directory.path().join("paced.js");
    std::fs::write(&script, SCRIPT).context("writing the script")?;

    for (load, seconds) in LOADS {
        let variables = [
            format!("--env=TARGET={url}"),
            format!("--env=LOAD={load}"),
            format!("--env=DURATION={}s", effort.choose(1, seconds)),
        ];
        let mut our_command = hyperscale()?;
        our_command.args(["run", "--quiet"]).args(&variables).arg(&script);
        if core != Core::Any {
            our_command.arg("--cores=1");
        }
        let mut k6_command = Command::new("k6");
        k6_command.args(["run", "--quiet", "--no-usage-report"]).args(&variables).arg(&script);

        let mut ours = Costs::default();
        let mut theirs = Costs::default();
        for _ in 0..effort.rounds() {
            ours.measure_round(&mut our_command, &url, core)?;
            if is_installed("k6") {
                theirs.measure_round(&mut k6_command, &url, core)?;
            }
        }

        print_comparison(&format!("{name}_{load}"), &ours, &theirs);
    }
    Ok(())
}

fn print_comparison(name: &str, ours: &Costs, theirs: &Costs) {
    let our_median = ours.print_medians(&format!("{name}.hyperscale"));
    let their_median = theirs.print_medians(&format!("{name}.k6"));
    let Some((our_median, their_median)) = our_median.zip(their_median) else {
        println!("# k6 is not installed");
        return;
    };

    let rounds = ours.cpu_us.iter().zip(&theirs.cpu_us);
    let ratios: Vec<f64> = rounds.map(|(ours, theirs)| theirs / ours).collect();
    print_rounds(&format!("{name}.round_ratios"), "times", &ratios);
    println!("ratio {name}.cpu_k6 {:.2}", their_median / our_median);
}
