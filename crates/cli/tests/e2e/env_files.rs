//! Variables and secrets from `--env-file` and `--env`.

use hyperscale_testkit::{Process, Recorder, WITHIN, World};

const TEST: &str = "
env:
  BASE_URL: {}
  A: {}
  B: {}
  C: {}
secrets:
  token: { env: TOKEN }
target: ${env.BASE_URL}
workflows:
  w:
    load: once
    steps:
      - get: /${env.A}/${env.B}/${env.C}/${secrets.token}
";

#[test]
fn flags_override_the_shell_which_overrides_the_files() {
    let (world, target) = (World::new(), Recorder::start());
    world.write("test.yaml", TEST);
    world.write(".env", format!("BASE_URL={}\nA=first\nB=file\nC=file\nTOKEN=file\n", target.url));
    world.write("second.env", "export A=\"${A}-${NONE:-second}\" # A note\r\n");

    let mut command = world.command();
    command.args(["run", "test.yaml", "--env-file", ".env", "--env-file", "second.env"]);
    command.args(["-e", "C=flag", "-e", "TOKEN=blue-kettle", "--out", "result.json"]);
    let run = Process::start(command.env("B", "shell").env("C", "shell")).end(WITHIN);

    run.expect(0);
    assert_eq!(target.paths(), ["/first-second/shell/flag/blue-kettle"]);
    assert!(!format!("{run}{}", world.read("result.json")).contains("blue-kettle"), "{run}");
}

#[test]
fn a_script_reads_the_file_too() {
    let (world, target) = (World::new(), Recorder::start());
    world.run(["new", "script.js"]).expect(0);
    world.write(".env", format!("BASE_URL={}\n", target.url));

    world.run(["run", "script.js", "--env-file", ".env", "--smoke"]).expect(0);

    assert_eq!(target.paths(), ["/json"]);
}

#[test]
fn a_variable_that_the_test_does_not_declare_is_refused() {
    let world = World::new();
    world.write("test.yaml", "workflows: { w: { load: once, steps: [ { log: hello } ] } }");

    let run = world.run(["run", "test.yaml", "-e", "TOKEN=x"]);

    run.refuses(104, &["does not declare this variable", "${secrets.TOKEN}"]);
}
