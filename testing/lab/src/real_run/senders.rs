//! Asks Linux which worker owns a connection, so that the log does not depend on what Hyperscale says.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

/// The process ID of each worker.
#[derive(Debug, Clone, Default)]
pub(super) struct Senders(Arc<Mutex<BTreeMap<String, u32>>>);

impl Senders {
    pub(super) fn register(&self, worker: &str, process: u32) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(worker.to_owned(), process);
    }

    /// The worker that has an open connection between these ports of the loopback address.
    pub(super) fn owner(&self, client_port: u16, server_port: u16) -> Option<String> {
        let workers = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if workers.is_empty() {
            return None;
        }

        let socket = socket_link(client_port, server_port)?;
        let has_socket = |process: &u32| {
            // A worker that has just been killed has no files, and others close files at any time.
            let mut files =
                fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
            files.any(|file| fs::read_link(file.path()).is_ok_and(|link| link == socket))
        };
        workers.into_iter().find(|(_, process)| has_socket(process)).map(|(name, _)| name)
    }
}

/// The target of the link by which a process has the client's end of a connection.
fn socket_link(client_port: u16, server_port: u16) -> Option<PathBuf> {
    /// The column of `/proc/net/tcp`.
    const INODE: usize = 9;

    let ends = format!(":{client_port:04X} 0100007F:{server_port:04X} ");
    let table = fs::read_to_string("/proc/net/tcp").ok()?;
    let inode = table.lines().find(|line| line.contains(&ends))?.split_whitespace().nth(INODE)?;
    Some(format!("socket:[{inode}]").into())
}
