//! The choice of the run with which another is compared.

use hyperscale_model::{JobId, Verdict};
use hyperscale_results::compare::{
    ComparedRun, Comparison, Flaw, MismatchKind, Tolerance, accept, compare,
};
use hyperscale_results::{JobResult, RunOutcome, Summary};
use rusqlite::params;

use crate::{History, Result, job_at, test_of};

/// Maximum number of earlier runs from which the noise between runs is estimated.
const EQUAL_MAX: usize = 8;
/// Maximum number of earlier runs that are searched for an implicit baseline.
const BEFORE_MAX: i64 = 30;

/// The successive implicit baselines of a test.
#[derive(Default)]
struct BaselineChain {
    last: Option<JobResult>,
    /// The sound ones, each with the hash of its test.
    sound: Vec<(String, Summary)>,
}

impl History {
    /// Compares two runs. `before` defaults to the baseline of the test, or else to its last good
    /// run before `after`.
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
        let chosen = match before {
            Some(before) => Some(before),
            None => self.baseline(&after.summary.name)?.filter(|job| *job != after.summary.job),
        };
        let chosen = chosen.map(|job| self.result(job)).transpose()?.flatten();
        if before.is_some() && chosen.is_none() {
            return Ok(None);
        }
        // With both a baseline and a tolerance, earlier runs are not needed.
        let chain = match (&chosen, tolerance) {
            (Some(_), Some(_)) => BaselineChain::default(),
            _ => self.chain_before(&after.summary, tolerance)?,
        };
        let before = chosen.as_ref().or(chain.last.as_ref());
        before.map(|before| chain.compare(before, &after, tolerance)).transpose()
    }

    fn chain_before(&self, run: &Summary, tolerance: Option<Tolerance>) -> Result<BaselineChain> {
        let jobs = {
            let db = self.db();
            let mut query = db.prepare(
                "SELECT job FROM runs WHERE name = ?1 AND job < ?2 AND cause IS NULL \
                 AND outcome != 'stopped' ORDER BY job DESC LIMIT ?3",
            )?;
            let values = params![run.name, run.job.to_string(), BEFORE_MAX];
            let jobs = query.query_map(values, |row| job_at(row, 0))?;
            jobs.collect::<std::result::Result<Vec<JobId>, _>>()?
        };
        let mut chain = BaselineChain::default();
        for job in jobs.into_iter().rev() {
            if let Some(next) = self.result(job)? {
                chain.offer(next, tolerance)?;
            }
        }
        Ok(chain)
    }
}

impl BaselineChain {
    fn compare(
        &self,
        before: &JobResult,
        after: &JobResult,
        tolerance: Option<Tolerance>,
    ) -> Result<Comparison> {
        let test = test_of(before)?;
        let equal = self.sound.iter().filter(|(other, _)| *other == test);
        let equal: Vec<&Summary> = equal.map(|(_, summary)| summary).collect();
        let latest = &equal[equal.len().saturating_sub(EQUAL_MAX)..];
        Ok(compare(ComparedRun::Result(before), ComparedRun::Result(after), tolerance, latest))
    }

    /// Makes `next` the baseline unless it may be worse: otherwise a regression would become the
    /// norm for the next run. A failed run serves only until there is a better one.
    fn offer(&mut self, next: JobResult, tolerance: Option<Tolerance>) -> Result<()> {
        let rank = Rank::of(&next);
        let is_taken = match &self.last {
            _ if rank == Rank::Never => false,
            None => true,
            Some(last) if Rank::of(last) != rank => rank > Rank::of(last),
            Some(_) if rank == Rank::Flawed => true,
            Some(last) => {
                let mut comparison = self.compare(last, &next, tolerance)?;
                // A changed test becomes the norm, unless its own comparison has refused that.
                if next.summary.verdict != Verdict::Inconclusive {
                    accept(&mut comparison, &[MismatchKind::Steps, MismatchKind::Load]);
                }
                let is_refused =
                    next.summary.verdict == Verdict::Inconclusive && comparison.is_alarming();
                !is_refused && replaces(&comparison, &last.summary, &next.summary)
            }
        };
        if is_taken {
            if rank == Rank::Sound && !next.summary.partial {
                self.sound.push((test_of(&next)?, next.summary.clone()));
            }
            self.last = Some(next);
        }
        Ok(())
    }
}

/// The fitness of a run as a baseline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Never,
    /// A comparison with it is inconclusive, with the reason.
    Flawed,
    /// A threshold failed, or the load was scaled by hand.
    Failed,
    Sound,
}

impl Rank {
    fn of(JobResult { summary, events, .. }: &JobResult) -> Self {
        match Flaw::of(summary) {
            Some(Flaw::Incomplete(_) | Flaw::Inconclusive) => Self::Never,
            Some(Flaw::Limited | Flaw::OnlyFailures | Flaw::Unanswered) => Self::Flawed,
            None if RunOutcome::of(summary) == RunOutcome::Failed => Self::Failed,
            None if events.iter().any(|event| event.kind == "scaled") => Self::Failed,
            None => Self::Sound,
        }
    }
}

/// If the comparison was inconclusive, the second run replaces the first only if the first is the
/// obstacle: it has other steps, far fewer requests, or as many and is the slower one.
fn replaces(comparison: &Comparison, last: &Summary, next: &Summary) -> bool {
    if comparison.inconclusive.is_none() {
        return !comparison.is_worse;
    }
    let (old, new) = (last.totals.requests, next.totals.requests);
    let is_known = |name: &String| last.steps.iter().any(|step| step.name == *name);
    let has_other_steps = new > 0 && !next.steps.iter().any(|step| is_known(&step.name));
    let is_no_slower = next.latency_us.p50 <= last.latency_us.p50;
    has_other_steps || new / 2 > old || (new >= old / 2 && is_no_slower)
}
