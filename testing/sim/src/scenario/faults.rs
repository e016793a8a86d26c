//! The kinds of fault that a seed enables. Each seed has only some, so that frequent faults do not
//! hide the effects of rare ones.

use hyperscale_model::SplitMix;

use crate::Kind;
use crate::random::one_of;

/// The enabled kinds of fault.
#[derive(Debug, Clone, Default)]
pub(crate) struct Faults {
    pub(crate) crash_gate: bool,
    pub(crate) crash_manager: bool,
    pub(crate) crash_worker: bool,
    /// Nodes crash between two outputs or two writes.
    pub(crate) crash_between: bool,
    /// Crashed workers are replaced by new ones.
    pub(crate) lose_disk: bool,
    /// A process is suspended for a while.
    pub(crate) freeze: bool,
    pub(crate) cut: bool,
    pub(crate) cut_one_way: bool,
    pub(crate) slow: bool,
    /// Some frames need a retransmission.
    pub(crate) lossy: bool,
    /// A connection breaks, and can be opened again at once.
    pub(crate) flap: bool,
    /// A link slows down, and is then cut.
    pub(crate) fade: bool,
    /// Messages of a broken link still arrive, late.
    pub(crate) stragglers: bool,
    /// Messages arrive again after a reconnect.
    pub(crate) copies: bool,
    pub(crate) drain: bool,
    /// All gates lose a datacenter.
    pub(crate) cut_datacenter: bool,
    /// A single gate loses a datacenter for a long time.
    pub(crate) cut_gate: bool,
    /// Gossip reports a node as dead that is alive, or has already restarted.
    pub(crate) false_death: bool,
    /// Gates and managers lose their disks, and new nodes replace them.
    pub(crate) replace: bool,
    /// Gates and managers restart with their identity, but without their ledger.
    pub(crate) lose_ledger: bool,
    /// A random set of links is cut, each in one or both directions.
    pub(crate) cut_some: bool,
    /// A worker starts from a copy of the data directory of a running worker.
    pub(crate) clone_worker: bool,
    /// A worker dies, and nothing replaces it.
    pub(crate) kill_worker: bool,
    /// Ledgers are resized to one, three, or five voters; removed nodes never return.
    pub(crate) resize: bool,
    /// Gates and managers start from old copies of their disks.
    pub(crate) restore: bool,
    /// Once, a datacenter loses the disks of all managers or of a majority, and later gets new
    /// ones.
    pub(crate) lose_datacenter: bool,
    /// The mean time from one fault to the next, in milliseconds.
    /// It is 0 in a world without faults, to which stricter checks apply.
    pub(crate) mean_interval_ms: u64,
}

impl Faults {
    /// The name of each kind, in the order of `switches`.
    pub(crate) const NAMES: [&str; 26] = [
        "crash-gate",
        "crash-manager",
        "crash-worker",
        "crash-between",
        "lose-disk",
        "freeze",
        "cut",
        "cut-one-way",
        "slow",
        "lossy",
        "flap",
        "fade",
        "stragglers",
        "copies",
        "drain",
        "cut-datacenter",
        "false-death",
        "replace",
        "cut-gate",
        "lose-ledger",
        "cut-some",
        "resize",
        "restore",
        "lose-datacenter",
        "clone-worker",
        "kill-worker",
    ];

    fn switches(&mut self) -> [&mut bool; 26] {
        [
            &mut self.crash_gate,
            &mut self.crash_manager,
            &mut self.crash_worker,
            &mut self.crash_between,
            &mut self.lose_disk,
            &mut self.freeze,
            &mut self.cut,
            &mut self.cut_one_way,
            &mut self.slow,
            &mut self.lossy,
            &mut self.flap,
            &mut self.fade,
            &mut self.stragglers,
            &mut self.copies,
            &mut self.drain,
            &mut self.cut_datacenter,
            &mut self.false_death,
            &mut self.replace,
            &mut self.cut_gate,
            &mut self.lose_ledger,
            &mut self.cut_some,
            &mut self.resize,
            &mut self.restore,
            &mut self.lose_datacenter,
            &mut self.clone_worker,
            &mut self.kill_worker,
        ]
    }

    /// Disables the kinds whose bits are set, in the order of [`Faults::NAMES`].
    pub(super) fn disable(&mut self, mask: u32) {
        for (is_enabled, bit) in self.switches().into_iter().zip(0..) {
            *is_enabled &= mask >> bit & 1 == 0;
        }
    }

    /// Enables each kind with its own probability. `random` is the scenario's main stream, and
    /// `operator` is the stream for the actions of the simulated operator. `kind` is the shape of
    /// the cluster: only `Cluster` has random numbers of gates and managers.
    pub(super) fn draw(
        random: &mut SplitMix,
        operator: &mut SplitMix,
        seed: u64,
        kind: Kind,
    ) -> Self {
        let mut faults = Self {
            crash_gate: random.chance(0.35),
            crash_manager: random.chance(0.35),
            crash_worker: random.chance(0.4),
            crash_between: random.chance(0.4),
            lose_disk: random.chance(0.3),
            freeze: random.chance(0.3),
            cut: random.chance(0.3),
            cut_one_way: random.chance(0.25),
            slow: random.chance(0.3),
            lossy: random.chance(0.3),
            flap: random.chance(0.35),
            fade: random.chance(0.35),
            stragglers: random.chance(0.4),
            copies: random.chance(0.3),
            drain: random.chance(0.2),
            cut_datacenter: random.chance(0.25),
            false_death: random.chance(0.3),
            mean_interval_ms: one_of(random, &[3_000, 8_000, 20_000]),
            ..Self::default()
        };

        // Separate streams, so that these faults do not change what a seed draws elsewhere.
        faults.replace = SplitMix::new(seed.rotate_left(32)).chance(0.3);
        faults.cut_gate = SplitMix::new(seed.rotate_left(24)).chance(0.3);
        faults.lose_ledger = SplitMix::new(seed.rotate_left(40)).chance(0.2);
        faults.cut_some = SplitMix::new(seed.rotate_left(48)).chance(0.25);
        faults.clone_worker = SplitMix::new(seed.rotate_left(52)).chance(0.2);

        if kind == Kind::Cluster {
            faults.resize = operator.chance(0.3);
            faults.restore = operator.chance(0.25);
            // These faults end only when the ledger has changed its voters or a node has caught up
            // with it, and `lose_datacenter` destroys a ledger.
            let needs_lasting_ledger = faults.resize || faults.restore || faults.replace;
            faults.lose_datacenter = !needs_lasting_ledger && operator.chance(0.5);
        }
        // This fault relies on other gates, and a resize may leave none.
        faults.cut_gate &= !faults.resize;
        faults
    }
}
