//! The local effects of committed entries and snapshots: events, takeovers, and responses.
//!
//! The replicated state changes in the same way on all gates. The effects in this module depend on
//! the jobs that this gate owns, and on the clients that wait here.
//!
//! A gate has a *session* while it is active and can own jobs. A *steer* is a client's request to
//! pause, resume, or scale a job; `fail_steers` rejects the pending ones once the job is stopping.
//! A *history gap* means that this gate may lack past results, and must fetch them from other
//! gates.

use hyperscale_model::{EndStatus, JobId, ProposalId, Time};
use hyperscale_results::stopped_by;

use crate::io::{Event, Output};
use crate::state::{Applied, DirectionEnd, Entry};
use crate::{Gate, ProposedEntry, audit};

impl Gate {
    /// Applies a committed entry to the state, and carries out its effects on this gate.
    pub(crate) fn on_committed(
        &mut self,
        now: Time,
        index: u64,
        bytes: &[u8],
        proposal: Option<ProposalId>,
    ) {
        // A commit proves that the ledger exists, so this gate must never bootstrap another one.
        self.peers.note_founded();
        // This ID is set if this gate handed the entry to the ledger, possibly on behalf of another
        // gate. The ID inside the entry is that of the original proposer.
        if let Some(proposal) = proposal {
            self.proposals.note_committed(proposal);
        }

        let ProposedEntry { by, proposal, entry, .. } = match hyperscale_migrate::gate_entry(bytes)
        {
            Ok(proposed) => proposed,
            Err(error) => return self.halt(Some(index), &error),
        };
        let is_routine = self.is_routine_command(&entry);
        let applied = self.state.apply(index, &entry);
        self.peers.note_applied(index);
        if applied == Applied::Changed && !is_routine {
            self.outputs.extend(audit::decision(index, &entry).map(Output::Decided));
        }

        if by == (self.config.node, self.config.incarnation) {
            self.proposals.note_own_committed(proposal);
            self.on_own_committed(proposal, &entry);
            // This gate has now applied all earlier entries, so it knows whether the job exists.
            if let Entry::ReadBarrier { job } = &*entry {
                self.on_read_barrier(*job);
            }
        }

        if applied == Applied::Changed {
            self.on_state_changed(now, &entry);
        }
        self.on_entry_decided(now, &entry, applied);
    }

    /// Reacts to an entry that has changed the state.
    fn on_state_changed(&mut self, now: Time, entry: &Entry) {
        match entry {
            // Entries that can change which jobs this gate owns.
            Entry::SessionOpened { gate, .. } => {
                self.event(Event::SessionOpened { gate: *gate });
                self.note_contact(now, *gate);
                self.sync_owned_jobs(now);
                // Both cleanups do nothing until this gate has caught up with the ledger, which the
                // opening of its own session proves.
                self.drop_replicas();
                self.drop_blobs(now);
            }
            Entry::SessionEnded { gate, has_left, .. } => {
                self.event(Event::SessionEnded { gate: *gate, has_left: *has_left });
                self.sync_owned_jobs(now);
            }
            Entry::OwnerMoved { .. } => self.sync_owned_jobs(now),

            Entry::JobAccepted { job, .. } => {
                if self.is_owner(*job) {
                    self.event(Event::JobAccepted { job: *job });
                }
                self.sync_owned_jobs(now);
                self.fetch_missing_blobs(now);
            }
            Entry::NodeRemoved { node, by, .. } => {
                // The removal is not logged again when the ledger is replayed after a restart.
                if self.has_session() {
                    self.event(Event::NodeRemoved { node: *node, by: by.clone() });
                }
                self.sync_owned_jobs(now);
            }

            // Entries that stop load.
            Entry::CancelAsked { job, by, .. } => {
                self.add_job_event(now, *job, "stopping", stopped_by(by))
            }
            Entry::WorkflowCancelAsked { job, workflow, by } => {
                let text = format!("{by} requested to stop workflow {workflow}");
                self.add_job_event(now, *job, "workflow_stopping", text);
            }
            Entry::ThresholdFailed { job, expression, .. } => {
                let text = format!("threshold `{expression}` failed, stopping the job");
                self.add_job_event(now, *job, "threshold_broken", text);
                self.fail_steers(*job);
            }
            Entry::LimitReached { job, .. } => {
                let text =
                    "the job exceeded its deadline, stopping it in all datacenters".to_owned();
                self.add_job_event(now, *job, "timed_out", text);
                self.fail_steers(*job);
            }
            Entry::Directed { job, command } if command.finishes => {
                self.on_direction_ended(now, *job, DirectionEnd::Finished);
            }
            Entry::DirectorLost { job, .. } => {
                self.on_direction_ended(now, *job, DirectionEnd::Lost)
            }

            // Entries that end a part or a job.
            Entry::PartMoved { job, part, to, returned, .. } => {
                self.on_part_moved(now, *job, *part, to, returned.is_some());
            }
            Entry::PartContinued { job, part, end, to, .. } => {
                self.on_part_end_committed(now, *job, *part, end);
                self.on_part_continued(now, *job, to);
            }
            Entry::CleanupAssigned { job, to, cleanup, .. } => {
                self.on_cleanup_assigned(now, *job, to, cleanup);
            }
            Entry::PartEnded { job, part, end, .. } => {
                self.on_part_end_committed(now, *job, *part, end);
            }
            Entry::JobEnded { job, status, .. } => {
                if self.is_owner(*job) {
                    self.log_job_ended(*job, status);
                }
                self.on_job_end_committed(now, *job);
                self.fail_steers(*job);
            }

            Entry::Steered { job, base, steer } => self.on_steered(now, *job, *base, steer),
            Entry::Directed { job, .. } => self.on_directed(now, *job),
            Entry::Marked(mark) => self.on_annotated(mark),
            Entry::StartAsked { .. }
            | Entry::JobStarted { .. }
            | Entry::JobForgotten { .. }
            | Entry::ReadBarrier { .. }
            | Entry::Resized { .. }
            | Entry::Grown { .. }
            | Entry::Admission { .. }
            | Entry::HistoryImported { .. } => {}
        }
    }

    /// Reacts to an entry even if the state has ignored it. For example, a client whose cancel lost
    /// the race against another cancel still needs a response.
    fn on_entry_decided(&mut self, now: Time, entry: &Entry, applied: Applied) {
        match entry {
            Entry::JobAccepted { key, .. } => self.on_accepted(key),
            Entry::CancelAsked { job, .. } => {
                let all_workflows = None;
                self.on_cancel_committed(now, *job, all_workflows);
                self.fail_steers(*job);
            }
            Entry::WorkflowCancelAsked { job, workflow, .. } => {
                self.on_cancel_committed(now, *job, Some(*workflow));
            }
            Entry::JobForgotten { job } => self.on_job_forgotten(*job, applied),
            Entry::NodeRemoved { .. } => {
                self.note_removed();
                self.publish_admissions();
                // A removal can also record the wanted number of voters, so that a non-voting node
                // takes the place of the removed one.
                self.note_resized(now);
            }
            Entry::Resized { .. } | Entry::Grown { .. } => self.note_resized(now),
            Entry::Admission { change, at } => self.on_admission_decided(change, *at, applied),
            Entry::HistoryImported { gate, .. } => {
                if *gate != self.config.node {
                    self.open_history_gap();
                }
            }

            Entry::SessionOpened { .. }
            | Entry::SessionEnded { .. }
            | Entry::OwnerMoved { .. }
            | Entry::StartAsked { .. }
            | Entry::PartMoved { .. }
            | Entry::PartContinued { .. }
            | Entry::CleanupAssigned { .. }
            | Entry::JobStarted { .. }
            | Entry::Steered { .. }
            | Entry::Directed { .. }
            | Entry::DirectorLost { .. }
            | Entry::ThresholdFailed { .. }
            | Entry::LimitReached { .. }
            | Entry::PartEnded { .. }
            | Entry::JobEnded { .. }
            | Entry::Marked(_)
            | Entry::ReadBarrier { .. } => {}
        }
    }

    fn on_job_forgotten(&mut self, job: JobId, applied: Applied) {
        // A result that has not arrived by now can only come from another gate's history.
        if !self.stored.contains(&job) && applied == Applied::Changed {
            self.open_history_gap();
        }
        self.drop_job_data(job);
    }

    /// Drops what this gate keeps of a job that has left the state.
    pub(crate) fn drop_job_data(&mut self, job: JobId) {
        self.results.remove(&job);
        self.owned_jobs.remove(&job);
        self.replicas.forget(job);
        self.stored.remove(&job);
        self.has_forgotten_jobs = true;
    }

    fn log_job_ended(&mut self, job: JobId, status: &EndStatus) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        self.event(Event::JobEnded {
            job,
            test: state.name.clone(),
            status: status.clone(),
            started: state.started,
        });
    }

    /// Whether the ledger assigns a job to this gate. Always false while this gate is catching up.
    fn is_owner(&self, job: JobId) -> bool {
        let owner = self.state.jobs.get(&job).map(|job| job.gate);
        self.has_session() && owner == Some(self.config.node)
    }

    /// Replaces the state by a snapshot, and catches up on the effects of the skipped entries.
    pub(crate) fn restore_snapshot(&mut self, now: Time, snapshot: &[u8]) {
        self.state = match hyperscale_migrate::gate_snapshot(snapshot) {
            Ok(state) => state,
            Err(error) => return self.halt(None, &error),
        };
        self.peers.note_founded();
        self.peers.note_applied(self.state.applied);

        self.open_history_gap();
        self.note_resized(now);
        self.forget_steers();
        self.note_removed();
        self.publish_admissions();
        self.apply_annotations();
        self.reconcile(now);
    }
}
