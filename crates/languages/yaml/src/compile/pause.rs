//! The `pause` step: a fixed, random or computed think time.

use hyperscale_expr::compile_single_placeholder;
use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{Piece, Template};
use hyperscale_plan::{Action, Pause, units};

use super::Compiler;
use super::expressions::fill_placeholders;
use super::fields::{Fields, first_byte};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::yaml::{Kind, Node};

impl Compiler<'_> {
    pub(super) fn pause_step(&mut self, node: &Node) -> Option<Action> {
        let fields = Fields::of(node);
        if Self::is_rendezvous(fields) {
            self.rendezvous(fields)
        } else if self.is_runtime_value(node) {
            self.computed_pause(node).map(Action::PauseFor)
        } else {
            self.pause(node).map(Action::Pause)
        }
    }

    /// Compiles a pause whose length is known only while the test runs. The rendered template must
    /// be a duration with a unit.
    fn computed_pause(&mut self, node: &Node) -> Option<Template> {
        let mut template = self.template(node)?;
        // If the text is exactly one placeholder, this gives its type. `template` has already
        // reported any error in the expression.
        let sole_placeholder =
            compile_single_placeholder(node.as_text()?, &self.names()).ok().flatten();

        let is_valid = match (sole_placeholder.map(|typed| typed.ty), template.0.last()) {
            (Some(Ty::Duration), _) => {
                // A duration is rendered as its seconds.
                template.0.push(Piece::Text("s".to_owned()));
                true
            }
            // A string may bring its own unit, but a number cannot. A value of unknown type fits
            // too, and is checked when the pause runs.
            (Some(ty), _) => ty.fits(Ty::Text),
            // A sample number shows whether the literal text supplies a unit, as in `${wait}ms`.
            (None, Some(Piece::Text(_))) => {
                units::duration(&fill_placeholders(&template, "1")).is_ok()
            }
            // The last placeholder may be the unit.
            (None, _) => true,
        };

        if !is_valid {
            let message = "a pause with placeholders needs one number and its unit";
            let note = "for example `${wait}s`, or `${random_int(low, high)}ms` for a range";
            self.collector.push_once(Draft::error(node.span, message).note(note).link("pauses"));
        }
        Some(template)
    }

    /// Reads a duration, a range such as `1s..3s`, or a mapping that describes a distribution.
    pub(super) fn pause(&mut self, node: &Node) -> Option<Pause> {
        if let Kind::Map(_) = node.kind {
            return self.pause_distribution(node);
        }

        let text = self.read(Some(node), Consts::text)?;
        let (low, high) = text.split_once("..").unwrap_or((&text, &text));
        match (units::duration(low), units::duration(high)) {
            (Ok(min), Ok(max)) if min == max => Some(Pause::Constant(min)),
            (Ok(min), Ok(max)) if min < max => Some(Pause::Uniform { min, max }),
            (Ok(_), Ok(_)) => {
                let draft = Draft::error(node.span, format!("{low} is longer than {high}"));
                self.collector.push(draft.link("pauses"));
                None
            }
            (Err(error), _) | (_, Err(error)) => {
                let note = "write a pause as `2s`, `1s..3s`, `{ normal: 2s, sd: 500ms }` or \
                            `{ exponential: 2s }`";
                let draft = Draft::error(node.span, error.to_string()).note(note);
                self.collector.push_once(draft.link("pauses"));
                None
            }
        }
    }

    fn pause_distribution(&mut self, node: &Node) -> Option<Pause> {
        let fields = Fields::of(node);
        let normal = self.read(fields.get("normal"), Consts::duration);
        let deviation = self.read(fields.get("sd"), Consts::duration);
        let exponential = self.read(fields.get("exponential"), Consts::duration);

        match (normal, deviation, exponential) {
            (Some(mean), Some(sd), None) => Some(Pause::Normal { mean, sd }),
            (None, None, Some(mean)) => Some(Pause::Exponential { mean }),
            _ => {
                let message = "a pause needs either `normal` and `sd`, or `exponential`";
                let draft = Draft::error(first_byte(node), message)
                    .note("for example `{ normal: 2s, sd: 500ms }`");
                self.collector.push_once(draft.link("pauses"));
                None
            }
        }
    }
}
