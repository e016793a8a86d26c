//! Settings of an engine.

use std::time::Duration;

use hyperscale_net::Targets;
use hyperscale_plan::Transcript;
use hyperscale_protocol::{PluginRule, Registry};

use crate::core_time::CoreTime;
use crate::run::NewScraper;
use crate::runtime::Runtimes;

/// Settings of an engine.
#[derive(Debug, Clone)]
pub struct EngineConfig {
    /// Number of core threads.
    pub cores: u32,
    /// Maximum time from an abort by the test to the end of its load.
    pub stop_limit: Duration,
    /// Memory budget for the responses that checks and captures read, shared by all cores. Small
    /// responses do not count.
    pub body_bytes: usize,
    /// Targets that tests can connect to.
    pub targets: Targets,
    /// The test languages.
    pub runtimes: Runtimes,
    /// The protocols that are available in addition to the built-in one.
    pub protocols: Registry,
    /// Without it, a test that scrapes its target gets a warning instead of metrics.
    pub scraper: Option<NewScraper>,
    /// Plug-ins that tests may run.
    pub plugins: Vec<PluginRule>,
    /// Time without a heartbeat after which a core thread counts as hung.
    pub core_silence: Duration,
    /// Receives the logs and requests of tests, if a client displays them.
    pub transcript: Option<Transcript>,
    /// The time that the cores run in.
    pub time: CoreTime,
}

impl EngineConfig {
    /// The defaults for a number of cores.
    #[must_use]
    pub fn new(cores: u32) -> Self {
        Self {
            cores,
            stop_limit: Duration::from_secs(30),
            body_bytes: 1 << 30,
            targets: Targets::default(),
            runtimes: &[],
            protocols: Registry::default(),
            scraper: None,
            plugins: Vec::new(),
            core_silence: Duration::from_secs(10),
            transcript: None,
            time: CoreTime::Real,
        }
    }
}
