//! Rows of JSON files and JSON lines. Rows are copied as text, so numbers keep their digits, and only a
//! path with a filter, a slice, or `..` needs the whole file as a tree.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;

use hyperscale_expr::{check_json_path, select};
use hyperscale_tables::{Doubt, ReadError};
use hyperscale_text::{Encoding, decode_as, decode_or_guess};
use serde::Deserializer as _;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;
use serde_json_path::{JsonPath, PathElement};

use super::{Compiler, DataFile, Rows};
use crate::diagnostics::Draft;

/// Most values in one tree: each takes about a hundred bytes.
const TREE_VALUES_MAX: usize = 2_000_000;

type Problem = Box<dyn std::error::Error>;

impl<'n> Compiler<'n> {
    pub(super) fn json(&mut self, bytes: &[u8], file: DataFile<'_, 'n>) -> Result<Rows, Draft> {
        let path = match file.fields.get("at") {
            Some(node) => {
                let path = self.consts.text(node)?;
                let invalid =
                    |error| Draft::error(node.span, format!("invalid JSONPath `{path}`: {error}"));
                check_json_path(&path).map_err(invalid)?;
                path
            }
            None => "$".to_owned(),
        };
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
        let read = match PlainPath::parse(&path) {
            Some(plain) => plain.read(root, &mut rows),
            None => read_by_tree(&path, root, &mut rows),
        };
        read.map(|()| rows).map_err(|problem| file.error(problem))
    }

    pub(super) fn json_lines(
        &mut self,
        bytes: &[u8],
        file: DataFile<'_, 'n>,
    ) -> Result<Rows, Draft> {
        let (text, encoding) = self.json_text(bytes, file)?;
        let mut rows = Rows { detected: Some(format!("JSON lines in {encoding}")), ..Rows::new() };
        for (line, number) in text.lines().zip(1..) {
            // Files that were joined have byte order marks in the middle.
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
        // A large file with `\r\n` is not copied.
        Ok((if text.text.contains('\n') { text.text } else { text.with_line_feeds() }, encoding))
    }
}

/// An error in a text that begins at this line of its file, with the habit of other formats that causes it.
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

/// The tree of a text, if it is small enough; `advice` says what to do otherwise.
fn tree(text: &str, advice: &str) -> Result<Value, Problem> {
    if text.bytes().filter(|byte| b",[{".contains(byte)).count() > TREE_VALUES_MAX {
        return Err(format!("more than {TREE_VALUES_MAX} values {advice}").into());
    }
    Ok(serde_json::from_str(text)?)
}

fn push(rows: &mut Rows, text: &str) -> Result<(), Problem> {
    Ok(rows.push_text(text, &tree(text, "are in one row; select the rows with `at`")?)?)
}

/// Adds the items of a list, or another value as one row.
fn push_items(rows: &mut Rows, value: &RawValue) -> Result<(), Problem> {
    struct Items<'r>(&'r mut Rows);

    impl<'de> Visitor<'de> for Items<'_> {
        type Value = ();

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
            while let Some(item) = items.next_element::<&RawValue>()? {
                let row = self.0.count + 1;
                push(self.0, item.get())
                    .map_err(|problem| A::Error::custom(format!("row {row}: {problem}")))?;
            }
            Ok(())
        }
    }

    if !value.get().starts_with('[') {
        return push(rows, value.get());
    }
    Ok(serde_json::Deserializer::from_str(value.get()).deserialize_seq(Items(rows))?)
}

/// The lists and objects of a file that have been split, by the address of their text.
#[derive(Default)]
struct Containers<'t> {
    lists: BTreeMap<*const u8, Vec<&'t RawValue>>,
    objects: BTreeMap<*const u8, BTreeMap<String, &'t RawValue>>,
}

impl<'t> Containers<'t> {
    fn find<'p>(
        &mut self,
        root: &'t RawValue,
        path: impl IntoIterator<Item = &'p PathElement<'p>>,
    ) -> serde_json::Result<Option<&'t RawValue>> {
        fn split<'c, 't, T: serde::Deserialize<'t>>(
            known: &'c mut BTreeMap<*const u8, T>,
            text: &'t str,
        ) -> serde_json::Result<&'c T> {
            Ok(match known.entry(text.as_ptr()) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(serde_json::from_str(text)?),
            })
        }

        let mut value = root;
        for element in path {
            let text = value.get();
            let child = match element {
                PathElement::Name(name) if text.starts_with('{') => {
                    split(&mut self.objects, text)?.get(*name)
                }
                PathElement::Index(at) if text.starts_with('[') => {
                    split(&mut self.lists, text)?.get(*at)
                }
                PathElement::Name(_) | PathElement::Index(_) => None,
            };
            let Some(child) = child else { return Ok(None) };
            value = child;
        }
        Ok(Some(value))
    }
}

/// A path of only `.name` and `[index]`, perhaps with `[*]` at its end.
struct PlainPath<'p> {
    text: &'p str,
    elements: Vec<PathElement<'p>>,
    has_star: bool,
}

impl<'p> PlainPath<'p> {
    fn parse(text: &'p str) -> Option<Self> {
        let starless = text.strip_suffix("[*]");
        let mut rest = starless.unwrap_or(text).strip_prefix('$')?;
        let mut elements = Vec::new();
        while !rest.is_empty() {
            if let Some(after) = rest.strip_prefix('.') {
                let end = after.find(|c: char| !c.is_alphanumeric() && c != '_');
                let name;
                (name, rest) = after.split_at(end.unwrap_or(after.len()));
                elements.push((!name.is_empty()).then_some(PathElement::Name(name))?);
            } else {
                let index;
                (index, rest) = rest.strip_prefix('[')?.split_once(']')?;
                elements.push(PathElement::Index(index.parse().ok()?));
            }
        }
        Some(Self { text, elements, has_star: starless.is_some() })
    }

    fn read(&self, root: &RawValue, rows: &mut Rows) -> Result<(), Problem> {
        match Containers::default().find(root, &self.elements)? {
            None => Ok(()),
            Some(found) if self.has_star && !found.get().starts_with('[') => {
                read_by_tree(self.text, root, rows)
            }
            Some(found) => push_items(rows, found),
        }
    }
}

/// Finds the places of the rows in a tree, and copies the text at these places.
fn read_by_tree(path: &str, root: &RawValue, rows: &mut Rows) -> Result<(), Problem> {
    let advice = "are too many for this `at`; use a path of only names, or `jsonl`";
    let tree = tree(root.get(), advice)?;
    // It bounds the work of a path, and decides whether a list is one row or has the rows.
    let selected = select(path, &tree)?;
    let places = JsonPath::parse(path)?.query_located(&tree);
    let has_items = places.len() == 1 && !places.nodes().eq(&selected);
    let mut containers = Containers::default();
    for place in places.locations() {
        let found = containers.find(root, place.iter())?.ok_or("a selected row is missing")?;
        if has_items { push_items(rows, found)? } else { push(rows, found.get())? }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, json: &str) -> String {
        let (root, mut rows) = (serde_json::from_str(json).unwrap(), Rows::new());
        match PlainPath::parse(path) {
            Some(plain) => plain.read(root, &mut rows).unwrap(),
            None => read_by_tree(path, root, &mut rows).unwrap(),
        }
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
    fn habits_of_other_formats_are_named_with_their_line() {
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
    fn the_text_has_the_rows_that_the_tree_has() {
        let json = r#"{"a":[[1,2],[3]],"b":{"z":{"c":1},"y":[]},"é":"x","e":[[]],"d":1,"d":[2]}"#;
        let starts = ["$", "$.a", "$.a[1]", "$.a[2]", "$.b", "$.b.y", "$.é", "$.no", "$.d", "$.e"];
        let tree = serde_json::from_str(json).unwrap();
        for start in starts {
            for end in ["", "[*]", ".*", "[0]", "[-1]", "[0:1]", "..c", "['z']", ".z.c"] {
                let path = format!("{start}{end}");
                let found = lines(&path, json);
                let found = found.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());

                assert_eq!(found.collect::<Vec<_>>(), select(&path, &tree).unwrap(), "{path}");
            }
        }
    }
}
