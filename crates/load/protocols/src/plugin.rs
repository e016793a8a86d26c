//! Third-party protocols: a program that reads calls on stdin and responds on stdout, one JSON
//! object per line. One process serves the VUs of a core.
//!
//! ```text
//! ← {"keys":["say"]}                             the keys of its calls; `{}` allows any
//! → {"id":7,"user":12,"call":{"say":"hello"}}
//! ← {"id":7,"us":412,"said":"hello"}             `us` if it measured the time itself
//! ← {"id":8,"error":"no such topic"}
//! → {"end":12}                                   VU 12 has ended
//! ```
//!
//! The first line may also have `needs_protocol`, the lowest version with which the program works.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::process::Command;
use std::rc::Rc;

use bytes::Bytes;
use hyperscale_model::{BlobHash, Outcome};
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::process::{Process, Program, Reply, shown, spawn};
use hyperscale_protocol::spec::Kind::{File, Json, List, OneOf};
use hyperscale_protocol::spec::{Section, Spec, key, sub};
use hyperscale_protocol::{Answer, Files, Keys, PrepareError, Protocol, Shared, VuContext};
use serde::Deserialize;
use serde_json::Value;

/// The key of its steps.
const NAME: &str = "plugin";
/// Version of the protocol. A later one only adds, and only for programs that ask for it.
const VERSION: u64 = 1;

pub(crate) struct Plugin;

static SECTION: Section = Section {
    name: NAME,
    heading: "Plug-ins",
    anchor: "plug-ins",
    doc: "The `plugin` step lets your own program make a request. The program reads calls from \
          its standard input, and writes responses to its standard output. Checks and captures \
          read each response as JSON.\n\n\
          For an introduction, see [Plug-ins](../../protocols/plugin.md). [The plug-in \
          interface](../plugin-interface.md) describes the messages.",
    required: &["run"],
    keys: &[
        key(
            "run",
            OneOf(&[File, List(&File)]),
            "",
            "Run this program. List any files that it reads after the program. All of the files \
             are uploaded to the workers",
        ),
        key(
            "call",
            Json,
            "an empty call",
            "Pass this value to the program, to describe the request",
        ),
    ],
};

pub(crate) struct Call {
    files: Vec<(String, BlobHash, Bytes)>,
    /// The names of its keys.
    keys: Vec<String>,
    text: String,
}

type PluginProgram = Program<Greeting, String>;

/// The running plug-ins of a core, and its counter of VU IDs.
#[derive(Default)]
pub(crate) struct Core {
    programs: RefCell<BTreeMap<Vec<BlobHash>, Rc<PluginProgram>>>,
    users: Cell<u64>,
}

pub(crate) struct Session {
    core: Rc<Core>,
    user: u64,
    /// Processes that this VU has called.
    known_to: Vec<Rc<Process<Greeting>>>,
}

/// The greeting of a plug-in.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Greeting {
    /// The keys that calls may have, if it declares them.
    keys: Option<Vec<String>>,
}

impl Greeting {
    fn read(name: &str, line: &[u8]) -> Result<Self, String> {
        let invalid = |_error| {
            format!(
                "`{name}` must first write a line such as `{{\"keys\":[\"say\"]}}`, and wrote `{}`",
                shown(line)
            )
        };
        // The version comes first, because a later one may give the rest another shape.
        let greeting: Value = serde_json::from_slice(line).map_err(invalid)?;
        match greeting.get("needs_protocol").map_or(Some(1), Value::as_u64) {
            Some(1..=VERSION) => serde_json::from_value(greeting).map_err(invalid),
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

/// Starts the first file as a program, with the others beside it.
async fn start(files: Vec<(String, BlobHash, Bytes)>) -> Result<Process<Greeting>, String> {
    let name = files.first().map_or("", |(name, ..)| name);
    let spawned = spawn(files.iter().map(|(name, _, bytes)| (&**name, &**bytes)), |program| {
        let mut command = Command::new(program);
        command.env("HYPERSCALE_PLUGIN_PROTOCOL", VERSION.to_string());
        command
    });
    let spawned = spawned.map_err(|error| {
        format!(
            "`{name}` cannot be started: {error}; a script begins with a line such as \
             `#!/usr/bin/env python3`"
        )
    })?;
    Process::handshake(name, spawned, |line, _| Greeting::read(name, line))
        .await
        .map_err(|error| error.to_string())
}

impl Session {
    /// Tells all programs that this VU is gone.
    fn end(&mut self) -> Vec<Rc<Process<Greeting>>> {
        let processes = std::mem::take(&mut self.known_to);
        for process in &processes {
            process.send(&format!("{{\"end\":{}}}\n", self.user));
        }
        processes
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.end();
    }
}

impl Protocol for Plugin {
    const SPEC: Spec = Spec {
        key: key(NAME, sub(NAME), "", "Make a request with your own program"),
        title: Some("run"),
        section: &SECTION,
        runs_programs: true,
        example: include_str!("../../../../examples/plugin.yaml"),
        verbatim: &["call"],
        ..Spec::USUAL
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(_shared: &Shared) -> Core {
        Core::default()
    }

    fn prepare(keys: &Value, files: &Files) -> Result<Call, PrepareError> {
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
        _vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let called_at = clock::now();
        let program = {
            let hashes = call.files.iter().map(|(_, hash, _)| *hash).collect();
            Rc::clone(session.core.programs.borrow_mut().entry(hashes).or_default())
        };
        let process = program.process(|| start(call.files.clone())).await;
        let process = process.map_err(|why| Failure::new(Outcome::Connect, why))?;
        if let Some(known) = &process.greeting.keys
            && let Some(unknown) = call.keys.iter().find(|key| !known.contains(key))
        {
            let known = known.join("`, `");
            let why = format!("the program has no key `{unknown}`; it has `{known}`");
            return Err(Failure::new(Outcome::Protocol, why));
        }
        if !session.known_to.iter().any(|known| Rc::ptr_eq(known, &process)) {
            session.known_to.retain(|known| known.is_running());
            session.known_to.push(Rc::clone(&process));
        }
        let start = clock::now();
        answer.own_time = start - called_at;
        let (user, text) = (session.user, &call.text);
        let line = |id| format!("{{\"id\":{id},\"user\":{user},\"call\":{text}}}\n");
        let Reply { at, head, line } = process.request(line, |_| None).await?;
        if let Some(took) = head.took() {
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
            process.flush().await;
        }
    }
}
