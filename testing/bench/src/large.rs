//! How far gates and managers go: with many workers, with long tests, and with many jobs.
//!
//! The gates and managers are real processes. A [`crate::fleet`] plays the workers, so no load is
//! sent, and one machine suffices.

pub(crate) mod cluster;

use std::fs::File;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use hyperscale_model::Role;
use serde_json::Value;

use self::cluster::Cluster;
use crate::fleet::{Settings, Traffic};
use crate::playground::until;
use crate::process::{Running, peak_resident_kib};
use crate::{Effort, clock, peers};

/// No measurement takes this long, unless a job never ends.
const TIME_LIMIT: Duration = Duration::from_secs(1_200);

/// A job in which each worker reports 1,000 requests per second in 50 steps.
pub(crate) fn workers(effort: Effort) -> anyhow::Result<()> {
    let (few, many) = (effort.choose(2, 100).into(), effort.choose(20, 1_000).into());
    let gate_with_few = measure_workers(effort, few, false)?;
    let gate_with_many = measure_workers(effort, many, true)?;
    println!("figure workers.gate.growth {:.2} times", gate_with_many / gate_with_few);
    Ok(())
}

/// Returns the share of a core that the job's gate needs. With `kills`, the leading manager and then
/// that gate are killed after the measurement.
fn measure_workers(effort: Effort, workers: u64, kills: bool) -> anyhow::Result<f64> {
    let traffic = Traffic { steps: 50, iterations_per_window: 20, spike: None };
    let mut cluster = Cluster::start(Settings { workers, traffic, compresses_time: false }, "1s")?;
    let measured = effort.choose(3, 30);
    let seconds = 8 + measured + if kills { 30 } else { 0 };
    let client = run(&cluster, &test(traffic, workers, &format!("{seconds}s")))?;

    until_started(&cluster, workers)?;
    clock::sleep(Duration::from_secs(4));
    let usage = cluster.cpu_usage(measured)?;
    let (owner, gate_usage) = cluster.busiest(Role::Gate, &usage)?;
    let (leader, _) = cluster.busiest(Role::Manager, &usage)?;
    for at in [owner, leader] {
        let node = &cluster.nodes[at];
        let name = format!("workers.{workers}.{}", node.role.as_str());
        println!("figure {name}.cpu {:.1} %", 100.0 * usage[at]);
        println!("figure {name}.memory {} MiB", peak_resident_kib(node.process.0.id())? / 1_024);
    }

    if kills {
        cluster.nodes[leader].process.0.kill()?;
        clock::sleep(Duration::from_secs(12));
        cluster.nodes[owner].process.0.kill()?;
    }
    check_totals(&cluster, client, workers)?;

    if kills {
        ensure!(cluster.logged(Role::Gate, "job taken over")? > 0, "the killed gate was no owner");
        ensure!(cluster.logged(Role::Manager, "gained leadership")? > 1, "no leader was killed");
        println!("# the totals are exact and no load has restarted, after both kills");
    }
    Ok(gate_usage)
}

/// A job with 500 steps for seven days, in windows of a minute, of which one is slow.
pub(crate) fn soak(effort: Effort) -> anyhow::Result<()> {
    let minutes = effort.choose(90, 7 * 24 * 60);
    let spike = u64::from(minutes / 3);
    let steps = u16::try_from(effort.choose(20, 500))?;
    let traffic = Traffic { steps, iterations_per_window: 20, spike: Some(spike) };
    let cluster = Cluster::start(Settings { workers: 1, traffic, compresses_time: true }, "60s")?;
    let client = run(&cluster, &test(traffic, 1, &format!("{minutes}m")))?;

    let start = clock::now();
    let has_ended = || Ok(cluster.fleet.count(|counts| &counts.attempts_ended) > 0);
    clock::until("the load has ended", TIME_LIMIT, has_ended)?;
    let end = clock::now();
    check_totals(&cluster, client, 1)?;
    println!("# {minutes} minutes took {:.0} s", end.duration_since(start).as_secs_f64());
    println!("figure soak.results {:.1} s", end.elapsed().as_secs_f64());

    let gates = cluster.nodes.iter().filter(|node| node.role == Role::Gate);
    let memory: anyhow::Result<Vec<u64>> =
        gates.map(|gate| peak_resident_kib(gate.process.0.id())).collect();
    println!("figure soak.gate.memory {} MiB", memory?.into_iter().max().unwrap_or(0) / 1_024);
    println!("figure soak.takeovers {} times", cluster.logged(Role::Gate, "job taken over")?);
    let report = std::fs::metadata(cluster.path("report.html"))?.len();
    println!("figure soak.report {:.1} MB", report as f64 / 1e6);

    let job = peers::read(&cluster.path("summary.json"))?["job"].as_str().map(str::to_owned);
    check_charts(&cluster.result(&job.context("the job's ID")?)?, minutes, spike)
}

/// Checks that the charts begin with the test and end with it, and that its spike stands alone.
fn check_charts(result: &Value, minutes: u32, spike: u64) -> anyhow::Result<()> {
    let windows = result["charts"]["windows"].as_array().context("the charts")?;
    let in_minutes = |window: &Value| {
        let [at, length] =
            ["at_ms", "length_ms"].map(|field| window[field].as_u64().unwrap_or(0) / 60_000);
        at..at + length
    };
    let times: Vec<_> = windows.iter().map(in_minutes).collect();

    let covered: u64 = times.iter().map(|time| time.end - time.start).sum();
    ensure!(covered >= minutes.into(), "the charts cover only {covered} of {minutes} minutes");
    ensure!(times.contains(&(spike..spike + 1)), "the spike has no point of its own: {times:?}");
    println!("figure soak.points {} points", times.len());
    Ok(())
}

/// Many jobs of one step, each on its own worker, which are all submitted at once.
pub(crate) fn jobs(effort: Effort) -> anyhow::Result<()> {
    let jobs = effort.choose(5, 100).into();
    let traffic = Traffic { steps: 1, iterations_per_window: 50, spike: None };
    let cluster =
        Cluster::start(Settings { workers: jobs, traffic, compresses_time: false }, "1s")?;
    let measured = effort.choose(2, 20);
    std::fs::write(cluster.path("test.yaml"), test(traffic, 1, &format!("{}s", measured + 10)))?;

    let log = File::create(cluster.path("client.log"))?;
    let mut clients = Vec::new();
    for _ in 0..jobs {
        let mut submit = cluster.client("submit")?;
        submit.arg("test.yaml").stdout(Stdio::null()).stderr(log.try_clone()?);
        clients.push(Running(submit.spawn()?));
    }
    for mut client in clients {
        let is_accepted = client.0.wait()?.success();
        ensure!(is_accepted, "refused: {}", std::fs::read_to_string(cluster.path("client.log"))?);
    }

    until_started(&cluster, jobs)?;
    let usage = cluster.cpu_usage(measured)?;
    for role in [Role::Gate, Role::Manager] {
        let (_, share) = cluster.busiest(role, &usage)?;
        println!("figure jobs.{}.cpu {:.1} %", role.as_str(), 100.0 * share);
    }

    let all_completed = || Ok(cluster.logged(Role::Gate, "status=Completed")? as u64 >= jobs);
    until("all jobs have completed", || all_completed().map(|is_true: bool| is_true.then_some(())))
}

fn test(traffic: Traffic, workers: u64, duration: &str) -> String {
    let steps: Vec<String> =
        (0..traffic.steps).map(|number| format!("get: /step{number}")).collect();
    format!(
        "target: http://127.0.0.1:1
workflows:
  main:
    load: {{ vus: {vus}, duration: {duration} }}
    cores: {workers}
    steps: [ {steps} ]
thresholds: [ latency.p95 < 5s, failed < 1% ]
",
        vus = workers * 100,
        steps = steps.join(", "),
    )
}

/// Starts a client that submits a test, follows it, and writes its summary and its report.
fn run(cluster: &Cluster, test: &str) -> anyhow::Result<Running> {
    std::fs::write(cluster.path("test.yaml"), test)?;
    let mut command = cluster.client("submit")?;
    command.args([
        "test.yaml",
        "--watch",
        "--out",
        "json=summary.json",
        "--out",
        "html=report.html",
    ]);

    let log = File::create(cluster.path("client.log"))?;
    Ok(Running(command.stdout(log.try_clone()?).stderr(log).spawn()?))
}

fn until_started(cluster: &Cluster, attempts: u64) -> anyhow::Result<()> {
    let started = || cluster.fleet.count(|counts| &counts.attempts_started);
    until("all workers have load", || Ok((started() >= attempts).then_some(())))
}

/// Waits for the client, and checks that the test has passed with exactly the fleet's requests.
fn check_totals(cluster: &Cluster, mut client: Running, attempts: u64) -> anyhow::Result<()> {
    clock::until("the client has its results", TIME_LIMIT, || Ok(client.0.try_wait()?.is_some()))?;
    let log = std::fs::read_to_string(cluster.path("client.log"))?;
    ensure!(client.0.wait()?.success(), "the test has not passed:\n{log}");

    let counted = peers::read(&cluster.path("summary.json"))?["totals"]["requests"].clone();
    let reported = cluster.fleet.count(|counts| &counts.requests);
    ensure!(counted == reported, "the result has {counted} of {reported} requests:\n{log}");

    let started = cluster.fleet.count(|counts| &counts.attempts_started);
    ensure!(started == attempts, "{started} attempts have started instead of {attempts}:\n{log}");
    Ok(())
}
