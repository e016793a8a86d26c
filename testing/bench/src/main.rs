//! Benchmarks of the whole binary, compared with `wrk`, `oha`, `hey`, and `ab` if they are
//! installed.
//!
//! The target runs on the first core, and the generators in turn on the last. Comparisons are
//! ratios within one run, because the machine's speed changes from minute to minute:
//!
//! ```text
//! ratio NAME VALUE          above 1 is better for us
//! figure NAME VALUE UNIT    some add the range of their rounds: (LOWEST to HIGHEST)
//! ```

#![expect(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod accuracy;
mod added_latency;
mod browser;
mod chart;
mod clock;
mod duel;
mod failover;
mod files;
mod fleet;
mod http;
mod instructions;
mod large;
mod locust;
mod memory;
mod nginx;
mod paced;
mod peers;
mod playground;
mod process;
mod protocols;
mod reading;
mod scale;
mod scripts;
mod shb;
mod stack;
mod start;
mod transfers;
mod usable_rate;

use std::process::{Command, ExitCode};

use anyhow::Context as _;

/// The length of a benchmark run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effort {
    /// Just long enough for CI to check that everything runs.
    Quick,
    /// Long enough for meaningful results, with this number of rounds for a comparison.
    Full(u32),
}

impl Effort {
    pub(crate) const fn choose(self, quick: u32, full: u32) -> u32 {
        match self {
            Self::Quick => quick,
            Self::Full(_) => full,
        }
    }

    pub(crate) const fn rounds(self) -> u32 {
        match self {
            Self::Quick => 1,
            Self::Full(rounds) => rounds,
        }
    }
}

type Bench = fn(Effort) -> anyhow::Result<()>;

const BENCHES: &[(&str, &str, Bench)] = &[
    ("record", "recording and merging, against hdrhistogram", record),
    ("tiny", "CPU of a request with a tiny body, 64 connections; also with samples", peers::tiny),
    ("tls", "the same over TLS 1.3", peers::tls),
    ("body", "CPU of a gigabyte in bodies of 100 KiB", peers::body),
    ("scenario", "CPU of a request of a test with checks, captures and data", peers::scenario),
    ("nginx", "CPU of a request with a tiny body against nginx, beside wrk", reading::plain),
    ("floor", "the same beside a loop in C that only sends and receives", reading::floor),
    (
        "json",
        "CPU of a request with a capture from 18 KB of JSON, beside wrk",
        reading::json_capture,
    ),
    ("css", "CPU of captures from a page of 30 KB, beside k6", reading::css_capture),
    ("upload", "memory of 100 VUs that upload 5 MB each", reading::upload),
    ("http2", "CPU of an HTTP/2 request over TLS, beside h2load", protocols::http2),
    ("grpc", "CPU of a unary gRPC call, beside k6", protocols::grpc),
    ("websocket", "CPU of a WebSocket round trip, beside k6", protocols::websocket),
    ("postgres", "CPU of a prepared query, beside pgbench", stack::postgres),
    ("mysql", "the same against MariaDB, beside sysbench", stack::mysql),
    ("mqtt", "CPU of publishing with QoS 1, beside mosquitto_pub", stack::mqtt),
    ("kafka", "CPU of producing one message at a time, beside kcat", stack::kafka),
    ("nats", "the same with NATS, beside its C client", stack::nats),
    ("amqp", "CPU of publishing without confirmations, beside amqp-publish", stack::amqp),
    ("dtls", "CPU of a round trip, beside OpenSSL", stack::dtls),
    ("llm", "CPU of a model's reply, beside k6", stack::llm),
    ("browser", "CPU of a page in Chromium, beside k6", browser::browser),
    ("dns", "CPU of a DNS question, beside dnsperf", transfers::dns),
    ("smtp", "CPU of a mail, beside curl", transfers::smtp),
    ("ftp", "CPU of a download of 10 KB with FTP, beside curl", transfers::ftp),
    ("ssh", "the same with SFTP and SCP, beside sftp and scp", transfers::ssh),
    ("start", "from exec to the first request", start::start),
    ("csv", "CPU of starting a test with a million rows, beside Python's csv", files::csv),
    ("access-log", "CPU of importing a log of a million lines", files::access_log),
    ("memory", "memory of users", memory::users),
    ("growth", "memory after ten times as many requests", memory::growth),
    ("rate", "the highest rate that is met, and how late starts are", accuracy::rate),
    ("stall", "what a stall of the target does to the figures", accuracy::stall),
    ("failover", "how soon a cluster goes on when a node is killed", failover::failover),
    ("cores", "the rate of two cores, relative to that of one", scale::cores),
    ("connections", "CPU and memory of 100,000 VUs with open connections", scale::connections),
    ("workers", "gates and managers with 1,000 workers, also when they are killed", large::workers),
    ("soak", "gates in a test of seven days with 500 steps, in compressed time", large::soak),
    ("jobs", "gates with 100 small jobs at once", large::jobs),
    (
        "instructions",
        "instructions per request, against recorded counts",
        instructions::instructions,
    ),
    ("scripts", "CPU and memory of k6 scripts, beside k6", scripts::scripts),
    ("paced", "CPU of a script at a rate, with think time, and saturated, beside k6", paced::paced),
    ("paced-floor", "CPU of a URL at a rate, beside a loop in C and shb", paced::floor),
    ("paced-cores", "the same as `paced`, with all cores for both tools", paced::on_all_cores),
    ("locust", "CPU, memory, and latency of a locustfile, beside Locust", locust::locust),
    (
        "added-latency",
        "latency that the generator adds, beside k6, shb, and Locust",
        added_latency::added_latency,
    ),
    (
        "usable-rate",
        "the highest rate with true latencies, beside k6 and shb",
        usable_rate::usable_rate,
    ),
    ("overload", "whether a rate beyond the machine is told", accuracy::overload),
];

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn print_help() {
    println!("bench/run [--quick | --rounds N] [NAME…]\n");
    BENCHES.iter().for_each(|(name, what, _)| println!("{name:13} {what}"));
    println!("\nbench/run conformance PATH…  which k6 scripts run, and why others do not");
}

fn run() -> anyhow::Result<()> {
    let mut effort = Effort::Full(15);
    let mut names = Vec::new();
    let mut args = std::env::args().skip(1);

    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--quick" => effort = Effort::Quick,
            "--rounds" => {
                let rounds =
                    args.next().and_then(|text| text.parse().ok()).filter(|rounds| *rounds > 0);
                effort = Effort::Full(rounds.context("--rounds needs a number from 1")?);
            }
            "conformance" => return scripts::conformance(&args.collect::<Vec<_>>()),
            "draw" => {
                let (output, chart) = args.next().zip(args.next()).context("draw OUTPUT CHART")?;
                return chart::draw(output.as_ref(), chart.as_ref());
            }
            "--help" | "-h" => {
                print_help();
                return Ok(());
            }
            name if BENCHES.iter().any(|(known, ..)| *known == name) => names.push(arg),
            other => anyhow::bail!("there is no benchmark `{other}`; --help lists them"),
        }
    }

    let load = std::fs::read_to_string("/proc/loadavg").context("the load average")?;
    println!("# load average {}", load.trim());
    for (name, _, bench) in BENCHES {
        if names.is_empty() || names.iter().any(|wanted| wanted == name) {
            println!("# {name}");
            bench(effort).with_context(|| format!("benchmark {name}"))?;
        }
    }
    Ok(())
}

fn record(_: Effort) -> anyhow::Result<()> {
    let mut cargo = Command::new("cargo");
    cargo.args(["bench", "--quiet", "-p", "hyperscale-metrics", "--bench", "histogram"]);
    let status = cargo.status().context("cargo bench")?;
    anyhow::ensure!(status.success(), "cargo bench ended with {status}");
    Ok(())
}
