//! Run-time control of a load: pausing and scaling.
//!
//! A pause also stops the load's clock: a ramp resumes where it was, and a duration excludes the
//! pause, as in k6. A load exceeds its plan only up to the ceiling that its test states.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use serde::{Deserialize, Serialize};

use crate::limits::VUS_MAX;
use crate::{Load, LoadKind, Pauses, Slice, Workflow, units};

/// Shares are counted in millionths.
const MILLION: u32 = 1_000_000;

/// The highest ceiling, in percent of the plan.
pub const CEILING_MAX: u32 = 10_000;

/// The level to which a user has scaled a workflow's load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScaleLevel {
    /// A number of VUs; for a ramp, a cap on the planned number.
    Users(u32),
    /// Millionths of the planned VUs or iterations.
    Share(u32),
    /// The number of VUs that the job's director has set. It replaces the planned number.
    Directed(u32),
}

/// The reason that a load cannot be scaled to an amount.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScaleError {
    /// The text is not a VU count, a rate, or a percentage.
    #[error(
        "`{text}` is not an amount; expected VUs such as `50`, a rate such as `200/s` or a share \
         such as `40%`"
    )]
    Malformed {
        /// The input, shortened.
        text: String,
    },
    /// The load takes amounts of another kind.
    #[error("`{text}` does not fit a `{executor}` load; expected {expected}")]
    WrongKind {
        /// The input, shortened.
        text: String,
        /// The load's executor.
        executor: &'static str,
        /// The accepted forms.
        expected: &'static str,
    },
    /// The plan allows less.
    #[error("`{text}` is more than the plan allows: at most {most}")]
    TooMuch {
        /// The input, shortened.
        text: String,
        /// The allowed maximum, for the message.
        most: String,
    },
    /// The load is a number of iterations.
    #[error("a `{executor}` load is a fixed number of iterations: it can be paused, not scaled")]
    Fixed {
        /// The load's executor.
        executor: &'static str,
    },
}

impl ScaleLevel {
    /// Parses an amount for a load: VUs such as `50`, a rate such as `200/s`, or a share such as
    /// `40%`. `ceiling` is that of its workflow.
    ///
    /// # Errors
    ///
    /// If it is malformed, does not fit the load, or is more than the plan allows.
    pub fn parse(text: &str, load: &Load, ceiling: Option<u32>) -> Result<Self, ScaleError> {
        if load.kind() == LoadKind::Iterations {
            return Err(ScaleError::Fixed { executor: load.executor() });
        }

        let text = text.trim();
        let ceiling = ceiling.unwrap_or(100).clamp(100, CEILING_MAX);
        let request = ScaleRequest { text, load, ceiling };

        if text.ends_with('%') {
            request.parse_percentage()
        } else if text.contains('/') {
            request.parse_rate()
        } else {
            request.parse_vus()
        }
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a share up to the highest ceiling, in millionths"
    )]
    fn share_of(share: f64) -> Self {
        // The epsilon is needed because 1.15 as an `f64` is slightly below 115 %.
        Self::Share((share.max(0.0) * f64::from(MILLION) + 1e-6).floor() as u32)
    }

    /// Scales a planned number of VUs.
    #[must_use]
    pub fn scale_vus(self, planned: u32) -> u32 {
        match self {
            Self::Users(users) => planned.min(users),
            Self::Directed(users) => users,
            Self::Share(share) => {
                let part = u64::from(planned) * u64::from(share) / u64::from(MILLION);
                u32::try_from(part).unwrap_or(planned)
            }
        }
    }

    /// Scales the number of a slice's first `local` iterations.
    ///
    /// The iterations that remain are spread evenly, and the slices of one split take turns.
    #[must_use]
    pub fn scale_iterations(self, slice: &Slice, local: u64) -> u64 {
        match self {
            Self::Users(_) | Self::Directed(_) => local,
            Self::Share(share) => {
                let share = u128::from(share);
                let whole = u128::from(MILLION);
                // Each slice begins with another remainder, so not all skip the same iterations.
                let offset = u128::from(slice.global(0).unwrap_or(0)) * share % whole;
                u64::try_from((u128::from(local) * share + offset) / whole).unwrap_or(local)
            }
        }
    }

    /// The start times of a scaled-up load between a slice's planned iteration `local` and the
    /// next, as fractions of that interval. They are evenly spaced over the whole slice.
    #[expect(clippy::cast_precision_loss, reason = "a share needs few digits")]
    pub fn start_offsets_after(
        self,
        slice: &Slice,
        local: u64,
    ) -> impl Iterator<Item = f64> + use<> {
        let (share, whole) = match self {
            Self::Share(share) => (u128::from(share).max(1), u128::from(MILLION)),
            Self::Users(_) | Self::Directed(_) => (1, 1),
        };

        // Each planned iteration advances a counter by `share`, and a scaled iteration starts at
        // each multiple of `whole`. This interval covers the values `from..from + share`.
        let offset = u128::from(slice.global(0).unwrap_or(0)) * share % whole;
        let from = u128::from(local) * share + offset;
        let first = from.div_ceil(whole) * whole - from;

        let places = std::iter::successors(Some(first), move |place| Some(place + whole));
        places.take_while(move |place| *place < share).map(move |place| place as f64 / share as f64)
    }

    /// The number of VUs, if a director has set it.
    #[must_use]
    pub const fn directed_vus(self) -> Option<u32> {
        match self {
            Self::Directed(vus) => Some(vus),
            Self::Users(_) | Self::Share(_) => None,
        }
    }

    /// As a factor of the plan.
    #[must_use]
    pub fn share(self) -> f64 {
        match self {
            Self::Users(_) | Self::Directed(_) => 1.0,
            Self::Share(share) => f64::from(share) / f64::from(MILLION),
        }
    }
}

impl fmt::Display for ScaleLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Users(1) | Self::Directed(1) => write!(f, "1 user"),
            Self::Users(users) | Self::Directed(users) => write!(f, "{users} users"),
            Self::Share(_) => write!(f, "{} % of its plan", (self.share() * 1e6).round() / 1e4),
        }
    }
}

/// A user's request to scale a load, with all that is needed to check it.
struct ScaleRequest<'a> {
    text: &'a str,
    load: &'a Load,
    /// The highest allowed level, in percent of the plan.
    ceiling: u32,
}

impl ScaleRequest<'_> {
    const EXPECTED_VUS: &'static str = "a number of users such as `50`";

    fn parse_percentage(&self) -> Result<ScaleLevel, ScaleError> {
        let share = units::multiple(self.text).map_err(|_error| self.malformed())?;

        if self.is_externally_controlled() {
            return Err(self.wrong_kind(Self::EXPECTED_VUS));
        }
        if share > self.ceiling_factor() {
            return Err(self.too_much("100%".to_owned()));
        }
        Ok(ScaleLevel::share_of(share))
    }

    fn parse_rate(&self) -> Result<ScaleLevel, ScaleError> {
        let rate = units::rate(self.text).map_err(|_error| self.malformed())?;

        match self.load {
            Load::ConstantArrivalRate { rate: planned, .. } => {
                if rate <= planned * self.ceiling_factor() {
                    Ok(ScaleLevel::share_of(rate / planned))
                } else {
                    Err(self.too_much(format!("its rate {planned}/s")))
                }
            }
            Load::RampingArrivalRate { .. } => {
                Err(self.wrong_kind("a share of its line such as `40%`"))
            }
            _ => Err(self.wrong_kind(Self::EXPECTED_VUS)),
        }
    }

    fn parse_vus(&self) -> Result<ScaleLevel, ScaleError> {
        let users: u32 = self.text.parse().map_err(|_error| self.malformed())?;
        if self.load.kind() == LoadKind::Arrivals {
            return Err(self.wrong_kind("a rate such as `200/s` or a share such as `40%`"));
        }

        let requested = u64::from(users);
        let planned = u64::from(self.load.vus_max());
        if requested <= planned {
            return Ok(ScaleLevel::Users(users));
        }
        if self.is_externally_controlled() {
            return Err(self.too_much(format!("its {planned} `max_vus`")));
        }
        if requested * 100 > planned * u64::from(self.ceiling) {
            return Err(self.too_much(format!("its {planned} users")));
        }

        // `Users` can only cap a load, so more VUs than planned become a share. The share is rounded
        // up because `scale_vus` rounds down.
        let share = (requested * u64::from(MILLION)).div_ceil(planned);
        Ok(ScaleLevel::Share(u32::try_from(share).unwrap_or(MILLION)))
    }

    const fn is_externally_controlled(&self) -> bool {
        matches!(self.load, Load::ExternallyControlled { .. })
    }

    fn ceiling_factor(&self) -> f64 {
        f64::from(self.ceiling) / 100.0
    }

    fn malformed(&self) -> ScaleError {
        ScaleError::Malformed { text: units::shorten(self.text) }
    }

    fn wrong_kind(&self, expected: &'static str) -> ScaleError {
        ScaleError::WrongKind {
            text: units::shorten(self.text),
            executor: self.load.executor(),
            expected,
        }
    }

    /// `planned` describes the planned load in the unit of the request.
    fn too_much(&self, planned: String) -> ScaleError {
        let ceiling = self.ceiling;
        let most = if self.is_externally_controlled() {
            planned
        } else if ceiling == 100 {
            format!("{planned}; `ceiling` in a test file allows more")
        } else if self.text.ends_with('%') {
            format!("its `ceiling` of {ceiling}%")
        } else {
            format!("{ceiling}% of {planned}, which is its `ceiling`")
        };
        ScaleError::TooMuch { text: units::shorten(self.text), most }
    }
}

/// The complete pause and scaling state of a job.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Steering {
    /// Log index of the latest change; 0 for a job that was never steered.
    pub version: u64,
    /// Whether its loads are paused.
    pub is_paused: bool,
    /// Workflows whose load was scaled.
    pub amounts: BTreeMap<WorkflowIndex, ScaleLevel>,
}

/// The pause and scaling state of one load.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LoadSteering {
    /// As in [`Steering`].
    pub version: u64,
    /// The job's pauses.
    pub pauses: Pauses,
    /// The scaled level; as planned if absent.
    pub amount: Option<ScaleLevel>,
}

impl Workflow {
    /// Maximum number of VUs if the load is scaled up to its ceiling.
    #[must_use]
    pub fn vus_at_ceiling(&self) -> u32 {
        match (self.load.kind(), self.ceiling) {
            _ if self.is_directed => VUS_MAX,
            (LoadKind::Looping, Some(ceiling)) => {
                let vus = u64::from(self.load.vus_max()) * u64::from(ceiling) / 100;
                u32::try_from(vus).unwrap_or(u32::MAX)
            }
            _ => self.load.vus_max(),
        }
    }
}

impl Load {
    /// The executor's name in a test file.
    #[must_use]
    pub const fn executor(&self) -> &'static str {
        match self {
            Self::ConstantVus { .. } => "constant-vus",
            Self::RampingVus { .. } => "ramping-vus",
            Self::PerVuIterations { .. } => "per-vu-iterations",
            Self::SharedIterations { .. } => "shared-iterations",
            Self::ConstantArrivalRate { .. } => "constant-arrival-rate",
            Self::RampingArrivalRate { .. } if self.recording().is_some() => "replay",
            Self::RampingArrivalRate { .. } => "ramping-arrival-rate",
            Self::ExternallyControlled { .. } => "externally-controlled",
            Self::Once { .. } => "once",
        }
    }

    /// As [`Load::vus_at`], with the load scaled.
    #[must_use]
    pub fn scaled_vus_at(&self, at: Duration, amount: Option<ScaleLevel>) -> Option<u32> {
        let scheduled = self.vus_at(at)?;
        let level = amount.filter(|_| at < self.duration());
        Some(level.map_or(scheduled, |level| self.scale_vus(scheduled, level)))
    }

    /// Scales a scheduled number of VUs.
    pub(crate) fn scale_vus(&self, scheduled: u32, level: ScaleLevel) -> u32 {
        match (self, level) {
            (Self::ExternallyControlled { max_vus, .. }, ScaleLevel::Users(users)) => {
                users.min(*max_vus)
            }
            _ => level.scale_vus(scheduled),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Distribution, Stage};

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn rate() -> Load {
        let (duration, distribution) = (secs(10), Distribution::Even);
        Load::ConstantArrivalRate { rate: 500.0, duration, max_vus: 10, distribution }
    }

    #[test]
    fn amounts_fit_their_load() {
        let external = Load::ExternallyControlled { vus: 5, max_vus: 40, duration: secs(10) };
        let line = vec![Stage { to: 9, over: secs(1) }];
        let ramp = Load::RampingVus {
            start_vus: 1,
            stages: line,
            graceful_ramp_down: secs(0),
            rounding: crate::Rounding::Nearest,
        };
        let once = Load::Once { max_duration: secs(1) };

        assert_eq!(ScaleLevel::parse("40", &external, None), Ok(ScaleLevel::Users(40)));
        assert_eq!(ScaleLevel::parse("50%", &ramp, None), Ok(ScaleLevel::Share(500_000)));
        assert_eq!(ScaleLevel::parse("200/s", &rate(), None), Ok(ScaleLevel::Share(400_000)));
        assert_eq!(ScaleLevel::parse(" 6000/m", &rate(), None), Ok(ScaleLevel::Share(200_000)));
        for (text, load, part) in [
            ("41", &external, "at most its 40 `max_vus`"),
            ("50%", &external, "expected a number of users"),
            ("10", &ramp, "at most its 9 users"),
            ("10/s", &ramp, "expected a number of users"),
            ("501/s", &rate(), "at most its rate 500/s"),
            ("101%", &rate(), "at most 100%"),
            ("7", &rate(), "expected a rate"),
            ("much", &rate(), "is not an amount"),
            ("-1", &external, "is not an amount"),
            ("1", &once, "can be paused, not scaled"),
        ] {
            let error = ScaleLevel::parse(text, load, None).unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn load_time_stops_during_a_pause() {
        let mut pauses = Pauses::default();
        pauses.pause(secs(5));
        pauses.resume(secs(8));
        pauses.pause(secs(10));

        assert_eq!(pauses.load_time(secs(1), secs(4)), secs(3));
        assert_eq!(pauses.load_time(secs(1), secs(7)), secs(4));
        assert_eq!(pauses.load_time(secs(6), secs(9)), secs(1), "it started within a pause");
        assert_eq!(pauses.job_time(secs(1), secs(5)), Some(secs(9)));
        assert_eq!(pauses.job_time(secs(1), secs(6)), None);
        assert!(pauses.is_paused(secs(5)) && !pauses.is_paused(secs(8)));
        assert_eq!(pauses.next_transition(secs(5)), Some(secs(8)));
    }

    #[test]
    fn a_pause_that_overlaps_the_previous_one_extends_it() {
        let mut pauses = Pauses::default();
        pauses.pause(secs(5));
        pauses.resume(secs(8));
        pauses.pause(secs(7));

        assert_eq!(pauses.load_time(secs(0), secs(20)), secs(5));
    }

    proptest! {
        #[test]
        fn load_and_job_time_agree(
            turns in proptest::collection::vec(0u64..100, 0..7), started in 0u64..100, at in 0u64..200,
        ) {
            let mut turns = turns;
            turns.sort_unstable();
            let mut pauses = Pauses::default();
            for (number, turn) in turns.into_iter().enumerate() {
                if number % 2 == 0 { pauses.pause(secs(turn)) } else { pauses.resume(secs(turn)) }
            }
            let (started, at) = (secs(started), secs(started + at));

            let load = pauses.load_time(started, at);

            match pauses.job_time(started, load) {
                Some(back) if pauses.is_paused(at) => prop_assert!(back >= at),
                Some(back) => prop_assert_eq!(back, at),
                None => prop_assert!(pauses.is_paused(at)),
            }
        }

        #[test]
        fn slices_of_a_scaled_rate_sum_to_their_share(
            share in 0u32..=MILLION, slices in 1usize..9, starts in 0u64..20_000,
        ) {
            let amount = ScaleLevel::Share(share);

            let cut = Slice::whole().split_evenly(slices);
            let kept: u64 = cut.iter().map(|s| amount.scale_iterations(s, s.count(starts))).sum();

            #[expect(clippy::cast_precision_loss, reason = "small")]
            let (ideal, kept) = (starts as f64 * amount.share(), kept as f64);
            prop_assert!((kept - ideal).abs() <= slices as f64 + 1.0, "{kept} instead of {ideal}");
        }

        #[test]
        fn a_load_that_is_not_raised_is_never_more_than_planned(users in 0u32..1_000, share in 0u32..=MILLION) {
            prop_assert!(ScaleLevel::Share(share).scale_vus(users) <= users);
            prop_assert!(ScaleLevel::Users(share).scale_vus(users) <= users);
        }
    }

    #[test]
    fn a_ceiling_allows_more_than_the_plan_and_no_more_than_itself() {
        let vus = Load::ConstantVus { vus: 7, duration: Duration::from_secs(1) };
        let parse = |text, load| ScaleLevel::parse(text, load, Some(200));
        let rate = rate();

        assert_eq!(parse("115%", &rate), Ok(ScaleLevel::Share(1_150_000)));
        assert_eq!(parse("1000/s", &rate), Ok(ScaleLevel::Share(2_000_000)));
        for users in 8..=14 {
            let amount = ScaleLevel::parse(&users.to_string(), &vus, Some(200)).unwrap();
            assert_eq!(vus.scaled_vus_at(Duration::ZERO, Some(amount)), Some(users));
        }
        for (text, load) in [("201%", &rate), ("1001/s", &rate), ("15", &vus)] {
            assert!(parse(text, load).unwrap_err().to_string().contains("`ceiling`"), "{text}");
        }
    }

    #[test]
    fn the_starts_of_a_raised_load_are_equally_far_apart() {
        let (amount, slice) = (ScaleLevel::Share(2_500_000), &Slice::whole().split_evenly(3)[1]);
        let at = |local: u32| {
            amount
                .start_offsets_after(slice, local.into())
                .map(move |place| f64::from(local) + place)
        };

        let starts: Vec<f64> = (0..100).flat_map(at).collect();

        assert_eq!(starts.len(), 250);
        assert!(starts.windows(2).all(|pair| (pair[1] - pair[0] - 0.4).abs() < 1e-9));
    }
}
