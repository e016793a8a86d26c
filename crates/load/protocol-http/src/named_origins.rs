//! Finds the servers that a plan names, before it runs.

use std::collections::BTreeSet;

use hyperscale_model::ORIGINS_MAX;
use hyperscale_plan::expr::Piece;
use hyperscale_plan::{Action, Plan, RequestStep, walk};
use url::Url;

use crate::http::call::HttpCall;

/// The servers of a plan.
#[derive(Debug, Default)]
pub struct NamedOrigins {
    /// Those of its HTTP requests, such as `https://shop.test`.
    pub origins: BTreeSet<String>,
    /// Set if it may reach others, through a script, a computed URL, or another protocol.
    pub has_others: bool,
}

/// Returns the servers of a plan.
#[must_use]
pub fn named_origins(plan: &Plan) -> NamedOrigins {
    let mut named = NamedOrigins::default();
    for workflow in &plan.workflows {
        walk::steps(workflow, &mut |step| match &step.action {
            Action::Request(request) => match known_url(request) {
                Some(url) if named.origins.len() < ORIGINS_MAX => {
                    named.origins.insert(url.origin().ascii_serialization());
                }
                Some(_) | None => named.has_others = true,
            },
            Action::Script(_) | Action::Locust(_) => named.has_others = true,
            _ => {}
        });
    }
    named
}

/// The URL of an HTTP request up to its first placeholder, if that includes the whole host.
#[must_use]
pub fn known_url(request: &RequestStep) -> Option<Url> {
    let request = HttpCall::read(&request.call).ok()??;
    let Some(Piece::Text(start)) = request.url.0.first() else { return None };
    let is_whole = request.url.0.len() == 1;
    // Until the path begins, a placeholder could be part of the host.
    let has_path = start.split_once("://").is_some_and(|(_, rest)| rest.contains('/'));
    if is_whole || has_path { Url::parse(start).ok() } else { None }
}
