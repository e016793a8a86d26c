//! Finds the series that a PromQL query reads.

use std::collections::BTreeSet;

/// These words are followed by a list of labels.
const LABEL_LISTS: [&str; 6] = ["by", "without", "on", "ignoring", "group_left", "group_right"];
const OPERATORS: [&str; 8] = ["and", "or", "unless", "atan2", "bool", "offset", "inf", "nan"];

/// The selectors of a query, such as `sent_total{code="500"}`, without their ranges. An invalid
/// query gives any result, and Prometheus then explains what is wrong with it.
pub(super) fn selectors_in(promql: &str) -> BTreeSet<&str> {
    let mut selectors = BTreeSet::new();
    let mut rest = promql;

    while let Some(first) = rest.chars().next() {
        let word_length = rest.find(|c| !is_in_word(c)).unwrap_or(rest.len());
        let (word, after_word) = rest.split_at(word_length);
        let next = after_word.trim_start();

        rest = match first {
            '#' => rest.split_once('\n').map_or("", |(_, lines)| lines),
            '"' | '\'' | '`' => after_string(rest),
            '[' => after_closing(rest, ']'),
            _ if word.is_empty() && first != '{' => &rest[first.len_utf8()..],
            _ if is_one_of(word, &LABEL_LISTS) && next.starts_with('(') => after_closing(next, ')'),
            _ if !word.is_empty() && !is_metric(word, next) => after_word,
            _ => {
                let after =
                    if next.starts_with('{') { after_closing(next, '}') } else { after_word };
                selectors.insert(&rest[..rest.len() - after.len()]);
                after
            }
        };
    }
    selectors
}

const fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | ':' | '.')
}

fn is_one_of(word: &str, keywords: &[&str]) -> bool {
    keywords.iter().any(|keyword| word.eq_ignore_ascii_case(keyword))
}

/// Whether a word, which `next` follows, is neither a number, nor a keyword, nor a function.
fn is_metric(word: &str, next: &str) -> bool {
    let next_word = next.split(|c| !is_in_word(c)).next().unwrap_or_default();
    let is_function = next.starts_with('(') || is_one_of(next_word, &["by", "without"]);
    let is_number = word.starts_with(|c: char| c.is_ascii_digit() || c == '.');
    !(is_function || is_number || is_one_of(word, &OPERATORS) || is_one_of(word, &LABEL_LISTS))
}

/// The text after the string with which `text` begins.
fn after_string(text: &str) -> &str {
    let mut characters = text.chars();
    let quote = characters.next();
    while let Some(character) = characters.next() {
        if Some(character) == quote {
            break;
        }
        if character == '\\' && quote != Some('`') {
            characters.next();
        }
    }
    characters.as_str()
}

/// The text after the first `closing` that is not in a string.
fn after_closing(mut text: &str, closing: char) -> &str {
    while let Some(at) = text.find([closing, '"', '\'', '`']) {
        if let Some(after) = text[at..].strip_prefix(closing) {
            return after;
        }
        text = after_string(&text[at..]);
    }
    ""
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_series_of_a_query_are_selectors() {
        for (promql, expected) in [
            ("sum(orders_waiting)", &["orders_waiting"][..]),
            (
                r#"histogram_quantile(.95, sum BY (le) (rate(wait_bucket {path="/}\""}[1m:5s] offset 1h30m)))"#,
                &[r#"wait_bucket {path="/}\""}"#],
            ),
            ("a / on (pod) group_left b > bool 1e3 or Inf # not_this\n - c:d", &["a", "b", "c:d"]),
            (r#"label_replace({"my.name"}, "to", "$1", 'from', `(.*)\`)"#, &[r#"{"my.name"}"#]),
            ("max(used) without (cpu) @ end()", &["used"]),
            ("vector(time())", &[]),
        ] {
            assert_eq!(Vec::from_iter(selectors_in(promql)), expected, "{promql}");
        }
    }

    proptest! {
        #[test]
        fn any_text_has_only_selectors_that_are_part_of_it(text in r#"(by|a|1|é|[{}()\[\]"'`\\# \n.]){0,40}"#) {
            for selector in selectors_in(&text) {
                prop_assert!(!selector.is_empty() && text.contains(selector));
            }
        }
    }
}
