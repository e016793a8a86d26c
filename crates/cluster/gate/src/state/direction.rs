//! The commands of a job's director, as the ledger records them.

use std::time::Duration;

use hyperscale_model::WallTime;
use hyperscale_plan::VuRecord;
use hyperscale_record::DirectionEnd;
use serde::{Deserialize, Serialize};

/// The number of versions whose times are kept.
const VERSIONS_MAX: usize = 256;
/// The newest versions are all kept, because a datacenter has usually confirmed one of them.
const RECENT_VERSIONS: usize = 64;

/// A validated command of a director.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectorCommand {
    /// The director's own number, which orders commands that arrive late or twice.
    pub sequence: u64,
    /// Client that sent the command.
    pub by: String,
    /// Time of the request.
    pub at: WallTime,
    /// The same as a job time; zero before the start.
    pub job_time: Duration,
    /// The VUs of each workflow; empty if they stay as they are.
    pub vus: Vec<u32>,
    /// Set if the command ends the job.
    pub finishes: bool,
}

/// The combined effect of a director's commands. Its size does not depend on their number.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Direction {
    /// Sequence number of the last command; 0 if there is none.
    pub sequence: u64,
    /// Job time of the last command.
    pub job_time: Duration,
    /// Index of the last entry that changed the VUs.
    pub version: u64,
    /// The VUs of each workflow over time; empty until a command sets them.
    pub records: Vec<VuRecord>,
    /// Set if the job stops because of its director.
    pub end: Option<DirectionEnd>,
    /// The times of the versions, oldest first. Old versions are thinned out.
    #[serde(default)]
    version_times: Vec<VersionTime>,
}

/// The job time of an entry that changed the VUs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct VersionTime {
    version: u64,
    at: Duration,
}

impl Direction {
    pub(crate) const fn is_unused(&self) -> bool {
        self.sequence == 0 && self.end.is_none()
    }

    /// Whether commands have replaced the planned VUs.
    pub(crate) const fn has_taken_over(&self) -> bool {
        !self.records.is_empty()
    }

    /// The job time up to which a steering version includes the commands; `None` if it includes
    /// none. The time can be too early for an old version, but never too late.
    pub(crate) fn included_until(&self, version: u64) -> Option<Duration> {
        self.version_times.iter().rfind(|known| known.version <= version).map(|known| known.at)
    }

    /// Applies the command in the entry with this index.
    pub(super) fn apply(&mut self, index: u64, command: &DirectorCommand) {
        self.sequence = command.sequence;
        self.job_time = self.job_time.max(command.job_time);
        if command.finishes {
            self.end = Some(DirectionEnd::Finished);
            return;
        }

        if self.records.is_empty() {
            self.records.resize_with(command.vus.len(), VuRecord::default);
        }
        for (record, &vus) in self.records.iter_mut().zip(&command.vus) {
            if record.current_vus() != Some(vus) {
                record.push(self.job_time, vus);
                self.version = index;
            }
        }
        if self.version == index {
            self.record_version_time();
        }
    }

    fn record_version_time(&mut self) {
        let times = &mut self.version_times;
        times.push(VersionTime { version: self.version, at: self.job_time });
        if times.len() <= VERSIONS_MAX {
            return;
        }

        // Removing the version with the closest neighbors keeps the others evenly spaced.
        let distance = |&index: &usize| times[index + 1].at.saturating_sub(times[index - 1].at);
        if let Some(index) = (1..VERSIONS_MAX - RECENT_VERSIONS).min_by_key(distance) {
            times.remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_of_commands_keeps_the_time_of_each_version_to_within_a_minute() {
        let mut direction = Direction::default();

        for second in 1..=3_600_u32 {
            let command = DirectorCommand {
                sequence: second.into(),
                by: String::new(),
                at: WallTime(0),
                job_time: Duration::from_secs(second.into()),
                vus: vec![second],
                finishes: false,
            };
            direction.apply(second.into(), &command);
        }

        assert_eq!(direction.version_times.len(), VERSIONS_MAX);
        assert_eq!(direction.included_until(0), None);
        assert_eq!(direction.included_until(3_599), Some(Duration::from_secs(3_599)));
        for version in 1..=3_600 {
            let second = direction.included_until(version).unwrap().as_secs();
            assert!((second..second + 60).contains(&version), "{version}: {second}");
        }
    }
}
