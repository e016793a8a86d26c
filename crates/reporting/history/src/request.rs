//! Serializable read requests, so that one gate can query the history of another.

use std::collections::BTreeSet;

use hyperscale_analysis::compare::Tolerance;
use hyperscale_api::Query;
use hyperscale_model::{ClientId, JobId};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::to_vec;

use crate::History;
use crate::error::Result;

/// A read request. Each variant documents the type of its response.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum HistoryRequest {
    /// [`hyperscale_api::Page`].
    List(Query),
    /// [`hyperscale_api::Run`], or `null`.
    Run(JobId),
    /// The result in the format in which it is stored, or `null`.
    Result(JobId),
    /// The notes of a run, as a list of [`hyperscale_results::Annotation`].
    Notes(JobId),
    /// What [`History::compare`] returns.
    Compare {
        /// The earlier run; the baseline if absent.
        before: Option<JobId>,
        /// The later run.
        after: JobId,
        /// The fraction by which a latency may grow.
        #[serde(serialize_with = "as_text")]
        tolerance: Option<Tolerance>,
    },
    /// The client that submitted the baseline of the tests with this name, if there is one.
    BaselineOwner(String),
    /// An [`crate::Archive`] of the runs after this one.
    Backup(Option<JobId>),
    /// [`crate::Catalog`].
    Catalog,
    /// An [`crate::Archive`] of these runs.
    Runs(BTreeSet<JobId>),
}

fn as_text<S: Serializer>(
    tolerance: &Option<Tolerance>,
    serializer: S,
) -> std::result::Result<S::Ok, S::Error> {
    tolerance.map(|tolerance| tolerance.to_string()).serialize(serializer)
}

impl HistoryRequest {
    /// Whether the request needs a complete history. Copying between gates does not.
    #[must_use]
    pub const fn needs_complete_history(&self) -> bool {
        !matches!(self, Self::Catalog | Self::Runs(_))
    }
}

impl History {
    /// Runs a read request, and returns the response as JSON.
    ///
    /// # Errors
    ///
    /// If the history cannot be read.
    pub fn respond(&self, request: &HistoryRequest) -> Result<Vec<u8>> {
        Ok(match request {
            HistoryRequest::List(query) => to_vec(&self.list(query)?)?,
            HistoryRequest::Run(job) => to_vec(&self.run(*job)?)?,
            HistoryRequest::Result(job) => {
                self.stored_json(*job)?.unwrap_or_else(|| "null".to_owned()).into()
            }
            HistoryRequest::Notes(job) => to_vec(&self.notes(*job)?)?,
            HistoryRequest::Compare { before, after, tolerance } => {
                to_vec(&self.compare(*before, *after, *tolerance)?)?
            }
            HistoryRequest::BaselineOwner(name) => to_vec(&self.baseline_owner(name)?)?,
            HistoryRequest::Backup(after) => to_vec(&self.archive(|job| Some(job) > *after)?)?,
            HistoryRequest::Catalog => to_vec(&self.catalog()?)?,
            HistoryRequest::Runs(jobs) => to_vec(&self.archive(|job| jobs.contains(&job))?)?,
        })
    }

    fn baseline_owner(&self, name: &str) -> Result<Option<ClientId>> {
        let run = self.baseline(name)?.map(|job| self.run(job)).transpose()?;
        Ok(run.flatten().map(|run| run.client))
    }
}
