//! Memory that runs short, and cores that are lost.

use super::*;

const MIB: u64 = 1 << 20;

fn offer(assignment: Assignment) -> Message {
    Message::ManagerToWorker(ManagerToWorker::OfferAttempt(Box::new(assignment)))
}

fn refusals(outputs: &[Output]) -> Vec<&RefuseAttempt> {
    outputs
        .iter()
        .filter_map(|output| match output {
            Output::Send {
                message: Message::WorkerToManager(WorkerToManager::AttemptRefused { why, .. }),
                ..
            } => Some(why),
            _ => None,
        })
        .collect()
}

/// The cores of the last report to the leader.
fn offered(outputs: &[Output]) -> Option<u32> {
    outputs.iter().rev().find_map(|output| match output {
        Output::Send {
            message: Message::WorkerToManager(WorkerToManager::RenewLease { report, .. }),
            ..
        } => Some(report.cores),
        _ => None,
    })
}

impl Bench {
    fn memory(&mut self, used_mib: u64) -> Vec<Output> {
        self.input(Input::Memory { used: used_mib * MIB, limit: 512 * MIB })
    }

    /// Offers an attempt of this plan, and sends the plan.
    fn offer(&mut self, number: u32, cores: u32, plan: &Plan) -> Vec<Output> {
        let (bytes, mut assignment) = (plan.to_bytes(), assignment(number, cores));
        assignment.plan = hyperscale_model::BlobHash::of(&bytes);
        let (hash, total) = (assignment.plan, bytes.len() as u64);
        let mut outputs = self.receive(offer(assignment));
        outputs.extend(self.receive(Message::BlobTransfer(BlobTransfer::BlobChunk {
            hash,
            offset: 0,
            total,
            bytes,
        })));
        outputs
    }
}

#[test]
fn more_vus_than_memory_can_hold_are_refused_with_the_number_that_fits() {
    let mut bench = Bench::new();
    bench.memory(30);
    let mut plan = plan();
    plan.workflows[0].load =
        Load::ConstantVus { vus: 10_000_000, duration: Duration::from_secs(300) };

    let outputs = bench.offer(1, 1, &plan);

    let [RefuseAttempt::TooLarge { message }] = refusals(&outputs)[..] else {
        panic!("{outputs:?}")
    };
    assert!(
        message.contains("512 MiB") && message.contains("needs room for 10000000"),
        "{message}"
    );
    assert!(!outputs.iter().any(|o| matches!(o, Output::Engine(EngineCommand::Prepare(_)))));
    assert_eq!(bench.worker.free_cores(), 2);
}

#[test]
fn a_worker_takes_nothing_new_while_memory_is_short_and_says_so() {
    let mut bench = Bench::new();
    bench.run(1);

    let short = bench.memory(440);
    let refused = bench.receive(offer(assignment(2, 1)));
    let enough = bench.memory(300);

    assert!(matches!(refusals(&refused)[..], [RefuseAttempt::NoMemory { .. }]), "{refused:?}");
    assert_eq!((offered(&short), offered(&enough)), (Some(1), Some(2)));
    assert_eq!(bench.worker.running().count(), 1, "what runs goes on");
}

#[test]
fn at_95_percent_the_largest_attempt_ends_with_the_cause_memory() {
    let mut bench = Bench::new();
    let small = bench.run(1);
    let mut large_plan = plan();
    large_plan.workflows[0].load =
        Load::ConstantVus { vus: 50_000, duration: Duration::from_secs(60) };
    bench.offer(2, 1, &large_plan);
    let large = attempt(2);
    bench.input(Input::Engine(EngineEvent::Prepared { attempt: large }));
    let (fence, now) = (FENCE, Duration::ZERO);
    let (start_in, job_elapsed, load_elapsed, late) = (now, now, now, now);
    let attempt = large;
    bench.receive(Message::ManagerToWorker(ManagerToWorker::StartAttempt {
        attempt,
        fence,
        start_in,
        job_elapsed,
        load_elapsed,
        late,
    }));

    let full = bench.memory(490);
    let still_full = bench.memory(500);
    let (end, published) = (AttemptEnd::Stopped, BTreeMap::new());
    let ended = EngineEvent::Ended { attempt: large, end, published, draws_made: Some(0) };
    let reported = bench.input(Input::Engine(ended));
    let not_freed_yet = bench.memory(500);

    assert_eq!(stops(&full), [(large, StopMode::Kill)]);
    assert_eq!(stops(&still_full), [], "one at a time: its end frees memory");
    assert_eq!(stops(&not_freed_yet), [], "and takes a moment to");
    let end = AttemptEnd::OutOfMemory;
    assert!(
        reported.contains(&Output::Event(Event::AttemptEnded { attempt: large, end })),
        "{reported:?}"
    );
    assert_eq!(bench.worker.running().collect::<Vec<_>>(), [small]);
}

#[test]
fn tmo_02_a_lost_core_is_offered_no_more() {
    let mut bench = Bench::new();
    let attempt = bench.run(1);

    let outputs = bench.input(Input::Engine(EngineEvent::CoreLost { core: 0 }));
    let end = AttemptEnd::CoreLost { message: "it hangs".to_owned() };
    let (published, draws_made) = (BTreeMap::new(), None);
    bench.input(Input::Engine(EngineEvent::Ended { attempt, end, published, draws_made }));
    let two = bench.receive(offer(assignment(2, 2)));
    let one = bench.offer(3, 1, &plan());

    assert_eq!(offered(&outputs), Some(1));
    assert!(matches!(refusals(&two)[..], [RefuseAttempt::NoCores { free: 1 }]), "{two:?}");
    let cores = one.iter().find_map(|output| match output {
        Output::Engine(EngineCommand::Prepare(preparation)) => Some(preparation.cores.clone()),
        _ => None,
    });
    assert_eq!(cores, Some(vec![1]));
}

#[test]
fn a_worker_needs_a_restart_while_it_is_idle_and_a_core_is_not_back() {
    let mut bench = Bench::new();
    let attempt = bench.run(1);

    bench.input(Input::Engine(EngineEvent::CoreLost { core: 1 }));
    let while_running = bench.worker.needs_restart();
    let (end, published) = (AttemptEnd::Finished, BTreeMap::new());
    bench.input(Input::Engine(EngineEvent::Ended { attempt, end, published, draws_made: None }));
    let while_idle = bench.worker.needs_restart();
    let restored = bench.input(Input::Engine(EngineEvent::CoreRestored { core: 1 }));

    assert_eq!([while_running, while_idle, bench.worker.needs_restart()], [false, true, false]);
    assert_eq!(offered(&restored), Some(2));
}

#[test]
fn a_plan_is_refused_only_by_a_worker_that_lacks_its_capability() {
    let mut plan = plan();
    plan.needs.insert("step.kafka");
    let mut capable = Bench::new();
    capable.input(Input::Capabilities(plan.needs.clone()));

    let refused = format!("{:?}", Bench::new().offer(1, 1, &plan));
    let accepted = format!("{:?}", capable.offer(1, 1, &plan));

    assert!(refused.contains("lacks the feature `kafka`"), "{refused}");
    assert!(!refused.contains("Prepare"), "{refused}");
    assert!(accepted.contains("Prepare"), "{accepted}");
}

#[test]
fn directed_vus_that_would_fill_the_memory_never_reach_the_engine() {
    for (vus, fits) in [(1_000, true), (5_000_000, false)] {
        let mut bench = Bench::new();
        bench.run(2);
        bench.memory(100);
        let amount = Some(hyperscale_plan::ScaleLevel::Directed(vus));
        let steering = hyperscale_plan::LoadSteering { amount, ..steering(1) };

        let message = ManagerToWorker::SteerAttempt { attempt: attempt(1), fence: FENCE, steering };
        let outputs = bench.receive(Message::ManagerToWorker(message));

        let is_steer =
            |output: &Output| matches!(output, Output::Engine(EngineCommand::Steer { .. }));
        let is_kill = |output: &Output| matches!(output, Output::Event(Event::MemoryShort { .. }));
        assert_eq!(outputs.iter().any(is_steer), fits);
        assert_eq!(outputs.iter().any(is_kill), !fits);
    }
}

#[test]
fn a_worker_that_lacks_a_feature_names_it() {
    for (capability, feature) in
        [("auth.ntlm", "ntlm"), ("tls.max=1.1", "openssl"), ("http.version=3", "http3")]
    {
        let mut plan = plan();
        plan.needs.insert(capability);

        let refused = format!("{:?}", Bench::new().offer(1, 1, &plan));

        assert!(refused.contains(&format!("lacks the feature `{feature}`")), "{refused}");
        assert!(refused.contains("packaging/build linux"), "{refused}");
        assert!(!refused.contains("Prepare"), "{refused}");
    }
}
