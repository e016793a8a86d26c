//! The variables of k6's outputs, and the extensions that need no server.

use std::collections::BTreeSet;
use std::net::UdpSocket;

use hyperscale_testkit::{Ended, Process, Receiver, WITHIN, World};

const EMPTY: &str = "export default function () {}";

fn run(world: &World, words: &[&str], environment: &[(&str, &str)]) -> Ended {
    let mut command = world.command();
    command.args(words).arg("test.js").envs(environment.iter().copied());
    let ended = Process::start(&mut command).end(WITHIN);
    ended.expect(0);
    ended
}

#[test]
fn output_variables_of_flags_override_the_environment() {
    let world = World::new();
    world.write("test.js", EMPTY);

    for command in
        [&["k6", "run", "-o", "experimental-prometheus-rw"][..], &["run", "-o", "k6-prometheus"]]
    {
        let backend = Receiver::start();
        let flag = format!("K6_PROMETHEUS_RW_SERVER_URL=http://{}/flag", backend.address);
        let url = format!("http://{}/environment", backend.address);

        let words = [command, &["-e", &flag]].concat();
        let ended = run(&world, &words, &[("K6_PROMETHEUS_RW_SERVER_URL", &url)]);

        assert!(
            backend.count("POST /flag") > 0 && backend.count("POST /environment") == 0,
            "{ended}"
        );
        assert!(!ended.stderr.contains("no effect"), "{ended}");
    }
}

#[test]
fn the_headers_of_opentelemetry_are_sent_and_stay_secret() {
    let (world, backend) = (World::new(), Receiver::start());
    world.write("test.js", "export default () => console.log(__ENV.OTEL_EXPORTER_OTLP_HEADERS)");
    let environment = [
        ("K6_OTEL_EXPORTER_TYPE", "http"),
        ("K6_OTEL_HTTP_EXPORTER_INSECURE", "true"),
        ("K6_OTEL_HTTP_EXPORTER_ENDPOINT", backend.address.as_str()),
    ];
    let headers = "OTEL_EXPORTER_OTLP_HEADERS=x-team=hunter2";

    let words = ["run", "-o", "k6-opentelemetry", "-o", "json=result.json", "-e", headers];
    let ended = run(&world, &words, &environment);

    assert_eq!(backend.received()[0].headers["x-team"], "hunter2");
    let result = std::fs::read_to_string(world.path("result.json")).unwrap();
    assert!(!format!("{ended}{result}").contains("hunter2"), "{ended}");
}

#[test]
fn the_outputs_of_extensions_have_their_usual_names() {
    let world = World::new();
    world.write("test.js", EMPTY);
    let agent = UdpSocket::bind("127.0.0.1:0").unwrap();
    agent.set_read_timeout(Some(WITHIN)).unwrap();
    let address = agent.local_addr().unwrap().to_string();

    let words = ["k6", "run", "-o", "output-statsd", "-o", "dashboard=port=-1&export=report.html"];
    run(&world, &words, &[("K6_STATSD_ADDR", &address)]);

    let mut datagram = [0; 2_048];
    agent.recv(&mut datagram).unwrap();
    assert!(datagram.starts_with(b"hyperscale."));
    assert!(world.path("report.html").exists());
}

#[test]
fn dotenv_files_are_loaded_only_on_request() {
    let world = World::new();
    world.write(".env", "A=base\nB=base\nC=base\nK6_ITERATIONS=2");
    world.write(".env.local", "B=local");
    world.write(".env.test", "A=test");
    let script = "export default () => console.log(`<${__ENV.A} ${__ENV.B} ${__ENV.C}>`)";
    let logged = |environment: &[(&str, &str)]| {
        let words = ["k6", "run", "--not-secret=A", "--not-secret=B", "--not-secret=C"];
        run(&world, &words, environment).stderr
    };

    world.write("test.js", script);
    let unasked = logged(&[]);
    let switched_on = logged(&[("HYPERSCALE_DOTENV", "true"), ("K6_ENV", "test")]);
    world.write("test.js", format!("import 'k6/x/dotenv'; {script}"));
    let imported = logged(&[("C", "own")]);
    let switched_off = logged(&[("K6_ENV", "false")]);

    assert!(unasked.contains("<undefined undefined undefined>"), "{unasked}");
    assert!(unasked.contains("HYPERSCALE_DOTENV=true"), "{unasked}");
    assert!(switched_on.contains("<test base base>"), "{switched_on}");
    assert!(!switched_on.contains("warn"), "{switched_on}");
    assert_eq!(imported.matches("<base local own>").count(), 2, "{imported}");
    assert!(switched_off.contains("<undefined undefined undefined>"), "{switched_off}");
}

#[test]
fn dotenv_refuses_a_reference_to_an_unset_variable() {
    let world = World::new();
    world.write(".env", "A=1\nPASSWORD=xy$UNSET_PART");
    let scripts =
        ["import 'k6/x/dotenv';", "import { parse } from 'k6/x/dotenv'; parse('A=1\\nB=$PATH');"];

    for (script, stage) in scripts.into_iter().zip(["test", "false"]) {
        world.write("test.js", format!("{script}\n{EMPTY}"));

        let mut command = world.command();
        command.args(["k6", "run", "test.js"]).env("K6_ENV", stage);
        let ended = Process::start(&mut command).end(WITHIN);

        assert!(ended.stderr.contains("line 2 refers to a variable that is not set"), "{ended}");
        assert!(!ended.stdout.contains("iterations"), "{ended}");
    }
}

#[test]
fn dotenv_parses_what_it_writes() {
    let world = World::new();
    let script = r#"import { parse, stringify } from 'k6/x/dotenv';
        const variables = { A: '007', B: 'say "$A"!`\n\\', C: '7' };
        if (JSON.stringify(parse(stringify(variables))) !== JSON.stringify(variables)) {
          throw new Error(stringify(variables));
        }"#;
    world.write("test.js", format!("{script}\n{EMPTY}"));

    run(&world, &["k6", "run"], &[]);
}

#[test]
fn faker_gives_each_vu_its_own_values_unless_it_has_a_seed() {
    let world = World::new();
    let scenario = "options.scenarios = { all: { executor: 'per-vu-iterations', vus: 3 } };";
    world.write("test.js", [include_str!("../scripts/extensions/faker.js"), scenario].concat());
    let distinct_values = |environment: &[(&str, &str)]| {
        let log = run(&world, &["k6", "run", "--log-format=raw"], environment).stderr;
        let values: Vec<&str> = log.lines().filter(|line| line.starts_with("first: ")).collect();
        assert_eq!(values.len(), 3, "{log}");
        BTreeSet::from_iter(values).len()
    };

    assert_eq!(distinct_values(&[]), 3);
    assert_eq!(distinct_values(&[("XK6_FAKER_SEED", "11")]), 1);
}

#[test]
fn an_unknown_or_empty_parameter_of_the_dashboard_does_not_stop_the_test() {
    let world = World::new();
    world.write("test.js", EMPTY);

    let words = ["k6", "run", "-o", "web-dashboard=reports/today&port=-1&export="];
    let log = run(&world, &words, &[("K6_WEB_DASHBOARD_EXPORT", "report.html")]).stderr;

    assert!(log.contains("ignores the parameter `reports/today`"), "{log}");
    assert!(world.path("report.html").exists());
}

#[test]
fn a_report_of_the_dashboard_that_cannot_be_written_only_causes_a_warning() {
    let world = World::new();
    world.write("test.js", EMPTY);

    let words = ["k6", "run", "-o", "web-dashboard=port=-1&export=missing/report.html"];
    let log = run(&world, &words, &[]).stderr;

    assert!(log.contains("no report is written to `missing/report.html`"), "{log}");
}
