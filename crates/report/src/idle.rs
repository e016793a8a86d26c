//! Times in which a job, or one of its datacenters, did not send the load that was due.

use std::fmt;
use std::time::Duration;

use hyperscale_plan::{Idle, IdleCause, TestClock};
use serde::{Deserialize, Serialize};

use crate::account::percent;
use crate::duration;
use crate::summary::millis;

/// A part of the job's time in which the test's time stood.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdleView {
    /// Its beginning.
    pub from_ms: u64,
    /// Its end, or the present.
    pub to_ms: u64,
    /// Its cause.
    pub cause: IdleCause,
}

impl IdleView {
    /// Those of a clock.
    #[must_use]
    pub fn all(clock: &TestClock) -> Vec<Self> {
        let view =
            |it: &Idle| Self { from_ms: millis(it.from), to_ms: millis(it.to), cause: it.cause };
        clock.idle().iter().map(view).collect()
    }

    pub(crate) fn clock(all: &[Self]) -> TestClock {
        let time = Duration::from_millis;
        all.iter()
            .map(|it| Idle { from: time(it.from_ms), to: time(it.to_ms), cause: it.cause })
            .collect()
    }
}

/// A workflow whose datacenters sent their shares at different times, so that the target got less at once.
#[derive(Debug, Clone, PartialEq)]
pub struct Apart {
    /// Its name.
    pub workflow: String,
    /// The datacenter that was furthest behind.
    pub datacenter: String,
    /// How far.
    pub by: Duration,
    /// The share of its time in which not all of them sent, from 0 to 1.
    pub share: f64,
}

impl fmt::Display for Apart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { workflow, datacenter, by, share } = self;
        let (share, by) = (percent(*share, 1.0), duration(*by));
        write!(
            f,
            "{share} of {workflow} did not run in all datacenters at once: {datacenter} was {by} late"
        )
    }
}
