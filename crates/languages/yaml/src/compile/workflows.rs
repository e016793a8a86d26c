//! Workflows: named lists of steps, each with its own load.
//!
//! A workflow can read the values that the workflows before it publish, wherever they are in the
//! file. So all workflows are outlined first, and their steps are compiled afterward.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_expr::WorkflowNames;
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::limits::WORKFLOWS_MAX;
use hyperscale_plan::units::shorten;
use hyperscale_plan::{After, Load, OnError, Plan, Publish, Workflow};

use super::Compiler;
use super::fields::Fields;
use super::lifecycle::{LifecycleEntries, shared_variables};
use super::names::{IDENTIFIER_BYTES_MAX, unknown_name};
use super::step_context::StepContext;
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::{Kind, Node};

const GRACEFUL_STOP_DEFAULT: Duration = Duration::from_secs(30);
const CORES_MAX: u32 = 1_000_000;

/// Takes the place of an invalid load, so that the rest of the file can be checked.
const LOAD_AFTER_ERROR: Load = Load::Once { max_duration: Duration::from_secs(1) };

/// A workflow before its steps are read.
struct Outline<'n> {
    index: WorkflowIndex,
    name: &'n str,
    key: &'n Node,
    fields: Fields<'n>,
    /// The workflows that it waits for directly.
    after: After,
    /// The names of its variables.
    locals: Vec<String>,
    /// The variables that later workflows can read.
    publish: Vec<Publish>,
}

impl<'n> Compiler<'n> {
    /// Compiles all workflows. `lifecycle` adds the top-level `setup` and `teardown` as the first
    /// and the last one.
    pub(super) fn workflows(
        &mut self,
        file: Fields<'n>,
        lifecycle: &'n LifecycleEntries,
    ) -> Vec<Workflow> {
        let Some(outlines) = self.outlines(file, lifecycle) else { return Vec::new() };
        let ancestors = ancestors_of(&outlines);
        self.refuse_cycles(&outlines, &ancestors);

        self.enter_test_scope(&outlines);
        let default_pause = self.default_pause(file);

        let mut workflows = Vec::with_capacity(outlines.len());
        for (outline, ancestors) in outlines.iter().zip(&ancestors) {
            self.enter_workflow_scope(outline, &outlines, ancestors);
            // The top-level `setup` and `teardown` have no think time.
            let is_regular = file.below("workflows").has(outline.name);
            self.defaults.pause = if is_regular { default_pause } else { None };

            let workflow = if lifecycle.is_setup(outline.name) {
                self.setup_workflow(outline)
            } else {
                self.workflow(outline)
            };
            // These report a `pause: { until: … }` that cannot bring VUs together, a `fail` that
            // the workflow's `on_error: abort` does not cover, and `stop: session` in `each_vu`.
            self.warn_of_missed_rendezvous(outline.fields, &workflow);
            self.warn_of_fail_without_abort(outline.fields, &workflow);
            self.refuse_restart_in_each_vu(outline.fields, &workflow);
            // This records which variables hold a timestamp. Workflows are compiled in the order of
            // `outlines`, regardless of `after`, so only those that follow in this list can use
            // that.
            self.publish_times(outline.index);
            workflows.push(workflow);
        }

        // The top-level `setup` implicitly publishes the variables that other workflows read.
        lifecycle.publish_used_variables(&mut workflows);
        workflows
    }

    /// Outlines each workflow. Returns `None` if `workflows` is missing or has too many entries.
    fn outlines(
        &mut self,
        file: Fields<'n>,
        lifecycle: &'n LifecycleEntries,
    ) -> Option<Vec<Outline<'n>>> {
        let (section_key, section) = file.entry("workflows")?;
        let written = Fields::of(section);
        // Validation has already reported a list in place of the mapping.
        if written.is_empty() && !matches!(section.kind, Kind::List(_)) {
            let draft = Draft::error(section_key.span, "a test needs at least one workflow");
            self.collector.push_once(draft.link("workflows"));
        }

        // The top-level `setup` goes before the written workflows, and `teardown` after them.
        let entries = lifecycle.around(written);
        if entries.len() > WORKFLOWS_MAX {
            let message = format!("a test can have up to {WORKFLOWS_MAX} workflows");
            self.collector.push(Draft::error(section_key.span, message).link("limits"));
            return None;
        }

        let names: Vec<&str> = entries.iter().map(|(name, ..)| *name).collect();
        let mut outlines = Vec::with_capacity(entries.len());
        for (name, key, node) in entries {
            self.check_workflow_name(name, key.span);
            let index = workflow_index(outlines.len());
            let fields = Fields::of(node);
            let mut after = self.after(name, fields, &names);
            // All other workflows wait for the `setup`, and the `teardown` waits for all others.
            lifecycle.add_dependencies(name, index, &mut after);
            // The locals are the variables that the steps assign, and the parameters of their
            // blocks.
            let locals = self.find_locals(fields);
            let publish = self.publish(key, fields, &locals);
            outlines.push(Outline { index, name, key, fields, after, locals, publish });
        }
        Some(outlines)
    }

    fn check_workflow_name(&mut self, name: &str, span: Span) {
        let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c))
            && name.len() <= IDENTIFIER_BYTES_MAX;
        if !is_valid {
            let message = format!("`{}` is not a valid name for a workflow", shorten(name));
            let note = format!(
                "use up to {IDENTIFIER_BYTES_MAX} letters, digits, `_` and `-`, \
                 starting with a letter"
            );
            self.collector.push_once(Draft::error(span, message).note(note));
        }
    }

    /// Reads the workflows that the workflow `own_name` waits for. With `after: { any: […] }`, it
    /// starts however they have ended.
    fn after(&mut self, own_name: &str, fields: Fields<'n>, names: &[&str]) -> After {
        let Some(node) = fields.get("after") else { return After::default() };
        let any_end = matches!(node.kind, Kind::Map(_));
        let list = if any_end { Fields::of(node).get("any") } else { Some(node) };

        let mut workflows = Vec::new();
        for (name, node) in self.read(list, Consts::texts).unwrap_or_default() {
            if name == own_name {
                let draft = Draft::error(node.span, "a workflow cannot wait for itself");
                self.collector.push(draft.link("after"));
                continue;
            }

            match names.iter().position(|known| *known == name).map(workflow_index) {
                Some(index) if workflows.contains(&index) => {}
                Some(index) => workflows.push(index),
                None => {
                    let others = names.iter().copied().filter(|name| *name != own_name);
                    let draft = unknown_name(node.span, "workflow", &name, others);
                    self.collector.push(draft.link("after"));
                }
            }
        }
        After { workflows, any_end }
    }

    /// Reports the workflows that are their own ancestors, and so could never start.
    fn refuse_cycles(&mut self, outlines: &[Outline<'n>], ancestors: &[BTreeSet<WorkflowIndex>]) {
        let mut cycle = Vec::new();
        for (outline, ancestors) in outlines.iter().zip(ancestors) {
            if ancestors.contains(&outline.index) {
                cycle.push(outline);
            }
        }
        let Some(first) = cycle.first() else { return };

        let names: Vec<&str> = cycle.iter().map(|outline| outline.name).collect();
        let span = first.fields.entry("after").map_or(first.key.span, |(key, _)| key.span);
        let draft = Draft::error(span, "workflows depend on each other in a cycle")
            .note(format!("workflows in the cycle: {}", names.join(", ")));
        self.collector.push(draft.link("after"));
    }

    /// Puts the names in scope that all workflows can read: secrets and data sources.
    fn enter_test_scope(&mut self, outlines: &[Outline<'n>]) {
        // The error for an unknown variable names the first workflow that does have it.
        let mut elsewhere = BTreeMap::new();
        for outline in outlines {
            for local in &outline.locals {
                elsewhere.entry(local.clone()).or_insert_with(|| outline.name.to_owned());
            }
        }

        let data = std::mem::take(&mut self.runtime.data);
        let secrets = self.secret_names.clone();
        self.runtime = WorkflowNames {
            secrets,
            data,
            workflow_by_variable: elsewhere,
            ..WorkflowNames::default()
        };
    }

    /// Puts a workflow's variables in scope, and the values that its ancestors publish.
    fn enter_workflow_scope(
        &mut self,
        current: &Outline<'n>,
        outlines: &[Outline<'n>],
        ancestors: &BTreeSet<WorkflowIndex>,
    ) {
        self.runtime.locals.clone_from(&current.locals);
        self.uncaptured_locals.clear();
        self.runtime.published.clear();
        self.runtime.unawaited_workflows.clear();

        for other in outlines {
            if ancestors.contains(&other.index) {
                let names = other.publish.iter().map(|value| value.name.clone()).collect();
                self.runtime.published.insert(other.name.to_owned(), (other.index, names));
            } else if other.index != current.index {
                self.runtime.unawaited_workflows.push(other.name.to_owned());
            }
        }
        self.allow_qualified_setup_names();
    }

    /// Compiles the top-level `setup`, and puts its variables in scope for all later workflows.
    fn setup_workflow(&mut self, outline: &Outline<'n>) -> Workflow {
        // Names with a dot are the parameters of blocks.
        let variables = outline.locals.iter().filter(|name| !name.contains('.'));
        self.unassigned_in_setup = variables.cloned().collect();
        let setup = Workflow { on_error: OnError::FailTest, ..self.workflow(outline) };
        self.unassigned_in_setup.clear();

        self.runtime.shared = shared_variables(&setup);
        setup
    }

    /// Compiles the steps, the load and the settings of one workflow.
    fn workflow(&mut self, outline: &Outline<'n>) -> Workflow {
        let fields = outline.fields;
        let each_vu = fields.below("each_vu");
        let tags = self.tags(fields, &self.file_tags.clone());
        // The context names the steps, and collects the longest timeout of their requests.
        let mut context = StepContext::new(outline.index, outline.name, tags);

        // The steps are compiled before the VU's setup, because that order determines the indexes
        // in the plan. They must already know which variables of that setup hold a timestamp.
        self.note_initial_times(each_vu.get("setup"));
        let steps = self.nested_steps(fields, "steps", &mut context);
        if let Some((key, node)) = fields.entry("steps")
            && matches!(&node.kind, Kind::List(items) if items.is_empty())
        {
            let draft = Draft::error(key.span, "the list of steps is empty");
            self.collector.push_once(draft.link("steps"));
        }

        // `each_vu` and `finally` have no think time.
        self.defaults.pause = None;
        // A VU first copies each variable of the top-level `setup` that this workflow also assigns,
        // such as a token that it renews.
        let mut vu_setup = self.copies_of_shared_variables();
        vu_setup.extend(self.nested_steps(each_vu, "setup", &mut context));
        let vu_teardown = self.nested_steps(each_vu, "teardown", &mut context);
        let finally = self.nested_steps(fields, "finally", &mut context);

        // The load comes last, because the VUs that an arrival rate needs depend on the timeouts.
        let has_requests = !context.longest_timeout.is_zero();
        let timeout = if has_requests { context.longest_timeout } else { self.defaults.timeout };
        // Validation has already reported a missing `load`.
        let load = fields.entry("load").and_then(|(key, node)| self.load(key, node, timeout));

        Workflow {
            name: outline.name.to_owned(),
            after: outline.after.clone(),
            load: load.unwrap_or(LOAD_AFTER_ERROR),
            steps,
            locals: outline.locals.clone(),
            publish: outline.publish.clone(),
            start_after: self.read(fields.get("start_after"), Consts::duration).unwrap_or_default(),
            graceful_stop: self.graceful_stop(fields),
            cores: self.cores(fields),
            // This is the most that the running load may be scaled to, in percent of its planned
            // size.
            ceiling: self.read(fields.get("ceiling"), Consts::ceiling),
            is_directed: false,
            on_error: self.on_error(fields).unwrap_or_default(),
            vu_setup,
            vu_teardown,
            finally,
        }
    }

    fn graceful_stop(&mut self, fields: Fields<'n>) -> Duration {
        let written = self.read(fields.get("graceful_stop"), Consts::duration);
        written.unwrap_or(GRACEFUL_STOP_DEFAULT)
    }

    /// Returns `None` for `cores: auto`, which is the default.
    fn cores(&mut self, fields: Fields<'n>) -> Option<u32> {
        let node = fields.get("cores")?;
        if self.consts.text(node).is_ok_and(|text| text == "auto") {
            return None;
        }
        self.read_integer(Some(node), 1, CORES_MAX)
    }

    /// Rejects a `ceiling`, the most that a running load may be scaled to, if it is invalid for
    /// its load.
    pub(super) fn check_ceilings(&mut self, file: Fields<'n>, plan: &Plan) {
        // After an error, a load may be only a default.
        if self.collector.has_errors() {
            return;
        }

        for (position, workflow) in plan.workflows.iter().enumerate() {
            let fields = file.below("workflows").below(&workflow.name);
            if let Some(problem) = plan.ceiling_problem(workflow_index(position))
                && let Some((key, _)) = fields.entry("ceiling")
            {
                self.collector.push(Draft::error(key.span, problem).link("workflows"));
            }
        }
    }
}

/// Returns the ancestors of each workflow: those that it waits for, directly or through others.
fn ancestors_of(outlines: &[Outline<'_>]) -> Vec<BTreeSet<WorkflowIndex>> {
    let mut all = Vec::with_capacity(outlines.len());
    for outline in outlines {
        let mut ancestors = BTreeSet::new();
        let mut pending = outline.after.workflows.clone();
        while let Some(index) = pending.pop() {
            if ancestors.insert(index)
                && let Some(ancestor) = outlines.get(usize::from(index.0))
            {
                pending.extend(&ancestor.after.workflows);
            }
        }
        all.push(ancestors);
    }
    all
}

/// A position always fits, because a test has at most [`WORKFLOWS_MAX`] workflows.
fn workflow_index(position: usize) -> WorkflowIndex {
    WorkflowIndex(u16::try_from(position).unwrap_or(u16::MAX))
}
