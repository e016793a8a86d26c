//! Opens the roles of a node: checks the settings, binds the sockets, and restores the state from
//! the data directory. No role has a link until the supervisor runs it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use hyperscale_engine::{CoreEvent, CoreTime, Engine, EngineConfig, Targets};
use hyperscale_gate::GateConfig;
use hyperscale_history::{History, Retention};
use hyperscale_manager::ManagerConfig;
use hyperscale_model::{Incarnation, Role};
use hyperscale_system::memory::MemoryGauge;
use hyperscale_worker::WorkerConfig;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use crate::config::NodeConfig;
use crate::discovery::address_book::SharedAddressBook;
use crate::discovery::members::Members;
use crate::discovery::voter_list::VoterList;
use crate::discovery::{exit_probe, own_address};
use crate::error::{NodeError, chain, disk, io_error};
use crate::roles::gate::GateHost;
use crate::roles::gate::handle::{Command as GateCommand, GateHandle};
use crate::roles::manager::ManagerHost;
use crate::roles::samples::Writers;
use crate::roles::worker::WorkerHost;
use crate::security::tls::Certificates;
use crate::storage::directory::Storage;
use crate::storage::identity::Identity;
use crate::telemetry::observe::Observer;
use crate::telemetry::otlp::SpanQueue;
use crate::telemetry::readiness::HealthReport;
use crate::telemetry::traces::Traces;
use crate::transport::clients::ClientConnections;

/// The roles of a process, with the resources that they share.
pub(crate) struct Roles {
    pub(crate) config: NodeConfig,
    pub(crate) observer: Arc<Observer>,
    pub(crate) hosts: Hosts,
    pub(crate) listener: Option<TcpListener>,
    /// The address at which other nodes reach the listener.
    pub(crate) own_address: Option<watch::Receiver<SocketAddr>>,
    /// `None` if this process does not gossip.
    pub(crate) members: Option<Members>,
    pub(crate) storage: Storage,
    /// `None` if traces are not exported.
    pub(crate) spans: Option<Arc<SpanQueue>>,
}

/// The driver of each role that runs in this process.
pub(crate) struct Hosts {
    pub(crate) gate: Option<OpenGate>,
    pub(crate) manager: Option<OpenManager>,
    pub(crate) worker: Option<OpenWorker>,
}

pub(crate) struct OpenGate {
    pub(crate) host: GateHost,
    pub(crate) identity: Identity,
}

pub(crate) struct OpenManager {
    pub(crate) host: ManagerHost,
    pub(crate) identity: Identity,
}

pub(crate) struct OpenWorker {
    pub(crate) host: WorkerHost,
    pub(crate) identity: Identity,
    /// Events from the threads of the load engine.
    pub(crate) core_events: mpsc::Receiver<CoreEvent>,
}

impl Hosts {
    /// The identity of a role, or `None` if the role does not run in this process.
    pub(crate) fn identity(&self, role: Role) -> Option<Identity> {
        match role {
            Role::Gate => self.gate.as_ref().map(|gate| gate.identity),
            Role::Manager => self.manager.as_ref().map(|manager| manager.identity),
            Role::Worker => self.worker.as_ref().map(|worker| worker.identity),
        }
    }
}

impl Roles {
    /// Opens all configured roles. The gate's handle will send its requests to `to_gate`.
    pub(crate) async fn open(
        config: NodeConfig,
        observer: Arc<Observer>,
        to_gate: mpsc::Sender<GateCommand>,
    ) -> Result<Self, NodeError> {
        config.timers.check()?;
        let storage = config.open_storage()?;
        check_network_settings(&config)?;
        for &role in &config.roles {
            // The report has no time, so that a slow start does not count as a stalled role.
            observer.reports().note(role, HealthReport::STARTING, None);
        }

        let listener = bind_listener(&config).await?;
        let own_address = match &listener {
            Some(listener) => {
                let bound = listener
                    .local_addr()
                    .map_err(io_error("cannot read the address of the listener"))?;
                Some(own_address::follow(&config, bound, &observer).await)
            }
            None => None,
        };
        let spans = config.otlp.is_some().then(|| SpanQueue::new(Arc::clone(&observer)));

        let opener = RoleOpener {
            config: &config,
            observer: &observer,
            storage: &storage,
            listener: listener.as_ref(),
            own_address: own_address.as_ref(),
            spans: spans.as_ref(),
        };
        let gate =
            if config.has_role(Role::Gate) { Some(opener.open_gate(to_gate)?) } else { None };
        let manager =
            if config.has_role(Role::Manager) { Some(opener.open_manager()?) } else { None };
        let worker =
            if config.has_role(Role::Worker) { Some(opener.open_worker().await?) } else { None };

        let members = Members::open(&config, own_address.as_ref(), &observer).await?;
        let hosts = Hosts { gate, manager, worker };
        Ok(Self { config, observer, hosts, listener, own_address, members, storage, spans })
    }

    pub(crate) fn gate_handle(&self) -> Option<GateHandle> {
        self.hosts.gate.as_ref().map(|gate| gate.host.handle.clone())
    }

    /// The bound address of the listener for links, if there is one.
    pub(crate) fn listening(&self) -> Option<SocketAddr> {
        self.listener.as_ref().and_then(|listener| listener.local_addr().ok())
    }
}

fn check_network_settings(config: &NodeConfig) -> Result<(), NodeError> {
    VoterList::of(config, Role::Manager).check()?;
    VoterList::of(config, Role::Gate).check()?;
    if let Some(advertised) = &config.advertise {
        own_address::check(advertised)?;
    }

    let uses_network = config.listen.is_some() || !config.join.is_empty();
    if uses_network && config.certificates.is_none() {
        let message = "connections to other nodes need certificates; set `--certs` to a \
                       directory created by `hyperscale cert node`";
        return Err(NodeError::Config(message.to_owned()));
    }
    Ok(())
}

/// Binds the TCP socket for incoming links. A worker needs none, because it only dials.
async fn bind_listener(config: &NodeConfig) -> Result<Option<TcpListener>, NodeError> {
    let Some(address) = config.listen else { return Ok(None) };
    if !config.has_role(Role::Gate) && !config.has_role(Role::Manager) {
        return Ok(None);
    }

    let cannot_listen = |source| NodeError::Listen { address, source };
    hyperscale_system::socket::check_port_is_free(address).map_err(cannot_listen)?;
    Ok(Some(TcpListener::bind(address).await.map_err(cannot_listen)?))
}

/// Creates the driver of each role from the settings and shared resources of the node.
struct RoleOpener<'a> {
    config: &'a NodeConfig,
    observer: &'a Arc<Observer>,
    storage: &'a Storage,
    listener: Option<&'a TcpListener>,
    own_address: Option<&'a watch::Receiver<SocketAddr>>,
    spans: Option<&'a Arc<SpanQueue>>,
}

impl RoleOpener<'_> {
    fn open_gate(&self, commands: mpsc::Sender<GateCommand>) -> Result<OpenGate, NodeError> {
        let Self { config, observer, storage, .. } = *self;

        // A gate identifies its session and its proposals by its incarnation. A counter on disk
        // alone would repeat after a start from a copy of the disk.
        let lowest = Incarnation(observer.clock().wall().as_millis());
        let identity =
            storage.identity_from("gate", &config.describe_cluster(Role::Gate), lowest)?;
        let settings = self.gate_settings(identity)?;

        // The history is opened after the ledger, whose errors describe disk problems best.
        let open_handle = || self.open_gate_handle(commands);
        let mut host = GateHost::open(
            settings,
            config.ledger_timers(),
            storage.clone(),
            open_handle,
            Arc::clone(observer),
        )?;

        host.certificates.clone_from(&config.certificates);
        host.own_address = self.own_address.cloned();
        host.links.address_book = self.address_book();
        host.traces = self.traces(Role::Gate, identity);
        host.links.founding = VoterList::of(config, Role::Gate).founding();
        Ok(OpenGate { host, identity })
    }

    fn gate_settings(&self, identity: Identity) -> Result<GateConfig, NodeError> {
        let config = self.config;
        let timers = config.timers;
        let clock = self.observer.clock();

        // Even a single gate encrypts secrets with the cluster's key if it has that key, because
        // other gates may join while its jobs run.
        let cluster_key = config.certificates.as_ref().and_then(Certificates::cluster_key);
        let own_key = self.storage.secret_key()?;
        let key = cluster_key.unwrap_or(own_key);

        let mut settings =
            GateConfig::new(identity.node, identity.incarnation, clock.wall_at_zero(), key);
        settings.name.clone_from(&config.name);
        // This number of gates creates the ledger. It is 0 for a spare, which only joins one.
        settings.gates = VoterList::of(config, Role::Gate).voters();
        settings.has_fixed_voters = config.has_fixed_voters;
        settings.window = timers.window;
        // Clients that watch a job get an update at least once per metrics window.
        settings.push = timers.window.min(settings.push);
        settings.progress_period = config.progress_period;
        settings.stores_checkpoints = !config.is_self_contained();
        settings.retention = timers.retention;
        settings.quota = config.quota;
        settings.allowances = config.allowances.clone();
        settings.reap_voters_after = timers.reap_voters_after;
        settings.start_margin = config.start_margin;
        // A node that neither listens nor joins others has its only worker in this process. The gate
        // then assigns all iterations and unique data rows at the start, instead of having them
        // handed out on demand, unless several workflows compete for them.
        settings.has_only_local_worker = self.listener.is_none() && config.join.is_empty();
        Ok(settings)
    }

    fn open_gate_handle(
        &self,
        commands: mpsc::Sender<GateCommand>,
    ) -> Result<GateHandle, NodeError> {
        let config = self.config;
        let is_persistent = config.history.is_some() || config.data_dir.is_some();
        let registry = config.certificates.as_ref().and_then(Certificates::registry);
        Ok(GateHandle {
            commands,
            next_request: Arc::new(AtomicU64::new(1)),
            observer: Arc::clone(self.observer),
            history: open_history(config)?,
            retention: if is_persistent { config.retention } else { Retention::IN_MEMORY },
            admissions: watch::Sender::default(),
            outdated: watch::Sender::default(),
            ca_fingerprint: registry.map(|registry| registry.ca_fingerprint().to_owned()),
            datacenter: config.datacenter.clone(),
            client_connections: ClientConnections::new(),
        })
    }

    fn open_manager(&self) -> Result<OpenManager, NodeError> {
        let Self { config, observer, storage, listener, .. } = *self;
        let timers = config.timers;
        let clock = observer.clock();
        let peers = VoterList::of(config, Role::Manager);
        let identity = storage.identity("manager", &config.describe_cluster(Role::Manager))?;

        let mut settings =
            ManagerConfig::new(identity.node, config.datacenter.clone(), clock.wall_at_zero());
        settings.name.clone_from(&config.name);
        settings.start_margin = config.start_margin;
        settings.execution_lease = timers.execution_lease;
        settings.leader_lease = timers.leader_lease;
        // This number of managers creates the ledger. It is 0 for a spare, which only joins one.
        settings.managers = peers.voters();
        settings.stop_limit = timers.stop_limit;
        settings.sizing = config.sizing;
        settings.job_silence = timers.job_silence;
        // Granting iterations in small batches limits how many are missing after a worker is lost.
        // Without a listener, the only worker is in this process.
        settings.leases_in_pieces = listener.is_some();
        // No other worker can join then. The wait lets a shortage of memory pass.
        settings.no_cores_limit = listener.is_none().then_some(ManagerConfig::LOCAL_NO_CORES_LIMIT);

        let mut host = ManagerHost::open(
            settings,
            config.ledger_timers(),
            storage.clone(),
            Arc::clone(observer),
        )?;
        host.traces = self.traces(Role::Manager, identity);
        host.links.address_book = self.address_book();
        // A node may have to find itself in its list of peers before it may create the ledger.
        host.links.founding = peers.founding();
        Ok(OpenManager { host, identity })
    }

    /// Locks the data directory for the worker, and starts the threads of its load engine.
    async fn open_worker(&self) -> Result<OpenWorker, NodeError> {
        let Self { config, observer, storage, .. } = *self;
        let (identity, directory_lock) =
            storage.worker_identity(&config.describe_cluster(Role::Worker)).await?;

        let memory = MemoryGauge::new(config.memory);
        let memory_limit = memory.read().map_or(u64::MAX, |memory| memory.limit);
        let targets = self.worker_targets();
        // This set is shared: links add the addresses of nodes, and the engine denies them to
        // tests.
        let cluster_addresses = targets.cluster.clone();
        let writers = Writers::new(config.sampling.clone(), targets.clone());
        let (engine, core_events) = Engine::start(&engine_settings(config, targets, memory_limit))?;

        // A leader that can confirm the exit of this process moves its load without waiting for the
        // lease. A local run, which has no certificates, dies together with its only manager.
        let mut settings = worker_settings(config);
        let mut liveness_lock = None;
        if config.certificates.is_some() {
            let announced =
                exit_probe::announce(config.container.as_deref(), observer.clock().wall())?;
            settings.process = Some(announced.process);
            liveness_lock = announced.liveness_lock;
        }

        let shared_blobs = storage.shared_blobs.clone();
        let mut host =
            WorkerHost::new(settings, engine, writers, memory, shared_blobs, Arc::clone(observer));
        host.traces = self.traces(Role::Worker, identity);
        host.read_capabilities = config.capabilities;
        host.links.cluster = cluster_addresses;
        host.links.address_book = self.address_book();
        host.liveness_lock = liveness_lock;
        host.directory_lock = directory_lock;
        Ok(OpenWorker { host, identity, core_events })
    }

    /// The configured target rules, plus the cluster's own addresses, which tests must not reach.
    fn worker_targets(&self) -> Targets {
        let config = self.config;
        let mut targets = config.targets.clone();

        // The bound port differs from the configured one if that is 0.
        let bound = self.listener.and_then(|listener| listener.local_addr().ok());
        targets.own_ports.extend(config.listen.map(|address| address.port()));
        targets.own_ports.extend(bound.map(|address| address.port()));

        // Address files (`@FILE`) do not parse as rules.
        targets.nodes.extend(config.other_nodes().filter_map(|address| address.parse().ok()));
        // A rule covers one address, but a node of this machine may listen on all of them.
        targets.cluster.add(config.other_nodes().filter_map(|address| address.parse().ok()));
        targets
    }

    fn address_book(&self) -> SharedAddressBook {
        self.config
            .certificates
            .as_ref()
            .map(Certificates::address_book)
            .cloned()
            .unwrap_or_default()
    }

    fn traces(&self, role: Role, identity: Identity) -> Traces {
        let Some(spans) = self.spans else { return Traces::default() };
        let source = self.config.span_source(role, identity.node);
        Traces::new(source, self.observer.clock(), Arc::clone(spans))
    }
}

fn worker_settings(config: &NodeConfig) -> WorkerConfig {
    let mut settings = WorkerConfig::new(config.cores);
    settings.name.clone_from(&config.name);
    settings.renewal = config.timers.renewal;
    settings.drain_limit = config.timers.drain;
    settings.stop_limit = config.timers.stop_limit;
    settings.capabilities = (config.capabilities)();
    settings
}

fn engine_settings(config: &NodeConfig, targets: Targets, memory_limit: u64) -> EngineConfig {
    let timers = config.timers;
    EngineConfig {
        cores: config.cores,
        stop_limit: timers.stop_limit,
        // The responses that checks and captures read may fill a quarter of the worker's memory.
        body_bytes: usize::try_from(memory_limit / 4).unwrap_or(usize::MAX),
        targets,
        plugins: config.plugins.clone(),
        runtimes: config.runtimes,
        protocols: config.protocols,
        scraper: Some(hyperscale_observe::new_scraper),
        core_silence: timers.core_silence,
        transcript: config.transcript.clone(),
        time: CoreTime::Real,
    }
}

/// The configured history, or else the one in the data directory, or else one in memory.
fn open_history(config: &NodeConfig) -> Result<History, NodeError> {
    if let Some(history) = &config.history {
        return Ok(history.clone());
    }
    let Some(root) = &config.data_dir else { return Ok(History::in_memory()?) };

    let path = root.join("history.db");
    let history = History::open(&path)
        .map_err(std::io::Error::other)
        .map_err(disk(&path, "cannot open the file"))?;

    // Data format 1 kept results in files next to the database.
    for skipped in history.import(&History::results_beside(&path))? {
        tracing::error!(error = chain(&skipped), "result of data format 1 not imported");
    }
    Ok(history)
}
