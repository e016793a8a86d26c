//! The top-level `setup` and `teardown`, and the rendezvous.

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::{Action, After, LocalIndex, Plan, walk};

use crate::sharing::compiled;

const TENANT: &str = "
target: http://127.0.0.1
teardown:
  - delete: /tenants/${setup.tenant}
setup:
  - post: /tenants
    capture:
      tenant: { json: $.id }
      unread: { json: $.logo }
  - get: /ready
workflows:
  main:
    load: { vus: 10, iterations: 1 }
    steps:
      - get: /tenants/${tenant}
";
const STEPS: &str = "workflows.main.steps";

fn plan_with(sets: &[(&str, &str)]) -> Plan {
    compiled(&[("t.yaml", TENANT)], sets).unwrap().plan
}

fn workflow_names(plan: &Plan) -> Vec<&str> {
    plan.workflows.iter().map(|workflow| workflow.name.as_str()).collect()
}

#[test]
fn setup_and_teardown_surround_the_workflows() {
    let plan = plan_with(&[]);

    assert_eq!(workflow_names(&plan), ["setup", "main", "teardown"]);
    let [setup, main, teardown] = [0, 1, 2].map(|index: usize| &plan.workflows[index]);
    assert!(setup.is_setup() && !main.is_lifecycle() && teardown.is_teardown());
    assert_eq!(main.after, After { workflows: vec![WorkflowIndex(0)], any_end: false });
    assert_eq!(teardown.after.workflows, [WorkflowIndex(0), WorkflowIndex(1)]);
    let published = Vec::from_iter(setup.publish.iter().map(|value| value.name.as_str()));
    assert_eq!(published, ["tenant", "(cookies)"]);
}

#[test]
fn an_included_setup_can_be_changed_by_an_environment() {
    let test = "
include: tenant.yaml
environments:
  staging:
    setup:
      max_duration: 20m
      steps:
        - set: { tenant: 7 }
    teardown: []
";
    let files = [("t.yaml", test), ("tenant.yaml", TENANT)];

    let usual = compiled(&files, &[]).unwrap().plan;
    let staging = compiled(&files, &[("environment", "staging")]).unwrap().plan;

    assert_eq!(usual.workflows, plan_with(&[]).workflows);
    assert_eq!(workflow_names(&staging), ["setup", "main"]);
    assert_eq!(staging.workflows[0].load.duration().as_secs(), 1_200);
}

#[test]
fn a_vu_that_assigns_a_variable_of_the_setup_starts_with_its_value() {
    let plan = plan_with(&[(STEPS, "[ { set: { tenant: tenant + 1 } }, { get: /a } ]")]);

    let value = Expr::Var(Var::Published(WorkflowIndex(0), "tenant".to_owned()));
    assert_eq!(plan.workflows[1].vu_setup[0].action, Action::Set { local: LocalIndex(0), value });
}

#[test]
fn the_setup_sends_a_default_only_once_it_has_its_value() {
    for default in ["{ auth: { bearer: '${tenant}' } }", "{ headers: { x-id: '${tenant}' } }"] {
        let plan = plan_with(&[("defaults", default)]);

        let mut reads = [false; 2];
        for (step, has_read) in plan.workflows[0].steps.iter().zip(&mut reads) {
            walk::step_expressions(step, &mut |expr| {
                *has_read |= matches!(expr, Expr::Var(Var::Local(_)));
            });
        }

        assert_eq!(reads, [false, true], "{default}");
    }
}

#[test]
fn other_spellings_get_the_line_to_write() {
    let cases = [
        ("workflows.main.setup", "[ { get: /a } ]", "each_vu: { setup:"),
        ("workflows.main.on_stop", "[ { get: /a } ]", "each_vu: {"),
        ("workflows.setup", "{ load: once, steps: [ { get: /a } ] }", "rename this workflow"),
        ("setup", "{ post: /a }", "start each step with `-`"),
        (STEPS, "[ { get: '/${tenent}' } ]", "`tenant`"),
        (STEPS, "[ { rendezvous: 10 } ]", "pause: { until: 10s }"),
        (STEPS, "[ { sync: { vus: 10 } } ]", "pause: { until: 10s }"),
        (STEPS, "[ barrier ]", "pause: { until: 10s }"),
        (STEPS, "[ { pause: { until: 1s, sd: 1s } } ]", "cannot be combined"),
    ];

    for (path, value, advice) in cases {
        let errors = compiled(&[("t.yaml", TENANT)], &[(path, value)]).unwrap_err();

        assert!(errors.contains(advice), "{value}: {errors}");
    }
}

#[test]
fn a_rendezvous_that_cannot_work_gets_a_warning() {
    let once = "{ vus: 20, iterations: 1 }";
    let looping = "{ vus: 20, duration: 1m }";
    let cases = [
        (once, "'${3000 - now % 3000}ms'", Some("several waves")),
        (looping, "{ until: 3s }", Some("add `every: 3s`")),
        (looping, "{ until: 5m }", Some("before this rendezvous")),
        (looping, "{ until: 3s, every: 1s }", None),
        (once, "{ until: 3s }", None),
    ];

    for (load, pause, warning) in cases {
        let steps = format!("[ {{ post: /login }}, {{ pause: {pause} }}, {{ post: /tickets }} ]");
        let sets = [("workflows.main.load", load), (STEPS, steps.as_str())];

        let test = compiled(&[("t.yaml", TENANT)], &sets).unwrap();

        let text: String = test.warnings.iter().map(ToString::to_string).collect();
        assert!(warning.map_or(text.is_empty(), |words| text.contains(words)), "{pause}: {text}");
    }
}
