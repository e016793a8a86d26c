//! Tests that consist of several files, and the mistakes in them.

use hyperscale_plan::{Load, RecordedStart};
use hyperscale_yaml::{CompileOptions, Compiled, compile};
use proptest::prelude::*;

const WORKFLOWS: &str = "\nworkflows: { w: { load: once, steps: [ { get: \"http://h/\" } ] } }";

/// Compiles the first file. Paths are not normalized, except for one `..`.
pub(crate) fn compiled(files: &[(&str, &str)], sets: &[(&str, &str)]) -> Result<Compiled, String> {
    let sets: Vec<_> =
        sets.iter().map(|&(path, value)| (path.to_owned(), value.to_owned())).collect();
    let options = CompileOptions {
        protocols: hyperscale_protocols::ALL,
        name: files[0].0,
        sets: &sets,
        environment: &|_| None,
        read_file: &|path, _| {
            let found = files.iter().find(|(name, _)| *name == path.replace("lib/../", ""));
            found.map(|(_, text)| text.as_bytes().to_vec()).ok_or_else(|| "no such file".into())
        },
        read_script: &hyperscale_yaml::no_scripts,
    };
    compile(files[0].1.as_bytes(), &options).map_err(|errors| errors.to_string())
}

#[track_caller]
fn refused(files: &[(&str, &str)], words: &[&str]) {
    let errors = compiled(files, &[]).err().unwrap_or_default();
    assert!(words.iter().all(|words| errors.contains(words)), "{words:?}: {errors}");
}

#[test]
fn a_test_with_included_files_is_the_same_as_one_file() {
    let steps = "workflows: { w: { load: once, steps: [ { use: login } ] } }";
    let split = compiled(&[
        ("t.yaml", &format!("include: {{ file: lib/a.yaml, with: {{ realm: '${{vars.own}}' }} }}\nvars: {{ own: staff }}\n\
            defaults: {{ headers: {{ X-A: own }} }}\nthresholds: [ failed < 1% ]\n{steps}")),
        ("lib/a.yaml", "name: lib\ninclude: ../base.yaml\nvars: { realm: public }\ndata: { users: { csv: users.csv }, unused: { csv: no.csv } }\n\
            secrets: { admin: { env: UNSET } }\ndefaults: { timeout: 2s, headers: { x-a: lib, x-b: lib } }\nthresholds: latency.p95 < 1s\n\
            blocks: { login: [ { get: '/${vars.realm}/${users.name}' } ], other: [ { get: '/${secrets.admin}' } ] }"),
        ("base.yaml", "target: http://h\ndefaults: { timeout: 1s }"),
        ("lib/users.csv", "name\nann\n"),
    ], &[]).unwrap();
    let whole = compiled(&[
        ("t.yaml", &format!("target: http://h\nvars: {{ own: staff, realm: staff }}\ndata: {{ users: {{ csv: users.csv }} }}\n\
            defaults: {{ timeout: 2s, headers: {{ X-A: own, x-b: lib }} }}\nthresholds: [ failed < 1%, latency.p95 < 1s ]\n\
            blocks: {{ login: [ {{ get: '/staff/${{users.name}}' }} ] }}\n{steps}")),
        ("users.csv", "name\nann\n"),
    ], &[]).unwrap();

    assert!(
        split.plan.source.as_ref().unwrap().contains("# Included: base.yaml\n# target: http://h\n")
    );
    assert_eq!(split.warnings, []);
    assert_eq!(
        hyperscale_plan::Plan { source: whole.plan.source.clone(), ..split.plan },
        whole.plan
    );
}

#[test]
fn a_path_is_relative_to_the_file_that_has_it() {
    let test = "include: { file: lib/a.yaml, with: { rows: own.csv } }\n\
        workflows: { w: { load: once, steps: [ { get: 'http://h/${users.name}' } ] } }";
    let lib = "vars: { rows: usual.csv }\ndata: { users: { csv: '${vars.rows}' } }";

    compiled(&[("t.yaml", test), ("lib/a.yaml", lib), ("own.csv", "name\nann")], &[]).unwrap();
    refused(
        &[("t.yaml", &test.replace("rows: own.csv", "")), ("lib/a.yaml", lib)],
        &["lib/a.yaml:2:", "`lib/usual.csv`"],
    );
}

#[test]
fn mistakes_name_their_file() {
    let test = |include: &str| format!("include: {include}{WORKFLOWS}");
    let (one, two) = (&*test("a.yaml"), &*test("[ a.yaml, b.yaml ]"));

    refused(&[("t.yaml", one)], &["t.yaml:1:10", "cannot read the file `a.yaml`"]);
    refused(&[("t.yaml", one), ("a.yaml", "\ndefaults: { timeout: 3 }")], &["a.yaml:2:22"]);
    refused(&[("t.yaml", one), ("a.yaml", "- get: /")], &["a.yaml:1:", "under `blocks"]);
    refused(
        &[("t.yaml", one), ("a.yaml", "include: ./t.yaml")],
        &["cycle: t.yaml → a.yaml → t.yaml"],
    );
    refused(
        &[("t.yaml", two), ("a.yaml", "target: http://a"), ("b.yaml", "target: http://b")],
        &["`target` has another value in a.yaml", "b.yaml:1:9"],
    );
    refused(
        &[("t.yaml", &test("{ file: a.yaml, with: { usr: 1 } }")), ("a.yaml", "vars: { user: 0 }")],
        &["unknown parameter `usr`", "`user`"],
    );
    refused(
        &[
            (
                "t.yaml",
                &test("[ { file: a.yaml, with: { n: 1 } }, { file: a.yaml, with: { n: 2 } } ]"),
            ),
            ("a.yaml", "vars: { n: 0 }"),
        ],
        &["give a block `params`"],
    );
    refused(
        &[
            ("t.yaml", &one.replace("get: \"http://h/\"", "use: logn")),
            ("a.yaml", "blocks: { login: [ { get: / } ] }"),
        ],
        &["did you mean `login`"],
    );
    refused(
        &[("t.yaml", &format!("vars: {{ a: '${{vars.b}}', b: '${{vars.a}}' }}{WORKFLOWS}"))],
        &["t.yaml:1:"],
    );
}

proptest! {
    /// File `n` may include those after it.
    #[test]
    fn the_order_of_includes_never_changes_a_value(
        files in proptest::collection::vec((proptest::option::of(0..3), any::<[bool; 5]>()), 5),
    ) {
        let value = |is_reversed: bool| {
            let texts = files.iter().enumerate().map(|(n, (value, edges))| {
                let mut others: Vec<_> = (n + 1..5).filter(|it| edges[*it]).map(|it| format!("{it}.yaml")).collect();
                if is_reversed {
                    others.reverse();
                }
                let value = value.map(|it| format!("labels: {{ a: v{it} }}")).unwrap_or_default();
                (format!("{n}.yaml"), format!("include: {others:?}\n{value}{}", if n == 0 { WORKFLOWS } else { "" }))
            });
            let texts: Vec<_> = texts.collect();
            let texts: Vec<_> = texts.iter().map(|(name, text)| (&**name, &**text)).collect();
            compiled(&texts, &[]).ok().map(|it| it.plan.labels)
        };

        prop_assert_eq!(value(false), value(true));
    }
}

#[test]
fn an_environment_lies_between_the_file_and_the_overrides() {
    let test = "environment: local\nvars: { a: file, b: file, c: file }\nworkflows: { w: { load: { vus: 1, duration: 1s }, steps: [ { get: '/${vars.c}' } ] } }\n\
        include: e.yaml\nenvironments: { local: { target: 'http://l' }, staging: { vars: { b: env, c: env } } }";
    let shared = "environments:\n  staging: { target: 'http://s', workflows: { w: { load: once } } }\n  \
        prod: { secrets: { key: { env: UNSET } } }";
    let files = [("t.yaml", test), ("e.yaml", shared)];

    let plan = compiled(&files, &[("vars.c", "set"), ("environment", "staging")]).unwrap().plan;

    assert_eq!(
        plan.vars.values().map(ToString::to_string).collect::<Vec<_>>(),
        ["file", "env", "set"]
    );
    assert_eq!((&*plan.name, &*plan.labels["environment"]), ("t (staging)", "staging"));
    assert!(format!("{:?}", plan.workflows).contains("http://s/"));
    assert!(matches!(plan.workflows[0].load, Load::Once { .. }));
    assert_eq!(compiled(&files, &[]).unwrap().plan.name, "t (local)");
    assert!(
        compiled(&files, &[("environment", "stagin")])
            .unwrap_err()
            .contains("did you mean `staging`")
    );
    assert!(
        compiled(&files, &[("environments.local.target", "x")])
            .unwrap_err()
            .contains("cannot be overridden")
    );
    refused(
        &[("t.yaml", &format!("environments: {{ a: {{ host: x }} }}{WORKFLOWS}"))],
        &["write `vars: { host: … }`"],
    );
}

#[test]
fn a_threshold_of_an_environment_replaces_only_those_on_the_same_statistic() {
    let test = format!(
        "
include: shared.yaml
thresholds:
  - latency.p95 < 100ms
  - latency.p99 < 200ms
  - {{ expect: latency.p95 < 50ms, datacenter: each }}
environments:
  prod:
    thresholds:
      - {{ expect: latency.p95 <= 1s, abort: true }}
      - latency.max < 5s
  empty:
    thresholds: []{WORKFLOWS}"
    );
    let shared = "
thresholds: [ failed < 1% ]
environments:
  staging: { thresholds: [ failed < 5% ] }
  prod: { thresholds: [ latency.max < 9s, requests > 0 ] }";
    let files = [("t.yaml", &*test), ("shared.yaml", shared)];

    let [empty, staging, prod] = ["empty", "staging", "prod"].map(|name| {
        let plan = compiled(&files, &[("environment", name)]).unwrap().plan;
        Vec::from_iter(plan.thresholds.into_iter().map(|threshold| threshold.expression)).join(", ")
    });

    assert_eq!(empty, "latency.p95 < 100ms, latency.p99 < 200ms, latency.p95 < 50ms, failed < 1%");
    assert_eq!(
        staging,
        "latency.p95 < 100ms, latency.p99 < 200ms, latency.p95 < 50ms, failed < 5%"
    );
    assert_eq!(
        prod,
        "latency.p99 < 200ms, latency.p95 < 50ms, failed < 1%, requests > 0, latency.p95 <= 1s, \
         latency.max < 5s"
    );
}

#[test]
fn a_constant_that_is_set_and_never_read_is_refused() {
    let test = format!(
        "vars: {{ region: eu, spare: 1 }}\nenvironments: {{ a: {{ vars: {{ regoin: us, spare: 2, own: 3 }} }} }}\nlabels: {{ l: '${{vars.own}}' }}{WORKFLOWS}"
    );

    let errors =
        compiled(&[("t.yaml", &test)], &[("environment", "a"), ("vars.other", "1")]).unwrap_err();

    assert_eq!(errors.matches("error: nothing reads").count(), 2, "{errors}");
    for words in ["`vars.regoin`", "did you mean `region`", "`vars.other`"] {
        assert!(errors.contains(words), "{words}: {errors}");
    }
}

#[test]
fn steps_that_cannot_work_are_refused() {
    for (step, words) in [
        ("{ use: b }", "the block `b` needs `p`"),
        ("{ use: b, with: { q: 1 } }", "unknown parameter `q`"),
        ("{ use: b, with: { p: 1 } }, { log: '${p}' }", "unknown name `p`"),
        ("{ use: c, with: { p: 1 } }", "`p` is a parameter of the block"),
        ("{ get: /, with: { p: 1 } }", "`with` requires `use`"),
        ("{ for_each: { in: 3, steps: [ { get: / } ] } }", "`in` must be a list"),
        ("{ pause: '${vu.id}' }", "needs one number and its unit"),
        ("{ pause: '${vu.id}s..9s' }", "needs one number and its unit"),
        ("{ get: '/${each([1])}' }", "`each` must be the whole value"),
        ("{ put: /, file: '${vu.id}' }", "only use constants and the fields of one data source"),
        (
            "{ put: /, file: '${rows.a}${uuid()}' }",
            "only use constants and the fields of one data source",
        ),
        ("{ put: /, file: '${rows.a}.png' }", "cannot read the file `x.png`"),
        (
            "{ websocket: { send: a }, auth: { bearer: a } }",
            "`auth` belongs to the step that has `connect`",
        ),
        (
            "{ websocket: { connect: / }, auth: { digest: { user: a, password: b } } }",
            "do not support `digest`",
        ),
    ] {
        let test = format!(
            "target: http://h\ndata: {{ rows: {{ values: [ {{ a: x }} ] }} }}\nblocks: {{ c: {{ params: [ p ], steps: [ {{ set: {{ p: 1 }} }} ] }}, b: {{ params: [ p ], steps: [ {{ get: '/${{p}}' }} ] }} }}\n\
             workflows: {{ w: {{ load: once, steps: [ {step} ] }} }}"
        );
        refused(&[("t.yaml", &test)], &[words]);
    }
}

#[test]
fn defaults_that_only_suit_other_workflows_stay_valid() {
    let test = "target: http://h\ndefaults: { auth: { bearer: '${token}' } }\nworkflows:\n  \
        a: { load: once, steps: [ { set: { token: 1 } }, { get: / } ] }\n  b: { load: once, steps: [ { websocket: { connect: / } } ] }";

    let warnings = compiled(&[("t.yaml", test)], &[]).unwrap().warnings;

    assert_eq!(
        warnings[0].message,
        "`defaults.auth` is not sent: it has no value in this workflow"
    );
}

#[test]
fn the_times_of_a_replay_have_the_usual_forms_or_a_message() {
    let starts = |keys: &str, rows: &str| {
        let test = format!(
            "data: {{ log: {{ csv: log.csv, delimiter: ; }} }}{}",
            WORKFLOWS.replace("once", &format!("{{ replay: log, {keys} }}"))
        );
        let compiled = compiled(&[("t.yaml", &test), ("log.csv", &format!("time\n{rows}"))], &[])?;
        let hash = compiled.plan.workflows[0].load.recording().unwrap().starts;
        let (_, blob) = compiled.blobs.iter().find(|(it, _)| *it == hash).unwrap();
        let starts = blob.as_chunks().0.iter().map(|it| RecordedStart::from_bytes(*it));
        Ok::<_, String>(starts.map(|it| (it.row, it.after.as_millis())).collect::<Vec<_>>())
    };

    for (keys, rows) in [
        ("", "2026-05-01T14:00:01.5+02:00\n2026-05-01T12:00:00Z"),
        ("", "2026-05-01 12:00:01,500\n2026-05-01 12:00:00"),
        ("", "2026-05-01 14:00:01.5+02\n2026-05-01T06:30:00 -0530"),
        ("", "1780000001.5\n1780000000"),
        ("", "1780000001500\n1780000000000"),
        ("", "1m2s\n60500ms"),
        ("unit: ms", "1600\n100"),
        ("unit: s, speed: 10x", "15\n0"),
    ] {
        assert_eq!(starts(keys, rows), Ok(vec![(1, 0), (0, 1_500)]), "{rows}");
    }
    for (keys, rows, words) in [
        ("", "0\n1500", "row 1 of `log`: `0` has no unit"),
        ("unit: ms", "0\n1,500", "may separate thousands"),
        ("", "1s\nsoon", "row 2 of `log`: expected a time"),
        ("", "0s\n1780000000", "row 2 of `log` would start over a year after row 1"),
        ("at: tme", "1s", "did you mean `time`"),
        ("speed: 0", "1s", "expected a factor"),
    ] {
        assert!(
            starts(keys, rows).is_err_and(|errors| errors.contains(words)),
            "{words}: {:?}",
            starts(keys, rows)
        );
    }
}

#[test]
fn a_backslash_that_has_become_a_control_character_is_explained() {
    let test = format!(r#"include: "lib\new.yaml"{WORKFLOWS}"#);

    refused(&[("t.yaml", &test)], &["in double quotes, a backslash starts an escape sequence"]);
}

#[test]
fn a_backslash_separates_folders_on_windows_and_is_explained_elsewhere() {
    let test = format!(r"include: lib\a.yaml{WORKFLOWS}");
    let files = [("t.yaml", test.as_str()), ("lib/a.yaml", "defaults: { timeout: 2s }")];

    if cfg!(windows) {
        compiled(&files, &[]).unwrap();
    } else {
        refused(&files, &["only Windows separates folders with"]);
    }
}
