//! Tests of selectors. The tree is the reference implementation for the streaming scanner.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

/// Valid HTML, which leaves out some of the tags that it may.
fn page() -> impl Strategy<Value = String> {
    let attributes = || {
        let all =
            [" class=a", " class='a b'", " id=\"x\"", " name=n VALUE='1&#43;&amp=\r\n&lt;'", ""];
        select(all.to_vec())
    };
    let text = select(vec!["a", " b\r\n", "&amp;&uuml", "&no;", "<!-- <b> -->", "<br>", "é"]);
    let leaf = prop_oneof![
        text.prop_map(str::to_owned),
        attributes().prop_map(|attrs| format!("<input{attrs}>")),
        attributes().prop_map(|attrs| format!("<script{attrs}><b>&amp;</script>")),
        (attributes(), attributes()).prop_map(|(a, b)| format!("<span{a}>x<b{b}>y</b></span>")),
        attributes()
            .prop_map(|attrs| format!("<svg{attrs}><title>s</title><path{attrs}/><style/></svg>")),
        attributes().prop_map(|attrs| format!("<textarea{attrs}>\n<b>&lt;</textarea><img{attrs}>")),
        attributes().prop_map(|attrs| format!("<div><p{attrs}>one<p>two</div>")),
        attributes().prop_map(|attrs| format!("<select><option{attrs}>1<option>2</select>")),
    ];
    let flow = leaf.prop_recursive(4, 30, 4, move |inner| {
        (0..4, attributes(), vec(inner, 1..4)).prop_map(|(kind, attrs, parts)| match kind {
            0 => format!("<div{attrs}>{}</div>", parts.concat()),
            1 => format!("<SECTION{attrs}>{}</section>", parts.concat()),
            2 => format!("<ul><li{attrs}>{}</ul>", parts.join("<li>")),
            _ => format!("<table><tr><td{attrs}>{}</table>", parts.join("<td>")),
        })
    });
    vec(flow, 1..5).prop_map(|parts| format!("<!doctype html><title>t</title>{}", parts.concat()))
}

fn in_tree(text: &str, selector: &Selector, extract: Extract<'_>, limit: usize) -> Vec<String> {
    let tree = parse(text, &mut |_| true);
    tree.select(selector, &|| true)
        .filter_map(|element| extract.from(element))
        .take(limit)
        .collect()
}

#[test]
fn the_stream_answers_for_ordinary_pages() {
    let page = "<?xml version='1.0'?><!doctype html><TITLE>A &amp; B</TITLE><![endif]>\r\n\
        <svg><path d=1 /></svg><form id=f><p><input type=HIDDEN name=csrf value='k&#43;9'></form>";
    for (selector, value) in
        [("title", "A & B"), ("form#f input[type=hidden]", "k+9"), ("path", "")]
    {
        let stream = StreamSelector::new(&Selector::css(selector).unwrap()).unwrap();

        assert_eq!(
            stream.find(page, Extract::Value, 9),
            Some(vec![value.to_owned()]),
            "{selector}"
        );
    }
}

#[test]
fn the_stream_compares_decoded_attribute_values() {
    for (written, href, count) in [
        ("[href*='#']", "?a=1&#038;b=2", 0),
        ("[href*=amp]", "?a=1&amp;b=2", 0),
        ("[href='a[b]']", "a&#91;b&#93;", 1),
        ("[href^=a]", "&#97;b", 1),
        ("[href$=b]", "a&#98;", 1),
        ("[href~=b]", "a&#32;b", 1),
        ("[href*=utm]", "?a=1&utm_source=b", 1),
        ("[href*=copy]", "?a=1&copyright_year=1", 1),
    ] {
        let page = format!("<a href='{href}'>link</a>");
        let selector = Selector::css(written).unwrap();
        let stream = StreamSelector::new(&selector).unwrap();

        let found = stream.find(&page, Extract::Value, 9).unwrap();

        assert_eq!(found.len(), count, "{written}");
        assert_eq!(found, in_tree(&page, &selector, Extract::Value, 9), "{written}");
    }
}

#[test]
fn dialects_differ_in_case_white_space_and_templates() {
    let page = "<input type=TEXT><p> </p><div><template><b></b></template></div>";
    let tree = parse(page, &mut |_| true);
    for (text, in_css, in_k6) in [("[type=text]", 1, 0), ("p:empty", 0, 1), ("div:has(b)", 0, 1)] {
        let count = |selector| tree.filter(&selector, tree.descendants(0), &|| true).len();

        assert_eq!(count(Selector::css(text).unwrap()), in_css, "{text}");
        assert_eq!(count(Selector::k6(text, true).unwrap()), in_k6, "{text}");
    }
}

#[test]
fn ten_times_the_rows_take_ten_times_the_steps() {
    let steps = |selector: &Selector, rows: usize| {
        let tree = parse(&"<div><input></div>".repeat(rows), &mut |_| true);
        let asked = std::cell::Cell::new(0);
        tree.filter(selector, tree.descendants(0), &|| asked.replace(asked.get() + 1) < 1_000);
        asked.get()
    };
    for text in [
        "div:first-child ~ div input",
        "h1 ~ div",
        "div ~ div ~ h1 ~ div > input",
        "div:has(~ h1)",
        "div:has(+ div) input",
    ] {
        let selector = Selector::css(text).unwrap();

        let (few, many) = (steps(&selector, 500), steps(&selector, 5_000));

        assert!(many <= 11 * (few + 1), "{text}: {few} and {many}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(feature = "slow-tests") { 2_000 } else { 400 }))]

    #[test]
    fn chains_match_what_the_library_matches(
        text in page(),
        parts in vec((
            select(vec![" ", " > ", " + ", " ~ ", " ~ "]),
            select(vec!["div", "*", "*", ".a", "LI", "td:nth-child(2)", "input[name]", ":not(p)", ":has(b)"]),
        ), 1..4),
    ) {
        let written: String = parts.iter().flat_map(|(combinator, compound)| [*combinator, *compound]).collect();
        let tree = parse(&text, &mut |_| true);
        let found = |text: &str| tree.filter(&Selector::css(text).unwrap(), tree.descendants(0), &|| true);

        // Within `:is()`, the library follows the combinators.
        prop_assert_eq!(found(&format!("*{written}")), found(&format!(":is(*{written})")));
    }

    #[test]
    fn the_stream_finds_what_the_tree_finds(
        text in page(), limit in select(vec![1, usize::MAX]),
        parts in vec(select(vec!["div", "section", ".a", "#x", "input", "[name=n]", "b", "span.b", "li", "td", "tbody", "p", "ul", "script", "title", "svg", "[class^=a]", "[value]"]), 1..4),
        extract in select(vec![Extract::Value, Extract::Attribute("value"), Extract::Attribute("class")]),
    ) {
        let selector = Selector::css(&parts.join(" ")).unwrap();

        let found = StreamSelector::new(&selector).and_then(|stream| stream.find(&text, extract, limit));

        if let Some(found) = found {
            prop_assert_eq!(found, in_tree(&text, &selector, extract, limit));
        }
    }
}
