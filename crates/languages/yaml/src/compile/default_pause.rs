//! `defaults.pause`, which compiles to a `pause` step after each request.

use hyperscale_plan::{Action, Pause, Step};

use super::Compiler;
use super::fields::Fields;
use crate::yaml::Node;

impl<'n> Compiler<'n> {
    pub(super) fn default_pause(&mut self, file: Fields<'n>) -> Option<Pause> {
        let pause = self.pause(file.below("defaults").get("pause")?)?;
        let is_off = matches!(pause, Pause::Constant(time) if time.is_zero());
        (!is_off).then_some(pause)
    }

    /// Returns the pause to insert after a step. A written pause that always runs replaces it.
    pub(super) fn default_pause_between(
        &mut self,
        step: &Node,
        next: Option<&Node>,
    ) -> Option<Pause> {
        let node = self.defaults.pause_node?;
        let sends =
            Fields::of(step).iter().any(|(key, ..)| key == "parallel" || self.is_request(key));
        let is_replaced = next
            .map(Fields::of)
            .is_some_and(|next| next.get("pause").is_some() && next.get("when").is_none());
        if !sends || is_replaced {
            return None;
        }

        self.used_values.insert(node.span);
        self.defaults.pause
    }
}

/// Appends a pause that is skipped whenever the step is.
pub(super) fn followed_by_pause(mut step: Step, pause: Pause) -> Vec<Step> {
    let when = step.when.take();
    let steps = vec![step, Step { when: None, name: None, action: Action::Pause(pause) }];
    if when.is_none() {
        return steps;
    }
    vec![Step { when, name: None, action: Action::Group(steps) }]
}
