//! Runs processes on selected cores, and measures their resource usage.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The core that a process is pinned to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Core {
    /// For the target.
    First,
    /// For the generator.
    Last,
    /// Not pinned.
    Any,
}

/// CPU time of a process that has ended, its threads included.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CpuTime {
    pub(crate) user: Duration,
    pub(crate) system: Duration,
}

impl CpuTime {
    pub(crate) fn total(self) -> Duration {
        self.user + self.system
    }
}

/// The binary under test: the one that `BENCH_BINARY` names, or else the default binary.
pub(crate) fn hyperscale() -> anyhow::Result<Command> {
    match std::env::var_os("BENCH_BINARY") {
        Some(path) => command_for(std::path::absolute(path).context("BENCH_BINARY")?),
        None => command_for(default_binary()?),
    }
}

/// The binary that is built into the same directory as this one.
fn default_binary() -> anyhow::Result<PathBuf> {
    let own: PathBuf = std::env::current_exe().context("the path of this program")?;
    Ok(own.with_file_name("hyperscale"))
}

fn command_for(binary: PathBuf) -> anyhow::Result<Command> {
    anyhow::ensure!(binary.exists(), "{} is missing: build it first", binary.display());
    let mut command = Command::new(binary);
    // The benchmarks report missing load as a result; it must not make them fail.
    command.env("HYPERSCALE_MAX_MISSING", "100%");
    command.env("HYPERSCALE_LOG", "error");
    Ok(command)
}

pub(crate) fn free_port() -> std::io::Result<u16> {
    Ok(std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

pub(crate) fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn spawn(_: &mut Command, _: Core) -> anyhow::Result<Child> {
    anyhow::bail!("the benchmarks pin processes to cores, which needs Linux")
}

/// Starts a process on a core.
#[cfg(target_os = "linux")]
pub(crate) fn spawn(command: &mut Command, core: Core) -> anyhow::Result<Child> {
    use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};

    let this = Pid::from_raw(0);
    let all = sched_getaffinity(this).context("the cores of this process")?;
    let allowed: Vec<usize> =
        (0..CpuSet::count()).filter(|&cpu| all.is_set(cpu).unwrap_or(false)).collect();
    let chosen = match core {
        Core::First => allowed.first(),
        Core::Last => allowed.last(),
        Core::Any => None,
    };
    if let Some(&cpu) = chosen {
        let mut only = CpuSet::new();
        only.set(cpu).context("a set of one core")?;
        // The child inherits the affinity.
        sched_setaffinity(this, &only).context("pinning to a core")?;
    }
    let child = command.spawn();
    sched_setaffinity(this, &all).context("unpinning")?;
    child.with_context(|| format!("starting {}", command.get_program().display()))
}

/// Runs a process to its end, and returns its standard output and CPU time.
pub(crate) fn run(command: &mut Command, core: Core) -> anyhow::Result<(String, CpuTime)> {
    run_with_warnings(command, core).map(|(text, _, used)| (text, used))
}

/// Like `run`, with standard error as the second string.
pub(crate) fn run_with_warnings(
    command: &mut Command,
    core: Core,
) -> anyhow::Result<(String, String, CpuTime)> {
    let before = children()?;
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).stdin(Stdio::null());
    let output = spawn(command, core)?.wait_with_output().context("waiting for a process")?;
    let after = children()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    anyhow::ensure!(
        output.status.success(),
        "{} ended with {}: {text}{}",
        command.get_program().display(),
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    let used = CpuTime { user: after.user - before.user, system: after.system - before.system };
    Ok((text, String::from_utf8_lossy(&output.stderr).into_owned(), used))
}

/// Runs a process to its end, and returns its peak resident memory.
pub(crate) fn peak_kib(command: &mut Command) -> anyhow::Result<u64> {
    let mut running = Running(spawn(command.stdout(Stdio::null()), Core::Last)?);
    let (path, mut peak) = (format!("/proc/{}/status", running.0.id()), 0);
    let mut ended = None;
    crate::clock::until("the test has ended", Duration::from_secs(300), || {
        let status = std::fs::read_to_string(&path).context("the status of a process")?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        peak = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse().ok()).unwrap_or(peak);
        ended = running.0.try_wait().context("waiting for a process")?;
        Ok(ended.is_some())
    })?;
    anyhow::ensure!(ended.is_some_and(|status| status.success()), "it ended with {ended:?}");
    Ok(peak)
}

/// Total CPU time of all children that have been waited for.
fn children() -> anyhow::Result<CpuTime> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).context("the usage of children")?;
    let time = |value: nix::sys::time::TimeVal| {
        let micros = u64::try_from(value.tv_usec()).unwrap_or(0);
        Duration::from_secs(u64::try_from(value.tv_sec()).unwrap_or(0))
            + Duration::from_micros(micros)
    };
    Ok(CpuTime { user: time(usage.user_time()), system: time(usage.system_time()) })
}

/// Resident memory of a running process, in KiB.
pub(crate) fn resident_kib(process: u32) -> anyhow::Result<u64> {
    memory_kib(process, "VmRSS:")
}

/// The highest resident memory that a running process has had, in KiB.
pub(crate) fn peak_resident_kib(process: u32) -> anyhow::Result<u64> {
    memory_kib(process, "VmHWM:")
}

fn memory_kib(process: u32, field: &str) -> anyhow::Result<u64> {
    let path = format!("/proc/{process}/status");
    let text = std::fs::read_to_string(&path).context(path)?;
    let line = text.lines().find_map(|line| line.strip_prefix(field));
    let number = line.and_then(|line| line.trim().split(' ').next()?.parse().ok());
    number.context("the status of a process has no memory")
}

/// CPU time of a running process so far.
pub(crate) fn cpu_time(process: u32) -> anyhow::Result<Duration> {
    let path = format!("/proc/{process}/stat");
    let text = std::fs::read_to_string(&path).context(path)?;
    // User and system time follow the name as fields 14 and 15, in hundredths of a second.
    let fields = text.rsplit_once(") ").map_or("", |(_, fields)| fields).split(' ');
    let ticks: Result<u64, _> = fields.skip(11).take(2).map(str::parse::<u64>).sum();
    Ok(Duration::from_millis(10 * ticks.context("the times of a process")?))
}

/// The built-in target, which is killed on drop.
#[derive(Debug)]
pub(crate) struct Target {
    child: Running,
    /// `scheme://address`.
    pub(crate) url: String,
    pub(crate) address: String,
    is_tls: bool,
}

impl Target {
    /// Starts one on the first core.
    pub(crate) fn start(is_tls: bool) -> anyhow::Result<Self> {
        // Binaries that are compared must have the same target.
        let mut command = command_for(default_binary()?)?;
        command.args(["target", "--listen", "127.0.0.1:0", "--threads", "1", "--any-path"]);
        if is_tls {
            command.arg("--tls");
        }
        command.stdout(Stdio::piped());
        let mut child = spawn(&mut command, Core::First)?;
        let stdout = child.stdout.take().context("the target's output")?;
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line).context("the target's address")?;
        let url = line.trim().rsplit(' ').next().unwrap_or_default().to_owned();
        let (_, address) = url.split_once("://").context("the target's address")?;
        let address = address.to_owned();
        Ok(Self { child: Running(child), url, address, is_tls })
    }

    /// The target's counters. Fails for a target with TLS.
    pub(crate) fn stats(&self) -> anyhow::Result<hyperscale_demo_server::Stats> {
        anyhow::ensure!(!self.is_tls, "the counters of a target with TLS are not read");
        let body = crate::http::get(&self.address, "/_target/stats")?;
        serde_json::from_slice(&body).context("the target's counters")
    }

    /// Suspends the target for `time`.
    pub(crate) fn freeze(&self, time: Duration) -> anyhow::Result<()> {
        let pid = Pid::from_raw(i32::try_from(self.child.0.id()).context("a process id")?);
        kill(pid, Signal::SIGSTOP).context("freezing the target")?;
        crate::clock::sleep(time);
        kill(pid, Signal::SIGCONT).context("thawing the target")
    }
}

/// A process that is killed on drop.
#[derive(Debug)]
pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let ended = self.0.kill().and_then(|()| self.0.wait());
        debug_assert!(ended.is_ok(), "a child can be killed and waited for");
    }
}
