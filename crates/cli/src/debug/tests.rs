//! Tests of the plan and the output of a debug run.

use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_plan::{CheckIndex, RequestEntry, StepIndex};
use hyperscale_yaml::{CompileOptions, compile};

use super::*;

const TEST: &str = "target: http://127.0.0.1\nworkflows:\n  \
    buy: { after: [login], load: { vus: 50, duration: 30s }, steps: [ { name: pay, get: /b } ] }\n  \
    login: { load: { rate: 5/s, duration: 30s }, steps: [ { name: me, get: /a, check: [ status == 200 ], \
    capture: { token: { json: $.t } } } ] }\n  \
    browse: { load: once, steps: [ { get: /c } ] }\nthresholds: [ failed < 1% ]\n";

fn plan() -> Plan {
    let options = CompileOptions {
        protocols: hyperscale_protocols::ALL,
        name: "test.yaml",
        sets: &[],
        environment: &|_| None,
        read_file: &|_, _| Err("no files here".into()),
        read_script: &hyperscale_yaml::no_scripts,
    };
    compile(TEST.as_bytes(), &options).unwrap_or_else(|error| panic!("{error}")).plan
}

#[test]
fn the_workflows_run_in_the_order_of_their_dependencies() {
    let mut plan = plan();

    run_in_turn(&mut plan);

    let after = |index: usize| {
        let after = plan.workflows[index].after.workflows.iter();
        after.map(|index| plan.workflows[usize::from(index.0)].name.as_str()).collect::<Vec<_>>()
    };
    assert_eq!((after(0), after(1), after(2)), (vec!["login"], vec![], vec!["buy"]));
    plan.validate().unwrap();
}

fn entry() -> RequestEntry {
    RequestEntry {
        part: None,
        workflow: WorkflowIndex(1),
        step: StepIndex(1),
        attempt: 1,
        outcome: Outcome::Http4xx,
        error: "check failed: status == 200".to_owned(),
        page: None,
        exchanges: vec![(
            "GET /a HTTP/1.1\r\nhost: a\r\n\r\n".to_owned(),
            "HTTP/1.1 401 Unauthorized\r\n\r\n\u{1b}[2Jno".to_owned(),
        )],
        latency: Duration::from_millis(12),
        first_byte: Some(Duration::from_millis(11)),
        connect: None,
        tls: None,
        checks: vec![(CheckIndex(0), false)],
        variables: vec![("token".to_owned(), "\"x\"".to_owned())],
        whole: None,
    }
}

#[test]
fn a_request_is_shown_with_its_response_checks_and_variables() {
    let mut printer = Printer::new(plan(), None, false).unwrap();
    let request = TranscriptEntry::Request(Box::new(entry()));

    let (first, second) = (printer.text(&request), printer.text(&request));

    let expected = "✗ login/me  http_4xx\n  > GET /a HTTP/1.1\n  > host: a\n  < HTTP/1.1 401 \
                    Unauthorized\n  <\n  <  [2Jno\n  ✗ check \
                    status == 200\n  token = \"x\"\n  first byte 11.0 ms, total 12.0 ms\n\n";
    assert_eq!(first, expected);
    assert!(!second.contains("token"), "only what has changed is shown: {second}");
    assert_eq!(printer.last_line(None), "2 of 2 requests failed: login/me, login/me");
}

#[test]
fn one_step_can_be_selected_and_a_typo_gets_a_hint() {
    let mut printer = Printer::new(plan(), Some("pay"), false).unwrap();

    assert_eq!(printer.text(&TranscriptEntry::Request(Box::new(entry()))), "");
    let error = Printer::new(plan(), Some("payy"), false).err().unwrap();
    assert!(error.message().contains("buy/pay"), "{error}");
}
