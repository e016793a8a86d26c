//! What a master reports if it has chosen its exit code without having seen the whole test.

use std::io;

use serde::Deserialize;

use crate::process::Process;

/// `first.py` writes this file after a run.
const FILE: &str = "statistics-gap.json";

/// Requests are missing from Locust's statistics, for example those of a lost worker.
#[derive(Debug, Clone, Deserialize)]
pub struct StatisticsGap {
    /// What is missing.
    pub reason: String,
    /// Whether the locustfile has code that could have failed the test.
    pub has_own_verdict: bool,
    /// The exit code that a failure among the missing requests would have caused.
    pub exit_code_on_error: u8,
}

impl StatisticsGap {
    /// Reads the report of a master after its run. There is none if its statistics were complete.
    ///
    /// # Errors
    ///
    /// If the report cannot be read.
    pub fn of(master: &Process) -> io::Result<Option<Self>> {
        match std::fs::read(master.file(FILE)) {
            Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}
