//! The lexer of the expression language.

use std::ops::Range;
use std::str::CharIndices;

use hyperscale_plan::expr::Value;
use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::units;

use crate::expr_error::ExprError;

/// Longest expression, in bytes.
const EXPR_BYTES_MAX: usize = 16 << 10;

/// The first symbol that matches is used, so `<=` must precede `<`.
const SYMBOLS: [&str; 25] = [
    "&&", "||", "==", "!=", "<=", ">=", "..", "<", ">", "!", "+", "-", "*", "/", "%", "(", ")",
    "[", "]", "{", "}", ",", ":", "?", ".",
];

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Token {
    Literal(Value, Ty),
    Name(String),
    /// An operator, bracket or separator.
    Symbol(&'static str),
    End,
}

impl Token {
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Literal(value, _) => format!("`{value}`"),
            Self::Name(name) => format!("`{name}`"),
            Self::Symbol(symbol) => format!("`{symbol}`"),
            Self::End => "the end".to_owned(),
        }
    }
}

/// A token and its byte range in the source text.
pub(crate) struct SpannedToken {
    pub(crate) token: Token,
    pub(crate) at: Range<usize>,
}

/// The part of a text that holds an expression.
#[derive(Clone, Copy)]
pub(crate) enum Extent {
    WholeText,
    /// The inside of the `${…}` whose dollar sign is at this offset.
    Placeholder(usize),
}

/// Tokenizes an expression. The last token is [`Token::End`], whose empty range is at the end of
/// the text, or before the closing brace of the placeholder.
pub(crate) fn lex(text: &str, extent: Extent) -> Result<Vec<SpannedToken>, ExprError> {
    let begin = match extent {
        Extent::WholeText => 0,
        Extent::Placeholder(dollar) => dollar + "${".len(),
    };
    let mut tokens = Vec::new();
    let mut at = begin;
    // Counting the braces of map literals shows which `}` closes the placeholder.
    let mut open_braces = 0usize;

    loop {
        let rest = text[at..].trim_start();
        at = text.len() - rest.len();
        if at - begin > EXPR_BYTES_MAX {
            let message = format!("an expression can have up to {EXPR_BYTES_MAX} bytes");
            return Err(ExprError::new(begin..begin + 1, message));
        }

        let first = match (rest.chars().next(), extent) {
            (None, Extent::WholeText) => break,
            (None, Extent::Placeholder(dollar)) => {
                return Err(ExprError::new(dollar..begin, "`${` is not closed")
                    .note("end the placeholder with `}`; write `$${` for a literal `${`"));
            }
            (Some('}'), Extent::Placeholder(_)) if open_braces == 0 => break,
            (Some(first), _) => first,
        };
        match first {
            '{' => open_braces += 1,
            '}' => open_braces = open_braces.saturating_sub(1),
            _ => {}
        }

        let token = read_token(rest, at, first)?;
        at = token.at.end;
        tokens.push(token);
    }

    // For a placeholder, this position tells the parser where the surrounding text resumes.
    tokens.push(SpannedToken { token: Token::End, at: at..at });
    Ok(tokens)
}

/// Reads the token that begins with `first`. Here and below, `rest` is the source text from the
/// offset `at` on.
fn read_token(rest: &str, at: usize, first: char) -> Result<SpannedToken, ExprError> {
    match first {
        '0'..='9' => read_number(rest, at),
        '"' | '\'' => read_string(rest, at, first),
        _ if first.is_alphabetic() || first == '_' => Ok(read_word(rest, at)),
        _ => match SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol)) {
            Some(symbol) => {
                Ok(SpannedToken { token: Token::Symbol(symbol), at: at..at + symbol.len() })
            }
            None => Err(unexpected_character(rest, at, first)),
        },
    }
}

fn read_word(rest: &str, at: usize) -> SpannedToken {
    let word = &rest[..skip_while(rest, 0, |c| c.is_alphanumeric() || c == '_')];
    let token = match word {
        "true" => Token::Literal(Value::Bool(true), Ty::Bool),
        "false" => Token::Literal(Value::Bool(false), Ty::Bool),
        "null" => Token::Literal(Value::Null, Ty::Null),
        _ => Token::Name(word.to_owned()),
    };
    SpannedToken { token, at: at..at + word.len() }
}

fn unexpected_character(rest: &str, at: usize, first: char) -> ExprError {
    let error =
        ExprError::new(at..at + first.len_utf8(), format!("unexpected character `{first}`"));
    match first {
        '=' => error.note("compare with `==`"),
        '&' => error.note("write `&&`"),
        '|' => error.note("write `||`"),
        '$' if rest.starts_with("${") => {
            error.note("this is already an expression, so remove the `${` and its `}`")
        }
        '$' if rest[1..].starts_with(['.', '[']) => {
            error.note("put a JSONPath in quotes: `json(\"$.id\")`")
        }
        _ => error,
    }
}

fn read_number(rest: &str, at: usize) -> Result<SpannedToken, ExprError> {
    let number_end = number_length(rest);
    // A unit directly follows the number, and may be compound, as in `1m30s`.
    let end = skip_while(rest, number_end, |c| c.is_ascii_alphanumeric() || c == 'µ');
    let word = &rest[..end];
    let span = at..at + end;
    if end > number_end {
        return number_with_unit(word, span);
    }

    if !word.parse::<f64>().is_ok_and(f64::is_finite) {
        return Err(ExprError::new(span, format!("the number `{word}` is too large")));
    }
    let ty = if word.contains(['.', 'e', 'E']) { Ty::Float } else { Ty::Int };
    Ok(SpannedToken { token: Token::Literal(Value::number(word), ty), at: span })
}

/// Returns the length of the digits, the fraction, and the exponent at the start of `text`.
fn number_length(text: &str) -> usize {
    let skip_digits = |from: usize| skip_while(text, from, |c| c.is_ascii_digit());
    let is_digit_at = |offset: usize| text.as_bytes().get(offset).is_some_and(u8::is_ascii_digit);

    let mut end = skip_digits(0);
    // A dot without a digit after it belongs to the next token, as in `200..299`.
    if text[end..].starts_with('.') && is_digit_at(end + 1) {
        end = skip_digits(end + 1);
    }
    if let Some(exponent) = text[end..].strip_prefix(['e', 'E']) {
        let digits_start = end + 1 + usize::from(exponent.starts_with(['+', '-']));
        if is_digit_at(digits_start) {
            end = skip_digits(digits_start);
        }
    }
    end
}

/// Converts a duration to seconds, or a size to bytes.
fn number_with_unit(word: &str, at: Range<usize>) -> Result<SpannedToken, ExprError> {
    if let Ok(duration) = units::duration(word) {
        let value = Value::Float(duration.as_secs_f64());
        return Ok(SpannedToken { token: Token::Literal(value, Ty::Duration), at });
    }
    if let Ok(bytes) = units::size(word) {
        let value = Value::Int(i64::try_from(bytes).unwrap_or(i64::MAX));
        return Ok(SpannedToken { token: Token::Literal(value, Ty::Bytes), at });
    }

    let error = ExprError::new(at, format!("`{word}` is not a number with a unit"));
    if let Some(class @ ("1" | "2" | "3" | "4" | "5")) = word.strip_suffix("xx") {
        return Err(error.note(format!("write `status in {class}00..{class}99`")));
    }
    Err(error.note("units: ns, us, ms, s, m, h, d, B, KiB, MiB, GiB, KB, MB, GB"))
}

/// Reads a string literal up to the closing `quote`, and decodes its escape sequences.
fn read_string(rest: &str, at: usize, quote: char) -> Result<SpannedToken, ExprError> {
    let mut text = String::new();
    let mut chars = rest.char_indices();
    chars.next(); // Skip the opening quote.

    while let Some((offset, c)) = chars.next() {
        let position = at + offset;
        if c == quote {
            return string_token(text, at..position + 1);
        }
        if c != '\\' {
            text.push(c);
            continue;
        }

        let Some((_, escaped)) = chars.next() else { break };
        let Some(decoded) = decode_escape(escaped, &mut chars) else {
            let span = position..position + 1 + escaped.len_utf8();
            return Err(ExprError::new(span, format!("unknown escape sequence `\\{escaped}`"))
                .note("known: \\n \\t \\r \\\\ \\\" \\' \\xHH \\uHHHH"));
        };
        text.push(decoded);
    }

    // The cause can be YAML, which splits an unquoted value in brackets or braces at its commas.
    Err(ExprError::new(at..at + rest.len(), "the string is not closed").note(format!(
        "end it with {quote}; inside `[…]` and `{{…}}`, put expressions with a comma in quotes"
    )))
}

/// Decodes the character after a backslash, and takes any hexadecimal digits from `chars`.
fn decode_escape(escaped: char, chars: &mut CharIndices<'_>) -> Option<char> {
    match escaped {
        'n' => Some('\n'),
        't' => Some('\t'),
        'r' => Some('\r'),
        '\\' | '"' | '\'' | '/' => Some(escaped),
        'u' => read_code_point(chars, 4),
        'x' => read_code_point(chars, 2),
        _ => None,
    }
}

fn read_code_point(chars: &mut CharIndices<'_>, digits: usize) -> Option<char> {
    let mut code = 0;
    for _ in 0..digits {
        let (_, digit) = chars.next()?;
        code = code * 16 + digit.to_digit(16)?;
    }
    char::from_u32(code)
}

/// Makes the token for a string, unless it contains a `${name}`, which would not be replaced.
fn string_token(text: String, at: Range<usize>) -> Result<SpannedToken, ExprError> {
    if let Some(name) = placeholder_name(&text) {
        let is_only_placeholder = text.len() == name.len() + "${}".len();
        let join_hint = if is_only_placeholder { "" } else { "; join strings with `+`" };
        return Err(ExprError::new(at, "a string in an expression cannot contain placeholders")
            .note(format!("write `{name}` without quotes{join_hint}")));
    }
    Ok(SpannedToken { token: Token::Literal(Value::Text(text.into()), Ty::Text), at })
}

/// The name in the first `${…}` of a string literal.
fn placeholder_name(text: &str) -> Option<&str> {
    let (_, inside) = text.split_once("${")?;
    let (name, _) = inside.split_once('}')?;
    let is_name = |c: char| c.is_alphanumeric() || matches!(c, '_' | '.');
    (!name.is_empty() && name.chars().all(is_name)).then_some(name)
}

/// Returns the offset of the first character from `from` on that is not accepted, or of the end.
fn skip_while(text: &str, from: usize, accepts: fn(char) -> bool) -> usize {
    text.len() - text[from..].trim_start_matches(accepts).len()
}
