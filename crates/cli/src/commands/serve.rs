//! `hyperscale serve`, `gate`, `manager` and `worker`: long-running nodes.

mod admission;
mod certificates;
mod endpoints;
mod exports;
mod flags;
mod joining;
mod local_token;
mod node_config;
mod sharing;

use std::collections::BTreeSet;

pub(crate) use flags::{NodeArgs, ServeArgs};
use hyperscale_certs::join::FirstNode;
use hyperscale_gate::Allowances;
use hyperscale_model::Role;
use hyperscale_node::{ApiCertificate, Node};
use hyperscale_playground::OWNED_VARIABLE;
use hyperscale_runner::exit::{Exit, Failure, start_failure};
use hyperscale_runner::signals::Signals;

use self::admission::Admission;
use self::certificates::Identity;
use self::endpoints::Endpoints;
use crate::console::print::{UNOPTIMIZED_BUILD, say};
use crate::nodes::{announce, role, run_failure};
use crate::system::process;

const ALL_ROLES: [Role; 3] = [Role::Gate, Role::Manager, Role::Worker];

pub(crate) async fn serve(mut args: Box<ServeArgs>) -> Result<Exit, Failure> {
    let roles: Vec<Role> = args.roles.iter().filter_map(|name| role(name)).collect();
    let roles: &[Role] = if roles.is_empty() { &ALL_ROLES } else { &roles };
    let first_node =
        if args.init { Some(admission::expand_init(&mut args.node, roles)?) } else { None };
    run_node(&mut args.node, roles, first_node.as_ref()).await
}

/// Runs a node with these roles until it has drained or is stopped.
pub(crate) async fn node(mut args: Box<NodeArgs>, roles: &[Role]) -> Result<Exit, Failure> {
    run_node(&mut args, roles, None).await
}

async fn run_node(
    args: &mut NodeArgs,
    roles: &[Role],
    first_node: Option<&FirstNode>,
) -> Result<Exit, Failure> {
    // A node holds keys and secrets, which must not end up in a core dump.
    process::keep_private();
    let roles: BTreeSet<Role> = roles.iter().copied().collect();
    // Both gates and workers open the connections to their managers.
    let learns_managers = first_node.is_some() || joining::has_address_book(args)?;
    if !roles.contains(&Role::Manager) && args.join.is_empty() && !learns_managers {
        let message = "this node needs a manager to connect to: --join ADDRESS";
        return Err(Failure::new(Exit::Invalid, message));
    }

    // Validate first, so that an error leaves no files behind. One configuration may serve all
    // roles, so only a gate reads the limits of clients and the API's certificate.
    let is_gate = roles.contains(&Role::Gate);
    let timers = node_config::timers(args);
    timers.check().map_err(|error| start_failure(&error))?;
    let tokens = endpoints::parse_tokens(&args.tokens)?;
    endpoints::check_exposure(args, is_gate, &tokens)?;
    // `Allowances::NONE` means that there are no limits.
    let allowances = if is_gate { args.sharing.allowances(&tokens)? } else { Allowances::NONE };
    let outs = exports::parse_outputs(&args.out)?;
    let api_certs = if is_gate { args.api_certs.as_deref() } else { None };
    let api_tls =
        api_certs.map(ApiCertificate::read).transpose().map_err(|error| start_failure(&error))?;

    // Handle signals before the announcements: their reader may stop the node at once.
    let mut signals = Signals::new()?;
    let joined = tokio::select! {
        joined = Box::pin(joining::identity(args, &roles)) => joined?,
        () = signals.next() => return Ok(Exit::Passed),
    };

    if let Some(enrolled) = &joined {
        joining::apply(args, &roles, enrolled).await?;
    }
    let args = &*args;

    // `identity` keeps the temporary directory of its certificates, if any, until the node stops.
    let admission = Admission::open(args, &roles, first_node)?;
    let identity = match (joined, &admission) {
        (Some(enrolled), _) => Identity::joined(enrolled, &roles)?,
        (None, Some(admission)) => Identity::new(admission.certificates.clone()),
        (None, None) => certificates::load_identity(args, &roles)?,
    };
    let mut config = node_config::build(args, &roles, &identity, timers, allowances)?;

    // Bind before the node starts, so that a port in use leaves nothing behind. The worker learns
    // the ports, because tests must not send load to the cluster itself.
    let endpoints = Endpoints::bind(args, is_gate, &tokens, api_tls)?;
    config.targets.own_ports.extend(endpoints.ports());

    let node = Node::start(config).map_err(|error| start_failure(&error))?;
    if cfg!(debug_assertions) && roles.contains(&Role::Worker) {
        tracing::warn!("{UNOPTIMIZED_BUILD}");
    }
    if let Some(address) = node.listening() {
        announce(&format!("listening for nodes on {address}"));
    }

    if let Some(gate) = node.gate()
        && !outs.is_empty()
    {
        // This streams the live metrics of the gate's jobs to the backends of `--out`.
        tokio::spawn(exports::export_all_jobs(gate, outs));
    }
    let _token_files = endpoints.serve(&node);
    if let Some((admission, bound)) = admission.zip(node.listening()) {
        admission.invite(args, &roles, bound)?;
    }

    wait_for_shutdown(&node, &mut signals).await;
    node.stop().map_err(|error| run_failure(&error))?;
    Ok(Exit::Passed)
}

/// Waits until the node has left the cluster, or its parent process has exited. The first signal
/// drains the node, the second cuts the drain short, and the third ends the wait.
async fn wait_for_shutdown(node: &Node, signals: &mut Signals) {
    let mut parent_exit = std::pin::pin!(parent_exited());
    let mut interrupts = 0;
    loop {
        tokio::select! {
            () = node.wait_until_left() => return,
            () = &mut parent_exit => return,
            () = signals.next() => interrupts += 1,
        }

        match interrupts {
            1 => {
                say("draining: running work finishes first; interrupt again to stop at once");
                node.drain();
            }
            2 => {
                say("stopping at once");
                node.shorten_drain();
            }
            _ => return,
        }
    }
}

/// Waits until the parent closes standard input. Never returns unless the parent has asked for this
/// with an environment variable, as the playground does.
async fn parent_exited() {
    if std::env::var_os(OWNED_VARIABLE).is_none() {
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
