//! A drain keeps the load running until its replacement is prepared.

use hyperscale_plan::IterationCounts;

use super::*;

const OTHER: NodeId = NodeId(11);
const THIRD: NodeId = NodeId(12);
const SECOND: Duration = Duration::from_secs(1);

/// Runs these workflows on these workers, of which [`WORKER`] then begins to drain.
fn draining_bench(names: &[&str], cores: u32, workers: &[NodeId]) -> Bench {
    let mut bench = Bench::new();
    bench.connect_gate();
    workers.iter().for_each(|&worker| bench.connect_worker(worker));

    let load = Load::ConstantVus { vus: 4, duration: 600 * SECOND };
    let workflows = names
        .iter()
        .map(|name| Workflow { load: load.clone(), ..workflow(name, After::default()) });
    let run = RunSettings { cores: Some(cores), ..RunSettings::default() };
    bench.offer(&Plan { run, ..plan(workflows.collect()) });
    bench.start();
    bench.run_for_a_second(workers);

    bench.draining = Some(WORKER);
    bench
}

/// The leader's commands for a drain.
#[derive(Default)]
struct DrainCommands {
    standbys: BTreeSet<(NodeId, AttemptId)>,
    handovers: Vec<AttemptId>,
}

impl Bench {
    fn run_for_a_second(&mut self, workers: &[NodeId]) -> DrainCommands {
        for &worker in workers {
            let own = self.open().into_iter().filter(|(_, holder)| *holder == worker);
            self.renew(worker, own.map(|(attempt, _)| running(attempt)).collect());
        }
        self.wait(SECOND);

        let mut commands = DrainCommands::default();
        for (to, message) in self.take() {
            match message {
                Message::ManagerToWorker(ManagerToWorker::PrepareStandby(standby)) => {
                    commands.standbys.insert((to, standby.attempt));
                }
                Message::ManagerToWorker(ManagerToWorker::LeaseGranted { hand_over, .. }) => {
                    commands.handovers.extend(hand_over);
                }
                _ => {}
            }
        }
        commands
    }
}

#[test]
fn workflows_that_share_a_core_move_to_their_standbys_once_these_are_prepared() {
    let mut bench = draining_bench(&["a", "b"], 1, &[WORKER]);
    bench.connect_worker(THIRD);
    let standbys = bench.run_for_a_second(&[WORKER, THIRD]).standbys;
    // Without the standbys, this worker would be the leader's first choice.
    bench.connect_worker(OTHER);
    let workers = [WORKER, OTHER, THIRD];
    assert_eq!(bench.run_for_a_second(&workers).handovers, []);

    for (worker, attempt) in standbys {
        bench.message(worker, WorkerToManager::StandbyPrepared { attempt }.into());
    }
    for attempt in bench.run_for_a_second(&workers).handovers.into_iter().rev() {
        bench.attempt_ended(WORKER, attempt, AttemptEnd::Drained);
    }

    assert_eq!(Vec::from_iter(bench.open().into_iter().map(|(_, worker)| worker)), [THIRD, THIRD]);
    assert_eq!(bench.manager.assigned_cores(THIRD), 1);
}

#[test]
fn the_load_stays_if_a_worker_drops_the_standby_and_another_worker_is_asked() {
    let mut bench = draining_bench(&["a"], 1, &[WORKER, OTHER, THIRD]);
    let workers = [WORKER, OTHER, THIRD];
    let (first_choice, attempt) = bench.run_for_a_second(&workers).standbys.pop_first().unwrap();

    bench.message(first_choice, WorkerToManager::StandbyDropped { attempt }.into());

    let commands = bench.run_for_a_second(&workers);
    assert_eq!(commands.standbys, [(THIRD, attempt)].into());
    assert_eq!(commands.handovers, []);
}

#[test]
fn without_a_free_core_the_standby_joins_the_job_after_a_third_of_the_drain() {
    let workers = [WORKER, OTHER];
    let mut bench = draining_bench(&["a"], 4, &workers);

    let second = (1..=45).find(|_| !bench.run_for_a_second(&workers).standbys.is_empty());

    assert_eq!(second, Some(20));
}

#[test]
fn the_successor_is_offered_the_iteration_counts_of_the_drained_attempt() {
    let mut bench = draining_bench(&["a"], 1, &[WORKER, OTHER]);
    bench.run_for_a_second(&[WORKER, OTHER]);
    let (attempt, _) = bench.open().into_iter().next().unwrap();
    let counts = IterationCounts::new(Default::default(), &[], 7);

    let counted = WorkerToManager::IterationsCounted { attempt, counts: counts.clone() };
    bench.message(WORKER, counted.into());
    bench.attempt_ended(WORKER, attempt, AttemptEnd::Drained);

    let offered = bench.take().into_iter().find_map(|(_, message)| match message {
        Message::ManagerToWorker(ManagerToWorker::OfferAttempt(offer)) => offer.earlier_counts,
        _ => None,
    });
    assert_eq!(offered, Some(counts));
}
