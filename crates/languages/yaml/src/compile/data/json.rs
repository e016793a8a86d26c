//! Rows of JSON files and JSON lines. Rows are copied as text, so numbers keep their digits.

use std::borrow::Cow;

use hyperscale_charset::{Encoding, decode_as, decode_or_guess};
use hyperscale_data_files::{Doubt, ReadError};
use hyperscale_expr::{JsonIndex, JsonPath};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{Compiler, DataFile, Rows};
use crate::diagnostics::Draft;

/// Maximum number of values in one row's tree; each takes about 100 bytes.
const TREE_VALUES_MAX: usize = 2_000_000;

type Problem = Box<dyn std::error::Error>;

impl<'n> Compiler<'n> {
    pub(super) fn json(&mut self, bytes: &[u8], file: DataFile<'_, 'n>) -> Result<Rows, Draft> {
        let at = file.fields.get("at");
        let path = at.map_or(Ok("$".to_owned()), |node| self.consts.text(node))?;
        let path = JsonPath::new(&path).map_err(|error| {
            let why = format!("invalid JSONPath `{path}`: {error}");
            at.map_or_else(|| file.error(&why), |node| Draft::error(node.span, &why))
        })?;
        let (text, encoding) = self.json_text(bytes, file)?;
        let root: &RawValue = serde_json::from_str(&text).map_err(|error| {
            let draft = file.error(syntax(&error, &text, 1));
            let mut values = serde_json::Deserializer::from_str(&text).into_iter::<&RawValue>();
            match (values.next(), values.next()) {
                (Some(Ok(_)), Some(Ok(_))) => draft.note("for JSON lines, use `jsonl`"),
                _ => draft,
            }
        })?;
        let mut rows = Rows { detected: Some(format!("JSON in {encoding}")), ..Rows::new() };
        select(&path, root.get(), &mut rows).map(|()| rows).map_err(|problem| file.error(problem))
    }

    pub(super) fn json_lines(
        &mut self,
        bytes: &[u8],
        file: DataFile<'_, 'n>,
    ) -> Result<Rows, Draft> {
        let (text, encoding) = self.json_text(bytes, file)?;
        let mut rows = Rows { detected: Some(format!("JSON lines in {encoding}")), ..Rows::new() };
        for (line, number) in text.lines().zip(1..) {
            // Concatenated files have byte order marks in the middle.
            let line = line.trim_start_matches('\u{feff}');
            if line.trim().is_empty() {
                continue;
            }
            push(&mut rows, line).map_err(|problem| {
                let draft = file.error(match problem.downcast_ref() {
                    Some(error) => syntax(error, line, number),
                    None => format!("line {number}: {problem}"),
                });
                match serde_json::from_str::<&RawValue>(&text) {
                    Ok(_) => draft.note("for one JSON document, use `json`"),
                    Err(_) => draft,
                }
            })?;
        }
        Ok(rows)
    }

    fn json_text<'b>(
        &mut self,
        bytes: &'b [u8],
        file: DataFile<'_, 'n>,
    ) -> Result<(Cow<'b, str>, Encoding), Draft> {
        let text = match self.encoding(file.fields)? {
            Some(encoding) => decode_as(bytes, encoding),
            None => decode_or_guess(bytes),
        };
        let text = text.map_err(|error| file.error(ReadError::Encoding(error)))?;
        Doubt::of_encoding(&text).iter().for_each(|doubt| self.collector.push(file.warning(doubt)));
        let encoding = text.encoding;
        // Avoid copying a large file only to normalize `\r\n`.
        Ok((if text.text.contains('\n') { text.text } else { text.with_line_feeds() }, encoding))
    }
}

/// Describes a syntax error in text that starts at `first_line` of its file, and recognizes common
/// mistakes such as comments and trailing commas.
fn syntax(error: &serde_json::Error, text: &str, first_line: usize) -> String {
    if text.trim().is_empty() {
        return "it is empty".to_owned();
    }
    let (line, column) = (error.line(), error.column());
    let lines_before = text.split_inclusive('\n').take(line.saturating_sub(1));
    let at = lines_before.map(str::len).sum::<usize>() + column.saturating_sub(1);
    let (before, rest) = text.split_at(text.floor_char_boundary(at));
    let message = error.to_string();
    let cause = match rest.chars().next() {
        _ if error.is_eof() => "it ends in the middle of a value",
        Some('/' | '#') => "JSON has no comments",
        Some('`') => "JSON has no Markdown fences",
        Some('\'' | '“' | '”' | '„') => "JSON has only straight double quotes",
        Some(']' | '}') if before.trim_end().ends_with(',') => {
            "JSON has no comma after the last item"
        }
        _ => message.strip_suffix(&format!(" at line {line} column {column}")).unwrap_or(&message),
    };
    format!(
        "invalid JSON in line {}, column {column}: {cause}",
        first_line + line.saturating_sub(1)
    )
}

pub(super) fn push(rows: &mut Rows, text: &str) -> Result<(), Problem> {
    if text.bytes().filter(|byte| b",[{".contains(byte)).count() > TREE_VALUES_MAX {
        let advice = "select the rows with `at`";
        return Err(format!("more than {TREE_VALUES_MAX} values are in one row; {advice}").into());
    }
    Ok(rows.push_text(text, &serde_json::from_str::<Value>(text)?)?)
}

/// Adds all matches of a path as rows, or the items if it names a single list.
fn select(path: &JsonPath, text: &str, rows: &mut Rows) -> Result<(), Problem> {
    let index = JsonIndex::of(text)?;
    let found = path.all(index.root(text))?;
    let mut add = |row: hyperscale_expr::Json<'_>| {
        let number = rows.count + 1;
        push(rows, row.text()).map_err(|problem| format!("row {number}: {problem}").into())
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
        String::from_utf8(rows.lines).unwrap()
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

            assert_eq!(syntax(&error, text, 5), format!("invalid JSON in {wanted}"));
        }
    }

    #[test]
    fn only_a_list_that_a_path_names_has_the_rows() {
        let json = r#"{"a":[[1,2],[3]]}"#;

        assert_eq!(lines("$.a[0]", json), "1\n2\n");
        assert_eq!(lines("$.a[0:1]", json), "[1,2]\n");
    }
}
