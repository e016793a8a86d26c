//! Log lines and requests of a running test, on their way from the engine to a reader.

use std::sync::mpsc::SyncSender;
use std::time::Duration;

use hyperscale_model::{Outcome, WorkflowIndex};

use crate::ir::{CheckIndex, StepIndex};

/// Receives what tests do. Secrets are masked in everything but a [`WholeExchange`].
#[derive(Debug, Clone)]
pub struct Transcript {
    /// Takes the entries.
    pub entries: SyncSender<TranscriptEntry>,
    /// Whether requests are wanted besides the lines of `log` steps. Meant for one VU: load waits
    /// for the receiver.
    pub has_requests: bool,
    /// Whether the reader writes files, which it may only for a test that its user has started.
    pub takes_files: bool,
    /// Whether requests come with a [`WholeExchange`].
    pub has_whole_exchanges: bool,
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
    /// A warning about a script, which every core may repeat.
    Warning(WorkflowIndex, String),
    /// The path and the content of a file that a script wants written.
    File(String, Vec<u8>),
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
    /// The name of the request within its step, if the test gives it one while it runs.
    pub part: Option<std::sync::Arc<str>>,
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
    /// Time from the start to the end of the last response.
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
    /// Set if the reader wants it, and the request was sent.
    pub whole: Option<WholeExchange>,
}

/// A request with the response after its redirects. It is neither truncated nor masked, so it must
/// not be shown.
#[derive(Debug, Clone, Default)]
pub struct WholeExchange {
    /// Head and body, in the form of HTTP/1.1.
    pub request: Vec<u8>,
    /// The URL of the response.
    pub url: String,
    /// Its status line and headers.
    pub head: Vec<u8>,
    /// Its body, decompressed.
    pub body: Vec<u8>,
}

/// A file was dropped because the reader of the transcript is behind, or has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the file was not written, because too much is logged")]
pub struct FileDropped;

impl Transcript {
    /// Tells the reader to stop. It cannot wait until all senders are gone: a hung core keeps one.
    pub fn end(&self) {
        drop(self.entries.send(TranscriptEntry::End)); // The reader may have stopped by itself.
    }

    /// Sends warnings and then ends the transcript. It waits for the reader, so that none is lost.
    pub fn end_with(&self, warnings: &[String]) {
        for text in warnings {
            drop(self.entries.send(TranscriptEntry::Warning(WorkflowIndex(0), text.clone())));
        }
        self.end();
    }

    /// Adds a log line, or drops it if the reader is behind.
    pub fn log(&self, workflow: WorkflowIndex, text: String) {
        let entry = TranscriptEntry::Log { workflow, text };
        // Load does not wait for a slow terminal.
        drop(self.entries.try_send(entry));
    }

    /// Adds a warning, or drops it if the reader is behind. The result of the test has it too.
    pub fn warn(&self, workflow: WorkflowIndex, text: String) {
        drop(self.entries.try_send(TranscriptEntry::Warning(workflow, text)));
    }

    /// Adds a file.
    ///
    /// # Errors
    ///
    /// If the reader is behind, or has stopped.
    pub fn file(&self, path: String, content: Vec<u8>) -> Result<(), FileDropped> {
        let sent = self.entries.try_send(TranscriptEntry::File(path, content));
        sent.map_err(|_full| FileDropped)
    }

    /// Adds the result of `setup()`.
    pub fn setup_data(&self, json: String) {
        // The reader may have stopped.
        drop(self.entries.try_send(TranscriptEntry::SetupData(json)));
    }

    /// Adds a request, and waits for the reader if necessary.
    pub fn request(&self, entry: RequestEntry) {
        // The reader may have stopped.
        drop(self.entries.send(TranscriptEntry::Request(Box::new(entry))));
    }
}
