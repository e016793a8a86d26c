//! The browser protocol. The VUs of a core share one Chromium, which a Node.js process (the driver)
//! controls with Playwright.
//!
//! Each iteration of a VU is a [`Visit`]. A visit has its own browser contexts, and its own local
//! proxy ([`Gateway`]) through which they connect.

mod actions;
pub(crate) mod cpu;
mod gateway;
pub(crate) mod setup;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::{Rc, Weak};

use hyperscale_metrics::{Exchange, MetricKind, Unit};
use hyperscale_model::Outcome;
use hyperscale_net::{Dialer, Failure, Unsent, clock};
use hyperscale_protocol::process::{Program, Reply};
use hyperscale_protocol::spec::{MetricSpec, Spec, key, sub};
use hyperscale_protocol::{
    Answer, CountedAs, Files, Keys, PrepareError, Protocol, Shared, VuContext,
};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::browser::gateway::Gateway;
use crate::browser::setup::{Driver, SetupError};

pub(crate) struct Browser;

const DATA_SENT: usize = Browser::SPEC.metric_index("browser_data_sent");
const DATA_RECEIVED: usize = Browser::SPEC.metric_index("browser_data_received");

/// The proxy counts the bytes. The driver reports all other metrics by name.
static METRICS: [MetricSpec; 9] = [
    MetricSpec::new(
        "browser_data_sent",
        MetricKind::Counter,
        Unit::BYTES,
        "The number of bytes that browsers sent",
    ),
    MetricSpec::new(
        "browser_data_received",
        MetricKind::Counter,
        Unit::BYTES,
        "The number of bytes that browsers received",
    ),
    MetricSpec::time(
        "browser_http_req_duration",
        "The duration of each request that a page makes, from sending the request to the end of \
         the response",
    ),
    MetricSpec::new(
        "browser_http_req_failed",
        MetricKind::Rate,
        Unit::SHARE,
        "The percentage of a page's requests that got no response, or a status of 400 or above",
    ),
    MetricSpec::time(
        "browser_web_vital_ttfb",
        "Time to First Byte: the time until a document starts to arrive",
    ),
    MetricSpec::time(
        "browser_web_vital_fcp",
        "First Contentful Paint: the time until the first content is visible",
    ),
    MetricSpec::time(
        "browser_web_vital_lcp",
        "Largest Contentful Paint: the time until the largest image or text block is visible",
    ),
    MetricSpec::time(
        "browser_web_vital_inp",
        "Interaction to Next Paint: the time that the page takes to react to input",
    ),
    MetricSpec::new(
        "browser_web_vital_cls",
        MetricKind::Distribution,
        Unit::NONE,
        "Cumulative Layout Shift: a score for how much the content moves unexpectedly",
    ),
];

/// A step, or a call of `k6/browser`.
pub(crate) enum Call {
    Step(actions::Step),
    /// Starts the VU's visit if necessary, and responds with its number.
    Begin,
    /// A script's operation on an object, such as a page, that belongs to the given visit.
    Operation {
        visit: u64,
        operation: Value,
    },
}

/// The browser and the visits of a core.
pub(crate) struct Core {
    dialer: Rc<Dialer>,
    driver: Program<cpu::TrackedDriver, Rc<SetupError>>,
    /// The current visits by number. Their sessions own them.
    visits: RefCell<HashMap<u64, Weak<Visit>>>,
    next_visit: Cell<u64>,
}

impl Core {
    fn find_visit(&self, number: u64) -> Result<Rc<Visit>, Failure> {
        let visit = self.visits.borrow().get(&number).and_then(Weak::upgrade);
        let message = "browser objects can only be used in the iteration that created them";
        visit.ok_or_else(|| Failure::new(Outcome::Rejected, message))
    }
}

pub(crate) struct Session {
    core: Rc<Core>,
    visit: Option<Rc<Visit>>,
}

/// The browser state of one iteration.
struct Visit {
    core: Rc<Core>,
    number: u64,
    driver: Rc<Driver>,
    gateway: Gateway,
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.core.visits.borrow_mut().remove(&self.number);
        self.driver.send(&format!("{{\"end\":{}}}\n", self.number));
    }
}

/// The fields of a driver's response in addition to those of plug-ins.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Report<'a> {
    /// Whether all actions succeeded, so that only the status of the last page can be an error.
    is_whole: bool,
    /// A base64 JPEG of the page after a failure.
    screenshot: Option<String>,
    /// The JSON that checks and scripts read as the response.
    #[serde(borrow)]
    body: Option<&'a RawValue>,
    /// Samples, each with the name of its metric.
    values: Vec<(&'a str, f64)>,
    /// Samples that can change until the iteration ends, as key, metric name, and value. A later
    /// sample replaces one with the same key.
    provisional: Vec<(u64, &'a str, f64)>,
}

impl Report<'_> {
    fn record_samples(&self, answer: &mut Answer<'_>) {
        for &(name, value) in &self.values {
            if let Some(metric) = find_metric(name) {
                answer.values.push((metric, value));
            }
        }

        let mut provisional = answer.trace.rare().provisional.borrow_mut();
        for &(key, name, value) in &self.provisional {
            if let Some(metric) = find_metric(name) {
                provisional.push((key, metric, value));
            }
        }
    }
}

fn find_metric(name: &str) -> Option<usize> {
    METRICS.iter().position(|metric| metric.name == name)
}

impl Session {
    /// Returns the visit of the current iteration, and starts it and the driver if necessary.
    async fn visit(&mut self) -> Result<Rc<Visit>, Failure> {
        if let Some(visit) = &self.visit {
            return Ok(Rc::clone(visit));
        }

        let core = Rc::clone(&self.core);
        let failed = |error: Rc<SetupError>| Failure::new(Outcome::Connect, error.to_string());
        let driver = core.driver.process(setup::start).await.map_err(failed)?;
        let gateway = Gateway::open(&core.dialer).map_err(|error| {
            let message = format!("cannot open a port for the browser: {error}");
            Failure::unconnected(Unsent::of_opening(&error), message)
        })?;

        let number = core.next_visit.replace(core.next_visit.get() + 1);
        let visit = Rc::new(Visit { core, number, driver, gateway });
        self.core.visits.borrow_mut().insert(number, Rc::downgrade(&visit));
        Ok(Rc::clone(self.visit.insert(visit)))
    }
}

impl Visit {
    /// Sends a request to the driver. `kind` is the key of the payload: `step` or `operation`.
    async fn request(&self, kind: &str, payload: &Value) -> Result<Reply, Failure> {
        let line = |id| {
            let call = json!({
                "id": id,
                "user": self.number,
                "port": self.gateway.port,
                "insecure": self.core.dialer.is_insecure(),
                kind: payload,
            });
            format!("{call}\n")
        };
        self.driver.request(line, |id| Some(format!("{{\"cancel\":{id}}}\n"))).await
    }

    /// Copies the driver's response into `answer`, and returns the result of the call.
    fn process_reply(&self, reply: Reply, answer: &mut Answer<'_>) -> Result<Outcome, Failure> {
        // `line` is the whole JSON response. `head` has the fields that are already parsed from it,
        // because plug-ins have them too.
        let Reply { head, line, .. } = reply;
        let report: Report<'_> = serde_json::from_slice(&line).map_err(|error| {
            Failure::new(Outcome::Protocol, format!("invalid response from the browser: {error}"))
        })?;

        answer.trace.status.set(head.status);
        self.record_traffic(answer);
        report.record_samples(answer);
        // Checks and scripts read this body. The empty string means that there are no headers.
        answer.keep_message("", report.body.map_or("", RawValue::get).as_bytes());

        // The driver sets these fields only after an error.
        let (Some(outcome), Some(error)) = (head.outcome, head.error) else {
            return Ok(Outcome::Ok);
        };
        let screenshot =
            report.screenshot.filter(|image| image.len() <= Exchange::SCREENSHOT_BYTES_MAX);
        // The engine attaches the screenshot to its example of the failed request.
        answer.trace.rare().screenshot.replace(screenshot);

        // A final page with an error status is still a response, which a check may accept.
        if report.is_whole {
            answer.reason = error;
            return Ok(outcome);
        }
        Err(self.explain_failure(outcome, error))
    }

    /// Records the bytes that have passed through the proxy since the previous call.
    #[expect(clippy::cast_precision_loss, reason = "samples are floating-point numbers")]
    fn record_traffic(&self, answer: &mut Answer<'_>) {
        let traffic = self.gateway.take_traffic();
        answer.trace.sent(traffic.sent);
        answer.trace.received(traffic.received);

        for (metric, bytes) in [(DATA_SENT, traffic.sent), (DATA_RECEIVED, traffic.received)] {
            if bytes > 0 {
                answer.values.push((metric, bytes as f64));
            }
        }
    }

    /// Adds the proxy's last connection failure to an error. Chromium knows only that its proxy did
    /// not connect, but not why.
    fn explain_failure(&self, outcome: Outcome, error: String) -> Failure {
        match self.gateway.take_failure() {
            Some(cause) if outcome == Outcome::Connect => {
                Failure { message: format!("{} ({error})", cause.message), ..cause }
            }
            Some(cause) => Failure::new(
                outcome,
                format!("{error}; a connection had failed: {}", cause.message),
            ),
            None => Failure::new(outcome, error),
        }
    }
}

impl Protocol for Browser {
    const SPEC: Spec = Spec {
        key: key(
            "browser",
            sub("browser"),
            "",
            "Open a page in a real browser, and interact with it",
        ),
        title: Some("open"),
        section: &actions::SECTION,
        subsections: &[&actions::ACTION],
        example: include_str!("../../../../examples/browser.yaml"),
        metrics: &METRICS,
        ..Spec::DEFAULT
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        Core {
            dialer: Rc::clone(&shared.dialer),
            driver: Program::default(),
            visits: RefCell::default(),
            next_visit: Cell::new(0),
        }
    }

    fn prepare(keys: &Value, files: &Files) -> Result<Call, PrepareError> {
        // The keys `owner`, `operation` and `begin` come from `k6/browser`, not from test files.
        match (keys["owner"].as_u64(), keys.get("operation")) {
            (Some(visit), Some(operation)) => {
                Ok(Call::Operation { visit, operation: operation.clone() })
            }
            _ if Keys(keys).flag_or_false("begin") => Ok(Call::Begin),
            _ => Ok(Call::Step(actions::Step::read(keys, files)?)),
        }
    }

    fn counts(keys: &Value) -> CountedAs {
        match keys["call"].as_str() {
            Some(method) => CountedAs::Request(method.to_owned()),
            None if keys.get("operation").or(keys.get("begin")).is_some() => CountedAs::Message,
            None => CountedAs::Request(String::new()),
        }
    }

    fn child_cpu_share(quota: Option<f64>) -> Option<u16> {
        cpu::cpu_share(quota)
    }

    fn session(core: &Rc<Core>) -> Session {
        Session { core: Rc::clone(core), visit: None }
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        _vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let called_at = clock::now();
        let visit = match call {
            Call::Step(_) | Call::Begin => session.visit().await?,
            // A script's asynchronous call runs on a helper VU, whose session lacks the visit.
            Call::Operation { visit, .. } => session.core.find_visit(*visit)?,
        };
        // Starting the browser is not the target's time.
        let sent_at = clock::now();
        answer.trace.exclude(sent_at - called_at);

        let reply = match call {
            Call::Step(step) => {
                visit.request("step", &step.for_driver(answer.needs_body())).await?
            }
            Call::Operation { operation, .. } => visit.request("operation", operation).await?,
            Call::Begin => {
                // The script passes this number back with each of its operations.
                answer.keep_message("", visit.number.to_string().as_bytes());
                return Ok(Outcome::Ok);
            }
        };

        // If the driver has timed the actions, everything else is excluded too: creating contexts,
        // taking screenshots, and waiting for Web Vitals.
        if let Some(latency) = reply.head.latency() {
            answer.trace.exclude((clock::now() - sent_at).saturating_sub(latency));
        }
        visit.process_reply(reply, answer)
    }

    fn end_iteration(session: &mut Session, _is_complete: bool) {
        session.visit = None;
    }
}
