//! The way of a result from the end of the load to the entry that ends the job.
//!
//! | Phase | Ends when |
//! |---|---|
//! | Computing | A task has built and encoded the result |
//! | Storing | This gate's disk has it |
//! | Copying | A majority of gates has it, so that the entry can be proposed |
//!
//! A job must end even if its result is too large for one of these phases. The phases then begin
//! again with only the totals and the verdict, and that result names the cause.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_model::{BlobHash, EndStatus, Fence, JobId, NodeId, Time};
use hyperscale_record::{RunEnd, RunRecord};
use hyperscale_results::JobResult;
use hyperscale_wire::EncodeError;

use crate::blob_replication::BlobReplication;
use crate::io::{Event, Output};
use crate::owner::result::judge_privately;
use crate::state::Entry;
use crate::task::Blob;
use crate::{Gate, JobChange, ProposalSubject};

/// A result keeps a record of up to this size. Each gate stores it, and each client downloads it.
const RECORD_BYTES_MAX: usize = 16 << 20;

/// The state of a job whose load has ended.
#[derive(Debug)]
pub(crate) struct Ending {
    status: EndStatus,
    /// The last event that the job had when its result was begun.
    last_event: u64,
    /// `None` while the result is being computed.
    publication: Option<Publication>,
}

/// An encoded result on its way to a majority of gates.
#[derive(Debug)]
struct Publication {
    result: FinalResult,
    entry: Entry,
    hash: BlobHash,
    bytes: usize,
    is_stored: bool,
    replication: BlobReplication,
    /// The highest offset that another gate has requested, and since when there was no progress.
    fetched: u64,
    stuck_since: Time,
}

#[derive(Debug, Clone)]
struct FinalResult {
    content: Arc<JobResult>,
    /// Set if it has only the totals.
    is_reduced: bool,
}

/// The outcome of the task that builds a result.
struct ComputedResult {
    fence: Fence,
    result: FinalResult,
    blob: Result<Blob, EncodeError>,
}

impl Ending {
    /// Frees the result, which every gate now reads from its blob.
    pub(super) fn on_committed(&mut self) {
        self.publication = None;
    }

    pub(crate) fn on_kept(&mut self, from: NodeId, hash: BlobHash) {
        if let Some(publication) = &mut self.publication {
            publication.replication.on_kept(from, hash);
        }
    }
}

impl Gate {
    /// Starts to compute the result of a job whose parts have all ended.
    pub(super) fn begin_ending(&mut self, now: Time, job: JobId, end: RunEnd) {
        let elapsed = self.elapsed(now, job);
        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };
        let status = end.status.clone();
        owned.ending = Some(Ending { status, last_event: owned.last_event, publication: None });

        let bytes = owned.statistics.estimated_bytes();
        let record = owned.record_with_names(state, elapsed, self.datacenters.names());
        let mut record = RunRecord { end: Some(end), ..record.into_owned() };
        let (fence, secrets) = (owned.fence, owned.secrets.clone());
        let bytes_max = self.config.result_bytes_max;
        let build = move || {
            let mut result = judge_privately(&mut record, &secrets);
            match record.to_file() {
                Ok(file) if file.len() <= RECORD_BYTES_MAX => {
                    result.record = Some(STANDARD.encode(file))
                }
                Ok(_) => {}
                Err(error) => result.summary.script_warnings.push(error.to_string()),
            }
            drop(record);

            // The record is the first thing to give way in a result that is too large.
            let mut blob = Blob::of(&result);
            if blob.as_ref().is_ok_and(|blob| blob.bytes.len() > bytes_max)
                && result.record.take().is_some()
            {
                blob = Blob::of(&result);
            }
            let result = FinalResult { content: Arc::new(result), is_reduced: false };
            ComputedResult { fence, result, blob }
        };
        self.compute(now, bytes, build, Self::on_result_computed);
    }

    fn on_result_computed(&mut self, now: Time, computed: ComputedResult) {
        let ComputedResult { fence, result, blob } = computed;
        let job = result.content.summary.job;
        let at = self.wall_time(now);
        let Some(owned) = self.owned_jobs.get_mut(&job).filter(|owned| owned.fence == fence) else {
            return;
        };
        let Some(ending) = &mut owned.ending else { return };
        let status = ending.status.clone();

        // Watchers get the outcome of the final evaluation.
        let known_events = std::mem::replace(&mut ending.last_event, u64::MAX);
        owned.thresholds.clone_from(&result.content.summary.thresholds);
        for event in result.content.events.iter().filter(|event| event.id > known_events) {
            let at = Duration::from_millis(event.at_ms);
            owned.add_job_event(at, &event.kind, event.text.clone());
        }

        let Blob { hash, bytes } = match blob {
            Ok(blob) if blob.bytes.len() <= self.config.result_bytes_max || result.is_reduced => {
                blob
            }
            Ok(Blob { bytes, .. }) => {
                let cause =
                    format!("the whole one has {} MiB, which is too large", bytes.len() >> 20);
                return self.reduce_result(now, result, bytes.len(), cause);
            }
            Err(error) if result.is_reduced => return self.log_malformed("result", &error),
            Err(error) => {
                return self.reduce_result(now, result, 0, format!("the gate failed: {error}"));
            }
        };

        let entry = Entry::JobEnded {
            job,
            fence,
            result: hash,
            status,
            verdict: result.content.summary.verdict,
            partial: result.content.summary.partial,
            at,
        };
        // Without a smaller result to fall back on, a failed write stops the gate, and another one
        // takes over.
        let must_fit = result.is_reduced || self.is_small(bytes.len());
        let publication = Publication {
            result,
            entry,
            hash,
            bytes: bytes.len(),
            is_stored: must_fit,
            replication: BlobReplication::new(BTreeSet::from([hash])),
            fetched: 0,
            stuck_since: now,
        };

        self.blobs.insert_hashed(hash, bytes.clone());
        self.outputs.push(if must_fit {
            Output::StoreBlob { hash, bytes }
        } else {
            Output::TryStoreBlob { hash, bytes }
        });
        self.set_publication(job, publication);
        self.review_ending(now, job);
    }

    /// Ends a job once a majority of gates holds its result.
    pub(super) fn review_ending(&mut self, now: Time, job: JobId) {
        let Some(mut publication) = self.take_publication(job) else { return };

        let is_copied = self.replicate_blobs(now, &mut publication.replication);
        if is_copied && publication.is_stored {
            self.propose(now, ProposalSubject::Job(JobChange::End, job, 0), &publication.entry);
        }

        // Without a majority, no result could be copied, so the size is not to blame.
        let has_majority = self.peers.linked_voters().count() >= self.peers.others_needed();
        if is_copied || !has_majority {
            publication.stuck_since = now;
        }

        let is_stuck = now >= publication.stuck_since + self.config.result_wait;
        if is_stuck && !publication.result.is_reduced && !self.is_small(publication.bytes) {
            let cause = "the other gates could not store the whole one".to_owned();
            return self.reduce_result(now, publication.result, publication.bytes, cause);
        }
        self.set_publication(job, publication);
    }

    /// Begins again with only the totals of a result that has `bytes`.
    fn reduce_result(&mut self, now: Time, whole: FinalResult, bytes: usize, cause: String) {
        let job = whole.content.summary.job;
        let Some(fence) = self.owned_jobs.get(&job).map(|owned| owned.fence) else { return };
        self.event(Event::ResultReduced { job, cause: cause.clone() });

        let build = move || {
            let content = Arc::new(whole.content.without_details(&cause));
            let blob = Blob::of(&*content);
            ComputedResult { fence, result: FinalResult { content, is_reduced: true }, blob }
        };
        self.compute(now, bytes, build, Self::on_result_computed);
    }

    pub(crate) fn on_result_stored(&mut self, hash: BlobHash) {
        if let Some(publication) = self.publication_of(hash) {
            publication.is_stored = true;
        }
    }

    pub(crate) fn on_result_not_stored(&mut self, now: Time, hash: BlobHash, error: &str) {
        let job = self.publication_of(hash).map(|known| known.result.content.summary.job);
        if let Some(Publication { result, bytes, .. }) =
            job.and_then(|job| self.take_publication(job))
        {
            let cause = format!("the gate could not store the whole one: {error}");
            self.reduce_result(now, result, bytes, cause);
        }
    }

    /// Counts a request for a piece of a result as progress, unless it repeats an earlier one.
    pub(crate) fn note_result_fetch(&mut self, now: Time, hash: BlobHash, offset: u64) {
        if let Some(publication) = self.publication_of(hash)
            && offset > publication.fetched
        {
            publication.fetched = offset;
            publication.stuck_since = now;
        }
    }

    fn publication_of(&mut self, hash: BlobHash) -> Option<&mut Publication> {
        let endings = self.owned_jobs.values_mut().filter_map(|owned| owned.ending.as_mut());
        endings.filter_map(|ending| ending.publication.as_mut()).find(|known| known.hash == hash)
    }

    fn take_publication(&mut self, job: JobId) -> Option<Publication> {
        self.owned_jobs.get_mut(&job)?.ending.as_mut()?.publication.take()
    }

    fn set_publication(&mut self, job: JobId, publication: Publication) {
        if let Some(ending) = self.owned_jobs.get_mut(&job).and_then(|owned| owned.ending.as_mut())
        {
            ending.publication = Some(publication);
        }
    }
}
