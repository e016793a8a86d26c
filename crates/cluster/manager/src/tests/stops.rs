//! Stops that race with other events, and deadlines.

use hyperscale_metrics::{Aggregate, BuiltIn, Comparison, Threshold};
use hyperscale_wire::{GateToManager, ManagerToGate, ManagerToWorker, Message, WorkerToManager};

use super::*;

/// The state of the workflow when the cancellation is committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Before {
    /// There is no worker, so the workflow waits for cores.
    Queued,
    /// It was offered, and the worker has not responded.
    Offered,
    /// The worker has refused, and the next attempt is pending.
    Refused,
    /// The worker has accepted, and has not reported that it runs.
    Accepted,
    Running,
    /// Its worker is gone: it waits for another.
    Lost,
}

fn bench_after(before: Before) -> Bench {
    let mut bench = Bench::new();
    bench.connect_gate();
    if before != Before::Queued {
        bench.connect_worker(WORKER);
    }
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    bench.wait(Duration::from_millis(10));
    let Some((attempt, _)) = bench.open().first().copied() else { return bench };
    match before {
        Before::Queued | Before::Offered => {}
        Before::Refused => {
            let (why, fence) = (RefuseAttempt::NoCores { free: 0 }, Fence(1));
            bench.message(
                WORKER,
                Message::WorkerToManager(WorkerToManager::AttemptRefused { attempt, fence, why }),
            );
        }
        Before::Accepted | Before::Running | Before::Lost => bench.accept(WORKER, attempt),
    }
    if matches!(before, Before::Running | Before::Lost) {
        bench.wait(Duration::from_millis(300));
        bench.renew(WORKER, vec![running(attempt)]);
    }
    if before == Before::Lost {
        bench.input(Input::Disconnected { node: WORKER });
        bench.wait(Duration::from_secs(13));
        assert_eq!(bench.open(), [], "it was closed as lost");
    }
    bench
}

#[test]
fn can_04_a_cancel_that_crosses_anything_starts_nothing_and_ends_what_runs() {
    use Before::{Accepted, Lost, Offered, Queued, Refused, Running};
    for before in [Queued, Offered, Refused, Accepted, Running, Lost] {
        for mode in [StopMode::Graceful, StopMode::Now] {
            let mut bench = bench_after(before);
            let crossing: Vec<(AttemptId, NodeId)> = bench.open();
            bench.take();

            bench.stop(mode);
            let cancelled_at = bench.now;
            // The acceptance was in flight; another worker joins; the gate repeats the start.
            for &(attempt, worker) in &crossing {
                bench.accept(worker, attempt);
            }
            bench.connect_worker(NodeId(11));
            bench.start();
            let mut reported = Vec::new();
            let mut ended = BTreeSet::new();
            for _ in 0..5 {
                bench.wait(Duration::from_secs(1));
                let alive = crossing.iter().filter(|(attempt, _)| !ended.contains(attempt));
                let alive: Vec<(AttemptId, NodeId)> = alive.copied().collect();
                for (attempt, worker) in alive {
                    bench.renew(worker, vec![running(attempt)]);
                }
                for (to, message) in bench.take() {
                    if let Message::ManagerToWorker(ManagerToWorker::StopAttempt {
                        attempt, ..
                    }) = &message
                        && ended.insert(*attempt)
                    {
                        bench.attempt_ended(to, *attempt, AttemptEnd::Stopped);
                    }
                    reported.push(message);
                }
            }

            let starts = |message: &&Message| {
                matches!(
                    message,
                    Message::ManagerToWorker(ManagerToWorker::OfferAttempt(_))
                        | Message::ManagerToWorker(ManagerToWorker::StartAttempt { .. })
                )
            };
            let story = format!("{before:?}, {mode:?}");
            assert_eq!(reported.iter().filter(starts).count(), 0, "{story}: something was started");
            assert_eq!(bench.open(), [], "{story}: something runs 5 s after {cancelled_at}");
            let by = "someone".to_owned();
            assert_eq!(bench.part().ended, Some(EndStatus::Cancelled { by }), "{story}");
        }
    }
}

/// A stopping part whose cleanup workflow is still running.
fn cleaning_up() -> (Bench, AttemptId) {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    let clean_up = After { workflows: vec![WorkflowIndex(0)], any_end: true };
    bench.offer(&plan(vec![workflow("a", After::default()), workflow("clean_up", clean_up)]));
    bench.start();
    bench.wait(Duration::from_millis(10));
    let (first, _) = bench.open()[0];
    bench.accept(WORKER, first);
    bench.wait(Duration::from_millis(300));
    bench.stop(StopMode::Graceful);
    bench.attempt_ended(WORKER, first, AttemptEnd::Stopped);
    bench.wait(Duration::from_millis(300));
    let (attempt, _) = bench.open()[0];
    bench.accept(WORKER, attempt);
    bench.wait(Duration::from_millis(300));
    (bench, attempt)
}

#[test]
fn can_01_an_attempt_that_outlasts_the_stop_deadline_is_killed() {
    let (mut bench, attempt) = cleaning_up();
    for _ in 0..28 {
        bench.wait(Duration::from_secs(1));
        bench.renew(WORKER, vec![running(attempt)]);
        assert_eq!(bench.granted().0, [], "what cleans up may do so");
    }

    bench.wait(Duration::from_secs(2));
    bench.renew(WORKER, vec![running(attempt)]);

    assert_eq!(bench.granted().0, [(attempt, StopMode::Kill)]);
}

#[test]
fn can_01_cancelling_a_workflow_does_not_extend_the_stop_deadline_of_its_part() {
    let (mut bench, attempt) = cleaning_up();
    for second in 0..31 {
        if second == 20 {
            let (workflow, by) = (attempt.shard.workflow, "someone".to_owned());
            let stop = GateToManager::StopWorkflow { part: part(), fence: FENCE, workflow, by };
            bench.message(GATE, Message::GateToManager(stop));
        }
        bench.wait(Duration::from_secs(1));
        bench.take();
        bench.renew(WORKER, vec![running(attempt)]);
    }

    assert_eq!(bench.granted().0, [(attempt, StopMode::Kill)]);
}

#[test]
fn can_01_a_worker_that_ignores_a_stop_gets_no_lease() {
    let (mut bench, attempt) = cleaning_up();
    let mut last_lease = Time::ZERO;
    let stopped_at = bench.now;
    while bench.part().ended.is_none() {
        bench.wait(Duration::from_secs(1));
        bench.renew(WORKER, vec![running(attempt)]);
        let is_lease = |(_, message): &(NodeId, Message)| {
            matches!(message, Message::ManagerToWorker(ManagerToWorker::LeaseGranted { .. }))
        };
        if bench.take().iter().any(is_lease) {
            last_lease = bench.now;
        }
        assert!(bench.now < stopped_at + Duration::from_secs(60), "the part does not end");
    }

    let went_on = last_lease.since(stopped_at);
    assert!(went_on < Duration::from_secs(36), "it had leases for {went_on:?}");
    assert_eq!(bench.part().ended, Some(EndStatus::Cancelled { by: "someone".to_owned() }));
}

#[test]
fn can_04_a_cancelled_part_cannot_be_offered_again() {
    let mut bench = bench_after(Before::Queued);
    bench.stop(StopMode::Graceful);
    let cancelled = bench.part().ended.clone();
    bench.take();

    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    bench.wait(Duration::from_secs(2));
    assert_eq!(bench.part().ended, cancelled, "its end is not recorded, and it stays ended");
    bench.message(GATE, Message::GateToManager(GateToManager::PartEndedAck { part: part() }));
    bench.offer(&plan(vec![workflow("a", After::default())]));
    bench.start();
    bench.wait(Duration::from_secs(2));

    assert!(bench.manager.state().parts.is_empty(), "a late copy of the offer brought it back");
    let offers = bench
        .take()
        .into_iter()
        .filter(|(_, m)| matches!(m, Message::ManagerToWorker(ManagerToWorker::OfferAttempt(_))));
    assert_eq!(offers.count(), 0);
}

/// A part of two workflows with a limit of 10 s: the first has completed, the second runs.
fn bench_before_its_limit() -> (Bench, AttemptId) {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    let mut plan = plan(vec![workflow("a", After::default()), workflow("b", After::default())]);
    plan.run.deadline = Duration::from_secs(10);
    plan.workflows.iter_mut().for_each(|workflow| workflow.cores = Some(1));
    bench.offer(&plan);
    bench.start();
    bench.wait(Duration::from_millis(10));
    let attempts: Vec<AttemptId> = bench.open().into_iter().map(|(attempt, _)| attempt).collect();
    attempts.iter().for_each(|&attempt| bench.accept(WORKER, attempt));
    bench.wait(Duration::from_millis(300));
    bench.renew(WORKER, attempts.iter().map(|&attempt| running(attempt)).collect());
    bench.attempt_ended(WORKER, attempts[0], AttemptEnd::Finished);
    (bench, attempts[1])
}

/// Runs the second workflow until the manager stops it, and returns that time.
fn stopped_at(bench: &mut Bench, attempt: AttemptId) -> Time {
    for _ in 0..400 {
        bench.wait(Duration::from_millis(100));
        if bench.now.as_nanos().is_multiple_of(1_000_000_000) {
            bench.renew(WORKER, vec![running(attempt)]);
        }
        let is_stop = |(to, message): &(NodeId, Message)| {
            *to == WORKER
                && matches!(message, Message::ManagerToWorker(ManagerToWorker::StopAttempt { attempt: of, .. }) if *of == attempt)
        };
        if bench.take().iter().any(is_stop) {
            return bench.now;
        }
    }
    panic!("{attempt} was never stopped");
}

#[test]
fn a_part_gets_the_time_that_another_datacenter_was_granted() {
    let (mut bench, attempt) = bench_before_its_limit();
    let started = Time::from_millis(bench.part().started.unwrap().0 - 1_000);
    let (start, start_in, extended_by) = (Vec::new(), Duration::ZERO, Duration::from_secs(5));
    let align =
        GateToManager::AlignPart { part: part(), fence: FENCE, start, start_in, extended_by };
    bench.message(GATE, Message::GateToManager(align));
    bench.wait(Duration::from_secs(8));
    bench.renew(WORKER, vec![running(attempt)]);

    assert_eq!(stopped_at(&mut bench, attempt).since(started).as_secs(), 15);
}

#[test]
fn tmo_01_tmo_04_a_part_over_its_limit_is_stopped_by_its_leader_and_keeps_what_has_finished() {
    let (mut bench, attempt) = bench_before_its_limit();
    let started = bench.part().started.unwrap();
    let limit = Time::from_millis(started.0 - 1_000) + Duration::from_secs(10);
    // No gate is needed for it.
    bench.input(Input::Disconnected { node: GATE });

    let stopped = stopped_at(&mut bench, attempt);
    bench.attempt_ended(WORKER, attempt, AttemptEnd::Stopped);

    assert!(stopped >= limit && stopped < limit + Duration::from_secs(1), "{stopped}, {limit}");
    assert_eq!(bench.part().ended, Some(EndStatus::TimedOut));
    let ends: Vec<_> =
        bench.part().workflows.iter().map(|w| w.ended.clone().map(|(end, _)| end)).collect();
    assert_eq!(ends, [Some(EndStatus::Completed), Some(EndStatus::TimedOut)]);
    // The end is reported once a gate is reachable again, however long that takes.
    bench.wait(Duration::from_secs(600));
    bench.take();
    bench.connect_gate();
    bench.wait(Duration::from_secs(30));
    let reported = bench.take().into_iter().any(|(to, message)| {
        matches!(message, Message::ManagerToGate(ManagerToGate::PartEnded(end)) if to == GATE && end.status == EndStatus::TimedOut)
    });
    assert!(reported, "the gate gets a report");
    bench.message(GATE, Message::GateToManager(GateToManager::PartEndedAck { part: part() }));
    bench.take();
    bench.wait(Duration::from_secs(60));
    assert_eq!(bench.manager.state().parts.len(), 0, "nothing watches over an ended part");
}

#[test]
fn tmo_03_a_new_leader_counts_from_the_original_start() {
    let (mut bench, attempt) = bench_before_its_limit();
    let started = bench.part().started.unwrap();
    let limit = Time::from_millis(started.0 - 1_000) + Duration::from_secs(10);
    for _ in 0..6 {
        bench.wait(Duration::from_secs(1));
        bench.renew(WORKER, vec![running(attempt)]);
    }

    bench.hand_over(NodeId(3));
    bench.connect_worker(WORKER);
    let stopped = stopped_at(&mut bench, attempt);

    // It is checked at least once a second.
    assert!(stopped >= limit && stopped <= limit + Duration::from_secs(1), "{stopped}, {limit}");
}

#[test]
fn tmo_03_a_decision_counts_once_and_one_of_a_deposed_gate_not_at_all() {
    let mut bench = Bench::new();
    bench.run();
    let newer = Fence(FENCE.0 + 1);
    let next_gate = NodeId(5);
    bench.input(Input::GateConnected { gate: next_gate });
    let hash = bench.part().plan;
    let offer = PartOffer {
        part: part(),
        owner: GATE,
        fence: newer,
        plan: hash,
        slice: Slice::whole(),
        rows: Slice::whole(),
        is_shared: false,
        window: Duration::from_secs(1),
        secrets: Secrets::default(),
        tenant: Default::default(),
        is_known: false,
        resumes: None,
        terms: Default::default(),
    };
    bench.message(next_gate, Message::GateToManager(GateToManager::OfferPart(Box::new(offer))));
    let decision = |fence, mode| {
        Message::GateToManager(GateToManager::StopPart {
            part: part(),
            fence,
            reason: StopReason::TimedOut,
            mode,
        })
    };
    let before = bench.part().clone();
    bench.take();

    bench.message(GATE, decision(FENCE, StopMode::Now));

    assert_eq!(*bench.part(), before, "the decision of a deposed gate changed the part");
    let refusal = Message::StaleFence { subject: FenceSubject::Job(part().job), held: newer };
    assert!(bench.take().contains(&(GATE, refusal)), "the response has the current fence");
    let entries = bench.log.len();
    bench.message(next_gate, decision(newer, StopMode::Graceful));
    let once = bench.part().clone();
    bench.message(next_gate, decision(newer, StopMode::Graceful));
    assert_eq!(once.stop, Some((StopReason::TimedOut, StopMode::Graceful)));
    assert_eq!(*bench.part(), once, "a repeated decision changed the part");
    let stops = bench.log[entries..].iter().filter(|entry| {
        let entry: Entry = decode_value(entry).unwrap();
        matches!(entry, Entry::StopAsked { .. })
    });
    assert!(stops.count() <= 2, "one entry for each command");
}

#[test]
fn tmo_05_reply_timer_and_cancel_in_any_order_have_one_outcome() {
    #[derive(Debug, Clone, Copy)]
    enum Trigger {
        Reply,
        Timer,
        Cancel,
        /// All timers of two seconds are late, and fire together.
        Pause,
    }
    use Trigger::{Cancel, Pause, Reply, Timer};
    let all = [Reply, Timer, Cancel, Pause];
    let orders = all.into_iter().flat_map(|a| {
        all.into_iter().flat_map(move |b| {
            all.into_iter().flat_map(move |c| all.into_iter().map(move |d| [a, b, c, d]))
        })
    });
    for order in orders {
        let mut bench = bench_after(Before::Offered);
        let (attempt, _) = bench.open()[0];
        bench.take();
        let mut was_cancelled = false;
        for trigger in order {
            match trigger {
                Reply => bench.accept(WORKER, attempt),
                Timer => {
                    bench.now += Duration::from_secs(1);
                    bench.input(Input::Tick);
                }
                Cancel => {
                    bench.stop(StopMode::Graceful);
                    was_cancelled = true;
                }
                Pause => {
                    bench.now += Duration::from_secs(2);
                    bench.input(Input::Tick);
                }
            }
            let sent = bench.take();
            let count = |is: fn(&Message) -> bool| sent.iter().filter(|(_, m)| is(m)).count();
            let offers = count(|message| {
                matches!(message, Message::ManagerToWorker(ManagerToWorker::OfferAttempt(_)))
            });
            let starts = count(|message| {
                matches!(message, Message::ManagerToWorker(ManagerToWorker::StartAttempt { .. }))
            });
            let stops = count(|message| {
                matches!(message, Message::ManagerToWorker(ManagerToWorker::StopAttempt { .. }))
            });
            assert!(offers + starts + stops <= 1, "{order:?}: {sent:?}");
            assert!(!was_cancelled || offers + starts == 0, "{order:?}: started after its cancel");
        }
        assert_eq!(bench.open(), [(attempt, WORKER)], "{order:?}: one attempt, whatever was first");
        if was_cancelled {
            bench.attempt_ended(WORKER, attempt, AttemptEnd::Stopped);
            bench.attempt_ended(WORKER, attempt, AttemptEnd::Finished);
            let by = "someone".to_owned();
            assert_eq!(bench.part().ended, Some(EndStatus::Cancelled { by }), "{order:?}");
        }
    }
}

#[test]
fn dsp_07_only_a_part_of_which_nothing_has_begun_is_given_back() {
    for before in [Before::Queued, Before::Offered, Before::Running, Before::Lost] {
        let mut bench = bench_after(before);
        bench.take();

        let (reason, mode) = (StopReason::Returned, StopMode::Now);
        bench.message(
            GATE,
            Message::GateToManager(GateToManager::StopPart {
                part: part(),
                fence: FENCE,
                reason,
                mode,
            }),
        );
        bench.connect_worker(NodeId(11));
        bench.wait(Duration::from_secs(2));

        let told_end = bench.take().into_iter().find_map(|(_, message)| match message {
            Message::ManagerToGate(ManagerToGate::PartEnded(result)) => Some(result.status),
            _ => None,
        });
        let expected = (before == Before::Queued).then(|| StopReason::Returned.end_status());
        assert_eq!(told_end, expected, "{before:?}");
        let is_open = bench.part().stop.is_none();
        assert_eq!(is_open, before != Before::Queued, "{before:?}: it goes on as if not asked");
        assert_eq!(bench.open().is_empty(), before == Before::Queued, "{before:?}");
    }
}

#[test]
fn dsp_07_a_returned_part_ignores_a_pending_placement() {
    let mut bench = bench_after(Before::Queued);
    let placed = Entry::WorkflowPlaced {
        part: part(),
        workflow: WorkflowIndex(0),
        shards: Vec::new(),
        context: Default::default(),
    };
    let (reason, mode) = (StopReason::Returned, StopMode::Now);
    let mut state = bench.manager.state().clone();

    assert_eq!(
        state.apply(&Entry::StopAsked { part: part(), reason, mode, ends_by: Duration::ZERO }),
        Applied::Changed
    );
    assert_eq!(state.apply(&placed), Applied::Ignored);

    bench.stop(StopMode::Graceful);
    let (reason, mode) = (StopReason::Returned, StopMode::Now);
    let mut stopped = bench.manager.state().clone();
    stopped.parts.get_mut(&part()).unwrap().ended = None;
    let asked = Entry::StopAsked { part: part(), reason, mode, ends_by: Duration::ZERO };
    assert_eq!(stopped.apply(&asked), Applied::Ignored, "a stop comes before it");
}

#[test]
fn dsp_07_a_queued_part_reports_its_estimated_wait() {
    let mut bench = Bench::giving_all_cores();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    let mut long = plan(vec![workflow("a", After::default())]);
    long.workflows[0].load = Load::ConstantVus { vus: 4, duration: Duration::from_secs(100) };
    bench.offer(&long);
    bench.start();
    bench.wait(Duration::from_millis(10));
    let (attempt, _) = bench.open()[0];
    bench.accept(WORKER, attempt);
    bench.wait(Duration::from_secs(10));
    bench.renew(WORKER, vec![running(attempt)]);

    let next = PartId { job: JobId::from_parts(2, 2), part: PartIndex(0) };
    bench.offer_part(next, &long);
    let start = Message::GateToManager(GateToManager::StartPart {
        part: next,
        fence: FENCE,
        start_in: Duration::ZERO,
    });
    bench.message(GATE, start);
    bench.renew(WORKER, vec![running(attempt)]);
    bench.take();
    bench.wait(Duration::from_secs(1));

    let waits: BTreeMap<PartId, Option<Duration>> = (bench.take().into_iter())
        .filter_map(|(_, message)| match message {
            Message::ManagerToGate(ManagerToGate::PartReport(report)) => {
                Some((report.part, report.wait))
            }
            _ => None,
        })
        .collect();
    assert_eq!(waits[&part()], None, "it has cores");
    let wait = waits[&next].unwrap();
    assert!((85..=91).contains(&wait.as_secs()), "10 s of 100 are over: {wait:?}");
}

#[test]
fn a_workflow_that_fails_before_its_start_is_not_recorded_as_started() {
    let mut bench = Bench::new();
    bench.manager.config.part_refusals_max = 1;
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan(vec![workflow("a", After::default()), workflow("b", After::default())]));
    bench.start();
    let refusal = |attempt: AttemptId| {
        let why = RefuseAttempt::NoCores { free: 0 };
        Message::WorkerToManager(WorkerToManager::AttemptRefused { attempt, fence: Fence(1), why })
    };
    bench.message(WORKER, refusal(bench.open()[0].0));
    let [(retry, _), (other, _)] = bench.open()[..] else { panic!("{:?}", bench.open()) };
    bench.accept(WORKER, retry);

    // The second refusal exceeds the part's limit, which fails both workflows.
    bench.message(WORKER, refusal(other));
    bench.attempt_ended(WORKER, retry, AttemptEnd::Stopped);

    let workflow = &bench.part().workflows[0];
    assert!(matches!(workflow.ended, Some((EndStatus::Failed { .. }, _))), "{workflow:?}");
    assert_eq!(workflow.started, None);
}

/// A part whose long load is running. It has a cleanup workflow and a threshold.
fn running_with_threshold(abort: bool) -> (Bench, AttemptId) {
    let load = Load::ConstantVus { vus: 4, duration: Duration::from_secs(600) };
    let clean_up = After { workflows: vec![WorkflowIndex(0)], any_end: true };
    let mut plan = plan(vec![
        Workflow { load, ..workflow("a", After::default()) },
        workflow("clean_up", clean_up),
    ]);
    let threshold =
        Threshold::of(BuiltIn::Failed, Aggregate::Share, Comparison::Less, 0.1, "failed < 10%");
    plan.thresholds = vec![Threshold { abort, ..threshold }];

    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.offer(&plan);
    bench.start();
    bench.wait(Duration::from_millis(10));
    let (attempt, _) = bench.open()[0];
    bench.accept(WORKER, attempt);
    (bench, attempt)
}

/// The worker sends the metrics of these seconds, and no gate acknowledges them.
fn send_load(bench: &mut Bench, attempt: AttemptId, seconds: std::ops::RangeInclusive<u64>) {
    for second in seconds {
        bench.renew(WORKER, vec![running(attempt)]);
        bench.delta(attempt, second);
        bench.wait(Duration::from_secs(1));
    }
}

#[test]
fn load_stops_and_cleans_up_if_no_gate_evaluates_its_abort_thresholds() {
    let (mut bench, attempt) = running_with_threshold(true);
    send_load(&mut bench, attempt, 1..=58);
    assert_eq!(bench.part().stop, None);

    send_load(&mut bench, attempt, 59..=62);
    bench.attempt_ended(WORKER, attempt, AttemptEnd::Stopped);
    bench.wait(Duration::from_millis(300));

    let Some((EndStatus::Failed { cause }, _)) = &bench.part().workflows[0].ended else {
        panic!("{:?}", bench.part());
    };
    assert!(cause.to_string().contains("no gate could evaluate the `abort` thresholds"));
    assert_eq!(bench.open()[0].0.shard.workflow, WorkflowIndex(1));
}

#[test]
fn a_new_leader_that_never_hears_the_owner_stops_load_with_abort_thresholds() {
    let (mut bench, attempt) = running_with_threshold(true);
    bench.regain_leadership();

    send_load(&mut bench, attempt, 1..=62);

    assert!(matches!(bench.part().stop, Some((StopReason::Test { .. }, StopMode::Graceful))));
}

#[test]
fn an_acknowledgment_renews_the_time_for_load_with_abort_thresholds() {
    let (mut bench, attempt) = running_with_threshold(true);
    send_load(&mut bench, attempt, 1..=50);

    bench.acknowledge(attempt, 49);
    send_load(&mut bench, attempt, 51..=100);

    assert_eq!(bench.part().stop, None);
}

#[test]
fn a_frozen_leader_does_not_blame_the_gates() {
    let (mut bench, attempt) = running_with_threshold(true);
    send_load(&mut bench, attempt, 1..=2);

    bench.now += Duration::from_secs(100);
    send_load(&mut bench, attempt, 3..=4);

    assert_eq!(bench.part().stop, None);
}

#[test]
fn load_without_abort_thresholds_continues_without_gates() {
    let (mut bench, attempt) = running_with_threshold(false);

    send_load(&mut bench, attempt, 1..=100);

    assert_eq!(bench.part().stop, None);
    assert_eq!(bench.open(), [(attempt, WORKER)]);
}

/// A part with a deadline of 10 s, whose setup waits for a worker.
fn queued_with_teardown(is_shared: bool) -> Bench {
    let load = Load::Once { max_duration: Duration::from_secs(1) };
    let after = After { workflows: vec![WorkflowIndex(0)], any_end: true };
    let mut plan = plan(vec![
        Workflow { load: load.clone(), ..workflow("setup", After::default()) },
        Workflow { load, ..workflow("teardown", after) },
    ]);
    plan.run.deadline = Duration::from_secs(10);

    let mut bench = Bench { is_shared, ..Bench::new() };
    bench.connect_gate();
    bench.offer(&plan);
    bench.start();
    bench.wait(Duration::from_secs(1));
    bench
}

#[test]
fn a_part_that_times_out_in_the_queue_ends_without_its_teardown() {
    for is_shared in [false, true] {
        let mut bench = queued_with_teardown(is_shared);

        bench.wait(Duration::from_secs(12));

        assert_eq!(bench.part().ended, Some(EndStatus::TimedOut));
    }
}

#[test]
fn a_part_that_is_cancelled_in_the_queue_ends_without_its_teardown() {
    let mut bench = queued_with_teardown(false);

    bench.stop(StopMode::Graceful);
    bench.connect_worker(WORKER);
    bench.wait(Duration::from_secs(1));

    assert!(!bench.part().has_placed_workflows());
    assert!(matches!(bench.part().ended, Some(EndStatus::Cancelled { .. })));
}
