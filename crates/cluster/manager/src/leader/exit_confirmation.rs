//! Seeks proof that a worker without a link has died, so that its load need not wait for its lease.
//!
//! A closed link proves nothing: a firewall or a proxy can close it while the worker sends load.
//! Only a node that sees the worker's lock file, or Kubernetes, can tell.

use std::time::Duration;

use hyperscale_model::{NodeId, Time};
use hyperscale_wire::{ExitProbe, ProcessIdentity};

use crate::roster::WorkerView;
use crate::{Event, Leadership, Manager, Output};

/// Interval of the inquiries shortly after a link has closed, when the proof is likely to come.
const FAST_INQUIRY_INTERVAL: Duration = Duration::from_millis(100);
/// After this time without a link, inquiries slow down to the usual resend interval.
const FAST_INQUIRIES_FOR: Duration = Duration::from_secs(3);

impl Manager {
    /// Handles another manager's inquiry about a process, or a node's proof that one has exited.
    pub(crate) fn on_exit_message(&mut self, from: NodeId, message: ExitProbe) {
        match message {
            ExitProbe::ProcessSought { process } => {
                self.outputs.push(Output::ConfirmExit { process, asked_by: from });
            }
            ExitProbe::ProcessEnded { token } => {
                let exited = self.workers.iter_mut().find(|(_, view)| {
                    !view.has_ended && view.process().is_some_and(|process| process.token == token)
                });
                if let Some((&worker, view)) = exited {
                    view.has_ended = true;
                    self.emit(Event::WorkerEnded { worker, witness: from });
                }
            }
        }
    }

    /// The workers with open attempts that may be dead.
    fn possibly_dead_workers(&self) -> impl Iterator<Item = (&WorkerView, &ProcessIdentity)> {
        let unlinked =
            self.workers.iter().filter(|(_, view)| !view.is_connected && !view.has_ended);
        let busy = unlinked.filter(|(worker, _)| self.by_worker.on(**worker).next().is_some());
        busy.filter_map(|(_, view)| Some((view, view.process()?)))
    }

    /// The time of the next round of inquiries, if any worker may be dead.
    pub(super) fn next_inquiry(&self) -> Option<Time> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        let last_inquiry = leading.inquired;

        let due_times = self.possibly_dead_workers().map(|(view, _)| {
            if last_inquiry <= view.unlinked_at {
                view.unlinked_at // The first inquiry about a worker is due at once.
            } else if last_inquiry.since(view.unlinked_at) < FAST_INQUIRIES_FOR {
                last_inquiry + FAST_INQUIRY_INTERVAL
            } else {
                last_inquiry + self.config.resend_interval
            }
        });
        due_times.min()
    }

    /// Asks this node, and all others that could know, whether the missing workers have exited.
    pub(super) fn inquire_about_exits(&mut self, now: Time) {
        if self.next_inquiry().is_none_or(|at| now < at) {
            return;
        }

        let processes: Vec<ProcessIdentity> =
            self.possibly_dead_workers().map(|(_, process)| process.clone()).collect();
        for process in processes {
            self.outputs
                .push(Output::ConfirmExit { process: process.clone(), asked_by: self.config.node });
            for node in self.nodes_that_may_see(&process) {
                self.send(node, ExitProbe::ProcessSought { process: process.clone() });
            }
        }

        if let Leadership::Leading(leading) = &mut self.leadership {
            // With the extra nanosecond, `next_inquiry` counts a link lost at `now` as covered.
            leading.inquired = now + Duration::from_nanos(1);
        }
    }

    /// The nodes that may see the lock file of a process: the workers on its host, and managers.
    fn nodes_that_may_see(&self, process: &ProcessIdentity) -> Vec<NodeId> {
        if process.host.is_empty() {
            return Vec::new(); // The process has no lock file.
        }

        let workers = self.workers.iter().filter(|(_, view)| {
            view.is_connected && view.process().is_some_and(|other| other.host == process.host)
        });
        let managers = self.peers.statuses().map(|(manager, _)| manager);
        workers.map(|(&worker, _)| worker).chain(managers).collect()
    }
}
