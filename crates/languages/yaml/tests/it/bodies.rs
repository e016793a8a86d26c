//! Body files, changes to captured JSON, and the messages for mistakes in them.

use hyperscale_yaml::Compiled;

use crate::sharing::compiled;

/// Compiles a test whose steps can send `body` as `order.json`.
fn test_with(steps: &str, body: &str) -> Result<Compiled, String> {
    let test = format!(
        "
include: shared.yaml
target: http://127.0.0.1
workflows:
  main:
    load: once
    steps:
      - {{ get: /, capture: {{ doc: {{ json: $ }} }} }}
      - {steps}
"
    );
    let shared = "vars: { shop: northern }";
    compiled(&[("t.yaml", &test), ("shared.yaml", shared), ("order.json", body)], &[])
}

fn messages(steps: &str, body: &str) -> String {
    match test_with(steps, body) {
        Ok(test) => test.warnings.iter().map(ToString::to_string).collect(),
        Err(errors) => errors,
    }
}

#[test]
fn a_template_can_use_included_names() {
    let cases = [
        "{ post: /, template: order.json }",
        "{ post: /, multipart: { order: { template: order.json } } }",
        "{ tcp: { to: '127.0.0.1:9' }, template: order.json }",
    ];

    for step in cases {
        let test = test_with(step, "\u{feff}[\"${vars.shop} shop\", ${doc}]\r\n").unwrap();

        let plan = String::from_utf8_lossy(&test.plan.to_bytes()).into_owned();
        assert!(plan.contains("northern shop") && !plan.contains('\u{feff}'), "{plan}");
        assert_eq!(test.warnings, []);
    }
}

#[test]
fn mistakes_in_a_template_point_to_its_line() {
    let cases = [
        ("{\n\"id\": ${dok}}", "order.json:2:9"),
        ("{\n\"id\": ${doc}\n\"more\": 1}", "order.json:3:"),
        ("[\"{{doc.id}}\"]", "write `${doc.id}`"),
    ];

    for (body, expected) in cases {
        let shown = messages("{ post: /, template: order.json }", body);

        assert!(shown.contains(expected), "{shown}");
    }
}

#[test]
fn a_plain_file_gets_a_warning_only_for_a_valid_placeholder() {
    let step = "{ post: /, file: order.json }";

    assert!(messages(step, r#"{"id":"${uuid()}"}"#).contains("`template: order.json`"));
    assert_eq!(messages(step, "echo ${HOME} ${1} $${doc} ${"), "");
}

#[test]
fn common_mistakes_get_the_line_to_write() {
    let cases = [
        ("{ post: /, file: order.json, template: true }", "write only `template: order.json`"),
        ("set: { doc.title: 'No. ${vu.id}' }", r#"write `'"No. " + string(vu.id)'`"#),
        ("set: { doc.due: 2030-05-01 }", r#"write `'"2030-05-01"'`"#),
        ("set: { other.title: 1 }", "capture or set a variable first"),
        ("unset: doc.id", "doc.without("),
        ("post: /\n        json: |-\n          { \"a\": 1 }", "remove the `|`"),
        ("get: /\n       name: a", "it starts in column 8, and the key above it in column 9"),
        ("get: /\n         name: a", "the indentation of this line does not fit"),
    ];

    for (steps, expected) in cases {
        let shown = messages(steps, "{}");

        assert!(shown.contains(expected), "{steps}: {shown}");
    }
}

#[test]
fn a_time_from_either_setup_stays_a_time() {
    for variable in ["test_start", "setup.test_start", "login"] {
        let text = format!(
            "
setup:
  - set: {{ test_start: now }}
workflows:
  main:
    load: once
    each_vu:
      setup:
        - set: {{ login: now }}
    steps:
      - get: http://127.0.0.1/
        when: now > {variable} + 1s
"
        );

        let test = compiled(&[("t.yaml", &text)], &[]).unwrap();

        let condition = format!("{:?}", test.plan.workflows[1].steps[0].when);
        assert!(condition.contains("TimeAdd"), "{variable}: {condition}");
    }
}
