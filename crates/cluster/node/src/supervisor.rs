//! Connects the open roles of a node to each other and to the cluster, and runs them to their end.
//!
//! | State | Event | Next state |
//! |---|---|---|
//! | running | `Drain`, and the node has a worker | draining |
//! | running | any other [`LeaveMode`] | leaving |
//! | draining | `ShortenDrain`: the worker interrupts its load | draining |
//! | draining | the worker has left, or any other [`LeaveMode`] | leaving |
//! | any | all roles have left | ended |
//! | any | a role fails, or this process turns out to be a clone | ended with an error |
//!
//! A *clone* is the younger of two running processes with the same gate or manager ID, which
//! happens when a data directory is copied. It must stop, or the node could vote twice.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_engine::CoreEvent;
use hyperscale_history::{History, Retention};
use hyperscale_model::Role;
use hyperscale_system::memory::MemoryGauge;
use hyperscale_wire::Hello;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinSet, spawn_blocking, spawn_local};
use tracing::Instrument as _;

use crate::discovery::exit_probe::Kubernetes;
use crate::discovery::members::{MemberUpdate, Members};
use crate::error::{NodeError, chain};
use crate::join::renewal;
use crate::random::random;
use crate::roles::drive::{Host, deliver, drive};
use crate::roles::gate::handle::{Command as GateCommand, GateHandle};
use crate::roles::manager::{Command as ManagerCommand, PodProbe};
use crate::roles::worker::Command as WorkerCommand;
use crate::security::tls::Certificates;
use crate::startup::{Hosts, OpenGate, OpenManager, OpenWorker, Roles};
use crate::storage::directory::Storage;
use crate::storage::identity::Identity;
use crate::telemetry::observe::{Component, Observer};
use crate::telemetry::otlp::Export;
use crate::telemetry::overload;
use crate::transport::clients;
use crate::transport::clones::CloneGuard;
use crate::transport::dialer::Dialer;
use crate::transport::link::LinkEvent;
use crate::transport::links::Links;
use crate::transport::net::{Acceptors, Events, LocalRole, Net, link_in_process, listen};

/// Capacity of each role's input channels.
pub(crate) const ROLE_QUEUE_CAPACITY: usize = 4_096;

/// Interval at which expired runs are removed.
const EXPIRE_EVERY: Duration = Duration::from_secs(3_600);

/// Time for queued frames to go out before the links end with the node's thread.
const LINK_FLUSH_TIME: Duration = Duration::from_millis(20);

/// A request to leave the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaveMode {
    /// The worker first finishes its attempts, within the drain limit.
    Drain,
    /// A draining worker interrupts its attempts, and only waits for its last report.
    ShortenDrain,
    /// All roles leave without waiting for running load.
    Now,
}

/// The command queue of each role. A queue exists even if its role does not run here.
struct CommandSenders {
    gate: mpsc::Sender<GateCommand>,
    manager: mpsc::Sender<ManagerCommand>,
    worker: mpsc::Sender<WorkerCommand>,
}

/// The queues in which the roles receive the events of their links.
struct LinkReceivers {
    gate: mpsc::Receiver<LinkEvent>,
    manager: mpsc::Receiver<LinkEvent>,
    worker: mpsc::Receiver<LinkEvent>,
}

/// Runs the roles until all have left, or until one of them fails.
pub(crate) async fn run(
    roles: Roles,
    gate_commands: mpsc::Receiver<GateCommand>,
    to_gate: mpsc::Sender<GateCommand>,
    leave_requests: mpsc::Receiver<LeaveMode>,
) -> Result<(), NodeError> {
    let Roles { config, observer, mut hosts, listener, own_address, mut members, storage, spans } =
        roles;
    let export =
        config.otlp.clone().zip(spans).map(|(endpoint, spans)| Export::start(endpoint, spans));

    let (to_manager, manager_commands) = mpsc::channel(ROLE_QUEUE_CAPACITY);
    let (to_worker, worker_commands) = mpsc::channel(ROLE_QUEUE_CAPACITY);
    let commands = CommandSenders { gate: to_gate, manager: to_manager, worker: to_worker };

    let clones = CloneGuard::new(random()?);
    let net = Rc::new(Net { config, observer: Arc::clone(&observer), own_address, clones });
    start_certificate_reloads(&net, &hosts);
    let links = start_links(&net, &mut hosts, listener)?;

    if let Some(members) = &mut members {
        join_gossip(&net, members, &storage, &mut hosts, &commands)?;
    }
    start_overload_monitor(&net, &hosts);
    if let Some(members) = members {
        spawn_local(members.receive(Arc::clone(&observer)));
    }

    let mut tasks = RoleTasks { tasks: JoinSet::new(), observer };
    if let Some(gate) = hosts.gate {
        tasks.spawn_gate(gate, links.gate, gate_commands);
    }
    if let Some(manager) = hosts.manager {
        tasks.spawn_manager(manager, links.manager, manager_commands, &commands.manager);
    }
    let mut worker_left = None;
    if let Some(worker) = hosts.worker {
        worker_left =
            Some(tasks.spawn_worker(worker, links.worker, worker_commands, &commands.worker));
    }

    let result = tokio::select! {
        result = tasks.join_all() => result,
        error = net.clones.until_refused() => Err(error),
        // This branch never completes. It makes the roles leave, which ends `join_all`.
        () = handle_leave_requests(leave_requests, commands, worker_left) => Ok(()),
    };

    if let Some(export) = export {
        export.finish().await;
    }
    result
}

/// Starts to watch the node's certificate, and to renew it if that is this node's task. A renewal
/// must be valid for all roles that run here.
fn start_certificate_reloads(net: &Net, hosts: &Hosts) {
    let Some(certificates) = net.config.certificates.clone() else { return };
    if let Some(directory) = certificates.managed_directory() {
        spawn_local(certificates.address_book().store_changes(directory.to_owned()));
        spawn_local(renewal::keep_valid(net.config.clone(), Arc::clone(&net.observer)));
    }

    let mut hellos = Vec::new();
    for role in [Role::Gate, Role::Manager, Role::Worker] {
        if let Some(identity) = hosts.identity(role) {
            hellos.push(net.config.hello(identity, role, role));
        }
    }
    spawn_local(certificates.follow(hellos, Arc::clone(&net.observer)));
}

fn start_overload_monitor(net: &Net, hosts: &Hosts) {
    let memory = MemoryGauge::new(net.config.memory);
    let counts_cpu = hosts.gate.is_some() || hosts.manager.is_some();
    spawn_local(overload::watch(Arc::clone(&net.observer), memory, counts_cpu));
}

/// Starts the tasks that dial and accept links, and returns the queues to which links report.
fn start_links(
    net: &Rc<Net>,
    hosts: &mut Hosts,
    listener: Option<TcpListener>,
) -> Result<LinkReceivers, NodeError> {
    let (to_gate, gate) = mpsc::channel(ROLE_QUEUE_CAPACITY);
    let (to_manager, manager) = mpsc::channel(ROLE_QUEUE_CAPACITY);
    let (to_worker, worker) = mpsc::channel(ROLE_QUEUE_CAPACITY);
    let acceptors = Acceptors {
        manager: hosts
            .identity(Role::Manager)
            .map(|identity| LocalRole { identity, events: to_manager.clone() }),
        gate: hosts
            .identity(Role::Gate)
            .map(|identity| LocalRole { identity, events: to_gate.clone() }),
        gate_handle: hosts.gate.as_ref().map(|gate| gate.host.handle.clone()),
        client_tls: client_tls(net)?,
    };

    // Gates and workers dial managers, never the other way around. A hello is the handshake
    // message, which names the dialing role and then the role it wants.
    let local_manager = acceptors.manager.as_ref();
    if let Some(OpenGate { host, identity }) = &mut hosts.gate {
        let hello = net.config.hello(*identity, Role::Gate, Role::Manager);
        link_to_managers(net, hello, to_gate.clone(), &mut host.links, local_manager);
    }
    if let Some(OpenWorker { host, identity, .. }) = &mut hosts.worker {
        let hello = net.config.hello(*identity, Role::Worker, Role::Manager);
        link_to_managers(net, hello, to_worker, &mut host.links, local_manager);
    }

    // Gates and managers also dial the peers with which they share a ledger. No peer is linked
    // through memory, so these dialers have no manager of this process to skip.
    let manager_to_skip = None;
    if let Some(OpenGate { host, identity }) = &mut hosts.gate {
        let hello = net.config.hello(*identity, Role::Gate, Role::Gate);
        Dialer::new(net, hello, to_gate, manager_to_skip).dial_peers(&mut host.links.peers);
    }
    if let Some(OpenManager { host, identity }) = &mut hosts.manager {
        let hello = net.config.hello(*identity, Role::Manager, Role::Manager);
        Dialer::new(net, hello, to_manager, manager_to_skip).dial_peers(&mut host.links.peers);
    }

    if let Some(listener) = listener {
        spawn_local(listen(Rc::clone(net), listener, acceptors));
    }
    Ok(LinkReceivers { gate, manager, worker })
}

/// The TLS settings with which a gate that has the CA serves clients on its port for nodes.
fn client_tls(net: &Net) -> Result<Option<Arc<ServerConfig>>, NodeError> {
    let config = &net.config;
    let registry = config.certificates.as_ref().and_then(Certificates::registry);
    match registry.zip(net.own_address.as_ref()) {
        Some((registry, address)) if config.has_role(Role::Gate) => {
            clients::server_config(registry, *address.borrow(), config.advertise.as_deref())
                .map(Some)
        }
        Some(_) | None => Ok(None),
    }
}

/// Links a gate or worker to the manager of this process through memory, and dials all others.
fn link_to_managers(
    net: &Rc<Net>,
    hello: Hello,
    events: Events,
    links: &mut Links,
    local_manager: Option<&LocalRole>,
) {
    if let Some(manager) = local_manager {
        let manager_hello = net.config.hello(manager.identity, Role::Manager, hello.role);
        link_in_process(net, hello.clone(), events.clone(), manager_hello, manager.events.clone());
    }

    let local_manager = local_manager.map(|manager| manager.identity.node);
    Dialer::new(net, hello, events, local_manager).dial_managers(&mut links.advertised);
}

/// Makes each role a member of its gossip cluster, and routes updates about other members to it.
fn join_gossip(
    net: &Net,
    members: &mut Members,
    storage: &Storage,
    hosts: &mut Hosts,
    commands: &CommandSenders,
) -> Result<(), NodeError> {
    let Net { config, observer, .. } = net;

    if let Some(OpenGate { host, identity }) = &mut hosts.gate {
        let to_gate = commands.gate.clone();
        let on_update = move |update| {
            // Only managers use the health in gossip, to follow the state of their workers.
            if let MemberUpdate::Gone { node } = update {
                report_member_update(&to_gate, GateCommand::MemberGone { node });
            }
        };
        host.links.gossip_handle =
            members.join(config, storage, Role::Gate, *identity, observer, on_update)?;
    }

    if let Some(OpenManager { host, identity }) = &mut hosts.manager {
        let to_manager = commands.manager.clone();
        let on_update =
            move |update| report_member_update(&to_manager, ManagerCommand::Gossip(update));
        host.links.gossip_handle =
            members.join(config, storage, Role::Manager, *identity, observer, on_update)?;
    }

    if let Some(OpenWorker { host, identity, .. }) = &mut hosts.worker {
        // A worker does not react to the death of other nodes.
        host.gossip = members.join(config, storage, Role::Worker, *identity, observer, |_| {})?;
    }
    Ok(())
}

/// Passes an update from gossip to a role, without waiting. Gossip is only a hint: a role whose
/// queue is full detects the death of a node on its own.
fn report_member_update<T>(commands: &mpsc::Sender<T>, update: T) {
    if commands.try_send(update).is_err() {
        tracing::debug!("node death not reported, role busy or stopped");
    }
}

/// The tasks that run the loops of the roles. Dropping this value aborts them.
struct RoleTasks {
    tasks: JoinSet<Result<(), NodeError>>,
    observer: Arc<Observer>,
}

impl RoleTasks {
    fn spawn_gate(
        &mut self,
        gate: OpenGate,
        links: mpsc::Receiver<LinkEvent>,
        commands: mpsc::Receiver<GateCommand>,
    ) {
        let GateHandle { history, retention, .. } = gate.host.handle.clone();
        spawn_local(remove_expired_runs(history, retention, Arc::clone(&self.observer)));
        self.spawn_loop(gate.host, gate.identity, links, commands, None);
    }

    fn spawn_manager(
        &mut self,
        mut manager: OpenManager,
        links: mpsc::Receiver<LinkEvent>,
        commands: mpsc::Receiver<ManagerCommand>,
        to_manager: &mpsc::Sender<ManagerCommand>,
    ) {
        manager.host.pod_probe = Kubernetes::of_pod()
            .map(|kubernetes| PodProbe { kubernetes, responses: to_manager.clone() });
        self.spawn_loop(manager.host, manager.identity, links, commands, None);
    }

    /// Returns a channel that closes when the worker has left.
    fn spawn_worker(
        &mut self,
        worker: OpenWorker,
        links: mpsc::Receiver<LinkEvent>,
        commands: mpsc::Receiver<WorkerCommand>,
        to_worker: &mpsc::Sender<WorkerCommand>,
    ) -> oneshot::Receiver<()> {
        spawn_local(forward_core_events(worker.core_events, to_worker.clone()));

        let (end_signal, worker_left) = oneshot::channel();
        self.spawn_loop(worker.host, worker.identity, links, commands, Some(end_signal));
        worker_left
    }

    /// Spawns the loop of a role. `end_signal` is dropped when the loop ends.
    fn spawn_loop<H: Host + 'static>(
        &mut self,
        mut host: H,
        identity: Identity,
        links: mpsc::Receiver<LinkEvent>,
        commands: mpsc::Receiver<H::Command>,
        end_signal: Option<oneshot::Sender<()>>,
    ) {
        let observer = Arc::clone(&self.observer);
        let role_loop = async move {
            let result = drive(&mut host, &observer, links, commands).await;
            drop(end_signal);
            result
        };

        // An error-level span adds the role to every log line, at any log level.
        let span = tracing::error_span!("role", role = H::ROLE.as_str(), node = %identity.node);
        self.tasks.spawn_local(role_loop.instrument(span));
    }

    /// Waits until all roles have left. The first failure aborts the other roles.
    async fn join_all(mut self) -> Result<(), NodeError> {
        while let Some(ended) = self.tasks.join_next().await {
            match ended {
                Ok(result) => result?,
                Err(error) => {
                    return Err(NodeError::Config(format!("a role panicked: {error}")));
                }
            }
        }

        tokio::time::sleep(LINK_FLUSH_TIME).await;
        Ok(())
    }
}

async fn forward_core_events(
    mut core_events: mpsc::Receiver<CoreEvent>,
    to_worker: mpsc::Sender<WorkerCommand>,
) {
    while let Some(event) = core_events.recv().await {
        if to_worker.send(WorkerCommand::Core(event)).await.is_err() {
            return; // The worker has left.
        }
    }
}

/// Waits for a request to leave, and passes it to the roles. This function never returns, because
/// the node must keep running until the roles have handed over their work.
///
/// `worker_left` completes when the worker's loop ends, and is `None` on a node without a worker.
async fn handle_leave_requests(
    mut requests: mpsc::Receiver<LeaveMode>,
    commands: CommandSenders,
    mut worker_left: Option<oneshot::Receiver<()>>,
) {
    let first_request = requests.recv().await;

    // The manager and the gate stay during a drain, because the worker may report through them.
    if first_request == Some(LeaveMode::Drain)
        && let Some(worker_left) = &mut worker_left
    {
        deliver(&commands.worker, WorkerCommand::Drain).await;
        let drain_abandoned = async {
            while requests.recv().await == Some(LeaveMode::ShortenDrain) {
                deliver(&commands.worker, WorkerCommand::ShortenDrain).await;
            }
        };
        tokio::select! {
            _ = worker_left => {}
            () = drain_abandoned => {}
        }
    }

    deliver(&commands.worker, WorkerCommand::Leave).await;
    deliver(&commands.manager, ManagerCommand::Leave).await;
    deliver(&commands.gate, GateCommand::Leave).await;
    std::future::pending::<()>().await;
}

/// Removes old runs, now and every hour.
async fn remove_expired_runs(history: History, retention: Retention, observer: Arc<Observer>) {
    loop {
        let history = history.clone();
        let now = observer.clock().wall();

        // Removing many runs would block the node's thread.
        match spawn_blocking(move || history.remove_expired(now, retention)).await {
            Ok(Ok(0)) => {}
            Ok(Ok(runs)) => tracing::info!(runs, "old runs removed"),
            Ok(Err(error)) => {
                if let Some(held_back) = observer.record_error(Component::Gate, "old runs", "") {
                    let error = chain(&error);
                    tracing::error!(error, held_back, "failed to remove old runs");
                }
            }
            Err(_cancelled) => return, // The node leaves.
        }

        tokio::time::sleep(EXPIRE_EVERY).await;
    }
}
