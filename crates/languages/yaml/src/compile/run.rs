//! `run`: the settings of the whole job, such as its datacenters and its deadline.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_plan::limits::SAMPLES_MAX;
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{
    BestEffort, DEADLINE_DEFAULT, Datacenters, Load, Plan, Priority, RunSettings, Split,
};

use super::Compiler;
use super::fields::Fields;
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::yaml::{Kind, Node};

/// Added to the planned duration for the default deadline.
const DEADLINE_MARGIN: Duration = Duration::from_secs(300);
const DATACENTERS_MAX: u32 = 1_000;
/// The whole load, in the unit of [`Split::Shares`]: hundredths of a percent.
const WHOLE_LOAD: u32 = 10_000;

impl<'n> Compiler<'n> {
    /// Reads `run`, and the other keys that the plan keeps with it. `plan` has the workflows.
    pub(super) fn run_settings(&mut self, file: Fields<'n>, plan: &Plan) -> RunSettings {
        let mut settings = self.settings_without_deadline(file, plan);

        // A deadline would cut the planned duration, which the next two steps need in full.
        let unlimited = Plan { run: settings.clone(), ..plan.clone() };
        if let Some(node) = file.get("warmup")
            && let Err(error) = unlimited.check_warmup()
        {
            self.error(node.span, error.to_string());
        }

        settings.deadline = match file.below("run").get("deadline") {
            Some(node) => self.written_deadline(node, &unlimited),
            None => default_deadline(&unlimited),
        };
        settings
    }

    fn settings_without_deadline(&mut self, file: Fields<'n>, plan: &Plan) -> RunSettings {
        let fields = file.below("run");
        let split = self.split(fields);
        let samples = self.read_integer(file.below("defaults").get("samples"), 0, SAMPLES_MAX);

        RunSettings {
            samples: samples.unwrap_or(plan.run.samples),
            datacenters: self.datacenters(fields, &split),
            split,
            deadline: Duration::MAX,
            priority: self.priority(fields),
            best_effort: self.best_effort(fields),
            max_missing: self.read(fields.get("max_missing"), Consts::fraction),
            max_latency: self.read(fields.get("max_latency"), Consts::positive_duration),
            seed: self.read(fields.get("seed"), Consts::count).unwrap_or(0),
            start_at: self.read(fields.get("start_at"), Consts::instant),
            observe: self.observe(file, plan),
            warmup: self.read(file.get("warmup"), Consts::duration).unwrap_or_default(),
            // Test files have no keys for these. The command that runs the test sets them.
            logs_failures: false,
            cores: None,
            workers: None,
            searching: None,
            build: None,
        }
    }

    fn priority(&mut self, fields: Fields<'n>) -> Priority {
        match self.read_choice(fields.get("priority")).as_deref() {
            Some("critical") => Priority::Critical,
            Some("high") => Priority::High,
            Some("low") => Priority::Low,
            _ => Priority::Normal,
        }
    }

    fn written_deadline(&mut self, node: &Node, plan: &Plan) -> Duration {
        let deadline = self.read(Some(node), Consts::positive_duration).unwrap_or(DEADLINE_DEFAULT);
        let minimum = minimum_duration(plan);
        if deadline < minimum {
            let message =
                format!("the deadline is too short: the loads take {}", show_duration(minimum));
            self.collector.push(Draft::warning(node.span, message).link("run"));
        }
        deadline
    }

    /// Reads `datacenters`, which is `all`, a number, or a list of names. A `split` with
    /// percentages also names datacenters, so it is the default, and must agree with the list.
    fn datacenters(&mut self, fields: Fields<'n>, split: &Split) -> Datacenters {
        let Some((key, node)) = fields.entry("datacenters") else {
            return match split {
                Split::Shares(shares) => Datacenters::Named(shares.keys().cloned().collect()),
                Split::Weighted | Split::Even | Split::Each => Datacenters::Choose(1),
            };
        };

        let datacenters = match &node.kind {
            Kind::Scalar(_) if self.read_choice(Some(node)).as_deref() == Some("all") => {
                Datacenters::All
            }
            Kind::Scalar(_) => Datacenters::Choose(self.datacenter_count(Some(node))),
            Kind::List(_) | Kind::Map(_) => Datacenters::Named(self.datacenter_names(node)),
        };

        if let Split::Shares(shares) = split
            && !have_same_names(&datacenters, shares)
        {
            let message = "`split` and `datacenters` must contain the same datacenters";
            self.collector.push(Draft::error(key.span, message).link("run"));
        }
        datacenters
    }

    fn datacenter_count(&mut self, node: Option<&Node>) -> u16 {
        let count = self.read_integer(node, 1, DATACENTERS_MAX);
        count.and_then(|count| u16::try_from(count).ok()).unwrap_or(1)
    }

    fn datacenter_names(&mut self, list: &Node) -> Vec<String> {
        let mut names = Vec::new();
        for (name, node) in self.read(Some(list), Consts::texts).unwrap_or_default() {
            if names.contains(&name) {
                self.error(node.span, format!("duplicate datacenter `{name}`"));
            } else {
                names.push(name);
            }
        }

        if names.is_empty() {
            self.collector.push_once(Draft::error(list.span, "the list of datacenters is empty"));
        }
        names
    }

    /// Reads how the load is divided among the datacenters.
    fn split(&mut self, fields: Fields<'n>) -> Split {
        let is_each = self.read(fields.get("each"), Consts::bool).unwrap_or(false);
        let Some((key, node)) = fields.entry("split") else {
            return if is_each { Split::Each } else { Split::Weighted };
        };
        if is_each {
            let message = "`split` cannot be combined with `each: true`, which runs the whole load \
                           in each datacenter";
            self.collector.push(Draft::error(key.span, message).link("run"));
        }

        if let Kind::Map(_) = node.kind {
            Split::Shares(self.split_percentages(key, Fields::of(node)))
        } else if self.read_choice(Some(node)).as_deref() == Some("even") {
            Split::Even
        } else {
            Split::Weighted
        }
    }

    fn split_percentages(&mut self, key: &Node, entries: Fields<'n>) -> BTreeMap<String, u32> {
        let mut shares = BTreeMap::new();
        for (name, _, node) in entries.iter() {
            let fraction = self.read(Some(node), Consts::fraction).unwrap_or(0.0);
            shares.insert(name.to_owned(), hundredths_of_percent(fraction));
        }

        // After an error, the sum may be wrong only because an invalid percentage counts as 0.
        let sum = shares.values().copied().fold(0, u32::saturating_add);
        if sum != WHOLE_LOAD && !self.collector.has_errors() {
            let percent = f64::from(sum) / 100.0;
            let message = format!("the percentages add up to {percent}%, not 100%");
            self.collector.push(Draft::error(key.span, message).link("run"));
        }
        shares
    }

    fn best_effort(&mut self, fields: Fields<'n>) -> Option<BestEffort> {
        let fields = Fields::of(fields.get("best_effort")?);
        Some(BestEffort {
            min_datacenters: self.datacenter_count(fields.get("min_datacenters")),
            deadline: self
                .read(fields.get("deadline"), Consts::positive_duration)
                .unwrap_or_default(),
        })
    }
}

fn have_same_names(datacenters: &Datacenters, shares: &BTreeMap<String, u32>) -> bool {
    let Datacenters::Named(names) = datacenters else { return false };
    names.len() == shares.len() && names.iter().all(|name| shares.contains_key(name))
}

/// Returns the usual deadline, or a later one if the test needs more time.
fn default_deadline(plan: &Plan) -> Duration {
    let graceful_stop = plan.workflows.iter().map(|workflow| workflow.graceful_stop).max();
    let needed = plan.planned_duration().saturating_add(graceful_stop.unwrap_or_default());
    DEADLINE_DEFAULT.max(needed.saturating_add(DEADLINE_MARGIN))
}

/// Minimum duration of the test: loads with a fixed number of iterations may end at once.
fn minimum_duration(plan: &Plan) -> Duration {
    let mut plan = plan.clone();
    for workflow in &mut plan.workflows {
        match &mut workflow.load {
            Load::PerVuIterations { max_duration, .. }
            | Load::SharedIterations { max_duration, .. }
            | Load::Once { max_duration } => *max_duration = Duration::ZERO,
            Load::ConstantVus { .. }
            | Load::RampingVus { .. }
            | Load::ConstantArrivalRate { .. }
            | Load::RampingArrivalRate { .. }
            | Load::ExternallyControlled { .. } => {}
        }
    }
    plan.planned_duration()
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a fraction is from 0 to 1"
)]
fn hundredths_of_percent(fraction: f64) -> u32 {
    (fraction * f64::from(WHOLE_LOAD)).round() as u32
}
