//! `hyperscale cluster restore`: adds a backup to the history of a cluster.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};

use hyperscale_history::{Archive, BACKUP_FORMAT, Merged};
use hyperscale_results::pluralize;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;

use super::backup::Header;
use crate::console::print::{print, say};
use crate::flags::gate::GateArgs;
use crate::gate;

/// Limits what is read from a file that is not a backup.
const HEADER_BYTES_MAX: u64 = 4_096;

/// Flags of `cluster restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale cluster restore history.jsonl --gate 10.0.0.5:7780")]
pub(crate) struct RestoreArgs {
    /// File that `cluster backup` has written
    file: PathBuf,
    #[command(flatten)]
    gate: GateArgs,
}

pub(super) async fn restore(RestoreArgs { file, gate }: RestoreArgs) -> Result<Exit, Failure> {
    // Validate the whole file first, so that a damaged one restores nothing.
    validate_backup(&file)?;

    let api = gate::api(&gate)?;
    // The gate counts the runs that it adds, has already, or drops for its retention limits.
    let mut total = Merged::default();
    for archive in read_archives(&file)? {
        let merged: Merged =
            api.post("/cluster/restore", &archive?).await.map_err(|error| api_failure(&error))?;
        total.added += merged.added;
        total.known += merged.known;
        total.expired += merged.expired;
    }

    print(&format!(
        "restored {}; the cluster had {} already",
        pluralize(total.added, "run"),
        total.known
    ))?;
    if total.expired > 0 {
        say(&format!(
            "warning: left out {} beyond the gate's --history or --history-mib",
            pluralize(total.expired, "run")
        ));
    }
    Ok(Exit::Passed)
}

fn unreadable(file: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Io, format!("cannot read the backup {}: {why}", file.display()))
}

/// Checks every line, and that the file is not truncated: only the last archive has no `next`.
fn validate_backup(file: &Path) -> Result<(), Failure> {
    let mut is_complete = false;
    for archive in read_archives(file)? {
        is_complete = archive?.next.is_none();
    }
    if is_complete { Ok(()) } else { Err(unreadable(file, "its end is missing")) }
}

/// Reads a backup line by line. Each line after the header is an archive: a batch of runs.
fn read_archives(file: &Path) -> Result<impl Iterator<Item = Result<Archive, Failure>>, Failure> {
    let mut reader = BufReader::new(File::open(file).map_err(|error| unreadable(file, error))?);
    check_header(file, &mut reader)?;

    // The header was line 1.
    Ok(reader.lines().zip(2..).filter_map(move |(line, number)| match line {
        Ok(line) if line.trim().is_empty() => None,
        Ok(line) => Some(parse_archive(file, &line, number)),
        Err(error) => Some(Err(unreadable(file, error))),
    }))
}

/// Consumes the first line, and checks that this release can read the format that it names.
fn check_header(file: &Path, reader: &mut BufReader<File>) -> Result<(), Failure> {
    let mut line = Vec::new();
    reader
        .take(HEADER_BYTES_MAX)
        .read_until(b'\n', &mut line)
        .map_err(|error| unreadable(file, error))?;

    let byte_order_mark = "\u{feff}".as_bytes();
    let json = line.strip_prefix(byte_order_mark).unwrap_or(&line);
    let Ok(Header { hyperscale_backup: version, written_by }) = serde_json::from_slice(json) else {
        let reason = match std::str::from_utf8(&line) {
            Ok(_) => "it was not written by `hyperscale cluster backup`",
            Err(_) => "it is not UTF-8 text; unpack it if it is compressed, or save it as UTF-8",
        };
        return Err(unreadable(file, reason));
    };

    BACKUP_FORMAT.check(version, Some(&written_by)).map_err(|error| unreadable(file, error))
}

/// Parses a line, and verifies the checksums of its runs.
fn parse_archive(file: &Path, line: &str, number: u64) -> Result<Archive, Failure> {
    let archive: Archive = serde_json::from_slice(line.as_bytes())
        .map_err(|error| unreadable(file, format!("line {number} is damaged ({error})")))?;
    archive.check().map_err(|error| unreadable(file, error))?;
    Ok(archive)
}
