//! What a VU provides to its script: logs, tags, checks, exceptions, and the event loop.

use super::*;

#[test]
fn logs_show_values_as_k6_does() {
    let (_, lines) = run("console.log(NaN, -Infinity, undefined, null, 10n, { a: NaN }, 'a\\nb')");

    assert_eq!(lines, ["NaN -Infinity undefined null 10 {\"a\":null} a\nb"]);
}

#[test]
fn tags_of_the_test_are_those_of_its_vus() {
    let vu = "const { tags } = require('k6/execution').vu;";
    assert_eq!(
        value(&format!("{vu} return [tags, tags.team]")),
        r#"[{"scenario":"default","group":"","team":"shop"},"shop"]"#
    );
    assert_eq!(value(&format!("{vu} delete tags.team; return 'team' in tags")), "false");
}

#[test]
fn checks_and_groups_count_under_their_group() {
    let code = "group('a', () => { check(1, { one: (v) => v === 1 }); group('b', () => check(1, { two: false })) }); \
                check(1, { boom: () => { throw new TypeError('x') } })";
    let (result, lines) = run(code);

    assert_eq!(
        lines,
        ["::a::one true", "::a::b::two false", "end of ::a::b", "end of ::a", "::boom false"]
    );
    assert_eq!(result.unwrap_err().message, "TypeError: x");
}

#[test]
fn exceptions_have_their_source_position() {
    let (result, _) = run("\nconst f = () => null.x;\nf()");
    let error = result.unwrap_err().to_string();

    assert!(
        error.starts_with("TypeError: cannot read property 'x' of null\n\tat f (main.js:2:"),
        "{error}"
    );
}

#[test]
fn promises_and_timers_end_with_the_iteration() {
    let code = "return (async () => { let all = []; setTimeout(() => all.push(2), 20); setTimeout(() => all.push(1), 10); \
                const [a, b] = await Promise.all([http.asyncRequest('POST', '/', 'x'), http.asyncRequest('POST', '/', 'y')]); \
                await new Promise((done) => setTimeout(done, 30)); return [...all, a.body, b.body] })()";
    assert_eq!(value(code), r#"[1,2,"x","y"]"#);
}

#[test]
fn init_context_rules_are_enforced_both_ways() {
    assert!(program("require('k6/http').get('/')", Limits::default()).is_ok());
    let early = program("require('k6/http').get('/')", Limits::default()).unwrap();
    let mut vu = early.vu(Rc::new(RecordingHost::default())).unwrap();
    vu.load("{}".into()).unwrap();
    assert!(finish(&mut vu).unwrap_err().message.contains("not available in the init context"));
    let (late, _) = run("new (require('k6/metrics').Trend)('x')");
    assert!(late.unwrap_err().message.contains("only available in the init context"));
}

#[test]
fn reading_the_message_of_a_rejection_can_reject_another_promise() {
    let code = "
        class LazyError extends Error {
            get message() {
                Promise.reject('inner').catch(() => {});
                return 'outer';
            }
        }
        Promise.reject(new LazyError());";

    let (result, _) = run(code);

    assert_eq!(result.unwrap_err().message, "Error: unhandled promise rejection: outer");
}

#[test]
fn a_tag_with_a_long_name_can_be_replaced_read_and_deleted() {
    let code = "
        const { tags } = require('k6/execution').vu;
        const name = 'x'.repeat(2000);
        tags[name] = 'old';
        tags[name] = 'new';
        const stored = tags[name];
        delete tags[name];
        return [stored, Object.keys(tags)];";

    assert_eq!(value(code), r#"["new",["scenario","group","team"]]"#);
}

#[test]
fn math_functions_that_replace_those_of_the_c_library_keep_their_special_cases() {
    let results = value(
        "return [
            Math.hypot(3, 4, 12), Math.hypot(3e200, 4e200).toPrecision(3), Math.hypot(NaN, Infinity),
            Math.sinh(1).toFixed(12), 1 / Math.sinh(-0), Math.sinh(-1000),
            Math.cosh(-1).toFixed(12), Math.cosh(710).toPrecision(3), Math.cosh(NaN),
        ].join(' ');",
    );

    assert_eq!(
        results,
        r#""13 5.00e+200 Infinity 1.175201193644 -Infinity -Infinity 1.543080634815 1.12e+308 NaN""#
    );
}
