//! When a gate repeats an offer that a manager was not ready to accept.

use hyperscale_wire::RefusePart;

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
