//! Splits SQL text into statements and words, without understanding its grammar.

pub(super) struct StatementText<'a> {
    pub(super) text: &'a str,
    /// The keywords and unquoted names, in lower case. There is at least one.
    pub(super) words: Vec<String>,
}

/// Splits a query at its semicolons, and ignores the content of comments and quotes. The caller
/// recognizes transactions, settings, and locks by the words. Without `is_postgres`, MySQL's syntax
/// applies.
pub(super) fn split_statements(query: &str, is_postgres: bool) -> Vec<StatementText<'_>> {
    let mut statements = Vec::new();
    let mut words: Vec<String> = Vec::new();
    let mut statement_start = 0;
    let mut position = 0;

    while let Some(character) = query[position..].chars().next() {
        let rest = &query[position..];
        if character.is_alphabetic() || character == '_' {
            let end = rest.find(|c: char| !c.is_alphanumeric() && !"_$".contains(c));
            let word = &rest[..end.unwrap_or(rest.len())];
            words.push(word.to_ascii_lowercase());
            position += word.len();
        } else if character == ';' && !has_routine_body(&words) {
            let text = &query[statement_start..position];
            statements.push(StatementText { text, words: std::mem::take(&mut words) });
            position += 1;
            statement_start = position;
        } else {
            // PostgreSQL has backslash escapes only in literals that are written as `E'…'`.
            let follows_e = query[..position].ends_with(['e', 'E'])
                && words.last().is_some_and(|word| word == "e");
            let has_escapes = !is_postgres || follows_e;
            let skipped = comment_or_quote_length(rest, is_postgres, has_escapes);
            position += skipped.unwrap_or(character.len_utf8());
        }
    }

    statements.push(StatementText { text: &query[statement_start..], words });
    statements.retain(|statement| !statement.words.is_empty());
    statements
}

/// Whether a statement has opened a body, whose semicolons do not end the statement. The body is
/// assumed to last to the end of the query. A leading `BEGIN` starts a transaction instead.
fn has_routine_body(words: &[String]) -> bool {
    words.iter().skip(1).any(|word| word == "begin" || word == "atomic")
}

/// Returns the length of the comment, literal, or quoted name with which `text` begins. If that is
/// not terminated, it includes the rest of the text.
fn comment_or_quote_length(text: &str, is_postgres: bool, has_escapes: bool) -> Option<usize> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_postgresql_nests_block_comments() {
        let query = "/* é /* b */ COMMIT; */ SELECT 1 /* /*/";

        assert_eq!(split_statements(query, true)[0].words, ["select"]);
        assert_eq!(split_statements(query, false)[0].words, ["commit"]);
    }

    #[test]
    fn only_the_word_e_gives_a_literal_of_postgresql_escapes() {
        let after_keyword = split_statements(r"SELECT 'a' LIKE 'a' ESCAPE'\'; COMMIT", true);
        let after_prefix = split_statements(r"SELECT E'\'; COMMIT'", true);

        assert_eq!(after_keyword.len(), 2);
        assert_eq!(after_prefix.len(), 1);
    }
}
