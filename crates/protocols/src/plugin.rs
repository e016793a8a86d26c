//! Protocols that others bring: a program that reads calls from its standard input and answers on its
//! standard output, one JSON object in each line. One process serves the VUs of a core.
//!
//! ```text
//! ← {"keys":["say"]}                             what its calls may have; `{}` if it does not say
//! → {"id":7,"user":12,"call":{"say":"hello"}}
//! ← {"id":7,"us":412,"said":"hello"}             `us` if it measured the time itself
//! ← {"id":8,"error":"no such topic"}
//! → {"end":12}                                   user 12 is gone
//! ```
//!
//! The first line may also have `needs_protocol`, the lowest version with which the program works.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyperscale_model::{BlobHash, Outcome};
use hyperscale_net::{Failure, clock};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::sync::{Mutex, Notify, oneshot};

use crate::answer::{Answer, KEPT_BYTES_MAX};
use crate::protocol::{Files, Keys, Protocol, Pump, Shared, Vu};
use crate::spec::Kind::{File, Json, List, OneOf};
use crate::spec::{Section, Spec, key, sub};

/// The key of its steps.
pub(crate) const NAME: &str = "plugin";
/// Version of the protocol. A later one only adds, and only for programs that ask for it.
const VERSION: u64 = 1;
/// The longest line of a program.
const LINE_BYTES_MAX: usize = KEPT_BYTES_MAX;
/// Calls that wait to be written.
const CALLS_BYTES_MAX: usize = 16 << 20;
/// A program that ended is not started again sooner.
const START_AGAIN: Duration = Duration::from_secs(1);
/// Time for a program to end when it is told to.
const END_MAX: Duration = Duration::from_secs(2);
/// The most that is shown of what a program says of its end.
const SAID_BYTES_MAX: usize = 300;

/// Programs that others bring.
pub(crate) struct Plugin;

static SECTION: Section = Section {
    name: NAME,
    heading: "Plug-ins",
    anchor: "plug-ins",
    doc: "Your own program, in any language, makes the requests. It reads calls from its standard input and answers on its standard output; `examples/plugins` has one in Python and one in Node.js that controls a browser. Checks and captures read its answer as JSON. [Plug-ins](plug-ins.md) describes how to write one, and how operators allow it.",
    required: &["run"],
    keys: &[
        key(
            "run",
            OneOf(&[File, List(&File)]),
            "",
            "The program, followed by other files that it reads; all are sent to the workers",
        ),
        key("call", Json, "an empty call", "What the program is asked to do"),
    ],
};

/// A step.
pub(crate) struct Call {
    files: Vec<(String, BlobHash, Bytes)>,
    /// The names of its keys.
    keys: Vec<String>,
    text: String,
}

/// What the VUs of a core share.
#[derive(Default)]
pub(crate) struct Core {
    programs: RefCell<BTreeMap<Vec<BlobHash>, Rc<Program>>>,
    users: Cell<u64>,
}

/// What a VU has of its own.
pub(crate) struct Session {
    core: Rc<Core>,
    user: u64,
    /// Processes that know it.
    known_to: Vec<Rc<Process>>,
}

/// A program, running or not.
#[derive(Default)]
struct Program {
    process: RefCell<Option<Rc<Process>>>,
    /// One VU starts it, and the others wait.
    starting: Mutex<()>,
    /// How often it was started, and when last.
    starts: Cell<(u64, Option<Instant>)>,
    /// Why the last start failed.
    refused: RefCell<String>,
}

/// A process of a program.
struct Process {
    pipe: Rc<Pipe>,
    about: About,
    _pumps: [Pump; 3],
    _group: Rc<Group>,
}

/// What a program says of itself first.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct About {
    /// The keys that calls may have, if it says so.
    keys: Option<Vec<String>>,
}

impl About {
    fn read(name: &str, line: &[u8]) -> Result<Self, String> {
        let invalid = |_error| {
            format!(
                "`{name}` must first write a line such as `{{\"keys\":[\"say\"]}}`, and wrote `{}`",
                shown(line)
            )
        };
        // The version comes first, because a later one may give the rest another shape.
        let about: Value = serde_json::from_slice(line).map_err(invalid)?;
        match about.get("needs_protocol").map_or(Some(1), Value::as_u64) {
            Some(1..=VERSION) => serde_json::from_value(about).map_err(invalid),
            Some(0) | None => Err(format!(
                "`{name}` wrote an invalid `needs_protocol`: expected a whole number from 1, as in \
                 `{{\"needs_protocol\":1}}`, and got `{}`",
                shown(line)
            )),
            Some(needed) => Err(format!(
                "`{name}` needs version {needed} of the plug-in protocol, but this Hyperscale has \
                 version {VERSION}; upgrade Hyperscale where the test runs"
            )),
        }
    }
}

/// What goes to a process and comes from it.
#[derive(Default)]
struct Pipe {
    calls: Cell<u64>,
    out: RefCell<Vec<u8>>,
    /// There is something to write.
    news: Notify,
    /// Everything was written.
    written: Notify,
    waiting: RefCell<HashMap<u64, oneshot::Sender<Reply>>>,
    /// The last that it said on standard error.
    said: RefCell<Vec<u8>>,
    /// Why nothing comes any more.
    end: RefCell<Option<String>>,
}

struct Reply {
    at: Instant,
    head: Head,
    line: Vec<u8>,
}

/// What we read of an answer; checks read the rest.
#[derive(Debug, Deserialize)]
struct Head {
    id: u64,
    /// How long it took, in microseconds, if the program measured that.
    us: Option<f64>,
    status: Option<u16>,
    sent: Option<usize>,
    received: Option<usize>,
    error: Option<String>,
    outcome: Option<Outcome>,
}

/// Forgets a call that nobody waits for any more.
struct Waiting<'a>(&'a Pipe, u64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.borrow_mut().remove(&self.1);
    }
}

/// A process with all that it starts, and its directory.
struct Group {
    child: RefCell<Option<Child>>,
    _directory: TempDir,
}

impl Group {
    fn exited(&self) -> Option<ExitStatus> {
        self.child.borrow_mut().as_mut()?.try_wait().ok().flatten()
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        let Ok(Some(group)) = i32::try_from(child.id()).map(Pid::from_raw) else { return };
        // Whatever is gone already needs no signal. The rest has a moment, which no core waits for.
        let _gone = kill_process_group(group, Signal::TERM);
        std::thread::spawn(move || {
            let end = clock::now() + END_MAX;
            while clock::now() < end && matches!(child.try_wait(), Ok(None)) {
                std::thread::park_timeout(Duration::from_millis(10));
            }
            let _gone = kill_process_group(group, Signal::KILL);
            if let Err(error) = child.wait() {
                tracing::warn!(%error, "lost a plug-in's process");
            }
        });
    }
}

/// Starts the first file as a program, with the others beside it.
fn start(files: &[(String, BlobHash, Bytes)]) -> io::Result<(Child, TempDir)> {
    let directory = tempfile::Builder::new().prefix("hyperscale-plugin-").tempdir()?;
    let mut program = None;
    for (name, _, bytes) in files {
        let name = Path::new(name).file_name().unwrap_or(OsStr::new("program"));
        let path = directory.path().join(name);
        std::fs::write(&path, bytes)?;
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700))?;
        program.get_or_insert(path);
    }
    let program = program.ok_or_else(|| io::Error::other("there is no program"))?;
    let mut command = Command::new(&program);
    command.current_dir(directory.path()).process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // Tokens and keys of the worker are not its business.
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"HYPERSCALE_") {
            command.env_remove(name);
        }
    }
    command.env("HYPERSCALE_PLUGIN_PROTOCOL", VERSION.to_string());
    let mut tries = 0;
    loop {
        match command.spawn() {
            Ok(child) => return Ok((child, directory)),
            // Another thread has just started a process, which holds the file open for a moment.
            Err(error) if error.kind() == ErrorKind::ExecutableFileBusy && tries < 50 => {
                tries += 1;
                std::thread::park_timeout(Duration::from_millis(2));
            }
            Err(error) => return Err(error),
        }
    }
}

fn pipe_of<T: Into<OwnedFd>>(end: Option<T>) -> io::Result<OwnedFd> {
    end.map(Into::into).ok_or_else(|| io::Error::other("a pipe is missing"))
}

async fn line(from: &mut BufReader<Receiver>) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    from.take(LINE_BYTES_MAX as u64 + 1).read_until(b'\n', &mut line).await?;
    if line.len() > LINE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "it wrote a line of more than {LINE_BYTES_MAX} bytes"
        )));
    }
    Ok(line)
}

/// The beginning of what a program wrote.
fn shown(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(&line[..line.len().min(SAID_BYTES_MAX)]);
    text.trim().escape_debug().to_string()
}

impl Process {
    async fn start(files: &[(String, BlobHash, Bytes)]) -> Result<Self, String> {
        let name = files.first().map_or("", |(name, ..)| name);
        let ends = start(files).and_then(|(mut child, directory)| {
            let stdin = Sender::from_owned_fd(pipe_of(child.stdin.take())?)?;
            let stdout = Receiver::from_owned_fd(pipe_of(child.stdout.take())?)?;
            let stderr = Receiver::from_owned_fd(pipe_of(child.stderr.take())?)?;
            Ok((
                Group { child: RefCell::new(Some(child)), _directory: directory },
                stdin,
                stdout,
                stderr,
            ))
        });
        let (group, stdin, stdout, stderr) = ends.map_err(|error| {
            format!(
                "`{name}` cannot be started: {error}; a script begins with a line such as \
                 `#!/usr/bin/env python3`"
            )
        })?;
        let (group, pipe) = (Rc::new(group), Rc::new(Pipe::default()));
        let listener = Pump::new(Rc::clone(&pipe).listen(stderr));
        let mut stdout = BufReader::with_capacity(16 << 10, stdout);
        let first = line(&mut stdout).await;
        let about = match &first {
            Ok(line) if !line.is_empty() => About::read(name, line)?,
            _ => return Err(format!("`{name}` ended at once{}", pipe.last_words(&group).await)),
        };
        let name = name.to_owned();
        let reader = Pump::new(Rc::clone(&pipe).read(stdout, Rc::clone(&group), name));
        let writer = Pump::new(Rc::clone(&pipe).write(stdin));
        Ok(Self { pipe, about, _pumps: [listener, reader, writer], _group: group })
    }
}

impl Pipe {
    fn send(&self, line: &str) {
        self.out.borrow_mut().extend_from_slice(line.as_bytes());
        self.news.notify_one();
    }

    async fn write(self: Rc<Self>, mut to: Sender) {
        let mut bytes = Vec::new();
        loop {
            std::mem::swap(&mut bytes, &mut self.out.borrow_mut());
            if bytes.is_empty() {
                self.written.notify_waiters();
                self.news.notified().await;
            } else if to.write_all(&bytes).await.is_err() {
                return; // It has ended, and its reader knows.
            }
            bytes.clear();
        }
    }

    async fn read(self: Rc<Self>, mut from: BufReader<Receiver>, group: Rc<Group>, name: String) {
        let end = loop {
            let line = match line(&mut from).await {
                Ok(line) if !line.is_empty() => line,
                Ok(_) => break format!("`{name}` ended{}", self.last_words(&group).await),
                Err(error) => break format!("`{name}` cannot be understood: {error}"),
            };
            match serde_json::from_slice::<Head>(&line) {
                Ok(head) => {
                    // Whoever asked may have given up.
                    let asked = self.waiting.borrow_mut().remove(&head.id);
                    let reply = Reply { at: clock::now(), head, line };
                    let _given_up = asked.map(|asked| asked.send(reply));
                }
                Err(error) => {
                    let shown = shown(&line);
                    break format!("`{name}` wrote an invalid response ({error}): `{shown}`");
                }
            }
        };
        *self.end.borrow_mut() = Some(end);
        self.waiting.borrow_mut().clear();
    }

    /// Keeps the last that a program says on standard error.
    async fn listen(self: Rc<Self>, mut from: Receiver) {
        let mut bytes = [0; 1_024];
        while let Ok(read @ 1..) = from.read(&mut bytes).await {
            let mut said = self.said.borrow_mut();
            said.extend_from_slice(&bytes[..read]);
            let too_many = said.len().saturating_sub(4 * SAID_BYTES_MAX);
            said.drain(..too_many);
        }
    }

    /// How a program has ended, for people.
    async fn last_words(&self, group: &Group) -> String {
        let end = clock::now() + Duration::from_millis(200);
        let status = loop {
            match group.exited() {
                Some(status) => break format!(" ({status})"),
                None if clock::now() >= end => break String::new(),
                None => clock::sleep_until(clock::now() + Duration::from_millis(5)).await,
            }
        };
        tokio::task::yield_now().await; // What it said last may have come with its end.
        let said = self.said.borrow();
        let mut lines = said.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
        let last = lines.rfind(|line| !line.is_empty());
        last.map_or(status.clone(), |last| format!("{status}: {}", shown(last)))
    }
}

impl Program {
    fn running(&self) -> Option<Rc<Process>> {
        let process = self.process.borrow();
        process.as_ref().filter(|process| process.pipe.end.borrow().is_none()).cloned()
    }

    /// Its process, started if there is none.
    async fn process(&self, files: &[(String, BlobHash, Bytes)]) -> Result<Rc<Process>, String> {
        if let Some(process) = self.running() {
            return Ok(process);
        }
        let (before, _) = self.starts.get();
        let _turn = self.starting.lock().await;
        if let Some(process) = self.running() {
            return Ok(process);
        }
        let (starts, last) = self.starts.get();
        if starts > before {
            // Whoever waited meanwhile hears the same.
            return Err(self.refused.borrow().clone());
        }
        if let Some(last) = last {
            clock::sleep_until(last + START_AGAIN).await;
        }
        self.starts.set((starts + 1, Some(clock::now())));
        match Process::start(files).await {
            Ok(process) => {
                let process = Rc::new(process);
                *self.process.borrow_mut() = Some(Rc::clone(&process));
                Ok(process)
            }
            Err(why) => {
                self.refused.borrow_mut().clone_from(&why);
                Err(why)
            }
        }
    }
}

impl Session {
    /// Tells all programs that this VU is gone.
    fn end(&mut self) -> Vec<Rc<Process>> {
        let told = std::mem::take(&mut self.known_to);
        for process in &told {
            process.pipe.send(&format!("{{\"end\":{}}}\n", self.user));
        }
        told
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.end();
    }
}

impl Protocol for Plugin {
    const SPEC: Spec = Spec {
        key: key(NAME, sub(NAME), "", "Call a program of your own"),
        title: Some("run"),
        section: &SECTION,
        example: include_str!("../../../examples/plugin.yaml"),
        verbatim: &["call"],
        ..Spec::USUAL
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(_shared: &Shared) -> Core {
        Core::default()
    }

    fn prepare(keys: &Value, files: &Files) -> Result<Call, String> {
        let text = Keys(keys).text("call").unwrap_or_else(|| "{}".to_owned());
        let names = serde_json::from_str::<BTreeMap<String, serde::de::IgnoredAny>>(&text)
            .map_err(|_other| "`call` has keys, as in `call: { say: hello }`")?;
        let names = names.into_keys().collect();
        Ok(Call { files: Keys(keys).files("run", files)?, keys: names, text })
    }

    fn session(core: &Rc<Core>) -> Session {
        let user = core.users.get();
        core.users.set(user + 1);
        Session { core: Rc::clone(core), user, known_to: Vec::new() }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        _vu: Vu<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let asked = clock::now();
        let program = {
            let hashes = call.files.iter().map(|(_, hash, _)| *hash).collect();
            Rc::clone(session.core.programs.borrow_mut().entry(hashes).or_default())
        };
        let process = program.process(&call.files).await;
        let process = process.map_err(|why| Failure::new(Outcome::Connect, why))?;
        if let Some(known) = &process.about.keys
            && let Some(unknown) = call.keys.iter().find(|key| !known.contains(key))
        {
            let known = known.join("`, `");
            let why = format!("the program has no key `{unknown}`; it has `{known}`");
            return Err(Failure::new(Outcome::Protocol, why));
        }
        let pipe = &process.pipe;
        if pipe.out.borrow().len() > CALLS_BYTES_MAX {
            let why = "the program does not read its calls";
            return Err(Failure::new(Outcome::Protocol, why));
        }
        if !session.known_to.iter().any(|known| Rc::ptr_eq(known, &process)) {
            session.known_to.retain(|known| known.pipe.end.borrow().is_none());
            session.known_to.push(Rc::clone(&process));
        }
        let id = pipe.calls.get();
        pipe.calls.set(id + 1);
        let (sender, reply) = oneshot::channel();
        pipe.waiting.borrow_mut().insert(id, sender);
        let _waiting = Waiting(pipe, id);
        let start = clock::now();
        answer.own_time = start - asked;
        let (user, text) = (session.user, &call.text);
        pipe.send(&format!("{{\"id\":{id},\"user\":{user},\"call\":{text}}}\n"));
        let Ok(Reply { at, head, line }) = reply.await else {
            let why = pipe.end.borrow().clone().unwrap_or_default();
            return Err(Failure::new(Outcome::Reset, why));
        };
        if let Some(us) = head.us {
            let took = Duration::try_from_secs_f64(us / 1e6).unwrap_or_default();
            let late = at.saturating_duration_since(start).saturating_sub(took);
            answer.own_time += late;
            answer.late = Some(late);
        }
        answer.trace.status.set(head.status);
        answer.trace.sent(head.sent.unwrap_or(text.len()));
        answer.trace.received(head.received.unwrap_or(line.len()));
        answer.keep_message("", line.trim_ascii());
        match (head.outcome, head.error) {
            (Some(outcome), error) if outcome.is_failure() && outcome != Outcome::Rejected => {
                Err(Failure::new(outcome, error.unwrap_or_default()))
            }
            (_, Some(error)) => {
                answer.reason = error;
                Ok(Outcome::Rejected)
            }
            (outcome, None) => Ok(outcome.unwrap_or(Outcome::Ok)),
        }
    }

    async fn close(session: &mut Session) {
        for process in session.end() {
            let written = process.pipe.written.notified();
            if process.pipe.end.borrow().is_none() {
                written.await;
            }
        }
    }
}
