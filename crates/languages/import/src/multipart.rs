//! The parts of a recorded body of the type `multipart/form-data`.

use crate::model::Test;
use crate::request::Part;

/// The parameter of a header such as `form-data; name="a"`.
fn parameter<'a>(header: &'a str, name: &str) -> Option<&'a str> {
    let starts = [format!("; {name}="), format!(";{name}=")];
    let rest = starts.iter().find_map(|start| Some(header.split_once(start.as_str())?.1))?;
    match rest.strip_prefix('"') {
        Some(rest) => rest.split('"').next(),
        None => rest.split(';').next().map(str::trim),
    }
}

/// A part with a file. Browsers record its name, and seldom its content.
pub(crate) fn file(
    test: &mut Test<'_>,
    place: &str,
    (filename, content_type): (&str, Option<&str>),
    content: &str,
) -> Part {
    let is_lost = content.is_empty() || content.contains(['\u{fffd}', '\0']);
    let path = (!filename.is_empty()).then(|| match is_lost {
        true => test.copy_file(place, filename),
        false => test.add_file(filename, content.into()),
    });
    Part::File {
        path,
        filename: filename.to_owned(),
        content_type: content_type.map(str::to_owned),
    }
}

/// A part, as it was sent.
pub(crate) struct Sent<'a> {
    pub(crate) name: &'a str,
    filename: Option<&'a str>,
    content_type: Option<&'a str>,
    pub(crate) content: &'a str,
}

/// `None` if the body is not valid multipart data.
pub(crate) fn split<'a>(content_type: &str, body: &'a str) -> Option<Vec<Sent<'a>>> {
    let delimiter = format!("--{}", parameter(content_type, "boundary")?);
    let mut parts = Vec::new();
    for part in body.split(delimiter.as_str()).skip(1).take_while(|part| !part.starts_with("--")) {
        // `cmd.exe` and PowerShell lose the carriage returns.
        let line_end = if part.starts_with("\r\n") { "\r\n" } else { "\n" };
        let (head, content) = part.split_once(&line_end.repeat(2))?;
        let header = |wanted: &str| {
            let mut lines = head.lines().filter_map(|line| line.split_once(':'));
            lines.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
        };
        let disposition = header("content-disposition")?;
        parts.push(Sent {
            name: parameter(disposition, "name")?,
            filename: parameter(disposition, "filename"),
            content_type: header("content-type"),
            content: content.strip_suffix(line_end).unwrap_or(content),
        });
    }
    (!parts.is_empty()).then_some(parts)
}

/// Like [`split`], for a test.
pub(crate) fn parts(
    test: &mut Test<'_>,
    place: &str,
    content_type: &str,
    body: &str,
) -> Option<Vec<(String, Part)>> {
    let part = |Sent { name, filename, content_type, content }| {
        let part = match filename {
            Some(filename) => file(test, place, (filename, content_type), content),
            None => Part::Text(content.into(), content_type.map(str::to_owned)),
        };
        (name.to_owned(), part)
    };
    Some(split(content_type, body)?.into_iter().map(part).collect())
}
