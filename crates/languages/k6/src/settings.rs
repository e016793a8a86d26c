//! Settings from flags, environment variables, and a configuration file.
//!
//! Precedence, highest first: flags, variables, the script, the file. Every setting that is not
//! applied becomes a [`Notice`].
//!
//! An *option* is a setting that a script can export ([`Scope::Script`]). The other settings, such
//! as `--out`, configure the command. [`SETTINGS`] lists both kinds.

mod dotenv;
mod error;
mod notice;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use hyperscale_plan::Secrets;
use hyperscale_protocol::Registry;
use hyperscale_script::Dialect;
use hyperscale_yaml::{misspelled, nearest};
use serde_json::Value;

use self::dotenv::Dotenv;
use self::error::InvalidSetting;
pub use self::error::SettingsError;
pub use self::notice::Notice;
use self::notice::notice_for;
use crate::features::{MERGE_RUN_TAGS, MERGE_RUN_TAGS_MARK};
use crate::files::Files;
use crate::form::{Form, FormError};
use crate::scenario::{LOAD_DEFINITIONS, SHORTCUTS, normalize_case};
use crate::selection::Selection;
use crate::table::{Effect, SETTINGS, Scope, Setting, Values};

/// The end of the warning that a source with higher precedence has replaced the scenarios.
pub(crate) const REPLACES_SCENARIOS: &str = "replaces all `scenarios`";

/// The options that keep load away from a server.
const BLOCKING_OPTIONS: [&str; 2] = ["blacklistIPs", "blockHostnames"];

/// The keys of an arrival rate, which have no shortcuts outside of a scenario.
const ARRIVAL_RATE_KEYS: [&str; 3] = ["rate", "startRate", "preAllocatedVUs"];

/// The settings of one command, by source.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// The dialect of the command: that of k6 for `hyperscale k6`, which is as strict as k6.
    pub dialect: Dialect,
    /// Set by `--like-k6`, which gives the script k6's dialect whatever the command.
    pub is_like_k6: bool,
    /// Set if the VUs run in this process, where they can see the whole environment.
    pub is_local: bool,
    /// Set if the script is only inspected or archived, so that no worker needs its files.
    pub never_runs: bool,
    /// Variables whose values results and logs may show.
    pub not_secret: Vec<String>,
    /// Variables that are masked like declared secrets, unless they are in `not_secret`.
    pub secret_variables: Vec<String>,
    /// The canonical folder that stands for `/`, if the script was written for a container.
    pub root: Option<PathBuf>,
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
    variable_notices: Vec<(String, Notice)>,
    /// The variables of outputs that are set, from the environment or from `-e`.
    pub(crate) output_variables: Secrets,
    dotenv: Dotenv,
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
            // `notice_for` returns a notice only if the flag is invalid or is not applied.
            let Some(setting) = Setting::of_key(key) else { continue };
            let subject = format!("--{}", setting.flag);
            settings.notices.extend(notice_for(dialect, setting, &subject, value));
        }

        let env = settings.list("env").into_iter().map(|pair| parse_env_flag(dialect, pair));
        settings.env = env.collect::<Result<_, _>>().map_err(SettingsError::Usage)?;

        // `shares_environment` is false for uploaded scripts, and for the subcommands of
        // `hyperscale k6` that do not run the script.
        let mut variables = environment.clone();
        if shares_environment {
            // As in k6, where `-e` changes the environment that `run` reads its options from.
            variables.extend(settings.env.clone());
        }
        settings.read_variables(&variables)?;

        let is_shared = settings.get("includeSystemEnvVars").and_then(Value::as_bool);
        if is_shared.unwrap_or(shares_environment) {
            settings.system = environment;
            settings.offer_dotenv(Path::new("."))?;
        }
        Ok(settings)
    }

    /// The script's dialect, if the command or a flag chooses it.
    pub(crate) fn chosen_dialect(&self) -> Option<Dialect> {
        (self.dialect == Dialect::K6 || self.is_like_k6).then_some(Dialect::K6)
    }

    /// Reads those variables that are settings of k6 or of its outputs.
    fn read_variables(
        &mut self,
        variables: &BTreeMap<String, String>,
    ) -> Result<(), SettingsError> {
        for (name, text) in variables {
            // An empty value is kept too, because it unsets a variable of the environment.
            if name.starts_with("OTEL_EXPORTER_OTLP_") || output_of(name).is_some() {
                self.output_variables.0.insert(name.clone(), text.clone());
            } else if name.starts_with("K6_")
                && !text.is_empty()
                && !is_service_link(name, variables)
                && let Some(notice) = self.read_variable(name, text)?
            {
                self.variable_notices.push((name.clone(), notice));
            }
        }
        Ok(())
    }

    /// Reads a `K6_*` variable. Returns a notice if it is not applied.
    fn read_variable(&mut self, name: &str, text: &str) -> Result<Option<Notice>, SettingsError> {
        let Some(setting) = Setting::of_variable(name) else {
            return Ok(Some(no_effect(name, ": k6 2.3 does not know it")));
        };

        // Structures such as `thresholds` have no syntax for variables.
        if !setting.form.has_text_syntax() && matches!(setting.effect, Effect::Applied(_)) {
            return Ok(Some(no_effect(name, &format!(" here; use the option `{}`", setting.key))));
        }

        // An invalid option is always an error, but other settings are errors only for `hyperscale
        // k6`. The variant of the error decides the exit code of that command.
        let invalid = |cause| InvalidSetting::Variable { name: name.to_owned(), cause };
        match parse_variable(self.dialect, setting, text) {
            Ok(value) => Ok(self.store_variable(name, setting, value)),
            Err(cause) if setting.scope == Scope::Script => {
                Err(SettingsError::Options(invalid(cause)))
            }
            Err(cause) if self.dialect == Dialect::K6 => Err(SettingsError::Usage(invalid(cause))),
            Err(cause) => Ok(Some(no_effect(name, &format!(": {cause}")))),
        }
    }

    /// Keeps the value of a variable if it is applied or is an option, and returns its notice.
    fn store_variable(&mut self, name: &str, setting: &Setting, value: Value) -> Option<Notice> {
        let notice = notice_for(self.dialect, setting, &format!("the variable {name}"), &value);
        // A notice about one feature does not disable the others.
        if notice.is_none() || setting.scope == Scope::Script || setting.key == "features" {
            self.variables.insert(setting.key.to_owned(), value);
        }
        notice
    }

    /// Reads the file given by `--config`, or else the `default` file if it exists.
    ///
    /// # Errors
    ///
    /// If it cannot be read, or is not a JSON object.
    pub fn read_file(&mut self, default: Option<&Path>) -> Result<(), SettingsError> {
        let path = self.text("config").map(Path::new).or(default.filter(|path| path.exists()));
        let Some(path) = path else { return Ok(()) };
        let given = read_json_object(path).map_err(SettingsError::Options)?;

        let source = path.display().to_string();
        let mut notices = Vec::new();
        self.file =
            self.normalize_options(given, &source, &[Scope::Script, Scope::Run], &mut notices);
        self.notices.append(&mut notices);
        Ok(())
    }

    /// Keeps the known options of a script or a configuration file, in their documented case and
    /// without `null`. `scopes` are the kinds of settings that this `source` can have.
    pub(crate) fn normalize_options(
        &self,
        mut given: Values,
        source: &str,
        scopes: &[Scope],
        notices: &mut Vec<Notice>,
    ) -> Values {
        // Settings that k6 added after version 1.2 are accepted in any source.
        let known: Vec<&str> = SETTINGS
            .iter()
            .filter(|setting| scopes.contains(&setting.scope) || setting.scope == Scope::Later)
            .map(|setting| setting.key)
            .collect();
        given.retain(|_, value| !value.is_null());
        // `normalize_case` corrects the known keys in place, and returns the unknown ones.
        for name in normalize_case(&mut given, &known) {
            given.shift_remove(&name);
            notices.push(self.unknown_option_notice(source, &name, &known));
        }

        // Archives write an unset `dns` as an object of `null`s.
        if let Some(Value::Object(dns)) = given.get_mut("dns") {
            dns.retain(|_, value| !value.is_null());
            if dns.is_empty() {
                given.shift_remove("dns");
            }
        }

        for (key, value) in &mut given {
            let Some(setting) = Setting::of_key(key) else { continue };
            // Values from `__ENV` are strings.
            if setting.form == Form::Count
                && let Some(text) = value.as_str()
                && let Ok(number) = Form::Count.parse_variable(text)
            {
                *value = number;
            }
            notices.extend(self.option_notice(setting, value, scopes));
        }
        given
    }

    /// Scripts may keep their own values among the options, so an unknown one is a mistake only if
    /// it resembles a `known` one. No command ignores one that could keep load away from a server.
    fn unknown_option_notice(&self, source: &str, name: &str, known: &[&str]) -> Notice {
        let text = format!("{source} has an unknown option `{name}`");
        if let Some(meant) = nearest(name, BLOCKING_OPTIONS) {
            Notice::Error(format!("{text}; did you mean `{meant}`?"))
        } else if ARRIVAL_RATE_KEYS.contains(&name) {
            self.mistake(format!("{text}; move it into an entry of `scenarios`"))
        } else if let Some(meant) = misspelled(name, known.iter().copied()) {
            self.mistake(format!("{text}; did you mean `{meant}`?"))
        } else {
            Notice::Warning(text)
        }
    }

    /// The notice for a mistake that removes a part of the test. k6 runs such a test, and so does
    /// `hyperscale k6`.
    pub(crate) const fn mistake(&self, text: String) -> Notice {
        match self.dialect {
            Dialect::Own => Notice::Error(text),
            Dialect::K6 => Notice::Warning(text),
        }
    }

    /// Returns the notice for an entry of a script's options or of the configuration file.
    fn option_notice(&self, setting: &Setting, value: &Value, scopes: &[Scope]) -> Option<Notice> {
        let subject = format!("the option `{}`", setting.key);
        let use_flag = format!("{subject} has no effect; use the flag --{}", setting.flag);
        let is_in_script = !scopes.contains(&Scope::Run);
        match setting.key {
            "once" | "scenario" if value.as_bool() != Some(false) => {
                Some(Notice::Refusal(use_flag))
            }
            "features" if is_in_script => Some(Notice::Warning(use_flag)),
            _ => notice_for(self.dialect, setting, &subject, value),
        }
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
        let of_variables = self.variable_notices.iter().filter(|(name, _)| !is_own(name));
        self.notices.iter().chain(of_variables.map(|(_, notice)| notice)).cloned().collect()
    }

    /// Warnings about the variables of outputs that are not among `outs`, which are
    /// `KIND=ARGUMENT`.
    #[must_use]
    pub fn unused_output_warnings(&self, outs: &[String]) -> Vec<Notice> {
        let is_used = |kind| outs.iter().any(|out| out.split('=').next() == Some(kind));
        let set = self.output_variables.0.iter().filter(|(_, value)| !value.is_empty());
        let kinds = set.filter_map(|(name, _)| Some((name, output_of(name)?)));
        let unused = kinds.filter(|(_, kind)| !is_used(*kind));
        let text = |(name, kind)| match self.dialect {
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
            kept.retain(|key, _| !SHORTCUTS.contains(&key.as_str()));
        }
        if kept.len() < given.len() && !self.is_on("once") {
            let text = format!("the load from {source} has no effect with --scenario");
            notices.push(Notice::Warning(text));
        }
        kept
    }

    /// Merges the script's options with those of the other sources, from lowest precedence up.
    pub(crate) fn merge_options(
        &self,
        script_options: &Values,
        notices: &mut Vec<Notice>,
    ) -> Values {
        let layers = [
            ("the configuration file", &self.file),
            ("the script", script_options),
            ("variables", &self.variables),
            ("flags", &self.flags),
        ];

        let mut options = Values::new();
        // With this feature of k6, the `tags` of all sources are combined instead of replaced, and
        // an extra tag marks the metrics of the run.
        let merges_tags = self.list("features").contains(&MERGE_RUN_TAGS);
        if merges_tags {
            options.insert("tags".to_owned(), Value::from_iter([(MERGE_RUN_TAGS_MARK, "true")]));
        }

        for (name, layer) in layers {
            let layer = self.applicable_options(name, layer, notices);
            remove_replaced_load(&mut options, name, &layer, notices);
            merge_layer(&mut options, layer, merges_tags);
        }

        notices.extend(self.unused_vus_notice(&options));
        options
    }

    /// Returns a notice if the merged options have `vus`, but no load that uses it.
    fn unused_vus_notice(&self, options: &Values) -> Option<Notice> {
        let vus = options.get("vus")?;
        let is_flag = self.flags.contains_key("vus");
        let is_override = is_flag || self.variables.contains_key("vus");

        let (text, advice) = if is_override && options.contains_key("scenarios") {
            ("--vus has no effect on `scenarios`", "to replace them, add --duration or --rate")
        } else if vus != 1 && !defines_load(options) {
            ("`vus` has no effect without `duration`, `iterations` or `stages`", "add --duration")
        } else {
            return None;
        };

        Some(if is_flag && self.dialect == Dialect::Own {
            Notice::Error(format!("{text}; {advice}"))
        } else {
            Notice::Warning(format!("{text}, as in k6"))
        })
    }
}

/// Whether Kubernetes has set a variable for a Service whose name starts with `k6`, as those of
/// k6-operator often do. Each such Service has a variable that ends with `_SERVICE_HOST`.
fn is_service_link(name: &str, variables: &BTreeMap<String, String>) -> bool {
    let mut suffixes = name.match_indices("_SERVICE_").chain(name.match_indices("_PORT"));
    Setting::of_variable(name).is_none_or(|setting| setting.variable != name)
        && suffixes.any(|(at, _)| variables.contains_key(&format!("{}_SERVICE_HOST", &name[..at])))
}

/// Returns the kind of the output that reads a `K6_*` variable.
fn output_of(variable: &str) -> Option<&'static str> {
    let setting = Setting::of_variable(variable)?;
    (setting.scope == Scope::Output).then_some(setting.key)
}

fn defines_load(options: &Values) -> bool {
    LOAD_DEFINITIONS.iter().any(|key| options.contains_key(*key))
}

/// Removes the load of the lower layers from `options`, if `layer` defines one.
fn remove_replaced_load(
    options: &mut Values,
    source: &str,
    layer: &Values,
    notices: &mut Vec<Notice>,
) {
    if !defines_load(layer) {
        return;
    }
    if options.contains_key("scenarios") {
        notices.push(Notice::Warning(format!("the load from {source} {REPLACES_SCENARIOS}")));
    }
    options.retain(|key, _| !LOAD_DEFINITIONS.contains(&key.as_str()));
}

/// Overrides `options` with those of a higher layer, and skips that layer's other settings.
fn merge_layer(options: &mut Values, layer: Values, merges_tags: bool) {
    for (key, value) in layer {
        if Setting::of_key(&key).is_none_or(|setting| setting.scope != Scope::Script) {
            continue;
        }

        let is_merged_by_key = key == "dns" || (key == "tags" && merges_tags);
        match (options.get_mut(&key), value) {
            (Some(Value::Object(lower)), Value::Object(higher)) if is_merged_by_key => {
                lower.extend(higher)
            }
            (_, value) => {
                options.insert(key, value);
            }
        }
    }
}

/// Returns a warning about a variable. `reason` continues the sentence.
fn no_effect(variable: &str, reason: &str) -> Notice {
    Notice::Warning(format!("the variable {variable} has no effect{reason}"))
}

fn read_json_object(path: &Path) -> Result<Values, InvalidSetting> {
    let text = hyperscale_system::files::open_input(path)
        .and_then(hyperscale_charset::read_from)
        .map_err(|cause| InvalidSetting::UnreadableFile { path: path.to_owned(), cause })?;
    serde_json::from_str(&text)
        .map_err(|cause| InvalidSetting::MalformedFile { path: path.to_owned(), cause })
}

/// Parses a variable. Script options are validated later, together with the others.
fn parse_variable(dialect: Dialect, setting: &Setting, text: &str) -> Result<Value, FormError> {
    // k6 accepts 1, 0, and capitals only in flags, and in variables that are not options.
    let is_option = setting.scope == Scope::Script;
    let is_strict_switch = dialect == Dialect::K6 && is_option && setting.form == Form::Switch;
    if is_strict_switch && !["true", "false"].contains(&text) {
        return Err(FormError::Syntax { expected: "true or false", text: text.to_owned() });
    }

    match setting.key {
        // By convention, any value turns colors off.
        "noColor" => Ok(Value::Bool(true)),
        // A secret source contains commas, so it must not be split.
        "secretSource" => setting.form.parse_flag(&[text]),
        key if key == "out" || is_option => setting.form.parse_variable(text),
        _ => setting.form.parse_flag(&[text]),
    }
}

/// Splits the argument of `-e` into its name and its value.
fn parse_env_flag(dialect: Dialect, pair: &str) -> Result<(String, String), InvalidSetting> {
    let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
    let is_name = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    match dialect {
        Dialect::Own if !pair.contains('=') => {
            Err(InvalidSetting::EnvWithoutValue(pair.to_owned()))
        }
        Dialect::K6 if !is_name => Err(InvalidSetting::EnvName(pair.to_owned())),
        Dialect::Own | Dialect::K6 => Ok((name.to_owned(), value.to_owned())),
    }
}

#[cfg(test)]
mod tests;
