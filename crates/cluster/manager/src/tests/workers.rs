//! Workers that respond late, twice, or never, and that fail and restart.

use hyperscale_wire::{GateToManager, ManagerToWorker, Message, WorkerToManager};

use super::*;

#[test]
fn dsp_13_an_acceptance_that_the_result_has_overtaken_changes_nothing() {
    let mut bench = Bench::giving_all_cores();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    let (attempt, _) = bench.open()[0];
    assert_eq!(bench.free_cores(), 0);

    bench.attempt_ended(WORKER, attempt, AttemptEnd::Finished);
    let ended = bench.part().clone();
    assert_eq!(bench.free_cores(), 2, "its cores are free with the decision");
    bench.take();
    bench.accept(WORKER, attempt);
    bench.attempt_ended(WORKER, attempt, AttemptEnd::Stopped);
    bench.wait(Duration::from_secs(2));

    assert_eq!(*bench.part(), ended, "one terminal result");
    assert_eq!(ended.ended, Some(EndStatus::Completed));
    let is_command = |(_, message): &(NodeId, Message)| {
        matches!(
            message,
            Message::ManagerToWorker(ManagerToWorker::StartAttempt { .. })
                | Message::ManagerToWorker(ManagerToWorker::OfferAttempt(_))
        )
    };
    assert!(!bench.take().iter().any(is_command));
}

#[test]
fn dsp_13_a_worker_that_dies_after_it_accepted_is_replaced_once() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    let (first, _) = bench.open()[0];
    bench.accept(WORKER, first);
    let started = |bench: &mut Bench| {
        let starts = bench.take().into_iter().filter_map(|(_, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::StartAttempt { attempt, .. }) => {
                Some(attempt)
            }
            _ => None,
        });
        starts.collect::<Vec<_>>()
    };
    bench.wait(Duration::from_millis(100));
    assert_eq!(started(&mut bench), [first]);

    bench.input(Input::Disconnected { node: WORKER });
    let incarnation = Incarnation(2);
    bench.input(Input::WorkerConnected { worker: WORKER, incarnation });
    bench.renew(WORKER, Vec::new());
    bench.wait(Duration::from_millis(100));
    let second = bench.open();
    assert_eq!(second.len(), 1);
    let second = second[0].0;
    assert_eq!(second.number.0, 2, "run again once");
    // The responses about the first attempt arrive late, and twice.
    for _ in 0..2 {
        bench.accept(WORKER, first);
        bench.attempt_ended(WORKER, first, AttemptEnd::Finished);
    }
    bench.take();
    bench.wait(Duration::from_millis(500));

    assert_eq!(started(&mut bench), [], "the answers to the first start nothing");
    assert_eq!(bench.open(), [(second, WORKER)]);
    bench.accept(WORKER, second);
    bench.accept(WORKER, second);
    bench.wait(Duration::from_millis(500));
    assert_eq!(started(&mut bench), [second], "accepted twice, started once");
    bench.attempt_ended(WORKER, second, AttemptEnd::Finished);
    assert_eq!((bench.open(), bench.free_cores()), (vec![], 2), "each core comes back once");
}

#[test]
fn dsp_13_ten_thousand_acceptances_lead_to_nothing_more() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    let entries = bench.log.len();

    for _ in 0..10_000 {
        bench.accept(WORKER, attempt);
    }

    assert_eq!(bench.log.len(), entries, "nothing is committed again");
    assert!(bench.take().is_empty(), "nothing is sent again");
}

#[test]
fn reg_02_a_worker_that_comes_back_is_a_new_one_in_every_way() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    assert_eq!(bench.open(), [(attempt, WORKER)]);
    bench.input(Input::Disconnected { node: WORKER });
    bench.wait(Duration::from_secs(3));
    bench.input(Input::MemberGone { node: WORKER });

    let incarnation = Incarnation(2);
    bench.input(Input::WorkerConnected { worker: WORKER, incarnation });

    let view = &bench.manager.workers[&WORKER];
    assert_eq!(view.incarnation, incarnation);
    assert!(view.report.is_none() && view.last_granted.is_none(), "{view:?}");
    assert!(view.is_connected && !view.is_gone, "{view:?}");
    assert_eq!(bench.free_cores(), 0, "its cores are not known before its report");
    // A link of its first incarnation arrives late.
    let first = Incarnation(1);
    bench.input(Input::WorkerConnected { worker: WORKER, incarnation: first });
    assert_eq!(bench.manager.workers[&WORKER].incarnation, incarnation);
    // Its report versions start again, and it has a different number of cores.
    let report = WorkerReport {
        capabilities: Capabilities::default(),
        version: Version(1),
        cores: 1,
        is_draining: false,
        software: String::new(),
        name: String::new(),
        attempts: Vec::new(),
        health: Default::default(),
        leaves_in: None,
        process: None,
        silent_leader: None,
    };
    bench.message(
        WORKER,
        Message::WorkerToManager(WorkerToManager::RenewLease { sent_at: Time::ZERO, report }),
    );
    let cores: u32 = bench.open().iter().map(|_| 1).sum();
    assert_eq!(cores, 1, "its earlier load continues on its one core");
    assert!(bench.open().iter().all(|(known, _)| *known != attempt));
    assert_eq!(bench.manager.assigned_cores(WORKER), 1);
}

#[test]
fn wrk_02_cores_are_free_again_whichever_way_an_attempt_ends() {
    let message = || "no".to_owned();
    let ways = [
        ("finished", Some(AttemptEnd::Finished)),
        ("stopped", Some(AttemptEnd::Stopped)),
        ("aborted", Some(AttemptEnd::Aborted { message: message(), abort: None })),
        ("refused", None),
    ];
    for (way, end) in ways {
        let mut bench = Bench::giving_all_cores();
        let attempt = match end {
            Some(_) => bench.run(),
            None => {
                bench.connect_gate();
                bench.connect_worker(WORKER);
                bench.offer(&plan(vec![workflow("a", After::default())]));
                bench.start();
                bench.open()[0].0
            }
        };
        assert_eq!(bench.free_cores(), 0, "{way}");

        match end {
            Some(end) => {
                if end == AttemptEnd::Stopped {
                    bench.stop(StopMode::Graceful);
                }
                bench.attempt_ended(WORKER, attempt, end);
            }
            None => {
                // Refuse every retry.
                while let Some((attempt, _)) = bench.open().first().copied() {
                    let why = RefuseAttempt::BadPlan { message: message() };
                    let refused = Message::WorkerToManager(WorkerToManager::AttemptRefused {
                        attempt,
                        fence: Fence(1),
                        why,
                    });
                    bench.message(WORKER, refused);
                }
            }
        }

        assert_eq!(bench.free_cores(), 2, "{way}: its cores are free with the decision");
        assert!(bench.part().ended.is_some(), "{way}");
    }
}

#[test]
fn wrk_02_a_lost_core_and_a_lost_worker_give_back_what_they_held() {
    let mut bench = Bench::giving_all_cores();
    let attempt = bench.run();
    bench.attempt_ended(WORKER, attempt, AttemptEnd::CoreLost { message: "panicked".to_owned() });

    let again = bench.open();
    assert_eq!(again.len(), 1, "the rest of its load goes on");
    assert_eq!(bench.manager.assigned_cores(WORKER), 2, "on the same cores, counted once");
    bench.input(Input::Disconnected { node: WORKER });
    bench.wait(Duration::from_secs(15));
    assert_eq!(bench.manager.assigned_cores(WORKER), 0);
}

#[test]
fn orp_03_orp_05_a_claim_at_the_instant_of_expiry_keeps_or_closes_and_never_both() {
    for claims_first in [true, false] {
        let mut bench = Bench::new();
        let attempt = bench.run();
        bench.wait(Duration::from_secs(3));
        bench.renew(WORKER, vec![running(attempt)]);
        let granted = bench.now;
        let config = ManagerConfig::new(MANAGER, DatacenterId::from("eu"), WallTime(1_000));
        let expiry = granted + config.execution_lease + config.lease_margin;
        bench.input(Input::Disconnected { node: WORKER });
        bench.wait(expiry - bench.now - Duration::from_nanos(1));
        assert_eq!(bench.open(), [(attempt, WORKER)], "not before its lease has ended for certain");
        bench.now = expiry;
        let incarnation = Incarnation(1);
        if !claims_first {
            bench.input(Input::Tick);
        }
        bench.take();

        bench.input(Input::WorkerConnected { worker: WORKER, incarnation });
        bench
            .renew(WORKER, vec![AttemptReport { phase: AttemptPhase::Paused, ..running(attempt) }]);
        bench
            .renew(WORKER, vec![AttemptReport { phase: AttemptPhase::Paused, ..running(attempt) }]);

        let (stop, forget) = bench.granted();
        let is_open = bench.open().iter().any(|(open, _)| *open == attempt);
        let is_ended = stop.iter().any(|(of, _)| *of == attempt) || forget.contains(&attempt);
        assert_ne!(
            is_open, is_ended,
            "kept and stopped, or neither; claimed first: {claims_first}"
        );
        if !claims_first {
            assert!(!is_open, "it was closed before the claim");
            let closed = bench.manager.state().attempt(attempt).unwrap().closed.clone().unwrap();
            // Its remaining metrics do not count.
            bench.delta(attempt, closed.last_delta.0 + 1);
            let after = bench.manager.state().attempt(attempt).unwrap().closed.clone().unwrap();
            assert_eq!(after, closed);
            let late = bench.events.iter().filter(|e| matches!(e, Event::LateDelta { .. }));
            assert_eq!(late.count(), 1, "it is counted as late");
        }
    }
}

#[test]
fn orp_06_an_unknown_attempt_is_discarded_at_the_next_renewal() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    let strange = AttemptId { number: hyperscale_model::AttemptNumber(7), ..attempt };

    bench.renew(WORKER, vec![running(attempt), running(strange)]);

    let orders: Vec<_> = (bench.take().into_iter())
        .filter_map(|(to, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::LeaseGranted { stop, forget, .. }) => {
                Some((to, stop, forget))
            }
            _ => None,
        })
        .collect();
    assert_eq!(orders, [(WORKER, Vec::new(), vec![strange])]);
    assert_eq!(bench.open(), [(attempt, WORKER)]);
}

#[test]
fn orp_06_an_unreported_attempt_is_replaced_once_it_has_certainly_stopped() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    let second = Duration::from_secs(1);
    // The worker's reports omit the attempt, but a report may have crossed the start command.
    for _ in 0..4 {
        bench.renew(WORKER, Vec::new());
        bench.wait(second);
    }
    assert_eq!(bench.open(), [(attempt, WORKER)], "it may only be late");
    bench.renew(WORKER, vec![running(attempt)]);
    for _ in 0..4 {
        bench.renew(WORKER, Vec::new());
        bench.wait(second);
    }
    assert_eq!(bench.open(), [(attempt, WORKER)], "its silence is counted anew");

    for _ in 0..3 {
        bench.renew(WORKER, Vec::new());
        bench.wait(second);
    }
    let open = bench.open();
    assert_eq!(open.len(), 1, "{open:?}");
    assert_eq!(open[0].0.number.0, 2, "it goes on");
    let lost = bench.manager.state().attempt(attempt).unwrap().closed.as_ref().unwrap();
    assert!(matches!(lost.why, state::CloseReason::Lost(_)), "{lost:?}");
}

/// Runs two jobs, each on one core of the same worker, and returns their attempts.
fn two_jobs(bench: &mut Bench) -> [AttemptId; 2] {
    let mut narrow = plan(vec![workflow("a", After::default())]);
    narrow.workflows[0].cores = Some(1);
    narrow.workflows[0].load = Load::ConstantVus { vus: 4, duration: Duration::from_secs(200) };
    let first = bench.run_plan(&narrow);
    let other = PartId { job: JobId::from_parts(2, 2), part: PartIndex(0) };
    bench.offer_part(other, &narrow);
    let start = Message::GateToManager(GateToManager::StartPart {
        part: other,
        fence: FENCE,
        start_in: Duration::ZERO,
    });
    bench.message(GATE, start);
    bench.wait(Duration::from_millis(10));
    let (second, _) = bench.open().into_iter().find(|(id, _)| id.shard.part_id() == other).unwrap();
    bench.accept(WORKER, second);
    bench.wait(Duration::from_millis(300));
    bench.renew(WORKER, vec![running(first), running(second)]);
    assert_eq!(bench.open().len(), 2);
    [first, second]
}

#[test]
fn mem_07_a_worker_that_omits_one_job_from_its_reports_loses_only_that_one() {
    let mut bench = Bench::new();
    let [kept, silent] = two_jobs(&mut bench);

    for _ in 0..8 {
        bench.wait(Duration::from_secs(1));
        bench.renew(WORKER, vec![running(kept)]);
    }

    let of = |bench: &Bench, of: AttemptId| -> Vec<AttemptId> {
        let open = bench.open().into_iter().map(|(open, _)| open);
        open.filter(|open| open.shard == of.shard).collect()
    };
    assert_eq!(of(&bench, kept), [kept], "the other one goes on as it was");
    let again = of(&bench, silent);
    assert_eq!(again.len(), 1);
    assert_eq!(again[0].number.0, 2, "its load goes on");
    // Once the attempt is reported again, no suspicion remains.
    let again = again[0];
    bench.accept(WORKER, again);
    for _ in 0..8 {
        bench.renew(WORKER, vec![running(kept), running(again)]);
        bench.wait(Duration::from_secs(1));
    }
    assert_eq!((of(&bench, kept), of(&bench, silent)), (vec![kept], vec![again]));
}

/// How a worker is lost.
#[derive(Clone, Copy)]
struct Loss {
    /// Seconds for which it has run the load by then.
    after: u64,
    /// Only its link has broken, and it is back before the next loss.
    returns: bool,
}

/// Loses three workers in a row, each while it runs the same shard.
fn after_three_losses(loss: Loss) -> Bench {
    let mut bench = Bench::new();
    let mut long = plan(vec![workflow("a", After::default())]);
    long.workflows[0].load = Load::ConstantVus { vus: 4, duration: Duration::from_secs(200) };
    bench.run_plan(&long);
    let mut alive = vec![WORKER];
    let pass = |bench: &mut Bench, seconds: u64, alive: &[NodeId]| {
        for _ in 0..seconds {
            bench.wait(Duration::from_secs(1));
            for &worker in alive {
                let runs = bench.open().into_iter().filter(|(_, on)| *on == worker);
                let reports = runs.map(|(open, _)| running(open)).collect();
                bench.renew(worker, reports);
            }
        }
    };

    for spare in [11, 12, 13].map(NodeId) {
        pass(&mut bench, loss.after, &alive);
        let (lost, victim) = bench.open()[0];
        bench.connect_worker(spare);
        bench.input(Input::Disconnected { node: victim });
        alive.retain(|worker| *worker != victim);
        alive.push(spare);

        while bench.open().iter().any(|(open, _)| *open == lost) {
            pass(&mut bench, 1, &alive);
        }
        if let Some(&(attempt, worker)) = bench.open().first() {
            bench.accept(worker, attempt);
        }
        if loss.returns {
            bench.connect_worker(victim);
            alive.push(victim);
        }
    }
    bench
}

#[test]
fn chs_05_a_shard_that_takes_three_workers_down_is_given_to_no_fourth() {
    let mut bench = after_three_losses(Loss { after: 1, returns: false });

    assert_eq!(bench.open(), [], "the fourth worker gets no offer");
    let Some(EndStatus::Failed { cause }) = &bench.part().ended else {
        panic!("it has not failed")
    };
    let message = cause.to_string();
    assert!(message.starts_with("it made 3 workers fail: "), "{message}");
    assert_eq!(message.matches("vanished within 2s of getting this load").count(), 3);
    assert_eq!(bench.free_cores(), 2, "and is free for others");
}

#[test]
fn broken_links_and_unrelated_deaths_are_no_evidence_against_a_test() {
    for loss in [Loss { after: 1, returns: true }, Loss { after: 4, returns: false }] {
        let bench = after_three_losses(loss);

        assert_eq!(bench.part().ended, None);
        assert_eq!(bench.open()[0].0.number.0, 4);
    }
}

#[test]
fn dsp_11_a_replacement_attempt_gets_the_same_assignment() {
    let mut bench = Bench::new();
    let mut long = plan(vec![workflow("a", After::default())]);
    long.workflows[0].load = Load::ConstantVus { vus: 4, duration: Duration::from_secs(200) };
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&long);
    bench.start();
    let offered = |bench: &mut Bench| {
        bench.wait(Duration::from_millis(10));
        let offers = bench.take().into_iter().filter_map(|(_, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::OfferAttempt(offer)) => Some(*offer),
            _ => None,
        });
        offers.collect::<Vec<_>>().pop().unwrap()
    };
    let first = offered(&mut bench);
    bench.accept(WORKER, first.attempt);
    bench.wait(Duration::from_millis(300));
    bench.renew(WORKER, vec![running(first.attempt)]);

    let incarnation = Incarnation(2);
    bench.input(Input::Disconnected { node: WORKER });
    bench.input(Input::WorkerConnected { worker: WORKER, incarnation });
    bench.renew(WORKER, Vec::new());
    let second = offered(&mut bench);

    assert_eq!(second.attempt.number.0, 2);
    let (attempt, seat) = (second.attempt, second.allocation);
    assert_eq!(second, hyperscale_wire::Assignment { attempt, allocation: seat, ..first });
}

#[test]
fn dsp_13_a_resent_start_includes_its_delay() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    let (attempt, _) = bench.open()[0];
    bench.take();
    bench.accept(WORKER, attempt);
    let mut starts = Vec::new();
    for _ in 0..30 {
        bench.wait(Duration::from_millis(100));
        starts.extend(bench.take().into_iter().filter_map(|(_, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::StartAttempt {
                start_in,
                load_elapsed,
                late,
                ..
            }) => Some((start_in, load_elapsed, late)),
            _ => None,
        }));
    }

    let margin = ManagerConfig::new(MANAGER, DatacenterId::from("eu"), WallTime(0)).start_margin;
    assert_eq!(starts[0], (margin, Duration::ZERO, Duration::ZERO), "in time");
    let (start_in, load_elapsed, late) = starts[1];
    assert_eq!((start_in, load_elapsed), (Duration::ZERO, late), "all of it is still to be sent");
    assert!(late > Duration::from_millis(500), "{late:?}");
}

#[cfg(feature = "slow-tests")]
#[test]
fn reg_06_of_a_thousand_workers_that_came_and_went_none_is_kept() {
    let mut bench = Bench::new();
    bench.connect_worker(WORKER);
    for number in 0..1_000 {
        let worker = NodeId(1_000 + number);
        bench.input(Input::WorkerConnected { worker, incarnation: Incarnation(1) });
        bench.input(Input::Disconnected { node: worker });
    }
    assert_eq!(bench.manager.workers.len(), 1_001);

    bench.wait(bench.manager.config.forget_after + Duration::from_secs(2));

    assert_eq!(bench.manager.workers.len(), 1);
    assert!(bench.manager.workers.contains_key(&WORKER));
}

#[test]
fn a_part_whose_file_cannot_be_transferred_is_refused_with_the_reason() {
    let (mut bench, hash) = (Bench::new(), BlobHash([7; 32]));
    let mut plan = plan(vec![workflow("w", After::default())]);
    let (name, pick, on_end, per) =
        ("users".to_owned(), Pick::Random, OnEnd::Stop, Default::default());
    plan.data.push(DataSource {
        name,
        blob: hash,
        rows: 1,
        columns: None,
        pick,
        on_end,
        per,
        batch: None,
    });
    bench.connect_gate();
    bench.offer(&plan);

    let chunk = BlobTransfer::BlobChunk { hash, offset: 0, total: 513 << 20, bytes: vec![0] };
    bench.message(GATE, Message::BlobTransfer(chunk));

    let why = RefusePart::BadPlan { message: TransferError::TooLarge(513 << 20).to_string() };
    let refusal = ManagerToGate::PartRefused { part: part(), fence: FENCE, why };
    assert!(bench.take().contains(&(GATE, refusal.into())));
}

/// Offers a plan with one need to workers that advertise these capabilities, and returns the
/// positions of the workers that get its load.
fn chosen_workers(need: &str, advertised: &[&str]) -> Vec<u64> {
    let mut bench = Bench::new();
    bench.connect_gate();
    for (position, capability) in (0..).zip(advertised) {
        bench.capabilities = Capabilities::from_iter([*capability]);
        bench.connect_worker(NodeId(WORKER.0 + position));
    }
    let mut plan = plan(vec![workflow("a", After::default())]);
    plan.needs.insert(need);

    bench.offer(&plan);
    bench.start();

    bench.open().iter().map(|(_, worker)| worker.0 - WORKER.0).collect()
}

#[test]
fn load_goes_only_to_the_workers_that_support_it() {
    assert_eq!(chosen_workers("step.sql", &["step.ftp", "step.sql"]), [1]);
    assert_eq!(chosen_workers("step.sql", &["step.sql", "step.ftp"]), [0]);
}

#[test]
fn load_that_no_worker_supports_is_offered_so_that_the_refusal_explains_it() {
    assert_eq!(chosen_workers("step.sql", &["step.ftp"]), [0]);
}

/// A long load with a cleanup workflow, whose only worker has just lost all of its cores.
fn bench_without_cores(limit: Option<Duration>) -> Bench {
    let load = Load::ConstantVus { vus: 2, duration: Duration::from_secs(600) };
    let main = Workflow { load, ..workflow("main", After::default()) };
    let cleanup = workflow("cleanup", After { workflows: vec![WorkflowIndex(0)], any_end: true });

    let mut bench = Bench::new();
    bench.manager.config.no_cores_limit = limit;
    let attempt = bench.run_plan(&plan(vec![main, cleanup]));

    bench.cores = 0;
    bench.renew(WORKER, vec![running(attempt)]);
    bench.attempt_ended(WORKER, attempt, AttemptEnd::CoreLost { message: "hung".to_owned() });
    bench
}

fn renew_without_attempts(bench: &mut Bench, seconds: u32) {
    for _ in 0..seconds {
        bench.renew(WORKER, Vec::new());
        bench.wait(Duration::from_secs(1));
    }
}

#[test]
fn a_local_job_without_a_usable_core_fails_with_the_cause() {
    let mut bench = bench_without_cores(Some(Duration::from_secs(3)));

    renew_without_attempts(&mut bench, 6);

    assert!(bench.part().ended.is_some());
    for workflow in &bench.part().workflows {
        let Some((EndStatus::Failed { cause }, _)) = &workflow.ended else {
            panic!("{:?}", workflow.ended);
        };
        assert!(cause.to_string().contains("load threads failed or hung"), "{cause}");
    }
}

#[test]
fn a_job_in_a_cluster_without_a_usable_core_keeps_waiting() {
    let mut bench = bench_without_cores(None);

    renew_without_attempts(&mut bench, 6);

    assert!(bench.open().is_empty());
    assert!(bench.part().workflows.iter().all(|workflow| workflow.ended.is_none()));
}

#[test]
fn a_local_job_continues_on_cores_that_are_offered_again_in_time() {
    let mut bench = bench_without_cores(Some(Duration::from_secs(3)));
    renew_without_attempts(&mut bench, 2);

    bench.cores = 2;
    renew_without_attempts(&mut bench, 1);
    let (attempt, _) = bench.open()[0];
    bench.accept(WORKER, attempt);
    bench.wait(Duration::from_secs(2));
    bench.attempt_ended(WORKER, attempt, AttemptEnd::Finished);

    let ended = &bench.part().workflows[0].ended;
    assert!(matches!(ended, Some((EndStatus::Completed, _))), "{ended:?}");
}

#[test]
fn a_long_list_of_nodes_is_sent_when_it_changes_and_otherwise_at_intervals() {
    let mut bench = Bench::new();
    let workers = || (100..700).map(NodeId);
    workers().for_each(|worker| bench.connect_worker(worker));
    bench.connect_gate();
    let list_lengths = |bench: &mut Bench, seconds: usize| {
        for _ in 0..seconds {
            workers().for_each(|worker| bench.renew(worker, Vec::new()));
            bench.wait(Duration::from_secs(1));
        }
        let lengths = bench.take().into_iter().filter_map(|(_, message)| match message {
            Message::ManagerToGate(ManagerToGate::DatacenterStatus(status)) => {
                Some(status.nodes.len())
            }
            _ => None,
        });
        lengths.collect::<Vec<_>>()
    };

    let while_steady = list_lengths(&mut bench, 4);
    bench.connect_worker(WORKER);
    let after_a_change = list_lengths(&mut bench, 1);

    assert_eq!(while_steady, [601, 0, 0, 601]);
    assert_eq!(after_a_change, [602, 0]);
}

#[test]
fn a_large_datacenter_reviews_a_backlog_of_inputs_together() {
    let statuses = |bench: &mut Bench| {
        let is_status = |message: &Message| {
            matches!(message, Message::ManagerToGate(ManagerToGate::DatacenterStatus { .. }))
        };
        bench.take().iter().filter(|(_, message)| is_status(message)).count()
    };
    let mut bench = Bench::new();
    bench.connect_gate();
    (1_000..1_200).for_each(|number| bench.connect_worker(NodeId(number)));
    bench.take();

    // The leader is so slow that each input arrives after the pause between reviews has ended.
    for number in 2_000..2_020 {
        bench.now += Duration::from_millis(10);
        bench.connect_worker(NodeId(number));
    }
    let during_backlog = statuses(&mut bench);
    bench.wait(Duration::ZERO);

    assert_eq!((during_backlog, statuses(&mut bench)), (0, 1));
}
