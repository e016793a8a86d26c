use clap::{Args as _, FromArgMatches as _};
use hyperscale_plan::Build;

use super::*;
use crate::input::source::load_test;

const SHOP: &str = "
target: http://new.test
vars: { search: http://new-search.test, users: 2 }
secrets:
  token: { env: HOME }
workflows:
  shop:
    load: { vus: '${vars.users}', duration: 1s }
    steps:
      - get: /?token=${secrets.token}
      - get: ${vars.search}/
";

fn compile(source: &str, flags: &[&str]) -> Result<Compiled, Failure> {
    let command = LoadArgs::augment_args(clap::Command::new("run"));
    let matches = command.try_get_matches_from([&["run"], flags].concat()).unwrap();
    Ok(load_test(source, &LoadArgs::from_arg_matches(&matches).unwrap())?.compiled)
}

fn compile_file(name: &str, text: &str, flags: &[&str]) -> Result<Compiled, Failure> {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join(name);
    std::fs::write(&file, text).unwrap();
    compile(file.to_str().unwrap(), flags)
}

fn old_plan_text(compiled: &Compiled) -> String {
    String::from_utf8(compiled.plan.pairing().unwrap().plan.to_bytes()).unwrap()
}

#[test]
fn the_old_build_gets_its_own_target_variables_and_secrets() {
    let against = ["http://old.test", "search=http://old-search.test", "HOME=old-token"];
    let flags: Vec<&str> = against.iter().flat_map(|value| ["--against", value]).collect();

    let compiled = compile_file("shop.yaml", SHOP, &flags).unwrap();

    compiled.plan.validate().unwrap();
    let old = old_plan_text(&compiled);
    assert!(old.contains("http://old.test") && old.contains("http://old-search.test"), "{old}");
    assert!(!old.contains("http://new.test") && !old.contains("old-token"), "{old}");
    assert_eq!(compiled.secrets.of_old_build().0["token"], "old-token");
    assert_ne!(compiled.secrets.0["token"], "old-token");
    assert_eq!(compiled.plan.build(), Some(Build::New));
    let servers = &compiled.plan.pairing().unwrap().terms.servers;
    assert_eq!(servers, &["http://old.test", "http://old-search.test"]);
}

#[test]
fn a_url_keeps_its_path_but_not_its_credentials() {
    let compiled =
        compile("http://ann:s3cret@new.test/a?b=1", &["--against", "old.test:81"]).unwrap();

    let old = old_plan_text(&compiled);
    assert!(old.contains("http://old.test:81/a?b=1"), "{old}");
    assert!(!old.to_lowercase().contains("authorization"), "{old}");
}

#[test]
fn a_value_that_cannot_select_the_old_build_is_refused() {
    let script = "export default function () {}";
    let cases = [
        ("shop.yaml", SHOP, "users=3", "their workflows or loads differ"),
        ("shop.yaml", SHOP, "serch=http://old.test", "has no variable `serch`"),
        ("shop.yaml", SHOP, "http://old.test:99999", "invalid port number"),
        ("shop.js", script, "http://old.test", "--against BASE_URL=http://old.test"),
    ];

    for (name, text, against, expected) in cases {
        let message = compile_file(name, text, &["--against", against]).err().unwrap().to_string();

        assert!(message.contains(expected), "{message}");
    }
}
