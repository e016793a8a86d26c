//! Runs a `TestRun` of k6-operator without the operator, as a k6 script with `--on kubernetes`.
//!
//! `manifest` checks the fields. `variables` and `arguments` give the script what a runner would
//! have had, `files` fetches the script itself, and `pods` carries the runners' resources and
//! placement over to the workers. `objects` finds the ConfigMaps and Secrets for all of them.

mod arguments;
mod error;
mod files;
mod manifest;
mod objects;
mod pods;
#[cfg(test)]
mod tests;
mod variables;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use hyperscale_plan::Secrets;
use hyperscale_runner::Test;
use hyperscale_runner::exit::Failure;
use hyperscale_yaml::Compiled;

use self::arguments::RunnerCommand;
use self::error::TestRunError;
use self::manifest::Manifest;
use self::objects::Objects;
use self::variables::Variables;
use crate::console::print::say;
use crate::flags::load::LoadArgs;
use crate::flags::platform::PlatformArgs;
use crate::input::source::{self, TestFile, is_test_run};

/// The flags whose value is an existing file, but not a test.
const FLAGS_WITH_FILES: [&str; 9] = [
    "-b",
    "--baseline",
    "--binary",
    "--body",
    "--config",
    "--console-output",
    "--k6-config",
    "--pod-patch",
    "--summary-export",
];

/// Adds `--on kubernetes` to a `run` of a manifest, so that the flags that require it are accepted.
pub(crate) fn imply_kubernetes(mut line: Vec<OsString>) -> Vec<OsString> {
    let words = Vec::from_iter(line.iter().filter_map(|word| word.to_str()));
    let chooses_platform = words.iter().any(|word| *word == "--on" || word.starts_with("--on="));
    if words.get(1) != Some(&"run") || chooses_platform {
        return line;
    }

    // The other tests of a suite must not move to Kubernetes.
    let is_operand = |pair: &&[&str]| !FLAGS_WITH_FILES.contains(&pair[0]);
    let operands = words[1..].windows(2).filter(is_operand).map(|pair| pair[1]);
    let tests = Vec::from_iter(operands.filter(|word| Path::new(word).exists()));
    if matches!(tests[..], [only] if read_file(only).is_some()) {
        line.insert(2, "--on=kubernetes".into());
    }
    line
}

/// Returns the text of the test that `run` names, if it is a manifest for the chosen platform.
pub(crate) fn read_manifest(source: &str, platform: &PlatformArgs) -> Option<Vec<u8>> {
    if platform.on.is_none() || platform.is_on_ssh() {
        return None;
    }
    if source == "-" {
        return TestFile::read(source).ok().map(|file| file.text).filter(|text| is_test_run(text));
    }
    read_file(source)
}

/// A file that cannot be read is reported later, as any other test.
fn read_file(path: &str) -> Option<Vec<u8>> {
    let extension = Path::new(path).extension()?.to_str()?;
    if !["yaml", "yml", "json"].contains(&extension) || !Path::new(path).is_file() {
        return None;
    }
    TestFile::read(path).ok().map(|file| file.text).filter(|text| is_test_run(text))
}

/// Compiles the script of a manifest, and sets the flags that its pods and outputs stand for.
pub(crate) async fn load(
    source: &str,
    text: &[u8],
    load: &mut LoadArgs,
    platform: &mut PlatformArgs,
    outs: &mut Vec<String>,
) -> Result<Test, Failure> {
    let refuse = |error: TestRunError| error.into_failure(source);
    let mut manifest = Manifest::parse(text).map_err(refuse)?;
    let reader = platform.enter_namespace(manifest.namespace());
    let mut objects = Objects::new(std::mem::take(&mut manifest.other_objects), reader);

    let mut omissions = manifest.omissions();
    let mut variables =
        Variables::resolve(&manifest, &mut objects, &mut omissions).await.map_err(refuse)?;
    let words = arguments::words(&manifest, &variables).map_err(refuse)?;
    let RunnerCommand { mut runner, outputs } =
        RunnerCommand::new(&manifest, &words, &mut variables, &mut omissions).map_err(refuse)?;
    let pods = pods::wanted(&manifest, source, &load.given, &mut omissions).map_err(refuse)?;
    let files = files::fetch(&manifest, &variables, &mut objects, platform, &mut omissions)
        .await
        .map_err(refuse)?;

    if !omissions.is_empty() {
        say(&format!(
            "warning: these parts of {source} have no effect:\n  {}",
            omissions.join("\n  ")
        ));
    }
    runner.root = files.root.clone();
    outs.extend(outputs);
    platform.adopt(pods);
    load.runner = Some(runner);
    load.sets.insert(0, format!("name={}", serde_json::json!(manifest.name)));

    let mut test = source::load_test(&files.script.to_string_lossy(), load)?;
    load.given.record(&mut test.compiled, Some(source));
    add_secrets(&mut test.compiled, files.mounted_secrets);
    check_plan_is_public(&test.compiled, &variables).map_err(refuse)?;
    Ok(test)
}

/// Has the files of mounted Secrets masked like any other secret.
fn add_secrets(test: &mut Compiled, secrets: BTreeMap<String, String>) {
    test.plan.secrets.extend(secrets.keys().cloned());
    test.secrets.0.extend(secrets);
}

/// Results store the plan, which has options such as `tags`. So no option may contain a Secret.
fn check_plan_is_public(test: &Compiled, variables: &Variables) -> Result<(), TestRunError> {
    let plan = String::from_utf8_lossy(&test.plan.to_bytes()).into_owned();
    let unmasked = Secrets::default().mask(&plan);

    for (name, value) in &test.secrets.0 {
        let is_of_manifest = variables.is_secret(name) || name.starts_with('/');
        let secret = Secrets([(name.clone(), value.clone())].into());
        if is_of_manifest && plan.contains(value) && secret.mask(&plan) != unmasked {
            return Err(TestRunError::SecretInOption(name.clone()));
        }
    }
    Ok(())
}
