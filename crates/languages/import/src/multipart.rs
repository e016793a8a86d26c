//! The parts of a recorded body of the type `multipart/form-data`.

use crate::model::Test;
use crate::request::Part;

/// A part, as it was sent.
pub(crate) struct RecordedPart<'a> {
    pub(crate) name: &'a str,
    filename: Option<&'a str>,
    content_type: Option<&'a str>,
    pub(crate) content: &'a str,
}

/// Converts a body into the named parts of a request, and adds its files to the test. Returns
/// `None` if the body is not valid multipart data.
pub(crate) fn parts(
    test: &mut Test<'_>,
    place: &str,
    content_type: &str,
    body: &str,
) -> Option<Vec<(String, Part)>> {
    let mut parts = Vec::new();
    for RecordedPart { name, filename, content_type, content } in split(content_type, body)? {
        let part = match filename {
            Some(filename) => file_part(test, place, filename, content_type, content),
            None => {
                Part::Text { text: content.into(), content_type: content_type.map(str::to_owned) }
            }
        };
        parts.push((name.to_owned(), part));
    }
    Some(parts)
}

/// Returns a part that uploads a file, and adds that file to the test.
pub(crate) fn file_part(
    test: &mut Test<'_>,
    place: &str,
    filename: &str,
    content_type: Option<&str>,
    content: &str,
) -> Part {
    // Browsers seldom record the content of a file, and binary content does not survive as text.
    let is_content_lost =
        content.is_empty() || content.contains([char::REPLACEMENT_CHARACTER, '\0']);
    let path = if filename.is_empty() {
        // The form was submitted without choosing a file.
        None
    } else if is_content_lost {
        Some(test.copy_file(place, filename))
    } else {
        Some(test.add_file(filename, content.into()))
    };

    Part::File {
        path,
        filename: filename.to_owned(),
        content_type: content_type.map(str::to_owned),
    }
}

/// Splits a body at its boundaries. Returns `None` if the body is not valid multipart data.
pub(crate) fn split<'a>(content_type: &str, body: &'a str) -> Option<Vec<RecordedPart<'a>>> {
    let delimiter = format!("--{}", header_parameter(content_type, "boundary")?);

    // The text before the first delimiter is a preamble, and `--` follows the last delimiter.
    let sections =
        body.split(delimiter.as_str()).skip(1).take_while(|section| !section.starts_with("--"));
    let parts: Vec<_> = sections.map(parse_part).collect::<Option<_>>()?;
    (!parts.is_empty()).then_some(parts)
}

/// Parses the text between two delimiters.
fn parse_part(section: &str) -> Option<RecordedPart<'_>> {
    // `cmd.exe` and PowerShell lose the carriage returns.
    let line_end = if section.starts_with("\r\n") { "\r\n" } else { "\n" };
    let (headers, content) = section.split_once(&line_end.repeat(2))?;

    let disposition = header_value(headers, "content-disposition")?;
    Some(RecordedPart {
        name: header_parameter(disposition, "name")?,
        filename: header_parameter(disposition, "filename"),
        content_type: header_value(headers, "content-type"),
        content: content.strip_suffix(line_end).unwrap_or(content),
    })
}

fn header_value<'a>(headers: &'a str, wanted: &str) -> Option<&'a str> {
    let mut lines = headers.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = lines.find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
    Some(value.trim())
}

/// Returns a parameter of a header value such as `form-data; name="a"`.
fn header_parameter<'a>(header: &'a str, name: &str) -> Option<&'a str> {
    let prefixes = [format!("; {name}="), format!(";{name}=")];
    let (_, rest) = prefixes.iter().find_map(|prefix| header.split_once(prefix.as_str()))?;
    match rest.strip_prefix('"') {
        Some(rest) => rest.split('"').next(),
        None => rest.split(';').next().map(str::trim),
    }
}
