//! The steps of the intermediate representation.

use crate::capture::Source;
use crate::json_template::Data;
use crate::request::{Request, Slot};
use crate::text::Text;
use crate::yaml::Yaml;

/// The keys of an `sql` step.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Sql {
    /// `url`, `user`, and `password`.
    pub(crate) connection: Vec<(&'static str, Text)>,
    pub(crate) query: String,
    pub(crate) params: Vec<Data>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Step {
    Request(Box<Request>),
    /// A WebSocket, with the messages that are sent on it.
    Socket(Box<Request>, Vec<Text>),
    /// Of the request, only the name, the checks, the captures, and the timeout apply.
    Sql(Box<Request>, Sql),
    /// A function of a file, with its argument and the variable for its result.
    Script {
        name: String,
        file: String,
        function: String,
        argument: Data,
        into: String,
    },
    /// An action without expressions, such as a fixed pause.
    Plain(&'static str, Yaml),
    /// An expression for milliseconds.
    PauseFor(String),
    /// A variable of the input, and an expression.
    Set(String, String),
    Group(String, Vec<Step>),
    Repeat(String, Vec<Step>),
    While(String, Vec<Step>),
    /// A variable for the element, and an expression for the list.
    ForEach(String, String, Vec<Step>),
    If(String, Vec<Step>),
    Choose(Vec<(usize, Vec<Step>)>),
}

impl From<Request> for Step {
    fn from(request: Request) -> Self {
        Self::Request(Box::new(request))
    }
}

/// Visits steps in the order in which they run, outer ones first.
pub(crate) fn each_step(steps: &mut [Step], visit: &mut dyn FnMut(&mut Step)) {
    for step in steps {
        visit(step);
        step.inner().into_iter().for_each(|inner| each_step(inner, visit));
    }
}

impl Step {
    /// Its lists of steps.
    pub(crate) fn inner(&mut self) -> Vec<&mut Vec<Self>> {
        match self {
            Self::Group(_, inner)
            | Self::Repeat(_, inner)
            | Self::While(_, inner)
            | Self::ForEach(.., inner)
            | Self::If(_, inner) => vec![inner],
            Self::Choose(choices) => choices.iter_mut().map(|(_, inner)| inner).collect(),
            _ => Vec::new(),
        }
    }

    /// The levels of loops and conditions that it has.
    pub(crate) fn height(&mut self) -> usize {
        let own = usize::from(!matches!(self, Self::Group(..)));
        let lists = self.inner().into_iter();
        lists
            .map(|all| own + all.iter_mut().map(Self::height).max().unwrap_or(0))
            .max()
            .unwrap_or(0)
    }

    /// Its request, if that has a URL of the web.
    pub(crate) fn request(&mut self) -> Option<&mut Request> {
        match self {
            Self::Request(request) | Self::Socket(request, _) => Some(request),
            _ => None,
        }
    }

    /// Its request, of any protocol.
    pub(crate) fn call(&mut self) -> Option<&mut Request> {
        match self {
            Self::Sql(request, _) => Some(request),
            other => other.request(),
        }
    }

    /// Visits the text that this step sends, excluding nested steps.
    pub(crate) fn texts(&mut self, visit: &mut dyn FnMut(Slot, &str, &mut Text)) {
        self.request().into_iter().for_each(|request| request.texts(visit));
        match self {
            Self::Socket(_, messages) => {
                messages.iter_mut().for_each(|message| visit(Slot::Body, "", message));
            }
            Self::Sql(_, Sql { connection, params, .. }) => {
                connection.iter_mut().for_each(|(name, text)| visit(Slot::Header, name, text));
                params.iter_mut().for_each(|it| it.texts(visit));
            }
            _ => {}
        }
    }

    /// Visits the expressions that this step evaluates before it has a response, excluding nested
    /// steps.
    pub(crate) fn inputs(&mut self, visit: &mut dyn FnMut(&mut String)) {
        self.texts(&mut |_, _, text| text.values_mut().for_each(&mut *visit));
        match self {
            Self::Script { argument, .. } => {
                argument.texts(&mut |_, _, text| text.values_mut().for_each(&mut *visit));
            }
            Self::Set(_, expr)
            | Self::PauseFor(expr)
            | Self::Repeat(expr, _)
            | Self::While(expr, _)
            | Self::ForEach(_, expr, _)
            | Self::If(expr, _) => visit(expr),
            _ => {}
        }
    }

    /// Visits all of this step's expressions, excluding nested steps.
    pub(crate) fn expressions(&mut self, visit: &mut dyn FnMut(&mut String)) {
        self.inputs(visit);
        let Some(request) = self.call() else { return };
        request.checks.iter_mut().for_each(|check| visit(&mut check.condition));
        for capture in &mut request.captures {
            if let Source::Value(expr) = &mut capture.from {
                visit(expr);
            }
        }
    }

    /// Visits the names of the variables that this step sets, excluding nested steps.
    pub(crate) fn assigned(&mut self, visit: &mut dyn FnMut(&mut String)) {
        match self {
            Self::Set(name, _) | Self::ForEach(name, ..) | Self::Script { into: name, .. } => {
                visit(name);
            }
            other => {
                let captures = other.call().into_iter().flat_map(|it| &mut it.captures);
                captures.for_each(|it| visit(&mut it.name));
            }
        }
    }
}
