//! The machines of one test, and what the test can observe on them.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use hyperscale_testkit::{Ended, Process, WITHIN, World, is_whole, now, read_json, until};
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};

pub(super) const HOSTS: [&str; 3] = ["alpha", "beta", "gamma"];
/// Several tests may copy and hash a large debug binary at the same time.
pub(super) const RUN_LIMIT: Duration = Duration::from_secs(180);

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../.ci/machines");
/// The binary and the machines share a file system, so a hard link can replace a copy.
const SCRATCH: &str = env!("CARGO_TARGET_TMPDIR");

/// Each bed has this test as `test.yaml`. It sends 60 requests.
const TEST: &str = "
target: http://target
workflows:
  shop:
    load: { vus: 6, iterations: 10 }
    steps:
      - get: /load
";

pub(super) static BINARY: LazyLock<StrippedBinary> = LazyLock::new(StrippedBinary::new);

/// A client, a target and the hosts, which are removed when the test ends in any way.
pub(super) struct Bed {
    /// The process `.ci/machines hold`.
    holder: Child,
    directory: TempDir,
    home_name: &'static str,
    /// The `PATH` of the client.
    programs: String,
    /// The client's working directory.
    pub(super) world: World,
}

impl Bed {
    /// Starts machines that accept only SSH connections.
    pub(super) fn new() -> Self {
        Self::with_home("tester")
    }

    pub(super) fn with_home(name: &'static str) -> Self {
        Self::start(name, &["--firewall"])
    }

    pub(super) fn without_firewall() -> Self {
        Self::start("tester", &[])
    }

    fn start(home_name: &'static str, options: &[&str]) -> Self {
        // Uploads keep the cores busy, and beside many of them workers would lose their leases.
        let world = World::quiet();
        world.write("test.yaml", TEST);
        let directory = TempDir::with_prefix_in("machines-", SCRATCH).unwrap();

        let mut command = world.of(SCRIPT);
        command.args(["hold", "--home", home_name]).args(options);
        command.env("MACHINES_DIR", directory.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        // In a process group of its own, the script can clean up after the tests' group is killed.
        let holder = command.process_group(0).spawn().unwrap();
        let programs = std::env::var("PATH").unwrap();
        let mut bed = Self { holder, directory, home_name, programs, world };

        let mut line = String::new();
        BufReader::new(bed.holder.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert!(line.starts_with("The machines are up"), "see the error of .ci/machines above");
        bed
    }

    /// Fills the hosts' caches as an earlier run would, which saves several seconds per host.
    pub(super) fn with_cached_binary(self) -> Self {
        for host in HOSTS {
            let entry = self.cache_entry(host);
            fs::create_dir_all(entry.parent().unwrap()).unwrap();
            fs::write(entry.with_file_name(format!("used-{}", BINARY.checksum)), "").unwrap();
            self.as_root(host, "chown -R tester /home/*");
            fs::hard_link(&BINARY.path, entry).unwrap();
        }
        self
    }

    /// Makes the client find this program under the name `ssh`.
    pub(super) fn with_ssh_client(mut self, program: &str) -> Self {
        let found = output_of(Command::new("which").arg(program));
        let directory = self.world.path("bin");
        fs::create_dir(&directory).unwrap();
        std::os::unix::fs::symlink(found.trim_end(), directory.join("ssh")).unwrap();
        self.programs = format!("{}:{}", directory.display(), self.programs);
        self
    }

    /// Adds settings to a host's SSH server, and waits until it has restarted.
    pub(super) fn configure_server(&self, host: &str, settings: &str) {
        let config = self.path(&format!("{host}.ssh/sshd_config"));
        let old_settings = fs::read_to_string(&config).unwrap();
        fs::write(config, format!("{settings}\n{old_settings}")).unwrap();
        let count_starts = || self.server_log(host).matches("Server listening on 0.0.0.0").count();
        let starts = count_starts();

        self.as_root(host, "kill -HUP 1");
        until("the restart of sshd", WITHIN, || (count_starts() > starts).then_some(()));
    }

    pub(super) fn server_log(&self, host: &str) -> String {
        fs::read_to_string(self.path("log").join(host)).unwrap()
    }

    /// The real path of a file of the machines, such as `alpha/tmp` or `client/.ssh/config`.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join("state").join(name)
    }

    pub(super) fn home(&self, host: &str) -> PathBuf {
        self.path(host).join("home").join(self.home_name)
    }

    pub(super) fn cache_entry(&self, host: &str) -> PathBuf {
        self.home(host).join(format!(".cache/hyperscale/hyperscale-{}", BINARY.checksum))
    }

    fn script(&self) -> Command {
        let mut command = self.world.of(SCRIPT);
        command.env("MACHINES_DIR", self.directory.path());
        command
    }

    /// Runs shell code on a machine without SSH, and returns its output.
    #[track_caller]
    pub(super) fn as_root(&self, machine: &str, code: &str) -> String {
        output_of(self.script().args(["on", machine, "bash", "-ec", code]))
    }

    /// Starts a command line in the user's shell on a host.
    pub(super) fn as_user(&self, host: &str, line: &str) -> Process {
        Process::start(self.script().args(["run", "ssh", host, line]))
    }

    /// The `hyperscale` command on the client. It leads a process group, as it would in a terminal.
    pub(super) fn client(&self) -> Command {
        let mut command = self.script();
        command.args(["run", "setsid"]).arg(&BINARY.path).env("PATH", &self.programs);
        command
    }

    /// Starts a command with `--on ssh`. With one core per worker, the division of the load does
    /// not depend on the real machine.
    pub(super) fn start_over_ssh(&self, line: &str) -> Process {
        let flags = ["--on", "ssh", "--worker-cpu", "1"];
        Process::start(self.client().args(line.split(' ')).args(flags))
    }

    /// Runs `test.yaml` over SSH.
    #[track_caller]
    pub(super) fn run_test(&self, flags: &str) -> Ended {
        let line = format!("run test.yaml --out json=summary.json {flags}");
        self.start_over_ssh(&line).end(RUN_LIMIT)
    }

    pub(super) fn summary(&self) -> Value {
        read_json(&self.world.path("summary.json"))
    }

    /// Counts the requests in the target's log whose path has a prefix, by the sending machine.
    pub(super) fn requests_to(&self, prefix: &str) -> BTreeMap<String, u64> {
        let hosts = fs::read_to_string(self.path("hosts")).unwrap();
        let names: BTreeMap<&str, &str> =
            hosts.lines().filter_map(|line| line.split_once(' ')).collect();
        let log = fs::read_to_string(self.path("requests")).unwrap();

        let mut counts = BTreeMap::new();
        for (address, path) in log.lines().filter_map(|line| line.split_once(' ')) {
            if path.starts_with(prefix) {
                *counts.entry(names[address].to_owned()).or_default() += 1;
            }
        }
        counts
    }

    /// The number of requests that the target has received from the tests.
    pub(super) fn received(&self) -> u64 {
        self.requests_to("/load").values().sum()
    }

    pub(super) fn senders(&self) -> Vec<String> {
        self.requests_to("/load").into_keys().collect()
    }

    /// Waits until the target has received `count` more requests from a run.
    #[track_caller]
    pub(super) fn until_more_requests(&self, run: &mut Process, count: u64) {
        let wanted = self.received() + count;
        until("more requests at the target", RUN_LIMIT, || {
            let is_running = run.is_running();
            let has_arrived = self.received() >= wanted;
            assert!(has_arrived || is_running, "the run has ended:\n{}", run.stderr.text());
            has_arrived.then_some(())
        });
    }

    /// Asserts that these hosts have sent all of `test.yaml`, and that the report has the target's
    /// count for each of them.
    #[track_caller]
    pub(super) fn expect_whole_test_from(&self, hosts: &[&str]) {
        is_whole(&self.world, 60);
        assert_eq!(self.senders(), hosts);
        assert_eq!(requests_by_name(&self.summary()["workers"]), self.requests_to("/load"));
    }

    /// The ID and the command line of each process on a machine, except the bed's own.
    pub(super) fn processes(&self, machine: &str) -> BTreeMap<u32, String> {
        let table = self.as_root(machine, "exec ps -eww -o pid=,args=");
        let rows = table.lines().map(|row| row.trim_start().split_once(' ').unwrap());
        rows.filter(|(id, line)| *id != "1" && !line.starts_with("ps "))
            .map(|(id, line)| (id.parse().unwrap(), line.to_owned()))
            .collect()
    }

    /// The ID, on its machine, of the first process whose command line contains `words`.
    pub(super) fn find_process(&self, machine: &str, words: &str) -> Option<u32> {
        self.processes(machine).into_iter().find(|(_, line)| line.contains(words)).map(|(id, _)| id)
    }

    /// The files with a private key on a host, or in the client's temporary directory.
    pub(super) fn key_files(&self, machine: &str) -> Vec<PathBuf> {
        let directory = if machine == "client" { "client/tmp" } else { machine };
        let mut files = files_below(&self.path(directory));
        files.retain(|file| file.extension().is_some_and(|extension| extension == "key"));
        files
    }

    /// Waits until no machine has a process or a key of the run, and no host a temporary file.
    #[track_caller]
    pub(super) fn expect_nothing_left(&self) {
        for machine in HOSTS.into_iter().chain(["jump", "client"]) {
            self.expect_nothing_left_on(machine);
        }
    }

    #[track_caller]
    pub(super) fn expect_nothing_left_on(&self, machine: &str) {
        let began = now();
        let processes = until("the end of the processes", RUN_LIMIT, || {
            let mut processes = self.processes(machine);
            // After a silent cut, sshd keeps the empty session until TCP gives up.
            processes.retain(|_, line| !line.starts_with("sshd"));
            (processes.is_empty() || began.elapsed() > WITHIN).then_some(processes)
        });
        assert!(processes.is_empty(), "left on {machine}: {processes:#?}");

        let keys = self.key_files(machine);
        assert!(keys.is_empty(), "left on {machine}: {keys:#?}");
        if machine != "client" {
            assert_eq!(self.as_root(machine, "ls -A /tmp"), "", "left in /tmp on {machine}");
        }
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        // `wait` first closes the script's standard input.
        let status = self.holder.wait().unwrap();
        assert!(status.success() || std::thread::panicking(), "cannot remove the machines");
    }
}

/// The program under test without its symbols, which are a third of its size.
pub(super) struct StrippedBinary {
    pub(super) path: PathBuf,
    pub(super) checksum: String,
}

impl StrippedBinary {
    fn new() -> Self {
        let path = Path::new(SCRATCH).join("hyperscale");
        let built_at = fs::metadata(crate::HYPERSCALE).unwrap().modified().unwrap();
        let copy_built_at = fs::metadata(&path).and_then(|metadata| metadata.modified());

        // Another run of these tests may be using a current copy.
        if !copy_built_at.is_ok_and(|time| time == built_at) {
            let copy = NamedTempFile::new_in(SCRATCH).unwrap().into_temp_path();
            let flags = ["--strip", "--preserve-timestamps", "--mode=755"];
            output_of(Command::new("install").args(flags).arg(crate::HYPERSCALE).arg(&copy));
            copy.persist(&path).unwrap();
        }
        Self { checksum: checksum_of(&path), path }
    }
}

pub(super) fn checksum_of(file: &Path) -> String {
    output_of(Command::new("sha256sum").arg(file)).split(' ').next().unwrap().to_owned()
}

/// Reads the table of workers or datacenters in a summary.
pub(super) fn requests_by_name(table: &Value) -> BTreeMap<String, u64> {
    let rows = table.as_array().unwrap().iter();
    rows.map(|row| (row["name"].as_str().unwrap().to_owned(), row["requests"].as_u64().unwrap()))
        .collect()
}

pub(super) fn files_below(directory: &Path) -> Vec<PathBuf> {
    let filter = ["-ignore_readdir_race", "-type", "f"];
    output_of(Command::new("find").arg(directory).args(filter)).lines().map(PathBuf::from).collect()
}

#[track_caller]
pub(super) fn output_of(command: &mut Command) -> String {
    let ended = Process::start(command).end(WITHIN);
    assert!(ended.status.success(), "{command:?}: {ended}");
    ended.stdout
}
