//! Rotation of the gossip key from A to B, in three steps, while the cluster runs.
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
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use hyperscale_system::files::{copy_owner, create_private, rename, sync_directory};
use hyperscale_system::paths::canonicalize;

use crate::error::{CertError, disk};
use crate::files::remove_if_exists;
use crate::keys::{CURRENT, GossipKeys, NEXT, PREVIOUS, Secret, id, random_key};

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

/// Applies a rotation step to all directories, or to none if one is in the wrong state. Returns the
/// resulting keys of each, in order.
///
/// Repeating a step completes it if it was interrupted, for example by a full disk.
///
/// # Errors
///
/// If a directory is in the wrong state, or cannot be read or written.
pub fn change_keys(directories: &[PathBuf], step: KeyStep) -> Result<Vec<GossipKeys>, CertError> {
    let before = read_directories(directories)?;
    let after = match step {
        KeyStep::Next | KeyStep::ReplaceNext => plan_next(&before, step, random_key()?)?,
        KeyStep::Use => plan_use(&before)?,
        KeyStep::Drop => plan_drop(&before)?,
    };

    // Writing is the part that is likely to fail, so all keys first go to temporary files.
    let mut visited = BTreeSet::new();
    let mut updates = Vec::new();
    for (DirectoryKeys { directory, keys }, new_keys) in before.iter().zip(&after) {
        // The user may have named a directory twice, under different paths.
        let canonical =
            canonicalize(directory).map_err(disk(directory, "cannot read the directory"))?;
        if visited.insert(canonical) {
            updates.push(StagedUpdate::new(directory, keys, new_keys)?);
        }
    }

    for update in updates {
        update.install()?;
    }
    Ok(after)
}

/// A directory with the keys that it holds before the step.
struct DirectoryKeys<'a> {
    directory: &'a Path,
    keys: GossipKeys,
}

fn read_directories(directories: &[PathBuf]) -> Result<Vec<DirectoryKeys<'_>>, CertError> {
    let mut all = Vec::new();
    for directory in directories {
        let keys = GossipKeys::read(directory)?.ok_or_else(|| {
            let message = format!(
                "{} does not contain {CURRENT}; specify directories created by `hyperscale cert`",
                directory.display()
            );
            CertError::Invalid(message)
        })?;
        all.push(DirectoryKeys { directory, keys });
    }
    Ok(all)
}

/// A different current key means another cluster, or a missed step.
fn check_same_current(all: &[DirectoryKeys<'_>]) -> Result<(), CertError> {
    let Some(first) = all.first() else { return Ok(()) };
    let Some(other) = all.iter().find(|other| other.keys.current != first.keys.current) else {
        return Ok(());
    };

    Err(CertError::Invalid(format!(
        "{} uses the key {}, but {} uses {}; first repeat the step that one of them missed",
        first.directory.display(),
        first.keys.current(),
        other.directory.display(),
        other.keys.current()
    )))
}

/// Returns the keys of each directory with `new_key` as the next key.
fn plan_next(
    all: &[DirectoryKeys<'_>],
    step: KeyStep,
    new_key: Secret,
) -> Result<Vec<GossipKeys>, CertError> {
    for DirectoryKeys { directory, keys } in all {
        let directory = directory.display();
        if let Some(previous) = keys.previous() {
            return Err(CertError::Invalid(format!(
                "{directory} still has the previous key {previous}; run `drop` first, once no node \
                 uses that key"
            )));
        }
        if let Some(next) = keys.next()
            && step != KeyStep::ReplaceNext
        {
            return Err(CertError::Invalid(format!(
                "{directory} already has the next key {next}; run `use`, or replace the key with \
                 --force"
            )));
        }
    }

    check_same_current(all)?;
    Ok(all.iter().map(|before| GossipKeys { next: Some(new_key), ..before.keys.clone() }).collect())
}

/// Returns the keys of each directory after the next key has become the current one. Some
/// directories may have done that already, but all must switch between the same two keys.
fn plan_use(all: &[DirectoryKeys<'_>]) -> Result<Vec<GossipKeys>, CertError> {
    let Some((first, others)) = all.split_first() else { return Ok(Vec::new()) };

    let switch = KeySwitch::of(first)?;
    for other in others {
        let other_switch = KeySwitch::of(other)?;
        if other_switch != switch {
            return Err(CertError::Invalid(format!(
                "{} changes {}, but {} {}; all directories must change from the same key to the \
                 same new key",
                first.directory.display(),
                switch,
                other.directory.display(),
                other_switch
            )));
        }
    }

    // If only some directories lack the next key, this call completes an interrupted step.
    if all.iter().all(|before| before.keys.next.is_none()) {
        return Err(CertError::Invalid(format!(
            "{} already uses {} and has no next key; run `drop` to finish the change",
            first.directory.display(),
            first.keys.current()
        )));
    }

    let after = GossipKeys { current: switch.to, previous: switch.from, next: None };
    Ok(vec![after; all.len()])
}

/// Returns the keys of each directory without the previous key.
fn plan_drop(all: &[DirectoryKeys<'_>]) -> Result<Vec<GossipKeys>, CertError> {
    check_same_current(all)?;
    for DirectoryKeys { directory, keys } in all {
        if let Some(next) = keys.next() {
            return Err(CertError::Invalid(format!(
                "{} does not use its next key {next} yet; run `use` first",
                directory.display()
            )));
        }
    }

    if all.iter().all(|before| before.keys.previous.is_none()) {
        let paths: Vec<String> =
            all.iter().map(|before| before.directory.display().to_string()).collect();
        return Err(CertError::Invalid(format!("no previous key in {}", paths.join(", "))));
    }

    Ok(all.iter().map(|before| GossipKeys { previous: None, ..before.keys.clone() }).collect())
}

/// The old and the new current key of the step `use`.
#[derive(PartialEq, Eq)]
struct KeySwitch {
    from: Option<Secret>,
    to: Secret,
}

impl KeySwitch {
    /// Infers the switch from a directory, however far the step has come there.
    fn of(DirectoryKeys { directory, keys }: &DirectoryKeys<'_>) -> Result<Self, CertError> {
        match (keys.next, keys.previous) {
            // The current key has not been replaced yet.
            (Some(next), _) if next != keys.current => {
                Ok(Self { from: Some(keys.current), to: next })
            }
            // The step was interrupted before it deleted the file of the next key.
            (Some(next), previous) => Ok(Self { from: previous, to: next }),
            // The step is complete.
            (None, Some(previous)) => Ok(Self { from: Some(previous), to: keys.current }),
            (None, None) => Err(CertError::Invalid(format!(
                "{} has no next key; run `next` for all directories to create one",
                directory.display()
            ))),
        }
    }
}

impl std::fmt::Display for KeySwitch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.from {
            Some(from) => write!(f, "from {} to {}", id(from), id(&self.to)),
            None => write!(f, "to {}", id(&self.to)),
        }
    }
}

/// The new keys of one directory, written but not yet visible to its node.
struct StagedUpdate<'a> {
    directory: &'a Path,
    keys: &'a GossipKeys,
    /// The files that change, in the order in which they must be installed.
    files: Vec<StagedKey>,
}

impl<'a> StagedUpdate<'a> {
    fn new(
        directory: &'a Path,
        before: &GossipKeys,
        after: &'a GossipKeys,
    ) -> Result<Self, CertError> {
        // The old current key must be stored as the previous key before it is replaced.
        let slots = [
            (PREVIOUS, before.previous, after.previous),
            (CURRENT, Some(before.current), Some(after.current)),
            (NEXT, before.next, after.next),
        ];

        let mut files = Vec::new();
        for (name, old_key, new_key) in slots {
            if new_key != old_key
                && let Some(secret) = new_key
            {
                files.push(StagedKey::new(directory, name, &secret)?);
            }
        }
        Ok(Self { directory, keys: after, files })
    }

    /// Installs the new keys, and only then deletes the old ones. After an interruption, the
    /// directory therefore has all keys of the state before the step or of the state after it.
    fn install(self) -> Result<(), CertError> {
        let Self { directory, keys, files } = self;
        for file in files {
            file.install()?;
        }

        for (name, key) in [(NEXT, keys.next), (PREVIOUS, keys.previous)] {
            if key.is_none() {
                let path = directory.join(name);
                remove_if_exists(&path).map_err(disk(&path, "cannot remove the key"))?;
            }
        }

        // Syncing the directory makes the renames and deletions durable.
        sync_directory(directory).map_err(disk(directory, "cannot write to the directory"))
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
        let staged = Self { temporary: directory.join(format!("{name}.part")), path };
        staged.write(directory, secret).map_err(disk(&staged.path, "cannot write the key"))?;
        Ok(staged)
    }

    fn write(&self, directory: &Path, secret: &Secret) -> io::Result<()> {
        remove_if_exists(&self.temporary)?;
        let mut file = create_private(&self.temporary)?;

        // The node may run as another user than this command, so keep the current key's owner.
        copy_owner(&file, &directory.join(CURRENT))?;

        file.write_all(const_hex::encode(secret).as_bytes())?;
        file.sync_all()
    }

    fn install(self) -> Result<(), CertError> {
        rename(&self.temporary, &self.path).map_err(disk(&self.path, "cannot write the key"))
    }
}

impl Drop for StagedKey {
    fn drop(&mut self) {
        if let Err(error) = remove_if_exists(&self.temporary) {
            tracing::warn!(path = %self.temporary.display(), %error, "temporary file not removed");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::MAIN_SEPARATOR;

    use hyperscale_system::files::is_private;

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
                        fs::write(path.join(name), const_hex::encode(secret)).unwrap();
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
        assert!(is_private(&nodes.all[0].join(NEXT)).unwrap(), "others may read a key");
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
        let expected = format!("n1{MAIN_SEPARATOR}gossip.key: it does not contain a key of 64");
        assert!(refused.contains(&expected), "{refused}");
        assert!(!nodes.all[0].join(NEXT).exists(), "the first was changed all the same");

        fs::remove_file(nodes.all[1].join(CURRENT)).unwrap();
        let refused = change_keys(&nodes.all, KeyStep::Next).unwrap_err().to_string();
        assert!(refused.contains("n1 does not contain gossip.key"), "{refused}");

        fs::write(nodes.all[1].join(NEXT), const_hex::encode(B)).unwrap();
        let refused = GossipKeys::read(&nodes.all[1]).unwrap_err().to_string();
        assert!(refused.contains(&format!("n1{MAIN_SEPARATOR}gossip.key is missing")), "{refused}");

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

        let file = format!("n1{MAIN_SEPARATOR}gossip.key.previous");
        assert!(error.to_string().contains(&file), "{error}");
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
