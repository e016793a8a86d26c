//! `kubectl` as a child process.
//!
//! Each child has its own process group: Ctrl-C must not end the connection that carries the
//! request to stop the load.

use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_system::process::start_own_group;
use serde_json::Value;
use tokio::sync::{oneshot, watch};

use crate::{Error, Upload};

/// Maximum time for one command, which is longer than kubectl's own connection attempts. The flag
/// `--request-timeout` cannot be used, because it would disable in-cluster authentication.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(45);
/// Maximum time without progress in an upload. After the last byte, it must suffice for the network's
/// buffers to drain and for the command to end.
const STALL_TIMEOUT: Duration = Duration::from_secs(90);
const UPLOAD_CHUNK_BYTES: usize = 64 << 10;

/// A script that runs its arguments, and kills its process group once its standard input closes.
/// That happens when this process ends, even by `kill -9`.
const WHILE_INPUT_IS_OPEN: &str = r#"exec 3<&0
"$@" </dev/null 3<&- &
program=$!
(read -r line <&3; kill 0) >/dev/null 2>&1 &
wait "$program""#;

/// `kubectl` for one context and namespace.
#[derive(Debug, Clone, Default)]
pub(super) struct Kubectl {
    flags: Vec<String>,
}

/// The result of a kubectl command that has ended.
pub(super) struct Output<T = String> {
    /// The exit code, or -1 if a signal ended the process.
    pub(super) code: i32,
    pub(super) stdout: T,
    pub(super) stderr: String,
}

/// A child process that is killed on drop.
struct ChildGuard(Child);

impl ChildGuard {
    /// Waits for the end of the process.
    async fn output(&mut self) -> io::Result<Output> {
        let Output { code, stdout, stderr } = self.raw_output().await?;
        Ok(Output { code, stdout: to_text(stdout), stderr })
    }

    async fn raw_output(&mut self) -> io::Result<Output<Vec<u8>>> {
        // Both pipes are read at once, so that kubectl never blocks on a full one.
        let stdout = read_all_as(self.0.stdout.take(), |bytes| bytes);
        let stderr = read_all(self.0.stderr.take());

        let stdout = stdout.await.map_err(io::Error::other)?;
        let stderr = stderr.await.map_err(io::Error::other)?;
        let code = self.0.wait()?.code().unwrap_or(-1);
        Ok(Output { code, stdout: stdout?, stderr: stderr? })
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            tracing::debug!(%error, "cannot end kubectl");
        }
    }
}

/// A `kubectl` that runs until this is dropped.
pub(super) struct BackgroundKubectl {
    _child: ChildGuard,
    /// Receives the standard error output once the process has ended.
    pub(super) ended: oneshot::Receiver<io::Result<String>>,
}

impl Kubectl {
    pub(super) fn new(context: Option<&str>, namespace: Option<&str>) -> Self {
        let context = context.map(|context| format!("--context={context}"));
        let namespace = namespace.map(|namespace| format!("--namespace={namespace}"));
        Self { flags: context.into_iter().chain(namespace).collect() }
    }

    /// Runs kubectl to completion. A nonzero exit code is not an error.
    pub(super) async fn output(&self, arguments: &[&str], input: Vec<u8>) -> Result<Output, Error> {
        let Output { code, stdout, stderr } =
            self.raw_output(arguments, input, RESPONSE_TIMEOUT).await?;
        Ok(Output { code, stdout: to_text(stdout), stderr })
    }

    /// Like [`Self::output`], for a binary output that takes up to `timeout`.
    pub(super) async fn raw_output(
        &self,
        arguments: &[&str],
        input: Vec<u8>,
        timeout: Duration,
    ) -> Result<Output<Vec<u8>>, Error> {
        let mut command = Command::new("kubectl");
        let mut child = spawn(command.args(&self.flags).args(arguments))?;
        if let Some(mut stdin) = child.0.stdin.take() {
            // If kubectl does not read all input, its exit code and its message explain why.
            std::thread::spawn(move || drop(stdin.write_all(&input)));
        }

        let verb = arguments.first().unwrap_or(&"");
        match tokio::time::timeout(timeout, child.raw_output()).await {
            Ok(read) => {
                read.map_err(|error| Error::Platform(format!("`kubectl {verb}` failed: {error}")))
            }
            Err(_late) => Err(Error::Platform(format!(
                "`kubectl {verb}` did not finish within {} s; check that `kubectl get pods` works without a prompt",
                timeout.as_secs()
            ))),
        }
    }

    /// Like [`Self::output`], for a large input. It may take any time, as long as it makes progress.
    pub(super) async fn upload(
        &self,
        arguments: &[&str],
        input: Arc<[u8]>,
        upload: &mut Upload,
    ) -> Result<Output, Error> {
        let mut command = Command::new("kubectl");
        let mut child = spawn(command.args(&self.flags).args(arguments))?;
        let (sender, written) = watch::channel(0);
        if let Some(stdin) = child.0.stdin.take() {
            // If kubectl does not read all input, its output explains why.
            std::thread::spawn(move || drop(write_in_chunks(stdin, &input, &sender)));
        }

        tokio::select! {
            output = child.output() => {
                output.map_err(|error| Error::Platform(format!("kubectl failed: {error}")))
            }
            () = until_stalled(written, upload) => {
                Err(Error::Platform(format!("no progress for {} s", STALL_TIMEOUT.as_secs())))
            }
        }
    }

    /// Runs kubectl, and returns its standard output. `action` completes "cannot …".
    pub(super) async fn run(
        &self,
        action: &str,
        arguments: &[&str],
        input: Vec<u8>,
    ) -> Result<String, Error> {
        let output = self.output(arguments, input).await?;
        match output.code {
            0 => Ok(output.stdout),
            _ => {
                Err(Error::Platform(format!("cannot {action}: {}", error_message(&output.stderr))))
            }
        }
    }

    /// Runs kubectl with objects as its input, and returns the objects in its output. A `List` is
    /// replaced by its items. `action` completes "cannot …".
    pub(super) async fn objects(
        &self,
        action: &str,
        arguments: &[&str],
        input: &[Value],
    ) -> Result<Vec<Value>, Error> {
        let input = input.iter().map(|object| format!("{object}\n")).collect::<String>();
        let text =
            self.run(action, &[arguments, &["--output=json"]].concat(), input.into_bytes()).await?;

        let mut objects = Vec::new();
        for object in serde_json::Deserializer::from_str(&text).into_iter::<Value>() {
            let unreadable =
                |error| Error::Platform(format!("cannot {action}: kubectl wrote no JSON: {error}"));
            let mut object = object.map_err(unreadable)?;
            match object.get_mut("items") {
                Some(Value::Array(items)) => objects.append(items),
                _ => objects.push(object),
            }
        }
        Ok(objects)
    }

    /// Starts a long-running kubectl. `on_line` receives its standard output, on another thread.
    pub(super) fn start(
        &self,
        arguments: &[&str],
        mut on_line: impl FnMut(&str) + Send + 'static,
    ) -> Result<BackgroundKubectl, Error> {
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", WHILE_INPUT_IS_OPEN, "sh", "kubectl"])
            .args(&self.flags)
            .args(arguments);
        let mut child = spawn(&mut command)?;

        if let Some(stdout) = child.0.stdout.take() {
            std::thread::spawn(move || {
                // A read error means that the process has ended, which `ended` reports.
                for line in BufReader::new(stdout).split(b'\n').map_while(Result::ok) {
                    on_line(&String::from_utf8_lossy(&line));
                }
            });
        }
        Ok(BackgroundKubectl { ended: read_all(child.0.stderr.take()), _child: child })
    }
}

fn spawn(command: &mut Command) -> Result<ChildGuard, Error> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // A user's preferences change the defaults of flags. The ones that kubectl's manual suggests
    // make `delete` ask for a confirmation, and do nothing without one.
    command.env("KUBERC", "off");
    start_own_group(command);
    command.spawn().map(ChildGuard).map_err(|error| {
        Error::Platform(match error.kind() {
            io::ErrorKind::NotFound => {
                "--on kubernetes needs `kubectl`, which is not in PATH".to_owned()
            }
            _ => format!("cannot start kubectl: {error}"),
        })
    })
}

fn write_in_chunks(
    mut stdin: ChildStdin,
    input: &[u8],
    written: &watch::Sender<u64>,
) -> io::Result<()> {
    for chunk in input.chunks(UPLOAD_CHUNK_BYTES) {
        stdin.write_all(chunk)?;
        written.send_modify(|bytes| *bytes += chunk.len() as u64);
    }
    Ok(())
}

/// Passes the number of written bytes on to `upload`, and returns once it has stopped growing.
async fn until_stalled(mut written: watch::Receiver<u64>, upload: &mut Upload) {
    let mut counted = 0;
    loop {
        // Once the writer has ended, only the second branch remains.
        tokio::select! {
            Ok(()) = written.changed() => {}
            () = tokio::time::sleep(STALL_TIMEOUT) => return,
        }

        let total = *written.borrow_and_update();
        upload.advance(total - counted);
        counted = total;
    }
}

fn read_all(pipe: Option<impl Read + Send + 'static>) -> oneshot::Receiver<io::Result<String>> {
    read_all_as(pipe, to_text)
}

fn to_text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes)
        .unwrap_or_else(|invalid| String::from_utf8_lossy(invalid.as_bytes()).into_owned())
}

/// Reads a pipe on a detached thread, which does not block the shutdown of the runtime.
fn read_all_as<T: Send + 'static>(
    pipe: Option<impl Read + Send + 'static>,
    convert: fn(Vec<u8>) -> T,
) -> oneshot::Receiver<io::Result<T>> {
    let (sender, text) = oneshot::channel();
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        let read = pipe.map_or(Ok(0), |mut pipe| pipe.read_to_end(&mut bytes));
        // The caller may have stopped waiting.
        drop(sender.send(read.map(|_| convert(bytes))));
    });
    text
}

/// The error message of kubectl, without its log lines such as `E1226 06:00:01.1 memcache.go…`.
pub(super) fn error_message(stderr: &str) -> String {
    let is_log = |line: &&str| {
        let head = line.split(' ').next().unwrap_or_default();
        head.strip_prefix(['I', 'W', 'E'])
            .is_some_and(|date| date.len() == 4 && date.parse::<u16>().is_ok())
    };
    let all = stderr.lines().map(str::trim).filter(|line| !line.is_empty());
    let (log, mut messages): (Vec<&str>, Vec<&str>) = all.partition(is_log);
    // Kubectl repeats the error for each input object.
    messages.dedup();

    if messages.is_empty() {
        return log.last().unwrap_or(&"kubectl gives no reason").to_string();
    }
    messages.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_messages_omit_the_log_of_kubectl() {
        let log = "E1226 06:00:01.123456   77 memcache.go:265] \"Unhandled Error\"\n";

        assert_eq!(
            error_message(&format!("{log}{log}Error from server: no\nError from server: no\n")),
            "Error from server: no"
        );
        assert_eq!(error_message(log), log.trim());
    }
}
