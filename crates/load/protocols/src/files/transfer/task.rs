//! The file operation of a step, independent of the protocol.

use std::sync::LazyLock;

use bytes::Bytes;
use hyperscale_net::Failure;
use hyperscale_plan::units;
use hyperscale_protocol::dialog::one_line;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::wire::too_large;
use hyperscale_protocol::{Answer, CountedAs, Files, KEPT_BYTES_MAX, Keep, Keys, PrepareError};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use url::Url;

/// The keys that select an operation. The value of each is a path on the server.
const VERBS: [&str; 4] = ["get", "put", "list", "delete"];
/// The packet payload that every SFTP server accepts.
pub(crate) const CHUNK_BYTES: usize = 32 << 10;

/// The data of generated uploads. All VUs share it, so `size` costs no memory.
static RANDOM_BLOCK: LazyLock<Bytes> = LazyLock::new(|| {
    let mut block = vec![0; 1 << 20];
    fastrand::fill(&mut block);
    block.into()
});

/// An operation on a path of the server.
pub(crate) struct Task {
    pub(crate) path: String,
    pub(crate) verb: Verb,
}

pub(crate) enum Verb {
    Get,
    Put(Content),
    List,
    Delete,
}

/// The data to upload: `bytes`, repeated or shortened to `size` bytes.
pub(crate) struct Content {
    bytes: Bytes,
    pub(crate) size: u64,
}

#[derive(Debug, thiserror::Error)]
enum TransferStepError {
    #[error("`url` cannot have a path; name it in `get` or `put`")]
    PathInUrl,
    #[error("use only one of `get`, `put`, `list`, and `delete`")]
    SeveralVerbs,
    #[error("`put` needs `send`, `base64`, `file`, or `size`")]
    MissingContent,
    #[error("`send`, `base64`, `file`, and `size` need `put`")]
    ContentWithoutPut,
    #[error("use only one of `send`, `base64`, `file`, and `size`")]
    SeveralContents,
}

impl From<TransferStepError> for PrepareError {
    fn from(error: TransferStepError) -> Self {
        Self::protocol(error)
    }
}

impl Task {
    /// Returns `None` for a step that only connects and logs in. `keys` are the step's settings,
    /// and `files` has the contents of the test's local files.
    pub(crate) fn read(
        keys: &Keys<'_>,
        url: &ServerUrl,
        files: &Files,
    ) -> Result<Option<Self>, PrepareError> {
        if !url.path.is_empty() {
            return Err(TransferStepError::PathInUrl.into());
        }

        let mut verb_keys = VERBS.into_iter().filter(|verb| keys.0.get(verb).is_some());
        let verb_key = verb_keys.next().unwrap_or_default();
        if verb_keys.next().is_some() {
            return Err(TransferStepError::SeveralVerbs.into());
        }

        let verb = match (verb_key, Content::read(keys, files)?) {
            ("put", content) => Verb::Put(content.ok_or(TransferStepError::MissingContent)?),
            (_, Some(_)) => return Err(TransferStepError::ContentWithoutPut.into()),
            ("get", None) => Verb::Get,
            ("list", None) => Verb::List,
            ("delete", None) => Verb::Delete,
            (_, None) => return Ok(None),
        };

        let path = keys.text(verb_key).unwrap_or_default();
        if path.is_empty() {
            return Err(PrepareError::empty(verb_key));
        }
        // A line break in the path could inject a command.
        Ok(Some(Self { path: one_line(verb_key, path)?, verb }))
    }
}

impl Content {
    fn read(keys: &Keys<'_>, files: &Files) -> Result<Option<Self>, PrepareError> {
        let size = keys.text("size").map(|size| units::size(&size)).transpose();
        let size = size.map_err(|error| PrepareError::invalid("size", error))?;
        let from_files =
            keys.files("file", files)?.into_iter().map(|(.., bytes)| Self::exactly(bytes));
        let inline = keys.message()?.map(|bytes| Self::exactly(bytes.into()));
        let generated = size.map(|size| Self { bytes: RANDOM_BLOCK.clone(), size });

        let mut contents = from_files.chain(inline).chain(generated);
        let content = contents.next();
        if contents.next().is_some() {
            return Err(TransferStepError::SeveralContents.into());
        }
        Ok(content)
    }

    fn exactly(bytes: Bytes) -> Self {
        Self { size: bytes.len() as u64, bytes }
    }

    /// Splits the content into chunks of at most [`CHUNK_BYTES`], without copying it.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = Bytes> {
        let mut remaining = self.size;
        self.bytes.chunks(CHUNK_BYTES).cycle().map_while(move |chunk| {
            let length = chunk.len().min(usize::try_from(remaining).unwrap_or(usize::MAX));
            remaining -= length as u64;
            (length > 0).then(|| self.bytes.slice_ref(&chunk[..length]))
        })
    }
}

/// Counts a part of a download, and stores it if the response is kept.
pub(crate) fn record_download(answer: &mut Answer<'_>, bytes: &[u8]) {
    answer.trace.received(bytes.len());
    if let Keep::All(limit) = answer.keep {
        answer.kept.add(Some(limit), bytes);
    }
}

/// The names in a directory.
#[derive(Default)]
pub(crate) struct Listing(Vec<u8>);

impl Listing {
    /// Appends a chunk of newline-terminated names.
    pub(crate) fn add(&mut self, bytes: &[u8], answer: &Answer<'_>) -> Result<(), Failure> {
        answer.trace.received(bytes.len());
        if answer.needs_body() {
            self.0.extend_from_slice(bytes);
        }
        if self.0.len() > KEPT_BYTES_MAX { Err(too_large()) } else { Ok(()) }
    }

    /// Stores the names as the response body, which is a sorted JSON list.
    pub(crate) fn keep(&self, answer: &mut Answer<'_>) {
        let text = String::from_utf8_lossy(&self.0);
        // Some servers put the directory before each name.
        let names = text.lines().filter_map(|line| line.rsplit('/').next());
        let mut names: Vec<&str> = names.filter(|name| !["", ".", ".."].contains(name)).collect();
        names.sort_unstable();
        answer.keep_message("", Value::from(names).to_string().as_bytes());
    }
}

/// Builds the step for `hyperscale ping`, which downloads the file of a URL or lists its directory.
/// Without a path, it only logs in.
pub(crate) fn ping(url: &Url) -> Value {
    let mut server = url.clone();
    server.set_path("");
    let mut keys = json!({ "url": server.as_str() });
    let path = percent_decode_str(url.path()).decode_utf8_lossy();
    if path.len() > 1 {
        let verb = if path.ends_with('/') { "list" } else { "get" };
        keys[verb] = path.into();
    }
    keys
}

/// Names a script's request after its operation.
pub(crate) fn counts(keys: &Value) -> CountedAs {
    let verb = VERBS.into_iter().find(|verb| keys.get(verb).is_some());
    CountedAs::Request(verb.unwrap_or("login").to_owned())
}
