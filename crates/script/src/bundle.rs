//! A compiled script, in the form that is sent to workers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::dialect::Dialect;
use crate::segment_numbering::SegmentNumbering;

/// A script with all that it imports and opens.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Bundle {
    /// The name of the module that is the script itself.
    pub entry: String,
    /// Modules by name.
    pub modules: BTreeMap<String, Module>,
    /// Content hashes of the files that it opens, by path.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// Content hashes of the chunks of each file that exceeds a blob. Only local runs have these.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub large_files: BTreeMap<String, Vec<String>>,
    /// Content hashes of the chunks of each `SharedArray`, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub arrays: BTreeMap<String, Vec<String>>,
    /// What it needs for `__ENV`, besides the variables of its plan.
    #[serde(default)]
    pub environment: Environment,
    /// The options of the test, with all defaults.
    #[serde(default)]
    pub options: serde_json::Value,
    /// The URL of the script's folder, if a module reads `import.meta`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// Set if no dialect was chosen, so that the user may expect that of k6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub warns_of_differences: bool,
    /// Set if it has k6's dialect, but its log is read by a command other than `hyperscale k6`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_plain_log: bool,
    /// Set if its plan has a `setup()` only so that VU 0 runs the init code on a worker.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_empty_setup: bool,
    /// The JSON that the empty `setup()` returns, if k6's REST API has set it. Only local runs have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given_setup_data: Option<String>,
    /// Set if the test is an execution segment of a larger one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub segment: Option<SegmentNumbering>,
    /// Whether the script behaves as in k6 where Hyperscale differs by default.
    #[serde(rename = "is_strict", default, skip_serializing_if = "Dialect::is_own")]
    pub dialect: Dialect,
    /// The exception of a VU's init code, if it is known before the test. Then no VU is loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub init_failure: Option<String>,
    /// The options in the form of `exec.test.options`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shown_options: Option<serde_json::Value>,
}

/// The client's environment, for a script that may compute the names of variables.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Environment {
    /// Set if the script does more with `__ENV` than read members by name.
    pub is_guarded: bool,
    /// The variables that the script does not name, if it runs on the client's machine. They are
    /// kept out of the plan, because results store the plan.
    pub inherited: BTreeMap<String, String>,
    /// The names of those variables, if the script runs elsewhere and does not get their values.
    pub withheld: Vec<String>,
    /// The withheld names that the script may look for in a list or a copy of `__ENV`.
    pub likely: Vec<String>,
}

/// A module, compiled to a function that instantiates it for one VU.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Module {
    /// The format of its source.
    pub kind: ModuleKind,
    /// An expression whose value is the function.
    pub code: String,
    /// Resolved module names, by import specifier.
    #[serde(default)]
    pub imports: BTreeMap<String, String>,
    /// The names that it uses of built-in modules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub required_exports: Vec<RequiredExport>,
    /// The source map: `[line, column, source line, source column]`, each as the difference from
    /// the previous entry.
    #[serde(default)]
    pub places: Vec<i32>,
}

/// A name without which a module must not run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RequiredExport {
    /// The built-in module that must export it.
    pub module: String,
    /// The name.
    pub name: String,
    /// The message if it does not exist.
    pub error: String,
}

/// Kind of a module.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ModuleKind {
    /// An ES module.
    Esm,
    /// An ES module that awaits something while it is loaded.
    Async,
    /// `CommonJS`.
    Cjs,
    /// A JSON file.
    Json,
}

impl ModuleKind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Esm => "esm",
            Self::Async => "async",
            Self::Cjs => "cjs",
            Self::Json => "json",
        }
    }
}

impl Module {
    /// Maps a 1-based position in the compiled code to its line and column in the source. It
    /// uses the last mapping up to that position on the same line, or else the first one after it.
    #[must_use]
    pub fn source_position(&self, line: u32, column: u32) -> Option<(u32, u32)> {
        let line = i32::try_from(line).ok()?;
        let column = i32::try_from(column).ok()?;

        let mut best = None;
        for mapping in self.mappings() {
            let on_same_line = if mapping.line == line { Some(mapping) } else { None };
            if (mapping.line, mapping.column) > (line, column) {
                best = best.or(on_same_line);
                break;
            }
            best = on_same_line;
        }

        let best = best?;
        Some((u32::try_from(best.source_line).ok()?, u32::try_from(best.source_column).ok()?))
    }

    /// Decodes the source map, in the order of the compiled code.
    fn mappings(&self) -> impl Iterator<Item = Mapping> {
        let mut mapping = Mapping::default();
        self.places.as_chunks::<4>().0.iter().map(move |deltas| {
            mapping.line += deltas[0];
            mapping.column += deltas[1];
            mapping.source_line += deltas[2];
            mapping.source_column += deltas[3];
            mapping
        })
    }
}

/// A position in the compiled code, and the position in the source that it comes from.
#[derive(Clone, Copy, Default)]
struct Mapping {
    line: i32,
    column: i32,
    source_line: i32,
    source_column: i32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_lead_back_to_the_source() {
        let places = vec![1, 1, 5, 3, 0, 10, 0, 4, 2, -9, 7, -2];
        let module = Module {
            kind: ModuleKind::Esm,
            code: String::new(),
            imports: BTreeMap::new(),
            required_exports: Vec::new(),
            places,
        };

        assert_eq!(module.source_position(1, 1), Some((5, 3)));
        assert_eq!(module.source_position(1, 10), Some((5, 3)));
        assert_eq!(module.source_position(1, 11), Some((5, 7)));
        assert_eq!(module.source_position(2, 1), None);
        assert_eq!(module.source_position(3, 1), Some((12, 5)));
        assert_eq!(module.source_position(3, 9), Some((12, 5)));
    }
}
