//! Access to the fields that commands have in common. A command is a message with a fencing token,
//! from a job's owner to a manager, or from a leading manager to a worker.

use hyperscale_model::{Fence, PartId};
use hyperscale_wire::{GateToManager, ManagerToWorker, Message};

/// The fencing token of a command; `None` for other messages.
pub(crate) fn fence_of(message: &mut Message) -> Option<&mut Fence> {
    match message {
        Message::GateToManager(GateToManager::OfferPart(offer)) => Some(&mut offer.fence),
        Message::ManagerToWorker(
            ManagerToWorker::OfferAttempt(assignment) | ManagerToWorker::PrepareStandby(assignment),
        ) => Some(&mut assignment.fence),
        Message::GateToManager(GateToManager::StartPart { fence, .. })
        | Message::GateToManager(GateToManager::StopPart { fence, .. })
        | Message::GateToManager(GateToManager::StopWorkflow { fence, .. })
        | Message::GateToManager(GateToManager::SteerPart { fence, .. })
        | Message::GateToManager(GateToManager::SettleWorkflow { fence, .. })
        | Message::GateToManager(GateToManager::SupplyPart { fence, .. })
        | Message::GateToManager(GateToManager::AlignPart { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::SupplyAttempt { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::SteerAttempt { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::LeaseRows { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::LeaseGranted { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::Lead { fence })
        | Message::ManagerToWorker(ManagerToWorker::StartAttempt { fence, .. })
        | Message::ManagerToWorker(ManagerToWorker::StopAttempt { fence, .. }) => Some(fence),
        _ => None,
    }
}

/// The part that a gate's command applies to; `None` for other messages.
pub(crate) fn commanded_part(message: &Message) -> Option<PartId> {
    match message {
        Message::GateToManager(GateToManager::OfferPart(offer)) => Some(offer.part),
        Message::GateToManager(GateToManager::StartPart { part, .. })
        | Message::GateToManager(GateToManager::StopPart { part, .. })
        | Message::GateToManager(GateToManager::StopWorkflow { part, .. })
        | Message::GateToManager(GateToManager::SettleWorkflow { part, .. })
        | Message::GateToManager(GateToManager::SupplyPart { part, .. })
        | Message::GateToManager(GateToManager::AlignPart { part, .. })
        | Message::GateToManager(GateToManager::SteerPart { part, .. }) => Some(*part),
        _ => None,
    }
}
