//! Body templates, edited documents, and dates.

use hyperscale_model::{SplitMix, calendar};
use hyperscale_plan::expr::{Value, Var};
use hyperscale_plan::{CaptureFrom, CaptureIndex};
use proptest::prelude::*;

use super::{Page, refusal, seeded, value, with_names};
use crate::{
    BodySyntax, CompiledCapture, EvalError, Render as _, Scope, compile_body, dates, parse_json,
};

/// A scope in which every variable, such as `count`, has one value.
struct Captured {
    value: Value,
    random: SplitMix,
}

impl Scope for Captured {
    fn variable(&self, _: &Var) -> Result<Value, EvalError> {
        Ok(self.value.clone())
    }

    fn random(&mut self) -> &mut SplitMix {
        &mut self.random
    }
}

fn body(text: &str, syntax: BodySyntax, value: Value) -> Result<String, EvalError> {
    let compiled = with_names(false, |names| compile_body(text, syntax, names)).unwrap();
    assert!(compiled.warnings.is_empty(), "{:?}", compiled.warnings);

    let mut sent = String::new();
    compiled.template.render(&mut Captured { value, random: SplitMix::new(1) }, &mut sent)?;
    Ok(sent)
}

fn evaluated(expr: &str, captured: Value) -> Result<String, EvalError> {
    body(&format!("${{{expr}}}"), BodySyntax::Text, captured)
}

#[test]
fn a_value_is_escaped_once_unless_it_is_raw() {
    let cases = [
        (BodySyntax::Json, r#"[${json_encode(count)}, "$${count}"]"#, r#"["<&", "${count}"]"#),
        (BodySyntax::Json, r#"[${vars.base}, "${vars.base}"]"#, r#"[10, "10"]"#),
        (BodySyntax::Xml, "${html_encode(count)} ${raw(count)}", "&lt;&amp; <&"),
        (BodySyntax::Xml, "<!-- <![CDATA[ -->${count}", "<!-- <![CDATA[ -->&lt;&amp;"),
        (BodySyntax::Form, "a=${count}&b=${url_encode(count)}", "a=%3C%26&b=%3C%26"),
    ];

    for (syntax, text, sent) in cases {
        assert_eq!(body(text, syntax, "<&".into()).unwrap(), sent);
    }
    assert!(body("${count}", BodySyntax::Xml, "\u{1}".into()).is_err());
}

#[test]
fn an_edit_leaves_the_rest_of_a_document_as_it_was() {
    let document = parse_json(r#"{"z":1.10,"a":[{"y":null,"b":2}]}"#).unwrap();
    let cases = [
        ("count + { z: 0, m: 1 }", r#"{"z":0,"a":[{"y":null,"b":2}],"m":1}"#),
        ("set_at(count, ['a', 0, 'b'], 3)", r#"{"z":1.10,"a":[{"y":null,"b":3}]}"#),
        ("count.without('z')", r#"{"a":[{"y":null,"b":2}]}"#),
        ("count - ['a', 'absent']", r#"{"z":1.10}"#),
        ("count.a.without(0)", "[]"),
        // Without an edit, the names are sorted.
        ("count", r#"{"a":[{"b":2,"y":null}],"z":1.10}"#),
    ];

    for (expr, json) in cases {
        assert_eq!(evaluated(expr, document.clone()).unwrap(), json, "{expr}");
    }
    for wrong in ["set_at(count, ['b', 'c'], 1)", "set_at(count, ['a', 1], 1)", "count - 'a[0]'"] {
        assert!(evaluated(wrong, document.clone()).is_err(), "{wrong}");
    }
}

#[test]
fn durations_move_the_current_time() {
    let cases = [
        ("now + 7d", "2000-03-07 00:00"),
        ("1h + now - 90m", "2000-02-28 23:30"),
        ("now + count * 1d", "2000-04-10 00:00"),
        ("time_parse('31.12.1959', '%d.%m.%Y') + 1d", "1960-01-01 00:00"),
    ];

    for (time, text) in cases {
        assert_eq!(value(&format!("time_format({time}, '%F %H:%M')")), Value::text(text));
    }
    assert_eq!(value("count + 1s"), Value::Float(42.0), "a plain number counts seconds");
    assert!(refusal("now / 1000 + 1h").contains("`(now + 1h) / 1000`"));
    assert!(refusal("'took ' + 1s").contains("`string(x)`"));
}

#[test]
fn a_captured_date_keeps_its_format_and_zone() {
    let cases = [
        ("2024-02-28", "2024-02-29"),
        ("2030-12-31T23:00:00.123456+02:00", "2031-01-01T23:00:00.123456+02:00"),
        ("1969-12-31 08:15", "1970-01-01 08:15"),
        ("2030-05-01T08:15-05:00", "2030-05-02T08:15-05:00"),
        ("2030-05-01 +02:00", "2030-05-02 +02:00"),
        ("9999-12-30 23:59:59.5", "9999-12-31 23:59:59.5"),
        ("Thu, 01 Jan 1970 00:00:00 GMT", "Fri, 02 Jan 1970 00:00:00 GMT"),
    ];

    for (date, next_day) in cases {
        assert_eq!(evaluated("count + 1d", date.into()).unwrap(), next_day);
    }
    assert!(evaluated("count + 1d", "2023-02-29".into()).is_err());
    for time in [Value::Int(951_782_400), Value::Int(951_782_400_000), "2000-02-29".into()] {
        assert_eq!(evaluated("time_format(count + 1d, '%F')", time).unwrap(), "2000-03-01");
    }
}

#[test]
fn a_capture_without_a_match_names_the_fields_where_its_path_ends() {
    let capture = CompiledCapture::new(&CaptureFrom::Json("$.items[0].price".to_owned())).unwrap();

    let advice = capture.advice(&Page::new());

    assert_eq!(advice, ": `$.items[0]` has `p`; `--debug` shows the response");
}

proptest! {
    #![proptest_config(seeded(128))]

    #[test]
    fn a_json_parser_reads_the_inserted_text(text in "(?s)[\"\\\\\n]{0,3}.{0,8}") {
        let template = r#"["\\", "\"${count}", ${count}]"#;

        let sent = body(template, BodySyntax::Json, Value::text(&text)).unwrap();

        let read: Vec<String> = serde_json::from_str(&sent).unwrap();
        prop_assert_eq!(read, ["\\".to_owned(), format!("\"{text}"), text]);
    }

    #[test]
    fn an_xml_parser_reads_the_inserted_text(text in "[\\]>&<\"'\né]{0,8}") {
        let template = "<r a='x]]${count}>'><b><![CDATA[x]]${count}>]]></b><c>x]]${count}&gt;</c></r>";
        let text = format!("{text}]");

        let sent = body(template, BodySyntax::Xml, Value::text(&text));

        let page = Page::of("application/xml", &sent.unwrap());
        for path in ["/r/@a", "/r/b", "/r/c"] {
            let capture = CompiledCapture::new(&CaptureFrom::Xpath(path.to_owned())).unwrap();
            let read = capture.extract(&page, CaptureIndex::First, &mut SplitMix::new(1));
            prop_assert_eq!(read, Some(Value::text(&format!("x]]{text}>"))));
        }
    }

    #[test]
    fn a_formatted_time_is_read_back(time in -60_000_000_000_000..250_000_000_000_000_i64) {
        let date = calendar::format(time - 90 * 60_000, "%FT%T.%L-01:30");

        prop_assert_eq!(dates::time_millis(&Value::text(&date)), Ok(time));
    }
}
