//! The second half of an attempt whose job compares two builds of the target.
//!
//! Each lane of such an attempt has a twin on the same core, which runs the plan of the old build.
//! The twins have the same slice, seeds, schedule, and leases of rows, but share no VU, connection,
//! or published value. Both receive every command, and the attempt ends when both have ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::{LoadCounts, OldBuildStats, Stats, WindowStats};
use hyperscale_model::SplitMix;
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Build, Load, Plan};

use crate::messages::CoreMessage;
use crate::work::{RunEnd, Stop, Work};

/// In messages, the number of a twin is that of its lane plus this.
pub(crate) const FIRST_TWIN: usize = 1 << 20;

/// The bounds for the delay of the build that goes second.
const STAGGER_MIN: Duration = Duration::from_millis(1);
const STAGGER_MAX: Duration = Duration::from_millis(250);
/// The builds keep their order for this long, so that few gaps between iterations are uneven.
const TURN_MILLIS: u128 = 1_000;

impl Work {
    /// The same attempt for the old build, if the job has one. After an abort, for example in the
    /// setup, that build gets no more load, but still its teardown.
    pub(crate) fn of_old_build(&self) -> Option<Self> {
        let plan = &self.plan.pairing()?.plan;
        let mut layers = self.context.layers.values();
        let has_aborted = layers.any(|layer| layer.contains_key(Build::OLD_HAS_ABORTED));
        if has_aborted && !matches!(plan.workflow(self.workflow())?.load, Load::Once { .. }) {
            return None;
        }

        Some(Self {
            plan: Arc::new(plan.clone()),
            context: self.context.of_old_build(),
            secrets: self.secrets.of_old_build(),
            ..self.clone()
        })
    }

    /// Whether this is the half of an attempt that goes to the old build.
    #[must_use]
    pub fn is_old_build(&self) -> bool {
        self.plan.build() == Some(Build::Old)
    }

    /// The number by which messages identify a lane of this work.
    pub(crate) fn lane_id(&self, lane: usize) -> usize {
        if self.is_old_build() { lane + FIRST_TWIN } else { lane }
    }
}

/// Spreads the starts of two builds under an arrival rate.
///
/// If both got their requests at once on one machine, they would compete for a free CPU, and the same
/// one could keep winning. So the iterations of one build start halfway between those of the other.
/// They take turns at going second, in a random order that no period of the schedule can follow.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stagger {
    build: Build,
    delay: Duration,
}

impl Stagger {
    /// Returns `None` unless the plan is one of two builds.
    pub(crate) fn of(plan: &Plan, load: &Load) -> Option<Self> {
        let half_gap = Duration::try_from_secs_f64(0.5 / load.peak_rate()?).unwrap_or(STAGGER_MAX);
        Some(Self { build: plan.build()?, delay: half_gap.clamp(STAGGER_MIN, STAGGER_MAX) })
    }

    /// The delay of an iteration that is due at this load time.
    pub(crate) fn delay_at(self, due: Duration) -> Duration {
        let turn = u64::try_from(due.as_millis() / TURN_MILLIS).unwrap_or(u64::MAX);
        let is_new_second = SplitMix::new(turn).next_u64().is_multiple_of(2);
        if is_new_second == (self.build == Build::New) { self.delay } else { Duration::ZERO }
    }
}

/// Moves the metrics of a twin to where only the comparison reads them. `abort` is the reason if the
/// test has ended the twin's load.
pub(crate) fn window_of_twin(window: WindowStats, abort: Option<String>) -> WindowStats {
    let nested = |stats, abort| Stats {
        old_build: Some(Box::new(OldBuildStats { stats, abort })),
        ..Stats::default()
    };
    let due_elsewhere = window.due_elsewhere.into_iter();

    WindowStats {
        stats: nested(window.stats, abort),
        due_elsewhere: due_elsewhere.map(|(number, stats)| (number, nested(stats, None))).collect(),
        busiest_core: window.busiest_core,
        strain: window.strain,
        load: Some(LoadCounts::default()),
        is_last: window.is_last,
        ..WindowStats::default()
    }
}

/// The message with which a twin ends. Its values get names that set them apart from those of the new
/// build. If the test has aborted its load, that of the new build goes on.
pub(crate) fn end_of_twin(
    end: RunEnd,
    published: BTreeMap<String, Value>,
    stop: Option<Stop>,
    has_started: bool,
) -> CoreMessage {
    let mut published: BTreeMap<String, Value> =
        published.into_iter().map(|(name, value)| (Build::old_name(&name), value)).collect();

    match end {
        // Its last window has the reason, for the comparison.
        RunEnd::Aborted(..) if has_started => {
            published.insert(Build::OLD_HAS_ABORTED.to_owned(), Value::Bool(true));
            CoreMessage::Ended { end: RunEnd::Finished, published, stop: None }
        }
        RunEnd::Aborted(abort, why) => {
            let end = RunEnd::Aborted(abort, format!("for the old build, {why}"));
            CoreMessage::Ended { end, published, stop }
        }
        end => CoreMessage::Ended { end, published, stop },
    }
}
