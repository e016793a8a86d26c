//! Removes everything from a statement that could be a user's data.

use crate::sql::quotes::comment_or_quote_length;

/// Longer statements are cut off.
const BYTES_MAX: usize = 2_000;

/// Replaces each literal and parameter by `?`, and each list of them by one. Comments are removed,
/// and so are MySQL's quotes around names. Without `is_postgres`, MySQL's syntax applies.
#[must_use]
pub fn normalized_statement(statement: &str, is_postgres: bool) -> String {
    let mut text = String::new();
    let mut rest = statement;

    while let Some(first) = rest.chars().next() {
        if text.len() > BYTES_MAX {
            return text + "…";
        }

        // PostgreSQL has backslash escapes only in literals that are written as `E'…'`.
        let has_prefix = first == '\'' && ends_in_literal_prefix(&text);
        let has_escapes = !is_postgres || (has_prefix && text.ends_with(['e', 'E']));
        let quoted = comment_or_quote_length(rest, is_postgres, has_escapes);
        let (token, later) =
            rest.split_at(quoted.unwrap_or_else(|| plain_token_length(rest, first)));
        rest = later;

        let is_number = first.is_ascii_digit() || (first == '$' && token.len() > 1);
        match first {
            '"' if is_postgres => text += token,
            '`' => text += token.trim_matches('`'),
            '-' | '/' | '#' if quoted.is_some() => push_space(&mut text),
            _ if first.is_whitespace() => push_space(&mut text),
            _ if quoted.is_some() || is_number || first == '?' => {
                text.truncate(text.len() - usize::from(has_prefix));
                push_placeholder(&mut text);
            }
            _ => text += token,
        }
    }

    // Lists of rows, and the way in which MySQL abbreviates lists.
    let mut text = text.replace("(...)", "(?)").replace("?, ...", "?");
    while let Some(rows) = ["(?), (?)", "(?),(?)"].iter().find(|rows| text.contains(*rows)) {
        text = text.replace(rows, "(?)");
    }
    text.trim_end_matches([' ', ';']).to_owned()
}

/// The length of a word, a number, a numbered parameter, or a single other character.
fn plain_token_length(text: &str, first: char) -> usize {
    if !first.is_alphanumeric() && !"_$".contains(first) {
        return first.len_utf8();
    }
    let is_number = first.is_ascii_digit();
    let is_inner = |c: char| c.is_alphanumeric() || "_$".contains(c) || (is_number && c == '.');
    text.find(|c| !is_inner(c)).unwrap_or(text.len())
}

/// Whether a text ends in a word of one letter that can begin a literal, as in `x'ff'`.
fn ends_in_literal_prefix(text: &str) -> bool {
    let before = text.strip_suffix(['e', 'E', 'x', 'X', 'b', 'B', 'n', 'N']);
    before.is_some_and(|before| !before.ends_with(|c: char| c.is_alphanumeric() || c == '_'))
}

fn push_space(text: &mut String) {
    if !text.is_empty() && !text.ends_with(' ') {
        text.push(' ');
    }
}

fn push_placeholder(text: &mut String) {
    // The sign of a number belongs to it, unlike the operator of a subtraction.
    if let Some(before) = text.strip_suffix('-')
        && before.trim_end().ends_with(['=', '<', '>', '(', ','])
    {
        text.pop();
    }

    // The placeholder before it stands for a whole list, and for a literal with doubled quotes.
    let before = text.trim_end().trim_end_matches(',').trim_end();
    if before.ends_with('?') && (text.ends_with('?') || text.trim_end().ends_with(',')) {
        text.truncate(before.len());
    } else {
        text.push('?');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_parameters_and_comments_disappear() {
        let rows = [
            ("ALTER USER ann PASSWORD 'it''s' -- hunter2\n;", true, "ALTER USER ann PASSWORD ?"),
            (r"SELECT /* u=ann */ E'a\'b', $t$x$t$", true, "SELECT ?"),
            (
                r#"SELECT "t1".a - 1 FROM t1 WHERE b = -2.5e3"#,
                true,
                r#"SELECT "t1".a - ? FROM t1 WHERE b = ?"#,
            ),
            ("SELECT a FROM t WHERE id IN ($1, $2,$3)", true, "SELECT a FROM t WHERE id IN (?)"),
            (r#"INSERT INTO `t` VALUES (1, "x\""), (2, x'ff')"#, false, "INSERT INTO t VALUES (?)"),
            ("SELECT * FROM `t` WHERE `id` IN (...) ", false, "SELECT * FROM t WHERE id IN (?)"),
            ("UPDATE t SET a = 'cut off in the midd", true, "UPDATE t SET a = ?"),
        ];

        for (statement, is_postgres, expected) in rows {
            assert_eq!(normalized_statement(statement, is_postgres), expected);
        }
    }

    #[test]
    fn no_literal_survives_in_any_surroundings() {
        let pieces = ["é", " ", "(", ",", "-", "x", "1", "$", "?", "\n", "/", "*", ".", "E"];
        let mut random = fastrand::Rng::with_seed(1);

        for _ in 0..5_000 {
            let mut noise = || {
                (0..random.usize(..6))
                    .map(|_| pieces[random.usize(..pieces.len())])
                    .collect::<String>()
            };
            let statement = format!("{} 'secret' {}", noise(), noise());

            for is_postgres in [true, false] {
                let text = normalized_statement(&statement, is_postgres);
                assert!(!text.contains("secret"), "{statement} became {text}");
            }
        }
    }
}
