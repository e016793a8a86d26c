//! Parses a script for `cmd.exe`.
//!
//! On Windows, a command is parsed twice. First, `cmd.exe` resolves carets and variables. Then the
//! program splits the resulting line into words, by the rules of Microsoft's C library.
//!
//! The names of variables ignore case, so they are stored in upper case.

use std::iter::Peekable;
use std::str::Chars;

use super::command::Command;
use super::scanner::{BLANKS, Scanner, split_name};
use crate::text::{Piece, Text};

/// The characters of the operators that end a command, such as `&&`, `|`, and `>>`.
const OPERATOR_CHARS: &str = "&|><";

/// Adds all commands of the script to the scanner's list.
pub(super) fn read_script(scanner: &mut Scanner<'_, '_>) {
    let mut previous_operator = "";

    while !scanner.rest.is_empty() {
        let line = scanner.line;
        let mut words = CommandLine::read(scanner).split_words();
        let operator = scanner.take_while(|c| OPERATOR_CHARS.contains(c));

        // The number in `2>` belongs to the redirection.
        if operator.starts_with('>') {
            words.pop_if(|last| matches!(last.as_literal(), Some("1" | "2")));
        }
        add_command(scanner, line, words, previous_operator);

        if operator.is_empty() {
            scanner.consume("\n");
        } else if operator == "||" {
            skip_fallback(scanner);
        }
        previous_operator = operator;
    }
}

/// Skips the command or the group in parentheses after `||`, which runs only after a failure.
fn skip_fallback(scanner: &mut Scanner<'_, '_>) {
    scanner.note_skipped_fallback(scanner.line);
    scanner.skip_blanks();
    let is_group = scanner.peek() == Some('(');
    let mut depth: usize = 0;

    while let Some(c) = scanner.peek() {
        // Neither ends the fallback: `&&` binds more tightly than `||`, and `>&` redirects.
        if scanner.consume("&&") || scanner.consume(">&") {
            continue;
        }
        if depth == 0 && matches!(c, '\n' | '&') {
            break;
        }

        scanner.take_char();
        match c {
            '^' => {
                scanner.consume_line_end();
                scanner.take_char();
            }
            '"' => {
                scanner.take_while(|c| c != '"' && c != '\n');
                scanner.consume("\"");
            }
            '(' if is_group => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
}

/// Interprets the words that follow an operator. The operator is empty at the start of a line.
fn add_command(scanner: &mut Scanner<'_, '_>, line: usize, words: Vec<Text>, operator: &str) {
    let first_word = words.first().map(Text::literal_prefix);
    if operator.starts_with('>') {
        let output_file = first_word.map(str::to_owned);
        scanner.commands.push(Command { line, output_file, ..Command::default() });
        return;
    }

    let program = first_word.unwrap_or_default().trim_start_matches('@').to_lowercase();
    let is_comment = program.starts_with("::") || program == "rem";
    let only_filters_output = operator == "|" && !program.starts_with("curl");
    if is_comment || only_filters_output {
        return;
    }

    if program == "set"
        && let (name, Some(value)) = Text::joined(words[1..].to_vec(), " ").split_once('=')
    {
        scanner.assign(&name.literal_prefix().to_uppercase(), value);
    } else {
        scanner.commands.push(Command::new(line, words));
    }
}

/// The text that `cmd.exe` passes to a program.
#[derive(Default)]
struct CommandLine {
    text: Text,
    /// Whether a quote was written as `^"`. That is the style of commands copied from a browser,
    /// which also doubles every backslash.
    is_from_browser: bool,
}

impl CommandLine {
    /// Reads up to a line break or an operator, and resolves variables and carets. Quotes remain.
    fn read(scanner: &mut Scanner<'_, '_>) -> Self {
        let mut line = Self::default();
        let mut is_quoted = false;

        while let Some(c) = scanner.peek() {
            if c == '\n' || (!is_quoted && OPERATOR_CHARS.contains(c)) {
                break;
            }
            scanner.take_char();

            match c {
                '%' if let Some(value) = read_variable(scanner) => line.text = line.text.and(value),
                // A caret escapes the next character, even if that is on the next line.
                '^' if !is_quoted => {
                    scanner.consume_line_end();
                    if let Some(escaped) = scanner.take_char() {
                        line.is_from_browser |= escaped == '"';
                        line.text.push_char(escaped);
                    }
                }
                '"' => {
                    is_quoted = !is_quoted;
                    line.text.push_char(c);
                }
                _ => line.text.push_char(c),
            }
        }
        line
    }

    /// Splits the line at blanks outside quotes, and removes the quotes. A placeholder, whose value
    /// is not known yet, is assumed to have no blanks.
    fn split_words(&self) -> Vec<Text> {
        let mut words = Vec::new();
        // This is `None` between words, whereas `""` gives an empty word.
        let mut current: Option<Text> = None;
        let mut is_quoted = false;

        for piece in self.text.pieces() {
            let Piece::Literal(literal) = piece else {
                current.get_or_insert_default().push(piece.clone());
                continue;
            };

            let mut chars = literal.chars().peekable();
            while let Some(c) = chars.next() {
                if !is_quoted && BLANKS.contains(&c) {
                    words.extend(current.take());
                    continue;
                }

                let word = current.get_or_insert_default();
                match c {
                    '\\' => word.push_str(&self.unescape_backslashes(&mut chars)),
                    // Within quotes, a doubled quote is a literal one.
                    '"' if is_quoted && chars.next_if_eq(&'"').is_some() => word.push_char('"'),
                    '"' => is_quoted = !is_quoted,
                    _ => word.push_char(c),
                }
            }
        }

        words.extend(current);
        words
    }

    /// Reads a run of backslashes whose first is already consumed. They are literal unless a quote
    /// follows. Then each pair is one backslash, and a remaining one escapes the quote.
    fn unescape_backslashes(&self, chars: &mut Peekable<Chars<'_>>) -> String {
        let mut count = 1_usize;
        while chars.next_if_eq(&'\\').is_some() {
            count += 1;
        }

        if chars.peek() != Some(&'"') {
            return "\\".repeat(if self.is_from_browser { count.div_ceil(2) } else { count });
        }

        let mut text = "\\".repeat(count / 2);
        if count % 2 == 1 {
            text.extend(chars.next());
        }
        text
    }
}

/// Reads the `NAME%` after a `%`, and returns its value. Returns `None` for a literal `%`.
fn read_variable(scanner: &mut Scanner<'_, '_>) -> Option<Text> {
    let name = name_before_percent(scanner.rest)?.to_uppercase();
    if is_url_escape(&name) && !scanner.variables.contains_key(&name) {
        return None;
    }

    scanner.take(name.len() + "%".len());
    Some(scanner.variable_value(&name))
}

/// Given the text after a `%`, returns the name in `%NAME%`, unless it looks like a URL escape.
pub(super) fn probable_variable_name(after_percent: &str) -> Option<&str> {
    name_before_percent(after_percent).filter(|name| !is_url_escape(name))
}

fn name_before_percent(text: &str) -> Option<&str> {
    let (name, after) = split_name(text);
    after.starts_with('%').then_some(name)
}

/// Whether the text between two percent signs may belong to a URL, as in `%C3%A9` or `%20a%20`.
fn is_url_escape(name: &str) -> bool {
    name.bytes().take(2).all(|byte| byte.is_ascii_hexdigit())
}
