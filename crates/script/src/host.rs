//! The interface through which a VU reaches the runtime that runs it.

use crate::differences::Differences;
use crate::tags::Tags;

/// An error of a [`Host`]. Each host defines its own error types. The script gets an exception with
/// the error's message, which does not include the error's sources.
pub type HostError = Box<dyn std::error::Error>;

/// The error of a host that does not implement [`Host::save`].
#[derive(Debug, thiserror::Error)]
#[error("no file can be written here")]
struct SavingUnsupported;

/// The runtime that runs a VU: it receives metrics and logs, and provides data without blocking.
pub trait Host {
    /// The VU's number and current iteration.
    fn position(&self) -> VuPosition;
    /// The scenario that the VU runs.
    fn scenario(&self) -> ScenarioInfo;
    /// Initial tags of the VU.
    fn tags(&self) -> Vec<(String, String)> {
        Vec::new()
    }
    /// Whether a system tag, such as `group`, is enabled.
    fn has_system_tag(&self, _name: &str) -> bool {
        true
    }
    /// Sets or removes an entry of the metadata that the samples of the VU have.
    ///
    /// # Errors
    ///
    /// If the metadata would be too large.
    fn set_metadata(&self, _name: String, _value: Option<String>) -> Result<(), HostError> {
        Ok(())
    }
    /// Progress of the load, as far as this instance knows it.
    fn instance(&self) -> InstanceInfo;
    /// Registers a custom metric and returns its index.
    ///
    /// # Errors
    ///
    /// If its name cannot be used.
    fn metric(&self, name: &str, kind: Kind, is_time: bool) -> Result<usize, HostError>;
    /// Records a sample of a custom metric.
    fn record(&self, metric: usize, value: f64, tags: &Tags<'_>);
    /// Records the result of a check.
    fn check(&self, name: &str, passed: bool, tags: &Tags<'_>);
    /// Records the duration of a group that has ended.
    fn group_ended(&self, milliseconds: f64, tags: &Tags<'_>);
    /// Logs a message of the script.
    fn log(&self, level: Level, text: &str);
    /// Warns of something that does not work as the script expects. A warning may be repeated.
    fn warn(&self, text: &str) {
        self.log(Level::Warn, text);
    }
    /// The differences from k6 that the VU's requests have met since the last call.
    fn take_differences(&self) -> Differences {
        Differences::default()
    }
    /// Called when init code needs the network. Returns true if this host has no network access,
    /// so that a worker must run that code.
    fn leaves_to_workers(&self) -> bool {
        false
    }
    /// Called when the VU starts or finishes building a `SharedArray`.
    fn on_building(&self, _is_building: bool) {}
    /// The variables that the VU's scenario adds to `__ENV`, as JSON.
    fn scenario_environment(&self) -> Option<String> {
        None
    }
    /// Opens a file from a module of the script.
    ///
    /// # Errors
    ///
    /// If the file cannot be read.
    fn open(&self, module: &str, path: &str) -> Result<Vec<u8>, HostError>;
    /// Checks that the files of a gRPC schema compile. Each has a name, and a key that consists of
    /// the arguments of [`Self::open`] on two lines. The check is needed only before the test.
    ///
    /// # Errors
    ///
    /// If a file is invalid.
    fn check_schema(&self, _files: &[(String, String)]) -> Result<(), HostError> {
        Ok(())
    }
    /// Returns whether an invalid schema with these services can be left out, because the script
    /// names none of them. The host then warns with `error`.
    fn tolerates_schema(&self, _services: &[String], _error: &str) -> bool {
        false
    }
    /// Sends a file to the client, which writes it to disk.
    ///
    /// # Errors
    ///
    /// If the file cannot be sent.
    fn save(&self, _path: String, _content: Vec<u8>) -> Result<(), HostError> {
        Err(SavingUnsupported.into())
    }
    /// Called when a module requires another one by a computed name that is not in the bundle.
    fn lacks_module(&self, _module: &str, _wanted: &str) {}
    /// The value of a secret.
    fn secret(&self, name: &str) -> Option<String>;
    /// The options of the test, as JSON.
    fn options(&self) -> String;
    /// Ends the test at the request of the script.
    fn abort(&self, reason: &str);
    /// Marks the test as failed at the request of the script.
    fn fail(&self, reason: &str);
}

/// Kind of a metric, in the order in which `js/host.d.ts` numbers them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A sum.
    Counter,
    /// The last value.
    Gauge,
    /// The fraction of true values.
    Rate,
    /// A distribution.
    Trend,
}

/// Severity of a log message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Diagnostic details.
    Debug,
    /// Normal output.
    Info,
    /// A possible problem.
    Warn,
    /// A failure.
    Error,
}

/// The number and current iteration of a VU.
#[derive(Debug, Clone, Copy, Default)]
pub struct VuPosition {
    /// Its number in the test, from 1. It is 0 outside of scenarios: while the script is read for
    /// the first time, and in `setup()` and `teardown()`.
    pub vu: u64,
    /// The number of its iteration, from 0.
    pub iteration: u64,
    /// The number of the iteration among all iterations of the scenario.
    pub iteration_in_test: u64,
    /// Like `vu`, but among all execution segments.
    pub vu_in_all_segments: u64,
    /// Like `iteration_in_test`, but among all execution segments.
    pub iteration_in_all_segments: u64,
}

/// The scenario properties that a script can read.
#[derive(Debug, Clone, Default)]
pub struct ScenarioInfo {
    /// The scenario's key in the options.
    pub name: String,
    /// The name of its executor.
    pub executor: String,
    /// When it started, in milliseconds since the Unix epoch.
    pub started: f64,
    /// Progress, from 0 to 1.
    pub progress: f64,
}

/// The load counters that a script can read.
#[derive(Debug, Clone, Copy, Default)]
pub struct InstanceInfo {
    /// Completed iterations.
    pub completed: u64,
    /// Interrupted iterations.
    pub interrupted: u64,
    /// VUs in an iteration.
    pub active: u64,
    /// All VUs.
    pub initialized: u64,
    /// Milliseconds since the start of the test.
    pub milliseconds: f64,
}
