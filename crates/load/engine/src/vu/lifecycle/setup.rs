//! Runs the setup of a VU, and retries it if it fails.
//!
//! The *tally* counts the planned load that is missing, including the time of VUs in `failing`.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_metrics::{LoadCause, WaitEnd};
use hyperscale_net::clock;
use hyperscale_plan::LoadKind;

use super::Quota;
use crate::vu::behavior::Behavior;
use crate::vu::{Flow, Vu};

/// The delay before a failed setup is retried.
const SETUP_PAUSE: Duration = Duration::from_secs(1);

/// The maximum number of tries in a load with a fixed number of iterations.
const SETUPS_MAX: u32 = 5;

/// A setup that fails or is interrupted after this long counts as missing load.
const SETUP_LONG: Duration = Duration::from_secs(1);

/// Runs the VU's setup until it succeeds, because iterations depend on its results. In a load with
/// a fixed number of iterations, the VU ends after `SETUPS_MAX` tries. The error has no cause if
/// the first try was interrupted.
pub(super) async fn set_up(vu: &mut impl Behavior, quota: Quota) -> Result<(), Option<LoadCause>> {
    let run = Rc::clone(&vu.run);
    let control = Rc::clone(&vu.control);
    let is_timed_load = matches!(quota, Quota::Unlimited | Quota::Assigned);
    let start = clock::now();

    let mut tries = 0;
    let result = loop {
        vu.leave_iteration();
        control.unprepared_until.set(None);
        // `Next` is a success, `EndIteration` a failure that can be retried, and `EndVu` is final.
        // `None` means that the VU was interrupted.
        let ended = control.until_interrupted(pin!(vu.start())).await;
        tries += 1;
        vu.end_blocked_time(ended.map_or(WaitEnd::Interrupted, |_| WaitEnd::Answered));
        vu.interrupt_timers();
        // This rolls back the transactions that the setup has left open.
        vu.net.sessions.others.end_setup(ended == Some(Flow::Next));

        // The tally has counted a looping VU as running during its first try.
        // `has_stopped` means that the test has ended the VU on purpose.
        let is_unfinished = ended != Some(Flow::Next) && !vu.has_stopped;
        if tries == 1
            && is_unfinished
            && quota == Quota::Unlimited
            && clock::now() - start >= SETUP_LONG
        {
            run.count_as_missing(LoadCause::SetupUnfinished, start);
        }

        let is_last_try = control.is_leaving() || (!is_timed_load && tries == SETUPS_MAX);
        match ended {
            Some(Flow::EndIteration) if !is_last_try => {
                if tries == 1 {
                    // The VU counts as failing from now until the loop ends.
                    run.update_tally(|tally| {
                        tally.failing += 1;
                        // `unsent` is set if the generator itself could not send a request.
                        tally.failure_cause = vu.iteration.unsent;
                    });
                }
                let pause = pin!(vu.pause(SETUP_PAUSE));
                control.until_interrupted(pause).await;
            }
            Some(Flow::Next) => break Ok(()),
            None if tries == 1 => break Err(None),
            Some(Flow::EndIteration | Flow::EndVu) | None => break Err(Some(vu.end_cause())),
        }
    };

    if tries > 1 {
        run.update_tally(|tally| tally.failing -= 1);
    }
    // A limit that the setup has hit, such as the body size, must not count for an iteration.
    vu.iteration.limit = None;
    result
}

impl Vu {
    /// Notes that a request of the setup has failed, and that the VU goes on nevertheless. Without
    /// its login, it may only ever see a sign-in page, so its load counts as missing.
    pub fn note_failed_setup_request(&self) {
        self.control.unprepared_until.set(Some(clock::now()));
    }

    /// Counts the iteration that has just ended as missing, if a request of the setup had failed.
    /// Returns whether that is the case.
    #[inline]
    pub(in crate::vu) fn count_unprepared_iteration(&self, was_interrupted: bool) -> bool {
        let Some(counted_until) = self.control.unprepared_until.get() else { return false };
        let now = clock::now();
        self.control.unprepared_until.set(Some(now));

        if self.run.workflow().load.kind() == LoadKind::Looping {
            self.run.count_as_missing(LoadCause::SetupUnfinished, counted_until);
        } else if !was_interrupted {
            let due = self.iteration.first_due.unwrap_or(now);
            self.run.count_as_missing(LoadCause::SetupUnfinished, due);
        }
        true
    }
}
