//! What follows from the pauses of a workflow.

use hyperscale_plan::longest_final_pause;
use hyperscale_yaml::Compiled;

use crate::sharing::compiled;

const STEADY: &str = "rate: 3/s, duration: 30s";

/// Compiles a workflow that sends a request, and then runs `steps`.
fn test_with(load: &str, steps: &str) -> Compiled {
    let text = format!(
        "
target: http://127.0.0.1
workflows:
  w:
    load: {{ {load} }}
    steps: [ {{ get: /a }}, {steps} ]"
    );
    compiled(&[("t.yaml", &text)], &[]).unwrap()
}

#[test]
fn the_default_max_vus_allows_for_think_time() {
    // The timeout of 10 s accounts for 30 VUs at 3/s.
    let cases = [
        (STEADY, "{ pause: 15s }, { get: /b }", 30 + 45),
        (STEADY, "{ pause: 5s..20s }", 30 + 60),
        (STEADY, "{ repeat: { times: 3, steps: [ { pause: 5s } ] } }", 30 + 45),
        (STEADY, "{ pause: '${vu.id}s' }", 30 + 90),
        ("rate: 3/s, duration: 30s, distribution: poisson", "{ pause: 12s }", 30 + 36 + 24),
        ("rate: 2000/s, duration: 1m", "{ pause: 15s }", 10_000 + 30_000),
    ];

    for (load, steps, vus) in cases {
        let test = test_with(load, steps);

        assert_eq!(test.plan.workflows[0].load.vus_max(), vus, "{load}: {steps}");
        assert_eq!(test.warnings, []);
    }
}

#[test]
fn a_max_vus_that_cannot_cover_the_pauses_gets_one_warning() {
    let with_limit = |vus: u32, steps| test_with(&format!("{STEADY}, max_vus: {vus}"), steps);

    let too_few = with_limit(20, "{ pause: 15s }");

    let messages: Vec<&str> = too_few.warnings.iter().map(|warning| &*warning.message).collect();
    assert_eq!(
        messages,
        ["iterations pause for 15s, so 3/s needs at least 46 VUs, but `max_vus` is 20"]
    );
    assert_eq!(too_few.plan.workflows[0].load.vus_max(), 20);
    assert_eq!(with_limit(46, "{ pause: 15s }").warnings, []);
    assert_eq!(with_limit(30, "{ when: vu.id == 1, pause: 15s }").warnings, []);
}

#[test]
fn the_final_pause_follows_the_last_request_that_is_always_sent() {
    let cases = [
        ("{ pause: 3s }, { get: /b }", 0),
        ("{ pause: 3s }, { log: done }, { pause: 1s..2s }", 5),
        ("{ pause: 3s }, { when: vu.id == 1, get: /b }", 3),
        ("{ pause: 9s }, { repeat: { times: 4, steps: [ { get: /b }, { pause: 2s } ] } }", 2),
    ];

    for (steps, seconds) in cases {
        let plan = test_with(STEADY, steps).plan;

        assert_eq!(longest_final_pause(&plan.workflows[0].steps).as_secs(), seconds, "{steps}");
    }
}
