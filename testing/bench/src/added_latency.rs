//! How much latency a load generator adds to that of its target, compared with k6, shb, and
//! Locust: on an idle core, with a script that computes, and beside other processes.
//!
//! The target, `delay_server.py`, holds each request for 5 ms and measures the true time. It marks
//! the requests after the warm-up with status 200, so both sides describe the same requests. The
//! added latency is the tool's percentile minus the target's, and includes one loopback write.
//!
//! Each tool has one core, and reports its own time for a request on an open connection. That time
//! excludes any delay before the request starts, so compare the delivered load too.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Context as _;

use crate::Effort;
use crate::duel::print_rounds;
use crate::process::{Core, Running, hyperscale, is_installed, run, spawn};
use crate::shb;

const WARM_UP_SECONDS: u32 = 2;
const PERCENTILES: [&str; 3] = ["p50", "p95", "p99"];
/// Requests per second for each VU. A tool can thus fall 100 ms behind before it loses load.
const RATE_PER_VU: u32 = 10;

const SCRIPT: &str = r"
import http from 'k6/http';

const measured = 'http_req_duration{status:200}';
const load = { rate: Number(__ENV.RATE), preAllocatedVUs: Number(__ENV.VUS), duration: __ENV.DURATION };
export const options = {
  scenarios: { main: { executor: 'constant-arrival-rate', ...load } },
  thresholds: { [measured]: ['max>0'] },
  summaryTrendStats: ['count', 'p(50)', 'p(95)', 'p(99)'],
};

const url = __ENV.TARGET;
// Every fifth iteration computes for long enough to keep this fraction of the core busy.
const workMs = (Number(__ENV.BUSY) * 5 * 1000) / load.rate;
export default function () {
  http.get(url);
  if (workMs > 0 && Math.random() < 0.2) {
    const until = Date.now() + workMs;
    while (Date.now() < until);
  }
}

export function handleSummary(data) {
  const values = data.metrics[measured].values;
  return { stdout: `latencies ${values.count} ${values['p(50)']} ${values['p(95)']} ${values['p(99)']}\n` };
}";

/// Locust has no arrival rate, so its users take evenly spaced turns. Its statistics round to
/// milliseconds, so the file collects the exact times that go into them.
const LOCUSTFILE: &str = r#"
import itertools, os, time, locust

RATE = int(os.environ["BENCH_RATE"])
PERIOD = int(os.environ["BENCH_VUS"]) / RATE
turns = itertools.count()
latencies: list[float] = []

class Visitor(getattr(locust, os.environ["BENCH_CLASS"])):
    def on_start(self) -> None:
        self.offset = next(turns) / RATE
        self.wait()

    def wait_time(self) -> float:
        return (self.offset - time.monotonic()) % PERIOD

    @locust.task
    def read(self) -> None:
        self.client.get("/")

@locust.events.request.add_listener
def record(response_time: float, response: object, **_: object) -> None:
    if response.status_code == 200:
        latencies.append(response_time)

@locust.events.test_stop.add_listener
def report(**_: object) -> None:
    latencies.sort()
    percentiles = [latencies[(len(latencies) - 1) * percent // 100] for percent in (50, 95, 99)]
    print("latencies", len(latencies), *percentiles)
"#;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tool {
    HyperscaleScript,
    K6,
    Shb,
    HyperscaleLocustfile,
    /// The locustfile with `FastHttpUser`.
    HyperscaleFastLocustfile,
    Locust,
    /// Locust with `FastHttpUser`.
    FastLocust,
}

/// What else runs on the tool's core.
#[derive(Debug, Clone, Copy)]
enum Company {
    None,
    /// The script computes for this percentage of the time.
    BusyScript(u32),
    TwoBusyLoops,
}

#[derive(Debug, Clone, Copy)]
struct Load {
    rate: u32,
    company: Company,
    measured_seconds: u32,
}

#[derive(Debug)]
struct Latencies {
    count: u32,
    percentiles_ms: [f64; 3],
}

#[derive(Debug)]
struct Round {
    reported: Latencies,
    actual: Latencies,
}

pub(crate) fn added_latency(effort: Effort) -> anyhow::Result<()> {
    let mut scripts = vec![Tool::HyperscaleScript];
    if is_installed("k6") {
        scripts.push(Tool::K6);
    } else {
        println!("# k6 is not installed");
    }
    let with_shb: Vec<Tool> =
        scripts.iter().copied().chain(shb::path().map(|_| Tool::Shb)).collect();

    compare_tools(&with_shb, &[200, 2_000, 5_000], Company::None, effort)?;
    compare_tools(&scripts, &[200], Company::BusyScript(50), effort)?;
    compare_tools(&scripts, &[200], Company::BusyScript(80), effort)?;
    compare_tools(&with_shb, &[200], Company::TwoBusyLoops, effort)?;

    if is_installed("locust") {
        let tools = [
            Tool::HyperscaleLocustfile,
            Tool::HyperscaleFastLocustfile,
            Tool::Locust,
            Tool::FastLocust,
        ];
        compare_tools(&tools, &[200, 2_000], Company::None, effort)?;
    } else {
        println!("# locust is not installed");
    }
    Ok(())
}

fn compare_tools(
    tools: &[Tool],
    rates: &[u32],
    company: Company,
    effort: Effort,
) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for tests")?;
    let path = directory.path();
    std::fs::write(path.join("script.js"), SCRIPT).context("writing the script")?;
    std::fs::write(path.join("locustfile.py"), LOCUSTFILE).context("writing the locustfile")?;

    let rates = if effort == Effort::Quick { &rates[..1] } else { rates };
    for &rate in rates {
        let load = Load { rate, company, measured_seconds: effort.choose(1, 5) };
        let mut results: Vec<_> = tools.iter().map(|&tool| (tool, Vec::new())).collect();
        for _ in 0..effort.rounds() {
            for (tool, rounds) in &mut results {
                rounds.push(measure_round(*tool, load, path).context(tool.name())?);
            }
        }

        for (tool, rounds) in results {
            print_results(tool, load, &rounds);
        }
    }
    Ok(())
}

fn measure_round(tool: Tool, load: Load, directory: &Path) -> anyhow::Result<Round> {
    let mut command = Command::new("python3");
    command.args(["-c", include_str!("delay_server.py")]);
    if tool == Tool::Shb {
        // It has no percentiles for a single status, so all of its requests are measured.
        command.args(["0", "inf"]);
    } else {
        command.arg(WARM_UP_SECONDS.to_string()).arg(load.measured_seconds.to_string());
    }
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut server = Running(spawn(&mut command, Core::First)?);
    let mut lines = BufReader::new(server.0.stdout.take().context("the target's output")?).lines();
    let url = lines.next().context("the target did not start")??;

    let neighbors = load.company.start_processes()?;
    let (output, _) = run(tool.command(load, &url)?.current_dir(directory), Core::Last)?;
    drop(neighbors);
    let reported = if tool == Tool::Shb {
        let report = shb::Report::parse(&output)?;
        Latencies { count: report.requests, percentiles_ms: report.percentiles_ms }
    } else {
        Latencies::parse(&output)?
    };

    // The target reports when its input closes.
    drop(server.0.stdin.take());
    let actual = Latencies::parse(&lines.next().context("the target measured nothing")??)?;
    anyhow::ensure!(
        reported.count == actual.count,
        "the tool reported {} requests, but the target measured {}",
        reported.count,
        actual.count
    );
    Ok(Round { reported, actual })
}

fn print_results(tool: Tool, load: Load, rounds: &[Round]) {
    let name = format!("added_latency.{}{}.{}", load.rate, load.company.suffix(), tool.name());
    let planned = f64::from(load.rate * load.measured_seconds);
    let delivered: Vec<f64> =
        rounds.iter().map(|round| 100.0 * f64::from(round.actual.count) / planned).collect();
    print_rounds(&format!("{name}.delivered"), "%", &delivered);

    for (index, percentile) in PERCENTILES.iter().enumerate() {
        let reported: Vec<f64> =
            rounds.iter().map(|round| round.reported.percentiles_ms[index]).collect();
        let actual: Vec<f64> =
            rounds.iter().map(|round| round.actual.percentiles_ms[index]).collect();
        let added: Vec<f64> =
            reported.iter().zip(&actual).map(|(reported, actual)| reported - actual).collect();

        print_rounds(&format!("{name}.{percentile}.reported"), "ms", &reported);
        print_rounds(&format!("{name}.{percentile}.actual"), "ms", &actual);
        print_rounds(&format!("{name}.{percentile}.added"), "ms", &added);
    }
}

impl Company {
    fn suffix(self) -> String {
        match self {
            Self::None => String::new(),
            Self::BusyScript(percent) => format!("_busy_{percent}"),
            Self::TwoBusyLoops => "_busy_loops".to_owned(),
        }
    }

    fn start_processes(self) -> anyhow::Result<Vec<Running>> {
        let count = if matches!(self, Self::TwoBusyLoops) { 2 } else { 0 };
        let busy_loop =
            || spawn(Command::new("sh").args(["-c", "while :; do :; done"]), Core::Last);
        (0..count).map(|_| busy_loop().map(Running)).collect()
    }
}

impl Tool {
    fn name(self) -> &'static str {
        match self {
            Self::HyperscaleScript => "hyperscale_script",
            Self::K6 => "k6",
            Self::Shb => "shb",
            Self::HyperscaleLocustfile => "hyperscale_locustfile",
            Self::HyperscaleFastLocustfile => "hyperscale_locustfile_fast",
            Self::Locust => "locust",
            Self::FastLocust => "locust_fast",
        }
    }

    fn command(self, load: Load, url: &str) -> anyhow::Result<Command> {
        let (mut command, arguments): (Command, &[&str]) = match self {
            Self::HyperscaleScript => (hyperscale()?, &["run", "--cores=1"]),
            Self::K6 => (Command::new("k6"), &["run", "--no-usage-report"]),
            Self::Shb => {
                return shb::at_rate(
                    url,
                    load.rate,
                    load.rate / RATE_PER_VU,
                    load.measured_seconds,
                );
            }
            Self::HyperscaleLocustfile | Self::HyperscaleFastLocustfile => {
                (hyperscale()?, &["locust"])
            }
            Self::Locust | Self::FastLocust => (Command::new("locust"), &[]),
        };
        command.args(arguments);

        let rate = load.rate.to_string();
        let vus = (load.rate / RATE_PER_VU).to_string();
        // The extra second keeps the tool's shutdown out of the measurement.
        let duration = format!("{}s", WARM_UP_SECONDS + load.measured_seconds + 1);

        if matches!(self, Self::HyperscaleScript | Self::K6) {
            let busy = if let Company::BusyScript(percent) = load.company { percent } else { 0 };
            command.args(["--quiet", "script.js"]).args([
                format!("--env=BUSY={}", f64::from(busy) / 100.0),
                format!("--env=TARGET={url}"),
                format!("--env=RATE={rate}"),
                format!("--env=VUS={vus}"),
                format!("--env=DURATION={duration}"),
            ]);
        } else {
            let class = if matches!(self, Self::FastLocust | Self::HyperscaleFastLocustfile) {
                "FastHttpUser"
            } else {
                "HttpUser"
            };
            command.args(["--headless", "--only-summary", "--stop-timeout=5", "-H", url]);
            command.args(["-u", &vus, "-r", &vus, "-t", &duration]);
            command.env("BENCH_CLASS", class).env("BENCH_RATE", rate).env("BENCH_VUS", vus);
        }
        Ok(command)
    }
}

impl Latencies {
    /// Reads the line `latencies COUNT P50 P95 P99`.
    fn parse(output: &str) -> anyhow::Result<Self> {
        let line = output.lines().find_map(|line| line.strip_prefix("latencies "));
        let fields: Vec<&str> = line.unwrap_or_default().split_whitespace().collect();
        let [count, p50, p95, p99] = fields[..] else {
            anyhow::bail!("no latencies in the output: {output}")
        };

        Ok(Self {
            count: count.parse()?,
            percentiles_ms: [p50.parse()?, p95.parse()?, p99.parse()?],
        })
    }
}
