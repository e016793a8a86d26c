//! The planned load of a workflow.

use serde::{Deserialize, Serialize};

/// The load of a workflow.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Load {
    /// Iterations per second.
    Rate { profile: Profile, max_vus: Option<u32> },
    /// Looping VUs.
    Vus { profile: Profile, graceful_ramp_down: Option<f64> },
    /// A fixed number of iterations for each VU. If they are shared, any VU may run any of them.
    Iterations { vus: u32, each: u32, are_shared: bool, max_duration: Option<f64> },
}

impl Load {
    /// The `max_duration` of the manual.
    const DEFAULT_MAX_DURATION: f64 = 600.0;

    /// A constant arrival rate.
    #[must_use]
    pub fn rate(rate: u32, seconds: f64) -> Self {
        Self::Rate { profile: Profile::constant(rate, seconds), max_vus: None }
    }

    /// A constant number of looping VUs.
    #[must_use]
    pub fn vus(vus: u32, seconds: f64) -> Self {
        Self::Vus { profile: Profile::constant(vus, seconds), graceful_ramp_down: None }
    }

    /// A number of iterations for each VU.
    #[must_use]
    pub const fn iterations(vus: u32, each: u32) -> Self {
        Self::Iterations { vus, each, are_shared: false, max_duration: None }
    }

    /// The load over time, unless the number of iterations is fixed.
    #[must_use]
    pub const fn profile(&self) -> Option<&Profile> {
        match self {
            Self::Rate { profile, .. } | Self::Vus { profile, .. } => Some(profile),
            Self::Iterations { .. } => None,
        }
    }

    #[must_use]
    pub const fn is_rate(&self) -> bool {
        matches!(self, Self::Rate { .. })
    }

    #[must_use]
    pub const fn is_looping(&self) -> bool {
        matches!(self, Self::Vus { .. })
    }

    /// The highest rate or number of VUs.
    #[must_use]
    pub fn peak(&self) -> u32 {
        match self {
            Self::Rate { profile, .. } | Self::Vus { profile, .. } => profile.peak(),
            Self::Iterations { vus, .. } => *vus,
        }
    }

    /// The time after which no iteration starts.
    #[must_use]
    pub fn duration(&self) -> f64 {
        match self {
            Self::Rate { profile, .. } | Self::Vus { profile, .. } => profile.duration(),
            Self::Iterations { max_duration, .. } => {
                max_duration.unwrap_or(Self::DEFAULT_MAX_DURATION)
            }
        }
    }

    /// The planned iterations, or the VU-seconds of looping VUs.
    #[must_use]
    pub fn planned(&self) -> f64 {
        match self {
            Self::Rate { profile, .. } | Self::Vus { profile, .. } => {
                profile.area_until(profile.duration())
            }
            Self::Iterations { vus, each, .. } => f64::from(vus * each),
        }
    }
}

impl Default for Load {
    fn default() -> Self {
        Self::iterations(1, 1)
    }
}

/// A rate or a number of VUs over time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Profile {
    pub start: u32,
    pub stages: Vec<Stage>,
}

/// A linear change to a level.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Stage {
    pub to: u32,
    pub seconds: f64,
}

impl Profile {
    /// A profile with stages that are given as their level and their length.
    pub fn new(start: u32, stages: impl IntoIterator<Item = (u32, f64)>) -> Self {
        Self {
            start,
            stages: stages.into_iter().map(|(to, seconds)| Stage { to, seconds }).collect(),
        }
    }

    #[must_use]
    pub fn constant(level: u32, seconds: f64) -> Self {
        Self::new(level, [(level, seconds)])
    }

    #[must_use]
    pub fn is_constant(&self) -> bool {
        self.stages.iter().all(|stage| stage.to == self.start)
    }

    #[must_use]
    pub fn peak(&self) -> u32 {
        self.stages.iter().map(|stage| stage.to).fold(self.start, u32::max)
    }

    #[must_use]
    pub fn duration(&self) -> f64 {
        self.stages.iter().map(|stage| stage.seconds).sum()
    }

    /// The level at a time. It is the last level after the end.
    #[must_use]
    pub fn level_at(&self, time: f64) -> f64 {
        let mut level = f64::from(self.start);
        let mut remaining = time.max(0.0);
        for stage in &self.stages {
            if remaining < stage.seconds {
                return level + (f64::from(stage.to) - level) * remaining / stage.seconds;
            }
            remaining -= stage.seconds;
            level = f64::from(stage.to);
        }
        level
    }

    /// The iterations or VU-seconds that are due before a time.
    #[must_use]
    pub fn area_until(&self, time: f64) -> f64 {
        let mut level = f64::from(self.start);
        let mut remaining = time.max(0.0);
        let mut area = 0.0;
        for stage in &self.stages {
            let seconds = remaining.min(stage.seconds);
            if seconds > 0.0 {
                let rise = (f64::from(stage.to) - level) * seconds / stage.seconds;
                area += seconds * (level + rise / 2.0);
            }
            remaining -= seconds;
            level = f64::from(stage.to);
        }
        area
    }
}
