//! Changes of leadership, and reports that must survive them.

use bytes::Bytes;
use hyperscale_wire::{GateToManager, ManagerToGate, ManagerToWorker, Message};

use super::*;

fn is_of_a_leader(message: &Message) -> bool {
    matches!(
        message,
        Message::ManagerToWorker(ManagerToWorker::OfferAttempt(_))
            | Message::ManagerToWorker(ManagerToWorker::StartAttempt { .. })
            | Message::ManagerToWorker(ManagerToWorker::StopAttempt { .. })
            | Message::ManagerToWorker(ManagerToWorker::SteerAttempt { .. })
            | Message::ManagerToWorker(ManagerToWorker::LeaseGranted { .. })
            | Message::ManagerToWorker(ManagerToWorker::Lead { .. })
            | Message::ManagerToGate(ManagerToGate::PartReport(_))
            | Message::ManagerToGate(ManagerToGate::PartEnded(_))
            | Message::ManagerToGate(ManagerToGate::PartAccepted { .. })
            | Message::ManagerToGate(ManagerToGate::Batch { .. })
            | Message::DeltaAck { .. }
            | Message::ManagerToGate(ManagerToGate::DatacenterStatus(_))
    )
}

#[test]
fn ldr_09_a_deposed_leader_sends_no_commands_and_proposes_nothing() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    bench.delta(attempt, 1);
    bench.input(Input::Leadership { leads: false, leader: Some(NodeId(3)) });
    bench.take();
    let decided = bench.log.len();

    for _ in 0..30 {
        bench.wait(Duration::from_secs(1));
        bench.renew(WORKER, vec![running(attempt)]);
        bench.delta(attempt, 2);
        bench.stop(StopMode::Graceful);
        bench.offer(&plan(vec![workflow("a", After::default())]));
        bench.attempt_ended(WORKER, attempt, AttemptEnd::Finished);
    }

    let sent = bench.take();
    let of_a_leader: Vec<_> = sent.iter().filter(|(_, message)| is_of_a_leader(message)).collect();
    assert!(of_a_leader.is_empty(), "{of_a_leader:?}");
    assert_eq!(bench.log.len(), decided, "nothing was proposed");
    let is_refusal = |(_, message): &&(NodeId, Message)| {
        matches!(
            message,
            Message::ManagerToWorker(ManagerToWorker::NotLeader { leader: Some(NodeId(3)) })
        )
    };
    assert_eq!(sent.iter().filter(is_refusal).count(), 30, "workers are redirected");
}

#[test]
fn ldr_09_fifty_gains_and_losses_leave_no_more_work_than_the_first() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    let stretch = |bench: &mut Bench| {
        bench.take();
        let decided = bench.log.len();
        let mut ticks = 0;
        for _ in 0..8 {
            ticks += bench.wait(Duration::from_secs(1));
            bench.renew(WORKER, vec![running(attempt)]);
        }
        (ticks, bench.take().len(), bench.log.len() - decided)
    };
    bench.regain_leadership();
    bench.renew(WORKER, vec![running(attempt)]);
    bench.wait(Duration::from_secs(1));
    let once = stretch(&mut bench);
    bench.events.clear();

    for _ in 0..50 {
        bench.regain_leadership();
        bench.renew(WORKER, vec![running(attempt)]);
    }

    let is_gain = |event: &&Event| matches!(event, Event::LeadershipGained { .. });
    let is_loss = |event: &&Event| matches!(event, Event::LeadershipLost);
    let reported =
        (bench.events.iter().filter(is_gain).count(), bench.events.iter().filter(is_loss).count());
    assert_eq!(reported, (50, 50), "each change is reported once");
    assert_eq!(bench.open(), [(attempt, WORKER)], "what runs was left alone");
    bench.wait(Duration::from_secs(1));
    let again = stretch(&mut bench);
    assert!(again.0 <= once.0 && again.1 <= once.1 && again.2 <= once.2, "{again:?}, {once:?}");
}

/// Gates do not respond about a job that has ended. Without `OrphanPart`, the next leader would
/// wait forever to learn which deltas were counted, and the cores would never be freed.
#[test]
fn a_part_of_a_job_that_is_over_ends_under_a_later_leader_too() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    bench.delta(attempt, 1);
    bench.acknowledge(attempt, 1);
    bench.regain_leadership();
    bench.renew(WORKER, vec![running(attempt)]);
    bench.attempt_ended(WORKER, attempt, AttemptEnd::Stopped);
    bench.wait(Duration::from_secs(5));
    assert_eq!(bench.open(), [(attempt, WORKER)], "the counted deltas are unknown");

    bench.message(GATE, GateToManager::OrphanPart { part: part() }.into());
    bench.wait(Duration::from_secs(1));

    assert_eq!(bench.open(), []);
    assert!(bench.part().ended.is_some());
}

#[test]
fn ldr_10_a_follower_refuses_an_offer_and_names_the_leader() {
    let mut bench = Bench::new();
    let refusals = |bench: &mut Bench| {
        let sent = bench.take().into_iter().filter_map(|(to, message)| match message {
            Message::ManagerToGate(ManagerToGate::PartRefused { why, .. }) => Some((to, why)),
            _ => None,
        });
        sent.collect::<Vec<_>>()
    };
    let plan = plan(vec![workflow("a", After::default())]);
    bench.input(Input::Leadership { leads: false, leader: Some(NodeId(3)) });

    bench.offer(&plan);
    assert_eq!(refusals(&mut bench), [(GATE, RefusePart::NotLeader { leader: Some(NodeId(3)) })]);
    bench.input(Input::Leadership { leads: false, leader: None });
    bench.offer(&plan);
    let refused = refusals(&mut bench);
    assert!(matches!(refused[..], [(GATE, RefusePart::NotReady { .. })]), "{refused:?}");

    assert!(bench.manager.state().parts.is_empty(), "it took nothing");
}

#[test]
fn ldr_10_three_gates_that_offer_one_part_make_one_of_it() {
    let mut bench = Bench::new();
    let plan = plan(vec![workflow("a", After::default())]);
    let bytes: Bytes = plan.to_bytes().into();
    let hash = hyperscale_model::BlobHash::of(&bytes);
    bench.input(Input::Blob { bytes });
    bench.connect_worker(WORKER);
    // Successive owners, whose offers arrive out of order and repeatedly.
    for (gate, fence) in [(1, 3), (5, 5), (4, 4), (1, 3), (5, 5)] {
        let offer = PartOffer {
            part: part(),
            owner: NodeId(gate),
            fence: Fence(fence),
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
        bench.input(Input::GateConnected { gate: NodeId(gate) });
        bench.message(
            NodeId(gate),
            Message::GateToManager(GateToManager::OfferPart(Box::new(offer))),
        );
    }
    let responses: Vec<(u64, &str)> = (bench.take().into_iter())
        .filter_map(|(to, message)| match message {
            Message::ManagerToGate(ManagerToGate::PartAccepted { .. }) => Some((to.0, "accepted")),
            Message::StaleFence { .. } => Some((to.0, "stale")),
            _ => None,
        })
        .collect();

    assert_eq!(
        responses,
        [(1, "accepted"), (5, "accepted"), (4, "stale"), (1, "stale"), (5, "accepted")]
    );
    assert_eq!(bench.manager.state().parts.len(), 1);
    assert_eq!((bench.part().gate, bench.part().fence), (NodeId(5), Fence(5)));
}

/// The times of the `PartEnded` messages within `time`, in milliseconds.
fn end_messages(bench: &mut Bench, time: Duration) -> Vec<u64> {
    let mut reported = Vec::new();
    let end = bench.now + time;
    while bench.now < end {
        bench.wait(Duration::from_millis(100));
        let ends = bench
            .take()
            .into_iter()
            .filter(|(_, m)| matches!(m, Message::ManagerToGate(ManagerToGate::PartEnded(_))));
        reported.extend(ends.map(|_| bench.now.as_nanos() / 1_000_000));
    }
    reported
}

#[test]
fn res_06_an_end_is_resent_with_backoff_until_it_is_acknowledged() {
    let mut bench = Bench::new();
    let attempt = bench.run();
    bench.attempt_ended(WORKER, attempt, AttemptEnd::Finished);
    let first: usize = bench
        .take()
        .iter()
        .filter(|(_, m)| matches!(m, Message::ManagerToGate(ManagerToGate::PartEnded(_))))
        .count();
    assert_eq!(first, 1);

    let reported = end_messages(&mut bench, Duration::from_secs(300));
    let gaps: Vec<u64> =
        reported.windows(2).map(|pair| (pair[1] - pair[0]).div_ceil(1_000)).collect();
    assert!(gaps.windows(2).all(|pair| pair[1] >= pair[0]), "they grow: {gaps:?}");
    assert!(gaps.iter().all(|&gap| gap <= 31), "up to 30 s: {gaps:?}");
    assert_eq!(gaps.last(), Some(&30), "{gaps:?}");
    let is_alarm = |event: &&Event| matches!(event, Event::EndUnacknowledged { .. });
    assert_eq!(bench.events.iter().filter(is_alarm).count(), 1, "one warning after ten times");

    // The gate is disconnected for a while, and gets the message as soon as it reconnects.
    bench.input(Input::Disconnected { node: GATE });
    assert_eq!(end_messages(&mut bench, Duration::from_secs(60)), [0; 0]);
    bench.connect_gate();
    assert_eq!(end_messages(&mut bench, Duration::from_millis(900)).len(), 1);
    // The message also survives a change of leader.
    bench.hand_over(NodeId(3));
    let reported = end_messages(&mut bench, Duration::from_secs(60));
    assert!((3..=7).contains(&reported.len()), "{reported:?}");
    bench.message(GATE, Message::GateToManager(GateToManager::PartEndedAck { part: part() }));
    assert_eq!(end_messages(&mut bench, Duration::from_secs(60)), [0; 0], "it was acknowledged");
    assert!(bench.manager.state().parts.is_empty());
}

#[test]
fn a_manager_halts_at_an_entry_or_snapshot_that_it_cannot_read() {
    let unknown = hyperscale_wire::encode_value(&"FromALaterRelease").unwrap();
    let entry = Input::Committed { index: 99, entry: unknown.clone(), proposal: None };
    for (input, index) in [(entry, Some(99)), (Input::Restored { snapshot: unknown }, None)] {
        let Bench { mut manager, now, .. } = Bench::new();

        manager.handle(now, input);
        manager.handle(now, Input::TakeSnapshot { index: 99 });

        let outputs: Vec<Output> = manager.drain().collect();
        assert!(matches!(&outputs[..], [Output::Halt(data)] if data.index == index), "{outputs:?}");
    }
}
