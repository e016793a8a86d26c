//! Tests of selectors, and of the search in the start of a page.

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

/// Tags in any order, as on a page that a browser has to repair.
fn tag_soup() -> impl Strategy<Value = Vec<&'static str>> {
    let pieces = "<b class=a>|</b>|<a id=x>|</a>|<span class=a>|</span>|<p>|</p>|<div class=a>|</div>|\
        <div id=x>|<table>|</table>|<tr>|<td class=a>|</td>|<input name=n>|<input type=hidden class=a>|\
        <form id=x>|</form>|<li>|<select>|<option>|<svg>|</svg>|<template>|</template>|<head id=x>|</head>|\
        <meta name=n>|<title>t</title>|<body class=a>|</body>|<HTML id=x>|<frameset>|text| ";
    vec(select(pieces.split('|').collect::<Vec<_>>()), 0..8)
}

/// The first match, with its content and the names of its ancestors.
fn first_match(tree: &Tree, selector: &Selector) -> Option<String> {
    let element = tree.select(selector, &|| true).next()?;
    let mut description: String = element.ancestors().map(Element::name).collect();
    tree.render(element.node, &mut description);
    Some(description)
}

/// The first match, if the parser could stop early for it.
fn early_match(text: &str, selector: &Selector) -> Option<String> {
    let mut found = None;
    parse_until(text, &mut |_| true, &mut |start| {
        let first = start.tree.select(selector, &|| true).next();
        if first.is_some_and(|element| start.is_final(element)) {
            found = first_match(start.tree, selector);
        }
        found.is_some()
    });
    found
}

/// Enough comments for the parser to offer the start of the page.
fn comments() -> String {
    "<!---->".repeat(lexer::TOKENS_PER_CHECK)
}

#[test]
fn the_start_of_an_ordinary_page_is_enough_for_its_first_match() {
    let head = "<!doctype html><html><head><meta name=csrf content=1>";
    let body = "</head><body><a href=/>Home</a><form id=f><p><input name=csrf value=2>";
    let page = format!("{head}{}{body}{}</form></body></html>", comments(), comments().repeat(8));

    for text in ["meta[name=csrf]", "form#f input", "body > a"] {
        let selector = Selector::css(text).unwrap();

        assert!(selector.depends_only_on_ancestors(), "{text}");
        assert!(early_match(&page, &selector).is_some(), "{text}");
    }
}

#[test]
fn a_match_that_later_markup_changes_is_not_final() {
    for (text, start, rest) in [
        ("b", "<table><tr><td><b>1</b></td></tr>", "<b>2</b></table>"),
        ("span input", "<b><span><p><input>", "</b>"),
        (".a", "<p class=a>1</p>", "<BODY class=a>"),
        ("div", "<div></div>", "<frameset>"),
        ("head", "<head></head>", "<title>t</title>"),
        ("p", "<p>1", "2"),
    ] {
        let selector = Selector::css(text).unwrap();
        let in_page = |page: &str| first_match(&parse(page, &mut |_| true), &selector);
        assert_ne!(in_page(start), in_page(&format!("{start}{rest}")), "{text}");

        assert_eq!(early_match(&format!("{start}{}{rest}", comments()), &selector), None, "{text}");
    }
}

#[test]
fn selectors_that_look_at_other_elements_need_the_whole_page() {
    for text in ["li:last-child", "p:empty", "div:has(b)", "a, :not(:only-child)"] {
        assert!(!Selector::css(text).unwrap().depends_only_on_ancestors(), "{text}");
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
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(feature = "slow-tests") { 20_000 } else { 1_000 }))]

    #[test]
    fn an_early_match_is_the_first_match_of_the_whole_page(
        start in prop_oneof![page(), tag_soup().prop_map(|tags| tags.concat())],
        rest in tag_soup(),
        parts in vec(select(vec!["div", "*", ".a", "#x", "input", "[name=n]", "b", "span", "li", "td", "p", "head", "svg"]), 1..3),
    ) {
        let selector = Selector::css(&parts.join(" ")).unwrap();
        let text = format!("{start}{}{}", comments(), rest.concat());

        if let Some(found) = early_match(&text, &selector) {
            prop_assert_eq!(Some(found), first_match(&parse(&text, &mut |_| true), &selector));
        }
    }
}
