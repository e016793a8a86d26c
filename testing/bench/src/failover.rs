//! Measures how long a cluster takes to recover when one of its nodes is killed.
//!
//! All nodes run on this machine, so the results reflect the timers: failure detection and
//! takeover.

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::Value;

use crate::playground::{POLL_INTERVAL, Playground, Shape, until};
use crate::process::Target;
use crate::{Effort, clock, http};

/// Number of workers per datacenter.
const WORKERS: u64 = 3;
const DATACENTERS: usize = 2;
/// The datacenter that runs the measured jobs; the other one exists to be cut off.
const HOME: &str = "dc-0";
const AWAY: &str = "dc-1";
/// Requests per second of all workers together.
const RATE: u64 = 90;
/// The period in which a job must have sent regular updates to count as steady.
const STEADY: Duration = Duration::from_secs(4);

pub(crate) fn failover(effort: Effort) -> anyhow::Result<()> {
    let rounds = if effort == Effort::Quick { 5 } else { 20 };
    let playground =
        Playground::start(Shape { replicas: 3, datacenters: DATACENTERS, workers: WORKERS })?;
    let target = Target::start(false)?;
    let rows = [
        (
            "owner_gate",
            "owner gate killed → next news at the client",
            owner_gate(&playground, rounds)?,
        ),
        ("leader", "leading manager killed → next job has started", leader(&playground, rounds)?),
        (
            "worker",
            "worker killed → all of the load is back",
            worker(&playground, &target, rounds)?,
        ),
    ];
    let mut least = undisturbed(&playground, rounds)?;
    let cut = cut(&playground, rounds.div_ceil(ROUNDS_PER_CUT))?;
    let restart = ("restart", "all killed → all jobs are known", restart(&playground, rounds)?);
    let rows = rows.into_iter().chain(cut).chain([restart]);
    println!("{:<46} {:>9} {:>9}", "", "median", "worst");
    for (name, what, mut times) in rows {
        times.sort();
        let rounds = times.len();
        let seconds = |time: Option<&Duration>| time.copied().unwrap_or_default().as_secs_f64();
        let (median, worst) = (seconds(times.get(times.len() / 2)), seconds(times.last()));
        println!("{what:<46} {median:>7.2} s {worst:>7.2} s   of {rounds}");
        println!("figure failover.{name} {median:.2} s");
        println!("figure failover.{name}.worst {worst:.2} s");
    }
    least.sort_by(f64::total_cmp);
    let (median, worst) = (least[least.len() / 2], least[0]);
    let what = "leading manager killed → least load in 1 s";
    println!("{what:<46} {median:>7.2} % {worst:>7.2} %   of {rounds}, of the plan");
    println!("figure failover.undisturbed {median:.2} %");
    println!("figure failover.undisturbed.worst {worst:.2} %");
    Ok(())
}

fn test(url: &str, rate: u64, seconds: u64) -> String {
    format!(
        "target: {url}\nrun: {{ datacenters: [{HOME}] }}\nworkflows:\n  main:\n    load: {{ rate: {rate}/s, duration: {seconds}s, \
         max_vus: 100 }}\n    cores: {WORKERS}\n    steps: [ {{ get: / }} ]\n"
    )
}

/// Records the arrival times of a job's live views, from whichever gate serves them.
#[derive(Debug)]
struct ViewWatcher {
    times: Arc<Mutex<Vec<Instant>>>,
    is_over: Arc<AtomicBool>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl ViewWatcher {
    fn start(apis: Vec<String>, job: String) -> Self {
        let (times, is_over) = (Arc::default(), Arc::default());
        let (to, stop): (Arc<Mutex<Vec<Instant>>>, Arc<AtomicBool>) =
            (Arc::clone(&times), Arc::clone(&is_over));
        let thread = std::thread::spawn(move || {
            for api in apis.iter().cycle() {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                // When a stream ends, continue with the next gate.
                if follow(api, &job, &to, &stop).is_err() {
                    clock::sleep(POLL_INTERVAL);
                }
            }
        });
        Self { times, is_over, thread: Some(thread) }
    }

    fn times(&self) -> Vec<Instant> {
        self.times.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits until views have arrived regularly for a while.
    fn until_steady(&self) -> anyhow::Result<()> {
        until("steady news", || {
            let now = clock::now();
            let recent = self.times().into_iter().filter(|time| now < *time + STEADY).count();
            Ok((recent > 10).then_some(()))
        })
    }
}

impl Drop for ViewWatcher {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        let ended = self.thread.take().map(std::thread::JoinHandle::join);
        debug_assert!(matches!(ended, Some(Ok(()))), "the thread ends once it is told to");
    }
}

fn follow(
    api: &str,
    job: &str,
    to: &Mutex<Vec<Instant>>,
    stop: &AtomicBool,
) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(api)?;
    // Much longer than the interval between two views.
    stream.set_read_timeout(Some(Duration::from_secs(2)))?;
    http::send_get(&mut stream, &format!("/api/v1/jobs/{job}/events"))?;
    let mut lines = BufReader::new(stream).lines();
    while let Some(line) = lines.next().transpose()? {
        if stop.load(Ordering::Relaxed) || line.starts_with("event: problem") {
            return Ok(());
        }
        if line.starts_with("event: view") {
            to.lock().unwrap_or_else(PoisonError::into_inner).push(clock::now());
        }
    }
    Ok(())
}

fn owner_gate(playground: &Playground, rounds: usize) -> anyhow::Result<Vec<Duration>> {
    let listener =
        std::net::TcpListener::bind("127.0.0.1:0").context("a place without requests")?;
    let url = format!("http://{}/", listener.local_addr().context("its address")?);
    let file = playground.write("watched.yaml", &test(&url, 1, 3_000))?;
    let job = playground.submit(&file)?.context("the job was refused")?;
    let watch = ViewWatcher::start(playground.apis.clone(), job.clone());
    let mut times = Vec::new();
    for _ in 0..rounds {
        watch.until_steady()?;
        let cluster = playground.get("/cluster").context("no gate answers")?;
        let owners = cluster["owners"].as_array().context("owners")?;
        let owns = |owner: &&Value| {
            owner["live"].as_array().is_some_and(|live| live.contains(&Value::from(job.as_str())))
        };
        let owner = owners.iter().find(owns).context("nobody owns the job")?;
        let name = playground.name(&owner["gate"])?;
        let killed = clock::now();
        playground.control(&["kill", &name])?;
        // Views in flight may still arrive after the kill, so take the end of the longest silence.
        let recovered = until("news after the owner's death", || {
            let all = watch.times();
            let after = all.iter().filter(|time| **time > killed).count();
            if after < 8 {
                return Ok(None);
            }
            let pairs = all.iter().zip(all.iter().skip(1)).filter(|(_, next)| **next > killed);
            Ok(pairs.max_by_key(|(one, next)| next.duration_since(**one)).map(|(_, next)| *next))
        })?;
        times.push(recovered.duration_since(killed));
        playground.control(&["restart", &name])?;
        playground.until_healthy(false)?;
    }
    drop(watch);
    playground.cancel(&job)?;
    playground.until_healthy(true)?;
    Ok(times)
}

fn leader(playground: &Playground, rounds: usize) -> anyhow::Result<Vec<Duration>> {
    let listener =
        std::net::TcpListener::bind("127.0.0.1:0").context("a place without requests")?;
    let url = format!("http://{}/", listener.local_addr().context("its address")?);
    let file = playground.write("next.yaml", &test(&url, 1, 1))?;
    let mut times = Vec::new();
    for _ in 0..rounds {
        let cluster = playground.get("/cluster").context("no gate answers")?;
        let name = playground.name(&datacenter(&cluster, HOME)["leader"])?;
        let killed = clock::now();
        playground.control(&["kill", &name])?;
        let job = until("a submission that is accepted", || playground.submit(&file))?;
        let path = format!("/jobs/{job}");
        until("the start of a job", || {
            let view = playground.get(&path);
            Ok(view.filter(|view| !view["started"].is_null()).map(drop))
        })?;
        times.push(killed.elapsed());
        playground.control(&["restart", &name])?;
        playground.cancel(&job)?;
        playground.until_healthy(true)?;
    }
    Ok(times)
}

/// A request rate so high that one request more or less per second does not matter.
const DENSE_RATE: u64 = 900;
/// Minimum number of seconds to observe.
const SECONDS_MIN: usize = 6;

/// Kills the leading manager while its workers send load. Returns, for each round, the lowest load
/// in any second until the cluster has recovered, in percent of the plan.
fn undisturbed(playground: &Playground, rounds: usize) -> anyhow::Result<Vec<f64>> {
    let mut least = Vec::new();
    for _ in 0..rounds {
        let target = Target::start(false)?;
        let file = playground.write("dense.yaml", &test(&target.url, DENSE_RATE, 300))?;
        let job = until("a submission that is accepted", || playground.submit(&file))?;
        until("load", || Ok((target.stats()?.requests > DENSE_RATE * 3).then_some(())))?;
        let leader = |playground: &Playground| -> anyhow::Result<Value> {
            let cluster = playground.get("/cluster").context("no gate answers")?;
            Ok(datacenter(&cluster, HOME)["leader"].clone())
        };
        let before = leader(playground)?;
        let name = playground.name(&before)?;
        let from = target.stats()?.per_second.len();
        playground.control(&["kill", &name])?;
        until("another leader", || Ok((leader(playground)? != before).then_some(())))?;
        playground.control(&["restart", &name])?;
        playground.until_healthy(false)?;
        let seconds = until("seconds with load", || {
            let seconds = target.stats()?.per_second;
            Ok((seconds.len() > from + SECONDS_MIN).then_some(seconds))
        })?;
        // Ignore the current, incomplete second.
        let counted = seconds.get(from..seconds.len().saturating_sub(1)).unwrap_or_default();
        let fewest = counted.iter().min().context("no whole second")?;
        least.push(*fewest as f64 * 100.0 / DENSE_RATE as f64);
        playground.cancel(&job)?;
        playground.until_healthy(true)?;
    }
    Ok(least)
}

fn worker(
    playground: &Playground,
    target: &Target,
    rounds: usize,
) -> anyhow::Result<Vec<Duration>> {
    let file = playground.write("load.yaml", &test(&target.url, RATE, 300))?;
    let mut times = Vec::new();
    for round in 0..rounds {
        let job = until("a submission that is accepted", || playground.submit(&file))?;
        let mut samples: Vec<(Instant, u64)> = Vec::new();
        // Polls the target, and returns the start and the request count of the last second.
        let mut rate = || -> anyhow::Result<Option<(Instant, u64)>> {
            let (now, count) = (clock::now(), target.stats()?.requests);
            samples.push((now, count));
            let from = samples.iter().rfind(|(at, _)| now >= *at + Duration::from_secs(1));
            Ok(from.map(|(at, before)| (*at, count - before)))
        };
        let is_whole = |count: u64| count * 100 >= RATE * 95;
        until("all of the load", || Ok(rate()?.filter(|(_, count)| is_whole(*count))))?;
        let name = format!("{HOME}-worker-{}", round as u64 % WORKERS);
        let killed = clock::now();
        playground.control(&["kill", &name])?;
        until("less load", || Ok(rate()?.filter(|(_, count)| !is_whole(*count))))?;
        let (back, _) = until("the load is back", || {
            Ok(rate()?.filter(|(from, count)| *from > killed && is_whole(*count)))
        })?;
        times.push(back.duration_since(killed));
        playground.control(&["restart", &name])?;
        playground.cancel(&job)?;
        playground.until_healthy(true)?;
    }
    Ok(times)
}

/// A datacenter's entry in a gate's cluster view.
fn datacenter<'a>(cluster: &'a Value, name: &str) -> &'a Value {
    let mut all = cluster["datacenters"].as_array().into_iter().flatten();
    all.find(|known| known["datacenter"] == name).unwrap_or(&Value::Null)
}

/// A datacenter is cut off only once per this number of rounds, because that takes a minute.
const ROUNDS_PER_CUT: usize = 4;
/// Minimum share of the planned load in every two seconds while another datacenter is cut off.
const STEADY_SHARE: f64 = 0.9;

type Row = (&'static str, &'static str, Vec<Duration>);

/// Cuts a datacenter off while another one keeps sending load. Measures the times until all gates
/// suspect it, and until all consider it unreachable.
fn cut(playground: &Playground, rounds: usize) -> anyhow::Result<[Row; 2]> {
    let target = Target::start(false)?;
    let file = playground.write("home.yaml", &test(&target.url, RATE, 3_000))?;
    let (mut suspected, mut unreachable) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let before = target.stats()?.requests;
        let job = until("a submission that is accepted", || playground.submit(&file))?;
        until("load", || Ok((target.stats()?.requests > before + RATE * 2).then_some(())))?;
        let cut = clock::now();
        playground.control(&["cut", AWAY])?;
        let mut last = (clock::now(), target.stats()?.requests);
        let mut until_all = |standings: &[&str]| -> anyhow::Result<Duration> {
            until("another standing of what is cut off", || {
                let (at, count) = last;
                if clock::now() >= at + Duration::from_secs(2) {
                    last = (clock::now(), target.stats()?.requests);
                    let seconds = last.0.duration_since(at).as_secs_f64();
                    let share = (last.1 - count) as f64 / (RATE as f64 * seconds);
                    anyhow::ensure!(share >= STEADY_SHARE, "the rest sent {share:.2} of its plan");
                }
                let knows = |api: &String| {
                    let body = http::get(api, "/api/v1/cluster").ok()?;
                    let cluster: Value = serde_json::from_slice(&body).ok()?;
                    let standing = datacenter(&cluster, AWAY)["standing"].as_str()?.to_owned();
                    standings.contains(&standing.as_str()).then_some(())
                };
                Ok(playground.apis.iter().all(|api| knows(api).is_some()).then(|| cut.elapsed()))
            })
        };
        suspected.push(until_all(&["suspected", "unreachable"])?);
        unreachable.push(until_all(&["unreachable"])?);
        playground.control(&["heal"])?;
        playground.cancel(&job)?;
        playground.until_healthy(true)?;
    }
    Ok([
        ("suspected", "datacenter cut off → all gates suspect it", suspected),
        ("unreachable", "datacenter cut off → all have given it up", unreachable),
    ])
}

/// Number of accepted jobs, running or waiting, when all nodes are killed.
const JOBS: usize = 5;

/// Kills and restarts all nodes, and measures the time until all gates know all accepted jobs.
fn restart(playground: &Playground, rounds: usize) -> anyhow::Result<Vec<Duration>> {
    let listener =
        std::net::TcpListener::bind("127.0.0.1:0").context("a place without requests")?;
    let url = format!("http://{}/", listener.local_addr().context("its address")?);
    let file = playground.write("kept.yaml", &test(&url, 1, 3_000))?;
    let state = playground.state()?;
    let nodes = state["nodes"].as_array().context("the playground's nodes")?;
    let names: Vec<&str> = nodes.iter().filter_map(|node| node["name"].as_str()).collect();
    let mut times = Vec::new();
    for _ in 0..rounds {
        let jobs: Vec<String> = (0..JOBS)
            .map(|_| until("a submission that is accepted", || playground.submit(&file)))
            .collect::<anyhow::Result<_>>()?;
        for name in &names {
            playground.control(&["kill", name])?;
        }
        let start = clock::now();
        for name in &names {
            playground.control(&["restart", name])?;
        }
        for api in &playground.apis {
            until("all jobs at a gate", || {
                let knows = |job: &String| {
                    let body = http::get(api, &format!("/api/v1/jobs/{job}")).ok()?;
                    let view: Value = serde_json::from_slice(&body).ok()?;
                    (view["job"] == job.as_str()).then_some(())
                };
                Ok(jobs.iter().all(|job| knows(job).is_some()).then_some(()))
            })?;
        }
        times.push(start.elapsed());
        for job in &jobs {
            until("a cancel that is taken", || Ok(playground.cancel(job).ok()))?;
        }
        playground.until_healthy(true)?;
    }
    Ok(times)
}
