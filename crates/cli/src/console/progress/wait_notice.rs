//! Decides when a command that shows no progress explains a wait, which would look like a hang.

/// Shorter waits are part of an ordinary start or failover.
const EXPLAIN_AFTER_MS: u64 = 3_000;

/// The state of a job's current wait.
#[derive(Default)]
pub(super) struct WaitNotice {
    /// The job time at which the wait was first seen, or last explained.
    silent_since_ms: Option<u64>,
    explained: String,
}

impl WaitNotice {
    /// Notes what the job is waiting for at a job time. Returns that reason if it is to be printed.
    pub(super) fn due_reason<'a>(
        &mut self,
        now_ms: u64,
        reason: Option<&'a str>,
    ) -> Option<&'a str> {
        let Some(reason) = reason else {
            *self = Self::default();
            return None;
        };

        let silent_for_ms = now_ms.saturating_sub(*self.silent_since_ms.get_or_insert(now_ms));
        if silent_for_ms < EXPLAIN_AFTER_MS || self.explained == reason {
            return None;
        }

        *self = Self { silent_since_ms: Some(now_ms), explained: reason.to_owned() };
        Some(reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_wait_is_explained_and_each_reason_once() {
        let mut notice = WaitNotice::default();
        let reason_at = |second| match second {
            0..2 | 4..12 => Some("cores"),
            12..20 => Some("another worker"),
            _ => None,
        };

        let printed: Vec<_> = (0..30)
            .filter_map(|second| {
                Some((second, notice.due_reason(second * 1_000, reason_at(second))?))
            })
            .collect();

        assert_eq!(printed, [(7, "cores"), (12, "another worker")]);
    }
}
