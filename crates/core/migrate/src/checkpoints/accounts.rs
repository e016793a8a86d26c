//! Checkpoints from before 0.2.0, whose attempts have no account of their load.

use std::collections::BTreeMap;

use hyperscale_metrics::{AttemptProgress, Histogram, LoadCause, LoadCounts, Stats};
use hyperscale_model::{AttemptId, DeltaSeq, PartIndex};
use rmpv::Value;
use serde::Serialize;

use crate::ReadError;
use crate::packed::{Parts as _, typed, untyped};

/// The stored fields of [`hyperscale_metrics::AttemptTotals`] that such a checkpoint can fill.
#[derive(Default, Serialize)]
struct Reported {
    counts: LoadCounts,
    finished: u64,
    cut: u64,
}

/// Gives each attempt an account with its finished iterations.
///
/// Interrupted and dropped iterations are known only for each datacenter. If a single workflow has
/// reported there, they enter its account. With several, they cannot be attributed.
pub(super) fn convert(statistics: &mut Value) -> Result<(), ReadError> {
    let has_account = |source: &mut Value| source.field("reported").is_some();
    if statistics.members_of("sources").into_iter().any(has_account) {
        return Ok(());
    }

    let totals: BTreeMap<PartIndex, Stats<Histogram>> = typed(statistics.required("totals")?)?;
    let mut sources: BTreeMap<AttemptId, AttemptProgress> = typed(statistics.required("sources")?)?;

    let mut accounts = BTreeMap::<AttemptId, Reported>::new();
    for (part, totals) in &totals {
        if let Some(attempt) = attempt_of_only_workflow(&sources, *part) {
            accounts.insert(attempt, Reported::of(totals));
        }
    }

    for (attempt, source) in &mut sources {
        let account = accounts.remove(attempt).unwrap_or_default();
        source.reported = typed(&untyped(&Reported { finished: source.iterations, ..account })?)?;
    }
    statistics.put("sources", untyped(&sources)?);
    Ok(())
}

/// The first attempt that has reported in a datacenter, if all such attempts have one workflow.
fn attempt_of_only_workflow(
    sources: &BTreeMap<AttemptId, AttemptProgress>,
    part: PartIndex,
) -> Option<AttemptId> {
    let mut attempts = sources.iter().filter_map(|(id, source)| {
        (id.shard.part == part && source.watermark.contiguous() > DeltaSeq::NONE).then_some(*id)
    });
    let first = attempts.next()?;
    attempts.all(|other| other.shard.workflow == first.shard.workflow).then_some(first)
}

impl Reported {
    fn of(totals: &Stats<Histogram>) -> Self {
        let mut counts = LoadCounts::default();
        counts
            .count_missing(LoadCause::NoFreeVu, totals.dropped.saturating_sub(totals.dropped_late));
        counts.count_missing(LoadCause::GeneratorLate, totals.dropped_late);
        Self { counts, finished: 0, cut: totals.iterations_cut }
    }
}
