//! The scenario that a seed generates: nodes, tests, client actions, and enabled kinds of fault.
//!
//! This file draws the cluster and its settings, [`jobs`] the tests, and [`faults`] the kinds of
//! fault. Tests name seeds that found a bug, so a seed should keep its scenario. Therefore, a new
//! choice draws from a random stream of its own, as [`draw_distance`] does.

pub(crate) mod faults;
pub(crate) mod jobs;
pub(crate) mod phases;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::{NodeId, SplitMix, Time};

use self::faults::Faults;
use self::jobs::{Test, draw_tests};
use self::phases::{draw_datacenter_options, draw_lifecycle};
use crate::engine::Behavior;
use crate::fleet::Fleet;
use crate::random::{between, between_u32, one_of};
use crate::sharing::{Quirks, Sharing};
use crate::target::Target;
use crate::{Kind, Options};

/// Everything about a world that is decided before it runs.
#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    pub(crate) gates: usize,
    pub(crate) datacenters: Vec<Datacenter>,
    pub(crate) fleet: Fleet,
    pub(crate) tests: Vec<Test>,
    pub(crate) behavior: Behavior,
    pub(crate) sharing: Sharing,
    pub(crate) faults: Faults,
    /// Start of the calm phase, in which all faults have ended.
    pub(crate) calm: Time,
    /// The simulation runs at least until this time.
    pub(crate) min_end: Time,
    /// Length of a metrics window.
    pub(crate) window: Duration,
    /// Interval at which gates store a job's metrics.
    pub(crate) checkpoint: Duration,
    /// Time for which gates keep a job in their ledger after its end.
    pub(crate) retention: Duration,
    /// Number of ledger entries between two snapshots.
    pub(crate) snapshot_after: u64,
    /// Maximum clock drift, in parts per million.
    pub(crate) drift: u64,
    /// Extra delay between gates and between datacenters. Jitter can double it.
    pub(crate) distance: Duration,
    /// Set if nodes can prove the deaths of workers.
    pub(crate) has_witnesses: bool,
    /// Wall-clock offsets of some nodes, in milliseconds.
    pub(crate) ahead: BTreeMap<NodeId, i64>,
    /// The target that all workers share. Without one, each request ends at once, according to
    /// `behavior`.
    pub(crate) target: Option<Rc<RefCell<Target>>>,
}

/// The nodes of a datacenter.
#[derive(Debug, Clone)]
pub(crate) struct Datacenter {
    pub(crate) managers: usize,
    /// The cores of each worker.
    pub(crate) workers: Vec<u32>,
}

impl Scenario {
    /// The scenario of a seed. The order of the draws, including that of the fields, defines it.
    pub(crate) fn draw(seed: u64, kind: Kind, with_faults: bool) -> Self {
        let mut random = SplitMix::new(seed);
        let (gates, datacenters) = match kind {
            // One gate, one manager, and up to eight workers.
            Kind::Local => (1, vec![Datacenter::draw(&mut random, 1, 8)]),
            // Each seed gets the same three gates and two datacenters, with two cores per worker.
            Kind::Reference => {
                let datacenter = Datacenter { managers: 3, workers: vec![2; 4] };
                (3, vec![datacenter; 2])
            }
            // The worlds other than `Cluster` build their own scenarios.
            _ => draw_cluster(&mut random),
        };
        let mut behavior = draw_behavior(&mut random, with_faults);

        // This separate stream decides on resizes, restored disks, lost ledgers, and witnesses.
        let mut operator = SplitMix::new(seed.rotate_left(56));
        let mut faults = if with_faults {
            Faults::draw(&mut random, &mut operator, seed, kind)
        } else {
            Faults::default()
        };

        let mut tests = draw_tests(&mut random, seed, datacenters.len(), kind);
        // Sharing decides how jobs get cores, and also changes the demand and times of the tests.
        // Quirks are unusual behavior of attempts, such as stalls.
        let (sharing, quirks) = Sharing::draw(seed, with_faults, &mut tests);
        behavior.quirks = quirks;

        // Every sixth seed has unequal workers that can die for good, and tests with more phases.
        let mut fleet = Fleet::default();
        if seed % 6 == 4 {
            fleet = draw_mixed_fleet(seed, &mut tests, datacenters.len());
            faults.kill_worker = with_faults;
        }

        Self {
            gates,
            datacenters,
            fleet,
            tests,
            behavior,
            sharing,
            faults,
            calm: Time::from_secs(if kind == Kind::Local { 180 } else { 420 }),
            min_end: Time::from_secs(if kind == Kind::Local { 300 } else { 600 }),
            window: Duration::from_millis(one_of(&mut random, &[250, 1_000, 1_000])),
            checkpoint: Duration::from_millis(one_of(&mut random, &[250, 1_000, 3_000])),
            retention: Duration::from_secs(one_of(&mut random, &[20, 60, 300])),
            snapshot_after: one_of(&mut random, &[20, 200, 10_000]),
            drift: if random.chance(0.5) { 300 } else { 0 },
            distance: draw_distance(seed, kind),
            has_witnesses: operator.chance(0.5),
            ahead: BTreeMap::new(),
            target: None,
        }
    }

    /// Applies the options that shrink the fault schedule.
    pub(crate) fn limit(&mut self, options: &Options) {
        if let Some(calm) = options.calm {
            self.calm = self.calm.min(Time::from_secs(calm));
        }
        self.faults.disable(options.without);
    }
}

/// Draws unequal workers from a separate stream, and adds needs and phases to the tests.
fn draw_mixed_fleet(seed: u64, tests: &mut [Test], dc_count: usize) -> Fleet {
    let mut random = SplitMix::new(seed.rotate_left(12));
    let fleet = Fleet::draw(&mut random);

    for Test { plan, .. } in tests {
        plan.needs = Fleet::draw_needs(&mut random);
        draw_lifecycle(&mut random, plan);
        draw_datacenter_options(&mut random, plan, dc_count);
    }
    fleet
}

fn draw_behavior(random: &mut SplitMix, with_faults: bool) -> Behavior {
    Behavior {
        quirks: Quirks::default(),
        pace: 0.5 + random.unit() * 3.0,
        failures: if random.chance(0.4) { 0.2 } else { 0.01 },
        core_loss: if with_faults && random.chance(0.2) { 0.002 } else { 0.0 },
        abort: if with_faults && random.chance(0.1) { 0.002 } else { 0.0 },
        unprepared: if with_faults && random.chance(0.1) { 0.1 } else { 0.0 },
        mutation: None,
    }
}

/// Most clusters are local; some are global, with mean round trips of up to 390 ms. Uses a separate
/// stream, so that it does not change what a seed draws elsewhere.
fn draw_distance(seed: u64, kind: Kind) -> Duration {
    let mut random = SplitMix::new(seed.rotate_left(8));
    let is_wide = kind == Kind::Cluster && random.chance(0.15);
    Duration::from_millis(if is_wide { between(&mut random, 20, 130) } else { 0 })
}

impl Datacenter {
    fn draw(random: &mut SplitMix, managers: usize, workers_max: u64) -> Self {
        let workers = between(random, 1, workers_max);
        Self { managers, workers: (0..workers).map(|_| between_u32(random, 1, 4)).collect() }
    }
}

pub(crate) fn datacenter_name(dc_index: usize) -> String {
    format!("dc{dc_index}")
}

/// Mostly small clusters, in which every failure is likely to occur; occasionally large ones.
/// Returns the number of gates, and the datacenters.
fn draw_cluster(random: &mut SplitMix) -> (usize, Vec<Datacenter>) {
    let gates = one_of(random, &[1, 1, 3, 3, 3, 5]);
    let count = one_of(random, &[1, 1, 1, 2, 2, 3, 5]);
    let mut datacenter = || {
        let managers = one_of(random, &[1, 1, 3, 3, 5]);
        let workers_max = if random.chance(0.1) { 20 } else { 6 };
        Datacenter::draw(random, managers, workers_max)
    };
    (gates, (0..count).map(|_| datacenter()).collect())
}
