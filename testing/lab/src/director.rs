//! Decides from the target's log when each action of a case is due, for virtual and real runs.

use std::collections::BTreeSet;

use crate::case::{Case, Deed, Load, Moment, Placement, Python, Role};
use crate::dice::Dice;
use crate::log::{Entry, Log, Performed};
use crate::target::RunningTarget;

/// Even half of a steady workflow, scaled down, sends more often than this.
const SILENCE: f64 = 0.8;
/// A job that has sent nothing this long after it lost a worker is waiting for that worker.
const PATIENCE: f64 = 5.0;

/// What a runner must do next.
#[derive(Debug)]
pub(crate) enum Order<'a> {
    Submit,
    /// The runner then calls [`Director::note_performed`].
    Perform(&'a Deed),
    /// The runner waits until the node has exited, starts it, and calls [`Director::note_restarted`].
    Restart(String),
}

#[derive(Debug)]
pub(crate) struct Director<'a> {
    case: &'a Case,
    target: &'a RunningTarget,
    is_submitted: bool,

    /// The time of the last order.
    ordered_at: f64,
}

impl<'a> Director<'a> {
    pub(crate) const fn new(case: &'a Case, target: &'a RunningTarget) -> Self {
        Self { case, target, is_submitted: false, ordered_at: 0.0 }
    }

    /// The runner calls this every few milliseconds. `is_accepted` says whether the job exists.
    pub(crate) fn next_order(&mut self, is_accepted: bool) -> Option<Order<'a>> {
        let now = self.target.now();
        let order = self.target.with_log(|log| self.due_order(log, now, is_accepted))?;

        self.ordered_at = now;
        self.is_submitted |= matches!(order, Order::Submit);

        Some(order)
    }

    pub(crate) fn note_performed(&self, deed: &Deed, victim: Option<String>) {
        let performed = Performed {
            deed: deed.clone(),
            began: self.ordered_at,
            ended: self.target.now(),
            victim,
            restarted: None,
        };
        self.target.with_log(|log| log.performed.push(performed));
        self.target.release_held_requests();
    }

    pub(crate) fn note_restarted(&self) {
        let now = self.target.now();
        self.target.with_log(|log| {
            if let Some(hit) = log.performed.last_mut() {
                hit.restarted = Some(now);
            }
        });
    }

    /// A worker that has sent the held requests or other load, or else the first worker.
    pub(crate) fn busy_worker(&self) -> String {
        let held = self.case.held_path();
        let senders: BTreeSet<String> = self.target.with_log(|log| match held {
            Some(path) => log.of(path).filter_map(|entry| entry.worker.clone()).collect(),
            None => log.load().filter_map(|entry| entry.worker.clone()).collect(),
        });

        if senders.is_empty() {
            return self.case.cluster.workers[0].name.clone();
        }
        Dice::new("victim", self.case.seed).pick(&Vec::from_iter(senders))
    }

    fn due_order(&self, log: &Log, now: f64, is_accepted: bool) -> Option<Order<'a>> {
        let action = self.case.actions.get(log.performed.len());
        if !self.is_submitted && action.is_none_or(|it| it.moment != Moment::BeforeSubmission) {
            return Some(Order::Submit);
        }
        if let Some(victim) = self.due_restart(log, now) {
            return Some(Order::Restart(victim));
        }

        let action = action?;
        let is_due = match &action.moment {
            Moment::BeforeSubmission => true,
            Moment::Accepted => is_accepted,
            Moment::Held(path) => log.of(path).next().is_some(),
            Moment::After(delay) => {
                let previous = log.performed.last().map(|action| action.ended);
                now >= previous.or(self.main_entries(log).next().map(|entry| entry.arrival))?
                    + delay
            }
            Moment::BetweenWorkflows => match &self.case.test.main().load {
                load @ Load::Iterations { .. } => {
                    self.main_entries(log).count() as f64 >= load.planned()
                }
                load => now >= self.main_entries(log).next()?.arrival + load.duration(),
            },
        };
        let is_silent = || log.entries.last().is_some_and(|entry| now > entry.arrival + SILENCE);
        (is_due && (action.deed != Deed::Resume || is_silent()))
            .then_some(Order::Perform(&action.deed))
    }

    fn main_entries<'b>(&'b self, log: &'b Log) -> impl Iterator<Item = &'b Entry> {
        log.entries.iter().filter(|entry| self.case.test.main().has_step(&entry.path))
    }

    fn due_restart(&self, log: &Log, now: f64) -> Option<String> {
        let performed = log.performed.last().filter(|action| action.restarted.is_none())?;
        let Deed::Hit(hit) = &performed.deed else { return None };

        let is_waiting =
            hit.role == Role::Worker && self.needs_all_workers() && log.entries.is_empty();
        let outage = hit.outage.or(is_waiting.then_some(PATIENCE))?;
        performed.victim.clone().filter(|_| now >= performed.ended + outage)
    }

    /// Whether the job asks for all usable workers. It may wait for them before it has begun.
    fn needs_all_workers(&self) -> bool {
        let cluster = &self.case.cluster;
        let usable = cluster.workers.iter().filter(|worker| worker.python == Python::Usable);
        cluster.placement == Placement::Workers(usable.count() as u32)
    }
}
