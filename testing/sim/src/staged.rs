//! Building blocks for worlds with scripted faults: directed tests and twin runs.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{NodeId, Time, WorkflowIndex};
use hyperscale_plan::{Datacenters, Load, Plan, RunSettings, Split, StepName};

use crate::engine::Behavior;
use crate::event::Event;
use crate::fleet::Fleet;
use crate::network::Edge;
use crate::scenario::faults::Faults;
use crate::scenario::jobs::{Test, empty_plan, plain_workflow};
use crate::scenario::{Datacenter, Scenario};
use crate::sharing::Sharing;
use crate::world::World;

pub(crate) fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(crate) fn at(second: u64) -> Time {
    Time::from_secs(second)
}

/// A test with one workflow; `submit_at` is in seconds.
///
/// Its load is divided evenly among all datacenters. The modeled engine sends one request per
/// iteration for each name in `plan.steps`, so the workflow needs no real steps.
pub(crate) fn test(number: usize, submit_at: u64, load: Load) -> Test {
    let plan = Plan {
        workflows: vec![plain_workflow("w".to_owned(), load)],
        steps: vec![StepName {
            is_preparation: false,
            workflow: WorkflowIndex(0),
            name: "w/s".to_owned(),
            tags: Default::default(),
        }],
        run: RunSettings {
            deadline: seconds(120),
            datacenters: Datacenters::All,
            split: Split::Even,
            ..RunSettings::default()
        },
        ..empty_plan(format!("test-{number}"))
    };

    Test {
        plan,
        submit_at: at(submit_at),
        cancel: None,
        steers: Vec::new(),
        commands: Vec::new(),
        secret: false,
        blobs: Vec::new(),
    }
}

/// A scenario without random faults.
pub(crate) fn scenario(gates: usize, datacenters: Vec<Datacenter>, tests: Vec<Test>) -> Scenario {
    // Each VU runs two iterations per second, and all probabilities of failure are zero.
    let behavior = Behavior {
        quirks: Default::default(),
        pace: 2.0,
        failures: 0.0,
        core_loss: 0.0,
        abort: 0.0,
        unprepared: 0.0,
        mutation: None,
    };

    Scenario {
        gates,
        datacenters,
        fleet: Fleet::default(),
        tests,
        behavior,
        // Each job takes all free cores, and no manager is overloaded.
        sharing: Sharing::NONE,
        // The test injects faults, so the checks for fault-free runs must not apply.
        // Any interval above 0 turns them off, and schedules no fault while no kind is enabled.
        faults: Faults { mean_interval_ms: 1, ..Faults::default() },
        // The tests end their faults themselves, and stop when the last job has ended.
        calm: at(1_000),
        min_end: at(1_000),
        // These are the length of a metrics window, the interval at which gates store metrics, the
        // time for which they keep an ended job, and the ledger entries between snapshots.
        window: seconds(1),
        checkpoint: seconds(1),
        retention: seconds(300),
        snapshot_after: 10_000,
        // Clocks neither drift nor run ahead, and links between sites have no extra delay.
        drift: 0,
        distance: Duration::ZERO,
        ahead: BTreeMap::new(),
        // Without a modeled target, each request ends at once.
        target: None,
        // No node can confirm that a worker's process has ended.
        has_witnesses: false,
    }
}

impl World {
    /// Cuts the selected links; each end notices within a few seconds.
    pub(crate) fn cut_where(&mut self, is_cut: impl Fn(NodeId, NodeId) -> bool) {
        let edges: Vec<Edge> = self.network.links.keys().copied().collect();
        for (dialer, acceptor) in
            edges.into_iter().filter(|(dialer, acceptor)| is_cut(*dialer, *acceptor))
        {
            self.network.cuts.extend([(dialer, acceptor), (acceptor, dialer)]);
            self.break_link((dialer, acceptor), seconds(5));
        }
        self.excuse_control_delays(seconds(600));
    }

    /// Suspends a node for `period`. Its connections break after six seconds.
    pub(crate) fn freeze(&mut self, node: NodeId, period: Duration) {
        let Some(host) = self.hosts.get_mut(&node) else { return };
        host.is_frozen = true;
        self.excuse_control_delays(period);
        self.schedule(period, Event::Resume { node });
        for edge in self.edges_of(node) {
            self.break_link(edge, seconds(6));
        }
    }
}
