//! The flags and variables that a `TestRun` of k6-operator gives its script.

use std::collections::BTreeMap;
use std::path::PathBuf;

use hyperscale_k6::{Dialect, Setting, Settings, Values};
use hyperscale_runner::exit::Failure;
use serde_json::{Value, json};

/// The settings that each define the whole load, so that only one source can have them.
const LOAD_KEYS: [&str; 4] = ["duration", "iterations", "stages", "scenarios"];

/// What k6 would have got in a runner's pod.
#[derive(Debug, Clone)]
pub(crate) struct Runner {
    pub(crate) flags: Values,
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) secret_variables: Vec<String>,
    /// The folder that stands for the pod's `/`, unless the script is an archive.
    pub(crate) root: Option<PathBuf>,
}

impl Runner {
    /// Removes the flag and the variable of a setting, and returns the name of one that was there.
    pub(crate) fn remove_setting(&mut self, key: &str) -> Option<String> {
        let Setting { flag, variable, .. } =
            hyperscale_k6::SETTINGS.iter().find(|it| it.key == key)?;
        let as_flag = self.flags.remove(key).map(|_| format!("--{flag} in spec.arguments"));
        let as_variable =
            self.variables.remove(*variable).map(|_| format!("the variable {variable}"));
        as_flag.or(as_variable)
    }

    /// Returns the script's settings. `own_flags` are those of this command, and take precedence.
    /// The variables of this machine are left out, because a pod would not have them either.
    pub(crate) fn settings(&self, own_flags: Values) -> Result<Settings, Failure> {
        let mut flags = self.flags.clone();
        if LOAD_KEYS.iter().any(|key| own_flags.contains_key(*key)) {
            flags.retain(|key, _| !LOAD_KEYS.contains(&key.as_str()));
        }

        // As `-e`, all variables reach the workers, even if the script computes their names.
        let mut env =
            Vec::from_iter(self.variables.iter().map(|(name, it)| json!(format!("{name}={it}"))));
        for (key, value) in own_flags {
            match key.as_str() {
                "env" => env.extend(value.as_array().into_iter().flatten().cloned()),
                "tags" => {
                    for (name, tag) in value.as_object().into_iter().flatten() {
                        flags["tags"][name] = tag.clone();
                    }
                }
                _ => drop(flags.insert(key, value)),
            }
        }
        flags.insert("env".to_owned(), Value::Array(env));

        let mut settings =
            read_settings(Dialect::Own, flags, BTreeMap::new()).map_err(Failure::invalid)?;
        settings.is_like_k6 = true;
        settings.secret_variables.clone_from(&self.secret_variables);
        settings.root.clone_from(&self.root);
        Ok(settings)
    }
}

pub(crate) fn read_settings(
    dialect: Dialect,
    flags: Values,
    environment: BTreeMap<String, String>,
) -> Result<Settings, hyperscale_k6::SettingsError> {
    let shares_environment = true;
    Settings::new(dialect, hyperscale_protocols::ALL, flags, environment, shares_environment)
}
