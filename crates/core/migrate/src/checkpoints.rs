//! The metrics of running jobs, as releases before 0.4.0 stored them: a checkpoint, and the lists
//! of changes that follow it.

mod accounts;
mod series;
#[cfg(test)]
mod tests;

use hyperscale_metrics::{Batch, Delta};
use rmpv::Value;

use crate::packed::{Parts as _, record, typed, untyped};
use crate::{ReadError, gaps};

/// The name for a scraped server in data that does not tell servers apart.
const UNNAMED_SERVER: &str = "target";

pub(crate) fn convert_checkpoint(checkpoint: &mut Value) -> Result<(), ReadError> {
    checkpoint.members_of("reports").into_iter().try_for_each(gaps::convert)?;

    let statistics = checkpoint.required("statistics")?;
    series::convert(statistics)?;
    accounts::convert(statistics)?;
    statistics.field("workers").map(convert_tallies);
    statistics.field("scraped").map(convert_scraped);
    Ok(())
}

pub(crate) fn convert_changes(changes: &mut Value) -> Result<(), ReadError> {
    for change in changes.members() {
        change.field("Report").map(gaps::convert).transpose()?;
        if let Some(delta) = change.take("Delta") {
            change.put("Batch", untyped(&batch_of(delta)?)?);
        }
    }
    Ok(())
}

/// Up to commit `c35b14ca`, a gate stored each delta as it came from its worker.
fn batch_of(mut delta: Value) -> Result<Batch, ReadError> {
    let window = delta.required("figures")?;
    let warmup_windows = window.take("warmup_windows").and_then(|count| count.as_u64());

    let readings = window.members_of("readings").into_iter();
    for value in readings.filter_map(|reading| reading.field("value")) {
        if value.field("server").is_none() {
            value.put("server", UNNAMED_SERVER.into());
        }
    }

    let delta: Delta = typed(&delta)?;
    Ok(Batch { warmup_windows: warmup_windows.unwrap_or(0), ..Batch::from(&delta) })
}

/// Moves the requests of each worker's tallies into their field `ended`.
fn convert_tallies(value: &mut Value) {
    let is_old_tally = value.field("meter").is_some() && value.field("ended").is_none();
    if !is_old_tally {
        return value.members().into_iter().for_each(convert_tallies);
    }

    let mut ended = record([]);
    for name in ["counts", "responses", "writes"] {
        if let Some(field) = value.take(name) {
            ended.put(name, field);
        }
    }
    value.put("ended", ended);
}

/// Gives the scraped series that have no server to [`UNNAMED_SERVER`].
fn convert_scraped(scraped: &mut Value) {
    if let Some(resolution) = scraped.take("halvings") {
        scraped.put("resolution", resolution);
    }

    let Some(Value::Map(series)) = scraped.take("series") else { return };
    if series.is_empty() {
        return;
    }
    let others = series
        .into_iter()
        .map(|(name, slots)| (name, record([("slots", slots), ("last", 0.0.into())])));
    let server = record([
        ("interval", record([("secs", 0.into()), ("nanos", 0.into())])),
        ("chosen", record([])),
        ("others", Value::Map(others.collect())),
        ("statements", record([])),
    ]);

    let mut servers = scraped.take("servers").unwrap_or_else(|| record([]));
    servers.put(UNNAMED_SERVER, server);
    scraped.put("servers", servers);
}
