//! Runs the setup of a VU, and retries it if it fails.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;

use super::Quota;
use crate::vu::Flow;
use crate::vu::behavior::Behavior;

/// The delay before a failed setup is retried, and the maximum number of tries in a load with a
/// fixed number of iterations.
const SETUP_PAUSE: Duration = Duration::from_secs(1);

const SETUPS_MAX: u32 = 5;

/// A setup that fails or is cut after this long counts as missing load.
const SETUP_LONG: Duration = Duration::from_secs(1);

/// Runs the VU's setup until it succeeds, because iterations depend on its results. In a load with
/// a fixed number of iterations, the VU ends after `SETUPS_MAX` tries. The error has no cause if
/// the first try was cut.
pub(super) async fn set_up(vu: &mut impl Behavior, quota: Quota) -> Result<(), Option<LoadCause>> {
    let (run, control) = (Rc::clone(&vu.run), Rc::clone(&vu.control));
    let has_time = matches!(quota, Quota::Unlimited | Quota::Assigned);
    let (mut tries, start) = (0, clock::now());
    let result = loop {
        vu.leave_iteration();
        let ended = control.until_interrupted(pin!(vu.start())).await;
        tries += 1;
        vu.interrupt_timers();
        vu.net.sessions.others.end_setup(ended == Some(Flow::Next));
        let is_unfinished = ended != Some(Flow::Next) && !vu.has_stopped;
        if tries == 1
            && is_unfinished
            && quota == Quota::Unlimited
            && clock::now() - start >= SETUP_LONG
        {
            run.count_as_missing(LoadCause::SetupUnfinished, start);
        }
        let is_over = control.is_leaving() || (!has_time && tries == SETUPS_MAX);
        match ended {
            Some(Flow::EndIteration) if !is_over => {
                if tries == 1 {
                    run.update_tally(|tally| {
                        tally.failing += 1;
                        tally.failure_cause = vu.iteration.unsent;
                    });
                }
                let pause = pin!(clock::sleep_until(clock::now() + SETUP_PAUSE));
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
    vu.iteration.limit = None;
    result
}
