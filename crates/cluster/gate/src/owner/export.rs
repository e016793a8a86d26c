//! Hands the windows of a job to the gate's own outputs, so that none is added up twice.
//!
//! The owner first *claims* windows, and releases them once a majority of gates has stored the
//! claim. The next owner thus knows all that may have been sent, and an owner that is frozen or cut
//! off sends nothing more.
//!
//! | Pending claim | Effect of a request for windows |
//! |---|---|
//! | None, or one for another cursor | Claims the new windows, and returns none |
//! | Not stored by a majority yet | Returns no windows |
//! | Stored by a majority | Returns the claimed windows, and clears the claim |

use std::time::Duration;

use hyperscale_api::RequestErrorKind;
use hyperscale_model::{Fence, JobId};

use crate::Gate;
use crate::chart_update::{ChartCursor, ChartUpdate};
use crate::export_progress::{Export, Exported};
use crate::owner::OwnedJob;
use crate::replicas::{Change, Replication};
use crate::reply::{Reply, RequestId};

/// The export of a job by its current owner.
#[derive(Debug, Default)]
pub(super) struct Exporting {
    pub(super) inherited: Exported,
    /// The last claim of any owner that replicas have got.
    pub(super) claimed: Option<Exported>,
    pending: Option<Claim>,
}

/// Windows that wait until a majority of gates knows that they may be sent.
#[derive(Debug)]
struct Claim {
    /// The cursor of the request for which the windows were claimed.
    after: ChartCursor,
    update: ChartUpdate,
    /// The position of the replicas that includes the claim, once it has one.
    position: Option<u64>,
}

impl Claim {
    fn is_stored_by_majority(&self, replication: &Replication) -> bool {
        self.position.is_some_and(|position| position <= replication.promised())
    }
}

impl Exporting {
    /// `shown` is the bound to assume if the replica has no claim. A release that exported without
    /// claims may have stored it.
    pub(super) fn taken_over(claimed: Option<Exported>, shown: Duration) -> Self {
        let guess =
            Exported { certainly: shown.saturating_sub(Duration::from_secs(2)), at_most: shown };
        Self { inherited: claimed.unwrap_or(guess), claimed, pending: None }
    }
}

impl OwnedJob {
    /// Claims the windows of `update`.
    fn claim(&mut self, after: ChartCursor, update: ChartUpdate) {
        let before = self.exporting.claimed.unwrap_or(self.exporting.inherited);
        let at_most = before.at_most.max(update.seen.until);
        // Late metrics change windows that were sent before; inherited ones are not sent again.
        let first = Duration::from_millis(update.windows.first().map_or(0, |window| window.at_ms));
        let inherited = Some(self.exporting.inherited.at_most).filter(|until| after.until < *until);
        let claim = Exported { certainly: first.max(inherited.unwrap_or_default()), at_most };

        self.exporting.claimed = Some(claim);
        self.changes.push(Change::Exported(claim));
        self.statistics.is_dirty = true;
        self.exporting.pending = Some(Claim { after, update, position: None });
    }

    /// Notes that the changes so far have got their positions.
    pub(crate) fn on_changes_added(&mut self) {
        if let Some(claim) = &mut self.exporting.pending {
            claim.position.get_or_insert(self.replication.position());
        }
    }
}

impl Gate {
    pub(crate) fn list_owned(&mut self, id: RequestId) {
        let owned = self.owned_jobs.iter().map(|(job, owned)| (*job, owned.fence)).collect();
        self.reply(id, Reply::Owned(owned));
    }

    /// Responds with the windows after the cursor that the gate's outputs may send now.
    pub(crate) fn export(&mut self, id: RequestId, job: JobId, fence: Fence, after: ChartCursor) {
        let owned = self.owned_jobs.get_mut(&job).filter(|owned| owned.fence == fence);
        let Some((owned, state)) = owned.zip(self.state.jobs.get(&job)) else {
            return self.reply_error(id, RequestErrorKind::NotFound, "another gate owns the job");
        };

        let is_over = state.ended.is_some();
        let elapsed = owned.statistics.series().newest();
        let update = match owned.exporting.pending.take().filter(|claim| claim.after == after) {
            // An ended job gets no further owner, so its windows need no claim.
            _ if is_over => Some(owned.new_charts(state, elapsed, after)),
            Some(claim) if claim.is_stored_by_majority(&owned.replication) => Some(claim.update),
            Some(claim) => {
                owned.exporting.pending = Some(claim);
                None
            }
            None => {
                let update = owned.new_charts(state, elapsed, after);
                if !update.windows.is_empty() {
                    owned.claim(after, update);
                }
                None
            }
        };

        // This tells the outputs which windows earlier owners have sent, or may have sent.
        let inherited = owned.exporting.inherited;
        self.reply(id, Reply::Export(Box::new(Export { update, inherited, is_over })));
    }
}
