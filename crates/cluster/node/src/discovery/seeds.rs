//! Seeds, the addresses of the managers that a node joins: IP addresses, host names, and files that
//! list both. Names and files are resolved repeatedly, because the set of nodes changes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::Time;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::discovery::advertised::AdvertisedSnapshot;
use crate::discovery::lookup::{AddressError, lookup};
use crate::discovery::polling::{POLL_EVERY, POLL_SOON, pause};
use crate::telemetry::observe::{Component, Observer};
use crate::transport::dial_list::DialList;

/// A working leader sends messages more often than this.
const LEADER_SILENCE: Duration = Duration::from_secs(3);
/// Time for which a linked address outlives its DNS record: a brief DNS failure must not break
/// healthy links.
const LINKED_GRACE: Duration = Duration::from_secs(90);
/// Time for which an address without a link outlives its DNS record.
const UNLINKED_GRACE: Duration = Duration::from_secs(6);
/// Maximum number of addresses per seed. More indicate a configuration error.
const ADDRESSES_MAX: usize = 100;
const FILE_BYTES_MAX: u64 = 64 << 10;

/// What a seed resolves to.
#[derive(Debug, Default)]
struct Resolution {
    addresses: BTreeSet<SocketAddr>,
    /// The unusable lines of a file. Its other lines remain usable.
    skipped: Vec<SkippedLine>,
}

#[derive(Debug)]
struct SkippedLine {
    text: String,
    error: AddressError,
}

/// Resolves a seed: `HOST:PORT`, or `@PATH` of a file with one such address per line, where `#`
/// starts a comment.
pub(crate) async fn resolve(seed: &str) -> io::Result<BTreeSet<SocketAddr>> {
    Ok(resolve_seed(seed).await?.addresses)
}

async fn resolve_seed(seed: &str) -> io::Result<Resolution> {
    let Resolution { addresses, skipped } = match seed.strip_prefix('@') {
        Some(path) => resolve_file(path).await?,
        None => {
            let found = lookup(seed).await.map_err(io::Error::other)?;
            Resolution { addresses: found.into_iter().collect(), skipped: Vec::new() }
        }
    };
    Ok(Resolution { addresses: addresses.into_iter().take(ADDRESSES_MAX).collect(), skipped })
}

async fn resolve_file(path: &str) -> io::Result<Resolution> {
    let unreadable =
        |error: io::Error| io::Error::new(error.kind(), format!("cannot read {path}: {error}"));
    if std::fs::metadata(path).map_err(unreadable)?.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("{path} is too large to list nodes")));
    }
    let text = hyperscale_charset::read(path).map_err(unreadable)?;

    let mut found = Resolution::default();
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or("").trim());
    for line in lines.filter(|line| !line.is_empty()) {
        match lookup(line).await {
            Ok(addresses) => found.addresses.extend(addresses),
            Err(error) => found.skipped.push(SkippedLine { text: line.to_owned(), error }),
        }
    }
    Ok(found)
}

/// Explains only the first skipped line, because a file often has the same mistake in every line.
fn log_skipped_lines(seed: &str, skipped: &[SkippedLine], observer: &Observer) {
    if let Some(first) = skipped.first()
        && let Some(held_back) = observer.record_error(Component::Link, "skipped lines", seed)
    {
        tracing::warn!(
            %seed, lines = skipped.len(), first = first.text.as_str(),
            why = first.error.to_string(), held_back,
            "lines of an address file skipped"
        );
    }
}

/// Dials every address of a seed for as long as the seed resolves to it. `dial` spawns a task that
/// keeps redialing one address.
///
/// `dial_list` shows which addresses are connected, and `snapshot` when the role last received a
/// message from a datacenter's leader.
pub(crate) async fn follow(
    seed: String,
    observer: Arc<Observer>,
    dial_list: DialList,
    snapshot: watch::Receiver<AdvertisedSnapshot>,
    dial: impl Fn(SocketAddr) -> AbortHandle,
) {
    let clock = observer.clock();
    let mut tasks = DialTasks::default();
    let is_connected = |address| dial_list.is_connected(address);

    loop {
        // A failed resolution leaves the dial tasks as they are.
        let found = resolve_seed(&seed).await;
        let is_resolved = found.as_ref().is_ok_and(|found| !found.addresses.is_empty());
        let why = match found {
            Ok(found) => {
                log_skipped_lines(&seed, &found.skipped, &observer);
                tasks.update(clock.now(), &seed, &found.addresses, is_connected, &dial);
                "it has no address; write one HOST:PORT per line".to_owned()
            }
            Err(error) => error.to_string(),
        };
        // Repeated errors are throttled; `held_back` counts the suppressed lines.
        if !is_resolved
            && let Some(held_back) = observer.record_error(Component::Link, "no address", &seed)
        {
            tracing::warn!(%seed, why, held_back, "no peer address found, retrying");
        }

        // The next resolution comes early if a link or the leader is missing, because a manager may
        // have moved to another address.
        let due = clock.now() + POLL_EVERY;
        loop {
            pause(POLL_SOON).await;
            let has_leader = clock.now() < snapshot.borrow().leader_seen_at + LEADER_SILENCE;
            let is_linked = is_resolved && tasks.by_address.keys().copied().all(is_connected);
            if !has_leader || !is_linked || clock.now() >= due {
                break;
            }
        }
    }
}

/// The dial tasks of one seed. Dropping this value aborts them.
#[derive(Debug, Default)]
struct DialTasks {
    by_address: BTreeMap<SocketAddr, DialTask>,
}

#[derive(Debug)]
struct DialTask {
    handle: AbortHandle,
    /// The time at which a resolution last returned the address.
    found_at: Time,
}

impl DialTasks {
    /// Stops dialing addresses that have been absent for their grace period, and dials new ones.
    fn update(
        &mut self,
        now: Time,
        seed: &str,
        found: &BTreeSet<SocketAddr>,
        is_connected: impl Fn(SocketAddr) -> bool,
        dial: impl Fn(SocketAddr) -> AbortHandle,
    ) {
        self.by_address.retain(|&address, DialTask { handle, found_at }| {
            if found.contains(&address) {
                *found_at = now;
            }

            let grace = if is_connected(address) { LINKED_GRACE } else { UNLINKED_GRACE };
            let stays = now < *found_at + grace;
            if !stays {
                tracing::info!(seed, %address, "peer address removed");
                handle.abort();
            }
            stays
        });

        for &address in found {
            self.by_address.entry(address).or_insert_with(|| {
                tracing::debug!(seed, %address, "peer address added");
                DialTask { handle: dial(address), found_at: now }
            });
        }
    }
}

impl Drop for DialTasks {
    fn drop(&mut self) {
        for task in self.by_address.values() {
            task.handle.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    #[tokio::test]
    async fn a_seed_file_skips_comments_and_unresolvable_names() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("managers");
        std::fs::write(
            &path,
            "# all\n127.0.0.1:1\n\n 127.0.0.1:2 # the second\nnowhere.invalid:3\n",
        )
        .unwrap();
        let seed = format!("@{}", path.display());

        assert_eq!(resolve(&seed).await.unwrap(), [at(1), at(2)].into());
        assert_eq!(resolve("127.0.0.1:7").await.unwrap(), [at(7)].into());
        let skipped = resolve_seed(&seed).await.unwrap().skipped;
        assert_eq!(skipped[0].text, "nowhere.invalid:3");
        assert!(skipped[0].error.to_string().contains("does not resolve"), "{skipped:?}");
        std::fs::remove_file(&path).unwrap();
        assert!(resolve(&seed).await.is_err());
    }

    #[tokio::test]
    async fn a_removed_address_is_dropped_after_a_grace_period() {
        let started = RefCell::new(Vec::new());
        let dial = |address| {
            started.borrow_mut().push(address);
            tokio::spawn(std::future::pending::<()>()).abort_handle()
        };
        let mut tasks = DialTasks::default();
        let mut update = |second, found: &[SocketAddr]| {
            let (now, found) = (Time::from_secs(second), found.iter().copied().collect());
            tasks.update(now, "managers", &found, |address| address == at(2), dial);
            tasks.by_address.keys().copied().collect::<Vec<_>>()
        };
        update(0, &[at(1), at(2)]);
        update(2, &[at(2)]);
        update(4, &[at(1), at(2)]);
        assert_eq!(*started.borrow(), [at(1), at(2)], "one miss changes nothing");

        assert_eq!(update(10, &[at(3)]), [at(2), at(3)], "the one with a link stays longer");
        assert_eq!(update(94, &[at(3)]), [at(3)]);
        assert_eq!(*started.borrow(), [at(1), at(2), at(3)]);
    }
}
