//! Loads `.env` files as xk6-dotenv does.
//!
//! k6 itself ignores these files, and one that is meant for another tool could send the load to the
//! wrong host. They are therefore loaded only on request.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use hyperscale_charset::dotenv::Variables;

use super::error::InvalidSetting;
use super::{Notice, Settings, SettingsError};

/// Asks for the files without a change to the script.
const SWITCH: &str = "HYPERSCALE_DOTENV";
/// Names the stage, such as `production`, whose files are loaded. `false` turns loading off.
const STAGE: &str = "K6_ENV";

#[derive(Debug, Clone, Default)]
pub(super) enum Dotenv {
    /// The script may not see this machine's environment, or the files are already loaded.
    #[default]
    Closed,
    /// The files in this folder are loaded on request.
    Offered(PathBuf),
}

impl Settings {
    /// Allows the files in `folder` to be loaded, and loads them if the environment asks for that.
    pub(super) fn offer_dotenv(&mut self, folder: &Path) -> Result<(), SettingsError> {
        self.dotenv = Dotenv::Offered(folder.to_owned());

        let is_on = self.system.get(SWITCH).is_some_and(|value| ["true", "1"].contains(&&**value));
        if is_on { self.load_dotenv() } else { Ok(()) }
    }

    /// Adds the variables of the files to the environment, unless they are already set.
    pub(crate) fn load_dotenv(&mut self) -> Result<(), SettingsError> {
        let Dotenv::Offered(folder) = std::mem::take(&mut self.dotenv) else { return Ok(()) };
        // A folder of such a name is usually a virtual environment of Python.
        let is_wanted = |path: &Path| path.exists() && !path.is_dir();
        let variables =
            self.read_unset_variables(&folder, is_wanted).map_err(SettingsError::Usage)?;

        self.read_variables(&variables)?;
        self.variable_notices.retain(|(name, _)| name != STAGE);
        self.system.extend(variables);
        Ok(())
    }

    /// Warns if a script reads a variable that only a file has, and the files are not loaded.
    pub(crate) fn unloaded_dotenv_warning(&self, read: &BTreeSet<String>) -> Option<Notice> {
        let Dotenv::Offered(folder) = &self.dotenv else { return None };
        // Password managers provide such files as pipes, which could block. A malformed file is not an
        // error here, because the user has not asked for it.
        let variables = self.read_unset_variables(folder, Path::is_file).ok()?;

        let name = variables.keys().find(|name| read.contains(*name))?;
        Some(Notice::Warning(format!(
            "the script reads {name}, which is set only in a .env file; to load such files as \
             xk6-dotenv does, set {SWITCH}=true"
        )))
    }

    fn read_unset_variables(
        &self,
        folder: &Path,
        is_wanted: fn(&Path) -> bool,
    ) -> Result<BTreeMap<String, String>, InvalidSetting> {
        let stage = self.system.get(STAGE).map_or("", String::as_str);
        let environment = |name: &str| self.env.get(name).or(self.system.get(name)).cloned();

        let mut variables = Variables::default();
        for name in file_names(stage).into_iter().filter(|name| is_wanted(&folder.join(name))) {
            let path = PathBuf::from(name);
            let text = hyperscale_system::files::open_input(folder.join(&path))
                .and_then(hyperscale_charset::read_from)
                .map_err(|cause| InvalidSetting::UnreadableFile { path: path.clone(), cause })?;
            variables
                .read(&text, &environment)
                .map_err(|cause| InvalidSetting::MalformedDotenv { path, cause })?;
        }

        variables.values.retain(|name, _| environment(name).is_none());
        Ok(variables.values)
    }
}

/// Returns the files of a stage. A later file overrides an earlier one.
fn file_names(stage: &str) -> Vec<String> {
    let stage = match stage {
        "false" => return Vec::new(),
        "" => "development",
        stage => stage,
    };

    let mut names = vec![".env".to_owned(), format!(".env.{stage}")];
    // Tests must give the same result on every machine.
    if stage != "test" {
        names.push(".env.local".to_owned());
    }
    names.push(format!(".env.{stage}.local"));
    names
}
