//! Tests of CSS selectors and XPaths.

use hyperscale_plan::expr::Value;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::compiled_xpath::Usage;
use super::*;
use crate::tests::{Page, seeded};
use crate::{EvalError, Unreadable};

const SHOP: &str = r#"<!doctype html><title>A &amp; B</title><meta name="t" content="m&#x3D;">
<form id="pay" action="/pay?a=1&amp;b=2&copy=3"><input name="csrf" value="k&#43;9/Q&#x3D;"><input name="e">
</form><h1> Gr&uuml;&szlig;e, <b>Ann</b> </h1><ul><li>a<li class="on">b</ul><table><tr><td>1<td>2</table>
<script>if (a &amp;&lt; b) {}</script><!-- <h1>no</h1> --><template><h1>no</h1></template>"#;

const SOAP: &str = r#"<?xml version="1.0"?>
<s:Envelope xmlns:s="urn:soap"><s:Body><Order xmlns="urn:shop" xmlns:x="urn:x" id="007" x:note="a&#10;&lt;">
<Item>A &amp; <![CDATA[<B>]]></Item><Item price="1.10">C</Item><x:Item/></Order></s:Body></s:Envelope>"#;

fn list(found: Result<Vec<Value>, EvalError>) -> String {
    Value::List(found.unwrap().into()).json_text()
}

#[test]
fn selectors_find_what_a_browser_finds() {
    let rows = [
        ("input[name=csrf]", r#"["k+9/Q="]"#),
        ("form#pay input", r#"["k+9/Q=",""]"#),
        ("input::attr(value)", r#"["k+9/Q="]"#),
        ("form::attr(ACTION)", r#"["/pay?a=1&b=2&copy=3"]"#),
        ("meta[name='t']", r#"["m="]"#),
        ("title", r#"["A & B"]"#),
        ("h1::text", r#"["Grüße, Ann"]"#),
        ("li", r#"["a","b"]"#),
        ("ul > li:last-child, li:has(+ .on)", r#"["a","b"]"#),
        ("table tbody td", r#"["1","2"]"#),
        ("script", r#"["if (a &amp;&lt; b) {}"]"#),
        ("[action='/pay?a=1&b=2&copy=3']::attr(id)", r#"["pay"]"#),
        ("nav", "[]"),
    ];
    for (selector, expected) in rows {
        let page = Page::of("text/html", SHOP);
        assert_eq!(
            list(Css::new(selector).unwrap().find(&page, Matches::All)),
            expected,
            "{selector}"
        );
    }
}

#[test]
fn rows_need_no_table_and_xml_is_not_read_as_html() {
    let css = Css::new("td").unwrap();

    assert_eq!(
        list(css.find(&Page::of("text/html", "<tr><td>1<td>2"), Matches::All)),
        r#"["1","2"]"#
    );
    assert!(css.find(&Page::of("application/rss+xml", "<td/>"), Matches::First).is_err());
}

#[test]
fn usual_selectors_leave_the_rest_of_a_long_page_unparsed() {
    let text = SHOP.to_owned() + &"<p>Product</p>".repeat(1_000);
    for selector in
        ["input[name=\"csrf\"]", "form#pay input::attr(value)", "h1", "li.on::attr(class)"]
    {
        let css = Css::new(selector).unwrap();
        let page = Page::of("text/html", &text);

        let found = css.find(&page, Matches::First).unwrap();

        assert!(page.trees().html.get().is_none(), "{selector}");
        assert_eq!(found, css.find(&page, Matches::All).unwrap()[..1], "{selector}");
    }
}

#[test]
fn selectors_find_what_a_browser_finds_in_misnested_tags() {
    for (text, selector, expected) in [
        ("<table><tr><td><b>1</b></td></tr><b>2</b></table>", "b", r#"["2"]"#),
        ("<b>1<p>2</b>3</p>", "b", r#"["1"]"#),
        ("<p><span>1<div>2</div></span>", "span", r#"["1"]"#),
        ("<a href=/1>1<a href=/2>2</a></a>", "a a::attr(href)", "[]"),
        ("<form id=a><form id=b><input value=1>", "#b input", "[]"),
    ] {
        let css = Css::new(selector).unwrap();

        let found = css.find(&Page::of("text/html", text), Matches::First);

        assert_eq!(list(found), expected, "{text}");
    }
}

#[test]
fn xpaths_tell_long_ids_apart() {
    let text = "<all><a id='9007199254740992'>x</a><a id=' 9007199254740993 '>y</a></all>";
    let rows = [
        ("//a[@id = 9007199254740993]", r#"["y"]"#),
        ("//a[9007199254740992=@id]", r#"["x"]"#),
        ("//a[@id != 9007199254740993]", r#"["x"]"#),
        ("//a[@id = '9007199254740992']", r#"["x"]"#),
        ("//a[@id > -9007199254740993]", r#"["x","y"]"#),
    ];

    for (path, expected) in rows {
        let found = XPath::new(path).unwrap().find(&Page::of("text/xml", text), Matches::All);

        assert_eq!(list(found), expected, "{path}");
    }
}

#[test]
fn xpaths_read_xml_and_html() {
    let rows = [
        (SOAP, "//Item", r#"["A & <B>","C"]"#),
        (SOAP, "concat(name(/Envelope/Body), ' ', name(//@x:note))", r#"["s:Body x:note"]"#),
        (SOAP, "//Order/@note", "[]"),
        (SOAP, "/s:Envelope/s:Body/Order/@id", r#"["007"]"#),
        (SOAP, "count(//x:Item)", "[1]"),
        (SOAP, "//Order/@x:note", r#"["a\n<"]"#),
        (SOAP, "//*[local-name()='Item'][@price > 1]/@price", r#"["1.10"]"#),
        (SOAP, "//Item[1]/text()", r#"["A & <B>"]"#),
        (SOAP, "namespace-uri(//Order) = 'urn:shop'", "[true]"),
        (SOAP, "number(//Missing)", "[]"),
        (SHOP, "//input[@name='csrf']/@value", r#"["k+9/Q="]"#),
        (SHOP, "//li[contains(., 'b')]/preceding-sibling::li", r#"["a"]"#),
        (SHOP, "//table/tbody/tr/td[last()]", r#"["2"]"#),
    ];
    for (text, path, expected) in rows {
        for kind in ["", "text/html", if text == SOAP { "text/xml" } else { "text/plain" }] {
            let found = XPath::new(path).unwrap().find(&Page::of(kind, text), Matches::All);
            assert_eq!(list(found), expected, "{path} as `{kind}`");
        }
    }
}

#[test]
fn mistakes_in_patterns_are_refused_before_the_test() {
    for selector in
        ["", "a[", "p:contains(x)", "//a", "a::attr()", "a::attr('x')", &":is(".repeat(99)]
    {
        assert!(Css::new(selector).is_err(), "{selector}");
    }
    for path in ["", "//a[", "//a[nope(.)]", "//a[$x]", "//a[contains(.)]", &"-".repeat(999)] {
        assert!(XPath::new(path).is_err(), "{path}");
    }
}

#[test]
fn an_unsearchable_document_differs_from_one_without_a_match() {
    let cause = |kind: &str, text: &str, path: &str| {
        let page = Page::of(kind, text);
        let found = XPath::new(path).unwrap().find(&page, Matches::First);
        assert_eq!(found.is_err(), page.unread.get().is_some());
        page.unread.get()
    };
    let wide = format!("<a>{}</a>", "<b/>".repeat(3_000));

    assert_eq!(cause("text/xml", "", "//a"), None);
    assert_eq!(cause("text/xml", "<a><b>", "//a"), Some(Unreadable::Broken));
    assert_eq!(cause("text/xml", "<a>&own;</a>", "//a"), Some(Unreadable::Broken));
    assert_eq!(cause("text/xml", &"<a>".repeat(100_000), "//a"), Some(Unreadable::TooLarge));
    assert_eq!(cause("text/html", &"<div>".repeat(100_000), "//a"), Some(Unreadable::TooLarge));
    assert_eq!(cause("text/xml", &wide, "//b[count(../b) = 0]"), Some(Unreadable::TooLarge));
}

#[test]
fn xml_that_uses_its_own_entities_is_refused_under_any_label() {
    let order = r#"<!-- 1 --><!DOCTYPE Order [<!ENTITY shop "Acme">]><Order>&shop;</Order>"#;
    let declared = format!(r#"<?xml version="1.0"?>{order}"#);
    let xhtml = r#"<?xml version="1.0"?><!DOCTYPE html><html><p>a&nbsp;b</p></html>"#;
    let text_of = |kind: &str, text: &str| {
        XPath::new("string(/*)").unwrap().find(&Page::of(kind, text), Matches::First)
    };

    for (kind, text) in [("", order), ("text/plain", order), ("text/html", &declared)] {
        let error = text_of(kind, text).unwrap_err();
        assert!(error.0.contains("shop"), "{kind}: {error:?}");
    }
    assert_eq!(list(text_of("text/html", xhtml)), "[\"a\u{a0}b\"]");
}

#[test]
fn ten_times_the_rows_take_ten_times_the_visits() {
    let visits = |path: &str, rows: usize| {
        let nodes = xml::parse(&format!("<r>{}</r>", "<i><n>1</n></i>".repeat(rows))).unwrap();
        nodes.visits_left.set(usize::MAX);
        search::evaluate(&paths::compile(&xpath_eval::parse(path).unwrap(), Usage::Value), &nodes)
            .unwrap();
        usize::MAX - nodes.visits_left.get()
    };
    for path in [
        "//i/following-sibling::i[1]/n",
        "//i/preceding-sibling::i[position() <= 2]",
        "//i/following-sibling::i",
        "//i/following-sibling::missing[1]",
        "//n/following::n",
        "//n/preceding::n[1]",
        "//n/preceding::i",
        "count(//i[preceding-sibling::i[1]/n = 1])",
        "//i[not(following-sibling::i)]",
    ] {
        let (few, many) = (visits(path, 100), visits(path, 1_000));

        assert!(many <= 11 * few, "{path}: {few} and {many}");
    }
}

#[test]
fn the_next_sibling_of_each_of_5000_elements_is_found() {
    let page = Page::of("text/xml", &format!("<r>{}</r>", "<i><n>1</n></i>".repeat(5_000)));

    let found = XPath::new("//i/following-sibling::i[1]/n").unwrap().find(&page, Matches::All);

    assert_eq!(found.unwrap().len(), 4_999);
}

#[cfg(feature = "slow-tests")]
#[test]
fn predicates_find_a_distant_sibling_for_each_of_50000_rows() {
    let rows = "<b>k</b>".repeat(25_000);
    let page = Page::of("text/xml", &format!("<r><h>1</h>{rows}<h>2</h><b/>{rows}</r>"));

    for (path, count) in [
        ("//b[not(following-sibling::u[1])]", 50_001),
        ("//b[following-sibling::h]", 25_000),
        ("//b[preceding-sibling::h[1] = 2]", 25_001),
    ] {
        assert_eq!(
            XPath::new(path).unwrap().find(&page, Matches::All).unwrap().len(),
            count,
            "{path}"
        );
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_selector_that_would_hold_the_core_is_refused() {
    let page = Page::of("text/html", &"<p></p>".repeat(7_000));

    assert!(Css::new(":not(h1 ~ p)").unwrap().find(&page, Matches::All).is_err());
    assert_eq!(page.unread.get(), Some(Unreadable::TooLarge));
}

fn document() -> impl Strategy<Value = String> {
    let leaf =
        select(vec!["1", "2", "<a/>", "<!--c-->", "<b id='1' x:k='2'/>"]).prop_map(str::to_owned);
    let nested = leaf.prop_recursive(4, 30, 4, |inner| {
        (
            select(vec!["a", "b", "x:a"]),
            select(vec!["", " id='1'", " id='2' k='1'"]),
            vec(inner, 0..5),
        )
            .prop_map(|(name, more, parts)| format!("<{name}{more}>{}</{name}>", parts.concat()))
    });
    vec(nested, 1..4).prop_map(|parts| format!("<a xmlns:x='urn:x'>{}</a>", parts.concat()))
}

fn relative_path() -> BoxedStrategy<String> {
    let step = |predicate: BoxedStrategy<String>| {
        let axes = "ancestor ancestor-or-self attribute child child descendant descendant-or-self following \
                    following-sibling namespace parent preceding preceding-sibling self";
        let tests = vec![
            "*",
            "*",
            "node()",
            "node()",
            "a",
            "b",
            "id",
            "x:a",
            "x:*",
            "y:*",
            "text()",
            "comment()",
        ];
        (select(axes.split(' ').collect::<Vec<_>>()), select(tests), vec(predicate, 0..3))
            .prop_map(|(axis, test, predicates)| format!("{axis}::{test}{}", predicates.concat()))
    };
    let path = move |predicate: BoxedStrategy<String>| {
        (vec(step(predicate), 1..3), select(vec!["/", "/", "//"]))
            .prop_map(|(steps, by)| steps.join(by))
    };
    let simple = select(vec![
        "[1]",
        "[1]",
        "[2]",
        "[0]",
        "[1.5]",
        "[last()]",
        "[position() < 3]",
        "[position() < 1]",
        "[position() = 1]",
        "[position() > 1]",
        "[@id = '1']",
        "[@* = '2']",
        "[. = 1]",
        "[a]",
        "[count(*)]",
        "[id(position())/@k]",
    ]);
    let simple = simple.prop_map(str::to_owned).boxed();
    let forms =
        vec!["[P]", "[not(P)]", "[P = 1]", "[count(P) > 1]", "[b or P]", "[(P | a)[1]/@id]"];
    let nested =
        (select(forms), path(simple.clone())).prop_map(|(form, path)| form.replace('P', &path));
    path(prop_oneof![4 => simple, 1 => nested].boxed()).boxed()
}

proptest! {
    #![proptest_config(seeded(1_000))]

    #[test]
    fn paths_find_what_the_library_finds(
        text in document(), path in relative_path(),
        form in select(vec!["//P", "//P", "(//node() | //@*)/P", "(//P)[2]", "boolean(//P)", "string(//P)"]),
    ) {
        let (nodes, path) = (xml::parse(&text).unwrap(), form.replace('P', &path));
        let expr = xpath_eval::parse(&path).unwrap();
        nodes.visits_left.set(usize::MAX);
        let namespaces = |prefix: &str| nodes.namespace(prefix).map(str::to_owned);
        let mut context = xpath_eval::EvaluationContext::new(nodes.root());
        context.namespaces = Some(&namespaces);

        let found = search::evaluate(&paths::compile(&expr, Usage::Value), &nodes);

        prop_assert!(found == xpath_eval::evaluate(&expr, &context), "{path}");
    }

    #[cfg(feature = "slow-tests")]
    #[test]
    fn no_document_and_no_pattern_makes_a_search_panic(
        text in "(<|>|/|a|b:|=|\"|&|;|#|!|\\[|-|\\?|xmlns| |é){0,30}",
        pattern in "(/|a|b|:|\\[|\\]|@|\\.|\\*|1|'|\\(|\\)| |=|#){1,8}",
    ) {
        let page = Page::of("", &text);
        let css = Css::new(&pattern).map(|css| css.find(&page, Matches::First));
        let xpath = XPath::new(&pattern).map(|path| path.find(&page, Matches::First));

        for found in [css, xpath].into_iter().flatten().flatten() {
            prop_assert!(found.len() <= 1);
        }
    }
}
