//! Reads the lines of a log. Each line is recognized separately, because the output of a container
//! mixes its access log with other messages.

use std::collections::{BTreeMap, VecDeque};

use super::entry::{Content, Line, LineError};
use super::envelope::{self, Payload, Record};
use super::w3c::{self, Columns};
use super::{json, quoted};

/// Maximum number of wrappers around a line. CloudWatch around Fluent Bit around CRI has three.
const WRAPPERS_MAX: usize = 8;
const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

/// An iterator over all lines of a log that are not blank.
pub(super) struct LogReader<'a> {
    records: Box<dyn Iterator<Item = Record<'a>> + 'a>,
    has_docker_line_ends: bool,
    line_number: usize,
    /// The lines of the current record that have not been returned yet.
    ready: VecDeque<Content>,
    /// The layout from the most recent W3C header.
    columns: Option<Columns>,
    /// Lines that wait for their next part, by the depth of their wrapper and by their stream.
    partial_lines: BTreeMap<(usize, String), PartialLine>,
}

#[derive(Default)]
struct PartialLine {
    number: usize,
    text: String,
}

impl<'a> LogReader<'a> {
    pub(super) fn new(file: &'a str) -> Self {
        Self {
            records: envelope::records(file),
            has_docker_line_ends: envelope::has_docker_line_ends(file),
            line_number: 0,
            ready: VecDeque::new(),
            columns: None,
            partial_lines: BTreeMap::new(),
        }
    }

    /// Reads a line from which `depth` wrappers have been removed.
    fn read_line(&mut self, line: &str, depth: usize) {
        if depth > WRAPPERS_MAX {
            self.ready.push_back(Content::Unreadable(LineError::UnknownFormat));
            return;
        }
        // A split can fall within a color code, so the parts are joined first.
        if let Some(payload) = Payload::of_cri(line) {
            self.read_payload(payload, depth);
            return;
        }

        // Concatenated files can each start with a byte order mark.
        let line = envelope::without_colors(line.trim_start_matches('\u{feff}'));
        // JSON that follows a method belongs to that request, for example as a cookie.
        if let Some(start) = json::find_object(&line).filter(|&at| !has_method(&line[..at])) {
            self.read_json(&line[start..], depth);
        } else if !line.trim().is_empty() {
            let content = self.parse_text(&line);
            self.ready.push_back(content);
        }
    }

    /// Reads an object, which is either a server's own entry or a collector's wrapper around a line.
    fn read_json(&mut self, text: &str, depth: usize) {
        let Some(object) = json::parse_object(text) else {
            self.ready.push_back(Content::Unreadable(LineError::BrokenJson));
            return;
        };

        let payload = Payload::of_json(&object, self.has_docker_line_ends);
        let content = match (json::entry(&object), payload) {
            _ if json::is_diagnostic(&object) => Content::Other,
            // The members are incomplete, but the wrapped line may have the whole request.
            (Some(Err(_)), Some(payload)) if has_method(&payload.text) => {
                return self.read_payload(payload, depth);
            }
            (Some(parsed), _) => parsed.into(),
            (None, Some(payload)) => return self.read_payload(payload, depth),
            (None, None) if has_method(text) => Content::Unreadable(LineError::NoPathField),
            (None, None) => Content::Other,
        };
        self.ready.push_back(content);
    }

    /// Reads the text inside a wrapper, or keeps it until the rest of its line arrives.
    fn read_payload(&mut self, payload: Payload, depth: usize) {
        let key = (depth, payload.stream);
        let mut joined = self.partial_lines.remove(&key).unwrap_or_default();
        joined.number = self.line_number;
        joined.text += &payload.text;

        if payload.is_partial {
            self.partial_lines.insert(key, joined);
        } else {
            for line in joined.text.lines() {
                self.read_line(line, depth + 1);
            }
        }
    }

    fn parse_text(&mut self, line: &str) -> Content {
        if let Some(at) = envelope::find_rare(line, w3c::DIRECTIVE)
            && !has_method(&line[..at])
        {
            self.columns = Some(Columns::new(&line[..at], &line[at + w3c::DIRECTIVE.len()..]));
            return Content::Other;
        }

        let row = self.columns.as_ref().and_then(|columns| columns.parse(line));
        match row.or_else(|| quoted::parse(line)) {
            Some(parsed) => parsed.into(),
            None if !resembles_request(line) => Content::Other,
            None if w3c::resembles_row(line) => Content::Unreadable(LineError::UnknownColumns),
            None => Content::Unreadable(LineError::UnknownFormat),
        }
    }
}

impl Iterator for LogReader<'_> {
    type Item = Line;

    fn next(&mut self) -> Option<Line> {
        while self.ready.is_empty()
            && let Some(record) = self.records.next()
        {
            self.line_number = record.line_number;
            self.read_line(record.text, 0);
        }
        if let Some(content) = self.ready.pop_front() {
            return Some(Line { number: self.line_number, content });
        }

        // The file has ended, so the remaining partial lines will never be completed.
        let (_, partial) = self.partial_lines.pop_first()?;
        Some(Line { number: partial.number, content: Content::Unreadable(LineError::Incomplete) })
    }
}

fn has_method(text: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphanumeric()).any(|word| METHODS.contains(&word))
}

/// Decides whether a line that no parser accepts counts as a lost request.
fn resembles_request(line: &str) -> bool {
    let is_nginx_error = line.contains(", request: \"");
    // Syslog's header also ends with two dashes, so the bracket must start a date such as `01/May`.
    let has_common_head =
        line.split(" - - [").skip(1).any(|date| matches!(date.chars().nth(2), None | Some('/')));
    let has_part_of_request = has_method(line) || has_common_head || line.contains(" HTTP/1.1\"");
    has_part_of_request && !is_nginx_error
}
