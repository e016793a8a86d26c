//! What a shape had left to do. Its job knows only the commands that it has received.

use std::io;

use hyperscale_plan::ShortRamp;
use serde::Deserialize;

use crate::process::Process;

/// The state in which a headless test has left a shape that ran in real time.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(default)]
pub struct ShapeEnd {
    /// Whether it would never have ended by itself. Only a test with thresholds finds that out.
    pub is_endless: bool,
    /// The fraction of its duration that was left, or 0 if that is unknown.
    pub remaining_fraction: f64,
    /// Set if it has ended without reaching its highest number of users.
    pub short_ramp: Option<ShortRamp>,
}

impl ShapeEnd {
    /// Reads the report of a process whose run has ended. Other tests get the default.
    ///
    /// # Errors
    ///
    /// If the report exists, but cannot be read.
    pub fn of(process: &Process) -> io::Result<Self> {
        match std::fs::read(process.file("shape-end.json")) {
            Ok(report) => Ok(serde_json::from_slice(&report)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error),
        }
    }
}
