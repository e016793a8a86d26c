//! Carries the log of a test, and the result of its `setup()`, from a worker to the client.
//!
//! A worker writes both to its standard output, which every platform can forward. Platforms also
//! store that output, and `setup()` often returns credentials, so its data is encrypted with a key
//! of the run. Lines are numbered, because a platform may deliver them more than once.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::mpsc::sync_channel;
use std::sync::{Mutex, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_certs::Seal;
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Transcript, TranscriptEntry};
use serde::{Deserialize, Serialize};

use crate::{Error, Keys};

/// The variable with the key, in Base64. A worker that has it writes a transcript.
pub const KEY: &str = "HYPERSCALE_TRANSCRIPT_KEY";
/// Maximum number of lines queued for the standard output; more are dropped.
const LINES_MAX: usize = 1_000;

/// A line of a worker's standard output, in JSON.
#[derive(Debug, Serialize, Deserialize)]
struct Line {
    /// Random ID of the writing process.
    transcript: u32,
    /// Sequence number, from 1.
    number: u64,
    #[serde(flatten)]
    content: Content,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Content {
    Log {
        workflow: u16,
        text: String,
    },
    /// The result of `setup()`, encrypted and then encoded in Base64.
    SetupData(String),
}

/// Returns the value for the variable [`KEY`].
pub(crate) fn key_of(keys: &Keys) -> String {
    STANDARD.encode(keys.transcript)
}

/// A transcript that goes to the standard output of this process.
pub fn to_stdout(key: &str) -> Result<Transcript, Error> {
    let key = STANDARD.decode(key).ok().and_then(|key| <[u8; 32]>::try_from(key).ok());
    let key = key.ok_or_else(|| Error::Invalid(format!("{KEY} must be 32 bytes in Base64")))?;
    let process = getrandom::u32().map_err(|error| Error::Keys(error.to_string()))?;

    let (entries, receiver) = sync_channel(LINES_MAX);
    std::thread::spawn(move || {
        let seal = Seal::new(&key);
        for (number, entry) in (1..).zip(receiver) {
            let line = encode_line(entry, process, number, &seal);
            let written = line.and_then(|line| std::io::stdout().write_all(line.as_bytes()));
            if let Err(error) = written {
                tracing::warn!(%error, "cannot write what the test logs");
            }
        }
    });
    Ok(Transcript { entries, has_requests: false, takes_files: false, has_whole_exchanges: false })
}

/// Encodes an entry as a [`Line`]. The result is empty for an entry that is not forwarded.
fn encode_line(
    entry: TranscriptEntry,
    transcript: u32,
    number: u64,
    seal: &Seal,
) -> std::io::Result<String> {
    let content = match entry {
        TranscriptEntry::Log { workflow, text } => Content::Log { workflow: workflow.0, text },
        TranscriptEntry::SetupData(json) => {
            Content::SetupData(STANDARD.encode(seal.seal(json.as_bytes())?))
        }
        // The client finds warnings in the result.
        TranscriptEntry::Warning(..)
        | TranscriptEntry::File(..)
        | TranscriptEntry::Request(_)
        | TranscriptEntry::End => return Ok(String::new()),
    };
    Ok(serde_json::to_string(&Line { transcript, number, content })? + "\n")
}

/// Forwards the lines of all workers to a transcript of this process, without duplicates.
pub struct Reader {
    seal: Seal,
    destination: Transcript,
    /// The last sequence number of each process.
    last_numbers: Mutex<BTreeMap<u32, u64>>,
}

impl Reader {
    /// Creates a reader for the workers that use these keys.
    pub fn new(keys: &Keys, destination: Transcript) -> Self {
        Self { seal: Seal::new(&keys.transcript), destination, last_numbers: Mutex::default() }
    }

    /// Processes a line of a worker's output. Blocks while the transcript is full. The destination
    /// prints the test's log for the user.
    pub(crate) fn read(&self, text: &str) {
        // The output also contains the worker's own log.
        let Ok(line) = serde_json::from_str::<Line>(text) else {
            return tracing::info!(line = text, "output of a worker");
        };

        // The lock is held until the entry is sent, which keeps the lines of a worker in order.
        let mut last_numbers = self.last_numbers.lock().unwrap_or_else(PoisonError::into_inner);
        // `line.transcript` identifies the writer. Each writer numbers its own lines.
        let last = last_numbers.entry(line.transcript).or_default();
        if line.number <= *last {
            return;
        }
        if line.number > *last + 1 {
            tracing::warn!(
                lines = line.number - *last - 1,
                "lines that the test logged are missing"
            );
        }
        *last = line.number;

        let entry = match line.content {
            Content::Log { workflow, text } => {
                TranscriptEntry::Log { workflow: WorkflowIndex(workflow), text }
            }
            Content::SetupData(sealed) => {
                match self.seal.open(&STANDARD.decode(sealed).unwrap_or_default()) {
                    Ok(json) => TranscriptEntry::SetupData(String::from_utf8_lossy(&json).into()),
                    Err(_damaged) => return tracing::warn!("the data of setup() is damaged"),
                }
            }
        };
        // The receiver is dropped once the result is shown.
        drop(self.destination.entries.send(entry));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_arrive_once_and_the_data_of_setup_is_unreadable_on_its_way() {
        let keys = Keys::new(&["eu".to_owned()]).unwrap();
        let (entries, receiver) = sync_channel(10);
        let reader = Reader::new(
            &keys,
            Transcript {
                entries,
                has_requests: false,
                takes_files: false,
                has_whole_exchanges: false,
            },
        );
        let seal = Seal::new(&keys.transcript);
        let log =
            |text: &str| TranscriptEntry::Log { workflow: WorkflowIndex(1), text: text.into() };
        let setup = TranscriptEntry::SetupData(r#"{"token":"hunter2"}"#.to_owned());
        let lines = [(setup, 7, 1), (log("a\nb"), 7, 2), (log("other"), 8, 1)]
            .map(|(entry, process, number)| encode_line(entry, process, number, &seal).unwrap())
            .concat();

        for text in lines.lines().chain(["WARN something else"]).chain(lines.lines()) {
            reader.read(text);
        }

        assert!(!lines.contains("hunter2"));
        let text = |entry| match entry {
            TranscriptEntry::Log { text, .. } | TranscriptEntry::SetupData(text) => text,
            other => panic!("{other:?}"),
        };
        let texts: Vec<String> = receiver.try_iter().map(text).collect();
        assert_eq!(texts, [r#"{"token":"hunter2"}"#, "a\nb", "other"]);
    }
}
