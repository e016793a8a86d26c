//! Tracks which pauses the worker of an attempt is certain to know.
//!
//! A worker that has missed a pause keeps sending, and its successor must not repeat that load.
//! Each pause is identified by the job time of its start.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_plan::Pauses;

#[derive(Debug, Default)]
pub(crate) struct KnownPauses {
    /// For each pause, the job time by which the worker knew of it.
    confirmed_at: BTreeMap<Duration, Duration>,
    /// The last pause whose end the worker may have received.
    last_resumed: Option<Duration>,
}

impl KnownPauses {
    /// For a new attempt, which gets these pauses with its offer and so cannot run into them.
    pub(crate) fn offered(pauses: &Pauses) -> Self {
        let mut known = Self::default();
        known.confirm(pauses, Duration::ZERO);
        known
    }

    /// Records that the worker has all of these pauses at the job time `at`.
    pub(crate) fn confirm(&mut self, pauses: &Pauses, at: Duration) {
        self.on_change(pauses);
        for (paused_at, _) in pauses.iter() {
            self.confirmed_at.entry(paused_at).or_insert(at);
        }
    }

    /// Handles a committed change. If it withdraws a resumption, the pause needs a new confirmation,
    /// because a worker that misses the change still resumes.
    pub(crate) fn on_change(&mut self, pauses: &Pauses) {
        let Some((paused_at, resumed_at)) = pauses.iter().last() else { return };

        if resumed_at.is_some() {
            self.last_resumed = Some(paused_at);
        } else if self.last_resumed.take() == Some(paused_at) {
            self.confirmed_at.remove(&paused_at);
        }
    }

    pub(crate) fn confirmed_at(&self, paused_at: Duration) -> Option<Duration> {
        self.confirmed_at.get(&paused_at).copied()
    }
}
