//! Annotations of runs: notes, baselines, and deletions.
//!
//! Each gate keeps its own history, so each must apply every annotation. The state holds the latest
//! ones for gates that catch up from a snapshot.

use std::time::Duration;

use hyperscale_api::RequestErrorKind;
use hyperscale_model::{ClientId, JobId, Time, WallTime};
use hyperscale_results::{Annotation, AnnotationContent};

use crate::reply::{Reply, RequestId};
use crate::waiting::Awaited;
use crate::{Gate, Output};

impl Gate {
    /// Proposes a note or a baseline. The client gets its response when the entry is committed.
    pub(crate) fn annotate(
        &mut self,
        now: Time,
        id: RequestId,
        by: ClientId,
        job: JobId,
        what: AnnotationContent,
    ) {
        if let Some(message) = self.why_not_ready() {
            return self.reply_error(id, RequestErrorKind::NotReady, &message);
        }

        // The latest baseline must win, even if the previous one came from a gate with a fast
        // clock.
        let earlier = self.state.annotations.iter().filter(|annotation| {
            matches!(what, AnnotationContent::Baseline { .. }) && annotation.what == what
        });
        let at = earlier
            .map(|annotation| WallTime(annotation.at.0 + 1))
            .fold(self.wall_time(now), Ord::max);

        let annotation = Annotation { job, by, at, what };
        self.waiting.add(now, id, Awaited::Annotation(annotation));
        self.review_waiting(now);
    }

    /// Adds a committed annotation to the history, and to the events of a running job.
    pub(crate) fn on_annotated(&mut self, annotation: &Annotation) {
        self.outputs.push(Output::StoreMark { mark: annotation.clone() });
        if annotation.what == AnnotationContent::Deletion
            && !self.state.jobs.contains_key(&annotation.job)
        {
            self.drop_job_data(annotation.job);
        }

        let has_ended = self.state.is_over(annotation.job);
        if let AnnotationContent::Note { at_ms, text } = &annotation.what
            && !has_ended
            && let Some(owned) = self.owned_jobs.get_mut(&annotation.job)
        {
            // A snapshot can repeat notes.
            let text = format!("{text} ({})", annotation.by);
            owned.add_job_event_once(Duration::from_millis(*at_ms), "note", text);
        }

        let done = self.waiting.take(
            |waiting| matches!(&waiting.awaited, Awaited::Annotation(asked) if asked == annotation),
        );
        for waiting in done {
            self.reply(waiting.id, Reply::Marked);
        }
    }

    /// Applies the annotations of a snapshot, which may be new to this gate.
    pub(crate) fn apply_annotations(&mut self) {
        let annotations = self.state.annotations.clone();
        for annotation in &annotations {
            self.on_annotated(annotation);
        }
    }
}
