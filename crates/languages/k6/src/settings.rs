//! Settings from flags, environment variables, and a configuration file.
//!
//! Precedence, highest first: flags, variables, the script, the file. Every setting that is not
//! applied becomes a [`Notice`].

use std::collections::BTreeMap;
use std::path::Path;

use hyperscale_protocol::Registry;
use hyperscale_script::Dialect;
use serde_json::Value;

use crate::features::{MERGE_RUN_TAGS, MERGE_RUN_TAGS_MARK, why_unapplied};
use crate::files::Files;
use crate::form::Form;
use crate::scenario::{SHORTCUTS, recase};
use crate::selection::{LOAD_OPTIONS, Selection};
use crate::table::{Effect, SETTINGS, Scope, Setting, Values};

/// A message about a setting that was given but is not applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// Ignoring the setting does not change the test.
    Warning(String),
    /// Ignoring the setting would change the test, so `hyperscale k6` refuses to run it.
    Refusal(String),
}

/// An invalid setting, by its source.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// A flag, or a variable that is not an option.
    #[error("{0}")]
    Usage(String),
    /// An option, or the configuration file.
    #[error("{0}")]
    Options(String),
}

/// The settings of one command, by source.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// The command that runs the script.
    pub dialect: Dialect,
    /// Set by `--like-k6`, which gives the script k6's dialect whatever the command.
    pub is_like_k6: bool,
    /// Set if the VUs run in this process, where they can see the whole environment.
    pub is_local: bool,
    /// Set if the script is only inspected or archived, so that no worker needs its files.
    pub never_runs: bool,
    /// Variables that are not secret, whatever their names suggest.
    pub not_secret: Vec<String>,
    /// The files that the script can import and open.
    pub files: Files,
    flags: Values,
    variables: Values,
    file: Values,
    /// The variables of `-e`.
    pub(crate) env: BTreeMap<String, String>,
    /// The environment, if the script may see it.
    pub(crate) system: BTreeMap<String, String>,
    /// Notices about variables, by name. They are dropped if the script reads the variable.
    unapplied: Vec<(String, Notice)>,
    /// The variables of outputs that are set, each with the kind of its output.
    of_outputs: Vec<(String, &'static str)>,
    notices: Vec<Notice>,
}

impl Settings {
    /// Combines flags with environment variables. `shares_environment` is the default of
    /// `--include-system-env-vars`.
    ///
    /// # Errors
    ///
    /// If a value does not fit its setting.
    pub fn new(
        dialect: Dialect,
        protocols: Registry,
        flags: Values,
        environment: BTreeMap<String, String>,
        shares_environment: bool,
    ) -> Result<Self, SettingsError> {
        let mut settings =
            Self { dialect, files: Files::local(protocols), flags, ..Self::default() };
        for (key, value) in &settings.flags {
            let Some(setting) = Setting::of_key(key) else { continue };
            let subject = format!("--{}", setting.flag);
            settings.notices.extend(notice(dialect, setting, &subject, value));
        }
        let env = settings.list("env").into_iter().map(|pair| variable_of(dialect, pair));
        settings.env = env.collect::<Result<_, _>>()?;
        let mut all = environment.clone();
        // As in k6, where `-e` changes the environment that `run` reads its options from.
        all.extend(settings.env.clone().into_iter().filter(|_| shares_environment));
        for (name, text) in all.iter().filter(|(name, _)| name.starts_with("K6_")) {
            settings.read_variable(name, text)?;
        }
        let is_shared = settings.get("includeSystemEnvVars").and_then(Value::as_bool);
        if is_shared.unwrap_or(shares_environment) {
            settings.system = environment;
        }
        Ok(settings)
    }

    fn read_variable(&mut self, name: &str, text: &str) -> Result<(), SettingsError> {
        let subject = format!("the variable {name}");
        let warning = |why: &str| Some(Notice::Warning(format!("{subject} has no effect{why}")));
        let notice = match Setting::of_variable(name) {
            _ if text.is_empty() => None,
            None => warning(": k6 2.3 does not know it"),
            Some(Setting { scope: Scope::Output, .. }) if self.env.contains_key(name) => {
                warning(" on outputs if -e gives it; set it in the environment")
            }
            Some(Setting { scope: Scope::Output, key, .. }) => {
                self.of_outputs.push((name.to_owned(), key));
                None
            }
            Some(Setting { form: Form::Structure, effect: Effect::Applied(_), key, .. }) => {
                warning(&format!(" here; use the option `{key}`"))
            }
            // k6 accepts 1, 0, and capitals only in flags and other variables.
            Some(Setting { form: Form::Switch, scope: Scope::Script, .. })
                if self.dialect == Dialect::K6 && !["true", "false"].contains(&text) =>
            {
                let why = format!("{name}: expected true or false, not `{text}`");
                return Err(SettingsError::Options(why));
            }
            Some(setting) => match (value_of(setting, text), setting.scope, self.dialect) {
                (Ok(value), ..) => {
                    let notice = notice(self.dialect, setting, &subject, &value);
                    // A notice about one feature does not disable the others.
                    if notice.is_none()
                        || setting.scope == Scope::Script
                        || setting.key == "features"
                    {
                        self.variables.insert(setting.key.to_owned(), value);
                    }
                    notice
                }
                (Err(why), Scope::Script, _) => {
                    return Err(SettingsError::Options(format!("{name}: {why}")));
                }
                (Err(why), _, Dialect::K6) => {
                    return Err(SettingsError::Usage(format!("{name}: {why}")));
                }
                (Err(why), _, Dialect::Own) => warning(&format!(": {why}")),
            },
        };
        self.unapplied.extend(notice.map(|notice| (name.to_owned(), notice)));
        Ok(())
    }

    /// Reads the file given by `--config`, or else the default file `usual` if it exists.
    ///
    /// # Errors
    ///
    /// If it cannot be read, or is not a JSON object.
    pub fn read_file(&mut self, usual: Option<&Path>) -> Result<(), SettingsError> {
        let path = self.text("config").map(Path::new).or(usual.filter(|path| path.exists()));
        let Some(path) = path else { return Ok(()) };
        let invalid = |why: String| SettingsError::Options(format!("{}: {why}", path.display()));
        let text = hyperscale_charset::read(path).map_err(|error| invalid(error.to_string()))?;
        let given = serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
        let (owner, scopes) = (path.display().to_string(), [Scope::Script, Scope::Run]);
        let mut notices = Vec::new();
        self.file = self.known(given, &owner, &scopes, &mut notices);
        self.notices.append(&mut notices);
        Ok(())
    }

    /// Keeps the known options of a script or file, in their documented case and without `null`.
    pub(crate) fn known(
        &self,
        mut given: Values,
        owner: &str,
        scopes: &[Scope],
        notices: &mut Vec<Notice>,
    ) -> Values {
        let is_here = |it: &&Setting| scopes.contains(&it.scope) || it.scope == Scope::Later;
        let keys: Vec<&str> = SETTINGS.iter().filter(is_here).map(|it| it.key).collect();
        given.retain(|_, value| !value.is_null());
        for name in recase(&mut given, &keys) {
            given.shift_remove(&name);
            notices.push(Notice::Warning(format!("{owner} has an unknown option `{name}`")));
        }
        if let Some(Value::Object(dns)) = given.get_mut("dns") {
            dns.retain(|_, value| !value.is_null());
        }
        given.retain(|key, dns| key != "dns" || dns.as_object().is_none_or(|it| !it.is_empty()));
        for (key, value) in &mut given {
            let Some(setting) = Setting::of_key(key) else { continue };
            // Values from `__ENV` are strings.
            if let (Form::Count, Some(Ok(number))) =
                (setting.form, value.as_str().map(|text| Form::Count.of_variable(text)))
            {
                *value = number;
            }

            let subject = format!("the option `{key}`");
            let use_flag = format!("{subject} has no effect; use the flag --{}", setting.flag);
            notices.extend(match setting.key {
                "once" | "scenario" if value.as_bool() != Some(false) => {
                    Some(Notice::Refusal(use_flag))
                }
                "features" if !scopes.contains(&Scope::Run) => Some(Notice::Warning(use_flag)),
                _ => notice(self.dialect, setting, &subject, value),
            });
        }
        given
    }

    /// The value of a setting that is not a script option.
    pub(crate) fn get(&self, key: &str) -> Option<&Value> {
        debug_assert!(Setting::of_key(key).is_some(), "{key} is not in the table");
        [&self.flags, &self.variables, &self.file].into_iter().find_map(|layer| layer.get(key))
    }

    /// Whether a switch is on.
    #[must_use]
    pub fn is_on(&self, key: &str) -> bool {
        self.get(key) == Some(&Value::Bool(true))
    }

    /// The text of a setting, unless it is empty.
    #[must_use]
    pub fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_str().filter(|text| !text.is_empty())
    }

    /// The items of a list.
    #[must_use]
    pub fn list(&self, key: &str) -> Vec<&str> {
        let items = self.get(key).and_then(Value::as_array).into_iter().flatten();
        items.filter_map(Value::as_str).collect()
    }

    /// All notices, except those about unknown variables that the script reads itself.
    pub(crate) fn notices(&self, is_read: impl Fn(&str) -> bool) -> Vec<Notice> {
        let is_own = |name: &str| Setting::of_variable(name).is_none() && is_read(name);
        let of_variables = self.unapplied.iter().filter(|(name, _)| !is_own(name));
        self.notices.iter().chain(of_variables.map(|(_, notice)| notice)).cloned().collect()
    }

    /// Warnings about the variables of outputs that are not among `outs`, which are
    /// `KIND=ARGUMENT`.
    #[must_use]
    pub fn without_output(&self, outs: &[String]) -> Vec<Notice> {
        let is_used = |kind| outs.iter().any(|out| out.split('=').next() == Some(kind));
        let unused = self.of_outputs.iter().filter(|(_, kind)| !is_used(kind));
        let text = |(name, kind): &(String, &str)| match self.dialect {
            Dialect::Own => format!("the variable {name} has no effect without --out {kind}"),
            Dialect::K6 => format!("the variable {name} has no effect without its output"),
        };
        unused.map(text).map(Notice::Warning).collect()
    }

    /// The part of the load that `--scenario` and `--once` select, if either is given.
    pub(crate) fn selection(&self) -> Option<Selection<'_>> {
        Selection::of_flags(&self.flags)
    }

    /// Copies the options of one source, without a load that would replace selected scenarios.
    fn applicable_options(
        &self,
        source: &str,
        given: &Values,
        notices: &mut Vec<Notice>,
    ) -> Values {
        let mut kept = given.clone();
        if self.selection().is_some() {
            kept.retain(|key, _| !LOAD_OPTIONS.contains(&key.as_str()));
        }
        if kept.len() < given.len() && !self.is_on("once") {
            let text = format!("the load from {source} has no effect with --scenario");
            notices.push(Notice::Warning(text));
        }
        kept
    }

    /// Merges the script's options with those of the other sources.
    pub(crate) fn options(&self, of_script: &Values, notices: &mut Vec<Notice>) -> Values {
        let layers = [
            ("the configuration file", &self.file),
            ("the script", of_script),
            ("variables", &self.variables),
            ("flags", &self.flags),
        ];
        let mut options = Values::new();
        let merges_tags = self.list("features").contains(&MERGE_RUN_TAGS);
        if merges_tags {
            options.insert("tags".to_owned(), Value::from_iter([(MERGE_RUN_TAGS_MARK, "true")]));
        }

        for (name, layer) in layers {
            let layer = self.applicable_options(name, layer, notices);
            // A layer that defines the load replaces all load options of the lower layers.
            if SHORTCUTS.iter().any(|key| layer.contains_key(*key)) {
                if options.contains_key("scenarios") {
                    let text = format!("the load from {name} replaces all `scenarios`");
                    notices.push(Notice::Warning(text));
                }
                options.retain(|key, _| !SHORTCUTS.contains(&key.as_str()));
            }
            let is_option = |key| Setting::of_key(key).is_some_and(|it| it.scope == Scope::Script);
            for (key, value) in layer.iter().filter(|(key, _)| is_option(key.as_str())) {
                match (options.get_mut(key), value) {
                    (Some(Value::Object(lower)), Value::Object(higher))
                        if key == "dns" || (key == "tags" && merges_tags) =>
                    {
                        lower.extend(higher.clone());
                    }
                    _ => drop(options.insert(key.clone(), value.clone())),
                }
            }
        }
        let has = |key: &str| options.contains_key(key);
        let is_given = self.flags.contains_key("vus") || self.variables.contains_key("vus");
        if is_given && has("vus") && has("scenarios") {
            notices
                .push(Notice::Warning("--vus has no effect on `scenarios`, as in k6".to_owned()));
        } else if options.get("vus").is_some_and(|vus| vus != 1)
            && !SHORTCUTS.iter().any(|it| has(it))
        {
            let text = "`vus` has no effect without `duration`, `iterations` or `stages`, as in k6";
            notices.push(Notice::Warning(text.to_owned()));
        }
        options
    }
}

/// Parses a variable. Script options are validated later, together with the others.
fn value_of(setting: &Setting, text: &str) -> Result<Value, String> {
    match setting.key {
        // By convention, any value turns colors off.
        "noColor" => Ok(Value::Bool(true)),
        // A secret source contains commas, so it must not be split.
        "secretSource" => setting.form.of_flag(&[text]),
        key if key == "out" || setting.scope == Scope::Script => setting.form.of_variable(text),
        _ => setting.form.of_flag(&[text]),
    }
}

/// The name and the value of `-e`.
fn variable_of(dialect: Dialect, pair: &str) -> Result<(String, String), SettingsError> {
    let invalid = |why: &str| Err(SettingsError::Usage(format!("--env `{pair}` {why}")));
    let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
    let is_name = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    match dialect {
        Dialect::Own if !pair.contains('=') => invalid("has no value; write NAME=VALUE"),
        Dialect::K6 if !is_name => invalid("needs a name of letters, digits and `_`"),
        Dialect::Own | Dialect::K6 => Ok((name.to_owned(), value.to_owned())),
    }
}

/// The notice for a value, unless it is applied.
fn notice(dialect: Dialect, setting: &Setting, subject: &str, value: &Value) -> Option<Notice> {
    if let Err(why) = setting.form.check(value) {
        return Some(Notice::Refusal(format!("{subject} is invalid: {why}")));
    }
    // These values request the default behavior.
    let is_off = value == false || ["", "none", "extended"].iter().any(|word| value == word);
    let text = |why: &str| format!("{subject} has no effect here; {why}");
    match (setting.effect, dialect) {
        _ if setting.key == "summaryMode" && value == "legacy" => {
            Some(Notice::Warning(format!("{subject}: `legacy` shows the compact summary here")))
        }
        _ if is_off => None,
        _ if setting.key == "features" => features_notice(subject, value),
        (Effect::Applied(_), _) | (Effect::AppliedInK6(_), Dialect::K6) => None,
        (Effect::AppliedInK6(_), Dialect::Own) => {
            Some(Notice::Warning(text("it applies to `hyperscale k6 run`")))
        }
        (Effect::Ignored(why), _) => Some(Notice::Warning(text(why))),
        (Effect::Refused(why), _) => Some(Notice::Refusal(text(why))),
    }
}

/// The notice for those of a list of features that are not applied.
fn features_notice(subject: &str, list: &Value) -> Option<Notice> {
    let features: Vec<&str> = list.as_array()?.iter().filter_map(Value::as_str).collect();
    let reasons: Vec<String> = features.iter().copied().filter_map(why_unapplied).collect();
    if reasons.is_empty() {
        return None;
    }

    Some(Notice::Warning(format!("{subject}: {}", reasons.join("; "))))
}

#[cfg(test)]
mod tests;
