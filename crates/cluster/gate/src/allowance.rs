//! Per-client limits on cores and priority in shared datacenters.

use std::collections::BTreeMap;

use hyperscale_model::ClientId;
use hyperscale_plan::{Plan, Priority};

/// A default limit with overrides for individual clients.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PerClient<T> {
    /// For a client that has no limit of its own.
    pub all: Option<T>,
    /// Overrides, which may be higher or lower than the default.
    pub own: BTreeMap<ClientId, T>,
}

impl<T: Copy> PerClient<T> {
    pub(crate) fn of(&self, client: &ClientId) -> Option<T> {
        self.own.get(client).copied().or(self.all)
    }
}

/// Limits on the cores and the priority of clients.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Allowances {
    /// Total cores of a client's jobs in each datacenter.
    pub cores: PerClient<u32>,
    /// Highest priority of a client's jobs.
    pub priority: PerClient<Priority>,
}

impl Allowances {
    /// No limits.
    pub const NONE: Self = Self {
        cores: PerClient { all: None, own: BTreeMap::new() },
        priority: PerClient { all: None, own: BTreeMap::new() },
    };

    /// Refuses a job that explicitly requests more than the limit. A job that merely needs more
    /// runs with less.
    pub(crate) fn check(&self, client: &ClientId, plan: &Plan) -> Result<(), AllowanceError> {
        let run = &plan.run;
        if let Some(max) = self.priority.of(client)
            && run.priority > max
        {
            return Err(AllowanceError::Priority {
                client: client.clone(),
                asked: run.priority,
                max,
            });
        }

        // Each worker that the test asks for takes at least one core.
        let workflow_cores = plan.workflows.iter().filter_map(|workflow| workflow.cores).max();
        let asked = run.cores.or(run.workers.max(workflow_cores)).unwrap_or(0);
        if let Some(max) = self.cores.of(client)
            && asked > max
        {
            return Err(AllowanceError::Cores { client: client.clone(), asked, max });
        }
        Ok(())
    }
}

/// A job asks for more than its client may use.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AllowanceError {
    #[error(
        "the job has priority `{}`, but `{client}` may use at most `{}` (--max-priority)",
        .asked.as_str(),
        .max.as_str()
    )]
    Priority { client: ClientId, asked: Priority, max: Priority },
    #[error("the job asks for {asked} cores, but `{client}` may use at most {max} (--max-cores)")]
    Cores { client: ClientId, asked: u32, max: u32 },
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{plan, workflow};

    #[test]
    fn a_client_is_bound_by_its_override_or_the_default_limit() {
        let [ann, bob] = ["ann", "bob"].map(ClientId::from);
        let allowances = Allowances {
            cores: PerClient { all: Some(2), own: [(ann.clone(), 4)].into() },
            priority: PerClient {
                all: Some(Priority::Normal),
                own: [(ann.clone(), Priority::High)].into(),
            },
        };
        let usual = plan(vec![workflow("a")]);
        let mut asking = [usual.clone(), usual.clone(), usual.clone(), usual.clone()];
        asking[0].run.cores = Some(3);
        asking[1].run.workers = Some(3);
        asking[2].workflows[0].cores = Some(3);
        asking[3].run.priority = Priority::High;

        assert_eq!(allowances.check(&bob, &usual), Ok(()));
        for plan in &asking {
            assert_eq!(allowances.check(&ann, plan), Ok(()));
            let refusal = allowances.check(&bob, plan).unwrap_err().to_string();
            assert!(refusal.contains("`bob` may use at most"));
        }
    }
}
