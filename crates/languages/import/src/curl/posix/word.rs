//! Parses a word of a command: removes its quotes and escapes, and inserts its expansions.

use super::Nesting;
use crate::curl::error::CurlError;
use crate::curl::scanner::{Scanner, is_name_char};
use crate::text::Text;

/// The kinds of text in which expansions apply, but are not split into words.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quoting {
    /// The text ends with a double quote.
    DoubleQuotes,
    /// The text extends to the end of the scanner's input, and its quotes are literal.
    HereDocument { strips_tabs: bool },
}

/// Whether a character ends a word, unless it is quoted.
pub(super) fn ends_word(c: char) -> bool {
    " \t\n;&|<>".contains(c)
}

/// Whether a word is like `out\a.csv` or `file=@C:\data`. As escapes, its backslashes would be
/// pointless, because none precedes a character that is special to the shell.
fn ends_with_windows_path(word: &str) -> bool {
    let is_plain = word.chars().all(|c| c.is_alphanumeric() || r"\._-+~:=@".contains(c));
    let path = word.rsplit(['=', '@']).next().unwrap_or(word);
    let Some((first, rest)) = path.trim_start_matches('\\').split_once('\\') else { return false };

    let has_drive = matches!(first.as_bytes(), [drive, b':'] if drive.is_ascii_alphabetic());
    let has_extension = rest.contains('.');
    let has_only_names = rest
        .split('\\')
        .all(|name| name == ".." || name.starts_with(|c: char| c.is_alphanumeric() || c == '_'));

    is_plain && has_only_names && (has_drive || has_extension || matches!(first, "." | ".."))
}

impl Scanner<'_, '_> {
    /// Reads one word of the script. The shell splits an unquoted expansion at its spaces, so the
    /// result can be several words, or none. `nesting.closer`, the `)` or backtick of an enclosing
    /// construct, also ends the word.
    pub(super) fn read_word(&mut self, nesting: Nesting) -> Result<Vec<Text>, CurlError> {
        // A one-line command for Windows may have no other sign of its shell.
        let length = self.rest.find(ends_word).unwrap_or(self.rest.len());
        if ends_with_windows_path(&self.rest[..length]) {
            return Ok(vec![self.take(length).into()]);
        }

        let line = self.line;
        let is_assignment = self.rest.trim_start_matches(is_name_char).starts_with('=');
        let mut word = WordBuilder { is_assignment, ..WordBuilder::default() };

        while let Some(c) = self.peek() {
            if ends_word(c) || Some(c) == nesting.closer {
                break;
            }
            self.take_char();

            match c {
                '\\' if self.consume_line_end() => {}
                '\\' => {
                    let escaped = self.take_char().map(String::from).unwrap_or_default();
                    word.push_text(escaped.as_str().into());
                }

                '\'' => {
                    word.push_text(self.take_while(|c| c != '\'').into());
                    // This consumes the closing quote, and fails if the script ends before it.
                    self.require_char(line)?;
                }
                '"' => word.push_text(self.read_expanded_text(Quoting::DoubleQuotes, nesting)?),
                // This is bash's `$'…'`, in which escapes such as `\n` apply.
                '$' if self.consume("'") => {
                    word.push_text(self.read_ansi_c_string()?.as_str().into());
                }

                '$' => word.push_unquoted_expansion(&self.read_expansion(nesting)?),
                '`' => word.push_unquoted_expansion(&self.read_substitution('`', nesting)?),
                _ => {
                    if c == '}' && word.needs_brace_expansion() {
                        self.note_untranslated(line, "braces without quotes are not expanded");
                    }
                    word.push_unquoted_char(c);
                }
            }
        }
        Ok(word.finish())
    }

    /// Reads the text after an opening double quote, or that of a here-document.
    pub(super) fn read_expanded_text(
        &mut self,
        quoting: Quoting,
        nesting: Nesting,
    ) -> Result<Text, CurlError> {
        let line = self.line;
        let ends_with_quote = quoting == Quoting::DoubleQuotes;
        // Before any other character, a backslash is literal.
        let escapable: &[char] =
            if ends_with_quote { &['\\', '$', '`', '"'] } else { &['\\', '$', '`'] };

        let mut text = Text::default();
        self.skip_indentation(quoting);
        while ends_with_quote || !self.rest.is_empty() {
            // If the input ends here, `require_char` reports an unclosed quote in `line`.
            match self.require_char(line)? {
                '"' if ends_with_quote => break,
                '$' => text = text.and(self.read_expansion(nesting)?),
                '`' => text = text.and(self.read_substitution('`', nesting)?),
                '\\' if self.consume("\n") => {}
                '\\' if self.rest.starts_with(escapable) => {
                    text.push_char(self.require_char(line)?);
                }
                '\n' => {
                    text.push_char('\n');
                    self.skip_indentation(quoting);
                }
                c => text.push_char(c),
            }
        }
        Ok(text)
    }

    /// Skips the tabs at the start of a line, if the text is that of a `<<-` here-document.
    fn skip_indentation(&mut self, quoting: Quoting) {
        if matches!(quoting, Quoting::HereDocument { strips_tabs: true }) {
            self.take_while(|c| c == '\t');
        }
    }
}

/// Collects the words that one word of the script expands to.
#[derive(Default)]
struct WordBuilder {
    finished: Vec<Text>,
    /// `None` until a word has begun. `""` gives an empty word, but an empty `$NAME` gives none.
    current: Option<Text>,
    /// Whether the word starts with `NAME=`. The shell does not split such a word.
    is_assignment: bool,
    has_opening_brace: bool,
    has_comma_after_brace: bool,
}

impl WordBuilder {
    fn push_text(&mut self, text: Text) {
        self.current = Some(self.current.take().unwrap_or_default().and(text));
    }

    fn push_unquoted_char(&mut self, c: char) {
        self.has_opening_brace |= c == '{';
        self.has_comma_after_brace |= self.has_opening_brace && c == ',';
        self.current.get_or_insert_default().push_char(c);
    }

    fn push_unquoted_expansion(&mut self, value: &Text) {
        let parts_max = if self.is_assignment { 1 } else { usize::MAX };
        for (index, part) in value.split(' ', parts_max).into_iter().enumerate() {
            if index > 0 {
                self.finished.extend(self.current.take());
            }
            if !part.is_empty() {
                self.push_text(part);
            }
        }
    }

    /// Whether a `}` would complete a list such as `{a,b}`, which bash expands. In a URL, that
    /// makes no difference, because curl expands the list too.
    fn needs_brace_expansion(&self) -> bool {
        let start = self.current.as_ref().map_or("", Text::literal_prefix);
        self.has_comma_after_brace && !start.starts_with("http")
    }

    fn finish(mut self) -> Vec<Text> {
        self.finished.extend(self.current);
        self.finished
    }
}
