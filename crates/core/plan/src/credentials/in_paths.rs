//! Captured credentials in the paths of URLs, as in `/reset/${token}`.
//!
//! A path has no labels, but the plan knows the name of the variable that fills each segment.

use std::collections::BTreeMap;

use super::names::is_masked;
use crate::expr::{Expr, Piece, Template, Var};
use crate::mask::MASK;
use crate::{Action, JsonTemplate, Plan, StepIndex, Workflow, walk};

/// The positions of the credentials in the URL of each step, counted in slashes.
#[derive(Debug, Default)]
pub struct CredentialSegments(BTreeMap<StepIndex, Vec<usize>>);

impl CredentialSegments {
    /// Finds the placeholders whose variables are named like credentials.
    #[must_use]
    pub fn of(plan: &Plan) -> Self {
        let mut by_step = BTreeMap::new();
        for workflow in &plan.workflows {
            walk::steps(workflow, &mut |step| {
                if let Action::Request(request) = &step.action
                    && let JsonTemplate::Object(keys) = &request.call.keys
                    && let Some((_, JsonTemplate::Text(url))) =
                        keys.iter().find(|(name, _)| name == "url")
                {
                    by_step.insert(request.step, positions(url, workflow));
                }
            });
        }
        by_step.retain(|_, positions| !positions.is_empty());
        Self(by_step)
    }

    /// Returns the credentials in a URL that a step has requested.
    pub fn values<'u>(&self, step: StepIndex, url: &'u str) -> impl Iterator<Item = &'u str> {
        let path = url.split(['?', '#']).next().unwrap_or_default();
        let positions = self.0.get(&step).into_iter().flatten();
        positions.filter_map(|position| path.split('/').nth(*position))
    }

    /// Masks the credentials in a URL without a query.
    #[must_use]
    pub fn mask(&self, step: StepIndex, url: &str) -> String {
        let positions = self.0.get(&step).map_or(&[][..], Vec::as_slice);
        let segments = url.split('/').enumerate();
        let shown =
            segments.map(|(at, segment)| if positions.contains(&at) { MASK } else { segment });
        shown.collect::<Vec<_>>().join("/")
    }
}

fn positions(url: &Template, workflow: &Workflow) -> Vec<usize> {
    let mut positions = Vec::new();
    let mut slashes = 0;
    for piece in &url.0 {
        match piece {
            Piece::Text(text) if text.contains('?') => break,
            Piece::Text(text) => slashes += text.matches('/').count(),
            // A URL that begins with a placeholder has an unknown number of slashes in it.
            Piece::Placeholder(_) if slashes == 0 => break,
            Piece::Placeholder(expr) => {
                positions.extend(name_of(expr, workflow).is_some_and(is_masked).then_some(slashes));
            }
        }
    }
    positions
}

/// The name of the variable or the field that an expression reads.
fn name_of<'p>(expr: &'p Expr, workflow: &'p Workflow) -> Option<&'p str> {
    match expr {
        Expr::Var(Var::Local(local)) => workflow.locals.get(local.get()).map(String::as_str),
        Expr::Var(Var::Published(_, name)) | Expr::Member(_, name) => Some(name),
        Expr::Call(_, arguments) => name_of(arguments.first()?, workflow),
        _ => None,
    }
}
