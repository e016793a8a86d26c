//! Prints what a test logs while it runs. Workers send their entries through a [`Transcript`].

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use hyperscale_k6::{Dialect, Script};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Plan, Transcript, TranscriptEntry};
use hyperscale_results::JobResult;

use crate::exit::{Exit, Failure};
use crate::frontend::TestConsole;
use crate::outputs::screenshots;

/// Queue length for the lines of `log` steps. When it is full, lines are dropped.
const LOG_LINES_MAX: usize = 1_000;

/// Receives the JSON that a script's `setup()` has returned, which is stored nowhere else.
pub(crate) type SetupData = Arc<OnceLock<String>>;

/// A thread that prints what a running test logs.
pub(crate) struct TestLog {
    transcript: Transcript,
    thread: JoinHandle<()>,
    setup_data: SetupData,
}

impl TestLog {
    pub(crate) fn start(plan: &Plan, console: Box<dyn TestConsole>) -> Self {
        let (entries, receiver) = sync_channel(LOG_LINES_MAX);
        let has_requests = console.shows_exchanges();
        let transcript =
            Transcript { entries, has_requests, takes_files: true, has_whole_exchanges: false };

        let names: Vec<String> =
            plan.workflows.iter().map(|workflow| workflow.name.clone()).collect();
        let setup_data = SetupData::default();
        let received = Arc::clone(&setup_data);
        let thread =
            std::thread::spawn(move || print_entries(receiver, &names, console, &received));
        Self { transcript, thread, setup_data }
    }

    pub(crate) fn setup_data(&self) -> SetupData {
        Arc::clone(&self.setup_data)
    }

    /// Returns a sender for the workers.
    pub(crate) fn transcript(&self) -> Transcript {
        self.transcript.clone()
    }

    /// Waits until all lines are printed, and gives the script the value of its `setup()`, which
    /// `handleSummary()` needs.
    pub(crate) fn finish(
        self,
        script: Option<&mut Script>,
        result: &JobResult,
    ) -> Result<(), Failure> {
        // k6's summary has no warnings, and a full queue may have dropped some from the log. So all
        // are sent again, and the thread skips those that it has printed.
        let is_local_k6 = script.as_ref().is_some_and(|script| {
            script.settings.is_local && script.settings.dialect == Dialect::K6
        });
        self.transcript.end_with(if is_local_k6 { &result.summary.script_warnings } else { &[] });

        self.thread.join().map_err(|_panic| {
            Failure::new(Exit::Internal, "the thread that shows `log` steps panicked")
        })?;
        if let Some(script) = script {
            script.setup_data =
                self.setup_data.get().and_then(|json| serde_json::from_str(json).ok());
        }
        Ok(())
    }
}

/// Prints log entries and writes screenshots until the test ends.
fn print_entries(
    receiver: Receiver<TranscriptEntry>,
    workflow_names: &[String],
    mut console: Box<dyn TestConsole>,
    setup_data: &SetupData,
) {
    let name = |workflow: WorkflowIndex| {
        workflow_names.get(usize::from(workflow.0)).map_or("", String::as_str)
    };
    let mut printed_warnings = BTreeSet::new();

    for entry in receiver {
        match entry {
            TranscriptEntry::Log { workflow, text } => console.line(name(workflow), &text),
            TranscriptEntry::Warning(workflow, text) => {
                // Every core may send the same warning.
                if printed_warnings.insert(text.clone()) {
                    console.line(name(workflow), &format!("warning: {text}"));
                }
            }
            TranscriptEntry::File(path, content) => screenshots::write(Path::new(&path), &content),
            TranscriptEntry::SetupData(json) => {
                setup_data.get_or_init(|| json);
            }
            TranscriptEntry::Request(entry) => {
                for (request, response) in &entry.exchanges {
                    console.exchange(name(entry.workflow), request, response);
                }
            }
            TranscriptEntry::End => break,
        }
    }
}
