//! A run records what it has really tested, and can be repeated from that record alone.
//!
//! Each test file names a decoy as its target, which no run may reach.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_model::SplitMix;
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, read_json};
use serde_json::{Value, json};

/// Every secret contains this, so that one search finds any of them.
const PLANTED: &str = "planted";

const TEST: &str = "
name: repeated
env:
  BASE_URL: { default: DECOY }
  SHELF: { default: low }
secrets:
  api_key: { env: API_KEY }
vars: { color: red }
target: ${env.BASE_URL}
environments:
  staging:
    vars: { color: green }
workflows:
  shop:
    load: { vus: 1, iterations: 2 }
    steps:
      - post: /login
        json: { user: ann, password: planted-one }
      - get: /${env.SHELF}/${vars.color}?pick=${random_int(1, 1000000)}
        headers:
          x-api-key: ${secrets.api_key}
          authorization: Bearer planted-two
  admin:
    load: { vus: 1, iterations: 1 }
    steps:
      - get: /admin
";

const SCRIPT: &str = "
import http from 'k6/http';
export default function () {
  const headers = { 'x-api-key': __ENV.API_KEY };
  http.get(`${__ENV.BASE_URL || 'DECOY'}/${__ENV.SHELF || 'low'}`, { headers });
}
";

const LOCUSTFILE: &str = "
import os
from locust import HttpUser, task

SHELF = os.environ.get('SHELF', 'low')
API_KEY = os.environ['API_KEY']

class Shopper(HttpUser):
    host = 'DECOY'

    @task
    def browse(self):
        self.client.get('/' + SHELF, headers={'x-api-key': API_KEY})
";

/// The value of each secret, by the variable or the blank that asks for it.
const SECRETS: [(&str, &str); 10] = [
    ("SHELF", "it's_high"),
    ("COLOR_VALUE", "blue"),
    ("__MASKED_COLOR_VALUE__", "blue"),
    ("API_KEY", "planted-key"),
    ("API_KEY_VALUE", "planted-key"),
    ("AUTH_VALUE", "ann:planted-auth"),
    ("X_AUTH_TOKEN_VALUE", "planted-token"),
    ("__MASKED_X_AUTH_TOKEN_VALUE__", "planted-token"),
    ("__MASKED_PASSWORD_1__", "planted-one"),
    ("__MASKED_BEARER_1__", "planted-two"),
];

#[derive(Debug, Clone, Copy)]
pub(crate) enum Language {
    Yaml,
    Url,
    Script,
    K6,
    Locustfile,
}

/// A test with drawn overrides, and its servers.
pub(crate) struct Case {
    variables: Vec<(&'static str, String)>,
    words: Vec<String>,
    target: MockServer,
    decoy: MockServer,
}

impl Case {
    /// Writes the test into the world. Its words lack the command, unless that is `k6`.
    pub(crate) fn draw(world: &World, language: Language, seed: u64) -> Self {
        let [target, decoy] = [(); 2].map(|()| MockServer::http(|_| Response::ok()));
        let url = target.url();
        for (name, text) in
            [("my test.yaml", TEST), ("test.js", SCRIPT), ("locustfile.py", LOCUSTFILE)]
        {
            world.write(name, text.replace("DECOY", &decoy.url()));
        }

        let mut random = SplitMix::new(seed);
        let mut coin = || random.next_u64().is_multiple_of(2);
        let mut variables = vec![("API_KEY", "planted-key".to_owned())];
        variables.extend(coin().then(|| ("SHELF", "it's_high".to_owned())));

        let set_target = format!("--set=target={url}");
        let env_target = format!("--env=BASE_URL={url}");
        let host = format!("--host={url}");
        let address = format!("{url}/items?page=2");
        let header = "--header=X-Auth-Token: planted-token";
        let (test, target_flag, optional): (&[&str], Option<&str>, &[&str]) = match language {
            Language::Yaml => (
                &["my test.yaml"],
                Some(&set_target),
                &[
                    "--environment=staging",
                    "--set=vars.color=\"blue\"",
                    header,
                    "--threshold=failed < 1%",
                ],
            ),
            Language::Url => (
                &[&address, "-c1", "-n3"],
                None,
                &[header, "--auth=ann:planted-auth", "--body={\"a\": 1}", "-mPUT"],
            ),
            Language::Script => (
                &["test.js"],
                Some(&env_target),
                &["-i3", "--env=API_KEY=planted-key", "--user-agent=a b"],
            ),
            Language::K6 => (
                &["k6", "run", "test.js"],
                Some(&env_target),
                &["-i3", "--env=API_KEY=planted-key", "--user-agent=a b"],
            ),
            Language::Locustfile => {
                (&["locustfile.py", &host, "-c1", "-n3"], None, &["--threshold=failed < 1%"])
            }
        };

        let mut words: Vec<&str> = test.to_vec();
        match target_flag {
            Some(flag) if coin() => words.push(flag),
            Some(_) => variables.push(("BASE_URL", url.clone())),
            None => {}
        }
        words.extend(optional.iter().filter(|_| coin()));
        if matches!(language, Language::Yaml) && coin() {
            words.extend(["--workflow=shop", "--set=workflows.shop.load.iterations=3"]);
        }

        let words = words.into_iter().map(str::to_owned).collect();
        Self { variables, words, target, decoy }
    }

    /// Runs the test with these words before and after its own, and returns its summary.
    pub(crate) fn run(&self, world: &World, before: &[&str], after: &[&str]) -> Value {
        let mut command = world.command();
        command.args(before).args(&self.words).args(after).envs(self.variables.clone());
        Process::start(&mut command).end(WITHIN).expect(0);

        let gate = after.iter().filter(|word| word.starts_with("--gate"));
        let files =
            ["--out=json=summary.json", "--out=html=report.html", "--out=markdown=report.md"];
        world.run(["results", "last"].iter().chain(&files).chain(gate)).expect(0);
        read_json(&world.path("summary.json"))
    }

    /// Checks that the target has received the same requests twice, and the decoy none.
    pub(crate) fn expect_repetition(&self, first_count: usize) {
        let describe = |request: &std::sync::Arc<hyperscale_mock_server::Request>| {
            format!("{}{}", request.head_text(), request.body_text())
        };
        let requests: Vec<String> = self.target.requests().iter().map(describe).collect();
        let [mut first, mut second] =
            <[_; 2]>::from(requests.split_at(first_count)).map(<[String]>::to_vec);
        first.sort();
        second.sort();

        assert!(!first.is_empty());
        assert_eq!(first, second, "{:?}", self.words);
        assert_eq!(self.decoy.connection_count(), 0, "{:?}", self.words);
    }

    pub(crate) fn request_count(&self) -> usize {
        self.target.requests().len()
    }

    /// The values that the web UI may ask for. It also offers the variables that the run did not set.
    pub(crate) fn secrets_as_json(&self) -> Value {
        let has_shelf = self.variables.iter().any(|(name, _)| *name == "SHELF");
        SECRETS.into_iter().filter(|(name, _)| has_shelf || *name != "SHELF").collect()
    }

    pub(crate) fn target_url(&self) -> String {
        self.target.url()
    }
}

/// Searches the reports, and the databases of this machine and of a gate.
pub(crate) fn expect_no_stored_secret(world: &World) {
    let script = format!("! grep -rlas {PLANTED} --exclude='my test.yaml' .");
    Process::start(&mut world.shell(&script)).end(WITHIN).expect(0);
}

fn repeat_from_the_record(world: &World, language: Language, seed: u64) {
    let case = Case::draw(world, language, seed);
    let before: &[&str] = if matches!(language, Language::K6) { &[] } else { &["run"] };
    let summary = case.run(world, before, &[]);
    let first_count = case.request_count();
    let repeat = summary["test"]["repeat"].as_str().unwrap();
    let script = format!("PATH=$(dirname \"$0\"):$PATH\n{repeat}");

    if summary["test"]["secrets"] != json!([]) {
        let refused = Process::start(&mut world.shell(&script)).end(WITHIN);
        assert!(refused.stderr.contains("not set"), "{repeat}: {refused}");
        assert_eq!(case.request_count(), first_count);
    }
    let asked = SECRETS.into_iter().filter(|(name, _)| repeat.contains(&format!("${{{name}:?}}")));
    Process::start(world.shell(&script).envs(asked)).end(WITHIN).expect(0);

    case.expect_repetition(first_count);
    assert_eq!(summary["test"]["targets"], json!([case.target_url()]));
    for report in ["report.html", "report.md"] {
        assert!(std::fs::read_to_string(world.path(report)).unwrap().contains(&case.target_url()));
    }
    expect_no_stored_secret(world);
}

#[test]
fn the_repeat_command_of_a_test_file_sends_the_same_requests() {
    (0..8).for_each(|seed| repeat_from_the_record(&World::new(), Language::Yaml, seed));
}

#[test]
fn the_repeat_command_of_a_url_or_a_script_sends_the_same_requests() {
    for language in [Language::Url, Language::Script, Language::K6] {
        (0..4).for_each(|seed| repeat_from_the_record(&World::new(), language, seed));
    }
}

#[needs("locust")]
#[test]
fn the_repeat_command_of_a_locustfile_sends_the_same_requests() {
    (0..2).for_each(|seed| {
        repeat_from_the_record(&World::new().with_python(), Language::Locustfile, seed)
    });
}

#[test]
fn a_stored_test_does_not_start_until_each_secret_is_entered() {
    let world = World::new();
    let (control, _workers) = world.system(1);
    let case = Case::draw(&world, Language::Yaml, 1);
    let summary = case.run(&world, &["submit"], &["--watch", &format!("--gate={}", control.api)]);
    let first_count = case.request_count();
    let start = |draft: &Value| {
        hyperscale_testkit::http(&control.api, "POST", "/api/v1/tests/run", &[], &draft.to_string())
    };

    let mut draft = control.get(&format!("/jobs/{}/test", summary["job"].as_str().unwrap()));
    draft.as_object_mut().unwrap().remove("missing");
    let private = draft.as_object_mut().unwrap().remove("private_variables").unwrap();
    let is_asked = |name: &str| name.starts_with("__") || private.to_string().contains(name);
    draft["key"] = json!("again");
    draft["variables"]["API_KEY"] = json!("planted-key");
    let (status, refusal) = start(&draft);
    assert!(status == 422 && refusal.contains("__MASKED_PASSWORD_1__"), "{refusal}");

    for (name, value) in SECRETS.into_iter().filter(|(name, _)| is_asked(name)) {
        draft["variables"][name] = json!(value);
    }
    let (_, accepted) = start(&draft);
    control.until_ended(
        serde_json::from_str::<Value>(&accepted).unwrap()["job"].as_str().expect(&accepted),
    );

    case.expect_repetition(first_count);
}

#[test]
fn a_comparison_says_what_differs() {
    let world = World::new();
    let [first, second] = [(); 2].map(|()| MockServer::http(|_| Response::ok()));
    world.write("test.yaml", TEST.replace("DECOY", &first.url()));
    let set_target = format!("target={}", second.url());

    for flags in [&[][..], &["--set", &set_target]] {
        let mut command = world.command();
        command.args(["run", "test.yaml"]).args(flags).env("API_KEY", "planted-key");
        Process::start(&mut command).end(WITHIN).expect(0);
    }
    let compared = world.run(["compare"]);

    for difference in [
        format!("target: {} and {}", first.url(), second.url()),
        format!("only the second run had --set {set_target}"),
    ] {
        assert!(compared.stdout.contains(&difference), "{compared}");
    }
}
