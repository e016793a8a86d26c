//! Decides the owner's next action for a part of its job.
//!
//! [`decide`] is a pure function from facts to one action. It keeps no state, so the next review
//! repeats an action whose message was lost. `parts.rs` collects the facts and carries out the
//! action.
//!
//! | State of the part | Action |
//! |---|---|
//! | Its end is committed | Offer it again if that is needed to get its last metrics |
//! | Its end is reported | Commit the end; place a returned part again |
//! | Refused before the job's start, and the job is stopping | Withdraw it |
//! | Lost, overdue, or no longer needed | Give it up |
//! | Not accepted | Offer it; move it if its datacenter is late |
//! | Accepted, and the job is stopping | Stop it |
//! | Accepted, like all other parts | Commit the job's start, and then start the part |
//! | Waiting for cores that are free elsewhere | Ask its datacenter to return it |
//! | Running | Pass on load changes, and results and cancels of workflows |

use std::time::Duration;

use hyperscale_model::{DatacenterId, EndStatus};
use hyperscale_wire::{StopMode, StopReason};

use crate::state::Loss;

/// Lead time of the start command for a scheduled start.
const START_AHEAD: Duration = Duration::from_secs(5);

/// Input of [`decide`]. Durations are relative to now.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct PartFacts {
    /// The end is committed.
    pub(super) is_ended: bool,
    /// Metrics of the ended part are missing, and its datacenter needs another offer to learn where
    /// to send them.
    pub(super) needs_statistics: bool,
    /// How the part ended, as its datacenter reported it.
    pub(super) reported: Option<EndStatus>,
    /// Why and how the job stops.
    pub(super) stop: Option<(StopReason, StopMode)>,
    /// Time since a client or a threshold requested the stop.
    pub(super) stopped_for: Option<Duration>,
    /// Maximum time that a stop waits for a silent datacenter.
    pub(super) stop_wait: Duration,
    /// Time since the job was accepted, or returned by a datacenter.
    pub(super) waited: Duration,
    /// Limit for `waited`: the job's deadline plus the wait for silent parts.
    pub(super) wait_max: Duration,
    /// Set while the datacenter is lost, with the time until it is given up.
    pub(super) loss: Option<(Loss, Duration)>,
    /// The datacenter is silent, and `best_effort` waits no longer. Or this is a cleanup part that
    /// was not accepted in time.
    pub(super) is_dispensable: bool,
    /// The datacenter has accepted the part.
    pub(super) is_accepted: bool,
    /// The datacenter has refused the latest offer, because it is not ready.
    pub(super) is_refused: bool,
    /// Its leader has to be offered the part again: it may lack the secrets, or not know the owner.
    pub(super) needs_offer: bool,
    /// Time since the offer, or since the datacenter last fetched data of the plan.
    pub(super) unanswered_for: Duration,
    /// Limit for `unanswered_for`, after which the part moves.
    pub(super) dispatch_wait: Duration,
    /// The test names its datacenters, so the part cannot move.
    pub(super) is_named: bool,
    /// The datacenter that could run the part sooner than the one where it waits for cores.
    pub(super) sooner: Option<DatacenterId>,
    /// The leader can be reached, and the last command is answered or overdue.
    pub(super) may_command: bool,
    /// The datacenter lacks a load change, or the overall result of a workflow.
    pub(super) needs_update: bool,
    /// All open parts of the job are accepted.
    pub(super) are_all_accepted: bool,
    /// The start is committed, so parts can no longer move.
    pub(super) is_starting: bool,
    /// The part sends load, or has sent it.
    pub(super) has_started: bool,
    /// Time until the scheduled start.
    pub(super) until_start: Duration,
    /// Lead time of the start command, so that all parts start together.
    pub(super) start_margin: Duration,
    /// Some workflow that runs there was asked to stop.
    pub(super) has_workflows_to_stop: bool,
}

/// Output of [`decide`].
#[derive(Debug, Clone, PartialEq)]
pub(super) enum PartAction {
    Wait,
    /// Record the end that its datacenter reported, with this status.
    End(EndStatus),
    /// Record the end of a part that has never run, and so needs no report.
    Withdraw(EndStatus),
    /// Record an end without a report.
    GiveUp(EndStatus, Option<Loss>),
    /// Find another datacenter: this one did not accept the part in time.
    Move,
    /// Find a datacenter for a returned part.
    PlaceAgain,
    /// Propose the start of the job.
    AskStart,
    /// Send these commands to the datacenter's leader, in order.
    SendCommands(Vec<Command>),
}

/// Command to a datacenter about a part.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Command {
    /// Send load changes, and the results of workflows that have ended in all datacenters.
    Update,
    Offer,
    Stop(StopReason, StopMode),
    Start(Duration),
    StopWorkflows,
    /// Return the part, so that it can move to this datacenter.
    GiveBack(DatacenterId),
}

/// Chooses the next action for a part. The first rule that applies wins.
pub(super) fn decide(facts: &PartFacts) -> PartAction {
    let stop_status = facts.stop.as_ref().map(|(reason, _)| reason.end_status());
    if facts.is_ended {
        return if facts.needs_statistics && facts.may_command {
            PartAction::SendCommands(vec![Command::Offer])
        } else {
            PartAction::Wait
        };
    }

    if let Some(status) = &facts.reported {
        // A datacenter reports a whole part as skipped only if it has returned the part.
        let was_given_back = matches!(status, EndStatus::Skipped { .. });
        if !was_given_back {
            return PartAction::End(status.clone());
        }
        return match stop_status {
            Some(status) => PartAction::End(status),
            None if facts.waited >= facts.wait_max => PartAction::End(EndStatus::TimedOut),
            None => PartAction::PlaceAgain,
        };
    }

    // A part without a report has not completed, even if the director has ended the job normally.
    let unreported_status = stop_status.filter(|status| *status != EndStatus::Completed);

    // A stop is sent only for an accepted part, and an overloaded manager may refuse for minutes.
    if facts.is_refused
        && !facts.is_starting
        && let Some(status) = unreported_status
    {
        return PartAction::Withdraw(status);
    }

    let loss = facts.loss.filter(|(_, left)| left.is_zero()).map(|(loss, _)| loss);
    let is_overdue = facts.stopped_for.is_some_and(|since| since >= facts.stop_wait);
    if is_overdue || loss.is_some() || facts.waited >= facts.wait_max || facts.is_dispensable {
        return PartAction::GiveUp(unreported_status.unwrap_or(EndStatus::TimedOut), loss);
    }

    // Once the start is committed, the part may be running, and a move could double its load.
    let is_late = !facts.is_accepted && facts.unanswered_for >= facts.dispatch_wait;
    if is_late && !facts.is_starting && !facts.is_named {
        return PartAction::Move;
    }

    // Managers with a new ledger no longer know the part, so it only waits to be given up.
    if !facts.may_command || matches!(facts.loss, Some((Loss::NewLedger, _))) {
        return PartAction::Wait;
    }
    command(facts)
}

/// The commands for an open part whose leader is reachable.
fn command(facts: &PartFacts) -> PartAction {
    let mut commands = Vec::new();
    if facts.needs_update {
        commands.push(Command::Update);
    }
    if !facts.is_accepted || facts.needs_offer {
        commands.push(Command::Offer);
    }
    if !facts.is_accepted {
        // All other commands need an accepted part.
        return PartAction::SendCommands(commands);
    }

    if let Some((reason, mode)) = &facts.stop {
        commands.push(Command::Stop(reason.clone(), *mode));
        if facts.has_workflows_to_stop {
            // A cleanup workflow continues after the job is stopped, unless it is stopped itself.
            commands.push(Command::StopWorkflows);
        }
    } else if !facts.has_started && facts.are_all_accepted {
        // The start is committed before any part gets the command, so that a later owner does not
        // move a part that may be running. Each review has one action, and commands go first.
        if facts.is_starting && facts.until_start <= START_AHEAD {
            commands.push(Command::Start(facts.start_margin.max(facts.until_start)));
        } else if !facts.is_starting && commands.is_empty() {
            return PartAction::AskStart;
        }
    } else if let Some(to) = &facts.sooner
        && commands.is_empty()
    {
        commands.push(Command::GiveBack(to.clone()));
    } else if facts.has_workflows_to_stop {
        commands.push(Command::StopWorkflows);
    }

    if commands.is_empty() { PartAction::Wait } else { PartAction::SendCommands(commands) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A running part that needs no action.
    fn running() -> PartFacts {
        PartFacts {
            is_ended: false,
            needs_statistics: false,
            reported: None,
            stop: None,
            stopped_for: None,
            stop_wait: SECOND * 60,
            waited: SECOND * 60,
            wait_max: SECOND * 3_900,
            loss: None,
            is_dispensable: false,
            is_accepted: true,
            is_refused: false,
            needs_offer: false,
            unanswered_for: SECOND * 60,
            dispatch_wait: SECOND * 6,
            is_named: false,
            sooner: None,
            may_command: true,
            needs_update: false,
            are_all_accepted: true,
            is_starting: true,
            has_started: true,
            until_start: Duration::ZERO,
            start_margin: SECOND,
            has_workflows_to_stop: false,
        }
    }

    /// A part that its datacenter has not accepted yet.
    fn offered() -> PartFacts {
        PartFacts {
            is_accepted: false,
            are_all_accepted: false,
            is_starting: false,
            has_started: false,
            unanswered_for: SECOND,
            ..running()
        }
    }

    /// An accepted part that waits for its start.
    fn accepted() -> PartFacts {
        PartFacts { is_accepted: true, are_all_accepted: true, ..offered() }
    }

    fn given_back() -> EndStatus {
        StopReason::Returned.end_status()
    }

    fn cancel() -> Option<(StopReason, StopMode)> {
        Some((StopReason::Cancelled { by: "ann".to_owned() }, StopMode::Now))
    }

    fn cancelled() -> EndStatus {
        EndStatus::Cancelled { by: "ann".to_owned() }
    }

    #[test]
    fn each_state_of_a_part_leads_to_its_action() {
        use Command::{GiveBack, Offer, Start, Stop, StopWorkflows, Update};
        use PartAction::{AskStart, End, GiveUp, Move, PlaceAgain, SendCommands, Wait, Withdraw};
        let elsewhere = DatacenterId::from("dc-1");
        let (reason, mode) = cancel().unwrap();
        let stop = Stop(reason, mode);
        let cases: Vec<(&str, PartFacts, PartAction)> = vec![
            ("runs", running(), Wait),
            ("has news", PartFacts { needs_update: true, ..running() }, SendCommands(vec![Update])),
            (
                "has a new leader",
                PartFacts { needs_offer: true, ..running() },
                SendCommands(vec![Offer]),
            ),
            ("is offered", offered(), SendCommands(vec![Offer])),
            ("was refused", PartFacts { is_refused: true, may_command: false, ..offered() }, Wait),
            (
                "was refused and is cancelled",
                PartFacts { is_refused: true, stop: cancel(), ..offered() },
                Withdraw(cancelled()),
            ),
            ("was offered just now", PartFacts { may_command: false, ..offered() }, Wait),
            (
                "is not accepted in time",
                PartFacts { unanswered_for: SECOND * 6, ..offered() },
                Move,
            ),
            (
                "is not accepted in time by a datacenter that the test names",
                PartFacts { unanswered_for: SECOND * 6, is_named: true, ..offered() },
                SendCommands(vec![Offer]),
            ),
            (
                "was not accepted again after its start was decided",
                PartFacts { unanswered_for: SECOND * 6, is_starting: true, ..offered() },
                SendCommands(vec![Offer]),
            ),
            ("is accepted everywhere", accepted(), AskStart),
            (
                "waits for others to accept",
                PartFacts { are_all_accepted: false, ..accepted() },
                Wait,
            ),
            (
                "starts",
                PartFacts { is_starting: true, ..accepted() },
                SendCommands(vec![Start(SECOND)]),
            ),
            (
                "starts at a time that is near",
                PartFacts { is_starting: true, until_start: SECOND * 4, ..accepted() },
                SendCommands(vec![Start(SECOND * 4)]),
            ),
            (
                "starts at a time that is far",
                PartFacts { is_starting: true, until_start: SECOND * 9, ..accepted() },
                Wait,
            ),
            (
                "waits for cores that are free elsewhere",
                PartFacts { sooner: Some(elsewhere.clone()), ..running() },
                SendCommands(vec![GiveBack(elsewhere.clone())]),
            ),
            (
                "has workflows to stop",
                PartFacts { has_workflows_to_stop: true, ..running() },
                SendCommands(vec![StopWorkflows]),
            ),
            (
                "is cancelled",
                PartFacts { stop: cancel(), ..running() },
                SendCommands(vec![stop.clone()]),
            ),
            (
                "is cancelled, and so is the workflow that cleans up",
                PartFacts { stop: cancel(), has_workflows_to_stop: true, ..running() },
                SendCommands(vec![stop.clone(), StopWorkflows]),
            ),
            (
                "is cancelled before it starts",
                PartFacts { stop: cancel(), ..accepted() },
                SendCommands(vec![stop]),
            ),
            (
                "has reported its end",
                PartFacts { reported: Some(EndStatus::Completed), stop: cancel(), ..running() },
                End(EndStatus::Completed),
            ),
            ("is given back", PartFacts { reported: Some(given_back()), ..accepted() }, PlaceAgain),
            (
                "is given back and cancelled",
                PartFacts { reported: Some(given_back()), stop: cancel(), ..accepted() },
                End(cancelled()),
            ),
            (
                "is given back when its time is over",
                PartFacts { reported: Some(given_back()), waited: SECOND * 3_900, ..accepted() },
                End(EndStatus::TimedOut),
            ),
            (
                "is silent until the end of its wait",
                PartFacts { waited: SECOND * 3_900, ..running() },
                GiveUp(EndStatus::TimedOut, None),
            ),
            ("is lost", PartFacts { loss: Some((Loss::Unreachable, SECOND)), ..running() }, Wait),
            (
                "is lost for good",
                PartFacts { loss: Some((Loss::Unreachable, Duration::ZERO)), ..running() },
                GiveUp(EndStatus::TimedOut, Some(Loss::Unreachable)),
            ),
            (
                "was cancelled and whose datacenter stays silent",
                PartFacts { stop: cancel(), stopped_for: Some(SECOND * 60), ..running() },
                GiveUp(cancelled(), None),
            ),
            (
                "is lost for good after a cancel",
                PartFacts {
                    stop: cancel(),
                    loss: Some((Loss::Unreachable, Duration::ZERO)),
                    ..running()
                },
                GiveUp(cancelled(), Some(Loss::Unreachable)),
            ),
            (
                "is not waited for by a best effort",
                PartFacts { is_dispensable: true, ..running() },
                GiveUp(EndStatus::TimedOut, None),
            ),
            ("has ended", PartFacts { is_ended: true, needs_update: true, ..running() }, Wait),
            (
                "has ended under another owner, and statistics are missing",
                PartFacts { is_ended: true, needs_statistics: true, ..running() },
                SendCommands(vec![Offer]),
            ),
        ];
        for (name, facts, action) in cases {
            assert_eq!(decide(&facts), action, "a part that {name}");
        }
    }
}
