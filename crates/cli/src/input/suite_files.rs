//! Finds the tests of a suite, and those that it leaves out.

mod folder;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use hyperscale_report::SkippedTest;
use hyperscale_runner::exit::Failure;
use hyperscale_system::paths::with_slashes;
use hyperscale_yaml::FileRole;

use self::folder::{Candidate, Folder, Language, identity};
use super::source::TestFile;
use crate::console::print::say;
use crate::flags::address::as_url;
use crate::flags::load::LoadArgs;

/// The files that the arguments of a suite stand for.
#[derive(Debug, Default)]
pub(crate) struct SuiteFiles {
    pub(crate) tests: Vec<String>,
    /// The tests that cannot run with these flags. They keep the suite from passing.
    pub(crate) skipped: Vec<SkippedTest>,
    /// The files that a folder must not add, because they are named or have been found before.
    known: BTreeSet<PathBuf>,
}

impl SuiteFiles {
    /// Expands the arguments of a suite. A file stands for itself, and a folder for the tests in it
    /// and in its subfolders, sorted by path.
    pub(crate) fn find(sources: &[String], args: &LoadArgs) -> Result<Self, Failure> {
        let of_set = args.sets.iter().rev().find_map(|set| set.strip_prefix("environment="));
        let environment = args.environment.as_deref().or(of_set);

        let known = sources.iter().map(|source| identity(Path::new(source))).collect();
        let mut files = Self { known, ..Self::default() };
        for source in sources {
            if source == "-" || as_url(source).is_some() {
                let message =
                    format!("a suite consists of files and folders; run `{source}` alone");
                let message = hyperscale_plan::redact_credentials(&message);
                return Err(Failure::invalid(message));
            }
            if Path::new(source).is_dir() {
                files.add_folder(source, environment)?;
            } else {
                files.tests.push(source.clone());
            }
        }
        Ok(files)
    }

    /// `environment` is the selected entry of a test's `environments`, which can add workflows.
    fn add_folder(&mut self, name: &str, environment: Option<&str>) -> Result<(), Failure> {
        let folder = Folder::read(Path::new(name))?;

        let mut has_test = false;
        for file in &folder.files {
            let path = with_slashes(&file.path);
            if !self.known.insert(identity(&file.path)) {
                has_test = true;
                continue;
            }

            match role_of(file, &folder, environment)? {
                Role::Test => {
                    has_test = true;
                    self.tests.push(path);
                }
                Role::NeedsEnvironment(reason) => {
                    say(&format!("left out: {path}; {reason}"));
                    self.skipped.push(SkippedTest { path, reason });
                }
                Role::NoTest(reason) => say(&format!("left out: {path}, which {reason}")),
            }
        }

        if !has_test {
            return Err(Failure::invalid(format!("there is no test file in {name}")));
        }
        Ok(())
    }
}

/// What a file is to a suite. Each text gives the reason.
enum Role {
    Test,
    NeedsEnvironment(String),
    NoTest(String),
}

fn role_of(file: &Candidate, folder: &Folder, environment: Option<&str>) -> Result<Role, Failure> {
    if folder.has_as_module(file) {
        return Ok(Role::NoTest("is a part of another file".to_owned()));
    }
    if file.language != Language::Yaml {
        return Ok(Role::Test);
    }

    Ok(match TestFile::read(&with_slashes(&file.path))?.role(environment) {
        FileRole::Test => Role::Test,
        FileRole::Library => Role::NoTest("has no workflows".to_owned()),
        FileRole::Foreign(kind) => Role::NoTest(format!("is {kind} and not a test")),
        FileRole::TestOfOtherEnvironments(names) => {
            let reason = format!("has workflows only with --environment {}", names.join(" or "));
            match environment {
                Some(_) => Role::NoTest(reason),
                None => Role::NeedsEnvironment(format!("it {reason}")),
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEST: &str = "workflows: { w: { load: once, steps: [ get: / ] } }";
    const SCRIPT: &str = "import http from 'k6/http';\nexport default function () {}";

    /// Returns the names of the tests and of the skipped paths in a folder with these files.
    fn find(files: &[(&str, &str)], sources: &[&str], environment: Option<&str>) -> [String; 2] {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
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
        let of_staging = format!("environments: {{ staging: {{ {TEST} }} }}");
        let files = [
            ("a.yaml", TEST),
            ("b.yaml", &of_staging),
            ("loads.yaml", "environments: { staging: { workflows: { w: { load: once } } } }"),
        ];

        assert_eq!(find(&files, &[""], Some("staging")), ["a.yaml b.yaml", ""]);
        assert_eq!(find(&files, &[""], Some("production")), ["a.yaml", ""]);
        assert_eq!(find(&files, &[""], None), ["a.yaml", "b.yaml"]);
    }

    #[test]
    fn a_folder_has_the_tests_of_all_languages_and_subfolders() {
        let files = [
            ("api.js", SCRIPT),
            ("checkout/cards/pay.yaml", TEST),
            ("checkout/shop.py", "from locust import HttpUser\nclass Buyer(HttpUser): pass"),
            ("search.ts", "export const options = {};\nexport function search() {}"),
        ];

        let [tests, _] = find(&files, &[""], None);

        assert_eq!(tests, "api.js checkout/cards/pay.yaml checkout/shop.py search.ts");
    }

    #[test]
    fn modules_and_the_files_of_other_tools_are_not_tests() {
        let including = format!("# Like main.js\ninclude: shared/base.yaml\n{TEST}");
        let files = [
            ("a.yaml", &*including),
            ("main.js", "import login from './lib/login';\nexport default () => login();"),
            ("lib/login.js", SCRIPT),
            ("lib/options.js", "export const options = { vus: 2 };"),
            ("locustfile.py", "from users.base import Base"),
            ("users/base.py", "from locust import User\nclass Base(User): pass"),
            ("shared/base.yaml", TEST),
            ("shared/accounts.yaml", "- name: ann"),
            ("docker-compose.yml", "services: { web: { image: nginx } }"),
            ("eslint.config.js", "export default [];"),
            ("node_modules/tool/index.js", SCRIPT),
            ("seed.py", "print('seeding')"),
        ];

        assert_eq!(find(&files, &[""], None), ["a.yaml locustfile.py main.js", ""]);
    }

    #[test]
    fn a_test_that_is_named_and_in_a_folder_runs_once() {
        let files = [("a.yaml", TEST), ("checkout/pay.yaml", TEST), ("z.js", SCRIPT)];

        let [tests, _] = find(&files, &["z.js", "", "checkout"], None);

        assert_eq!(tests, "z.js a.yaml checkout/pay.yaml");
    }
}
