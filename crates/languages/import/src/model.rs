//! The intermediate representation between the format readers and the YAML writer.
//!
//! A `place` is a location in the input, such as "line 3", under which the report lists a note.

use std::collections::{BTreeMap, BTreeSet};

use crate::names::{UsedNames, identifier, is_secret};
use crate::report::Report;
use crate::request::Request;
use crate::step::{Step, each_step};
use crate::text::Text;
use crate::yaml::{Settings, Yaml};
use crate::{Format, Options};

/// Maximum number of requests. It stays below [`hyperscale_plan::limits::NAMED_STEPS_MAX`].
pub(crate) const REQUESTS_MAX: usize = 2_000;
/// Written in place of a value that the input lacks.
pub(crate) const UNKNOWN_VALUE: &str = "CHANGE-ME";
/// Maximum number of characters that a supporting file keeps of its original name.
const FILE_NAME_CHARS_MAX: usize = 60;

/// A test under construction.
pub(crate) struct Test<'a> {
    pub(crate) options: &'a Options<'a>,
    pub(crate) report: Report,
    pub(crate) workflows: Vec<Workflow>,

    /// Initial values of the input's variables.
    pub(crate) variables: BTreeMap<String, Text>,
    /// Expressions for the initial values of variables that are not strings, such as counters.
    /// They take precedence over `variables`.
    pub(crate) initial_expressions: BTreeMap<String, String>,
    /// For each variable, the Postman scopes that define it so far, by precedence.
    pub(crate) variable_scopes: BTreeMap<String, BTreeSet<usize>>,
    /// Variables that a script removes, and that may therefore lose their value.
    pub(crate) removed_variables: BTreeSet<String>,

    /// The section `defaults` of the test file.
    pub(crate) defaults: Settings,
    /// The section `defaults.http`.
    pub(crate) http: Settings,
    /// The section `defaults.net`.
    pub(crate) net: Settings,
    /// The section `defaults.tls`.
    pub(crate) tls: Settings,
    /// The static addresses of each host, or `None` for a host that is looked up in DNS.
    pub(crate) hosts: BTreeMap<String, Option<Yaml>>,
    pub(crate) thresholds: Vec<&'static str>,
    /// The base URL. A reader may propose an origin here, and [`crate::origin`] decides.
    pub(crate) target: String,
    /// The name and the definition of each data source.
    pub(crate) data: Vec<(String, Yaml)>,
    /// Constants, in the order of their first use.
    pub(crate) vars: Vec<Declaration>,
    /// Environment variables with their defaults, in the order of their first use.
    pub(crate) env: Vec<Declaration>,
    /// Secrets, in the order of their first use.
    pub(crate) secrets: Vec<Declaration>,
    /// Supporting files, by path relative to the test file.
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    /// Supporting files with credentials, which are saved beside the secrets.
    pub(crate) private_files: BTreeMap<String, String>,

    /// Names of the fields in which recorded pages ask for a password.
    pub(crate) password_fields: BTreeSet<String>,
    /// The values of the login that are also sent within Base64, each with its variable.
    pub(crate) encoded_credentials: BTreeMap<String, String>,
    /// The fields that the user typed, by the place of their request and then by their name.
    pub(crate) typed_fields: BTreeMap<String, BTreeMap<String, TypedField>>,
    /// Names of the headers and parameters that carry an API key, in lower case.
    pub(crate) api_key_fields: BTreeSet<String>,

    /// Names of variables, data sources, and workflows, which share one namespace.
    pub(crate) names: UsedNames,
    secret_names: UsedNames,
}

/// An entry of the section `vars`, `env`, or `secrets`.
#[derive(Clone)]
pub(crate) struct Declaration {
    pub(crate) name: String,
    pub(crate) value: String,
}

/// A field of a recorded request whose value the user typed.
#[derive(Clone, Copy)]
pub(crate) struct TypedField {
    /// Whether no earlier response contained the value.
    pub(crate) is_new: bool,
}

/// The report and the secrets of a test before a translation that may be discarded.
pub(crate) struct Checkpoint {
    report: Report,
    secret_count: usize,
    secret_names: UsedNames,
}

impl<'a> Test<'a> {
    /// Returns an empty test for the reader of `format` to fill. Its only threshold limits the
    /// error rate of requests.
    pub(crate) fn new(format: Format, options: &'a Options<'a>) -> Self {
        Self {
            options,
            report: Report::new(format),
            workflows: Vec::new(),

            variables: BTreeMap::new(),
            initial_expressions: BTreeMap::new(),
            variable_scopes: BTreeMap::new(),
            removed_variables: BTreeSet::new(),

            defaults: Vec::new(),
            http: Vec::new(),
            net: Vec::new(),
            tls: Vec::new(),
            hosts: BTreeMap::new(),
            thresholds: vec!["failed < 1%"],
            target: String::new(),
            data: Vec::new(),
            vars: Vec::new(),
            env: Vec::new(),
            secrets: Vec::new(),
            files: BTreeMap::new(),
            private_files: BTreeMap::new(),

            password_fields: BTreeSet::new(),
            encoded_credentials: BTreeMap::new(),
            typed_fields: BTreeMap::new(),
            api_key_fields: BTreeSet::new(),

            names: UsedNames::default(),
            secret_names: UsedNames::default(),
        }
    }

    pub(crate) fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            report: self.report.clone(),
            secret_count: self.secrets.len(),
            secret_names: self.secret_names.clone(),
        }
    }

    /// Forgets the notes, counts, and secrets that were added since a checkpoint.
    pub(crate) fn roll_back(&mut self, checkpoint: Checkpoint) {
        self.report = checkpoint.report;
        self.secrets.truncate(checkpoint.secret_count);
        self.secret_names = checkpoint.secret_names;
    }

    /// Counts a request in the report. Returns the request, for the caller to put into a step,
    /// unless the test is full or cannot send it.
    pub(crate) fn admit_request(&mut self, request: Request) -> Option<Request> {
        if self.report.requests.translated >= REQUESTS_MAX {
            let reason = format!("a test has at most {REQUESTS_MAX} requests");
            self.report.leave_out_request(&request.place, &reason);
            return None;
        }
        if let Err(error) = request.validate() {
            self.report.leave_out_request(&request.place, &error.to_string());
            return None;
        }

        self.report.requests.add(true);
        Some(request)
    }

    /// Visits all steps, including nested ones. The visitor may change the rest of the test, but
    /// finds `workflows` empty.
    pub(crate) fn each_step(&mut self, mut visit: impl FnMut(&mut Self, &mut Step)) {
        let mut workflows = std::mem::take(&mut self.workflows);
        for workflow in &mut workflows {
            workflow.each_step(&mut |step| visit(self, step));
        }
        self.workflows = workflows;
    }

    /// Returns a request whose query and body keep their exact bytes, because a signature may
    /// depend on them. `--accounts` overrides this: it needs separate fields to find the login.
    pub(crate) fn verbatim_request(&self, place: &str, method: &str) -> Request {
        Request { is_verbatim: self.options.accounts.is_none(), ..Request::new(place, method) }
    }

    /// Records the static addresses that a request uses for a host, or `None` if it uses DNS. A
    /// test has one setting for each host, so the first static addresses apply to all requests.
    pub(crate) fn set_host_addresses(
        &mut self,
        place: &str,
        host: String,
        addresses: Option<Yaml>,
    ) {
        let known = self.hosts.entry(host.clone()).or_insert_with(|| addresses.clone());
        if *known == addresses {
            return;
        }

        if known.is_none() {
            *known = addresses;
        }
        let message =
            format!("requests disagree about the address of {host}; all use its first static one");
        self.report.note_target(place, &message);
    }

    /// Adds a setting that the input has for one request to a section that applies to all
    /// requests. If requests disagree, the first value stays.
    pub(crate) fn share_setting(
        &mut self,
        place: &str,
        key: &'static str,
        value: Yaml,
        section: fn(&mut Self) -> &mut Settings,
    ) {
        let settings = section(self);
        let Some((_, first_value)) = settings.iter().find(|(known, _)| *known == key) else {
            settings.push((key, value));
            return;
        };

        if *first_value != value {
            let message = format!("the first `{key}` applies to all requests");
            self.report.note_difference(place, &message);
        }
    }

    /// Returns what the original tool sends for a variable without a value. JMeter and Postman
    /// leave the reference as it is: `${name}` or `{{name}}`.
    pub(crate) fn unset_variable_text(&self, name: &str) -> String {
        match self.report.format {
            Format::JMeter => format!("${{{name}}}"),
            Format::Postman => format!("{{{{{name}}}}}"),
            _ => String::new(),
        }
    }

    /// Declares a secret, and returns the expression that reads it. Equal values share one secret.
    /// If there is no value, the report asks the user to fill it in.
    pub(crate) fn declare_secret(&mut self, name: &str, value: Option<&str>) -> String {
        let name = identifier(name);
        let existing = self.secrets.iter().find(|secret| match value {
            Some(value) => secret.value == value,
            None => secret.name == name && secret.value == UNKNOWN_VALUE,
        });
        if let Some(secret) = existing {
            return format!("secrets.{}", secret.name);
        }

        let name = self.secret_names.unique(&name, '_');
        if value.is_none() {
            let path = self.secret_path(&name);
            self.report.note_difference(&path, "a secret has no value; write it into its file");
        }

        let value = value.unwrap_or(UNKNOWN_VALUE).to_owned();
        self.secrets.push(Declaration { name: name.clone(), value });
        format!("secrets.{name}")
    }

    /// Returns the path of a secret's file, relative to the test file.
    pub(crate) fn secret_path(&self, name: &str) -> String {
        format!("{}.secrets/{name}", self.options.name)
    }

    /// Declares an environment variable, and returns the expression that reads it. A variable that
    /// is named like a credential becomes a secret instead, unless its default is empty.
    pub(crate) fn declare_env(&mut self, name: &str, default: Option<&str>) -> String {
        if is_secret(name) && default != Some("") {
            return self.declare_secret(name, default);
        }

        // Without the prefix, `path` or `user` would get the shell's `PATH` or `USER`.
        let name = format!("TEST_{}", identifier(name).to_uppercase());
        if self.env_default(&name).is_none() {
            if default.is_none() {
                let message = "a variable has no value; set it in the environment, or under `env`";
                self.report.note_difference(&name, message);
            }
            let value = default.unwrap_or(UNKNOWN_VALUE).to_owned();
            self.env.push(Declaration { name: name.clone(), value });
        } else if default.is_some() && default != self.env_default(&name) {
            let message = "a variable has several defaults, and all of its uses get the first";
            self.report.note_difference(&name, message);
        }
        format!("env.{name}")
    }

    /// Returns the default of a declared environment variable, which may be [`UNKNOWN_VALUE`].
    pub(crate) fn env_default(&self, name: &str) -> Option<&str> {
        let variable = self.env.iter().find(|variable| variable.name == name)?;
        Some(&variable.value)
    }

    /// Returns the directory of the supporting files, with a trailing slash.
    pub(crate) fn files_directory(&self) -> String {
        format!("{}.files/", self.options.name)
    }

    /// Adds a supporting file, and returns its path relative to the test file.
    pub(crate) fn add_file(&mut self, name: &str, bytes: Vec<u8>) -> String {
        // The name comes from the input, which must not choose where a file is written.
        let base_name = name.rsplit(['/', '\\']).next().unwrap_or_default();
        let is_safe = |c: &char| c.is_ascii_alphanumeric() || "._-".contains(*c);
        let safe_name: String =
            base_name.chars().filter(is_safe).take(FILE_NAME_CHARS_MAX).collect();

        let path = format!("{}{}-{safe_name}", self.files_directory(), self.files.len() + 1);
        self.files.insert(path.clone(), bytes);
        path
    }

    /// Copies a file that the input references, and returns the path of the copy. A missing file is
    /// replaced with an empty one.
    pub(crate) fn copy_file(&mut self, place: &str, name: &str) -> String {
        if let Some(bytes) = (self.options.read_file)(name) {
            return self.add_file(name, bytes);
        }

        let path = self.add_file(name, Vec::new());
        let message = "a file is not beside the input; replace the empty one";
        self.report.note_difference(&format!("{place}: {path}"), message);
        path
    }
}

/// A list of steps with the load that runs it, such as a JMeter thread group.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Workflow {
    pub(crate) name: String,
    pub(crate) load: Yaml,
    /// The workflow starts after all workflows with a lower stage have ended.
    pub(crate) stage: usize,
    /// Further keys, such as `on_error`.
    pub(crate) keys: Settings,
    /// Whether later workflows can read its variables. Their expressions then contain its name, so
    /// the name must not change anymore.
    pub(crate) publishes: bool,
    /// For each variable of the input that is a column of a data source, the expression to read it.
    pub(crate) columns: BTreeMap<String, String>,
    /// Steps that each VU runs once.
    pub(crate) setup: Vec<Step>,
    pub(crate) steps: Vec<Step>,
}

impl Workflow {
    /// Returns a workflow with one iteration of one VU. That is the safe choice for an input that
    /// specifies no load, because it may point at production servers.
    pub(crate) fn single_iteration(name: &str, steps: Vec<Step>) -> Self {
        Self {
            name: name.to_owned(),
            load: Yaml::map([("vus", Yaml::plain(1)), ("iterations", Yaml::plain(1))]),
            stage: 0,
            keys: Vec::new(),
            publishes: false,
            columns: BTreeMap::new(),
            setup: Vec::new(),
            steps,
        }
    }

    /// Visits all steps, including those of the setup and nested ones.
    pub(crate) fn each_step(&mut self, visit: &mut dyn FnMut(&mut Step)) {
        each_step(&mut self.setup, visit);
        each_step(&mut self.steps, visit);
    }

    pub(crate) fn has_requests(&mut self) -> bool {
        let mut has_requests = false;
        self.each_step(&mut |step| has_requests |= step.any_request().is_some());
        has_requests
    }

    /// Returns the variable of each assignment, in the order of the steps.
    pub(crate) fn assigned_variables(&mut self) -> Vec<String> {
        let mut names = Vec::new();
        self.each_step(&mut |step| {
            step.visit_assigned_variables(&mut |name| names.push(name.clone()));
        });
        names
    }
}
