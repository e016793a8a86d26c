//! Finds the tests of a suite, and those that it leaves out.

use std::path::{Path, PathBuf};

use hyperscale_locust::is_locustfile;
use hyperscale_report::SkippedTest;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_system::paths::{comparison_key, with_slashes};
use hyperscale_yaml::FileRole;

use super::source::TestFile;
use crate::console::print::say;
use crate::flags::address::as_url;
use crate::flags::load::LoadArgs;

/// Subfolders are searched to this depth, because symbolic links can form a cycle.
const DEPTH_MAX: usize = 8;

/// The files that the arguments of a suite stand for.
#[derive(Debug, Default)]
pub(crate) struct SuiteFiles {
    pub(crate) tests: Vec<String>,
    pub(crate) skipped: Vec<SkippedTest>,
}

impl SuiteFiles {
    /// Expands the arguments of a suite. A file stands for itself, and a folder for the YAML tests
    /// that are directly in it, sorted by name.
    pub(crate) fn find(sources: &[String], args: &LoadArgs) -> Result<Self, Failure> {
        let of_set = args.sets.iter().rev().find_map(|set| set.strip_prefix("environment="));
        let environment = args.environment.as_deref().or(of_set);

        let mut files = Self::default();
        for source in sources {
            if source == "-" || as_url(source).is_some() {
                let message =
                    format!("a suite consists of files and folders; run `{source}` alone");
                let message = hyperscale_plan::redact_credentials(&message);
                return Err(Failure::invalid(message));
            }
            if Path::new(source).is_dir() {
                files.add_folder(source, sources, environment)?;
            } else {
                files.tests.push(source.clone());
            }
        }
        Ok(files)
    }

    /// Adds the YAML tests of a folder. Other tests in it are recorded as skipped, unless they are
    /// among the `sources`, so that a passing suite does not hide them. Files that are not tests
    /// are only mentioned. `environment` is the selected entry of a test's `environments`, which
    /// can add workflows.
    fn add_folder(
        &mut self,
        folder: &str,
        sources: &[String],
        environment: Option<&str>,
    ) -> Result<(), Failure> {
        let paths = visible_entries(Path::new(folder))
            .map_err(|error| Failure::caused(Exit::Io, &format!("cannot read {folder}"), &error))?;

        let tests_before = self.tests.len();
        for path in paths {
            let name = with_slashes(&path);
            if is_yaml(&path) {
                match TestFile::read(&name)?.role(environment) {
                    FileRole::Test => self.tests.push(name),
                    // A library is only meant to be included, and a foreign file is another tool's.
                    FileRole::Library => say(&format!("left out: {name}, which has no workflows")),
                    FileRole::Foreign(kind) => {
                        say(&format!("left out: {name}, which is {kind} and not a test"));
                    }
                    FileRole::TestOfOtherEnvironments(names) => {
                        let names = names.join(" or ");
                        self.skip(
                            name,
                            format!("it has workflows only with --environment {names}"),
                        );
                    }
                }
            } else if may_have_unnamed_test(&path, sources, DEPTH_MAX) {
                let kind = if path.is_dir() { "subfolder" } else { "script" };
                self.skip(name, format!("a {kind} runs only if it is named"));
            }
        }

        if self.tests.len() == tests_before {
            let message = format!("there is no test file directly in {folder}");
            return Err(Failure::invalid(message));
        }
        Ok(())
    }

    fn skip(&mut self, path: String, reason: String) {
        say(&format!("left out: {path}; {reason}"));
        self.skipped.push(SkippedTest { path, reason });
    }
}

/// Returns whether a path is or contains a test that is not among the `sources`. A path that cannot
/// be read counts as one, so that the suite mentions it.
fn may_have_unnamed_test(path: &Path, sources: &[String], depth: usize) -> bool {
    let key_of = |path: &Path| std::path::absolute(path).map(|absolute| comparison_key(&absolute));
    let Ok(key) = key_of(path) else { return true };
    if sources.iter().any(|source| key_of(Path::new(source)).is_ok_and(|named| named == key)) {
        return false;
    }

    let name = path.display().to_string();
    if path.is_dir() {
        let Ok(entries) = visible_entries(path) else { return true };
        depth == 0 || entries.iter().any(|entry| may_have_unnamed_test(entry, sources, depth - 1))
    } else if is_yaml(path) {
        !TestFile::read(&name)
            .is_ok_and(|file| matches!(file.role(None), FileRole::Library | FileRole::Foreign(_)))
    } else {
        hyperscale_loader::is_script(&name) || is_locustfile(&name)
    }
}

fn is_yaml(path: &Path) -> bool {
    let ending = path.extension().unwrap_or_default().to_ascii_lowercase();
    (ending == "yaml" || ending == "yml") && !path.is_dir()
}

/// Returns the sorted entries of a folder, except for hidden ones.
fn visible_entries(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if !entry.file_name().as_encoded_bytes().starts_with(b".") {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEST: &str = "workflows: { w: { load: once, steps: [ get: / ] } }";

    /// Returns the names of the tests and of the skipped paths in a sample folder.
    fn find(sources: &[&str], environment: Option<&str>) -> [String; 2] {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("a.yaml", TEST),
            ("b.yaml", &format!("environments: {{ staging: {{ {TEST} }} }}")),
            ("loads.yaml", "environments: { staging: { workflows: { w: { load: once } } } }"),
            ("checkout/cards/pay.yaml", TEST),
            ("docker-compose.yml", "services: { web: { image: nginx } }"),
            ("deploy/web.yaml", "apiVersion: v1\nkind: Pod\n---\napiVersion: v1\nkind: Service"),
            ("shared/target.yaml", "target: http://127.0.0.1"),
        ] {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let root = format!("{}/", with_slashes(folder.path()));
        let sources: Vec<String> = sources.iter().map(|name| format!("{root}{name}")).collect();
        let args = LoadArgs { environment: environment.map(str::to_owned), ..LoadArgs::default() };

        let files = SuiteFiles::find(&sources, &args).unwrap();

        let skipped = files.skipped.into_iter().map(|skipped| skipped.path).collect();
        [files.tests, skipped].map(|paths| paths.join(" ").replace(&root, ""))
    }

    #[test]
    fn a_test_with_workflows_in_an_environment_runs_if_that_is_chosen() {
        assert_eq!(find(&[""], Some("staging")), ["a.yaml b.yaml", "checkout"]);
        assert_eq!(find(&[""], None), ["a.yaml", "b.yaml checkout"]);
    }

    #[test]
    fn a_subfolder_is_not_reported_if_all_its_tests_are_named() {
        let found = find(&["", "checkout/cards"], Some("staging"));

        assert_eq!(found, ["a.yaml b.yaml checkout/cards/pay.yaml", ""]);
    }
}
