//! The elements that run around each sampler in their scope, here called *processors*.
//!
//! JMeter runs them by kind: pre-processors, timers, the sampler, extractors, and assertions.
//!
//! A processor is translated once on trial when it enters a scope, which is when most errors are
//! reported. It is then translated again for each sampler that it applies to. That can still fail,
//! because the header of a data file may have turned a constant into a variable since the trial.

use super::Reader;
use super::assertion::{AssertionError, Protocol};
use super::extractor::{ExtractorError, is_extractor};
use super::scope::Scope;
use super::timer::TimerError;
use super::tree::{Element, UnsupportedElement};
use crate::request::Request;
use crate::step::Step;

/// The reason why a processor is not translated.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProcessorError {
    #[error(transparent)]
    Unsupported(#[from] UnsupportedElement),
    #[error(transparent)]
    Extractor(#[from] ExtractorError),
    #[error(transparent)]
    Assertion(#[from] AssertionError),
    #[error(transparent)]
    Timer(#[from] TimerError),
}

impl Reader<'_, '_, '_> {
    /// Checks that an element is a processor that can be translated. This produces no steps.
    pub(super) fn validate_processor(&mut self, element: &Element) -> Result<(), ProcessorError> {
        let result = self.translate_on_trial(element);
        self.pending_steps.clear();
        result
    }

    fn translate_on_trial(&mut self, element: &Element) -> Result<(), ProcessorError> {
        let is_empty_script = element.is_empty_script();
        if element.kind() == "UserParameters" || self.script_steps(element).is_some() {
            return Ok(());
        }

        if is_empty_script {
            element.mark_subtree_read();
        } else if is_extractor(element) {
            self.add_extractor(element, &mut Request::default())?;
        } else if element.is_assertion() {
            self.add_assertion(element, &mut Request::default())?;
        } else if element.is_timer() {
            self.timer_steps(element)?;
        } else {
            return Err(UnsupportedElement::new(element).into());
        }
        Ok(())
    }

    /// Returns the steps for the pre-processors of a scope, followed by those for its timers.
    pub(super) fn steps_before_sampler(&mut self, scope: &Scope<'_>) -> Vec<Step> {
        let mut steps = Vec::new();
        for element in scope.outermost_first() {
            if element.kind() == "UserParameters"
                && !element.is_true("UserParameters.per_iteration")
            {
                steps.extend(self.user_parameter_steps(element));
            } else if let Some(assignments) = self.script_steps(element) {
                steps.extend(assignments);
            }
        }

        for timer in scope.outermost_first().filter(|element| element.is_timer()) {
            let result = self.timer_steps(timer);
            steps.append(&mut self.pending_steps);
            match result {
                Ok(pauses) => steps.extend(pauses),
                Err(error) => self.note_difference(timer, &error.to_string()),
            }
        }
        steps
    }

    /// Adds the extractors and assertions of a scope to a request, as captures and checks.
    pub(super) fn add_captures_and_checks(
        &mut self,
        request: &mut Request,
        scope: &Scope<'_>,
        protocol: Protocol,
    ) {
        for extractor in scope.outermost_first().filter(|element| is_extractor(element)) {
            if let Err(error) = self.add_extractor(extractor, request) {
                self.note_difference(extractor, &error.to_string());
            }
        }
        for assertion in scope.outermost_first().filter(|element| element.is_assertion()) {
            if let Err(error) = self.add_assertion(assertion, request) {
                self.note_difference(assertion, &error.to_string());
            }
        }
        self.finish_checks(request, protocol);

        // A cache hit skips the request, and with it the captures.
        let always_runs = !scope.is_in_loop_or_branch && !request.has_key("cache");
        if always_runs {
            self.record_captured_lists(request);
        }
    }
}
