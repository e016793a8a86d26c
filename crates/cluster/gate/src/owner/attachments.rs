//! Stops a part that waits for an attachment which no node has anymore.
//!
//! Every gate copies the attachments of a job. An attachment is still lost if the datacenter that
//! has published it fails before the first copy is complete, or together with all copies.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{BlobHash, JobId, PartId, PartIndex, Time};
use hyperscale_plan::Attachment;
use hyperscale_wire::{StopMode, StopReason};

use crate::Gate;

/// An attachment counts as lost if no node has sent any of it for this long. A restarting gate
/// is back by then.
const SOURCE_WAIT: Duration = Duration::from_secs(10);

const LOST: &str = "the data of `setup()` was lost with its datacenter, before a gate had a copy";

/// The attachments that parts have needed and the owner lacks, each with the time since which the
/// owner has received nothing of it.
#[derive(Debug, Clone, Default)]
pub(super) struct MissingAttachments(BTreeMap<BlobHash, Time>);

impl Gate {
    /// Tracks the attachments that open parts need and this gate lacks.
    pub(super) fn review_attachments(&mut self, now: Time, job: JobId) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        let open = state.parts.iter().zip(0..).filter(|((_, end), _)| end.is_none());
        // A silent datacenter may have a copy.
        let is_any_silent = open
            .clone()
            .any(|((target, _), _)| self.datacenters.is_silent(now, &target.datacenter));
        let missing: Vec<BlobHash> = open
            .flat_map(|(_, index)| self.missing_attachments(PartId { job, part: PartIndex(index) }))
            .collect();

        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        for hash in missing {
            let since = owned.missing_attachments.0.entry(hash).or_insert(now);
            if is_any_silent {
                *since = now;
            }
        }
    }

    /// Counts a chunk as a sign that some node still has a blob.
    pub(crate) fn note_chunk(&mut self, hash: BlobHash) {
        for owned in self.owned_jobs.values_mut() {
            owned.missing_attachments.0.remove(&hash);
        }
    }

    /// The stop for a part that needs a lost attachment. It is immediate, because cleanup needs
    /// the attachment too.
    pub(super) fn stop_for_lost_attachment(
        &self,
        now: Time,
        part: PartId,
    ) -> Option<(StopReason, StopMode)> {
        let reason = || StopReason::Test { message: LOST.to_owned(), abort: None };
        self.needs_lost_attachment(now, part).then(|| (reason(), StopMode::Now))
    }

    /// The warning for a job whose parts have needed a lost attachment.
    pub(super) fn lost_attachment_warning(&self, now: Time, job: JobId) -> Option<String> {
        let mut parts = (0..).map(PartIndex).take(self.state.jobs.get(&job)?.parts.len());
        let is_lost = parts.any(|part| self.needs_lost_attachment(now, PartId { job, part }));
        is_lost.then(|| format!("{LOST}; check whether the target needs cleaning up"))
    }

    fn needs_lost_attachment(&self, now: Time, part: PartId) -> bool {
        let Some(owned) = self.owned_jobs.get(&part.job) else { return false };
        let is_lost = |hash: &BlobHash| {
            let since = owned.missing_attachments.0.get(hash);
            since.is_some_and(|since| now >= *since + SOURCE_WAIT)
        };
        self.missing_attachments(part).iter().any(is_lost)
    }

    /// The attachments that a part can no longer get from their publisher, and this gate lacks.
    fn missing_attachments(&self, part: PartId) -> Vec<BlobHash> {
        let Some(state) = self.state.jobs.get(&part.job) else { return Vec::new() };
        let Some(owned) = self.owned_jobs.get(&part.job) else { return Vec::new() };
        let Some(target) = state.target(part.part) else { return Vec::new() };

        let mut needed: Vec<BlobHash> = target.inherited_attachments().collect();
        // Parts that share the load also wait for the values of each other.
        if self.is_shared(part.job)
            && target.cleanup.is_none()
            && let Some(own) = owned.report(usize::from(part.part.0))
        {
            let ended = owned
                .reports()
                .filter(|report| report.part != part && state.part_end(report.part.part).is_some());
            let layers = ended.flat_map(|report| &report.published.layers);
            let awaited = layers.filter(|(workflow, _)| !own.settled.contains(workflow));
            needed.extend(awaited.flat_map(|(_, values)| Attachment::blobs_in(values)));
        }

        needed.retain(|hash| self.blobs.get(*hash).is_none());
        needed
    }
}
