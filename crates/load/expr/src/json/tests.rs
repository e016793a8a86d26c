//! Differential tests against `serde_json` and `serde_json_path`.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value as Tree, json};

use super::*;

fn tree() -> impl Strategy<Value = Tree> {
    let leaf = prop_oneof![
        Just(Tree::Null),
        any::<bool>().prop_map(Tree::from),
        (-2..4).prop_map(Tree::from),
        (-1e9..1e9).prop_map(Tree::from),
        "[ab\"\\\\/\n\u{1}é😀 !#\\]\\[]{0,20}".prop_map(Tree::from),
    ];
    leaf.prop_recursive(4, 40, 5, |inner| {
        let key = select(vec!["a", "b", "c", "é", "a b", "x'\"\\", ""]);
        prop_oneof![
            vec(inner.clone(), 0..5).prop_map(Tree::from),
            vec((key, inner), 0..5).prop_map(Tree::from_iter),
        ]
    })
}

/// Compact, indented, or with everything escaped that is not ASCII.
fn written(tree: &Tree, style: u8) -> String {
    let escaped = |c: char| match c.is_ascii() {
        true => c.to_string(),
        false => c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect(),
    };
    match style {
        0 => tree.to_string(),
        1 => format!(" {tree:#}\r\n").replace("\": ", "\" :\t"),
        _ => tree.to_string().chars().map(escaped).collect(),
    }
}

fn path() -> impl Strategy<Value = String> {
    let bound = || prop_oneof![Just(String::new()), (-4..5).prop_map(|n: i32| n.to_string())];
    let named = ["'a'", "\"b\"", "'é'", "'\\u00e9'", "'a b'", r#"'x\'"\\'"#, "''", "*", "'$,]'"];
    let filters = [
        "?@.a",
        "?@ > 0",
        "?@.a == 1 || !@.b",
        "?(@[0] == $.a)",
        "? @.b != $['b'] && @ != '$'",
        "?length(@) > 1",
        "?count(@..*) > 2",
        "?match(@, 'a.*')",
        "?@[?@ == 2, 0]",
    ];
    let selector = prop_oneof![
        3 => select(named.to_vec()).prop_map(str::to_owned),
        2 => (-3..4).prop_map(|n: i32| n.to_string()),
        1 => (bound(), bound(), bound()).prop_map(|(a, b, c)| format!("{a}:{b}:{c}")),
        1 => select(filters.to_vec()).prop_map(str::to_owned),
    ];
    let segment = prop_oneof![
        select(vec![".a", ".b", ".é", ".*", "..a", "..*", " .c"]).prop_map(str::to_owned),
        (select(vec!["", "", ".."]), vec(selector, 1..3))
            .prop_map(|(dots, all)| format!("{dots}[{}]", all.join(" , "))),
    ];
    vec(segment, 0..4).prop_map(|segments| format!("${}", segments.concat()))
}

fn found(path: &str, text: &str) -> Result<String, String> {
    let index = JsonIndex::of(text).map_err(|error| error.to_string())?;
    let value = JsonPath::new(path)
        .map_err(|error| error.to_string())?
        .find(index.root(text))
        .map_err(|error| error.0)?;
    Ok(value.json_text())
}

#[test]
fn numbers_keep_their_digits_on_every_path() {
    let text = r#"{"a":[{"k":1,"id":18446744073709551557,"total":1234567890.123456789,"v":1.10}]}"#;

    assert_eq!(found("$.a[0].id", text).unwrap(), "18446744073709551557");
    assert_eq!(found("$..total", text).unwrap(), "[1234567890.123456789]");
    assert_eq!(
        found("$.a[?@.k == 1]", text).unwrap(),
        r#"[{"id":18446744073709551557,"k":1,"total":1234567890.123456789,"v":1.10}]"#
    );
}

#[test]
fn the_last_member_of_a_name_counts_and_half_a_pair_is_replaced() {
    assert_eq!(found("$.a", r#"{"a":1,"\u0061":2}"#).unwrap(), "2");
    assert_eq!(found("$", r#""\ud83d\u0041\ud83d\ude00\\u""#).unwrap(), "\"\u{fffd}A😀\\\\u\"");
}

#[test]
fn errors_have_a_line_and_column() {
    let error = |text: &str| JsonIndex::of(text).unwrap_err().to_string();

    assert_eq!(error("{\n \"a\": 1,\n}"), "expected a name in quotes at line 3 column 1");
    assert_eq!(error("[tru"), "it ends too early at line 1 column 5");
    assert_eq!(JsonIndex::of(&"[".repeat(129)).unwrap_err().kind, JsonErrorKind::Limit);
}

#[test]
fn a_path_that_ends_within_an_escape_is_refused() {
    let whole = r#"$["\uD83D\uDE00"]"#;

    assert!(JsonPath::new(whole).is_ok());
    for length in 2..whole.len() {
        assert!(JsonPath::new(&whole[..length]).is_err(), "{}", &whole[..length]);
    }
}

#[test]
fn only_what_a_filter_tests_is_limited() {
    let rows = vec![json!({ "id": 1, "text": "x".repeat(1_000) }); 3_000];
    let text = json!({ "rows": rows, "next": "p2" }).to_string();

    assert_eq!(found("$.next", &text).unwrap(), "\"p2\"");
    assert_eq!(found("$.rows[?@.id == 2]", &text).unwrap(), "[]");
    assert!(found("$[?@.id == 2]", &text).unwrap_err().contains("up to 2097152 bytes"));
}

proptest! {
    #![proptest_config(crate::tests::seeded(2_000))]

    #[test]
    fn paths_find_what_they_find_in_a_tree(tree in tree(), style in 0..3u8, path in path()) {
        let text = written(&tree, style);
        let index = JsonIndex::of(&text).unwrap();
        let Ok(ours) = JsonPath::new(&path) else {
            prop_assert!(path.matches("..").count() > 2, "{}", path);
            return Ok(());
        };
        let theirs = serde_json_path::JsonPath::parse(&path).unwrap().query(&tree).all();

        let all = ours.all(index.root(&text)).unwrap();
        let first = ours.first(index.root(&text)).unwrap();

        let as_tree = |json: &Json<'_>| serde_json::from_str::<Tree>(&json_value(*json).json_text()).unwrap();
        let all: Vec<Tree> = all.iter().map(as_tree).collect();
        prop_assert_eq!(all.iter().collect::<Vec<_>>(), theirs);
        prop_assert_eq!(first.as_ref().map(as_tree), all.first().cloned());
    }

    #[test]
    fn damaged_texts_are_valid_only_if_they_are_json(
        tree in tree(), style in 0..3u8,
        edits in vec((any::<usize>(), 0..3usize, "[\\]\\[{}\",:\\\\0-9.eE+\\-tun \t\u{1f}\u{7f}]{0,2}"), 1..3),
    ) {
        let mut text = written(&tree, style);
        for (at, cut, new) in edits {
            let at = text.floor_char_boundary(at % (text.len() + 1));
            text.replace_range(at..text.ceil_char_boundary(at + cut), &new);
        }

        let ours = parse_json(&text);

        let theirs = serde_json::from_str::<Box<serde_json::value::RawValue>>(&text);
        prop_assert_eq!(ours.is_ok(), theirs.is_ok(), "{}", text);
    }

    #[test]
    fn any_path_that_the_library_accepts_is_compiled(
        path in "\\$(\\.|\\.\\.|\\[|\\]|\\*|a|é|'|\"|\\\\|0|-1|:|,| |\\?@|\\(|\\)){0,8}",
    ) {
        let is_valid = serde_json_path::JsonPath::parse(&path).is_ok();

        let ours = JsonPath::new(&path);

        prop_assert_eq!(ours.is_ok(), is_valid && path.matches("..").count() <= 2, "{:?}", ours);
    }
}

#[test]
fn filters_compare_long_ids_with_all_their_digits() {
    let text = r#"{ "wanted": 1234567890123456789, "items": [
        { "n": 1, "id": 1234567890123456788, "parent": 1234567890123456789 },
        { "n": 2, "id": 1234567890123456789, "parent": 1234567890123456789 },
        { "n": 3, "id": "1234567890123456789" },
        { "n": 4, "id": -1234567890123456789 },
        { "n": 5, "id": 7 },
        { "n": 6, "id": 1e+30 }
    ] }"#;
    let index = JsonIndex::of(text).unwrap();
    let rows = [
        ("@.id == 1234567890123456789", "[2]"),
        ("@.id == 1234567890123456790", "[]"),
        ("@.id == '1234567890123456789'", "[3]"),
        ("@.id == $.wanted", "[2]"),
        ("@.id == @.parent", "[2]"),
        ("@.id > 1234567890123456788", "[2,6]"),
        ("@.id < 1234567890123456789 && @.id > 0", "[1,5]"),
        ("@.id < -1234567890123456788", "[4]"),
    ];

    for (filter, expected) in rows {
        let path = JsonPath::new(&format!("$.items[?{filter}].n")).unwrap();

        assert_eq!(path.find(index.root(text)).unwrap().json_text(), expected, "{filter}");
    }
}
