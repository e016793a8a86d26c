//! The audit trail of a role: the committed decisions of its ledger, one JSON object per line, in
//! the data directory.
//!
//! After a restart, the ledger repeats its entries since the last snapshot, so only entries with a
//! higher index than the last line are written. Entries that a node received as part of a snapshot
//! are missing from its audit trail, but present in those of other nodes.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hyperscale_model::{Decision, WallTime};
use hyperscale_system::files::{read_exact_at, rename};
use serde::Serialize;

use crate::telemetry::observe::{Component, Observer};

/// Size at which the file is rotated.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// The file of an audit trail.
#[derive(Debug)]
pub(crate) struct Trail {
    path: PathBuf,
    file: File,
    bytes: u64,
    /// The ledger index of the last line.
    last: u64,
    /// A crash has left the last line unfinished, so the next decision must start a new one.
    has_torn_line: bool,
}

/// A role's audit log. Without a data directory, it writes nothing.
#[derive(Debug)]
pub(crate) struct Audit {
    trail: Option<Trail>,
    component: Component,
    observer: Arc<Observer>,
}

impl Audit {
    pub(crate) const fn new(
        trail: Option<Trail>,
        component: Component,
        observer: Arc<Observer>,
    ) -> Self {
        Self { trail, component, observer }
    }

    /// Appends a decision to the trail. A write error is logged, and does not affect the decision.
    pub(crate) fn note(&mut self, decision: &Decision) {
        let wall = self.observer.clock().wall();
        if let Some(trail) = &mut self.trail
            && let Err(error) = trail.add(wall, decision)
            && let Some(held_back) = self.observer.record_error(self.component, "audit trail", "")
        {
            tracing::error!(%error, held_back, "failed to write to the audit trail");
        }
    }
}

#[derive(Serialize)]
struct Line<'a> {
    /// Version of this layout. Lines without it have format 1, too.
    format: u32,
    /// Time at which this node applied the entry, in milliseconds since 1970.
    at_ms: u64,
    #[serde(flatten)]
    decision: &'a Decision,
}

impl Trail {
    /// Opens the file for appending, or creates it.
    pub(crate) fn open(path: PathBuf) -> io::Result<Self> {
        let last = last_index(&path)?.max(last_index(&rotated(&path))?);
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let bytes = file.metadata()?.len();
        let mut last_byte = *b"\n";
        if let Some(offset) = bytes.checked_sub(1) {
            read_exact_at(&File::open(&path)?, &mut last_byte, offset)?;
        }
        Ok(Self { path, file, bytes, last, has_torn_line: last_byte != *b"\n" })
    }

    /// Appends a decision, unless it was written before.
    pub(crate) fn add(&mut self, at: WallTime, decision: &Decision) -> io::Result<()> {
        if decision.index <= self.last {
            return Ok(());
        }

        if self.bytes >= FILE_BYTES_MAX {
            rename(&self.path, &rotated(&self.path))?;
            self.file = OpenOptions::new().create(true).append(true).open(&self.path)?;
            self.bytes = 0;
            self.has_torn_line = false;
        }

        let mut line = serde_json::to_vec(&Line { format: 1, at_ms: at.0, decision })?;
        line.push(b'\n');
        if self.has_torn_line {
            line.insert(0, b'\n');
        }
        self.file.write_all(&line)?;
        self.has_torn_line = false;
        self.bytes += line.len() as u64;
        self.last = decision.index;
        Ok(())
    }
}

fn rotated(path: &Path) -> PathBuf {
    path.with_extension("1.jsonl")
}

/// The highest index in a file. A torn last line is ignored.
fn last_index(path: &Path) -> io::Result<u64> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(error),
    };

    let mut last = 0;
    for line in BufReader::new(file).split(b'\n') {
        if let Ok(decision) = serde_json::from_slice::<Decision>(&line?) {
            last = last.max(decision.index);
        }
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn lines(path: &Path) -> Vec<u64> {
        let text = fs::read_to_string(path).unwrap();
        text.lines().map(|l| serde_json::from_str::<Decision>(l).unwrap().index).collect()
    }

    #[test]
    fn replayed_decisions_are_written_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("gate-audit.jsonl");
        for indexes in [1..4, 1..6] {
            let mut trail = Trail::open(path.clone()).unwrap();
            indexes.for_each(|n| trail.add(WallTime(n), &Decision::new(n, "job_ended")).unwrap());
        }

        assert_eq!(lines(&path), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_full_trail_is_rotated_and_keeps_its_last_index() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("gate-audit.jsonl");
        let mut trail = Trail::open(path.clone()).unwrap();
        trail.add(WallTime(1), &Decision::new(1, "job_ended")).unwrap();
        trail.bytes = FILE_BYTES_MAX;
        trail.add(WallTime(2), &Decision::new(2, "job_ended")).unwrap();
        fs::write(&path, b"{\"at_ms\":3,\"ind").unwrap(); // Torn.

        let mut trail = Trail::open(path.clone()).unwrap();
        trail.add(WallTime(2), &Decision::new(1, "job_ended")).unwrap();

        assert_eq!(lines(&rotated(&path)), [1]);
        assert_eq!(fs::read(&path).unwrap(), b"{\"at_ms\":3,\"ind", "it was there");
    }

    #[test]
    fn a_decision_after_a_torn_line_can_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("gate-audit.jsonl");
        fs::write(&path, b"{\"at_ms\":3,\"ind").unwrap();

        let mut trail = Trail::open(path.clone()).unwrap();
        trail.add(WallTime(4), &Decision::new(7, "job_ended")).unwrap();

        assert_eq!(last_index(&path).unwrap(), 7);
    }
}
