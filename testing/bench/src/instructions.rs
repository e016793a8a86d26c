//! Instructions per operation, counted by valgrind. Unlike times, they hardly depend on the machine
//! and its load, so CI can compare them with recorded ones.

use std::fs::DirEntry;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::clock::{sleep, until};
use crate::duel::Side;
use crate::process::{Core, Running, Target, free_port, hyperscale, run, spawn};
use crate::{Effort, http, reading, scripts};

/// The counts of a release build for x86-64, one `NAME COUNT` in each line.
const RECORDED: &str = include_str!("../../../bench/instructions.txt");
const RISE_MAX_PERCENT: u64 = 5;
/// A program starts very slowly under valgrind.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) fn instructions(effort: Effort) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for tests")?;
    let path = directory.path();
    let (_nginx, url) = reading::serve(path)?.context("nginx is needed")?;
    let target = Target::start(false)?;
    let mut risen = Vec::new();
    let mut judge = |name: &str, side: Side| {
        let count = count(path, &side)?;
        println!("figure instructions.{name} {count} instructions");
        risen.extend(rise(name, count, RECORDED).err());
        anyhow::Ok(())
    };
    judge("tiny", reading::step(path, &format!("get: '{url}'"), effort.choose(5, 500))?)?;
    let capture = format!("get: '{url}items.json'{}", reading::JSON_CAPTURE);
    judge("json", reading::step(path, &capture, effort.choose(1, 20))?)?;
    judge("script", scripts::get(path, &target, effort.choose(100, 15_000))?)?;
    if effort == Effort::Quick || cfg!(any(debug_assertions, not(target_arch = "x86_64"))) {
        println!("# only the full run of a release build for x86-64 has recorded counts");
        return Ok(());
    }
    anyhow::ensure!(risen.is_empty(), "{}", risen.join("; "));
    Ok(())
}

/// Runs a test on a worker under valgrind, which writes a file for each thread into `counts`.
///
/// The end of each window of metrics costs as much as ten requests, and valgrind's speed decides how
/// many windows a test has. So the window is long, and the other roles run outside of valgrind.
fn run_under_valgrind(side: &Side, counts: &Path) -> anyhow::Result<()> {
    let directory = tempfile::tempdir().context("a directory for certificates")?;
    let command = |words: &str| {
        let mut command = hyperscale()?;
        command.current_dir(&directory).args(words.split(' ')).stdout(Stdio::null());
        anyhow::Ok(command)
    };
    run(&mut command("cert init --out ca")?, Core::Any)?;
    run(
        &mut command(
            "cert node --ca ca --out certs --roles gate,manager,worker --datacenter local",
        )?,
        Core::Any,
    )?;

    let api = format!("127.0.0.1:{}", free_port()?);
    let link = format!("127.0.0.1:{}", free_port()?);
    let settings = "--certs certs --datacenter local --window 60s --execution-lease 60s";
    let mut control =
        command(&format!("serve --roles gate,manager --listen {link} --api {api} {settings}"))?;
    let _control = Running(spawn(&mut control, Core::Any)?);

    let mut valgrind = Command::new("valgrind");
    valgrind
        .current_dir(&directory)
        .stdout(Stdio::null())
        .args([
            "--tool=callgrind",
            "--separate-threads=yes",
            "--fair-sched=yes",
            "--collect-systime=yes",
            "--quiet",
        ])
        .arg(format!("--callgrind-out-file={}/thread", counts.display()))
        .arg(side.command.get_program())
        .args(["worker", "--cores", "1", "--log", "error", "--join", &link])
        .args(settings.split(' '));
    let mut worker = Running(spawn(&mut valgrind, Core::Any)?);
    until("the gate sees the worker", START_TIMEOUT, || {
        sleep(POLL_INTERVAL);
        // Until the gate listens, the request fails.
        Ok(http::get(&api, "/api/v1/datacenters").is_ok_and(|body| has_free_core(&body)))
    })?;

    // A job that arrives earlier may parse the CAs on its core, which costs as much as 6,000 requests.
    until("the worker has read the trust store", START_TIMEOUT, || {
        sleep(POLL_INTERVAL);
        Ok(!has_thread(worker.0.id(), "trust-store")?)
    })?;

    let mut submit = command(&format!("submit --watch --gate {api}"))?;
    submit.args(side.command.get_args().skip_while(|word| *word == "run"));
    run(&mut submit, Core::Any)?;

    // Valgrind writes its files only if the program ends by itself.
    let process = Pid::from_raw(i32::try_from(worker.0.id()).context("a process ID")?);
    kill(process, Signal::SIGTERM).context("stopping the worker")?;
    worker.0.wait().context("waiting for valgrind")?;
    Ok(())
}

fn has_free_core(datacenters_json: &[u8]) -> bool {
    serde_json::from_slice::<serde_json::Value>(datacenters_json)
        .is_ok_and(|datacenters| datacenters[0]["free_cores"] == 1)
}

fn has_thread(process: u32, name: &str) -> anyhow::Result<bool> {
    let mut threads = std::fs::read_dir(format!("/proc/{process}/task"))
        .context("listing the worker's threads")?;

    // A thread can end at any moment, so unreadable entries are skipped.
    let name_of = |thread: DirEntry| std::fs::read_to_string(thread.path().join("comm")).ok();
    Ok(threads.any(|thread| thread.ok().and_then(name_of).is_some_and(|own| own.trim() == name)))
}

/// Counts the thread that sends the load, which makes the most system calls. The work of the others
/// depends on time.
fn count(directory: &Path, side: &Side) -> anyhow::Result<u64> {
    let counts = tempfile::tempdir_in(directory).context("a directory for counts")?;
    run_under_valgrind(side, counts.path())?;

    let mut most = None;
    for file in std::fs::read_dir(counts.path())? {
        let text = std::fs::read_to_string(file?.path())?;
        let totals =
            text.lines().find_map(|line| line.strip_prefix("totals: ")).unwrap_or_default();
        let mut totals = totals.split(' ').map_while(|it| it.parse::<u64>().ok());
        let (instructions, calls) = (totals.next(), totals.next());
        most = most.max(calls.zip(instructions));
    }
    let (_, instructions) = most.context("valgrind has counted nothing")?;
    Ok(instructions / u64::from(side.count.unwrap_or(1)))
}

fn rise(name: &str, count: u64, recorded: &str) -> Result<(), String> {
    // A malformed count is reported like a missing one.
    let of_line = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<u64>().ok();
    let known = recorded.lines().find_map(of_line);
    let known = known.ok_or_else(|| format!("bench/instructions.txt has no count for `{name}`"))?;
    if 100 * count <= (100 + RISE_MAX_PERCENT) * known {
        return Ok(());
    }
    Err(format!(
        "`{name}` takes {count} instructions, more than {RISE_MAX_PERCENT} % above the {known} in \
         bench/instructions.txt"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rise_of_more_than_five_percent_is_reported() {
        let recorded = "tiny_too 10\ntiny 1000\n";

        assert_eq!(rise("tiny", 1_050, recorded), Ok(()));
        assert!(rise("tiny", 1_051, recorded).unwrap_err().contains("1051 instructions"));
        assert!(rise("json", 1, recorded).unwrap_err().contains("no count"));
    }
}
