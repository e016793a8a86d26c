#![expect(
    clippy::unwrap_used,
    reason = "Clippy does not recognize tests under `cfg(all(test, …))`"
)]

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::Path;

use tempfile::{NamedTempFile, TempDir};

use super::*;
use crate::binary::tests::{LINUX_X86, open_binaries};

/// A directory that takes the place of a pod's volume.
struct Volume {
    directory: TempDir,
    program: String,
}

impl Volume {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let program = format!("{}/hyperscale", directory.path().display());
        Self { directory, program }
    }

    fn container(&self) -> Command {
        let [shell, arguments @ ..] = wait_command(&self.program);
        let mut command = Command::new(shell);
        command.args(arguments).stdout(Stdio::piped());
        command
    }

    fn receive(&self, sha256: &str, compressed: &[u8]) -> Result<(), InstallError> {
        let input = NamedTempFile::new().unwrap();
        fs::write(&input, compressed).unwrap();

        let [shell, arguments @ ..] = receive_command(&self.program, sha256, compressed.len());
        let input = File::open(&input).unwrap();
        let output = Command::new(shell).args(arguments).stdin(input).output().unwrap();
        check_outcome(
            &Output {
                code: output.status.code().unwrap(),
                stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
                stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
            },
            &System::new("linux", "amd64"),
        )
    }

    fn is_empty(&self) -> bool {
        fs::read_dir(&self.directory).unwrap().next().is_none()
    }
}

/// A small program that accepts `--version`.
fn bash() -> Binary {
    Binary::open(Path::new("/bin/bash")).unwrap()
}

fn error_after(stdout: &str, stderr: &str) -> InstallError {
    check_outcome(
        &Output { code: 0, stdout: stdout.into(), stderr: stderr.into() },
        &System::new("linux", "amd64"),
    )
    .unwrap_err()
}

#[test]
fn the_installed_binary_replaces_the_waiting_shell() {
    let volume = Volume::new();
    let binary = bash();
    let mut container = volume.container().args(["-c", "echo $$"]).spawn().unwrap();
    let process_id = container.id();

    let outcome = volume.receive(binary.sha256(), &compress(&binary).unwrap());
    if outcome.is_err() {
        container.kill().unwrap();
    }

    let printed = String::from_utf8(container.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(printed, format!("{process_id}\n"), "{outcome:?}");
}

#[test]
fn a_truncated_or_different_copy_is_discarded_and_can_be_retried() {
    let volume = Volume::new();
    let binary = bash();
    let compressed = compress(&binary).unwrap();

    let truncated = volume.receive(binary.sha256(), &compressed[..1_000]).unwrap_err();
    let different = volume.receive(&"0".repeat(64), &compressed).unwrap_err();

    assert!(truncated.is_transient() && different.is_transient());
    assert!(different.to_string().contains("wrong checksum"), "{different}");
    assert!(volume.is_empty());
}

#[test]
fn a_binary_that_does_not_run_is_not_installed() {
    let volume = Volume::new();
    let binaries = open_binaries(&[LINUX_X86]).unwrap();
    let only_header = binaries.iter().next().unwrap();

    let outcome = volume.receive(only_header.sha256(), &compress(only_header).unwrap());

    assert!(matches!(outcome, Err(InstallError::Unusable { .. })), "{outcome:?}");
    assert!(volume.is_empty());
}

#[test]
fn a_missing_tool_is_named() {
    let volume = Volume::new();
    symlink("/bin/cat", volume.directory.path().join("cat")).unwrap();

    let output = volume.container().env("PATH", volume.directory.path()).output().unwrap();

    assert!(String::from_utf8_lossy(&output.stderr).contains("lacks chmod"), "{output:?}");
}

#[test]
fn an_old_glibc_and_a_full_disk_are_final_but_silence_is_not() {
    let loader = "h: /lib/libm.so.6: version `GLIBC_2.43' not found (required by h)\n\
                  h: /lib/libc.so.6: version `GLIBC_2.39' not found (required by h)\n";

    let glibc = error_after("unusable\n", loader);
    let disk = error_after("", "\ngzip: stdout: No space left on device\n");

    assert!(glibc.to_string().contains("needs glibc 2.43") && !glibc.is_transient(), "{glibc}");
    assert!(glibc.to_string().contains("`packaging/build linux x86_64`"), "{glibc}");
    assert!(disk.to_string().contains("disk is full") && !disk.is_transient(), "{disk}");
    assert!(error_after("", "").is_transient());
}

#[test]
fn kubernetes_finds_nothing_to_expand_in_the_command() {
    assert!(!WAIT_SCRIPT.contains("$(") && !WAIT_SCRIPT.contains("$$"));
}
