use super::*;

const PIECES: &str = "<p>|</p>|<b>|</B >|<a href=/x?a=1&copy=2&b>|<a HREF='&amp;&lt;&quot' id = \"é\"x>|</a>|<br/>|<i a a>|\
    <input checked name= value>|<td>|<table>|</table>|<select>|<svg>|</svg>|<math>|<pre>|<template>|<frameset>|<title>|</title>|\
    <textarea>|</textarea/>|<script>|</script>|</scripts>|<style>|</STYLE>|<noscript>|</noscript>|<plaintext>|<!--|-->|--!>|<!-->|\
    <!DOCTYPE html>|<![CDATA[|<?x?>|<![endif]>|<!|<?|</>|<|>|/|=|\"|'| |\n|\r\n|\r|\0|text|é|\u{feff}|&|&amp;|&euro;|&notit;|&not|&a|&#43;|&#x2B;|\
    &#128;|&#0;|&#+5;|&#xD800;|&#1114112;|&nvlt;|<meta charset=koi8-r>|<html lang=a>|<body>";

#[test]
fn documents_are_those_that_html5ever_reads_alone() {
    let pieces: Vec<&str> = PIECES.split('|').collect();
    let cases =
        std::env::var("HYPERSCALE_FUZZ_CASES").map_or(4_000, |cases| cases.parse().unwrap());
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..cases {
        let text: String =
            (0..random.usize(1..12)).map(|_| pieces[random.usize(..pieces.len())]).collect();

        compare_with_html5ever(&text);
    }
}

const NAMES: &str = "html head body base link meta noframes noscript script style title template section fieldset \
    div address dialog search ol ul li dd dt dl p h1 h2 pre listing hr form button input select option optgroup iframe \
    textarea br img param a b i font table caption colgroup col tbody thead tfoot tr td th svg span my-own output \
    clipPath foreignObject desc g image object math nobr ruby rt xmp frameset menu center selectedcontent";
const ATTRIBUTES: &[&str] = &[
    "",
    "",
    "",
    "",
    " type=HIDDEN",
    " form=f",
    " viewbox=1 xlink:href=a VIEWBOX=2",
    " color=red",
    "/",
    " shadowrootmode=open",
];
const BETWEEN: &[&str] = &["a", " ", "\n", "\n b", "&#32;", "&NewLine;c", "<!--c-->", "< "];
const STARTS: &[&str] = &[
    "",
    "<!doctype html>",
    " <!-- a --><!DOCTYPE HTML PUBLIC \"-//W3C//DTD HTML 4.01//EN\">",
    "<!doctype html><html><head></head><body>",
    "<body><form><p>",
    "<!doctype html><table>",
    "<table><tr><td>",
    "<template>",
    "<select>",
    "<svg>",
];

/// Mostly well nested, from a few names, so that these meet each other.
fn nested(random: &mut fastrand::Rng) -> String {
    let all: Vec<&str> = NAMES.split(' ').collect();
    let names = random.choose_multiple(all, 4);
    let (mut text, mut open) = ((*random.choice(STARTS).unwrap()).to_owned(), Vec::new());
    for _ in 0..random.usize(..14) {
        let name = match random.usize(..6) {
            0 => {
                random.choice(["p", "div", "li", "td", "tr", "b", "span", "table", "body"]).unwrap()
            }
            _ => names[random.usize(..names.len())],
        };
        match random.usize(..8) {
            0..3 => {
                text += &format!("<{name}{}>", random.choice(ATTRIBUTES).unwrap());
                open.push(name);
            }
            3 | 4 => text.extend(open.pop().map(|name| format!("</{name}>"))),
            5 => text += &format!("</{name}>"),
            _ => text += random.choice(BETWEEN).unwrap(),
        }
    }
    text
}

fn is_built_directly(text: &str) -> bool {
    direct::build(text, &mut |_| true, &mut |_| false).is_some()
}

#[test]
fn trees_that_are_built_directly_are_those_of_html5ever() {
    let default = if cfg!(feature = "slow-tests") { 10_000 } else { 2_000 };
    let cases =
        std::env::var("HYPERSCALE_FUZZ_CASES").map_or(default, |cases| cases.parse().unwrap());
    let (mut random, mut direct) = (fastrand::Rng::with_seed(1), 0);
    for _ in 0..cases {
        let text = nested(&mut random);

        compare_with_html5ever(&text);
        direct += usize::from(is_built_directly(&text));
    }
    assert!(direct > cases / 4, "{direct}");
}

#[test]
fn a_repeated_body_adds_the_attributes_that_are_missing() {
    let tree = parse("<body a=1><p b=2><body a=3 c=4><body c=5 d=6>", &mut |_| true);

    let mut html = String::new();
    tree.render(0, &mut html);

    assert_eq!(html, r#"<html><head></head><body a="1" c="4" d="6"><p b="2"></p></body></html>"#);
}

#[test]
fn an_ordinary_page_is_built_directly() {
    let page = "<!DOCTYPE html PUBLIC \"-//W3C//DTD XHTML 1.0 Strict//EN\">\n<html lang=en>\n<head><meta charset=utf-8>\
        <title>A</title><script>a < b</script></head>\n<body><nav><ul><li><a href=/><svg viewBox='0 0 1 1'><title>B</title>\
        <use xlink:href=#c /></svg></a><li>D</ul></nav><p>E<div></div></p></span><template><b>F</b></template><form>\
        <table>\n<col><tr><td><b>G<td><select><option>1<option>2</select></table><input></input><textarea>\nH</textarea>\
        </form></body></html>\n<!-- I -->";

    assert!(is_built_directly(page));
    compare_with_html5ever(page);
}

#[test]
fn the_lexer_reads_all_of_an_ordinary_page() {
    let page = "<!doctype html><title>A &amp; B</title><script>if (a < b) c()</script><!-- x -->\
                <a href=\"/?a=1&page=2\" class=b>1 < 2 &euro; &#43;</a><br/><svg><style/></svg><style></style>";

    assert_eq!(Feeder::new(page).feed(&mut |_| true), page.len());
}
