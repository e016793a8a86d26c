//! Starter test files for `hyperscale new`.

/// A test file to start from.
#[derive(Debug)]
pub struct Template {
    /// Name by which the user selects it.
    pub name: &'static str,
    /// One-line description.
    pub about: &'static str,
    /// YAML text of the file.
    pub text: &'static str,
}

/// All templates, simplest first.
pub const TEMPLATES: &[Template] = &[
    Template {
        name: "smallest",
        about: "one page, 50 VUs, 30 seconds",
        text: include_str!("../templates/smallest.yaml"),
    },
    Template {
        name: "api-with-login",
        about: "one login for all VUs, captures and checks",
        text: include_str!("../templates/api-with-login.yaml"),
    },
    Template {
        name: "open-rate",
        about: "arrival rate that ramps up, regardless of response times",
        text: include_str!("../templates/open-rate.yaml"),
    },
    Template {
        name: "data-driven",
        about: "CSV data, one row per iteration",
        text: include_str!("../templates/data-driven.yaml"),
    },
    Template {
        name: "thresholds",
        about: "pass/fail criteria for CI",
        text: include_str!("../templates/thresholds.yaml"),
    },
    Template {
        name: "capacity",
        about: "search for the highest rate that meets the thresholds",
        text: include_str!("../templates/capacity.yaml"),
    },
];
