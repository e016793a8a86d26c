//! Gossip keys in the certificate directory, and the three steps to change them.
//!
//! ```text
//!           gossip.key   gossip.key.next   gossip.key.previous
//!               A
//! next          A               B                             all nodes know B before one uses it
//! use           B                                  A          all nodes use B before one drops A
//! drop          B
//! ```
//!
//! A node encrypts with the current key and decrypts with all three. Nodes that are one step apart
//! understand each other; with two steps, they may not. Therefore, all nodes must complete a step
//! before the next one.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

use hyperscale_charset::hex;
use hyperscale_membership::{ClusterKey, KeyId, Keys};

use crate::error::{CertError, disk};

/// File with the key that encrypts gossip.
pub const CURRENT: &str = "gossip.key";
/// File with the key that will be used once all nodes have it.
pub(crate) const NEXT: &str = "gossip.key.next";
/// File with the key that some nodes may still use.
pub(crate) const PREVIOUS: &str = "gossip.key.previous";
pub(crate) const FILES: [&str; 3] = [NEXT, CURRENT, PREVIOUS];

type Secret = [u8; 32];

/// The gossip keys of a node.
#[derive(Clone, PartialEq, Eq)]
pub struct GossipKeys {
    current: Secret,
    next: Option<Secret>,
    previous: Option<Secret>,
}

impl std::fmt::Debug for GossipKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (current, next, previous) = (self.current(), self.next(), self.previous());
        write!(f, "GossipKeys({current:?}, next {next:?}, previous {previous:?})")
    }
}

/// A step of a key rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyStep {
    /// A new random key becomes the next one.
    Next,
    /// Like [`KeyStep::Next`], but replaces an existing next key that is not in use yet.
    ReplaceNext,
    /// The next key becomes the current one, and the current key the previous one.
    Use,
    /// The previous key is deleted.
    Drop,
}

impl GossipKeys {
    /// Reads the keys from the directory of a node or of the authority; `None` if it has no gossip
    /// key.
    ///
    /// # Errors
    ///
    /// If a file is unreadable or invalid, or the current key is missing while others exist.
    pub fn read(directory: &Path) -> Result<Option<Self>, CertError> {
        let read = |name: &str| read_key(&directory.join(name));
        // Opposite to the order in which they change: a key that moves meanwhile is found in one
        // file or in both.
        let (next, current, previous) = (read(NEXT)?, read(CURRENT)?, read(PREVIOUS)?);
        match (current, next.or(previous)) {
            (Some(current), _) => Ok(Some(Self { current, next, previous })),
            (None, None) => Ok(None),
            (None, Some(_)) => Err(CertError::Invalid(format!(
                "{} is missing although other key files exist; it must contain the current key, 64 \
                 hexadecimal digits",
                directory.join(CURRENT).display()
            ))),
        }
    }

    /// ID of the current key.
    #[must_use]
    pub fn current(&self) -> KeyId {
        id(&self.current)
    }

    /// ID of the next key, if any.
    #[must_use]
    pub fn next(&self) -> Option<KeyId> {
        self.next.as_ref().map(id)
    }

    /// ID of the previous key, if any.
    #[must_use]
    pub fn previous(&self) -> Option<KeyId> {
        self.previous.as_ref().map(id)
    }

    /// The keys for encrypting and decrypting datagrams.
    #[must_use]
    pub fn keys(&self) -> Keys {
        let key = |secret: &Option<Secret>| secret.as_ref().map(ClusterKey::new);
        Keys {
            current: ClusterKey::new(&self.current),
            next: key(&self.next),
            previous: key(&self.previous),
        }
    }

    /// Stages the keys that differ from `before`, in the order in which they must be installed: the
    /// old key is stored as the previous one before it is replaced.
    fn write(&self, directory: &Path, before: &Self) -> Result<Vec<StagedKey>, CertError> {
        let files = [
            (PREVIOUS, self.previous, before.previous),
            (CURRENT, Some(self.current), Some(before.current)),
            (NEXT, self.next, before.next),
        ];
        let changed = files.into_iter().filter(|(_, new, old)| new != old);
        changed.filter_map(|(name, new, _)| Some(StagedKey::new(directory, name, &new?))).collect()
    }

    /// Deletes the files of absent keys, and syncs the directory.
    fn remove_others(&self, directory: &Path) -> Result<(), CertError> {
        let others = [(NEXT, self.next), (PREVIOUS, self.previous)];
        for (name, _) in others.into_iter().filter(|(_, held)| held.is_none()) {
            let path = directory.join(name);
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(disk(&path, "cannot remove the key")(error));
                }
                Ok(()) | Err(_) => {}
            }
        }
        File::open(directory)
            .and_then(|directory| directory.sync_all())
            .map_err(disk(directory, "cannot write to the directory"))
    }
}

fn id(secret: &Secret) -> KeyId {
    ClusterKey::new(secret).id()
}

/// Applies a rotation step to all directories, or to none if one is in the wrong state. Returns the
/// resulting keys of each, in order.
///
/// Repeating a step completes it if it was interrupted, for example by a full disk.
///
/// # Errors
///
/// If a directory is in the wrong state, or cannot be read or written.
pub fn change_keys(directories: &[PathBuf], step: KeyStep) -> Result<Vec<GossipKeys>, CertError> {
    let mut all = Vec::new();
    for directory in directories {
        let keys = GossipKeys::read(directory)?.ok_or_else(|| {
            let message = format!(
                "{} does not contain {CURRENT}; specify directories created by `hyperscale cert`",
                directory.display()
            );
            CertError::Invalid(message)
        })?;
        all.push((directory.as_path(), keys));
    }
    let after = match step {
        KeyStep::Next | KeyStep::ReplaceNext => {
            with_next(&all, step == KeyStep::ReplaceNext, random_key()?)
        }
        KeyStep::Use => with_next_used(&all),
        KeyStep::Drop => without_previous(&all),
    };
    let after = after.map_err(CertError::Invalid)?;
    let mut known = BTreeSet::new();
    let mut written = Vec::new();
    for ((directory, before), after) in all.iter().zip(&after) {
        let path = fs::canonicalize(directory);
        let path = path.map_err(disk(directory, "cannot read the directory"))?;
        if known.insert(path) {
            written.push((*directory, after, after.write(directory, before)?));
        }
    }
    // The steps that are likely to fail are done. New keys are installed before old ones are
    // deleted, so after an interruption, a directory has all keys for the state before the step or
    // after it.
    for (directory, after, files) in written {
        files.into_iter().try_for_each(StagedKey::install)?;
        after.remove_others(directory)?;
    }
    Ok(after)
}

type DirectoryKeys<'a> = (&'a Path, GossipKeys);

/// A different current key means another cluster, or a missed step.
fn check_same_current(all: &[DirectoryKeys<'_>]) -> Result<(), String> {
    let Some((first, known)) = all.first() else { return Ok(()) };
    match all.iter().find(|(_, keys)| keys.current != known.current) {
        None => Ok(()),
        Some((other, keys)) => Err(format!(
            "{} uses the key {}, but {} uses {}; first repeat the step that one of them missed",
            first.display(),
            known.current(),
            other.display(),
            keys.current(),
        )),
    }
}

fn with_next(
    all: &[DirectoryKeys<'_>],
    anew: bool,
    fresh: Secret,
) -> Result<Vec<GossipKeys>, String> {
    for (directory, keys) in all {
        let directory = directory.display();
        if let Some(previous) = keys.previous() {
            return Err(format!(
                "{directory} still has the previous key {previous}; run `drop` first, once no node \
                 uses that key"
            ));
        }
        if let Some(next) = keys.next().filter(|_| !anew) {
            return Err(format!(
                "{directory} already has the next key {next}; run `use`, or replace the key with \
                 --force"
            ));
        }
    }
    check_same_current(all)?;
    Ok(all.iter().map(|(_, keys)| GossipKeys { next: Some(fresh), ..keys.clone() }).collect())
}

fn with_next_used(all: &[DirectoryKeys<'_>]) -> Result<Vec<GossipKeys>, String> {
    // The old and the new key, whether the step is pending, complete, or was interrupted.
    let change = |keys: &GossipKeys| match (keys.next, keys.previous) {
        (Some(next), _) if next != keys.current => Some((Some(keys.current), next)),
        (Some(next), previous) => Some((previous, next)),
        (None, Some(previous)) => Some((Some(previous), keys.current)),
        (None, None) => None,
    };
    let mut first: Option<(&Path, (Option<Secret>, Secret))> = None;
    for (directory, keys) in all {
        let Some(change) = change(keys) else {
            return Err(format!(
                "{} has no next key; run `next` for all directories to create one",
                directory.display()
            ));
        };
        let Some((known, expected)) = first else {
            first = Some((directory, change));
            continue;
        };
        if change != expected {
            let describe = |(from, to): (Option<Secret>, Secret)| match from {
                Some(from) => format!("from {} to {}", id(&from), id(&to)),
                None => format!("to {}", id(&to)),
            };
            return Err(format!(
                "{} changes {}, but {} {}; all directories must change from the same key to the \
                 same new key",
                known.display(),
                describe(expected),
                directory.display(),
                describe(change),
            ));
        }
    }
    if let Some((directory, keys)) = all.first()
        && all.iter().all(|(_, keys)| keys.next.is_none())
    {
        return Err(format!(
            "{} already uses {} and has no next key; run `drop` to finish the change",
            directory.display(),
            keys.current()
        ));
    }
    let changed = all.iter().map(|(_, keys)| match change(keys) {
        Some((previous, current)) => GossipKeys { current, previous, next: None },
        None => keys.clone(),
    });
    Ok(changed.collect())
}

fn without_previous(all: &[DirectoryKeys<'_>]) -> Result<Vec<GossipKeys>, String> {
    check_same_current(all)?;
    if let Some((directory, next)) =
        all.iter().find_map(|(directory, keys)| Some((directory, keys.next()?)))
    {
        return Err(format!(
            "{} does not use its next key {next} yet; run `use` first",
            directory.display()
        ));
    }
    if all.iter().all(|(_, keys)| keys.previous.is_none()) {
        let all: Vec<String> = all.iter().map(|(path, _)| path.display().to_string()).collect();
        return Err(format!("no previous key in {}", all.join(", ")));
    }
    Ok(all.iter().map(|(_, keys)| GossipKeys { previous: None, ..keys.clone() }).collect())
}

pub(crate) fn random_key() -> Result<Secret, CertError> {
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(|error| CertError::Random(error.into()))?;
    Ok(key)
}

fn parse_key(text: &str) -> Option<Secret> {
    let text = text.trim();
    if text.len() != 64 || !text.is_ascii() {
        return None;
    }
    let mut key = [0; 32];
    for (byte, index) in key.iter_mut().zip((0..).step_by(2)) {
        *byte = u8::from_str_radix(text.get(index..index + 2)?, 16).ok()?;
    }
    Some(key)
}

/// The key that a file holds, if the file exists.
///
/// # Errors
///
/// If the file cannot be read or holds no key.
pub fn read_key(path: &Path) -> Result<Option<Secret>, CertError> {
    match hyperscale_charset::read(path) {
        Ok(text) => parse_key(&text).map(Some).ok_or_else(|| {
            let what = "it does not contain a key of 64 hexadecimal digits";
            CertError::Invalid(format!("{}: {what}", path.display()))
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(disk(path, "cannot read the file")(error)),
    }
}

/// A key in a temporary file next to its destination. The file is deleted unless it is installed.
#[derive(Debug)]
struct StagedKey {
    temporary: PathBuf,
    path: PathBuf,
}

impl StagedKey {
    fn new(directory: &Path, name: &str, secret: &Secret) -> Result<Self, CertError> {
        let path = directory.join(name);
        let written = Self { temporary: directory.join(format!("{name}.part")), path };
        let write = || -> io::Result<()> {
            written.remove()?;
            let mut options = fs::OpenOptions::new();
            let mut file =
                options.write(true).create_new(true).mode(0o600).open(&written.temporary)?;
            // The node may run as another user than this command, so keep the current key's owner.
            let (ours, theirs) = (file.metadata()?, fs::metadata(directory.join(CURRENT))?);
            if (ours.uid(), ours.gid()) != (theirs.uid(), theirs.gid()) {
                fchown(&file, Some(theirs.uid()), Some(theirs.gid()))?;
            }
            file.write_all(hex::encode(secret).as_bytes())?;
            file.sync_all()
        };
        write().map_err(disk(&written.path, "cannot write the key"))?;
        Ok(written)
    }

    fn install(self) -> Result<(), CertError> {
        fs::rename(&self.temporary, &self.path).map_err(disk(&self.path, "cannot write the key"))
    }

    fn remove(&self) -> io::Result<()> {
        match fs::remove_file(&self.temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

impl Drop for StagedKey {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            tracing::warn!(path = %self.temporary.display(), %error, "temporary file not removed");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    const A: Secret = [1; 32];
    const B: Secret = [2; 32];
    const C: Secret = [3; 32];

    /// Directories with keys, each with its current, next and previous one.
    struct Directories {
        root: tempfile::TempDir,
        all: Vec<PathBuf>,
    }

    impl Directories {
        fn new(held: &[(Secret, Option<Secret>, Option<Secret>)]) -> Self {
            let root = tempfile::tempdir().unwrap();
            let mut all = Vec::new();
            for (index, &(current, next, previous)) in held.iter().enumerate() {
                let path = root.path().join(format!("n{index}"));
                fs::create_dir(&path).unwrap();
                let files = [(CURRENT, Some(current)), (NEXT, next), (PREVIOUS, previous)];
                for (name, secret) in files {
                    if let Some(secret) = secret {
                        fs::write(path.join(name), hex::encode(&secret)).unwrap();
                    }
                }
                all.push(path);
            }
            Self { root, all }
        }

        fn held(&self) -> Vec<(Secret, Option<Secret>, Option<Secret>)> {
            let read = |path: &PathBuf| GossipKeys::read(path).unwrap().unwrap();
            let parts = |keys: GossipKeys| (keys.current, keys.next, keys.previous);
            self.all.iter().map(read).map(parts).collect()
        }

        /// Asserts that a step fails with these words in its error, and changes nothing.
        #[track_caller]
        fn refuses(&self, step: KeyStep, words: &[&str]) {
            let before = self.held();
            let error = change_keys(&self.all, step).unwrap_err().to_string();
            for word in words {
                assert!(error.contains(word), "`{word}` is not said: {error}");
            }
            assert_eq!(self.held(), before, "a step that was refused changed something");
        }
    }

    #[test]
    fn sec_03_three_steps_change_the_key_of_all_directories() {
        let nodes = Directories::new(&[(A, None, None), (A, None, None)]);

        change_keys(&nodes.all, KeyStep::Next).unwrap();
        let next = nodes.held()[0].1.unwrap();
        assert_eq!(nodes.held(), [(A, Some(next), None); 2], "the same everywhere");
        let mode = fs::metadata(nodes.all[0].join(NEXT)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "others may read a key");
        change_keys(&nodes.all, KeyStep::Use).unwrap();
        assert_eq!(nodes.held(), [(next, None, Some(A)); 2]);
        change_keys(&nodes.all, KeyStep::Drop).unwrap();

        assert_eq!(nodes.held(), [(next, None, None); 2]);
        let left = fs::read_dir(&nodes.all[0]).unwrap().count();
        assert_eq!(left, 1, "something else was left behind");
    }

    #[test]
    fn sec_03_wrong_orders_are_refused_and_change_nothing() {
        let plain = Directories::new(&[(A, None, None), (A, None, None)]);
        plain.refuses(KeyStep::Use, &["n0 has no next key"]);
        plain.refuses(KeyStep::Drop, &["no previous key in", "n0", "n1"]);
        let some = Directories::new(&[(A, Some(B), None), (A, None, None)]);
        some.refuses(KeyStep::Use, &["n1 has no next key"]);
        some.refuses(KeyStep::Next, &["n0 already has the next key", "--force"]);
        some.refuses(KeyStep::Drop, &["n0 does not use its next key"]);
        let strangers = Directories::new(&[(A, None, None), (C, None, None)]);
        let (a, c) = (id(&A).to_string(), id(&C).to_string());
        strangers.refuses(KeyStep::Next, &["n0", &a, "n1", &c, "missed"]);
        strangers.refuses(KeyStep::ReplaceNext, &["n0", "n1"]);
        let apart = Directories::new(&[(A, Some(B), None), (A, Some(C), None)]);
        apart.refuses(KeyStep::Use, &["n0 changes from", "n1 from", "the same"]);
        let apart = Directories::new(&[(A, Some(B), None), (C, Some(B), None)]);
        apart.refuses(KeyStep::Use, &["n0 changes from", "n1 from"]);
        let behind = Directories::new(&[(B, None, Some(A)), (A, Some(B), None)]);
        behind.refuses(KeyStep::Drop, &["n0", "n1", "missed"]);
        let undropped = Directories::new(&[(B, None, Some(A)), (B, None, None)]);
        undropped.refuses(KeyStep::Next, &["n0 still has", "drop"]);
        undropped.refuses(KeyStep::ReplaceNext, &["n0 still has", "drop"]);
        let used = Directories::new(&[(B, None, Some(A)), (B, None, Some(A))]);
        used.refuses(KeyStep::Use, &["n0 already uses"]);
    }

    #[test]
    fn sec_03_directories_that_cannot_be_used_are_named() {
        let mut nodes = Directories::new(&[(A, None, None), (A, None, None)]);
        fs::write(nodes.all[1].join(CURRENT), "0123").unwrap();
        let refused = change_keys(&nodes.all, KeyStep::Next).unwrap_err().to_string();
        assert!(refused.contains("n1/gossip.key: it does not contain a key of 64"), "{refused}");
        assert!(!nodes.all[0].join(NEXT).exists(), "the first was changed all the same");

        fs::remove_file(nodes.all[1].join(CURRENT)).unwrap();
        let refused = change_keys(&nodes.all, KeyStep::Next).unwrap_err().to_string();
        assert!(refused.contains("n1 does not contain gossip.key"), "{refused}");

        fs::write(nodes.all[1].join(NEXT), hex::encode(&B)).unwrap();
        let refused = GossipKeys::read(&nodes.all[1]).unwrap_err().to_string();
        assert!(refused.contains("n1/gossip.key is missing"), "{refused}");

        nodes.all.push(nodes.root.path().join("nowhere"));
        nodes.all.remove(1);
        let refused = change_keys(&nodes.all, KeyStep::Next).unwrap_err().to_string();
        assert!(refused.contains("nowhere does not contain gossip.key"), "{refused}");
    }

    #[test]
    fn sec_03_repeating_an_interrupted_step_completes_it() {
        // Before, after each write of `use`, and after it.
        let cut = Directories::new(&[
            (A, Some(B), None),
            (A, Some(B), Some(A)),
            (B, Some(B), Some(A)),
            (B, None, Some(A)),
        ]);
        change_keys(&cut.all, KeyStep::Use).unwrap();
        assert_eq!(cut.held(), [(B, None, Some(A)); 4]);

        let cut = Directories::new(&[(B, None, None), (B, None, Some(A))]);
        change_keys(&cut.all, KeyStep::Drop).unwrap();
        assert_eq!(cut.held(), [(B, None, None); 2]);

        let cut = Directories::new(&[(A, Some(B), None), (A, None, None)]);
        change_keys(&cut.all, KeyStep::ReplaceNext).unwrap();
        let next = cut.held()[0].1;
        assert_eq!(cut.held(), [(A, next, None); 2]);
        assert_ne!(next, Some(B));
    }

    #[test]
    fn sec_03_a_directory_that_cannot_be_written_keeps_the_others_from_changing() {
        let nodes = Directories::new(&[(A, Some(B), None), (A, Some(B), None)]);
        // A directory instead of the file fails even for root.
        let obstacle = nodes.all[1].join("gossip.key.previous.part");
        fs::create_dir(&obstacle).unwrap();

        let error = change_keys(&nodes.all, KeyStep::Use).unwrap_err();

        assert!(error.to_string().contains("n1/gossip.key.previous"), "{error}");
        assert_eq!(nodes.held(), [(A, Some(B), None); 2]);
        let left = fs::read_dir(&nodes.all[0]).unwrap().count();
        assert_eq!(left, 2, "something was left behind");
        fs::remove_dir(&obstacle).unwrap();
        change_keys(&nodes.all, KeyStep::Use).unwrap();
        assert_eq!(nodes.held(), [(B, None, Some(A)); 2]);
    }

    #[test]
    fn sec_03_a_directory_may_be_named_twice() {
        let mut nodes = Directories::new(&[(A, Some(B), None)]);
        nodes.all.push(nodes.all[0].clone());

        change_keys(&nodes.all, KeyStep::Use).unwrap();

        assert_eq!(nodes.held(), [(B, None, Some(A)); 2]);
    }
}
