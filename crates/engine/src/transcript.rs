//! What tests do on an engine, told as it happens: the lines of `log` steps and, to debug a test,
//! every request with its response.

use std::sync::mpsc::SyncSender;
use std::time::Duration;

use hyperscale_model::{Outcome, WorkflowIndex};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{CheckIndex, Secrets, StepIndex};

use hyperscale_protocols::{KEPT_BYTES_MAX, Keep};

/// Receives what tests do. Secrets are masked before anything is handed out.
#[derive(Debug, Clone)]
pub struct Transcript {
    /// Takes the entries.
    pub entries: SyncSender<TranscriptEntry>,
    /// Whether requests are wanted besides the lines of `log` steps. Meant for one VU: load waits
    /// for the receiver.
    pub has_requests: bool,
}

/// An entry of a [`Transcript`].
#[derive(Debug, Clone)]
pub enum TranscriptEntry {
    /// The text of a `log` step, or the reason why an iteration ended early.
    Log {
        /// Workflow that logged it.
        workflow: WorkflowIndex,
        /// The text.
        text: String,
    },
    /// What `setup()` of a script returned, as JSON.
    SetupData(String),
    /// A request with everything that came of it.
    Request(Box<RequestEntry>),
    /// The test is over.
    End,
}

/// A request of a [`Transcript`].
#[derive(Debug, Clone)]
pub struct RequestEntry {
    /// Workflow of the step.
    pub workflow: WorkflowIndex,
    /// The step.
    pub step: StepIndex,
    /// Number of the try, from 1; larger after retries.
    pub attempt: u32,
    /// Result of the request.
    pub outcome: Outcome,
    /// Why it failed; empty if it did not.
    pub error: String,
    /// Each request that was sent, with its response: several after redirects, none if the
    /// request could not be built.
    pub exchanges: Vec<(String, String)>,
    /// The last response with the text of its body, if that is HTML.
    pub page: Option<String>,
    /// Time from the planned start to the end of the last response.
    pub latency: Duration,
    /// Time to the first byte of the response.
    pub first_byte: Option<Duration>,
    /// Time to connect, if a connection was opened.
    pub connect: Option<Duration>,
    /// Duration of the TLS handshake, if there was one.
    pub tls: Option<Duration>,
    /// Each check, and whether it passed.
    pub checks: Vec<(CheckIndex, bool)>,
    /// Variables of the VU that have a value, after captures.
    pub variables: Vec<(String, String)>,
}

impl Transcript {
    /// Tells the reader to stop. It cannot wait until all senders are gone: a hung core keeps one.
    pub fn end(&self) {
        drop(self.entries.send(TranscriptEntry::End)); // The reader may have stopped by itself.
    }

    /// Every response is kept, whatever the test looks at.
    pub(crate) const KEEP: Keep = Keep::All(KEPT_BYTES_MAX);

    pub(crate) fn log(&self, workflow: WorkflowIndex, text: String) {
        let entry = TranscriptEntry::Log { workflow, text };
        // Load does not wait for a slow terminal. Without a receiver, nobody reads along.
        drop(self.entries.try_send(entry));
    }

    pub(crate) fn setup_data(&self, json: String) {
        // Without a receiver, nobody reads along.
        drop(self.entries.try_send(TranscriptEntry::SetupData(json)));
    }

    pub(crate) fn request(&self, entry: RequestEntry) {
        // Without a receiver, nobody reads along.
        drop(self.entries.send(TranscriptEntry::Request(Box::new(entry))));
    }
}

/// The variables that have a value, as people read them.
pub(crate) fn variables(
    names: &[String],
    values: &[Option<Value>],
    secrets: &Secrets,
) -> Vec<(String, String)> {
    let named = names.iter().zip(values);
    named
        .filter_map(|(name, value)| {
            let text = value.as_ref()?.json_text();
            Some((name.clone(), secrets.mask_cut(text.as_bytes(), 1 << 10)))
        })
        .collect()
}
