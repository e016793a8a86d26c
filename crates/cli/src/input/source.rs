//! Compiles the test that the command line names: a URL, a file of URLs, a YAML file, a k6 script, or
//! a locustfile.
//!
//! Flags reach a YAML test as overrides of the form `PATH=VALUE`, like those of `--set`. For a URL,
//! a test file is generated, so that the same compiler checks it.

mod against;
mod from_url;
mod load_flags;
mod request_rate;
mod settings;
mod test_file;
pub(crate) mod variables;

use std::collections::BTreeSet;
use std::path::Path;

use hyperscale_locust::is_locustfile;
use hyperscale_plan::limits::NAME_CHARS_MAX;
use hyperscale_plan::{Argument, Plan};
use hyperscale_runner::Test;
use hyperscale_runner::exit::Failure;
use hyperscale_yaml::{Compiled, is_k6_script};

use self::from_url::{compile_url, compile_url_list, is_url_list};
use self::load_flags::{has_load_flags, load_overrides, replaced_load_warning};
pub(crate) use self::settings::parse_headers;
use self::settings::{TestKind, setting_overrides};
pub(crate) use self::test_file::{TestFile, is_test_run};
use self::variables::EnvFiles;
use crate::flags::address::as_url;
use crate::flags::load::LoadArgs;
use crate::flags::locust::LocustfileArgs;
use crate::input::request_aliases::alias_warning;
use crate::input::smoke::reduce_to_smoke_run;
use crate::k6;

/// Compiles `text` as if it were a file in `directory`.
pub(crate) fn compile_text(text: &str, name: &str, directory: &Path) -> Result<Compiled, Failure> {
    TestFile::of_text(text, name, directory).compile(&[], &LoadArgs::default())
}

/// Compiles the URL or file that a command names, and applies the flags that all kinds of tests
/// share.
pub(crate) fn load_test(source: &str, args: &LoadArgs) -> Result<Test, Failure> {
    let mut test = if args.against.is_empty() {
        compile_build(source, args)?
    } else {
        against::compile_builds(source, args, compile_build)?
    };
    args.given.record(&mut test.compiled, Some(source));
    Ok(test)
}

/// Compiles a test for one build of its target.
fn compile_build(source: &str, args: &LoadArgs) -> Result<Test, Failure> {
    if !is_locustfile(source) {
        refuse_locust_flags(source, args)?;
    }

    let mut test = match as_url(source) {
        Some(_) if args.environment.is_some() => {
            return Err(Failure::invalid("--environment is for test files, not for a URL"));
        }
        Some(_) if !args.adjust.env_files.is_empty() => {
            return Err(Failure::invalid("--env-file is for test files, not for a URL"));
        }
        Some(url) => compile_url(&url, args)?.into(),
        None => load_file(source, args)?,
    };
    apply_run_flags(&mut test.compiled, args)?;

    if args.smoke {
        reduce_to_smoke_run(&mut test.compiled)?;
    } else if let Some(warning) = alias_warning(&test, args) {
        test.compiled.warnings.push(warning);
    }
    name_partial_run(&mut test.compiled.plan, args);
    record_late_changes(&mut test.compiled.plan, args);
    Ok(test)
}

fn refuse_locust_flags(source: &str, args: &LoadArgs) -> Result<(), Failure> {
    let LocustfileArgs { host, spawn_rate, for_locust } = &args.locust;
    let is_script = hyperscale_loader::is_script(source) || args.runner.is_some();

    let message = if host.is_some() {
        let advice = if is_script {
            "a script has its own URLs, and reads an address such as -e BASE_URL=URL from `__ENV`"
        } else {
            "to replace the target of this test, use --set target=URL"
        };
        format!(
            "--host is for locustfiles; {advice}; to name the machines for --on ssh, use --hosts"
        )
    } else if spawn_rate.is_some() {
        "--spawn-rate is for locustfiles; other tests have --stage 30s:20 for a ramp".to_owned()
    } else if !for_locust.is_empty() {
        "the arguments after `--` are for locustfiles".to_owned()
    } else {
        return Ok(());
    };
    Err(Failure::invalid(message))
}

/// Applies the flags that change how a run is measured and evaluated.
fn apply_run_flags(test: &mut Compiled, args: &LoadArgs) -> Result<(), Failure> {
    let plan = &mut test.plan;
    plan.run.max_missing = args.max_missing.or(plan.run.max_missing);
    if let Some(warmup) = args.warmup {
        plan.run.warmup = warmup;
        plan.check_warmup().map_err(|error| Failure::invalid(format!("--warmup: {error}")))?;
    }
    args.observe.apply(test).map_err(Failure::invalid)
}

/// Records the flags that have changed the plan after it was compiled.
fn record_late_changes(plan: &mut Plan, args: &LoadArgs) {
    let set = |value| Argument { name: "--set".to_owned(), value: Some(value), secret: None };
    let changes = &mut plan.invocation.get_or_insert_default().changes;

    changes.extend(
        args.max_missing.map(|fraction| set(format!("run.max_missing={}%", fraction * 100.0))),
    );
    changes.extend(args.warmup.map(|warmup| set(format!("warmup={}ms", warmup.as_millis()))));
    if args.smoke {
        changes.push(Argument { name: "--smoke".to_owned(), ..Argument::default() });
    }
}

/// Appends the selected workflows and `(smoke run)` to the name. The history finds baselines by name,
/// and must not compare such a run with the full test.
fn name_partial_run(plan: &mut Plan, args: &LoadArgs) {
    let selected: BTreeSet<&str> = args.adjust.workflows.iter().map(String::as_str).collect();
    let mut suffix = String::new();
    if !selected.is_empty() {
        let names = Vec::from_iter(selected).join(", ");
        let names: String = names.chars().take(NAME_CHARS_MAX / 2).collect();
        suffix = format!(" (only {names})");
    }
    if args.smoke {
        suffix.push_str(hyperscale_runner::outputs::keeping::SMOKE_RUN_SUFFIX);
    }

    let room = NAME_CHARS_MAX - suffix.chars().count();
    plan.name = plan.name.chars().take(room).chain(suffix.chars()).collect();
}

/// Compiles the test in a file of any language. The source `-` is standard input.
pub(crate) fn load_file(source: &str, args: &LoadArgs) -> Result<Test, Failure> {
    if !Path::new(source).exists()
        && let Some(hint) = missing_file_hint(source)
    {
        return Err(Failure::invalid(hint));
    }
    let env_files = EnvFiles::read(args)?;
    let mut test = compile_file(source, args, &env_files)?;
    env_files.check(&test.compiled, args)?;
    env_files.record(&mut test.compiled, args);
    Ok(test)
}

fn compile_file(source: &str, args: &LoadArgs, env_files: &EnvFiles) -> Result<Test, Failure> {
    let script_args = &env_files.script_args(args);

    if is_locustfile(source) {
        refuse_auth(args)?;
        // The overrides come from `--set` and `--bandwidth`, and then from flags such as
        // `--insecure`. `setting_overrides` also rejects the flags that are only for k6 scripts.
        let mut sets = args.overrides();
        sets.extend(setting_overrides(TestKind::Locustfile, args)?);
        return crate::locust::load_locustfile(source, script_args, &sets);
    }
    if hyperscale_loader::is_script(source) || args.runner.is_some() {
        refuse_auth(args)?;
        return compile_script(source, None, script_args);
    }

    let file = TestFile::read(source)?;
    if is_url_list(source, &file) {
        return compile_url_list(source, &file, args).map(Test::from);
    }
    refuse_auth(args)?;
    // Standard input has no extension, so its content decides the language.
    if source == "-" && is_k6_script(&file.text) {
        return compile_script("stdin.js", Some(file.text), script_args);
    }
    if is_test_run(&file.text) {
        return Err(Failure::invalid(format!(
            "{source} is a TestRun of k6-operator, which works only alone, and only with \
             `hyperscale run {source} --on kubernetes`"
        )));
    }

    compile_yaml(source, &file, &env_files.yaml_args(args)?).map(Test::from)
}

fn refuse_auth(args: &LoadArgs) -> Result<(), Failure> {
    let message = "--auth is for a URL. A script or locustfile sets its own credentials; for a \
                   YAML test, write --set 'defaults.auth={ basic: { user: USER, password: PASSWORD } }'";
    if args.auth.is_some() { Err(Failure::invalid(message)) } else { Ok(()) }
}

/// Explains a missing file that is really a URL of another protocol, is a pattern, or has the wrong
/// extension.
fn missing_file_hint(source: &str) -> Option<String> {
    if let Some((scheme, _)) = source.split_once("://") {
        return Some(format!(
            "only http:// and https:// URLs run without a test file; for {scheme}://, write one, \
             such as with `hyperscale new`"
        ));
    }

    // The shells of Windows expand no patterns, and others keep a pattern that matches nothing.
    if source.contains('*') && (source.ends_with(".yaml") || source.ends_with(".yml")) {
        return Some(format!(
            "there is no file {source}, and the shell has not expanded this pattern; name each \
             test, or their folder"
        ));
    }

    let candidates = ["yaml", "yml", "js", "ts", "py"]
        .map(|extension| Path::new(source).with_extension(extension));
    let similar = candidates.iter().find(|path| path.is_file())?;
    Some(format!("there is no file {source}; did you mean {}?", similar.display()))
}

fn compile_script(name: &str, piped: Option<Vec<u8>>, args: &LoadArgs) -> Result<Test, Failure> {
    if args.environment.is_some() {
        let message = format!("--environment is for test files; give {name} its values with --env");
        return Err(Failure::invalid(message));
    }

    let (compiled, script) = k6::load_script(name, piped, args)?;
    Ok(Test { compiled, script: Some(script), locustfile: None })
}

/// Compiles a YAML test. If flags change its load, it is compiled twice: first to learn the load as
/// it is written, and then with the new load. A smoke run ignores those flags.
fn compile_yaml(source: &str, file: &TestFile, args: &LoadArgs) -> Result<Compiled, Failure> {
    let url_flags = [("--method", args.method.is_some()), ("--body", args.body.is_some())];
    if let Some((flag, _)) = url_flags.iter().find(|(_, is_given)| *is_given) {
        let message = format!(
            "{flag} is for a URL; to change a step of {source}, use \
             --set workflows.NAME.steps.0.…=VALUE"
        );
        return Err(Failure::invalid(message));
    }

    // The overrides come from `--set` and `--bandwidth`, and then from flags such as `--header`.
    // `setting_overrides` also rejects the flags that are only for k6 scripts.
    let mut sets = args.overrides();
    sets.extend(args.environment.iter().map(|name| format!("environment={name}")));
    sets.extend(setting_overrides(TestKind::Yaml, args)?);
    let written = file.compile(&sets, args)?;
    if !has_load_flags(args) || args.smoke {
        return Ok(written);
    }

    // The file's load supplies the values that the flags leave open.
    sets.extend(load_overrides(&written, args)?);
    // Data files can be large, and are about to be read again.
    drop(written.blobs);

    let mut compiled = file.compile(&sets, args)?;
    // The user gets a warning if the new load drops a part of the old one, such as its stages.
    let workflows = written.plan.workflows.iter().zip(&compiled.plan.workflows);
    compiled
        .warnings
        .extend(workflows.filter_map(|(old, new)| replaced_load_warning(old, &new.load)));
    Ok(compiled)
}

#[cfg(test)]
mod flag_tests;

#[cfg(test)]
mod override_tests;

#[cfg(test)]
mod tests;
