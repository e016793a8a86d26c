//! The YAML values that a test file is built from.
//!
//! [`mod@write`] turns them into text.

mod write;

use crate::text::Text;

/// Keys must be shorter than this.
const KEY_BYTES_LIMIT: usize = 200;
/// The size that is estimated for the indentation and punctuation of a value. A test file also has
/// a limit on its number of values, which a file within the size limit thus cannot reach.
const VALUE_OVERHEAD_BYTES: usize = 24;
/// The size that is estimated for the indentation of each further line of a string.
const LINE_OVERHEAD_BYTES: usize = 40;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Yaml {
    /// Written verbatim: a number, a duration, or a keyword.
    Plain(String),
    /// A string, quoted if necessary. A `${` in it starts a placeholder.
    Text(String),
    /// The path of a file, relative to the test file.
    Path(String),
    List(Vec<Yaml>),
    /// A mapping that is written on one line if it fits.
    Map(Vec<(String, Yaml)>),
    /// A mapping that always has a line for each key.
    Block(Vec<(String, Yaml)>),
}

/// Keys of a test file with their values, in the order in which they are written.
pub(crate) type Settings = Vec<(&'static str, Yaml)>;

impl Yaml {
    pub(crate) fn plain(value: impl ToString) -> Self {
        Self::Plain(value.to_string())
    }

    /// Returns a string for literal text from the input, in which `${` is escaped.
    pub(crate) fn literal(text: &str) -> Self {
        Self::Text(Text::from(text).to_template())
    }

    pub(crate) fn path(path: &str) -> Self {
        Self::Path(Text::from(path).to_template())
    }

    pub(crate) fn map<K: Into<String>>(entries: impl IntoIterator<Item = (K, Self)>) -> Self {
        Self::Map(entries.into_iter().map(|(key, value)| (key.into(), value)).collect())
    }

    /// Returns a duration, in seconds if that needs no fraction.
    pub(crate) fn millis(millis: u64) -> Self {
        Self::Plain(duration_text(millis))
    }

    /// Returns a range of durations, such as `1s..3s`.
    pub(crate) fn millis_range(min: u64, max: u64) -> Self {
        Self::Plain(format!("{}..{}", duration_text(min), duration_text(max)))
    }

    pub(crate) fn is_empty_collection(&self) -> bool {
        match self {
            Self::List(items) => items.is_empty(),
            Self::Map(entries) | Self::Block(entries) => entries.is_empty(),
            Self::Plain(_) | Self::Text(_) | Self::Path(_) => false,
        }
    }

    /// Makes all paths relative to a directory beside the test file, given with a trailing slash.
    pub(crate) fn rebase_paths(&mut self, directory: &str) {
        match self {
            Self::Path(path) => {
                *path = path.strip_prefix(directory).map_or(format!("../{path}"), str::to_owned);
            }
            Self::List(items) => {
                for item in items {
                    item.rebase_paths(directory);
                }
            }
            Self::Map(entries) | Self::Block(entries) => {
                for (_, value) in entries {
                    value.rebase_paths(directory);
                }
            }
            Self::Plain(_) | Self::Text(_) => {}
        }
    }

    /// Returns a generous estimate of the bytes that the value takes in a file.
    pub(crate) fn estimated_size(&self) -> usize {
        let content = match self {
            Self::Plain(text) | Self::Path(text) => text.len(),
            Self::Text(text) => text.len() + LINE_OVERHEAD_BYTES * text.matches('\n').count(),
            Self::List(items) => items.iter().map(Self::estimated_size).sum(),
            Self::Map(entries) | Self::Block(entries) => {
                entries.iter().map(|(key, value)| key.len() + value.estimated_size()).sum()
            }
        };
        VALUE_OVERHEAD_BYTES + content
    }

    /// Renders a mapping or a list as a whole file.
    pub(crate) fn to_document(&self) -> String {
        let mut document = String::new();
        write::write_block_style(self, 0, &mut document);
        document
    }
}

fn duration_text(millis: u64) -> String {
    if millis.is_multiple_of(1_000) {
        format!("{}s", millis / 1_000)
    } else {
        format!("{millis}ms")
    }
}

/// Whether a name from the input can be a mapping key in a test file. `<<` is YAML's merge key.
pub(crate) fn is_valid_key(name: &str) -> bool {
    !name.contains("${") && name.len() < KEY_BYTES_LIMIT && name != "<<"
}
