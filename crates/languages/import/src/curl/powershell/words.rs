//! Splits a PowerShell statement into words, and resolves their quotes, escapes, and variables.
//!
//! PowerShell's escape character is the backtick. The names of variables ignore case, so they are
//! converted to upper case, and `$env:NAME` is treated like `$NAME`.

use crate::curl::error::CurlError;
use crate::curl::scanner::{Scanner, control_character, is_at_line_end, is_name_char};
use crate::text::Text;

/// U+FFFD, which replaces an invalid UTF-16 code unit.
const REPLACEMENT_UNIT: u16 = 0xfffd;

/// A word of a statement. Code in brackets is not evaluated, but the values in it are collected:
/// `@{"a"="b"}` has the text `@{=}`, and the bracketed values `a` and `b`.
#[derive(Debug, Default)]
pub(super) struct Word {
    pub(super) text: Text,
    pub(super) bracketed_values: Vec<Text>,
    /// The variable with which the word starts, including members, such as `SESSION.USERAGENT`.
    pub(super) leading_variable: Option<String>,
}

impl Word {
    pub(super) fn literal_prefix(&self) -> &str {
        self.text.literal_prefix()
    }

    pub(super) fn is_hash_table(&self) -> bool {
        self.literal_prefix().starts_with("@{")
    }

    /// Whether a following `=` is an assignment, as in `$id=1`, and unlike in `$base/items?id=1`.
    fn is_assignment_target(&self) -> bool {
        self.leading_variable.is_some() && !self.text.has_any_of(&['/', '?'])
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Brackets {
    /// `(…)`.
    Parentheses,
    /// `@{…}`, whose keys need no quotes.
    HashTable,
}

/// Reads a statement and the separator after it. The `=` of an assignment is a word of its own.
pub(super) fn read_statement(scanner: &mut Scanner<'_, '_>) -> Result<Vec<Word>, CurlError> {
    let mut words = Vec::new();

    loop {
        scanner.skip_blanks();
        match scanner.peek() {
            None | Some('\n' | ';' | '&') => break,
            Some('|') if scanner.consume("||") => skip_fallback(scanner)?,
            // Neither a comment nor what happens to the output affects a request.
            Some('#' | '|') => {
                scanner.take_while(|c| c != '\n' && c != ';');
            }
            Some(c) if c == '>' || scanner.rest.starts_with("2>") => {
                scanner.take_while(|c| !"\n;|".contains(c));
            }
            Some('`') if is_at_line_end(&scanner.rest[1..]) => {
                scanner.take_char();
                scanner.consume_line_end();
            }
            Some('=') if words.len() == 1 => {
                words.push(Word { text: scanner.take(1).into(), ..Word::default() });
            }
            Some(_) => words.push(read_word(scanner)?),
        }
    }

    scanner.take_char();
    Ok(words)
}

/// Skips the pipeline or the block after `||`, which runs only after a failure.
fn skip_fallback(scanner: &mut Scanner<'_, '_>) -> Result<(), CurlError> {
    scanner.take_while(char::is_whitespace);
    scanner.note_skipped_fallback(scanner.line);
    let mut depth: usize = 0;

    while let Some(c) = scanner.peek() {
        if depth == 0 && (matches!(c, '\n' | ';') || scanner.rest.starts_with("&&")) {
            break;
        }

        scanner.take_char();
        match c {
            '`' if !scanner.consume_line_end() => {
                scanner.take_char();
            }
            '"' | '\'' => {
                read_string(scanner, c)?;
            }
            '#' => {
                scanner.take_while(|c| c != '\n');
            }
            '(' | '{' => depth += 1,
            ')' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    Ok(())
}

/// Reads up to the next blank or operator that is outside quotes and brackets.
fn read_word(scanner: &mut Scanner<'_, '_>) -> Result<Word, CurlError> {
    // A word that starts with a quote ends with the closing quote, even if no blank follows.
    if let Some(quote @ ('"' | '\'')) = scanner.peek() {
        scanner.take_char();
        return Ok(Word { text: read_string(scanner, quote)?, ..Word::default() });
    }

    let mut word = Word { leading_variable: leading_variable(scanner.rest), ..Word::default() };
    while let Some(c) = scanner.peek() {
        if " \t\n;|>&".contains(c) || (c == '=' && word.is_assignment_target()) {
            break;
        }
        scanner.take_char();

        match c {
            '"' | '\'' => word.text = word.text.and(read_string(scanner, c)?),
            '`' if scanner.consume_line_end() => break,
            '`' => read_escape(scanner, &mut word.text),
            '$' => word.text = word.text.and(read_expansion(scanner)),
            '@' if scanner.consume("'\n") => word.text.push_str(read_here_string(scanner, '\'')),
            '@' if scanner.consume("\"\n") => word.text.push_str(read_here_string(scanner, '"')),
            '@' if scanner.consume("{") => {
                word.text.push_str("@{");
                read_brackets(scanner, &mut word, Brackets::HashTable)?;
            }
            '(' => {
                word.text.push_char(c);
                read_brackets(scanner, &mut word, Brackets::Parentheses)?;
            }
            _ => word.text.push_char(c),
        }
    }
    Ok(word)
}

fn leading_variable(code: &str) -> Option<String> {
    let name = code.strip_prefix('$')?.split(|c| !is_name_char(c) && !".:".contains(c)).next()?;
    Some(name.to_uppercase().trim_start_matches("ENV:").to_owned())
}

/// Reads from after an opening bracket through its closing bracket, and adds that to the word.
/// Strings, variables, and the bare words of a hash table go to `bracketed_values`, from which
/// headers and cookies are later taken. Everything else goes to `text`.
fn read_brackets(
    scanner: &mut Scanner<'_, '_>,
    word: &mut Word,
    brackets: Brackets,
) -> Result<(), CurlError> {
    let line = scanner.line;
    let mut depth = 1_usize;

    while depth > 0 {
        // Headers are read as alternating keys and values, so unquoted ones must be collected too.
        if brackets == Brackets::HashTable && scanner.peek().is_some_and(is_name_char) {
            let unquoted = scanner.take_while(|c| is_name_char(c) || c == '-');
            word.bracketed_values.push(unquoted.into());
        }

        let c = scanner.require_char(line)?;
        match c {
            '"' | '\'' => word.bracketed_values.push(read_string(scanner, c)?),
            '$' => word.bracketed_values.push(read_expansion(scanner)),
            _ => word.text.push_char(c),
        }

        match c {
            '(' | '{' => depth += 1,
            ')' | '}' => depth -= 1,
            _ => {}
        }
    }
    Ok(())
}

/// Reads the rest of a string after its opening quote. A doubled quote is a literal one.
fn read_string(scanner: &mut Scanner<'_, '_>, quote: char) -> Result<Text, CurlError> {
    let line = scanner.line;
    let mut text = Text::default();

    loop {
        match scanner.require_char(line)? {
            c if c == quote && scanner.peek() != Some(quote) => return Ok(text),
            c if c == quote => text.push_char(scanner.require_char(line)?),
            '`' if quote == '"' => read_escape(scanner, &mut text),
            '$' if quote == '"' => text = text.and(read_expansion(scanner)),
            c => text.push_char(c),
        }
    }
}

/// Reads the lines of `@'…'@` or `@"…"@`, and the closing mark.
fn read_here_string<'s>(scanner: &mut Scanner<'s, '_>, quote: char) -> &'s str {
    let closer = format!("\n{quote}@");
    let content = scanner.take(scanner.rest.find(&closer).unwrap_or(scanner.rest.len()));

    let needs_expansion = quote == '"' && content.contains(['$', '`']);
    if needs_expansion {
        scanner.note_untranslated(scanner.line, "a here-string is sent as it is written");
    }

    scanner.consume(&closer);
    content
}

/// Reads what follows a backtick, and appends the character that it stands for.
fn read_escape(scanner: &mut Scanner<'_, '_>, text: &mut Text) {
    let Some(c) = scanner.take_char() else { return };

    text.push_char(match c {
        'u' if scanner.consume("{") => {
            let digits = scanner.take_while(|c| c.is_ascii_hexdigit());
            scanner.consume("}");
            // An invalid escape stays visible in the test, as the replacement character.
            let code_point = u32::from_str_radix(digits, 16).ok();
            code_point.and_then(char::from_u32).unwrap_or(char::REPLACEMENT_CHARACTER)
        }
        '0' => '\0',
        _ => control_character(c).unwrap_or(c),
    });
}

/// Reads what follows a `$`, and returns its value.
fn read_expansion(scanner: &mut Scanner<'_, '_>) -> Text {
    if scanner.consume("([char]") {
        return read_character_codes(scanner).as_str().into();
    }
    if scanner.peek() == Some('(') {
        scanner.note_untranslated(scanner.line, "`$(…)` is sent as it is written");
    }

    let name = read_variable_name(scanner);
    if name.is_empty() { "$".into() } else { scanner.variable_value(&name) }
}

/// Reads a run of `$([char]233)`, starting at the first number. The numbers are UTF-16 code units,
/// so they are decoded together: two of them may form one character.
fn read_character_codes(scanner: &mut Scanner<'_, '_>) -> String {
    let mut units = Vec::new();
    loop {
        units.push(scanner.take_while(|c| c.is_ascii_digit()).parse().unwrap_or(REPLACEMENT_UNIT));
        scanner.consume(")");

        if !scanner.consume("$([char]") {
            return String::from_utf16_lossy(&units);
        }
    }
}

fn read_variable_name(scanner: &mut Scanner<'_, '_>) -> String {
    const ENV_PREFIX: &str = "env:";

    let is_braced = scanner.consume("{");
    let prefix = scanner.rest.get(..ENV_PREFIX.len()).unwrap_or_default();
    if prefix.eq_ignore_ascii_case(ENV_PREFIX) {
        scanner.take(ENV_PREFIX.len());
    }

    let name = scanner.take_while(is_name_char).to_uppercase();
    if is_braced {
        scanner.consume("}");
    }
    name
}
