//! Units of recorded durations, shuffled unique rows, new forms of older keys, and names.

use hyperscale_plan::{OnEnd, Pick};
use hyperscale_yaml::Compiled;

use crate::sharing::compiled;

fn test_with(top: &str, steps: &str) -> Result<Compiled, String> {
    let text =
        format!("target: http://h\n{top}\nworkflows: {{ w: {{ load: once, steps: [{steps}] }} }}");
    compiled(&[("t.yaml", &text)], &[])
}

fn unit_error(unit: &str, value: &str) -> Option<String> {
    let metrics = format!("metrics: {{ tx: {{ kind: distribution, unit: {unit} }} }}");
    let steps = format!(
        "{{ get: /, capture: {{ a: {{ value: latency }}, b: {{ value: first_byte }} }} }}, \
         {{ set: {{ started: now, sum: a + b, scaled: a }} }}, \
         {{ set: {{ scaled: scaled * 1000 }} }}, {{ record: {{ tx: '{value}' }} }}"
    );
    test_with(&metrics, &steps).err()
}

#[test]
fn a_duration_in_another_unit_than_its_metric_is_refused() {
    for value in ["a + b", "sum", "sum / 2", "max(a, b)", "250ms"] {
        let error = unit_error("ms", value).unwrap_or_default();
        assert!(error.contains(&format!("`({value}) * 1000`")), "{value}: {error}");
    }
    assert!(unit_error("s", "now - started").unwrap().contains("/ 1000.0"));
}

#[test]
fn a_duration_in_the_unit_of_its_metric_is_accepted() {
    for value in ["(a + b) * 1000", "sum / 1ms", "scaled", "now - started"] {
        assert_eq!(unit_error("ms", value), None, "{value}");
    }
    assert_eq!(unit_error("s", "a + b"), None);
}

#[test]
fn double_braces_around_a_known_name_are_refused_unless_they_are_escaped() {
    let with_body =
        |body: &str| test_with("vars: { name: a }", &format!("{{ post: /, text: \"{body}\" }}"));

    assert!(with_body("Hello {{name}}").unwrap_err().contains("write `${vars.name}`"));
    assert!(with_body("Hello ${'{'}{name}}").is_ok());
    assert!(with_body("Hello {{guest}}").is_ok());
}

#[test]
fn shuffled_rows_that_stop_are_unique_rows_in_another_order() {
    let ids: Vec<u32> = (0..20).collect();
    let data = format!("data: {{ ids: {{ values: {ids:?}, pick: shuffle, on_end: stop }} }}");

    let test = test_with(&data, "{ get: '/${ids}' }").unwrap();

    let source = &test.plan.data[0];
    assert_eq!((source.pick, source.on_end), (Pick::Unique, OnEnd::Stop));
    let lines = str::from_utf8(&test.blobs[0].1).unwrap().lines();
    let mut rows: Vec<u32> = lines.map(|line| line.parse().unwrap()).collect();
    assert_ne!(rows, ids);
    rows.sort_unstable();
    assert_eq!(rows, ids);
}

#[test]
fn misplaced_regular_expressions_are_refused_with_advice() {
    let cases = [
        ("resources: ['!.*ads.*']", "use `*` for any text"),
        ("capture: { id: { url: true, regex: 'id=(.+)' } }", "whole.groups("),
    ];

    for (keys, advice) in cases {
        let errors = test_with("", &format!("{{ get: /, {keys} }}")).err().unwrap_or_default();
        assert!(errors.contains(advice), "{keys}: {errors}");
    }
}

#[test]
fn a_constant_or_a_workflow_can_be_named_thresholds() {
    let text = "
vars:
  thresholds: { slow: 500 }
workflows:
  thresholds:
    load: once
    steps:
      - get: http://h/${vars.thresholds.slow}
";

    let result = compiled(&[("t.yaml", text)], &[]);

    assert_eq!(result.err(), None);
}

#[test]
fn an_invalid_port_at_the_end_of_a_url_gets_a_warning() {
    let cases = [
        ("http://h:abc", "/", true),
        ("http://h", "http://h:65536", true),
        ("http://h:", "http://[::1]", false),
        ("http://h:80", "http://h:${vu.id}", false),
    ];
    for (target, url, is_invalid) in cases {
        let text = format!(
            "target: '{target}'\nworkflows: {{ w: {{ load: once, steps: [{{ get: '{url}' }}] }} }}"
        );

        let warnings = compiled(&[("t.yaml", &text)], &[]).unwrap().warnings;

        let has_warning =
            warnings.iter().any(|warning| warning.to_string().contains("invalid port"));
        assert_eq!(has_warning, is_invalid, "{text}");
    }
}

#[test]
fn a_variable_of_an_earlier_workflow_does_not_change_the_base_of_a_link() {
    let text = "
target: http://h/api
workflows:
  first:
    load: once
    steps:
      - set: { NAME: vu.id }
      - get: /${NAME}
  second:
    load: { vus: 1, iterations: 2 }
    steps:
      - { get: '${link}', when: vu.iteration > 0 }
      - { get: /, capture: { link: { header: location } } }
";

    let same_name = compiled(&[("t.yaml", &text.replace("NAME", "link"))], &[]).unwrap();
    let other_name = compiled(&[("t.yaml", &text.replace("NAME", "other"))], &[]).unwrap();

    assert_eq!(same_name.plan.workflows[1].steps, other_name.plan.workflows[1].steps);
}

#[test]
fn an_sse_step_is_pointed_to_events() {
    let error = test_with("", "{ sse: /stream }").map(drop).unwrap_err();

    assert!(error.contains("add `events` to a request"), "{error}");
}
