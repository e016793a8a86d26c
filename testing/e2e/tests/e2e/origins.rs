//! Credentials stay with their origin, and an override takes effect or is refused. The logs of the
//! servers decide.

mod credentials;
mod generated;
mod overrides;
mod protections;

use hyperscale_mock_server::{MockServer, Request, Response};
use hyperscale_testkit::{Ended, World};

/// Starts a server whose paths lead to the URL after their `?`: `/link` in JSON, `/redirect` in a
/// header, and `/page` as an image and a form. `/private` needs credentials.
fn site() -> MockServer {
    MockServer::http(|request| {
        let (path, next) = request.target.split_once('?').unwrap_or((&request.target, ""));
        match path {
            "/link" => Response::ok().body(format!(r#"{{"url":"{next}"}}"#)),
            "/redirect" => Response::status("302 Found").header("location", next),
            "/page" => Response::ok()
                .header("content-type", "text/html")
                .body(format!(r#"<img src="{next}"><form method="post" action="{next}"></form>"#)),
            "/private" if request.header("authorization").is_none() => {
                Response::status("401 Unauthorized")
            }
            _ => Response::ok(),
        }
    })
}

/// Runs `hyperscale run` with arguments that are separated by spaces.
fn run(world: &World, line: &str) -> Ended {
    world.run(["run"].into_iter().chain(line.split(' ')))
}

fn targets_of(server: &MockServer) -> Vec<String> {
    server.requests().iter().map(|request| request.target.clone()).collect()
}

/// The value of a header in each request that a server has received.
fn header_values(server: &MockServer, name: &str) -> Vec<Option<String>> {
    let value = |request: &Request| request.header(name).map(str::to_owned);
    server.requests().iter().map(|request| value(request)).collect()
}

/// A workflow `w` that runs these steps once.
fn once(steps: &str) -> String {
    format!("workflows: {{ w: {{ load: once, steps: [ {steps} ] }} }}\n")
}
