//! The data directory of a node.
//!
//! ```text
//! ROLE.json      node ID, incarnation, and data format of a role
//! ROLE.address   where a gate or manager listened last
//! worker.lock    locked while a worker runs
//! secret.key     encrypts ledgers, checkpoints and the secrets of jobs
//! ROLE.redb      the log of a role
//! ROLE-blobs/    plans and data that a role needs, by hash
//! checkpoints.redb  metrics of running jobs
//! history.db     finished runs
//! ```
//!
//! Roles share the directory, but no file that one of them may delete: a gate may still need a blob
//! that the manager in its process has dropped.
//!
//! Files are written under a temporary name, synced, and renamed, so a crash leaves either the old
//! content or the new one.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use hyperscale_certs::Seal;
use hyperscale_ledger::{DiskStore, LEDGER_FORMAT, Store, StoreError};
use hyperscale_model::{BlobHash, Incarnation, Role};
use hyperscale_worker::{LockId, may_keep_node_id};

use crate::error::{NodeError, disk, ledger_error};
use crate::random::fill;
use crate::security::audit::Trail;
use crate::storage::checkpoints::Checkpoints;
use crate::storage::files::{put, put_secret, remove};
use crate::storage::identity::{Identity, IdentityFile, Version, read_identity, write_identity};
use crate::storage::mapped::map;
use crate::storage::migration::{DATA_FORMAT, migrate};
use crate::storage::seal::Sealed;
use crate::storage::shared_blobs::SharedBlobs;
use crate::storage::worker_lock::WorkerLock;

/// Blobs up to this size are encrypted, because plans, scripts, and key files have private values.
/// Larger ones are read from the disk while they are in use, and so cannot be.
const SEALED_BYTES_MAX: usize = hyperscale_plan::PLAN_BYTES_MAX;
/// Ends the name of an encrypted blob.
const SEALED_SUFFIX: &str = ".sealed";

/// A data directory. Without one, nothing is persisted.
#[derive(Debug, Clone)]
pub(crate) struct Storage {
    root: Option<PathBuf>,
    pub(crate) shared_blobs: SharedBlobs,
}

impl Storage {
    /// Creates the directory if it does not exist.
    pub(crate) fn at(root: &Path) -> Result<Self, NodeError> {
        for subdirectory in ["gate-blobs", "manager-blobs"] {
            let path = root.join(subdirectory);
            fs::create_dir_all(&path).map_err(disk(&path, "cannot create the directory"))?;
        }
        Ok(Self { root: Some(root.to_owned()), shared_blobs: SharedBlobs::default() })
    }

    pub(crate) fn ephemeral() -> Self {
        Self { root: None, shared_blobs: SharedBlobs::default() }
    }

    pub(crate) const fn is_durable(&self) -> bool {
        self.root.is_some()
    }

    /// The identity of a role for this run. The new incarnation is durable before any peer sees it.
    /// `home` describes the role's cluster; the data of another cluster is rejected.
    pub(crate) fn identity(&self, name: &str, home: &str) -> Result<Identity, NodeError> {
        self.identity_from(name, home, Incarnation(1))
    }

    /// The identity of a worker, which is new if the directory may be a copy. The caller must keep
    /// the lock for as long as the worker can send load.
    pub(crate) async fn worker_identity(
        &self,
        home: &str,
    ) -> Result<(Identity, Option<WorkerLock>), NodeError> {
        let Some(root) = &self.root else { return Ok((self.identity("worker", home)?, None)) };
        let path = root.join("worker.json");
        // Reading comes first, so that the directory of a later release is refused unchanged.
        let previous_lock = read_identity(&path)?.and_then(|stored| stored.lock).map(LockId);

        let lock = WorkerLock::acquire(root).await?;
        let identity = self.identity("worker", home)?;
        if may_keep_node_id(previous_lock.as_ref(), lock.id.as_ref()) {
            return Ok((identity, Some(lock)));
        }

        let mut renewed = IdentityFile::new_node(home, Incarnation(1))?;
        renewed.lock = lock.id.clone().map(|LockId(id)| id);
        write_identity(&path, &renewed)?;
        Ok((renewed.identity, Some(lock)))
    }

    /// Like [`Self::identity`], with a minimum incarnation.
    ///
    /// The incarnation rises with each start, so that peers can recognize a restart.
    pub(crate) fn identity_from(
        &self,
        name: &str,
        home: &str,
        lowest: Incarnation,
    ) -> Result<Identity, NodeError> {
        let Some(root) = &self.root else { return Identity::random(lowest) };
        let path = root.join(format!("{name}.json"));

        let stored = match read_identity(&path)? {
            Some(known) if known.home != home => {
                return Err(NodeError::Config(format!(
                    "{} contains the data of a {name} of {}, but this one belongs to {home}; use \
                     another directory, or start the node with its previous settings",
                    root.display(),
                    known.home,
                )));
            }
            Some(mut known) => {
                self.migrate_if_outdated(root, name, &mut known)?;
                known.identity.incarnation = known.identity.incarnation.next().max(lowest);
                known
            }
            None => IdentityFile::new_node(home, lowest)?,
        };

        write_identity(&path, &stored)?;
        Ok(stored.identity)
    }

    /// Migrates the files of a role to the current format. The caller completes the migration by
    /// writing `known` back.
    fn migrate_if_outdated(
        &self,
        root: &Path,
        name: &str,
        known: &mut IdentityFile,
    ) -> Result<(), NodeError> {
        let to = DATA_FORMAT.version;
        let Some(from) = known.version.format.filter(|&format| format < to) else { return Ok(()) };

        // An interrupted first start may have left a ledger without recording it.
        known.has_ledger |= root.join(format!("{name}.redb")).exists();
        if known.has_ledger {
            let seal = Seal::new(&self.secret_key()?);
            migrate(root, name, known.identity.node, from, &seal)?;
        }

        tracing::info!(role = name, from, to, "data directory migrated");
        known.version = Version::current();
        Ok(())
    }

    /// The incarnation that a role's gossip used last.
    pub(crate) fn gossip_incarnation(&self, name: &str) -> Result<Incarnation, NodeError> {
        let Some(root) = &self.root else { return Ok(Incarnation::NONE) };
        let path = root.join(format!("{name}-gossip.json"));
        match fs::read(&path) {
            // Gossip corrects an incarnation that is too low.
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).unwrap_or_else(|error| {
                let path = path.display();
                tracing::warn!(%path, %error, "stored incarnation missing, starting from 0");
                Incarnation::NONE
            })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Incarnation::NONE),
            Err(error) => Err(disk(&path, "cannot read the file")(error)),
        }
    }

    pub(crate) fn put_gossip_incarnation(
        &self,
        name: &str,
        incarnation: Incarnation,
    ) -> Result<(), NodeError> {
        let Some(root) = &self.root else { return Ok(()) };
        let path = root.join(format!("{name}-gossip.json"));
        let bytes = serde_json::to_vec(&incarnation)
            .map_err(|error| disk(&path, "cannot write the incarnation")(error.into()))?;
        put(&path, &bytes)
    }

    /// The key that encrypts this node's files, and the secrets of jobs if gates share no key.
    pub(crate) fn secret_key(&self) -> Result<[u8; 32], NodeError> {
        let mut key = [0; 32];
        fill(&mut key)?;
        let Some(root) = &self.root else { return Ok(key) };
        let path = root.join("secret.key");

        match fs::read(&path) {
            Ok(bytes) => <[u8; 32]>::try_from(bytes).map_err(|bytes| {
                let problem = format!("it has {} bytes instead of 32", bytes.len());
                let error = io::Error::new(io::ErrorKind::InvalidData, problem);
                disk(&path, "the file does not contain a valid key")(error)
            }),
            // The first start keeps the random key.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                put_secret(&path, &key)?;
                Ok(key)
            }
            Err(error) => Err(disk(&path, "cannot read the file")(error)),
        }
    }

    /// Opens the ledger of a role whose identity exists. Only the first start creates it. Returns
    /// `None` without a data directory.
    pub(crate) fn ledger(&self, name: &str) -> Result<Option<Box<dyn Store + Send>>, NodeError> {
        let Some(root) = &self.root else { return Ok(None) };
        let path = root.join(format!("{name}.redb"));
        let identity_path = root.join(format!("{name}.json"));
        let Some(mut stored) = read_identity(&identity_path)? else {
            let gone = io::Error::from(io::ErrorKind::NotFound);
            return Err(disk(&identity_path, "cannot read the file")(gone));
        };
        let node = stored.identity.node;

        // A ledger that the identity does not record stems from an interrupted first start, or from
        // a node whose identity was removed. It opens only for the node that wrote it.
        let store = if stored.has_ledger || path.exists() {
            DiskStore::open(&path, node)
        } else {
            DiskStore::create(&path, node, &[])
        };
        let store = store.map_err(ledger_error(&path, node))?;
        // Reading the identity has already migrated the role's files. A ledger that still has an
        // earlier format therefore comes from another backup or directory.
        if store.format() < LEDGER_FORMAT.version {
            return Err(ledger_error(&path, node)(StoreError::Outdated));
        }

        // The ledger is recorded before the node can vote, so that its loss is always detected.
        if !stored.has_ledger {
            stored.has_ledger = true;
            write_identity(&identity_path, &stored)?;
        }
        // The wrapper encrypts the records on their way to the disk.
        Ok(Some(Box::new(Sealed { store, seal: Seal::new(&self.secret_key()?) })))
    }

    /// The audit trail of a role; `None` without a data directory.
    pub(crate) fn trail(&self, name: &str) -> Result<Option<Trail>, NodeError> {
        let Some(root) = &self.root else { return Ok(None) };
        let path = root.join(format!("{name}-audit.jsonl"));
        let trail = Trail::open(path.clone());
        trail.map(Some).map_err(disk(&path, "cannot open the audit trail"))
    }

    /// Writes a blob. Returns a memory mapping of it if it is large.
    pub(crate) fn put_blob(
        &self,
        role: Role,
        hash: BlobHash,
        bytes: &[u8],
    ) -> Result<Option<Bytes>, NodeError> {
        let Some(root) = &self.root else { return Ok(None) };
        let directory = root.join(blobs_of(role));
        if bytes.len() <= SEALED_BYTES_MAX {
            let path = directory.join(format!("{hash}{SEALED_SUFFIX}"));
            if !path.exists() {
                let sealed = Seal::new(&self.secret_key()?).seal(bytes);
                put(&path, &sealed.map_err(disk(&path, "cannot encrypt the file"))?)?;
            }
            return Ok(None);
        }

        let path = directory.join(hash.to_string());
        if !path.exists() {
            put(&path, bytes)?;
        }
        map(&path).map(Some).map_err(disk(&path, "cannot read the file"))
    }

    /// Removes all blobs of a role except the `needed` ones.
    pub(crate) fn drop_blobs(
        &self,
        role: Role,
        needed: &BTreeSet<BlobHash>,
    ) -> Result<(), NodeError> {
        for (name, path) in self.files(&blobs_of(role))? {
            // Must stay cheap: there may be thousands of blobs, and this runs for each expired job.
            if !name
                .trim_end_matches(SEALED_SUFFIX)
                .parse()
                .is_ok_and(|hash| needed.contains(&hash))
            {
                remove(&path)?;
            }
        }
        Ok(())
    }

    /// Loads the blobs of a role. Damaged ones are removed; other nodes may have a copy.
    pub(crate) fn blobs(&self, role: Role) -> Result<Vec<Bytes>, NodeError> {
        let mut blobs = Vec::new();
        for (name, path) in self.files(&blobs_of(role))? {
            let bytes = map(&path).map_err(disk(&path, "cannot read the file"))?;
            let (hash, content) = match name.strip_suffix(SEALED_SUFFIX) {
                Some(hash) => (hash, Seal::new(&self.secret_key()?).open(&bytes).map(Bytes::from)),
                None => (name.as_str(), Ok(bytes)),
            };

            if let Ok(content) = content
                && BlobHash::of(&content).to_string() == hash
            {
                blobs.push(content);
            } else {
                tracing::error!(path = %path.display(), "damaged blob removed");
                remove(&path)?;
            }
        }
        Ok(blobs)
    }

    /// Opens a gate's store for the metrics of running jobs.
    pub(crate) fn checkpoints(&self) -> Result<Checkpoints, NodeError> {
        match &self.root {
            Some(root) => {
                let seal = Seal::new(&self.secret_key()?);
                Checkpoints::open(&root.join("checkpoints.redb"), seal)
            }
            None => Ok(Checkpoints::ephemeral()),
        }
    }

    /// The names and paths of the files in a subdirectory, sorted, without partly written files.
    fn files(&self, subdirectory: &str) -> Result<Vec<(String, PathBuf)>, NodeError> {
        let Some(root) = &self.root else { return Ok(Vec::new()) };
        let path = root.join(subdirectory);

        let mut files = Vec::new();
        for entry in fs::read_dir(&path).map_err(disk(&path, "cannot read the directory"))? {
            let entry = entry.map_err(disk(&path, "cannot read the directory"))?;
            if let Ok(name) = entry.file_name().into_string()
                && !name.ends_with(".new")
            {
                files.push((name, entry.path()));
            }
        }
        files.sort();
        Ok(files)
    }
}

fn blobs_of(role: Role) -> String {
    format!("{}-blobs", role.as_str())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_model::{NodeId, Time};
    use hyperscale_system::files::is_private;

    use super::*;

    #[test]
    fn a_blob_dropped_by_one_role_remains_for_the_other() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::at(directory.path()).unwrap();
        let hash = BlobHash::of(b"plan");
        for role in [Role::Gate, Role::Manager] {
            storage.put_blob(role, hash, b"plan").unwrap();
        }

        storage.drop_blobs(Role::Manager, &BTreeSet::new()).unwrap();

        assert!(storage.blobs(Role::Manager).unwrap().is_empty());
        assert_eq!(storage.blobs(Role::Gate).unwrap(), [b"plan".as_slice()]);
    }

    #[test]
    fn chs_06_dropping_a_blob_among_thousands_takes_no_time() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::at(directory.path()).unwrap();
        storage.put_blob(Role::Gate, BlobHash::of(b"first"), b"first").unwrap();
        let needed: BTreeSet<BlobHash> =
            (0..4_000u32).map(|n| BlobHash::of(&n.to_be_bytes())).collect();
        for hash in &needed {
            let path = directory.path().join("gate-blobs").join(hash.to_string());
            fs::write(path, b"").unwrap();
        }

        let clock = crate::clock::Clock::start();
        storage.drop_blobs(Role::Gate, &needed).unwrap();

        assert!(clock.now() < Time::ZERO + Duration::from_secs(2), "{}", clock.now());
        let left = fs::read_dir(directory.path().join("gate-blobs")).unwrap().count();
        assert_eq!(left, needed.len());
    }

    #[test]
    fn a_large_blob_leaves_memory_and_a_damaged_one_is_missing() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::at(directory.path()).unwrap();
        let large = vec![7; SEALED_BYTES_MAX + 1];
        let hash = BlobHash::of(&large);

        let stored = storage.put_blob(Role::Gate, hash, &large).unwrap();
        assert_eq!(stored.unwrap(), large);
        assert_eq!(storage.blobs(Role::Gate).unwrap(), [large.as_slice()]);
        fs::write(directory.path().join("gate-blobs").join(hash.to_string()), b"cut").unwrap();

        assert_eq!(storage.blobs(Role::Gate).unwrap().len(), 0);
        let again = storage.put_blob(Role::Gate, hash, &large).unwrap();
        assert_eq!(again.unwrap(), large, "it is written anew");
    }

    #[test]
    fn a_plan_is_unreadable_on_the_disk() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::at(directory.path()).unwrap();
        let hash = BlobHash::of(b"private plan");

        storage.put_blob(Role::Gate, hash, b"private plan").unwrap();
        storage.drop_blobs(Role::Gate, &[hash].into()).unwrap();

        let file = fs::read(directory.path().join(format!("gate-blobs/{hash}.sealed"))).unwrap();
        assert!(!file.windows(7).any(|bytes| bytes == b"private"));
        let restarted = Storage::at(directory.path()).unwrap();
        assert_eq!(restarted.blobs(Role::Gate).unwrap(), [b"private plan".as_slice()]);
    }

    #[test]
    fn a_restart_keeps_the_node_id_and_increments_the_incarnation() {
        let directory = tempfile::tempdir().unwrap();
        let starts: Vec<Identity> = (0..3)
            .map(|_| Storage::at(directory.path()).unwrap().identity("gate", "a/b").unwrap())
            .collect();
        let elsewhere = Storage::at(directory.path()).unwrap().identity("gate", "a/c").unwrap_err();

        assert!(starts.iter().all(|start| start.node == starts[0].node));
        let incarnations: Vec<u64> = starts.iter().map(|start| start.incarnation.0).collect();
        assert_eq!(incarnations, [1, 2, 3]);
        assert!(elsewhere.to_string().contains("a gate of a/b, but this one belongs to a/c"));
    }

    const ROLES: [&str; 2] = ["gate", "manager"];

    fn open(root: &Path, name: &str) -> Result<NodeId, NodeError> {
        let storage = Storage::at(root)?;
        let identity = storage.identity(name, "a/b")?;
        drop(storage.ledger(name)?);
        Ok(identity.node)
    }

    #[test]
    fn syn_06_a_node_does_not_start_without_the_ledger_that_it_has_voted_in() {
        for name in ROLES {
            let directory = tempfile::tempdir().unwrap();
            let (root, other) = (directory.path().join("own"), directory.path().join("other"));
            let node = open(&root, name).unwrap();
            assert_eq!(open(&root, name).unwrap(), node, "with its ledger it starts again");
            open(&other, name).unwrap();
            let ledger = root.join(format!("{name}.redb"));
            let faults: [(&str, &dyn Fn()); 3] = [
                ("missing", &|| fs::remove_file(&ledger).unwrap()),
                ("empty", &|| fs::write(&ledger, "").unwrap()),
                ("belongs to", &|| {
                    fs::copy(other.join(format!("{name}.redb")), &ledger).unwrap();
                }),
            ];
            for (fault, make) in faults {
                make();

                for _ in 0..2 {
                    let error = open(&root, name).unwrap_err();
                    let text = crate::error::chain(&error);
                    assert!(text.contains(fault) && text.contains("new node"), "{name}: {text}");
                }
            }

            fs::remove_dir_all(&root).unwrap();
            assert_ne!(open(&root, name).unwrap(), node, "an empty directory is a new node");
        }
    }

    #[test]
    fn syn_06_a_ledger_is_not_taken_over_by_a_new_identity() {
        for name in ROLES {
            let directory = tempfile::tempdir().unwrap();
            open(directory.path(), name).unwrap();
            fs::remove_file(directory.path().join(format!("{name}.json"))).unwrap();

            for _ in 0..2 {
                assert!(matches!(open(directory.path(), name), Err(NodeError::LedgerLost { .. })));
            }
        }
    }

    #[test]
    fn a_first_start_that_was_cut_short_is_repeated() {
        for name in ROLES {
            let directory = tempfile::tempdir().unwrap();
            let storage = Storage::at(directory.path()).unwrap();
            let node = storage.identity(name, "a/b").unwrap().node;
            assert_eq!(open(directory.path(), name).unwrap(), node, "before the ledger was made");

            // A crash after creating the ledger, but before recording that.
            let identity = directory.path().join(format!("{name}.json"));
            let mut stored = read_identity(&identity).unwrap().unwrap();
            stored.has_ledger = false;
            write_identity(&identity, &stored).unwrap();
            assert_eq!(open(directory.path(), name).unwrap(), node);
        }
    }

    #[test]
    fn a_gossip_file_that_is_empty_or_damaged_does_not_keep_a_node_from_starting() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::at(directory.path()).unwrap();
        storage.put_gossip_incarnation("manager", Incarnation(7)).unwrap();
        assert_eq!(storage.gossip_incarnation("manager").unwrap(), Incarnation(7));

        for damaged in ["", "{", "-1"] {
            fs::write(directory.path().join("manager-gossip.json"), damaged).unwrap();
            assert_eq!(storage.gossip_incarnation("manager").unwrap(), Incarnation::NONE);
        }
    }

    #[test]
    fn only_its_owner_can_read_the_secret_key() {
        let directory = tempfile::tempdir().unwrap();

        Storage::at(directory.path()).unwrap().secret_key().unwrap();

        assert!(is_private(&directory.path().join("secret.key")).unwrap());
    }
}
