//! A step on its way from the plan to its protocol.

mod templated;

use std::rc::Rc;

use hyperscale_expr::{EvalError, Scope};
use hyperscale_model::{BlobHash, Outcome};
use hyperscale_net::Failure;
use hyperscale_plan::{Action, Call, JsonTemplate, Plan, Secrets, walk};

use crate::answer::{Answer, KeptResponse};
use crate::context::{Context, PluginRule};
use crate::http::{
    HttpCall, HttpSettings, PageCall, PlainRequest, PreparedRequest, Redirect, outcome_of,
};
use crate::notes::without_passwords;
use crate::plugin;
use crate::protocol::{ALL, AnyCall, Protocols, Sessions, find, prepare, read_keys};
use templated::Templated;

/// Refuses programs that no rule allows with all their files.
pub(crate) fn check_plugin(files: &[BlobHash], rules: &[PluginRule]) -> Result<(), EvalError> {
    let is_allowed = |file: &BlobHash| {
        rules.contains(&PluginRule::All) || rules.contains(&PluginRule::One(*file))
    };
    if files.iter().all(is_allowed) {
        return Ok(());
    }
    let files: Vec<String> = files.iter().map(BlobHash::to_string).collect();
    let rules = files.join(" --allow-plugin ");
    let why =
        format!("workers run only plug-ins that their operator allows: --allow-plugin {rules}");
    Err(EvalError(why))
}

/// Checks the parts of a plan that [`Plan::validate`] leaves to the protocols, as far as that is possible
/// without its files. Workers check the same when they prepare its steps.
///
/// # Errors
///
/// The first problem.
pub fn check(plan: &Plan) -> Result<(), String> {
    let mut problem = HttpSettings::read(&plan.protocols).err();
    let observe = &plan.run.observe;
    problem = problem
        .or_else(|| observe.scrape.iter().find_map(|it| crate::check_scrape_url(&it.url).err()))
        .or_else(|| crate::http::check_trace_link(observe.trace_link.as_ref()?).err());
    for workflow in &plan.workflows {
        walk::steps(workflow, &mut |step| {
            if let (Action::Request(request), None) = (&step.action, &problem) {
                problem = HttpCall::read(&request.call).err();
            }
        });
    }
    problem.map_or(Ok(()), Err)
}

/// A call of a plan, prepared as far as possible before the load starts.
#[derive(Debug)]
pub enum Planned {
    /// It is always the same.
    Constant(Ready),
    /// It has placeholders.
    Variable(VariableCall),
    /// Its requests follow from the last page.
    OfPage(PageCall),
}

impl Planned {
    /// Reads a call.
    ///
    /// # Errors
    ///
    /// If it can never be carried out here.
    pub fn new(call: &Call, context: Context<'_>) -> Result<Self, EvalError> {
        if let Some(call) = PageCall::of(call) {
            return Ok(Self::OfPage(call));
        }
        if let Some(http) = HttpCall::read(call).map_err(EvalError)? {
            return Ok(match PreparedRequest::constant(&http, context) {
                Some(request) => Self::Constant(Ready::Http(request)),
                None => {
                    Self::Variable(VariableCall::Http(Box::new(http.with_shared_body(context))))
                }
            });
        }
        if let Some(why) = find(&call.protocol).and_then(|slot| ALL[slot].lack()) {
            return Err(EvalError(why));
        }
        if call.protocol == plugin::NAME {
            check_plugin(&call.files, context.plugins)?;
        }
        Ok(match &call.keys {
            JsonTemplate::Constant(keys) => {
                Self::Constant(Ready::Other(prepared(call, keys, context)?, keys.clone()))
            }
            _ => Self::Variable(VariableCall::Other(Box::new(Templated::new(call)))),
        })
    }
}

/// A call with placeholders.
#[derive(Debug)]
pub enum VariableCall {
    /// An HTTP request, which is rendered straight to bytes.
    Http(Box<HttpCall>),
    /// A call of another protocol, whose keys are rendered to JSON.
    Other(Box<Templated>),
}

impl VariableCall {
    /// Fills in the placeholders.
    ///
    /// # Errors
    ///
    /// If a placeholder has no value, or the result is not a valid call.
    pub fn render(&self, context: Context<'_>, scope: &mut dyn Scope) -> Result<Ready, EvalError> {
        match self {
            Self::Http(http) => Ready::of_http(http, context, scope),
            Self::Other(call) => call.render(context, scope),
        }
    }
}

/// A step, ready to be carried out.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a box would cost an allocation for each request")]
pub enum Ready {
    /// A request of HTTP, which is bytes already.
    Http(PreparedRequest),
    /// A call of another protocol, with its keys for people.
    Other(Rc<dyn AnyCall>, String),
}

impl Ready {
    pub(crate) fn of_http(
        call: &HttpCall,
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<Self, EvalError> {
        PreparedRequest::render(call, context, scope).map(Self::Http)
    }

    /// A request of HTTP whose parts are known. It follows no redirect.
    ///
    /// # Errors
    ///
    /// If it is no request of HTTP.
    pub fn plain(request: PlainRequest<'_>) -> Result<Self, String> {
        PreparedRequest::plain(request).map(Self::Http)
    }

    /// The request that a response to this one redirects to, with its method and URL; `None` if it
    /// does not.
    ///
    /// # Errors
    ///
    /// If the redirect leads nowhere.
    pub fn redirected(&self, status: u16, response: &KeptResponse) -> Option<Result<Self, String>> {
        let Self::Http(request) = self else { return None };
        let location = Redirect::location_in(status, &response.head)?;
        Some(
            request
                // As in k6: scripts have all their variables as secrets.
                .redirected(status, &location, &Secrets::default())
                .map(|next| Self::Http(next.with_referer(request))),
        )
    }

    /// Replaces the `cookie` header, unless a redirect to another origin has removed it.
    pub fn replace_cookies(&mut self, cookies: String) {
        if let Self::Http(request) = self {
            request.replace_cookies(cookies);
        }
    }

    /// Method and URL of a request of HTTP.
    #[must_use]
    pub fn method_and_url(&self) -> Option<(&str, &str)> {
        match self {
            Self::Http(request) => Some((request.method(), request.url())),
            Self::Other(..) => None,
        }
    }

    /// Carries it out.
    ///
    /// # Errors
    ///
    /// If there is no whole response.
    pub async fn call(
        &self,
        protocols: &Protocols,
        sessions: &mut Sessions,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        match self {
            Self::Http(request) => {
                let response = sessions.http.send(&protocols.http, request, answer).await?;
                // One with a location would have been followed.
                if request.redirects > 0 && Redirect::is_status(response.status) {
                    answer.reason =
                        format!("status {} without a `location` header", response.status);
                    return Ok(Outcome::HttpOther);
                }
                Ok(outcome_of(response.status))
            }
            // On the heap: other protocols must not make every user's task larger.
            Self::Other(call, keys) => {
                if let Some(notes) = &mut answer.notes {
                    notes.on_request(
                        &protocols.secrets,
                        without_passwords(keys).as_bytes(),
                        answer.kept,
                    );
                }
                call.call(protocols, sessions, answer).await
            }
        }
    }

    /// What it sends, for people: a head, and a body up to a length.
    #[must_use]
    pub fn head_and_body(&self, length: usize) -> (&[u8], Vec<u8>) {
        match self {
            Self::Http(request) => request.head_and_body(length),
            Self::Other(_, keys) => (&[], without_passwords(keys).bytes().take(length).collect()),
        }
    }
}

/// A call whose keys have their values.
fn prepared(call: &Call, keys: &str, context: Context<'_>) -> Result<Rc<dyn AnyCall>, EvalError> {
    let protocol = &call.protocol;
    let slot = find(protocol)
        .ok_or_else(|| EvalError(format!("this worker does not support `{protocol}`")))?;
    let invalid = |error: serde_json::Error| EvalError(error.to_string());
    let values = read_keys(slot, keys).map_err(invalid)?;
    // Only its own: a plan that somebody made up must not name others in its keys, and run them.
    let own = |hash: &BlobHash| Some((*hash, context.blobs.get(hash)?.clone()));
    let files = call.files.iter().filter_map(own).collect();
    prepare(slot, &values, &files)
        .map_err(|why| EvalError(format!("invalid `{protocol}` step: {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_runs_no_program_but_those_it_was_allowed_for() {
        let [allowed, other] = [1, 2].map(|byte| BlobHash([byte; 32]));
        let blobs = [allowed, other].map(|hash| (hash, bytes::Bytes::from("#!/bin/sh"))).into();
        let plugins = &[PluginRule::One(allowed)];
        let context = Context { blobs: &blobs, compression: false, plugins };
        let is_ready = |files: &[BlobHash], run: BlobHash| {
            let keys = serde_json::json!({ "run": [["program", run.to_string()]] });
            let (protocol, keys) =
                (plugin::NAME.to_owned(), JsonTemplate::Constant(keys.to_string()));
            let call = Call { protocol, keys, files: files.to_vec() };
            Planned::new(&call, context).is_ok()
        };

        assert!(is_ready(&[allowed], allowed));
        assert!(!is_ready(&[allowed], other), "its keys name another file");
        assert!(!is_ready(&[], other));
        assert!(!is_ready(&[other], other));
    }

    #[test]
    fn a_worker_does_not_rely_on_the_gate_to_check_a_request() {
        let blobs = &crate::Files::new();
        let context = Context { blobs, compression: false, plugins: &[] };
        let forged = HttpCall { method: "QUIT\r\nGET".to_owned(), ..HttpCall::default() };

        let error = Planned::new(&forged.to_call(), context).unwrap_err();

        assert!(error.0.contains("invalid method"), "{error}");
    }

    #[test]
    fn programs_run_only_if_all_their_files_are_allowed() {
        let [first, second, other] = [1, 2, 3].map(|byte| BlobHash([byte; 32]));
        let allowed = |rules: &[&str], files: &[BlobHash]| {
            let rules: Result<Vec<PluginRule>, _> = rules.iter().map(|rule| rule.parse()).collect();
            check_plugin(files, &rules.unwrap()).is_ok()
        };
        let (one, two) = (first.to_string(), second.to_string());

        assert!(!allowed(&[], &[first]));
        assert!(allowed(&["all"], &[other]));
        assert!(allowed(&[&one, &two], &[first, second]));
        assert!(!allowed(&[&one, &two], &[first, other]));
        assert!(allowed(&[&one, "all", &two], &[other]));
        assert!("echo.py".parse::<PluginRule>().is_err());
    }
}
