//! Commands about test files.

use std::io::Write as _;

use hyperscale_report::many;
use hyperscale_testfile::{Compiled, json_schema};

use crate::args::{LoadArgs, ReferenceArgs, ValidateArgs};
use crate::console::print;
use crate::exit::{Exit, Failure};
use crate::{exit, output, source};

pub(crate) fn validate(args: &ValidateArgs) -> Result<Exit, Failure> {
    let mut invalid = None;
    for file in &args.files {
        let load = LoadArgs { sets: args.sets.clone(), ..LoadArgs::default() };
        let test = source::of_path(file, &load).and_then(|test| {
            output::check_requests(file, &test.compiled.outputs)?;
            Ok(test)
        });
        match test {
            Ok(test) => print(&verdict(file, &test.compiled))?,
            // The last one is what the command ends with; all are shown.
            Err(failure) => {
                if let Some(earlier) = invalid.replace(failure) {
                    exit::report(&earlier);
                }
            }
        }
    }
    invalid.map_or(Ok(Exit::Passed), Err)
}

/// The warnings about a valid file, and what it has.
fn verdict(file: &str, compiled: &Compiled) -> String {
    let warnings = compiled.warnings.iter().map(|warning| format!("{warning}\n\n"));
    let plan = &compiled.plan;
    let but = match compiled.warnings.len() {
        0 => String::new(),
        warnings => format!(", with {}", many(warnings as u64, "warning")),
    };
    format!(
        "{}{file}: valid{but} ({}, {}, {})",
        warnings.collect::<String>(),
        many(plan.workflows.len() as u64, "workflow"),
        many(plan.steps.len() as u64, "step"),
        many(plan.thresholds.len() as u64, "threshold")
    )
}

/// `hyperscale reference`: the reference of test files, or one section of it.
pub(crate) fn reference(args: &ReferenceArgs) -> Result<Exit, Failure> {
    let page = hyperscale_testfile::reference();
    let Some(topic) = &args.topic else {
        print(page.trim_end())?;
        return Ok(Exit::Passed);
    };
    let sections = page.split("\n## ").skip(1).map(|section| {
        let title = section.lines().next().unwrap_or_default();
        (title.to_lowercase().replace(' ', "-"), section)
    });
    let sections: Vec<(String, &str)> = sections.collect();
    match sections.iter().find(|(name, _)| name == topic) {
        Some((_, section)) => {
            print(&format!("## {}", section.trim_end()))?;
            Ok(Exit::Passed)
        }
        None => {
            let names: Vec<&str> = sections.iter().map(|(name, _)| name.as_str()).collect();
            let message = format!("unknown topic `{topic}`; expected one of {}", names.join(", "));
            Err(Failure::new(Exit::Invalid, message))
        }
    }
}

pub(crate) fn schema() -> Result<Exit, Failure> {
    let text = serde_json::to_string_pretty(&json_schema())
        .map_err(|error| Failure::internal("cannot write the schema", &error))?;
    writeln!(std::io::stdout(), "{text}")
        .map_err(|error| Failure::caused(Exit::Io, "cannot write", &error))?;
    Ok(Exit::Passed)
}
