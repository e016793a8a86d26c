//! `hyperscale cluster backup`: writes the history of a cluster to a file.

use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use hyperscale_history::{Archive, BACKUP_FORMAT};
use hyperscale_model::RELEASE;
use hyperscale_results::pluralize;
use serde::{Deserialize, Serialize};

use crate::console::print::print;
use crate::exit::{Exit, Failure};
use crate::flags::gate::GateArgs;
use crate::gate;
use crate::gate::refused;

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
    pub(super) hyperscale_backup: u32,
    pub(super) written_by: String,
}

pub(super) async fn backup(BackupArgs { file, gate }: BackupArgs) -> Result<Exit, Failure> {
    let api = gate::api(&gate);
    let unwritable = |error: io::Error| {
        Failure::caused(Exit::Io, &format!("cannot write {}", file.display()), &error)
    };
    let directory = file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut temporary =
        BufWriter::new(tempfile::NamedTempFile::new_in(directory).map_err(unwritable)?);
    let header =
        Header { hyperscale_backup: BACKUP_FORMAT.version, written_by: RELEASE.to_owned() };
    write_line(&mut temporary, &header).map_err(unwritable)?;
    let (mut runs, mut damaged) = (0, Vec::new());
    let mut path = Some("/cluster/backup".to_owned());
    while let Some(next) = path {
        let archive: Archive = api.get(&next).await.map_err(|error| refused(&error))?;
        write_line(&mut temporary, &archive).map_err(unwritable)?;
        runs += archive.runs() as u64;
        damaged.extend(archive.damaged.iter().map(ToString::to_string));
        path = archive.next.map(|last| format!("/cluster/backup?after={last}"));
    }
    temporary.flush().map_err(unwritable)?;
    let (temporary, _flushed) = temporary.into_parts();
    temporary.as_file().sync_all().map_err(unwritable)?;
    temporary.persist(&file).map_err(|failed| unwritable(failed.error))?;
    print(&format!("wrote {} to {}", pluralize(runs, "run"), file.display()))?;
    if damaged.is_empty() {
        return Ok(Exit::Passed);
    }
    let damaged = damaged.join(", ");
    let message =
        format!("the backup lacks runs that are damaged at this gate: {damaged}; use another gate");
    Err(Failure::new(Exit::Io, message))
}

fn write_line(file: &mut impl io::Write, value: &impl Serialize) -> io::Result<()> {
    file.write_all(&serde_json::to_vec(value)?)?;
    file.write_all(b"\n")
}
