//! Runs a case with real processes and sockets on loopback. It needs Linux.

mod nginx;
mod nodes;
mod senders;
mod server;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use hyperscale_testkit::{Ended, Process, StallWatch, WITHIN, World};

use self::nginx::Nginx;
use self::nodes::Nodes;
use self::server::ModelServer;
use crate::case::{Case, Deed, Placement, Role, Server};
use crate::director::{Director, Order};
use crate::error::LabError;
use crate::languages::write_test;
use crate::log::Log;
use crate::observation::{Observation, Outputs};

/// The interval at which the director looks at the log.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time after which a case counts as hanging.
const RUN_LIMIT: Duration = Duration::from_secs(150);

/// What a real run has shown.
#[derive(Debug)]
pub struct RealRun {
    pub observation: Observation,
    /// The content of `--out record`.
    pub record: Vec<u8>,
}

/// Runs a case with the Hyperscale at the absolute path `program`. A locustfile needs a Python with
/// Locust on the `PATH`.
///
/// # Errors
///
/// If a command fails, or if a node exits by itself.
///
/// # Panics
///
/// If a process cannot start, or hangs.
pub fn run_real(case: &Case, program: &Path) -> Result<RealRun, LabError> {
    if case.baseline.is_some() {
        return Err(LabError::Unsupported("a comparison needs a virtual run"));
    }

    let site = Site { world: World::new(), program };
    let stalls = StallWatch::start();
    let (log, client) = match case.target.server {
        Server::Model => {
            let server = ModelServer::start(case)?;
            let client = if case.cluster.is_local {
                site.start_test(case, &server.url, None).end(RUN_LIMIT)
            } else {
                site.direct(case, &server)?
            };
            (server.finish()?, client)
        }
        Server::Nginx => {
            let nginx = Nginx::start(&site.world, case);
            let client = site.start_test(case, &nginx.url, None).end(RUN_LIMIT);
            (nginx.finish()?, client)
        }
    };

    let log = Log { stall: Some(stalls.longest().as_secs_f64()), ..log };
    site.read_outputs(log, &client)
}

/// The directory of a run, and the program under test.
struct Site<'a> {
    world: World,
    program: &'a Path,
}

impl Site<'_> {
    fn start_test(&self, case: &Case, url: &str, nodes: Option<&Nodes<'_>>) -> Process {
        // The test has its own folder, because everything beside a locustfile is uploaded.
        let test = write_test(case, url);
        self.world.write(&format!("test/{}", test.file_name), &test.text);

        let mut command = self.world.of(self.program);
        command.current_dir(self.world.path("test"));
        if let Some(nodes) = nodes {
            nodes.add_gates(command.args(["submit", test.file_name, "--watch"]));
            command.args(match case.cluster.placement {
                Placement::Workers(count) => Some(format!("--workers={count}")),
                Placement::Cores(count) => Some(format!("--cores={count}")),
                Placement::Anywhere | Placement::Datacenters { .. } => None,
            });
        } else {
            command.args(["run", test.file_name]);
            command.arg(format!("--cores={}", case.cluster.workers[0].cores));
        }

        command.args(["--out=json=../summary.json", "--out=csv=../series.csv"]);
        command.args(["--out=junit=../junit.xml", "--out=record=../run.record"]);
        command.args(test.overrides.iter().map(|(key, value)| format!("--set={key}={value}")));
        Process::start(command.arg("--quiet").args(&test.flags))
    }

    /// Runs the test on its own cluster, performs the actions, and returns the end of the client.
    fn direct(&self, case: &Case, server: &ModelServer) -> Result<Ended, LabError> {
        let mut nodes = Nodes::start(&self.world, self.program, &case.cluster, server.senders())?;
        let mut director = Director::new(case, &server.target);
        let mut client: Option<Process> = None;
        let mut job = None;

        while client.as_mut().is_none_or(Process::is_running) {
            if client.is_some() && job.is_none() {
                job = nodes.job();
            }
            match director.next_order(job.is_some()) {
                Some(Order::Submit) => {
                    client = Some(self.start_test(case, &server.url, Some(&nodes)))
                }
                Some(Order::Restart(name)) => {
                    nodes.restart(&name)?;
                    director.note_restarted();
                }
                Some(Order::Perform(deed)) => {
                    let victim = self.perform(deed, job.as_deref(), &director, &mut nodes)?;
                    director.note_performed(deed, victim);
                }
                None => std::thread::park_timeout(POLL_INTERVAL),
            }
            if server.target.now() > RUN_LIMIT.as_secs_f64() {
                return Err(LabError::Hang(RUN_LIMIT.as_secs_f64()));
            }
        }

        nodes.check_exits()?;
        client.map(|client| client.end(WITHIN)).ok_or(LabError::Unsupported("no job was submitted"))
    }

    /// Returns the node that was hit.
    fn perform(
        &self,
        deed: &Deed,
        job: Option<&str>,
        director: &Director<'_>,
        nodes: &mut Nodes<'_>,
    ) -> Result<Option<String>, LabError> {
        let job = job.unwrap_or_default();
        let mut command = self.world.of(self.program);
        match deed {
            Deed::Pause => command.args(["jobs", "pause", job]),
            Deed::Resume => command.args(["jobs", "resume", job]),
            Deed::Scale { workflow, factor } => {
                command.args(["jobs", "scale", job, &format!("{workflow}={:.0}%", factor * 100.0)])
            }
            Deed::Hit(hit) => {
                let victim = match hit.role {
                    Role::Worker => director.busy_worker(),
                    role => nodes.in_charge(role),
                };
                nodes.hit(&victim, hit.signal)?;
                return Ok(Some(victim));
            }
        };

        nodes.add_gates(&mut command);
        run_to_success(&mut command).map(|()| None)
    }

    fn read_outputs(&self, log: Log, client: &Ended) -> Result<RealRun, LabError> {
        if !self.world.path("summary.json").exists() {
            return Err(LabError::Command(client.to_string()));
        }

        let outputs = Outputs {
            summary: serde_json::from_str(&self.world.read("summary.json"))?,
            csv: self.world.read("series.csv"),
            junit: self.world.read("junit.xml"),
            exit_code: Some(client.status.code().unwrap_or(-1)),
        };
        let record = std::fs::read(self.world.path("run.record"))?;
        Ok(RealRun { observation: Observation { log, outputs }, record })
    }
}

fn run_to_success(command: &mut Command) -> Result<(), LabError> {
    let ended = Process::start(command).end(WITHIN);
    if ended.status.success() { Ok(()) } else { Err(LabError::Command(ended.to_string())) }
}
