//! The reasons why an HTML or XML document cannot be searched.

use std::rc::Rc;

use hyperscale_document::html::{DEPTH_MAX, NODES_MAX};

use crate::{EvalError, ResponseFields, Unreadable};

/// A document is malformed or exceeds a limit. The error is cached in place of the parsed document,
/// and must therefore be `Clone`.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum MarkupError {
    #[error("the document has more than {DEPTH_MAX} levels or {NODES_MAX} nodes")]
    TooManyNodes,
    #[error("the document has more than {max} namespaces")]
    TooManyNamespaces { max: usize },
    #[error("the page is too large for this selector")]
    SelectorTooSlow,
    #[error("the document is too large for this XPath")]
    XPathTooSlow,
    /// One of the error types of the XML parser.
    #[error("the body is not valid XML: {0}")]
    InvalidXml(Rc<dyn std::error::Error>),
    #[error("the body is not valid XML: text outside its element")]
    TextOutsideRoot,
    #[error("the body is not valid XML: it ends too early")]
    UnclosedElement,
    #[error("the body is XML, which `css` would misread as HTML; use `xpath`")]
    CssOnXml,
    #[error(transparent)]
    XPathEvaluation(Box<xpath_eval::EvalError>),
}

impl MarkupError {
    #[cold]
    pub(super) fn invalid_xml(cause: impl std::error::Error + 'static) -> Self {
        Self::InvalidXml(Rc::new(cause))
    }

    /// Records the error on the response, so that the `default` of a capture does not hide it.
    #[cold]
    pub(super) fn record_on(&self, response: &dyn ResponseFields) -> EvalError {
        let message = self.to_string();
        response.record_unreadable(self.kind(), &message);
        EvalError(message)
    }

    const fn kind(&self) -> Unreadable {
        match self {
            Self::TooManyNodes
            | Self::TooManyNamespaces { .. }
            | Self::SelectorTooSlow
            | Self::XPathTooSlow => Unreadable::TooLarge,
            Self::InvalidXml(_)
            | Self::TextOutsideRoot
            | Self::UnclosedElement
            | Self::CssOnXml
            | Self::XPathEvaluation(_) => Unreadable::Broken,
        }
    }
}

impl From<MarkupError> for EvalError {
    #[cold]
    fn from(error: MarkupError) -> Self {
        Self(error.to_string())
    }
}
