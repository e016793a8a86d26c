//! The TOML configuration file.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_yaml::nearest;
use toml::de::{DeTable, DeValue};

use super::{Kind, SETTINGS};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// Keys that suggest that the user has mistaken the configuration for a test file.
const TEST_KEYS: [&str; 5] = ["run", "vus", "rate", "duration", "target"];

/// A place in a file. Lines and columns count from 1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Position {
    file: String,
    line: usize,
    column: usize,
}

impl std::fmt::Display for Position {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}:{}", self.file, self.line, self.column)
    }
}

/// A file's settings, converted to flag values.
#[derive(Debug)]
pub(super) struct File {
    entries: BTreeMap<&'static str, Entry>,
}

#[derive(Debug)]
struct Entry {
    values: Vec<String>,
    /// Where the value starts.
    position: Position,
}

/// A mistake in the file.
#[derive(Debug, thiserror::Error)]
enum FileError {
    #[error("error: {message}\n  --> {position}")]
    Syntax { message: String, position: Position },
    #[error("error: unknown key `{key}`\n  --> {position}\n   = {hint}")]
    UnknownKey { key: String, position: Position, hint: String },
    #[error(
        "error: invalid value for `{key}`: found {found}\n  --> {position}\n   = expected {expected}"
    )]
    WrongType { key: &'static str, position: Position, found: &'static str, expected: &'static str },
}

impl File {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let name = path.display().to_string();
        let unreadable = |error: &std::io::Error| {
            Failure::caused(Exit::Io, &format!("cannot read the configuration {name}"), error)
        };

        let file =
            hyperscale_system::files::open_input(path).map_err(|error| unreadable(&error))?;
        let text = hyperscale_charset::read_from(file.take(FILE_BYTES_MAX));
        let text = text.map_err(|error| unreadable(&error))?;
        Self::parse(&name, &text)
    }

    /// Checks the keys and their types, and reports all mistakes at once. The values themselves are
    /// checked later, by the parsers of their flags. `name` is the file's path, for error messages.
    fn parse(name: &str, text: &str) -> Result<Self, Failure> {
        let table = DeTable::parse(text).map_err(|error| {
            let position = position_at(name, text, error.span().map_or(0, |span| span.start));
            invalid_file(&[FileError::Syntax { message: error.message().to_owned(), position }])
        })?;

        // Report errors in file order, not in the order of the table.
        let mut pairs: Vec<_> = table.get_ref().iter().collect();
        pairs.sort_unstable_by_key(|(key, _)| key.span().start);

        let mut entries = BTreeMap::new();
        let mut errors = Vec::new();
        for (spanned_key, value) in pairs {
            let key: &str = spanned_key.get_ref();
            let Some(setting) = SETTINGS.iter().find(|setting| setting.key == key) else {
                errors.push(FileError::UnknownKey {
                    key: key.to_owned(),
                    position: position_at(name, text, spanned_key.span().start),
                    hint: unknown_key_hint(key, value.get_ref()),
                });
                continue;
            };

            let position = position_at(name, text, value.span().start);
            match flag_values(setting.kind, value.get_ref()) {
                Ok(values) => {
                    entries.insert(setting.key, Entry { values, position });
                }
                Err(expected) => {
                    let found = type_name(value.get_ref());
                    errors.push(FileError::WrongType {
                        key: setting.key,
                        position,
                        found,
                        expected,
                    });
                }
            }
        }

        if errors.is_empty() { Ok(Self { entries }) } else { Err(invalid_file(&errors)) }
    }

    pub(super) fn values(&self, key: &str) -> Option<&[String]> {
        self.entries.get(key).map(|entry| entry.values.as_slice())
    }

    pub(super) fn position(&self, key: &str) -> Option<Position> {
        self.entries.get(key).map(|entry| entry.position.clone())
    }
}

fn invalid_file(errors: &[FileError]) -> Failure {
    let errors: Vec<String> = errors.iter().map(FileError::to_string).collect();
    Failure::new(Exit::Invalid, format!("the configuration is invalid\n\n{}", errors.join("\n\n")))
}

fn unknown_key_hint(key: &str, value: &DeValue<'_>) -> String {
    let known = SETTINGS.iter().map(|setting| setting.key);
    if TEST_KEYS.contains(&key) {
        "the load belongs in the test file, or in flags such as --vus".to_owned()
    } else if value.is_table() {
        "there are no sections; write all settings at the top level".to_owned()
    } else if let Some(similar) = nearest(key, known.clone()) {
        format!("did you mean `{similar}`?")
    } else {
        format!("expected one of: {}", known.collect::<Vec<_>>().join(", "))
    }
}

/// Converts a TOML value to flag values. The error describes the expected type.
fn flag_values(kind: Kind, value: &DeValue<'_>) -> Result<Vec<String>, &'static str> {
    match (kind, value) {
        (Kind::Text | Kind::Secret, DeValue::String(text)) => Ok(vec![text.to_string()]),
        (Kind::Text | Kind::Secret, _) => Err("a string in quotes"),
        (Kind::Count, DeValue::Integer(number)) => Ok(vec![number.to_string()]),
        (Kind::Count, _) => Err("an integer"),
        (Kind::Switch, DeValue::Boolean(is_on)) => Ok(vec![is_on.to_string()]),
        (Kind::Switch, _) => Err("true or false"),
        (Kind::List | Kind::Outputs | Kind::Tokens, DeValue::Array(all)) => all
            .iter()
            .map(|value| match value.get_ref() {
                DeValue::String(text) => Ok(text.to_string()),
                _ => Err("a list of strings in quotes"),
            })
            .collect(),
        (Kind::List | Kind::Outputs | Kind::Tokens, _) => {
            Err("a list of strings, such as [\"a\", \"b\"]")
        }
    }
}

fn type_name(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "a string",
        DeValue::Integer(_) => "an integer",
        DeValue::Float(_) => "a number",
        DeValue::Boolean(_) => "true or false",
        DeValue::Datetime(_) => "a time",
        DeValue::Array(_) => "a list",
        DeValue::Table(_) => "a table",
    }
}

fn position_at(name: &str, text: &str, offset: usize) -> Position {
    let before = text.get(..offset).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let start = before.rfind('\n').map_or(0, |end| end + 1);
    let column = before[start..].chars().count() + 1;
    Position { file: name.to_owned(), line, column }
}
