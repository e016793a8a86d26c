//! The [`Capabilities`] that a script needs.

use hyperscale_plan::Capabilities;
use hyperscale_script::Bundle;

/// A module that wraps a protocol has its name after one of these, as in `k6/x/sql`.
const PROTOCOL_PREFIXES: [&str; 3] = ["hyperscale/", "k6/x/", "k6/"];

/// Returns the optional protocols that a script imports.
pub(crate) fn needs_of(bundle: &Bundle) -> Capabilities {
    let mut needs = Capabilities::default();
    for imported in bundle.modules.values().flat_map(|module| module.imports.values()) {
        if let Some(name) =
            PROTOCOL_PREFIXES.iter().find_map(|prefix| imported.strip_prefix(prefix))
        {
            needs.insert(&format!("step.{name}"));
        }
    }
    needs
}
