//! Scripts whose functions are steps of a YAML test file. The test file defines the load, so their
//! options are ignored.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use hyperscale_script::Dialect;
use hyperscale_yaml::ScriptCode;
use serde_json::json;

use crate::attachments::Attachments;
use crate::bundle::{Bundled, Origin, bundle};
use crate::capabilities::needs_of;
use crate::computed_imports::with_computed_imports;
use crate::error::{CompileError, OptionsError, SourceError};
use crate::files::Files;
use crate::inspect::{Disk, inspect};
use crate::standalone_http::Fetch;

/// Bundles a script for a test file, and runs its init code to find its functions and its data.
///
/// # Errors
///
/// If the script cannot be bundled, or its init code throws.
pub fn compile_step_script(
    path: &Path,
    files: &Files,
    environment: &dyn Fn(&str) -> Option<String>,
    fetch: Fetch<'_>,
) -> Result<ScriptCode, CompileError> {
    let (mut bundle, variables, inspected) = with_computed_imports(|computed| {
        // `None` means that the script is read from its file, and not from a pipe.
        let Bundled { bundle, usage, folders } =
            bundle(path, Origin::File, Dialect::Own, files, fetch, computed)
                .map_err(SourceError::Bundle)?;

        // The init code gets only the environment variables that the script's source names.
        let mut variables = BTreeMap::new();
        for name in usage.names {
            if let Some(value) = environment(&name) {
                variables.insert(name, value);
            }
        }

        // This tells `open()` where the files are. Only a script in an archive has a `root`.
        // `is_uploaded` applies the size limit for files that are sent to workers.
        let disk = Disk { folders, root: None, files: files.clone(), is_uploaded: true };
        // `inspect` runs the init code. `missing` has the imports that the bundle lacked.
        let (inspected, missing) = inspect(&Rc::new(bundle.clone()), disk, &variables);
        Ok(((bundle, variables, inspected), missing))
    })?;
    let inspected = inspected?;

    // The test file may declare any variable secret, and a `SharedArray` may contain its value. So
    // if there are variables, only the files are uploaded, and workers build the arrays again.
    // Otherwise, `for_gate` attaches the files and arrays as far as a gate accepts their size.
    let attachments =
        if variables.is_empty() { Attachments::for_gate(&inspected) } else { Attachments::Files };
    // Packing also writes the hashes of the files and arrays into the bundle. `None` means that the
    // arrays are not encrypted.
    let blobs = attachments.pack(&mut bundle, &inspected, None).map_err(OptionsError::Attach)?;
    bundle.options = json!({});

    Ok(ScriptCode {
        bundle: serde_json::to_vec(&bundle).map_err(OptionsError::SerializeBundle)?,
        files: blobs.into_values().collect(),
        needs: needs_of(&bundle),
        functions: inspected.functions,
    })
}

#[cfg(test)]
mod tests {
    use hyperscale_protocol::Registry;
    use hyperscale_script::Bundle;

    use super::*;
    use crate::standalone_http::no_fetch;

    #[test]
    fn modules_with_computed_names_are_bundled() {
        let sources = [
            ("step.js", "const shop = require(`./${__ENV.SHOP}.js`); export const buy = shop.buy;"),
            ("books.js", "exports.buy = require(['.', 'cart.js'].join('/')).buy;"),
            ("cart.js", "exports.buy = () => 1;"),
        ];
        let sources = sources.map(|(path, code)| (path.to_owned(), code.as_bytes().to_vec()));
        let files = Files::in_memory(Registry::default(), sources).unwrap();
        let environment = |name: &str| (name == "SHOP").then(|| "books".to_owned());

        let code =
            compile_step_script(Path::new("step.js"), &files, &environment, &no_fetch).unwrap();

        let bundle: Bundle = serde_json::from_slice(&code.bundle).unwrap();
        assert_eq!(bundle.modules.len(), 3);
        assert_eq!(code.functions, ["buy"]);
    }
}
