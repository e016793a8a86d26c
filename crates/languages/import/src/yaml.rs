//! YAML as a person would write it: short lists and mappings on one line, and quotes only where
//! needed.

pub(crate) mod read;

use crate::text::{Text, in_quotes};
pub(crate) use crate::yaml::read::parse;

/// Maximum line width for flow-style lists and mappings.
const WIDTH: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Yaml {
    /// Written verbatim: a number, a duration, or a keyword.
    Plain(String),
    /// A string, quoted if necessary.
    Text(String),
    /// The path of a file, relative to the test.
    Path(String),
    List(Vec<Yaml>),
    Map(Vec<(String, Yaml)>),
    /// A mapping that always has a line for each key.
    Block(Vec<(String, Yaml)>),
}

fn scalar(text: &str, is_in_brackets: bool) -> String {
    let is_word =
        ["true", "false", "null", "yes", "no", "on", "off", "y", "n", "inf", "nan", "infinity"]
            .iter()
            .any(|word| word.eq_ignore_ascii_case(text));
    let is_printable = in_quotes(text).len() == text.len() + 2 + text.matches(['"', '\\']).count();
    let has_syntax = text.ends_with(|c: char| c == ':' || c.is_whitespace())
        || [": ", " #"].iter().any(|it| text.contains(it))
        || (is_in_brackets && text.contains([',', '[', ']', '{', '}', ':', '?']));
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || "/$_".contains(c))
        && is_printable
        && !is_word
        && !has_syntax;
    match () {
        () if is_plain => text.to_owned(),
        () if is_printable && text.contains(['"', '\\']) => {
            format!("'{}'", text.replace('\'', "''"))
        }
        () => in_quotes(text),
    }
}

/// Whether a literal block holds a text of several lines exactly.
fn fits_block(text: &str) -> bool {
    let is_plain = |line: &str| {
        let shown = line.replace('\t', " ");
        in_quotes(&shown).len() == shown.len() + 2 + shown.matches(['"', '\\']).count()
            && (line.is_empty() || !line.trim().is_empty())
    };
    text.trim_end().contains('\n')
        && !text.starts_with(char::is_whitespace)
        && !text.ends_with("\n\n")
        && text.split('\n').all(is_plain)
}

impl Yaml {
    pub(crate) fn path(path: &str) -> Self {
        Self::Path(Text::from(path).written())
    }

    /// Makes its paths relative to a directory beside the test.
    pub(crate) fn move_into(&mut self, directory: &str) {
        match self {
            Self::Path(path) => {
                *path = path.strip_prefix(directory).map_or(format!("../{path}"), str::to_owned);
            }
            Self::List(items) => items.iter_mut().for_each(|it| it.move_into(directory)),
            Self::Map(entries) | Self::Block(entries) => {
                entries.iter_mut().for_each(|(_, it)| it.move_into(directory));
            }
            Self::Plain(_) | Self::Text(_) => {}
        }
    }

    /// A bound on its bytes in a file. Each value counts enough for the limit on their number.
    pub(crate) fn weight(&self) -> usize {
        24 + match self {
            Self::Plain(text) | Self::Path(text) => text.len(),
            Self::Text(text) => text.len() + 40 * text.matches('\n').count(),
            Self::List(items) => items.iter().map(Self::weight).sum(),
            Self::Map(entries) | Self::Block(entries) => {
                entries.iter().map(|(key, value)| key.len() + value.weight()).sum()
            }
        }
    }

    pub(crate) fn plain(value: impl ToString) -> Self {
        Self::Plain(value.to_string())
    }

    /// Literal text from the input: `${` is escaped.
    pub(crate) fn fixed(text: &str) -> Self {
        Self::Text(Text::from(text).written())
    }

    pub(crate) fn map<K: Into<String>>(entries: impl IntoIterator<Item = (K, Self)>) -> Self {
        Self::Map(entries.into_iter().map(|(key, value)| (key.into(), value)).collect())
    }

    /// A duration in the largest unit that keeps it whole.
    pub(crate) fn millis(millis: u64) -> Self {
        Self::Plain(if millis.is_multiple_of(1_000) {
            format!("{}s", millis / 1_000)
        } else {
            format!("{millis}ms")
        })
    }

    /// Renders in flow style, if that fits in `room` bytes.
    fn line(&self, room: usize, is_in_brackets: bool) -> Option<String> {
        let (open, close, items): (_, _, Vec<_>) = match self {
            Self::Plain(text) => return Some(text.clone()),
            Self::Text(text) if !is_in_brackets && fits_block(text) => return None,
            Self::Text(text) | Self::Path(text) => return Some(scalar(text, is_in_brackets)),
            Self::List(items) if items.is_empty() => return Some("[]".to_owned()),
            Self::Map(entries) | Self::Block(entries) if entries.is_empty() => {
                return Some("{}".to_owned());
            }
            Self::Block(_) => return None,
            Self::List(items) => ('[', ']', items.iter().map(|item| (None, item)).collect()),
            Self::Map(entries) => {
                ('{', '}', entries.iter().map(|(key, value)| (Some(key), value)).collect())
            }
        };
        let mut line = format!("{open} ");
        for (at, (key, value)) in items.into_iter().enumerate() {
            line.push_str(if at > 0 { ", " } else { "" });
            line.extend(key.map(|key| scalar(key, true) + ": "));
            line.push_str(&value.line(room.checked_sub(line.len())?, true)?);
        }
        Some(format!("{line} {close}")).filter(|line| line.len() <= room)
    }

    /// Writes its entries or items as lines. The first one is indented already.
    fn lines(&self, indent: usize, out: &mut String) {
        let rows: Vec<(String, &Self)> = match self {
            Self::List(items) => items.iter().map(|item| ("-".to_owned(), item)).collect(),
            Self::Map(entries) | Self::Block(entries) => {
                entries.iter().map(|(key, value)| (scalar(key, true) + ":", value)).collect()
            }
            Self::Plain(_) | Self::Text(_) | Self::Path(_) => Vec::new(),
        };
        for (at, (head, value)) in rows.into_iter().enumerate() {
            out.extend([&" ".repeat(if at > 0 { indent } else { 0 }), &head].map(String::as_str));
            match value.line(WIDTH.saturating_sub(indent + head.len() + 1), false) {
                Some(line) => out.extend([" ", &line, "\n"]),
                None if let Self::Text(text) = value => {
                    out.push_str(if text.ends_with('\n') { " |\n" } else { " |-\n" });
                    for line in text.lines() {
                        let indent = " ".repeat(if line.is_empty() { 0 } else { indent + 2 });
                        out.extend([&indent, line, "\n"]);
                    }
                }
                None => {
                    out.push_str(&if head == "-" {
                        " ".to_owned()
                    } else {
                        format!("\n{}", " ".repeat(indent + 2))
                    });
                    value.lines(indent + 2, out);
                }
            }
        }
    }

    /// A mapping as a whole file.
    pub(crate) fn document(&self) -> String {
        let mut out = String::new();
        self.lines(0, &mut out);
        out
    }
}
