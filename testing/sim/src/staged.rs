//! Building blocks for worlds with scripted faults: directed tests and twin runs.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{NodeId, Time, WorkflowIndex};
use hyperscale_plan::{
    After, Datacenters, Load, NetSettings, PLAN_FORMAT, Plan, RunSettings, Split, StepName,
    Workflow,
};

use crate::engine::Behavior;
use crate::scenario::{Datacenter, Faults, Scenario, Test};
use crate::world::{Event, World};

pub(crate) fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(crate) fn at(second: u64) -> Time {
    Time::from_secs(second)
}

/// A test with one workflow; `submit_at` is in seconds.
pub(crate) fn test(number: usize, submit_at: u64, load: Load) -> Test {
    let workflow = Workflow {
        name: "w".to_owned(),
        after: After::default(),
        load,
        steps: Vec::new(),
        locals: Vec::new(),
        publish: Vec::new(),
        start_after: Duration::ZERO,
        graceful_stop: seconds(2),
        cores: None,
        on_error: Default::default(),
        vu_setup: Vec::new(),
        vu_teardown: Vec::new(),
        finally: Vec::new(),
        ceiling: None,
    };
    let plan = Plan {
        stated_policies: None,
        needs: Default::default(),
        format: PLAN_FORMAT,
        name: format!("test-{number}"),
        description: None,
        labels: BTreeMap::new(),
        vars: BTreeMap::new(),
        env: BTreeMap::new(),
        secrets: Vec::new(),
        net: NetSettings::default(),
        protocols: BTreeMap::new(),
        data: Vec::new(),
        workflows: vec![workflow],
        steps: vec![StepName {
            workflow: WorkflowIndex(0),
            name: "w/s".to_owned(),
            tags: Default::default(),
        }],
        checks: Vec::new(),
        metrics: Vec::new(),
        scripts: Vec::new(),
        thresholds: Vec::new(),
        run: RunSettings {
            deadline: seconds(120),
            datacenters: Datacenters::All,
            split: Split::Even,
            ..RunSettings::default()
        },
        source: None,
    };
    Test {
        plan,
        submit_at: at(submit_at),
        cancel: None,
        steers: Vec::new(),
        secret: false,
        blobs: Vec::new(),
    }
}

/// A scenario without random faults.
pub(crate) fn scenario(gates: usize, datacenters: Vec<Datacenter>, tests: Vec<Test>) -> Scenario {
    let behavior = Behavior {
        quirks: Default::default(),
        pace: 2.0,
        failures: 0.0,
        core_loss: 0.0,
        abort: 0.0,
        unprepared: 0.0,
        ignores_lease: false,
        ignores_pauses: false,
        ignores_stop_limit: false,
        hoards_windows: false,
    };
    Scenario {
        gates,
        datacenters,
        tests,
        behavior,
        sharing: crate::sharing::Sharing::NONE,
        // The test injects faults, so the checks for fault-free runs must not apply.
        faults: Faults { pause: 1, ..Faults::default() },
        // The tests end their faults themselves, and stop when the last job has ended.
        calm: at(1_000),
        min_end: at(1_000),
        window: seconds(1),
        checkpoint: seconds(1),
        retention: seconds(300),
        snapshot_after: 10_000,
        drift: 0,
        distance: Duration::ZERO,
        ahead: BTreeMap::new(),
        target: None,
        has_witnesses: false,
    }
}

impl World {
    /// Cuts the selected links; each end notices within a few seconds.
    pub(crate) fn cut_where(&mut self, is_cut: impl Fn(NodeId, NodeId) -> bool) {
        let edges: Vec<(NodeId, NodeId)> = self.network.links.keys().copied().collect();
        for (a, b) in edges.into_iter().filter(|(a, b)| is_cut(*a, *b)) {
            self.network.cuts.extend([(a, b), (b, a)]);
            self.break_link((a, b), seconds(5));
        }
        self.trouble(seconds(600));
        self.control_trouble_until = self.trouble_until;
    }

    pub(crate) fn freeze(&mut self, node: NodeId, period: Duration) {
        let Some(host) = self.hosts.get_mut(&node) else { return };
        host.is_frozen = true;
        self.trouble(period);
        self.control_trouble_until = self.trouble_until;
        self.schedule(period, Event::Resume { node });
        for edge in self.edges_of(node) {
            self.break_link(edge, seconds(6));
        }
    }
}
