//! Checks that the protocols on top of HTTP follow the rules for sessions.

mod mcp;
mod silence;
mod sockets;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_model::Outcome;
use hyperscale_plan::{NetSettings, Secrets};
use hyperscale_protocol::{Answer, Files, Keep, KeptResponse, Registered, Trace};
use serde_json::{Value, json};

use crate::LLM;
use crate::client::{Protocols, Sessions};
use crate::http::settings::HttpSettings;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the steps of one protocol as the VU of a test file does.
struct TestVu {
    protocol: &'static Registered,
    protocols: Protocols,
    sessions: Sessions,
    /// The number of failures that were counted between steps.
    late_failures: Rc<Cell<u32>>,
    resends: u32,
}

impl TestVu {
    fn new(protocol: &'static Registered) -> Self {
        let net = NetSettings::default();
        Self {
            protocol,
            protocols: Protocols::of_client(&net, &HttpSettings::default(), &Secrets::default()),
            sessions: Sessions::default(),
            late_failures: Rc::default(),
            resends: 0,
        }
    }

    async fn step(&mut self, keys: Value) -> Outcome {
        let call = self.protocol.prepare(&keys, &Files::new()).unwrap();
        let trace = Trace::default();
        let mut kept = KeptResponse::default();
        let mut answer = Answer::new(&trace, Keep::Nothing, &mut kept, None);

        let running = self.protocols.call(&*call, &mut self.sessions, &mut answer);
        let result = tokio::time::timeout(TIMEOUT, running).await;

        self.resends += trace.resent.get();
        if let Some(watch) = trace.take_watch() {
            let failures = Rc::clone(&self.late_failures);
            watch.report_to(move |_| failures.set(failures.get() + 1));
        }
        result.expect("the step has timed out").unwrap_or_else(|failure| failure.outcome)
    }

    async fn close(&mut self) {
        self.sessions.others.close().await;
    }
}

#[tokio::test(flavor = "local")]
async fn each_api_key_of_a_language_model_has_its_own_cookies() {
    let server = MockServer::http(|request| {
        Response::status("429 Too Many Requests")
            .header("set-cookie", format!("id={}", request.index))
    });
    let url = format!("{}/v1/chat/completions", server.url());
    let mut vu = TestVu::new(&LLM);

    for key in ["ann", "bob", "ann"] {
        vu.step(json!({ "url": url, "model": "m", "prompt": "hi", "api_key": key })).await;
    }

    let requests = server.requests();
    let cookies: Vec<_> = requests.iter().map(|request| request.header("cookie")).collect();
    assert_eq!(cookies, [None, None, Some("id=0")]);
}
