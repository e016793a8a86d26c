//! `hyperscale cluster backup`: writes the history of a cluster to a file.

use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};

use hyperscale_history::{Archive, BACKUP_FORMAT};
use hyperscale_model::RELEASE;
use hyperscale_results::pluralize;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use hyperscale_system::files::{OutputFile, Readers, Replacement};
use serde::{Deserialize, Serialize};

use crate::console::print::print;
use crate::flags::gate::GateArgs;
use crate::gate;

/// Flags of `cluster backup`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale cluster backup history.jsonl --gate 10.0.0.5:7780")]
pub(crate) struct BackupArgs {
    /// File to write; an existing one is replaced once the backup is complete
    file: PathBuf,
    #[command(flatten)]
    gate: GateArgs,
}

/// The first line of a backup. Each further line is an [`Archive`], and only the last has no
/// `next`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Header {
    /// Version of the format.
    pub(super) hyperscale_backup: u32,
    /// The release that wrote the backup.
    pub(super) written_by: String,
}

pub(super) async fn backup(BackupArgs { file, gate }: BackupArgs) -> Result<Exit, Failure> {
    let api = gate::api(&gate)?;
    let unwritable = |error: io::Error| {
        Failure::caused(Exit::Io, &format!("cannot write {}", file.display()), &error)
    };
    let mut temporary = begin_file(&file).map_err(unwritable)?;

    // The gate returns the history in pages, each of which says where the next one starts.
    let mut runs = 0;
    let mut damaged = Vec::new();
    let mut next_page = Some("/cluster/backup".to_owned());
    while let Some(page) = next_page {
        let archive: Archive = api.get(&page).await.map_err(|error| api_failure(&error))?;
        write_line(&mut temporary, &archive).map_err(unwritable)?;
        runs += archive.runs() as u64;
        // These are the IDs of the runs that the gate has left out of the page.
        damaged.extend(archive.damaged.iter().map(ToString::to_string));
        next_page = archive.next.map(|last| format!("/cluster/backup?after={last}"));
    }

    commit_file(temporary).map_err(unwritable)?;
    print(&format!("wrote {} to {}", pluralize(runs, "run"), file.display()))?;
    if damaged.is_empty() {
        return Ok(Exit::Passed);
    }

    let damaged = damaged.join(", ");
    let message =
        format!("the backup lacks runs that are damaged at this gate: {damaged}; use another gate");
    Err(Failure::new(Exit::Io, message))
}

/// Writes the header to the new version of the file.
fn begin_file(destination: &Path) -> io::Result<BufWriter<Replacement>> {
    let file = OutputFile::claim(destination, "the backup")?;
    let mut writer = BufWriter::new(file.begin_replacement(Readers::OnlyOwner)?);

    let header =
        Header { hyperscale_backup: BACKUP_FORMAT.version, written_by: RELEASE.to_owned() };
    write_line(&mut writer, &header)?;
    Ok(writer)
}

fn commit_file(writer: BufWriter<Replacement>) -> io::Result<()> {
    writer.into_inner()?.commit()
}

fn write_line(file: &mut impl io::Write, value: &impl Serialize) -> io::Result<()> {
    file.write_all(&serde_json::to_vec(value)?)?;
    file.write_all(b"\n")
}
