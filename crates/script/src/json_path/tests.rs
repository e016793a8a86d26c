//! Multipaths, and a differential test of plain paths in random and damaged JSON.

use super::*;

const NAMES: &[&str] = &["a", "b", "0", "1", "a-b"];
const VALUES: &[&str] =
    &["0", "-1.5e+3", "true", "null", r#""""#, r#""plain text é""#, r#""\"\u00e9\\""#];
const NOISE: &[&str] =
    &["", "\"", "\\", ",", ":", "[", "]", "{", "}", "0", ".", "e", "-", " ", "\n", "\0"];

fn json(random: &mut fastrand::Rng, depth: usize) -> String {
    let (kind, count) = (random.usize(..if depth > 3 { 1 } else { 4 }), random.usize(..4));
    let first = random.usize(..NAMES.len());
    let mut members = |is_named: bool| {
        let member = |at: usize| {
            let name = format!("\"{}\": ", NAMES[(first + at) % NAMES.len()]);
            (if is_named { name } else { String::new() }) + &json(random, depth + 1)
        };
        (0..count).map(member).collect::<Vec<_>>().join(",")
    };
    match kind {
        0 => (*random.choice(VALUES).unwrap()).to_owned(),
        1 => format!("[{} ]", members(false)),
        _ => format!("{{{}}}", members(true)),
    }
}

#[test]
fn names_of_a_multipath_can_be_quoted() {
    let text = r#"{"items":[{"id":7,"n":"a,b"}]}"#;
    for (path, found) in [
        (r#"{"x":items.0.id}"#, r#"{"x":7}"#),
        (r#"{"x y":{"z":items.#},"w":items.#(n=="a,b").id}"#, r#"{"x y":{"z":1},"w":7}"#),
        (r#"{"x":items.0.id}|x"#, "7"),
        (r#"items.0.{id}|@pretty:{"indent":""}"#, "{\n\"id\": 7\n}"),
    ] {
        assert_eq!(find(text, path).as_deref().map(str::trim), Some(found), "{path}");
    }
    assert_eq!(find(text, r#"{"a,b":items.#}"#).as_deref(), Some(r#"{"a,b":1}"#));
}

#[test]
fn one_pass_finds_what_the_libraries_find() {
    let cases =
        std::env::var("HYPERSCALE_FUZZ_CASES").map_or(20_000, |cases| cases.parse().unwrap());
    let (mut random, mut found) = (fastrand::Rng::with_seed(1), 0);
    for _ in 0..cases {
        let mut text = json(&mut random, 0);
        if random.bool() {
            let at = text.floor_char_boundary(random.usize(..=text.len()));
            let end = text.ceil_char_boundary(at + random.usize(..2));
            text.replace_range(at..end, random.choice(NOISE).unwrap());
        }
        let steps: Vec<_> =
            (0..random.usize(1..4)).map(|_| *random.choice(NAMES).unwrap()).collect();

        found += usize::from(compare_with_libraries(&text, &steps.join(".")));
    }
    assert!(found > cases / 100, "{found}");
}
