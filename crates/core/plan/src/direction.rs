//! Plans whose number of VUs a client, the *director*, sets while the job runs.
//!
//! Scaling deviates from a plan, whereas a director's commands replace it. From the first command
//! on, only the duration of each load and its time for retiring VUs still apply.

use std::time::Duration;

use hyperscale_model::WorkflowIndex;

use crate::limits::VUS_MAX;
use crate::{InvalidPlan, LoadKind, Plan, Slice, Split, Workflow};

/// A job that needs its director fails after this time without a command.
pub const DIRECTOR_SILENCE_MAX: Duration = Duration::from_secs(60);

/// How much a job depends on its director.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Director {
    /// The job runs without a client, but one may take it over.
    Optional,
    /// The job fails after [`DIRECTOR_SILENCE_MAX`] without a command.
    Required,
}

impl Plan {
    /// Lets a client direct all workflows. Call this after stating the other policies.
    ///
    /// # Errors
    ///
    /// If the plan cannot be directed. It is unchanged then.
    pub fn set_director(&mut self, director: Director) -> Result<(), InvalidPlan> {
        self.check_directable()?;

        for workflow in &mut self.workflows {
            workflow.is_directed = true;
        }
        self.policies.needs_director = director == Director::Required;
        Ok(())
    }

    /// Whether a client may direct the job.
    #[must_use]
    pub fn is_directed(&self) -> bool {
        self.workflows.iter().any(|workflow| workflow.is_directed)
    }

    /// Whether the director decides when the job ends, so that its duration is only a limit.
    #[must_use]
    pub fn is_ended_by_director(&self) -> bool {
        self.is_directed() && self.policies.runs_until_stopped
    }

    /// The position of the core that gets a workflow's first VU, if `cores` take the VUs of a slice
    /// in turn. It balances the cores at the planned peaks, and spreads the first VUs too.
    #[must_use]
    pub fn first_core(&self, index: WorkflowIndex, slice: &Slice, cores: u32) -> u32 {
        let cores = u64::from(cores.max(1));
        let remainder = |workflow: &Workflow| slice.count(workflow.load.vus_max().into()) % cores;
        let earlier = self.workflows.iter().take(index.0.into()).map(remainder);

        let turns: u64 = if self.workflow(index).map(remainder) == Some(0) {
            // A peak that divides evenly is balanced wherever it begins, so such workflows take one
            // turn each, after all others.
            let others: u64 = self.workflows.iter().map(remainder).sum();
            others + earlier.filter(|vus| *vus == 0).count() as u64
        } else {
            earlier.sum()
        };
        u32::try_from(turns % cores).unwrap_or(0)
    }

    pub(crate) fn check_direction(&self) -> Result<(), InvalidPlan> {
        if !self.is_directed() && !self.policies.needs_director {
            return Ok(());
        }

        if !self.workflows.iter().all(|workflow| workflow.is_directed) {
            return Err(InvalidPlan::Undirectable("it must mark all of its workflows as directed"));
        }
        self.check_directable()
    }

    fn check_directable(&self) -> Result<(), InvalidPlan> {
        let loops_from_start = |workflow: &Workflow| {
            workflow.load.kind() == LoadKind::Looping
                && workflow.after.workflows.is_empty()
                && workflow.start_after.is_zero()
        };

        let problem = if !self.workflows.iter().all(loops_from_start) {
            "all workflows must start with the job, and run VUs for a duration"
        } else if !self.data.is_empty() {
            "data rows cannot be divided among an unknown number of VUs"
        } else if self.run.split == Split::Each {
            "`split: each` would multiply the number of VUs"
        } else {
            return Ok(());
        };
        Err(InvalidPlan::Undirectable(problem))
    }
}

impl Workflow {
    /// The most cores that a slice can use. A directed load may get VUs for any core later.
    #[must_use]
    pub fn cores_max(&self, slice: &Slice) -> u64 {
        if self.is_directed { slice.count(VUS_MAX.into()) } else { self.load.cores_max(slice) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Load;

    #[test]
    fn a_plan_that_is_only_partly_marked_as_directed_is_refused() {
        let mut plan = Plan::lost("test", 2);
        plan.set_director(Director::Required).unwrap();

        let mut partial = plan.clone();
        partial.workflows[1].is_directed = false;

        assert_eq!(plan.check_direction(), Ok(()));
        assert!(
            partial.check_direction().unwrap_err().to_string().contains("all of its workflows")
        );
    }

    #[test]
    fn a_number_of_iterations_cannot_be_directed() {
        let mut plan = Plan::lost("test", 2);
        plan.workflows[1].load = Load::Once { max_duration: Duration::from_secs(1) };

        let outcome = plan.set_director(Director::Optional);

        assert!(matches!(outcome, Err(InvalidPlan::Undirectable(_))));
        assert!(!plan.is_directed());
    }
}
