//! Draws cases from seeds. A change to a family changes the case of each of its seeds.

mod comparisons;
mod defaults;
mod errors;
mod failovers;
mod incidents;
mod journeys;
mod nginx;
mod probes;
mod thresholds;
mod timelines;

use crate::case::{Case, Language};
use crate::dice::Dice;

/// A distribution of cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Family {
    /// Every shape of load and kind of threshold, against a target that hangs, resets, or fails.
    Thresholds,
    /// Bad runs whose thresholds pass, and healthy ones that look bad.
    Defaults,
    /// Logins, tokens, retries, long polls, and warm-ups, with faults that cost load.
    Journeys,
    /// Looping VUs against faults of any length, period, and depth.
    Probes,
    /// Many kinds of errors that change over time.
    Errors,
    /// Several workflows that are paused and scaled, while nodes fail.
    Timelines,
    /// The loss of any node, at any moment of a job.
    Failovers,
    /// Ramps, spikes, and steady loads, against bottlenecks and outages.
    Incidents,
    /// Two runs, whose targets may differ. Only virtual.
    Comparisons,
    /// Journeys with a chat over WebSocket or Socket.IO. Only real.
    Chats,
    /// A rate limiter and errors in nginx. Only real.
    Nginx,
}

impl Family {
    /// The families of virtual runs. The stamps of a chat use the wall clock, which is never paused.
    pub const VIRTUAL: [Self; 9] = [
        Self::Thresholds,
        Self::Defaults,
        Self::Journeys,
        Self::Probes,
        Self::Errors,
        Self::Timelines,
        Self::Failovers,
        Self::Incidents,
        Self::Comparisons,
    ];

    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Whether its cases can be written in a language.
    #[must_use]
    pub fn supports(self, language: Language) -> bool {
        let needs_yaml = [Self::Thresholds, Self::Timelines, Self::Comparisons, Self::Chats];
        // A locustfile has no load of its own for each workflow.
        let needs_workflows = self == Self::Defaults && language == Language::Locust;
        language == Language::Yaml || !(needs_yaml.contains(&self) || needs_workflows)
    }

    /// The case of a seed, in a language that the family [supports](Self::supports).
    #[must_use]
    pub fn draw(self, seed: u64, language: Language) -> Case {
        let dice = &mut Dice::new(&self.name(), seed);
        let case = match self {
            Self::Thresholds => thresholds::draw(dice),
            Self::Defaults => defaults::draw(dice),
            Self::Journeys => journeys::draw(dice, language),
            Self::Probes => probes::draw(dice),
            Self::Errors => errors::draw(dice, language),
            Self::Timelines => timelines::draw(dice),
            Self::Failovers => failovers::draw(dice, language),
            Self::Incidents => incidents::draw(dice, language),
            Self::Comparisons => comparisons::draw(dice),
            Self::Chats => journeys::draw_chat(dice),
            Self::Nginx => nginx::draw(dice),
        };
        Case { seed, language, ..case }
    }
}
