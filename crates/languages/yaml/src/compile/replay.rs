//! `replay`: a load that starts one iteration for each row of a data source, at the row's time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_expr::RowIndex;
use hyperscale_model::calendar;
use hyperscale_plan::expr::Value;
use hyperscale_plan::limits::VUS_MAX;
use hyperscale_plan::units::{self, shorten};
use hyperscale_plan::{DataIndex, DataSource, Load, Per, Pick, RecordedStart, Recording};

use super::{Compiler, Fields};
use crate::diagnostics::Draft;
use crate::shape::{Consts, expected};
use crate::yaml::Node;

const YEAR_MICROS: f64 = 365.0 * 86_400e6;
/// The units of numbers, in microseconds.
const UNITS: [(&str, f64); 4] = [("s", 1e6), ("ms", 1e3), ("us", 1.0), ("ns", 1e-3)];

/// How the rows of a source are read.
struct Layout {
    at: String,
    session: Option<String>,
    unit: Option<f64>,
    speed: f64,
}

/// Writes the zone of a time as RFC 3339 does. Logs and databases also have none, `UTC`, `+0200`,
/// and `+02`.
fn with_usual_zone(text: &str) -> Option<String> {
    let (seconds, rest) = text.split_at_checked("2026-05-01T12:00:00".len())?;
    let zone = rest.trim_start_matches(|c: char| c == '.' || c.is_ascii_digit());
    let usual = match zone.trim_start() {
        "" | "UTC" | "Z" | "z" => "Z".to_owned(),
        zone => {
            let (hours, minutes) = zone.split_at_checked(3)?;
            format!("{hours}:{:0>2}", minutes.trim_start_matches(':'))
        }
    };
    Some(format!("{seconds}{}{usual}", rest.strip_suffix(zone)?))
}

/// The microseconds in a field: a number, a time, or a duration.
#[expect(clippy::cast_precision_loss, reason = "milliseconds since 1970 stay below 2^53")]
fn micros_of(text: &str, unit: Option<f64>) -> Result<f64, String> {
    if text.trim().split_once(',').is_some_and(|(left, right)| left.len() <= 3 && right.len() == 3)
    {
        return Err(format!(
            "the comma in `{text}` may separate thousands or decimals; remove it, or write a point"
        ));
    }
    let text = text.trim().replace(',', ".");
    if let Some(number) = text.parse::<f64>().ok().filter(|number| number.abs() < 1e20) {
        // Only one unit makes a number a time from 1973 to 2096.
        let of_epoch = UNITS.iter().find(|(_, unit)| (1e14..4e15).contains(&(number * unit)));
        return match unit.or(of_epoch.map(|(_, unit)| *unit)) {
            Some(unit) => Ok(number * unit),
            None => Err(format!("`{text}` has no unit; add `unit: s` or `unit: ms` to the load")),
        };
    }
    let instant = with_usual_zone(&text).and_then(|text| calendar::parse_instant(&text));
    let duration = || units::duration(&text).ok().map(|duration| duration.as_secs_f64() * 1e6);
    instant.map(|millis| millis as f64 * 1e3).or_else(duration).ok_or_else(|| {
        let forms = "a time such as `2026-05-01T12:00:00.250Z`, a number, or a duration";
        format!("expected {forms}, found `{}`", shorten(&text))
    })
}

/// The starts of all rows, in the order of their times, and the most sessions at the same time.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is within a year")]
fn starts_of(
    source: &DataSource,
    blob: &[u8],
    layout: &Layout,
) -> Result<(Vec<RecordedStart>, u32), String> {
    let (rows, mut names) =
        (RowIndex::new(source, blob).map_err(|error| error.to_string())?, BTreeMap::new());
    let mut read = Vec::with_capacity(rows.count());
    for (at, number) in (0..rows.count()).zip(0u32..) {
        let of_row = |why: String| format!("row {} of `{}`: {why}", at + 1, source.name);
        let Value::Map(fields) = rows.row(source, blob, at).map_err(|error| error.to_string())?
        else {
            return Err(of_row("it has no fields".to_owned()));
        };
        let text =
            |name: &String| fields.get(name).filter(|it| **it != Value::Null).map(Value::to_string);
        let time = text(&layout.at).ok_or_else(|| format!("it has no `{}`", layout.at));
        let micros = time.and_then(|time| micros_of(&time, layout.unit)).map_err(of_row)?;
        // For now, a session has the number of its first row. A row without one is alone.
        let name = layout.session.as_ref().and_then(text).filter(|name| !name.is_empty());
        read.push((
            micros,
            number,
            name.map_or(number, |name| *names.entry(name).or_insert(number)),
        ));
    }
    drop(names);
    read.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (Some(first), Some(last)) = (read.first(), read.last()) else { return Ok((Vec::new(), 0)) };
    if (last.0 - first.0) / layout.speed >= YEAR_MICROS {
        let (first, last, name) = (first.1 + 1, last.1 + 1, &source.name);
        return Err(format!("row {last} of `{name}` would start over a year after row {first}"));
    }
    let mut left = vec![0u32; read.len()];
    read.iter().for_each(|(.., session)| left[*session as usize] += 1);
    let (mut open, mut begun, mut most) = (BTreeMap::new(), 0, 0);
    let starts = read.iter().map(|&(micros, row, key)| {
        let session = *open.entry(key).or_insert_with(|| {
            begun += 1;
            begun - 1
        });
        left[key as usize] -= 1;
        let has_more = left[key as usize] > 0;
        if !has_more {
            open.remove(&key);
        }
        most = most.max(open.len() as u32);
        let after = Duration::from_micros(((micros - first.0) / layout.speed).round() as u64);
        RecordedStart { after, row, session, has_more }
    });
    let starts = starts.collect();
    Ok((starts, most))
}

fn speed(consts: &Consts, node: &Node) -> Result<f64, Draft> {
    let speed = consts.text(node)?.trim_end_matches('x').parse().ok();
    let speed = speed.filter(|speed| (0.001..=1e6).contains(speed));
    speed
        .ok_or_else(|| expected(node, "a factor from 0.001 to 1000000, such as `2`").link("replay"))
}

impl<'n> Compiler<'n> {
    /// `timeout` is the longest request timeout in the workflow.
    pub(super) fn replay(
        &mut self,
        fields: Fields<'n>,
        max_vus: Option<u32>,
        timeout: Duration,
    ) -> Option<Load> {
        let node = fields.get("replay")?;
        let data = self.replayed_source(node)?;
        let unit = self.read_choice(fields.get("unit"));
        let layout = Layout {
            at: self.field_of(data, fields.get("at").unwrap_or(&Node::text("time", node.span)))?,
            session: fields.get("session").and_then(|node| self.field_of(data, node)),
            unit: UNITS.iter().find(|(name, _)| Some(*name) == unit.as_deref()).map(|it| it.1),
            speed: self.read(fields.get("speed"), speed).unwrap_or(1.0),
        };
        let source = self.data.get(data.get())?;
        let read = starts_of(source, self.blobs.get(&source.blob)?, &layout);
        let (starts, sessions) =
            self.ok_or_report(read.map_err(|why| Draft::error(node.span, why).link("replay")))?;
        let blob =
            self.store_blob(node.span, starts.iter().flat_map(|start| start.to_bytes()).collect());
        let seconds = starts.chunk_by(|a, b| a.after.as_secs() == b.after.as_secs());
        let peak = seconds.filter_map(|all| u32::try_from(all.len()).ok()).max().unwrap_or(1);
        // Sessions do not spread evenly over the cores, which each have a part of the VUs.
        let needed = self.arrival_vus(Fields(&[]), None, f64::from(peak), timeout);
        let needed = needed.saturating_add(sessions.saturating_mul(2)).min(VUS_MAX);
        if let (Some(given), Some((key, _))) = (max_vus, fields.entry("max_vus"))
            && given < sessions
        {
            let message = format!("{given} VUs are too few: rows will be dropped");
            let note = format!("up to {sessions} sessions overlap, and each keeps its VU");
            self.collector.push(Draft::warning(key.span, message).note(note).link("replay"));
        }
        self.sets_max_vus |= max_vus.is_some();
        Some(Load::recorded(Recording { data, starts: blob }, &starts, max_vus.unwrap_or(needed)))
    }

    fn replayed_source(&mut self, node: &Node) -> Option<DataIndex> {
        let name = self.read(Some(node), Consts::text)?;
        let draft = match (0..).zip(&self.data).find(|(_, source)| source.name == name) {
            Some((_, source)) if source.batch.is_some() => {
                Draft::error(node.span, "a replay starts one iteration for each row")
                    .note("remove `batch` from the data source")
            }
            Some((at, source))
                if source.pick == Pick::Sequential && source.per == Per::Iteration =>
            {
                return Some(DataIndex(at));
            }
            Some(_) => Draft::error(node.span, format!("the times of `{name}` choose its rows"))
                .note("remove `pick` and `per` from the data source"),
            None => {
                Self::unknown(node.span, "data source", &name, self.data.iter().map(|it| &*it.name))
                    .note("name a source, such as `log` with `data: { log: { csv: log.csv } }`")
            }
        };
        self.collector.push_once(draft.link("replay"));
        None
    }

    fn field_of(&mut self, data: DataIndex, node: &Node) -> Option<String> {
        let name = self.read(Some(node), Consts::text)?;
        let known = self.runtime.data.get(data.get())?.fields.iter().flatten().map(String::as_str);
        let known: BTreeSet<&str> = known.collect();
        if known.is_empty() || known.contains(&*name) {
            return Some(name);
        }
        let draft = Self::unknown(node.span, "field", &name, known);
        let note = "`at` names the field with the time, and `session` the one with the user";
        self.collector.push_once(draft.note(note).link("replay"));
        None
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_field_is_a_finite_time_or_an_error(
            text in "(2026-05-01[T ]12:00:00)?[0-9.,:+\\-eZ msé]{0,12}|\\PC{0,30}",
        ) {
            prop_assert!(micros_of(&text, None).map_or(true, f64::is_finite));
        }
    }
}
