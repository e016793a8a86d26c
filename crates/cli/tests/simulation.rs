//! A short simulation of whole clusters under faults. The sweeps are in `testing/sim`.

use hyperscale_sim::{Options, on_every_core, run};

#[test]
fn a_cluster_keeps_all_invariants_under_faults() {
    let options = Options { faults: true, ..Options::default() };

    on_every_core(0..2, |seed| {
        let violation = run(seed, &options).violation;

        assert!(violation.is_none(), "{}", violation.unwrap());
    });
}
