//! An override of a test file takes effect, or is refused.

use hyperscale_plan::{Action, Load, Plan};
use hyperscale_protocol_http::{known_url, origin_text};

use super::flag_tests::compile_file;

const SHOP: &str = "\
target: http://shop.test/api
vars: { size: 3, spare: 1 }
environments:
  staging: { target: 'https://staging.test' }
  misspelled: { vars: { sise: 5 } }
workflows:
  buy:
    load: { rate: 5/s, duration: 30s }
    steps:
      - get: /products?size=${vars.size}
        timeout: 1s
      - post: http://shop.test:80/api/orders
        timeout: 1s
";

fn plan(test: &str, flags: &str) -> Plan {
    compile_file("test.yaml", test, &Vec::from_iter(flags.split(' '))).unwrap().plan
}

fn refusal(test: &str, flags: &str) -> String {
    compile_file("test.yaml", test, &Vec::from_iter(flags.split(' '))).unwrap_err().to_string()
}

fn last_url(plan: &Plan) -> String {
    let Action::Request(request) = &plan.workflows[0].steps[1].action else { panic!("no request") };
    known_url(request).unwrap().into()
}

#[test]
fn an_absolute_url_that_repeats_the_target_moves_with_it() {
    for (flags, url, replaced) in [
        ("--environment staging", "https://staging.test/orders", &["http://shop.test"][..]),
        ("--set target=http://shop.test/api/v2", "http://shop.test/api/v2/orders", &[]),
        (
            "--environment staging --set target=http://mine.test",
            "http://mine.test/orders",
            &["http://shop.test", "https://staging.test"],
        ),
    ] {
        let plan = plan(SHOP, flags);

        assert_eq!(last_url(&plan), url, "{flags}");
        assert_eq!(Vec::from_iter(plan.net.replaced.iter().map(origin_text)), replaced);
    }
}

#[test]
fn a_url_that_cannot_move_off_the_replaced_origin_is_refused() {
    for url in ["http://shop.test/login", "https://shop.test/api/orders"] {
        let test = SHOP.replace("http://shop.test:80/api/orders", url);

        let message = refusal(&test, "--environment staging");

        assert!(message.contains("which this run replaces"), "{message}");
    }
}

#[test]
fn a_new_target_that_no_step_goes_to_is_refused() {
    let test = "workflows: { w: { load: once, steps: [ { get: 'http://shop.test/' } ] } }";

    let message = refusal(test, "--set target=http://staging.test");

    assert!(message.contains("the new target has no effect"), "{message}");
}

#[test]
fn a_value_that_nothing_uses_is_refused() {
    for (flags, words) in [
        ("--set vars.other=1", "nothing reads `vars.other`"),
        ("--set vars.spare=2", "nothing reads `vars.spare`"),
        ("--environment misspelled", "nothing reads `vars.sise`"),
        ("--set env.BSAE.default=http://staging.test", "nothing reads `env.BSAE`"),
        ("--set defaults.timeout=5s", "no step inherits `timeout`"),
        ("--set blocks.b=[{\"get\":\"/\"}]", "the block `b` is never used"),
        ("--rate 5 --rps 5", "exclude each other"),
    ] {
        let message = refusal(SHOP, flags);

        assert!(message.contains(words), "{flags}: {message}");
    }
}

#[test]
fn a_header_that_no_step_sends_is_refused() {
    let test =
        "workflows: { w: { load: once, steps: [ { websocket: { connect: 'ws://shop.test' } } ] } }";

    let message = refusal(test, "-H x-team:shop");

    assert!(message.contains("no HTTP step inherits the header `x-team`"), "{message}");
}

#[test]
fn a_number_of_vus_limits_a_rate_instead_of_replacing_it() {
    let expected = SHOP.replace("duration: 30s", "duration: 3s, max_vus: 2");

    let load = &plan(SHOP, "--vus 2 --duration 3s").workflows[0].load;

    assert!(matches!(load, Load::ConstantArrivalRate { .. }), "{load:?}");
    assert_eq!(*load, plan(&expected, "--insecure").workflows[0].load);
}

#[test]
fn a_rate_of_requests_is_divided_among_the_requests_of_an_iteration() {
    assert_eq!(plan(SHOP, "--rps 30").workflows[0].load, plan(SHOP, "--rate 15").workflows[0].load);
}

#[test]
fn a_rate_of_requests_is_refused_if_their_number_is_unknown() {
    for step in ["{ get: /, resources: true }", "{ get: /, when: 'vu.iteration > 3' }"] {
        let message = refusal(&format!("{SHOP}      - {step}\n"), "--rps 30");

        assert!(message.contains("--rps cannot count the requests of `buy`"), "{message}");
    }
}
