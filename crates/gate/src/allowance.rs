//! What each client may take of a datacenter that it shares with others: cores, and priority.

use std::collections::BTreeMap;

use hyperscale_model::ClientId;
use hyperscale_plan::{Plan, Priority};

/// A limit for all clients, and those that some have instead.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PerClient<T> {
    /// For a client that has no limit of its own.
    pub all: Option<T>,
    /// By client.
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
    /// Cores that the jobs of a client hold together, in each datacenter.
    pub cores: PerClient<u32>,
    /// The highest priority of its jobs.
    pub priority: PerClient<Priority>,
}

impl Allowances {
    /// No limits.
    pub const NONE: Self = Self {
        cores: PerClient { all: None, own: BTreeMap::new() },
        priority: PerClient { all: None, own: BTreeMap::new() },
    };

    /// Refuses a job that asks for more than its client may have. One that needs more runs with less.
    pub(crate) fn check(&self, client: &ClientId, plan: &Plan) -> Result<(), String> {
        let (run, name) = (&plan.run, client.as_str());
        if let Some(max) = self.priority.of(client).filter(|max| run.priority > *max) {
            return Err(format!(
                "the job has priority `{}`, but `{name}` may use at most `{}` (--max-priority)",
                run.priority.as_str(),
                max.as_str()
            ));
        }
        let of_workflows = plan.workflows.iter().filter_map(|workflow| workflow.cores).max();
        let asked = run.cores.or(run.workers.max(of_workflows)).unwrap_or(0);
        match self.cores.of(client).filter(|max| asked > *max) {
            Some(max) => Err(format!(
                "the job asks for {asked} cores, but `{name}` may use at most {max} (--max-cores)"
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{plan, workflow};

    #[test]
    fn a_client_asks_for_no_more_than_its_own_limits_or_those_of_all() {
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
            assert!(allowances.check(&bob, plan).unwrap_err().contains("`bob` may use at most"));
        }
    }
}
