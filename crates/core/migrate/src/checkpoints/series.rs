//! Time series up to commit `c35b14ca`, which numbered their points within tiers of age.

use std::time::Duration;

use rmpv::Value;

use crate::ReadError;
use crate::packed::{Parts as _, record, typed, untyped};

/// The shortest points of each tier.
const RESOLUTIONS: [Duration; 4] =
    [Duration::ZERO, Duration::from_secs(1), Duration::from_secs(10), Duration::from_secs(60)];

/// Gathers the three kinds of series in `over_time`, and gives their points times.
pub(super) fn convert(statistics: &mut Value) -> Result<(), ReadError> {
    let Some(mut all) = statistics.take("series") else { return Ok(()) };
    let mut by_part = statistics.take("series_by_part").unwrap_or(Value::Nil);
    let mut charts = match statistics.take("charts") {
        Some(charts) => charts,
        None => record([
            ("window", all.required("window")?.clone()),
            ("newest", untyped(&Duration::ZERO)?),
        ]),
    };

    by_part.members().into_iter().chain([&mut all, &mut charts]).try_for_each(date_points)?;
    let over_time = record([
        ("all", all),
        ("by_part", by_part),
        ("charts", charts),
        ("is_coarse", false.into()),
    ]);
    statistics.put("over_time", over_time);
    Ok(())
}

fn date_points(series: &mut Value) -> Result<(), ReadError> {
    let window: Duration = typed(series.required("window")?)?;
    let Value::Array(tiers) = series.take("tiers").unwrap_or(Value::Array(Vec::new())) else {
        return Err(ReadError::Field("tiers"));
    };

    let mut points = Vec::new();
    for (tier, resolution) in tiers.into_iter().zip(RESOLUTIONS) {
        let Value::Map(numbered) = tier else { return Err(ReadError::Field("tiers")) };
        let length = resolution.max(window);
        for (number, data) in numbered {
            let start = length.saturating_mul(typed(&number)?);
            points.push(Value::Array(vec![untyped(&start)?, untyped(&length)?, data]));
        }
    }
    series.put("points", points.into());

    if series.field("periods").is_none() {
        series.put("periods", Value::Array(Vec::new()));
    }
    Ok(())
}
