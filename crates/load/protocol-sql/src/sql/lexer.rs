//! Splits SQL text into statements and words, without understanding its grammar.

use crate::sql::quotes::comment_or_quote_length;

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
