//! `hyperscale serve`, `gate`, `manager` and `worker`: long-running nodes.

mod exports;
mod flags;
mod sharing;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use flags::{NodeArgs, ServeArgs};
use hyperscale_api_server::{Access, Limits, Rate, Token, Tokens};
use hyperscale_certs::{make_authority, make_node};
use hyperscale_model::{ClientId, DatacenterId, Role};
use hyperscale_node::{
    ApiCertificate, Certificates, Node, NodeConfig, NodeError, Quota, Retention, Targets, Timers,
};
use hyperscale_outputs::Output;
use hyperscale_playground::OWNED;
use hyperscale_provision::transcript;
use tempfile::TempDir;
use tokio::net::TcpListener;

use self::exports::export_all_jobs;
use crate::console::print::{UNOPTIMIZED_BUILD, say};
use crate::exit::{Exit, Failure};
use crate::input::drafts::COMPILER;
use crate::nodes::{
    CONFINED_RUNTIMES, RUNTIMES, announce, capabilities, confined_capabilities, failed, role,
    stopped,
};
use crate::outputs::files::Out;
use crate::outputs::{files, worker_samples};
use crate::running::cores;
use crate::system::process;
use crate::system::signals::Signals;

const CERT_VALIDITY: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Default address of a gate's API.
const API: ([u8; 4], u16) = ([127, 0, 0, 1], 7780);

pub(crate) async fn serve(args: Box<ServeArgs>) -> Result<Exit, Failure> {
    let named: Vec<Role> = args.roles.iter().filter_map(|name| role(name)).collect();
    let all = [Role::Gate, Role::Manager, Role::Worker];
    node(&args.node, if named.is_empty() { &all } else { &named }).await
}

/// Runs a node with these roles until it has drained or is stopped.
pub(crate) async fn node(args: &NodeArgs, roles: &[Role]) -> Result<Exit, Failure> {
    process::keep_private();
    let roles: BTreeSet<Role> = roles.iter().copied().collect();
    let is_alone = roles.len() > 1
        && args.listen.is_none()
        && [&args.join, &args.peers, &args.gates].into_iter().all(Vec::is_empty);
    if !roles.contains(&Role::Manager) && args.join.is_empty() {
        let message = "this node needs a manager to connect to: --join ADDRESS";
        return Err(Failure::new(Exit::Invalid, message));
    }
    let timers = timers(args);
    // Validate first, so that an error leaves no files behind.
    timers.check().map_err(|error| failed(&error))?;
    let tokens = tokens(&args.tokens)?;
    let allowances = match roles.contains(&Role::Gate) {
        true => args.sharing.allowances(&tokens)?,
        false => hyperscale_gate::Allowances::NONE,
    };
    let outs = outputs(&args.out)?;
    // One configuration may serve all roles, of which only gates have these files.
    let api_certs = args.api_certs.as_deref().filter(|_| roles.contains(&Role::Gate));
    let tls = api_certs.map(ApiCertificate::read).transpose().map_err(|error| failed(&error))?;
    let (certificates, _temporary) = if is_alone {
        (None, None)
    } else {
        let (certificates, temporary) = certificates(args, &roles)?;
        (Some(certificates), temporary)
    };
    let mut config = NodeConfig {
        runtimes: if args.allow_python { RUNTIMES } else { CONFINED_RUNTIMES },
        capabilities: if args.allow_python { capabilities } else { confined_capabilities },
        protocols: hyperscale_protocols::ALL,
        name: args.name.clone().unwrap_or_else(host_name),
        roles: roles.clone(),
        listen: args.listen,
        advertise: args.advertise.clone(),
        join: args.join.clone(),
        peers: args.peers.clone(),
        gates: args.gates.clone(),
        is_spare: args.start_as == "spare",
        has_fixed_voters: args.voters == "fixed",
        certificates,
        cluster: args.cluster.clone(),
        environment: args.environment.clone(),
        datacenter: DatacenterId::from(args.datacenter.as_str()),
        data_dir: args.data_dir.clone(),
        history: None,
        retention: Retention { age: args.history, bytes: u64::from(args.history_mib) << 20 },
        cores: if roles.contains(&Role::Worker) { cores::of(args.cores) } else { 1 },
        memory: args.memory,
        container: args.container.clone(),
        targets: Targets {
            allow: args.allow_target.clone(),
            deny: args.deny_target.clone(),
            own_ports: args.listen.iter().map(SocketAddr::port).collect(),
            ..Targets::default()
        },
        plugins: args.allow_plugin.clone(),
        timers,
        start_margin: Duration::from_millis(200),
        otlp: args.otlp_endpoint.clone(),
        transcript: std::env::var(transcript::KEY)
            .ok()
            .map(|key| transcript::to_stdout(&key))
            .transpose()?,
        sampling: worker_samples::sampling(args.samples_dir.clone()),
        allowances,
        sizing: args.sharing.sizing(),
        quota: Quota {
            vus: args.quota.max_vus,
            rate: args.quota.max_rate,
            duration: args.quota.max_duration,
            jobs: args.quota.max_jobs,
            data: args.quota.max_data << 20,
        },
    };
    let limits = limits(args);
    // Bind before the node starts, so that a port in use leaves nothing behind.
    let api = if roles.contains(&Role::Gate) {
        Some(listen("the API", args.api.unwrap_or_else(|| API.into()), &tokens).await?)
    } else {
        None
    };
    let metrics = match args.metrics {
        Some(address) => Some(listen("metrics", address, &tokens).await?),
        None => None,
    };
    let health = match args.health {
        Some(address) => Some(bind("probes", address).await?),
        None => None,
    };
    let own = [&api, &metrics, &health].into_iter().flatten();
    config.targets.own_ports.extend(own.map(|(_, address)| address.port()));
    // Handle signals before the announcements: their reader may stop the node at once.
    let mut signals = Signals::new()?;
    let node = Node::start(config).map_err(|error| failed(&error))?;
    if cfg!(debug_assertions) && roles.contains(&Role::Worker) {
        tracing::warn!("{UNOPTIMIZED_BUILD}");
    }
    if let Some(address) = node.listening() {
        announce(&format!("listening for nodes on {address}"));
    }
    if let (Some((listener, address)), Some(gate)) = (api, node.gate()) {
        let scheme = if tls.is_some() { "https" } else { "http" };
        announce(&format!("API on {scheme}://{address}/api/v1"));
        if !outs.is_empty() {
            tokio::spawn(export_all_jobs(gate.clone(), move || Out::streaming(&outs).collect()));
        }
        let tokens = tokens.clone();
        tokio::spawn(async move {
            let served = match tls {
                Some(tls) => {
                    hyperscale_api_server::serve_tls(listener, tls, gate, COMPILER, tokens, limits)
                        .await
                }
                None => {
                    hyperscale_api_server::serve(listener, gate, COMPILER, tokens, limits).await
                }
            };
            if let Err(error) = served {
                tracing::error!(%error, "the API ended");
            }
        });
    }
    if let Some((listener, address)) = metrics {
        announce(&format!("metrics on http://{address}/metrics"));
        let served = hyperscale_api_server::serve_metrics(
            listener,
            Arc::clone(node.observer()),
            tokens,
            limits,
        );
        tokio::spawn(async move {
            if let Err(error) = served.await {
                tracing::error!(%error, "the metrics endpoint ended");
            }
        });
    }
    if let Some((listener, address)) = health {
        announce(&format!("probes on http://{address}/readyz"));
        let served = hyperscale_api_server::serve_health(listener, Arc::clone(node.observer()));
        tokio::spawn(async move {
            if let Err(error) = served.await {
                tracing::error!(%error, "the endpoint of probes ended");
            }
        });
    }
    let mut owner = std::pin::pin!(parent_exited());
    let mut interrupts = 0;
    loop {
        tokio::select! {
            () = node.wait_until_left() => break,
            () = &mut owner => break,
            () = signals.next() => {
                interrupts += 1;
                match interrupts {
                    1 => {
                        say("draining: running work finishes first; interrupt again to stop at once");
                        node.drain();
                    }
                    2 => {
                        say("stopping at once");
                        node.shorten_drain();
                    }
                    _ => break,
                }
            }
        }
    }
    node.stop().map_err(|error| stopped(&error))?;
    Ok(Exit::Passed)
}

/// Waits until the parent closes standard input. Never returns unless [`OWNED`] is set.
async fn parent_exited() {
    if std::env::var_os(OWNED).is_none() {
        return std::future::pending().await;
    }
    let (sender, gone) = tokio::sync::oneshot::channel::<()>();
    // Use a plain thread: on shutdown, the runtime would wait for the blocking read.
    std::thread::spawn(move || {
        let ended = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        tracing::debug!(?ended, "parent process ended");
        drop(sender);
    });
    // Dropping the sender is the signal.
    drop(gone.await);
}

/// Length of the accept queue. When it is full, clients retry after 1, 3, and 7 seconds, which is
/// too slow for a burst of connections.
const BACKLOG: i32 = 4096;

/// Listens for clients. Any address other than loopback requires tokens.
async fn listen(
    what: &str,
    address: SocketAddr,
    tokens: &Tokens,
) -> Result<(TcpListener, SocketAddr), Failure> {
    if tokens.0.is_empty() && !address.ip().is_loopback() {
        let message = format!(
            "{what} on {address} is reachable from other machines and needs a token: --token NAME:ROLE:TOKEN"
        );
        return Err(Failure::new(Exit::Invalid, message));
    }
    bind(what, address).await
}

async fn bind(what: &str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), Failure> {
    let bound = async {
        let listener = TcpListener::bind(address).await?;
        // On a listening socket, this only lengthens the queue.
        rustix::net::listen(&listener, BACKLOG)?;
        let address = listener.local_addr()?;
        Ok((listener, address))
    };
    bound.await.map_err(|error: std::io::Error| {
        Failure::caused(Exit::ApiFailed, &format!("cannot listen on {address} for {what}"), &error)
    })
}

/// The host's name without its domain.
fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    name.split('.').next().unwrap_or_default().to_owned()
}

fn timers(args: &NodeArgs) -> Timers {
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

fn limits(args: &NodeArgs) -> Limits {
    let args = &args.limits;
    Limits {
        rate: Some(Rate { burst: args.api_burst, per_second: args.api_rate }),
        connections: usize::try_from(args.api_connections).unwrap_or(usize::MAX),
        ..Limits::DEFAULT
    }
}

/// Reads the node's certificates, or creates development certificates that workers on this machine
/// can use too. Without a data directory, they are in the returned temporary directory.
fn certificates(
    args: &NodeArgs,
    roles: &BTreeSet<Role>,
) -> Result<(Certificates, Option<TempDir>), Failure> {
    if let Some(directory) = &args.certs {
        let read = Certificates::read(directory).map_err(|error| failed(&error))?;
        return Ok((read, None));
    }
    if !roles.contains(&Role::Manager) {
        let message = "a node that joins others needs --certs DIR; for development, `serve` without \
                       --certs says where it has put some";
        return Err(Failure::new(Exit::Invalid, message));
    }
    let (root, temporary) = match &args.data_dir {
        Some(data_dir) => (data_dir.join("development-certificates"), None),
        None => {
            // Its contents are trusted, so another user must not be able to create it first.
            let made = tempfile::Builder::new().prefix("hyperscale-").tempdir();
            let made = made.map_err(|error| {
                Failure::caused(Exit::Io, "cannot make a directory for certificates", &error)
            })?;
            (made.path().to_owned(), Some(made))
        }
    };
    let (authority, own, worker) = (root.join("ca"), root.join("node"), root.join("worker"));
    let all = [Role::Gate, Role::Manager, Role::Worker];
    let make = |directory: &Path, roles: &[Role]| {
        make_node(&authority, directory, &args.cluster, &args.datacenter, roles, CERT_VALIDITY)
    };
    let made = || -> Result<Certificates, NodeError> {
        if !authority.join("ca.pem").exists() {
            make_authority(&authority, &args.cluster)?;
            make(&own, &all)?;
            make(&worker, &[Role::Worker])?;
        }
        Certificates::read(&own)
    };
    let made = made().map_err(|error| failed(&error))?;
    say(&format!(
        "using development certificates: workers join with --certs {}; for production, create \
         your own with `hyperscale cert`",
        worker.display()
    ));
    Ok((made, temporary))
}

fn tokens(texts: &[String]) -> Result<Tokens, Failure> {
    (texts.iter())
        .map(|text| {
            let mut parts = text.splitn(3, ':');
            let access = |role| match role {
                "view" => Some(Access::View),
                "run" => Some(Access::Run),
                "admin" => Some(Access::Admin),
                _ => None,
            };
            match (parts.next(), parts.next().and_then(access), parts.next()) {
                (Some(name), Some(access), Some(secret)) if secret.len() >= 8 => {
                    Ok(Token { client: ClientId::from(name), access, secret: secret.to_owned() })
                }
                _ => {
                    let message = "--token wants NAME:ROLE:TOKEN, a role of view, run or admin, \
                                   and a token of at least 8 characters";
                    Err(Failure::new(Exit::Invalid, message))
                }
            }
        })
        .collect::<Result<Vec<_>, _>>()
        .map(Tokens)
}

/// Parses the outputs that apply to all jobs of a gate.
fn outputs(outs: &[String]) -> Result<Vec<Out>, Failure> {
    let outs = files::parse(outs)?;
    match outs.len() == Out::streaming(&outs).count() {
        true => Ok(outs),
        false => {
            let kinds = Output::kinds().collect::<Vec<_>>().join(", ");
            let message = format!(
                "a gate sends figures as the tests run, to {kinds}; not to files of results, and \
                 workers send samples only for jobs that ask for them"
            );
            Err(Failure::new(Exit::Invalid, message))
        }
    }
}
