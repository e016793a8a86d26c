//! Attempts that are prepared before the leader offers them.

use super::*;

/// A worker whose two cores hold a prepared standby for attempt 2.
fn bench_with_standby() -> Bench {
    let mut bench = Bench::new();
    let standby = assignment(2, 2);
    let hash = standby.plan;
    let bytes = plan().to_bytes();

    bench.receive(ManagerToWorker::PrepareStandby(Box::new(standby)).into());
    let chunk = BlobTransfer::BlobChunk { hash, offset: 0, total: bytes.len() as u64, bytes };
    bench.receive(Message::BlobTransfer(chunk));
    let outputs = bench.input(Input::Engine(EngineEvent::Prepared { attempt: attempt(2) }));

    assert_eq!(outputs, [to_leader(WorkerToManager::StandbyPrepared { attempt: attempt(2) })]);
    bench
}

fn to_leader(message: WorkerToManager) -> Output {
    Output::Send { to: LEADER, message: message.into() }
}

#[test]
fn the_offer_of_a_standby_is_accepted_at_once_with_its_final_position() {
    let mut bench = bench_with_standby();
    let offer = Box::new(Assignment { iterations_done: 40, ..assignment(2, 2) });

    let outputs = bench.receive(ManagerToWorker::OfferAttempt(offer.clone()).into());

    let accepted = WorkerToManager::AttemptAccepted { attempt: attempt(2), fence: FENCE };
    assert!(
        outputs.ends_with(&[Output::Engine(EngineCommand::Promote(offer)), to_leader(accepted)])
    );
}

#[test]
fn a_standby_gives_its_cores_to_an_offer() {
    let mut bench = bench_with_standby();

    let outputs = bench.receive(ManagerToWorker::OfferAttempt(Box::new(assignment(7, 1))).into());

    assert!(outputs.contains(&Output::Engine(EngineCommand::Discard { attempt: attempt(2) })));
    assert_eq!(Vec::from_iter(bench.worker.active()), [attempt(7)]);
}

#[test]
fn a_standby_that_the_leader_has_forgotten_expires_and_can_still_be_offered() {
    let mut bench = bench_with_standby();

    bench.at(5_000);
    assert_eq!(bench.worker.free_cores(), 2);

    bench.receive(ManagerToWorker::OfferAttempt(Box::new(assignment(2, 2))).into());
    assert_eq!(Vec::from_iter(bench.worker.active()), [attempt(2)]);
}

#[test]
fn a_standby_on_other_cores_than_the_offer_names_is_not_promoted() {
    let mut bench = bench_with_standby();

    bench.receive(ManagerToWorker::OfferAttempt(Box::new(assignment(2, 1))).into());

    assert_eq!(bench.worker.free_cores(), 2);
}

#[test]
fn a_handover_is_announced_only_after_its_iteration_counts() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    bench.worker.attempts.get_mut(&attempt).unwrap().has_arrivals = true;
    let counts = hyperscale_plan::IterationCounts::default();

    bench.worker.hand_over(bench.now, attempt);
    bench.worker.report_to_leader(bench.now);
    let event = EngineEvent::IterationsCounted { attempt, counts: counts.clone() };
    let outputs = bench.input(Input::Engine(event));

    let counted = to_leader(WorkerToManager::IterationsCounted { attempt, counts });
    let counted_at = outputs.iter().position(|output| *output == counted).unwrap();
    assert_eq!(outputs.iter().position(announces_handover), Some(counted_at + 1));
}

fn announces_handover(output: &Output) -> bool {
    let Output::Send { message: Message::WorkerToManager(message), .. } = output else {
        return false;
    };
    let WorkerToManager::RenewLease { report, .. } = message else { return false };
    report.attempts.iter().any(|attempt| attempt.hands_over_at.is_some())
}
