//! What all kinds of samplers share, and the two kinds that send nothing.

use super::http::HttpError;
use super::jdbc::JdbcError;
use super::scope::Scope;
use super::steps::{assign, disabled, stop};
use super::timer::pause_steps;
use super::tree::{Element, UnsupportedElement};
use super::{LAST_SAMPLE_OK, Reader};
use crate::step::Step;

// The actions of a Flow Control Action, as a plan stores them. The default is `STOP`.
const STOP: &str = "0";
const PAUSE: &str = "1";
const STOP_NOW: &str = "2";
const START_NEXT_ITERATION: &str = "3";

/// The reason why a sampler is left out.
#[derive(Debug, thiserror::Error)]
enum SamplerError {
    #[error(transparent)]
    Unsupported(#[from] UnsupportedElement),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    Jdbc(#[from] JdbcError),
    #[error("an action that stops the test or leaves a loop is not translated")]
    UnsupportedAction,
}

impl<'e> Reader<'_, '_, 'e> {
    /// Returns the steps for a sampler, preceded by the pre-processors and timers that apply to it.
    /// Those stay in the test even if the sampler itself is left out.
    pub(super) fn translate_sampler(
        &mut self,
        sampler: &'e Element,
        outer: &Scope<'e>,
    ) -> Vec<Step> {
        let children = self.enabled_children(sampler);
        // The scope has the elements that apply to the sampler, such as timers and assertions: its
        // own children, and those of the enclosing elements.
        let scope = self.inner_scope(&children, outer);
        // `is_step` means a sampler or a controller, and `leave_out` lists it in the report.
        for nested in children.iter().filter(|child| child.is_step()) {
            self.leave_out(nested, "a sampler cannot contain others");
        }

        let mut steps = self.steps_before_sampler(&scope);
        // The report lists untranslated properties only for elements that are marked as used.
        sampler.mark_used();
        let result = self.sampler_steps(sampler, &scope);
        // Functions in the sampler's settings may need steps before the sampler.
        steps.append(&mut self.pending_steps);
        match result {
            Ok(sampler_steps) => steps.extend(sampler_steps),
            Err(error) => self.leave_out(sampler, &error.to_string()),
        }

        // A disabled sampler gets here only if the plan has no enabled HTTP or JDBC sampler.
        if sampler.is_disabled() {
            let message = "switched off in the plan; it stands under the condition \"false\"";
            self.note_difference(sampler, message);
            return vec![disabled(steps)];
        }
        steps
    }

    fn sampler_steps(
        &mut self,
        sampler: &'e Element,
        scope: &Scope<'e>,
    ) -> Result<Vec<Step>, SamplerError> {
        match sampler.kind() {
            _ if sampler.is_http_sampler() => Ok(self.http_sampler(sampler, scope)?),
            "JDBCSampler" => Ok(vec![self.jdbc_sampler(sampler, scope)?]),
            "TestAction" => self.flow_control_action(sampler),
            "DebugSampler" => Ok(self.debug_sampler(sampler, scope)),
            _ => Err(UnsupportedElement::new(sampler).into()),
        }
    }

    fn flow_control_action(&mut self, sampler: &Element) -> Result<Vec<Step>, SamplerError> {
        let duration = self.template_property(sampler, "ActionProcessor.duration");
        let is_for_current_thread = matches!(sampler.text("ActionProcessor.target"), "" | "0");

        match sampler.text("ActionProcessor.action") {
            PAUSE => Ok(pause_steps(self.integer_expression(&duration))),
            "" | STOP | STOP_NOW if is_for_current_thread => Ok(vec![stop("vu")]),
            START_NEXT_ITERATION => Ok(vec![stop("iteration")]),
            _ => Err(SamplerError::UnsupportedAction),
        }
    }

    /// A Debug Sampler only lists variables. Its one effect on the test is that it succeeds.
    fn debug_sampler(&mut self, sampler: &Element, scope: &Scope<'_>) -> Vec<Step> {
        sampler.mark_all_read();

        let is_response_read = scope.outermost_first().any(|element| {
            let kind = element.kind();
            element.is_assertion() || kind.ends_with("Extractor") || kind == "JSONPostProcessor"
        });
        if is_response_read {
            let message = "extractors and assertions do not run on the text of a Debug Sampler";
            self.note_difference(sampler, message);
        }

        if self.read_variables.contains(LAST_SAMPLE_OK) {
            vec![assign(LAST_SAMPLE_OK, "true")]
        } else {
            Vec::new()
        }
    }
}

/// Whether an element is a Flow Control Action that ends the iteration.
pub(super) fn ends_iteration(element: &Element) -> bool {
    element.kind() == "TestAction" && element.text("ActionProcessor.action") == START_NEXT_ITERATION
}
