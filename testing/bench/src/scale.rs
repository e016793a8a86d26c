//! How far one worker goes: with more cores, and with more connections.

use std::net::UdpSocket;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use nix::sys::resource::{Resource, getrlimit};

use crate::duel::median;
use crate::playground::until;
use crate::process::{Core, Running, Target, cpu_time, hyperscale, resident_kib, spawn};
use crate::{Effort, clock, peers};

/// Connections to one target, which is well within the local ports that Linux has for it.
const CONNECTIONS_EACH: u64 = 20_000;
/// File descriptors that a process needs besides those of its connections.
const DESCRIPTORS_SPARE: u64 = 1_000;

/// The rate of two cores relative to that of one. The target does not read its datagrams, so it
/// needs no core. Two separate processes show what the machine allows.
pub(crate) fn cores(effort: Effort) -> anyhow::Result<()> {
    let (directory, seconds) = (tempfile::tempdir()?, effort.choose(1, 3));
    let file = directory.path().join("test.yaml");
    let sink = UdpSocket::bind("127.0.0.1:0")?;
    let test = format!(
        "workflows: {{ main: {{ load: {{ vus: 64, duration: {seconds}s }}, \
         steps: [ udp: {{ to: '{}', send: 0123456789abcdef }} ] }} }}\nthresholds: [ failed == 0% ]",
        sink.local_addr()?
    );
    std::fs::write(&file, test)?;
    let rate = |processes: u32, cores: &str| {
        let mut started = Vec::new();
        for at in 0..processes {
            let json = directory.path().join(format!("{at}.json"));
            let mut command = hyperscale()?;
            command.arg("run").arg(&file).args(["--quiet", "--cores", cores]);
            command.arg(format!("--out=json={}", json.display())).stdout(Stdio::null());
            started.push((Running(spawn(&mut command, Core::Any)?), json));
        }
        let mut sent = 0.0;
        for (mut process, json) in started {
            let status = process.0.wait()?;
            anyhow::ensure!(status.success(), "the test ended with {status}");
            sent += peers::read(&json)?["totals"]["requests"].as_f64().context("a count")?;
        }
        Ok(sent / f64::from(seconds))
    };
    let mut rates = [Vec::new(), Vec::new(), Vec::new()];
    for _ in 0..effort.rounds() {
        for ((processes, cores), rates) in
            [(1, "1"), (1, "2"), (2, "1")].into_iter().zip(&mut rates)
        {
            rates.push(rate(processes, cores)?);
        }
    }
    let [one, two, apart] = rates.map(|rates| median(rates).unwrap_or_default());
    println!("figure cores.1 {one:.0} datagrams/s\nfigure cores.2 {two:.0} datagrams/s");
    println!("figure cores.2_processes {apart:.0} datagrams/s");
    println!("ratio cores.2_to_1 {:.2}", two / one);
    Ok(())
}

/// One core with 100,000 VUs, or as many as the limit of open files allows. Each has a connection,
/// and sends a request every 10 s.
pub(crate) fn connections(effort: Effort) -> anyhow::Result<()> {
    let (wanted, pause) = (u64::from(effort.choose(1_000, 100_000)), effort.choose(1, 10));
    let (_, limit) = getrlimit(Resource::RLIMIT_NOFILE).context("the limit of open files")?;
    let allowed = wanted.min(limit.saturating_sub(DESCRIPTORS_SPARE));
    if allowed < wanted {
        println!(
            "# a process may open only {limit} files; {wanted} VUs need a higher `ulimit -Hn`"
        );
    }
    let targets = (0..allowed.div_ceil(CONNECTIONS_EACH)).map(|_| Target::start(false));
    let targets = targets.collect::<anyhow::Result<Vec<_>>>()?;
    let each = allowed.checked_div(targets.len() as u64).context("no file may be opened")?;
    let vus = each * targets.len() as u64;
    let workflow = |(at, target): (usize, &Target)| {
        format!(
            "  w{at}: {{ load: {{ start_vus: 0, stages: [ {{ to: {each}, over: {pause}s }}, \
             {{ to: {each}, over: 5m }} ] }}, steps: [ get: '{}/', pause: {pause}s ] }}\n",
            target.url
        )
    };
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("test.yaml");
    let workflows: String = targets.iter().enumerate().map(workflow).collect();
    std::fs::write(&file, format!("workflows:\n{workflows}"))?;
    let mut command = hyperscale()?;
    command.arg("run").arg(&file).args(["--quiet", "--cores", "1"]).stdout(Stdio::null());
    let generator = Running(spawn(&mut command, Core::Last)?);
    until("a request of each VU", || Ok((served(&targets)? >= vus).then_some(())))?;
    let (rate, [busy]) = watch(&targets, [generator.0.id()], 2 * pause)?;
    let planned = vus as f64 / f64::from(pause);
    anyhow::ensure!(effort == Effort::Quick || rate > 0.95 * planned, "only {rate:.0} requests/s");
    let memory = resident_kib(generator.0.id())? as f64;
    println!("figure connections.vus {vus} VUs\nfigure connections.rate {rate:.0} requests/s");
    println!("figure connections.cpu {:.1} %", 100.0 * busy);
    println!("figure connections.memory {:.0} MiB", memory / 1_024.0);
    println!("figure connections.each {:.1} KiB", memory / vus as f64);
    Ok(())
}

fn served(targets: &[Target]) -> anyhow::Result<u64> {
    targets.iter().map(|target| Ok(target.stats()?.requests)).sum()
}

/// The requests per second that targets get, and the share of a core that each process needs.
fn watch<const N: usize>(
    targets: &[Target],
    processes: [u32; N],
    seconds: u32,
) -> anyhow::Result<(f64, [f64; N])> {
    let times = || processes.into_iter().map(cpu_time).collect::<anyhow::Result<Vec<_>>>();
    let (start, requests, before) = (clock::now(), served(targets)?, times()?);
    clock::sleep(Duration::from_secs(seconds.into()));
    let (took, requests, after) = (start.elapsed(), served(targets)? - requests, times()?);
    let busy =
        std::array::from_fn(|at| after[at].saturating_sub(before[at]).div_duration_f64(took));
    Ok((requests as f64 / took.as_secs_f64(), busy))
}
