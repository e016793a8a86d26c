//! What a leader tells gates about capabilities, waits, and missing workers.

use hyperscale_wire::{NODES_LISTED_MAX, PartScheduling, SeatLoad, WorkerGroup, encode_message};

use super::*;
use crate::status::{ALLOCATIONS_REPORTED_MAX, WORKER_GROUPS_MAX};

const OTHER: NodeId = NodeId(11);
const SPARE: NodeId = NodeId(12);
const SECOND: Duration = Duration::from_secs(1);

fn with_vus(name: &str, vus: u32) -> Workflow {
    let load = Load::ConstantVus { vus, duration: 600 * SECOND };
    Workflow { load, ..workflow(name, After::default()) }
}

fn for_two_workers(workflows: Vec<Workflow>) -> Plan {
    let run = RunSettings { workers: Some(2), cores: Some(2), ..RunSettings::default() };
    Plan { run, needs: Capabilities::from_iter([Capabilities::PYTHON]), ..plan(workflows) }
}

fn started(plan: &Plan, workers: &[NodeId]) -> Bench {
    let mut bench = Bench { capabilities: plan.needs.clone(), ..Bench::new() };
    bench.connect_gate();
    for &worker in workers {
        bench.connect_worker(worker);
    }
    bench.offer(plan);
    bench.start();
    bench
}

/// Lets these workers run all they get, while the others are silent. Returns the last report.
fn run_for(bench: &mut Bench, seconds: u32, workers: &[NodeId]) -> PartScheduling {
    for _ in 0..seconds {
        for &worker in workers {
            let own = bench.open().into_iter().filter(|(_, holder)| *holder == worker);
            bench.renew(worker, own.map(|(attempt, _)| running(attempt)).collect());
        }
        bench.wait(SECOND);
    }

    let last = bench.take().into_iter().rev().find_map(|(_, message)| match message {
        Message::ManagerToGate(ManagerToGate::PartReport(report)) => Some(report.scheduling),
        _ => None,
    });
    last.unwrap()
}

fn short_counts(scheduling: &PartScheduling) -> Vec<u32> {
    scheduling.worker_shortfalls.iter().map(|shortfall| shortfall.workers).collect()
}

#[test]
fn a_failover_is_a_shortfall_only_if_it_leaves_fewer_workers() {
    for (survivors, expected) in [(vec![WORKER], vec![1]), (vec![WORKER, SPARE], vec![])] {
        let mut bench = started(&for_two_workers(vec![with_vus("a", 4)]), &[WORKER, OTHER, SPARE]);
        run_for(&mut bench, 2, &[WORKER, OTHER]);

        let scheduling = run_for(&mut bench, 20, &survivors);

        assert_eq!(bench.open().last().map(|(_, worker)| worker), survivors.last());
        assert_eq!(short_counts(&scheduling), expected);
    }
}

#[test]
fn a_workflow_that_begins_on_the_survivor_falls_short() {
    let mut bench = started(&for_two_workers(vec![with_vus("a", 4)]), &[WORKER, OTHER]);

    let scheduling = run_for(&mut bench, 20, &[WORKER]);

    assert_eq!(short_counts(&scheduling), [1]);
}

#[test]
fn setups_small_loads_and_concurrent_workflows_do_not_fall_short() {
    let setup = Workflow { load: Load::Once { max_duration: 60 * SECOND }, ..with_vus("setup", 1) };
    let after = After { workflows: vec![WorkflowIndex(0)], ..After::default() };
    let cases = [
        vec![setup, Workflow { after: after.clone(), ..with_vus("b", 4) }],
        vec![with_vus("a", 1), Workflow { after, ..with_vus("b", 1) }],
        vec![with_vus("a", 4), with_vus("b", 4)],
    ];

    for workflows in cases {
        let mut bench = started(&for_two_workers(workflows), &[WORKER, OTHER]);

        let (first, worker) = bench.open()[0];
        let early = run_for(&mut bench, 2, &[WORKER, OTHER]);
        bench.attempt_ended(worker, first, AttemptEnd::Finished);
        let late = run_for(&mut bench, 4, &[WORKER, OTHER]);

        assert!(bench.part().workflows.iter().all(|workflow| workflow.started.is_some()));
        assert_eq!(early.worker_shortfalls, []);
        assert_eq!(late.worker_shortfalls, []);
    }
}

#[test]
fn a_wait_for_workers_counts_only_the_capable_ones() {
    let plan = for_two_workers(vec![with_vus("a", 4)]);
    let mut bench = started(&plan, &[WORKER]);

    bench.capabilities = Capabilities::default();
    bench.connect_worker(OTHER);
    let details = run_for(&mut bench, 1, &[]).wait_details.unwrap();

    assert_eq!((details.workers_available, details.workers_wanted), (1, 2));
    assert_eq!(details.missing, plan.needs);
}

#[test]
fn a_running_workflow_without_workers_is_reported_as_interrupted() {
    let plan = for_two_workers(vec![with_vus("a", 4)]);
    let mut bench = started(&plan, &[WORKER, OTHER]);
    run_for(&mut bench, 2, &[WORKER, OTHER]);

    let details = run_for(&mut bench, 20, &[]).wait_details.unwrap();

    assert_eq!(details.interrupted, [WorkflowIndex(0)]);
    assert_eq!((details.workers_capable, details.missing), (0, plan.needs));
}

#[test]
fn a_wait_has_the_refusal_of_a_present_worker() {
    let mut plan = for_two_workers(vec![with_vus("a", 1)]);
    plan.needs.insert(Capabilities::SQL);
    let mut bench = started(&plan, &[WORKER]);
    let (attempt, _) = bench.open()[0];
    // A worker without a free core gets no second offer.
    bench.cores = 0;
    bench.renew(WORKER, Vec::new());

    let why = RefuseAttempt::BadPlan { message: "no faker".to_owned() };
    bench.message(WORKER, WorkerToManager::AttemptRefused { attempt, fence: Fence(1), why }.into());
    let refusal = run_for(&mut bench, 1, &[]).wait_details.unwrap().refusal.unwrap();

    assert_eq!(refusal.worker, WORKER.to_string());
    assert_eq!(refusal.reason, "no faker");
}

#[test]
fn a_status_groups_workers_unless_there_are_too_many_groups() {
    let capabilities = Capabilities::from_iter([Capabilities::PYTHON]);
    let mut bench = Bench { capabilities: capabilities.clone(), ..Bench::new() };
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.connect_worker(OTHER);

    let known = bench.status();
    let all = Capabilities::all();
    for number in 0..=WORKER_GROUPS_MAX as u64 {
        let chosen = all.names().zip(0..).filter(|(_, bit)| number >> bit & 1 == 1);
        bench.capabilities = chosen.map(|(name, _)| name).collect();
        bench.connect_worker(NodeId(SPARE.0 + number));
    }

    assert_eq!(known.worker_groups, Some(vec![WorkerGroup { capabilities, free_cores: 4 }]));
    assert_eq!(known.nodes[1].load.capabilities, Some(vec!["python".to_owned()]));
    assert_eq!(bench.status().worker_groups, None);
}

#[test]
fn the_largest_status_fits_in_a_frame() {
    let mut bench = started(&for_two_workers(vec![with_vus("a", 4)]), &[WORKER]);
    let mut status = bench.status();
    let group = WorkerGroup { capabilities: Capabilities::all(), free_cores: 64 };
    let seat = SeatLoad { seat: 1, job: part().job, cores: 64, busy: 100 };
    let mut worker = status.nodes[1].clone();
    worker.name = "w".repeat(253);
    worker.load.capabilities = Some(vec!["browser".to_owned(); 12]);
    worker.load.seats = vec![seat; ALLOCATIONS_REPORTED_MAX / NODES_LISTED_MAX];

    status.nodes = vec![worker; NODES_LISTED_MAX];
    status.worker_groups = Some(vec![group; WORKER_GROUPS_MAX]);

    encode_message(&ManagerToGate::DatacenterStatus(status).into()).unwrap();
}

#[test]
fn a_wait_for_workers_leaves_out_the_lost_ones() {
    let run = RunSettings { workers: Some(4), ..RunSettings::default() };
    let mut bench = started(&Plan { run, ..plan(vec![with_vus("a", 4)]) }, &[WORKER, OTHER]);

    bench.input(Input::Disconnected { node: OTHER });
    let details = run_for(&mut bench, 2, &[WORKER]).wait_details.unwrap();

    assert_eq!((details.workers_available, details.workers_wanted), (1, 3));
}

#[test]
fn the_only_manager_tells_the_gates_that_it_leaves() {
    let mut bench = Bench::new();
    bench.connect_gate();
    assert_eq!(bench.status().nodes[0].load.leaves_in_ms, None);
    bench.take();

    bench.message(GATE, Message::Drain { node: MANAGER });

    let last_status = bench.take().into_iter().rev().find_map(|(_, message)| match message {
        Message::ManagerToGate(ManagerToGate::DatacenterStatus(status)) => Some(status),
        _ => None,
    });
    assert_eq!(last_status.unwrap().nodes[0].load.leaves_in_ms, Some(0));
}
