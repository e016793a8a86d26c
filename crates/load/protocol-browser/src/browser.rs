//! Browsers: Chromium, which a driver in Node.js controls with Playwright. The VUs of a core share
//! one. Each iteration has its own contexts in it, and its own proxy, through which they connect.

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
use hyperscale_protocol::{Answer, Counts, Files, Keys, PrepareError, Protocol, Shared, VuContext};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::browser::gateway::Gateway;
use crate::browser::setup::Driver;

pub(crate) struct Browser;

/// The first two are counted here, and the others by the driver.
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
    /// Returns the number of the VU's visit.
    Begin,
    /// An operation in the visit with this number.
    Operation(u64, Value),
}

/// The browser and the visits of a core.
pub(crate) struct Core {
    dialer: Rc<Dialer>,
    driver: Program<cpu::Watch, String>,
    visits: RefCell<HashMap<u64, Weak<Visit>>>,
    last_visit: Cell<u64>,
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
    screenshot: Option<String>,
    #[serde(borrow)]
    body: Option<&'a RawValue>,
    values: Vec<(&'a str, f64)>,
    provisional: Vec<(u64, &'a str, f64)>,
}

impl Session {
    async fn visit(&mut self) -> Result<Rc<Visit>, Failure> {
        if let Some(visit) = &self.visit {
            return Ok(Rc::clone(visit));
        }
        let core = Rc::clone(&self.core);
        let failed = |why| Failure::new(Outcome::Connect, why);
        let driver = core.driver.process(setup::start).await.map_err(failed)?;
        let gateway = Gateway::open(&core.dialer).map_err(|error| {
            let why = format!("cannot open a port for the browser: {error}");
            Failure::unconnected(Unsent::of_opening(&error), why)
        })?;
        let number = core.last_visit.replace(core.last_visit.get() + 1);
        let visit = Rc::new(Visit { core, number, driver, gateway });
        self.core.visits.borrow_mut().insert(number, Rc::downgrade(&visit));
        Ok(Rc::clone(self.visit.insert(visit)))
    }
}

impl Visit {
    async fn request(&self, name: &str, what: &Value) -> Result<Reply, Failure> {
        let (port, insecure) = (self.gateway.port, self.core.dialer.is_insecure());
        let line = |id| {
            let call = json!({ "id": id, "user": self.number, "port": port, "insecure": insecure, name: what });
            format!("{call}\n")
        };
        self.driver.request(line, |id| Some(format!("{{\"cancel\":{id}}}\n"))).await
    }

    #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
    fn conclude(&self, reply: Reply, answer: &mut Answer<'_>) -> Result<Outcome, Failure> {
        let Reply { head, line, .. } = reply;
        let report: Report<'_> = serde_json::from_slice(&line).map_err(|error| {
            Failure::new(Outcome::Protocol, format!("invalid response of the browser: {error}"))
        })?;
        let traffic @ [sent, received] = self.gateway.take_traffic();
        answer.trace.status.set(head.status);
        answer.trace.sent(sent);
        answer.trace.received(received);
        let traffic = traffic.into_iter().enumerate().filter(|(_, bytes)| *bytes > 0);
        answer.values.extend(traffic.map(|(metric, bytes)| (metric, bytes as f64)));
        let metric = |name| METRICS.iter().position(|metric| metric.name == name);
        answer
            .values
            .extend(report.values.iter().filter_map(|&(name, value)| Some((metric(name)?, value))));
        let provisional = report
            .provisional
            .iter()
            .filter_map(|&(number, name, value)| Some((number, metric(name)?, value)));
        answer.trace.rare().provisional.borrow_mut().extend(provisional);
        answer.keep_message("", report.body.map_or("", RawValue::get).as_bytes());
        let (Some(outcome), Some(error)) = (head.outcome, head.error) else {
            return Ok(Outcome::Ok);
        };
        let image = report.screenshot.filter(|it| it.len() <= Exchange::SCREENSHOT_BYTES_MAX);
        answer.trace.rare().screenshot.replace(image);
        if report.is_whole {
            answer.reason = error;
            return Ok(outcome);
        }
        // Chromium only knows that its proxy did not connect.
        Err(match self.gateway.take_failure() {
            Some(cause) if outcome == Outcome::Connect => {
                Failure { message: format!("{} ({error})", cause.message), ..cause }
            }
            Some(cause) => Failure::new(
                outcome,
                format!("{error}; a connection had failed: {}", cause.message),
            ),
            None => Failure::new(outcome, error),
        })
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
        ..Spec::USUAL
    };
    type Core = Core;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Core {
        let (driver, visits, last_visit) = Default::default();
        Core { dialer: Rc::clone(&shared.dialer), driver, visits, last_visit }
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        match (keys["owner"].as_u64(), keys.get("operation")) {
            (Some(owner), Some(operation)) => Ok(Call::Operation(owner, operation.clone())),
            _ if Keys(keys).is_set("begin") => Ok(Call::Begin),
            _ => Ok(Call::Step(actions::Step::read(keys)?)),
        }
    }

    fn counts(keys: &Value) -> Counts {
        match keys["call"].as_str() {
            Some(method) => Counts::Request(method.to_owned()),
            None if keys.get("operation").or(keys.get("begin")).is_some() => Counts::Message,
            None => Counts::Request(String::new()),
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
            Call::Operation(owner, _) => {
                let visit = session.core.visits.borrow().get(owner).and_then(Weak::upgrade);
                let why = "the browser's objects end with the iteration that made them";
                visit.ok_or_else(|| Failure::new(Outcome::Rejected, why))?
            }
        };
        answer.own_time = clock::now() - called_at;
        let reply = match call {
            Call::Step(step) => visit.request("step", &step.for_driver(answer.looks())).await?,
            Call::Operation(_, operation) => visit.request("operation", operation).await?,
            Call::Begin => {
                answer.keep_message("", visit.number.to_string().as_bytes());
                return Ok(Outcome::Ok);
            }
        };
        // New contexts, screenshots, and the wait for vitals are not the target's time.
        if let Some(took) = reply.head.took() {
            answer.own_time = (clock::now() - called_at).saturating_sub(took);
        }
        visit.conclude(reply, answer)
    }

    fn end_iteration(session: &mut Session, _is_whole: bool) {
        session.visit = None;
    }
}
