use super::*;
use crate::invocation::{CommandLine, Invocation};

fn recorded(flags: &[(&str, &str)]) -> Invocation {
    let secrets = Secrets([("pin".to_owned(), "42".to_owned())].into());
    let mut recorder = ArgumentRecorder::new(&Plan::lost("test", 0), &secrets);
    let command = CommandLine {
        name: "run".to_owned(),
        test: Some(recorder.flag("", Some("my test.yaml"))),
        overrides: flags.iter().map(|(name, value)| recorder.flag(name, Some(value))).collect(),
        placement: Vec::new(),
    };
    Invocation { command: Some(command), ..Invocation::default() }
}

#[test]
fn a_credential_is_replaced_by_a_variable_behind_its_label() {
    for (flag, value, shown, variable) in [
        (
            "--header",
            "Authorization: Bearer hunter22",
            "--header Authorization: ***",
            "AUTHORIZATION_VALUE",
        ),
        ("--set", "vars.password=hunter22", "--set vars.password=***", "PASSWORD_VALUE"),
        ("--set", "target=http://ann:hunter22@shop.test", "--set target=***", "TARGET_VALUE"),
        (
            "--set",
            "defaults.auth={ basic: { user: a, password: hunter22 } }",
            "--set defaults.auth=***",
            "AUTH_VALUE",
        ),
        ("--env", "NUMBER=42", "--env NUMBER=***", "NUMBER_VALUE"),
        ("--auth", "ann:hunter22", "--auth ***", "AUTH_VALUE"),
        ("--secret-source", "mock=a=hunter22", "--secret-source ***", "SECRET_SOURCE_VALUE"),
        ("--body", r#"{"password": "hunter22"}"#, "--body ***", "BODY_VALUE"),
        ("", "http://shop.test/?token=hunter22", "***", "TEST_VALUE"),
    ] {
        let invocation = recorded(&[(flag, value)]);

        let argument = &invocation.overrides()[0];
        assert_eq!(
            (argument.to_string().as_str(), argument.secret.as_deref()),
            (shown, Some(variable))
        );
    }
}

#[test]
fn the_repeating_command_quotes_values_and_demands_secrets() {
    let invocation = recorded(&[
        ("--set", "target=http://127.0.0.1:3001"),
        ("--threshold", "latency.p95 < 300ms"),
        ("--header", "user-agent: o'neil $HOME"),
        ("--header", "x-api-key: first-key"),
        ("--header", "X-Api-Key: second-key"),
    ]);

    assert_eq!(
        invocation.repeating_command(7),
        concat!(
            "hyperscale run 'my test.yaml' --set target=http://127.0.0.1:3001 ",
            r#"--threshold 'latency.p95 < 300ms' --header "user-agent: o'neil "'$HOME' "#,
            r#"--header 'x-api-key: '"${X_API_KEY_VALUE:?}" --header 'X-Api-Key: '"${X_API_KEY_VALUE_2:?}" "#,
            "--set run.seed=7"
        )
    );
}

/// A recorder for a workflow `smoke`, in which 20 VUs run for five minutes.
fn recorder_with_load(public: &[&str]) -> ArgumentRecorder {
    let mut plan = Plan::lost("test", 1);
    plan.workflows[0].name = "smoke".to_owned();
    plan.workflows[0].load =
        crate::Load::ConstantVus { vus: 20, duration: std::time::Duration::from_secs(300) };
    plan.invocation.get_or_insert_default().public =
        Some(public.iter().map(|name| (*name).to_owned()).collect());
    ArgumentRecorder::new(&plan, &Secrets::default())
}

#[test]
fn a_variable_is_recorded_only_if_it_is_a_setting_or_marked_as_public() {
    let mut recorder = recorder_with_load(&["STAGE"]);
    let mut is_recorded = |name, value| recorder.variable(name, value).secret.is_none();

    for value in ["20", "5m", "300s", "5", "https://shop.test:8443", "redis://[::1]:6379/", ""] {
        assert!(is_recorded("ANY", value), "{value}");
    }
    for value in ["21", "6m", "true", "a", "staging", "https://shop.test/a", "http://a:b@shop.test"]
    {
        assert!(!is_recorded("ANY", value), "{value}");
    }
    assert!(is_recorded("STAGE", "staging"));
    assert!(!is_recorded("PIN", "20"));
}

#[test]
fn private_values_are_hidden_without_garbling_other_text() {
    let cases = [
        ("Bearer x7Kq-p2Zr", "Bearer x7Kq-p2Zr, x7Kq-p2Zr, eDdLcS1wMlpy", "***, ***, ***"),
        (
            "prod",
            "/products on prod, at https://prod.test/prod",
            "/products on ***, at https://prod.test/***",
        ),
        ("4711", "code 4711 of 147110", "code *** of 147110"),
        (
            "https://h.test/api/T0k3nT0k3n",
            "https://h.test/api/T0k3nT0k3n/a",
            "https://h.test/api/***/a",
        ),
        ("postgres://ann:demo@db/shop", "ann with demo", "ann with ***"),
        ("1", "HTTP/1.1", "HTTP/1.1"),
        ("smoke", "smoke started", "smoke started"),
    ];

    for (value, text, expected) in cases {
        let mut recorder = recorder_with_load(&[]);
        recorder.variable("ANY", value);

        assert_eq!(recorder.into_secrets().mask(text), expected);
    }
}

#[test]
fn a_flag_is_private_if_it_has_data_for_the_target() {
    let private = [
        ("--header", "X-Anything: tea"),
        ("--env", "ANY=tea"),
        ("--set", "vars.any=tea"),
        ("--set", "defaults={ headers: { x-any: tea } }"),
        ("--set", "workflows.w.steps.0.get=/tea"),
        ("--set", "target=http://shop.test/tea"),
        ("--body", r#"{"any": "x7Kq-p2Zr"}"#),
        ("", "http://shop.test/?any=x7Kq-p2Zr"),
    ];
    let public = [
        ("--header", "Content-Type: application/json"),
        ("--header", "X-Stage: staging"),
        ("--set", "vars.users=20"),
        ("--not-secret", "STAGE"),
        ("--set", "workflows.w.load={ vus: 3, duration: 1m }"),
        ("--set", "workflows.w.steps.1.name=checkout"),
        ("--body", r#"{"product_id": 7, "name": "tea"}"#),
        ("", "http://shop.test/items?page_size=2&q=tea"),
    ];

    for (flags, is_private) in [(private, true), (public, false)] {
        for (name, value) in flags {
            let recorded = recorder_with_load(&["x-stage"]).flag(name, Some(value));
            assert_eq!(recorded.secret.is_some(), is_private, "{name} {value}");
        }
    }
}

#[test]
fn a_mapping_hides_only_its_private_values() {
    let headers = "content-type: application/json, x-team: blue-kettle";
    for mapping in [
        r#"{"content-type":"application/json","x-team":"blue-kettle"}"#,
        "{ content-type: text, x-team: blue-kettle }",
    ] {
        let mut recorder = recorder_with_load(&[]);
        recorder.flag("--set", Some(&format!("defaults.headers={mapping}")));

        let masked = recorder.into_secrets().mask(headers);

        assert_eq!(masked, "content-type: application/json, x-team: ***");
    }
}
