//! Runs the script in a local shell. A second script takes the place of the binary.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::UNIX_EPOCH;

use ring::digest;
use tempfile::TempDir;

use super::*;
use crate::ssh::process::Process;

const PROGRAM: &str = "#!/bin/sh\necho 'hyperscale-ssh: ready 1'\n";

struct Home(TempDir);

impl Home {
    fn new() -> Self {
        Self(tempfile::Builder::new().prefix("ann's $home; ").tempdir().unwrap())
    }

    fn cached(&self, name: &str) -> PathBuf {
        self.0.path().join(".cache/hyperscale").join(name)
    }

    fn cached_files(&self) -> usize {
        fs::read_dir(self.cached("")).unwrap().count()
    }

    /// Asks for [`PROGRAM`], and returns the host's messages. An upload sends `content`.
    async fn run(&self, content: &str) -> Vec<String> {
        let mut command = Command::new("sh");
        command.args(["-c", "printf 'Welcome!\\nNo mail'; exec /bin/sh -s"]);
        command.env("HOME", self.0.path()).env_remove("XDG_CACHE_HOME");
        let (mut shell, pipes) = Process::spawn(command).unwrap();
        let mut host = Bootstrap::new(pipes.stdin, pipes.stdout);

        host.read_system().await.unwrap();
        host.send(format!("{} {}\n", checksum(), PROGRAM.len()).as_bytes()).await.unwrap();
        let mut messages = vec![host.next_message().await.unwrap()];
        if messages == ["upload"] {
            host.send(content.as_bytes()).await.unwrap();
            if content.len() == PROGRAM.len() {
                messages.extend(host.next_message().await);
            }
        }

        drop(host);
        shell.wait().await.unwrap();
        messages
    }
}

fn checksum() -> String {
    const_hex::encode(digest::digest(&digest::SHA256, PROGRAM.as_bytes()).as_ref())
}

fn create_old_file(path: PathBuf) {
    fs::File::create(path).unwrap().set_modified(UNIX_EPOCH).unwrap();
}

#[tokio::test]
async fn concurrent_first_runs_fill_the_cache_for_the_next_run() {
    let home = Home::new();

    let (first, second) = tokio::join!(home.run(PROGRAM), home.run(PROGRAM));

    assert_eq!(first.last().unwrap(), "ready 1");
    assert_eq!(second.last().unwrap(), "ready 1");
    assert_eq!(home.run(PROGRAM).await, ["ready 1"]);
    assert_eq!(home.cached_files(), 2, "the binary and its marker");
}

#[tokio::test]
async fn a_damaged_or_interrupted_upload_is_neither_run_nor_kept() {
    let home = Home::new();

    for content in [PROGRAM.replace('1', "2").as_str(), &PROGRAM[..10]] {
        assert_eq!(home.run(content).await, ["upload"]);
        assert_eq!(home.cached_files(), 0);
    }
}

#[tokio::test]
async fn a_binary_that_has_changed_since_its_last_use_is_replaced() {
    let home = Home::new();
    home.run(PROGRAM).await;
    create_old_file(home.cached(&format!("used-{}", checksum())));

    let binary = home.cached(&format!("hyperscale-{}", checksum()));
    fs::write(binary, PROGRAM.replace('1', "2")).unwrap();

    assert_eq!(home.run(PROGRAM).await, ["upload", "ready 1"]);
}

#[tokio::test]
async fn only_unused_binaries_and_abandoned_uploads_are_pruned() {
    let home = Home::new();
    fs::create_dir_all(home.cached("")).unwrap();
    let stale = ["hyperscale-aa", "used-aa", "upload-old"];
    let kept = ["hyperscale-bb", "python", "used-bb", "upload-new"];
    for name in stale.into_iter().chain(kept) {
        create_old_file(home.cached(name));
    }
    for name in ["used-bb", "upload-new"] {
        fs::write(home.cached(name), "recent").unwrap();
    }

    home.run(PROGRAM).await;

    assert_eq!(stale.map(|name| home.cached(name).exists()), [false; 3]);
    assert_eq!(kept.map(|name| home.cached(name).exists()), [true; 4]);
}
