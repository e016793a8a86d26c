//! The file operation of a step, independent of the protocol.

use std::sync::LazyLock;

use bytes::Bytes;
use hyperscale_net::Failure;
use hyperscale_plan::units;
use hyperscale_protocol::dialog::one_line;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::wire::too_large;
use hyperscale_protocol::{Answer, Counts, Files, KEPT_BYTES_MAX, Keep, Keys};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use url::Url;

const VERBS: [&str; 4] = ["get", "put", "list", "delete"];
/// The packet payload that every SFTP server accepts.
pub(crate) const CHUNK_BYTES: usize = 32 << 10;

/// The data of generated uploads. All VUs share it, so `size` costs no memory.
static BLOCK: LazyLock<Bytes> = LazyLock::new(|| {
    let mut block = vec![0; 1 << 20];
    fastrand::fill(&mut block);
    block.into()
});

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

/// Bytes that are repeated up to a size.
pub(crate) struct Content {
    bytes: Bytes,
    pub(crate) size: u64,
}

impl Task {
    pub(crate) fn read(
        keys: &Keys<'_>,
        url: &ServerUrl,
        files: &Files,
    ) -> Result<Option<Self>, String> {
        if !url.path.is_empty() {
            return Err("`url` cannot have a path; name it in `get` or `put`".to_owned());
        }
        let mut given = VERBS.into_iter().filter(|verb| keys.0.get(verb).is_some());
        let (name, None) = (given.next(), given.next()) else {
            return Err("use only one of `get`, `put`, `list`, and `delete`".to_owned());
        };
        let verb = match (name, Content::read(keys, files)?) {
            (Some("put"), content) => {
                Verb::Put(content.ok_or("`put` needs `send`, `base64`, `file`, or `size`")?)
            }
            (_, Some(_)) => {
                return Err("`send`, `base64`, `file`, and `size` need `put`".to_owned());
            }
            (Some("get"), _) => Verb::Get,
            (Some("list"), _) => Verb::List,
            (Some(_), _) => Verb::Delete,
            (None, _) => return Ok(None),
        };
        let name = name.unwrap_or_default();
        let path = keys.text(name).filter(|path| !path.is_empty());
        Ok(Some(Self {
            path: one_line(name, path.ok_or_else(|| format!("`{name}` is empty"))?)?,
            verb,
        }))
    }
}

impl Content {
    fn read(keys: &Keys<'_>, files: &Files) -> Result<Option<Self>, String> {
        let whole = |bytes: Bytes| Self { size: bytes.len() as u64, bytes };
        let size = keys.text("size").map(|size| units::size(&size)).transpose();
        let size = size.map_err(|error| format!("invalid `size`: {error}"))?;
        let mut all = (keys.files("file", files)?.into_iter().map(|(.., bytes)| whole(bytes)))
            .chain(keys.message()?.map(|bytes| whole(bytes.into())))
            .chain(size.map(|size| Self { bytes: BLOCK.clone(), size }));
        match (all.next(), all.next()) {
            (content, None) => Ok(content),
            _ => Err("use only one of `send`, `base64`, `file`, and `size`".to_owned()),
        }
    }

    pub(crate) fn chunks(&self) -> impl Iterator<Item = Bytes> {
        let mut left = self.size;
        self.bytes.chunks(CHUNK_BYTES).cycle().map_while(move |chunk| {
            let length = chunk.len().min(usize::try_from(left).unwrap_or(usize::MAX));
            left -= length as u64;
            (length > 0).then(|| self.bytes.slice_ref(&chunk[..length]))
        })
    }
}

/// Counts a part of a download, and keeps it if it is wanted.
pub(crate) fn download(answer: &mut Answer<'_>, bytes: &[u8]) {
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
        if answer.looks() {
            self.0.extend_from_slice(bytes);
        }
        if self.0.len() > KEPT_BYTES_MAX { Err(too_large()) } else { Ok(()) }
    }

    pub(crate) fn keep(&self, answer: &mut Answer<'_>) {
        let text = String::from_utf8_lossy(&self.0);
        // Some servers put the directory before each name.
        let names = text.lines().filter_map(|line| line.rsplit('/').next());
        let mut names: Vec<&str> = names.filter(|name| !["", ".", ".."].contains(name)).collect();
        names.sort_unstable();
        answer.keep_message("", Value::from(names).to_string().as_bytes());
    }
}

/// Downloads the file of a URL, or lists its directory; without a path, it only logs in.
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

pub(crate) fn counts(keys: &Value) -> Counts {
    let verb = VERBS.into_iter().find(|verb| keys.get(verb).is_some());
    Counts::Request(verb.unwrap_or("login").to_owned())
}
