//! A short simulation of whole clusters under faults. The sweeps are in `testing/sim`.

use hyperscale_sim::{Kind, Options, run};

#[test]
fn a_single_manager_keeps_all_invariants_under_faults() {
    let options = Options { faults: true, ..Options::default() };

    let violation = run(0, &options).violation;

    assert!(violation.is_none(), "{}", violation.unwrap());
}

#[test]
fn a_replicated_cluster_keeps_all_invariants_under_faults() {
    let options = Options { kind: Kind::Cluster, faults: true, ..Options::default() };

    let violation = run(0, &options).violation;

    assert!(violation.is_none(), "{}", violation.unwrap());
}
