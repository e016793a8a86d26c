//! Compiles drafts, which are tests that a client sends as text. A draft with code or files gets a
//! process of its own.
//!
//! Init code can loop, a workbook can unpack to gigabytes, and nested code can overflow the stack
//! of its parser. A thread cannot be killed, and the other two would take the whole gate down.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Read as _, Write};
use std::process::{ChildStdin, ChildStdout, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use axum::http::StatusCode;
use hyperscale_api::{Blob, Draft, Mistake, Problem};
use hyperscale_plan::{Plan, Secrets};
use hyperscale_system::process::{ExhaustedResource, clear_environment, exhausted_resource};
use hyperscale_system::{UnixOnly, limits, own_program};
use hyperscale_yaml::{Compiled, Diagnostic, Diagnostics, Severity};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::{internal, run_blocking};

/// Limits the number of concurrent compiler processes.
static PROCESSES: Semaphore = Semaphore::const_new(2);
/// Maximum wait for a permit.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// CPU time limit of a process, plus one second for every 4 MiB of the draft.
const CPU_SECONDS: u64 = 10;
/// Wall-clock limit of a process, which allows for a busy machine.
const TIME_MAX: Duration = Duration::from_secs(45);
/// Memory limit of a process, plus 8 times the size of the draft. A script's values may use half of
/// it.
const MEMORY_BYTES: u64 = 512 << 20;

/// The compiler of test files and scripts, which this crate does not know.
#[derive(Debug, Clone, Copy)]
pub struct DraftCompiler {
    /// The draft has neither code nor files, so a thread of the gate can compile it.
    pub is_plain: fn(&Draft) -> bool,
    /// Compiles a draft, and names the variables that it reads, even if it is invalid.
    pub compile: fn(Draft) -> CompiledDraft,
    /// Refuses a test that this operating system cannot run. On Windows, a gate's only worker is in
    /// its own process.
    pub check_system: fn(&Compiled) -> Result<(), UnixOnly>,
}

/// A test or its errors, and the names of its variables.
pub type CompiledDraft = (Result<Compiled, Diagnostics>, BTreeSet<String>);

/// A compiled draft.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Outcome {
    pub(super) test: Result<Test, InvalidDraft>,
    /// The errors and warnings, with their locations.
    pub(super) problems: Vec<Mistake>,
    /// Names of the variables that the test reads.
    pub(super) variables: Vec<String>,
}

/// A draft that does not compile, as the compiler process reports it to the gate.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct InvalidDraft {
    /// All errors, formatted for the client. [`Outcome::problems`] has them as data.
    pub(super) rendered_errors: String,
}

/// The parts of a submission.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Test {
    pub(super) plan: Plan,
    pub(super) blobs: Vec<Blob>,
    pub(super) secrets: Secrets,
}

impl Outcome {
    /// Compiles a draft on the current thread.
    fn compile(draft: Draft, compiler: DraftCompiler) -> Self {
        let (compiled, variables) = (compiler.compile)(draft);
        let variables = variables.into_iter().collect();

        if let Ok(test) = &compiled
            && let Err(refusal) = (compiler.check_system)(test)
        {
            return Self { variables, ..Self::refused(&refusal.to_string(), &[]) };
        }

        match compiled {
            Err(errors) => {
                let problems = errors.items.iter().map(mistake_of).collect();
                let test = Err(InvalidDraft { rendered_errors: errors.to_string() });
                Self { test, problems, variables }
            }
            Ok(Compiled { plan, blobs, secrets, warnings, .. }) => {
                if let Err(why) = hyperscale_protocol_http::check(&plan) {
                    let text = format!("the plan is invalid: {why}");
                    return Self { variables, ..Self::refused(&text, &[]) };
                }
                let blobs = blobs.into_iter().map(|(_, bytes)| Blob(bytes)).collect();
                let problems = warnings.iter().map(mistake_of).collect();
                Self { test: Ok(Test { plan, blobs, secrets }), problems, variables }
            }
        }
    }

    /// An outcome with one error, which has no location in the draft.
    fn refused(text: &str, notes: &[&str]) -> Self {
        let mistake = Mistake {
            text: text.to_owned(),
            notes: notes.iter().map(|&note| note.to_owned()).collect(),
            is_error: true,
            line: None,
            column: 1,
            width: 0,
            fix: None,
        };
        let test = Err(InvalidDraft { rendered_errors: [&[text], notes].concat().join("; ") });
        Self { test, problems: vec![mistake], variables: Vec::new() }
    }

    fn too_slow() -> Self {
        let note = "look for an endless loop or timer in its init code, or use `hyperscale submit`";
        Self::refused("the test takes too long to load on a gate", &[note])
    }

    fn too_large() -> Self {
        let note = "look for huge or deeply nested values, or use `hyperscale submit`";
        Self::refused("the test needs too much memory to load on a gate", &[note])
    }
}

fn mistake_of(diagnostic: &Diagnostic) -> Mistake {
    let location = diagnostic.location.as_ref();
    Mistake {
        text: diagnostic.message.clone(),
        notes: diagnostic.notes.iter().map(ToString::to_string).collect(),
        is_error: diagnostic.severity == Severity::Error,
        line: location.map(|location| location.line),
        column: location.map_or(1, |location| location.column),
        width: location.map_or(0, |location| location.width),
        fix: diagnostic.fix().map(str::to_owned),
    }
}

/// The only argument with which a gate starts its own program to compile a draft. The program
/// must then call [`compile_draft`].
pub const COMPILE_DRAFT: &str = "--compile-draft";

/// Limits this process, reads a draft from standard input, and writes the outcome.
///
/// # Errors
///
/// If a limit cannot be set, or the gate is gone.
pub fn compile_draft(compiler: DraftCompiler) -> io::Result<()> {
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;
    let size = input.len() as u64;
    limits::confine(CPU_SECONDS + (size >> 22), MEMORY_BYTES + 8 * size)?;

    let draft: Draft = serde_json::from_slice(&input)?;
    drop(input);
    write_json(io::stdout().lock(), &Outcome::compile(draft, compiler))
}

fn write_json(pipe: impl Write, value: &impl Serialize) -> io::Result<()> {
    let mut pipe = BufWriter::new(pipe);
    serde_json::to_writer(&mut pipe, value)?;
    pipe.flush()
}

/// Ends the wait for a process when it is dropped.
struct WakeOnDrop(SyncSender<()>);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        // If this fails, the wait has ended already.
        let (Ok(()) | Err(_)) = self.0.try_send(());
    }
}

/// Compiles a draft off the threads that serve requests. Its process ends if the future is dropped.
pub(super) async fn compile(draft: Draft, compiler: DraftCompiler) -> Result<Outcome, Problem> {
    if (compiler.is_plain)(&draft) {
        return run_blocking(move || Outcome::compile(draft, compiler)).await;
    }
    let Ok(Ok(permit)) = tokio::time::timeout(WAIT_MAX, PROCESSES.acquire()).await else {
        let message = "the gate is loading too many tests at once; try again";
        let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, "overloaded", message);
        return Err(problem.retry_after(5));
    };

    let (wake, woken) = sync_channel(1);
    let _when_abandoned = WakeOnDrop(wake.clone());
    let outcome = run_blocking(move || {
        let _permit = permit;
        compile_in_subprocess(&draft, WakeOnDrop(wake), &woken)
    });
    outcome.await?.map_err(|error| internal(&error))
}

/// Compiles a draft in a new process of this program, which sees none of the gate's variables.
///
/// The process is killed after [`TIME_MAX`], or as soon as `woken` gets a message. That happens
/// when the response has been read, which drops `on_response`, or when the request is abandoned.
fn compile_in_subprocess(
    draft: &Draft,
    on_response: WakeOnDrop,
    woken: &Receiver<()>,
) -> io::Result<Outcome> {
    // On Linux, this starts the gate's own version, even after an upgrade has replaced its file.
    let mut command = Command::new(own_program()?);
    clear_environment(&mut command);
    let mut child = command
        .arg(COMPILE_DRAFT)
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;

    // Another thread blocks on the pipes, so that this one can kill the process to unblock it.
    let pipes = child.stdin.take().zip(child.stdout.take());
    let (is_late, killed, response) = std::thread::scope(|scope| {
        let exchange = scope.spawn(move || {
            let _on_response = on_response;
            exchange(draft, pipes.ok_or(io::ErrorKind::BrokenPipe)?)
        });
        let is_late = woken.recv_timeout(TIME_MAX).is_err();
        (is_late, child.kill(), exchange.join())
    });
    let ended = child.wait_with_output()?;
    killed?;

    match response.map_err(|_panic| io::Error::other("the exchange panicked"))? {
        Ok(outcome) => Ok(outcome),
        Err(_) if is_late => Ok(Outcome::too_slow()),
        Err(error) => explain_missing_response(&error, &ended),
    }
}

/// Blames the draft if the process has exceeded a limit. Any other failure is an internal error.
fn explain_missing_response(error: &io::Error, process: &Output) -> io::Result<Outcome> {
    let exhausted = exhausted_resource(process.status);
    if exhausted == Some(ExhaustedResource::CpuTime) {
        return Ok(Outcome::too_slow());
    }

    // A lack of memory cuts the response short. After a malformed response, it may be the gate that
    // has killed the process.
    let is_malformed = error.kind() == io::ErrorKind::InvalidData;
    if !is_malformed && exhausted == Some(ExhaustedResource::Memory) {
        return Ok(Outcome::too_large());
    }

    let stderr = String::from_utf8_lossy(&process.stderr);
    Err(io::Error::other(format!("{error}; {}: {}", process.status, stderr.trim())))
}

/// Sends a draft to the compiler process, and reads the outcome.
fn exchange(draft: &Draft, (input, mut output): (ChildStdin, ChildStdout)) -> io::Result<Outcome> {
    write_json(input, draft)?;
    let mut response = Vec::new();
    output.read_to_end(&mut response)?;
    Ok(serde_json::from_slice(&response)?)
}
