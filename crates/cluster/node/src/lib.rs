//! Nodes: roles with real sockets, disks, and clocks.
//!
//! A [`Node`] runs one or several roles in one thread, in addition to the threads of the load
//! engine. Roles in the same process are linked through memory, others through TLS; both use the
//! same frames and checks. Drivers contain no rules: all decisions are made by the roles.

mod clock;
mod discovery;
mod error;
mod random;
mod roles;
mod security;
mod storage;
mod telemetry;
mod transport;
pub use crate::discovery::gossip;
mod timers;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use hyperscale_engine::{Engine, EngineConfig};
pub use hyperscale_engine::{PluginRule, Registry, Runtimes, TargetRule, Targets};
use hyperscale_gate::GateConfig;
pub use hyperscale_gate::Quota;
pub use hyperscale_history::{History, HistoryError, Retention};
use hyperscale_manager::ManagerConfig;
pub use hyperscale_manager::Sizing;
use hyperscale_model::{DatacenterId, Incarnation, NodeId, Role};
use hyperscale_plan::{Capabilities, Transcript};
use hyperscale_system::memory::MemoryGauge;
use hyperscale_wire::{Hello, PROTOCOL_MAX, PROTOCOL_MIN};
use hyperscale_worker::WorkerConfig;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::LocalSet;
use tracing::Instrument as _;

pub use crate::clock::Clock;
use crate::discovery::members::Members;
use crate::discovery::voter_list::VoterList;
pub use crate::error::NodeError;
use crate::roles::drive::{deliver, drive};
pub use crate::roles::gate::GateHandle;
use crate::roles::gate::GateHost;
pub use crate::roles::histories::ConsultError;
use crate::roles::manager::ManagerHost;
use crate::roles::samples::Writers;
pub use crate::roles::samples::{
    LostSamples, SAMPLE_OUTPUTS, SAMPLED_REQUESTS, SAMPLES_LOST, SAMPLES_PENDING, SampleOutputs,
    SampleWriter, Sampling,
};
use crate::roles::worker::WorkerHost;
pub use crate::security::api_certificate::ApiCertificate;
pub use crate::security::tls::Certificates;
use crate::storage::directory::{Identity, Storage};
pub use crate::telemetry::exposition::{family_head, sample};
pub use crate::telemetry::observe::{Count, Observer, Part};
use crate::telemetry::otlp::{Export, SpanQueue};
pub use crate::telemetry::otlp::{OtlpEndpoint, ParseOtlpEndpointError};
use crate::telemetry::readiness::HealthReport;
pub use crate::telemetry::readiness::{ProbeError, Unready};
use crate::telemetry::traces::{Source, Traces};
pub use crate::timers::Timers;
use crate::transport::clones::CloneGuard;
use crate::transport::dialer::Dialer;
use crate::transport::net::Net;

/// Log target of the message that a worker is ready for work, which users wait for.
pub const JOINED: &str = "joined";

/// Capacity of each role's input channels.
const QUEUE: usize = 4_096;

/// Interval at which expired runs are removed.
const EXPIRE_EVERY: Duration = Duration::from_secs(3_600);

/// Settings of a node.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// Display name.
    pub name: String,
    /// The roles that run in this process.
    pub roles: BTreeSet<Role>,
    /// Address to listen on: UDP for gossip and, on managers and gates, TCP for links.
    pub listen: Option<SocketAddr>,
    /// Address at which other nodes reach this one, as `HOST:PORT`, if it differs from `listen`.
    pub advertise: Option<String>,
    /// Addresses of the managers that the gate and the worker dial.
    pub join: Vec<String>,
    /// Addresses of the cluster's gates, with or without this one.
    pub gates: Vec<String>,
    /// Addresses of the datacenter's managers, with or without this one. The gate and the worker
    /// dial them too.
    pub peers: Vec<String>,
    /// The gate and the manager only join a ledger, and never create one.
    pub is_spare: bool,
    /// The gate refuses to change the number of voters.
    pub has_fixed_voters: bool,
    /// TLS credentials; required for links to other processes.
    pub certificates: Option<Certificates>,
    /// The cluster's name: nodes of different clusters refuse each other.
    pub cluster: String,
    /// Environment within the cluster.
    pub environment: String,
    /// Datacenter of this node.
    pub datacenter: DatacenterId,
    /// Directory for persistent state. Without it, nothing survives a restart.
    pub data_dir: Option<PathBuf>,
    /// Store of finished runs to use instead of the one in the data directory.
    pub history: Option<History>,
    /// Retention limits for finished runs.
    pub retention: Retention,
    /// Number of cores that the worker offers.
    pub cores: u32,
    /// Memory limit of the worker, in bytes. Defaults to that of the container or the machine.
    pub memory: Option<u64>,
    /// The worker's container on Kubernetes, as `NAMESPACE/POD/CONTAINER`.
    pub container: Option<String>,
    /// The destinations that tests on the worker may connect to.
    pub targets: Targets,
    /// External programs that tests may run on the worker.
    pub plugins: Vec<PluginRule>,
    /// The test languages of its worker.
    pub runtimes: Runtimes,
    /// Returns what its worker can run. An operator may set up a browser while the node runs.
    pub capabilities: fn() -> Capabilities,
    /// The protocols of its worker, beside HTTP.
    pub protocols: Registry,
    /// Leases, windows, and timeouts.
    pub timers: Timers,
    /// Lead time of a part's start command, so that all workers start together.
    pub start_margin: Duration,
    /// Collector for traces.
    pub otlp: Option<OtlpEndpoint>,
    /// Limits for the jobs of each client; only gates use them.
    pub quota: Quota,
    /// Each client's share of a datacenter.
    pub allowances: hyperscale_gate::Allowances,
    /// Determines the cores of a job that does not request a number.
    pub sizing: Sizing,
    /// Receives a transcript of the tests on the worker.
    pub transcript: Option<Transcript>,
    /// Destinations of the worker's samples.
    pub sampling: Sampling,
}

impl NodeConfig {
    /// All roles in one process, for a single test.
    #[must_use]
    pub fn local(cores: u32) -> Self {
        Self {
            name: "local".to_owned(),
            roles: BTreeSet::from([Role::Gate, Role::Manager, Role::Worker]),
            listen: None,
            advertise: None,
            join: Vec::new(),
            peers: Vec::new(),
            gates: Vec::new(),
            is_spare: false,
            has_fixed_voters: false,
            certificates: None,
            cluster: "local".to_owned(),
            environment: "local".to_owned(),
            datacenter: DatacenterId::from("local"),
            data_dir: None,
            history: None,
            retention: Retention::DEFAULT,
            cores,
            memory: None,
            container: None,
            targets: Targets::default(),
            // The user who starts a local test can run any program anyway.
            plugins: vec![PluginRule::All],
            runtimes: &[],
            capabilities: Capabilities::default,
            protocols: Registry::default(),
            timers: Timers { window: Duration::from_millis(250), ..Timers::DEFAULT },
            // In-process links have no latency.
            start_margin: Duration::from_millis(2),
            otlp: None,
            quota: Quota::DEFAULT,
            allowances: hyperscale_gate::Allowances::NONE,
            // The user has requested these cores for this one test.
            sizing: Sizing::All,
            transcript: None,
            sampling: Sampling::default(),
        }
    }

    fn storage(&self) -> Result<Storage, NodeError> {
        match &self.data_dir {
            Some(root) => Storage::at(root),
            None => Ok(Storage::ephemeral()),
        }
    }

    /// Describes the cluster that a role belongs to. The text is stored with the role's identity.
    fn home(&self, role: Role) -> String {
        let Self { cluster, environment, datacenter, .. } = self;
        match role {
            Role::Gate => format!("cluster {cluster} ({environment})"),
            Role::Manager | Role::Worker => {
                format!("datacenter {datacenter} of cluster {cluster} ({environment})")
            }
        }
    }

    /// The resource attributes of a role's spans.
    fn source(&self, role: Role, node: NodeId) -> Source {
        let Self { cluster, environment, datacenter, .. } = self;
        let (cluster, environment) = (cluster.clone(), environment.clone());
        Source { role, node, datacenter: datacenter.clone(), cluster, environment }
    }

    /// All configured addresses of other nodes.
    fn others(&self) -> impl Iterator<Item = &String> {
        self.join.iter().chain(&self.peers).chain(&self.gates)
    }

    fn hello(&self, identity: Identity, role: Role, to: Role) -> Hello {
        Hello {
            cluster: self.cluster.clone(),
            environment: self.environment.clone(),
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            node: identity.node,
            role,
            to,
            datacenter: self.datacenter.clone(),
            incarnation: identity.incarnation,
            address: None,
            ports: self.targets.own_ports.iter().copied().filter(|&port| port > 0).collect(),
            process: None,
        }
    }
}

/// A running node. Dropping it stops it at once.
#[derive(Debug)]
pub struct Node {
    gate: Option<GateHandle>,
    observer: Arc<Observer>,
    control: mpsc::Sender<LeaveMode>,
    listening: Option<SocketAddr>,
    thread: Option<JoinHandle<Result<(), NodeError>>>,
    left: watch::Receiver<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LeaveMode {
    /// The worker first finishes its attempts, within the drain limit.
    Drained,
    /// A worker that drains cuts its attempts, and only waits for its last report.
    Hurried,
    Now,
}

impl Node {
    /// Starts the roles of a node.
    ///
    /// # Errors
    ///
    /// If the data directory, the address, a thread, or a ledger is unusable.
    pub fn start(config: NodeConfig) -> Result<Self, NodeError> {
        let (commands, receiver) = mpsc::channel(QUEUE);
        let observer = Observer::start();
        let ours = Arc::clone(&observer);
        let (control, leave) = mpsc::channel(8);
        let (started, has_started) = std::sync::mpsc::sync_channel(1);
        let (has_left, left) = watch::channel(false);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(io("cannot start the node's runtime"))?;
        let thread = Builder::new()
            .name("node".to_owned())
            .spawn(move || {
                let all = async move {
                    let opened = match Roles::open(config, observer, commands.clone()).await {
                        Ok(roles) => Ok(((roles.listening(), roles.gate_handle()), roles)),
                        Err(error) => Err(error),
                    };
                    let (outcome, roles) = match opened {
                        Ok((opened, roles)) => (Ok(opened), Some(roles)),
                        Err(error) => (Err(error), None),
                    };
                    let sent = started.send(outcome);
                    debug_assert!(sent.is_ok(), "the starting thread waits for this message");
                    match roles {
                        Some(roles) => Box::pin(roles.run(receiver, commands, leave)).await,
                        None => Ok(()),
                    }
                };
                let result = LocalSet::new().block_on(&runtime, all);
                has_left.send_replace(true);
                result
            })
            .map_err(io("cannot start the node's thread"))?;
        match has_started.recv() {
            Ok(Ok((listening, gate))) => {
                let (observer, thread) = (ours, Some(thread));
                Ok(Self { gate, observer, control, listening, thread, left })
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Err(NodeError::Stopped),
        }
    }

    /// `None` if the node has no gate.
    #[must_use]
    pub fn gate(&self) -> Option<GateHandle> {
        self.gate.clone()
    }

    /// The metrics and health of this process.
    #[must_use]
    pub const fn observer(&self) -> &Arc<Observer> {
        &self.observer
    }

    /// The bound address of the listener for links, if there is one.
    #[must_use]
    pub const fn listening(&self) -> Option<SocketAddr> {
        self.listening
    }

    /// Waits until all roles have ended, normally or with an error.
    pub async fn left(&self) {
        let mut left = self.left.clone();
        // A dropped sender means that the thread has ended.
        drop(left.wait_for(|left| *left).await);
    }

    /// Rejects new work, finishes running work within the limit, then leaves; see [`Self::left`].
    pub fn drain(&self) {
        self.observer.reports().note_draining();
        self.request_leave(LeaveMode::Drained);
    }

    /// Shortens a drain: the worker cuts its load, and leaves once it has reported it.
    pub fn hurry(&self) {
        self.request_leave(LeaveMode::Hurried);
    }

    /// Stops the node and waits until it has left.
    ///
    /// # Errors
    ///
    /// The error with which the node failed earlier, if any.
    pub fn stop(mut self) -> Result<(), NodeError> {
        self.end()
    }

    fn request_leave(&self, leave: LeaveMode) {
        if self.control.try_send(leave).is_err() {
            tracing::debug!("node already stopped");
        }
    }

    fn end(&mut self) -> Result<(), NodeError> {
        self.request_leave(LeaveMode::Now);
        match self.thread.take().map(JoinHandle::join) {
            Some(Ok(result)) => result,
            Some(Err(_)) => {
                Err(NodeError::Config("the node's thread panicked; see the log".to_owned()))
            }
            None => Ok(()),
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Err(error) = self.end() {
            tracing::error!(error = crate::error::chain(&error), "node failed");
        }
    }
}

/// Notifies a role of a node's death. A role whose queue is full detects the death on its own.
fn report_gone<T>(commands: &mpsc::Sender<T>, gone: T) {
    if commands.try_send(gone).is_err() {
        tracing::debug!("node death not reported, role busy or stopped");
    }
}

/// The configured history, or else the one in the data directory, or else one in memory.
fn open_history(config: &NodeConfig) -> Result<History, NodeError> {
    match (&config.history, &config.data_dir) {
        (Some(history), _) => Ok(history.clone()),
        (None, Some(root)) => {
            let path = root.join("history.db");
            let cannot = crate::error::disk(&path, "cannot open the file");
            let history =
                History::open(&path).map_err(|error| cannot(std::io::Error::other(error)))?;
            for skipped in history.import(&History::results_beside(&path))? {
                tracing::error!(
                    error = crate::error::chain(&skipped),
                    "result of data format 1 not imported"
                );
            }
            Ok(history)
        }
        (None, None) => Ok(History::in_memory()?),
    }
}

/// Removes old runs, now and every hour.
async fn remove_expired_runs(history: History, retention: Retention, observer: Arc<Observer>) {
    loop {
        let (history, now) = (history.clone(), observer.clock().wall());
        // Removing many runs would block the node's thread.
        let forgotten = tokio::task::spawn_blocking(move || history.forget(now, retention));
        match forgotten.await {
            Ok(Ok(0)) => {}
            Ok(Ok(runs)) => tracing::info!(runs, "old runs removed"),
            Ok(Err(error)) => {
                if let Some(held_back) = observer.trouble(Part::Gate, "old runs", "") {
                    let error = crate::error::chain(&error);
                    tracing::error!(error, held_back, "failed to remove old runs");
                }
            }
            Err(_cancelled) => return, // The node leaves.
        }
        tokio::time::sleep(EXPIRE_EVERY).await;
    }
}

fn io(what: &str) -> impl FnOnce(std::io::Error) -> NodeError {
    let what = what.to_owned();
    move |source| NodeError::Io { what, source }
}

/// The roles of a process.
struct Roles {
    config: NodeConfig,
    observer: Arc<Observer>,
    gate: Option<(GateHost, Identity)>,
    manager: Option<(ManagerHost, Identity)>,
    worker: Option<(WorkerHost, Identity, mpsc::Receiver<hyperscale_engine::CoreEvent>)>,
    listener: Option<TcpListener>,
    /// The address at which other nodes reach the listener.
    own: Option<watch::Receiver<SocketAddr>>,
    members: Option<Members>,
    storage: Storage,
    spans: Option<Arc<SpanQueue>>,
}

impl Roles {
    async fn open(
        config: NodeConfig,
        observer: Arc<Observer>,
        commands: mpsc::Sender<crate::roles::gate::Command>,
    ) -> Result<Self, NodeError> {
        let (clock, timers) = (observer.clock(), config.timers);
        timers.check()?;
        let storage = config.storage()?;
        let has = |role| config.roles.contains(&role);
        let (gates, peers) =
            (VoterList::of(&config, Role::Gate), VoterList::of(&config, Role::Manager));
        peers.check()?;
        gates.check()?;
        config.advertise.as_deref().map(crate::discovery::own_address::check).transpose()?;
        for &role in &config.roles {
            observer.reports().note(role, HealthReport::STARTING, None);
        }
        if config.certificates.is_none() && (config.listen.is_some() || !config.join.is_empty()) {
            let message = "connections to other nodes need certificates; set `--certs` to a \
                           directory created by `hyperscale cert node`"
                .to_owned();
            return Err(NodeError::Config(message));
        }
        let accepts_links = has(Role::Gate) || has(Role::Manager);
        let listener = match config.listen.filter(|_| accepts_links) {
            None => None,
            Some(address) => {
                let bound = TcpListener::bind(address).await;
                Some(bound.map_err(|source| NodeError::Listen { address, source })?)
            }
        };
        let own = match listener.as_ref().map(TcpListener::local_addr) {
            Some(bound) => {
                let bound = bound.map_err(io("cannot read the address of the listener"))?;
                Some(crate::discovery::own_address::follow(&config, bound, &observer).await)
            }
            None => None,
        };
        let spans = config.otlp.is_some().then(|| SpanQueue::new(Arc::clone(&observer)));
        let traces = |role, identity: Identity| match &spans {
            Some(spans) => {
                Traces::new(config.source(role, identity.node), clock, Arc::clone(spans))
            }
            None => Traces::default(),
        };
        let gate = if has(Role::Gate) {
            // A gate identifies its session and its proposals by its incarnation. A counter on disk
            // alone would repeat after a start from a copy of the disk.
            let lowest = Incarnation(clock.wall().as_millis());
            let identity = storage.identity_from("gate", &config.home(Role::Gate), lowest)?;
            // Also for a single gate: others may join it while its jobs run.
            let shared = config.certificates.as_ref().and_then(Certificates::cluster_key);
            let own_key = storage.secret_key()?;
            let key = shared.unwrap_or(own_key);
            let mut settings =
                GateConfig::new(identity.node, identity.incarnation, clock.wall_at_zero(), key);
            settings.name.clone_from(&config.name);
            settings.gates = gates.voters();
            (settings.own_key, settings.has_fixed_voters) =
                (Some(own_key), config.has_fixed_voters);
            settings.window = timers.window;
            settings.push = timers.window.min(settings.push);
            settings.retention = timers.retention;
            settings.quota = config.quota;
            settings.allowances = config.allowances.clone();
            settings.reap_voters_after = timers.reap_voters_after;
            settings.start_margin = config.start_margin;
            settings.is_local = listener.is_none();
            let storage = storage.clone();
            // Opened after the ledger, whose errors describe disk problems best.
            let is_persistent = config.history.is_some() || config.data_dir.is_some();
            let handle = || {
                Ok(GateHandle {
                    commands,
                    last: Arc::new(AtomicU64::new(1)),
                    observer: Arc::clone(&observer),
                    history: open_history(&config)?,
                    retention: if is_persistent { config.retention } else { Retention::IN_MEMORY },
                })
            };
            let mut host =
                GateHost::open(settings, timers.ledger(), storage, handle, Arc::clone(&observer))?;
            host.certificates.clone_from(&config.certificates);
            host.traces = traces(Role::Gate, identity);
            host.links.founding = gates.founding();
            Some((host, identity))
        } else {
            None
        };
        let manager = if has(Role::Manager) {
            let identity = storage.identity("manager", &config.home(Role::Manager))?;
            let mut settings =
                ManagerConfig::new(identity.node, config.datacenter.clone(), clock.wall_at_zero());
            settings.name.clone_from(&config.name);
            settings.start_margin = config.start_margin;
            settings.execution_lease = timers.execution_lease;
            settings.leader_lease = timers.leader_lease;
            settings.managers = peers.voters();
            settings.stop_limit = timers.stop_limit;
            settings.sizing = config.sizing;
            settings.job_silence = timers.job_silence;
            // Without a listener, the only worker is in this process.
            settings.leases_in_pieces = listener.is_some();
            let (storage, observer) = (storage.clone(), Arc::clone(&observer));
            let mut host = ManagerHost::open(settings, timers.ledger(), storage, observer)?;
            host.traces = traces(Role::Manager, identity);
            host.links.founding = peers.founding();
            Some((host, identity))
        } else {
            None
        };
        let worker = if has(Role::Worker) {
            let (identity, lock) = storage.worker_identity(&config.home(Role::Worker)).await?;
            let memory = MemoryGauge::new(config.memory);
            let limit = memory.read().map_or(u64::MAX, |memory| memory.limit);
            let mut targets = config.targets.clone();
            targets.own_ports.extend(config.listen.map(|address| address.port()));
            targets
                .own_ports
                .extend(listener.as_ref().and_then(|l| Some(l.local_addr().ok()?.port())));
            // Address files (`@FILE`) do not parse as rules.
            targets.nodes.extend(config.others().filter_map(|address| address.parse().ok()));
            let cluster = targets.cluster.clone();
            let writers = Writers::new(config.sampling.clone(), targets.clone());
            let engine = EngineConfig {
                cores: config.cores,
                stop_limit: timers.stop_limit,
                body_bytes: usize::try_from(limit / 4).unwrap_or(usize::MAX),
                targets,
                plugins: config.plugins.clone(),
                runtimes: config.runtimes,
                protocols: config.protocols,
                scraper: Some(hyperscale_protocol_http::prometheus_scraper),
                core_silence: timers.core_silence,
                transcript: config.transcript.clone(),
            };
            let (engine, cores) = Engine::start(&engine)?;
            let mut settings = WorkerConfig::new(config.cores);
            settings.name.clone_from(&config.name);
            (settings.renewal, settings.drain_limit) = (timers.renewal, timers.drain);
            settings.stop_limit = timers.stop_limit;
            settings.capabilities = (config.capabilities)();
            // The worker of a local run dies with its only manager.
            let mut vital_sign = None;
            if config.certificates.is_some() {
                let announced =
                    discovery::witness::announce(config.container.as_deref(), clock.wall())?;
                (settings.process, vital_sign) = (Some(announced.0), announced.1);
            }
            let (shared_blobs, observer) = (storage.shared_blobs.clone(), Arc::clone(&observer));
            let mut host =
                WorkerHost::new(settings, engine, writers, memory, shared_blobs, observer);
            host.traces = traces(Role::Worker, identity);
            host.read_capabilities = config.capabilities;
            (host.links.cluster, host.vital_sign) = (cluster, vital_sign);
            host.directory_lock = lock;
            Some((host, identity, cores))
        } else {
            None
        };
        let members = Members::open(&config, own.as_ref(), &observer).await?;
        Ok(Self { config, observer, gate, manager, worker, listener, own, members, storage, spans })
    }

    fn gate_handle(&self) -> Option<GateHandle> {
        self.gate.as_ref().map(|(host, _)| host.handle.clone())
    }

    fn listening(&self) -> Option<SocketAddr> {
        self.listener.as_ref().and_then(|listener| listener.local_addr().ok())
    }

    async fn run(
        self,
        gate_commands: mpsc::Receiver<crate::roles::gate::Command>,
        to_gate_role: mpsc::Sender<crate::roles::gate::Command>,
        mut leave: mpsc::Receiver<LeaveMode>,
    ) -> Result<(), NodeError> {
        let Self {
            config,
            observer,
            mut gate,
            mut manager,
            mut worker,
            listener,
            own,
            mut members,
            storage,
            spans,
        } = self;
        let export = config.otlp.clone().zip(spans).map(|(to, spans)| Export::start(to, spans));
        let (to_gate, gate_links) = mpsc::channel(QUEUE);
        let (to_manager, manager_links) = mpsc::channel(QUEUE);
        let (to_worker, worker_links) = mpsc::channel(QUEUE);
        let (command_manager, manager_commands) = mpsc::channel(QUEUE);
        let (command_worker, worker_commands) = mpsc::channel(QUEUE);
        let manager_id = manager.as_ref().map(|manager| manager.1);
        let gate_id = gate.as_ref().map(|gate| gate.1);
        let acceptors = crate::transport::net::Acceptors {
            manager: manager_id.map(|identity| (identity, to_manager.clone())),
            gate: gate_id.map(|identity| (identity, to_gate.clone())),
        };
        let clones = CloneGuard::new(crate::random::random()?);
        let net = Rc::new(Net { config, observer: Arc::clone(&observer), own, clones });
        let config = &net.config;
        if let Some(certificates) = config.certificates.clone() {
            let worker_id = worker.as_ref().map(|worker| worker.1);
            let all =
                [(Role::Gate, gate_id), (Role::Manager, manager_id), (Role::Worker, worker_id)];
            let roles = all.iter().filter_map(|&(role, id)| Some(config.hello(id?, role, role)));
            tokio::task::spawn_local(certificates.follow(roles.collect(), Arc::clone(&observer)));
        }
        let gate_dials = gate.as_mut().map(|(host, identity)| {
            (config.hello(*identity, Role::Gate, Role::Manager), to_gate.clone(), &mut host.links)
        });
        let worker_dials = worker.as_mut().map(|(host, identity, _)| {
            (config.hello(*identity, Role::Worker, Role::Manager), to_worker, &mut host.links)
        });
        for (hello, to_dialer, links) in gate_dials.into_iter().chain(worker_dials) {
            if let Some(identity) = manager_id {
                let ours = config.hello(identity, Role::Manager, hello.role);
                crate::transport::net::join(
                    &net,
                    hello.clone(),
                    to_dialer.clone(),
                    ours,
                    to_manager.clone(),
                );
            }
            let local_manager = manager_id.map(|identity| identity.node);
            Dialer::new(&net, hello, to_dialer, local_manager).dial_managers(&mut links.advertised);
        }
        if let Some((host, identity)) = &mut gate {
            let hello = config.hello(*identity, Role::Gate, Role::Gate);
            Dialer::new(&net, hello, to_gate, None).dial_peers(&mut host.links.peers);
        }
        if let Some((host, identity)) = &mut manager {
            let hello = config.hello(*identity, Role::Manager, Role::Manager);
            Dialer::new(&net, hello, to_manager, None).dial_peers(&mut host.links.peers);
        }
        if let Some(listener) = listener {
            tokio::task::spawn_local(crate::transport::net::listen(
                Rc::clone(&net),
                listener,
                acceptors,
            ));
        }
        if let Some(members) = &mut members {
            if let Some((host, identity)) = &mut gate {
                let commands = to_gate_role.clone();
                let on_rumor = move |rumor| {
                    if let crate::discovery::members::Rumor::Gone { node } = rumor {
                        report_gone(&commands, crate::roles::gate::Command::Gone { node });
                    }
                };
                let role = (Role::Gate, *identity);
                host.links.gossip_handle =
                    members.join(config, &storage, role, &observer, on_rumor)?;
            }
            if let Some((host, identity)) = &mut manager {
                let commands = command_manager.clone();
                let on_rumor = move |rumor| {
                    report_gone(&commands, crate::roles::manager::Command::Gossip(rumor))
                };
                let role = (Role::Manager, *identity);
                host.links.gossip_handle =
                    members.join(config, &storage, role, &observer, on_rumor)?;
            }
            if let Some((host, identity, _)) = &mut worker {
                // A worker does not react to the death of other nodes.
                let role = (Role::Worker, *identity);
                host.gossip = members.join(config, &storage, role, &observer, |_| {})?;
            }
        }
        let (memory, is_voter) =
            (MemoryGauge::new(config.memory), gate.is_some() || manager.is_some());
        tokio::task::spawn_local(crate::telemetry::load::watch(
            Arc::clone(&observer),
            memory,
            is_voter,
        ));
        if let Some(members) = members {
            tokio::task::spawn_local(members.receive(Arc::clone(&observer)));
        }
        let mut worker_left = None;
        let mut roles = tokio::task::JoinSet::new();
        // An error-level span adds the role to every log line, at any log level.
        let role_span = |role: Role, identity: Identity| tracing::error_span!("role", role = role.as_str(), node = %identity.node);
        if let Some((mut host, identity)) = gate {
            let GateHandle { history, retention, .. } = host.handle.clone();
            tokio::task::spawn_local(remove_expired_runs(
                history,
                retention,
                Arc::clone(&observer),
            ));
            let observer = Arc::clone(&observer);
            let run = async move { drive(&mut host, &observer, gate_links, gate_commands).await };
            roles.spawn_local(run.instrument(role_span(Role::Gate, identity)));
        }
        if let Some((mut host, identity)) = manager {
            let kubernetes = discovery::witness::Kubernetes::of_pod();
            host.kubernetes = kubernetes.map(|it| (it, command_manager.clone()));
            let observer = Arc::clone(&observer);
            let run =
                async move { drive(&mut host, &observer, manager_links, manager_commands).await };
            roles.spawn_local(run.instrument(role_span(Role::Manager, identity)));
        }
        if let Some((mut host, identity, mut cores)) = worker {
            let to_worker = command_worker.clone();
            tokio::task::spawn_local(async move {
                while let Some(event) = cores.recv().await {
                    if to_worker.send(crate::roles::worker::Command::Core(event)).await.is_err() {
                        return; // The worker has left.
                    }
                }
            });
            let (left, has_left) = oneshot::channel::<()>();
            worker_left = Some(has_left);
            let run = async move {
                let result = drive(&mut host, &observer, worker_links, worker_commands).await;
                drop(left);
                result
            };
            roles.spawn_local(run.instrument(role_span(Role::Worker, identity)));
        }
        let leaving = async move {
            let requested = leave.recv().await;
            if let (Some(LeaveMode::Drained), Some(left)) = (requested, &mut worker_left) {
                deliver(&command_worker, crate::roles::worker::Command::Drain).await;
                let interrupted = async {
                    while leave.recv().await == Some(LeaveMode::Hurried) {
                        deliver(&command_worker, crate::roles::worker::Command::Hurry).await;
                    }
                };
                tokio::select! {
                    _ = left => {}
                    () = interrupted => {}
                }
            }
            deliver(&command_worker, crate::roles::worker::Command::Leave).await;
            deliver(&command_manager, crate::roles::manager::Command::Leave).await;
            deliver(&to_gate_role, crate::roles::gate::Command::Leave).await;
            std::future::pending::<()>().await;
        };
        let all = async move {
            while let Some(ended) = roles.join_next().await {
                match ended {
                    Ok(result) => result?,
                    Err(error) => {
                        return Err(NodeError::Config(format!("a role panicked: {error}")));
                    }
                }
            }
            // Lets queued frames go out before the links end with this thread.
            tokio::time::sleep(Duration::from_millis(20)).await;
            Ok(())
        };
        let result = tokio::select! {
            result = all => result,
            error = net.clones.until_refused() => Err(error),
            () = leaving => Ok(()),
        };
        if let Some(export) = export {
            export.finish().await;
        }
        result
    }
}
