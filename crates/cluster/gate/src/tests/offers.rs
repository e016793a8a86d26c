//! What a gate does with a part that a manager is not ready to accept.

use hyperscale_wire::{RefusePart, StopMode};

use super::*;

const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The fencing tokens of the offers that the gate has sent since the last call.
fn take_offers(rig: &mut Rig) -> Vec<Fence> {
    let offers = rig.sent.drain(..).filter_map(|message| match message {
        Message::GateToManager(GateToManager::OfferPart(offer)) => Some(offer.fence),
        _ => None,
    });
    offers.collect()
}

/// Submits a job, and returns its part with the fencing token of its first offer.
fn offered_part(rig: &mut Rig) -> (PartId, Fence) {
    let part = rig.submit(&plan(vec![workflow("a")]));
    (part, take_offers(rig)[0])
}

fn refuse(rig: &mut Rig, part: PartId, fence: Fence, retry_after: Duration) {
    let why = RefusePart::NotReady { retry_after };
    rig.message(Message::ManagerToGate(ManagerToGate::PartRefused { part, fence, why }));
}

fn cancel(rig: &mut Rig, part: PartId) {
    rig.ask(Request::Cancel { job: part.job, workflow: None, mode: StopMode::Graceful });
}

#[test]
fn a_refused_part_is_offered_again_after_the_delay_that_the_manager_asks_for() {
    let mut rig = Rig::new();
    let (part, fence) = offered_part(&mut rig);

    refuse(&mut rig, part, fence, RETRY_AFTER);

    rig.wait(RETRY_AFTER - Duration::from_millis(1));
    assert_eq!(take_offers(&mut rig), []);
    rig.wait(Duration::from_millis(500));
    assert_eq!(take_offers(&mut rig), [fence]);
}

#[test]
fn a_new_leader_gets_a_refused_part_without_the_delay() {
    let mut rig = Rig::new();
    let (part, fence) = offered_part(&mut rig);
    refuse(&mut rig, part, fence, RETRY_AFTER);

    rig.connect(2);
    rig.wait(Duration::from_millis(1_500));

    assert!(take_offers(&mut rig).contains(&fence));
}

#[test]
fn a_manager_cannot_delay_an_offer_for_more_than_30_seconds() {
    let mut rig = Rig::new();
    let (part, fence) = offered_part(&mut rig);

    refuse(&mut rig, part, fence, Duration::MAX);

    rig.wait(Duration::from_secs(29));
    assert_eq!(take_offers(&mut rig), []);
    rig.wait(Duration::from_millis(1_500));
    assert_eq!(take_offers(&mut rig), [fence]);
}

#[test]
fn a_late_refusal_does_not_delay_the_start_of_an_accepted_part() {
    let mut rig = Rig::new();
    let (part, fence) = offered_part(&mut rig);
    rig.message(Message::ManagerToGate(ManagerToGate::PartAccepted { part, fence }));
    rig.sent.clear();

    refuse(&mut rig, part, fence, RETRY_AFTER);
    rig.wait(Duration::from_millis(1_500));

    let is_start =
        |sent: &Message| matches!(sent, Message::GateToManager(GateToManager::StartPart { .. }));
    assert!(rig.sent.iter().any(is_start), "{:?}", rig.sent);
}

#[test]
fn a_cancel_ends_a_refused_job_without_waiting_for_its_datacenter() {
    let mut rig = Rig::new();
    let (part, fence) = offered_part(&mut rig);
    refuse(&mut rig, part, fence, RETRY_AFTER);

    cancel(&mut rig, part);
    rig.wait(Duration::from_secs(1));

    let end = rig.gate.state().jobs[&part.job].ended.clone().expect("the job has ended");
    assert!(matches!(end.status, EndStatus::Cancelled { .. }), "{end:?}");
    assert!(!end.partial, "no datacenter is missing");
    assert_eq!(take_offers(&mut rig), []);
}

#[test]
fn a_cancel_waits_for_the_response_to_the_latest_offer() {
    let mut rig = Rig::new();
    let (part, fence) = offered_part(&mut rig);
    refuse(&mut rig, part, fence, RETRY_AFTER);
    rig.wait(RETRY_AFTER + Duration::from_secs(1));

    cancel(&mut rig, part);
    rig.wait(Duration::from_secs(1));
    assert!(!rig.ended(part), "the manager may have accepted the second offer");

    refuse(&mut rig, part, fence, RETRY_AFTER);
    rig.wait(Duration::from_secs(1));
    assert!(rig.ended(part));
}

#[test]
fn a_refusal_does_not_end_a_cancelled_part_that_may_have_started() {
    let mut rig = Rig::new();
    let (part, fence) = offered_part(&mut rig);
    rig.message(Message::ManagerToGate(ManagerToGate::PartAccepted { part, fence }));
    rig.wait(Duration::from_secs(1));
    rig.restart();
    rig.lead();
    rig.connect(1);
    let new_fence = rig.gate.state().jobs[&part.job].fence;

    refuse(&mut rig, part, new_fence, RETRY_AFTER);
    cancel(&mut rig, part);
    rig.wait(Duration::from_secs(10));

    assert!(!rig.ended(part), "only the datacenter's report can tell what was sent");
}
