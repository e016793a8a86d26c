//! Checks of the messages that nodes send, and the record of the fencing tokens that they receive.

use hyperscale_metrics::Delta;
use hyperscale_model::{Fence, NodeId, Time};
use hyperscale_wire::{GateToManager, ManagerToWorker, Message};

use super::{Oracle, ReportedDelta};
use crate::commands::commanded_part;
use crate::host::Host;
use crate::invariant::{CheckResult, violation};

impl Oracle {
    /// Checks a message that `host` sends.
    pub(crate) fn on_send(&mut self, now: Time, host: &Host, message: &Message) -> CheckResult {
        check_sender_confirmed(now, host, message)?;

        match message {
            Message::GateToManager(GateToManager::MetricsStored { attempts, .. }) => {
                for stored in attempts {
                    let truth = self.attempts.entry(stored.attempt).or_default();
                    truth.acknowledged = truth.acknowledged.max(stored.through.0);
                }
                Ok(())
            }
            Message::Delta(delta) => self.record_delta(host.id, delta),
            _ => Ok(()),
        }
    }

    /// Records the metrics that a worker reports. A delta that is sent again must be unchanged.
    /// A delta is a numbered message with an attempt's metrics since the previous one.
    fn record_delta(&mut self, node: NodeId, delta: &Delta) -> CheckResult {
        let truth = self.attempts.entry(delta.attempt).or_default();
        if truth.runs_on.is_none_or(|(worker, _)| worker != node) {
            return Ok(());
        }

        // These totals already include the subsets in `due_elsewhere`.
        let stats = &delta.stats.stats;
        let requests = stats.requests();
        if stats.outcomes().total() != requests {
            return Err(violation!(LoadAccounted, "{} does not add up", delta.attempt));
        }

        // The checks of the job's result and of the final state add up these counts.
        let reported = ReportedDelta {
            requests,
            iterations: stats.iterations,
            delta: Box::new(delta.clone()),
        };
        let known = truth.reported.entry(delta.seq.0).or_insert_with(|| reported.clone());
        if *known != reported {
            return Err(violation!(
                Unnumbered,
                "{} of {} changed after it was sent",
                delta.seq,
                delta.attempt
            ));
        }
        Ok(())
    }

    /// The highest fencing token that the receiver of a command knows. A worker has one token for
    /// its leader; a leading manager has one for the owner of each part.
    pub(crate) fn known_fence(&self, receiver: &Host, message: &Message) -> Option<Fence> {
        if receiver.worker().is_some() {
            return self.fences.get(&(receiver.id, receiver.boot)).copied();
        }
        let leader = receiver.manager().filter(|manager| manager.leading().is_some())?;
        leader.state().parts.get(&commanded_part(message)?).map(|part| part.fence)
    }

    /// Records that a command with this fencing token has reached a node. Only workers need this
    /// record, because the tokens that a manager knows are in its committed state.
    pub(crate) fn on_command(&mut self, receiver: &Host, fence: Fence) {
        if receiver.worker().is_some() {
            let known = self.fences.entry((receiver.id, receiver.boot)).or_default();
            *known = (*known).max(fence);
        }
    }
}

/// Only a leader that a majority has recently confirmed may grant leases and start attempts.
fn check_sender_confirmed(now: Time, host: &Host, message: &Message) -> CheckResult {
    let node = host.id;
    let needs_confirmation = matches!(
        message,
        Message::ManagerToWorker(ManagerToWorker::LeaseGranted { .. })
            | Message::ManagerToWorker(ManagerToWorker::StartAttempt { .. })
    );
    if needs_confirmation && host.is_up() && host.clock.local(now) >= host.confirmed_until {
        let name = message.name();
        return Err(violation!(Consensus, "{node} sends {name} but is not confirmed"));
    }
    Ok(())
}
