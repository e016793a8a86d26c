//! Keys and paths beyond plain names.

use serde_json::{Value, json};

use super::{find, is_within_limits};

const DOCUMENT: &str = include_str!("keys.json");
/// Each line has a path, a tab, and what k6 1.2.3 finds for it in the document.
const RESULTS_OF_K6: &str = include_str!("keys.tsv");

const PIECES: &[&str] = &[
    "@", "#", "$", ".", "|", "*", "?", "\\", "\"", ":", "/", " ", ",", "!", "=", "%", "(", ")",
    "[", "]", "{", "}", "0", "é", "名", "😀", "value", "value.#(", "@keys", "@fromstr", "@dig:",
];

fn found_value(text: &str, path: &str) -> Option<Value> {
    find(text, path).map(|json| serde_json::from_str(&json).unwrap())
}

fn random_text(random: &mut fastrand::Rng) -> String {
    (0..random.usize(1..7)).map(|_| *random.choice(PIECES).unwrap()).collect()
}

#[test]
fn paths_find_what_k6_finds() {
    for line in RESULTS_OF_K6.lines() {
        let (path, result) = line.split_once('\t').unwrap();
        let expected: Option<Value> = (result != "undefined").then(|| result.parse().unwrap());

        assert!(is_within_limits(path), "{path}");
        assert_eq!(found_value(DOCUMENT, path), expected, "{path}");
    }
}

#[test]
fn any_key_is_found_once_its_characters_are_escaped() {
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..2_000 {
        let key = random_text(&mut random);
        let name = key.as_str();
        let text = json!({ "other": name, name: [{ name: 1 }, { name: 2 }] }).to_string();
        let step: String = key.chars().flat_map(|character| ['\\', character]).collect();
        // As in k6, a query trims its key even if the last space is escaped.
        let queried = if key.ends_with(' ') { json!([]) } else { json!([2]) };

        for (path, expected) in [
            (format!("{step}.1.{step}"), json!(2)),
            (format!("{step}|#.{step}|0"), json!(1)),
            (format!("{step}.#({step}>1)#.{step}"), queried),
            (format!("{{\"count\":{step}.#}}"), json!({ "count": 2 })),
        ] {
            assert_eq!(found_value(&text, &path), Some(expected), "{path} in {text}");
        }
    }
}

#[test]
fn malformed_paths_do_not_panic() {
    let mut random = fastrand::Rng::with_seed(2);
    let paths = (0..3_000).map(|_| random_text(&mut random));

    let found =
        paths.filter(|path| is_within_limits(path) && find(DOCUMENT, path).is_some()).count();

    assert!(found > 30, "{found}");
}

#[test]
fn a_key_is_found_beside_a_deeply_nested_value() {
    let text = format!(r#"{{"deep":{}{},"@id":1}}"#, "[".repeat(500), "]".repeat(500));

    assert_eq!(found_value(&text, "@id"), Some(json!(1)));
}

#[test]
fn modifiers_cannot_multiply_the_body_without_limit() {
    assert!(!is_within_limits(&"@tostr|".repeat(9)));
    assert!(!is_within_limits("@dig:@dig:@this"));
}
