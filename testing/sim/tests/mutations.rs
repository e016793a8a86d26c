//! Checks that the fixed seeds detect every mutation; otherwise, the invariants would prove nothing.

use hyperscale_sim::{Mutation, on_every_core};

#[test]
fn chs_03_each_broken_rule_is_found() {
    on_every_core(Mutation::ALL.iter(), |&mutation| {
        let mut seeds = mutation.kind().fixed_seeds();

        let is_detected = seeds.any(|seed| mutation.is_detected_by(seed));

        assert!(is_detected, "no fixed seed detects `{mutation}`; aim its world at it");
    });
}
