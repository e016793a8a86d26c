//! Seeks proof that a worker without a link has died, so that its load need not wait for its lease.
//!
//! A closed link proves nothing: a firewall or a proxy can close it while the worker sends load.
//! Only a node that sees the worker's lock file, or Kubernetes, can tell.

use std::time::Duration;

use hyperscale_model::{NodeId, Time};
use hyperscale_wire::{Process, Revision, Witness};

use crate::roster::WorkerView;
use crate::{Event, Leadership, Manager, Output};

/// Interval of the inquiries while the proof is likely to come, which is for `FAST_INQUIRIES_FOR`.
const FAST_INQUIRY_INTERVAL: Duration = Duration::from_millis(100);
const FAST_INQUIRIES_FOR: Duration = Duration::from_secs(3);

impl Manager {
    pub(crate) fn on_exit_message(&mut self, from: NodeId, message: Witness) {
        match message {
            Witness::ProcessSought { process } => {
                self.outputs.push(Output::Examine { process, asked_by: from });
            }
            Witness::ProcessEnded { token } => {
                let is_it = |view: &WorkerView| view.process().is_some_and(|it| it.token == token);
                let found =
                    self.workers.iter_mut().find(|(_, view)| !view.has_ended && is_it(view));
                if let Some((&worker, view)) = found {
                    view.has_ended = true;
                    self.emit(Event::WorkerEnded { worker, witness: from });
                }
            }
        }
    }

    /// The workers with open attempts that may be dead.
    fn possibly_dead_workers(&self) -> impl Iterator<Item = (&WorkerView, &Process)> {
        let unlinked = self.workers.iter().filter(|(_, it)| !it.is_connected && !it.has_ended);
        let busy = unlinked.filter(|(worker, _)| self.by_worker.on(**worker).next().is_some());
        busy.filter_map(|(_, view)| Some((view, view.process()?)))
    }

    pub(super) fn next_inquiry(&self) -> Option<Time> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        let next = self.possibly_dead_workers().map(|(view, _)| {
            match leading.inquired.since(view.unlinked_at) {
                _ if leading.inquired <= view.unlinked_at => view.unlinked_at,
                waited if waited < FAST_INQUIRIES_FOR => leading.inquired + FAST_INQUIRY_INTERVAL,
                _ => leading.inquired + self.config.resend,
            }
        });
        next.min()
    }

    pub(super) fn inquire_about_exits(&mut self, now: Time) {
        if self.next_inquiry().is_none_or(|at| now < at) {
            return;
        }
        let mut outputs = Vec::new();
        for (_, process) in self.possibly_dead_workers() {
            let is_near = |view: &WorkerView| {
                view.is_connected && view.process().is_some_and(|it| it.host == process.host)
            };
            let workers = self.workers.iter().filter(|(_, view)| is_near(view)).map(|(it, _)| *it);
            let peers = self.peers.told().filter(|(_, it)| it.revision >= Revision::RECOVERY);
            let asked = workers.chain(peers.map(|(peer, _)| peer));
            outputs.push(Output::Examine { process: process.clone(), asked_by: self.config.node });
            outputs.extend(asked.filter(|_| !process.host.is_empty()).map(|to| Output::Send {
                to,
                message: Witness::ProcessSought { process: process.clone() }.into(),
            }));
        }
        self.outputs.extend(outputs);
        if let Leadership::Leading(leading) = &mut self.leadership {
            // Later than any loss of a link so far.
            leading.inquired = now + Duration::from_nanos(1);
        }
    }
}
