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

mod start;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use hyperscale_model::{BlobHash, Outcome};
use hyperscale_net::{Failure, clock};
use hyperscale_protocol::process::{Process, Program, Reply};
use hyperscale_protocol::spec::Kind::{File, Json, List, OneOf};
use hyperscale_protocol::spec::{Section, Spec, key, sub};
use hyperscale_protocol::{Answer, Files, Keys, PrepareError, Protocol, Shared, VuContext};
use serde_json::Value;

use crate::plugin::start::{Greeting, PluginFile, StartError, start};

/// The key of a plug-in step.
const NAME: &str = "plugin";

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

/// A prepared `plugin` step.
pub(crate) struct Call {
    /// The program, followed by the files that it reads.
    files: Vec<PluginFile>,
    /// The value of the step's `call` key, which is a JSON object.
    json: String,
    /// The top-level keys of `json`.
    keys: Vec<String>,
}

impl Call {
    /// Rejects keys that the program has not declared, so that a misspelled key is noticed.
    fn check_keys(&self, greeting: &Greeting) -> Result<(), Failure> {
        if let Some(known) = &greeting.keys
            && let Some(unknown) = self.keys.iter().find(|key| !known.contains(key))
        {
            let known = known.join("`, `");
            let message = format!("the program has no key `{unknown}`; it has `{known}`");
            return Err(Failure::new(Outcome::Protocol, message));
        }
        Ok(())
    }
}

type PluginProgram = Program<Greeting, Rc<StartError>>;

/// The state that all VUs of a core (one thread of the engine) share.
#[derive(Default)]
pub(crate) struct Core {
    /// Steps whose files have the same hashes share a process.
    programs: RefCell<BTreeMap<Vec<BlobHash>, Rc<PluginProgram>>>,
    next_user: Cell<u64>,
}

impl Core {
    fn program(&self, files: &[PluginFile]) -> Rc<PluginProgram> {
        let hashes = files.iter().map(|(_, hash, _)| *hash).collect();
        Rc::clone(self.programs.borrow_mut().entry(hashes).or_default())
    }
}

/// The state of one VU.
pub(crate) struct Session {
    core: Rc<Core>,
    /// The number that identifies this VU to the programs.
    user: u64,
    /// Processes that may keep state for this VU, and must be notified when it ends.
    called_processes: Vec<Rc<Process<Greeting>>>,
}

impl Session {
    fn remember_process(&mut self, process: &Rc<Process<Greeting>>) {
        if !self.called_processes.iter().any(|known| Rc::ptr_eq(known, process)) {
            // Otherwise the list would grow with every restart of a program.
            self.called_processes.retain(|known| known.is_running());
            self.called_processes.push(Rc::clone(process));
        }
    }

    /// Queues the message that this VU has ended, and returns the processes that will get it.
    fn announce_end(&mut self) -> Vec<Rc<Process<Greeting>>> {
        let processes = std::mem::take(&mut self.called_processes);
        for process in &processes {
            process.send(&format!("{{\"end\":{}}}\n", self.user));
        }
        processes
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.announce_end();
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
        ..Spec::DEFAULT
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(_shared: &Shared) -> Core {
        Core::default()
    }

    fn prepare(keys: &Value, files: &Files) -> Result<Call, PrepareError> {
        let keys = Keys(keys);
        let json = keys.text("call").unwrap_or_else(|| "{}".to_owned());
        let Ok(object) = serde_json::from_str::<BTreeMap<String, serde::de::IgnoredAny>>(&json)
        else {
            return Err(PrepareError::must_be("call", "a mapping, as in `call: { say: hello }`"));
        };

        Ok(Call { files: keys.files("run", files)?, json, keys: object.into_keys().collect() })
    }

    fn session(core: &Rc<Core>) -> Session {
        let user = core.next_user.get();
        core.next_user.set(user + 1);
        Session { core: Rc::clone(core), user, called_processes: Vec::new() }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        _vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let called_at = clock::now();
        let program = session.core.program(&call.files);
        let process = program.process(|| start(call.files.clone())).await;
        let process = process.map_err(|error| Failure::new(Outcome::Connect, error.to_string()))?;
        call.check_keys(&process.greeting)?;
        session.remember_process(&process);

        // Starting the program is not the target's work.
        let sent_at = clock::now();
        answer.trace.exclude(sent_at - called_at);

        let user = session.user;
        let json = &call.json;
        let request = |id| format!("{{\"id\":{id},\"user\":{user},\"call\":{json}}}\n");
        // The plug-in protocol has no message that cancels a call.
        let reply = process.request(request, |_| None).await?;
        record_reply(reply, call, sent_at, answer)
    }

    async fn close(session: &mut Session) {
        for process in session.announce_end() {
            process.flush().await;
        }
    }
}

/// Turns a program's reply into the result of a step. The program may omit any measurement.
fn record_reply(
    reply: Reply,
    call: &Call,
    sent_at: Instant,
    answer: &mut Answer<'_>,
) -> Result<Outcome, Failure> {
    // `line` is the whole JSON reply, and `head` has its standard fields.
    let Reply { at: received_at, head, line } = reply;

    // If the program has measured the latency, the rest of the round trip is overhead.
    if let Some(latency) = head.latency() {
        let overhead = received_at.saturating_duration_since(sent_at).saturating_sub(latency);
        answer.trace.exclude(overhead);
        // The engine records this as lag of the load generator.
        answer.late = Some(overhead);
    }

    answer.trace.status.set(head.status);
    answer.trace.sent(head.sent.unwrap_or(call.json.len()));
    answer.trace.received(head.received.unwrap_or(line.len()));
    // This is the response that checks and captures read. `""` means no headers.
    answer.keep_message("", line.trim_ascii());

    match (head.outcome, head.error) {
        // The program got no valid response from the target, for example because of a timeout.
        (Some(outcome), error) if outcome.is_failure() && outcome != Outcome::Rejected => {
            Err(Failure::new(outcome, error.unwrap_or_default()))
        }
        // Any other error counts as a response in which the target rejected the request.
        (_, Some(error)) => {
            answer.reason = error;
            Ok(Outcome::Rejected)
        }
        // Only `ok`, `rejected`, and `cancelled` remain, because `cancelled` is not a failure.
        (outcome, None) => Ok(outcome.unwrap_or(Outcome::Ok)),
    }
}
