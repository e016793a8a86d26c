//! The `stages` of a ramping load. A stage either ramps `to` a target `over` some time, or keeps
//! the previous target for the time in `hold`.

use hyperscale_plan::limits::STAGES_MAX;
use hyperscale_plan::{Load, Stage};

use crate::compile::Compiler;
use crate::compile::fields::{Fields, first_byte, items};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::yaml::Node;

/// Whether the targets of stages are VUs or arrival rates.
#[derive(Clone, Copy)]
enum TargetKind {
    Vus,
    Rate,
}

impl Compiler<'_> {
    pub(super) fn vu_stages(&mut self, load: Fields<'_>, start_vus: u32) -> Vec<Stage<u32>> {
        let stages = self.stages(load, TargetKind::Vus, f64::from(start_vus));
        stages.into_iter().map(with_integer_target).collect()
    }

    pub(super) fn rate_stages(&mut self, load: Fields<'_>, start_rate: f64) -> Vec<Stage<f64>> {
        self.stages(load, TargetKind::Rate, start_rate)
    }

    fn stages(&mut self, load: Fields<'_>, kind: TargetKind, start: f64) -> Vec<Stage<f64>> {
        let mut stages: Vec<Stage<f64>> = Vec::new();
        for node in load.get("stages").map(items).unwrap_or_default() {
            if stages.len() >= STAGES_MAX {
                self.error(node.span, format!("a load can have up to {STAGES_MAX} stages"));
                break;
            }
            let previous_target = stages.last().map_or(start, |stage| stage.to);
            stages.extend(self.stage(node, kind, previous_target));
        }
        stages
    }

    fn stage(&mut self, node: &Node, kind: TargetKind, previous_target: f64) -> Option<Stage<f64>> {
        let fields = Fields::of(node);
        let (to, duration) = match (fields.get("to"), fields.get("over"), fields.get("hold")) {
            (None, None, Some(hold)) => (previous_target, hold),
            (Some(to), Some(over), None) => (self.stage_target(to, kind).unwrap_or(1.0), over),
            (Some(_), None, None) => {
                let draft = Draft::error(first_byte(node), "the stage has no duration")
                    .note("write `{ to: 100, over: 1m }`; `over: 0s` changes the value at once");
                self.collector.push_once(draft.link("stages"));
                return None;
            }
            _ => {
                let message = "a stage needs either `to` and `over`, or `hold`";
                self.collector.push_once(Draft::error(first_byte(node), message).link("stages"));
                return None;
            }
        };

        Some(Stage { to, over: self.read(Some(duration), Consts::duration).unwrap_or_default() })
    }

    fn stage_target(&mut self, to: &Node, kind: TargetKind) -> Option<f64> {
        match kind {
            TargetKind::Rate => self.read(Some(to), Consts::rate),
            TargetKind::Vus if self.looks_like_rate(to) => {
                let draft = Draft::error(to.span, "expected a number of VUs, found a rate")
                    .note("use `executor: ramping-arrival-rate` to ramp a rate");
                self.collector.push_once(draft.link("stages"));
                None
            }
            TargetKind::Vus => self.vus(Some(to), 0).map(f64::from),
        }
    }

    /// Whether any stage ramps to a rate, such as `100/s`.
    pub(super) fn has_rate_stage(&self, load: Fields<'_>) -> bool {
        let stages = load.get("stages").map(items).unwrap_or_default();
        let mut targets = stages.iter().filter_map(|stage| Fields::of(stage).get("to"));
        targets.any(|target| self.looks_like_rate(target))
    }

    fn looks_like_rate(&self, target: &Node) -> bool {
        self.consts.text(target).is_ok_and(|text| text.contains('/'))
    }

    /// Reports a ramping load that would never start an iteration.
    pub(super) fn refuse_idle_stages(&mut self, load: &Load, fields: Fields<'_>) {
        let Some((key, written)) = fields.entry("stages") else { return };
        let (valid_stages, stays_at_zero) = match load {
            Load::RampingVus { stages, .. } => (stages.len(), load.vus_max() == 0),
            Load::RampingArrivalRate { start_rate, stages, .. } => {
                (stages.len(), *start_rate <= 0.0 && stages.iter().all(|stage| stage.to <= 0.0))
            }
            _ => return,
        };
        // A stage that was left out because of an error may be the one with the load.
        if valid_stages != items(written).len() {
            return;
        }

        let message = if valid_stages == 0 {
            "the list of stages is empty"
        } else if load.duration().is_zero() {
            "the stages have no duration"
        } else if stays_at_zero {
            "the value of all stages is 0"
        } else {
            return;
        };
        self.collector.push_once(Draft::error(key.span, message).link("stages"));
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "these were read as u32"
)]
fn with_integer_target(stage: Stage<f64>) -> Stage<u32> {
    Stage { to: stage.to as u32, over: stage.over }
}
