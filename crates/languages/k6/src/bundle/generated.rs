//! Modules that the bundler writes itself, because they have no source file.

use std::collections::BTreeMap;

use hyperscale_plan::{MetricKind, Unit};
use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Kind, Spec};
use hyperscale_script::{Module, ModuleKind};
use serde_json::json;

use super::error::ImportError;

/// Returns a module without imports or a source map.
pub(super) const fn plain_module(kind: ModuleKind, code: String) -> Module {
    Module {
        kind,
        code,
        imports: BTreeMap::new(),
        required_exports: Vec::new(),
        places: Vec::new(),
    }
}

/// Generates a module that throws when it is loaded.
pub(super) fn throwing_module(message: &str) -> Module {
    // The code of a JSON module is just a function that returns its value.
    plain_module(ModuleKind::Json, format!("(() => {{ throw new Error({}) }})", json!(message)))
}

/// Generates a module whose exports are the value of a JavaScript expression.
fn exporting_module(exports: &str) -> Module {
    let code =
        format!("((open, require) => (exports, module) => {{ module.exports = {exports} }})");
    plain_module(ModuleKind::Cjs, code)
}

/// Generates `hyperscale/NAME`, which exposes a protocol of test files to scripts.
pub(super) fn protocol_module(protocols: Registry, name: &str) -> Result<Module, ImportError> {
    let Some(spec) = protocols.specs().find(|spec| spec.key.name == name) else {
        let known = protocols.specs().map(|spec| spec.key.name).collect();
        return Err(ImportError::UnknownProtocol { known });
    };

    let keys = spec.section.keys;
    let all_keys: Vec<_> = keys.iter().map(|key| key.name).collect();
    let file_keys: Vec<_> =
        keys.iter().filter(|key| is_file(&key.kind)).map(|key| key.name).collect();
    let description = json!({
        "name": name,
        "keys": all_keys,
        "required": spec.section.required,
        "files": file_keys,
        "metrics": metrics_of(spec),
    });
    Ok(exporting_module(&format!("require('hyperscale:protocol').of({description})")))
}

/// The metrics of a protocol as `protocol.js` declares them.
fn metrics_of(spec: &Spec) -> serde_json::Value {
    let metrics = spec.metrics.iter().map(|metric| {
        let kind = match metric.kind {
            MetricKind::Counter => 0,
            MetricKind::Gauge => 1,
            MetricKind::Rate => 2,
            MetricKind::Distribution => 3,
        };
        json!([metric.name, kind, metric.unit == Unit::SECONDS])
    });
    metrics.collect()
}

/// Generates the module of an extension that declares metrics or exports a non-object. Built-in
/// modules can do neither.
pub(super) fn extension_module(protocols: Registry, name: &str) -> Option<Module> {
    let exports = match name.strip_prefix("k6/x/")? {
        "sql/driver/mysql" | "sql/driver/postgres" => {
            format!("{{ __esModule: true, default: Symbol.for('{name}') }}")
        }
        broker @ ("kafka" | "mqtt") => {
            let spec = protocols.find(broker)?.spec;
            format!("require('hyperscale:{broker}').of({})", metrics_of(spec))
        }
        _ => return None,
    };
    Some(exporting_module(&exports))
}

/// Whether a key of this kind can name a file.
fn is_file(kind: &Kind) -> bool {
    match kind {
        Kind::List(inner) => is_file(inner),
        Kind::OneOf(kinds) => kinds.iter().any(is_file),
        other => matches!(other, Kind::File),
    }
}
