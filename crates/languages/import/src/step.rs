//! The steps of the intermediate representation.
//!
//! Conditions, counts, lists, and values are the source text of expressions. Variables have their
//! names from the input until [`crate::variables`] renames them.

use crate::capture::Source;
use crate::json_template::JsonTemplate;
use crate::request::Request;
use crate::text::{Slot, Text, TextVisitor};
use crate::yaml::{Settings, Yaml};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Step {
    /// An HTTP request.
    Request(Box<Request>),
    /// Opens a WebSocket with the request, sends the messages, and closes it.
    WebSocket { request: Box<Request>, messages: Vec<Text> },
    /// An SQL statement. The request supplies what all protocols share: the name, the checks, the
    /// captures, and the timeout.
    Sql { request: Box<Request>, sql: Sql },
    /// Calls a function of a JavaScript file, and stores its result in the variable `into`.
    Script { name: String, file: String, function: String, argument: JsonTemplate, into: String },
    /// An action without expressions, such as `pause: 1s`.
    Plain { action: &'static str, value: Yaml },
    /// A step whose keys are final, and that no pass rewrites.
    Verbatim(Settings),
    /// A pause whose length is an expression.
    PauseFor { millis: String },
    /// Assigns the value of an expression to a variable.
    Set { variable: String, value: String },
    /// Steps that results show under a common name.
    Group { name: String, steps: Vec<Step> },
    /// Runs the steps a number of times.
    Repeat { times: String, steps: Vec<Step> },
    /// Runs the steps as long as the condition is true.
    While { condition: String, steps: Vec<Step> },
    /// Runs the steps once for each element of the list, which is stored in the variable.
    ForEach { variable: String, list: String, steps: Vec<Step> },
    /// Runs the steps if the condition is true.
    If { condition: String, steps: Vec<Step> },
    /// Runs one of the choices, at random.
    Choose(Vec<Choice>),
}

/// The keys of an `sql` step.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Sql {
    /// `url`, `user`, and `password`.
    pub(crate) connection: Vec<(&'static str, Text)>,
    pub(crate) query: String,
    pub(crate) params: Vec<JsonTemplate>,
}

/// A branch of [`Step::Choose`].
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Choice {
    /// How often the branch is taken, relative to the other branches.
    pub(crate) weight: usize,
    pub(crate) steps: Vec<Step>,
}

impl From<Request> for Step {
    fn from(request: Request) -> Self {
        Self::Request(Box::new(request))
    }
}

impl Step {
    /// Returns the lists of steps directly inside this step.
    pub(crate) fn nested_lists(&self) -> Vec<&[Self]> {
        match self {
            Self::Group { steps, .. }
            | Self::Repeat { steps, .. }
            | Self::While { steps, .. }
            | Self::ForEach { steps, .. }
            | Self::If { steps, .. } => vec![steps],
            Self::Choose(choices) => choices.iter().map(|choice| choice.steps.as_slice()).collect(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn nested_lists_mut(&mut self) -> Vec<&mut Vec<Self>> {
        match self {
            Self::Group { steps, .. }
            | Self::Repeat { steps, .. }
            | Self::While { steps, .. }
            | Self::ForEach { steps, .. }
            | Self::If { steps, .. } => vec![steps],
            Self::Choose(choices) => choices.iter_mut().map(|choice| &mut choice.steps).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns how many levels of loops and branches this step has, including its own. Groups do
    /// not count, because the writer can flatten them.
    pub(crate) fn control_flow_levels(&self) -> usize {
        let lists = self.nested_lists();
        let has_own_level = !lists.is_empty() && !matches!(self, Self::Group { .. });
        let nested_levels = lists.into_iter().flatten().map(Self::control_flow_levels).max();
        usize::from(has_own_level) + nested_levels.unwrap_or(0)
    }

    /// Returns the step's HTTP request or WebSocket handshake.
    pub(crate) fn http_request(&mut self) -> Option<&mut Request> {
        match self {
            Self::Request(request) | Self::WebSocket { request, .. } => Some(request),
            _ => None,
        }
    }

    /// Returns the step's request, of any protocol.
    pub(crate) fn any_request(&mut self) -> Option<&mut Request> {
        match self {
            Self::Sql { request, .. } => Some(request),
            other => other.http_request(),
        }
    }

    /// Visits the texts that this step sends, excluding nested steps.
    pub(crate) fn visit_texts(&mut self, visit: &mut TextVisitor<'_>) {
        match self {
            Self::Request(request) => request.visit_texts(visit),
            Self::WebSocket { request, messages } => {
                request.visit_texts(visit);
                for message in messages {
                    visit(Slot::Body, "", message);
                }
            }
            Self::Sql { sql, .. } => {
                for (name, value) in &mut sql.connection {
                    visit(Slot::Header, name, value);
                }
                for param in &mut sql.params {
                    param.visit_texts(visit);
                }
            }
            _ => {}
        }
    }

    /// Visits the expressions that this step evaluates before it has a response, excluding nested
    /// steps.
    pub(crate) fn visit_input_expressions(&mut self, visit: &mut dyn FnMut(&mut String)) {
        self.visit_texts(&mut |_, _, text| text.placeholders_mut().for_each(&mut *visit));

        match self {
            Self::Script { argument, .. } => {
                argument
                    .visit_texts(&mut |_, _, text| text.placeholders_mut().for_each(&mut *visit));
            }
            Self::Set { value, .. } => visit(value),
            Self::PauseFor { millis } => visit(millis),
            Self::Repeat { times, .. } => visit(times),
            Self::While { condition, .. } | Self::If { condition, .. } => visit(condition),
            Self::ForEach { list, .. } => visit(list),
            _ => {}
        }
    }

    /// Visits all of this step's expressions, excluding nested steps.
    pub(crate) fn visit_expressions(&mut self, visit: &mut dyn FnMut(&mut String)) {
        self.visit_input_expressions(visit);

        let Some(request) = self.any_request() else { return };
        for check in &mut request.checks {
            visit(&mut check.condition);
        }
        for capture in &mut request.captures {
            if let Source::Value(expr) = &mut capture.from {
                visit(expr);
            }
        }
    }

    /// Visits the names of the variables that this step sets, excluding nested steps.
    pub(crate) fn visit_assigned_variables(&mut self, visit: &mut dyn FnMut(&mut String)) {
        match self {
            Self::Set { variable, .. } | Self::ForEach { variable, .. } => visit(variable),
            Self::Script { into, .. } => visit(into),
            other => {
                let Some(request) = other.any_request() else { return };
                for capture in &mut request.captures {
                    visit(&mut capture.name);
                }
            }
        }
    }
}

/// Visits steps in the order in which they run, each before the steps inside it.
pub(crate) fn each_step(steps: &mut [Step], visit: &mut dyn FnMut(&mut Step)) {
    for step in steps {
        visit(step);
        for nested in step.nested_lists_mut() {
            each_step(nested, visit);
        }
    }
}
