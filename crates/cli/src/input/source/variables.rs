//! Passes the variables of `--env` and `--env-file` to a test.

use std::path::Path;

use hyperscale_charset::dotenv::ComposeVariables;
use hyperscale_plan::Plan;
use hyperscale_runner::exit::{Exit, Failure};

use crate::console::print::say;
use crate::flags::load::LoadArgs;
use crate::k6::pairs;

/// Returns the variables of all `--env-file` flags. As in Docker Compose, a later file overrides an
/// earlier one, and the environment overrides them all.
pub(super) fn file_variables(args: &LoadArgs) -> Result<Vec<(String, String)>, Failure> {
    let mut variables = ComposeVariables::default();
    for path in &args.adjust.env_files {
        read_file(path, &mut variables)?;
    }

    let values = variables.values.into_iter();
    Ok(values.map(|(name, value)| (name.clone(), std::env::var(name).unwrap_or(value))).collect())
}

fn read_file(path: &Path, variables: &mut ComposeVariables) -> Result<(), Failure> {
    let subject = format!("--env-file {}", path.display());
    let invalid = |error: &dyn std::error::Error| Failure::caused(Exit::Invalid, &subject, error);

    let bytes = hyperscale_system::files::read_input(path).map_err(|error| invalid(&error))?;
    let text = hyperscale_charset::decode(&bytes).map_err(|error| invalid(&error))?;
    let incomplete_lines = variables
        .read(&text.with_line_feeds(), &|name| std::env::var(name).ok())
        .map_err(|error| invalid(&error))?;

    // The name of the variable is not shown, because it may be the end of a password.
    for line in incomplete_lines {
        say(&format!(
            "warning: {subject}: line {line} refers to a variable that is not set; if its `$` is \
             part of the value, put the value in single quotes"
        ));
    }
    Ok(())
}

/// Returns the flags for a script or a locustfile, which get all variables through `--env`.
pub(super) fn with_script_variables(args: &LoadArgs, variables: &[(String, String)]) -> LoadArgs {
    let mut args = args.clone();
    args.script.env.splice(..0, variables.iter().map(|(name, value)| format!("{name}={value}")));
    args
}

/// Returns the flags for a YAML test, which reads the variables in place of the environment.
pub(super) fn with_yaml_variables(
    args: &LoadArgs,
    variables: Vec<(String, String)>,
) -> Result<LoadArgs, Failure> {
    let from_flags = pairs(&args.script.env, "--env")?;
    let mut args = args.clone();
    args.variables.splice(..0, variables.into_iter().chain(from_flags));
    Ok(args)
}

/// Refuses an `--env` that a YAML test does not read, and that would thus be ignored.
pub(super) fn refuse_undeclared(plan: &Plan, args: &LoadArgs) -> Result<(), Failure> {
    let read: Vec<&str> = (plan.invocation.iter())
        .flat_map(|invocation| &invocation.variables)
        .map(|variable| variable.name.as_str())
        .collect();

    let given = pairs(&args.script.env, "--env")?;
    let Some((name, _)) = given.iter().find(|(name, _)| !read.contains(&name.as_str())) else {
        return Ok(());
    };
    Err(Failure::invalid(if plan.vars.contains_key(name) {
        format!("--env {name}: this is one of the test's `vars`; write --set vars.{name}=VALUE")
    } else {
        format!(
            "--env {name}: the test does not declare this variable; add `env: {{ {name}: {{}} }}` and \
             read it as ${{env.{name}}}, or add `secrets: {{ {name}: {{ env: {name} }} }}` and read it \
             as ${{secrets.{name}}}"
        )
    }))
}
