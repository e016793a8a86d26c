//! Compiles a test file into a plan.
//!
//! There are four passes:
//!
//! 1. [`crate::yaml`] parses the text into a tree, under hard limits.
//! 2. Included files, the chosen environment, and overrides are merged into the tree.
//! 3. [`crate::validation`] validates the tree against the table of keys.
//! 4. The [`Compiler`] builds the plan. It starts in [`assembly`], and most other modules add the
//!    methods that read one part of the file.
//!
//! One error does not hide others. A method that finds an error reports it to the [`Collector`],
//! and returns `None` or a default. Pass 4 also runs after pass 3 has found errors, so its methods
//! skip a missing key or a value of the wrong type without a second report. Only a file without
//! errors becomes a plan.

mod adjustments;
mod assembly;
mod assignment;
mod auth;
mod bandwidth;
mod blocks;
mod body;
mod call;
mod captures;
mod certificates;
mod checks;
mod chosen_file;
mod chosen_name;
mod condition;
mod control_flow;
mod credential_origins;
mod data;
mod default_pause;
mod durations;
mod environments;
mod expressions;
mod fields;
mod file_role;
mod files;
mod filters;
mod graphql;
mod headers;
mod include;
mod interface;
mod invocation;
mod lifecycle;
mod load;
mod locals;
mod merge;
mod metrics;
mod names;
mod oauth;
mod observe;
mod on_error;
mod outputs;
mod overrides;
mod pause;
mod preparation;
mod proxy;
mod publish;
mod rendezvous;
mod replaced_target;
mod replay;
mod request;
mod retry;
mod run;
mod save;
mod schema;
mod script;
mod secrets;
mod selection;
mod series;
mod settings;
mod step_context;
mod steps;
mod storage;
mod stored_source;
mod template_file;
mod think_time;
mod threshold;
mod threshold_layers;
mod unused;
mod unused_overrides;
mod urls;
mod values;
mod vars;
mod web;
mod workflows;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use adjustments::TreeEdits;
pub use adjustments::{Adjustments, compile_adjusted};
pub use bandwidth::script_bandwidth_warnings;
pub use condition::{ThresholdError, built_in_threshold};
pub use data::keep_one_row_per_name;
pub use file_role::{FileRole, file_role};
use hyperscale_expr::{Budget, WorkflowNames};
use hyperscale_model::BlobHash;
use hyperscale_plan::{
    Capabilities, CheckIndex, CheckName, DataSource, LocalIndex, Metric, Secrets, StepIndex,
    StepName, Tags, VariableUse,
};
pub use interface::{
    CallerError, CompileOptions, Compiled, ReadFile, ReadScript, ScriptCode, no_scripts,
};
use secrets::MissingSecret;
pub use unused_overrides::unsupported_override;

use crate::consts::Consts;
use crate::diagnostics::{Collector, Diagnostics, Draft, SourceText, Span};
use crate::yaml::Node;
use crate::{suggestions, yaml};

/// A test has several source texts, which a [`Span`] refers to by number. The test file is the
/// first, followed by each `--set`, each included file, and each `--threshold`.
const TEST_FILE_SOURCE: u16 = 0;

/// Compiles a test file.
///
/// # Errors
///
/// Returns the errors in the file, sorted by position.
pub fn compile(text: &[u8], options: &CompileOptions<'_>) -> Result<Compiled, Diagnostics> {
    compile_with(text, options, MissingSecret::IsError, TreeEdits::default())
}

/// Like [`compile`], for a test that will not run: a secret without a value is only a warning.
///
/// # Errors
///
/// Returns the errors in the file, sorted by position.
pub fn check(text: &[u8], options: &CompileOptions<'_>) -> Result<Compiled, Diagnostics> {
    compile_with(text, options, MissingSecret::IsWarning, TreeEdits::default())
}

/// Runs all passes. `edits` has the changes for `--threshold` and `--workflow`.
fn compile_with(
    text: &[u8],
    options: &CompileOptions<'_>,
    missing_secret: MissingSecret,
    edits: TreeEdits<'_>,
) -> Result<Compiled, Diagnostics> {
    // The CLI lists the files that a test uploads, so every read records the file's size.
    let file_sizes = RefCell::new(BTreeMap::from([(options.name.to_owned(), text.len())]));
    let read_file = |path: &str, bytes_max: usize| {
        let bytes = (options.read_file)(path, bytes_max)?;
        file_sizes.borrow_mut().insert(path.to_owned(), bytes.len());
        Ok(bytes)
    };
    let read_variables = RefCell::new(BTreeMap::new());
    let read_variable = |name: &str| {
        let value = (options.environment)(name);
        read_variables.borrow_mut().insert(name.to_owned(), value.clone());
        value
    };

    let mut collector = Collector::default();
    let (sets, unfilled_overrides) = invocation::fill_overrides(options.sets, &read_variable);
    let options = &CompileOptions {
        read_file: &read_file,
        environment: &read_variable,
        sets: &sets,
        ..*options
    };

    let text = &*files::decode_source(text, options.name, TEST_FILE_SOURCE, &mut collector);
    let set_texts: Vec<String> =
        options.sets.iter().map(|(path, value)| format!("{path}={value}")).collect();
    let mut sources = vec![SourceText::new(options.name, text)];
    sources.extend(set_texts.iter().map(|text| SourceText::new("--set", text)));
    let Some(mut root) = parse_test_file(text, &mut collector) else {
        return Err(into_errors(collector, &sources));
    };

    unfilled_overrides.into_iter().for_each(|draft| collector.push(draft));
    invocation::fill_tree(&mut root, options.environment, &mut collector);

    let next_source = u16::try_from(sources.len()).unwrap_or(u16::MAX);
    let includes =
        include::resolve(&mut root, options.name, next_source, options.read_file, &mut collector);
    sources.extend(includes.values().map(|file| SourceText::new(&file.name, &file.text)));
    // An environment or `--set` that adds an unread constant was probably meant to replace one of
    // these. `refuse_unread` reports that below.
    let declared_vars = vars::names(&root);
    let earlier_targets = replaced_target::earlier_targets(&root, options, &includes);
    let environment = environments::apply(&mut root, options.sets, &includes, &mut collector);
    // If an included file or the environment is missing, most other errors would only mislead.
    if collector.has_errors() {
        return Err(into_errors(collector, &sources));
    }

    overrides::apply(&mut root, options.sets, &mut collector);
    edits.add_thresholds(&mut root, &mut sources);
    // Includes and environments are already merged, so `--set` can no longer change those sections.
    environments::refuse_late_keys(&mut root, &mut collector);
    vars::refuse_unread(&root, &declared_vars, &includes, options, &mut collector);
    // Remove unused definitions of included files, so that their secrets and data are not required.
    unused::drop_unused(&mut root, &includes, options);
    edits.remove_left_out(&mut root);

    // The top-level `setup` and `teardown` are rewritten as workflows that run once.
    let lifecycle = lifecycle::LifecycleEntries::of(&root, &mut collector);
    let mut compiler = Compiler::new(options, &includes, missing_secret, collector);
    let environment_name = environment.as_ref().map(|environment| environment.name.clone());
    let mut plan = compiler.build_plan(&root, &lifecycle, text, environment, &earlier_targets);
    let variables = read_variables.take();
    let public = compiler.public_variables.iter().chain(edits.public).cloned().collect();
    let given = invocation::Given { sets: &sets, variables: &variables, public };
    invocation::record(&mut plan, &mut compiler.secrets, given, environment_name);

    // Drop the follow-up errors on lines that use a missing environment variable.
    let uses_unset_env = |line: &str| compiler.unset_env.iter().any(|name| line.contains(name));
    compiler.collector.forget_lines(&sources, uses_unset_env);
    let warnings = compiler.collector.finish(&sources)?;

    Ok(Compiled {
        plan,
        secrets: compiler.secrets,
        blobs: compiler.blobs.into_iter().collect(),
        files: file_sizes.take(),
        warnings,
        outputs: compiler.outputs,
        output_variables: Secrets::default(),
        // `hyperscale plan` shows the detected file format of each data source.
        detected: compiler.detected_formats,
        // When a flag changes the arrival rate, the CLI keeps `max_vus` only if the user has set
        // it.
        sets_max_vus: compiler.sets_max_vus,
        variables: VariableUse { names: variables.into_keys().collect(), ..VariableUse::default() },
    })
}

/// Parses the test file, unless it could not be decoded or was written for another tool.
fn parse_test_file(text: &str, collector: &mut Collector) -> Option<Node> {
    if let Some(draft) = suggestions::other_tool_error(text) {
        collector.push(draft);
    }
    if collector.has_errors() {
        return None;
    }

    match yaml::parse(TEST_FILE_SOURCE, text) {
        Ok(root) => Some(root),
        Err(drafts) => {
            drafts.into_iter().for_each(|draft| collector.push(draft));
            None
        }
    }
}

fn into_errors(collector: Collector, sources: &[SourceText<'_>]) -> Diagnostics {
    match collector.finish(sources) {
        Err(diagnostics) => diagnostics,
        Ok(items) => Diagnostics { items, more: 0 },
    }
}

/// Settings from `defaults` that apply to all requests.
#[derive(Debug, Default)]
struct RequestDefaults<'n> {
    timeout: Duration,
    redirects: u32,
    /// The nodes of those two values, if the test has them.
    timeout_node: Option<&'n Node>,
    redirects_node: Option<&'n Node>,
    referer: Option<&'n Node>,
    pause_node: Option<&'n Node>,
    /// The client that requests imitate, such as `curl`.
    like: Option<&'n Node>,
    headers: Option<&'n Node>,
    auth: Option<&'n Node>,
    /// The think time after each request. It is set only while steps that get it are compiled.
    pause: Option<hyperscale_plan::Pause>,
}

/// The state of the pass that builds the plan. `'n` is the lifetime of the tree's nodes.
struct Compiler<'n> {
    options: &'n CompileOptions<'n>,
    includes: &'n include::Includes,
    missing_secret: MissingSecret,
    collector: Collector,

    /// The values of `vars` and `env`, with the methods that read a value at compile time.
    consts: Consts,
    /// The source in which the value of each constant begins. A path that starts with the constant
    /// is relative to that file.
    var_origins: BTreeMap<String, u16>,
    /// Declared environment variables without a value, as `env.NAME`.
    unset_env: Vec<String>,
    /// The environment variables that the test has marked as public.
    public_variables: Vec<String>,
    /// The base of relative URLs, without a trailing slash.
    target: Option<String>,
    replaced_targets: replaced_target::ReplacedTargets,
    defaults: RequestDefaults<'n>,
    /// The positions of the values in `defaults` that a step has inherited.
    used_values: BTreeSet<Span>,
    /// The positions in `metrics` that a step records.
    recorded_metrics: BTreeSet<usize>,
    inheriting_steps: credential_origins::InheritingSteps,
    /// Tags of all metrics.
    file_tags: Tags,
    blocks: BTreeMap<&'n str, blocks::Block<'n>>,
    used_blocks: BTreeSet<&'n str>,
    /// Whether a step sends on an open gRPC stream.
    sends_on_streams: bool,

    /// Names in scope for the steps that are being compiled.
    runtime: WorkflowNames,
    /// The unit of each variable of the current workflow that was last set to a duration.
    duration_units: BTreeMap<LocalIndex, &'static str>,
    /// Variables whose last assigned value does not come from a response.
    uncaptured_locals: BTreeSet<String>,
    /// While the setup is compiled, its variables that no step has assigned yet.
    unassigned_in_setup: BTreeSet<String>,

    // These lists move into the plan, whose steps refer to their items by index.
    secret_names: Vec<String>,
    data: Vec<DataSource>,
    metrics: Vec<Metric>,
    steps: Vec<StepName>,
    checks: Vec<CheckName>,
    scripts: Vec<hyperscale_plan::Script>,

    /// Steps by workflow and name, with the span of the first occurrence.
    step_indexes: BTreeMap<(u16, String), (StepIndex, Span)>,
    /// Checks by step and name.
    check_indexes: BTreeMap<(StepIndex, String), CheckIndex>,
    /// Scripts by path.
    known_scripts: BTreeMap<String, script::KnownScript>,
    known_schemas: schema::KnownSchemas,
    /// The columns of each file that a step saves to.
    saved_files: BTreeMap<String, Vec<String>>,
    /// Number of steps so far, with blocks expanded.
    step_count: usize,
    /// Total size of `blobs`.
    blob_bytes: usize,
    /// The features that a worker must support to run the plan.
    needs: Capabilities,
    /// The credentials that are written into the test, which the source text of results must lack.
    literal_credentials: Vec<Span>,

    // These values are returned beside the plan. `Compiled` describes them.
    secrets: Secrets,
    blobs: BTreeMap<BlobHash, Vec<u8>>,
    outputs: Vec<(String, String)>,
    detected_formats: BTreeMap<String, String>,
    sets_max_vus: bool,
}

impl<'n> Compiler<'n> {
    /// Creates a compiler with empty tables, which `build_plan` fills. `collector` has the
    /// diagnostics of the earlier passes.
    fn new(
        options: &'n CompileOptions<'n>,
        includes: &'n include::Includes,
        missing_secret: MissingSecret,
        collector: Collector,
    ) -> Self {
        Self {
            options,
            includes,
            missing_secret,
            collector,

            consts: Consts {
                vars: BTreeMap::new(),
                env: BTreeMap::new(),
                // These will be the names that have a value only while the test runs.
                declared: BTreeSet::new(),
                // This limits the total size of the values that are computed at compile time.
                budget: Budget::default(),
            },
            var_origins: BTreeMap::new(),
            unset_env: Vec::new(),
            public_variables: Vec::new(),
            target: None,
            replaced_targets: replaced_target::ReplacedTargets::default(),
            defaults: RequestDefaults::default(),
            used_values: BTreeSet::new(),
            recorded_metrics: BTreeSet::new(),
            inheriting_steps: credential_origins::InheritingSteps::default(),
            file_tags: Tags::default(),
            blocks: BTreeMap::new(),
            used_blocks: BTreeSet::new(),
            sends_on_streams: false,

            runtime: WorkflowNames::default(),
            duration_units: BTreeMap::new(),
            uncaptured_locals: BTreeSet::new(),
            unassigned_in_setup: BTreeSet::new(),

            secret_names: Vec::new(),
            data: Vec::new(),
            metrics: Vec::new(),
            steps: Vec::new(),
            checks: Vec::new(),
            scripts: Vec::new(),

            step_indexes: BTreeMap::new(),
            check_indexes: BTreeMap::new(),
            known_scripts: BTreeMap::new(),
            known_schemas: schema::KnownSchemas::default(),
            saved_files: BTreeMap::new(),
            step_count: 0,
            blob_bytes: 0,
            needs: Capabilities::default(),
            literal_credentials: Vec::new(),

            secrets: Secrets::default(),
            blobs: BTreeMap::new(),
            outputs: Vec::new(),
            detected_formats: BTreeMap::new(),
            sets_max_vus: false,
        }
    }

    /// Returns the value, or reports the error unless its position already has one.
    fn ok_or_report<T>(&mut self, result: Result<T, Draft>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(draft) => {
                self.collector.push_once(draft.link("values"));
                None
            }
        }
    }

    /// Reports an invalid value.
    fn error(&mut self, span: Span, message: impl Into<String>) {
        self.collector.push(Draft::error(span, message).link("values"));
    }

    /// Reads a value at compile time. Returns `None` if it is absent, or after reporting an error.
    fn read<'a, T>(
        &mut self,
        node: Option<&'a Node>,
        reader: impl FnOnce(&Consts, &'a Node) -> Result<T, Draft>,
    ) -> Option<T> {
        let result = reader(&self.consts, node?);
        self.ok_or_report(result)
    }

    /// Reads a key that takes one of several words. Validation has already reported an unknown
    /// word, so the caller may treat it like any other.
    fn read_choice(&mut self, node: Option<&Node>) -> Option<String> {
        self.read(node, Consts::text)
    }

    /// Reads an integer from `min` to `max`.
    fn read_integer(&mut self, node: Option<&Node>, min: u32, max: u32) -> Option<u32> {
        self.read(node, |consts, node| consts.count_u32(node, min, max))
    }
}

#[cfg(test)]
mod tests;
