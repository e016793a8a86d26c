//! The setting "Apply to" of extractors and assertions.
//!
//! Such an element reads the response by default. It can also read a variable, or *sub-samples*:
//! the responses of redirects and of embedded resources, which a step cannot read.

use super::Reader;
use super::constant::PropertyError;
use super::tree::Element;
use crate::expression::{optional_variable, stringified};
use crate::request::Request;

/// What an extractor or an assertion reads.
#[derive(PartialEq)]
pub(super) enum ApplyTo {
    Response,
    /// An expression for the text of a variable.
    Variable(String),
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ApplyToError {
    #[error(transparent)]
    Property(#[from] PropertyError),
    #[error("an element that reads only sub-samples is not translated")]
    OnlySubSamples,
}

impl Reader<'_, '_, '_> {
    /// Reads the setting from `property`, whose name differs between extractors and assertions.
    pub(super) fn read_apply_to(
        &mut self,
        element: &Element,
        property: &str,
        request: &Request,
    ) -> Result<ApplyTo, ApplyToError> {
        let name = self.constant_property(element, "Scope.variable")?;

        match element.text(property) {
            "variable" => {
                let value =
                    self.derived_variable(&name).unwrap_or_else(|| optional_variable(&name));
                Ok(ApplyTo::Variable(stringified(&value)))
            }
            "children" => Err(ApplyToError::OnlySubSamples),
            "all" if may_have_sub_samples(request) => {
                let message =
                    "only the last response is read, not those of redirects and resources";
                self.note_difference(element, message);
                Ok(ApplyTo::Response)
            }
            _ => Ok(ApplyTo::Response),
        }
    }
}

fn may_have_sub_samples(request: &Request) -> bool {
    // An element is first validated against an empty request, which has no place in the plan.
    let is_real = !request.place.is_empty();
    is_real && (request.redirects != Some(0) || request.has_resources)
}
