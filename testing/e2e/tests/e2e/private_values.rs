//! No value from outside a test appears in anything that a run shows or stores.
//!
//! Each case plants random values under random names, in every way that its language has. The test
//! sends and logs them, and the server fails and echoes them.

use std::fmt::Write as _;
use std::path::Path;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_model::SplitMix;
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Control, Ended, Process, WITHIN, World, read_json};

const YAML: &str = "
env: { DECLARED }
vars: { from_flag: none }
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 2 }
    steps:
      - post: /${vars.from_flag}
        headers: { x-encoded: '${base64(vars.from_flag)}' }
        json: { a: '${vars.from_flag}' }
      - get: /issue
        capture: { token: { json: $.issued } }
      - get: /reset/${token}
";
const YAML_STEPS: &str = "      - post: /a/${env.NAME}?any=${env.NAME}
        headers: { x-any: '${env.NAME}' }
        form: { any: '${env.NAME}' }
        tags: { any: '${env.NAME}' }
        check: body == env.NAME
      - log: it is ${env.NAME}
";

const SCRIPT: &str = "
import http from 'k6/http';
import { check, group } from 'k6';
const values = [NAMES];
export const options = { iterations: 2, tags: { any: values[0] } };
export default function () {
  for (const value of values) {
    const params = { headers: { 'x-any': value }, tags: { other: value } };
    const response = http.post(`TARGET/a/${value}?any=${value}`, { any: value }, params);
    group(`group ${value}`, () => check(response, { [`has ${value}`]: () => false }));
    console.log(response.body);
  }
  throw new Error(`it is ${values[1]}`);
}
";

const LOCUSTFILE: &str = "
import logging, os
from locust import HttpUser, events, task

VALUES = [NAMES]
print('imported with', max(VALUES, key=len))

@events.init_command_line_parser.add_listener
def add_option(parser):
    parser.add_argument('--any', default='none')

@events.test_start.add_listener
def announce(**_):
    logging.warning('starting with %s', VALUES[0])

class Shopper(HttpUser):
    host = 'TARGET'

    @task
    def browse(self):
        for value in [*VALUES, self.environment.parsed_options.any]:
            with self.client.post(f'/a/{value}?any={value}', headers={'x-any': value}, catch_response=True) as response:
                response.failure(response.text)
            logging.warning(response.text)
        raise ValueError(f'it is {VALUES[1]}')
";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Language {
    Yaml,
    Script,
    Locustfile,
}

struct Variable {
    name: String,
    value: String,
}

impl Variable {
    fn draw(random: &mut SplitMix) -> Self {
        const KINDS: [(&str, u64); 4] = [
            ("abcdefghijklmnopqrstuvwxyz", 8),
            ("0123456789", 11),
            ("0123456789abcdef", 32),
            ("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_", 14),
        ];
        let (alphabet, length) = KINDS[usize::try_from(random.next_u64() % 4).unwrap()];
        let mut text = |alphabet: &str, length| -> String {
            let mut position =
                || usize::try_from(random.next_u64() % alphabet.len() as u64).unwrap();
            (0..length).map(|_| char::from(alphabet.as_bytes()[position()])).collect()
        };
        Self { name: text("ABCDEFGHIJKLMNOPQRSTUVWXYZ", 7), value: text(alphabet, length) }
    }
}

struct Case {
    words: Vec<String>,
    of_shell: Variable,
    /// The values that the target must receive.
    sent: Vec<String>,
    /// A variable of the `.env` file that the test does not read.
    unread: Variable,
    target: MockServer,
}

impl Case {
    /// Writes the test into the folder `input`.
    fn draw(world: &World, language: Language, seed: u64) -> Self {
        let mut random = SplitMix::new(seed);
        let [of_shell, of_flag, of_file, unread, other, of_header, issued] =
            [(); 7].map(|()| Variable::draw(&mut random));
        let issued = format!("T0{}", issued.value);
        let response = format!(r#"{{"issued": "{issued}"}}"#);
        let target = MockServer::http(move |request| match request.head_text() {
            head if head.contains("/issue ") => Response::ok().body(response.clone()),
            head => Response::status("500 Oops").body(format!("{head}{}", request.body_text())),
        });

        let read = [&of_shell, &of_flag, &of_file];
        let list = |form: &str| read.map(|variable| form.replace("NAME", &variable.name));
        let mut sent: Vec<String> = read.iter().map(|variable| variable.value.clone()).collect();
        let (file, text, flags) = match language {
            Language::Yaml => {
                sent.extend([other.value.clone(), of_header.value.clone(), issued]);
                let text = YAML.replace("DECLARED", &list("NAME: {}").join(", "));
                let flags = vec![
                    format!("--set=vars.from_flag='{}'", other.value),
                    format!("--header=X-{}: {}", of_header.name, of_header.value),
                ];
                ("test.yaml", text + &list(YAML_STEPS).concat(), flags)
            }
            Language::Script => {
                // In every other case, the script computes the names.
                let form =
                    ["__ENV.NAME", "(name => __ENV[name])('NAME')"][usize::from(seed % 2 == 1)];
                ("test.js", SCRIPT.replace("NAMES", &list(form).join(", ")), Vec::new())
            }
            Language::Locustfile => {
                sent.push(other.value.clone());
                let text = LOCUSTFILE.replace("NAMES", &list("os.environ['NAME']").join(", "));
                let flags = ["-c1", "-n2", "--", "--any", &other.value].map(str::to_owned);
                ("locustfile.py", text, flags.to_vec())
            }
        };

        std::fs::create_dir_all(world.path("input")).unwrap();
        world.write(&format!("input/{file}"), text.replace("TARGET", &target.url()));
        let lines = [&of_file, &unread].map(|Variable { name, value }| format!("{name}={value}\n"));
        world.write("input/app.env", lines.concat());

        let mut words = vec![format!("input/{file}"), "--env-file=input/app.env".to_owned()];
        words.push(format!("--env={}={}", of_flag.name, of_flag.value));
        words.extend(
            ["json", "html", "markdown", "junit", "csv", "failures", "record"]
                .map(|kind| format!("--out={kind}=out.{kind}")),
        );
        words.extend(flags);
        Self { words, of_shell, sent, unread, target }
    }

    fn run(&self, world: &World, before: &[&str]) -> Ended {
        let mut command = world.command();
        command.args(before).args(&self.words).env(&self.of_shell.name, &self.of_shell.value);
        let ended = Process::start(&mut command).end(WITHIN);

        let received: String =
            self.target.requests().iter().map(|request| request.head_text()).collect();
        for value in &self.sent {
            assert!(received.contains(value), "the target lacks {value}: {ended}");
        }
        ended
    }

    /// Searches a text, and every file of the world that the test has not written itself.
    fn expect_hidden(&self, world: &World, shown: &str) {
        let mut places = vec![("the output".to_owned(), shown.to_owned())];
        read_files(&world.path(""), &mut places);
        places.push(("the record".to_owned(), unpacked_record(&world.path("out.record"))));

        for (place, text) in &places {
            for value in self.sent.iter().chain([&self.unread.value]) {
                let found = text
                    .find(value)
                    .map(|at| text.floor_char_boundary(at.saturating_sub(200))..at + value.len());
                assert_eq!(found.map(|range| &text[range]), None, "in {place}");
            }
        }
        let variables = &read_json(&world.path("out.json"))["test"]["variables"];
        assert_eq!(variables[&self.of_shell.name], "***");
    }
}

fn unpacked_record(path: &Path) -> String {
    let file = std::fs::read(path).unwrap();
    let packed = file.splitn(2, |byte| *byte == b'\n').nth(1).unwrap();
    let mut unpacked = Vec::new();
    std::io::copy(&mut flate2::read::GzDecoder::new(packed), &mut unpacked).unwrap();
    String::from_utf8_lossy(&unpacked).into_owned()
}

fn read_files(folder: &Path, texts: &mut Vec<(String, String)>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("input") {
            read_files(&path, texts);
        } else if let Ok(bytes) = std::fs::read(&path) {
            texts.push((path.display().to_string(), String::from_utf8_lossy(&bytes).into_owned()));
        }
    }
}

fn check_locally(world: &World, language: Language, seed: u64) {
    let case = Case::draw(world, language, seed);

    let run = case.run(world, &["run", "--out=k6-json=out.samples"]);

    case.expect_hidden(world, &format!("{}{}", run.stdout, run.stderr));
}

fn check_on_a_cluster(world: &World, language: Language, seed: u64) {
    let (control, workers) = world.system(1);
    let gate = format!("--gate={}", control.api);
    let case = Case::draw(world, language, seed);

    let run = case.run(world, &["submit", "--watch", &gate]);
    world.run(["cluster", "backup", "out.backup", &gate]).expect(0);

    let job = read_json(&world.path("out.json"))["job"].as_str().unwrap().to_owned();
    let mut shown = format!("{}{}{}", run.stdout, run.stderr, responses(&control, &job, language));
    case.expect_hidden(world, &shown);
    for mut node in workers.into_iter().chain([control.process]) {
        node.kill();
        let Ended { stdout, stderr, .. } = node.end(WITHIN);
        write!(shown, "{stdout}{stderr}").unwrap();
    }
    case.expect_hidden(world, &shown);
}

fn responses(control: &Control, job: &str, language: Language) -> String {
    let mut paths = ["/jobs", "/history", "/tests"].map(str::to_owned).to_vec();
    paths.extend(["", "/results"].map(|path| format!("/jobs/{job}{path}")));
    paths.extend((language == Language::Yaml).then(|| format!("/jobs/{job}/test")));
    paths.iter().map(|path| control.get(path).to_string()).collect()
}

#[test]
fn a_local_run_shows_and_stores_no_outside_value() {
    for language in [Language::Yaml, Language::Script] {
        (0..4).for_each(|seed| check_locally(&World::new(), language, seed));
    }
}

#[test]
fn a_cluster_shows_and_stores_no_outside_value() {
    for language in [Language::Yaml, Language::Script] {
        (4..6).for_each(|seed| check_on_a_cluster(&World::new(), language, seed));
    }
}

#[needs("locust")]
#[test]
fn a_locustfile_shows_and_stores_no_outside_value() {
    check_locally(&World::new().with_python(), Language::Locustfile, 6);
    check_on_a_cluster(&World::new().with_python(), Language::Locustfile, 7);
}

#[needs("locust")]
#[test]
fn a_variable_that_a_locustfile_cannot_read_is_refused() {
    let world = World::new().with_python();
    let case = Case::draw(&world, Language::Locustfile, 8);

    let mut command = world.command();
    command.args(["run", "--env=STAGE=a"]).args(&case.words);
    let run = Process::start(command.env(&case.of_shell.name, "a")).end(WITHIN);

    run.refuses(104, &["--env STAGE: the test does not read this variable"]);
    assert_eq!(case.target.connection_count(), 0);
}

#[test]
fn a_deleted_run_leaves_nothing_on_this_machine_or_on_a_gate() {
    let world = World::new();
    let (control, _workers) = world.system(1);
    let gate = format!("--gate={}", control.api);
    let target = MockServer::http(|_| Response::status("500 Oops").body("an embarrassing page"));

    for command in [&["run"][..], &["submit", "--watch", &gate]] {
        let url = target.url();
        world.run(command.iter().chain(&[url.as_str(), "-n1", "--out=json=out.json"]));
        let summary = read_json(&world.path("out.json"));
        assert!(summary.to_string().contains("embarrassing"));
        std::fs::remove_file(world.path("out.json")).unwrap();
        let job = summary["job"].as_str().unwrap();

        world.run(["delete", job, &gate]).expect(0);

        world.run(["results", job, &gate]).refuses(112, &[]);
    }

    assert_eq!(control.get("/history")["runs"], serde_json::json!([]));
    let mut files = Vec::new();
    read_files(&world.path(""), &mut files);
    files.retain(|(_, text)| text.contains("embarrassing"));
    assert_eq!(files.first().map(|(path, _)| path), None);
}
