//! k6's CSV: a column for each system tag, and one for all other tags.

use std::time::Duration;

use hyperscale_metrics::{SampleBatch, SampleTags, SampledTest};
use hyperscale_report::csv_field;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::samples::encoder::{Encoder, MESSAGE_BYTES};
use crate::samples::error::SettingsError;
use crate::samples::variables::Variables;
use crate::samples::{Destination, Format, SampleOutput};

pub(super) const KIND: &str = "k6-csv";

const FILE_VARIABLE: &str = "K6_CSV_FILENAME";
const INTERVAL_VARIABLE: &str = "K6_CSV_SAVE_INTERVAL";
const TIME_FORMAT_VARIABLE: &str = "K6_CSV_TIME_FORMAT";

pub(super) fn read(
    argument: &str,
    variables: &mut Variables,
) -> Result<SampleOutput, SettingsError> {
    apply_argument(argument, variables)?;

    let time_format = match variables.text(TIME_FORMAT_VARIABLE) {
        Some(name) => serde_json::from_value(name.to_ascii_lowercase().into())
            .map_err(SettingsError::InvalidTimeFormat)?,
        None => TimeFormat::Unix,
    };

    Ok(SampleOutput {
        interval: variables.interval(INTERVAL_VARIABLE, Duration::from_secs(1))?,
        destination: Destination::file(
            variables.text(FILE_VARIABLE).as_deref().unwrap_or("file.csv"),
        ),
        format: Format::Csv(time_format),
    })
}

/// Overrides variables with the argument, which is a file name or a list `NAME=VALUE,…`.
fn apply_argument(argument: &str, variables: &mut Variables) -> Result<(), SettingsError> {
    if !argument.contains('=') {
        variables.set(FILE_VARIABLE, argument);
        return Ok(());
    }

    for pair in argument.split(',') {
        match pair.split_once('=').filter(|(_, value)| !value.is_empty()) {
            Some(("fileName", value)) => variables.set(FILE_VARIABLE, value),
            Some(("saveInterval", value)) => variables.set(INTERVAL_VARIABLE, value),
            Some(("timeFormat", value)) => variables.set(TIME_FORMAT_VARIABLE, value),
            _ => return Err(SettingsError::InvalidCsvSetting(pair.to_owned())),
        }
    }
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum TimeFormat {
    Unix,
    UnixMilli,
    UnixMicro,
    UnixNano,
    Rfc3339,
    Rfc3339Nano,
}

impl TimeFormat {
    pub(super) fn format(self, at_ns: u64) -> String {
        match self {
            Self::Unix => (at_ns / 1_000_000_000).to_string(),
            Self::UnixMilli => (at_ns / 1_000_000).to_string(),
            Self::UnixMicro => (at_ns / 1_000).to_string(),
            Self::UnixNano => at_ns.to_string(),
            Self::Rfc3339 => format!("{:.0}", timestamp(at_ns)),
            Self::Rfc3339Nano => timestamp(at_ns).to_string(),
        }
    }
}

/// The addition cannot overflow, because 2^64 nanoseconds end in the year 2554.
fn timestamp(at_ns: u64) -> Timestamp {
    Timestamp::UNIX_EPOCH + Duration::from_nanos(at_ns)
}

pub(super) struct Csv {
    time_format: TimeFormat,
    /// The tags that have a column; known once the header is written.
    columns: Option<Vec<String>>,
    text: String,
}

impl Csv {
    pub(super) const fn new(time_format: TimeFormat) -> Self {
        Self { time_format, columns: None, text: String::new() }
    }

    /// Writes the header once, and returns the tag columns.
    fn ensure_header(&mut self, test: &SampledTest) -> &[String] {
        self.columns.get_or_insert_with(|| {
            let mut columns = test.system_tags.clone();
            // k6 treats these two as metadata.
            columns.retain(|name| name != "vu" && name != "iter");
            columns.sort();
            columns.dedup();

            self.text.push_str("metric_name,timestamp,metric_value,");
            self.text.extend(columns.iter().map(|name| csv_field(name) + ","));
            self.text.push_str("extra_tags,metadata\n");
            columns
        })
    }
}

/// Returns the end of a sample's row: the tag columns, `extra_tags`, and `metadata`.
fn row_suffix(columns: &[String], SampleTags { tags, metadata }: &SampleTags) -> String {
    let mut suffix = String::new();
    for column in columns {
        suffix.push(',');
        suffix.push_str(&csv_field(tags.get(column).unwrap_or_default()));
    }

    for pairs in [tags, metadata] {
        let without_column: Vec<String> = pairs
            .iter()
            .filter(|(name, _)| columns.iter().all(|column| column != name))
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        suffix.push(',');
        suffix.push_str(&csv_field(&without_column.join("&")));
    }
    suffix + "\n"
}

impl Encoder for Csv {
    fn add(&mut self, batch: &SampleBatch) -> u64 {
        let columns = self.ensure_header(&batch.test);

        // Many samples share their tags, their metric, or their time, so each is formatted once.
        let suffixes: Vec<_> = batch.tags.iter().map(|tags| row_suffix(columns, tags)).collect();
        let names: Vec<_> = batch.metrics.iter().map(|metric| csv_field(&metric.name)).collect();

        for simultaneous in batch.values.chunk_by(|a, b| a.at_ns == b.at_ns) {
            let time = self.time_format.format(simultaneous[0].at_ns);
            for sample in simultaneous {
                let name = names[sample.metric].as_str();
                let value = format!("{:.6}", sample.value);
                self.text.extend([name, ",", &time, ",", &value, &suffixes[sample.tags]]);
            }
        }
        0
    }

    fn is_full(&self) -> bool {
        self.text.len() >= MESSAGE_BYTES
    }

    fn take(&mut self, _: u64) -> Vec<Vec<u8>> {
        vec![std::mem::take(&mut self.text).into_bytes()]
    }

    fn end(&mut self, now_ns: u64) -> Vec<Vec<u8>> {
        // A file without samples still gets a header.
        self.ensure_header(&SampledTest::default());
        self.take(now_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_has_whole_seconds_or_the_shortest_fraction() {
        assert_eq!(TimeFormat::Rfc3339.format(1_999_000_000), "1970-01-01T00:00:01Z");
        assert_eq!(TimeFormat::Rfc3339Nano.format(1_000_000_000), "1970-01-01T00:00:01Z");
        assert_eq!(TimeFormat::Rfc3339Nano.format(1_250_000_000), "1970-01-01T00:00:01.25Z");
        assert_eq!(TimeFormat::Rfc3339Nano.format(u64::MAX), "2554-07-21T23:34:33.709551615Z");
    }
}
