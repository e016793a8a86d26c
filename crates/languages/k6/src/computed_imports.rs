//! Finds the modules that a script requires by computed names, which only running its code reveals.

use crate::bundle::ComputedImports;
use crate::error::SourceError;

/// Maximum number of computed `require()` names. Each can cost another run of the init code.
const COMPUTED_MAX: usize = 200;

/// Repeats `bundle_and_run` until the init code asks for no new module, and returns the outcome of
/// that last run. The function gets the imports so far, and also returns those that were missing.
pub(crate) fn with_computed_imports<T>(
    mut bundle_and_run: impl FnMut(&ComputedImports) -> Result<(T, ComputedImports), SourceError>,
) -> Result<T, SourceError> {
    let mut computed = ComputedImports::new();
    while computed.len() <= COMPUTED_MAX {
        let (outcome, missing) = bundle_and_run(&computed)?;
        if missing.is_subset(&computed) {
            return Ok(outcome);
        }
        computed.extend(missing);
    }
    Err(SourceError::TooManyComputedImports { max: COMPUTED_MAX })
}
