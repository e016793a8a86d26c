//! The choice of the run with which another is compared.
//!
//! A user can name that run, or set a baseline for the test. Otherwise, the baseline is implicit:
//! the earlier runs are replayed from the oldest, and each replaces the baseline unless it may be
//! worse. Simply taking the previous run would make a regression the norm for the next one.

use hyperscale_analysis::compare::{
    ComparedRun, Comparison, Flaw, MismatchKind, Tolerance, accept, compare,
};
use hyperscale_model::{JobId, Verdict};
use hyperscale_results::{JobResult, RunOutcome, Summary};
use rusqlite::params;

use crate::History;
use crate::error::{HistoryError, Result};
use crate::run_tables::test_hash;
use crate::sql::job_at;

/// Maximum number of earlier runs from which the noise between runs is estimated.
const NOISE_RUNS_MAX: usize = 8;
/// Maximum number of earlier runs that are searched for an implicit baseline.
const CANDIDATES_MAX: i64 = 30;

/// The successive implicit baselines of a test.
#[derive(Default)]
struct BaselineChain {
    current: Option<JobResult>,
    /// The baselines so far that are [`Rank::Sound`] and lack no load or metrics, oldest first.
    noise_samples: Vec<NoiseSample>,
    /// The newest run that was skipped because its result is damaged.
    damaged: Option<JobId>,
}

/// A run that helps to estimate how much the results of an unchanged test vary.
struct NoiseSample {
    test_hash: String,
    summary: Summary,
}

impl History {
    /// Compares two runs. `before` defaults to the baseline of the test, or else to its last good
    /// run before `after`. Returns `None` if a named run is unknown, or there is no such default.
    /// `tolerance` is the percentage by which a latency may grow without being a regression.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn compare(
        &self,
        before: Option<JobId>,
        after: JobId,
        tolerance: Option<Tolerance>,
    ) -> Result<Option<Comparison>> {
        let Some(after) = self.result(after)? else { return Ok(None) };

        // A run that is the baseline of its test is compared with an earlier run instead.
        let explicit_job = match before {
            Some(before) => Some(before),
            None => self.baseline(&after.summary.name)?.filter(|job| *job != after.summary.job),
        };
        let explicit = match explicit_job {
            Some(job) => self.result(job)?,
            None => None,
        };
        if before.is_some() && explicit.is_none() {
            return Ok(None);
        }

        // Earlier runs provide the default baseline, and their noise gives the default tolerance.
        let chain = if explicit.is_some() && tolerance.is_some() {
            BaselineChain::default()
        } else {
            self.chain_before(&after.summary, tolerance)?
        };

        let Some(baseline) = explicit.as_ref().or(chain.current.as_ref()) else {
            // A run whose only possible baseline is damaged must not pass as a first run.
            return chain.damaged.map_or(Ok(None), |job| Err(HistoryError::Damaged(job)));
        };
        Ok(Some(chain.compare(baseline, &after, tolerance)?))
    }

    fn chain_before(&self, run: &Summary, tolerance: Option<Tolerance>) -> Result<BaselineChain> {
        let mut chain = BaselineChain::default();
        for job in self.completed_runs_before(run)?.into_iter().rev() {
            match self.result(job) {
                Ok(Some(candidate)) => chain.consider(candidate, tolerance)?,
                Ok(None) => {}
                Err(HistoryError::Damaged(_)) => {
                    tracing::warn!(%job, "the comparison skips a run whose results are damaged");
                    chain.damaged = Some(job);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(chain)
    }

    /// The earlier runs with the same name that did not end early, newest first.
    fn completed_runs_before(&self, run: &Summary) -> Result<Vec<JobId>> {
        let db = self.db();
        let mut query = db.prepare(
            "SELECT job FROM runs WHERE name = ?1 AND job < ?2 AND cause IS NULL \
             AND outcome != 'stopped' ORDER BY job DESC LIMIT ?3",
        )?;
        let values = params![run.name, run.job.to_string(), CANDIDATES_MAX];
        let jobs = query.query_map(values, |row| job_at(row, 0))?;
        Ok(jobs.collect::<rusqlite::Result<_>>()?)
    }
}

impl BaselineChain {
    /// Compares two runs, given the noise among the latest baselines with the same test as
    /// `before`.
    fn compare(
        &self,
        before: &JobResult,
        after: &JobResult,
        tolerance: Option<Tolerance>,
    ) -> Result<Comparison> {
        let test = test_hash(before)?;
        let samples = self.noise_samples.iter().filter(|sample| sample.test_hash == test);
        let summaries: Vec<&Summary> = samples.map(|sample| &sample.summary).collect();
        let latest = &summaries[summaries.len().saturating_sub(NOISE_RUNS_MAX)..];

        Ok(compare(ComparedRun::Result(before), ComparedRun::Result(after), tolerance, latest))
    }

    /// Makes the next run the baseline, if it qualifies.
    fn consider(&mut self, candidate: JobResult, tolerance: Option<Tolerance>) -> Result<()> {
        if !self.qualifies(&candidate, tolerance)? {
            return Ok(());
        }

        if Rank::of(&candidate) == Rank::Sound && !candidate.summary.partial {
            self.noise_samples.push(NoiseSample {
                test_hash: test_hash(&candidate)?,
                summary: candidate.summary.clone(),
            });
        }
        self.current = Some(candidate);
        Ok(())
    }

    /// Whether a run replaces the current baseline. The better rank wins, so a failed run serves
    /// only until there is a better one. Between runs of equal rank, their comparison decides.
    fn qualifies(&self, candidate: &JobResult, tolerance: Option<Tolerance>) -> Result<bool> {
        let rank = Rank::of(candidate);
        if rank == Rank::Unusable {
            return Ok(false);
        }
        let Some(current) = &self.current else { return Ok(true) };
        if rank != Rank::of(current) {
            return Ok(rank > Rank::of(current));
        }
        // Flawed runs cannot be compared, so the newer one wins.
        if rank == Rank::Flawed {
            return Ok(true);
        }

        let mut comparison = self.compare(current, candidate, tolerance)?;
        if candidate.summary.verdict != Verdict::Inconclusive {
            // A test whose steps or load have changed becomes the norm.
            // With these differences accepted, what the runs have in common decides.
            accept(&mut comparison, &[MismatchKind::Steps, MismatchKind::Load]);
        } else if comparison.is_alarming() {
            // A usable run is inconclusive only because of its own comparison with a baseline. The
            // doubt remains: a metric may have gotten worse, or the steps or the load differ.
            return Ok(false);
        }

        // This field has the reason why the comparison could not decide, if there is one.
        if comparison.inconclusive.is_some() {
            return Ok(is_baseline_the_obstacle(&current.summary, &candidate.summary));
        }
        Ok(!comparison.is_worse)
    }
}

/// The fitness of a run as a baseline, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The run ended early, or did not run as planned.
    Unusable,
    /// Its latencies say nothing about the target. A comparison with it is inconclusive, but can at
    /// least tell the user why.
    Flawed,
    /// A threshold failed, or the load was scaled by hand.
    Failed,
    Sound,
}

impl Rank {
    fn of(JobResult { summary, events, .. }: &JobResult) -> Self {
        match Flaw::of(summary) {
            Some(Flaw::Incomplete(_) | Flaw::Inconclusive) => Self::Unusable,
            Some(Flaw::Limited | Flaw::OnlyFailures | Flaw::Unanswered) => Self::Flawed,
            None if RunOutcome::of(summary) == RunOutcome::Failed => Self::Failed,
            None if events.iter().any(|event| event.kind == "scaled") => Self::Failed,
            None => Self::Sound,
        }
    }
}

/// Whether an inconclusive comparison is due to the baseline, which should then be replaced: it has
/// entirely different steps, far fewer requests, or about as many and is not the faster run.
fn is_baseline_the_obstacle(baseline: &Summary, candidate: &Summary) -> bool {
    let old_requests = baseline.totals.requests;
    let new_requests = candidate.totals.requests;
    let has_far_more_requests = new_requests / 2 > old_requests;
    let has_enough_requests = new_requests >= old_requests / 2;

    let is_in_baseline = |name: &str| baseline.steps.iter().any(|step| step.name == name);
    let has_common_step = candidate.steps.iter().any(|step| is_in_baseline(&step.name));
    let has_other_steps = new_requests > 0 && !has_common_step;

    let is_as_fast = candidate.latency_us.p50 <= baseline.latency_us.p50;
    has_other_steps || has_far_more_requests || (has_enough_requests && is_as_fast)
}
