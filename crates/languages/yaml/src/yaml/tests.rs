use super::*;

fn first_error(text: &str) -> String {
    format!("{:?}", parse(0, text).unwrap_err().first())
}

#[test]
fn spans_are_byte_offsets_in_the_source() {
    let text = "é: [ äb, \"c d\" ]\n";

    let root = parse(0, text).unwrap();

    let Kind::Map(entries) = &root.kind else { panic!("no map: {root:?}") };
    let Kind::List(items) = &entries[0].1.kind else { panic!("no list: {root:?}") };
    let cut = |span: Span| &text[span.start as usize..span.end as usize];
    assert_eq!(cut(entries[0].0.span), "é");
    assert_eq!(cut(items[0].span), "äb");
    assert_eq!(cut(items[1].span), "\"c d\"");
}

#[test]
fn hostile_files_end_in_an_error() {
    let mut bomb = String::from("a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n");
    for level in 1..12 {
        let refs = vec![format!("*a{}", level - 1); 10].join(", ");
        bomb.push_str(&format!("a{level}: &a{level} [{refs}]\n"));
    }

    assert!(first_error(&bomb).contains("contains more than"), "{}", first_error(&bomb));
    assert!(first_error(&"[".repeat(100_000)).contains("nested"));
    assert!(first_error(&"{a: ".repeat(100_000)).contains("nested"));
    assert!(first_error(&"- ".repeat(100_000)).contains("nested"));
    assert!(first_error("a: &a [*a]").contains("alias"));
    assert!(first_error("a: 1\na: 2").contains("duplicate key"));
    assert!(first_error("a: b\0").contains("NUL"));
    assert!(first_error(&"x".repeat(FILE_BYTES_MAX + 1)).contains("bytes"));

    let long = format!("a: &a {}\nb: [{}]", "x".repeat(900_000), ["*a"; 1_000].join(","));
    assert!(first_error(&long).contains("bytes of text"));
}

#[test]
fn collections_count_as_values_only_when_an_alias_copies_them() {
    let row = format!("[{}]", "[],".repeat(1_000));
    let row_count = limits::NODES_MAX / 1_000 + 1;

    let written = format!("- {row}\n").repeat(row_count);
    let copied = format!("- &row {row}\n{}", "- *row\n".repeat(row_count));

    assert!(parse(0, &written).is_ok());
    assert!(first_error(&copied).contains("more than 100000 values"));
}

#[test]
fn plain_scalars_follow_the_core_schema() {
    let meaning = |text: &str| {
        let scalar = Scalar { text: text.into(), is_plain: true, is_block: false, verbatim: None };
        format!("{:?}", scalar.typed_value())
    };

    assert_eq!(meaning("yes"), "Text(\"yes\")");
    assert_eq!(meaning("12"), "Int(12)");
    assert_eq!(meaning("1e3"), "Float(1000.0)");
    assert_eq!(meaning("0x1f"), "Int(31)");
    assert_eq!(meaning("1.2.3"), "Text(\"1.2.3\")");
    assert_eq!(meaning("~"), "Null");
}
