//! Validates the calls of a plan, and prepares them for their protocols.

mod default_auth;
mod templated;

use hyperscale_expr::{EvalError, Scope};
use hyperscale_plan::{Action, Call, JsonTemplate, Plan, walk};
use hyperscale_protocol::spec::MetricSpec;
use hyperscale_protocol::{Context, Registered, Registry, check_plugin, sse};

use crate::http::call::{HttpCall, HttpCallError};
use crate::http::page::PageCall;
use crate::http::request::PreparedRequest;
use crate::http::settings::{HttpSettings, HttpSettingsError};
use crate::http::traceparent::{InvalidTraceLink, check_trace_link};
use crate::ready::PreparedCall;
use crate::scrape::{ScrapeUrlError, check_scrape_url};
use crate::step::templated::{TemplatedCall, prepare_call};

/// The part of a plan that [`check`] has rejected.
#[derive(Debug, thiserror::Error)]
pub enum PlanCheckError {
    /// The HTTP settings.
    #[error(transparent)]
    Settings(#[from] HttpSettingsError),
    /// An endpoint to scrape.
    #[error(transparent)]
    ScrapeUrl(#[from] ScrapeUrlError),
    /// The template of links to traces.
    #[error(transparent)]
    TraceLink(#[from] InvalidTraceLink),
    /// An HTTP step.
    #[error(transparent)]
    Call(#[from] HttpCallError),
}

/// Checks the parts of a plan that [`Plan::validate`] leaves to the protocols, as far as that is
/// possible without its files. Workers check the same when they prepare its steps.
///
/// # Errors
///
/// The first problem.
pub fn check(plan: &Plan) -> Result<(), PlanCheckError> {
    HttpSettings::read(&plan.protocols)?;

    let observe = &plan.run.observe;
    for scrape in &observe.scrape {
        check_scrape_url(scrape)?;
    }
    if let Some(link) = &observe.trace_link {
        check_trace_link(link)?;
    }

    let mut problem = None;
    for workflow in &plan.workflows {
        walk::steps(workflow, &mut |step| {
            if let (Action::Request(request), None) = (&step.action, &problem) {
                problem = HttpCall::read(&request.call).err();
            }
        });
    }
    problem.map_or(Ok(()), |error| Err(error.into()))
}

/// A call of a plan, prepared as far as possible before the load starts.
#[derive(Debug)]
pub enum PlannedCall {
    /// The call is always the same.
    Constant(PreparedCall),
    /// The call has placeholders.
    Variable(VariableCall),
    /// The call's requests are derived from the VU's last HTML page.
    FromPage(PageCall),
}

impl PlannedCall {
    /// Prepares a call.
    ///
    /// # Errors
    /// If it is invalid, or this worker cannot or may not run it.
    pub fn new(call: &Call, context: Context<'_>) -> Result<Self, EvalError> {
        // Such a step submits a form of the VU's last page, or fetches that page's resources.
        if let Some(call) = PageCall::of(call) {
            return Ok(Self::FromPage(call));
        }

        // `read` gives `None` for another protocol.
        if let Some(http) = HttpCall::read(call).map_err(|error| EvalError(error.to_string()))? {
            // `constant` gives `None` if the request needs variables or random values, or fails to
            // render for another reason. Such an error appears only when the step runs.
            return Ok(match PreparedRequest::constant(&http, context) {
                Some(request) => Self::Constant(PreparedCall::Http(request)),
                None => {
                    // A constant body may still be rendered once, and shared by all VUs.
                    Self::Variable(VariableCall::Http(Box::new(http.with_shared_body(context))))
                }
            });
        }

        // An unknown protocol is reported later, when the keys are prepared.
        let protocol = context.protocols.find(&call.protocol);
        if let Some(missing_feature) = protocol.and_then(Registered::unavailable_reason) {
            return Err(EvalError(missing_feature));
        }
        if protocol.is_some_and(|protocol| protocol.spec.runs_programs) {
            // The call's files are programs, which the worker's operator must have allowed.
            check_plugin(&call.files, context.plugins)?;
        }

        // The keys are the step's options as JSON. A prepared call keeps their text for display.
        Ok(match &call.keys {
            JsonTemplate::Constant(keys) => Self::Constant(PreparedCall::Other(
                prepare_call(call, keys, context)?,
                keys.clone(),
            )),
            _ => Self::Variable(VariableCall::Other(Box::new(TemplatedCall::new(call, protocol)))),
        })
    }
}

/// A call with placeholders.
#[derive(Debug)]
pub enum VariableCall {
    /// An HTTP request, which is rendered straight to bytes.
    Http(Box<HttpCall>),
    /// A call of another protocol, whose keys are rendered to JSON.
    Other(Box<TemplatedCall>),
}

impl VariableCall {
    /// Fills in the placeholders.
    ///
    /// # Errors
    ///
    /// If a placeholder has no value, or the result is not a valid call.
    pub fn render(
        &self,
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<PreparedCall, EvalError> {
        match self {
            Self::Http(http) => PreparedCall::render_http(http, context, scope),
            Self::Other(call) => call.render(context, scope),
        }
    }
}

/// The metrics that a call records in addition to those of all requests.
#[must_use]
pub fn metrics_of(protocols: Registry, call: &Call) -> &'static [MetricSpec] {
    match HttpCall::read(call) {
        Ok(Some(HttpCall { events: Some(_), .. })) => &sse::METRICS,
        _ => protocols.find(&call.protocol).map_or(&[], |protocol| protocol.spec.metrics),
    }
}

/// The metrics of HTTP and of all other protocols.
pub fn metrics(protocols: Registry) -> impl Iterator<Item = &'static MetricSpec> {
    sse::METRICS.iter().chain(protocols.specs().flat_map(|spec| spec.metrics))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_does_not_rely_on_the_gate_to_check_a_request() {
        let blobs = &hyperscale_protocol::Files::new();
        let context = Context {
            protocols: hyperscale_protocol::Registry(&[]),
            blobs,
            compression: false,
            plugins: &[],
            credential_origins: &[],
        };
        let forged = HttpCall { method: "QUIT\r\nGET".to_owned(), ..HttpCall::default() };

        let error = PlannedCall::new(&forged.to_call(), context).unwrap_err();

        assert!(error.0.contains("invalid method"), "{error}");
    }
}
