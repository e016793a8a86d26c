//! `pause: { until: 10s }`, after which all VUs of a workflow continue at the same instant.
//!
//! The instant is fixed in advance, so workers exchange no messages, and a lost VU blocks no other.

use std::time::Duration;

use hyperscale_plan::expr::{BinaryOp, Expr, Piece, Template, Value, Var};
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{Action, Load, Step, Workflow};

use super::Compiler;
use super::fields::{Fields, items};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::keys::RENDEZVOUS;
use crate::yaml::Node;

const KEYS: [&str; 2] = ["until", "every"];

impl Compiler<'_> {
    pub(super) fn is_rendezvous(pause: Fields<'_>) -> bool {
        pause.iter().any(|(name, ..)| KEYS.contains(&name))
    }

    /// Compiles the pause into an assertion that the VU is in time, and a wait for the time left.
    pub(super) fn rendezvous(&mut self, pause: Fields<'_>) -> Option<Action> {
        if let Some((name, key, _)) = pause.iter().find(|(name, ..)| !KEYS.contains(name)) {
            let message = format!("`{name}` cannot be combined with `until` or `every`");
            self.collector.push_once(Draft::error(key.span, message).link(RENDEZVOUS.anchor));
            return None;
        }
        let period = self.read(pause.get("every"), Consts::positive_duration);
        let first = self.read(pause.get("until"), Consts::positive_duration).or(period)?;

        // The instant is in milliseconds since the start of the workflow. With `every`, it moves by
        // one period for each iteration that the VU has already run.
        let mut instant = milliseconds(first);
        if let Some(period) = period {
            let iteration = Expr::Var(Var::VuIteration);
            let offset = binary(BinaryOp::Multiply, iteration, milliseconds(period));
            instant = binary(BinaryOp::Add, instant, offset);
        }
        let reason = match period {
            Some(period) => format!("too late for the rendezvous every {}", show_duration(period)),
            None => format!("too late for the rendezvous at {}", show_duration(first)),
        };

        // `WorkflowTime` leaves out the time for which the job was paused.
        let is_in_time = binary(BinaryOp::LessEqual, Expr::Var(Var::WorkflowTime), instant.clone());
        // If the instant passes right after the assertion, the negative pause counts as zero.
        let time_left = binary(BinaryOp::Subtract, instant, Expr::Var(Var::WorkflowTime));
        let wait = Template(vec![Piece::Placeholder(time_left), Piece::Text("ms".to_owned())]);
        // A late VU fails its iteration, and the name of the assertion is reported as the reason.
        Some(Action::Group(vec![
            Step { when: None, name: Some(reason), action: Action::Assert(is_in_time) },
            Step { when: None, name: None, action: Action::PauseFor(wait) },
        ]))
    }

    /// Warns of the pauses among a workflow's own steps that cannot bring its VUs together.
    pub(super) fn warn_of_missed_rendezvous(&mut self, written: Fields<'_>, workflow: &Workflow) {
        // After an error, the load may be only a default.
        if self.collector.has_errors() {
            return;
        }

        let steps = written.get("steps").map(items).unwrap_or_default();
        for (position, step) in steps.iter().map(Fields::of).enumerate() {
            let (Some(pause), None) = (step.get("pause"), step.get("when")) else { continue };
            let after_other_steps = clock_alignment_warning(pause).filter(|_| position > 0);
            if let Some(draft) = after_other_steps.or_else(|| self.load_warning(pause, workflow)) {
                self.collector.push(draft.link(RENDEZVOUS.anchor));
            }
        }
    }

    fn load_warning(&self, pause: &Node, workflow: &Workflow) -> Option<Draft> {
        let fields = Fields::of(pause);
        let (key, until) = fields.entry("until")?;
        let until = self.consts.duration(until).ok()?;

        if until >= workflow.load.duration().saturating_add(workflow.graceful_stop) {
            let duration = show_duration(workflow.load.duration());
            let message = format!("the load ends after {duration}, before this rendezvous");
            let advice = "choose an earlier time, or raise `duration` or `max_duration`";
            return Some(Draft::warning(key.span, message).note(advice));
        }

        if fields.get("every").is_none() && starts_iterations_after(&workflow.load, until) {
            let until = show_duration(until);
            let message = format!("iterations that start after {until} will be too late, and fail");
            let advice = format!(
                "for one wave, write `load: {{ vus: {}, iterations: 1 }}`; for several, add `every: {until}`",
                workflow.load.vus_max()
            );
            return Some(Draft::warning(key.span, message).note(advice));
        }
        None
    }
}

fn starts_iterations_after(load: &Load, rendezvous: Duration) -> bool {
    match load.iterations() {
        Some(total) => total > u64::from(load.vus_max()),
        None => load.duration() > rendezvous,
    }
}

/// Recognizes a pause such as `${3000 - now % 3000}ms`.
fn clock_alignment_warning(pause: &Node) -> Option<Draft> {
    let text = pause.as_text()?.replace([' ', '('], "");
    text.contains("-now%").then(|| {
        Draft::warning(
            pause.span,
            "VUs that reach this pause at different times can form several waves",
        )
        .note("to release all VUs 10s after the workflow starts, write `pause: { until: 10s }`")
    })
}

fn milliseconds(time: Duration) -> Expr {
    Expr::Literal(Value::Int(i64::try_from(time.as_millis()).unwrap_or(i64::MAX)))
}

fn binary(operator: BinaryOp, left: Expr, right: Expr) -> Expr {
    Expr::Binary(operator, Box::new(left), Box::new(right))
}
