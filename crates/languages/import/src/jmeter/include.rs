//! Include Controllers, which run the Test Fragment of another file.

use hyperscale_charset::{DecodeError, decode_as};

use super::tree::{self, Element, XmlError};
use crate::model::Test;

/// Maximum nesting of includes. It stops a file that includes itself.
const DEPTH_MAX: usize = 8;

#[derive(Debug, thiserror::Error)]
enum IncludeError {
    #[error("its file is not beside the plan")]
    MissingFile,
    #[error("includes are nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    #[error("its file cannot be decoded: {0}")]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Xml(#[from] XmlError),
}

/// Gives each Include Controller in a subtree the elements of its file as children. `depth` is the
/// number of includes above the subtree.
pub(super) fn expand_includes(element: &mut Element, test: &mut Test<'_>, mut depth: usize) {
    if element.kind() == "IncludeController" && !element.is_disabled() {
        match read_fragment(element.text("IncludeController.includepath"), test, depth) {
            Ok(children) => element.children = children,
            Err(error) => {
                let message = format!("left out: an include, as {error}");
                test.report.note_difference(&element.place(), &message);
                return;
            }
        }
        depth += 1;
    }

    for child in &mut element.children {
        expand_includes(child, test, depth);
    }
}

/// Returns the children of the first Test Fragment in a file.
fn read_fragment(path: &str, test: &Test<'_>, depth: usize) -> Result<Vec<Element>, IncludeError> {
    let bytes = (test.options.read_file)(path).ok_or(IncludeError::MissingFile)?;
    if depth >= DEPTH_MAX {
        return Err(IncludeError::TooDeep);
    }

    let decoded = decode_as(&bytes, tree::declared_encoding(&bytes))?;
    let plans = tree::parse(&decoded.text)?;
    let mut elements = plans.into_iter().flat_map(|plan| plan.children);
    let fragment = elements.find(|element| element.kind() == "TestFragmentController");
    Ok(fragment.map(|fragment| fragment.children).unwrap_or_default())
}
