//! Rows of JSON files and JSON lines. Rows are copied as text, so numbers keep their digits.

use std::borrow::Cow;

use hyperscale_charset::{DecodeError, Encoding, decode_as};
use hyperscale_data_files::TooLarge;
use hyperscale_expr::{EvalError, JsonError, JsonIndex, JsonPath};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{DataFile, Rows};
use crate::compile::Compiler;
use crate::diagnostics::Draft;

/// Maximum number of values in one row's tree; each takes about 100 bytes.
const TREE_VALUES_MAX: usize = 2_000_000;

/// The reason that a JSON value cannot become a row.
#[derive(Debug, thiserror::Error)]
pub(super) enum JsonRowError {
    #[error("more than {TREE_VALUES_MAX} values are in one row; select the rows with `at`")]
    TooManyValues,
    #[error(transparent)]
    InvalidJson(#[from] serde_json::Error),
    #[error(transparent)]
    SourceTooLarge(#[from] TooLarge),
}

/// The reason that the rows of a JSON document cannot be selected.
#[derive(Debug, thiserror::Error)]
enum SelectError {
    #[error(transparent)]
    Document(#[from] JsonError),
    #[error(transparent)]
    Evaluation(#[from] EvalError),
    #[error("row {number}: {cause}")]
    Row { number: u64, cause: JsonRowError },
}

impl<'n> Compiler<'n> {
    /// Reads the rows that the JSONPath in `at` selects from a document.
    pub(super) fn json(&mut self, bytes: &[u8], file: DataFile<'_, 'n>) -> Result<Rows, Draft> {
        let path_node = file.fields.get("at");
        let path = path_node.map_or(Ok("$".to_owned()), |node| self.consts.text(node))?;
        let path = JsonPath::new(&path).map_err(|error| {
            let message = format!("invalid JSONPath `{path}`: {error}");
            path_node.map_or_else(|| file.error(&message), |node| Draft::error(node.span, &message))
        })?;

        let (text, encoding) = self.decoded_text(bytes, file)?;
        let root: &RawValue = serde_json::from_str(&text).map_err(|error| {
            let draft = file.error(describe_syntax_error(&error, &text, 1));
            if has_several_documents(&text) {
                draft.note("for JSON lines, use `jsonl`")
            } else {
                draft
            }
        })?;

        let mut rows = Rows { detected: Some(format!("JSON in {encoding}")), ..Rows::new() };
        select(&path, root.get(), &mut rows).map_err(|error| file.error(error))?;
        Ok(rows)
    }

    /// Reads one row from each line that is not blank.
    pub(super) fn json_lines(
        &mut self,
        bytes: &[u8],
        file: DataFile<'_, 'n>,
    ) -> Result<Rows, Draft> {
        let (text, encoding) = self.decoded_text(bytes, file)?;
        // `detected` describes the file's format in the output of `hyperscale plan`.
        let mut rows = Rows { detected: Some(format!("JSON lines in {encoding}")), ..Rows::new() };

        for (line, number) in text.lines().zip(1..) {
            // Concatenated files have byte order marks in the middle.
            let line = line.trim_start_matches('\u{feff}');
            if line.trim().is_empty() {
                continue;
            }

            if let Err(error) = push_row(&mut rows, line) {
                let mut draft = file.error(match error {
                    JsonRowError::InvalidJson(error) => describe_syntax_error(&error, line, number),
                    other => format!("line {number}: {other}"),
                });
                if serde_json::from_str::<&RawValue>(&text).is_ok() {
                    draft = draft.note("for one JSON document, use `json`");
                }
                return Err(draft);
            }
        }
        Ok(rows)
    }

    pub(super) fn decoded_text<'b>(
        &self,
        bytes: &'b [u8],
        file: DataFile<'_, 'n>,
    ) -> Result<(Cow<'b, str>, Encoding), Draft> {
        let named = self.encoding(file.fields)?.unwrap_or(Encoding::UTF_8);
        let text = decode_as(bytes, named).map_err(|error| match error {
            DecodeError::Invalid { .. } => file.error(format!(
                "{error}, or set `encoding` to its code page, such as `encoding: windows-1252`"
            )),
            DecodeError::ContradictsMark { .. } | DecodeError::ZeroByte { .. } => file.error(error),
        })?;

        let encoding = text.encoding;
        // Avoid copying a large file only to normalize `\r\n`.
        Ok((if text.text.contains('\n') { text.text } else { text.with_line_feeds() }, encoding))
    }
}

/// Describes a syntax error in text that starts at `first_line` of its file, and recognizes common
/// mistakes such as comments and trailing commas.
fn describe_syntax_error(error: &serde_json::Error, text: &str, first_line: usize) -> String {
    if text.trim().is_empty() {
        return "it is empty".to_owned();
    }

    // The parser counts lines and columns from 1, and its columns are bytes, not characters.
    let line = error.line();
    let column = error.column();
    let lines_before = text.split_inclusive('\n').take(line.saturating_sub(1));
    let offset = lines_before.map(str::len).sum::<usize>() + column.saturating_sub(1);
    let (before, rest) = text.split_at(text.floor_char_boundary(offset));

    let message = error.to_string();
    let cause = match rest.chars().next() {
        _ if error.is_eof() => "it ends in the middle of a value",
        Some('/' | '#') => "JSON has no comments",
        Some('`') => "JSON has no Markdown fences",
        Some('\'' | '“' | '”' | '„') => "JSON has only straight double quotes",
        Some(']' | '}') if before.trim_end().ends_with(',') => {
            "JSON has no comma after the last item"
        }
        // The parser's own position is relative to `text`, and not to the file.
        _ => message.strip_suffix(&format!(" at line {line} column {column}")).unwrap_or(&message),
    };
    format!(
        "invalid JSON in line {}, column {column}: {cause}",
        first_line + line.saturating_sub(1)
    )
}

fn has_several_documents(text: &str) -> bool {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
    matches!((values.next(), values.next()), (Some(Ok(_)), Some(Ok(_))))
}

pub(super) fn push_row(rows: &mut Rows, text: &str) -> Result<(), JsonRowError> {
    // One of these bytes precedes each nested value, which bounds the tree before it is built.
    if text.bytes().filter(|byte| b",[{".contains(byte)).count() > TREE_VALUES_MAX {
        return Err(JsonRowError::TooManyValues);
    }
    Ok(rows.push_text(text, &serde_json::from_str::<Value>(text)?)?)
}

/// Adds all matches of a path as rows, or the items if it names a single list.
fn select(path: &JsonPath, text: &str, rows: &mut Rows) -> Result<(), SelectError> {
    let index = JsonIndex::of(text)?;
    let found = path.all(index.root(text))?;
    let mut add = |row: hyperscale_expr::Json<'_>| {
        let number = rows.count + 1;
        push_row(rows, row.text()).map_err(|cause| SelectError::Row { number, cause })
    };
    match found[..] {
        [list] if list.is_list() && path.is_singular() => {
            list.children().try_for_each(|(_, row)| add(row))
        }
        _ => found.into_iter().try_for_each(add),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, json: &str) -> String {
        let mut rows = Rows::new();
        select(&JsonPath::new(path).unwrap(), json, &mut rows).unwrap();
        String::from_utf8(rows.blob).unwrap()
    }

    #[test]
    fn numbers_keep_their_digits_on_every_path() {
        let json = "{\"a\": [\r\n  {\"id\":18446744073709551557123,\n  \"n\":1.10}\n]}";
        for path in ["$.a", "$.a[*]", "$.a[0]", "$['a']", "$.a[?@.n > 1]", "$..a[-1]"] {
            assert_eq!(
                lines(path, json),
                "{\"id\":18446744073709551557123,\"n\":1.10}\n",
                "{path}"
            );
        }
    }

    #[test]
    fn common_json_mistakes_are_named_with_their_line() {
        for (text, wanted) in [
            ("[\n  1,\n]", "line 7, column 1: JSON has no comma after the last item"),
            ("// Users\n[]", "line 5, column 1: JSON has no comments"),
            ("{'a': 1}", "line 5, column 2: JSON has only straight double quotes"),
            ("[1 2]", "line 5, column 4: expected `,` or `]`"),
        ] {
            let error = serde_json::from_str::<&RawValue>(text).unwrap_err();

            assert_eq!(describe_syntax_error(&error, text, 5), format!("invalid JSON in {wanted}"));
        }
    }

    #[test]
    fn only_a_list_that_a_path_names_has_the_rows() {
        let json = r#"{"a":[[1,2],[3]]}"#;

        assert_eq!(lines("$.a[0]", json), "1\n2\n");
        assert_eq!(lines("$.a[0:1]", json), "[1,2]\n");
    }
}
