//! Runs scripts against a simulated host. The tests are in the submodules, by subject.

mod documents;
mod execution;
mod fast_paths;
mod http;
mod leaks;
mod libraries;
mod limits;
mod protocols;
mod shared_arguments;
mod sharing;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::{
    Ask, Bundle, CallResponse, Host, HostError, HttpRequest, HttpResponse, InstanceInfo, Kind,
    Level, Limits, LoadError, Module, ModuleKind, Next, Program, Reply, ScenarioInfo, Tags, Thrown,
    Vu, VuPosition,
};

/// A host that records every call as a line.
#[derive(Default)]
struct RecordingHost {
    lines: Rc<RefCell<Vec<String>>>,
    vu: u64,
    iteration: Cell<u64>,
}

impl RecordingHost {
    fn note(&self, line: String) {
        self.lines.borrow_mut().push(line);
    }
}

impl Host for RecordingHost {
    fn position(&self) -> VuPosition {
        let iteration = self.iteration.get();
        let iteration_in_test = iteration * 10 + self.vu;
        VuPosition {
            vu: self.vu,
            iteration,
            iteration_in_test,
            vu_in_all_segments: self.vu,
            iteration_in_all_segments: iteration_in_test,
        }
    }

    fn scenario(&self) -> ScenarioInfo {
        ScenarioInfo { name: "default".into(), ..ScenarioInfo::default() }
    }

    fn tags(&self) -> Vec<(String, String)> {
        vec![("team".to_owned(), "shop".to_owned())]
    }

    fn instance(&self) -> InstanceInfo {
        InstanceInfo::default()
    }

    fn metric(&self, name: &str, kind: Kind, _: bool) -> Result<usize, HostError> {
        if name.is_empty() {
            return Err("a metric needs a name".into());
        }
        Ok(kind as usize)
    }

    fn record(&self, metric: usize, value: f64, tags: &Tags<'_>) {
        self.note(format!("{metric}={value} {}", tags.get("a").unwrap_or("-")));
    }

    fn check(&self, name: &str, passed: bool, tags: &Tags<'_>) {
        self.note(format!("{}::{name} {passed}", tags.group));
    }

    fn group_ended(&self, _: f64, tags: &Tags<'_>) {
        self.note(format!("end of {}", tags.group));
    }

    fn log(&self, _: Level, text: &str) {
        self.note(text.to_owned());
    }

    fn open(&self, module: &str, path: &str) -> Result<Vec<u8>, HostError> {
        if path == "there.txt" {
            Ok(b"content".to_vec())
        } else {
            Err(format!("{module}: no {path}").into())
        }
    }

    fn secret(&self, name: &str) -> Option<String> {
        (name == "known").then(|| "s3cret".to_owned())
    }

    fn options(&self) -> String {
        r#"{"vus":3}"#.to_owned()
    }

    fn abort(&self, why: &str) {
        self.note(format!("abort: {why}"));
    }

    fn fail(&self, why: &str) {
        self.note(format!("fail: {why}"));
    }
}

/// Compiles a script that is one CommonJS module.
fn program(code: &str, limits: Limits) -> Result<Program, LoadError> {
    let code = format!("((open, require) => (function (exports, module) {{ {code}\n }}))");
    let module = Module {
        kind: ModuleKind::Cjs,
        code,
        imports: Default::default(),
        required_exports: Vec::new(),
        places: Vec::new(),
    };
    let modules = [("main.js".to_owned(), module)].into();
    let bundle = Bundle { entry: "main.js".to_owned(), modules, ..Bundle::default() };
    Program::new(&Rc::new(bundle), limits, Arc::default())
}

/// Creates a VU and runs its init code. Its host appends to `lines`.
fn vu(program: &Program, vu: u64, lines: &Rc<RefCell<Vec<String>>>) -> Vu {
    let host = RecordingHost { lines: Rc::clone(lines), vu, iteration: Cell::new(0) };
    let mut vu = program.vu(Rc::new(host)).unwrap();
    vu.load(r#"{"A":"b"}"#.into()).unwrap();
    finish(&mut vu).unwrap();
    vu
}

/// Runs a VU to the end of its call, replying to each `Ask` immediately.
fn finish(vu: &mut Vu) -> Result<Option<String>, Thrown> {
    let mut reply = Reply::Done;
    let mut ended = VecDeque::new();
    loop {
        reply = match vu.step(reply) {
            Next::Finished(result) => return result,
            Next::Asks(Ask::Start(id, operation)) => {
                let crate::Operation::Http(request) = *operation else { panic!("no network") };
                ended.push_back(Reply::Ended(id, Reply::Http(vec![echo_response(request)]).into()));
                Reply::Done
            }
            Next::Asks(Ask::Wait(_)) => ended.pop_front().unwrap_or(Reply::Done),
            Next::Asks(Ask::Http(requests)) => {
                Reply::Http(requests.into_iter().map(echo_response).collect())
            }
            Next::Asks(Ask::Cookies { .. }) => Reply::Cookies(Vec::new()),
            Next::Asks(Ask::Yield | Ask::Sleep(_)) => Reply::Done,
            Next::Asks(Ask::Call(_)) => Reply::Refused("no network".to_owned()),
        };
    }
}

/// A successful response that has the body of its request.
fn echo_response(request: HttpRequest) -> Box<HttpResponse> {
    let body = request.body.clone();
    let head =
        b"HTTP/1.1 200 OK\r\nx-two: 1\r\nx-two: 2\r\nset-cookie: s=\"1\"; Path=/; Secure".to_vec();
    Box::new(HttpResponse {
        url: request.url.clone(),
        request,
        status: 200,
        head,
        body,
        ..HttpResponse::default()
    })
}

/// The result of a function body, and the lines that the host recorded.
fn run(code: &str) -> (Result<Option<String>, Thrown>, Vec<String>) {
    let imports =
        "const k6 = require('k6'), http = require('k6/http'), { check, group, sleep } = k6;";
    let program =
        program(&format!("{imports} exports.default = (data) => {{ {code} }}"), Limits::default());
    let lines = Rc::default();
    let mut vu = vu(&program.unwrap(), 1, &lines);
    vu.call("default", Some(r#"{"a":1}"#.into()), true).unwrap();
    let result = finish(&mut vu);
    let lines = lines.borrow().clone();
    (result, lines)
}

/// The JSON of what a function body returns.
fn value(code: &str) -> String {
    run(code).0.unwrap_or_else(|error| panic!("{code}: {error}")).unwrap_or_default()
}

/// The next `Ask` of a VU, or its result. Skips yields, which can occur anywhere on a busy machine.
fn next_ask(vu: &mut Vu) -> Result<Ask, Result<Option<String>, Thrown>> {
    loop {
        match vu.step(Reply::Done) {
            Next::Asks(Ask::Yield) => {}
            Next::Asks(ask) => return Ok(ask),
            Next::Finished(result) => return Err(result),
        }
    }
}
