//! Converts the flags of a node to its configuration.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use hyperscale_certs::join::ClusterNames;
use hyperscale_gate::Allowances;
use hyperscale_model::{DatacenterId, Role};
use hyperscale_node::{NodeConfig, Quota, Retention, Targets, Timers};
use hyperscale_provision::transcript;
use hyperscale_runner::cores;
use hyperscale_runner::exit::Failure;
use hyperscale_runner::outputs::worker_samples;

use super::certificates::Identity;
use super::flags::NodeArgs;
use crate::nodes::{CONFINED_RUNTIMES, RUNTIMES, capabilities, confined_capabilities};

/// How far ahead a start is scheduled, so that all workers start together.
const START_MARGIN: Duration = Duration::from_millis(200);

/// Combines the flags with the parts that the caller has validated. `allowances` are the limits on
/// each client's cores and priority.
pub(super) fn build(
    args: &NodeArgs,
    roles: &BTreeSet<Role>,
    identity: &Identity,
    timers: Timers,
    allowances: Allowances,
) -> Result<NodeConfig, Failure> {
    // `run --on` sets this variable, to read what a test logs from the worker's standard output.
    // The key encrypts the result of `setup()`, which also reaches the client through that output.
    // Other nodes lack the variable, which is not an error.
    let transcript_key = std::env::var(transcript::KEY).ok();
    let transcript = transcript_key.map(|key| transcript::to_stdout(&key)).transpose()?;

    let names = identity.names.clone().unwrap_or_else(|| ClusterNames {
        cluster: args.cluster.clone(),
        environment: args.environment.clone(),
        datacenter: args.datacenter.clone(),
    });

    Ok(NodeConfig {
        // The confined runtimes leave out Python, whose code has all permissions of the process.
        runtimes: if args.allow_python { RUNTIMES } else { CONFINED_RUNTIMES },
        capabilities: if args.allow_python { capabilities } else { confined_capabilities },
        protocols: hyperscale_protocols::ALL,
        name: args.node_name(),
        roles: roles.clone(),
        listen: args.listen,
        advertise: args.advertise.clone(),
        // `join` lists the managers that a gate or worker connects to. `peers` lists the managers
        // of this datacenter, and `gates` lists the gates of the cluster.
        join: args.join.clone(),
        peers: args.peers.clone(),
        gates: args.gates.clone(),
        // A spare only joins the replicated ledger of its peers, and never creates one.
        spares: spares(args, identity),
        // With fixed voters, a gate refuses to change the number of voters.
        has_fixed_voters: args.voters == "fixed",
        certificates: identity.certificates.clone(),
        cluster: names.cluster,
        environment: names.environment,
        datacenter: DatacenterId::from(names.datacenter.as_str()),
        data_dir: args.data_dir.clone(),
        // The node opens its own store of finished runs.
        history: None,
        retention: Retention { age: args.history, bytes: mib_to_bytes(args.history_mib.into()) },
        // Only a worker uses this number.
        cores: if roles.contains(&Role::Worker) { cores::of(args.cores) } else { 1 },
        memory: args.memory,
        // This names the worker's container on Kubernetes, as `NAMESPACE/POD/CONTAINER`.
        container: args.container.clone(),
        targets: targets(args),
        plugins: args.allow_plugin.clone(),
        timers,
        start_margin: START_MARGIN,
        progress_period: None,
        otlp: args.otlp_endpoint.clone(),
        transcript,
        // Without a directory, the worker refuses jobs that write raw samples to files.
        sampling: worker_samples::sampling(args.samples_dir.clone()),
        allowances,
        // This decides how many cores a job gets if it does not request a number.
        sizing: args.sharing.sizing(),
        quota: quota(args),
    })
}

/// A node that has joined with a token only creates the ledger of a datacenter without managers.
fn spares(args: &NodeArgs, identity: &Identity) -> BTreeSet<Role> {
    let has_joined = identity.names.is_some();
    let voters = [(Role::Gate, &args.gates), (Role::Manager, &args.peers)].into_iter();
    let spares =
        voters.filter(|(_, others)| args.start_as == "spare" || (has_joined && !others.is_empty()));
    spares.map(|(role, _)| role).collect()
}

pub(super) fn timers(args: &NodeArgs) -> Timers {
    let args = &args.timers;
    Timers {
        window: args.window,
        execution_lease: args.execution_lease,
        renewal: args.renewal,
        leader_lease: args.leader_lease,
        election: args.election,
        retention: args.retention,
        drain: args.drain,
        stop_limit: args.stop_limit,
        core_silence: args.core_silence,
        job_silence: args.job_silence,
        reap_voters_after: args.reap_voters_after,
    }
}

/// The addresses to which tests may send load.
fn targets(args: &NodeArgs) -> Targets {
    Targets {
        allow: args.allow_target.clone(),
        deny: args.deny_target.clone(),
        own_ports: args.listen.iter().map(SocketAddr::port).collect(),
        ..Targets::default()
    }
}

fn quota(args: &NodeArgs) -> Quota {
    Quota {
        vus: args.quota.max_vus,
        rate: args.quota.max_rate,
        duration: args.quota.max_duration,
        jobs: args.quota.max_jobs,
        data: mib_to_bytes(args.quota.max_data),
    }
}

const fn mib_to_bytes(mib: u64) -> u64 {
    mib << 20
}
