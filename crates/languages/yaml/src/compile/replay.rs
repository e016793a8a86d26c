//! `replay`: a load that starts one iteration for each row of a data source, at the row's time.
//!
//! Rows with the same value in the `session` field belong to one user, and run on the same VU.

mod schedule;
mod timestamp;

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_plan::limits::VUS_MAX;
use hyperscale_plan::{DataIndex, Load, Per, Pick, Recording};

use super::Compiler;
use super::fields::Fields;
use super::load::default_max_vus;
use super::names::unknown_name;
use crate::consts::{Consts, expected};
use crate::diagnostics::{Draft, Span};
use crate::yaml::Node;
use schedule::{ReplayOptions, Schedule};
use timestamp::micros_per_unit;

/// Sessions do not spread evenly over the cores, which each have a part of the VUs. So the default
/// `max_vus` has more than one VU for each overlapping session.
const VUS_PER_SESSION: u32 = 2;

impl<'n> Compiler<'n> {
    /// Reads the load, and stores its start times as a blob. `timeout` is the longest request
    /// timeout in the workflow, or the default timeout if it has no requests. A blob is uploaded to
    /// the workers beside the plan. `max_vus` is the written limit, if any.
    pub(super) fn replay(
        &mut self,
        fields: Fields<'n>,
        max_vus: Option<u32>,
        timeout: Duration,
    ) -> Option<Load> {
        let node = fields.get("replay")?;
        let data = self.replayed_source(node)?;
        let options = self.replay_options(fields, data, node.span)?;

        let source = self.data.get(data.get())?;
        let schedule = Schedule::of(source, self.blobs.get(&source.blob)?, &options)
            .map_err(|error| Draft::error(node.span, error.to_string()).link("replay"));
        let schedule = self.ok_or_report(schedule)?;
        let bytes = schedule.starts.iter().flat_map(|start| start.to_bytes()).collect();
        let recording = Recording { data, starts: self.store_blob(node.span, bytes) };

        let sessions = schedule.overlapping_sessions;
        if let Some(given) = max_vus
            && given < sessions
            && let Some((key, _)) = fields.entry("max_vus")
        {
            let message = format!("{given} VUs are too few: rows will be dropped");
            let note = format!("up to {sessions} sessions overlap, and each keeps its VU");
            self.collector.push(Draft::warning(key.span, message).note(note).link("replay"));
        }

        // The default covers the busiest second even if every iteration takes `timeout`, plus the
        // VUs that wait for the next row of their session.
        let default_vus = default_max_vus(f64::from(schedule.peak_rate()), timeout)
            .saturating_add(sessions.saturating_mul(VUS_PER_SESSION))
            .min(VUS_MAX);
        // When a flag changes the arrival rate, the CLI keeps `max_vus` only if the user has set
        // it.
        self.sets_max_vus |= max_vus.is_some();
        // The result is a ramping arrival rate whose stages summarize the recorded start times.
        Some(Load::recorded(recording, &schedule.starts, max_vus.unwrap_or(default_vus)))
    }

    /// Looks up the data source, which must give each iteration the next row.
    fn replayed_source(&mut self, node: &Node) -> Option<DataIndex> {
        let name = self.read(Some(node), Consts::text)?;
        let draft = match (0..).zip(&self.data).find(|(_, source)| source.name == name) {
            None => {
                let known = self.data.iter().map(|source| source.name.as_str());
                unknown_name(node.span, "data source", &name, known)
                    .note("name a source, such as `log` with `data: { log: { csv: log.csv } }`")
            }
            Some((_, source)) if source.batch.is_some() => {
                Draft::error(node.span, "a replay starts one iteration for each row")
                    .note("remove `batch` from the data source")
            }
            Some((_, source))
                if source.pick != Pick::Sequential || source.per != Per::Iteration =>
            {
                let message = format!("a replay reads the rows of `{name}` in time order");
                Draft::error(node.span, message)
                    .note("remove `pick` and `per` from the data source")
            }
            Some((index, _)) => return Some(DataIndex(index)),
        };

        self.collector.push_once(draft.link("replay"));
        None
    }

    /// An error about the default field `time` points at `span`.
    fn replay_options(
        &mut self,
        fields: Fields<'n>,
        data: DataIndex,
        span: Span,
    ) -> Option<ReplayOptions> {
        let unit = self.read_choice(fields.get("unit"));
        let default_time_field = Node::text("time", span);
        Some(ReplayOptions {
            time_field: self.field_of(data, fields.get("at").unwrap_or(&default_time_field))?,
            session_field: fields.get("session").and_then(|node| self.field_of(data, node)),
            unit_micros: unit.and_then(|name| micros_per_unit(&name)),
            speed: self.read(fields.get("speed"), speed).unwrap_or(1.0),
        })
    }

    /// Reads the name of a field of a data source. Any name passes if its fields are not known.
    fn field_of(&mut self, data: DataIndex, node: &Node) -> Option<String> {
        let name = self.read(Some(node), Consts::text)?;
        let known = self.runtime.data.get(data.get())?.fields.iter().flatten().map(String::as_str);
        let known: BTreeSet<&str> = known.collect();
        if known.is_empty() || known.contains(&*name) {
            return Some(name);
        }

        let draft = unknown_name(node.span, "field", &name, known);
        let note = "`at` names the field with the time, and `session` the one with the user";
        self.collector.push_once(draft.note(note).link("replay"));
        None
    }
}

fn speed(consts: &Consts, node: &Node) -> Result<f64, Draft> {
    // One message covers both an invalid number and a number that is out of range.
    let speed = consts.text(node)?.trim_end_matches('x').parse().ok();
    let speed = speed.filter(|speed| (0.001..=1e6).contains(speed));
    speed
        .ok_or_else(|| expected(node, "a factor from 0.001 to 1000000, such as `2`").link("replay"))
}
