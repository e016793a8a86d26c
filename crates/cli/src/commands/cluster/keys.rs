//! `hyperscale cluster keys`: rotates the gossip keys in certificate directories.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use hyperscale_certs::{CertError, GossipKeys, KeyId, KeyStep, change_keys};
use hyperscale_runner::exit::{Exit, Failure};
use serde::Serialize;

use crate::console::print::{print, print_json};

/// Subcommands of `cluster keys`.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  hyperscale cluster keys list ca certs-*
  hyperscale cluster keys next ca certs-*     # then wait until all nodes know the next key
  hyperscale cluster keys use ca certs-*      # then wait until all nodes use it
  hyperscale cluster keys drop ca certs-*

Pass the certificate directories of all nodes. Include the CA's directory, because new nodes get \
their key from there. Each step must reach all nodes before you start the next step. See \
docs/clusters/security.md for what to check in between.")]
pub(crate) enum KeysCommand {
    /// List the key names in each directory
    List {
        #[command(flatten)]
        of: KeyDirectories,
        /// Output format: text or json
        #[arg(long, default_value = "text", value_parser = ["text", "json"])]
        output: String,
    },
    /// Write a new random key, to be used once all nodes have it
    Next {
        #[command(flatten)]
        of: KeyDirectories,
        /// Overwrite the key from an earlier `keys next`, if that key is not in use yet
        #[arg(long)]
        force: bool,
    },
    /// Switch to the next key, and keep the old one as the previous key
    Use(KeyDirectories),
    /// Remove the previous key
    Drop(KeyDirectories),
}

/// Directories with gossip keys.
#[derive(Debug, clap::Args)]
pub(crate) struct KeyDirectories {
    /// Certificate directories of the nodes and the CA
    #[arg(value_name = "DIR", required = true)]
    pub(crate) directories: Vec<PathBuf>,
}

/// Lists the keys, or performs one step of a rotation and says what to do next.
pub(crate) fn keys(command: KeysCommand) -> Result<Exit, Failure> {
    let (KeyDirectories { directories }, step) = match command {
        KeysCommand::List { of, output } => return list(&of.directories, &output),
        KeysCommand::Next { of, force: false } => (of, KeyStep::Next),
        KeysCommand::Next { of, force: true } => (of, KeyStep::ReplaceNext),
        KeysCommand::Use(of) => (of, KeyStep::Use),
        KeysCommand::Drop(of) => (of, KeyStep::Drop),
    };

    // This changes only local files, and none if any directory is not ready for the step. It
    // returns the resulting keys of each directory.
    let changed = change_keys(&directories, step)
        .map_err(|error| key_failure("cannot change the keys", &error))?;
    let mut rows = Vec::new();
    for (directory, keys) in directories.iter().zip(&changed) {
        rows.push(DirectoryKeys::new(directory, Some(keys)));
    }
    print(&table(&rows))?;

    let advice = match step {
        KeyStep::Next | KeyStep::ReplaceNext => {
            "run `use` once the metric hyperscale_gossip_key{key=\"next\"} of every node shows this key"
        }
        KeyStep::Use => {
            "run `drop` once the metric hyperscale_gossip_key{key=\"current\"} of every node shows the \
             new key"
        }
        KeyStep::Drop => "the rotation is complete",
    };
    print(&format!("\nif nodes use other directories, copy gossip.key* there; {advice}"))?;
    Ok(Exit::Passed)
}

fn list(directories: &[PathBuf], output: &str) -> Result<Exit, Failure> {
    let mut rows = Vec::new();
    for directory in directories {
        let keys = GossipKeys::read(directory)
            .map_err(|error| key_failure("cannot list the keys", &error))?;
        rows.push(DirectoryKeys::new(directory, keys.as_ref()));
    }

    if output == "json" {
        print_json(&rows)?;
    } else {
        print(&table(&rows))?;
    }
    Ok(Exit::Passed)
}

fn key_failure(what: &str, error: &CertError) -> Failure {
    let exit = match error {
        CertError::Disk { .. } | CertError::Random(_) => Exit::Io,
        CertError::Invalid(_) => Exit::Invalid,
    };
    Failure::caused(exit, what, error)
}

/// The key IDs of one directory, as printed.
#[derive(Debug, Serialize)]
struct DirectoryKeys {
    directory: PathBuf,
    current: Option<KeyView>,
    next: Option<KeyView>,
    previous: Option<KeyView>,
}

#[derive(Debug, Serialize)]
struct KeyView {
    id: String,
    /// The ID as it appears in metrics.
    number: u32,
}

impl KeyView {
    fn new(id: KeyId) -> Self {
        Self { id: id.to_string(), number: id.as_number() }
    }
}

impl DirectoryKeys {
    fn new(directory: &Path, keys: Option<&GossipKeys>) -> Self {
        Self {
            directory: directory.to_owned(),
            current: keys.map(GossipKeys::current).map(KeyView::new),
            next: keys.and_then(GossipKeys::next).map(KeyView::new),
            previous: keys.and_then(GossipKeys::previous).map(KeyView::new),
        }
    }
}

/// Lists each key ID as it appears in logs, followed by its number in metrics.
fn table(directories: &[DirectoryKeys]) -> String {
    let mut rows = vec![["directory", "current", "next", "previous"].map(str::to_owned)];
    for keys in directories {
        rows.push([
            keys.directory.display().to_string(),
            key_cell(keys.current.as_ref()),
            key_cell(keys.next.as_ref()),
            key_cell(keys.previous.as_ref()),
        ]);
    }

    let width = rows.iter().map(|[directory, ..]| directory.len()).max().unwrap_or(0);
    let lines = rows.iter().map(|[directory, current, next, previous]| {
        format!("{directory:<width$}  {current:<21}  {next:<21}  {previous}")
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn key_cell(key: Option<&KeyView>) -> String {
    match key {
        Some(KeyView { id, number }) => format!("{id} ({number})"),
        None => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_listed_by_id() {
        let key = |id: u32| Some(KeyView { id: format!("{id:08x}"), number: id });
        let shown = |directory: &str, current, next, previous| DirectoryKeys {
            directory: PathBuf::from(directory),
            current,
            next,
            previous,
        };

        let text = table(&[
            shown("ca", key(0xffff_ffff), key(1), None),
            shown("certificates", None, None, None),
        ]);

        assert_eq!(
            text,
            "directory     current                next                   previous\n\
             ca            ffffffff (4294967295)  00000001 (1)           -\n\
             certificates  -                      -                      -"
        );
    }
}
