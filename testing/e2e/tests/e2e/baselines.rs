//! Gating a build on performance, against a target with a set delay.

use hyperscale_model::SplitMix;
use hyperscale_testkit::{Ended, Target, World, http, read_json};
use serde_json::{Value, json};

/// Writes a test with two steps. The first always takes 40 ms.
fn write_test(world: &World, target: &Target, load: &str, pay_ms: u32) {
    let text = format!(
        "name: shop\ntarget: {}\nworkflows:\n  main:\n    load: {load}\n    steps:\n      \
         - {{ name: list, get: /delay/40 }}\n      - {{ name: pay, get: /delay/{pay_ms} }}\n\
         thresholds: [ failed < 1% ]\n",
        target.url("")
    );
    world.write("shop.yaml", text);
}

const FEW: &str = "{ vus: 2, iterations: 2 }";

fn hyperscale(world: &World, line: &str) -> Ended {
    world.run(line.split(' '))
}

fn first_line(ended: &Ended) -> &str {
    ended.stdout.lines().next().unwrap_or_default()
}

fn text(world: &World, name: &str) -> String {
    std::fs::read_to_string(world.path(name)).unwrap()
}

/// What each release wrote: summaries in `local`, full results in `results`.
fn golden(release: &str) -> Value {
    let path = format!(
        "{}/../../crates/cli/tests/golden/{release}/answers.json",
        env!("CARGO_MANIFEST_DIR")
    );
    read_json(path.as_ref())
}

/// A summary of 1,000 requests in a minute that all took about `ms`.
fn summary(ms: f64) -> Value {
    let mut summary = golden("0.2.0")["local"][0].take();
    let mut step = summary["steps"][0].take();
    let us = |factor: f64| ms * factor * 1e3;
    step["name"] = json!("main/größe");
    step["latency_us"] = json!({
        "count": 1_000, "min": us(0.98), "mean": us(1.0), "p50": us(1.0), "p90": us(1.01),
        "p95": us(1.02), "p99": us(1.03), "p99_9": us(1.04), "max": us(1.05),
    });
    (summary["steps"], summary["duration_ms"]) = (json!([step]), json!(60_000));
    summary
}

#[test]
fn compare_says_why_it_skipped_a_run() {
    let world = World::new();
    let target = world.target();
    write_test(&world, &target, "{ rate: 50/s, duration: 1s, max_vus: 1 }", 100);
    hyperscale(&world, "run shop.yaml --out json=first.json").expect(115);
    hyperscale(&world, "run shop.yaml").expect(115);
    let first = read_json(&world.path("first.json"));
    let job = first["job"].as_str().unwrap();

    let refused = hyperscale(&world, "compare");

    assert!(refused.stderr.contains(&format!("skipped {job}: it was inconclusive")), "{refused}");
    hyperscale(&world, &format!("compare {job} last")).expect(0);
}

#[test]
fn a_file_gates_a_run_without_any_history() {
    let world = World::new();
    let target = world.target();
    // The history cannot be written.
    world.write("state", "");
    let load = "{ vus: 5, iterations: 6 }";
    write_test(&world, &target, load, 40);
    hyperscale(&world, "run shop.yaml --out json=main.json").expect(0);

    let equal =
        hyperscale(&world, "run shop.yaml --baseline=main.json --tolerance 900% --out json=-");
    write_test(&world, &target, "{ vus: 5, iterations: 1 }", 3_000);
    let line = "run shop.yaml --baseline=main.json --out json=./main.json --out junit=junit.xml";
    let slow = hyperscale(&world, line);

    equal.expect(0);
    assert!(equal.stderr.contains("did not change (tolerance 900 %)"), "{equal}");
    assert!(serde_json::from_str::<Value>(&equal.stdout).is_ok(), "{equal}");
    slow.expect(99);
    assert!(first_line(&slow).contains("worse than main.json: p50 of main/pay rose"), "{slow}");
    assert!(text(&world, "junit.xml").contains("<failure type=\"threshold\" message=\"worse than"));
    assert_eq!(read_json(&world.path("main.json"))["totals"]["requests"], 60, "the baseline");
}

#[test]
fn an_inconclusive_comparison_is_reported_and_does_not_pass() {
    let world = World::new();
    let target = world.target();
    write_test(&world, &target, FEW, 40);
    let check = |line: &str, code: i32, why: &str| {
        let ended = hyperscale(&world, &format!("{line} --out junit=junit.xml"));
        ended.expect(code);
        let (verdict, tag) =
            if code == 0 { ("PASSED", "<skipped") } else { ("INCONCLUSIVE", "<error") };
        assert!(
            first_line(&ended).contains(verdict) && first_line(&ended).contains(why),
            "{ended}"
        );
        let junit = text(&world, "junit.xml");
        assert!(junit.lines().any(|line| line.contains(tag) && line.contains(why)), "{junit}");
    };

    check("run --baseline shop.yaml --out json=few.json", 115, "no earlier run");
    check("results last --tolerance 10%", 115, "no earlier run");
    hyperscale(&world, "compare --tolerance 10%").refuses(115, &["no earlier run"]);
    check("results last --baseline=few.json", 115, "too few requests");
    hyperscale(&world, "compare few.json last").expect(115);
    std::fs::remove_dir_all(world.path("state")).unwrap();
    world.write("state", "");
    check("run shop.yaml --baseline", 115, "cannot be written");
    check("run shop.yaml --tolerance 10%", 115, "cannot be written");
}

#[test]
fn a_bad_file_is_reported_before_any_load() {
    let world = World::new();
    let target = world.target();
    write_test(&world, &target, FEW, 40);
    let good = summary(40.0).to_string();
    let changed = |key: &str, value: Value| {
        let mut summary = summary(40.0);
        *summary.pointer_mut(key).unwrap() = value;
        summary.to_string().into_bytes()
    };
    let files: [(Vec<u8>, &str); 12] = [
        (b"\xef\xbb\xbf\r\n".into(), "it is empty"),
        (b"<?xml version=\"1.0\"?>".into(), "HTML or XML"),
        (b"at_ms,step\n0,pay\n".into(), "text or CSV"),
        (b"\x1f\x8b\x08".into(), "compressed"),
        (b"{\"name\": \"gr\xf6\xdfe\"}".into(), "line 1 is not valid UTF-8"),
        (br#"{"root_group": {}, "metrics": {}}"#.into(), "format of k6"),
        (good.as_bytes()[..100].into(), "cut off"),
        (good.repeat(2).into(), "several JSON documents"),
        (changed("/schema", json!(2)), "later release"),
        (changed("/name", json!("search")), "the test `search`"),
        (changed("/steps/0/latency_us/p50", json!(1e300)), "contradict"),
        (changed("/steps", json!("none")), "invalid type"),
    ];

    hyperscale(&world, "run shop.yaml --baseline=a.json").refuses(113, &["--out json=a.json"]);
    for (bytes, why) in files {
        let path = world.write("a.json", &bytes);
        let ended = hyperscale(&world, "run shop.yaml --baseline=a.json --out json=a.json");
        ended.refuses(104, &["a.json", why]);
        assert_eq!(std::fs::read(path).unwrap(), bytes);
    }

    assert_eq!(target.counted().requests, 0);
    world.write("a.json", changed("/name", json!("shop")));
    drop(target);
    hyperscale(&world, "run shop.yaml --baseline=a.json --out json=./a.json").expect(114);
    assert!(world.path("a.json").exists(), "a run without a result keeps the baseline");
}

#[test]
fn files_are_read_however_they_were_saved() {
    let world = World::new();
    let clean = serde_json::to_string_pretty(&summary(40.0)).unwrap();
    world.write("after.json", summary(46.0).to_string());
    let compared = |before: &[u8], more: &str| {
        world.write("before.json", before);
        hyperscale(&world, &format!("compare before.json after.json --check --output json{more}"))
    };
    let marked = format!("\u{feff}{}\r\n", clean.replace('\n', "\r\n"));
    let expected = compared(clean.as_bytes(), "");

    expected.expect(99);
    for bytes in [
        marked.clone().into_bytes(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ] {
        assert_eq!(compared(&bytes, "").stdout, expected.stdout);
    }
    let tolerant = compared(clean.as_bytes(), " --tolerance 20%");
    tolerant.expect(0);
    assert_eq!(serde_json::from_str::<Value>(&tolerant.stdout).unwrap()["tolerance"], 0.2);
}

#[test]
fn summaries_and_results_of_each_release_are_read_and_damaged_ones_crash_nothing() {
    let (world, mut random) = (World::new(), SplitMix::new(1));
    for release in ["82e4026", "1349494", "0.2.0", "ede3cb24", "c35b14ca", "b5d4cd03"] {
        for kind in ["local", "results"] {
            let run = golden(release)[kind][0].take();
            let mut bytes = run.to_string().into_bytes();
            world.write("a.json", &bytes);

            let ended = hyperscale(&world, "compare a.json a.json --output json");

            let found: Value =
                serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{ended}"));
            let summary = run.get("summary").unwrap_or(&run);
            assert_eq!(found["before"], summary["job"], "{release} {kind}");
            assert!(found["changes"][0]["before"].as_f64().unwrap() > 0.0, "{ended}");
            let digits: Vec<usize> =
                (0..bytes.len()).filter(|at| bytes[*at].is_ascii_digit()).collect();
            for _ in 0..8 {
                let at = digits[usize::try_from(random.below(digits.len() as u64)).unwrap()];
                let digit = bytes[at];
                bytes[at] = b"0199-e"[usize::try_from(random.below(6)).unwrap()];
                world.write("b.json", &bytes);
                bytes[at] = digit;
                let ended = hyperscale(&world, "compare a.json b.json");
                assert!(matches!(ended.status.code(), Some(0 | 104 | 115)), "{ended}");
            }
        }
    }
}

#[test]
fn a_gate_takes_the_tolerance() {
    let world = World::new();
    let target = world.target();
    let (control, _workers) = world.system(1);
    write_test(&world, &target, FEW, 40);
    let submit = format!("submit shop.yaml --gate {} --tolerance 12.5%", control.api);

    hyperscale(&world, &submit).refuses(104, &["--watch"]);
    let first = hyperscale(&world, &format!("{submit} --watch"));
    let second = hyperscale(&world, &format!("{submit} --watch --out json=second.json"));

    first.expect(115);
    assert!(first_line(&first).contains("no earlier run"), "{first}");
    assert!(second.stdout.contains("(tolerance 12.5 %)"), "{second}");
    let job = read_json(&world.path("second.json"))["job"].take();
    let path = format!("/api/v1/jobs/{}/compare?tolerance=10", job.as_str().unwrap());
    let (status, problem) = http(&control.api, "GET", &path, &[], "");
    assert!(status == 400 && problem.contains("such as 10%"), "{status} {problem}");
}

/// The verdicts in the history, the newest first.
fn outcomes(world: &World, flags: &str) -> Vec<String> {
    let listed = hyperscale(world, format!("history --output json {flags}").trim());
    let listed: Value = serde_json::from_str(&listed.stdout).unwrap_or_else(|_| panic!("{listed}"));
    let runs = listed.get("runs").unwrap_or(&listed).as_array().unwrap();
    runs.iter().map(|run| run["outcome"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn other_steps_or_another_load_never_pass_in_silence() {
    let world = World::new();
    let target = world.target();
    write_test(&world, &target, "{ rate: 30/s, duration: 1s }", 40);
    hyperscale(&world, "run shop.yaml --out json=main.json").expect(0);
    let gate = "run shop.yaml --baseline=main.json --tolerance 900%";
    let renamed = format!("{gate} --set workflows.main.steps.1.name=checkout");
    let replaced = format!("{renamed} --set workflows.main.steps.1.get=/delay/160");
    let files = "-o json=r.json -o junit=r.xml -o csv=r.csv -o html=r.html";

    let matched = hyperscale(&world, &format!("{renamed} {files}"));
    let refused = hyperscale(&world, &replaced);
    let accepted = hyperscale(&world, &format!("{replaced} --accept steps"));
    let lighter = hyperscale(&world, &format!("{gate} --set workflows.main.load.rate=22/s"));

    matched.expect(0);
    for file in ["r.json", "r.xml", "r.csv", "r.html"] {
        assert!(text(&world, file).contains("main/pay is compared as main/checkout"), "{file}");
    }
    refused.expect(115);
    assert!(first_line(&refused).contains("the step main/pay is gone"), "{refused}");
    accepted.expect(0);
    lighter.expect(115);
    assert!(first_line(&lighter).contains("was 30/s for 1.0 s, and is now 22/s"), "{lighter}");
    assert_eq!(
        outcomes(&world, ""),
        ["inconclusive", "passed", "inconclusive", "passed", "passed"]
    );
    hyperscale(&world, "results last").expect(115);
    hyperscale(&world, "results last --baseline=main.json --tolerance 900% --accept load")
        .expect(0);
}

#[test]
fn the_checks_and_the_iterations_of_a_script_are_compared_and_its_gate_has_the_verdict() {
    let world = World::new();
    let (target, (control, _workers)) = (world.target(), world.system(1));
    let script = format!(
        "import http from 'k6/http'; import {{ check }} from 'k6';\n\
         export const options = {{ vus: 15, iterations: 30, thresholds: {{ checks: ['rate>=0'] }} }};\nexport default function () {{\n\
         for (let i = 0; i < (__ENV.POLLS || 1); i++) http.get('{}');\n\
         check(1, {{ 'has a body': () => !__ENV.EMPTY }});\n}}",
        target.url("/delay/100")
    );
    world.write("s.js", script);
    let gate = format!("--gate {}", control.api);
    hyperscale(&world, &format!("submit s.js {gate} --watch --out json=main.json")).expect(0);
    let line = format!("submit s.js {gate} --watch --baseline=main.json --tolerance 200%");

    for (variable, change) in [("EMPTY=1", "check `has a body`"), ("POLLS=8", " of iterations")] {
        let ended = hyperscale(&world, &format!("{line} -e {variable}"));

        ended.expect(99);
        assert!(first_line(&ended).contains(change), "{ended}");
    }

    assert_eq!(outcomes(&world, &gate), ["failed", "failed", "passed"]);
    hyperscale(&world, &format!("results last {gate}")).expect(99);
}

#[test]
fn thresholds_and_baselines_leave_out_the_warm_up() {
    let world = World::new();
    let target = world.target();
    let test = format!(
        "target: {}\nwarmup: 2s\nthresholds:\n  - latency.max < 1400ms\n  - requests.count > 130\n  \
         - {{ expect: latency.max < 9s, step: login/in }}\n\
         workflows:\n  login: {{ load: once, steps: [ {{ name: in, get: /delay/300 }} ] }}\n  \
         cold: {{ after: login, load: {{ rate: 20/s, duration: 1s }}, steps: [ {{ get: /delay/1500 }} ] }}\n  \
         main: {{ after: login, load: {{ rate: 40/s, duration: 3s }}, steps: [ {{ get: / }} ] }}\n",
        target.url("")
    );
    world.write("t.yaml", test);

    let warm = hyperscale(&world, "run t.yaml -o json=warm.json");
    let whole = hyperscale(&world, "run t.yaml --warmup 0s --baseline=warm.json");

    warm.expect(0);
    let summary = read_json(&world.path("warm.json"));
    let after = summary["after_warmup"]["totals"]["requests"].as_u64().unwrap();
    assert!(summary["totals"]["requests"] == 141 && (28..=80).contains(&after), "{summary}");
    assert!(summary["thresholds"][2]["value"].as_f64().unwrap() >= 0.3, "{summary}");
    whole.expect(99);
    assert!(whole.stdout.contains("the warm-up was 2.0 s, and is now none"), "{whole}");
    for line in ["run t.yaml --warmup 3s", "run t.yaml --set warmup=1m"] {
        hyperscale(&world, line).refuses(104, &["leaves nothing to judge"]);
    }
}

/// The seeded form is `earlier_regressions_hide_no_later_one` in the crate `history`.
#[test]
#[ignore = "measures real time for three minutes; see docs/internals/measurements.md"]
fn a_small_regression_is_found_in_a_history_with_earlier_ones() {
    let world = World::quiet();
    let target = world.target();
    // Exit codes with the history, and with the file of the first run.
    let gate = |pay_ms: u32| {
        write_test(&world, &target, "{ rate: 50/s, duration: 5s }", pay_ms);
        let line = "run shop.yaml --quiet --cores 1 --baseline --out json=new.json";
        let run = hyperscale(&world, line);
        if !world.path("first.json").exists() {
            std::fs::copy(world.path("new.json"), world.path("first.json")).unwrap();
        }
        let of_file = hyperscale(&world, "compare first.json new.json --check");
        println!("{pay_ms} ms:{}\n  file: {}", first_line(&run), first_line(&of_file));
        let is_unsure = first_line(&run).contains("could not be compared");
        [if is_unsure { Some(115) } else { run.status.code() }, of_file.status.code()]
    };
    for earlier in [40, 60, 40, 120] {
        gate(earlier);
    }

    let runs: Vec<_> = [40, 40, 46].repeat(10).into_iter().map(|ms| (ms, gate(ms))).collect();

    let detections = [0, 1].map(|way| {
        let count =
            |ms, code| runs.iter().filter(|run| (run.0, run.1[way]) == (ms, Some(code))).count();
        (count(46, 99), 20 - count(40, 0))
    });
    for ((found, alarms), way) in detections.iter().zip(["history", "file"]) {
        println!("{way}: found {found} of 10; {alarms} of 20 equal runs failed or could not tell");
    }
    assert!(detections.iter().all(|(found, alarms)| *found >= 9 && *alarms <= 1));
}
