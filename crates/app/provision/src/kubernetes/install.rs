//! Installs the binary in one pod of a base image.
//!
//! The container starts as a shell that waits for [`PROGRAM`]. A second shell, started by
//! `kubectl exec`, gives the uploaded file that name only after it has verified it. The file is on a
//! volume of the pod, so a restarted container needs no second upload.

use std::io;
use std::process::{Command, Stdio};
use std::sync::Arc;

use hyperscale_system::process::start_own_group;
use tokio::sync::{OnceCell, oneshot};

use super::kubectl::{Output, error_message};
use crate::{Binary, Error, System};

/// The mount point of the volume with the binary.
pub(super) const DIRECTORY: &str = "/hyperscale";
pub(super) const PROGRAM: &str = "/hyperscale/hyperscale";
pub(super) const SHELL: &str = "/bin/sh";

/// Kubernetes expands `$(NAME)` and `$$` in a container's command, so this script uses neither.
const WAIT_SCRIPT: &str = include_str!("install/wait.sh");
const RECEIVE_SCRIPT: &str = include_str!("install/receive.sh");

/// The command of a container, which passes the container's arguments on to `program`.
pub(super) const fn wait_command(program: &str) -> [&str; 5] {
    [SHELL, "-c", WAIT_SCRIPT, "sh", program]
}

/// The command that reads a compressed binary from its input, and installs it as `program`.
pub(super) fn receive_command(program: &str, sha256: &str, compressed_bytes: usize) -> [String; 7] {
    let length = compressed_bytes.to_string();
    [SHELL, "-c", RECEIVE_SCRIPT, "sh", program, sha256, length.as_str()].map(str::to_owned)
}

/// Interprets the output of [`receive_command`]. Its exit code proves nothing, because kubectl can
/// exit with 0 after it has lost its connection.
pub(super) fn check_outcome(output: &Output, system: &System) -> Result<(), InstallError> {
    let message = error_message(&output.stderr);
    let is_disk_full = ["No space left on device", "Disk quota exceeded"]
        .iter()
        .any(|text| message.contains(text));

    match output.stdout.lines().next_back() {
        Some("installed") => Ok(()),
        Some("unusable") => {
            let advice = system.build_advice();
            Err(match newest_missing_glibc(&message) {
                Some(minor_version) => InstallError::OldGlibc { minor_version, advice },
                None => InstallError::Unusable { message, advice },
            })
        }
        _ if is_disk_full => Err(InstallError::DiskFull(message)),
        _ => Err(InstallError::Interrupted(message)),
    }
}

/// Finds the highest minor version in messages such as "version 'GLIBC_2.39' not found".
fn newest_missing_glibc(message: &str) -> Option<u32> {
    let versions = message.split("GLIBC_2.").skip(1);
    versions.filter_map(|rest| rest.split(['\'', '.']).next()?.parse().ok()).max()
}

/// The reason why a pod has not received a working binary.
#[derive(Debug, thiserror::Error)]
pub(super) enum InstallError {
    #[error("cannot compress it with `gzip` on this machine: {0}")]
    Compression(#[source] io::Error),
    #[error(transparent)]
    Kubectl(#[from] Error),
    #[error("{0}")]
    Interrupted(String),
    #[error("the disk is full ({0}); free space on the node, or select others with --pod-patch")]
    DiskFull(String),
    #[error(
        "it needs glibc 2.{minor_version}, which is newer than that of the base image; choose a \
         newer --base-image, or {advice}"
    )]
    OldGlibc { minor_version: u32, advice: String },
    #[error(
        "it does not run in the base image ({message}); choose a --base-image that has glibc and the \
         binary's other libraries, or {advice}"
    )]
    Unusable { message: String, advice: String },
}

impl InstallError {
    /// Whether another attempt may succeed.
    pub(super) const fn is_transient(&self) -> bool {
        matches!(self, Self::Kubectl(_) | Self::Interrupted(_))
    }
}

/// A binary that is compressed once, when the first pod needs it.
pub(super) struct Payload {
    pub(super) binary: Binary,
    compressed: OnceCell<Arc<[u8]>>,
}

impl Payload {
    pub(super) fn new(binary: Binary) -> Self {
        Self { binary, compressed: OnceCell::new() }
    }

    pub(super) async fn compressed(&self) -> Result<Arc<[u8]>, InstallError> {
        let compressed = self.compressed.get_or_try_init(|| self.compress_on_thread()).await;
        compressed.cloned().map_err(InstallError::Compression)
    }

    /// Uses a detached thread, which does not block the shutdown of the runtime.
    async fn compress_on_thread(&self) -> io::Result<Arc<[u8]>> {
        let binary = self.binary.clone();
        let (sender, compressed) = oneshot::channel();
        // The caller may have stopped waiting.
        std::thread::spawn(move || drop(sender.send(compress(&binary))));
        compressed.await.map_err(io::Error::other)?.map(Arc::from)
    }
}

/// Runs the system's `gzip`. Unlike a library, it is also fast for development builds, whose
/// binaries are the largest.
fn compress(binary: &Binary) -> io::Result<Vec<u8>> {
    let mut command = Command::new("gzip");
    command.arg("-1").stdin(Stdio::piped()).stdout(Stdio::piped());
    start_own_group(&mut command);
    let mut gzip = command.spawn()?;

    let stdin = gzip.stdin.take();
    let mut reader = binary.reader();
    let writer = std::thread::spawn(move || {
        stdin.map_or(Ok(0), |mut stdin| io::copy(&mut reader, &mut stdin))
    });
    let output = gzip.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(output.status.to_string()));
    }

    writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    Ok(output.stdout)
}

// The scripts run only on Linux, and macOS may lack `sha256sum`.
#[cfg(all(test, target_os = "linux"))]
mod tests;
