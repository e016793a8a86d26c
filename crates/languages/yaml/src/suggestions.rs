//! Recognizes the syntax of other load-testing tools, and suggests what to write instead.
//!
//! The functions named `instead_of_…` return the note for an error that their caller reports.

mod keys;
mod other_tools;
mod placeholders;
#[cfg(test)]
mod tests;
mod thresholds;
mod values;

pub(crate) use keys::{instead_of_bare_step, instead_of_key};
pub use other_tools::is_k6_script;
pub(crate) use other_tools::other_tool_error;
pub(crate) use placeholders::{is_variable_in_url, names_after_dollar, placeholder_in_braces};
pub(crate) use thresholds::instead_of_thresholds;
pub use values::url_without_scheme;
pub(crate) use values::{find_flattened_action, instead_of_data_path, instead_of_stage};
