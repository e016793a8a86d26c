//! Directed tests: each test chooses the faults and their times. All invariants are still checked.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{Fence, NodeId, Role, Time};
use hyperscale_plan::{Datacenters, Distribution, Load};
use hyperscale_wire::{ManagerToWorker, Message, encode_frame};

use crate::event::Event;
use crate::host::Node;
use crate::scenario::jobs::Test;
use crate::scenario::{Datacenter, Scenario};
use crate::staged::{at, scenario, seconds, test};
use crate::world::World;
use crate::{Mutation, Options};

mod clocks;
mod distance;
mod gaps;
mod leases;
mod partial;
mod recovery;
mod scale;
mod sharing;
mod spillover;
mod splits;
mod verdicts;
mod work;

fn users(vus: u32, duration: Duration) -> Load {
    Load::ConstantVus { vus, duration }
}

fn arrivals(rate: f64, duration: Duration) -> Load {
    Load::ConstantArrivalRate { rate, duration, max_vus: 100, distribution: Distribution::Even }
}

fn datacenter(managers: usize, workers: &[u32]) -> Datacenter {
    Datacenter { managers, workers: workers.to_vec() }
}

fn world(scenario: Scenario, seed: u64, mutation: Option<Mutation>) -> World {
    World::of(scenario, seed, &Options { mutation, ..Options::default() })
}

/// The outcome of a job, according to its stored result.
#[derive(Debug, Clone, PartialEq)]
struct JobOutcome {
    status: String,
    requests: u64,
    iterations: u64,
    partial: bool,
}

impl World {
    /// Cuts all links between nodes of different groups; each end notices within a few seconds.
    fn split(&mut self, group: impl Fn(NodeId) -> usize) {
        self.cut_where(|a, b| group(a) != group(b));
    }

    fn cut(&mut self, one: NodeId, other: NodeId) {
        self.cut_where(|a, b| (a, b) == (one, other) || (b, a) == (one, other));
    }

    fn heal(&mut self) {
        let cuts = std::mem::take(&mut self.network.cuts);
        self.schedule(Duration::ZERO, Event::Heal { edges: cuts.into_iter().collect() });
        self.excused_until.all = self.now + seconds(30);
        self.excused_until.control = self.excused_until.all;
    }

    fn all(&self, role: Role) -> Vec<NodeId> {
        self.hosts.values().filter(|host| host.role == role).map(|host| host.id).collect()
    }

    fn fence_of_leader(&self, node: NodeId) -> Option<Fence> {
        match self.hosts.get(&node)?.node.as_ref()? {
            Node::Manager { manager, .. } => manager.leading(),
            Node::Gate { .. } | Node::Worker { .. } => None,
        }
    }

    /// The manager that leads with the highest fence, if it is confirmed.
    fn leading_manager(&self) -> Option<NodeId> {
        let managers = self.all(Role::Manager).into_iter();
        let confirmed = managers.filter(|node| {
            let host = &self.hosts[node];
            let local = host.clock.local(self.now);
            match host.node.as_ref() {
                Some(Node::Manager { manager, .. }) => manager.leading_at(local).is_some(),
                Some(Node::Gate { .. } | Node::Worker { .. }) | None => false,
            }
        });
        confirmed.max_by_key(|node| self.fence_of_leader(*node))
    }

    /// The leader of the gates' ledger, if it has a quorum.
    fn leading_gate(&self) -> Option<NodeId> {
        self.all(Role::Gate).into_iter().find(|node| {
            let host = &self.hosts[node];
            let local = host.clock.local(self.now);
            match host.node.as_ref() {
                Some(Node::Gate { gate, .. }) => gate.leads() && gate.has_quorum(local),
                Some(Node::Manager { .. } | Node::Worker { .. }) | None => false,
            }
        })
    }

    /// The last ledger entry that a gate or manager has applied.
    fn applied(&self, node: NodeId) -> u64 {
        match self.hosts[&node].node.as_ref() {
            Some(Node::Gate { ledger, .. } | Node::Manager { ledger, .. }) => {
                ledger.status().applied
            }
            Some(Node::Worker { .. }) | None => 0,
        }
    }

    fn term(&self, node: NodeId) -> u64 {
        match self.hosts[&node].node.as_ref() {
            Some(Node::Gate { ledger, .. } | Node::Manager { ledger, .. }) => ledger.status().term,
            Some(Node::Worker { .. }) | None => 0,
        }
    }

    /// Whether all running nodes of a role have the same committed state.
    fn agree(&self, role: Role) -> bool {
        let states: Vec<String> = (self.all(role).iter())
            .filter_map(|node| match self.hosts[node].node.as_ref()? {
                Node::Gate { gate, .. } => Some(format!("{:?}", gate.state())),
                Node::Manager { manager, .. } => Some(format!("{:?}", manager.state())),
                Node::Worker { .. } => None,
            })
            .collect();
        states.windows(2).all(|pair| pair[0] == pair[1])
    }

    /// Runs until the client is done, and returns the outcome of each job by name.
    #[track_caller]
    fn finish(&mut self) -> BTreeMap<String, JobOutcome> {
        let limit = self.now + seconds(120);
        // The world is quiet when all accepted jobs have ended, and the client has a result or a
        // refusal for each test.
        while !self.is_quiet() && self.violation().is_none() {
            assert!(self.now < limit, "{} is not over", self.oracle.open_jobs());
            let next = self.now + seconds(1);
            self.run_until(next);
        }
        assert_eq!(self.violation(), None, "at {}", self.now);

        // Several gates may store the result of a job, and their copies must agree.
        let gates = self.all(Role::Gate);
        let results = gates.iter().flat_map(|gate| {
            let disk = self.hosts[gate].disk.content();
            disk.results.values().cloned().collect::<Vec<_>>()
        });
        let mut outcome = BTreeMap::new();
        for result in results {
            let totals = &result.summary.totals;
            let this = JobOutcome {
                status: result.summary.status.as_str().to_owned(),
                requests: totals.requests,
                iterations: totals.iterations,
                partial: result.summary.partial,
            };
            let known = outcome.entry(result.plan.name.clone()).or_insert_with(|| this.clone());
            assert_eq!(*known, this, "two results of {}", result.plan.name);
        }
        outcome
    }

    /// Arrival time and receiver of each matching message from `node` since `since`.
    fn delivered_from(
        &self,
        node: NodeId,
        since: Time,
        is: impl Fn(&Message) -> bool,
    ) -> Vec<(Time, NodeId)> {
        let delivered =
            self.delivered.iter().filter(|(at, from, ..)| *from == node && *at >= since);
        delivered.filter(|(.., message)| is(message)).map(|(at, _, to, _)| (*at, *to)).collect()
    }
}

fn owner(world: &World) -> NodeId {
    let owns = |host: &&crate::host::Host| match &host.node {
        Some(Node::Gate { gate, .. }) => gate.owned().next().is_some(),
        Some(Node::Manager { .. } | Node::Worker { .. }) | None => false,
    };
    world.hosts.values().find(owns).unwrap().id
}

/// Whether a message assigns load to a worker or lets it continue.
fn grants_load(message: &Message) -> bool {
    matches!(
        message,
        Message::ManagerToWorker(ManagerToWorker::OfferAttempt(_))
            | Message::ManagerToWorker(ManagerToWorker::StartAttempt { .. })
            | Message::ManagerToWorker(ManagerToWorker::LeaseGranted { .. })
    )
}
