//! Turns the rows of a data source into the start times of iterations.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_expr::{RowError, RowIndex};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{DataSource, RecordedStart};

use super::timestamp::{TimestampError, micros_of};

const YEAR_MICROS: f64 = 365.0 * 86_400e6;

/// How the rows of a source are replayed.
pub(super) struct ReplayOptions {
    pub(super) time_field: String,
    /// The field that identifies a user. The rows of one user form a session, which keeps its VU.
    pub(super) session_field: Option<String>,
    /// The unit of times that are plain numbers, in microseconds.
    pub(super) unit_micros: Option<f64>,
    /// With a speed of 2, the replay takes half as long as the recording.
    pub(super) speed: f64,
}

/// The reason that a data source cannot be replayed. Rows are numbered from 1.
#[derive(Debug, thiserror::Error)]
pub(super) enum ScheduleError {
    #[error(transparent)]
    MalformedRows(#[from] RowError),
    #[error("row {row} of `{source_name}`: {cause}")]
    InvalidRow { row: usize, source_name: String, cause: RowTimeError },
    #[error("row {last} of `{source_name}` would start over a year after row {first}")]
    TooLong { first: u32, last: u32, source_name: String },
}

/// The reason that a row has no time.
#[derive(Debug, thiserror::Error)]
pub(super) enum RowTimeError {
    #[error("it has no fields")]
    NoFields,
    #[error("it has no `{0}`")]
    MissingField(String),
    #[error(transparent)]
    Invalid(#[from] TimestampError),
}

#[derive(Default)]
pub(super) struct Schedule {
    /// One start for each row, in the order of their times.
    pub(super) starts: Vec<RecordedStart>,
    /// The largest number of sessions that wait for their next row at the same time.
    pub(super) overlapping_sessions: u32,
}

struct TimedRow {
    /// The recorded time. Only the differences between rows matter.
    micros: f64,
    /// The position in the data source, from 0.
    position: u32,
    /// Identifies the row's session by the position of its first row in the data source.
    session_key: u32,
}

impl Schedule {
    pub(super) fn of(
        source: &DataSource,
        blob: &[u8],
        options: &ReplayOptions,
    ) -> Result<Self, ScheduleError> {
        let mut rows = read_rows(source, blob, options)?;
        rows.sort_by(|a, b| a.micros.total_cmp(&b.micros));

        let (Some(first), Some(last)) = (rows.first(), rows.last()) else {
            return Ok(Self::default());
        };
        if (last.micros - first.micros) / options.speed >= YEAR_MICROS {
            return Err(ScheduleError::TooLong {
                first: first.position + 1,
                last: last.position + 1,
                source_name: source.name.clone(),
            });
        }
        Ok(Self::of_sorted_rows(&rows, first.micros, options.speed))
    }

    /// Makes the times relative to the first row, numbers the sessions in the order in which they
    /// begin, and marks the last row of each session, after which its VU is free.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "times are within a year, and rows are counted in u32"
    )]
    fn of_sorted_rows(rows: &[TimedRow], first_micros: f64, speed: f64) -> Self {
        let mut rows_left_by_session = vec![0u32; rows.len()];
        for row in rows {
            rows_left_by_session[row.session_key as usize] += 1;
        }

        let mut starts = Vec::with_capacity(rows.len());
        let mut open_sessions = BTreeMap::new();
        // Sessions are assigned to datacenters, workers and cores by the remainders of their
        // numbers, so gaps in the numbering could unbalance the load.
        let mut next_session = 0;
        let mut overlapping_sessions = 0;
        for row in rows {
            let session = *open_sessions.entry(row.session_key).or_insert(next_session);
            if session == next_session {
                next_session += 1;
            }

            let rows_left = &mut rows_left_by_session[row.session_key as usize];
            *rows_left -= 1;
            let has_more = *rows_left > 0;
            if !has_more {
                open_sessions.remove(&row.session_key);
            }
            overlapping_sessions = overlapping_sessions.max(open_sessions.len() as u32);

            let after = Duration::from_micros(((row.micros - first_micros) / speed).round() as u64);
            starts.push(RecordedStart { after, row: row.position, session, has_more });
        }
        Self { starts, overlapping_sessions }
    }

    /// Returns the number of starts in the busiest second.
    pub(super) fn peak_rate(&self) -> u32 {
        let seconds = self.starts.chunk_by(|a, b| a.after.as_secs() == b.after.as_secs());
        seconds.filter_map(|starts| u32::try_from(starts.len()).ok()).max().unwrap_or(1)
    }
}

/// Reads the time and the session of each row, in the order of the data source. `blob` has the
/// source's encoded rows, which `RowIndex` locates and parses one at a time.
fn read_rows(
    source: &DataSource,
    blob: &[u8],
    options: &ReplayOptions,
) -> Result<Vec<TimedRow>, ScheduleError> {
    let rows = RowIndex::new(source, blob)?;
    let mut session_keys = BTreeMap::new();
    let mut timed_rows = Vec::with_capacity(rows.count());

    for (index, position) in (0..rows.count()).zip(0u32..) {
        let row = rows.row(source, blob, index)?;
        let micros = time_of(&row, options).map_err(|cause| ScheduleError::InvalidRow {
            row: index + 1,
            source_name: source.name.clone(),
            cause,
        })?;

        let user = options.session_field.as_ref().and_then(|field| field_text(&row, field));
        let session_key = match user {
            Some(user) if !user.is_empty() => *session_keys.entry(user).or_insert(position),
            // A row without a user is a session of its own.
            _ => position,
        };
        timed_rows.push(TimedRow { micros, position, session_key });
    }
    Ok(timed_rows)
}

fn time_of(row: &Value, options: &ReplayOptions) -> Result<f64, RowTimeError> {
    if !matches!(row, Value::Map(_)) {
        return Err(RowTimeError::NoFields);
    }
    let text = field_text(row, &options.time_field)
        .ok_or_else(|| RowTimeError::MissingField(options.time_field.clone()))?;
    Ok(micros_of(&text, options.unit_micros)?)
}

/// Returns a field as a string, unless it is missing or `null`.
fn field_text(row: &Value, name: &str) -> Option<String> {
    let Value::Map(fields) = row else { return None };
    fields.get(name).filter(|value| **value != Value::Null).map(Value::to_string)
}
