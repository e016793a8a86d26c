//! Reloads the gossip keys while a node runs.
//!
//! Files change one after the other, and are possibly copied to other machines, so a change only
//! applies once two reads in a row have had the same result.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use hyperscale_certs::{CURRENT_GOSSIP_KEY as CURRENT, GossipKeys};
use hyperscale_membership::{KeyId, KeySlot, Keys};
use tokio::sync::watch;

use crate::discovery::polling::{POLL_SOON, pause};
use crate::error::NodeError;
use crate::telemetry::observe::{Component, Count, Observer};

/// Polls the keys in a directory and publishes changes, until all receivers are dropped. Invalid
/// keys are ignored.
pub(crate) async fn follow(
    directory: PathBuf,
    in_use: GossipKeys,
    changed: watch::Sender<Keys>,
    observer: Arc<Observer>,
) {
    let mut watcher = KeyWatcher { last_read: in_use.clone(), in_use };

    loop {
        pause(POLL_SOON).await;
        if changed.is_closed() {
            return;
        }

        match watcher.poll(&directory) {
            Ok(None) => {}
            Ok(Some(in_use)) => {
                changed.send_replace(in_use.keys());
                report_key_ids(in_use, &observer);
            }
            Err(error) => {
                // Repeated errors are throttled; `held_back` counts the suppressed lines.
                if let Some(held_back) = observer.record_error(Component::Link, "gossip keys", "") {
                    let error = crate::error::chain(&error);
                    tracing::warn!(error, held_back, "invalid gossip keys ignored");
                }
            }
        }
    }
}

/// The keys in use, and the result of the last read.
#[derive(Debug)]
struct KeyWatcher {
    in_use: GossipKeys,
    last_read: GossipKeys,
}

impl KeyWatcher {
    /// Returns the new keys once a change has settled.
    fn poll(&mut self, directory: &Path) -> Result<Option<&GossipKeys>, NodeError> {
        let found = GossipKeys::read(directory)?.ok_or_else(|| {
            let path = directory.join(CURRENT);
            NodeError::Config(format!("{} no longer exists", path.display()))
        })?;

        let is_settled = found == self.last_read;
        self.last_read = found;
        if !is_settled || self.last_read == self.in_use {
            return Ok(None);
        }

        self.in_use = self.last_read.clone();
        Ok(Some(&self.in_use))
    }
}

/// Reports the IDs of the keys in the log and in the metrics.
pub(crate) fn report_key_ids(in_use: &GossipKeys, observer: &Observer) {
    let keys = in_use.keys();
    let describe = |id: Option<KeyId>| id.map_or_else(|| "none".to_owned(), |id| id.to_string());
    let next = describe(in_use.next());
    let previous = describe(in_use.previous());
    tracing::info!(current = %in_use.current(), next, previous, "gossip keys read");

    for slot in [KeySlot::Current, KeySlot::Next, KeySlot::Previous] {
        let key = keys.iter().find(|(known, _)| *known == slot);
        let number = key.map_or(0, |(_, key)| key.id().as_number());
        observer.set(Count::key(slot), u64::from(number));
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use hyperscale_certs::{KeyStep, change_keys};
    use hyperscale_membership::ClusterKey;

    use super::*;

    const NEXT: &str = "gossip.key.next";
    /// Each test key consists of one repeated byte.
    const A: u8 = 1;
    const B: u8 = 2;
    const C: u8 = 3;

    fn text_of(key: u8) -> String {
        format!("{key:02x}").repeat(32)
    }

    fn id(key: u8) -> KeyId {
        ClusterKey::new(&[key; 32]).id()
    }

    fn directory_with(files: &[(&str, u8)]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for &(name, key) in files {
            fs::write(directory.path().join(name), text_of(key)).unwrap();
        }
        directory
    }

    #[test]
    fn sec_03_a_node_loads_settled_keys_and_ignores_invalid_ones() {
        let root = directory_with(&[(CURRENT, A)]);
        let directory = root.path();
        let in_use = GossipKeys::read(directory).unwrap().unwrap();
        let mut watcher = KeyWatcher { last_read: in_use.clone(), in_use };
        let write = |text: &str| fs::write(directory.join(CURRENT), text).unwrap();

        assert!(watcher.poll(directory).unwrap().is_none());
        change_keys(&[directory.to_owned()], KeyStep::Next).unwrap();
        assert!(watcher.poll(directory).unwrap().is_none(), "it may be half of a change");
        let taken = watcher.poll(directory).unwrap().cloned().unwrap();
        assert_eq!(taken.current(), id(A));
        assert!(taken.next().is_some());
        assert!(watcher.poll(directory).unwrap().is_none(), "reported once");

        for broken in ["0123", "", "no key", &"g".repeat(64)] {
            write(broken);
            let error = watcher.poll(directory).unwrap_err().to_string();
            assert!(error.contains("gossip.key: it does not contain a key"), "{error}");
            watcher.poll(directory).unwrap_err();
            assert_eq!(watcher.in_use, taken, "`{broken}` changed the keys");
        }
        fs::remove_file(directory.join(NEXT)).unwrap();
        fs::remove_file(directory.join(CURRENT)).unwrap();
        let error = watcher.poll(directory).unwrap_err().to_string();
        assert!(error.contains("gossip.key no longer exists"), "{error}");
        assert_eq!(watcher.in_use, taken, "a missing file changed the keys");

        write(&text_of(C));
        assert!(watcher.poll(directory).unwrap().is_none());
        write(&text_of(B));
        assert!(watcher.poll(directory).unwrap().is_none(), "it changes still");
        assert_eq!(watcher.poll(directory).unwrap().unwrap().current(), id(B));
    }

    #[test]
    fn sec_03_metrics_show_which_keys_a_node_has() {
        let observer = Observer::start();
        let directory = directory_with(&[(CURRENT, A), (NEXT, B)]);
        report_key_ids(&GossipKeys::read(directory.path()).unwrap().unwrap(), &observer);

        let text = observer.prometheus_text();

        for (slot, number) in
            [("current", id(A).as_number()), ("next", id(B).as_number()), ("previous", 0)]
        {
            let line = format!("hyperscale_gossip_key{{key=\"{slot}\"}} {number}\n");
            assert!(text.contains(&line), "{line} is not in {text}");
        }
    }
}
