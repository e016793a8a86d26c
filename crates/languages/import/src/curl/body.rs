//! The options that give a request its body.

use super::posix::output_of;
use super::shell::{Command, Input};
use crate::model::Test;
use crate::request::{Part, media_type};
use crate::text::{Piece, Text};

/// The only files whose media type curl knows.
const EXTENSIONS: [&str; 10] =
    [".gif", ".jpg", ".jpeg", ".png", ".svg", ".txt", ".htm", ".html", ".pdf", ".xml"];

/// The files that a command can read.
pub(super) struct Files<'f, 'o> {
    pub(super) test: &'f mut Test<'o>,
    pub(super) place: &'f str,
    pub(super) input: Option<&'f Input>,
    /// The commands before it.
    pub(super) earlier: &'f [Command],
}

fn url_encoded(text: &Text) -> Text {
    const RESERVED: &percent_encoding::AsciiSet =
        &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    let piece = |piece: &Piece| match piece {
        Piece::Literal(text) => Piece::Literal(
            percent_encoding::utf8_percent_encode(text, RESERVED).to_string().replace("%20", "+"),
        ),
        Piece::Placeholder(expr) => Piece::Placeholder(format!("url_encode({expr})")),
    };
    text.pieces().iter().map(piece).collect()
}

/// Splits the value of `--form` into its first word and the settings after it.
fn first_word(value: &Text) -> (Text, Option<Text>) {
    let value = value.trimmed();
    if let Some(inner) = value.as_literal().and_then(|it| it.strip_prefix('"')) {
        let (mut chars, mut word) = (inner.chars(), String::new());
        while let Some(c) = chars.next() {
            match c {
                '"' => return (word.as_str().into(), Text::from(chars.as_str()).split_once(';').1),
                '\\' if chars.as_str().starts_with(['"', '\\']) => word.extend(chars.next()),
                c => word.push(c),
            }
        }
    }
    let (word, rest) = value.split_once(';');
    (word.trimmed(), rest)
}

impl Files<'_, '_> {
    /// The name of the file, also if it is standard input.
    pub(super) fn path<'n>(&'n self, name: &'n str) -> &'n str {
        match self.input {
            Some(Input::File(path)) if name == "-" => path,
            _ => name,
        }
    }

    /// The content of a file, if it is readable text.
    pub(super) fn text(&mut self, name: &str) -> Option<Text> {
        let mut writers = self.earlier.iter().filter(|it| it.may_write(self.path(name)));
        match (writers.next().map(output_of), writers.next()) {
            (None, _) => {}
            (Some(Some(Input::Text(text))), None) => return Some(text),
            _ => self.test.report.note_difference(
                self.place,
                "the script writes a file that it sends; the test sends it as it is now",
            ),
        }
        match self.input {
            Some(Input::Text(text)) if name == "-" => Some(text.clone()),
            _ => {
                let bytes = (self.test.options.read_file)(self.path(name))?;
                Some(std::str::from_utf8(&bytes).ok()?.into())
            }
        }
    }

    pub(super) fn required_text(&mut self, name: &str) -> Result<Text, String> {
        self.text(name)
            .ok_or_else(|| format!("left out: {name}, which is not a text file beside the input"))
    }

    /// Copies a file beside the test, and returns its path.
    pub(super) fn copy(&mut self, name: &str) -> String {
        match self.text(name).as_ref().and_then(Text::as_literal) {
            Some(text) => self.test.add_file(name, text.into()),
            None => {
                let path = self.path(name).to_owned();
                self.test.copy_file(self.place, &path)
            }
        }
    }

    /// The value of `--data-urlencode`, encoded.
    pub(super) fn encoded(&mut self, value: &Text) -> Result<Text, String> {
        let (name, content) = match (value.split_once('='), value.split_once('@')) {
            ((name, Some(content)), _) => (name, content),
            (_, (name, Some(file))) => (name, self.required_text(file.literal_prefix())?),
            _ => (Text::default(), value.clone()),
        };
        Ok(if name.is_empty() { name } else { name.and("=") }.and(url_encoded(&content)))
    }

    /// The value of `--form`; with `is_plain`, of `--form-string`.
    pub(super) fn part(&mut self, value: &Text, is_plain: bool) -> Result<(String, Part), String> {
        let (name, content) = value.split_once('=');
        let (name, content) = name
            .as_literal()
            .zip(content)
            .ok_or("left out: a field of --form without a fixed name")?;
        if is_plain {
            return Ok((name.to_owned(), Part::Text { text: content, content_type: None }));
        }
        let sign = content.literal_prefix().chars().next().filter(|c| "@<(".contains(*c));
        let (word, mut rest) = first_word(&content.skip_bytes(usize::from(sign.is_some())));
        let (mut kind, mut filename, mut is_in_type) = (None::<String>, None, false);
        while let Some(settings) = rest {
            let settings = settings.skip_bytes(
                settings.literal_prefix().len() - settings.literal_prefix().trim_start().len(),
            );
            let key = ["type=", "filename=", "headers=", "encoder="]
                .into_iter()
                .find(|it| settings.literal_prefix().starts_with(it));
            let value;
            (value, rest) = first_word(&settings.skip_bytes(key.map_or(0, str::len)));
            match key {
                Some("type=") => kind = Some(value.literal_prefix().to_owned()),
                Some("filename=") => filename = Some(value.literal_prefix().to_owned()),
                Some(key) => self
                    .test
                    .report
                    .note_difference(self.place, &format!("`{key}` of --form is not translated")),
                None if is_in_type => {
                    kind = kind.map(|it| format!("{it};{}", value.literal_prefix()))
                }
                None => {}
            }
            is_in_type = key.map_or(is_in_type, |it| it == "type=");
        }
        let file = word.literal_prefix();
        let (path, own_name) = match sign {
            Some('(') => return Err("left out: nested parts of --form".to_owned()),
            Some('@') if file.contains(',') => {
                return Err("left out: several files in one --form".to_owned());
            }
            Some('@') => (self.copy(file), file.rsplit(['/', '\\']).next().unwrap_or_default()),
            _ => {
                let text = if sign.is_some() { self.required_text(file)? } else { word.clone() };
                match text.as_literal().filter(|_| filename.is_some()) {
                    Some(fixed) => (self.test.add_file("part", fixed.into()), ""),
                    None => return Ok((name.to_owned(), Part::Text { text, content_type: kind })),
                }
            }
        };
        let filename = filename.unwrap_or_else(|| own_name.to_owned());
        let is_known = |name: &&str| EXTENSIONS.iter().any(|it| name.to_lowercase().ends_with(it));
        let guessed =
            [&*filename, own_name].into_iter().find(is_known).map(|it| media_type(it).to_owned());
        Ok((
            name.to_owned(),
            Part::File { path: Some(path), filename, content_type: kind.or(guessed) },
        ))
    }
}
