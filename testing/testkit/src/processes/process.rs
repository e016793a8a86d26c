//! Child processes and their output, and waiting with a deadline.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process};

/// Default timeout: anything that takes longer is considered hung.
pub const WITHIN: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[expect(clippy::disallowed_methods, reason = "processes live by the real clock")]
pub fn now() -> Instant {
    Instant::now()
}

/// Polls until `look` returns a value, and panics after `within`.
#[track_caller]
pub fn until<T>(what: &str, within: Duration, mut look: impl FnMut() -> Option<T>) -> T {
    let limit = now() + within;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(now() < limit, "not within {within:?}: {what}");
        std::thread::park_timeout(POLL_INTERVAL);
    }
}

/// A process that does not outlive its test.
pub struct Process {
    child: Child,
    pub stdout: Lines,
    pub stderr: Lines,
}

/// The exit status and output of a process.
#[derive(Debug)]
pub struct Ended {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
    pub took: Duration,
}

impl std::fmt::Display for Ended {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { status, stdout, stderr, took } = self;
        write!(f, "{status} after {took:?}\n-- stdout\n{stdout}\n-- stderr\n{stderr}")
    }
}

impl Ended {
    #[track_caller]
    pub fn expect(&self, code: i32) {
        assert_eq!(self.status.code(), Some(code), "{self}");
        self.expect_no_panic();
    }

    /// Asserts the exit code, and that standard error contains each of `words`.
    #[track_caller]
    pub fn refuses(&self, code: i32, words: &[&str]) {
        self.expect(code);
        for word in words {
            assert!(self.stderr.contains(word), "`{word}` is not said: {self}");
        }
    }

    #[track_caller]
    pub fn expect_no_panic(&self) {
        assert!(!self.stderr.contains("panicked"), "{self}");
    }
}

impl Process {
    #[track_caller]
    pub fn start(command: &mut Command) -> Self {
        Self::start_with_input(command, Stdio::null())
    }

    #[track_caller]
    pub fn start_with_input(command: &mut Command, input: Stdio) -> Self {
        #[cfg(unix)]
        let_children_receive_signals();
        let command = command.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) => panic!("cannot start {}: {error}", command.get_program().display()),
        };
        let stdout = Lines::read(child.stdout.take().unwrap());
        let stderr = Lines::read(child.stderr.take().unwrap());
        Self { child, stdout, stderr }
    }

    /// Starts a command without capturing its output.
    #[track_caller]
    pub fn start_as_it_is(command: &mut Command) -> Self {
        #[cfg(unix)]
        let_children_receive_signals();
        Self { child: command.spawn().unwrap(), stdout: Lines::none(), stderr: Lines::none() }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Waits for a line of standard output with `prefix`, and returns the rest of that line.
    #[track_caller]
    pub fn announced(&self, prefix: &str) -> String {
        self.announced_within(prefix, WITHIN)
    }

    /// Like [`Self::announced`], for a program that is slow to start.
    #[track_caller]
    pub fn announced_within(&self, prefix: &str, timeout: Duration) -> String {
        let line = self.stdout.wait_within(prefix, &self.stderr, timeout);
        line.trim_start_matches(prefix).trim().to_owned()
    }

    #[cfg(unix)]
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Kills the process with SIGKILL, or terminates it on Windows.
    pub fn kill(&mut self) {
        // The process may have exited already.
        drop(self.child.kill());
        drop(self.child.wait());
    }

    #[track_caller]
    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Waits for the process to exit, and panics after `within`.
    #[track_caller]
    pub fn end(mut self, within: Duration) -> Ended {
        let start = now();
        if !self.is_over(within) {
            let (stdout, stderr) = (self.stdout.text(), self.stderr.text());
            panic!("it runs after {within:?}\n-- stdout\n{stdout}\n-- stderr\n{stderr}");
        }
        self.ended(start)
    }

    /// For a process that logs each of its many steps: panics if one takes longer than [`WITHIN`].
    #[track_caller]
    pub fn end_unless_silent(mut self) -> Ended {
        let start = now();
        loop {
            let before = self.stderr.count();
            if self.is_over(WITHIN) {
                return self.ended(start);
            }
            assert!(self.stderr.count() > before, "it hangs after:\n{}", self.stderr.text());
        }
    }

    /// Waits for the process to exit, and kills it after `within`.
    pub fn end_or_kill(mut self, within: Duration) -> Ended {
        let start = now();
        if !self.is_over(within) {
            self.kill();
        }
        self.ended(start)
    }

    fn is_over(&mut self, within: Duration) -> bool {
        let start = now();
        while self.is_running() {
            if start.elapsed() > within {
                return false;
            }
            std::thread::park_timeout(POLL_INTERVAL);
        }
        true
    }

    fn ended(mut self, start: Instant) -> Ended {
        let status = self.child.wait().unwrap();
        let (stdout, stderr) = (self.stdout.whole(), self.stderr.whole());
        Ended { status, stdout, stderr, took: start.elapsed() }
    }

    /// Peak resident memory so far, in KiB; `None` once the process has exited.
    pub fn memory_kib(&self) -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id())).ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
        line.trim().trim_end_matches(" kB").parse().ok()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The lines of one output stream, collected as they arrive.
#[derive(Clone)]
pub struct Lines(Arc<(Mutex<Captured>, Condvar)>);

#[derive(Default)]
struct Captured {
    lines: Vec<String>,
    is_over: bool,
}

impl Lines {
    fn none() -> Self {
        let lines = Self(Arc::default());
        lines.0.0.lock().unwrap().is_over = true;
        lines
    }

    fn read(from: impl Read + Send + 'static) -> Self {
        let lines = Self(Arc::default());
        let to = lines.clone();
        std::thread::spawn(move || {
            let mut from = BufReader::new(from);
            loop {
                let mut line = Vec::new();
                let read = from.read_until(b'\n', &mut line);
                let mut captured = to.0.0.lock().unwrap();
                match read {
                    Ok(bytes) if bytes > 0 => {
                        let line = String::from_utf8_lossy(&line);
                        captured.lines.push(line.trim_end_matches('\n').to_owned());
                    }
                    _ => captured.is_over = true,
                }
                to.0.1.notify_all();
                if captured.is_over {
                    return;
                }
            }
        });
        lines
    }

    fn count(&self) -> usize {
        self.0.0.lock().unwrap().lines.len()
    }

    pub fn text(&self) -> String {
        self.0.0.lock().unwrap().lines.join("\n")
    }

    /// Waits until the stream is closed, and returns all of it.
    fn whole(&self) -> String {
        let captured = self.0.0.lock().unwrap();
        let over = self.0.1.wait_timeout_while(captured, WITHIN, |captured| !captured.is_over);
        over.unwrap().0.lines.join("\n")
    }

    /// Waits for the first line that contains `words`. On failure, also prints `beside`.
    #[track_caller]
    pub fn wait_for(&self, words: &str, beside: &Self) -> String {
        self.wait_within(words, beside, WITHIN)
    }

    #[track_caller]
    fn wait_within(&self, words: &str, beside: &Self, timeout: Duration) -> String {
        let found =
            |captured: &Captured| captured.lines.iter().find(|line| line.contains(words)).cloned();
        let captured = self.0.0.lock().unwrap();
        let (captured, _) = (self.0.1)
            .wait_timeout_while(captured, timeout, |captured| {
                found(captured).is_none() && !captured.is_over
            })
            .unwrap();
        match found(&captured) {
            Some(line) => line,
            None => panic!(
                "`{words}` was never said\n-- said\n{}\n-- beside\n{}",
                captured.lines.join("\n"),
                beside.text()
            ),
        }
    }
}

/// Tests may run under `nohup` or in the background, and their children would then ignore the signals
/// that they send. A handler that does nothing has the same effect here, but is not inherited.
#[cfg(unix)]
fn let_children_receive_signals() {
    use std::sync::Once;

    use hyperscale_system::is_signal_ignored;
    use tokio::signal::unix::{SignalKind, signal};

    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        let _context = runtime.enter();

        for kind in [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::terminate()] {
            if is_signal_ignored(kind.as_raw_value()) {
                // Tokio never removes a handler.
                drop(signal(kind).unwrap());
            }
        }
    });
}
