//! Finds the end of a comment, a literal, or a quoted name in SQL text.

/// Returns the length of the comment, literal, or quoted name with which `text` begins. If that is
/// not terminated, it includes the rest of the text.
pub(super) fn comment_or_quote_length(
    text: &str,
    is_postgres: bool,
    has_escapes: bool,
) -> Option<usize> {
    let length_through = |start: usize, terminator: &str| {
        text[start..]
            .find(terminator)
            .map_or(text.len(), |offset| start + offset + terminator.len())
    };

    match *text.as_bytes() {
        // In MySQL, `1--1` is a subtraction, so a comment needs a space.
        [b'-', b'-', next, ..] if is_postgres || next.is_ascii_whitespace() => {
            Some(length_through(2, "\n"))
        }
        [b'#', ..] if !is_postgres => Some(length_through(1, "\n")),
        [b'/', b'*', ..] if is_postgres => Some(nested_comment_length(text)),
        [b'/', b'*', ..] => Some(length_through(2, "*/")),
        // `$tag$…$tag$` and `$$…$$` are literals, but `$1` is a parameter.
        [b'$', ..] if is_postgres => {
            let tag_end = 1 + text[1..].find(|c: char| !c.is_alphanumeric() && c != '_')?;
            let is_tag = text[tag_end..].starts_with('$') && !text.as_bytes()[1].is_ascii_digit();
            is_tag.then(|| length_through(tag_end + 1, &text[..=tag_end]))
        }
        [quote @ (b'\'' | b'"' | b'`'), ..] => Some(quoted_length(text, quote, has_escapes)),
        _ => None,
    }
}

/// Returns the length of the block comment with which `text` begins, including the comments in it.
fn nested_comment_length(text: &str) -> usize {
    let mut depth: usize = 1;
    let mut position = 2;
    while depth > 0 && position < text.len() {
        match text.as_bytes()[position..] {
            [b'/', b'*', ..] => {
                depth += 1;
                position += 2;
            }
            [b'*', b'/', ..] => {
                depth -= 1;
                position += 2;
            }
            _ => position += 1,
        }
    }
    position
}

/// Returns the length up to and including the closing quote. A doubled quote needs no special
/// case, because it looks like two adjacent literals.
fn quoted_length(text: &str, quote: u8, has_escapes: bool) -> usize {
    let mut is_escaped = false;
    for (index, byte) in text.bytes().enumerate().skip(1) {
        if byte == quote && !is_escaped {
            return index + 1;
        }
        is_escaped = has_escapes && byte == b'\\' && !is_escaped;
    }
    text.len()
}
