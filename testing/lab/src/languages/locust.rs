//! Writes a test as a locustfile with its flags. Only the first workflow can have any load; the
//! others have a fixed number of users for the same time.

use super::{duration, expression};
use crate::case::{Load, Profile, Test, Threshold, Workflow, paths};

const HEAD: &str = r#"import time
import uuid
from urllib.request import urlopen

from locust import HttpUser, LoadTestShape, constant, events, task
from locust.exception import StopUser
from locust.runners import WorkerRunner


class Base(HttpUser):
    abstract = True
    host = "$URL"

    def __init__(self, environment):
        super().__init__(environment)
        self.id = uuid.uuid4().hex[:12]
        self.iteration = 0

    def send(self, method, name, timeout=30, has_checks=False):
        index = self.environment.runner.worker_index
        count = self.environment.parsed_options.expect_workers
        url = f"/{name}?vu={self.id}&iteration={self.iteration}&worker_index={index}&worker_count={count}"
        with self.client.request(method, url, name=name, timeout=timeout, catch_response=True) as response:
            if has_checks and response.status_code == 200:
                for value in response.json().values():
                    if value not in ("yes", "fine"):
                        response.failure(value)
            return response.status_code == 200
"#;

const LISTENER: &str = r#"

@events.$EVENT.add_listener
def $NAME(environment, **_):
    if not isinstance(environment.runner, WorkerRunner):
        urlopen("$URL/$NAME", b"").close()
"#;

const LOGIN: &str = r#"
    def on_start(self):
        if not self.send("POST", "login"):
            raise StopUser()
"#;

const LOGOUT: &str = r#"
    def on_stop(self):
        self.send("POST", "logout")
"#;

const SHAPE: &str = "

class Shape(LoadTestShape):
    users = $USERS

    def tick(self):
        second = int(self.get_run_time())
        return (self.users[second], 1000) if second < len(self.users) else None
";

pub(super) fn text(test: &Test, url: &str) -> String {
    let mut text = HEAD.to_owned();
    let listeners =
        [(test.setup, "test_start", paths::SETUP), (test.teardown, "test_stop", paths::TEARDOWN)];
    for (_, event, name) in listeners.into_iter().filter(|(phase, ..)| phase.is_some()) {
        text += &LISTENER.replace("$EVENT", event).replace("$NAME", name);
    }
    for workflow in &test.workflows {
        text += &user_class(workflow, workflow != test.main());
    }

    if let Some(profile) = shape(&test.main().load) {
        let seconds = 0..profile.duration() as u32;
        let users: Vec<u32> =
            seconds.map(|second| profile.level_at(second.into()) as u32).collect();
        text += &SHAPE.replace("$USERS", &format!("{users:?}"));
    }
    text.replace("$URL", url)
}

fn user_class(workflow: &Workflow, has_fixed_count: bool) -> String {
    let Workflow { name, pause, .. } = workflow;
    let mut class = format!("\n\nclass {name}(Base):\n    wait_time = constant({pause})\n");
    if has_fixed_count {
        class += &format!("    fixed_count = {}\n", workflow.load.peak());
    }
    if workflow.has_login {
        class += LOGIN;
    }
    if workflow.has_logout {
        class += LOGOUT;
    }

    class += "\n    @task\n    def visit(self):\n";
    for step in &workflow.steps {
        let has_checks = if step.checks.is_empty() { "False" } else { "True" };
        let arguments =
            format!("{:?}, {:?}, {}, {has_checks}", step.method(), step.name, step.timeout);
        class += &format!("        self.send({arguments})\n");
        if step.pause_after > 0.0 {
            class += &format!("        time.sleep({})\n", step.pause_after);
        }
    }
    class + "        self.iteration += 1\n"
}

/// The profile of a load that flags cannot describe. They can describe one ramp before a hold.
fn shape(load: &Load) -> Option<&Profile> {
    load.profile().filter(|profile| load.is_looping() && profile.stages.len() > 2)
}

pub(super) fn flags(test: &Test) -> Vec<String> {
    let main = test.main();
    let others: u32 = test.workflows[1..].iter().map(|workflow| workflow.load.peak()).sum();
    let seconds = format!("--duration={}", duration(main.load.duration()));

    let mut flags = match &main.load {
        load if shape(load).is_some() => Vec::new(),
        Load::Rate { profile, .. } => vec![format!("--rate={}/s", profile.start), seconds],
        Load::Vus { profile, .. } => vec![
            format!("--vus={}", profile.peak() + others),
            format!("--spawn-rate={}", profile.start + others),
            seconds,
        ],
        Load::Iterations { vus, each, .. } => {
            vec![format!("--vus={vus}"), format!("--iterations={}", vus * each)]
        }
    };
    for threshold in &test.thresholds {
        flags.push(format!("--threshold={}", expression(threshold, &filters(threshold))));
    }
    if let Some(seconds) = main.graceful_stop {
        flags.extend(["--".to_owned(), format!("--stop-timeout={seconds}")]);
    }
    flags
}

pub(super) fn filters(threshold: &Threshold) -> String {
    super::filters(threshold, "workflow", '=')
}
