//! `hyperscale playground`: a whole cluster on this machine, to see how tests behave under faults.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use hyperscale_playground::{
    ControlRequest, ControlServer, ErrorKind, Fault, Playground, PlaygroundState, Topology,
    WorkerOptions, prepare_directory, send_request,
};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::signals::Signals;
use hyperscale_system::{paths, shell};

use crate::console::print::{print, print_json, say};
use crate::console::web_link::web_link;
use crate::flags::values::{self, ValueError};

/// Maximum time for all nodes to become ready.
const READY_WITHIN: Duration = Duration::from_secs(90);

/// Interval between checks for nodes that have exited.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Flags of `playground`.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  hyperscale playground
  hyperscale playground --gates 3 --datacenters 2 --managers 3 --workers 4
  hyperscale playground list
  hyperscale playground kill gate-0
  hyperscale playground cut dc-1"
)]
pub(crate) struct PlaygroundArgs {
    /// Number of gates: 1, 3 or 5
    #[arg(long = "gates", id = "gate_count", value_name = "N", default_value_t = 3,
          value_parser = clap::builder::ValueParser::new(voter_count))]
    pub(crate) gates: u16,
    /// Number of datacenters
    #[arg(long, value_name = "N", default_value_t = 1,
          value_parser = clap::value_parser!(u16).range(1..=20))]
    pub(crate) datacenters: u16,
    /// Managers per datacenter: 1, 3 or 5
    #[arg(long, value_name = "N", default_value_t = 1,
          value_parser = clap::builder::ValueParser::new(voter_count))]
    pub(crate) managers: u16,
    /// Workers per datacenter
    #[arg(long, value_name = "N", default_value_t = 2,
          value_parser = clap::value_parser!(u16).range(1..=100))]
    pub(crate) workers: u16,
    /// Cores per worker
    #[arg(long = "cores", id = "core_count", value_name = "N", default_value_t = 1,
          value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) cores: u32,
    /// How many cores a job gets if it does not set --cores. With `need`, the job gets as many as
    /// its load requires. With `all`, it gets all free cores
    #[arg(long, value_name = "HOW", default_value = "need", value_parser = ["need", "all"],
          env = "HYPERSCALE_SIZING")]
    pub(crate) sizing: String,
    /// Let the workers run locustfiles. Anyone who can submit a job can then run Python code with
    /// your permissions
    #[arg(long = "allow-python", id = "workers_allow_python")]
    pub(crate) allow_python: bool,
    /// Directory in which the workers write raw samples, such as those of --out requests [default:
    /// none, such jobs are refused]
    #[arg(long = "samples-dir", id = "workers_samples_dir", value_name = "DIR")]
    pub(crate) samples_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    #[command(subcommand)]
    pub(crate) command: Option<PlaygroundCommand>,
}

/// Directory of a playground.
#[derive(Debug, clap::Args)]
pub(crate) struct PlaceArgs {
    /// Directory in which to keep the playground's data [default: a temporary directory]
    #[arg(long, value_name = "DIR", env = "HYPERSCALE_PLAYGROUND")]
    pub(crate) dir: Option<PathBuf>,
}

/// Subcommands for a running playground.
#[derive(Debug, Subcommand)]
pub(crate) enum PlaygroundCommand {
    /// List the nodes and injected faults
    List {
        #[command(flatten)]
        place: PlaceArgs,
        /// Output format: text or json
        #[arg(long, default_value = "text", value_parser = ["text", "json"])]
        output: String,
    },
    /// Kill a node, like a crash
    Kill {
        /// Node name
        #[arg(id = "node")]
        name: String,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Suspend a node; its connections stay open
    Freeze {
        /// Node name
        #[arg(id = "node")]
        name: String,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Resume a suspended node
    Thaw {
        /// Node name
        #[arg(id = "node")]
        name: String,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Restart a node and keep its data. A running node is killed first
    Restart {
        /// Node name
        #[arg(id = "node")]
        name: String,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Disconnect two nodes from each other, or isolate a node or datacenter
    Cut {
        /// Two nodes, one node, or a datacenter
        #[arg(value_name = "NAME", required = true, num_args = 1..=2)]
        names: Vec<String>,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Delay the traffic of a node or datacenter
    Slow {
        /// Node or datacenter name
        #[arg(id = "node")]
        name: String,
        /// Delay in each direction
        #[arg(value_parser = values::duration)]
        delay: Duration,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Drop some of the failure detection (gossip) packets of a node or datacenter
    Lose {
        /// Node or datacenter name
        #[arg(id = "node")]
        name: String,
        /// Percentage of packets to drop
        #[arg(value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(0..=100))]
        loss: u8,
        #[command(flatten)]
        place: PlaceArgs,
    },
    /// Remove all network partitions, delays and packet loss
    Heal {
        #[command(flatten)]
        place: PlaceArgs,
    },
}

/// Parses a number of voters.
fn voter_count(text: &str) -> Result<u16, ValueError> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err(ValueError::Expected("1, 3 or 5")),
    }
}

pub(crate) async fn playground(args: PlaygroundArgs) -> Result<Exit, Failure> {
    if let Some(command) = args.command {
        return send_command(command).await;
    }

    let shape = Topology {
        gates: args.gates,
        datacenters: args.datacenters,
        managers: args.managers,
        workers: args.workers,
        cores: args.cores,
        takes_all_cores: args.sizing == "all",
    };
    let worker_options =
        WorkerOptions { allows_python: args.allow_python, samples_dir: args.samples_dir };
    run(shape, worker_options, &args.place).await
}

/// Sends a subcommand to the process that runs the playground, and prints its response.
async fn send_command(command: PlaygroundCommand) -> Result<Exit, Failure> {
    let as_json = matches!(&command, PlaygroundCommand::List { output, .. } if output == "json");
    let (place, request) = match command {
        PlaygroundCommand::List { place, .. } => (place, ControlRequest::List),
        PlaygroundCommand::Kill { name, place } => (place, ControlRequest::Kill { name }),
        PlaygroundCommand::Freeze { name, place } => (place, ControlRequest::Freeze { name }),
        PlaygroundCommand::Thaw { name, place } => (place, ControlRequest::Thaw { name }),
        PlaygroundCommand::Restart { name, place } => (place, ControlRequest::Restart { name }),
        PlaygroundCommand::Cut { names, place } => (place, ControlRequest::Cut { names }),
        PlaygroundCommand::Slow { name, delay, place } => {
            (place, ControlRequest::Slow { name, delay })
        }
        PlaygroundCommand::Lose { name, loss, place } => {
            (place, ControlRequest::Lose { name, loss })
        }
        PlaygroundCommand::Heal { place } => (place, ControlRequest::Heal),
    };

    // The playground listens on a Unix socket in its directory.
    let (message, state) = send_request(&directory(&place)?, &request).await.map_err(failure_of)?;
    match request {
        ControlRequest::List if as_json => print_json(&state)?,
        ControlRequest::List => print(&table(&state))?,
        _ => print(&message)?,
    }
    Ok(Exit::Passed)
}

/// Runs a playground until it is interrupted.
async fn run(
    shape: Topology,
    worker_options: WorkerOptions,
    place: &PlaceArgs,
) -> Result<Exit, Failure> {
    let mut signals = Signals::new()?;
    let directory = directory(place)?;
    let is_temporary = place.dir.is_none();
    // This clears a dead playground's files from the default directory. A `--dir` must be empty.
    prepare_directory(&directory, is_temporary).await.map_err(failure_of)?;
    // Removes the default directory on every exit path.
    let _cleanup = is_temporary.then(|| RemoveOnDrop(directory.clone()));

    // Subcommands such as `playground kill` arrive on this Unix socket.
    let mut control = ControlServer::listen(&directory).map_err(failure_of)?;
    let mut cluster =
        Playground::start(shape, worker_options, &directory).await.map_err(failure_of)?;
    tokio::select! {
        ready = tokio::time::timeout(READY_WITHIN, cluster.until_ready()) => match ready {
            Ok(ready) => ready.map_err(failure_of)?,
            Err(_timed_out) => return Err(failure_of(cluster.not_ready(READY_WITHIN))),
        },
        () = signals.next() => {
            say("interrupted before the cluster was ready; all nodes are stopped");
            return Ok(Exit::Interrupted);
        }
    }

    // If this process is killed, the next playground uses the state file to detect leftover nodes.
    cluster.write_state().map_err(failure_of)?;
    print(&introduction(&cluster.state(), shape, place.dir.as_deref()))?;
    serve_commands(&mut cluster, &mut control, &mut signals).await;

    // Dropping the cluster ends its processes. Then the control socket and the state file can go.
    say("stopping all nodes");
    drop(cluster);
    hyperscale_playground::remove_runtime_files(&directory);
    Ok(Exit::Passed)
}

/// Executes the subcommands of other processes, and reports nodes that exit, until a signal arrives.
async fn serve_commands(
    cluster: &mut Playground,
    control: &mut ControlServer,
    signals: &mut Signals,
) {
    let mut exit_checks = tokio::time::interval(POLL_INTERVAL);
    loop {
        tokio::select! {
            () = signals.next() => return,
            _ = exit_checks.tick() => {
                for message in cluster.reap() {
                    say(&message);
                }
            }
            received = control.next() => {
                let Some((request, responder)) = received else { continue };
                let outcome = cluster.execute(request).await;
                responder.send(outcome.map(|message| (message, cluster.state()))).await;
            }
        }
    }
}

fn failure_of(error: hyperscale_playground::Error) -> Failure {
    let exit = match error.kind {
        ErrorKind::Invalid => Exit::Invalid,
        ErrorKind::Io => Exit::Io,
        ErrorKind::Listen => Exit::ApiFailed,
        ErrorKind::Unreachable => Exit::Refused,
        ErrorKind::Internal => Exit::Internal,
    };
    Failure::caused(exit, &error.to_string(), &error)
}

/// Removes a directory on drop.
struct RemoveOnDrop(PathBuf);

impl Drop for RemoveOnDrop {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            say(&format!("cannot remove {}: {error}", self.0.display()));
        }
    }
}

/// The playground's directory: `--dir`, or one in the user's state directory.
fn directory(place: &PlaceArgs) -> Result<PathBuf, Failure> {
    let Some(path) = place.dir.clone().or_else(default_directory) else {
        return Err(Failure::new(
            Exit::Invalid,
            "HOME is not set: use --dir to choose a directory",
        ));
    };
    std::path::absolute(&path)
        .map_err(|error| Failure::caused(Exit::Io, &format!("{}", path.display()), &error))
}

fn default_directory() -> Option<PathBuf> {
    Some(paths::state_directory()?.join("hyperscale").join("playground"))
}

/// A summary of the cluster, with commands to try. `directory` is the value of `--dir`, which the
/// suggested commands must repeat.
fn introduction(playground: &PlaygroundState, shape: Topology, directory: Option<&Path>) -> String {
    let Topology { gates, datacenters, managers, workers, cores, .. } = shape;
    let counted = |count: u32, word: &str| match count {
        1 => format!("1 {word}"),
        _ => format!("{count} {word}s"),
    };
    let mut text = format!(
        "ready: {}, {} with {} and {} each, {} in all\ndata and logs: {}\n\n",
        counted(gates.into(), "gate"),
        counted(datacenters.into(), "datacenter"),
        counted(managers.into(), "manager"),
        counted(workers.into(), "worker"),
        counted(u32::from(datacenters) * u32::from(workers) * cores, "core"),
        playground.directory.display(),
    );

    // Only gates have an API, and they come first among the nodes.
    let apis: Vec<String> =
        playground.nodes.iter().filter_map(|node| node.api).map(|api| api.to_string()).collect();
    for (node, api) in playground.nodes.iter().zip(&apis) {
        text.push_str(&format!("  {:<8} http://{api}/api/v1\n", node.name));
    }

    if let Some(api) = playground.nodes.iter().find_map(|node| node.api) {
        text.push_str(&format!("\nweb UI on {}\n", web_link("http", api)));
    }

    let gates = apis.join(",");
    let dir_flag =
        directory.map_or(String::new(), |path| format!(" --dir {}", shell::quote(path.display())));
    text.push_str(&format!(
        "\nin another terminal:\n  hyperscale target\n  hyperscale submit http://127.0.0.1:8080 \
         --rate 100/s --duration 1m --watch --gate {gates}\n  hyperscale cluster status --gate {gates}\n"
    ));
    for example in
        ["list", "kill gate-0", "restart gate-0", "freeze dc-0-worker-0", "cut dc-0", "heal"]
    {
        text.push_str(&format!("  hyperscale playground {example}{dir_flag}\n"));
    }
    text.push_str("\nCtrl-C stops the playground");
    text
}

/// A table of the nodes, followed by the injected network faults.
fn table(playground: &PlaygroundState) -> String {
    let mut lines = Vec::new();
    for node in &playground.nodes {
        let pid = node.pid.map_or("-".to_owned(), |pid| pid.to_string());
        let api = node.api.map_or(String::new(), |api| format!("API http://{api}/api/v1"));
        let id = node.node.map_or("-".to_owned(), |id| id.to_string());
        let name = &node.name;
        let state = node.state.as_str();
        let line = format!("{name:<18} {id:<21} {state:<8} {pid:>8}  {api}");
        lines.push(line.trim_end().to_owned());
    }

    lines.extend(playground.faults.iter().map(fault_line));
    lines.join("\n")
}

fn fault_line(fault: &Fault) -> String {
    let mut effects = Vec::new();
    if fault.is_cut {
        effects.push("cut".to_owned());
    }
    if fault.delay_ms > 0 {
        effects.push(format!("slowed by {} ms", fault.delay_ms));
    }
    if fault.loss > 0 {
        effects.push(format!("{} % of gossip packets dropped", fault.loss));
    }

    let (first, second) = &fault.between;
    format!("{first} and {second}: {}", effects.join(", "))
}
