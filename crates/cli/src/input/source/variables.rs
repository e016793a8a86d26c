//! Passes the variables of `--env` and `--env-file` to a test, and refuses those that would not take
//! effect.

use std::path::Path;

use hyperscale_charset::dotenv::Variables;
use hyperscale_plan::OtherVariables;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_yaml::Compiled;

use crate::flags::load::LoadArgs;
use crate::k6::pairs;

/// The system sets these for every program, so their values in the shell were not meant for the test.
const SET_BY_SYSTEM: [&str; 9] =
    ["USER", "USERNAME", "LOGNAME", "HOME", "HOST", "HOSTNAME", "NAME", "LANG", "PWD"];

/// Shorter names differ in one letter without being misspelled, as `HOST` and `POST` do.
const MISSPELLED_CHARS_MIN: usize = 6;

/// The variables of all `--env-file` flags. A later file overrides an earlier one.
pub(super) struct EnvFiles(Variables);

impl EnvFiles {
    pub(super) fn read(args: &LoadArgs) -> Result<Self, Failure> {
        let mut variables = Variables::default();
        for path in &args.adjust.env_files {
            read_file(path, &mut variables)?;
        }
        Ok(Self(variables))
    }

    /// Returns the flags for a script or a locustfile, which get all variables through `--env`.
    pub(super) fn script_args(&self, args: &LoadArgs) -> LoadArgs {
        let assignments = self.0.values.iter().map(|(name, value)| format!("{name}={value}"));
        let mut args = args.clone();
        args.script.env.splice(..0, assignments);
        args
    }

    /// Returns the flags for a YAML test, which reads the variables in place of the environment.
    pub(super) fn yaml_args(&self, args: &LoadArgs) -> Result<LoadArgs, Failure> {
        let from_flags = pairs(&args.script.env, "--env")?;
        let mut args = args.clone();
        args.variables.splice(..0, self.0.values.clone().into_iter().chain(from_flags));
        Ok(args)
    }

    /// Refuses the variables of flags and files that a compiled test would ignore by mistake.
    pub(super) fn check(&self, test: &Compiled, args: &LoadArgs) -> Result<(), Failure> {
        let from_flags: Vec<&str> = args.script.env.iter().map(|pair| name_in(pair)).collect();
        let given: Vec<&str> =
            self.0.values.keys().map(String::as_str).chain(from_flags.clone()).collect();
        refuse_misspelled(test, &given)?;

        // The pods of a TestRun share their arguments with k6, which accepts any variable.
        if args.runner.is_none()
            && let Some(name) = from_flags.iter().find(|name| !test.variables.may_read(name))
        {
            return Err(Failure::invalid(unread_message(test, name)));
        }

        for (name, value) in &self.0.values {
            let is_read = test.variables.may_read(name) && !from_flags.contains(&name.as_str());
            let differs_in_shell = !SET_BY_SYSTEM.contains(&name.as_str())
                && std::env::var(name)
                    .is_ok_and(|of_shell| !of_shell.is_empty() && of_shell != *value);
            if differs_in_shell && (is_read || self.0.referenced.contains(name)) {
                return Err(Failure::invalid(format!(
                    "`{name}` has one value in --env-file, and another in the environment; to use \
                     the file's, unset the variable, and to use another, add -e {name}=VALUE"
                )));
            }
        }
        Ok(())
    }

    /// Notes which variables of a test the flags have set, so that a repetition does not ask for them.
    pub(super) fn record(&self, test: &mut Compiled, args: &LoadArgs) {
        let is_set_by_flag = |name: &String| {
            self.0.values.contains_key(name)
                || args.script.env.iter().any(|pair| name_in(pair) == name)
        };
        let invocation = test.plan.invocation.get_or_insert_default();
        let names = invocation.variables.iter().map(|variable| variable.name.clone());
        invocation.set_by_flags = names.filter(is_set_by_flag).collect();
    }
}

fn read_file(path: &Path, variables: &mut Variables) -> Result<(), Failure> {
    let subject = format!("--env-file {}", path.display());
    let invalid = |error: &dyn std::error::Error| Failure::caused(Exit::Invalid, &subject, error);

    let bytes = hyperscale_system::files::read_input(path).map_err(|error| invalid(&error))?;
    let text = hyperscale_charset::decode(&bytes).map_err(|error| invalid(&error))?;
    variables.read(&text.text, &|name| std::env::var(name).ok()).map_err(|error| invalid(&error))
}

/// The name in `NAME=VALUE`.
pub(crate) fn name_in(assignment: &str) -> &str {
    assignment.split_once('=').map_or(assignment, |(name, _)| name)
}

/// Refuses a `given` variable that the test does not name, if it asks for a similar one in vain. It
/// would then use its default, which is often another server.
pub(crate) fn refuse_misspelled(test: &Compiled, given: &[&str]) -> Result<(), Failure> {
    let names = &test.variables.names;
    // The names of a script include other words of its code, but few of those are in upper case.
    let is_unset = |name: &&String| {
        !name.contains(char::is_lowercase)
            && !given.contains(&name.as_str())
            && std::env::var_os(name).is_none()
    };

    for wanted in names.iter().filter(is_unset) {
        let mut unread = given.iter().filter(|name| !names.contains(**name));
        if let Some(name) = unread.find(|name| is_misspelling(name, wanted)) {
            return Err(Failure::invalid(format!(
                "the test does not read the variable `{name}`, but it reads `{wanted}`, which is \
                 not set; correct the name, or set both"
            )));
        }
    }
    Ok(())
}

/// Whether two names differ only in case and punctuation, and perhaps in one letter.
fn is_misspelling(name: &str, wanted: &str) -> bool {
    let only = |text: &str, is_kept: fn(&char) -> bool| -> String {
        text.to_ascii_uppercase().chars().filter(is_kept).collect()
    };
    let [letters, wanted_letters] =
        [name, wanted].map(|text| only(text, char::is_ascii_alphabetic));

    let edits_max = usize::from(letters.len().max(wanted_letters.len()) >= MISSPELLED_CHARS_MIN);
    only(name, char::is_ascii_digit) == only(wanted, char::is_ascii_digit)
        && letters.len().abs_diff(wanted_letters.len()) <= edits_max
        && strsim::osa_distance(&letters, &wanted_letters) <= edits_max
}

fn unread_message(test: &Compiled, name: &str) -> String {
    if test.variables.others != OtherVariables::None {
        format!(
            "--env {name}: the test does not read this variable; remove the flag, or correct the name"
        )
    } else if test.plan.vars.contains_key(name) {
        format!("--env {name}: this is one of the test's `vars`; write --set vars.{name}=VALUE")
    } else {
        format!(
            "--env {name}: the test does not declare this variable; add `env: {{ {name}: {{}} }}` and \
             read it as ${{env.{name}}}, or add `secrets: {{ {name}: {{ env: {name} }} }}` and read it \
             as ${{secrets.{name}}}"
        )
    }
}
