//! Builds the plan from the merged tree, by reading its sections in the order of their
//! dependencies.

use std::collections::BTreeMap;

use hyperscale_plan::limits::{NAME_CHARS_MAX, is_name};
use hyperscale_plan::{Capabilities, NetSettings, PLAN_FORMAT, Plan, Policies, RunSettings, Tags};

use super::Compiler;
use super::blocks::Block;
use super::call::sends_on_streams;
use super::data::ends_with_rows;
use super::environments::ChosenEnvironment;
use super::fields::{Fields, first_byte};
use super::lifecycle::LifecycleEntries;
use super::locals::collect_runtime_names;
use super::preparation::mark_preparation;
use crate::consts::{Consts, expected};
use crate::keys::TEST;
use crate::validation::Validator;
use crate::yaml::{Kind, Node};

/// The number of characters of a file's name that the default name of a test keeps.
const DEFAULT_NAME_CHARS_MAX: usize = 200;

impl<'n> Compiler<'n> {
    /// Builds the plan, which is only usable if no error has been reported. `text` is the source of
    /// the test file, and `lifecycle` has its top-level `setup` and `teardown`.
    pub(super) fn build_plan(
        &mut self,
        root: &'n Node,
        lifecycle: &'n LifecycleEntries,
        text: &str,
        environment: Option<ChosenEnvironment>,
        earlier_targets: &[String],
    ) -> Plan {
        let file = Fields::of(root);
        let mut plan = empty_plan();
        self.read_constants_and_validate(root);
        // Compilation goes on after errors, unless the collector has no room for more of them.
        if self.collector.is_full() {
            return plan;
        }

        plan.name = self.test_name(root, environment.as_ref());
        plan.description = self.read(file.get("description"), Consts::text);
        plan.labels = self.labels(file);

        // Steps refer to these sections, so they are read before the workflows.
        self.read_target(file);
        self.note_replaced_targets(earlier_targets);
        self.read_secrets(file);
        self.http_settings(file).write(&mut plan.protocols);
        plan.net = self.net_settings(file);
        self.read_request_defaults(file);
        self.read_custom_metrics(file);
        self.file_tags = self.tags(file, &Tags::default());
        self.read_data_sources(file);
        self.blocks =
            file.below("blocks").iter().map(|(name, _, node)| (name, Block(node))).collect();
        self.sends_on_streams = sends_on_streams(root);

        plan.workflows = self.workflows(file, lifecycle);
        // With a `setup` or a `teardown`, the policies make the test fail if all other requests
        // fail.
        plan.net.credential_origins = self.credential_origins(file);
        plan.net.replaced = self.finish_replaced_targets(file);
        self.refuse_unused_defaults(file);
        self.refuse_unread_declarations(root);
        self.report_unused_blocks(file);
        self.read_outputs(file);
        // `needs` lists the features that a worker must support, including functions in
        // expressions.
        self.move_tables_into(&mut plan);

        // The remaining sections depend on the compiled loads and steps.
        plan.net.bandwidth = self.bandwidth_limits(file, &plan);
        plan.run = self.run_settings(file, &plan);
        // This reports data sources that are unused, or have too few unique rows for the load.
        self.check_data_use(file, &plan);
        // A pausing VU cannot start an iteration, so this raises each default `max_vus`, unless the
        // additional VUs would need unique rows.
        self.allow_for_think_time(file, &mut plan);
        // A ceiling is the most that a running load may be scaled to.
        self.check_ceilings(file, &plan);
        plan.policies.ends_with_rows = ends_with_rows(file, &plan);
        mark_preparation(&mut plan);
        plan.thresholds = self.thresholds(file, &plan);
        if let Some(environment) = &environment {
            environment.thresholds.remove_replaced(file, &mut plan.thresholds);
        }
        self.check_metric_names(file, &plan);

        if !self.collector.has_errors() {
            // This embeds the masked source if it fits, and reports a plan that is too large or
            // cannot be decoded again.
            self.prepare_for_storage(&mut plan, text);
        }
        plan
    }

    /// Validates the tree against the table of keys. The constants are read first, because the type
    /// of a value such as `${vars.users}` can only be checked once they are known.
    fn read_constants_and_validate(&mut self, root: &'n Node) {
        if !matches!(root.kind, Kind::Map(_)) {
            let note = "the smallest test: `workflows: { w: { load: { vus: 1, duration: 10s }, \
                        steps: [ { get: \"http://127.0.0.1\" } ] } }`";
            self.collector.push(expected(root, "a mapping").note(note).link("the-file"));
        }

        collect_runtime_names(root, &mut self.consts.declared);
        self.read_env(Fields::of(root));
        self.read_vars(Fields::of(root));

        let mut validator = Validator {
            protocols: self.options.protocols,
            consts: &self.consts,
            collector: &mut self.collector,
            needs: &mut self.needs,
        };
        validator.check_section(root, &TEST, first_byte(root));
    }

    fn test_name(&mut self, root: &Node, environment: Option<&ChosenEnvironment>) -> String {
        let node = Fields::of(root).get("name");
        let mut name = self.read(node, Consts::text).unwrap_or_else(|| self.default_test_name());

        // The history and baselines know a test by its name, and must not mix environments.
        let is_overridden = self.options.sets.iter().any(|(path, _)| path == "name");
        if let Some(environment) = environment
            && !environment.names_test
            && !is_overridden
        {
            name = format!("{name} ({})", environment.name);
        }

        if !is_name(&name) {
            let span = node.map_or(first_byte(root), |node| node.span);
            let message =
                format!("the name of a test must have 1 to {NAME_CHARS_MAX} printable characters");
            self.error(span, message);
        }
        name
    }

    /// Returns the name of the file without its folder and extension.
    fn default_test_name(&self) -> String {
        let file = self.options.name.rsplit(['/', '\\']).next().unwrap_or_default();
        let stem = file.strip_suffix(".yaml").or_else(|| file.strip_suffix(".yml")).unwrap_or(file);
        let stem: String = stem.chars().take(DEFAULT_NAME_CHARS_MAX).collect();
        if stem.is_empty() { "test".to_owned() } else { stem }
    }

    fn labels(&mut self, file: Fields<'n>) -> BTreeMap<String, String> {
        let mut labels = BTreeMap::new();
        for (name, _, node) in file.below("labels").iter() {
            if let Some(value) = self.read(Some(node), Consts::text) {
                labels.insert(name.to_owned(), value);
            }
        }
        labels
    }

    /// Hands over what the steps refer to. The constants are copied, as later sections read them.
    fn move_tables_into(&mut self, plan: &mut Plan) {
        plan.vars = self.consts.vars.clone();
        plan.env = self.consts.env.clone();
        plan.secrets = std::mem::take(&mut self.secret_names);
        plan.data = std::mem::take(&mut self.data);
        plan.scripts = std::mem::take(&mut self.scripts);
        plan.steps = std::mem::take(&mut self.steps);
        plan.checks = std::mem::take(&mut self.checks);
        plan.metrics = std::mem::take(&mut self.metrics);
        plan.needs = std::mem::take(&mut self.needs);
    }
}

fn empty_plan() -> Plan {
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
        run: RunSettings::default(),
        policies: Policies::default(),
        needs: Capabilities::default(),
        source: None,
        invocation: None,
    }
}
