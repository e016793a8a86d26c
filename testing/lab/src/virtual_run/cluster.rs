//! The nodes of a virtual run, and the links between them.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use hyperscale_gate::{Reply, Request, RequestId};
use hyperscale_ledger::{Ledger, LedgerConfig};
use hyperscale_model::{Incarnation, NodeId, Time};
use hyperscale_net::clock;
use hyperscale_results::JobResult;
use hyperscale_wire::ExitProbe;

use super::Tampering;
use super::disk::Disk;
use super::gate::GateProcess;
use super::manager::ManagerProcess;
use super::process::{Effect, Machine, Process, Stimulus};
use super::worker::WorkerProcess;
use crate::case::{Case, Cluster, Role, Signal};
use crate::error::LabError;
use crate::target::RunningTarget;

/// A cluster forms, an election ends, and a node drains well within this time.
const WAIT_LIMIT: Duration = Duration::from_secs(60);
/// Gates learn of the workers of a datacenter within this time.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The resolution of Tokio's timer.
const SHORTEST_WAIT: Duration = Duration::from_millis(1);

pub(super) struct VirtualCluster {
    layout: Cluster,
    seed: u64,
    target: Arc<RunningTarget>,
    tampering: Tampering,
    /// The instant of [`Time::ZERO`] on all nodes.
    zero: Instant,
    machines: BTreeMap<NodeId, Machine>,
    /// The nodes that run.
    processes: BTreeMap<NodeId, Box<dyn Process>>,
    inbox: VecDeque<(NodeId, Stimulus)>,
    last_request: RequestId,
    reply: Option<Reply>,
    result: Option<Arc<JobResult>>,
}

impl VirtualCluster {
    pub(super) fn start(
        case: &Case,
        target: &Arc<RunningTarget>,
        tampering: Tampering,
    ) -> Result<Self, LabError> {
        let machines = (1..).map(NodeId).zip(case.cluster.nodes()).map(|(id, node)| {
            let machine = Machine {
                id,
                name: node.name,
                role: node.role,
                datacenter: node.datacenter,
                incarnation: Incarnation(0),
                disk: Disk::default(),
            };
            (id, machine)
        });
        let mut cluster = Self {
            layout: case.cluster.clone(),
            seed: case.seed,
            target: Arc::clone(target),
            tampering,
            zero: clock::now(),
            machines: machines.collect(),
            processes: BTreeMap::new(),
            inbox: VecDeque::new(),
            last_request: RequestId(0),
            reply: None,
            result: None,
        };

        for node in case.cluster.nodes() {
            cluster.restart(&node.name)?;
        }
        Ok(cluster)
    }

    pub(super) fn seconds(&self) -> f64 {
        (clock::now() - self.zero).as_secs_f64()
    }

    pub(super) fn take_result(&mut self) -> Option<Arc<JobResult>> {
        self.result.take()
    }

    /// Starts a node with its disk, and connects it to its peers.
    pub(super) fn restart(&mut self, name: &str) -> Result<(), LabError> {
        let id = self.id_of(name)?;
        self.machines.entry(id).and_modify(|machine| machine.incarnation.0 += 1);
        let process = self.new_process(&self.machines[&id])?;
        self.processes.insert(id, process);

        self.inbox.push_back((id, Stimulus::Tick));
        for peer in self.running_peers(id) {
            for (to, from) in [(id, peer), (peer, id)] {
                let Machine { role, incarnation, .. } = self.machines[&from];
                self.inbox.push_back((to, Stimulus::Connected { peer: from, role, incarnation }));
            }
        }
        Ok(())
    }

    pub(super) fn hit(&mut self, name: &str, signal: Signal) -> Result<(), LabError> {
        let id = self.id_of(name)?;
        match signal {
            Signal::Kill => self.stop(id),
            Signal::Drain => self.inbox.push_back((id, Stimulus::Drain)),
        }
        Ok(())
    }

    /// Sends a request to a gate that runs. Returns `None` if no response comes in time.
    pub(super) async fn request(
        &mut self,
        request: Request,
        timeout: Duration,
    ) -> Result<Option<Reply>, LabError> {
        let Some(gate) = self.running(Role::Gate).next() else { return Ok(None) };
        self.last_request.0 += 1;
        self.inbox.push_back((gate, Stimulus::Request(self.last_request, request)));
        self.run_until(timeout, |cluster| cluster.reply.take()).await
    }

    pub(super) async fn run_for(&mut self, time: Duration) -> Result<(), LabError> {
        self.run_until(time, |_| None::<()>).await.map(drop)
    }

    pub(super) async fn run_until_ready(&mut self) -> Result<(), LabError> {
        let is_ready = |cluster: &mut Self| {
            cluster.processes.values().all(|process| process.is_ready(cluster.now())).then_some(())
        };
        self.wait_for(is_ready).await?;
        self.run_for(REPORT_INTERVAL).await
    }

    pub(super) async fn run_until_exited(&mut self, name: &str) -> Result<(), LabError> {
        let id = self.id_of(name)?;
        self.wait_for(|cluster| (!cluster.processes.contains_key(&id)).then_some(())).await
    }

    /// Returns the gate that owns the job, or the manager that leads the first datacenter.
    pub(super) async fn run_until_in_charge(&mut self, role: Role) -> Result<String, LabError> {
        let in_charge = |cluster: &mut Self| {
            let mut nodes = cluster.running(role).map(|id| &cluster.machines[&id]);
            let node = nodes.find(|machine| {
                machine.datacenter == cluster.layout.workers[0].datacenter
                    && cluster.processes[&machine.id].is_in_charge()
            });
            node.map(|machine| machine.name.clone())
        };
        self.wait_for(in_charge).await
    }

    async fn wait_for<T>(&mut self, find: impl Fn(&mut Self) -> Option<T>) -> Result<T, LabError> {
        self.run_until(WAIT_LIMIT, find).await?.ok_or(LabError::Hang(WAIT_LIMIT.as_secs_f64()))
    }

    /// Runs all nodes until `find` returns something, or for `limit`.
    async fn run_until<T>(
        &mut self,
        limit: Duration,
        find: impl Fn(&mut Self) -> Option<T>,
    ) -> Result<Option<T>, LabError> {
        let end = self.now() + limit;
        loop {
            while let Some((id, stimulus)) = self.inbox.pop_front() {
                self.deliver(id, stimulus)?;
            }

            let found = find(self);
            if found.is_some() || self.now() >= end {
                return Ok(found);
            }
            self.wait_for_ticks(end).await;
        }
    }

    /// Waits until nodes have something to do, but not beyond `end`, and queues their ticks.
    async fn wait_for_ticks(&mut self, end: Time) {
        let deadlines = self.processes.values().filter_map(|process| process.next_deadline());
        let next = deadlines.fold(end, Time::min).max(self.now() + SHORTEST_WAIT);
        let mut timer = pin!(clock::sleep_until(self.zero + next.since(Time::ZERO)));

        poll_fn(|context| {
            let has_fired = timer.as_mut().poll(context).is_ready();
            let now = self.now();
            for (id, process) in &mut self.processes {
                let is_due = has_fired && process.next_deadline().is_some_and(|at| at <= now);
                if process.poll_work(context).is_ready() || is_due {
                    self.inbox.push_back((*id, Stimulus::Tick));
                }
            }
            if has_fired || !self.inbox.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn deliver(&mut self, id: NodeId, stimulus: Stimulus) -> Result<(), LabError> {
        let now = self.now();
        let Some(process) = self.processes.get_mut(&id) else { return Ok(()) };

        for effect in process.handle(now, stimulus) {
            match effect {
                Effect::Send(to, message) => {
                    self.inbox.push_back((to, Stimulus::Message(id, message)))
                }
                Effect::SendToLedger(to, message) => {
                    self.inbox.push_back((to, Stimulus::LedgerMessage(id, message)));
                }
                Effect::Reply(request, reply) if request == self.last_request => {
                    self.reply = Some(reply)
                }
                // The client has given up on this request.
                Effect::Reply(..) => {}
                Effect::Result(result) => self.result = Some(result),
                Effect::ConfirmExit { token, asked_by } => self.confirm_exit(id, token, asked_by),
                Effect::Drained => self.stop(id),
                Effect::Failure(what) => {
                    return Err(LabError::Node { node: self.machines[&id].name.clone(), what });
                }
            }
        }
        Ok(())
    }

    fn confirm_exit(&mut self, witness: NodeId, token: u64, asked_by: NodeId) {
        let is_alive = self.processes.keys().any(|id| self.machines[id].token() == token);
        if !is_alive && !self.layout.needs_lease {
            let message = ExitProbe::ProcessEnded { token }.into();
            self.inbox.push_back((asked_by, Stimulus::Message(witness, message)));
        }
    }

    fn stop(&mut self, id: NodeId) {
        if self.processes.remove(&id).is_some() {
            for peer in self.running_peers(id) {
                self.inbox.push_back((peer, Stimulus::Disconnected(id)));
            }
        }
    }

    fn new_process(&self, machine: &Machine) -> Result<Box<dyn Process>, LabError> {
        let now = self.now();
        let mut workers = self.layout.workers.iter();
        if let Some(worker) = workers.find(|worker| worker.name == machine.name) {
            let process = WorkerProcess::start(
                machine,
                worker.cores,
                &self.target,
                self.tampering,
                self.zero,
            )?;
            return Ok(Box::new(process));
        }

        let store = Box::new(machine.disk.clone());
        let ledger =
            Ledger::open(LedgerConfig::new(machine.id), store, self.seed ^ machine.token(), now)
                .map_err(|error| LabError::Node {
                    node: machine.name.clone(),
                    what: error.to_string(),
                })?;
        Ok(if machine.role == Role::Gate {
            Box::new(GateProcess::start(machine, &self.layout, ledger, now))
        } else {
            Box::new(ManagerProcess::start(machine, &self.layout, ledger, now))
        })
    }

    fn running(&self, role: Role) -> impl Iterator<Item = NodeId> {
        self.processes.keys().copied().filter(move |id| self.machines[id].role == role)
    }

    /// Gates are linked to all gates and managers, and managers to all nodes of their datacenter.
    fn running_peers(&self, id: NodeId) -> Vec<NodeId> {
        let own = &self.machines[&id];
        let is_linked = |peer: &Machine| match (own.role, peer.role) {
            (Role::Worker, Role::Worker | Role::Gate) | (Role::Gate, Role::Worker) => false,
            (Role::Gate, _) | (_, Role::Gate) => true,
            _ => own.datacenter == peer.datacenter,
        };
        let others = self.processes.keys().copied().filter(|peer| *peer != id);
        others.filter(|peer| is_linked(&self.machines[peer])).collect()
    }

    fn id_of(&self, name: &str) -> Result<NodeId, LabError> {
        let machine = self.machines.values().find(|machine| machine.name == name);
        machine.map(|machine| machine.id).ok_or(LabError::Unsupported("the case has no such node"))
    }

    fn now(&self) -> Time {
        Time::ZERO + (clock::now() - self.zero)
    }
}
