//! The language of test files. [`compile`] turns a file into a [`Plan`](hyperscale_plan::Plan).
//!
//! The `yaml` module parses the text into a tree, `validation` checks that tree against the table in
//! `keys`, and `compile` builds the plan. The result is a [`Compiled`] test, or [`Diagnostics`] with
//! advice from `suggestions`. The same table generates the [`reference()`] and the [`json_schema`].
//!
//! This crate does not run tests. Its caller provides files, environment variables, scripts, and the
//! protocols other than HTTP through [`CompileOptions`].
//!
//! All errors in a file are reported together, each with its position:
//!
//! ```
//! use hyperscale_yaml::{CompileOptions, compile};
//!
//! let options = CompileOptions {
//!     protocols: Default::default(),
//!     name: "shop.yaml",
//!     sets: &[],
//!     environment: &|_| None,
//!     read_file: &|_, _| Err("no files here".into()),
//!     read_script: &hyperscale_yaml::no_scripts,
//! };
//! let text = b"workflows:\n  front:\n    load: { vus: 50, duration: 30 }\n    steps: [ { get: http://h/ } ]\n";
//!
//! let errors = compile(text, &options).unwrap_err();
//!
//! assert!(errors.to_string().contains("shop.yaml:3:32"));
//! ```

mod compile;
mod consts;
mod diagnostics;
mod estimate;
mod foreign;
mod foreign_keys;
mod keys;
mod reference;
mod suggestions;
mod templates;
mod validation;
mod yaml;

pub use compile::script_bandwidth_warnings;
pub use compile::{
    Adjustments, CallerError, CompileOptions, Compiled, FileRole, ReadFile, ReadScript, ScriptCode,
    ThresholdError, built_in_threshold, check, compile, compile_adjusted, file_role,
    keep_one_row_per_name, no_scripts, unsupported_override,
};
pub use diagnostics::{DIAGNOSTICS_MAX, Diagnostic, Diagnostics, Location, Paint, Severity};
pub use hyperscale_expr::{misspelled, nearest};
pub use hyperscale_plan::limits::FileTooLarge;
pub use reference::{ReferencePage, ReferenceTopic, json_schema, reference};
pub use suggestions::{is_k6_script, url_without_scheme};
pub use templates::{TEMPLATES, Template};
