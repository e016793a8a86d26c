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
        ("--header", "x-name: o'neil $HOME"),
        ("--header", "x-api-key: first-key"),
        ("--header", "X-Api-Key: second-key"),
    ]);

    assert_eq!(
        invocation.repeating_command(7),
        concat!(
            "hyperscale run 'my test.yaml' --set target=http://127.0.0.1:3001 ",
            r"--threshold 'latency.p95 < 300ms' --header 'x-name: o'\''neil $HOME' ",
            r#"--header 'x-api-key: '"${X_API_KEY_VALUE:?}" --header 'X-Api-Key: '"${X_API_KEY_VALUE_2:?}" "#,
            "--set run.seed=7"
        )
    );
}
