//! Processes under test, and what is asked of them from outside.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

pub(crate) use crate::process::{Ended, Process, WITHIN, now, until};

/// Whether runs are as long as before a release, or longer.
pub(crate) fn is_long() -> bool {
    std::env::var("HYPERSCALE_E2E").is_ok_and(|value| value == "long") || is_nightly()
}

/// Whether runs are as long as in a night.
pub(crate) fn is_nightly() -> bool {
    std::env::var("HYPERSCALE_E2E").is_ok_and(|value| value == "nightly")
}

/// Whether the soak takes its half hour.
pub(crate) fn is_soak() -> bool {
    std::env::var("HYPERSCALE_E2E").is_ok_and(|value| value == "soak")
}

/// Tests that measure time have the machine for themselves among those of this binary.
static MACHINE: RwLock<()> = RwLock::new(());

enum Share {
    Shared { _guard: RwLockReadGuard<'static, ()> },
    Alone { _guard: RwLockWriteGuard<'static, ()> },
}

/// A directory of its own, and the processes that work in it.
pub(crate) struct World {
    _share: Share,
    directory: TempDir,
}

impl Drop for World {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            crate::account::check_histories(self.directory.path());
        }
    }
}

impl World {
    pub(crate) fn new() -> Self {
        let guard = MACHINE.read().unwrap_or_else(PoisonError::into_inner);
        Self { _share: Share::Shared { _guard: guard }, directory: tempfile::tempdir().unwrap() }
    }

    /// While no other world is there.
    pub(crate) fn alone() -> Self {
        let guard = MACHINE.write().unwrap_or_else(PoisonError::into_inner);
        Self { _share: Share::Alone { _guard: guard }, directory: tempfile::tempdir().unwrap() }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(name);
        std::fs::write(&path, bytes).unwrap();
        path
    }

    /// The command line, with nothing of the environment that could change what it does. Tests share
    /// a busy machine, on which a short load can lose any share of its starts: that changes no verdict.
    /// Their loads are tiny, and are still meant to run on every worker.
    pub(crate) fn command(&self) -> Command {
        let mut command = self.strict_command();
        command.env("HYPERSCALE_MAX_MISSING", "100%").env("HYPERSCALE_SIZING", "all");
        command
    }

    /// The same with the defaults of `max_missing` and `sizing`.
    pub(crate) fn strict_command(&self) -> Command {
        self.of(env!("CARGO_BIN_EXE_hyperscale"))
    }

    /// The same through a shell: `script` sees the binary as `$0` and its arguments as `$@`.
    pub(crate) fn shell(&self, script: &str) -> Command {
        let mut command = self.of("sh");
        command
            .args(["-c", script, env!("CARGO_BIN_EXE_hyperscale")])
            .env("HYPERSCALE_MAX_MISSING", "100%");
        command
    }

    pub(crate) fn of(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        for (name, _) in std::env::vars_os() {
            let upper = name.to_string_lossy().to_uppercase();
            if upper.starts_with("HYPERSCALE_") || upper.ends_with("_PROXY") {
                command.env_remove(name);
            }
        }
        command
            .env("XDG_STATE_HOME", self.path("state"))
            .env("XDG_DATA_HOME", self.path("share"))
            .env("NO_COLOR", "1")
            .env("K6_NO_USAGE_REPORT", "true")
            .current_dir(self.directory.path());
        command
    }

    /// Runs a command to its end.
    #[track_caller]
    pub(crate) fn run<I: IntoIterator<Item = S>, S: AsRef<OsStr>>(&self, arguments: I) -> Ended {
        self.start(arguments).end(WITHIN)
    }

    #[track_caller]
    pub(crate) fn start<I: IntoIterator<Item = S>, S: AsRef<OsStr>>(
        &self,
        arguments: I,
    ) -> Process {
        let mut command = self.command();
        command.args(arguments);
        Process::start(&mut command)
    }

    /// Runs a test on this machine; also returns its summary.
    #[track_caller]
    pub(crate) fn run_test(&self, test: &Path, more: &[&str]) -> (Ended, Value) {
        let path = self.path("summary.json");
        let mut command = self.command();
        // Some targets are there to refuse connections.
        let always = ["--force", "--out", "json=summary.json"];
        command.arg("run").arg(test).args(always).args(more);
        let ended = Process::start(&mut command).end(WITHIN);
        assert!(path.exists(), "no summary was written: {ended}");
        let summary = read_json(&path);
        std::fs::remove_file(&path).unwrap();
        (ended, summary)
    }

    /// A target that counts.
    #[track_caller]
    pub(crate) fn target(&self) -> Target {
        let process = self.start(["target", "--listen", "127.0.0.1:0"]);
        let address = process.announced("listening on http://");
        Target { _process: process, address }
    }

    /// A gate and a manager, which keep what they know in `data`.
    #[track_caller]
    pub(crate) fn control(&self) -> Control {
        self.control_at("127.0.0.1:0", "127.0.0.1:0")
    }

    #[track_caller]
    pub(crate) fn control_at(&self, nodes: &str, api: &str) -> Control {
        self.control_with(nodes, api, &[])
    }

    #[track_caller]
    pub(crate) fn control_with(&self, nodes: &str, api: &str, more: &[&str]) -> Control {
        let data = self.path("data");
        let words = [
            OsStr::new("serve"),
            OsStr::new("--roles"),
            OsStr::new("gate,manager"),
            OsStr::new("--listen"),
            OsStr::new(nodes),
            OsStr::new("--api"),
            OsStr::new(api),
            OsStr::new("--data-dir"),
            data.as_os_str(),
            // Tests look more often than people do.
            OsStr::new("--api-rate"),
            OsStr::new("10000"),
            OsStr::new("--api-burst"),
            OsStr::new("10000"),
        ];
        let process = self.start(words.into_iter().chain(more.iter().map(OsStr::new)));
        let nodes = process.announced("listening for nodes on ");
        let api = process.announced("API on http://").trim_end_matches("/api/v1").to_owned();
        Control { process, nodes, api }
    }

    /// A worker with one core.
    #[track_caller]
    pub(crate) fn worker(&self, control: &Control) -> Process {
        self.worker_of(control, 1)
    }

    #[track_caller]
    pub(crate) fn worker_of(&self, control: &Control, cores: usize) -> Process {
        self.worker_with(control, &["--cores", &cores.to_string()])
    }

    #[track_caller]
    pub(crate) fn worker_with(&self, control: &Control, more: &[&str]) -> Process {
        let certificates = self.path("data/development-certificates/worker");
        let mut command = self.command();
        command.args(["worker", "--join", &control.nodes, "--certs"]).arg(certificates);
        Process::start(command.args(more))
    }

    /// A gate, a manager and so many workers, ready to work.
    #[track_caller]
    pub(crate) fn system(&self, workers: usize) -> (Control, Vec<Process>) {
        let control = self.control();
        let workers: Vec<Process> = (0..workers).map(|_| self.worker(&control)).collect();
        control.until_free(workers.len());
        (control, workers)
    }

    /// Certificates for nodes of all roles in a datacenter, of this world's one authority.
    #[track_caller]
    pub(crate) fn certificates(&self, datacenter: &str) -> PathBuf {
        let (authority, certificates) =
            (self.path("ca"), self.path(&format!("certificates-{datacenter}")));
        if !authority.exists() {
            let words = ["cert", "init", "--out"].map(OsStr::new);
            self.run(words.into_iter().chain([authority.as_os_str()])).expect(0);
        }
        let words = ["cert", "node", "--roles", "gate,manager,worker", "--datacenter", datacenter];
        let places = [OsStr::new("--ca"), authority.as_os_str(), OsStr::new("--out")];
        let words = words.into_iter().map(OsStr::new).chain(places);
        self.run(words.chain([certificates.as_os_str()])).expect(0);
        certificates
    }

    /// Submits a test; the answer is the job.
    #[track_caller]
    pub(crate) fn submit(&self, control: &Control, test: &Path) -> String {
        let ended = self.run([
            OsStr::new("submit"),
            test.as_os_str(),
            OsStr::new("--gate"),
            control.gate(),
        ]);
        ended.expect(0);
        ended.stdout.trim().to_owned()
    }

    /// The summary of a job that has ended or will, as `results --out json` writes it.
    #[track_caller]
    pub(crate) fn summary(&self, control: &Control, job: &str) -> Value {
        control.until_ended(job);
        let path = self.path(&format!("{job}.json"));
        let out = format!("json={}", path.display());
        let ended = self.run([
            OsStr::new("results"),
            OsStr::new(job),
            OsStr::new("--gate"),
            control.gate(),
            OsStr::new("--out"),
            OsStr::new(&out),
        ]);
        assert!(path.exists(), "no summary was written: {ended}");
        read_json(&path)
    }
}

/// What an API answers, once it does.
pub(crate) fn get_json(api: &str, path: &str) -> Option<Value> {
    let (status, body) = try_http(api, "GET", path, &[], "").ok()?;
    serde_json::from_str(&body).ok().filter(|_| status == 200)
}

/// Nodes of a cluster must know where the others will be before they are there, and find their
/// places again when they come back. So these ports are none of those that connections get (from
/// 32768 on), and no two tests of this process get the same.
pub(crate) fn free_addresses(count: usize) -> Vec<String> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Processes that start together have neighboring IDs.
    let from = 21_000 + std::process::id() % 5_000 * 307 % 5_000;
    let next = || format!("127.0.0.1:{}", from + NEXT.fetch_add(1, Ordering::Relaxed) % 6_000);
    let free = std::iter::repeat_with(next).filter(|address| TcpListener::bind(address).is_ok());
    free.take(count).collect()
}

/// In the summary that was written, nothing was lost, restarted or counted twice.
#[track_caller]
pub(crate) fn is_whole(world: &World, counted: u64) {
    let summary = read_json(&world.path("summary.json"));
    sums_up(&summary);
    assert_eq!(summary["status"], "completed", "{summary:#}");
    assert_eq!(summary["partial"], false, "{summary:#}");
    assert_eq!(summary["totals"]["requests"].as_u64(), Some(counted), "{summary:#}");
}

#[track_caller]
pub(crate) fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

/// A target that counts.
pub(crate) struct Target {
    _process: Process,
    pub(crate) address: String,
}

/// What a target has counted.
#[derive(Debug, Clone)]
pub(crate) struct Counted {
    pub(crate) requests: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    /// Requests of protocols other than HTTP.
    pub(crate) messages: u64,
    pub(crate) per_second: Vec<u64>,
}

impl Target {
    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    #[track_caller]
    pub(crate) fn counted(&self) -> Counted {
        let (status, stats) = http(&self.address, "GET", "/_target/stats", &[], "");
        assert_eq!(status, 200, "{stats}");
        let stats: Value = serde_json::from_str(&stats).unwrap();
        let number = |name: &str| stats[name].as_u64().unwrap();
        Counted {
            requests: number("requests"),
            bytes_in: number("bytes_in"),
            bytes_out: number("bytes_out"),
            messages: number("messages"),
            per_second: (stats["per_second"].as_array().unwrap().iter())
                .map(|count| count.as_u64().unwrap())
                .collect(),
        }
    }

    #[track_caller]
    pub(crate) fn counts_within(&self, length: Duration) -> u64 {
        let (before, since) = (self.counted().requests, now());
        until("the end of a stretch of time", WITHIN, || (since.elapsed() >= length).then_some(()));
        self.counted().requests - before
    }

    pub(crate) fn until_counted(&self, requests: u64) {
        until(&format!("{requests} requests at the target"), WITHIN, || {
            (self.counted().requests >= requests).then_some(())
        });
    }
}

/// A gate with its manager.
pub(crate) struct Control {
    pub(crate) process: Process,
    pub(crate) nodes: String,
    pub(crate) api: String,
}

impl Control {
    pub(crate) fn gate(&self) -> &OsStr {
        OsStr::new(&self.api)
    }

    #[track_caller]
    pub(crate) fn get(&self, path: &str) -> Value {
        let (status, body) = http(&self.api, "GET", &format!("/api/v1{path}"), &[], "");
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    /// Waits until so many cores are free.
    #[track_caller]
    pub(crate) fn until_free(&self, cores: usize) {
        until(&format!("{cores} free cores"), WITHIN, || {
            let (status, body) = try_http(&self.api, "GET", "/api/v1/datacenters", &[], "").ok()?;
            let views: Value = serde_json::from_str(&body).ok().filter(|_| status == 200)?;
            let free: u64 = (views.as_array()?.iter())
                .filter(|view| view["is_fresh"] == true)
                .filter_map(|view| view["free_cores"].as_u64())
                .sum();
            (free >= cores as u64).then_some(())
        });
    }

    #[track_caller]
    pub(crate) fn until_ended(&self, job: &str) -> Value {
        until(&format!("the end of {job}"), 2 * WITHIN, || {
            let view = self.get(&format!("/jobs/{job}"));
            (view["state"]["state"] == "ended").then_some(view)
        })
    }
}

/// One request over a connection of its own.
#[track_caller]
pub(crate) fn http(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> (u16, String) {
    try_http(address, method, path, headers, body).unwrap()
}

pub(crate) fn try_http(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> std::io::Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(WITHIN))?;
    let length = body.len();
    // Sent as a whole: in a flood of connections, the API has seen requests that lacked their beginning
    // when it came in a segment of its own. SYN cookies could explain that.
    let mut request = format!(
        "{method} {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\
         content-type: application/json\r\ncontent-length: {length}\r\n"
    );
    for (name, value) in headers {
        request += &format!("{name}: {value}\r\n");
    }
    request += &format!("\r\n{body}");
    stream.write_all(request.as_bytes())?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    let answer = String::from_utf8_lossy(&answer);
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
    if head.to_ascii_lowercase().contains("transfer-encoding: chunked") {
        return Ok((status, unchunked(body)));
    }
    Ok((status, body.to_owned()))
}

fn unchunked(mut body: &str) -> String {
    let mut whole = String::new();
    while let Some((size, rest)) = body.split_once("\r\n") {
        let size = usize::from_str_radix(size, 16).unwrap_or(0).min(rest.len());
        if size == 0 {
            break;
        }
        whole.push_str(&rest[..size]);
        body = rest[size..].trim_start_matches("\r\n");
    }
    whole
}

/// Checks that requests of a summary sum up: over outcomes, and over steps.
#[track_caller]
pub(crate) fn sums_up(summary: &Value) {
    let sum = |totals: &Value| -> u64 {
        totals["outcomes"].as_object().unwrap().values().map(|n| n.as_u64().unwrap()).sum()
    };
    let totals = &summary["totals"];
    assert_eq!(sum(totals), totals["requests"].as_u64().unwrap(), "outcomes: {totals}");
    let steps = summary["steps"].as_array().unwrap();
    for name in ["requests", "bytes_in", "bytes_out", "retries"] {
        let of_steps: u64 = steps.iter().map(|step| step["totals"][name].as_u64().unwrap()).sum();
        assert_eq!(of_steps, totals[name].as_u64().unwrap(), "{name} of all steps");
    }
    for step in steps {
        let own = &step["totals"];
        assert_eq!(sum(own), own["requests"].as_u64().unwrap(), "{step}");
        // What was cut has a time only if it was overdue, or older than a threshold allows.
        let [all, cut, unanswered] =
            [&own["requests"], &own["outcomes"]["cancelled"], &own["unanswered"]]
                .map(|count| count.as_u64().unwrap());
        for distribution in ["latency_us", "service_time_us"] {
            let count = step[distribution]["count"].as_u64().unwrap();
            assert!((all - cut + unanswered..=all).contains(&count), "{distribution} of {step}");
        }
    }
}

/// The outcomes that occurred, with their counts.
pub(crate) fn outcomes(summary: &Value) -> BTreeMap<String, u64> {
    (summary["totals"]["outcomes"].as_object().unwrap().iter())
        .map(|(name, count)| (name.clone(), count.as_u64().unwrap()))
        .filter(|(_, count)| *count > 0)
        .collect()
}
