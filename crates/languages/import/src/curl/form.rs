//! Parses the form fields of `--data-urlencode`, `--form`, and `--form-string`.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::command::file_name;
use super::context::CommandContext;
use super::error::OptionError;
use crate::request::{Part, media_type};
use crate::text::{Piece, Text};

/// The only file extensions whose media type curl knows.
const KNOWN_EXTENSIONS: [&str; 10] =
    [".gif", ".jpg", ".jpeg", ".png", ".svg", ".txt", ".htm", ".html", ".pdf", ".xml"];

/// The attributes that can follow the content of `--form`, each after a semicolon.
const ATTRIBUTE_KEYS: [&str; 4] = ["type=", "filename=", "headers=", "encoder="];

/// Returns the encoded field for `name=content`, `name@file`, or `content`. The name may be empty,
/// and curl does not encode it.
pub(super) fn url_encoded_field(
    context: &mut CommandContext<'_, '_>,
    value: &Text,
) -> Result<Text, OptionError> {
    let (name, content) = if let (name, Some(content)) = value.split_once('=') {
        (name, content)
    } else if let (name, Some(file)) = value.split_once('@') {
        (name, context.require_text(file.literal_prefix())?)
    } else {
        return Ok(url_encoded(value));
    };

    let content = url_encoded(&content);
    Ok(if name.is_empty() { content } else { name.and("=").and(content) })
}

/// Encodes text as curl does. Unlike [`Text::encoded`], this escapes `*` and keeps `~`.
fn url_encoded(text: &Text) -> Text {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

    let pieces = text.pieces().iter().map(|piece| match piece {
        Piece::Literal(literal) => {
            Piece::Literal(utf8_percent_encode(literal, ESCAPED).to_string().replace("%20", "+"))
        }
        Piece::Placeholder(expr) => Piece::Placeholder(format!("url_encode({expr})")),
    });
    pieces.collect()
}

/// Splits the value of `--form` or `--form-string` into the field's name and its content.
pub(super) fn split_field(value: &Text) -> Result<(String, Text), OptionError> {
    let (name, content) = value.split_once('=');
    match (name.as_literal(), content) {
        (Some(name), Some(content)) => Ok((name.to_owned(), content)),
        _ => Err(OptionError::UnnamedFormField),
    }
}

/// Parses the content of a `--form` field. `@file` uploads a file, `<file` reads a text field from
/// a file, and `(` starts nested parts. Anything else is the text of the field.
pub(super) fn parse_part(
    context: &mut CommandContext<'_, '_>,
    content: &Text,
) -> Result<Part, OptionError> {
    let marker = content.literal_prefix().chars().next().filter(|c| "@<(".contains(*c));
    let (word, rest) = split_first_word(&content.skip_bytes(marker.map_or(0, char::len_utf8)));
    let attributes = Attributes::parse(context, rest);

    let file = word.literal_prefix();
    // `copy_file` returns the path of a copy beside the test, which is empty if the file is
    // missing. `require_text` returns the content, and fails for a missing or binary file.
    let text = match marker {
        Some('(') => return Err(OptionError::NestedFormParts),
        Some('@') if file.contains(',') => return Err(OptionError::SeveralFormFiles),
        Some('@') => return Ok(attributes.file_part(context.copy_file(file), file_name(file))),
        Some('<') => context.require_text(file)?,
        _ => word,
    };

    // In a test, only an uploaded file can have a file name, so the text is put into a file.
    if attributes.filename.is_some()
        && let Some(literal) = text.as_literal()
    {
        let path = context.test.add_file("part", literal.into());
        return Ok(attributes.file_part(path, ""));
    }
    Ok(Part::Text { text, content_type: attributes.content_type })
}

/// The attributes of a `--form` field, as in `;type=text/csv;filename=a.csv`.
#[derive(Default)]
struct Attributes {
    content_type: Option<String>,
    filename: Option<String>,
}

impl Attributes {
    /// Parses the text after the first semicolon, if there is one.
    fn parse(context: &mut CommandContext<'_, '_>, mut rest: Option<Text>) -> Self {
        let mut attributes = Self::default();
        let mut last_key = None;

        while let Some(text) = rest {
            let text = text.trimmed();
            let key = ATTRIBUTE_KEYS.into_iter().find(|key| text.literal_prefix().starts_with(key));
            let (value, after_value) = split_first_word(&text.skip_bytes(key.map_or(0, str::len)));
            // An attribute cannot have placeholders, so its value ends before the first one.
            let value = value.literal_prefix();

            match key {
                Some("type=") => attributes.content_type = Some(value.to_owned()),
                Some("filename=") => attributes.filename = Some(value.to_owned()),
                Some(key) => {
                    context.note_difference(&format!("`{key}` of --form is not translated"));
                }
                // This is a parameter of the media type, as in `type=text/csv;charset=utf-8`.
                None if last_key == Some("type=") => {
                    attributes.content_type.get_or_insert_default().extend([";", value]);
                }
                None => {}
            }

            last_key = key.or(last_key);
            rest = after_value;
        }
        attributes
    }

    /// Returns the part that uploads a supporting file. `original_name` is the name of the file
    /// that it was copied from, if any.
    fn file_part(self, path: String, original_name: &str) -> Part {
        let filename = self.filename.unwrap_or_else(|| original_name.to_owned());
        let content_type = self
            .content_type
            .or_else(|| guess_media_type(&filename))
            .or_else(|| guess_media_type(original_name));
        Part::File { path: Some(path), filename, content_type }
    }
}

fn guess_media_type(file: &str) -> Option<String> {
    let lowercase = file.to_lowercase();
    let is_known = KNOWN_EXTENSIONS.iter().any(|extension| lowercase.ends_with(extension));
    is_known.then(|| media_type(file).to_owned())
}

/// Returns the word before the first semicolon, and the text after that semicolon. A word in double
/// quotes may itself contain semicolons.
fn split_first_word(text: &Text) -> (Text, Option<Text>) {
    let text = text.trimmed();
    if let Some((word, after_quote)) = text.as_literal().and_then(split_quoted_word) {
        let (_ignored, rest) = Text::from(after_quote).split_once(';');
        return (word.as_str().into(), rest);
    }

    let (word, rest) = text.split_once(';');
    (word.trimmed(), rest)
}

/// If a text starts with a complete quoted string, returns its content and the text after it.
fn split_quoted_word(text: &str) -> Option<(String, &str)> {
    let mut chars = text.strip_prefix('"')?.chars();
    let mut word = String::new();
    loop {
        match chars.next()? {
            '"' => return Some((word, chars.as_str())),
            '\\' if chars.as_str().starts_with(['"', '\\']) => word.extend(chars.next()),
            c => word.push(c),
        }
    }
}
