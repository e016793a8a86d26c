use hyperscale_model::{Incarnation, JobId, PartIndex, WorkflowIndex};
use hyperscale_plan::{After, Load, Priority, Workflow};
use proptest::prelude::*;

use super::*;
use crate::tests::{plan, workflow};

const MARGIN: Duration = Duration::from_millis(500);

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn part(number: u64) -> PartId {
    PartId { job: JobId::from_parts(number, 1), part: PartIndex(0) }
}

fn worker(number: u64, free: u32) -> Candidate {
    Candidate {
        worker: NodeId(number),
        incarnation: Incarnation(1),
        free,
        fitness: Default::default(),
    }
}

/// A workflow that holds one core for `seconds`.
fn of(seconds: u64, after: &[u16]) -> Workflow {
    let workflows = after.iter().map(|&index| WorkflowIndex(index)).collect();
    Workflow {
        load: Load::ConstantVus { vus: 1, duration: secs(seconds) },
        cores: Some(1),
        ..workflow("w", After { workflows, ..After::default() })
    }
}

fn simulated(number: u64, plan: &Plan, stages: Vec<Stage>) -> SimulatedPart<'_> {
    static WHOLE: std::sync::LazyLock<Slice> = std::sync::LazyLock::new(Slice::whole);
    let needs_estimate = stages.iter().all(|stage| *stage == Stage::Waiting);
    SimulatedPart {
        part: part(number),
        plan,
        slice: &WHOLE,
        elapsed: secs(10),
        stages,
        needs_estimate,
        cores: Default::default(),
        turn: 0,
    }
}

fn holds(until: u64) -> Stage {
    Stage::Running { cores: vec![(NodeId(1), 1)], until: Some(secs(until)) }
}

fn times(
    all: &[Candidate],
    parts: Vec<SimulatedPart<'_>>,
    margin: Duration,
) -> BTreeMap<PartId, Duration> {
    waits(all, parts, margin).into_iter().map(|(part, wait)| (part, wait.time)).collect()
}

#[test]
fn dsp_07_a_wait_names_the_job_that_releases_the_cores() {
    let plan = plan(vec![of(30, &[])]);
    let parts = [(1, holds(20)), (2, Stage::Waiting), (3, Stage::Waiting)];
    let parts = parts.map(|(number, stage)| simulated(number, &plan, vec![stage]));

    let estimates = waits(&[worker(1, 0)], parts.into(), MARGIN);

    assert_eq!(estimates[&part(2)].behind, Some(part(1).job));
    assert_eq!(estimates[&part(3)].behind, Some(part(2).job));
}

#[test]
fn dsp_07_a_wait_ends_when_the_parts_ahead_release_their_cores() {
    let long = plan(vec![of(100, &[])]);
    let short = plan(vec![of(30, &[])]);
    let running = simulated(1, &long, vec![holds(80)]);
    let waiting = |number| simulated(number, &short, vec![Stage::Waiting]);

    let estimates = times(&[worker(1, 0)], vec![running, waiting(2), waiting(3)], MARGIN);

    assert_eq!(estimates, [(part(2), secs(70)), (part(3), secs(100) + MARGIN)].into());
}

#[test]
fn dsp_07_a_higher_priority_goes_first_regardless_of_age() {
    let long = plan(vec![of(100, &[])]);
    let short = plan(vec![of(30, &[])]);
    let mut urgent = short.clone();
    urgent.run.priority = Priority::High;
    let parts = vec![
        simulated(1, &long, vec![holds(80)]),
        simulated(2, &short, vec![Stage::Waiting]),
        simulated(3, &urgent, vec![Stage::Waiting]),
    ];

    let estimates = times(&[worker(1, 0)], parts, MARGIN);

    assert_eq!(estimates, [(part(3), secs(70)), (part(2), secs(100) + MARGIN)].into());
}

#[test]
fn dsp_07_the_next_workflow_of_an_older_job_gets_the_cores_first() {
    let chain = plan(vec![of(20, &[]), of(40, &[0])]);
    let short = plan(vec![of(30, &[])]);
    let parts = vec![
        simulated(1, &chain, vec![holds(30), Stage::Waiting]),
        simulated(2, &short, vec![Stage::Waiting]),
    ];

    let estimates = times(&[worker(1, 0)], parts, MARGIN);

    assert_eq!(
        estimates,
        [(part(2), secs(60) + MARGIN)].into(),
        "20 s of the first, 40 of the second"
    );
}

#[test]
fn dsp_07_an_unknown_wait_has_no_estimate() {
    let long = plan(vec![of(100, &[])]);
    let mut impatient = plan(vec![of(30, &[])]);
    impatient.run.deadline = secs(60);
    // It stays paused until it is resumed, or until its deadline of an hour.
    let paused = Stage::Running { cores: vec![(NodeId(1), 1)], until: None };
    let parts =
        vec![simulated(1, &long, vec![paused]), simulated(2, &impatient, vec![Stage::Waiting])];

    assert_eq!(times(&[worker(1, 0)], parts, MARGIN), BTreeMap::new(), "it gives up before");
    let parts = vec![simulated(2, &long, vec![Stage::Waiting])];
    assert_eq!(times(&[], parts, MARGIN), BTreeMap::new(), "there are no workers");
}

#[test]
fn dsp_07_the_end_of_a_long_queue_gets_a_lower_bound() {
    let short = plan(vec![of(10, &[])]);
    let mut parts = vec![simulated(1, &short, vec![holds(20)])];
    parts.extend((2..2_000).map(|number| simulated(number, &short, vec![Stage::Waiting])));

    let estimates = times(&[worker(1, 0)], parts, MARGIN);

    let last = *estimates.values().max().unwrap();
    assert_eq!(estimates[&part(2)], secs(10));
    assert_eq!(estimates[&part(3)], secs(20) + MARGIN);
    assert!(last >= secs(600), "{last:?}");
    assert_eq!(estimates.len(), 1_998, "every part gets an estimate");
}

proptest! {
    /// With one core per part, a part never gets a longer estimate than one behind it in the queue.
    #[test]
    fn dsp_07_the_order_of_the_queue_is_that_of_the_waits(
        lengths in proptest::collection::vec(1u64..60, 1..20), free in 0u32..3,
    ) {
        let plans: Vec<Plan> = lengths.iter().map(|&length| plan(vec![of(length, &[])])).collect();
        let running = plan(vec![of(100, &[])]);
        let mut parts = vec![simulated(1, &running, vec![holds(60)])];
        let waiting = plans.iter().zip(2..);
        parts.extend(waiting.map(|(plan, number)| simulated(number, plan, vec![Stage::Waiting])));

        let estimates = times(&[worker(1, free)], parts, MARGIN);

        prop_assert_eq!(estimates.len(), plans.len());
        let waits: Vec<Duration> = estimates.values().copied().collect();
        prop_assert!(waits.is_sorted(), "{:?}", waits);
        prop_assert_eq!(waits[0], if free == 0 { secs(50) } else { Duration::ZERO });
    }
}

/// Not a benchmark, but work for each pair of core and worker would make it time out.
#[test]
fn dsp_07_a_thousand_workers_and_a_long_queue_are_simulated_quickly() {
    let workers: Vec<Candidate> = (1..=1_000).map(|number| worker(number, 0)).collect();
    let cores: Vec<(NodeId, u32)> = (1..=1_000).map(|number| (NodeId(number), 4)).collect();
    let mut wide = plan(vec![of(100, &[])]);
    wide.workflows[0].cores = Some(4_000);
    wide.workflows[0].load = Load::ConstantVus { vus: 10_000, duration: secs(10) };
    let mut parts =
        vec![simulated(1, &wide, vec![Stage::Running { cores, until: Some(secs(15)) }])];
    parts.extend((2..502).map(|number| simulated(number, &wide, vec![Stage::Waiting])));

    let estimates = times(&workers, parts, MARGIN);

    assert_eq!(estimates.len(), 500);
    assert_eq!(estimates[&part(2)], secs(5));
    assert_eq!(estimates[&part(12)], secs(5) + 10 * (secs(10) + MARGIN), "each takes all of them");
}
