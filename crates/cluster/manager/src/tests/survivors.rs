//! Jobs that continue on the workers that are left.

use hyperscale_model::FailureCause;

use super::*;

const OTHER: NodeId = NodeId(11);
const IDLE: NodeId = NodeId(12);
const SECOND: Duration = Duration::from_secs(1);

/// Two workflows that run one after the other, on two workers.
fn two_phases() -> Plan {
    let load = Load::ConstantVus { vus: 4, duration: 600 * SECOND };
    let after = After { workflows: vec![WorkflowIndex(0)], ..After::default() };
    let first = Workflow { load: load.clone(), ..workflow("first", After::default()) };
    let second = Workflow { load, ..workflow("second", after) };
    let run = RunSettings { workers: Some(2), ..RunSettings::default() };
    Plan { run, ..plan(vec![first, second]) }
}

fn bench_with(workers: &[NodeId], plan: &Plan) -> Bench {
    let mut bench = Bench { capabilities: plan.needs.clone(), ..Bench::new() };
    bench.connect_gate();
    for &worker in workers {
        bench.connect_worker(worker);
    }
    bench.offer(plan);
    bench
}

impl Bench {
    /// Lets time pass, while the `fit` workers run all they get and the `unfit` ones refuse it.
    fn serve_for(&mut self, seconds: u32, fit: &[NodeId], unfit: &[NodeId]) {
        for _ in 0..seconds {
            for &worker in fit {
                let own = self.open().into_iter().filter(|(_, holder)| *holder == worker);
                self.renew(worker, own.map(|(attempt, _)| running(attempt)).collect());
            }
            for &worker in unfit {
                self.renew(worker, Vec::new());
            }
            while let Some((attempt, worker)) =
                self.open().into_iter().find(|(_, worker)| unfit.contains(worker))
            {
                let why = RefuseAttempt::BadPlan { message: "no module named faker".to_owned() };
                let refusal = WorkerToManager::AttemptRefused { attempt, fence: Fence(1), why };
                self.message(worker, refusal.into());
            }
            self.wait(SECOND);
        }
    }

    fn busy_workers(&self) -> Vec<NodeId> {
        self.open().into_iter().map(|(_, worker)| worker).collect()
    }
}

#[test]
fn the_next_workflow_runs_on_the_survivor() {
    let mut bench = bench_with(&[WORKER, OTHER], &two_phases());
    bench.start();
    bench.serve_for(2, &[WORKER, OTHER], &[]);
    bench.serve_for(15, &[WORKER], &[]);

    for (attempt, worker) in bench.open() {
        bench.attempt_ended(worker, attempt, AttemptEnd::Finished);
    }

    assert!(bench.part().workflows[1].is_placed());
    assert_eq!(bench.busy_workers(), [WORKER]);
}

#[test]
fn a_job_starts_without_a_worker_that_died_after_the_submission() {
    let mut bench = bench_with(&[WORKER, OTHER], &two_phases());
    bench.input(Input::Disconnected { node: OTHER });

    bench.start();

    assert_eq!(bench.busy_workers(), [WORKER]);
}

#[test]
fn a_shard_that_is_lost_before_the_start_shares_the_cores_of_the_survivor() {
    let mut bench = bench_with(&[WORKER, OTHER], &two_phases());
    bench.start();

    bench.serve_for(16, &[WORKER], &[]);

    assert_eq!(bench.busy_workers(), [WORKER, WORKER]);
    assert!(bench.part().workflows[0].started.is_some());
}

#[test]
fn a_job_waits_before_its_setup_for_workers_that_it_has_never_had() {
    let mut bench = bench_with(&[WORKER], &setup_and_load());
    bench.start();

    bench.serve_for(20, &[WORKER], &[]);
    assert_eq!(bench.open(), []);

    bench.connect_worker(OTHER);
    assert_eq!(bench.open().len(), 1);
}

#[test]
fn idle_workers_that_refuse_the_load_do_not_keep_it_from_a_busy_survivor() {
    let mut bench = bench_with(&[WORKER, OTHER], &two_phases());
    bench.start();
    bench.serve_for(2, &[WORKER, OTHER], &[]);
    let idle: Vec<NodeId> = (20..40).map(NodeId).collect();
    idle.iter().for_each(|&worker| bench.connect_worker(worker));

    bench.serve_for(16, &[WORKER], &idle);

    assert_eq!(bench.busy_workers(), [WORKER, WORKER]);
}

#[test]
fn a_started_job_waits_for_a_replacement_while_only_unfit_workers_are_left() {
    for advertised in [Capabilities::PYTHON, Capabilities::BROWSER] {
        let mut plan = Plan { run: RunSettings::default(), ..two_phases() };
        plan.needs.insert(Capabilities::PYTHON);
        let mut bench = bench_with(&[WORKER], &plan);
        bench.start();
        bench.serve_for(2, &[WORKER], &[]);
        bench.capabilities = Capabilities::from_iter([advertised]);
        bench.connect_worker(IDLE);

        bench.serve_for(30, &[], &[IDLE]);
        bench.capabilities = plan.needs;
        bench.connect_worker(OTHER);

        assert_eq!(bench.busy_workers(), [OTHER], "the idle worker has {advertised}");
    }
}

#[test]
fn a_new_job_that_every_worker_refuses_fails() {
    let workers = [WORKER, OTHER, IDLE];
    let mut bench = bench_with(&workers, &two_phases());
    bench.start();

    bench.serve_for(2, &[], &workers);

    let status = &bench.part().ended;
    let is_refused =
        matches!(status, Some(EndStatus::Failed { cause: FailureCause::Placement { .. } }));
    assert!(is_refused, "{status:?}");
}

#[test]
fn a_new_leader_fails_a_refused_job_only_after_all_workers_had_time_to_find_it() {
    let workers = [WORKER, OTHER, IDLE];
    let mut bench = bench_with(&workers, &two_phases());
    bench.regain_leadership();
    bench.start();

    bench.serve_for(10, &[], &workers);
    assert_eq!(bench.part().ended, None);

    bench.serve_for(5, &[], &workers);
    let status = &bench.part().ended;
    assert!(matches!(status, Some(EndStatus::Failed { .. })), "{status:?}");
}

/// Starts a job just after the link of `WORKER`, which can run it, has broken. `IDLE` remains.
fn start_without_capable_worker(advertised_by_idle: &str) -> Bench {
    let mut plan = Plan { run: RunSettings::default(), ..two_phases() };
    plan.needs.insert(Capabilities::PYTHON);
    let mut bench = bench_with(&[WORKER], &plan);
    bench.capabilities = Capabilities::from_iter([advertised_by_idle]);
    bench.connect_worker(IDLE);

    bench.input(Input::Disconnected { node: WORKER });
    bench.start();
    bench
}

#[test]
fn a_new_job_waits_for_a_capable_worker_that_reconnects_or_restarts() {
    for advertised in [Capabilities::PYTHON, Capabilities::BROWSER] {
        for incarnation in [Incarnation(1), Incarnation(2)] {
            let mut bench = start_without_capable_worker(advertised);
            bench.serve_for(6, &[], &[IDLE]);

            bench.input(Input::WorkerConnected { worker: WORKER, incarnation });
            bench.serve_for(1, &[], &[IDLE]);
            bench.capabilities = Capabilities::from_iter([Capabilities::PYTHON]);
            bench.serve_for(2, &[WORKER], &[]);

            assert_eq!(bench.busy_workers(), [WORKER], "{advertised}, {incarnation:?}");
        }
    }
}

#[test]
fn a_new_job_fails_once_the_lease_of_its_only_capable_worker_has_ended() {
    let mut bench = start_without_capable_worker(Capabilities::BROWSER);

    bench.serve_for(8, &[], &[IDLE]);
    assert_eq!(bench.part().ended, None);

    bench.serve_for(5, &[], &[IDLE]);
    let status = &bench.part().ended;
    assert!(matches!(status, Some(EndStatus::Failed { .. })), "{status:?}");
}

fn setup_and_load() -> Plan {
    let mut plan = two_phases();
    plan.workflows[0].load = Load::Once { max_duration: 60 * SECOND };
    plan
}

/// Starts another job that takes both cores of a worker.
fn occupy_one_worker(bench: &mut Bench) {
    let rival = PartId { job: JobId::from_parts(2, 2), part: PartIndex(0) };
    let run = RunSettings { workers: Some(1), cores: Some(2), ..RunSettings::default() };
    bench.offer_part(rival, &Plan { run, ..two_phases() });
    bench.start_part(rival);
}

#[test]
fn a_started_job_does_not_wait_for_a_worker_that_another_job_has_taken() {
    let mut bench = bench_with(&[WORKER, OTHER], &setup_and_load());
    bench.start();
    let (setup, worker) = bench.open()[0];
    occupy_one_worker(&mut bench);
    bench.serve_for(4, &[WORKER, OTHER], &[]);

    bench.attempt_ended(worker, setup, AttemptEnd::Finished);

    assert_eq!(bench.part().workflows[1].shards.len(), 1);
}

#[test]
fn a_job_waits_before_its_setup_for_busy_workers() {
    let mut bench = bench_with(&[WORKER, OTHER], &setup_and_load());
    occupy_one_worker(&mut bench);

    bench.start();

    assert!(!bench.part().has_placed_workflows());
}

#[test]
fn the_loss_of_a_spare_worker_does_not_end_the_wait_for_busy_workers() {
    let mut bench = bench_with(&[WORKER, OTHER, IDLE], &two_phases());
    bench.input(Input::Disconnected { node: IDLE });
    occupy_one_worker(&mut bench);

    bench.start();

    assert!(!bench.part().has_placed_workflows());
}

#[test]
fn a_job_has_begun_once_another_datacenter_has_run_its_setup() {
    let mut bench = bench_with(&[WORKER], &setup_and_load());
    let shared = bench.manager.state.parts.get_mut(&part()).unwrap();
    shared.is_shared = true;
    shared.workflows[0].ended = Some((EndStatus::Completed, Duration::ZERO));
    shared.workflows[0].settled = Some((EndStatus::Completed, Duration::ZERO));

    bench.start();
    bench.serve_for(5, &[WORKER], &[]);

    assert!(bench.part().workflows[1].is_placed());
}
