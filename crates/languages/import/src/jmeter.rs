//! Reads JMeter plans: thread groups become workflows, controllers become nested steps, and
//! samplers become requests. The translation follows the behavior of JMeter 5.5.
//!
//! [`read`] works in five stages:
//!
//! 1. [`tree`] parses the XML into elements, and [`mod@include`] adds those of other files.
//! 2. [`survey`] finds out which variables the plan reads and sets.
//! 3. [`plan_variables`] gives the User Defined Variables their initial values.
//! 4. [`thread_group`] translates each group, descending through [`controller`] to [`sampler`].
//! 5. [`unread`] reports the properties that no stage has read.
//!
//! Because of the last stage, **reading a property has an effect**: it declares the property as
//! handled. Code therefore often reads a property before it knows that it needs the value.
//!
//! Two terms are used throughout. A *pass* is one run through the children of a controller, and an
//! *iteration* is a pass of the thread group.

mod apply_to;
mod assertion;
mod condition;
mod constant;
mod controller;
mod cursor;
mod data;
mod extractor;
mod function;
mod http;
mod include;
mod jdbc;
mod load;
mod match_list;
mod pattern;
mod plan_variables;
mod processor;
mod sampler;
mod scope;
mod script;
mod session;
mod steps;
mod survey;
mod template;
#[cfg(test)]
mod tests;
mod thread_group;
mod timer;
mod tree;
mod unread;

use std::collections::{BTreeMap, BTreeSet};

use self::data::DataSources;
use self::match_list::MatchList;
use self::thread_group::ThreadGroup;
pub(crate) use self::tree::declared_encoding;
use self::tree::{Element, XmlError};
use crate::model::Test;
use crate::step::Step;

/// The variable in which JMeter keeps whether the last sampler succeeded.
const LAST_SAMPLE_OK: &str = "JMeterThread.last_sample_ok";

/// The reason why a plan cannot be imported at all.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JMeterError {
    #[error(transparent)]
    Xml(#[from] XmlError),
    #[error("it has no test plan")]
    NoTestPlan,
}

/// Adds the workflows of a plan to a test.
pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), JMeterError> {
    let mut top_level = tree::parse(text)?;
    let plan = top_level
        .iter_mut()
        .find(|element| element.kind() == "TestPlan")
        .ok_or(JMeterError::NoTestPlan)?;
    include::expand_includes(plan, test, 0);

    let mut reader = Reader::new(plan, test);
    reader.survey_plan();
    reader.set_initial_value(LAST_SAMPLE_OK, "true");
    reader.set_client_defaults();
    reader.define_plan_variables();
    reader.add_thread_groups();

    plan.mark_used();
    unread::report_unread_properties(plan, &mut test.report);
    Ok(())
}

/// The state of a translation. Each submodule adds the methods for its kind of element.
///
/// The lifetimes are those of the test, of its options, and of the plan's elements.
struct Reader<'t, 'o, 'e> {
    test: &'t mut Test<'o>,
    plan: &'e Element,
    /// Set if the plan has no enabled sampler, so the disabled ones are all there is to import.
    keeps_disabled_samplers: bool,

    /// The variables that any element of the plan reads.
    read_variables: BTreeSet<String>,
    /// The variables that elements set while the plan runs, and that are thus not constants.
    assigned_variables: BTreeSet<String>,
    /// The variables for which an extractor keeps all matches.
    match_lists: BTreeMap<String, MatchList>,
    has_cookie_manager: bool,

    /// Steps that must run before the step that is being built. An expression cannot set a
    /// variable, so a function such as `__counter` leaves its assignment here. The code that
    /// finishes the step takes them out.
    pending_steps: Vec<Step>,
    /// A number for each element or function call that has state, by the address of its text.
    state_owners: BTreeMap<usize, usize>,
    data_sources: DataSources,
    /// How far earlier thread groups have advanced each [`cursor`], or `None` if that varies.
    cursor_offsets: BTreeMap<String, Option<u64>>,
    /// The thread group that is being translated.
    group: ThreadGroup<'e>,
}

impl<'t, 'o, 'e> Reader<'t, 'o, 'e> {
    fn new(plan: &'e Element, test: &'t mut Test<'o>) -> Self {
        Self {
            test,
            plan,
            keeps_disabled_samplers: !plan.has_enabled_requests(),

            read_variables: BTreeSet::new(),
            assigned_variables: BTreeSet::new(),
            match_lists: BTreeMap::new(),
            has_cookie_manager: false,

            pending_steps: Vec::new(),
            state_owners: BTreeMap::new(),
            data_sources: DataSources::default(),
            cursor_offsets: BTreeMap::new(),
            group: ThreadGroup::default(),
        }
    }

    /// Counts an element in the report. It counts only once, even if several thread groups or
    /// Module Controllers use it.
    fn count_translated(&mut self, element: &Element) {
        if element.mark_used() {
            self.test.report.elements.add(true);
        }
    }

    /// Reports why an element is not translated, and counts it unless it has been counted before.
    fn count_untranslated(&mut self, element: &Element, message: &str) {
        element.mark_subtree_read();
        if element.mark_used() {
            self.test.report.count_untranslated_element(&element.place(), message);
        } else {
            self.note_difference(element, message);
        }
    }

    /// Reports the samplers of a subtree as left out or, if it has none, the element itself.
    fn leave_out(&mut self, element: &Element, reason: &str) {
        let mut samplers = element.enabled_subtree();
        samplers.retain(|element| element.is_step() && !element.is_controller());

        for sampler in &samplers {
            self.test.report.leave_out_request(&sampler.place(), reason);
        }
        if samplers.is_empty() {
            self.count_untranslated(element, &format!("left out: {reason}"));
        }
        element.mark_subtree_read();
    }

    fn note_difference(&mut self, element: &Element, message: &str) {
        self.test.report.note_difference(&element.place(), message);
    }

    fn remark(&mut self, element: &Element, message: &str) {
        self.test.report.remark(&element.place(), message);
    }

    /// Declares a variable in which each VU keeps state for an element, and returns its name. The
    /// same element and `name` always give the same variable.
    fn state_variable(&mut self, owner: &Element, name: &str, initial: &str) -> String {
        self.state_variable_at(owner.kind(), name, initial)
    }

    /// Like [`Self::state_variable`], for any part of the plan. `owner` must be a slice of the
    /// plan's own text, because its address tells it from other parts that read the same.
    fn state_variable_at(&mut self, owner: &str, name: &str, initial: &str) -> String {
        let next_number = self.state_owners.len();
        let number = self.state_owners.entry(owner.as_ptr().addr()).or_insert(next_number);

        // The part after a line break makes a name unique, and is dropped in the test file.
        let variable = format!("{name}\n{number}");
        self.set_initial_value(&variable, initial);
        variable
    }

    /// Sets the expression for the value that a variable has until a step assigns it.
    fn set_initial_value(&mut self, variable: &str, expr: &str) {
        self.test.initial_expressions.insert(variable.to_owned(), expr.to_owned());
    }
}
