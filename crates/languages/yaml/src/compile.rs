//! Compiles a test file into a plan.
//!
//! There are four passes: parse the text into a tree under hard limits ([`crate::yaml`]); merge
//! included files, the chosen environment, and overrides into it; validate the tree against the
//! table of keys ([`crate::shape`]); and build the plan. One error does not hide others: readers
//! report it and continue with a default, and only a file without errors becomes a plan.

mod adjustments;
mod assignment;
mod auth;
mod bandwidth;
mod blocks;
mod call;
mod checks;
mod chosen_file;
mod data;
mod default_pause;
mod durations;
mod environments;
mod file_role;
mod filters;
mod include;
mod lifecycle;
mod load;
mod merge;
mod observe;
mod on_error;
mod overrides;
mod proxy;
mod rendezvous;
mod replay;
mod request;
mod save;
mod script;
mod selection;
mod settings;
mod steps;
mod template_file;
mod think_time;
mod threshold;
mod unused;
mod values;
mod vars;
mod web;
mod workflows;

use hyperscale_expr::Note;
use hyperscale_plan::credentials::{Redactor, Syntax, mask_labeled};
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_charset::{Encoding, Text};
use hyperscale_expr::{Budget, Names, Runtime, is_reserved, nearest};
use hyperscale_model::BlobHash;
use hyperscale_plan::limits::{DATA_BYTES_MAX, METRICS_MAX, NAME_CHARS_MAX, is_name};
use hyperscale_plan::units::shorten;
use hyperscale_plan::{
    BuiltIn, Capabilities, CheckIndex, CheckName, DataSource, LocalIndex, Metric, MetricKind,
    NetSettings, PLAN_BYTES_MAX, PLAN_FORMAT, Plan, Secrets, StepIndex, StepName, Tags, Unit,
};
use hyperscale_protocol::Registry;

use crate::capabilities::add_functions;
use crate::diagnostics::{Collector, Diagnostic, Diagnostics, Draft, SourceText, Span};
use crate::shape::{Consts, Shape, expected};
use crate::yaml::{FILE_BYTES_MAX, Kind, Node};
use crate::{keys, suggestions, yaml};
use adjustments::TreeEdits;
pub use adjustments::{Adjustments, compile_adjusted};
pub use bandwidth::script_bandwidth_warnings;
pub use file_role::{FileRole, file_role};
pub use threshold::{ThresholdError, built_in_threshold};

/// Names that no custom metric has had in any release. Built-in metrics that are added later must
/// not make a test invalid, so this list never grows.
const RESERVED_METRICS: [&str; 14] = [
    "latency",
    "service_time",
    "connect",
    "tls",
    "first_byte",
    "lag",
    "requests",
    "iterations",
    "bytes_in",
    "bytes_out",
    "dropped",
    "failed",
    "checks",
    "vus",
];
/// Maximum total size of all files.
const BLOB_BYTES_MAX: usize = 256 << 20;
/// Maximum size of a secret or certificate file.
const SMALL_FILE_BYTES_MAX: usize = 256 << 10;

/// Reads a file by the path written in the test. The second argument is the size limit in bytes.
pub type ReadFile<'a> = &'a dyn Fn(&str, usize) -> Result<Vec<u8>, String>;

/// Inputs of [`compile`] besides the text.
#[expect(missing_debug_implementations, reason = "its functions have nothing to show")]
pub struct CompileOptions<'a> {
    /// The file's name, for messages and as the source of the test's default name.
    pub name: &'a str,
    /// Overrides (`--set path=value`), in order.
    pub sets: &'a [(String, String)],
    /// Looks up an environment variable; called only for declared ones.
    pub environment: &'a dyn Fn(&str) -> Option<String>,
    /// Reads a file that the test references, and rejects one above the size limit.
    pub read_file: ReadFile<'a>,
    /// Compiles a script that the test references.
    pub read_script: ReadScript<'a>,
    /// The protocols that steps can use beside HTTP.
    pub protocols: Registry,
}

/// Compiles a script by the path written in the test.
pub type ReadScript<'a> = &'a dyn Fn(&str) -> Result<ScriptCode, String>;

/// A compiled script.
#[derive(Debug, Clone, Default)]
pub struct ScriptCode {
    /// The bundled code.
    pub bundle: Vec<u8>,
    /// Files that it opens.
    pub files: Vec<Vec<u8>>,
    /// As in [`hyperscale_plan::Script`].
    pub has_additions: bool,
    /// The modules and protocols that it imports.
    pub needs: Capabilities,
    /// Names of the functions that it exports.
    pub functions: Vec<String>,
}

/// A [`ReadScript`] for callers without a script engine.
///
/// # Errors
///
/// Always fails.
pub fn no_scripts(_: &str) -> Result<ScriptCode, String> {
    Err("there is no script engine here".to_owned())
}

/// A compiled test.
#[derive(Debug, Clone)]
pub struct Compiled {
    /// The plan to submit. It contains no secret values.
    pub plan: Plan,
    /// The values of the declared secrets.
    pub secrets: Secrets,
    /// Rows, bodies, and scripts that the plan references by hash, without duplicates.
    pub blobs: Vec<(BlobHash, Vec<u8>)>,
    /// The sizes of the files whose content is sent with the test, by path. The modules and files of
    /// scripts are named by their bundles instead.
    pub files: BTreeMap<String, usize>,
    /// Warnings, sorted by position.
    pub warnings: Vec<Diagnostic>,
    /// Requested outputs as kind and path, as in `--out KIND=PATH`.
    pub outputs: Vec<(String, String)>,
    /// Description of the detected file format of each data source, by source name.
    pub detected: BTreeMap<String, String>,
    /// Whether an arrival rate has its own `max_vus`, instead of the default for its rate.
    pub sets_max_vus: bool,
}

/// Compiles a test file.
///
/// # Errors
///
/// Returns the errors in the file, sorted by position.
pub fn compile(text: &[u8], options: &CompileOptions<'_>) -> Result<Compiled, Diagnostics> {
    compile_with(text, options, false, TreeEdits::default())
}

/// Like [`compile`], for a test that will not run: a secret without a value is only a warning.
///
/// # Errors
///
/// Returns the errors in the file, sorted by position.
pub fn check(text: &[u8], options: &CompileOptions<'_>) -> Result<Compiled, Diagnostics> {
    compile_with(text, options, true, TreeEdits::default())
}

fn compile_with(
    text: &[u8],
    options: &CompileOptions<'_>,
    may_lack_secrets: bool,
    edits: TreeEdits<'_>,
) -> Result<Compiled, Diagnostics> {
    let files = RefCell::new(BTreeMap::from([(options.name.to_owned(), text.len())]));
    let read_file = |path: &str, bytes_max: usize| {
        let bytes = (options.read_file)(path, bytes_max)?;
        files.borrow_mut().insert(path.to_owned(), bytes.len());
        Ok(bytes)
    };
    let options = &CompileOptions { read_file: &read_file, ..*options };

    let mut collector = Collector::default();
    let text = &*decode(text, (options.name, 0), &mut collector);
    let set_texts: Vec<String> =
        options.sets.iter().map(|(path, value)| format!("{path}={value}")).collect();
    let mut sources = vec![SourceText::new(options.name, text)];
    sources.extend(set_texts.iter().map(|text| SourceText::new("--set", text)));
    if let Some(draft) = suggestions::other_tool(text) {
        collector.push(draft);
    }
    if collector.has_errors() {
        return Err(failed(collector, &sources));
    }
    let mut root = match yaml::parse(0, text) {
        Ok(root) => root,
        Err(drafts) => {
            drafts.into_iter().for_each(|draft| collector.push(draft));
            return Err(failed(collector, &sources));
        }
    };
    let free = u16::try_from(sources.len()).unwrap_or(u16::MAX);
    let includes =
        include::resolve(&mut root, (options.name, free), options.read_file, &mut collector);
    sources.extend(includes.values().map(|file| SourceText::new(&file.name, &file.text)));
    let declared = vars::names(&root);
    let chosen = environments::apply(&mut root, options.sets, &includes, &mut collector);
    // Without these values, most other errors would only mislead.
    if collector.has_errors() {
        return Err(failed(collector, &sources));
    }
    overrides::apply(&mut root, options.sets, &mut collector);
    edits.add_thresholds(&mut root, &mut sources);
    environments::refuse_late_keys(&mut root, &mut collector);
    vars::warn_of_unread(&root, &declared, &includes, options, &mut collector);
    unused::drop_unused(&mut root, &includes, options);
    edits.remove_left_out(&mut root);
    let lifecycle = lifecycle::LifecycleEntries::of(&root, &mut collector);
    let mut compiler =
        Compiler { may_lack_secrets, ..Compiler::new(options, &includes, collector) };
    let plan = compiler.test(&root, &lifecycle, text, chosen);
    let Compiler { mut collector, secrets, blobs, unset, outputs, detected, sets_max_vus, .. } =
        compiler;
    // Drop the follow-up errors of a missing environment variable.
    collector.forget_lines(&sources, |line| unset.iter().any(|name| line.contains(name)));
    let warnings = collector.finish(&sources)?;
    Ok(Compiled {
        plan,
        secrets,
        blobs: blobs.into_iter().collect(),
        files: files.take(),
        warnings,
        outputs,
        detected,
        sets_max_vus,
    })
}

/// Decodes a test file. After an error, returns enough text to show its position.
fn decode<'t>(
    bytes: &'t [u8],
    (name, source): (&str, u16),
    collector: &mut Collector,
) -> Cow<'t, str> {
    if bytes.len() > FILE_BYTES_MAX {
        let message = format!("{name} has more than {FILE_BYTES_MAX} bytes");
        collector.push(Draft::error(Span::default(), message).nowhere().link("limits"));
        return Cow::default();
    }
    let error = match hyperscale_charset::decode(bytes) {
        Ok(text) => return text.with_line_feeds(),
        Err(error) => error,
    };
    let draft = match str::from_utf8(bytes) {
        Err(at) if error.encoding == Encoding::UTF_8 => {
            let start = u32::try_from(at.valid_up_to()).unwrap_or(u32::MAX);
            let span = Span { source, start, end: start.saturating_add(3) };
            Draft::error(span, "the file is not UTF-8").note("save the file as UTF-8")
        }
        _ => Draft::error(Span::default(), format!("{name}: {error}")).nowhere(),
    };
    collector.push(draft);
    String::from_utf8_lossy(bytes)
}

fn failed(collector: Collector, sources: &[SourceText<'_>]) -> Diagnostics {
    match collector.finish(sources) {
        Err(diagnostics) => diagnostics,
        Ok(items) => Diagnostics { items, more: 0 },
    }
}

/// The entries of a mapping.
#[derive(Debug, Clone, Copy)]
struct Fields<'n>(&'n [(Node, Node)]);

impl<'n> Fields<'n> {
    /// Empty if the node is not a mapping.
    fn of(node: &'n Node) -> Self {
        match &node.kind {
            Kind::Map(entries) => Self(entries),
            Kind::Scalar(_) | Kind::List(_) => Self(&[]),
        }
    }

    fn entry(self, name: &str) -> Option<(&'n Node, &'n Node)> {
        let found = self.0.iter().find(|(key, _)| key.as_text() == Some(name));
        found.map(|(key, value)| (key, value))
    }

    fn get(self, name: &str) -> Option<&'n Node> {
        self.entry(name).map(|(_, value)| value)
    }

    /// The entries of the nested mapping under `name`.
    fn below(self, name: &str) -> Self {
        self.get(name).map_or(Self(&[]), Self::of)
    }

    fn iter(self) -> impl Iterator<Item = (&'n str, &'n Node, &'n Node)> {
        self.0.iter().map(|(key, value)| (key.as_text().unwrap_or_default(), key, value))
    }
}

/// Empty if the node is not a list.
fn items(node: &Node) -> &[Node] {
    match &node.kind {
        Kind::List(items) => items,
        Kind::Scalar(_) | Kind::Map(_) => &[],
    }
}

/// The items of a list, or a single value as a list of one.
fn items_or_one(node: &Node) -> &[Node] {
    match &node.kind {
        Kind::List(items) => items,
        Kind::Scalar(_) | Kind::Map(_) => std::slice::from_ref(node),
    }
}

/// Settings from `defaults` that apply to all requests.
#[derive(Debug, Default)]
struct RequestDefaults<'n> {
    timeout: Duration,
    redirects: u32,
    like: Option<&'n Node>,
    headers: Option<&'n Node>,
    auth: Option<&'n Node>,
    /// The think time after each request. It is set only while steps that get it are compiled.
    pause: Option<hyperscale_plan::Pause>,
}

/// Largest plan that carries its source text. Earlier releases accept no larger one.
const WITH_SOURCE_BYTES_MAX: usize = 1 << 20;

struct Compiler<'n> {
    options: &'n CompileOptions<'n>,
    includes: &'n include::Includes,
    collector: Collector,
    consts: Consts,
    /// The source in which the value of each constant begins.
    var_origins: BTreeMap<String, u16>,
    target: Option<String>,
    defaults: RequestDefaults<'n>,
    secret_names: Vec<String>,
    /// The credentials of steps, each with its replacement in results.
    hidden: BTreeMap<Span, String>,
    secrets: Secrets,
    data: Vec<DataSource>,
    metrics: Vec<Metric>,
    /// The unit of each variable of the current workflow that was last set to a duration.
    duration_units: BTreeMap<LocalIndex, &'static str>,
    /// Tags of all metrics.
    file_tags: Tags,
    blobs: BTreeMap<BlobHash, Vec<u8>>,
    blob_bytes: usize,
    blocks: BTreeMap<&'n str, blocks::Block<'n>>,
    used_blocks: BTreeSet<&'n str>,
    /// Names in scope for the steps that are being compiled.
    runtime: Runtime,
    /// Variables whose last assigned value does not come from a response.
    uncaptured_locals: BTreeSet<String>,
    /// While the setup is compiled, its variables that no step has assigned yet.
    unassigned_in_setup: BTreeSet<String>,
    steps: Vec<StepName>,
    /// Steps by workflow and name, with the span of the first occurrence.
    step_indexes: BTreeMap<(u16, String), (StepIndex, Span)>,
    scripts: Vec<hyperscale_plan::Script>,
    known_scripts: BTreeMap<String, script::KnownScript>,
    needs: Capabilities,
    checks: Vec<CheckName>,
    check_indexes: BTreeMap<(StepIndex, String), CheckIndex>,
    /// Number of steps so far, with blocks expanded.
    step_count: usize,
    /// Declared environment variables without a value, as `env.NAME`.
    unset: Vec<String>,
    outputs: Vec<(String, String)>,
    detected: BTreeMap<String, String>,
    sets_max_vus: bool,
    may_lack_secrets: bool,
    /// Whether a step sends on an open gRPC stream.
    sends_on_streams: bool,
    /// The columns of each file that a step saves to.
    saved_files: BTreeMap<String, Vec<String>>,
}

impl<'n> Compiler<'n> {
    fn new(
        options: &'n CompileOptions<'n>,
        includes: &'n include::Includes,
        collector: Collector,
    ) -> Self {
        let consts = Consts {
            vars: BTreeMap::new(),
            env: BTreeMap::new(),
            declared: BTreeSet::new(),
            budget: Budget::default(),
        };
        Self {
            options,
            includes,
            collector,
            var_origins: BTreeMap::new(),
            hidden: BTreeMap::new(),
            consts,
            target: None,
            defaults: RequestDefaults::default(),
            secret_names: Vec::new(),
            secrets: Secrets::default(),
            data: Vec::new(),
            metrics: Vec::new(),
            duration_units: BTreeMap::new(),
            file_tags: Tags::default(),
            blobs: BTreeMap::new(),
            blob_bytes: 0,
            blocks: BTreeMap::new(),
            used_blocks: BTreeSet::new(),
            runtime: Runtime::default(),
            uncaptured_locals: BTreeSet::new(),
            unassigned_in_setup: BTreeSet::new(),
            steps: Vec::new(),
            step_indexes: BTreeMap::new(),
            scripts: Vec::new(),
            known_scripts: BTreeMap::new(),
            needs: Capabilities::default(),
            checks: Vec::new(),
            check_indexes: BTreeMap::new(),
            step_count: 0,
            unset: Vec::new(),
            outputs: Vec::new(),
            detected: BTreeMap::new(),
            sets_max_vus: false,
            may_lack_secrets: false,
            sends_on_streams: false,
            saved_files: BTreeMap::new(),
        }
    }

    /// Reports the error, if any.
    fn ok_or_report<T>(&mut self, result: Result<T, Draft>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(draft) => {
                self.collector.push_once(draft.link("values"));
                None
            }
        }
    }

    fn error(&mut self, span: Span, message: impl Into<String>) {
        self.collector.push(Draft::error(span, message).link("values"));
    }

    /// Reads a value that may be absent.
    fn read<'a, T>(
        &mut self,
        node: Option<&'a Node>,
        reader: impl FnOnce(&Consts, &'a Node) -> Result<T, Draft>,
    ) -> Option<T> {
        let result = reader(&self.consts, node?);
        self.ok_or_report(result)
    }

    /// Reads the value of an enumerated key. It must be known before the test runs.
    fn read_choice(&mut self, node: Option<&Node>) -> Option<String> {
        self.read(node, Consts::text)
    }

    /// Names in scope for expressions in steps.
    const fn names(&self, response: bool) -> Names<'_> {
        Names {
            vars: &self.consts.vars,
            env: &self.consts.env,
            runtime: Some(&self.runtime),
            declared: &self.consts.declared,
            response,
            budget: &self.consts.budget,
        }
    }

    /// Validates a name that expressions use without a prefix.
    fn valid_identifier(&mut self, key: &Node, what: &str) -> Option<String> {
        self.valid_name(key, what, is_reserved)
    }

    /// Validates a name that expressions use only after a dot, as in `vars.size`, if at all.
    fn valid_field_name(&mut self, key: &Node, what: &str) -> Option<String> {
        self.valid_name(key, what, |name| ["true", "false", "null"].contains(&name))
    }

    fn valid_name(&mut self, key: &Node, what: &str, is_taken: fn(&str) -> bool) -> Option<String> {
        let name = key.as_text().unwrap_or_default();
        let is_word = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if !is_word || name.len() > 64 {
            self.collector.push_once(
                Draft::error(
                    key.span,
                    format!("`{}` is not a valid name for {what}", shorten(name)),
                )
                .note("use up to 64 letters, digits and `_`, starting with a letter")
                .link("values"),
            );
            return None;
        }
        if is_taken(name) {
            self.collector.push_once(
                Draft::error(key.span, format!("`{name}` is a reserved name in expressions"))
                    .note(format!("choose another name for {what}"))
                    .link("expressions"),
            );
            return None;
        }
        Some(name.to_owned())
    }

    fn test(
        &mut self,
        root: &'n Node,
        lifecycle: &'n lifecycle::LifecycleEntries,
        text: &str,
        chosen: Option<environments::ChosenEnvironment>,
    ) -> Plan {
        if !matches!(root.kind, Kind::Map(_)) {
            let draft = expected(root, "a mapping").link("the-file");
            self.collector.push(draft.note(
                "the smallest test: `workflows: { w: { load: { vus: 1, duration: 10s }, steps: [ { get: \"http://127.0.0.1\" } ] } }`",
            ));
        }
        let file = Fields::of(root);
        values::declared_names(root, &mut self.consts.declared);
        self.environment(file);
        self.vars(file);
        let start = Span { end: root.span.start.saturating_add(1), ..root.span };
        Shape {
            protocols: self.options.protocols,
            consts: &self.consts,
            collector: &mut self.collector,
            needs: &mut self.needs,
        }
        .section(root, &keys::TEST, start);
        if self.collector.is_full() {
            return self.empty_plan();
        }
        let mut name =
            self.read(file.get("name"), Consts::text).unwrap_or_else(|| self.default_test_name());
        // The history and baselines know a test by its name, and must not mix environments.
        let is_overridden = self.options.sets.iter().any(|(path, _)| path == "name");
        if let Some(chosen) = chosen.filter(|chosen| !chosen.names_test && !is_overridden) {
            name = format!("{name} ({})", chosen.name);
        }
        if !is_name(&name) {
            let span = file.get("name").map_or(start, |node| node.span);
            let message =
                format!("the name of a test must have 1 to {NAME_CHARS_MAX} printable characters");
            self.error(span, message);
        }
        let description = self.read(file.get("description"), Consts::text);
        let mut labels = BTreeMap::new();
        for (key, _, node) in file.below("labels").iter() {
            if let Some(value) = self.read(Some(node), Consts::text) {
                labels.insert(key.to_owned(), value);
            }
        }
        self.target(file);
        self.secrets(file);
        let mut protocols = BTreeMap::new();
        self.http_settings(file).write(&mut protocols);
        let net = self.net_settings(file);
        self.defaults(file);
        self.metrics(file);
        self.file_tags = self.tags(file, &Tags::default());
        self.data_sources(file);
        self.blocks = file
            .below("blocks")
            .iter()
            .map(|(name, _, node)| (name, blocks::Block(node)))
            .collect();
        self.sends_on_streams = call::sends_on_streams(root);
        let workflows = self.workflows(file, lifecycle);
        self.warn_of_unused_blocks(file);
        self.outputs(file);
        add_functions(&mut self.needs, &workflows);

        let mut plan = Plan {
            name,
            description,
            labels,
            vars: self.consts.vars.clone(),
            env: self.consts.env.clone(),
            secrets: std::mem::take(&mut self.secret_names),
            net,
            protocols,
            data: std::mem::take(&mut self.data),
            workflows,
            scripts: std::mem::take(&mut self.scripts),
            steps: std::mem::take(&mut self.steps),
            checks: std::mem::take(&mut self.checks),
            metrics: std::mem::take(&mut self.metrics),
            needs: std::mem::take(&mut self.needs),
            stated_policies: Some(lifecycle.policies()),
            ..self.empty_plan()
        };
        plan.net.bandwidth = self.bandwidth_limits(file, &plan);
        plan.run = self.run_settings(file, &plan);
        self.check_data_use(file, &plan);
        self.allow_for_think_time(file, &mut plan);
        self.check_ceilings(file, &plan);
        plan.thresholds = self.thresholds(file, &plan);
        self.add_iteration_thresholds(file, &mut plan);
        if !self.collector.has_errors() {
            self.fit(&mut plan, text);
        }
        plan
    }

    fn empty_plan(&self) -> Plan {
        Plan {
            format: PLAN_FORMAT,
            name: String::new(),
            description: None,
            labels: BTreeMap::new(),
            vars: BTreeMap::new(),
            env: BTreeMap::new(),
            secrets: Vec::new(),
            net: NetSettings::default(),
            protocols: BTreeMap::new(),
            data: Vec::new(),
            workflows: Vec::new(),
            steps: Vec::new(),
            checks: Vec::new(),
            metrics: Vec::new(),
            scripts: Vec::new(),
            thresholds: Vec::new(),
            run: hyperscale_plan::RunSettings::default(),
            stated_policies: Some(hyperscale_plan::Policies::default()),
            needs: Capabilities::default(),
            source: None,
        }
    }

    /// Checks that the plan is within the size limit and can be decoded. Embeds the source text if
    /// there is room.
    fn fit(&mut self, plan: &mut Plan, text: &str) {
        plan.mask_step_names();

        let mut counter = ByteCounter(0);
        let is_small = serde_json::to_writer(&mut counter, plan).is_ok();
        if !is_small {
            let message = format!("the compiled test has more than {PLAN_BYTES_MAX} bytes");
            let draft = Draft::error(Span::default(), message).nowhere().link("limits");
            self.collector.push(
                draft.note("move large values to `data`; a block counts each time it is used"),
            );
            return;
        }
        let mut text = self.without_credentials(text, 0);
        for (source, file) in self.includes {
            text += &format!("\n# Included: {}\n", file.name);
            let included = self.without_credentials(&file.text, *source);
            text.extend(included.lines().flat_map(|line| ["# ", line, "\n"]));
        }
        let mut redactor = Redactor::new(&self.secrets);
        redactor.learn_from_plan(plan);
        let text =
            mask_labeled(&redactor.known().mask(&without_passwords(&text)), Syntax::TestFile);
        // A character of the text takes at most six bytes in JSON.
        if counter.0 + 6 * text.len() + 64 <= WITH_SOURCE_BYTES_MAX {
            plan.source = Some(text);
        }
        let problem = match Plan::from_bytes(&plan.to_bytes()) {
            Ok(decoded) if decoded == *plan => return,
            Ok(_) => "internal error: the compiled test cannot be read back".to_owned(),
            Err(error) => match std::error::Error::source(&error) {
                Some(source) if source.to_string().contains("recursion limit") => {
                    "steps, bodies and expressions are nested too deeply".to_owned()
                }
                _ => error.to_string(),
            },
        };
        self.collector.push(Draft::error(Span::default(), problem).nowhere().link("limits"));
    }

    fn default_test_name(&self) -> String {
        let file = self.options.name.rsplit(['/', '\\']).next().unwrap_or_default();
        let stem = file.strip_suffix(".yaml").or_else(|| file.strip_suffix(".yml")).unwrap_or(file);
        let stem: String = stem.chars().take(200).collect();
        if stem.is_empty() { "test".to_owned() } else { stem }
    }

    fn environment(&mut self, file: Fields<'n>) {
        for (name, key, node) in file.below("env").iter() {
            if self.valid_field_name(key, "an environment variable").is_none() {
                continue;
            }
            let default = self.read(Fields::of(node).get("default"), Consts::text);
            let value = (self.options.environment)(name).or(default);
            if value.is_none() {
                self.collector.push(
                    Draft::error(key.span, format!("the environment variable `{name}` is not set"))
                        .note(format!("set it, or specify a default: `{name}: {{ default: … }}`"))
                        .link("environment"),
                );
                self.unset.push(format!("env.{name}"));
            }
            self.consts.env.insert(name.to_owned(), value.unwrap_or_default());
        }
    }

    fn warn_of_literal_secret(&mut self, span: Span, what: &str) {
        self.collector.push(
            Draft::warning(span, format!("{what} looks like a secret in clear text"))
                .hidden()
                .note("declare it under `secrets` and write `${secrets.NAME}` to mask it in all outputs")
                .link("secrets"),
        );
    }

    fn outputs(&mut self, file: Fields<'n>) {
        for node in file.get("outputs").map(items).unwrap_or_default() {
            let mut fields = Fields::of(node).iter();
            match (fields.next(), fields.next()) {
                (Some((kind, _, path)), None) => {
                    if let Kind::Scalar(scalar) = &path.kind
                        && *without_passwords(&scalar.text) != *scalar.text
                    {
                        self.warn_of_literal_secret(path.span, "the password in this address");
                    }
                    let Some(path) = self.output_destination(path) else { continue };
                    // Each result format has one file; live metrics may have several receivers.
                    let is_file = ["json", "csv", "steps", "errors", "html", "junit", "markdown"]
                        .contains(&kind);
                    if is_file && self.outputs.iter().any(|(known, _)| known == kind) {
                        let message = format!("duplicate output of kind `{kind}`");
                        self.collector.push(Draft::error(node.span, message).link("outputs"));
                    }
                    self.outputs.push((kind.to_owned(), path));
                }
                _ => self.collector.push(
                    Draft::error(node.span, "an output needs one kind and a path")
                        .note("write an output as `json: out.json`")
                        .link("outputs"),
                ),
            }
        }
    }

    /// The destination of an output. Secrets are substituted last, so that their values are never
    /// parsed as expressions.
    fn output_destination(&mut self, node: &Node) -> Option<String> {
        let mut node = node.clone();
        let mut hidden = Vec::new();
        if let Kind::Scalar(scalar) = &mut node.kind {
            for (name, value) in &self.secrets.0 {
                let (written, mark) = (format!("${{secrets.{name}}}"), format!("\0{name}\0"));
                scalar.text = scalar.text.replace(&written, &mark).into();
                hidden.push((mark, value.clone()));
            }
        }
        let place = self.read(Some(&node), Consts::text)?;
        Some(hidden.iter().fold(place, |place, (mark, value)| place.replace(mark, value)))
    }

    fn target(&mut self, file: Fields<'n>) {
        let Some(node) = file.get("target") else { return };
        let Some(target) = self.read(Some(node), Consts::text) else { return };
        let refuse = |problem: &str| Draft::error(node.span, format!("the target {problem}"));
        let draft = match request::check_url(&target) {
            // The path of each step is appended.
            Ok(()) if target.contains('?') => refuse("contains a query string")
                .note("write it in the steps, as in `get: /products?key=1` or with `query`"),
            Ok(()) => {
                self.target = Some(target.trim_end_matches('/').to_owned());
                return;
            }
            Err(problem) => problem
                .draft(node.span, "the target")
                .note("write it as `http://host` or `https://host:port`, optionally with a path"),
        };
        self.collector.push_once(draft.link("the-file"));
    }

    fn report_missing_secret(&mut self, node: &Node, message: String) {
        let draft = match self.may_lack_secrets {
            true => Draft::warning(node.span, message).note("the test needs it to run"),
            false => Draft::error(node.span, message),
        };
        self.collector.push(draft.link("secrets"));
    }

    fn is_unreadable(&self, file: &Node) -> bool {
        let path = self.consts.text(file).map(|path| self.path_in_test(file, &path));
        path.is_ok_and(|path| (self.options.read_file)(&path, FILE_BYTES_MAX).is_err())
    }

    fn secrets(&mut self, file: Fields<'n>) {
        for (_, key, node) in file.below("secrets").iter() {
            let Some(name) = self.valid_field_name(key, "a secret") else { continue };
            let fields = Fields::of(node);
            let value = match (fields.get("env"), fields.get("file")) {
                (Some(node), None) => self.read(Some(node), Consts::text).and_then(|variable| {
                    let value = (self.options.environment)(&variable);
                    if value.is_none() {
                        let message = format!("the environment variable `{variable}` of the secret `{name}` is not set");
                        self.report_missing_secret(node, message);
                    }
                    value
                }),
                (None, Some(node)) if self.may_lack_secrets && self.is_unreadable(node) => {
                    self.report_missing_secret(node, format!("the file of the secret `{name}` cannot be read"));
                    None
                }
                (None, Some(node)) => self.secret_file(node),
                _ => {
                    self.collector.push_once(
                        Draft::error(key.span, "a secret needs either `env` or `file`")
                            .note(format!("for example `{name}: {{ env: {name} }}`"))
                            .link("secrets"),
                    );
                    None
                }
            };
            if value.as_ref().is_some_and(String::is_empty) {
                self.error(key.span, format!("the secret `{name}` is empty"));
            }
            // Declare it even without a value, so that its uses cause no follow-up errors.
            self.secrets.0.insert(name.clone(), value.unwrap_or_default());
            self.secret_names.push(name);
        }
    }

    fn secret_file(&mut self, node: &Node) -> Option<String> {
        let text = self.text_file(node, |text| text.text)?;
        // The value ends with the last non-blank line.
        let last = text.trim_end().len();
        let value = &text[..text[last..].find(['\r', '\n']).map_or(text.len(), |end| last + end)];
        if value.trim() != value {
            let message = "the secret in this file begins or ends with white space, which is sent";
            let note = "remove it from the file unless it belongs to the secret";
            self.collector.push(Draft::warning(node.span, message).note(note).link("secrets"));
        }
        Some(value.to_owned())
    }

    /// Reads a referenced text file, with line endings normalized.
    fn read_text_file(&mut self, node: &Node) -> Option<String> {
        self.text_file(node, |text| text.with_line_feeds())
    }

    fn text_file(&mut self, node: &Node, form: fn(Text<'_>) -> Cow<'_, str>) -> Option<String> {
        let path = self.read(Some(node), Consts::text)?;
        let bytes = self.read_file(node, &path, SMALL_FILE_BYTES_MAX)?;
        let text = hyperscale_charset::decode(&bytes).map(|text| form(text).into_owned());
        self.ok_or_report(text.map_err(|error| cannot_read(node, &path, error)))
    }

    fn read_file(&mut self, node: &Node, path: &str, bytes_max: usize) -> Option<Vec<u8>> {
        let path = &self.path_in_test(node, path);
        let bytes = (self.options.read_file)(path, bytes_max);
        self.ok_or_report(bytes.map_err(|error| cannot_read(node, path, error)))
    }

    /// Stores bytes that are sent separately from the plan.
    fn store_blob(&mut self, span: Span, bytes: Vec<u8>) -> BlobHash {
        let hash = BlobHash::of(&bytes);
        if !self.blobs.contains_key(&hash) {
            self.blob_bytes = self.blob_bytes.saturating_add(bytes.len());
            if self.blob_bytes > BLOB_BYTES_MAX {
                let message =
                    format!("the files of the test have more than {BLOB_BYTES_MAX} bytes in total");
                self.collector.push(Draft::error(span, message).link("limits"));
                return hash;
            }
            self.blobs.insert(hash, bytes);
        }
        hash
    }

    fn metrics(&mut self, file: Fields<'n>) {
        for (_, key, node) in file.below("metrics").iter() {
            let Some(mut name) = self.valid_field_name(key, "a metric") else { continue };
            if RESERVED_METRICS.contains(&name.as_str()) {
                self.error(key.span, format!("`{name}` is already the name of a built-in metric"));
                continue;
            }
            let is_taken = hyperscale_protocol_http::metrics(self.options.protocols)
                .any(|metric| metric.name == name);
            if is_taken || BuiltIn::named(&name).is_some() {
                let draft = Draft::warning(
                    key.span,
                    format!("`{name}` is also the name of a built-in metric"),
                );
                name = Metric::disambiguated_name(&name);
                let note = format!("this file refers to your metric; results call it `{name}`");
                self.collector.push(draft.note(note).link("metrics"));
            }
            let fields = Fields::of(node);
            let is_short = matches!(node.kind, Kind::Scalar(_));
            let kind = if is_short { Some(node) } else { fields.get("kind") };
            let kind = match self.read_choice(kind).as_deref() {
                Some("counter") => MetricKind::Counter,
                Some("gauge") => MetricKind::Gauge,
                Some("rate") => MetricKind::Rate,
                _ => MetricKind::Distribution,
            };
            let unit = self.read(fields.get("unit"), Consts::text);
            let unit = unit.map_or(Unit::NONE, Unit::named);
            self.metrics.push(Metric { name, kind, unit });
            if self.metrics.len() > METRICS_MAX {
                self.error(key.span, format!("a test can have up to {METRICS_MAX} custom metrics"));
                return;
            }
        }
    }

    /// The tags under a key, added to those that are inherited.
    fn tags(&mut self, fields: Fields<'n>, inherited: &Tags) -> Tags {
        let mut tags = inherited.clone();
        for (name, key, node) in fields.below("tags").iter() {
            let is_allowed = |c: char| c.is_alphanumeric() || "_-./".contains(c);
            if name.is_empty() || name.len() > 64 || !name.chars().all(is_allowed) {
                let message = format!("`{}` is not a valid name for a tag", shorten(name));
                let note = "use up to 64 letters, digits, `_`, `-`, `.` and `/`";
                self.collector.push_once(Draft::error(key.span, message).note(note).link("values"));
                continue;
            }
            if threshold::BUILT_IN_TAGS.contains(&name) {
                self.error(key.span, format!("all metrics already have the tag `{name}`"));
                continue;
            }
            if let Some(value) = self.read(Some(node), Consts::text) {
                if !is_name(&value) {
                    let message =
                        format!("a tag must have 1 to {NAME_CHARS_MAX} printable characters");
                    self.error(node.span, message);
                }
                tags.set(name, value);
            }
        }
        tags
    }

    /// The error for an unknown name, with a suggestion or the known names.
    fn unknown<'k>(
        span: Span,
        what: &str,
        name: &str,
        known: impl IntoIterator<Item = &'k str>,
    ) -> Draft {
        let known: Vec<&str> = known.into_iter().collect();
        let draft = Draft::error(span, format!("unknown {what} `{}`", shorten(name)));
        match nearest(name, known.iter().copied()) {
            Some(near) => draft.note(Note::meant(near)),
            None if known.is_empty() => draft.note("none are declared"),
            None => draft.note(format!("known: {}", hyperscale_expr::one_of(known))),
        }
    }
}

fn cannot_read(node: &Node, path: &str, error: impl std::fmt::Display) -> Draft {
    Draft::error(node.span, format!("cannot read the file `{}`: {error}", shorten(path)))
}

/// Counts written bytes, and fails above the maximum plan size.
struct ByteCounter(usize);

impl std::io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0 = self.0.saturating_add(bytes.len());
        if self.0 > PLAN_BYTES_MAX {
            return Err(std::io::ErrorKind::FileTooLarge.into());
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;

/// Masks the passwords in URLs (`//USER:PASSWORD@HOST`), because the text is stored with the
/// results. Placeholders are left as they are.
fn without_passwords(text: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find("://") {
        let (before, after) = rest.split_at(at + 3);
        kept.push_str(before);
        let end = after.find(|c: char| c.is_whitespace() || "/\"'?#,".contains(c));
        let authority = &after[..end.unwrap_or(after.len())];
        let password = authority.rsplit_once('@').and_then(|(user, _)| user.split_once(':'));
        rest = after;
        if let Some((user, password)) = password.filter(|(_, password)| !password.contains("${")) {
            kept.push_str(user);
            kept.push_str(":***");
            rest = &after[user.len() + 1 + password.len()..];
        }
    }
    kept + rest
}
