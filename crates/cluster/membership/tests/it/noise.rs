//! Bad networks and slow processes, without any crash.

use std::time::Duration;

use hyperscale_membership::{Event, MemberState};

use crate::is_long;
use crate::sweep;
use crate::world::{Network, World};

const SECOND: Duration = Duration::from_secs(1);

/// Totals of one simulation run.
#[derive(Debug, Default)]
struct Totals {
    suspicions: usize,
    refutations: usize,
    dead: usize,
    dropped: u64,
}

impl Totals {
    fn add(&mut self, other: &Self) {
        self.suspicions += other.suspicions;
        self.refutations += other.refutations;
        self.dead += other.dead;
        self.dropped += other.dropped;
    }
}

/// 5 % loss, 50–200 ms, spikes of 500 ms. One after the other, a node is paused for 2 s, one is cut
/// off for 3 s, or a link is cut one way for 10 s while indirect probes still work.
fn noise(seed: u64, count: u64, length: Duration) -> Totals {
    let mut world = World::formed(seed, Network::rough(), count);
    let begin = world.now;
    let dropped = world.dropped;
    while world.now.since(begin) < length {
        let a = 1 + world.random().below(count);
        let b = 1 + (a + world.random().below(count - 1)) % count;
        match world.random().below(3) {
            0 => world.pause(a, 2 * SECOND),
            1 => world.drop_all(a, 3 * SECOND),
            _ => world.network.cuts = [(a, b)].into(),
        }
        world.run_for(10 * SECOND);
        world.network.cuts.clear();
        let rest = 5 + world.random().below(20);
        world.run_for(Duration::from_secs(rest));
    }
    world.assert_orderly();
    let refuted = |event: &&(_, u64, Event)| matches!(event.2, Event::Refuted { .. });
    let reported = |state| (1..=count).map(|node| world.reported(node, state)).sum();
    Totals {
        suspicions: reported(MemberState::Suspect),
        refutations: world.events.iter().filter(refuted).count(),
        dead: reported(MemberState::Dead),
        dropped: world.dropped - dropped,
    }
}

#[test]
fn mem_06_noise_causes_no_false_deaths() {
    let (length, seeds) = match is_long() {
        true => (3_600 * SECOND, [100; 3]),
        false => (300 * SECOND, [4, 3, 6]),
    };
    let mut deadly = Vec::new();
    for (count, seeds) in [3, 12, 20].into_iter().zip(seeds) {
        let mut all = Totals::default();
        for seed in sweep(seeds) {
            let totals = noise(seed, count, length);
            assert!(totals.dropped > 0, "the network lost nothing");
            if totals.dead > 0 {
                deadly.push((count, seed, totals.dead));
            }
            all.add(&totals);
        }
        eprintln!("{count} nodes, {seeds} × {length:?}: {all:?}");
        assert!(all.suspicions > 0, "nothing put the rule to the test");
    }
    assert_eq!(deadly, [], "nodes, seeds and deaths");
}

#[test]
fn mem_06_indirect_probes_prevent_suspicion_over_a_one_way_cut() {
    for seed in sweep(10) {
        let mut world = World::formed(seed, Network::calm(), 6);
        world.network.cuts = [(1, 2)].into();
        let dropped = world.dropped;
        world.run_for(300 * SECOND);

        assert!(world.dropped > dropped + 50, "the link carried nothing");
        assert_eq!(world.changes, [], "the detour was not used (seed {seed})");
    }
}
