//! The latest [`AddressBook`] that any role of this process has received.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hyperscale_certs::join::{read_address_book, write_address_book};
use hyperscale_model::AddressBook;
use tokio::sync::watch;
use tokio::task::{AbortHandle, spawn_blocking};

use crate::error::{NodeError, chain};

/// Clones share the book.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedAddressBook(watch::Sender<Arc<AddressBook>>);

impl SharedAddressBook {
    /// Starts with the book that an earlier run has stored in the certificate directory.
    pub(crate) fn read(directory: &Path) -> Result<Self, NodeError> {
        Ok(Self(watch::Sender::new(Arc::new(read_address_book(directory)?))))
    }

    pub(crate) fn current(&self) -> Arc<AddressBook> {
        Arc::clone(&self.0.borrow())
    }

    /// Replaces the book, unless the sender is behind.
    pub(crate) fn update(&self, book: &AddressBook) {
        self.0.send_if_modified(|current| {
            let is_newer = book.changed_at > current.changed_at;
            if is_newer {
                *current = Arc::new(book.clone());
            }
            is_newer
        });
    }

    /// Stores each later version in the certificate directory.
    pub(crate) fn store_changes(&self, directory: PathBuf) -> impl Future<Output = ()> + use<> {
        let mut changes = self.0.subscribe();
        async move {
            while changes.changed().await.is_ok() {
                let book = Arc::clone(&changes.borrow_and_update());
                let directory = directory.clone();
                let written = spawn_blocking(move || write_address_book(&directory, &book)).await;
                if let Ok(Err(error)) = written {
                    tracing::warn!(error = chain(&error), "addresses of the cluster not stored");
                }
            }
        }
    }

    /// Runs one task from `dial` for each manager, for as long as the book lists its address.
    pub(crate) async fn follow_managers(self, dial: impl Fn(SocketAddr) -> AbortHandle) {
        let mut changes = self.0.subscribe();
        let mut tasks: BTreeMap<SocketAddr, AbortHandle> = BTreeMap::new();
        loop {
            let book = Arc::clone(&changes.borrow_and_update());
            let listed: Vec<SocketAddr> = book.managers.values().flatten().copied().collect();
            for (_, task) in tasks.extract_if(.., |address, _| !listed.contains(address)) {
                task.abort();
            }
            for address in listed {
                tasks.entry(address).or_insert_with(|| dial(address));
            }

            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}
