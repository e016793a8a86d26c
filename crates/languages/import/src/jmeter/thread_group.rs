//! Translates each thread group into a workflow, whose VUs take the place of its threads.

use std::collections::{BTreeMap, BTreeSet};

use super::sampler::ends_iteration;
use super::scope::Scope;
use super::steps::assign;
use super::survey::Effects;
use super::tree::Element;
use super::{LAST_SAMPLE_OK, Reader};
use crate::model::Workflow;
use crate::step::Step;
use crate::yaml::Yaml;

/// What is known about the thread group that is being translated.
#[derive(Default)]
pub(super) struct ThreadGroup<'e> {
    pub(super) name: String,
    pub(super) threads: u64,
    /// Number of iterations of each thread, or `None` if it is not known in advance.
    pub(super) iterations: Option<u64>,
    /// Whether "Same user on each iteration" is off.
    pub(super) is_new_user_per_iteration: bool,
    /// Whether the threads are stopped at a certain time.
    pub(super) has_duration: bool,

    /// Whether an error or a Flow Control Action can end an iteration early.
    /// The next iteration must then reset the controllers inside an unfinished If Controller.
    pub(super) may_end_iteration_early: bool,
    /// For each variable, the number of places in the group that set it.
    pub(super) assignments_per_variable: BTreeMap<String, usize>,
    /// For each file, the number of data sets in the group that read it.
    pub(super) data_sets_per_file: BTreeMap<&'e str, usize>,

    /// Steps that elements at any depth need at the start of each iteration.
    pub(super) iteration_start: Vec<Step>,
    /// For each variable that is a column of a data source, the expression that reads it.
    pub(super) columns: BTreeMap<String, String>,
    /// The match lists that every iteration has captured before the current step.
    pub(super) captured_lists: BTreeSet<String>,
    /// The managers, such as Cookie Managers, that the samplers so far use.
    pub(super) managers: Vec<&'e Element>,
    /// How often one iteration advances each cursor, or `None` if that varies.
    pub(super) cursor_advances: BTreeMap<String, Option<u64>>,
}

impl<'e> ThreadGroup<'e> {
    /// Collects the facts about the group's elements that must be known before any is translated.
    fn survey(&mut self, children: &[&'e Element]) {
        for element in children.iter().flat_map(|child| child.enabled_subtree()) {
            self.may_end_iteration_early |= ends_iteration(element);

            let effects = Effects::of(element);
            for name in effects.assigned_variables {
                *self.assignments_per_variable.entry(name).or_default() += 1;
            }
            if let Some(file) = effects.data_file {
                *self.data_sets_per_file.entry(file).or_default() += 1;
            }
        }
    }
}

/// What a thread does after a sampler has failed.
#[derive(Clone, Copy, PartialEq)]
enum OnError {
    Continue,
    EndIteration,
    EndVu,
    Abort,
}

impl OnError {
    fn of(group: &Element) -> Self {
        match group.text("ThreadGroup.on_sample_error") {
            "startnextloop" => Self::EndIteration,
            "stopthread" => Self::EndVu,
            "stoptest" | "stoptestnow" => Self::Abort,
            _ => Self::Continue,
        }
    }

    /// Returns the value of `on_error` in the test file, if the key is needed.
    const fn keyword(self) -> Option<&'static str> {
        match self {
            Self::Continue => None,
            Self::EndIteration => Some("end-iteration"),
            Self::EndVu => Some("end-vu"),
            Self::Abort => Some("abort"),
        }
    }
}

impl<'e> Reader<'_, '_, 'e> {
    /// Adds a workflow for each thread group, in the order in which the groups start.
    pub(super) fn add_thread_groups(&mut self) {
        let mut groups = Vec::new();
        let mut plan_wide = Vec::new();
        for element in self.enabled_children(self.plan) {
            if element.kind().ends_with("ThreadGroup") {
                groups.push(element);
            } else if element.is_step() {
                self.leave_out(element, "an element outside all thread groups does not run");
            } else {
                plan_wide.push(element);
            }
        }

        groups.sort_by_key(|group| default_stage(group));
        let runs_consecutively = self.plan.is_true("TestPlan.serialize_threadgroups");
        for (group, number) in groups.into_iter().zip(1..) {
            let stage = if runs_consecutively { number } else { default_stage(group) };
            if let Some(workflow) = self.translate_thread_group(group, &plan_wide) {
                self.test.workflows.push(Workflow { stage, ..workflow });
            }
        }
    }

    /// Returns the workflow for a group, or `None` if the group has no threads. `plan_wide` has the
    /// elements directly below the plan, which JMeter adds to the children of each group.
    fn translate_thread_group(
        &mut self,
        group: &'e Element,
        plan_wide: &[&'e Element],
    ) -> Option<Workflow> {
        let on_error = OnError::of(group);
        let same_user = group.text("ThreadGroup.same_user_on_next_iteration");
        // The translation of the group's controllers, samplers, and data sets shares this state.
        self.group = ThreadGroup {
            name: group.name().to_owned(),
            is_new_user_per_iteration: same_user == "false",
            may_end_iteration_early: on_error == OnError::EndIteration,
            ..ThreadGroup::default()
        };

        let mut workflow = Workflow::single_iteration(group.name(), Vec::new());
        if let Some(keyword) = on_error.keyword() {
            workflow.keys.push(("on_error", Yaml::plain(keyword)));
        }

        // This replaces the single iteration with the group's load, and fills in `threads`,
        // `iterations`, and `has_duration` of `self.group`.
        self.set_load(group, &mut workflow);
        if self.group.threads == 0 {
            self.remark(group, "left out: a thread group without threads");
            // This keeps the group's settings and children from being reported one by one.
            group.mark_subtree_read();
            return None;
        }
        if matches!(on_error, OnError::EndVu | OnError::Abort) {
            // A thread may stop before it reaches its loop count, so the number of data rows and
            // counter values that the group uses is unknown.
            self.group.iterations = None;
        }

        let children = [&self.enabled_children(group), plan_wide].concat();
        self.group.survey(&children);
        workflow.steps = self.iteration_steps(&children, on_error);
        // The pass that resolves variables needs these to read them from their data sources.
        workflow.columns = std::mem::take(&mut self.group.columns);
        if self.group.has_duration {
            self.stop_on_time(group, &mut workflow);
        }

        // Later groups continue in shared data files and counters where this group ends, if that
        // position is known before the test runs.
        self.update_cursor_offsets();
        Some(workflow)
    }

    fn iteration_steps(&mut self, children: &[&'e Element], on_error: OnError) -> Vec<Step> {
        // The children are translated first, because they decide what must precede them.
        let mut pass = self.translate_children(children, &Scope::default());

        let mut steps = Vec::from_iter(self.clear_session_step());
        if on_error == OnError::EndIteration && self.read_variables.contains(LAST_SAMPLE_OK) {
            // A failure that ends an iteration is not visible in the next iteration.
            steps.push(assign(LAST_SAMPLE_OK, "true"));
        }
        steps.append(&mut self.group.iteration_start);
        steps.extend(pass.take_steps());
        steps
    }
}

/// Returns when a group runs: setUp groups first, and tearDown groups last. Groups with the same
/// stage run together. Stage 0 belongs to the workflow that computes the plan's variables.
fn default_stage(group: &Element) -> usize {
    match group.kind() {
        "SetupThreadGroup" => 1,
        "PostThreadGroup" => 3,
        _ => 2,
    }
}
