//! Derives [`Capabilities`] from the table of built-in modules.

use hyperscale_plan::Capabilities;
use hyperscale_protocol::Registry;
use hyperscale_script::{Bundle, built_in_modules, is_built_in};

/// A module that wraps a protocol has its name after one of these, as in `k6/x/sql`.
const PROTOCOL_PREFIXES: [&str; 3] = ["hyperscale/", "k6/x/", "k6/"];

/// Returns the modules that this build can run.
#[must_use]
pub fn supported_capabilities() -> Capabilities {
    let mut supported = Capabilities::default();
    for module in built_in_modules() {
        supported.insert_entry("module", module);
    }
    supported
}

/// Returns the built-in modules that a script imports, and the protocols that they wrap.
pub(crate) fn needs_of(bundle: &Bundle, protocols: Registry) -> Capabilities {
    let mut needs = Capabilities::default();
    for imported in bundle.modules.values().flat_map(|module| module.imports.values()) {
        if is_built_in(imported) {
            needs.insert_entry("module", imported);
        }

        let short_name = PROTOCOL_PREFIXES.iter().find_map(|prefix| imported.strip_prefix(prefix));
        if let Some(protocol) = short_name.and_then(|name| protocols.find(name)) {
            needs.insert_entry("step", protocol.name());
        }
    }
    needs
}
