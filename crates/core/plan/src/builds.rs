//! Runs that send the same load to two builds of the target, in order to compare them.
//!
//! The plan of such a run is that of the new build, and contains the plan of the old one. Both have
//! the same workflows, loads, and data, so gates and managers place and account for the outer plan
//! alone. Only a worker's engine runs each attempt twice.
//!
//! The secrets and the published values of both builds share one map. Those of the old build have a
//! prefix there, which no name in a test can have.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Context, DataSource, LocalIndex, Plan, Publish, Secrets, Workflow};

const OLD_PREFIX: &str = "old build: ";

/// One of two builds of the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Build {
    /// The build under test, to which the thresholds apply.
    New,
    /// The build that it is compared with.
    Old,
}

/// The role of a plan in a run with two builds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BuildRole {
    /// It is the plan of the job.
    New(Box<Pairing>),
    /// It is the plan within a [`Pairing`].
    Old,
}

/// The old build of a run, and the terms of the comparison.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Pairing {
    /// The test, compiled for the old build.
    pub plan: Plan,
    /// When the new build counts as worse.
    #[serde(flatten)]
    pub terms: ComparisonTerms,
}

/// The flags of a comparison, in the syntax of the command line.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ComparisonTerms {
    /// The value of `--tolerance`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerance: Option<String>,
    /// The values of `--accept`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<String>,
    /// The servers that `--against` names, in the form `http://host:port`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<String>,
}

/// The reason why two plans cannot run as the builds of one job.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PairingError {
    /// They would not do the same work.
    #[error("the two builds must get the same test, but their {0} differ")]
    Different(&'static str),
    /// The job's load is not fixed in advance.
    #[error("a capacity search, or a load that a client directs, cannot have two builds")]
    OpenLoad,
    /// A handcrafted plan has the roles wrong.
    #[error("the plan of the old build must lie directly within that of the new one")]
    WrongRole,
}

impl Build {
    /// The tag or label under which outputs tell the builds apart.
    pub const TAG: &str = "variant";

    /// The name of a value that a workflow publishes if the test has aborted for the old build.
    pub const OLD_HAS_ABORTED: &str = "the old build has aborted";

    /// The value of [`Self::TAG`].
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Old => "old",
        }
    }

    /// The name of a secret or a published value of the old build, in the map of both builds.
    #[must_use]
    pub fn old_name(name: &str) -> String {
        format!("{OLD_PREFIX}{name}")
    }
}

impl Plan {
    /// The build that this plan sends its load to; `None` unless the run has two.
    #[must_use]
    pub const fn build(&self) -> Option<Build> {
        match self.run.build {
            Some(BuildRole::New(_)) => Some(Build::New),
            Some(BuildRole::Old) => Some(Build::Old),
            None => None,
        }
    }

    /// The old build of a job that has two.
    #[must_use]
    pub fn pairing(&self) -> Option<&Pairing> {
        match &self.run.build {
            Some(BuildRole::New(pairing)) => Some(pairing),
            Some(BuildRole::Old) | None => None,
        }
    }

    /// The number of times that a job sends its planned load: 1 or 2.
    #[must_use]
    pub fn build_count(&self) -> u32 {
        if self.pairing().is_some() { 2 } else { 1 }
    }

    /// Adds the old build to this plan, and those of its secrets that differ to `secrets`.
    ///
    /// # Errors
    ///
    /// If the two plans would not do the same work.
    pub fn pair_with(
        &mut self,
        secrets: &mut Secrets,
        (mut old, old_secrets): (Self, Secrets),
        terms: ComparisonTerms,
    ) -> Result<(), PairingError> {
        self.check_same_work(&old)?;

        for (name, value) in old_secrets.0 {
            if secrets.0.get(&name) != Some(&value) {
                self.secrets.push(Build::old_name(&name));
                secrets.0.insert(Build::old_name(&name), value);
            }
        }
        self.needs.merge(&old.needs);

        // The default name of a step contains its URL, which may include the host.
        old.steps.clone_from(&self.steps);
        (old.source, old.invocation) = (None, None);
        // Of the old build, a result keeps only the metrics of its requests.
        old.run = self.run.clone();
        old.run.observe.scrape.clear();
        (old.run.samples, old.run.logs_failures) = (0, false);
        old.run.build = Some(BuildRole::Old);

        self.run.build = Some(BuildRole::New(Box::new(Pairing { plan: old, terms })));
        Ok(())
    }

    /// Checks that the plan of a job may have its role, and that both builds do the same work.
    pub(crate) fn check_pairing(&self) -> Result<(), PairingError> {
        match &self.run.build {
            None => Ok(()),
            Some(BuildRole::New(pairing)) if pairing.plan.build() == Some(Build::Old) => {
                self.check_same_work(&pairing.plan)
            }
            Some(_) => Err(PairingError::WrongRole),
        }
    }

    fn check_same_work(&self, old: &Self) -> Result<(), PairingError> {
        if [self, old].iter().any(|plan| plan.is_directed() || plan.run.searching.is_some()) {
            return Err(PairingError::OpenLoad);
        }

        let comparisons = [
            ("workflows or loads", are_alike(&self.workflows, &old.workflows, has_same_load)),
            ("data sources", are_alike(&self.data, &old.data, has_same_rows)),
            ("steps", are_alike(&self.steps, &old.steps, |a, b| a.workflow == b.workflow)),
            ("checks", are_alike(&self.checks, &old.checks, |a, b| a.step == b.step)),
            ("custom metrics", self.metrics == old.metrics),
        ];
        match comparisons.into_iter().find(|(_, is_same)| !is_same) {
            Some((subject, _)) => Err(PairingError::Different(subject)),
            None => Ok(()),
        }
    }

    /// The values that a workflow may publish: its own, and then those of the old build.
    #[must_use]
    pub fn all_published(&self, workflow: &Workflow) -> Vec<Publish> {
        let mut all = workflow.publish.clone();
        if self.pairing().is_some() {
            let renamed =
                |own: &Publish| Publish { name: Build::old_name(&own.name), ..own.clone() };
            all.extend(workflow.publish.iter().map(renamed));
            let name = Build::OLD_HAS_ABORTED.to_owned();
            all.push(Publish { name, local: LocalIndex(0), collect: None });
        }
        all
    }
}

impl Secrets {
    /// The secrets as the old build reads them. Those of the new build remain, so that they are
    /// still masked.
    #[must_use]
    pub fn of_old_build(&self) -> Self {
        let mut secrets = self.clone();
        for (name, value) in old_entries(&self.0) {
            if let Some(of_new_build) = secrets.0.insert(name.clone(), value) {
                secrets.0.insert(Build::old_name(&name), of_new_build);
            }
        }
        secrets
    }
}

impl Context {
    /// Only the values that the old build has published.
    #[must_use]
    pub fn of_old_build(&self) -> Self {
        let layers = self.layers.iter().map(|(index, layer)| (*index, old_entries(layer)));
        Self { layers: layers.collect() }
    }
}

/// The entries of the old build, without their prefix.
fn old_entries<T: Clone>(both: &BTreeMap<String, T>) -> BTreeMap<String, T> {
    let entries = both.iter().filter_map(|(name, value)| {
        Some((name.strip_prefix(OLD_PREFIX)?.to_owned(), value.clone()))
    });
    entries.collect()
}

fn are_alike<T>(new: &[T], old: &[T], is_alike: impl Fn(&T, &T) -> bool) -> bool {
    new.len() == old.len() && new.iter().zip(old).all(|(new, old)| is_alike(new, old))
}

fn has_same_load(new: &Workflow, old: &Workflow) -> bool {
    (&new.name, &new.after, &new.load) == (&old.name, &old.after, &old.load)
        && (new.start_after, new.graceful_stop) == (old.start_after, old.graceful_stop)
        && new.publish == old.publish
        && new.data() == old.data()
}

/// The content of the rows may differ, for example because each build has its own accounts.
fn has_same_rows(new: &DataSource, old: &DataSource) -> bool {
    *new == DataSource { blob: new.blob, ..old.clone() }
}
