//! `hyperscale cluster restore`: adds a backup to the history of a cluster.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};

use hyperscale_history::{Archive, BACKUP_FORMAT, Merged};
use hyperscale_results::pluralize;

use super::backup::Header;
use crate::console::print::{print, say};
use crate::exit::{Exit, Failure};
use crate::flags::gate::GateArgs;
use crate::gate;
use crate::gate::refused;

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
    let mut is_complete = false;
    for archive in archives(&file)? {
        is_complete = archive?.next.is_none();
    }
    if !is_complete {
        return Err(unreadable(&file, "its end is missing"));
    }
    let (api, mut all) = (gate::api(&gate), Merged::default());
    for archive in archives(&file)? {
        let merged = api.post("/cluster/restore", &archive?).await;
        let Merged { added, known, expired } = merged.map_err(|error| refused(&error))?;
        all = Merged {
            added: all.added + added,
            known: all.known + known,
            expired: all.expired + expired,
        };
    }
    print(&format!(
        "restored {}; the cluster had {} already",
        pluralize(all.added, "run"),
        all.known
    ))?;
    if all.expired > 0 {
        say(&format!(
            "warning: left out {} beyond the gate's --history or --history-mib",
            pluralize(all.expired, "run")
        ));
    }
    Ok(Exit::Passed)
}

fn unreadable(file: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Io, format!("cannot read the backup {}: {why}", file.display()))
}

fn archives(file: &Path) -> Result<impl Iterator<Item = Result<Archive, Failure>>, Failure> {
    let mut reader = BufReader::new(File::open(file).map_err(|error| unreadable(file, error))?);
    let mut first = Vec::new();
    let read = (&mut reader).take(HEADER_BYTES_MAX).read_until(b'\n', &mut first);
    read.map_err(|error| unreadable(file, error))?;
    let header =
        serde_json::from_slice(first.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&first));
    let Ok(Header { hyperscale_backup, written_by }) = header else {
        let why = match std::str::from_utf8(&first) {
            Ok(_) => "it was not written by `hyperscale cluster backup`",
            Err(_) => "it is not UTF-8 text; unpack it if it is compressed, or save it as UTF-8",
        };
        return Err(unreadable(file, why));
    };
    BACKUP_FORMAT
        .check(hyperscale_backup, Some(&written_by))
        .map_err(|error| unreadable(file, error))?;
    let lines = reader.lines().zip(2..);
    let lines = lines.filter(|(line, _)| !line.as_ref().is_ok_and(|it| it.trim().is_empty()));
    Ok(lines.map(move |(line, number): (_, u64)| {
        let line = line.map_err(|error| unreadable(file, error))?;
        let archive: Archive = serde_json::from_slice(line.as_bytes())
            .map_err(|error| unreadable(file, format!("line {number} is damaged ({error})")))?;
        archive.check().map_err(|error| unreadable(file, error))?;
        Ok(archive)
    }))
}
