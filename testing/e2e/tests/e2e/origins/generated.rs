//! Seeded tests with several origins, links, redirects, pages, and overrides.

use std::ops::Range;

use hyperscale_mock_server::{MockServer, Request};
use hyperscale_model::SplitMix;
use hyperscale_testkit::World;
use serde_json::{Value, json};

use super::site;

const SEEDS: Range<u64> = 0..16;
const STEPS: usize = 12;

/// The servers, by their position in [`Case::servers`].
const WRITTEN: usize = 0;
const NEW: usize = 1;
const LISTED: usize = 2;
const SERVERS: usize = 4;

/// The ways in which a step reaches the server that it ends at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route {
    Absolute,
    WebSocket,
    Link,
    Redirect,
    Resource,
    Form,
}

const ROUTES: [Route; 6] =
    [Route::Absolute, Route::WebSocket, Route::Link, Route::Redirect, Route::Resource, Route::Form];

/// The ways to replace the target, if any.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Override {
    None,
    Set,
    Environment,
    Constant,
    Variable,
}

const OVERRIDES: [Override; 5] =
    [Override::None, Override::Set, Override::Environment, Override::Constant, Override::Variable];

#[derive(Debug)]
struct Step {
    route: Route,
    /// The server that its URL, or the response before it, names.
    named: usize,
}

struct Case {
    servers: [MockServer; SERVERS],
    replacement: Override,
    has_list: bool,
    /// A header with a random name, which only its value's source marks as private.
    header: String,
    is_header_a_flag: bool,
    steps: Vec<Step>,
}

fn pick<T: Copy>(random: &mut SplitMix, choices: &[T]) -> T {
    choices[usize::try_from(random.below(choices.len() as u64)).unwrap()]
}

impl Case {
    fn generate(seed: u64) -> Self {
        let random = &mut SplitMix::new(seed);
        let step = |_| Step { route: pick(random, &ROUTES), named: pick(random, &[0, 1, 2, 3]) };
        Self {
            steps: (0..STEPS).map(step).collect(),
            servers: std::array::from_fn(|_| site()),
            replacement: OVERRIDES[usize::try_from(seed).unwrap() % OVERRIDES.len()],
            has_list: random.chance(0.5),
            header: format!("x-{:x}", random.next_u64()),
            is_header_a_flag: random.chance(0.5),
        }
    }

    fn target(&self) -> usize {
        if self.replacement == Override::None { WRITTEN } else { NEW }
    }

    fn test_file(&self) -> Value {
        let [written, new, listed, _] = self.servers.each_ref().map(MockServer::url);
        let mut test = json!({
            "target": "${vars.base}",
            "vars": { "base": "${env.BASE}" },
            "env": { "BASE": { "default": written }, "OUTSIDE": {} },
            "environments": { "staging": { "target": new } },
            "secrets": { "token": { "env": "TOKEN" } },
            "defaults": {
                "auth": { "bearer": "${secrets.token}" },
                "headers": { "x-team": "shop", "x-pass": "${secrets.token}" },
            },
            "workflows": { "home": { "load": "once", "steps": [{ "get": "/" }] } },
        });
        if self.has_list {
            test["defaults"]["send_credentials_to"] = json!([listed]);
        }
        if !self.is_header_a_flag {
            test["defaults"]["headers"][&self.header] = json!("${env.OUTSIDE}");
        }

        for (number, step) in self.steps.iter().enumerate() {
            let end = format!("{}/end/{number}", self.servers[step.named].url());
            test["workflows"][format!("w{number}")] =
                json!({ "load": "once", "steps": steps_of(step.route, &end) });
        }
        test
    }

    fn flags(&self) -> Vec<String> {
        let new = self.servers[NEW].url();
        let mut flags = Vec::from_iter(match self.replacement {
            Override::None => None,
            Override::Set => Some(format!("--set=target={new}")),
            Override::Environment => Some("--environment=staging".to_owned()),
            Override::Constant => Some(format!("--set=vars.base={new}")),
            Override::Variable => Some(format!("--env=BASE={new}")),
        });
        if self.is_header_a_flag {
            flags.push(format!("--header={}: outside-value", self.header));
        }
        flags
    }

    /// The server at which a step must end; `None` if its request must not be sent.
    fn destination(&self, step: &Step) -> Option<usize> {
        let is_replaced = step.named == WRITTEN && self.target() != WRITTEN;
        match step.route {
            _ if !is_replaced => Some(step.named),
            Route::Absolute | Route::WebSocket => Some(NEW),
            Route::Link | Route::Redirect | Route::Resource | Route::Form => None,
        }
    }

    fn is_trusted(&self, server: usize) -> bool {
        server == self.target() || (server == LISTED && self.has_list)
    }

    /// The headers that the last request of a step must have, of those that the test sets.
    fn expected_headers(&self, route: Route, server: usize) -> Vec<&str> {
        let is_http = route != Route::WebSocket;
        let is_chosen = matches!(route, Route::Absolute | Route::WebSocket | Route::Link)
            || server == self.target();

        let headers = [
            ("authorization", self.is_trusted(server)),
            ("x-pass", is_http && self.is_trusted(server)),
            (self.header.as_str(), is_http && self.is_trusted(server)),
            ("x-own", is_chosen),
            ("x-team", is_http),
        ];
        headers.into_iter().filter(|(_, is_sent)| *is_sent).map(|(name, _)| name).collect()
    }

    fn received_headers(&self, request: &Request) -> Vec<&str> {
        let names = ["authorization", "x-pass", &self.header, "x-own", "x-team"];
        names.into_iter().filter(|name| request.header(name).is_some()).collect()
    }
}

/// The step that leads to `end` sets a credential of its own.
fn steps_of(route: Route, end: &str) -> Value {
    let own = json!({ "x-own": "${env.OUTSIDE}" });
    match route {
        Route::Absolute => json!([{ "get": end, "headers": own }]),
        Route::WebSocket => {
            json!([{ "websocket": { "connect": end.replace("http", "ws"), "headers": own } }])
        }
        Route::Link => json!([
            { "get": format!("/link?{end}"), "capture": { "link": { "json": "$.url" } } },
            { "put": "${link}", "headers": own },
        ]),
        Route::Redirect => json!([{ "get": format!("/redirect?{end}"), "headers": own }]),
        Route::Resource => {
            json!([{ "get": format!("/page?{end}"), "resources": ["127.0.0.1"], "headers": own }])
        }
        Route::Form => {
            json!([{ "get": format!("/page?{end}") }, { "submit": "form", "headers": own }])
        }
    }
}

#[test]
fn only_named_origins_get_credentials_and_a_replaced_origin_gets_nothing() {
    let world = World::new()
        .with_variable("TOKEN", "made-up-token")
        .with_variable("OUTSIDE", "outside-value");

    for seed in SEEDS {
        let case = Case::generate(seed);
        world.write("test.yaml", case.test_file().to_string());

        let ended =
            world.run(["run".to_owned(), "test.yaml".to_owned()].into_iter().chain(case.flags()));

        ended.expect_no_panic();
        for (number, step) in case.steps.iter().enumerate() {
            let mut received = Vec::new();
            for (position, server) in case.servers.iter().enumerate() {
                let requests = server.requests();
                let ends =
                    requests.iter().filter(|request| request.target == format!("/end/{number}"));
                received.extend(ends.map(|request| (position, case.received_headers(request))));
            }

            let expected =
                case.destination(step).map(|to| (to, case.expected_headers(step.route, to)));
            assert_eq!(received, expected.as_slice(), "seed {seed}, {step:?}: {ended}");
        }
        if case.target() != WRITTEN {
            assert_eq!(case.servers[WRITTEN].connection_count(), 0, "seed {seed}");
        }
    }
}
