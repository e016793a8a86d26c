//! The numbers and warnings of VUs that continue after a move.

use hyperscale_metrics::SCRIPT_WARNINGS;
use hyperscale_plan::{IterationCounts, VuIterations};

use super::*;

/// Runs the last two of a VU's five iterations in a second attempt.
fn continue_with(step: &str, counts: Option<IterationCounts>) -> Observed {
    let world = World::new();
    let text = "
target: TARGET
data:
  users: { csv: users.csv, pick: sequential }
workflows:
  main:
    load: { executor: per-vu-iterations, vus: 1, iterations: 5 }
    steps: [ STEP, { set: { row: vu.iteration } } ]
    publish: { rows: { collect: row } }
"
    .replace("STEP", step);

    let mut work = Work { iterations_done: 3, ..compile_work(&world, &text) };
    work.attempt.number.0 = 2;
    work.earlier_counts = counts.map(Into::into);
    world.run_with(work, |_| {})
}

fn three_iterations() -> IterationCounts {
    IterationCounts::new(Slice::whole(), &[VuIterations { vu: 0, count: 3 }], 3)
}

fn warns(observed: &Observed, words: &str) -> bool {
    observed.figures.series.iter().any(|(key, _)| {
        key.metric == SCRIPT_WARNINGS && key.tags.get("error").unwrap().contains(words)
    })
}

#[test]
fn after_a_crash_a_vu_counts_from_zero_and_the_report_warns() {
    let observed = continue_with("{ get: '/?user=${users.name}' }", None);

    assert_eq!(Vec::from_iter(drawn(&[&observed]).into_keys()), ["0", "1"]);
    assert!(warns(&observed, "repeated iteration numbers"));
    assert!(warns(&observed, "repeated data rows"));
    assert!(!warns(&observed, "iteration 0"));
}

#[test]
fn a_vu_that_logs_in_during_iteration_zero_does_so_again() {
    let observed = continue_with("{ get: /, when: vu.iteration == 0 }", Some(three_iterations()));

    assert_eq!(Vec::from_iter(drawn(&[&observed]).into_keys()), ["0", "4"]);
    assert!(warns(&observed, "iteration 0"));
    assert!(!warns(&observed, "repeated data rows"));
}

#[test]
fn after_a_handover_a_vu_continues_its_count_without_a_warning() {
    let observed = continue_with("{ get: '/?user=${users.name}' }", Some(three_iterations()));

    assert_eq!(Vec::from_iter(drawn(&[&observed]).into_keys()), ["3", "4"]);
    assert!(!warns(&observed, "moved"));
}
