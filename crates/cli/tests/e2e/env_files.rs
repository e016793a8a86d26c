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

const SCRIPT: &str = "
import http from 'k6/http';
export default () => http.get(`${__ENV.BASE_URL || 'DECOY'}/${__ENV.USER}`);
";

#[test]
fn a_flag_overrides_the_shell_and_the_files() {
    let (world, target) = (World::new(), Recorder::start());
    world.write("test.yaml", TEST);
    world.write(".env", format!("BASE_URL={}\nA=first\nC=file\nTOKEN=file\n", target.url));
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
fn a_variable_that_would_not_take_effect_is_refused_before_any_load() {
    let (world, decoy) = (World::new(), Recorder::start());
    world.write("test.js", SCRIPT.replace("DECOY", &decoy.url));
    world.write("test.yaml", TEST.replace(": {}", &format!(": {{ default: '{}' }}", decoy.url)));
    let cases = [
        ("BASE_URL=http://127.0.0.1:9", "BASE_URL", "another in the environment"),
        ("SERVER=127.0.0.1:9\nBASE_URL=http://$SERVER", "SERVER", "another in the environment"),
        ("BASEURL=http://127.0.0.1:9", "UNRELATED", "it reads `BASE_URL`, which is not set"),
        ("BASE_ULR=http://127.0.0.1:9", "UNRELATED", "it reads `BASE_URL`, which is not set"),
        ("A=Xy7$kq2!z", "UNRELATED", "line 2 refers to a variable that is not set"),
    ];

    for test in ["test.js", "test.yaml"] {
        for (lines, of_shell, message) in cases {
            world.write(".env", format!("TOKEN=blue-kettle\n{lines}"));
            let mut command = world.command();
            command.args(["run", test, "--env-file", ".env"]).env(of_shell, &decoy.url);
            Process::start(&mut command).end(WITHIN).refuses(104, &[message]);
        }
    }
    world.run(["run", "test.js", "-e", "STAGE=a"]).refuses(104, &["does not read this variable"]);
    world.run(["k6", "run", "test.js", "-e", "base_url=a"]).refuses(104, &["reads `BASE_URL`"]);

    assert_eq!(decoy.paths(), [""; 0]);
}

#[test]
fn a_file_overrides_a_variable_that_the_system_has_set() {
    let (world, target) = (World::new(), Recorder::start());
    world.write("test.js", SCRIPT.replace("DECOY", &target.url));
    world.write(".env", "USER=ann\nUNREAD=file");

    let mut command = world.command();
    command.args(["run", "test.js", "--env-file", ".env"]).env("USER", "me").env("UNREAD", "shell");
    Process::start(&mut command).end(WITHIN).expect(0);

    assert_eq!(target.paths(), ["/ann"]);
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
