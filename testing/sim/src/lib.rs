//! Deterministic simulation of whole clusters in virtual time.
//!
//! A *world* contains the real roles with their ledgers, a network that carries real frames, disks
//! that survive crashes, a client that retries, and modeled load engines. Everything derives from
//! one seed, so the seed replays a failure. A run injects faults first; in the *calm* phase that
//! follows, all jobs must finish. An oracle checks invariants against its own record of events.
//!
//! ```
//! let outcome = hyperscale_sim::run(1, &hyperscale_sim::Options::default());
//! assert_eq!(outcome.violation, None);
//! ```
//!
//! [`run`] draws a `scenario` from the seed, and builds a `world` from it. The world's event loop
//! drives one `host` for each node, and reports what the nodes do to the `oracle`. The roles do not
//! know that they are simulated, and nothing here may depend on real time or on hash map order.
//!
//! | to add | start in |
//! |---|---|
//! | an invariant | `oracle.rs`, which lists the hooks; its ID goes into `invariant.rs` |
//! | a job shape | `scenario/jobs.rs`, `failover/draw.rs`, or `twins/draw.rs` |
//! | a kind of fault | `faults.rs` |
//! | a deliberate bug | `mutation.rs` |
//! | a test with scripted faults | `directed/` |

mod changes;
mod client;
mod clock;
mod commands;
mod detection;
#[cfg(test)]
mod directed;
mod disk;
mod engine;
mod event;
mod failover;
mod faults;
mod fleet;
mod histories;
mod host;
mod invariant;
mod mutation;
mod network;
mod oracle;
mod random;
mod scenario;
mod sharing;
mod staged;
mod target;
mod twins;
mod voters;
mod world;

use std::fmt;
use std::num::NonZero;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use hyperscale_model::Time;

pub use crate::detection::DetectionRate;
pub use crate::mutation::{Mutation, UnknownMutation};
use crate::scenario::faults::Faults;
pub use crate::twins::Twins;
use crate::world::{Failure, RunRecord, World};

/// The shape of the simulated cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Kind {
    /// One gate and one manager, with workers.
    #[default]
    Local,
    /// One to five gates and one to five datacenters, each of one to five managers and up to 20
    /// workers.
    Cluster,
    /// Three gates and two datacenters, each of three managers and four workers.
    Reference,
    /// One test against a target that depends on load, run without and with faults.
    Twins,
    /// A small cluster of unequal workers, with faults that are aimed at the phases of a short job.
    Failover,
    /// A small cluster with a job whose VUs a client sets while it runs.
    Director,
    /// A small cluster whose jobs compete for cores and work, without faults of nodes or links.
    Sharing,
    /// A small cluster with one long job and one long partition.
    Partitions,
    /// A small cluster whose operator resizes ledgers and puts old disks back.
    Voters,
}

impl Kind {
    /// Every kind of world.
    pub const ALL: [Self; 9] = [
        Self::Local,
        Self::Cluster,
        Self::Reference,
        Self::Twins,
        Self::Failover,
        Self::Director,
        Self::Sharing,
        Self::Partitions,
        Self::Voters,
    ];

    /// The seeds that `.ci/run --release` runs. They must detect each mutation of this world.
    #[must_use]
    pub const fn fixed_seeds(self) -> Range<u64> {
        0..match self {
            Self::Reference => 2,
            Self::Cluster => 20,
            Self::Local => 60,
            Self::Voters => 80,
            Self::Director | Self::Partitions => 100,
            Self::Twins | Self::Failover | Self::Sharing => 160,
        }
    }

    /// Its name on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Cluster => "cluster",
            Self::Reference => "reference",
            Self::Twins => "twins",
            Self::Failover => "failover",
            Self::Director => "director",
            Self::Sharing => "sharing",
            Self::Partitions => "partitions",
            Self::Voters => "voters",
        }
    }
}

/// Settings of a simulation run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Options {
    /// The shape of the cluster.
    pub kind: Kind,
    /// Inject faults.
    pub faults: bool,
    /// Crash leaders and job owners periodically, in addition to other faults.
    pub falls: bool,
    /// Print each event.
    pub trace: bool,
    /// A deliberate bug to inject.
    pub mutation: Option<Mutation>,
    /// The second at which all faults end, if that is earlier than the scenario's own time.
    pub calm: Option<u64>,
    /// Bit mask of disabled kinds of fault; see [`fault_names`].
    pub without: u32,
    /// Bit mask of individual faults to skip, in order of occurrence.
    pub skip: u128,
}

/// The kinds of fault, in the order of the bits of [`Options::without`].
#[must_use]
pub const fn fault_names() -> &'static [&'static str] {
    &Faults::NAMES
}

/// Searches for a smaller schedule with which a seed still fails: an earlier calm phase, fewer
/// kinds of fault, fewer faults. Any violation counts, not only the original one.
#[must_use]
pub fn shrink(seed: u64, options: &Options) -> Options {
    let fails = |options: &Options| run(seed, options).violation.is_some();

    let calm_times = [5, 10, 20, 40, 60, 90, 120, 180, 240, 300, 360];
    let shorter = calm_times.map(|second| Options { calm: Some(second), ..*options });
    let mut best = shorter.into_iter().find(fails).unwrap_or(*options);

    for kind in 0..fault_names().len() {
        let candidate = Options { without: best.without | 1 << kind, ..best };
        if fails(&candidate) {
            best = candidate;
        }
    }

    // Skip blocks of consecutive faults, from large blocks down to single faults.
    // The mask covers the first 128 faults; later ones are never skipped.
    for width in [32, 16, 8, 4, 2, 1] {
        let block = (1u128 << width) - 1;
        for first in (0..u128::BITS).step_by(width) {
            let candidate = Options { skip: best.skip | block << first, ..best };
            if candidate != best && fails(&candidate) {
                best = candidate;
            }
        }
    }
    best
}

/// The result of simulating one seed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The first invariant violation.
    pub violation: Option<Violation>,
    /// Total simulated time.
    pub virtual_time: Duration,
    /// A hash of all events; equal seeds give equal hashes.
    pub trace: u64,
    /// The comparison of both runs, for [`Kind::Twins`].
    pub twins: Option<Twins>,
}

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The seed that produced it.
    pub seed: u64,
    /// Virtual time of the violation.
    pub at: Time,
    /// The description, which usually starts with the invariant's ID.
    pub what: String,
    /// The command that reproduces it.
    pub replay: String,
}

impl Violation {
    /// The ID of the violated invariant, if it has one.
    #[must_use]
    pub fn invariant(&self) -> Option<&str> {
        let (id, _) = self.what.split_once(": ")?;
        invariant::Invariant::IDS.contains(&id).then_some(id)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, at, what, replay } = self;
        write!(f, "violation: seed {seed} at {at}: {what}\nreplay: {replay}")
    }
}

/// Calls `work` for each item, on all cores, in no particular order.
pub fn on_every_core<T>(items: impl Iterator<Item = T> + Send, work: impl Fn(T) + Sync) {
    let items = Mutex::new(items);
    let next = || items.lock().unwrap_or_else(PoisonError::into_inner).next();
    let take_turns = || {
        while let Some(item) = next() {
            work(item);
        }
    };

    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    std::thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(take_turns);
        }
    });
}

/// Simulates one seed.
#[must_use]
pub fn run(seed: u64, options: &Options) -> Outcome {
    let simulate = || match options.kind {
        Kind::Twins => twins::run(seed, options),
        Kind::Failover => (failover::run(seed, options), None),
        Kind::Director => (failover::director::run(seed, options), None),
        Kind::Sharing => (failover::sharing::run(seed, options), None),
        Kind::Partitions => (failover::partitions::run(seed, options), None),
        Kind::Voters => (voters::run(seed, options), None),
        Kind::Local | Kind::Cluster | Kind::Reference => (World::new(seed, options).run(), None),
    };

    // A world that panicked is never used again.
    match std::panic::catch_unwind(std::panic::AssertUnwindSafe(simulate)) {
        Ok((RunRecord { failure, ended, trace }, twins)) => {
            let replay = replay_command(seed, options);
            let violation =
                failure.map(|Failure { at, what }| Violation { seed, at, what, replay });
            Outcome { violation, virtual_time: ended - Time::ZERO, trace, twins }
        }
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
            let what = format!("a role panicked: {text}");
            let replay = replay_command(seed, options);
            let violation = Some(Violation { seed, at: Time::ZERO, what, replay });
            Outcome { violation, virtual_time: Duration::ZERO, trace: 0, twins: None }
        }
    }
}

/// The command line that runs one seed with these options.
fn replay_command(seed: u64, options: &Options) -> String {
    // The `sweeps` profile is optimized, but keeps all assertions.
    let mut command =
        format!("cargo run --profile sweeps -p hyperscale-sim -- --seeds {seed}..{}", seed + 1);
    if options.kind != Kind::Local {
        command += &format!(" --world {}", options.kind.as_str());
    }
    if let Some(mutation) = options.mutation {
        command += &format!(" --mutation {mutation}");
    }
    if options.falls {
        command += " --falls";
    }
    if !options.faults {
        command += " --no-faults";
    }

    // The options that shrinking sets.
    if let Some(calm) = options.calm {
        command += &format!(" --calm {calm}");
    }
    let names = fault_names().iter().enumerate();
    let left_out = names.filter(|(bit, _)| options.without >> bit & 1 == 1);
    let left_out: Vec<&str> = left_out.map(|(_, name)| *name).collect();
    if !left_out.is_empty() {
        command += &format!(" --without {}", left_out.join(","));
    }
    if options.skip != 0 {
        command += &format!(" --skip {:x}", options.skip);
    }
    command
}

#[expect(clippy::print_stdout, reason = "a trace is asked for")]
pub(crate) fn trace_line(now: Time, what: &str) {
    println!("{now} {what}");
}
