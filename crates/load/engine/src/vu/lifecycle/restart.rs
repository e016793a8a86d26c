//! Lets a VU start again as a new user between two iterations.

use std::pin::pin;
use std::rc::Rc;

use hyperscale_metrics::LoadCause;
use hyperscale_protocol_http::Sessions;

use super::{Quota, setup};
use crate::vu::Vu;
use crate::vu::behavior::Behavior;

/// Runs the teardown, drops the user's state, and runs the setup. After an error the VU must exit.
/// The error has no cause if the VU was interrupted.
pub(super) async fn restart(vu: &mut impl Behavior, quota: Quota) -> Result<(), Option<LoadCause>> {
    if !vu.may_iterate_again(quota) {
        return Ok(());
    }
    let control = Rc::clone(&vu.control);
    control.wants_restart.set(false);
    vu.iteration.intended = None;

    if vu.run.lifecycle.has_stop {
        vu.leave_iteration();
        let ended = control.until_interrupted(pin!(vu.stop())).await;
        vu.interrupt_timers();
        vu.end_iteration(true);
        if ended.is_none() {
            return Err(None);
        }
    }

    vu.close_sessions().await;
    vu.drop_user_state();
    vu.forget_user();

    if vu.run.lifecycle.has_start {
        setup::set_up(vu, quota).await?;
        vu.net.sessions.save_initial_cookies();
    }
    Ok(())
}

impl Vu {
    /// Makes the VU start again as a new user once its iteration has ended.
    pub fn request_restart(&self) {
        self.control.wants_restart.set(true);
    }

    fn drop_user_state(&mut self) {
        self.locals.fill(None);
        // The connections of a turn would outlive the sessions.
        self.net.sessions.close_connections();
        self.net.sessions = Sessions::default();
        self.streams = None;
        self.helpers.clear();
        self.limit_bandwidth();
        self.inherit_setup_cookies();
    }
}
