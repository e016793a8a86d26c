//! Fault injection. Faults are drawn one at a time from the kinds that the seed enables, until the
//! calm phase begins.
//!
//! To add a kind of fault, give it a switch in [`crate::scenario::faults`], add it to [`FaultKind`]
//! and [`World::enabled_faults`], and implement it in [`links`] or [`nodes`]. A fault must *excuse*
//! the delays that it can cause, so that the oracle postpones its deadlines, and no others.

mod clones;
mod links;
mod lost_ledgers;
mod nodes;

use std::time::Duration;

use hyperscale_model::{NodeId, Role};

use crate::event::Event;
use crate::network::Edge;
use crate::random::{one_of, pick};
use crate::world::World;

/// Time for which a fault still excuses delays after it has ended.
const SETTLE_TIME: Duration = Duration::from_secs(30);
/// Maximum time for jobs to move away from a cut link.
pub(crate) const HANDED_OVER_WITHIN: Duration = Duration::from_secs(15);

/// The faults that occur at random times. Their names appear in traces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FaultKind {
    Crash(Role),
    Freeze,
    Cut,
    CutOneWay,
    Slow,
    Flap,
    Fade,
    Drain,
    CutDatacenter,
    CutGate,
    CutSome,
    FalseDeath,
    CloneWorker,
    KillWorker,
}

impl World {
    /// The kinds of fault that this world enables.
    fn enabled_faults(&self) -> Vec<FaultKind> {
        let faults = &self.scenario.faults;
        [
            (faults.crash_gate, FaultKind::Crash(Role::Gate)),
            (faults.crash_manager, FaultKind::Crash(Role::Manager)),
            (faults.crash_worker, FaultKind::Crash(Role::Worker)),
            (faults.freeze, FaultKind::Freeze),
            (faults.cut, FaultKind::Cut),
            (faults.cut_one_way, FaultKind::CutOneWay),
            (faults.slow, FaultKind::Slow),
            (faults.flap, FaultKind::Flap),
            (faults.fade, FaultKind::Fade),
            (faults.drain, FaultKind::Drain),
            (faults.cut_datacenter, FaultKind::CutDatacenter),
            (faults.false_death, FaultKind::FalseDeath),
            (faults.cut_gate && self.gates.len() >= 3, FaultKind::CutGate),
            (faults.cut_some, FaultKind::CutSome),
            (faults.clone_worker, FaultKind::CloneWorker),
            (faults.kill_worker, FaultKind::KillWorker),
        ]
        .into_iter()
        .filter_map(|(is_on, kind)| is_on.then_some(kind))
        .collect()
    }

    /// Schedules the next fault.
    pub(crate) fn plan_fault(&mut self) {
        let pause = self.scenario.faults.mean_interval_ms;
        if pause > 0 && !self.is_calm && !self.enabled_faults().is_empty() {
            let pause = Duration::from_millis(1 + self.random.below(2 * pause));
            self.schedule(pause, Event::Fault);
        }
    }

    /// Injects a random fault, and schedules the next one. A fault that `--skip` leaves out is
    /// still chosen, but not injected.
    pub(crate) fn inject_next_fault(&mut self) {
        if self.is_calm {
            return;
        }

        let kinds = self.enabled_faults();
        let is_left_out = self.faults < u128::BITS && self.skip >> self.faults & 1 == 1;
        self.faults += 1;
        if let Some(&kind) = self.one_of(&kinds)
            && !is_left_out
        {
            self.inject(kind);
        }
        self.plan_fault();
    }

    fn inject(&mut self, kind: FaultKind) {
        self.note(|| format!("fault {kind:?}"));
        match kind {
            FaultKind::Crash(role) => self.crash_random_node(role),
            FaultKind::Freeze => self.freeze_random_node(),
            FaultKind::Cut | FaultKind::CutOneWay => self.cut_random_link(kind),
            FaultKind::Slow => self.slow_random_link(),
            FaultKind::Fade => self.fade_random_link(),
            FaultKind::FalseDeath => self.report_false_death(),
            FaultKind::CutDatacenter => self.cut_datacenter(),
            FaultKind::CutGate => self.cut_gate(),
            FaultKind::CutSome => self.cut_some(),
            FaultKind::CloneWorker => {
                let Some(node) = self.any_node(Some(Role::Worker)) else { return };
                self.clone_worker(node);
            }
            FaultKind::Flap => {
                let Some(edge) = self.any_edge() else { return };
                self.break_link(edge, Duration::ZERO);
            }
            FaultKind::Drain => {
                let Some(node) = self.any_dispensable_worker() else { return };
                self.drain_worker(node);
            }
            FaultKind::KillWorker => {
                let Some(node) = self.any_dispensable_worker() else { return };
                self.kill_worker(node);
            }
        }
    }

    /// Begins the calm phase: all faults end, and stopped nodes restart.
    pub(crate) fn begin_calm_phase(&mut self) {
        self.is_calm = true;
        self.excuse_control_delays(Duration::ZERO);
        self.note(|| "calm".to_owned());

        self.network.cuts.clear();
        self.network.loss = 0.0;
        self.network.links.values_mut().for_each(|link| link.slowness = Duration::ZERO);
        self.release();

        for host in self.hosts.values_mut() {
            host.crash_after = None;
            host.disk.content_mut().writes_left = None;
        }
        let frozen: Vec<NodeId> =
            self.hosts.values().filter(|host| host.is_frozen).map(|host| host.id).collect();
        frozen.into_iter().for_each(|node| self.resume(node));
    }

    fn one_of<'a, T>(&mut self, choices: &'a [T]) -> Option<&'a T> {
        choices.get(pick(&mut self.random, choices.len()))
    }

    /// A random node that is running and not frozen; of any role if `role` is `None`.
    fn any_node(&mut self, role: Option<Role>) -> Option<NodeId> {
        let up = self.hosts.values().filter(|host| host.is_awake());
        let nodes: Vec<NodeId> = up
            .filter(|host| role.is_none_or(|role| host.role == role))
            .map(|host| host.id)
            .collect();
        self.one_of(&nodes).copied()
    }

    fn any_edge(&mut self) -> Option<Edge> {
        let edges: Vec<Edge> = self.network.links.keys().copied().collect();
        self.one_of(&edges).copied()
    }

    /// A random fault duration: usually short, sometimes longer than every lease.
    fn draw_fault_duration(&mut self) -> Duration {
        let longest = one_of(&mut self.random, &[800, 5_000, 25_000]);
        Duration::from_millis(50 + self.random.below(longest))
    }

    /// Excuses delays during `period` and while links recover afterwards.
    pub(crate) fn excuse_delays(&mut self, period: Duration) {
        self.oracle.faults.on_disturbance(self.now..self.now + period);
        self.postpone_deadlines(period);
    }

    /// Like [`World::excuse_delays`], for a fault that does not disturb the surviving nodes. The
    /// bounds on a failover still apply.
    pub(crate) fn postpone_deadlines(&mut self, period: Duration) {
        self.excused_until.all = self.excused_until.all.max(self.now + period + SETTLE_TIME);
    }

    /// Like [`World::excuse_delays`], and also excuses delays between gates and managers.
    pub(crate) fn excuse_control_delays(&mut self, period: Duration) {
        self.excuse_delays(period);
        self.excused_until.control = self.excused_until.all;
    }

    /// Excuses the delays that a fault of this node can cause, which depend on its role.
    fn excuse_delays_of(&mut self, node: NodeId, period: Duration) {
        self.excuse_delays(period);
        if self.role(node) != Some(Role::Worker) {
            self.excused_until.control = self.excused_until.all;
        }
        if self.role(node) == Some(Role::Gate) {
            self.excuse_gate_delays(period);
        }
    }

    /// Excuses delays of the gates' commits during `period` and shortly afterwards.
    pub(crate) fn excuse_gate_delays(&mut self, period: Duration) {
        self.excused_until.gates = self.excused_until.gates.max(self.now + period + SETTLE_TIME);
    }

    /// Excuses all delays while a cluster lacks some of its voters.
    pub(crate) fn excuse_cluster_delays(&mut self, dc_index: Option<usize>) {
        self.excuse_control_delays(Duration::ZERO);
        if dc_index.is_none() {
            self.excuse_gate_delays(Duration::ZERO);
        }
    }
}
