//! The intermediate representation between the format readers and the YAML writer.

use std::collections::{BTreeMap, BTreeSet};

use crate::names::{UsedNames, identifier};
use crate::report::Report;
use crate::request::Request;
use crate::step::{Step, each_step};
use crate::text::Text;
use crate::yaml::Yaml;
use crate::{Format, Options};

/// Maximum number of requests, within the limits of a test.
pub(crate) const REQUESTS_MAX: usize = 2_000;
/// Placeholder for a value that the input lacks.
pub(crate) const UNKNOWN: &str = "CHANGE-ME";

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Workflow {
    pub(crate) name: String,
    pub(crate) load: Yaml,
    /// Workflows of a lower stage end before it starts.
    pub(crate) stage: usize,
    /// Further keys, such as `on_error`.
    pub(crate) keys: Vec<(&'static str, Yaml)>,
    /// Whether later workflows can read its variables. Its name is then final.
    pub(crate) publishes: bool,
    /// Expressions for variables of the input that are columns of data.
    pub(crate) columns: BTreeMap<String, String>,
    /// Steps that each VU runs once.
    pub(crate) setup: Vec<Step>,
    pub(crate) steps: Vec<Step>,
}

impl Workflow {
    /// One iteration of one VU: the input specifies no load, and may point at production servers.
    pub(crate) fn single(name: &str, steps: Vec<Step>) -> Self {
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

    pub(crate) fn each_step(&mut self, visit: &mut dyn FnMut(&mut Step)) {
        each_step(&mut self.setup, visit);
        each_step(&mut self.steps, visit);
    }

    pub(crate) fn has_requests(&mut self) -> bool {
        let mut has = false;
        self.each_step(&mut |step| has |= step.call().is_some());
        has
    }
}

/// A test under construction.
pub(crate) struct Test<'a> {
    pub(crate) options: &'a Options<'a>,
    pub(crate) report: Report,
    pub(crate) workflows: Vec<Workflow>,
    /// Initial values of the input's variables.
    pub(crate) variables: BTreeMap<String, Text>,
    /// For each variable, the Postman scopes that define it so far, by precedence.
    pub(crate) scopes: BTreeMap<String, BTreeSet<usize>>,
    /// Expressions for the initial values of variables that are not text, such as counters.
    pub(crate) initial: BTreeMap<String, String>,
    /// Variables that a script removes.
    pub(crate) removed: BTreeSet<String>,
    /// Keys of `defaults`, and of its `http`, `net`, and `tls`.
    pub(crate) defaults: Vec<(&'static str, Yaml)>,
    pub(crate) http: Vec<(&'static str, Yaml)>,
    pub(crate) net: Vec<(&'static str, Yaml)>,
    pub(crate) tls: Vec<(&'static str, Yaml)>,
    /// The static addresses of hosts; `None` for one that a request looks up as usual.
    pub(crate) hosts: BTreeMap<String, Option<Yaml>>,
    pub(crate) thresholds: Vec<&'static str>,
    pub(crate) target: String,
    pub(crate) data: Vec<(String, Yaml)>,
    /// Names with their values or defaults, in the order of their first use.
    pub(crate) vars: Vec<(String, String)>,
    pub(crate) env: Vec<(String, String)>,
    pub(crate) secrets: Vec<(String, String)>,
    /// Names of the fields in which recorded pages ask for a password.
    pub(crate) password_fields: BTreeSet<String>,
    /// Names of the headers and parameters that carry an API key, in lower case.
    pub(crate) key_fields: BTreeSet<String>,
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    /// Names of variables, data sources, and workflows.
    pub(crate) names: UsedNames,
    secret_names: UsedNames,
}

impl<'a> Test<'a> {
    pub(crate) fn new(format: Format, options: &'a Options<'a>) -> Self {
        Self {
            options,
            report: Report::new(format),
            workflows: Vec::new(),
            variables: BTreeMap::new(),
            scopes: BTreeMap::new(),
            initial: BTreeMap::new(),
            removed: BTreeSet::new(),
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
            key_fields: BTreeSet::new(),
            password_fields: BTreeSet::new(),
            files: BTreeMap::new(),
            names: UsedNames::default(),
            secret_names: UsedNames::default(),
        }
    }

    /// Counts a request. Returns it unless the test is full or cannot send it.
    pub(crate) fn admit(&mut self, request: Request) -> Option<Request> {
        let problem = match self.report.requests.translated {
            REQUESTS_MAX.. => Some(format!("a test has at most {REQUESTS_MAX} requests")),
            _ => request.problem(),
        };
        match problem {
            Some(why) => self.report.leave_out(&request.place, &why),
            None => {
                self.report.requests.add(true);
                return Some(request);
            }
        }
        None
    }

    pub(crate) fn each_step(&mut self, mut visit: impl FnMut(&mut Self, &mut Step)) {
        let mut workflows = std::mem::take(&mut self.workflows);
        workflows.iter_mut().for_each(|workflow| workflow.each_step(&mut |step| visit(self, step)));
        self.workflows = workflows;
    }

    /// A request whose query and body keep their spelling, because a signature may depend on it.
    /// To find a login, they have to be split into their fields.
    pub(crate) fn verbatim_request(&self, place: &str, method: &str) -> Request {
        Request { is_verbatim: self.options.accounts.is_none(), ..Request::new(place, method) }
    }

    /// Notes where a request finds a host. All requests of a test share its static addresses.
    pub(crate) fn resolve(&mut self, place: &str, host: String, addresses: Option<Yaml>) {
        let what =
            format!("requests disagree about the address of {host}; all use its first static one");
        let known = self.hosts.entry(host).or_insert_with(|| addresses.clone());
        if *known != addresses {
            *known = known.take().or(addresses);
            self.report.note_target(place, &what);
        }
    }

    /// Sets a key that applies to all requests, although the input has it for one.
    pub(crate) fn share_setting(
        &mut self,
        place: &str,
        key: &'static str,
        value: Yaml,
        section: fn(&mut Self) -> &mut Vec<(&'static str, Yaml)>,
    ) {
        match section(self).iter().find(|it| it.0 == key).map(|it| it.1 == value) {
            None => section(self).push((key, value)),
            Some(true) => {}
            Some(false) => {
                self.report.note(place, &format!("the first `{key}` applies to all requests"))
            }
        }
    }

    /// What the original sends for a variable without a value.
    pub(crate) fn without_value(&self, name: &str) -> String {
        match self.report.format {
            Format::JMeter => format!("${{{name}}}"),
            Format::Postman => format!("{{{{{name}}}}}"),
            _ => String::new(),
        }
    }

    /// The expression for a secret value. Without one, the user has to fill it in.
    pub(crate) fn secret(&mut self, name: &str, value: Option<&str>) -> String {
        let name = identifier(name);
        let is_it = |(known, held): &&(String, String)| match value {
            Some(value) => held == value,
            None => *known == name && held == UNKNOWN,
        };
        if let Some((known, _)) = self.secrets.iter().find(is_it) {
            return format!("secrets.{known}");
        }
        let name = self.secret_names.unique(&name, '_');
        if value.is_none() {
            let path = format!("{}.secrets/{name}", self.options.name);
            self.report.note(&path, "a secret has no value; write it into its file");
        }
        self.secrets.push((name.clone(), value.unwrap_or(UNKNOWN).to_owned()));
        format!("secrets.{name}")
    }

    /// The expression for a value that the user can set in the environment.
    pub(crate) fn environment(&mut self, name: &str, default: Option<&str>) -> String {
        if crate::names::is_secret(name) && default != Some("") {
            return self.secret(name, default);
        }
        // The prefix keeps `path` or `user` from meaning those of the shell.
        let name = format!("TEST_{}", identifier(name).to_uppercase());
        if self.env.iter().all(|(known, _)| *known != name) {
            if default.is_none() {
                self.report.note(
                    &name,
                    "a variable has no value; set it in the environment, or under `env`",
                );
            }
            self.env.push((name.clone(), default.unwrap_or(UNKNOWN).to_owned()));
        }
        format!("env.{name}")
    }

    /// Adds a file beside the test, and returns its path.
    pub(crate) fn add_file(&mut self, name: &str, bytes: Vec<u8>) -> String {
        let last = name.rsplit(['/', '\\']).next().unwrap_or_default();
        let is_plain = |c: &char| c.is_ascii_alphanumeric() || "._-".contains(*c);
        let plain: String = last.chars().filter(is_plain).take(60).collect();
        let path = format!("{}.files/{}-{plain}", self.options.name, self.files.len() + 1);
        self.files.insert(path.clone(), bytes);
        path
    }

    /// Copies a file that the input references. A missing file is replaced with an empty one.
    pub(crate) fn copy_file(&mut self, place: &str, name: &str) -> String {
        let bytes = (self.options.read_file)(name);
        let is_missing = bytes.is_none();
        let path = self.add_file(name, bytes.unwrap_or_default());
        if is_missing {
            self.report.note(
                &format!("{place}: {path}"),
                "a file is not beside the input; replace the empty one",
            );
        }
        path
    }
}
