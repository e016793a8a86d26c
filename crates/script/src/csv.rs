//! Reads and writes CSV for `js/papaparse`.
//!
//! The `csv` crate takes one byte for each separator and quote, while scripts can choose any
//! string. So these strings are replaced by marks, bytes that never occur in UTF-8, and restored
//! afterward.

use rquickjs::convert::List;
use rquickjs::{Array, Ctx, Exception, FromJs, Object, Result, Value};

use crate::host_object::HostObject;
use crate::running::check_time_limit;
use crate::values::check_vu_limits;

const DELIMITER: u8 = 0xff;
const NEWLINE: u8 = 0xfe;
const QUOTE: u8 = 0xfd;
const ESCAPE: u8 = 0xfc;
/// Decodes to nothing. It keeps the crate from skipping an empty line, or from quoting it.
const FILLER: u8 = 0xfb;
/// Decodes to nothing, and makes the crate quote its field.
const FORCE_QUOTES: u8 = 0xfa;
/// Estimated memory per separator or quote, each of which can begin a field, a record, or an error.
const BYTES_PER_TOKEN: usize = 32;

pub(crate) fn register(host: &HostObject<'_, '_>) -> Result<()> {
    host.add("read", read_records)?;
    host.add("write", write_record)
}

/// The separators and quotes of a CSV dialect. An empty one never matches.
struct CsvDialect {
    delimiter: String,
    newline: String,
    quote: String,
    /// Precedes a quote that is part of a quoted field.
    escape: String,
    /// Begins a line that is skipped.
    comment: String,
}

impl<'js> FromJs<'js> for CsvDialect {
    fn from_js(ctx: &Ctx<'js>, value: Value<'js>) -> Result<Self> {
        let object = Object::from_js(ctx, value)?;
        Ok(Self {
            delimiter: object.get("delimiter")?,
            newline: object.get("newline")?,
            quote: object.get("quote")?,
            escape: object.get("escape")?,
            comment: object.get("comment")?,
        })
    }
}

/// Returns the text after a leading token, such as a delimiter. An empty token never matches.
fn strip_token<'a>(text: &'a str, token: &str) -> Option<&'a str> {
    if token.is_empty() { None } else { text.strip_prefix(token) }
}

impl CsvDialect {
    /// Moves a separator or a character from `text` to `marked`. Returns a separator's mark.
    fn mark_next(&self, text: &mut &str, marked: &mut Vec<u8>) -> Option<u8> {
        for (separator, mark) in [(&self.newline, NEWLINE), (&self.delimiter, DELIMITER)] {
            if let Some(rest) = strip_token(text, separator) {
                *text = rest;
                marked.push(mark);
                return Some(mark);
            }
        }

        let (character, rest) = text.split_at(text.ceil_char_boundary(1));
        marked.extend_from_slice(character.as_bytes());
        *text = rest;
        None
    }

    /// Replaces the marks by the strings that they stand for.
    fn unmark(&self, marked: &[u8]) -> String {
        let mut text = String::with_capacity(marked.len());
        for chunk in marked.utf8_chunks() {
            text.push_str(chunk.valid());
            text.extend(chunk.invalid().iter().map(|mark| match *mark {
                DELIMITER => self.delimiter.as_str(),
                NEWLINE => &self.newline,
                QUOTE => &self.quote,
                ESCAPE => &self.escape,
                _ => "",
            }));
        }
        text
    }

    /// Checks whether a field ends here: at the end of the text, or at a separator after optional
    /// whitespace. If so, returns the text without that whitespace.
    fn field_end<'a>(&self, text: &'a str) -> Option<&'a str> {
        for (index, character) in text.char_indices() {
            let rest = &text[index..];
            if strip_token(rest, &self.delimiter)
                .or_else(|| strip_token(rest, &self.newline))
                .is_some()
            {
                return Some(rest);
            }
            if !character.is_whitespace() {
                break;
            }
        }
        text.is_empty().then_some(text)
    }

    /// Marks a quoted field, and returns the text after it. `field` starts after the opening quote.
    ///
    /// A quote that is not escaped and does not end the field stays in the text, and is reported
    /// with Papa Parse's error code. The `csv` crate would drop it without an error.
    fn mark_quoted<'a>(
        &self,
        field: &'a str,
        marked: &mut Vec<u8>,
        mut on_problem: impl FnMut(&'static str),
    ) -> &'a str {
        marked.push(QUOTE);
        let content_start = marked.len();

        let mut text = field;
        while !text.is_empty() {
            if let Some(rest) =
                strip_token(text, &self.escape).and_then(|rest| strip_token(rest, &self.quote))
            {
                marked.extend([ESCAPE, QUOTE]);
                text = rest;
            } else if let Some(rest) = strip_token(text, &self.quote) {
                if let Some(rest) = self.field_end(rest) {
                    marked.push(QUOTE);
                    return rest;
                }

                on_problem("InvalidQuotes");
                // A directly following quote does not end the field either.
                let rest = strip_token(rest, &self.quote).unwrap_or(rest);
                marked.extend_from_slice(&text.as_bytes()[..text.len() - rest.len()]);
                text = rest;
            } else {
                self.mark_next(&mut text, marked);
            }
        }

        // Without a closing quote, the field is the rest of the text as it is, escapes included.
        on_problem("MissingQuotes");
        marked.truncate(content_start);
        marked.extend(field.bytes().chain([QUOTE]));
        text
    }

    /// Marks a whole text without its comment lines. Returns the end and the errors of each record.
    fn mark_records(&self, mut text: &str, marked: &mut Vec<u8>) -> Vec<RecordInfo> {
        let mut positions = Utf16Positions { uncounted: text, units: 0 };
        let mut records = Vec::new();

        let mut has_next_record = !text.is_empty();
        while has_next_record {
            if strip_token(text, &self.comment).is_some() {
                let Some((_comment, rest)) = text.split_once(&self.newline) else { break };
                text = rest;
                continue;
            }

            let record = self.mark_record(&mut text, marked, &mut positions);
            has_next_record = record.has_line_break;
            records.push(record);
        }
        records
    }

    /// Moves one record and its line break from `text` to `marked`.
    fn mark_record(
        &self,
        text: &mut &str,
        marked: &mut Vec<u8>,
        positions: &mut Utf16Positions<'_>,
    ) -> RecordInfo {
        // The filler preserves an empty line, but would hide an opening quote from the crate.
        if strip_token(text, &self.quote).is_none() {
            marked.push(FILLER);
        }

        let mut problems = Vec::new();
        let mut is_field_start = true;
        let mut has_line_break = false;
        while !has_line_break && !text.is_empty() {
            // A quote in the middle of an unquoted field is an ordinary character.
            if is_field_start && let Some(field) = strip_token(text, &self.quote) {
                let report = |code| problems.push((code, positions.start_of(field)));
                *text = self.mark_quoted(field, marked, report);
                is_field_start = false;
            } else {
                let separator = self.mark_next(text, marked);
                is_field_start = separator == Some(DELIMITER);
                has_line_break = separator == Some(NEWLINE);
            }
        }
        RecordInfo { end: positions.start_of(text), has_line_break, problems }
    }

    /// Marks a field that is to be written. Returns the number of quotes in it.
    fn mark_output_field(&self, mut text: &str, marked: &mut Vec<u8>) -> usize {
        let mut quotes = 0;
        while !text.is_empty() {
            if let Some(rest) = strip_token(text, &self.quote) {
                marked.push(QUOTE);
                quotes += 1;
                text = rest;
            } else {
                self.mark_next(&mut text, marked);
            }
        }
        quotes
    }

    /// Estimates the memory for the records of a text, without the contents of their fields.
    fn parsing_overhead(&self, text: &str) -> usize {
        let mut count: usize = 0;
        for token in [&self.delimiter, &self.newline, &self.quote] {
            if !token.is_empty() {
                count += text.matches(token).count();
            }
        }
        count.saturating_mul(BYTES_PER_TOKEN)
    }
}

/// Counts positions in a text as JavaScript does, in UTF-16 code units.
struct Utf16Positions<'a> {
    uncounted: &'a str,
    /// The length of the text before `uncounted`.
    units: usize,
}

impl Utf16Positions<'_> {
    /// The position at which a suffix of the text starts. Calls must not go backward.
    fn start_of(&mut self, suffix: &str) -> usize {
        let (passed, rest) = self.uncounted.split_at(self.uncounted.len() - suffix.len());
        self.units += passed.encode_utf16().count();
        self.uncounted = rest;
        self.units
    }
}

/// What marking has found out about a record, besides its fields.
struct RecordInfo {
    /// Position after the record and its line break.
    end: usize,
    has_line_break: bool,
    /// Error codes of Papa Parse, with the positions of their fields.
    problems: Vec<(&'static str, usize)>,
}

fn throw_csv_error(ctx: &Ctx<'_>, error: &impl std::fmt::Display) -> rquickjs::Error {
    Exception::throw_message(ctx, &format!("cannot process the CSV: {error}"))
}

/// Parses a text into `{ fields, end, problems }` for each record. A final line break is followed
/// by an empty record.
fn read_records<'js>(
    ctx: Ctx<'js>,
    text: rquickjs::String<'js>,
    dialect: CsvDialect,
) -> Result<Array<'js>> {
    let text = text.to_string_lossy()?;
    // This throws if the VU must end, or if the extra bytes exceed its memory limit.
    check_vu_limits(&ctx, dialect.parsing_overhead(&text))?;

    let mut marked = Vec::new();
    let infos = dialect.mark_records(&text, &mut marked);
    // The first line is returned like any other, and `flexible` allows records of any length.
    let mut reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(DELIMITER)
        .terminator(csv::Terminator::Any(NEWLINE))
        .quote(QUOTE)
        .escape(Some(ESCAPE))
        .from_reader(marked.as_slice());

    let rows = Array::new(ctx.clone())?;
    for (index, (record, info)) in reader.byte_records().zip(infos).enumerate() {
        check_time_limit(&ctx)?;
        let record = record.map_err(|error| throw_csv_error(&ctx, &error))?;

        let row = Object::new(ctx.clone())?;
        row.set("fields", record.iter().map(|field| dialect.unmark(field)).collect::<Vec<_>>())?;
        // JavaScript reads a long text in parts, and continues at the last complete record's `end`.
        row.set("end", info.end)?;
        let problems = info.problems.into_iter().map(List);
        row.set("problems", problems.collect::<Vec<_>>())?;
        rows.set(index, row)?;
    }
    Ok(rows)
}

/// Formats a record without its line break. A field is quoted if `quoted` says so, or if it
/// contains a delimiter, a quote, or a line break.
fn write_record<'js>(
    ctx: Ctx<'js>,
    fields: Vec<rquickjs::String<'js>>,
    quoted: Vec<bool>,
    dialect: CsvDialect,
) -> Result<String> {
    // The crate quotes any field that contains the comment byte, which makes `FORCE_QUOTES` work.
    let mut writer = csv::WriterBuilder::new()
        .delimiter(DELIMITER)
        .quote(QUOTE)
        .double_quote(false)
        .escape(ESCAPE)
        .comment(Some(FORCE_QUOTES))
        .from_writer(Vec::new());

    let mut output_bytes = 0;
    for (field, is_quoted) in fields.iter().zip(quoted) {
        let field = field.to_string_lossy()?;
        let mut marked = vec![if is_quoted { FORCE_QUOTES } else { FILLER }];
        let inner_quotes = dialect.mark_output_field(&field, &mut marked);

        // The output can exceed the VU's memory if many fields are the same large string.
        let quoting_bytes = 2 * dialect.quote.len() + inner_quotes * dialect.escape.len();
        output_bytes += field.len() + quoting_bytes + dialect.delimiter.len();
        check_vu_limits(&ctx, output_bytes)?;
        writer.write_field(marked).map_err(|error| throw_csv_error(&ctx, &error))?;
    }

    // The crate writes a field's closing quote only when something follows it. So an extra field
    // is written, and then removed.
    writer.write_field([FILLER]).map_err(|error| throw_csv_error(&ctx, &error))?;
    let marked = writer.into_inner().map_err(|error| throw_csv_error(&ctx, &error))?;
    Ok(dialect.unmark(marked.strip_suffix(&[DELIMITER, FILLER]).unwrap_or(&marked)))
}
