//! The position of a step within its workflow, and the name that its metrics get from it.

use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use hyperscale_plan::limits::{NAME_CHARS_MAX, NAMED_STEPS_MAX, is_name};
use hyperscale_plan::{StepIndex, StepName, Tags};

use super::Compiler;
use super::fields::Fields;
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::Node;

/// A step as it is written, with its action picked out.
#[derive(Clone, Copy)]
pub(super) struct WrittenStep<'n> {
    /// The name of the action: `get` in `{ get: /cart, timeout: 1s }`.
    pub(super) action: &'n str,
    /// The key of the action, at which errors about the whole step point.
    pub(super) key: &'n Node,
    /// The value of the action: `/cart`.
    pub(super) value: &'n Node,
    /// All entries of the step, including options such as `timeout`.
    pub(super) fields: Fields<'n>,
}

/// The position in a workflow at which steps are compiled.
pub(super) struct StepContext<'n> {
    workflow: WorkflowIndex,
    /// The names of the workflow and the enclosing groups, each followed by `/`.
    pub(super) prefix: String,
    /// The number of enclosing lists of steps.
    pub(super) depth: usize,
    /// Tags of the file and the workflow.
    pub(super) tags: Tags,
    /// Enclosing blocks, innermost last.
    pub(super) blocks: Vec<&'n str>,
    /// The longest timeout of the workflow's requests so far; zero before the first request.
    pub(super) longest_timeout: Duration,
    /// Replaces the `name` of a request while it is compiled for one of the names in its data.
    pub(super) chosen_name: Option<String>,
}

impl StepContext<'_> {
    /// Returns the context at the top level of a workflow.
    pub(super) fn new(workflow: WorkflowIndex, name: &str, tags: Tags) -> Self {
        Self {
            workflow,
            prefix: format!("{name}/"),
            depth: 0,
            tags,
            blocks: Vec::new(),
            longest_timeout: Duration::ZERO,
            chosen_name: None,
        }
    }
}

impl<'n> Compiler<'n> {
    /// Adds a step to the plan's table of step names, and returns the index under which its metrics
    /// are recorded. `default_name` is called if `fields` has no `name`.
    pub(super) fn register_step(
        &mut self,
        default_name: impl FnOnce(&mut Self) -> Option<String>,
        key: &Node,
        fields: Fields<'n>,
        context: &StepContext<'n>,
    ) -> Option<StepIndex> {
        let name_node = fields.get("name");
        let name = match (name_node, &context.chosen_name) {
            (Some(_), Some(chosen)) => chosen.clone(),
            (Some(node), None) => self.read(Some(node), Consts::text)?,
            (None, _) => default_name(self)?.chars().take(NAME_CHARS_MAX).collect(),
        };

        let span = name_node.unwrap_or(key).span;
        if !is_name(&name) {
            let message =
                format!("the name of a step must have 1 to {NAME_CHARS_MAX} printable characters");
            self.collector.push_once(Draft::error(span, message).link("steps"));
            return None;
        }
        self.find_or_add_step(format!("{}{name}", context.prefix), span, fields, context)
    }

    /// Registers a step directly under the workflow, outside all groups.
    pub(super) fn register_workflow_step(
        &mut self,
        name: &str,
        key: &Node,
        context: &StepContext<'n>,
    ) -> Option<StepIndex> {
        let (workflow_name, _groups) = context.prefix.split_once('/')?;
        let top_level = StepContext::new(context.workflow, workflow_name, context.tags.clone());
        self.register_step(|_| Some(name.to_owned()), key, Fields::EMPTY, &top_level)
    }

    /// Steps with the same full name share one index, and the tags of the first one. The index is a
    /// position in `self.steps`, which becomes the plan's table of step names.
    fn find_or_add_step(
        &mut self,
        full_name: String,
        span: Span,
        fields: Fields<'n>,
        context: &StepContext<'n>,
    ) -> Option<StepIndex> {
        let lookup_key = (context.workflow.0, full_name.clone());
        if let Some(&(index, first_span)) = self.step_indexes.get(&lookup_key) {
            // Equal default names are normal, and equal spans mean that a block is used twice.
            if fields.has("name") && first_span != span {
                let draft = Draft::warning(span, format!("two steps have the name `{full_name}`"));
                self.collector.push(draft.note("their metrics are merged").link("steps"));
            }
            return Some(index);
        }

        if self.steps.len() >= NAMED_STEPS_MAX {
            let message = format!("a test can have up to {NAMED_STEPS_MAX} named requests");
            self.collector.push_once(Draft::error(span, message).link("limits"));
            return None;
        }

        let index = StepIndex(u16::try_from(self.steps.len()).unwrap_or(u16::MAX));
        let tags = self.tags(fields, &context.tags);
        let is_preparation = self.read(fields.get("preparation"), Consts::bool).unwrap_or(false);
        self.steps.push(StepName {
            workflow: context.workflow,
            name: full_name,
            tags,
            is_preparation,
        });
        self.step_indexes.insert(lookup_key, (index, span));
        Some(index)
    }

    /// Reads the timeout of a request, and keeps track of the longest one in the workflow.
    pub(super) fn request_timeout(
        &mut self,
        step: Fields<'n>,
        context: &mut StepContext<'n>,
    ) -> Duration {
        self.own_or_default(step.get("timeout"), self.defaults.timeout_node);
        let written = self.read(step.get("timeout"), Consts::positive_duration);
        let timeout = written.unwrap_or(self.defaults.timeout);
        context.longest_timeout = context.longest_timeout.max(timeout);
        timeout
    }
}
