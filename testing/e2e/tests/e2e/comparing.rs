//! `compare` and `baseline`, with the latencies of real runs.

use std::ffi::OsStr;

use hyperscale_testkit::World;

#[test]
fn two_runs_are_compared_and_a_regression_ends_with_99() {
    let world = World::quiet();
    let target = world.target();
    let run = |delay: u32| {
        let text = format!(
            "name: compared\ntarget: {}\nworkflows:\n  main:\n    load: {{ rate: 200/s, duration: 5s }}\n    \
             steps: [ {{ name: get, get: /delay/{delay} }} ]\n",
            target.url("")
        );
        let test = world.write("compared.yaml", text);
        world.run([OsStr::new("run"), test.as_os_str(), OsStr::new("--quiet")]).expect(0);
        let listed = world.run(["history", "--last", "1"]);
        listed.stdout.split_whitespace().next().unwrap().to_owned()
    };
    let (fast, slow) = (run(20), run(60));

    let worse = world.run(["compare", &fast, &slow, "--check"]);
    let better = world.run(["compare", &slow, &fast, "--check"]);
    let last = world.run(["compare"]);
    world.run(["baseline", &fast]).expect(0);
    let judged = world.run(["results", "last", "--baseline"]);

    assert!(judged.stderr.contains(&format!("hyperscale baseline {slow}")), "{judged}");
    worse.expect(99);
    assert!(
        worse.stdout.starts_with("WORSE: p") && worse.stdout.contains("of main/get rose"),
        "{worse}"
    );
    better.expect(0);
    assert!(better.stdout.starts_with("BETTER: "), "{better}");
    last.expect(0);
    assert!(last.stdout.contains("! the steps of main differ"), "{last}");
    judged.expect(99);
    assert!(judged.stdout.contains("WORSE: p"), "{judged}");
}
