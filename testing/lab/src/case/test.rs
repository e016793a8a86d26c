//! A test, independent of its language.

use serde::{Deserialize, Serialize};

use super::load::Load;
use super::threshold::Threshold;

/// The paths that are not steps of a workflow. The path of a step is its name.
pub mod paths {
    pub const SETUP: &str = "setup";
    pub const TEARDOWN: &str = "teardown";
    pub const LOGIN: &str = "login";
    pub const LOGOUT: &str = "logout";
    pub const SIGN_IN: &str = "signin";
    pub const TOKEN: &str = "token";

    /// The log has these for a chat: its handshake, each message, its broadcast, and the end.
    pub const CONNECT: &str = "connect";
    pub const SAY: &str = "say";
    pub const DELIVERY: &str = "delivery";
    pub const CLOSE: &str = "close";
}

/// What the user has written.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Test {
    pub workflows: Vec<Workflow>,
    pub thresholds: Vec<Threshold>,
    /// The setup sends a request, and then pauses for this time.
    pub setup: Option<f64>,
    /// The same for the teardown.
    pub teardown: Option<f64>,
    pub warmup: f64,
    /// The tokens of the first workflow.
    pub oauth: Option<OAuth>,
}

impl Test {
    /// The workflow that has the session features, and whose first request starts the log's clock.
    #[must_use]
    pub fn main(&self) -> &Workflow {
        &self.workflows[0]
    }

    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.workflows.iter().flat_map(|workflow| &workflow.steps)
    }

    #[must_use]
    pub fn step_names(&self) -> Vec<String> {
        self.steps().map(|step| step.name.clone()).collect()
    }

    /// The workflow that requests a path, unless that is the setup or the teardown.
    #[must_use]
    pub fn workflow_of(&self, path: &str) -> Option<&Workflow> {
        if [paths::SETUP, paths::TEARDOWN].contains(&path) {
            return None;
        }
        self.workflows.iter().find(|workflow| workflow.has_step(path)).or(self.workflows.first())
    }
}

/// A workflow, a scenario, or a user class.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Workflow {
    pub name: String,
    pub load: Load,
    /// No two steps of a test have the same name.
    pub steps: Vec<Step>,
    pub graceful_stop: Option<f64>,
    /// The delay of its start.
    pub start_after: f64,
    /// Whether that delay counts from the end of the first workflow.
    pub follows_first: bool,
    pub cores: Option<u32>,
    /// Whether it may be scaled up to twice its load.
    pub is_scalable: bool,
    pub has_login: bool,
    /// Only a locustfile sends it.
    pub has_logout: bool,
    /// The retry of all steps as a group.
    pub retry: Option<Retry>,
    /// Each iteration begins with a message to all other VUs.
    pub chat: Option<Chat>,
    /// The pause at the end of each iteration.
    pub pause: f64,
}

impl Workflow {
    /// The `graceful_stop` of the manual.
    const DEFAULT_GRACEFUL_STOP: f64 = 30.0;

    #[must_use]
    pub fn new(name: &str, load: Load, steps: Vec<Step>) -> Self {
        Self { name: name.to_owned(), load, steps, ..Self::default() }
    }

    #[must_use]
    pub fn has_step(&self, name: &str) -> bool {
        self.steps.iter().any(|step| step.name == name)
    }

    /// The time at which running iterations are interrupted.
    #[must_use]
    pub fn stop(&self) -> f64 {
        let graceful_stop = self.graceful_stop.unwrap_or(Self::DEFAULT_GRACEFUL_STOP);
        self.start_after + self.load.duration() + graceful_stop
    }

    /// The sum of the pauses of an iteration.
    #[must_use]
    pub fn think_time(&self) -> f64 {
        self.pause + self.steps.iter().map(|step| step.pause_after).sum::<f64>()
    }
}

/// An HTTP request, which names its VU and its iteration in the query.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Step {
    pub name: String,
    /// No client repeats a POST request by itself after a reset.
    pub is_post: bool,
    /// The value of its tag `kind`.
    pub tag: Option<String>,
    pub timeout: f64,
    pub retry: Option<Retry>,
    pub checks: Vec<Check>,
    /// The JSON fields that it captures.
    pub captures: Vec<String>,
    pub pause_after: f64,
}

impl Step {
    #[must_use]
    pub fn get(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    #[must_use]
    pub fn post(name: &str) -> Self {
        Self { is_post: true, ..Self::get(name) }
    }

    #[must_use]
    pub const fn method(&self) -> &'static str {
        if self.is_post { "POST" } else { "GET" }
    }
}

impl Default for Step {
    fn default() -> Self {
        Self {
            name: String::new(),
            is_post: false,
            tag: None,
            timeout: 60.0,
            retry: None,
            checks: Vec::new(),
            captures: Vec::new(),
            pause_after: 0.0,
        }
    }
}

/// The retries of a step or a group.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Retry {
    pub times: u32,
    pub backoff: f64,
}

/// A check of a response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Check {
    /// The status is 200.
    Status,
    /// The body has a word that only good responses have.
    Body,
    /// The latency is below [`Check::LATENCY_LIMIT`]. This check does not fail its request.
    Latency,
    /// This JSON field is `yes`.
    Field(String),
}

impl Check {
    pub const LATENCY_LIMIT: f64 = 1.2;

    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Status => "status",
            Self::Body => "body",
            Self::Latency => "latency",
            Self::Field(name) => name,
        }
    }
}

/// Who shares an OAuth token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OAuth {
    Shared,
    PerVu,
}

impl OAuth {
    /// The client ID of a shared token, which the log has in place of a VU.
    pub const SHARED_CLIENT: &str = "shared";
}

/// The protocol of a chat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Chat {
    SocketIo,
    WebSocket,
}

impl Chat {
    /// The key of its steps.
    #[must_use]
    pub const fn key(self) -> &'static str {
        match self {
            Self::SocketIo => "socketio",
            Self::WebSocket => "websocket",
        }
    }
}
